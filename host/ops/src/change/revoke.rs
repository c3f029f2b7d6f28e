//! Takes rights away, and finds those that remain although the operator may have meant them too.

use aedile_clock::{Mutant, mutant};
use aedile_control::Record;
use aedile_engine::Grant;

use crate::{Error, Grants};

pub(crate) const KEY_PREFIX: &str = "kv-prefix=";

/// The rights that overlap a revoked prefix and remain, as `plugin revoke` takes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Remaining {
    /// Those that defeat the revocation: they cover the whole prefix, or differ only by a slash.
    pub(crate) covering: Vec<String>,
    /// Those that cover a part of it.
    pub(crate) narrower: Vec<String>,
}

impl Grants {
    /// Removes the permissions from a record. Without a name prefix, a grant goes for all of them.
    pub(crate) fn remove_from(&self, record: &mut Record) -> Result<(), Error> {
        let names = self.checked_names()?;
        for name in &names {
            let grants = &mut record.spec.grants;
            grants.retain(|text| text != name && text.split(':').next() != Some(name));
        }
        record
            .spec
            .kv_prefixes
            .retain(|old| !self.kv_prefixes.contains(old));
        Ok(())
    }

    /// What `record` still allows below the prefixes that this revokes.
    pub(crate) fn remaining_in(&self, record: &Record) -> Remaining {
        let mut remaining = Remaining::default();
        for revoked in &self.kv_prefixes {
            for held in &record.spec.kv_prefixes {
                remaining.add(revoked, held, format!("{KEY_PREFIX}{held}"));
            }
        }
        for (grant, revoked) in self.names.iter().filter_map(|name| name.split_once(':')) {
            let same_grant =
                (record.spec.grants.iter()).filter(|text| text.split(':').next() == Some(grant));
            for (text, held) in same_grant.filter_map(|text| Some((text, Grant::scope(text)?))) {
                remaining.add(revoked, held, text.clone());
            }
        }
        remaining
    }
}

impl Remaining {
    fn add(&mut self, revoked: &str, held: &str, argument: String) {
        // `kv-prefix=a/,b/` names one prefix, but was probably meant as two.
        let mut meanings = revoked.split(',').map(str::trim).chain([revoked]);
        let list = if meanings.any(|meant| meant.starts_with(held) || is_near(meant, held)) {
            &mut self.covering
        } else if held.starts_with(revoked) {
            &mut self.narrower
        } else {
            return;
        };
        if !list.contains(&argument) {
            list.push(argument);
        }
    }
}

fn is_near(meant: &str, held: &str) -> bool {
    meant.trim_matches('/') == held.trim_matches('/') && !mutant(Mutant::IgnoresNearMiss)
}

#[cfg(test)]
mod tests {
    use aedile_control::{Action, ModuleRef};

    use super::*;

    #[test]
    fn a_revocation_fails_only_if_its_prefix_stays_covered() {
        let rights =
            |text: &str| Grants::new(text.split(' ').map(str::to_owned).collect(), Vec::new());
        for (held, revoked, covering, narrower) in [
            ("kv-prefix=a/", "kv-prefix=a/", 0, 0),
            ("kv-prefix=a/", "kv-prefix=b/", 0, 0),
            ("kv-prefix=a/", "kv-prefix=a", 1, 0),
            ("kv-prefix=a/", "kv-prefix=/a/", 1, 0),
            ("kv-prefix=x", "kv-prefix=x/", 1, 0),
            ("kv-prefix=a/ kv-prefix=a/b/", "kv-prefix=a/b/", 1, 0),
            ("kv-prefix=a/ kv-prefix=a/b/", "kv-prefix=a/", 0, 1),
            ("kv-prefix=a/ kv-prefix=b/", "kv-prefix=a/,b/", 2, 0),
            ("records.append:/a/", "records.append:/a", 1, 0),
            ("records.append:/a", "records.append:a", 1, 0),
            ("records.append:/", "records.append:/a", 1, 0),
            ("records.append:/a/b", "records.append:/a/", 0, 1),
            (
                "records.append:/a records.append:/b",
                "records.append",
                0,
                0,
            ),
            ("kv-prefix=/a", "records.append:/a", 0, 0),
        ] {
            let mut record = Record::new(Action::Deploy, ModuleRef::Embedded, String::new());
            let Grants { names, kv_prefixes } = rights(held);
            (record.spec.grants, record.spec.kv_prefixes) = (names, kv_prefixes);
            rights(revoked).remove_from(&mut record).expect("valid");
            let remaining = rights(revoked).remaining_in(&record);
            let found = (remaining.covering.len(), remaining.narrower.len());
            assert_eq!(found, (covering, narrower), "{revoked} from {held}");
        }
    }
}
