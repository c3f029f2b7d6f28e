//! Implements the engine's host interface on top of a term's guards.
//!
//! Each tick has its own host, which pins a view and counts the plugin's effects. Calls
//! that do I/O run as tasks of the term, so they are joined before the lease is released
//! even if the tick is cancelled. Calls to outside services end with their tick instead.

mod backup;
mod bucket;
mod commands;
mod effects;
mod facts;
mod health;
mod http;
pub(crate) mod log_buffer;
pub(crate) mod notes;
mod outside;
mod picomq;
mod quota;
pub(crate) mod run;
mod secrets;
pub mod sql;
mod view;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::JobSpec;
use aedile_engine::wit::{
    Answer, AppendError, Archive, AttemptInfo, BucketEntry, CallError, Compaction, Copied, Counts,
    DeleteOutcome, Exchanged, Extent, HostError, HttpOptions, JobHealth, KvEntry, Level, Mark,
    NewRecord, Node, NodeStatus, Object, Put, ReadableStream, ReclaimedParts, RecordPage, Request,
    Reservation, Response, RunInfo, RunTotals, RunTrigger, SqlError, Stored, Stream, StreamAt,
    StreamCursor, StreamDescription, StreamEnd, StreamObject, StreamUsage, Sweep, Transfer, Trim,
    Upload, UploadPage, Version, VersionPage,
};
use aedile_engine::{Call, Fatal, Grant, Host, Reply, SqlReply, SqlRequest, WaitedTime};
use aedile_guard::backend::{Backend, BackendError};
use aedile_guard::{Guards, Item, KeyRule, ReadRule};
use aedile_log::View;
use aedile_outbound::secrets::SecretValue;
use aedile_state::{Registry, State, StreamId};
use async_trait::async_trait;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use self::facts::Facts;
use self::outside::Account;
use self::picomq::destructive;
use self::quota::KvQuota;
use crate::host::notes::TickRecorder;
use crate::host::picomq::streams::names::{self, StreamNames};
use crate::host::picomq::streams::usage;
use crate::tasks::TermTasks;
use crate::tasks::handover::Reprieve;

/// The host for one tick of one plugin.
#[derive(Debug)]
pub struct PluginHost<B: Backend> {
    pub(crate) guards: Arc<Guards<B>>,
    pub(crate) tasks: Arc<TermTasks<B>>,
    /// Name of the plugin.
    pub(crate) plugin: Arc<str>,
    /// The view of this tick.
    pub(crate) view: Arc<View>,
    /// Time of this tick, in milliseconds.
    pub(crate) now: i64,
    /// The operator's input to this run.
    pub input: Option<String>,
    /// The tick's run; `None` for a dry run that mirrors none.
    pub(crate) run: Option<Arc<run::CurrentRun>>,
    /// Whether its work may be done again unasked.
    pub(crate) is_idempotent: bool,
    /// Cancelled when the tick is asked to return.
    pub(crate) stop: CancellationToken,
    /// Lets a call that cannot be repeated outlast a stop or a step-down.
    pub(crate) reprieve: Arc<Reprieve>,
    pub(crate) keys: KeyRule,
    reads: ReadRule,
    /// The prefixes of the stream names that the plugin may create and append to.
    append_prefixes: Vec<String>,
    /// The streams that `records.create` has returned, which `view` may lack.
    created: BTreeMap<StreamId, String>,
    /// The plugin's key-value quota.
    pub(crate) quota: KvQuota,
    /// The total size that the plugin's files may have.
    pub(crate) file_bytes: Option<u64>,
    /// The stream names in `view`, built on first use.
    pub(crate) names: OnceLock<StreamNames>,
    /// The virtual keys about jobs in `view`.
    facts: Facts,
    /// The streams' shares of multi-stream objects in `view`, built on first use.
    pub(crate) shares: OnceLock<usage::Shares>,
    /// When this tick stops sending trims and deletes to PicoMQ. Set by the first one.
    pub(crate) api_deadline: OnceLock<BootInstant>,
    /// The number of completed deletes and applied commands.
    pub(crate) effects: Arc<AtomicU64>,
    /// Whether the tick advanced a multi-tick operation.
    pub(crate) advanced: Arc<AtomicBool>,
    /// Log lines and call results for the run history.
    pub(crate) notes: Arc<TickRecorder>,
    /// The account of its calls to outside services.
    pub(crate) account: Arc<Account<B>>,
    /// Set once one of them has waited for the comparison of the metadata with its archive.
    has_compared_archive: OnceLock<()>,
    /// The redirect that `http.exchange` last returned to it.
    redirect: http::LastRedirect,
    /// The secrets that the engine has yet to take.
    secrets_to_mask: Vec<SecretValue>,
    /// Its SQL sessions, between calls.
    sessions: Mutex<Option<crate::host::sql::Sessions<B>>>,
}

impl<B: Backend> PluginHost<B> {
    /// The host for a tick on `view` at database time `now`.
    pub(crate) fn new(
        tasks: &Arc<TermTasks<B>>,
        plugin: &str,
        settings: &JobSpec,
        view: Arc<View>,
        now: i64,
    ) -> Self {
        let (guards, name) = (tasks.guards.clone(), Arc::<str>::from(plugin));
        let notes = Arc::<TickRecorder>::default();
        Self {
            account: Arc::new(Account::new(guards.clone(), name.clone(), notes.clone())),
            guards,
            tasks: tasks.clone(),
            plugin: name,
            view,
            now,
            input: None,
            run: None,
            is_idempotent: false,
            stop: CancellationToken::new(),
            reprieve: Arc::default(),
            keys: KeyRule::new(plugin, settings.kv_prefixes.clone()),
            reads: ReadRule::new(plugin, settings),
            quota: KvQuota::new(settings.limits.applied().kv_bytes),
            append_prefixes: settings
                .scopes_of(Grant::RECORDS_APPEND)
                .map(str::to_owned)
                .collect(),
            created: BTreeMap::new(),
            file_bytes: None,
            names: OnceLock::new(),
            facts: Facts::default(),
            shares: OnceLock::new(),
            api_deadline: OnceLock::new(),
            effects: Arc::default(),
            advanced: Arc::default(),
            notes,
            has_compared_archive: OnceLock::new(),
            redirect: http::LastRedirect::default(),
            secrets_to_mask: Vec::new(),
            sessions: Mutex::default(),
        }
    }

    pub(crate) fn stream_names(&self) -> &StreamNames {
        let has_api = self.guards.services.picomq.is_some();
        self.names
            .get_or_init(|| StreamNames::of(&self.view.state, has_api))
    }

    /// The state that answers reads of this key or prefix.
    fn keys_for(&self, key: &str) -> &State {
        if key.starts_with(names::PREFIX) {
            return self.stream_names().keys();
        }
        let (state, guards) = (&self.view.state, &self.guards);
        let facts = self.facts.keys_for(
            key,
            &self.plugin,
            state,
            &guards.services,
            &guards.assumptions,
        );
        facts.unwrap_or(state)
    }

    /// The entries below a prefix, without those that the plugin may not read.
    fn readable_entries<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a str>,
    ) -> Result<impl Iterator<Item = (&'a str, &'a [u8])>, Fatal> {
        let readable = self
            .reads
            .within(&self.plugin, prefix)
            .map_err(Fatal::Denied)?;
        let keys = self.keys_for(prefix);
        Ok(readable
            .into_iter()
            .flat_map(move |prefix| keys.kv_scan(prefix, after)))
    }

    /// Run a call as a task of the term.
    pub(crate) async fn tracked<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, BackendError>> + Send + 'static,
    ) -> Call<T> {
        // Boxed, so that Tokio's task code is compiled for each result type and not for each call.
        let call: BoxFuture<'static, _> = Box::pin(call);
        match self.guards.in_flight.spawn(call).await {
            Ok(result) => to_call(result),
            Err(error) => Err(Fatal::Failed(format!("host call task failed: {error}"))),
        }
    }

    /// Records a command's results and converts them for the plugin, preserving order.
    pub(crate) fn answers(&self, command: &'static str, items: Vec<Item>) -> Vec<Answer> {
        self.record_answers(command, &items);
        items.into_iter().map(to_answer).collect()
    }

    pub(crate) fn answer(&self, command: &'static str, item: Item) -> Answer {
        self.record_answers(command, std::slice::from_ref(&item));
        to_answer(item)
    }

    fn record_answers(&self, command: &'static str, items: &[Item]) {
        let labels: Vec<_> = items.iter().map(Item::label).collect();
        self.notes.answers(command, &labels);
        let applied = items.iter().filter(|item| **item == Item::Applied).count();
        self.effects.fetch_add(applied as u64, Ordering::Relaxed);
    }
}

fn to_call<T>(result: Result<T, BackendError>) -> Call<T> {
    match result {
        Ok(answer) => Ok(Ok(answer)),
        Err(BackendError::LeaseLost) => Err(Fatal::LeaseLost),
        Err(BackendError::Unavailable(text)) => Ok(Err(HostError::Unavailable(text))),
    }
}

fn to_answer(item: Item) -> Answer {
    match item {
        Item::Applied => Answer::Applied,
        Item::Redundant => Answer::Redundant,
        Item::Rejected(text) => Answer::Rejected(text),
        Item::Unknown => Answer::Unknown,
    }
}

#[async_trait]
impl<B: Backend + std::fmt::Debug> Host for PluginHost<B> {
    fn log(&mut self, level: Level, line: &str) {
        let plugin = &*self.plugin;
        let dry = self.guards.backend.dry();
        let word = match level {
            Level::Debug => return tracing::debug!(plugin, "{line}"),
            Level::Info => {
                tracing::info!(plugin, "{line}");
                "info"
            }
            Level::Warn if self.guards.assumptions.shows_warnings => {
                tracing::info!(plugin, dry_run = true, "{line}");
                "warn"
            }
            Level::Warn => {
                tracing::warn!(plugin, "{line}");
                "warn"
            }
            // An error about an invented answer must not page anyone.
            Level::Error if dry.is_some_and(|dry| dry.has_invented(plugin)) => {
                tracing::info!(plugin, dry_run = true, "{line}");
                "error"
            }
            Level::Error => {
                tracing::error!(plugin, "{line}");
                "error"
            }
        };
        let at = self.guards.backend.clock().unix();
        self.notes.line(at.0, word, line);
    }

    fn applied_index(&mut self) -> u64 {
        self.view.index
    }

    fn sizes(&mut self) -> Counts {
        view::sizes(&self.view.state)
    }

    fn lapsed_reservations(&mut self, limit: usize) -> Vec<Reservation> {
        view::lapsed(&self.view.state, self.now, limit)
    }

    fn lapsed_count(&mut self, limit: usize) -> u32 {
        let count = self.view.state.lapsed(self.now).take(limit).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    fn destroyed(&mut self, after: Option<u64>, limit: usize) -> Vec<Mark> {
        let left_out = self.tasks.gc.hidden_marks(&self.view.state);
        let until = self.tasks.gc.window.cutoff();
        view::destroyed(&self.view.state, (after, until), limit, left_out)
    }

    fn objects(&mut self, after: Option<u64>, limit: usize) -> Vec<Object> {
        view::objects(&self.view.state, after, limit)
    }

    fn object_ids(&mut self, after: Option<u64>, limit: usize) -> Vec<u64> {
        view::object_ids(&self.view.state, after, limit)
    }

    fn get_object(&mut self, id: u64) -> Option<Object> {
        view::object(&self.view.state, id)
    }

    fn stream_objects(
        &mut self,
        id: u64,
        after: Option<StreamCursor>,
        limit: usize,
    ) -> Vec<StreamObject> {
        view::stream_objects(&self.view.state, id, after, limit)
    }

    fn streams(&mut self, after: Option<u64>, limit: usize) -> Vec<Stream> {
        view::streams(&self.view.state, after, limit)
    }

    fn get_stream(&mut self, id: u64) -> Option<Stream> {
        view::stream(&self.view.state, id)
    }

    fn nodes(&mut self, after: Option<i32>, limit: usize) -> Vec<Node> {
        view::nodes(&self.view.state, after, limit)
    }

    fn node_status(
        &mut self,
        after: Option<i32>,
        limit: usize,
    ) -> Result<Vec<NodeStatus>, CallError> {
        Ok(view::node_status(&self.view.state, after, limit))
    }

    fn kv_get(&mut self, key: &str) -> Result<Option<Vec<u8>>, Fatal> {
        self.reads.check(&self.plugin, key).map_err(Fatal::Denied)?;
        Ok(self.keys_for(key).kv_get(key).map(<[u8]>::to_vec))
    }

    fn kv_scan(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<KvEntry>, Fatal> {
        Ok(view::kv_scan(
            self.readable_entries(prefix, after)?,
            limit,
            bytes,
        ))
    }

    fn kv_keys(
        &mut self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        bytes: usize,
    ) -> Result<Vec<String>, Fatal> {
        Ok(view::kv_keys(
            self.readable_entries(prefix, after)?,
            limit,
            bytes,
        ))
    }

    async fn expire_reservations(&mut self) -> Call<Answer> {
        self.expire().await
    }

    async fn clean_destroyed(&mut self, ids: Vec<u64>) -> Call<Vec<Answer>> {
        self.clean(ids).await
    }

    async fn put_kv(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        self.put(entries).await
    }

    async fn put_kv_if_absent(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        self.put_if_absent(entries).await
    }

    async fn delete_kv(&mut self, keys: Vec<String>) -> Call<Vec<Answer>> {
        self.remove(keys).await
    }

    async fn trim_stream(&mut self, trims: Vec<Trim>) -> Call<Vec<Answer>> {
        self.trim(trims).await
    }

    async fn delete_stream(&mut self, streams: Vec<StreamAt>) -> Call<Vec<Answer>> {
        let wanted = streams.iter().map(|at| StreamId(at.id)).collect();
        // Build these once per call from the fresh view. The tick's cached names could miss
        // a stream that was named since.
        let shared = OnceLock::new();
        let registry = OnceLock::new();
        self.checked("DeleteStream", streams, move |view, at| {
            let shared = shared.get_or_init(|| view.state.in_stream_sets(&wanted));
            destructive::unnamed(
                &view.state,
                registry.get_or_init(|| Registry::of(&view.state)),
                StreamId(at.id),
            )?;
            destructive::delete(view, at, shared)
        })
        .await
    }

    async fn delete_named_streams(&mut self, names: Vec<String>) -> Reply<Vec<Answer>> {
        self.delete_named(names).await
    }

    async fn delete_named_at(&mut self, name: String, ends: Vec<StreamEnd>) -> Reply<Answer> {
        self.delete_at(name, &ends).await
    }

    async fn read_records(
        &mut self,
        id: u64,
        offset: u64,
        limit: usize,
        max_bytes: usize,
    ) -> Reply<RecordPage> {
        self.records(StreamId(id), offset, limit, max_bytes).await
    }

    async fn create_stream(&mut self, name: String, content_type: String) -> Reply<u64> {
        self.create(&name, content_type).await
    }

    async fn append_records(
        &mut self,
        id: u64,
        offset: u64,
        items: Vec<NewRecord>,
    ) -> Result<Result<u64, AppendError>, Fatal> {
        self.append(StreamId(id), offset, items).await
    }

    fn describe_stream(&mut self, name: &str) -> Result<Option<StreamDescription>, CallError> {
        self.description(name)
    }

    async fn http_send(&mut self, request: Request, max_bytes: usize) -> Reply<Response> {
        self.send_http(request, max_bytes).await
    }

    async fn http_exchange(
        &mut self,
        request: Request,
        options: HttpOptions,
        max_bytes: usize,
    ) -> Reply<Exchanged> {
        self.exchange_http(request, options, max_bytes).await
    }

    async fn secret(&mut self, name: String) -> Reply<String> {
        self.read_secret(name).await
    }

    fn take_secrets_to_mask(&mut self) -> Vec<String> {
        self.secrets_to_mask
            .drain(..)
            .map(|value| value.0)
            .collect()
    }

    fn random_key(&mut self) -> Option<[u8; 32]> {
        let backend = &self.guards.backend;
        if backend.is_dry_run() {
            return None;
        }
        let mut key = [0; 32];
        backend.clock().random(&mut key);
        Some(key)
    }

    fn waited_time(&mut self) -> WaitedTime {
        self.account.waits.time.clone()
    }

    async fn health_jobs(&mut self, after: Option<String>, limit: usize) -> Reply<Vec<JobHealth>> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        Ok(to_call(self.job_health(after, limit).await)?.map_err(CallError::from))
    }

    async fn sql(&mut self, request: SqlRequest) -> Result<Result<SqlReply, SqlError>, Fatal> {
        self.call_sql(request).await
    }

    async fn compact_away(&mut self, compactions: Vec<Compaction>) -> Call<Vec<Answer>> {
        self.checked("CompactStreamObject", compactions, destructive::compact)
            .await
    }

    async fn transfer_stream(&mut self, transfers: Vec<Transfer>) -> Call<Vec<Answer>> {
        self.checked("TransferStream", transfers, destructive::transfer)
            .await
    }

    async fn delete(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        self.delete_bytes(ids).await
    }

    async fn list(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Call<Vec<Stored>> {
        self.list_keys(prefix, after, limit).await
    }

    async fn head(&mut self, id: u64) -> Call<Option<Stored>> {
        self.head_object(id).await
    }

    async fn read(&mut self, id: u64, offset: u64, length: u32) -> Call<Option<Vec<u8>>> {
        self.read_object(id, offset, length).await
    }

    async fn find_orphans(&mut self) -> Call<Sweep> {
        self.sweep().await
    }

    async fn delete_orphan(&mut self, ids: Vec<u64>) -> Call<Vec<DeleteOutcome>> {
        self.delete_orphans(ids).await
    }

    async fn reclaim_parts(&mut self) -> Reply<ReclaimedParts> {
        self.reclaim_leaked_parts().await
    }

    async fn scan_uploads(&mut self, cursor: Option<String>, limit: usize) -> Reply<UploadPage> {
        self.upload_page(cursor, limit).await
    }

    async fn abort_uploads(&mut self, items: Vec<Upload>) -> Reply<Vec<Answer>> {
        self.remove_uploads(items).await
    }

    async fn scan_versions(&mut self, cursor: Option<String>, limit: usize) -> Reply<VersionPage> {
        self.version_page(cursor, limit).await
    }

    async fn purge_versions(&mut self, items: Vec<Version>) -> Reply<Vec<Answer>> {
        self.remove_versions(items).await
    }

    fn run_input(&mut self) -> Option<String> {
        self.input.clone()
    }

    async fn current_run(&mut self) -> Reply<RunInfo> {
        if let Some(dry) = self.guards.backend.dry() {
            dry.note_answers(&self.plugin, |answers| answers.has_read_run = true);
        }
        self.read_run().await
    }

    fn current_trigger(&mut self) -> RunTrigger {
        self.trigger()
    }

    fn current_attempt(&mut self) -> AttemptInfo {
        self.attempt()
    }

    fn run_totals(&mut self) -> RunTotals {
        self.read_totals()
    }

    fn pause(&mut self, reason: &str) {
        self.account.waits.pause(reason);
    }

    async fn write_backup(&mut self, snapshot: bool) -> Reply<Archive> {
        self.write_archive(snapshot).await
    }

    async fn prune_backups(&mut self, keep: Duration) -> Reply<u32> {
        self.prune_archive(keep).await
    }

    fn stream_usage(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<StreamUsage>, CallError> {
        Ok(self.usage(after, limit))
    }

    fn readable_streams(
        &mut self,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<ReadableStream>, CallError> {
        Ok(self.readable(after, limit))
    }

    fn stream_extents(
        &mut self,
        id: u64,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Vec<Extent>, CallError> {
        Ok(self.extents(id, after, limit))
    }

    async fn bucket_put(&mut self, key: String, contents: Vec<u8>) -> Reply<()> {
        self.tracked_reply(self.bucket().put(key, contents)).await
    }

    async fn bucket_get(
        &mut self,
        key: String,
        offset: u64,
        length: u32,
    ) -> Reply<Option<Vec<u8>>> {
        self.tracked_reply(self.bucket().get(key, offset, length))
            .await
    }

    async fn bucket_entries(
        &mut self,
        prefix: String,
        after: Option<String>,
        limit: usize,
    ) -> Reply<Vec<BucketEntry>> {
        self.tracked_reply(self.bucket().entries(prefix, after, limit))
            .await
    }

    async fn bucket_delete(&mut self, key: String) -> Reply<()> {
        self.tracked_reply(self.bucket().delete(key)).await
    }

    async fn bucket_copy(&mut self, source: String, target: String) -> Reply<()> {
        self.tracked_reply(self.bucket().copy(source, target)).await
    }

    async fn bucket_compose(
        &mut self,
        sources: Vec<String>,
        target: String,
        within: Duration,
    ) -> Reply<u64> {
        self.tracked_reply(self.bucket().compose(sources, target, within))
            .await
    }

    async fn bucket_copy_object(
        &mut self,
        id: u64,
        folder: String,
        max_objects: u64,
        within: Duration,
    ) -> Reply<Copied> {
        self.tracked_reply(self.bucket().copy_object(id, folder, max_objects, within))
            .await
    }
}
