//! Wraps the production host to record calls and inject faults.

use std::time::Duration;

use aedile_engine::wit::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, ErrorKind, Exchanged, Extent, HttpOptions, JobHealth, KvEntry, Level, Mark,
    NewRecord, Node, NodeStatus, Object, Put, ReadableStream, ReclaimedParts, RecordPage, Request,
    Reservation, Response, RunInfo, RunTotals, RunTrigger, SqlError, SqlErrorKind, Stored, Stream,
    StreamAt, StreamCursor, StreamDescription, StreamEnd, StreamObject, StreamUsage, Sweep,
    Transfer, Trim, Upload, UploadPage, Version, VersionPage,
};
use aedile_engine::{Call, Fatal, Host, Reply, SqlCall, SqlReply, SqlRequest};
use async_trait::async_trait;

use super::journal::{SharedJournal, Stop, lock};
use super::wire::{Wire, answered};

/// A host that records its calls.
#[derive(Debug)]
pub(crate) struct RecordingHost<H> {
    pub(crate) host: H,
    pub(crate) journal: SharedJournal,
}

/// Replaces a result with what the plugin would see if the response were lost.
trait Lost {
    fn lose(&mut self);
}

impl Lost for Answer {
    fn lose(&mut self) {
        *self = Self::Unknown;
    }
}

impl Lost for DeleteOutcome {
    fn lose(&mut self) {
        *self = Self::Retry("the response was lost".to_owned());
    }
}

/// The plugin requests the sweep again with its next call.
impl Lost for Sweep {
    fn lose(&mut self) {
        self.ripe.clear();
    }
}

impl<T: Lost> Lost for Vec<T> {
    fn lose(&mut self) {
        self.iter_mut().for_each(Lost::lose);
    }
}

impl<H: Host> RecordingHost<H> {
    /// A call that reads memory.
    fn reads<T: Wire>(
        &mut self,
        function: &str,
        to_host: usize,
        call: impl FnOnce(&mut H) -> T,
    ) -> T {
        let answer = call(&mut self.host);
        lock(&self.journal).crossed(function, to_host, answer.wire());
        answer
    }

    fn note<T: Wire>(
        &self,
        function: &str,
        to_host: usize,
        answer: &Result<Result<T, impl Wire>, Fatal>,
    ) {
        lock(&self.journal).crossed(function, to_host, answered(answer));
    }
}

/// The error of a call whose response was lost.
trait LostResponse: Wire {
    fn lost() -> Self;
}

impl LostResponse for CallError {
    fn lost() -> Self {
        Self::new(ErrorKind::Unavailable, "the response was lost")
    }
}

impl LostResponse for AppendError {
    fn lost() -> Self {
        Self::Unknown(CallError::lost().message)
    }
}

impl LostResponse for SqlError {
    fn lost() -> Self {
        Self::new(SqlErrorKind::OutcomeUnknown, CallError::lost().message)
    }
}

/// Forwards and records a call with a single effect, injecting any scheduled fault.
async fn send_one<T: Wire, E: LostResponse>(
    journal: &SharedJournal,
    function: &str,
    to_host: usize,
    call: impl Future<Output = Result<Result<T, E>, Fatal>>,
) -> Result<Result<T, E>, Fatal> {
    let how = lock(journal).sends(function, 1);
    if how == Some(Stop::Before) {
        return Err(Fatal::LeaseLost);
    }
    let reply = match (how, call.await?) {
        (Some(Stop::After | Stop::Half), _) => return Err(Fatal::LeaseLost),
        (Some(Stop::AnswerLost), Ok(_)) => Err(E::lost()),
        (_, reply) => reply,
    };
    lock(journal).crossed(function, to_host, reply.wire());
    Ok(reply)
}

/// Forwards and records a call that takes a list, injecting any scheduled fault.
macro_rules! send {
    ($self:ident, $function:literal, $method:ident, $items:ident) => {{
        let to_host = $items.wire();
        let most = $items.len();
        let how = lock(&$self.journal).sends($function, most);
        let mut items = $items;
        match how {
            Some(Stop::Before) => return Err(Fatal::LeaseLost),
            Some(Stop::Half) => items.truncate(most / 2),
            _ => {}
        }
        let mut answer = $self.host.$method(items).await;
        match (how, &mut answer) {
            (Some(Stop::After | Stop::Half), Ok(_)) => return Err(Fatal::LeaseLost),
            (Some(Stop::AnswerLost), Ok(Ok(answer))) => answer.lose(),
            _ => {}
        }
        $self.note($function, to_host, &answer);
        answer
    }};
}

/// The same for a call without arguments.
macro_rules! send_bare {
    ($self:ident, $function:literal, $method:ident) => {{
        let how = lock(&$self.journal).sends($function, 1);
        if how == Some(Stop::Before) {
            return Err(Fatal::LeaseLost);
        }
        let mut answer = $self.host.$method().await;
        match (how, &mut answer) {
            (Some(Stop::After | Stop::Half), Ok(_)) => return Err(Fatal::LeaseLost),
            (Some(Stop::AnswerLost), Ok(Ok(answer))) => answer.lose(),
            _ => {}
        }
        $self.note($function, 0, &answer);
        answer
    }};
}

#[async_trait]
impl<H: Host> Host for RecordingHost<H> {
    fn log(&mut self, level: Level, line: &str) {
        let mut journal = lock(&self.journal);
        journal.boundary.log += line.len() as u64;
        if !journal.quiet {
            journal.print(level, line);
            self.host.log(level, line);
        }
    }

    fn applied_index(&mut self) -> u64 {
        self.reads("state.applied-index", 0, H::applied_index)
    }

    fn sizes(&mut self) -> Counts {
        self.reads("state.sizes", 0, H::sizes)
    }

    fn lapsed_reservations(&mut self, limit: usize) -> Vec<Reservation> {
        self.reads("state.lapsed-reservations", 4, |host| {
            host.lapsed_reservations(limit)
        })
    }

    fn lapsed_count(&mut self, limit: usize) -> u32 {
        self.reads("state.lapsed-count", 4, |host| host.lapsed_count(limit))
    }

    fn destroyed(&mut self, after: Option<u64>, limit: usize) -> Vec<Mark> {
        self.reads("state.destroyed", 20, |host| host.destroyed(after, limit))
    }

    fn objects(&mut self, after: Option<u64>, limit: usize) -> Vec<Object> {
        self.reads("state.objects", 20, |host| host.objects(after, limit))
    }

    fn object_ids(&mut self, after: Option<u64>, limit: usize) -> Vec<u64> {
        self.reads("state.object-ids", 20, |host| host.object_ids(after, limit))
    }

    fn get_object(&mut self, id: u64) -> Option<Object> {
        self.reads("state.get-object", 8, |host| host.get_object(id))
    }

    fn stream_objects(
        &mut self,
        id: u64,
        after: Option<StreamCursor>,
        limit: usize,
    ) -> Vec<StreamObject> {
        self.reads("state.stream-objects", 36, |host| {
            host.stream_objects(id, after, limit)
        })
    }

    fn streams(&mut self, after: Option<u64>, limit: usize) -> Vec<Stream> {
        self.reads("state.streams", 20, |host| host.streams(after, limit))
    }

    fn get_stream(&mut self, id: u64) -> Option<Stream> {
        self.reads("state.get-stream", 8, |host| host.get_stream(id))
    }

    fn nodes(&mut self, after: Option<i32>, limit: usize) -> Vec<Node> {
        self.reads("state.nodes", 12, |host| host.nodes(after, limit))
    }

    fn kv_get(&mut self, key: &str) -> Result<Option<Vec<u8>>, Fatal> {
        self.reads("state.kv-get", key.len(), |host| host.kv_get(key))
    }

    fn kv_scan(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<KvEntry>, Fatal> {
        let to_host = prefix.len() + after.map_or(0, str::len);
        self.reads("state.kv-scan", to_host, |host| {
            host.kv_scan(prefix, after, limit, bytes)
        })
    }

    fn kv_keys(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<String>, Fatal> {
        let to_host = prefix.len() + after.map_or(0, str::len);
        self.reads("state.kv-keys", to_host, |host| {
            host.kv_keys(prefix, after, limit, bytes)
        })
    }

    async fn expire_reservations(&mut self) -> Call<Answer> {
        send_bare!(self, "commands.expire-reservations", expire_reservations)
    }

    async fn clean_destroyed(&mut self, ids: Vec<u64>) -> Call<Vec<Answer>> {
        send!(self, "commands.clean-destroyed", clean_destroyed, ids)
    }

    async fn put_kv(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        send!(self, "commands.put-kv", put_kv, entries)
    }

    async fn put_kv_if_absent(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        send!(self, "commands.put-kv-if-absent", put_kv_if_absent, entries)
    }

    async fn delete_kv(&mut self, keys: Vec<String>) -> Call<Vec<Answer>> {
        send!(self, "commands.delete-kv", delete_kv, keys)
    }

    async fn trim_stream(&mut self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        send!(self, "commands.trim-stream", trim_stream, trims)
    }

    async fn delete_stream(&mut self, streams: Vec<StreamAt>) -> Call<Vec<Answer>> {
        send!(self, "commands.delete-stream", delete_stream, streams)
    }

    async fn compact_away(&mut self, compactions: Vec<Compaction>) -> Call<Vec<Answer>> {
        send!(self, "commands.compact-away", compact_away, compactions)
    }

    async fn transfer_stream(&mut self, transfers: Vec<Transfer>) -> Call<Vec<Answer>> {
        send!(self, "commands.transfer-stream", transfer_stream, transfers)
    }

    async fn delete(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        send!(self, "storage.delete", delete, ids)
    }

    async fn list(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Call<Vec<Stored>> {
        let to_host = prefix.wire() + after.wire();
        let answer = self.host.list(prefix, after, limit).await;
        self.note("storage.list", to_host, &answer);
        answer
    }

    async fn head(&mut self, id: u64) -> Call<Option<Stored>> {
        let answer = self.host.head(id).await;
        self.note("storage.head", id.wire(), &answer);
        answer
    }

    async fn read(&mut self, id: u64, offset: u64, length: u32) -> Call<Option<Vec<u8>>> {
        let answer = self.host.read(id, offset, length).await;
        self.note("storage.read", 20, &answer);
        answer
    }

    async fn find_orphans(&mut self) -> Call<Sweep> {
        send_bare!(self, "storage.find-orphans", find_orphans)
    }

    async fn delete_orphan(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        send!(self, "storage.delete-orphan", delete_orphan, ids)
    }

    async fn reclaim_parts(&mut self) -> Reply<ReclaimedParts> {
        send_one(
            &self.journal,
            "storage.reclaim-parts",
            0,
            self.host.reclaim_parts(),
        )
        .await
    }

    fn stream_usage(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<StreamUsage>, CallError> {
        self.reads("streams.usage", 20, |host| host.stream_usage(after, limit))
    }

    fn stream_extents(
        &mut self,
        id: u64,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Extent>, CallError> {
        self.reads("streams.extents", 28, |host| {
            host.stream_extents(id, after, limit)
        })
    }

    async fn delete_named_streams(&mut self, names: Vec<String>) -> Reply<Vec<Answer>> {
        send!(self, "streams.delete", delete_named_streams, names)
    }

    fn readable_streams(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<ReadableStream>, CallError> {
        self.reads("streams.readable", 20, |host| {
            host.readable_streams(after, limit)
        })
    }

    fn node_status(
        &mut self,
        after: Option<i32>,
        limit: usize,
    ) -> Result<Vec<NodeStatus>, CallError> {
        self.reads("nodes.status", 12, |host| host.node_status(after, limit))
    }

    async fn delete_named_at(&mut self, name: String, ends: Vec<StreamEnd>) -> Reply<Answer> {
        let to_host = name.wire() + ends.wire();
        let call = self.host.delete_named_at(name, ends);
        send_one(&self.journal, "streams.delete-at", to_host, call).await
    }

    async fn read_records(
        &mut self,
        id: u64,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Reply<RecordPage> {
        let reply = self.host.read_records(id, offset, limit, max_bytes).await;
        self.note("records.read", 20, &reply);
        reply
    }

    async fn create_stream(&mut self, name: String, content_type: String) -> Reply<u64> {
        let to_host = name.wire() + content_type.wire();
        let call = self.host.create_stream(name, content_type);
        send_one(&self.journal, "records.create", to_host, call).await
    }

    async fn append_records(
        &mut self,
        id: u64,
        offset: u64,
        items: Vec<NewRecord>,
    ) -> Result<Result<u64, AppendError>, Fatal> {
        let to_host = items.wire();
        let call = self.host.append_records(id, offset, items);
        send_one(&self.journal, "records.append", to_host, call).await
    }

    fn describe_stream(&mut self, name: &str) -> Result<Option<StreamDescription>, CallError> {
        self.reads("streams.describe", name.len(), |host| {
            host.describe_stream(name)
        })
    }

    async fn bucket_compose(
        &mut self,
        sources: Vec<String>,
        target: String,
        within: Duration,
    ) -> Reply<u64> {
        let to_host = sources.wire() + target.wire();
        let call = self.host.bucket_compose(sources, target, within);
        send_one(&self.journal, "bucket.compose", to_host, call).await
    }

    async fn bucket_put(&mut self, key: String, contents: Vec<u8>) -> Reply<()> {
        let to_host = key.wire() + contents.wire();
        let call = self.host.bucket_put(key, contents);
        send_one(&self.journal, "bucket.put", to_host, call).await
    }

    async fn bucket_get(
        &mut self,
        key: String,
        offset: u64,
        length: u32,
    ) -> Reply<Option<Vec<u8>>> {
        let to_host = key.wire();
        let reply = self.host.bucket_get(key, offset, length).await;
        self.note("bucket.get", to_host, &reply);
        reply
    }

    async fn bucket_entries(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Reply<Vec<BucketEntry>> {
        let to_host = prefix.wire() + after.wire();
        let reply = self.host.bucket_entries(prefix, after, limit).await;
        self.note("bucket.entries", to_host, &reply);
        reply
    }

    async fn bucket_delete(&mut self, key: String) -> Reply<()> {
        let to_host = key.wire();
        let call = self.host.bucket_delete(key);
        send_one(&self.journal, "bucket.delete", to_host, call).await
    }

    async fn bucket_copy(&mut self, source: String, target: String) -> Reply<()> {
        let to_host = source.wire() + target.wire();
        let call = self.host.bucket_copy(source, target);
        send_one(&self.journal, "bucket.copy", to_host, call).await
    }

    async fn bucket_copy_object(
        &mut self,
        id: u64,
        folder: String,
        max_objects: u64,
        within: Duration,
    ) -> Reply<Copied> {
        let to_host = folder.wire();
        let call = self
            .host
            .bucket_copy_object(id, folder, max_objects, within);
        send_one(&self.journal, "bucket.copy-object", to_host, call).await
    }

    async fn http_send(&mut self, request: Request, max_bytes: usize) -> Reply<Response> {
        let to_host = request.wire();
        let call = self.host.http_send(request, max_bytes);
        send_one(&self.journal, "http.send", to_host, call).await
    }

    async fn http_exchange(
        &mut self,
        request: Request,
        options: HttpOptions,
        max_bytes: usize,
    ) -> Reply<Exchanged> {
        let to_host = request.wire();
        let call = self.host.http_exchange(request, options, max_bytes);
        // Calls are recorded by the name of their grant.
        send_one(&self.journal, "http.send", to_host, call).await
    }

    async fn secret(&mut self, name: String) -> Reply<String> {
        let to_host = name.wire();
        let reply = self.host.secret(name).await;
        self.note("secrets.get", to_host, &reply);
        reply
    }

    fn take_secrets_to_mask(&mut self) -> Vec<String> {
        self.host.take_secrets_to_mask()
    }

    fn random_key(&mut self) -> Option<[u8; 32]> {
        self.host.random_key()
    }

    fn waited_time(&mut self) -> aedile_engine::WaitedTime {
        self.host.waited_time()
    }

    async fn health_jobs(&mut self, after: Option<String>, limit: usize) -> Reply<Vec<JobHealth>> {
        let to_host = after.wire();
        let reply = self.host.health_jobs(after, limit).await;
        self.note("health.jobs", to_host, &reply);
        reply
    }

    async fn sql(&mut self, request: SqlRequest) -> Result<Result<SqlReply, SqlError>, Fatal> {
        let (function, to_host) = (request.call.function(), request.heap());
        if matches!(request.call, SqlCall::Commit(_) | SqlCall::Autocommit(..)) {
            return send_one(&self.journal, function, to_host, self.host.sql(request)).await;
        }
        let reply = self.host.sql(request).await;
        self.note(function, to_host, &reply);
        reply
    }

    async fn scan_uploads(&mut self, cursor: Option<String>, limit: usize) -> Reply<UploadPage> {
        let to_host = cursor.wire();
        let reply = self.host.scan_uploads(cursor, limit).await;
        self.note("uploads.scan", to_host, &reply);
        reply
    }

    async fn abort_uploads(&mut self, items: Vec<Upload>) -> Reply<Vec<Answer>> {
        send!(self, "uploads.abort", abort_uploads, items)
    }

    async fn scan_versions(&mut self, cursor: Option<String>, limit: usize) -> Reply<VersionPage> {
        let to_host = cursor.wire();
        let reply = self.host.scan_versions(cursor, limit).await;
        self.note("versions.scan", to_host, &reply);
        reply
    }

    async fn purge_versions(&mut self, items: Vec<Version>) -> Reply<Vec<Answer>> {
        send!(self, "versions.purge", purge_versions, items)
    }

    fn run_input(&mut self) -> Option<String> {
        self.reads("run.input", 0, |host| host.run_input())
    }

    async fn current_run(&mut self) -> Reply<RunInfo> {
        let reply = self.host.current_run().await;
        self.note("run.current", 0, &reply);
        reply
    }

    fn current_trigger(&mut self) -> RunTrigger {
        self.reads("run.current-trigger", 0, H::current_trigger)
    }

    fn current_attempt(&mut self) -> AttemptInfo {
        self.reads("run.attempt", 0, H::current_attempt)
    }

    fn run_totals(&mut self) -> RunTotals {
        self.reads("run.totals", 0, H::run_totals)
    }

    fn pause(&mut self, reason: &str) {
        self.reads("run.pause", reason.len(), |host| host.pause(reason));
    }

    async fn write_backup(&mut self, snapshot: bool) -> Reply<Archive> {
        let reply = self.host.write_backup(snapshot).await;
        self.note("backup.write", 0, &reply);
        reply
    }

    async fn prune_backups(&mut self, keep: Duration) -> Reply<u32> {
        let reply = self.host.prune_backups(keep).await;
        self.note("backup.prune", 0, &reply);
        reply
    }
}
