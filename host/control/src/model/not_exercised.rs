//! What a dry run could not show a plugin.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How the text of every [`NotExercised`] begins.
pub(super) const INTRODUCTION: &str = "the code that handles ";

/// The reason that every dry run of a SQL write has.
pub const PREPARED_WRITES: &str =
    "a dry run only prepares writes, and reports that they changed no rows";

/// Something that a plugin gets from outside the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DataSource {
    /// The records of a stream.
    Records,
    /// The response to an HTTP request.
    Http,
    /// The input of a requested run.
    Input,
    /// The result of a SQL statement.
    Sql,
    /// The value of a named secret.
    Secrets,
    /// The health of the jobs.
    Health,
}

impl DataSource {
    fn noun(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Http => "HTTP responses",
            Self::Input => "an input",
            Self::Sql => "SQL results",
            Self::Secrets => "secrets",
            Self::Health => "the jobs' health",
        }
    }
}

/// What to show as the result of a dry run's tick: its summary, unless that rests on `unseen` data.
pub fn shown_result(summary: &str, unseen: &[DataSource]) -> String {
    if unseen.is_empty() {
        return summary.to_owned();
    }
    let nouns = Vec::from_iter(unseen.iter().map(|source| source.noun()));
    format!(
        "result unknown: the dry run could not see {}, and invented the answers",
        nouns.join(" or ")
    )
}

/// Code of a plugin that a dry run could not run on real data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NotExercised {
    /// The data that the code handles.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub source: DataSource,
    /// Why the dry run did not have it.
    pub reason: String,
    /// The error of a tick that failed without it.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub failure: Option<String>,
}

impl NotExercised {
    /// A kind of answer that was invented, and why.
    pub fn new(source: DataSource, reason: impl Into<String>) -> Self {
        Self {
            source,
            reason: reason.into(),
            failure: None,
        }
    }

    /// Whether its reason can differ from call to call, so that a plan shows it beside each.
    pub fn concerns_one_call(&self) -> bool {
        self.source == DataSource::Records
    }

    /// Whether it deserves a warning. No dry run gets HTTP responses or secrets, and many jobs work
    /// the same without them.
    pub fn is_notable(&self) -> bool {
        !matches!(self.source, DataSource::Http | DataSource::Secrets) || self.failure.is_some()
    }
}

impl fmt::Display for NotExercised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let data = self.source.noun();
        write!(f, "{INTRODUCTION}{data} was not exercised: {}", self.reason)?;
        match &self.failure {
            Some(failure) => write!(f, "; its tick then failed: {failure}"),
            None => Ok(()),
        }
    }
}
