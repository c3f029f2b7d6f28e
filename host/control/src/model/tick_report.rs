//! What a plugin itself says in a dry run.

use serde::Serialize;

use super::activity::LogLine;
use super::not_exercised::DataSource;

/// The summary and the log of a plugin's first tick in a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct TickReport {
    /// The plugin's name.
    pub plugin: String,
    /// The tick's summary; empty if it failed. With `unseen`, it only says that the result is unknown.
    pub summary: String,
    /// The invented answers on which the plugin's own summary rests.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub unseen: Vec<DataSource>,
    /// Its last log lines.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub log: Vec<LogLine>,
}
