//! Tells the commands of a plan from the calls to outside services, which it lists with them.

use aedile_runtime::Plan;
use aedile_runtime::plan::PlannedCommand;

use crate::output::format;

/// How a plan names the calls to outside services.
const CALLS: [&str; 4] = [
    "SqlStatement",
    "SqlTransaction",
    "HttpRequest",
    "SecretRead",
];

/// What a report calls one of them.
pub(super) const CALL: &str = "outside call";

/// The entries of [`Plan::commands`], by kind.
pub(super) struct Proposed<'a> {
    pub(super) commands: Vec<&'a PlannedCommand>,
    pub(super) calls: Vec<&'a PlannedCommand>,
}

impl<'a> Proposed<'a> {
    pub(super) fn of(plan: &'a Plan) -> Self {
        let is_call = |entry: &&PlannedCommand| CALLS.contains(&entry.command.as_str());
        let (calls, commands) = plan.commands.iter().partition(is_call);
        Self { commands, calls }
    }

    /// The number of commands, each of which is a `noun`, and of any calls.
    pub(super) fn total(&self, noun: &str) -> String {
        let commands = format::count(self.commands.len() as u64, noun);
        match self.calls.len() as u64 {
            0 => commands,
            calls => format!("{commands} and {}", format::count(calls, CALL)),
        }
    }
}
