//! The stored format of a revision: its record, and what its writer knew besides.

use aedile_state::State;
use serde::{Deserialize, Serialize};

use super::local::Source;
use crate::model::not_exercised::NotExercised;
use crate::model::readable_fields;
use crate::model::run_limits::RunLimits;
use crate::{Damage, MAX_RECORD_BYTES, Record, VERSION, revision_key};

/// What is stored beside a record. A field that is always written is absent only in the revisions of
/// earlier releases.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Annex {
    /// The format version, so that checking it needs no further pass over the text.
    #[serde(skip_serializing)]
    pub(crate) v: Option<u64>,
    pub(crate) settings: Option<Source>,
    /// The grants that the module requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) requests: Option<Vec<String>>,
    /// What a promoted canary could not exercise.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) not_exercised: Vec<NotExercised>,
    /// Those of the record. They are stored even if empty, because a revision without them inherits them.
    pub(crate) run_limits: Option<RunLimits>,
    /// Whether the module's manifest says `idempotent`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) idempotent_module: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) group: Option<String>,
}

impl Annex {
    /// The annex of revision `number`; empty if that does not exist.
    pub(crate) fn of(state: &State, name: &str, number: u64) -> Self {
        let value = state.kv_get(&revision_key(name, number));
        value.map(Self::parse).unwrap_or_default()
    }

    /// A field that a later release writes differently does not hide the others.
    fn parse(value: &[u8]) -> Self {
        serde_json::from_slice(value)
            .unwrap_or_else(|_| readable_fields(&serde_json::from_slice(value).unwrap_or_default()))
    }
}

/// A field may be added to version 1 only if nodes can safely ignore it; any other change needs a
/// new version.
#[derive(Serialize)]
struct Stored<'a> {
    v: u64,
    /// The release that has written it. Those before 0.2.0 leave this out.
    release: &'static str,
    #[serde(flatten)]
    annex: Annex,
    #[serde(flatten)]
    record: &'a Record,
}

impl Record {
    /// Serializes the record. Fails with its size if it is too large.
    pub(crate) fn encode(&self, mut annex: Annex) -> Result<Vec<u8>, usize> {
        annex.settings.get_or_insert_default();
        annex.run_limits = Some(self.spec.run_limits);
        let stored = Stored {
            v: VERSION,
            release: env!("CARGO_PKG_VERSION"),
            annex,
            record: self,
        };
        let bytes = serde_json::to_vec(&stored).unwrap_or_default();
        if bytes.is_empty() || bytes.len() > MAX_RECORD_BYTES {
            return Err(bytes.len());
        }
        Ok(bytes)
    }

    /// Parses a stored record, and discards its annex.
    pub(crate) fn decode(value: &[u8]) -> Result<Self, Damage> {
        decode(value).map(|(record, _)| record)
    }
}

/// Parses a stored revision, checking the format version first.
pub(crate) fn decode(value: &[u8]) -> Result<(Record, Annex), Damage> {
    let annex = Annex::parse(value);
    if annex.v != Some(VERSION) {
        return Err(version_damage(value));
    }
    let record = serde_json::from_slice(value).map_err(unreadable)?;
    Ok((record, annex))
}

/// Why a value does not have this format version.
fn version_damage(value: &[u8]) -> Damage {
    #[derive(Deserialize)]
    struct Versioned {
        v: u64,
    }
    match serde_json::from_slice(value) {
        Ok(Versioned { v }) => Damage::Version(v),
        Err(error) => unreadable(error),
    }
}

fn unreadable(error: serde_json::Error) -> Damage {
    Damage::Unreadable(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stored revision, from its `settings` on.
    const STORED: &str = r#""settings":"revision","requests":["state"],"run_limits":{"attempts":3},"idempotent_module":true,"group":"shop","action":"deploy","who":"ann","why":"","at_ms":5,"module":{"embedded":true},"version":"1.0.0","enabled":true,"fenced":false,"grants":["state"],"kv_prefixes":[],"schedule":{"cron":"@daily"},"config":{"big":18446744073709551615,"part":0.1},"limits":{"cpu_ms":50},"lease":null,"canary":0,"removed":false}"#;

    #[test]
    fn a_revision_is_written_as_it_is_read() {
        let release = env!("CARGO_PKG_VERSION");
        let text = format!(r#"{{"v":1,"release":"{release}",{STORED}"#);
        let annex = Annex::parse(text.as_bytes());
        let mut record = Record::decode(text.as_bytes()).expect("a record");
        record.spec.run_limits = annex.run_limits.expect("limits");
        assert_eq!(record.encode(annex), Ok(text.into_bytes()));
    }

    #[test]
    fn a_field_of_a_later_release_does_not_hide_the_others() {
        let text = format!(r#"{{"v":1,"not_exercised":"another form",{STORED}"#);
        let annex = Annex::parse(text.as_bytes());
        assert_eq!(annex.run_limits.and_then(|limits| limits.attempts), Some(3));
        assert_eq!(annex.group.as_deref(), Some("shop"));
        assert!(Record::decode(text.as_bytes()).is_ok());
    }
}
