//! A simulated operator that deploys modules as `aedile plugin` does, using Aedile's log client
//! and object store.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_control as control;
use aedile_control::{
    Action, JobReport, ModuleRef, Record, Revision, Status, StoredModule, WriteOutcome, run_now,
};
use aedile_log::{Log, LogOptions, RUNS_KEPT, RunRecord};
use aedile_storage::{Store, StoreOptions};

use crate::environment::{BOUND, Environment};
pub use crate::guests::modules::{Module, noter};
use crate::wait::{clock, until};

/// The operator's identity in revisions and requests.
pub const WHO: &str = "operator@test";

/// A client that deploys plugins and reads node status.
#[derive(Debug)]
pub struct Operator {
    log: Log,
    store: Store,
    nonce: AtomicU64,
}

impl Operator {
    /// Connects to the environment's database and object directory.
    pub async fn new(env: &Environment) -> Self {
        Self::at(env.url(), &env.storage()).await
    }

    /// Connects to the given database and storage.
    pub async fn at(url: &str, storage: &str) -> Self {
        let options = LogOptions {
            node: "operator".to_owned(),
            // The operator is not under test, so it waits for a busy machine.
            statement_timeout: BOUND / 4,
            connect_timeout: BOUND,
            propose_timeout: BOUND,
            ..LogOptions::default()
        };
        let meta = url.parse().expect("a URL");
        let log = Log::open(&meta, options, clock())
            .await
            .expect("the log opens");
        let storage = storage.parse().expect("a storage URI");
        let store = Store::open(&storage, StoreOptions::default(), clock()).expect("a store");
        Self {
            log,
            store,
            nonce: AtomicU64::new(0),
        }
    }

    /// The operator's log client.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Uploads a module and returns the reference to use in a revision record.
    pub async fn upload(&self, module: &Module) -> ModuleRef {
        let put = self
            .store
            .put_module(module.bytes.to_vec().into())
            .await
            .expect("the module can be stored");
        ModuleRef::Stored(StoredModule {
            digest: put.digest.to_string(),
            size: module.bytes.len() as u64,
            signature: None,
            source: Some("file:test.wasm".to_owned()),
        })
    }

    /// Deploys a module with its requested grants, after applying `change` to the record.
    pub async fn deploy(&self, module: &Module, change: impl FnOnce(&mut Record)) -> u64 {
        let stored = self.upload(module).await;
        let newest = self.newest(&module.name).await;
        let mut record = match &newest {
            Some(newest) if !newest.record.removed => newest.record.clone(),
            _ => Record::new(Action::Deploy, stored.clone(), String::new()),
        };
        record.module = stored;
        record.version.clone_from(&module.version);
        for grant in &module.grants {
            if !record.spec.grants.contains(grant) {
                record.spec.grants.push(grant.clone());
            }
        }
        record.canary = 0;
        record.of = None;
        change(&mut record);
        let record = record.by(Action::Deploy, WHO, "a test");
        self.write(
            &module.name,
            newest.map_or(0, |newest| newest.number),
            record,
        )
        .await
    }

    /// Writes a new revision by applying `change` to a copy of the newest one.
    pub async fn revise(
        &self,
        name: &str,
        action: Action,
        change: impl FnOnce(&mut Record),
    ) -> u64 {
        let newest = self.newest(name).await.expect("a revision");
        let mut record = newest.record.clone().by(action, WHO, "a test");
        change(&mut record);
        self.write(name, newest.number, record).await
    }

    /// Writes a revision.
    pub async fn write(&self, name: &str, previous: u64, record: Record) -> u64 {
        match control::write(&self.log, name, previous, record).await {
            Ok(WriteOutcome::Written { number }) => number,
            other => panic!("a revision of {name} was not written: {other:?}"),
        }
    }

    /// The newest revision.
    pub async fn newest(&self, name: &str) -> Option<Revision> {
        self.log.catch_up(BOUND).await.expect("the log can be read");
        control::latest(&self.log.view().state, name).map(|newest| newest.expect("it can be read"))
    }

    /// Requests an immediate tick and returns the request's key.
    pub async fn run_now(&self, name: &str) -> String {
        let at = self.log.database_now().await.expect("the time").0;
        let nonce = self.nonce.fetch_add(1, Ordering::Relaxed);
        let command = run_now(name, WHO, at, nonce);
        let aedile_state::Command::PutKvIfAbsent { key, .. } = &command else {
            panic!("a request is a put, not {command:?}");
        };
        let key = key.clone();
        self.log
            .propose(vec![command])
            .await
            .expect("the request is written");
        key
    }

    /// Waits until a key exists, or is absent if `there` is false. Returns the elapsed time.
    pub async fn key(&self, key: &str, there: bool) -> Duration {
        self.key_within(BOUND, key, there).await
    }

    /// Like [`Operator::key`], with a custom timeout for slow plugins.
    pub async fn key_within(&self, bound: Duration, key: &str, there: bool) -> Duration {
        let what = format!("the key {key} {}", if there { "there" } else { "gone" });
        until(&what, bound, async || {
            let state = self.log.view().state.clone();
            (state.kv_get(key).is_some() == there).then_some(())
        })
        .await
        .1
    }

    /// Each node's name and reported status.
    pub async fn statuses(&self) -> Vec<(String, Status)> {
        let nodes = self.log.records().nodes().await.expect("the nodes' rows");
        nodes
            .into_iter()
            .filter_map(|node| Some((node.node, serde_json::from_value(node.status).ok()?)))
            .collect()
    }

    /// The newest runs.
    pub async fn runs(&self, most: u32) -> Vec<RunRecord> {
        self.log.records().runs(most).await.expect("the runs")
    }

    /// Waits for a run that satisfies `good`, and returns the oldest such run. A tick's effects
    /// are visible before its run is recorded.
    pub async fn run(&self, what: &str, good: impl Fn(&RunRecord) -> bool) -> RunRecord {
        let oldest = async || self.runs(RUNS_KEPT).await.into_iter().rfind(&good);
        until(what, BOUND, oldest).await.0
    }

    /// Waits until all of `nodes` report a status for the plugin that satisfies `good`.
    pub async fn all(
        &self,
        nodes: &[&str],
        name: &str,
        what: &str,
        mut good: impl FnMut(&JobReport) -> bool,
    ) -> Vec<JobReport> {
        let mut last = Vec::new();
        let look = async || {
            last = self.statuses().await;
            let mut found = Vec::new();
            for node in nodes {
                let (_, status) = last.iter().find(|(reporter, _)| reporter == node)?;
                let plugin = status.plugins.iter().find(|plugin| plugin.name == name)?;
                if !good(plugin) {
                    return None;
                }
                found.push(plugin.clone());
            }
            Some(found)
        };
        until(&format!("{name}: {what}"), BOUND, look).await.0
    }

    /// Waits until any node reports a status that satisfies `good`.
    pub async fn any(&self, what: &str, mut good: impl FnMut(&Status) -> bool) -> Status {
        until(what, BOUND, async || {
            let reporter = self.statuses().await;
            reporter
                .into_iter()
                .map(|(_, status)| status)
                .find(|status| good(status))
        })
        .await
        .0
    }

    /// Closes the log.
    pub async fn close(self) {
        self.log.close().await;
    }
}
