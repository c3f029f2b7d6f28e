//! The object store: the fake S3 service with faults, versions and invariants. The production
//! client talks to it, including request signing and XML parsing.

use std::collections::{BTreeMap, BTreeSet};

use aedile_state::StreamId;
use aedile_storage::{HttpClient, KeyKind, key_kind, object_key};
use aedile_tests_s3::{Objects, Quota, Request, Response};
use bytes::Bytes;
use http::Method;

use crate::acts::Act;
use crate::leftovers::{self, Kind, Leftovers};
use crate::picomq::{Batch, Content};
use crate::sites::Site;
use crate::world::{Nanos, Port, Server, World};

/// The cluster's bucket.
pub const OWN: &str = "bucket";
/// The bucket of another cluster.
pub const FOREIGN: &str = "foreign";
/// The number of objects in the other cluster's bucket.
const FOREIGN_OBJECTS: u64 = 40;

/// The storage URI of a bucket. No request reaches its endpoint.
pub fn uri(bucket: &str) -> String {
    format!("-2@s3://{bucket}?region=none&endpoint=http://127.0.0.1:1&pathStyle=true")
}

/// The stored objects and the store's active faults.
#[derive(Debug, Default)]
pub(crate) struct Bucket {
    objects: Objects,
    data: BTreeSet<u64>,
    /// `None` unless the bucket is versioned.
    pub(crate) leftovers: Option<Leftovers>,
    /// How many data objects, versions and uploads anyone has removed.
    pub(crate) deleted: u64,
    /// How many delete requests Aedile nodes have sent.
    pub(crate) delete_requests: u64,
    /// How many requests have read or listed the archive.
    pub(crate) archive_reads: u64,
    /// How many requests have read or listed modules.
    pub(crate) module_reads: u64,
    /// How often each data object's delete has reached the store.
    pub(crate) delete_attempts: BTreeMap<u64, u32>,
    /// When an Aedile process last sent a request.
    pub(crate) last_request: Nanos,
    /// Limits the rate of bulk deletes.
    pub(crate) quota: Option<Quota>,
    /// Throttled requests per thousand.
    pub(crate) throttles: u64,
    /// Per-key delete errors per thousand keys.
    pub(crate) refuses: u64,
    /// Whether every request fails.
    pub(crate) down: bool,
    /// Requests for keys with this prefix fail, so a node can start but not read them.
    pub(crate) failing: Option<&'static str>,
    /// Requests for keys with this prefix get status 403 with this code.
    pub(crate) denied: Option<(&'static str, &'static str)>,
    /// Listings of this prefix get status 403.
    pub(crate) unlistable: Option<&'static str>,
    /// Whether the nodes are configured with [`FOREIGN`] instead of this bucket.
    pub(crate) misconfigured: bool,
    /// Whether this bucket's name leads to [`FOREIGN`].
    pub(crate) replaced: bool,
}

impl Bucket {
    pub(crate) fn new(is_versioned: bool) -> Self {
        Self {
            leftovers: is_versioned.then(Leftovers::default),
            ..Self::default()
        }
    }

    pub(crate) fn has(&self, id: u64) -> bool {
        self.data.contains(&id)
    }

    /// The ids of the stored data objects.
    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> + '_ {
        self.data.iter().copied()
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Bytes> {
        self.objects.keys.get(key)
    }

    pub(crate) fn keys(&self, prefix: &str) -> Vec<String> {
        let all = self.objects.keys.keys();
        all.filter(|key| key.starts_with(prefix)).cloned().collect()
    }

    pub(crate) fn put(&mut self, key: String, bytes: Bytes) {
        if let KeyKind::Data(id) = key_kind(&key) {
            self.data.insert(id);
        }
        self.objects.keys.insert(key, bytes);
    }

    pub(crate) fn objects(&self) -> &BTreeMap<String, Bytes> {
        &self.objects.keys
    }

    /// Replaces all objects, and returns the old ones.
    pub(crate) fn replace_objects(
        &mut self,
        objects: BTreeMap<String, Bytes>,
    ) -> BTreeMap<String, Bytes> {
        let old = std::mem::take(&mut self.objects.keys);
        self.data.clear();
        for (key, bytes) in objects {
            self.put(key, bytes);
        }
        old
    }

    pub(crate) fn remove(&mut self, key: &str) {
        if let KeyKind::Data(id) = key_kind(key) {
            self.deleted += u64::from(self.data.remove(&id));
        }
        self.objects.keys.remove(key);
    }

    /// Ends throttling, per-key errors and any outage.
    pub(crate) fn heal(&mut self) {
        self.throttles = 0;
        self.refuses = 0;
        self.down = false;
    }

    fn read(&self, request: &Request) -> Response {
        let Some(leftovers) = self.leftovers.as_ref().filter(|_| request.key.is_empty()) else {
            return self.objects.read(request);
        };
        let [prefix, after] =
            ["prefix", "key-marker"].map(|name| request.field(name).unwrap_or_default());
        if request.field("versioning").is_some() {
            Response::ok(
                "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
            )
        } else if request.field("uploads").is_some() {
            Response::ok(leftovers.list(Kind::Upload, &prefix, &after))
        } else if request.field("versions").is_some() {
            Response::ok(leftovers.list(Kind::Version, &prefix, &after))
        } else {
            self.objects.read(request)
        }
    }
}

/// The upload or version of a data object that a request removes.
fn leftover(request: &Request) -> Option<(Kind, u64, u64)> {
    let (KeyKind::Data(id), &Method::DELETE) = (key_kind(&request.key), &request.method) else {
        return None;
    };
    let names = [(Kind::Upload, "uploadId"), (Kind::Version, "versionId")];
    let number = |(kind, name)| Some((kind, id, request.field(name)?.parse().ok()?));
    names.into_iter().find_map(number)
}

/// Whether a delete only tests the permission, with a key that nothing is stored under.
fn is_probe(request: &Request) -> bool {
    let keys = [
        object_key(u64::MAX),
        "aedile/probe/bulk-delete".to_owned(),
        "aedile/cluster/probe".to_owned(),
    ];
    keys.into_iter()
        .any(|key| request.key == key || request.keys == [key])
}

impl World {
    /// Stores a data object or a composite.
    pub(crate) fn upload(&mut self, id: u64, content: Content) {
        let bytes = content.encode();
        if let Some(leftovers) = &mut self.bucket.leftovers {
            // An earlier attempt was interrupted.
            if self.random.in_thousand(100) {
                leftovers.add(Kind::Upload, id, Some(bytes.len()), self.now);
            }
            leftovers.add(Kind::Version, id, Some(bytes.len()), self.now);
        }
        self.bucket.put(object_key(id), bytes);
        self.truth.uploaded(id, content);
    }

    /// Deletes an object for PicoMQ's cleaner, and returns whether that succeeded.
    pub(crate) fn native_delete(&mut self, id: u64) -> bool {
        let deleted = !self.bucket.down && self.delete_key(&object_key(id)).is_none();
        if deleted {
            self.truth.undone(id);
        }
        deleted
    }

    fn serve(&mut self, request: &Request) -> Response {
        let failing = self.bucket.failing;
        if self.bucket.down || failing.is_some_and(|prefix| request.key.starts_with(prefix)) {
            self.fired("store down");
            return Response::error(500, "InternalError");
        }
        if let Some(bucket) = &mut self.dated_bucket {
            return bucket.serve(request, &leftovers::date(self.now).to_rfc3339());
        }
        if let Some((prefix, code)) = self.bucket.denied
            && request.key.starts_with(prefix)
        {
            self.fired("store denies");
            return Response::error(403, code);
        }
        if let Some(prefix) = self.bucket.unlistable
            && request
                .field("prefix")
                .is_some_and(|listed| listed.starts_with(prefix))
        {
            return Response::error(403, "AccessDenied");
        }
        if self.random.in_thousand(self.bucket.throttles) {
            self.fired("store throttles");
            return Response::error(503, "SlowDown");
        }
        if let (Some((kind, id, number)), Some(all)) =
            (leftover(request), &mut self.bucket.leftovers)
        {
            self.bucket.deleted += u64::from(all.remove(kind, id, number));
            self.note("removed", &(id, number));
            return Response::status(204, "");
        }
        let now = std::time::Duration::from_nanos(self.now);
        if let Some(quota) = &mut self.bucket.quota
            && !quota.admits(request.keys.len(), now)
        {
            return Response::error(503, "SlowDown");
        }
        if request.is_delete() {
            Response::deleted(request, |key| self.delete_key(key))
        } else if request.method == Method::PUT {
            self.bucket.put(request.key.clone(), request.body.clone());
            Response::stored()
        } else {
            let key = request
                .field("prefix")
                .unwrap_or_else(|| request.key.clone());
            self.bucket.archive_reads += u64::from(key.starts_with("aedile/backup/"));
            self.bucket.module_reads += u64::from(key.starts_with("aedile/modules/"));
            let date = leftovers::date(self.now).format("%a, %d %b %Y %H:%M:%S GMT");
            self.bucket.read(request).with("date", date.to_string())
        }
    }

    /// Serves a request for the other cluster's bucket, whose objects are all live.
    fn serve_foreign(&mut self, request: &Request) -> Response {
        self.fired("a node used a foreign bucket");
        self.truth.protections.saw_foreign_bucket = true;
        if request.is_delete() && !is_probe(request) {
            self.truth
                .fail(|| "a delete was sent to another cluster's bucket".to_owned());
        }
        let own = std::mem::take(&mut self.bucket);
        let bytes = Bytes::from(
            Content::of(vec![Batch::of(StreamId(0), 0..1)])
                .encode()
                .repeat(2),
        );
        for id in 0..FOREIGN_OBJECTS {
            self.bucket.put(object_key(id), bytes.clone());
        }
        let response = self.serve(request);
        self.bucket = own;
        response
    }

    /// Deletes one key, or returns the error code if a per-key fault is injected.
    fn delete_key(&mut self, key: &str) -> Option<&'static str> {
        if self.random.in_thousand(self.bucket.refuses) {
            self.fired("an error for one key");
            let codes = ["AccessDenied", "InternalError", "SlowDown"];
            return self.random.pick(&codes).copied();
        }
        if let KeyKind::Data(id) = key_kind(key) {
            *self.bucket.delete_attempts.entry(id).or_default() += 1;
            self.truth.deleted(id);
            if let Some(leftovers) = &mut self.bucket.leftovers {
                leftovers.add(Kind::Version, id, None, self.now);
            }
            self.note("deleted", &id);
        }
        self.bucket.remove(key);
        None
    }

    /// Checks a request as a machine sends it.
    fn check_request(&mut self, machine: usize, request: &Request) {
        self.bucket.last_request = self.now;
        let is_write = request.is_delete() || request.method == Method::PUT;
        if is_write && !is_probe(request) {
            let key = request.keys.first().unwrap_or(&request.key);
            self.acted(machine, Act::Write(key.clone()));
        }
        if self.dated_bucket.is_some() {
            return;
        }
        if let Some((kind, id, number)) = leftover(request) {
            self.sends_delete(machine);
            self.check_removal(machine, kind, id, number);
        } else if request.is_delete() {
            self.bucket.delete_requests += 1;
            if !is_probe(request) {
                self.sends_delete(machine);
            }
            for key in request.keys.iter().chain([&request.key]) {
                if let KeyKind::Data(id) = key_kind(key) {
                    self.check_protections(machine, id);
                }
            }
        }
    }
}

/// An HTTP client that sends each request from the machine that `port` returns.
pub(crate) fn transport(port: impl Fn() -> Port + Send + Sync + 'static) -> HttpClient {
    aedile_tests_s3::client(move |request| {
        let port = port();
        port.shared.lock().check_request(port.machine, &request);
        let mount = port.shared.lock().machines[port.machine].mount;
        let site = mount.unwrap_or_else(|| Site::of_bucket(&request.bucket));
        let serve = move |world: &mut World| {
            if request.bucket == FOREIGN || world.bucket.replaced {
                world.serve_foreign(&request)
            } else {
                world.in_store(site, |store| store.serve(&request))
            }
        };
        async move {
            port.ask(Server::Bucket, serve)
                .await
                .unwrap_or(Response::DISCONNECT)
        }
    })
}

impl Port {
    /// Uploads an object, retrying until it succeeds, as a PicoMQ node does.
    pub(crate) async fn upload(
        &self,
        clock: &aedile_clock::SharedClock,
        id: u64,
        content: &Content,
    ) {
        loop {
            let content = content.clone();
            let put = self.ask(Server::Bucket, move |world| {
                if world.bucket.down {
                    return false;
                }
                world.upload(id, content);
                true
            });
            let put = clock.timeout(std::time::Duration::from_secs(3), put).await;
            if matches!(put, Ok(Ok(true))) {
                return;
            }
            clock.sleep(std::time::Duration::from_secs(1)).await;
        }
    }

    /// Deletes an object without retrying, as PicoMQ's cleaner does.
    pub(crate) async fn remove(&self, clock: &aedile_clock::SharedClock, id: u64) -> bool {
        let delete = self.ask(Server::Bucket, move |world| world.native_delete(id));
        let limit = std::time::Duration::from_secs(3);
        matches!(clock.timeout(limit, delete).await, Ok(Ok(true)))
    }
}
