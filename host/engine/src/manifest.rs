//! The manifest embedded in a plugin's module.

use std::time::Duration;

use serde::Deserialize;

use crate::grant::{Grant, UnknownGrant};
use crate::shorten::shorten;
use crate::upgrade;

/// Name of the custom section that carries the manifest.
pub const MANIFEST_SECTION: &str = "aedile:manifest";

/// Longest manifest, in bytes.
const MAX_BYTES: usize = 256 << 10;

/// A plugin's metadata, stored as JSON in the custom section [`MANIFEST_SECTION`].
/// `plugins/README.md` describes the fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    /// The plugin's name: 1 to 64 characters of `a-z`, `0-9` and `-`, starting with a
    /// letter.
    pub name: String,
    /// A semantic version of at most 64 bytes.
    pub version: String,
    /// A one-line description. May be empty.
    pub description: String,
    /// The grants that the plugin requests.
    pub grants: Vec<Grant>,
    /// The default schedule.
    pub schedule: Schedule,
    /// JSON Schema of its configuration.
    pub config_schema: Option<serde_json::Value>,
    /// The newest format of its stored state that the plugin knows.
    pub state_version: u32,
    /// The gauges that count damage, if the plugin audits the store. A value above zero fails a pass.
    pub audit_gauges: Vec<String>,
    /// Whether it must use the shared lease, because PicoMQ does the same work under that.
    pub shared_lease: bool,
    /// Whether a second run, or a repeated tick, does no harm.
    pub idempotent: bool,
}

/// A plugin's default schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The time between the starts of consecutive ticks. Greater than zero.
    pub interval: Duration,
    /// The maximum random delay added to the interval.
    pub jitter: Duration,
}

/// An error reading a manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// The module has no manifest.
    #[error(
        "the module has no manifest: add the custom section `{MANIFEST_SECTION}` (in Rust, \
         `aedile_plugin::export!` does) with JSON as plugins/README.md describes"
    )]
    Missing,
    /// The module has more than one manifest.
    #[error("the module has {0} custom sections `{MANIFEST_SECTION}`; exactly one is required")]
    Several(usize),
    /// The manifest exceeds the size limit.
    #[error("the manifest has {0} bytes; at most {MAX_BYTES} are allowed")]
    TooLarge(usize),
    /// The JSON is malformed or has the wrong shape. The message gives field, line and
    /// column.
    #[error("the manifest is invalid: {0}")]
    Json(String),
    /// A field has an invalid value.
    #[error("the manifest's `{field}` is invalid: {reason}")]
    Field {
        /// The field.
        field: &'static str,
        /// The value and the rule that it violates.
        reason: String,
    },
    /// The manifest requests an unknown grant.
    #[error("the manifest's `grants` is invalid: {0}")]
    Grant(UnknownGrant),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Raw {
    name: String,
    version: String,
    #[serde(default)]
    description: String,
    grants: Vec<String>,
    schedule: RawSchedule,
    #[serde(default)]
    config_schema: Option<serde_json::Value>,
    #[serde(default)]
    state_version: Option<serde_json::Value>,
    audit_gauges: Option<Vec<String>>,
    shared_lease: Option<bool>,
    /// Stored modules have this field, which chose the source of random numbers.
    #[serde(rename = "randomness")]
    _randomness: Option<serde::de::IgnoredAny>,
    idempotent: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawSchedule {
    interval: String,
    #[serde(default)]
    jitter: Option<String>,
}

impl Manifest {
    /// Reads the manifest of a trusted module, without validating the rest.
    ///
    /// # Errors
    /// The manifest is missing or invalid.
    pub fn of_module(module: &[u8]) -> Result<Self, ManifestError> {
        Self::parse(custom_section(module, MANIFEST_SECTION).ok_or(ManifestError::Missing)?)
    }

    /// Whether the manifest requests the grant with this name.
    pub fn requests(&self, grant: &str) -> bool {
        grant
            .parse()
            .is_ok_and(|grant| self.grants.contains(&grant))
    }

    /// Parses the contents of the manifest section.
    ///
    /// # Errors
    /// Returns the first problem found, naming its field.
    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        if bytes.len() > MAX_BYTES {
            return Err(ManifestError::TooLarge(bytes.len()));
        }
        let raw: Raw = serde_json::from_slice(bytes).map_err(|error| {
            ManifestError::Json(crate::text::sanitize(&shorten(&error.to_string())))
        })?;
        check_name(&raw.name)?;
        check_version(&raw.version)?;
        let mut grants = Vec::with_capacity(raw.grants.len());
        for text in &raw.grants {
            let grant = text.parse().map_err(ManifestError::Grant)?;
            if Grant::scope(text).is_some() {
                let reason = format!("list `{grant}` without a prefix; the operator chooses that");
                return Err(invalid_field("grants", reason));
            }
            if !grants.contains(&grant) {
                grants.push(grant);
            }
        }
        let interval = duration("schedule.interval", &raw.schedule.interval)?;
        if interval.is_zero() {
            return Err(invalid_field(
                "schedule.interval",
                "it must be above zero".to_owned(),
            ));
        }
        let jitter = match &raw.schedule.jitter {
            Some(text) => duration("schedule.jitter", text)?,
            None => Duration::ZERO,
        };
        let state_version = raw
            .state_version
            .map_or(Ok(0), u32::deserialize)
            .map_err(|_| {
                let reason = format!("it must be a whole number from 0 to {}", u32::MAX);
                invalid_field("state-version", reason)
            })?;
        Ok(Self {
            state_version,
            audit_gauges: raw
                .audit_gauges
                .unwrap_or_else(|| upgrade::audit_gauges(&raw.name)),
            shared_lease: raw
                .shared_lease
                .unwrap_or_else(|| upgrade::needs_shared_lease(&raw.name)),
            idempotent: raw
                .idempotent
                .unwrap_or_else(|| upgrade::is_idempotent(&raw.name, &grants)),
            name: raw.name,
            version: raw.version,
            description: crate::text::sanitize(&raw.description),
            grants,
            schedule: Schedule { interval, jitter },
            config_schema: raw.config_schema,
        })
    }
}

fn invalid_field(field: &'static str, reason: String) -> ManifestError {
    ManifestError::Field { field, reason }
}

fn custom_section<'a>(module: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let payloads = wasmparser::Parser::new(0).parse_all(module);
    payloads
        .map_while(Result::ok)
        .find_map(|payload| match payload {
            wasmparser::Payload::CustomSection(section) if section.name() == name => {
                Some(section.data())
            }
            _ => None,
        })
}

/// Checks that a module is self-contained.
///
/// # Errors
/// It is an interpreter of `plugin dev`, which runs whatever source its configuration has.
pub fn check_deployable(module: &[u8]) -> Result<(), &'static str> {
    match custom_section(module, "aedile:development") {
        Some(_) => Err(
            "it is an interpreter of `aedile plugin dev`; use the module from `aedile plugin build`",
        ),
        None => Ok(()),
    }
}

fn check_name(name: &str) -> Result<(), ManifestError> {
    let valid = (1..=64).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    if valid {
        return Ok(());
    }
    Err(invalid_field(
        "name",
        format!(
            "`{}` must be 1 to 64 characters of a-z, 0-9 and `-`, and begin with a letter",
            crate::text::sanitize_to(name, 64)
        ),
    ))
}

/// Accepts `major.minor.patch` with optional `-pre` and `+build` suffixes.
fn check_version(version: &str) -> Result<(), ManifestError> {
    let (rest, build) = match version.split_once('+') {
        Some((rest, build)) => (rest, Some(build)),
        None => (version, None),
    };
    let (core, pre) = match rest.split_once('-') {
        Some((core, pre)) => (core, Some(pre)),
        None => (rest, None),
    };
    let numbers: Vec<&str> = core.split('.').collect();
    let valid = version.len() <= 64
        && numbers.len() == 3
        && numbers.into_iter().all(is_version_number)
        && pre.is_none_or(is_version_suffix)
        && build.is_none_or(is_version_suffix);
    if valid {
        return Ok(());
    }
    Err(invalid_field(
        "version",
        format!(
            "`{}` must be major.minor.patch, such as 1.2.3 or 1.2.3-beta.1, of at most 64 characters",
            crate::text::sanitize_to(version, 64)
        ),
    ))
}

fn is_version_number(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_digit())
        && (text.len() == 1 || !text.starts_with('0'))
}

fn is_version_suffix(text: &str) -> bool {
    text.split('.').all(|word| {
        let mut bytes = word.bytes();
        !word.is_empty() && bytes.all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    })
}

/// Parses an unambiguous duration of at most 366 days.
fn duration(field: &'static str, text: &str) -> Result<Duration, ManifestError> {
    let max = Duration::from_secs(366 * 86_400);
    crate::value::duration(text)
        .ok()
        .filter(|duration| *duration <= max && crate::value::duration_warning(text).is_none())
        .ok_or_else(|| {
            invalid_field(
                field,
                format!(
                    "`{}` must be a duration such as 250ms, 5m, 1h30m or 7d, \
                     and at most 366d",
                    crate::text::sanitize_to(text, 64)
                ),
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"{
        "name": "cleaner", "version": "1.2.3-beta.1", "description": "a\u001b[2Jb",
        "grants": ["state", "storage.delete", "state"],
        "schedule": { "interval": "5m", "jitter": "250ms" },
        "config-schema": { "type": "object" }
    }"#;

    #[test]
    fn every_field_is_read() {
        let manifest = Manifest::parse(GOOD.as_bytes()).expect("valid");
        assert_eq!(manifest.name, "cleaner");
        assert_eq!(manifest.version, "1.2.3-beta.1");
        assert_eq!(manifest.description, "a\\u{1b}[2Jb");
        assert_eq!(
            manifest.grants,
            [Grant::State, Grant::Function("storage.delete")]
        );
        let schedule = Schedule {
            interval: Duration::from_secs(300),
            jitter: Duration::from_millis(250),
        };
        assert_eq!(manifest.schedule, schedule);
        assert!(manifest.config_schema.is_some());
    }

    #[test]
    fn what_is_optional_may_be_missing() {
        let text = r#"{"name":"a","version":"0.0.1","grants":[],"schedule":{"interval":"1s"}}"#;
        let manifest = Manifest::parse(text.as_bytes()).expect("valid");
        assert_eq!(manifest.schedule.jitter, Duration::ZERO);
        assert!(manifest.description.is_empty() && manifest.config_schema.is_none());
    }

    #[test]
    fn only_a_declaration_or_a_maintenance_job_is_idempotent() {
        for (name, grant, field, expected) in [
            ("job", "http.send", "", false),
            ("job", "http.send", r#""idempotent": true,"#, true),
            ("cleaner", "storage.delete", "", true),
            (
                "cleaner",
                "storage.delete",
                r#""idempotent": false,"#,
                false,
            ),
            ("retention", "sql.execute", "", false),
        ] {
            let text = format!(
                r#"{{{field} "name":"{name}","version":"0.0.1","grants":["{grant}"],"schedule":{{"interval":"1s"}}}}"#
            );
            let manifest = Manifest::parse(text.as_bytes()).expect(&text);
            assert_eq!(manifest.idempotent, expected, "{text}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (old, new, expected) in [
            (
                "\"description\"",
                "\"descripton\"",
                "unknown field `descripton`",
            ),
            ("\"jitter\"", "\"jiter\"", "unknown field `jiter`"),
            (
                "\"grants\": [\"state\", \"storage.delete\", \"state\"],",
                "",
                "missing field `grants`",
            ),
            ("\"cleaner\"", "\"Cleaner\"", "`name`"),
            ("\"cleaner\"", "\"\"", "`name`"),
            ("\"cleaner\"", "\"9lives\"", "begin with a letter"),
            ("\"cleaner\"", "\"a/../b\"", "`name`"),
            ("1.2.3-beta.1", "1.2", "`version`"),
            ("1.2.3-beta.1", "01.2.3", "`version`"),
            ("1.2.3-beta.1", "1.2.3-", "`version`"),
            ("1.2.3-beta.1", "1.2.3+a b", "`version`"),
            (
                "storage.delete",
                "storage.destroy",
                "`storage.destroy` is not a grant",
            ),
            (
                "5m",
                "0s",
                "`schedule.interval` is invalid: it must be above zero",
            ),
            ("5m", "5", "must be a duration"),
            ("5m", "5M", "`schedule.interval`"),
            ("5m", "99999999999999999999d", "`schedule.interval`"),
            ("250ms", "400d", "`schedule.jitter`"),
            ("\"5m\"", "5", "invalid type"),
            ("{", r#"{"state-version": -1,"#, "`state-version`"),
            ("{", r#"{"state-version": "2","#, "`state-version`"),
            ("{", r#"{"state-version": 4294967296,"#, "`state-version`"),
            ("{", "[", "manifest is invalid"),
        ] {
            let text = GOOD.replacen(old, new, 1);
            assert_ne!(text, GOOD);
            let error = Manifest::parse(text.as_bytes()).expect_err(new).to_string();
            assert!(error.contains(expected), "{new}: {error}");
        }
    }

    #[test]
    fn a_manifest_is_bounded() {
        let long = vec![b' '; MAX_BYTES + 1];
        assert_eq!(
            Manifest::parse(&long),
            Err(ManifestError::TooLarge(MAX_BYTES + 1))
        );
        let deep = "[".repeat(100_000);
        assert!(Manifest::parse(deep.as_bytes()).is_err());
        assert!(Manifest::parse(&[0xff, 0xfe]).is_err());
    }
}
