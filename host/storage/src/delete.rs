//! Deletes objects in rate-limited batches and reports one outcome per object.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aedile_clock::SharedClock;
use futures_util::future::OptionFuture;
use tokio::task::{Id, JoinError, JoinSet};

use crate::limiter::AdaptiveLimiter;
use crate::store::Backend;
use crate::{DeleteOutcome, Gate, StoreOptions, object_key};

/// Maximum batch size for a filesystem worker.
const FILE_CHUNK: usize = 256;

/// Interval at which the gate is polled during a backoff.
const GATE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts per call for a throttled object, with a backoff between them. Throttling does
/// not count as a failure of the object.
const THROTTLED_ATTEMPTS: u8 = 3;

/// The result of one request for one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The request produced an outcome.
    Done(DeleteOutcome),
    /// Retry with a single-object request.
    RetrySingle,
    /// Retry in a smaller batch.
    RetrySmaller,
}

/// The parts of a store that a delete needs.
pub(crate) struct DeleteContext<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) options: &'a StoreOptions,
    pub(crate) clock: &'a SharedClock,
    pub(crate) limiter: &'a AdaptiveLimiter,
    pub(crate) gate: Gate<'a>,
}

/// A request in flight.
struct InFlight {
    ids: Vec<u64>,
    bulk: bool,
}

/// The state of one delete call.
struct Run<'a> {
    context: DeleteContext<'a>,
    outcomes: HashMap<u64, DeleteOutcome>,
    /// Objects waiting for a bulk request.
    bulk_queue: VecDeque<u64>,
    single_queue: VecDeque<u64>,
    /// How many times each object was throttled.
    throttled: HashMap<u64, u8>,
    /// Maximum objects per request.
    chunk: usize,
    requests: JoinSet<Vec<(u64, Verdict)>>,
    in_flight: HashMap<Id, InFlight>,
    bulk_in_flight: usize,
    stop: Arc<AtomicBool>,
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        // Stops the blocking workers. Async requests are cancelled with their tasks.
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl DeleteContext<'_> {
    pub(crate) async fn run(self, ids: &[u64]) -> Vec<(u64, DeleteOutcome)> {
        let mut unique = ids.to_vec();
        // Neighbouring ids lie in different partitions of the store.
        unique.sort_unstable();
        unique.dedup();
        let chunk = match self.backend {
            Backend::S3(_) => self.options.chunk,
            Backend::File(_) => (unique.len() / (self.options.concurrency * 4))
                .clamp(1, FILE_CHUNK.min(self.options.chunk)),
        };
        let mut run = Run {
            context: self,
            outcomes: HashMap::with_capacity(unique.len()),
            bulk_queue: unique.into(),
            single_queue: VecDeque::new(),
            throttled: HashMap::new(),
            chunk,
            requests: JoinSet::new(),
            in_flight: HashMap::new(),
            bulk_in_flight: 0,
            stop: Arc::new(AtomicBool::new(false)),
        };
        run.drain().await;
        ids.iter()
            .map(|id| {
                let outcome = run.outcomes.get(id).cloned();
                (*id, outcome.unwrap_or(DeleteOutcome::NotSent))
            })
            .collect()
    }
}

impl Run<'_> {
    /// Runs until the queues are empty and no request is in flight.
    async fn drain(&mut self) {
        loop {
            let rest = self.send_ready();
            let pause = rest.map(|rest| self.context.clock.sleep(rest.min(GATE_POLL_INTERVAL)));
            tokio::select! {
                biased;
                Some(joined) = self.requests.join_next_with_id() => self.complete(joined),
                Some(()) = OptionFuture::from(pause) => {}
                else => return,
            }
        }
    }

    /// Sends as many requests as the limiter and gate allow. Returns the delay if the
    /// limiter requires one.
    fn send_ready(&mut self) -> Option<Duration> {
        loop {
            if self.context.limiter.gave_up() {
                self.abandon_queued();
            }
            let bulk = self.bulk_is_next()?;
            let left = (self.context.gate)().filter(|left| !left.is_zero());
            let Some(left) = left else {
                // The gate is closed. Objects without an outcome are reported as not sent.
                self.bulk_queue.clear();
                self.single_queue.clear();
                return None;
            };
            if let Some(rest) = self.context.limiter.delay(self.context.clock.boot()) {
                return Some(rest);
            }
            let flight = self.take(bulk);
            self.context
                .limiter
                .sent(self.context.clock.boot(), flight.ids.len());
            self.send(flight, left.min(self.context.options.request_timeout));
        }
    }

    /// Whether the next request is a bulk delete. `None` if the queues are empty or the
    /// concurrency limit is reached.
    fn bulk_is_next(&mut self) -> Option<bool> {
        if let Backend::S3(store) = self.context.backend
            && store.bulk_unsupported()
        {
            self.single_queue.append(&mut self.bulk_queue);
        }
        let options = self.context.options;
        let (singles, chunks) = match self.context.backend {
            // A directory does not throttle.
            Backend::File(_) => (0, options.concurrency),
            Backend::S3(_) => (
                self.context.limiter.concurrency(options.single_concurrency),
                self.context.limiter.concurrency(options.concurrency),
            ),
        };
        if !self.single_queue.is_empty() && self.in_flight.len() - self.bulk_in_flight < singles {
            return Some(false);
        }
        (!self.bulk_queue.is_empty() && self.bulk_in_flight < chunks).then_some(true)
    }

    fn take(&mut self, bulk: bool) -> InFlight {
        let ids = if bulk {
            let max = match self.context.backend {
                Backend::File(_) => self.chunk,
                Backend::S3(store) => self.chunk.min(store.bulk_limit()),
            };
            let max = self.context.limiter.chunk(max).min(self.bulk_queue.len());
            self.bulk_queue.drain(..max).collect()
        } else {
            self.single_queue.pop_front().into_iter().collect()
        };
        InFlight { ids, bulk }
    }

    fn send(&mut self, flight: InFlight, limit: Duration) {
        let ids = flight.ids.clone();
        let bulk = flight.bulk;
        let handle = match self.context.backend {
            Backend::File(store) => {
                let store = Arc::clone(store);
                let clock = Arc::clone(self.context.clock);
                let stop = Arc::clone(&self.stop);
                let until = clock.boot() + limit;
                self.requests.spawn_blocking(move || {
                    store.delete(&ids, || {
                        !stop.load(Ordering::Relaxed) && clock.boot() < until
                    })
                })
            }
            Backend::S3(store) => {
                let store = Arc::clone(store);
                self.requests.spawn(async move {
                    if bulk {
                        return store.delete_chunk(&ids, limit).await;
                    }
                    let mut verdicts = Vec::with_capacity(ids.len());
                    for id in ids {
                        verdicts.push((id, Verdict::Done(store.delete_one(id, limit).await)));
                    }
                    verdicts
                })
            }
        };
        self.bulk_in_flight += usize::from(bulk);
        self.in_flight.insert(handle.id(), flight);
    }

    fn complete(&mut self, joined: Result<(Id, Vec<(u64, Verdict)>), JoinError>) {
        let (id, verdicts) = match joined {
            Ok((id, verdicts)) => (id, Ok(verdicts)),
            Err(error) => (error.id(), Err(error)),
        };
        let Some(flight) = self.in_flight.remove(&id) else {
            return;
        };
        self.bulk_in_flight -= usize::from(flight.bulk);
        let verdicts = verdicts.unwrap_or_else(|error| {
            tracing::error!(%error, objects = flight.ids.len(), "delete task failed");
            let lost = DeleteOutcome::Retry("the delete task failed without a result".into());
            flight
                .ids
                .iter()
                .map(|id| (*id, Verdict::Done(lost.clone())))
                .collect()
        });
        let max = if flight.bulk {
            self.context.options.concurrency
        } else {
            self.context.options.single_concurrency
        };
        let throttled = verdicts
            .iter()
            .filter(|(_, verdict)| *verdict == Verdict::Done(DeleteOutcome::Throttled))
            .count();
        let (now, accepted) = (self.context.clock.boot(), verdicts.len() - throttled);
        if throttled > 0 {
            self.context.limiter.throttled(now, throttled, accepted);
        } else {
            self.context.limiter.succeeded(now, accepted, max);
        }
        // A slow filesystem worker can reach the gate's deadline. If it made progress,
        // requeue the remainder, since the deadline may have been extended.
        let unsent = Verdict::Done(DeleteOutcome::NotSent);
        let progressed = verdicts.iter().any(|(_, verdict)| *verdict != unsent);
        for (id, verdict) in verdicts {
            match verdict {
                verdict if progressed && verdict == unsent => self.bulk_queue.push_back(id),
                Verdict::Done(outcome) => self.note(id, outcome, flight.bulk),
                Verdict::RetrySingle => self.single_queue.push_back(id),
                Verdict::RetrySmaller => self.bulk_queue.push_back(id),
            }
        }
    }

    fn note(&mut self, id: u64, outcome: DeleteOutcome, bulk: bool) {
        match &outcome {
            DeleteOutcome::Throttled => {
                let tries = self.throttled.entry(id).or_default();
                *tries += 1;
                if *tries < THROTTLED_ATTEMPTS {
                    let queue = if bulk {
                        &mut self.bulk_queue
                    } else {
                        &mut self.single_queue
                    };
                    queue.push_back(id);
                }
            }
            DeleteOutcome::Denied(reason) => {
                tracing::debug!(key = object_key(id), %reason, "delete denied");
            }
            _ => {}
        }
        self.outcomes.insert(id, outcome);
    }

    /// Reports all queued objects as throttled, to avoid adding load to an overloaded
    /// store.
    fn abandon_queued(&mut self) {
        let rest = self.bulk_queue.drain(..).chain(self.single_queue.drain(..));
        self.outcomes
            .extend(rest.map(|id| (id, DeleteOutcome::Throttled)));
    }
}
