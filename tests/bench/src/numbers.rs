//! A simulated S3 service that stores only uploads. It computes responses from object ids, so that
//! benchmarks measure the client.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_storage::{KeyKind, key_kind, object_key};
use aedile_tests_s3::{Objects, Quota, Request, Response};
use aedile_tests_support::s3::REGION;
use tokio::net::TcpListener;

/// The contents of every object.
const BYTES: &str = "the bytes of an object, more than the last forty-eight of them";
/// Keys in a page.
const PAGE: usize = 1000;
/// The number of leading key digits, which encode the object id in reverse.
const DIGITS: u32 = 8;

/// A running service.
pub(crate) struct Numbers {
    address: SocketAddr,
    inner: Arc<Inner>,
    runtime: Option<tokio::runtime::Runtime>,
}

struct Inner {
    /// The number of objects. Every id below this exists.
    objects: u64,
    latency: Duration,
    quota: Option<Mutex<Quota>>,
    clock: SharedClock,
    deletes: AtomicU64,
    rejected: AtomicU64,
    /// Requests for the contents of data objects.
    reads: AtomicU64,
    uploads: Mutex<Objects>,
}

impl Numbers {
    /// Starts the service on dedicated low-priority threads, because a real service would have
    /// its own machine. Each request is delayed by `latency`, and `quota` limits the keys
    /// deleted per second.
    pub(crate) async fn start(
        objects: u64,
        latency: Duration,
        quota: Option<f64>,
        clock: &SharedClock,
    ) -> anyhow::Result<Self> {
        let inner = Arc::new(Inner {
            objects,
            latency,
            quota: quota.map(|keys| Mutex::new(Quota::new(keys))),
            clock: clock.clone(),
            deletes: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            reads: AtomicU64::new(0),
            uploads: Mutex::default(),
        });
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .on_thread_start(|| {
                // Only Linux gives each thread its own priority.
                #[cfg(target_os = "linux")]
                let _ = rustix::process::setpriority_process(Some(rustix::thread::gettid()), 19);
            })
            .enable_all()
            .build()?;
        let listener = runtime
            .spawn(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .await??;
        let address = listener.local_addr()?;
        let service = inner.clone();
        runtime.spawn(aedile_tests_s3::listen(listener, move |request| {
            service.clone().serve(request)
        }));
        Ok(Self {
            address,
            inner,
            runtime: Some(runtime),
        })
    }

    /// The service's storage URI.
    pub(crate) fn uri(&self) -> String {
        format!(
            "-2@s3://numbers?region={REGION}&endpoint=http://{}&pathStyle=true",
            self.address
        )
    }

    /// Returns how many data objects were read since the last call.
    pub(crate) fn reads(&self) -> u64 {
        self.inner.reads.swap(0, Ordering::Relaxed)
    }

    /// Returns the number of delete requests since the last call, and how many exceeded the
    /// quota.
    pub(crate) fn deletes(&self) -> (u64, u64) {
        let take = |count: &AtomicU64| count.swap(0, Ordering::Relaxed);
        (take(&self.inner.deletes), take(&self.inner.rejected))
    }
}

impl Drop for Numbers {
    fn drop(&mut self) {
        // This runs inside another runtime, where blocking is not allowed.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Inner {
    fn uploads(&self) -> MutexGuard<'_, Objects> {
        self.uploads.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(self: Arc<Self>, request: Request) -> Response {
        if !self.latency.is_zero() {
            self.clock.sleep(self.latency).await;
        }
        let is_data = matches!(key_kind(&request.key), KeyKind::Data(id) if id < self.objects);
        if request.is_delete() {
            self.delete(&request)
        } else if request.field("list-type").is_some()
            && request
                .field("prefix")
                .is_none_or(|listed| listed.is_empty())
        {
            self.list_all(&request)
        } else if is_data && request.method != "PUT" {
            self.reads
                .fetch_add((request.method == "GET").into(), Ordering::Relaxed);
            Response::object(&request, Some(&BYTES.into()))
        } else {
            self.uploads().serve(&request)
        }
    }

    /// A listing without a prefix. One with a prefix finds only uploads.
    fn list_all(&self, request: &Request) -> Response {
        // Uploads begin with `aedile/`, which follows the keys that begin with `aedf`.
        let after = request.listed_after().replace("aedile", "aedfffff");
        let digits = after.get(..DIGITS as usize);
        let digits = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        let ids = ids(self.objects, digits).take(PAGE + 1);
        let mut keys: Vec<_> = ids.map(|id| (object_key(id), BYTES.len())).collect();
        for (key, size) in self.uploads().listed(request) {
            let at = keys.partition_point(|(other, _)| other < key);
            keys.insert(at, (key.clone(), size));
        }
        Response::listing(request, PAGE, keys)
    }

    fn delete(&self, request: &Request) -> Response {
        self.deletes.fetch_add(1, Ordering::Relaxed);
        let admitted = self.quota.as_ref().is_none_or(|quota| {
            let mut quota = quota.lock().unwrap_or_else(PoisonError::into_inner);
            quota.admits(request.keys.len(), self.clock.boot().since_boot())
        });
        if !admitted {
            self.rejected.fetch_add(1, Ordering::Relaxed);
            return Response::error(503, "SlowDown");
        }
        Response::deleted(request, |_| None)
    }
}

/// The ids below `objects` in key order, starting after the key with the prefix `after`. A
/// key's prefix is its id with the hex digits reversed.
fn ids(objects: u64, after: Option<u32>) -> impl Iterator<Item = u64> {
    let highest = u32::try_from(objects.saturating_sub(1)).unwrap_or(u32::MAX);
    let digits = (u32::BITS - highest.leading_zeros()).div_ceil(4).max(1);
    // Only these digits differ from 0, and they come first.
    let step = 1_u64 << (4 * (DIGITS - digits));
    let from = after.map_or(0, |after| (u64::from(after) / step + 1) * step);
    (from..1 << 32)
        .step_by(usize::try_from(step).unwrap_or(usize::MAX))
        .map(|position| u64::from(backwards(position as u32)))
        .filter(move |&id| id < objects)
}

/// Reverses the hexadecimal digits of `number`.
fn backwards(number: u32) -> u32 {
    let bytes = number.swap_bytes();
    ((bytes & 0x0f0f_0f0f) << 4) | ((bytes >> 4) & 0x0f0f_0f0f)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_in_the_order_of_their_keys() {
        for objects in [1, 16, 17, 1000, 70_000] {
            let mut expected: Vec<u64> = (0..objects).collect();
            expected.sort_by_key(|&id| object_key(id));
            assert!(ids(objects, None).eq(expected.iter().copied()), "{objects}");
            let middle = expected.len() / 2;
            let after = u32::from_str_radix(&object_key(expected[middle])[..8], 16);
            let rest = ids(objects, after.ok());
            assert!(rest.eq(expected[middle + 1..].iter().copied()), "{objects}");
        }
    }
}
