//! Whether this user has the database privileges that `aedile run` needs.

use std::path::Path;

use aedile_clock::SharedClock;
use aedile_connect::Privilege::{Create, Delete, Insert, Select, Update};
use aedile_connect::{Privilege, Privileges};
use aedile_control::compat::LeasePolicy;
use aedile_log::{Backend, MetaUrl, TableState};
use aedile_state::{Mode, State};
use nix::unistd::{AccessFlags, access};

use super::database::TOPIC;
use super::{Findings, NodeSettings, exposure};
use crate::ErrorKind;
use crate::error::Cause;

/// The settings that decide which privileges a node needs.
struct Usage {
    /// The tables of the leases that it contends for.
    lease_tables: &'static [&'static str],
    writes_snapshots: bool,
}

/// Privileges on one table, and what happens without them.
struct Need {
    privileges: &'static [Privilege],
    /// Whether a node cannot do its job without them.
    essential: bool,
    consequence: &'static str,
}

impl Usage {
    fn needs(&self, table: &TableState, backend: Backend) -> Vec<Need> {
        let essential = |privileges, consequence| Need {
            privileges,
            essential: true,
            consequence,
        };
        let optional = |privileges, consequence| Need {
            privileges,
            essential: false,
            consequence,
        };
        let elects = self.lease_tables.contains(&table.name);
        // MariaDB replaces a row where PostgreSQL updates it.
        let upsert: &[Privilege] = match backend {
            Backend::Mariadb => &[Select, Insert, Delete],
            _ => &[Select, Insert, Update, Delete],
        };
        let at_start: &[Privilege] = match (table.name, table.present) {
            ("meta_log" | "meta_lease", false) => &[Create, Select, Insert],
            ("aedile_activity" | "aedile_health", _) => &[],
            (_, false) => &[Create, Select],
            ("aedile_run" | "aedile_node", true) => &[],
            (_, true) => &[Select],
        };
        let mut needs = vec![essential(at_start, "a node cannot start")];
        needs.push(match table.name {
            "meta_lease" if elects => essential(&[Update], "a node cannot lead"),
            "aedile_lease" if elects => essential(&[Insert, Update], "a node cannot lead"),
            "aedile_lease" if !self.lease_tables.is_empty() => {
                optional(&[Insert, Update], "jobs on named leases cannot run")
            }
            // An append withdraws its own uncommitted rows if a check fails.
            "meta_log" if backend == Backend::Mariadb => {
                essential(&[Delete], "a node cannot append")
            }
            "meta_log" if self.writes_snapshots => {
                essential(&[Delete], "the log cannot be truncated")
            }
            "meta_snapshot" if self.writes_snapshots => {
                essential(&[Insert, Update], "snapshots cannot be written")
            }
            "aedile_run" => optional(&[Select, Insert, Delete], "the run history cannot be kept"),
            "aedile_node" => optional(upsert, "the node list cannot be kept"),
            "aedile_activity" => optional(
                if table.present { upsert } else { &[Create] },
                "a node rewrites its heartbeat to report progress, and following a log can miss lines",
            ),
            "aedile_health" => optional(
                if table.present { &[Select, Insert, Update, Delete] } else { &[Create] },
                "the jobs' health is lost when the leader changes",
            ),
            "aedile_divergence" => optional(upsert, "a divergence cannot be recorded or cleared"),
            _ => return needs,
        });
        needs
    }
}

/// Reports each missing privilege, or for SQLite each missing file permission.
pub(super) async fn check(
    node: &NodeSettings,
    url: &MetaUrl,
    tables: &[TableState],
    state: Option<&State>,
    clock: &SharedClock,
    findings: &mut Findings,
) {
    if let Some(path) = url.path() {
        return check_sqlite_files(path, findings);
    }
    let usage = Usage {
        lease_tables: match state.map(|state| LeasePolicy::of(state.dialect())) {
            _ if !node.runtime.contends => &[],
            None => &[],
            Some(LeasePolicy::Shared) => &["meta_lease"],
            Some(LeasePolicy::OnRequest) if node.take_over => &["aedile_lease", "meta_lease"],
            Some(_) => &["aedile_lease"],
        },
        writes_snapshots: node.writes_snapshots
            || state.map(Mode::of).is_some_and(Mode::truncates_log),
    };
    let checked = async {
        let Some(mut role) = Privileges::connect(url.address(), clock).await? else {
            return Ok(());
        };
        let mut complete = role.may_run_blocks().await?;
        if !complete {
            let text = "the role lacks USAGE for the language plpgsql, so a node cannot append \
                        while another client writes";
            let fix = "run GRANT USAGE ON LANGUAGE plpgsql TO the role";
            findings.fail(TOPIC, ErrorKind::Database, text, fix);
        }
        for table in tables {
            for need in usage.needs(table, url.backend()) {
                complete &= check_need(&mut role, table.name, &need, findings).await?;
            }
        }
        if complete {
            findings.ok(TOPIC, "the role has every privilege that a node needs");
        }
        if let Some(state) = state {
            exposure::check(&mut role, tables, Mode::of(state), findings).await;
        }
        Ok::<_, Cause>(role.close().await?)
    };
    if let Err(error) = checked.await {
        let text = format!("the role's privileges are unverified: {error}");
        findings.warn(TOPIC, text, "");
    }
}

/// Returns whether the need is met.
async fn check_need(
    role: &mut Privileges,
    table: &str,
    need: &Need,
    findings: &mut Findings,
) -> Result<bool, Cause> {
    const FIX: &str = "grant it; docs/reference/connections.md lists the privileges";
    let mut missing = Vec::new();
    for &privilege in need.privileges {
        if !role.has(privilege, table).await? {
            missing.push(privilege.to_string());
        }
    }
    if missing.is_empty() {
        return Ok(true);
    }
    let text = format!(
        "the role lacks {} for {table}, so {}",
        missing.join(", "),
        need.consequence
    );
    if need.essential {
        findings.fail(TOPIC, ErrorKind::Database, text, FIX);
    } else {
        findings.warn(TOPIC, text, FIX);
    }
    Ok(false)
}

/// Report whether SQLite can write, or create, the WAL files next to the database.
fn check_sqlite_files(database: &Path, findings: &mut Findings) {
    let Ok(database) = database
        .canonicalize()
        .or_else(|_| std::path::absolute(database))
    else {
        return;
    };
    for suffix in ["-wal", "-shm"] {
        let mut file = database.clone().into_os_string();
        file.push(suffix);
        let file = Path::new(&file);
        let needed = match file.parent() {
            Some(directory) if !file.exists() => directory,
            _ => file,
        };
        if let Err(error) = access(needed, AccessFlags::W_OK) {
            let text = format!(
                "SQLite cannot write to {}: {}",
                needed.display(),
                error.desc()
            );
            let fix = "give the user that runs Aedile write access";
            return findings.fail(TOPIC, ErrorKind::Database, text, fix);
        }
    }
}
