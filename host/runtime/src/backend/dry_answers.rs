//! Which of a dry run's answers to a plugin were real, and which it had to invent.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::not_exercised::{DataSource, NotExercised};
use crate::model::plan::PlannedCommand;

/// The answers that one plugin has had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Answers {
    /// The number of records that it has read.
    pub(crate) records: u64,
    /// The failure of PicoMQ that kept others from it, if one did.
    pub(crate) outage: Option<String>,
    invented: BTreeMap<DataSource, Invented>,
}

/// The invented answers from one kind of source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Invented {
    /// Why the first was invented.
    reason: String,
    /// The position of its call among the planned commands, and that command's plain detail.
    command: (usize, String),
    /// Identifies each stream or URL.
    subjects: BTreeSet<u64>,
}

impl Answers {
    /// Notes that the answer to the last of `commands`, about `subject`, was invented.
    pub(crate) fn invent(
        &mut self,
        gap: NotExercised,
        subject: u64,
        commands: &mut [PlannedCommand],
    ) {
        let Some((command, earlier)) = commands.split_last_mut() else {
            return;
        };
        let invented = self.invented.entry(gap.source).or_insert_with(|| Invented {
            reason: gap.reason.clone(),
            command: (earlier.len(), command.detail.clone()),
            subjects: BTreeSet::new(),
        });
        invented.subjects.insert(subject);
        if gap.is_notable() {
            command.detail = format!("{}; {gap}", command.detail);
        }
    }

    /// Whether any was invented. A failure of the plugin then proves nothing.
    pub(crate) fn has_invented(&self) -> bool {
        !self.invented.is_empty()
    }

    /// Whether `other` had every one of these invented answers too.
    pub(crate) fn were_shared_by(&self, other: &Self) -> bool {
        self.invented.iter().all(|(source, own)| {
            (other.invented.get(source))
                .is_some_and(|other| own.subjects.is_subset(&other.subjects))
        })
    }

    /// What they have left untested, given the error of the plugin's tick.
    pub(crate) fn not_exercised(&self, failure: Option<&str>) -> Vec<NotExercised> {
        let gaps = self
            .invented
            .iter()
            .map(|(&source, invented)| NotExercised {
                failure: failure.map(str::to_owned),
                ..NotExercised::new(source, &invented.reason)
            });
        gaps.collect()
    }

    /// Shows a failure beside the calls whose answers may have caused it.
    pub(crate) fn annotate(&self, failure: &str, commands: &mut [PlannedCommand]) {
        for (invented, gap) in self
            .invented
            .values()
            .zip(self.not_exercised(Some(failure)))
        {
            let (position, detail) = &invented.command;
            commands[*position].detail = format!("{detail}; {gap}");
        }
    }
}
