//! Tries a module's first tick as a dry run.

use std::sync::Arc;

use aedile_control::{GcOptions, Record, RuntimeOptions, grant_command, missing_grants};
use aedile_engine::Grant;
use aedile_log::{Log, Reader, View};
use aedile_outbound::Services;
use aedile_runtime::plan::{Preflight, PreflightCause, PreflightParts, preflight_with};
use aedile_runtime::{Candidate, PreflightError};

use crate::change::decisions::{History, Lack};
use crate::change::deploy::Upload;
use crate::change::validate::check_manifest;
use crate::{Cluster, Error, Report};

/// The result of a preflight that has found no mistake.
pub(crate) enum Tried {
    Passed(Box<Preflight>),
    /// The tick needs these grants, and did not run.
    Revoked(Vec<Grant>),
}

impl Tried {
    pub(crate) fn add_to(self, report: &mut Report) {
        match self {
            Self::Passed(passed) => report.set_first_tick(*passed),
            Self::Revoked(grants) => report.notes.push(format!(
                "the first tick was not checked, because a revocation binds the preflight too: {}",
                grant_command(&report.plugin, &grants)
            )),
        }
    }
}

/// Runs any number of preflights on the state of an open log. It must be closed.
pub(crate) struct Preflights<'a> {
    cluster: &'a Cluster,
    log: &'a Log,
    cause: PreflightCause,
    reader: Arc<Reader>,
}

/// [`Preflights::run`] for a command that changes one plugin.
pub(crate) async fn try_once(
    cluster: &Cluster,
    log: &Log,
    upload: &Upload,
    record: &Record,
) -> Result<Tried, Error> {
    let preflights = Preflights::open(cluster, log, PreflightCause::Command).await?;
    let tried = preflights.run(upload, record).await;
    preflights.close().await;
    tried
}

impl<'a> Preflights<'a> {
    pub(crate) async fn open(
        cluster: &'a Cluster,
        log: &'a Log,
        cause: PreflightCause,
    ) -> Result<Self, Error> {
        Ok(Self {
            cluster,
            log,
            cause,
            reader: Arc::new(cluster.following_reader().await?),
        })
    }

    /// If an interrupted call still shares the reader, its connections are dropped with that call.
    pub(crate) async fn close(self) {
        if let Some(reader) = Arc::into_inner(self.reader) {
            reader.close().await;
        }
    }

    /// Runs the first tick, unless it would get a grant that was revoked. Its reads are real.
    pub(crate) async fn run(&self, upload: &Upload, record: &Record) -> Result<Tried, Error> {
        let mut revoked = missing_grants(upload.requested(), record);
        if !revoked.is_empty() {
            let history = History::before(record.action, &self.log.view().state, upload.name());
            revoked.retain(|grant| history.lack(&grant.to_string()) != Lack::NotRevoked);
        }
        if revoked.is_empty() {
            let passed = self.first_tick(upload, record).await?;
            return Ok(Tried::Passed(Box::new(passed)));
        }
        upload.validate(self.cluster, record).await?;
        Ok(Tried::Revoked(revoked))
    }

    /// Runs the first tick with every grant that the module requests.
    pub(crate) async fn first_tick(
        &self,
        upload: &Upload,
        record: &Record,
    ) -> Result<Preflight, Error> {
        let (cluster, name, module) = (self.cluster, upload.name(), &upload.module);
        let workers = cluster.clock.workers();
        let candidate = Candidate {
            bytes: module.bytes.clone(),
            settings: check_manifest(name, &module.inspection, record, workers).await?,
        };
        let options = RuntimeOptions {
            gc: GcOptions {
                orphans: cluster.orphans,
                ..GcOptions::default()
            },
            ..RuntimeOptions::default()
        };
        let parts = PreflightParts::new(
            cluster.clock.clone(),
            module.engine.clone(),
            self.reader.clone(),
            View::clone(&self.log.view()),
            upload.store.clone(),
        );
        let services = Services {
            picomq: cluster.picomq.clone(),
            databases: cluster.databases.clone(),
            http: cluster.http.clone(),
            secrets: cluster.secrets.clone(),
            standby: aedile_builtins::standby(),
        };
        let tried = preflight_with(
            candidate,
            Some(name),
            &options,
            parts,
            services,
            self.cause.clone(),
        );
        Box::pin(tried).await.map_err(|error| match error {
            PreflightError::Runtime(error) => error.into(),
            error => Error::refused(&format!("`{name}`"))(error),
        })
    }
}
