//! Which of a dry run's answers to a plugin were real, and which it had to invent.

use std::collections::{BTreeMap, BTreeSet};

use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_control::model::plan::PlannedCommand;

use super::fingerprint;

/// What one answer of an outside service proves about a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// Nothing.
    None,
    /// The call has really succeeded.
    Real,
    /// The answer about this subject was made up.
    Invented(NotExercised, u64),
    /// The service has found a mistake that no invented answer explains.
    Mistake,
    /// The service cannot answer now.
    Outage(NotExercised),
}

/// The answers that one plugin has had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// The number of records that it has read.
    pub records: u64,
    /// The failure of a service that kept real answers from it, if one did.
    pub outage: Option<String>,
    /// Whether a service has found a mistake, and the plugin has not gone on since.
    pub ends_in_mistake: bool,
    /// What the operator should know of its calls before it runs, in their order.
    pub remarks: Vec<String>,
    /// Whether it has read its run's id, which tells it that this is a dry run.
    pub has_read_run: bool,
    /// Whether it has been told that there are no jobs. That can be true, so it excuses no failure.
    pub lacks_health: bool,
    invented: BTreeMap<DataSource, Invented>,
}

/// The invented answers from one kind of source.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Invented {
    /// Why the first was invented.
    reason: String,
    /// The position of its call among the planned commands, and that command's plain detail.
    command: (usize, String),
    /// Identifies each stream, URL or statement.
    subjects: BTreeSet<u64>,
}

impl Answers {
    /// Adds the evidence of a call, which is the last of `commands` unless its answer was real.
    pub(super) fn add(&mut self, evidence: Evidence, commands: &mut [PlannedCommand]) {
        if evidence != Evidence::None {
            self.ends_in_mistake = evidence == Evidence::Mistake;
        }
        match evidence {
            Evidence::None | Evidence::Real | Evidence::Mistake => {}
            Evidence::Invented(gap, subject) => self.invent(gap, subject, commands),
            Evidence::Outage(gap) => {
                let subject = fingerprint(gap.reason.as_bytes());
                self.outage = Some(gap.reason.clone());
                self.invent(gap, subject, commands);
            }
        }
    }

    /// Notes that the answer to the last of `commands`, about `subject`, was invented.
    pub fn invent(&mut self, gap: NotExercised, subject: u64, commands: &mut [PlannedCommand]) {
        let Some((command, earlier)) = commands.split_last_mut() else {
            return;
        };
        let invented = self.invented.entry(gap.source).or_insert_with(|| Invented {
            reason: gap.reason.clone(),
            command: (earlier.len(), command.detail.clone()),
            subjects: BTreeSet::new(),
        });
        let is_news = invented.subjects.is_empty() || gap.concerns_one_call();
        invented.subjects.insert(subject);
        if gap.is_notable() && is_news {
            command.detail = format!("{}; {gap}", command.detail);
        }
    }

    /// Adds a note for the operator, unless it has it already.
    pub fn remark(&mut self, text: String) {
        if !self.remarks.contains(&text) {
            self.remarks.push(text);
        }
    }

    /// Whether any was invented.
    pub(crate) fn has_invented(&self) -> bool {
        !self.invented.is_empty()
    }

    /// The invented answers on which the plugin's summary and counts may rest.
    ///
    /// A built-in module is written for this host's dry runs, so it allows for them once it knows that
    /// it is in one. Any other may have read the id only to use it as a key.
    pub fn unseen(&self, is_builtin: bool) -> Vec<DataSource> {
        if is_builtin && self.has_read_run {
            return Vec::new();
        }
        let mut unseen = Vec::from_iter(self.invented.keys().copied());
        if self.lacks_health {
            unseen.push(DataSource::Health);
        }
        unseen
    }

    /// Whether a correct plugin might have failed on them.
    pub fn excuse_failure(&self) -> bool {
        self.has_invented() && !self.ends_in_mistake
    }

    /// Whether `other` had every one of these invented answers too.
    pub fn were_shared_by(&self, other: &Self) -> bool {
        self.invented.iter().all(|(source, own)| {
            (other.invented.get(source))
                .is_some_and(|other| own.subjects.is_subset(&other.subjects))
        })
    }

    /// What they have left untested, given the error of the plugin's tick.
    pub fn not_exercised(&self, failure: Option<&str>) -> Vec<NotExercised> {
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
    pub fn annotate(&self, failure: &str, commands: &mut [PlannedCommand]) {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_built_in_module_that_knows_of_the_dry_run_allows_for_invented_answers() {
        let mut answers = Answers::default();
        assert_eq!(answers.unseen(false), []);
        let command = PlannedCommand {
            plugin: String::new(),
            command: String::new(),
            detail: String::new(),
        };
        answers.invent(NotExercised::new(DataSource::Http, ""), 0, &mut [command]);
        answers.lacks_health = true;
        let both = [DataSource::Http, DataSource::Health];
        assert_eq!(answers.unseen(true), both);
        answers.has_read_run = true;
        assert_eq!(answers.unseen(false), both);
        assert_eq!(answers.unseen(true), []);
    }
}
