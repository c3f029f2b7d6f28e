//! The run limits of a revision that a release up to 0.1.3 has written.
//!
//! Those releases ignore the field, and write revisions without it. Such a revision has the limits
//! of the one that it was derived from.

use aedile_state::State;

use crate::model::run_limits::RunLimits;
use crate::revisions::stored::Annex;
use crate::{Action, Record, Revision, first_number, latest_number, revision_key};

/// How many revisions to read in search of inherited limits.
const DEPTH: usize = 1000;

/// The limits of a revision that stores none.
pub(crate) fn inherited(state: &State, name: &str, heir: &Revision) -> RunLimits {
    if !may_inherit(state, name, heir.number) {
        return RunLimits::default();
    }
    let found = Search::new(state, name).ancestors(heir.clone());
    found.unwrap_or_default().limits
}

/// Whether a newer release may have written before revision `number`. That is rare, and this spares
/// every other read the search. It does not parse, because it looks at every earlier revision; a false
/// match only costs the search.
fn may_inherit(state: &State, name: &str, number: u64) -> bool {
    let earlier = (first_number(state, name)..number).rev().take(DEPTH);
    earlier
        .filter_map(|number| state.kv_get(&revision_key(name, number)))
        .any(|value| str::from_utf8(value).is_ok_and(|text| text.contains("run_limits")))
}

/// The oldest revision that must be kept, so that those from `first` on keep their limits.
pub(crate) fn oldest_origin(state: &State, name: &str, mut first: u64) -> u64 {
    let mut number = latest_number(state, name);
    while number >= first.max(1) {
        let origin = origin(state, name, number);
        if !origin.limits.is_empty() {
            first = first.min(origin.number);
        }
        number -= 1;
    }
    first
}

/// Limits, and the revision that stores them.
#[derive(Default)]
struct Origin {
    number: u64,
    limits: RunLimits,
}

fn origin(state: &State, name: &str, number: u64) -> Origin {
    let mut search = Search::new(state, name);
    let found = search.stored(number).or_else(|| {
        let heir = search.read(number)?;
        search.ancestors(heir)
    });
    found.unwrap_or_default()
}

/// A bounded walk through a plugin's history.
struct Search<'a> {
    state: &'a State,
    name: &'a str,
    reads_left: usize,
}

impl<'a> Search<'a> {
    fn new(state: &'a State, name: &'a str) -> Self {
        Self {
            state,
            name,
            reads_left: DEPTH,
        }
    }

    fn stored(&self, number: u64) -> Option<Origin> {
        let limits = Annex::of(self.state, self.name, number).run_limits?;
        Some(Origin { number, limits })
    }

    /// A revision without its limits.
    fn read(&mut self, number: u64) -> Option<Revision> {
        self.reads_left = self.reads_left.checked_sub(1)?;
        if number < first_number(self.state, self.name) {
            return None;
        }
        let value = self.state.kv_get(&revision_key(self.name, number))?;
        let record = Record::decode(value).ok()?;
        Some(Revision { number, record })
    }

    /// The limits of the nearest ancestor that stores any, as far as every schedule since allows.
    fn ancestors(&mut self, mut heir: Revision) -> Option<Origin> {
        let mut schedules = Vec::new();
        while !heir.record.removed {
            schedules.push(heir.record.spec.schedule.clone());
            heir = self.parent(&heir)?;
            if let Some(Origin { number, limits }) = self.stored(heir.number) {
                let limits = schedules.iter().fold(limits, RunLimits::applicable_to);
                return Some(Origin { number, limits });
            }
        }
        None
    }

    /// The revision that this one was derived from. The revisions of a live version and its canary
    /// alternate, and each version keeps its own limits.
    fn parent(&mut self, Revision { number, record }: &Revision) -> Option<Revision> {
        let copied = record.of.filter(|of| of < number);
        let mut earlier = (1..*number).rev();
        match (record.action, copied) {
            (Action::Rollback | Action::Promote, Some(of)) => return self.read(of),
            (Action::Promote, None) => return self.read(earlier.next()?),
            (Action::Set | Action::Grant | Action::Revoke, _) if record.canary > 0 => {
                // A change of both versions writes the live one first.
                let mut last_two = earlier
                    .clone()
                    .take(2)
                    .filter_map(|number| self.read(number));
                if let Some(canary) = last_two.find(|other| is_same_canary(&other.record, record)) {
                    return Some(canary);
                }
            }
            _ => {}
        }
        let mut earlier = earlier.map_while(|number| self.read(number));
        earlier.find(|other| other.record.canary == 0 || is_same_canary(&other.record, record))
    }
}

fn is_same_canary(one: &Record, other: &Record) -> bool {
    one.module.digest() == other.module.digest() && one.canary > 0 && other.canary > 0
}
