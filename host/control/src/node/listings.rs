//! Which plugins a node lets use its outside services. Heartbeats carry this, but no address.

use std::collections::BTreeSet;

use aedile_engine::Grant;
use serde::{Deserialize, Serialize};

use super::pattern::JobPattern;
use crate::NodeConfig;

/// A longer list is left out, because MariaDB limits a heartbeat to 64 KiB.
const MAX_REPORTED_BYTES: usize = 2 << 10;

type Patterns = BTreeSet<JobPattern>;

/// The plugins that have an entry for each service. `None` is a list that is too long to report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listings {
    http: Option<Patterns>,
    sql: Option<Patterns>,
    secrets: Option<Patterns>,
}

impl Listings {
    /// The jobs for which a node lists each kind of service.
    pub fn new(http: Patterns, sql: Patterns, secrets: Patterns) -> Self {
        let fits =
            |list: &Patterns| serde_json::json!(list).to_string().len() <= MAX_REPORTED_BYTES;
        Self {
            http: Some(http).filter(fits),
            sql: Some(sql).filter(fits),
            secrets: Some(secrets).filter(fits),
        }
    }
}

/// A service that needs an entry in the node's configuration as well as a grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListedService {
    /// Outbound HTTP.
    Http,
    /// An application's database.
    Sql,
    /// Named secrets.
    Secrets,
}

impl ListedService {
    /// The services of a module that requests these grants.
    pub fn needed_by(requested: &[Grant]) -> Vec<Self> {
        let mut services = vec![Self::Http, Self::Sql, Self::Secrets];
        services.retain(|service| {
            service
                .grants()
                .iter()
                .any(|grant| requested.contains(grant))
        });
        services
    }

    fn grants(self) -> &'static [Grant] {
        match self {
            Self::Http => &[Grant::HTTP_SEND],
            Self::Sql => &[Grant::SQL_QUERY, Grant::SQL_EXECUTE],
            Self::Secrets => &[Grant::SECRETS_GET],
        }
    }

    /// Names those of the named `nodes` that can lead, and are known to have no entry for the plugin.
    pub fn warning(self, plugin: &str, nodes: &[(String, NodeConfig)]) -> Option<String> {
        let lacking = nodes
            .iter()
            .filter(|(_, config)| self.is_missing(plugin, config));
        let names: Vec<_> = lacking.map(|(node, _)| node.as_str()).collect();
        let subject = match names[..] {
            [] => return None,
            [name] => format!("node {name} lists"),
            _ => format!("nodes {} list", names.join(", ")),
        };
        Some(match self {
            Self::Http => format!(
                "{subject} no origin for `{plugin}`, so its requests fail there; add \
                 {plugin}=ORIGIN to `http-allow`"
            ),
            Self::Sql => format!(
                "{subject} no database for `{plugin}`, so its statements fail there; add it to \
                 `plugins` in [databases.NAME]"
            ),
            Self::Secrets => format!(
                "{subject} no secret for `{plugin}`, so it cannot read any there; add it to \
                 `plugins` in [secrets.NAME]"
            ),
        })
    }

    fn is_missing(self, plugin: &str, config: &NodeConfig) -> bool {
        let listed = match self {
            Self::Http => &config.listings.http,
            Self::Sql => &config.listings.sql,
            Self::Secrets => &config.listings.secrets,
        };
        let omits = |list: &Patterns| !list.iter().any(|pattern| pattern.matches(plugin));
        config.contends && listed.as_ref().is_some_and(omits)
    }
}
