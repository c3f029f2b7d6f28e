//! The host traits, implemented on the component's imports.

use std::time::Duration;

use crate::bindings::aedile::maintenance::{
    backup, bucket, commands, health, http, job, labeled_metrics, logging, metrics, nodes, records,
    run, secrets, sql as raw_sql, state, storage, streams, uploads, versions,
};
use crate::host::{Commands, Http, Job, Logging, Metrics, Sql, State, Storage};
use crate::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, Exchanged, Extent, HostError, HttpOptions, JobHealth, KvEntry, Level, LogIndex,
    Mark, NewRecord, Node, NodeId, NodeStatus, Object, ObjectId, Put, ReadableStream,
    ReclaimedParts, RecordPage, Request, Reservation, Response, RunInfo, RunTotals, RunTrigger,
    Stored, Stream, StreamAt, StreamCursor, StreamDescription, StreamEnd, StreamId, StreamObject,
    StreamUsage, Sweep, TimestampMs, Transfer, Trim, Upload, UploadPage, Version, VersionPage, sql,
};

/// Calls the real host through the component's imports. Works only in Wasm.
#[derive(Debug, Clone, Copy, Default)]
pub struct Imports(());

impl Imports {
    pub(crate) fn new() -> Self {
        Self(())
    }
}

impl Job for Imports {
    fn input(&self) -> Option<String> {
        run::input()
    }
    fn current_run(&self) -> Result<RunInfo, CallError> {
        run::current()
    }
    fn current_trigger(&self) -> RunTrigger {
        run::current_trigger()
    }
    fn current_attempt(&self) -> AttemptInfo {
        run::attempt()
    }
    fn run_totals(&self) -> RunTotals {
        run::totals()
    }
    fn pause(&self, reason: &str) {
        run::pause(reason);
    }
    fn secret(&self, name: &str) -> Result<String, CallError> {
        secrets::get(name)
    }
    fn now(&self) -> TimestampMs {
        job::now()
    }
    fn plugin(&self) -> String {
        job::plugin()
    }
    fn node(&self) -> String {
        job::node()
    }
    fn epoch(&self) -> u64 {
        job::epoch()
    }
    fn cpu_left(&self) -> Duration {
        Duration::from_millis(job::cpu_left_ms())
    }
    fn wall_left(&self) -> Duration {
        Duration::from_millis(job::wall_left_ms())
    }
    fn should_stop(&self) -> bool {
        job::should_stop()
    }
    fn random(&self) -> u64 {
        job::random()
    }
    fn seed(&self) -> u64 {
        job::seed()
    }
}

impl Logging for Imports {
    fn log(&self, level: Level, message: &str) {
        logging::log(level, message);
    }
}

impl State for Imports {
    fn applied_index(&self) -> LogIndex {
        state::applied_index()
    }
    fn sizes(&self) -> Counts {
        state::sizes()
    }
    fn lapsed_reservations(&self, limit: u32) -> Vec<Reservation> {
        state::lapsed_reservations(limit)
    }
    fn lapsed_count(&self, limit: u32) -> u32 {
        state::lapsed_count(limit)
    }
    fn destroyed(&self, after: Option<u64>, limit: u32) -> Vec<Mark> {
        state::destroyed(after, limit)
    }
    fn objects(&self, after: Option<ObjectId>, limit: u32) -> Vec<Object> {
        state::objects(after, limit)
    }
    fn object_ids(&self, after: Option<ObjectId>, limit: u32) -> Vec<ObjectId> {
        state::object_ids(after, limit)
    }
    fn object(&self, id: ObjectId) -> Option<Object> {
        state::get_object(id)
    }
    fn stream_objects(
        &self,
        id: StreamId,
        after: Option<StreamCursor>,
        limit: u32,
    ) -> Vec<StreamObject> {
        state::stream_objects(id, after, limit)
    }
    fn streams(&self, after: Option<StreamId>, limit: u32) -> Vec<Stream> {
        state::streams(after, limit)
    }
    fn stream(&self, id: StreamId) -> Option<Stream> {
        state::get_stream(id)
    }
    fn nodes(&self, after: Option<NodeId>, limit: u32) -> Vec<Node> {
        state::nodes(after, limit)
    }
    fn kv_get(&self, key: &str) -> Option<Vec<u8>> {
        state::kv_get(key)
    }
    fn kv_scan(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<KvEntry> {
        state::kv_scan(prefix, after, limit)
    }
    fn kv_keys(&self, prefix: &str, after: Option<&str>, limit: u32) -> Vec<String> {
        state::kv_keys(prefix, after, limit)
    }
    fn stream_usage(
        &self,
        after: Option<StreamId>,
        limit: u32,
    ) -> Result<Vec<StreamUsage>, CallError> {
        streams::usage(after, limit)
    }
    fn readable_streams(
        &self,
        after: Option<StreamId>,
        limit: u32,
    ) -> Result<Vec<ReadableStream>, CallError> {
        streams::readable(after, limit)
    }
    fn describe_stream(&self, name: &str) -> Result<Option<StreamDescription>, CallError> {
        streams::describe(name)
    }
    fn health_jobs(&self, after: Option<&str>, limit: u32) -> Result<Vec<JobHealth>, CallError> {
        health::jobs(after, limit)
    }
    fn node_status(&self, after: Option<NodeId>, limit: u32) -> Result<Vec<NodeStatus>, CallError> {
        nodes::status(after, limit)
    }
    fn stream_extents(
        &self,
        id: StreamId,
        after: Option<ObjectId>,
        limit: u32,
    ) -> Result<Vec<Extent>, CallError> {
        streams::extents(id, after, limit)
    }
}

impl Commands for Imports {
    fn expire_reservations(&mut self) -> Result<Answer, HostError> {
        commands::expire_reservations()
    }
    fn clean_destroyed(&mut self, ids: &[ObjectId]) -> Result<Vec<Answer>, HostError> {
        commands::clean_destroyed(ids)
    }
    fn put_kv(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError> {
        commands::put_kv(entries)
    }
    fn put_kv_if_absent(&mut self, entries: &[Put]) -> Result<Vec<Answer>, HostError> {
        commands::put_kv_if_absent(entries)
    }
    fn delete_kv(&mut self, keys: &[String]) -> Result<Vec<Answer>, HostError> {
        commands::delete_kv(keys)
    }
    fn trim_stream(&mut self, trims: &[Trim]) -> Result<Vec<Answer>, HostError> {
        commands::trim_stream(trims)
    }
    fn delete_stream(&mut self, streams: &[StreamAt]) -> Result<Vec<Answer>, HostError> {
        commands::delete_stream(streams)
    }
    fn compact_away(&mut self, compactions: &[Compaction]) -> Result<Vec<Answer>, HostError> {
        commands::compact_away(compactions)
    }
    fn transfer_stream(&mut self, transfers: &[Transfer]) -> Result<Vec<Answer>, HostError> {
        commands::transfer_stream(transfers)
    }
    fn delete_named_streams(&mut self, names: &[String]) -> Result<Vec<Answer>, CallError> {
        streams::delete(names)
    }
    fn delete_named_at(&mut self, name: &str, ends: &[StreamEnd]) -> Result<Answer, CallError> {
        streams::delete_at(name, ends)
    }
}

impl Http for Imports {
    fn http_send(&mut self, request: &Request) -> Result<Response, CallError> {
        http::send(request)
    }

    fn http_exchange(
        &mut self,
        request: &Request,
        options: HttpOptions,
    ) -> Result<Exchanged, CallError> {
        http::exchange(request, options)
    }
}

impl Sql for Imports {
    fn sql_dialect(&self, database: &str) -> Result<String, sql::Error> {
        Ok(raw_sql::dialect(database)?)
    }

    fn sql_query(
        &self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        Ok(raw_sql::query(database, statement, parameters)?)
    }

    fn sql_begin(&mut self, database: &str, key: Option<&str>) -> Result<sql::Start, sql::Error> {
        Ok(raw_sql::begin(database, key)?)
    }

    fn sql_execute(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        Ok(raw_sql::execute(database, statement, parameters)?)
    }

    fn sql_commit(&mut self, database: &str, stored: &[u8]) -> Result<(), sql::Error> {
        Ok(raw_sql::commit(database, stored)?)
    }

    fn sql_rollback(&mut self, database: &str) -> Result<(), sql::Error> {
        Ok(raw_sql::rollback(database)?)
    }

    fn sql_autocommit(
        &mut self,
        database: &str,
        statement: &str,
        parameters: &[sql::Value],
    ) -> Result<sql::ResultSet, sql::Error> {
        Ok(raw_sql::autocommit(database, statement, parameters)?)
    }
}

impl Storage for Imports {
    fn delete(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError> {
        storage::delete(ids)
    }
    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Stored>, HostError> {
        storage::list(prefix, after, limit)
    }
    fn head(&self, id: ObjectId) -> Result<Option<Stored>, HostError> {
        storage::head(id)
    }
    fn read(&self, id: ObjectId, offset: u64, length: u32) -> Result<Option<Vec<u8>>, HostError> {
        storage::read(id, offset, length)
    }
    fn find_orphans(&mut self) -> Result<Sweep, HostError> {
        storage::find_orphans()
    }
    fn delete_orphan(&mut self, ids: &[ObjectId]) -> Result<Vec<DeleteOutcome>, HostError> {
        storage::delete_orphan(ids)
    }
    fn reclaim_parts(&mut self) -> Result<ReclaimedParts, CallError> {
        storage::reclaim_parts()
    }
    fn bucket_put(&mut self, key: &str, contents: &[u8]) -> Result<(), CallError> {
        bucket::put(key, contents)
    }
    fn bucket_get(
        &self,
        key: &str,
        offset: u64,
        length: u32,
    ) -> Result<Option<Vec<u8>>, CallError> {
        bucket::get(key, offset, length)
    }
    fn bucket_entries(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<BucketEntry>, CallError> {
        bucket::entries(prefix, after, limit)
    }
    fn bucket_delete(&mut self, key: &str) -> Result<(), CallError> {
        bucket::delete(key)
    }
    fn bucket_copy(&mut self, source: &str, target: &str) -> Result<(), CallError> {
        bucket::copy(source, target)
    }
    fn bucket_compose(&mut self, sources: &[String], target: &str) -> Result<u64, CallError> {
        bucket::compose(sources, target)
    }
    fn read_records(&self, id: StreamId, offset: u64, limit: u32) -> Result<RecordPage, CallError> {
        records::read(id, offset, limit)
    }
    fn create_stream(&mut self, name: &str, content_type: &str) -> Result<StreamId, CallError> {
        records::create(name, content_type)
    }
    fn append_records(
        &mut self,
        id: StreamId,
        offset: u64,
        items: &[NewRecord],
    ) -> Result<u64, AppendError> {
        records::append(id, offset, items)
    }
    fn bucket_copy_object(&mut self, id: ObjectId, folder: &str) -> Result<Copied, CallError> {
        bucket::copy_object(id, folder)
    }
    fn scan_uploads(&self, cursor: Option<&str>, limit: u32) -> Result<UploadPage, CallError> {
        uploads::scan(cursor, limit)
    }
    fn abort_uploads(&mut self, items: &[Upload]) -> Result<Vec<Answer>, CallError> {
        uploads::abort(items)
    }
    fn scan_versions(&self, cursor: Option<&str>, limit: u32) -> Result<VersionPage, CallError> {
        versions::scan(cursor, limit)
    }
    fn purge_versions(&mut self, items: &[Version]) -> Result<Vec<Answer>, CallError> {
        versions::purge(items)
    }

    fn write_backup(&mut self, snapshot: bool) -> Result<Archive, CallError> {
        backup::write(snapshot)
    }

    fn prune_backups(&mut self, keep_ms: u64) -> Result<u32, CallError> {
        backup::prune(keep_ms)
    }
}

fn owned(labels: &[(&str, &str)]) -> Vec<labeled_metrics::Label> {
    let label = |&(name, value): &(&str, &str)| labeled_metrics::Label {
        name: name.to_owned(),
        value: value.to_owned(),
    };
    labels.iter().map(label).collect()
}

impl Metrics for Imports {
    fn count(&mut self, name: &str, by: u64) {
        metrics::count(name, by);
    }
    fn gauge(&mut self, name: &str, value: f64) {
        metrics::gauge(name, value);
    }
    fn count_labeled(&mut self, name: &str, labels: &[(&str, &str)], by: u64) {
        labeled_metrics::count(name, &owned(labels), by);
    }
    fn gauge_labeled(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        labeled_metrics::gauge(name, &owned(labels), value);
    }
}
