//! Warns when the oldest due entry of a backlog stays where it is, whatever the cause.

use std::convert::Infallible;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::{JobReport, JobState, Role};

use crate::node::context::NodeContext;
use crate::node::status::StatusBuilder;

const POLL: Duration = Duration::from_secs(10);
/// How long an entry may stay the oldest before the first warning.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often the warning is repeated.
const REMINDER: Duration = Duration::from_secs(600);

/// The oldest due entry of one backlog.
#[derive(Debug, Default)]
struct Head(Option<Waiting>);

#[derive(Debug)]
struct Waiting {
    entry: u64,
    since: BootInstant,
    /// The ticks of the responsible plugin at that time.
    ticks: u64,
    warn_at: BootInstant,
}

impl Head {
    /// Records the oldest due entry. Returns how long it has waited, if a warning is due.
    fn observe(
        &mut self,
        entry: Option<u64>,
        plugin: Option<&JobReport>,
        now: BootInstant,
    ) -> Option<Duration> {
        self.0.take_if(|waiting| Some(waiting.entry) != entry);
        let ticks = plugin.map_or(0, |plugin| plugin.ticks);
        let waiting = self.0.get_or_insert(Waiting {
            entry: entry?,
            since: now,
            ticks,
            warn_at: now + PATIENCE,
        });
        // A plugin on a long schedule has not had its turn yet.
        let is_scheduled = plugin.is_some_and(|plugin| plugin.state == JobState::Waiting);
        if now < waiting.warn_at || (is_scheduled && ticks == waiting.ticks) {
            return None;
        }
        waiting.warn_at = now + REMINDER;
        Some(now.since(waiting.since))
    }
}

/// Watches the backlogs while this node holds the shared lease. Sends no requests.
pub(crate) async fn follow(context: &NodeContext) -> Infallible {
    let clock = &context.deps.clock;
    let mut marks = Head::default();
    let mut reservations = Head::default();
    loop {
        clock.sleep(POLL).await;
        if context.leases.shared_lease().role != Role::Holder {
            (marks, reservations) = Default::default();
            continue;
        }
        let builder = StatusBuilder::new(context);
        let view = context.deps.log.view();
        let status = builder.build();
        let lapsed = view.state.lapsed(clock.unix().0).next().map(|(_, id)| id.0);
        for (head, entry, backlog, grant) in [
            (
                &mut marks,
                builder.oldest_due(),
                "destroyed queue",
                "commands.clean-destroyed",
            ),
            (
                &mut reservations,
                lapsed,
                "overdue reservations",
                "commands.expire-reservations",
            ),
        ] {
            let name = context.plugins.set.borrow().responsible_for(grant);
            let plugin = status.plugins.iter().find(|plugin| plugin.name == name);
            if let Some(waited) = head.observe(entry, plugin, clock.boot()) {
                let last = plugin.and_then(|plugin| Some(&*plugin.last.as_ref()?.summary));
                tracing::warn!(
                    backlog,
                    waited_s = waited.as_secs(),
                    plugin = name,
                    last_tick = last.unwrap_or("none on this node"),
                    "the oldest entry of a backlog makes no progress; see `aedile status`"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_entry_is_reported_once_its_plugin_has_had_a_turn() {
        let mut head = Head::default();
        for (seconds, entry, ticks, expected) in [
            (0, Some(1), 0, None),
            // The backlog moves, although it never empties.
            (70, Some(2), 1, None),
            (140, Some(2), 1, None),
            (150, Some(2), 2, Some(80)),
            (740, Some(2), 3, None),
            (750, Some(2), 4, Some(680)),
            (2000, None, 5, None),
            (2010, Some(2), 6, None),
        ] {
            let plugin = JobReport {
                state: JobState::Waiting,
                ticks,
                ..JobReport::default()
            };
            let now = BootInstant::from_boot(Duration::from_secs(seconds));
            let waited = head.observe(entry, Some(&plugin), now);
            assert_eq!(waited.map(|time| time.as_secs()), expected, "{seconds}");
        }
    }
}
