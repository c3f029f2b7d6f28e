//! Reads the runs that plugins hold for approval. It has no clock or I/O.

use aedile_control as control;
use aedile_control::{Versions, approved_key, held_key};
use aedile_engine::shorten;
use aedile_state::State;
use serde::{Deserialize, Serialize};

use crate::{Error, format};

/// A count may grow by this much, or by a tenth if that is more, while an operator decides.
const MIN_GROWTH: u64 = 100;
/// A plugin may round the time of a hold down to the second.
const MAX_ROUNDING_MS: i64 = 999;

/// A run that a plugin holds until an operator approves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HeldRun {
    /// The plugin's name.
    pub plugin: String,
    /// What the run would do and why it is held: the plugin's own text, on one line.
    pub summary: String,
    /// How many rows or other items it would act on.
    pub count: u64,
    /// Whether `count` is only a lower bound.
    pub partial: bool,
    /// When it was held, in Unix milliseconds.
    pub since: i64,
    /// Whether the plugin has got another configuration or module since.
    pub outdated: bool,
    /// Whether an approval awaits the plugin's next run.
    pub approved: bool,
    /// The text of the plugin's key `held`. An approval is a copy of it.
    pub value: String,
    #[serde(skip)]
    selection: String,
}

/// The fields of the key that the host reads.
#[derive(Deserialize)]
struct Stored {
    selection: String,
    count: u64,
    since: i64,
    summary: String,
    #[serde(default)]
    partial: bool,
}

impl HeldRun {
    /// Reads a value of the key `held`.
    ///
    /// # Errors
    /// The reason why it describes no held run.
    pub fn parse(plugin: &str, value: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(value).map_err(|error| error.to_string())?;
        // A struct would also be read from an array.
        let stored = serde_json::from_str::<serde_json::Map<_, _>>(text)
            .and_then(Stored::deserialize)
            .map_err(|error| error.to_string())?;
        Ok(Self {
            plugin: plugin.to_owned(),
            summary: shorten(&stored.summary.replace(char::is_control, " ")).into_owned(),
            count: stored.count,
            partial: stored.partial,
            since: stored.since,
            outdated: false,
            approved: false,
            value: text.to_owned(),
            selection: stored.selection,
        })
    }

    /// The run that a plugin holds now, if any.
    ///
    /// # Errors
    /// Its key `held` describes no held run.
    pub fn read(state: &State, plugin: &str) -> Result<Option<Self>, Error> {
        let Some(value) = state.kv_get(&held_key(plugin)) else {
            return Ok(None);
        };
        let mut held = Self::parse(plugin, value).map_err(|reason| {
            Error::Precondition(format!(
                "the key `held` of `{plugin}` does not describe a held run ({reason}); see \
                 `aedile plugin keys get {plugin} held`"
            ))
        })?;
        let approval = Self::approval(state, plugin);
        held.approved = approval.is_some_and(|approval| approval.covers(&held));
        let latest_time = held.since.saturating_add(MAX_ROUNDING_MS);
        held.outdated = has_changed_since(state, plugin, latest_time);
        Ok(Some(held))
    }

    /// [`Self::read`] for a summary, which leaves out an unreadable key and a removed plugin.
    pub fn listed(state: &State, plugin: &str) -> Option<Self> {
        let held = Self::read(state, plugin).ok()??;
        let is_removed =
            matches!(control::latest(state, plugin), Some(Ok(latest)) if latest.record.removed);
        (!is_removed).then_some(held)
    }

    /// The hold that is approved for a plugin's next run, if any.
    pub(super) fn approval(state: &State, plugin: &str) -> Option<Self> {
        Self::parse(plugin, state.kv_get(&approved_key(plugin))?).ok()
    }

    pub(super) fn selects_as(&self, other: &Self) -> bool {
        self.selection == other.selection
    }

    /// Whether consent to this run extends to a `later` hold of the same plugin.
    pub(super) fn covers(&self, later: &Self) -> bool {
        let growth = (self.count / 10).max(MIN_GROWTH);
        self.selects_as(later) && (self.partial || later.count <= self.count.saturating_add(growth))
    }

    /// The count in words, such as `at least 1,200`.
    pub fn count_text(&self) -> String {
        let bound = if self.partial { "at least " } else { "" };
        format!("{bound}{}", format::grouped(self.count))
    }

    /// The command with which to go on.
    pub fn next_command(&self) -> String {
        if self.outdated || self.approved {
            format!("aedile plugin run {}", self.plugin)
        } else {
            format!("aedile approve {}", self.plugin)
        }
    }
}

/// Whether the live version has another configuration or module than it had at `time`.
fn has_changed_since(state: &State, plugin: &str, time: i64) -> bool {
    let live = Versions::of(state, plugin, None).live;
    let Some(live) = live.filter(|live| live.record.at_ms > time) else {
        return false;
    };
    let earlier = (1..live.number).rev();
    let mut earlier = earlier.map_while(|number| control::revision(state, plugin, number)?.ok());
    let then = earlier.find(|then| then.record.at_ms <= time && then.record.canary == 0);
    then.is_some_and(|then| {
        then.record.spec.config != live.record.spec.config
            || then.record.module.digest() != live.record.module.digest()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn held(selection: &str, count: u64, partial: bool) -> HeldRun {
        let value = json!({"selection": selection, "count": count, "partial": partial, "since": 1, "summary": ""});
        HeldRun::parse("job", value.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn consent_extends_to_a_few_more_items_of_the_same_selection() {
        for (shown, partial, selection, later, covers) in [
            (5000, false, "a", 5000, true),
            (5000, false, "a", 1, true),
            (5000, false, "a", 5500, true),
            (5000, false, "a", 5501, false),
            (5000, false, "b", 5000, false),
            (3, false, "a", 103, true),
            (3, false, "a", 104, false),
            (u64::MAX, false, "a", u64::MAX, true),
            (5000, true, "a", 90_000, true),
            (5000, true, "b", 5000, false),
        ] {
            let later = held(selection, later, false);
            assert_eq!(
                held("a", shown, partial).covers(&later),
                covers,
                "{later:?}"
            );
        }
    }

    #[test]
    fn a_value_is_kept_as_it_is_and_its_summary_is_one_line() {
        let value = r#"{ "selection": "a", "count": 7, "since": 1, "own": [], "summary": "a\n\u001b[31mb" }"#;
        let held = HeldRun::parse("job", value.as_bytes()).unwrap();
        assert_eq!((&*held.value, &*held.summary), (value, "a  [31mb"));
    }

    #[test]
    fn a_malformed_value_is_refused() {
        for value in [
            &b""[..],
            b"\xff",
            b"7",
            br#"["a", 7, 1, "text"]"#,
            br#"{"count": 7, "since": 1, "summary": ""}"#,
            br#"{"selection": "a", "count": -7, "since": 1, "summary": ""}"#,
        ] {
            assert!(HeldRun::parse("job", value).is_err(), "{value:?}");
        }
    }
}
