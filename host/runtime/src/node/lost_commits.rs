//! Records a loss of rows, and makes the plugins wait whose decisions were among them.
//!
//! Every step can be repeated, and needs no lease: a follower may know more than the leader.

use std::sync::Arc;

use aedile_backup::admission::lost_commits::{Decision, Former, consequences, lost_successes};
use aedile_control as control;
use aedile_control::failover::lost_commits::WAIT_REASON;
use aedile_control::revisions::rollback::AUTOMATIC_AUTHOR;
use aedile_control::runs::requested::finish::KeyWriter as _;
use aedile_control::{
    Action, ControlError, LossRecord, ModuleRef, Record, WriteOptions, WriteOutcome,
    requested_grants, write_revision,
};
use aedile_log::{Log, LogError, Loss, mark_settled, pinned, unsettled_loss};
use aedile_state::{Command, Entry, State, codec};

use super::context::NodeContext;
use super::lost_freeze;

/// How many actions a loss's record names, and how many the reason of a wait does.
const MAX_RECORDED: usize = 20;
const MAX_IN_REASON: usize = 3;

/// Settles the losses that this node has noticed, and waits until its plugin set reflects the result.
pub(super) async fn settle(context: &NodeContext) -> Result<(), LogError> {
    let log = pinned(&context.deps.log);
    while let Some(loss) = unsettled_loss(&log) {
        match Box::pin(record(context, &log, &loss)).await {
            Ok(()) => {}
            Err(ControlError::Log(error)) => return Err(error),
            Err(error) => {
                let reason = format!("cannot record the loss of rows: {error}");
                return Err(LogError::NotAppended { reason });
            }
        }
        until_plugins_follow(context).await?;
        mark_settled(&log, &loss);
    }
    Ok(())
}

async fn record(context: &NodeContext, log: &Log, loss: &Loss) -> Result<(), ControlError> {
    let state = &loss.former.state;
    let (earlier, lost) = loss.rows.split_at(loss.rows.len() - loss.lost_rows);
    let former = Former::new(state, commands(state, earlier), commands(state, lost));
    let freeze = lost_freeze::restore(context, log).await?;
    // A round is repeated only after another writer's revision, which is usually the same wait.
    let found = loop {
        let view = log.catch_up(context.deps.options.catch_up).await?;
        let found = consequences(&former, &view.state);
        let writer = WaitWriter {
            context,
            log,
            former: state,
            current: &view.state,
        };
        let mut is_overtaken = false;
        for plugin in &found.waits {
            let outcome = writer.write(plugin, &found.decisions[plugin]).await?;
            is_overtaken |= matches!(outcome, Some(WriteOutcome::Lost { .. }));
        }
        if !is_overtaken {
            break found;
        }
    };
    let mut actions = Vec::from_iter(freeze);
    for (plugin, decisions) in &found.decisions {
        actions.extend(
            decisions
                .iter()
                .map(|decision| format!("{plugin}: {decision}")),
        );
    }
    actions.extend(
        found
            .lost_requests
            .iter()
            .map(|id| format!("the request for run {id}")),
    );
    let record = LossRecord {
        at_ms: log.database_now().await?.0,
        node: context.deps.options.node.clone(),
        applied: loss.former.index,
        rows: loss.lost_rows.max(1) as u64,
        actions: actions.iter().take(MAX_RECORDED).cloned().collect(),
    };
    let mut writes = found.repairs;
    let current = &log.view().state;
    for mut run in lost_successes(commands(state, lost), current, record.at_ms) {
        writes.extend(run.store(current));
    }
    writes.extend(record.store(current, loss.noticed.0));
    log.write(writes).await?;
    tracing::warn!(
        rows = record.rows,
        applied = record.applied,
        actions = actions.join("; "),
        "recorded that the database has lost rows"
    );
    Ok(())
}

fn commands(state: &State, rows: &[Arc<[u8]>]) -> impl Iterator<Item = Command> {
    let rows = rows
        .iter()
        .flat_map(|row| codec::decode_row(state.dialect(), row));
    rows.flatten().filter_map(Entry::into_command)
}

async fn until_plugins_follow(context: &NodeContext) -> Result<(), LogError> {
    let deps = &context.deps;
    let mut sets = context.plugins.set.subscribe();
    let following = async {
        while !sets.borrow_and_update().reflects(&deps.log.view().state) {
            sets.another().await;
        }
    };
    let limit = deps.options.catch_up;
    let what = "reading the jobs' revisions again";
    let result = deps.clock.timeout(limit, following).await;
    result.map_err(|_| LogError::Timeout { what, limit })
}

/// Writes the revisions that make plugins wait.
struct WaitWriter<'a> {
    context: &'a NodeContext,
    log: &'a Log,
    former: &'a State,
    current: &'a State,
}

impl WaitWriter<'_> {
    /// `None` if there is no plugin that could run.
    async fn write(
        &self,
        plugin: &str,
        lost: &[Decision],
    ) -> Result<Option<WriteOutcome>, ControlError> {
        let mut options = WriteOptions {
            reloads: true,
            ..WriteOptions::default()
        };
        let mut requests = None;
        // If no deployment has survived, the lost one gives the operator something to enable.
        let deployed = [self.current, self.former].into_iter().find_map(|state| {
            let history = control::history(state, plugin).into_iter();
            let latest = history.flatten().next_back()?;
            if latest.record.removed {
                return None;
            }
            Some((state, latest))
        });
        let (record, remedy) = if let Some((state, latest)) = deployed {
            requests = requested_grants(state, plugin, &latest.record);
            (latest.record, Action::Enable)
        } else if let Some(local) = self.local_settings(plugin) {
            local
        } else {
            return Ok(None);
        };
        options.requests = requests.as_deref();
        let who = format!("{AUTOMATIC_AUTHOR}{}", self.context.deps.options.node);
        let why = reason(plugin, lost, remedy);
        let mut record = record.by(Action::Disable, &who, &why);
        record.spec.enabled = false;
        record.of = None;
        let previous = control::latest_number(self.current, plugin);
        let outcome = write_revision(self.log, plugin, previous, record, options).await?;
        if let WriteOutcome::Written { number } = outcome {
            tracing::warn!(plugin, revision = number, "disabled the job: {why}");
        }
        Ok(Some(outcome))
    }

    /// The record for a plugin that runs without a revision, and the action that lets it run again.
    fn local_settings(&self, plugin: &str) -> Option<(Record, Action)> {
        let set = self.context.plugins.set.borrow().clone();
        let loaded = set
            .plugins
            .get(plugin)
            .filter(|plugin| plugin.revision.is_none())?;
        if loaded.origin.module_file().is_some() {
            // Any revision displaces a file, until it is removed.
            let placeholder = Record::new(Action::Disable, ModuleRef::Embedded, String::new());
            return Some((placeholder, Action::Remove));
        }
        let grants = loaded.manifest().grants.iter().map(ToString::to_string);
        let record = control::builtin_record(loaded.settings.clone(), grants.collect());
        Some((record, Action::Enable))
    }
}

fn reason(plugin: &str, lost: &[Decision], remedy: Action) -> String {
    let mut named: Vec<_> = lost
        .iter()
        .take(MAX_IN_REASON)
        .map(ToString::to_string)
        .collect();
    if lost.len() > named.len() {
        named.push(format!("and {} more", lost.len() - named.len()));
    }
    format!(
        "{WAIT_REASON} ({}). Repeat it if it still applies; then `aedile plugin {remedy} {plugin}` \
         lets the job run again, and `aedile plugin disable {plugin}` keeps it off",
        named.join(", ")
    )
}
