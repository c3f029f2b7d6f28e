//! Wakes a plugin's task when it is due, or when one of its inputs has changed. One task follows the
//! log, the plugin set and the clock for the whole term, so a waiting plugin costs nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use aedile_clock::{BootInstant, watch};
use aedile_control::keys::key_subject::subject;
use aedile_control::model::{lineage, lock};
use aedile_guard::backend::{ClockJump, Live};
use aedile_state::{KeyWatch, State};
use tokio::sync::Notify;

use crate::source::JobSet;

/// The alarms of one term's plugins.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    table: Mutex<Table>,
    /// Signals a deadline before all others.
    new_earliest: Notify,
}

#[derive(Debug, Default)]
struct Table {
    signals: BTreeMap<Arc<str>, Arc<Notify>>,
    deadlines: BTreeSet<(BootInstant, Arc<str>)>,
}

impl Table {
    fn wake(&self, plugin: &str) {
        if let Some(signal) = self.signals.get(plugin) {
            signal.notify_one();
        }
    }
}

/// The inputs that all plugins share.
#[derive(PartialEq)]
struct Conditions {
    is_dialect_confirmed: bool,
    is_restore_pending: bool,
    clock: (Option<ClockJump>, u64),
}

impl Conditions {
    fn of(backend: &Live, state: &State) -> Self {
        Self {
            is_dialect_confirmed: state.is_dialect_confirmed(),
            is_restore_pending: lineage::is_pending(state),
            clock: backend.clock_guard.standing(state),
        }
    }
}

impl Wakeups {
    /// Registers a plugin's only task, which must read its inputs afterwards.
    pub(super) fn register(self: &Arc<Self>, plugin: &str) -> Alarm {
        let alarm = Alarm {
            wakeups: self.clone(),
            plugin: plugin.into(),
            signal: Arc::default(),
            deadline: BootInstant::default(),
        };
        lock(&self.table)
            .signals
            .insert(alarm.plugin.clone(), alarm.signal.clone());
        alarm
    }

    /// Wakes tasks for as long as it is polled.
    pub(super) async fn dispatch(
        &self,
        backend: &Live,
        mut sets: watch::Receiver<Arc<JobSet>>,
    ) -> Infallible {
        let mut views = backend.log.views();
        let mut keys = KeyWatch::new(&backend.log.view().state);
        let mut set = sets.borrow_and_update().clone();
        // The first round wakes every task, because some may have read an earlier view.
        let mut known = None;
        loop {
            let view = views.borrow_and_update().clone();
            self.wake_subjects(&keys.advance(&view.state));
            let conditions = Some(Conditions::of(backend, &view.state));
            if conditions != known {
                known = conditions;
                self.wake_if(|_| true);
            }
            let earliest = self.wake_due(backend.clock.boot());
            let due = async {
                match earliest {
                    Some(time) => backend.clock.sleep_until(time).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = sets.another() => {
                    let before = std::mem::replace(&mut set, sets.borrow_and_update().clone());
                    self.wake_if(|plugin| set.differs_for(plugin, &before));
                }
                () = views.another() => {}
                () = self.new_earliest.notified() => {}
                () = due => {}
            }
        }
    }

    fn wake_subjects(&self, keys: &[Arc<str>]) {
        let table = lock(&self.table);
        for (plugin, _) in keys.iter().filter_map(|key| subject(key)) {
            table.wake(plugin);
        }
    }

    fn wake_if(&self, is_affected: impl Fn(&str) -> bool) {
        for (plugin, signal) in &lock(&self.table).signals {
            if is_affected(plugin) {
                signal.notify_one();
            }
        }
    }

    /// Returns the next deadline.
    fn wake_due(&self, now: BootInstant) -> Option<BootInstant> {
        let mut table = lock(&self.table);
        loop {
            let (deadline, plugin) = table.deadlines.first()?;
            if *deadline > now {
                return Some(*deadline);
            }
            table.wake(plugin);
            table.deadlines.pop_first();
        }
    }
}

/// One task's registration, which ends when it is dropped.
#[derive(Debug)]
pub(super) struct Alarm {
    wakeups: Arc<Wakeups>,
    plugin: Arc<str>,
    signal: Arc<Notify>,
    deadline: BootInstant,
}

impl Alarm {
    /// Completes at `deadline`, or once an input has changed since the previous call. It may also
    /// complete early without a reason.
    pub(super) async fn wait(&mut self, deadline: BootInstant) {
        self.set(deadline);
        self.signal.notified().await;
    }

    fn set(&mut self, deadline: BootInstant) {
        let deadlines = &mut lock(&self.wakeups.table).deadlines;
        if deadlines
            .first()
            .is_none_or(|(earliest, _)| deadline < *earliest)
        {
            self.wakeups.new_earliest.notify_one();
        }
        deadlines.remove(&(self.deadline, self.plugin.clone()));
        deadlines.insert((deadline, self.plugin.clone()));
        self.deadline = deadline;
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        let mut table = lock(&self.wakeups.table);
        table.signals.remove(&self.plugin);
        table
            .deadlines
            .remove(&(self.deadline, self.plugin.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_task_wakes_only_for_its_own_keys_and_deadline() {
        let at = |seconds: usize| BootInstant::from_boot(Duration::from_secs(seconds as u64));
        let wakeups = Arc::<Wakeups>::default();
        let mut alarms: Vec<_> = (0..1000)
            .map(|n| wakeups.register(&format!("job.{n}")))
            .collect();
        let mut woken = || {
            (0..1000)
                .filter(|&n| alarms[n].wait(at(n)).now_or_never().is_some())
                .collect::<Vec<_>>()
        };
        assert!(woken().is_empty());
        wakeups.wake_subjects(&["aedile/kv/job.70/count".into(), "aedile/usage".into()]);
        assert_eq!(woken(), [70]);
        assert_eq!(wakeups.wake_due(at(1)), Some(at(2)));
        assert_eq!(woken(), [0, 1]);
        drop(alarms);
        assert_eq!(wakeups.wake_due(at(0)), None);
    }
}
