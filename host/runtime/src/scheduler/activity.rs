//! Tracks the runs in progress on this node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_control::RunTrigger;
use aedile_control::model::activity::{Activity, Running};
use aedile_control::model::lock;

use super::TickResult;
use crate::host::log_buffer::LogBuffer;
use crate::host::notes::TickRecorder;

/// A shorter run is not reported, so that ordinary ticks cause no heartbeats.
const REPORTED_AFTER: Duration = Duration::from_secs(1);

/// The activity of every plugin that has been scheduled on this node.
#[derive(Debug)]
pub(crate) struct Activities {
    clock: SharedClock,
    plugins: Mutex<BTreeMap<String, Arc<Entry>>>,
}

#[derive(Debug)]
struct Entry {
    log: Arc<LogBuffer>,
    run: Mutex<Option<Run>>,
}

#[derive(Debug)]
struct Run {
    began: BootInstant,
    /// The sums of the finished ticks.
    progress: Running,
    /// The end of the log when `progress.latest` was set.
    lines_seen: u64,
    current: Option<Arc<TickRecorder>>,
}

impl Activities {
    pub(crate) fn new(clock: SharedClock) -> Self {
        Self {
            clock,
            plugins: Mutex::default(),
        }
    }

    pub(super) fn track(&self, plugin: &str, node: &str) -> RunTracker {
        let create = || {
            let log = Arc::new(LogBuffer::new(self.clock.unix().0));
            Arc::new(Entry {
                log,
                run: Mutex::default(),
            })
        };
        RunTracker {
            entry: lock(&self.plugins)
                .entry(plugin.to_owned())
                .or_insert_with(create)
                .clone(),
            clock: self.clock.clone(),
            blank: Running {
                plugin: plugin.to_owned(),
                node: node.to_owned(),
                ..Running::default()
            },
        }
    }

    /// The plugins that are running or have logged.
    pub(crate) fn report(&self) -> BTreeMap<String, Activity> {
        let mut report = BTreeMap::new();
        lock(&self.plugins).retain(|name, entry| {
            let activity = entry.report(&self.clock);
            let keep = Arc::strong_count(entry) > 1 || !activity.log.lines.is_empty();
            if keep && (activity.running.is_some() || activity.log.end.lines > 0) {
                report.insert(name.clone(), activity);
            }
            keep
        });
        report
    }
}

impl Entry {
    fn report(&self, clock: &SharedClock) -> Activity {
        let log = self.log.recent(clock.unix().0);
        let running = lock(&self.run).as_mut().and_then(|run| {
            if let Some(line) = log.lines.last()
                && log.end.lines > run.lines_seen
            {
                run.progress.latest.clone_from(&line.text);
                run.lines_seen = log.end.lines;
            }
            let elapsed = clock.boot().since(run.began);
            (elapsed >= REPORTED_AFTER).then(|| Running {
                elapsed_ms: u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                changes: run.progress.changes
                    + run.current.as_ref().map_or(0, |tick| tick.changes()),
                ..run.progress.clone()
            })
        });
        Activity { running, log }
    }
}

/// Reports one plugin's runs. Dropping it ends the current one.
#[derive(Debug)]
pub(super) struct RunTracker {
    entry: Arc<Entry>,
    clock: SharedClock,
    blank: Running,
}

impl RunTracker {
    /// Begins a run, or continues the current one. Its earlier ticks have `done` so many items.
    pub(super) fn tick_began(
        &self,
        version: &str,
        trigger: RunTrigger,
        (run_id, done): (&str, u64),
        recorder: &Arc<TickRecorder>,
    ) {
        recorder.publish_to(self.entry.log.clone());
        let mut run = lock(&self.entry.run);
        let run = run.get_or_insert_with(|| Run {
            began: self.clock.boot(),
            progress: Running {
                started: self.clock.unix().0,
                trigger: Some(trigger.as_str().to_owned()),
                ..self.blank.clone()
            },
            lines_seen: self.entry.log.end().lines,
            current: None,
        });
        version.clone_into(&mut run.progress.version);
        run.progress.run_id = Some(run_id.to_owned());
        run.progress.ticks += 1;
        run.progress.done = done;
        run.current = Some(recorder.clone());
    }

    pub(super) fn tick_ended(&self, ticked: &TickResult) {
        let mut run = lock(&self.entry.run);
        run.take_if(|_| !ticked.status().is_under_way());
        let Some(run) = &mut *run else { return };
        run.current = None;
        run.progress.done = run.progress.done.saturating_add(ticked.done);
        run.progress.changes += ticked.noted.changes();
        if !ticked.end.text.is_empty() {
            run.progress.latest.clone_from(&ticked.end.text);
            run.lines_seen = self.entry.log.end().lines;
        }
    }

    /// Ends a run that will not continue now.
    pub(super) fn interrupt(&self) {
        *lock(&self.entry.run) = None;
    }
}

impl Drop for RunTracker {
    fn drop(&mut self) {
        self.interrupt();
    }
}
