//! Reports the other database roles that can use Aedile's tables.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use aedile_connect::{Exposure, Grantee, Grants, Privileges, TableAccess, other_roles};
use aedile_log::TableState;
use aedile_state::Mode;

use super::Findings;

pub(super) const TOPIC: &str = "access";
/// How many roles one finding names.
const NAMED: usize = 20;
const UNLISTED: &str =
    "other accounts are not checked, because this login may not read the database `mysql`";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Concern {
    Exposed,
    /// The manual describes such a role, so it is only listed.
    Expected,
}

fn concern(grantee: &Grantee, access: TableAccess, mode: Mode) -> Concern {
    match (grantee, access) {
        (Grantee::Login(_), TableAccess::Read) => Concern::Expected,
        // It may be PicoMQ's.
        (Grantee::Login(_), TableAccess::Write) if mode.has_streams() => Concern::Expected,
        _ => Concern::Exposed,
    }
}

/// Each role's strongest access to a table, unless everyone has as much.
fn strongest(mut grants: Grants) -> BTreeMap<Grantee, TableAccess> {
    let is_everyone = |grantee: &Grantee| matches!(grantee, Grantee::Everyone(_));
    let public = grants.iter().filter(|(grantee, _)| is_everyone(grantee));
    let public = public.map(|(_, access)| *access).max();
    grants.retain(|(grantee, access)| is_everyone(grantee) || Some(*access) > public);
    let mut strongest = BTreeMap::new();
    for (grantee, access) in grants {
        let known = strongest.entry(grantee).or_insert(access);
        *known = access.max(*known);
    }
    strongest
}

pub(super) async fn check(
    role: &mut Privileges,
    tables: &[TableState],
    mode: Mode,
    findings: &mut Findings,
) {
    let present = tables.iter().filter(|table| table.present);
    let present: Vec<_> = present.map(|table| table.name).collect();
    let exposure = match other_roles(role, &present).await {
        Ok(exposure) => exposure,
        Err(error) => {
            let text = format!("the privileges of other roles are unverified: {error}");
            return findings.warn(TOPIC, text, "");
        }
    };
    if !exposure.is_complete {
        findings.ok(TOPIC, UNLISTED);
    }
    let mut tables_by_role: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (table, grants) in present.into_iter().zip(exposure.grants) {
        for grant in strongest(grants) {
            tables_by_role.entry(grant).or_default().push(table);
        }
    }
    let mut groups: BTreeMap<_, BTreeSet<Grantee>> = BTreeMap::new();
    for ((grantee, access), tables) in tables_by_role {
        let group = (concern(&grantee, access, mode), access, tables.join(", "));
        groups.entry(group).or_default().insert(grantee);
    }
    for ((concern, access, tables), grantees) in groups {
        let (verb, risk) = match access {
            TableAccess::Read => ("read", "the log holds every job's settings and keys"),
            TableAccess::Write => ("write", "a writer can stop or take over the cluster"),
        };
        let text = format!("{} can {verb} {tables}", names(&grantees));
        let fix = "unless a node or an operator connects that way, REVOKE those privileges, and any \
                   default ones for new tables; see docs/reference/check.md";
        match concern {
            Concern::Exposed => findings.warn(TOPIC, format!("{text}; {risk}"), fix),
            Concern::Expected => findings.ok(TOPIC, text),
        }
    }
}

/// Reports who can use the table of transaction keys in a database of jobs.
pub(super) fn of_key_table(
    subject: &str,
    exposure: Result<Exposure, impl Display>,
    findings: &mut Findings,
) {
    let exposure = match exposure {
        Ok(exposure) => exposure,
        Err(error) => {
            let text = format!("{subject}: the privileges of other roles are unverified: {error}");
            return findings.warn(TOPIC, text, "");
        }
    };
    if !exposure.is_complete {
        findings.ok(TOPIC, format!("{subject}: {UNLISTED}"));
    }
    let mut groups: BTreeMap<_, BTreeSet<Grantee>> = BTreeMap::new();
    for (grantee, access) in strongest(exposure.grants.concat()) {
        // A login may be another job's, or a backup's.
        let is_login = matches!(grantee, Grantee::Login(_));
        groups
            .entry((is_login, access))
            .or_default()
            .insert(grantee);
    }
    for ((is_login, access), grantees) in groups {
        let verb = match access {
            TableAccess::Read => "read",
            TableAccess::Write => "write",
        };
        let text = format!(
            "{subject}: {} can {verb} aedile_transaction_key",
            names(&grantees)
        );
        if is_login {
            findings.ok(TOPIC, text);
        } else {
            findings.warn(
                TOPIC,
                text,
                "unless a job or a backup connects that way, REVOKE those privileges",
            );
        }
    }
}

fn names(grantees: &BTreeSet<Grantee>) -> String {
    let named: Vec<_> = grantees.iter().take(NAMED).map(Grantee::name).collect();
    let named = named.join(", ").replace(char::is_control, "?");
    match grantees.len() {
        1 => format!("the role {named}"),
        count if count <= NAMED => format!("the roles {named}"),
        count => format!("the roles {named} and {} more", count - NAMED),
    }
}
