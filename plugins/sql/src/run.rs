//! The values that statements can take from their run.

use aedile_plugin::{Failure, Host, TimestampMs, sql};
use serde::{Deserialize, Serialize};

use crate::config::{Config, Parameter, Statement};

const STARTS_KEY: &str = "starts";

/// The most runs whose start is kept for a retry.
const MAX_STARTS: usize = 100;

/// When a run without a scheduled time had its first tick.
#[derive(Debug, Serialize, Deserialize)]
struct Start {
    run: String,
    at: TimestampMs,
    /// It is still kept until the next run, because its success may not have been recorded.
    has_succeeded: bool,
}

/// A tick's run.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) id: String,
    time: TimestampMs,
    /// Empty unless the run's own is among them.
    starts: Vec<Start>,
}

impl Run {
    /// If a statement needs the run's start, stores it before any statement can use it.
    pub(crate) fn current(host: &mut impl Host, config: &Config) -> Result<Self, Failure> {
        let info = host.current_run()?;
        let mut run = Self {
            id: info.id,
            time: info.scheduled_at.unwrap_or_else(|| host.now()),
            starts: Vec::new(),
        };
        let mut parameters = config.statements().iter().flat_map(Statement::parameters);
        if info.scheduled_at.is_none() && parameters.any(|used| *used == Parameter::ScheduledTime) {
            run.recall_start(host)?;
        }
        Ok(run)
    }

    fn recall_start(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        self.starts = host.get_json(STARTS_KEY)?.unwrap_or_default();
        if let Some(own) = self.starts.iter().find(|start| start.run == self.id) {
            self.time = own.at;
            return Ok(());
        }
        self.starts.retain(|start| !start.has_succeeded);
        let own = Start {
            run: self.id.clone(),
            at: self.time,
            has_succeeded: false,
        };
        self.starts.insert(0, own);
        self.starts.truncate(MAX_STARTS);
        host.set_json(STARTS_KEY, &self.starts)
    }

    pub(crate) fn values(&self, statement: &Statement) -> Vec<sql::Value> {
        let value = |parameter: &Parameter| match parameter {
            Parameter::ScheduledTime => sql::instant(self.time),
            Parameter::RunId => sql::Value::Text(self.id.clone()),
        };
        statement.parameters().iter().map(value).collect()
    }

    /// Lets the next run forget this one's start.
    pub(crate) fn succeed(mut self, host: &mut impl Host) {
        if let Some(own) = self.starts.iter_mut().find(|start| start.run == self.id) {
            own.has_succeeded = true;
            // The work is done, and a failure only keeps the entry for longer.
            let _ = host.set_json(STARTS_KEY, &self.starts);
        }
    }
}
