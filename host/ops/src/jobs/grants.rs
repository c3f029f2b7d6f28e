//! Decides which permissions a job gets. It has no clock or I/O.

use std::collections::BTreeSet;

use aedile_control::{Action, DEFAULT_GRANTS};
use aedile_engine::Grant;

use super::{JobEntry, Kept};
use crate::change::decisions::{History, Lack, permissions};
use crate::change::file_settings::needs_consent;

/// What the decision depends on. Permissions are written as for `plugin grant`.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) plugin: &'a str,
    /// What the entry has [`listed`].
    pub(super) listed: &'a [String],
    /// What the operator has given on the command line, for any job that asks for it.
    pub(super) offered: &'a [String],
    /// What the job has.
    pub(super) held: &'a [String],
    /// What its module requests.
    pub(super) requested: &'a [Grant],
    /// What the deployed module requests, if that is known.
    pub(super) requested_before: Option<&'a [Grant]>,
    pub(super) history: &'a History,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Decision {
    /// What the deploy adds.
    pub(super) added: Vec<String>,
    /// Those of them that the operator has yet to give.
    pub(super) unapproved: Vec<String>,
    /// The revocations that stay.
    pub(super) kept: Vec<Kept>,
    /// What the module requests, and the entry must list.
    pub(super) unlisted: Vec<String>,
    /// What the job keeps, although the entry does not list it.
    pub(super) surplus: Vec<String>,
}

/// The permissions that an entry asks for. A built-in job also asks for what its module has `requested`.
pub(super) fn listed(entry: &JobEntry, requested: &[Grant]) -> Vec<String> {
    let mut listed = permissions(&entry.settings.grants, &entry.settings.kv_prefixes);
    if entry.module.is_none() {
        listed.extend(requested.iter().map(ToString::to_string));
    }
    listed
}

impl Request<'_> {
    pub(super) fn decide(&self) -> Decision {
        let mut decision = Decision::default();
        // A destructive grant that is meant for one job must not reach another's module.
        let is_taken_up = |permission: &&String| {
            !needs_consent(permission) && is_among(permission, self.requested)
        };
        let offered = self.offered.iter().filter(is_taken_up);
        let wanted: BTreeSet<&String> = self.listed.iter().chain(offered).collect();
        let held: BTreeSet<&String> = self.held.iter().collect();
        for &permission in wanted.difference(&held) {
            if let Some(kept) = self.revocation(permission) {
                decision.kept.push(kept);
                continue;
            }
            decision.added.push(permission.clone());
            if needs_consent(permission) && !self.offered.contains(permission) {
                decision.unapproved.push(permission.clone());
            }
        }
        let known = || wanted.iter().copied().chain(self.held);
        let is_known = |grant: &&Grant| known().any(|known| is_among(known, &[**grant]));
        for grant in self
            .requested
            .iter()
            .filter(|grant| !is_known(grant))
            .map(Grant::to_string)
        {
            match self.revocation(&grant) {
                Some(kept) => decision.kept.push(kept),
                None => decision.unlisted.push(grant),
            }
        }
        decision.surplus = self.held.to_vec();
        decision.surplus.retain(|permission| {
            !wanted.contains(permission) && !DEFAULT_GRANTS.contains(&permission.as_str())
        });
        decision
    }

    fn revocation(&self, permission: &str) -> Option<Kept> {
        // The deployed module had no use for it, so a lost revocation cannot have been aimed at that.
        let is_new_need = is_among(permission, self.requested)
            && self
                .requested_before
                .is_some_and(|before| !is_among(permission, before));
        let (by, what) = match self.history.lack(permission) {
            Lack::NotRevoked => return None,
            Lack::Unknown if is_new_need => return None,
            Lack::Revoked(revision) => (Some(revision), "was revoked"),
            Lack::Unknown => (None, "may have been revoked in a revision that is pruned"),
        };
        let remedy = format!("aedile plugin grant {} {permission}", self.plugin);
        Some(Kept::new(
            Action::Revoke,
            by,
            &format!("{permission} {what}"),
            remedy,
        ))
    }
}

fn is_among(permission: &str, grants: &[Grant]) -> bool {
    permission
        .parse()
        .is_ok_and(|grant| grants.contains(&grant))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(listed: &str, offered: &str, held: &str) -> Decision {
        let words = |text: &str| {
            text.split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        Request {
            plugin: "job",
            listed: &words(listed),
            offered: &words(offered),
            held: &words(held),
            requested: &[Grant::SQL_QUERY, Grant::SQL_EXECUTE],
            requested_before: None,
            history: &History::default(),
        }
        .decide()
    }

    #[test]
    fn a_destructive_grant_needs_the_entry_and_the_flag_once() {
        let both = "sql.query sql.execute";
        assert_eq!(decide(both, "", "").unapproved, ["sql.execute"]);
        assert_eq!(decide(both, "", both), Decision::default());
        let approved = decide(both, "sql.execute streams.delete http.send", "");
        assert_eq!(approved.added, ["sql.execute", "sql.query"]);
        assert!(approved.unapproved.is_empty());
        let unlisted = decide("", both, "");
        assert_eq!(unlisted.added, ["sql.query"]);
        assert_eq!(unlisted.unlisted, ["sql.execute"]);
    }

    #[test]
    fn an_entry_revokes_nothing() {
        let decision = decide("sql.query", "", "state sql.query sql.execute kv-prefix=a/");
        assert_eq!(decision.surplus, ["sql.execute", "kv-prefix=a/"]);
        assert!(decision.added.is_empty() && decision.unlisted.is_empty());
    }
}
