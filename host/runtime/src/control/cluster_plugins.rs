//! One status of each plugin for the whole cluster. Only the holder of a plugin's lease runs it,
//! so only that node knows how it is doing.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use aedile_engine::Grant;
use aedile_log::NodeRecord;
use aedile_state::State;
use serde::Serialize;
use serde_json::{Map, Value};

use super::rollback::is_on_probation;
use super::versions::Versions;
use super::waiting::{self, WaitReason};
use super::{NodeConfig, Revision, SHARED_LEASE, revision, uses_local_settings};
use crate::model::heartbeat::{Heartbeat, Permissions};
use crate::model::status::{LeaseStatus, PluginState, PluginStatus, Role, Status, is_gone};

/// A plugin's status on the node that holds its lease.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClusterPlugin {
    /// The node that reported the status.
    pub node: String,
    /// Whether that node holds the plugin's lease. If not, no node is known to run the plugin.
    pub leads: bool,
    /// When it reported, in Unix milliseconds by the database clock; null if the status is current.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub seen: Option<i64>,
    /// The status on that node.
    pub status: PluginStatus,
    /// What its next run waits for, other than the time in `status.next`.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub waits_for: Option<WaitReason>,
    /// Why its canary fails or waits, as of that node's last heartbeat.
    #[serde(skip)]
    pub canary_error: Option<String>,
    /// Whether that node stores the health of the jobs that it leads.
    #[serde(skip)]
    pub(crate) stores_health: bool,
    /// The start of its last tick, if an input keeps that out of its health.
    #[serde(skip)]
    pub(crate) input_tick: Option<i64>,
}

/// The settings that a plugin runs with.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RunningSettings {
    /// Its grants.
    pub grants: Vec<String>,
    /// Those of them that can destroy data.
    pub destructive: Vec<String>,
    /// The prefixes that it may write below, in addition to its own.
    pub kv_prefixes: Vec<String>,
    /// Its configuration; null if only a file on the node has it.
    #[cfg_attr(feature = "openapi", schema(required, value_type = Option<Object>))]
    pub config: Option<Map<String, Value>>,
}

/// The leases that a node believes it holds, each with its holder name.
fn claims(status: &Status) -> impl Iterator<Item = (&str, &String)> {
    let named = status.named_leases.iter();
    named
        .map(|lease| (lease.role, lease.name.as_str(), &lease.holder))
        .chain([(status.role, SHARED_LEASE, &status.holder)])
        .filter(|(role, ..)| *role == Role::Holder)
        .map(|(_, lease, holder)| (lease, holder))
}

/// The plugins of all running nodes, by name. `nodes` and `leases` were read at database time
/// `now`. A node passes its current status as `own`, which takes precedence over them.
pub fn cluster_plugins(
    own: Option<&Status>,
    nodes: &[NodeRecord],
    leases: &[LeaseStatus],
    now: i64,
) -> Vec<ClusterPlugin> {
    let mut reports = Vec::new();
    let heartbeats: Vec<_> = nodes.iter().map(Heartbeat::of).collect();
    for (node, Heartbeat { status, .. }) in nodes.iter().zip(&heartbeats) {
        let is_own = own.is_some_and(|own| own.holder == status.holder);
        if !is_own && !is_gone(node, now) && status.role != Role::Stopped {
            reports.push((status, Some(node.seen.0)));
        }
    }
    reports.extend(own.map(|own| (own, None)));

    let mut leaders = BTreeMap::new();
    for (status, seen) in &reports {
        for (lease, holder) in claims(status) {
            // A crashed leader's last heartbeat still claims the lease.
            let confirms =
                |row: &LeaseStatus| row.name == lease && row.holder.as_ref() == Some(holder);
            if seen.is_none() || leases.iter().any(confirms) {
                leaders.insert(lease, &status.holder);
            }
        }
    }

    let mut plugins = Vec::new();
    for (status, seen) in &reports {
        let heartbeat = heartbeats
            .iter()
            .find(|heartbeat| heartbeat.status.holder == status.holder);
        for plugin in &status.plugins {
            let leader = leaders.get(plugin.lease.as_deref().unwrap_or(SHARED_LEASE));
            let leads = leader == Some(&&status.holder);
            // A leader knows every deployment, so another node can only add one that was removed.
            if leads || leader.is_none() || plugin.wanted.is_none() || seen.is_none() {
                let wait = heartbeat.and_then(|heartbeat| heartbeat.waits.get(&plugin.name));
                plugins.push(ClusterPlugin {
                    node: status.node.clone(),
                    leads,
                    seen: *seen,
                    canary_error: heartbeat
                        .and_then(|heartbeat| heartbeat.canary_error(&plugin.name))
                        .map(str::to_owned),
                    stores_health: heartbeat.is_none_or(|heartbeat| heartbeat.stores_health),
                    input_tick: heartbeat
                        .and_then(|heartbeat| heartbeat.input_ticks.get(&plugin.name).copied()),
                    status: plugin.clone(),
                    waits_for: waiting::of_plugin(plugin, wait, &status.problems, leads, leases),
                });
            }
        }
    }
    plugins.sort_by_cached_key(
        |ClusterPlugin {
             node,
             leads,
             status,
             ..
         }| {
            let revision = status.wanted.as_ref().map(|wanted| wanted.number);
            let is_loaded = status.state != PluginState::Absent;
            let last_tick = status.last.as_ref().map(|last| last.started);
            (
                status.name.clone(),
                Reverse((*leads, revision, is_loaded, last_tick)),
                node.clone(),
            )
        },
    );
    plugins.dedup_by(|later, best| later.status.name == best.status.name);
    plugins
}

impl ClusterPlugin {
    /// Whether the running revision has yet to complete any work. An operator's rollback is final,
    /// and has no probation.
    pub fn is_on_probation(&self, state: &State) -> bool {
        let name = &self.status.name;
        let running = self
            .status
            .revision
            .and_then(|number| revision(state, name, number)?.ok());
        running.is_some_and(|Revision { number, record }| {
            record.spec.enabled && is_on_probation(state, name, number)
        })
    }
}

impl RunningSettings {
    /// A plugin's settings on the node that wrote `heartbeat`; `None` if it does not say.
    pub fn of(state: &State, heartbeat: &Heartbeat, name: &str) -> Option<Self> {
        let mut loaded = Self::loaded(state, heartbeat, name)?;
        let number = heartbeat.plugin(name)?.revision.unwrap_or(0);
        Versions::of(state, name, None).restrict(
            number,
            &mut loaded.grants,
            &mut loaded.kv_prefixes,
        );
        Some(Self::new(loaded.grants, loaded.kv_prefixes, loaded.config))
    }

    /// The settings before any later revocation.
    fn loaded(state: &State, heartbeat: &Heartbeat, name: &str) -> Option<Self> {
        let plugin = heartbeat.plugin(name)?;
        let configured = || NodeConfig::in_heartbeat(heartbeat).plugins.remove(name)?;
        let Some(number) = plugin.revision else {
            let Permissions {
                grants,
                kv_prefixes,
            } = heartbeat.permissions.get(name)?.clone();
            let record = if plugin.is_from_file() {
                None
            } else {
                configured()
            };
            return Some(Self::new(
                grants,
                kv_prefixes,
                record.map(|record| record.spec.config),
            ));
        };
        let record = revision(state, name, number)?.ok()?.record;
        if !uses_local_settings(state, name, number) {
            return Some(Self::new(
                record.spec.grants,
                record.spec.kv_prefixes,
                Some(record.spec.config),
            ));
        }
        Some(match configured() {
            Some(local) => Self::new(
                record.spec.grants,
                local.spec.kv_prefixes,
                Some(local.spec.config),
            ),
            None => Self::new(record.spec.grants, record.spec.kv_prefixes, None),
        })
    }

    fn new(
        grants: Vec<String>,
        kv_prefixes: Vec<String>,
        config: Option<Map<String, Value>>,
    ) -> Self {
        let mut destructive = grants.clone();
        destructive.retain(|name| name.parse().is_ok_and(|grant: Grant| grant.destructive()));
        Self {
            grants,
            destructive,
            kv_prefixes,
            config,
        }
    }
}
