//! Grants: permissions to import host functions.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use crate::functions::{self, Access, Effects, FUNCTIONS, Function, WrongTime};

/// Permission to import all of `state` or `metrics`, or one function of another interface.
/// `job`, `logging` and all of `run` except `run.input` need no grant.
///
/// An operator limits `records.append` to stream names, as in `records.append:/orders`. Such a text
/// parses as the grant, and [`Grant::scope`] returns its prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Grant {
    /// Read the pinned view.
    State,
    /// Read the keys below a prefix that `state` leaves out. It belongs to no function, so a module need not request it.
    StateRead,
    /// Publish metrics.
    Metrics,
    /// Call one function, by its qualified name in `wit/`, such as `http.send`. Some functions share
    /// the grant of another.
    Function(&'static str),
}

/// The error returned when parsing an unknown grant name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a grant; valid grants are {}", all_grants())]
pub struct UnknownGrant {
    /// The input, escaped and truncated to 64 bytes.
    pub text: String,
}

/// Every grant, in the order of `wit/`.
fn all_grants() -> String {
    Grant::all()
        .map(|grant| grant.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}

impl Grant {
    /// `run.input`.
    pub const RUN_INPUT: Self = Self::Function("run.input");
    /// `records.read`.
    pub const RECORDS_READ: Self = Self::Function("records.read");
    /// `records.append`.
    pub const RECORDS_APPEND: Self = Self::Function("records.append");
    /// `http.send`.
    pub const HTTP_SEND: Self = Self::Function("http.send");
    /// `sql.query`.
    pub const SQL_QUERY: Self = Self::Function("sql.query");
    /// `sql.execute`.
    pub const SQL_EXECUTE: Self = Self::Function("sql.execute");
    /// `secrets.get`.
    pub const SECRETS_GET: Self = Self::Function("secrets.get");
    /// `health.jobs`.
    pub const HEALTH_JOBS: Self = Self::Function("health.jobs");
    /// `storage.find-orphans`.
    pub const FIND_ORPHANS: Self = Self::Function("storage.find-orphans");
    /// `bucket.compose`.
    pub const BUCKET_COMPOSE: Self = Self::Function("bucket.compose");

    /// Iterates over all grants.
    pub fn all() -> impl Iterator<Item = Self> {
        let mut previous = None;
        let grants = FUNCTIONS.iter().filter_map(Self::of_row);
        // The functions of an interface are adjacent, and some share a grant.
        let grants = grants.filter(move |grant| previous.replace(*grant) != Some(*grant));
        grants.chain([Self::StateRead])
    }

    /// The grant that a function requires. `None` if it needs none or does not exist.
    pub(crate) fn of(interface: &str, function: &str) -> Option<Self> {
        Self::of_row(functions::find(interface, function)?)
    }

    fn of_row(&Function { name, access, .. }: &Function) -> Option<Self> {
        Some(match (access, name.split_once('.')?.0) {
            (Access::Free, _) => return None,
            (Access::SameAs(other), _) => {
                let (interface, function) = other.split_once('.')?;
                return Self::of(interface, function);
            }
            (_, "state") => Self::State,
            (_, "metrics") => Self::Metrics,
            _ => Self::Function(name),
        })
    }

    /// The functions that the grant allows.
    fn functions(self) -> impl Iterator<Item = &'static Function> {
        static GRANTS: LazyLock<Vec<Option<Grant>>> =
            LazyLock::new(|| FUNCTIONS.iter().map(Grant::of_row).collect());
        let rows = FUNCTIONS.iter().zip(GRANTS.iter());
        rows.filter(move |(_, grant)| **grant == Some(self))
            .map(|(row, _)| row)
    }

    /// Whether an operator must limit the grant to prefixes of names or keys.
    pub fn needs_scope(&self) -> bool {
        *self == Self::StateRead || self.functions().any(|row| row.access == Access::Scoped)
    }

    /// Whether only an operator who names the grant can give it.
    pub fn needs_consent(&self) -> bool {
        *self == Self::StateRead || self.destructive()
    }

    /// The name prefix in the text of a grant, if it has one.
    pub fn scope(text: &str) -> Option<&str> {
        text.split_once(':').map(|(_, prefix)| prefix)
    }

    /// Whether the grant can remove live data from the catalog, move it, add to it, delete unmarked
    /// objects or backups, or write to a database. Operators should give such grants explicitly.
    pub fn destructive(&self) -> bool {
        self.functions()
            .any(|row| matches!(row.access, Access::Destructive | Access::Scoped))
    }
}

/// The qualified name of every host function, with the grant that it needs, in the table's order.
pub fn functions() -> impl Iterator<Item = (&'static str, Option<Grant>)> {
    FUNCTIONS.iter().map(|row| (row.name, Grant::of_row(row)))
}

/// Whether the grant lets a plugin delete or send by its own rules.
pub fn has_effects(grant: &Grant) -> bool {
    grant.functions().any(|row| row.effects == Effects::Yes)
}

/// Whether a wrong time could make a plugin with the grant do harm.
pub fn can_act_on_age(grant: &Grant) -> bool {
    grant
        .functions()
        .any(|row| row.wrong_time == WrongTime::Risky)
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::State => f.write_str("state"),
            Self::StateRead => f.write_str("state.read"),
            Self::Metrics => f.write_str("metrics"),
            Self::Function(name) => f.write_str(name),
        }
    }
}

impl FromStr for Grant {
    type Err = UnknownGrant;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let name = text.split_once(':').map_or(text, |(name, _)| name);
        match name.split_once('.') {
            None if name == "state" => Some(Self::State),
            Some(("state", "read")) => Some(Self::StateRead),
            None if name == "metrics" => Some(Self::Metrics),
            None | Some(("state" | "metrics", _)) => None,
            Some((interface, function)) => Self::of(interface, function),
        }
        .filter(|grant| grant.to_string() == name && (name == text || grant.needs_scope()))
        .ok_or_else(|| UnknownGrant {
            text: crate::text::sanitize_to(text, 64),
        })
    }
}

/// A set of grants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grants(BTreeSet<Grant>);

impl Grants {
    /// The set of all grants.
    pub fn all() -> Self {
        Grant::all().collect()
    }

    /// Whether the set contains `grant`.
    pub fn contains(&self, grant: &Grant) -> bool {
        self.0.contains(grant)
    }

    /// Iterates over the grants in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = &Grant> {
        self.0.iter()
    }
}

impl FromIterator<Grant> for Grants {
    fn from_iter<I: IntoIterator<Item = Grant>>(grants: I) -> Self {
        Self(grants.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interfaces_are_those_of_the_wit_files() {
        let mut resolve = wit_parser::Resolve::default();
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/wit");
        let (package, _) = resolve.push_dir(folder).expect("valid WIT");
        let world = resolve
            .select_world(&[package], Some("plugin"))
            .expect("the world `plugin`");
        let found: Vec<(String, Vec<String>)> = resolve.worlds[world]
            .imports
            .values()
            .filter_map(|item| match item {
                wit_parser::WorldItem::Interface { id, .. } => Some(&resolve.interfaces[*id]),
                _ => None,
            })
            .map(|interface| {
                let name = interface.name.clone().expect("it has a name");
                (name, interface.functions.keys().cloned().collect())
            })
            .filter(|(name, _): &(String, Vec<String>)| name != "types")
            .collect();

        let qualified = |(interface, functions): (String, Vec<String>)| {
            functions
                .into_iter()
                .map(move |function| format!("{interface}.{function}"))
        };
        let found: BTreeSet<String> = found.into_iter().flat_map(qualified).collect();
        let known: BTreeSet<String> = FUNCTIONS.iter().map(|row| row.name.to_owned()).collect();
        assert_eq!(found, known);
        let package = &resolve.packages[package].name;
        assert_eq!(package.to_string(), crate::SERVED);
    }

    #[test]
    fn every_grant_reads_back_from_its_text() {
        let all: Vec<Grant> = Grant::all().collect();
        assert_eq!(all.len(), Grants::all().iter().count());
        for grant in all {
            assert_eq!(grant.to_string().parse(), Ok(grant));
        }
    }

    #[test]
    fn an_unknown_grant_error_lists_the_valid_grants() {
        for text in [
            "",
            "job",
            "logging",
            "commands",
            "storage",
            "state.objects",
            "commands.",
            "metrics.",
            "commands.put",
            "bucket",
            "storage.bucket.put",
            "storage.put-kv",
            "Commands.put-kv",
            "commands.put-kv ",
            "records.create",
            "sql.commit",
            "http.exchange",
            "run.current",
            "records.read:/orders",
        ] {
            let error = text.parse::<Grant>().expect_err(text).to_string();
            assert!(error.contains("commands.clean-destroyed"), "{error}");
        }
    }

    fn names(filter: impl Fn(&Grant) -> bool) -> Vec<String> {
        let grants = Grant::all().filter(filter);
        grants.map(|grant| grant.to_string()).collect()
    }

    #[test]
    fn destructive_grants_and_those_that_delete_or_send_have_effects() {
        for grant in Grant::all().filter(Grant::destructive) {
            assert!(has_effects(&grant), "{grant}");
        }
        assert_eq!(
            names(|grant| has_effects(grant) && !grant.destructive()),
            ["commands.delete-kv", "bucket.delete", "http.send"]
        );
    }

    #[test]
    fn only_reading_and_draining_are_safe_at_a_wrong_time() {
        assert_eq!(
            names(|grant| !can_act_on_age(grant)),
            [
                "state",
                "metrics",
                "commands.clean-destroyed",
                "storage.delete",
                "storage.list",
                "storage.head",
                "storage.read",
                "secrets.get",
                "health.jobs",
                "state.read"
            ]
        );
    }

    #[test]
    fn only_appending_and_reading_other_keys_need_a_scope() {
        assert_eq!(names(Grant::needs_scope), ["records.append", "state.read"]);
    }

    #[test]
    fn a_function_without_a_grant_is_harmless() {
        for row in FUNCTIONS.iter().filter(|row| Grant::of_row(row).is_none()) {
            assert_eq!(
                (row.effects, row.wrong_time),
                (Effects::No, WrongTime::Safe),
                "{}",
                row.name
            );
        }
    }

    #[test]
    fn destructive_grants_change_live_data_or_delete_without_a_mark() {
        assert_eq!(
            names(Grant::destructive),
            [
                "commands.trim-stream",
                "commands.delete-stream",
                "commands.compact-away",
                "commands.transfer-stream",
                "storage.delete-orphan",
                "storage.reclaim-parts",
                "streams.delete",
                "streams.delete-at",
                "uploads.abort",
                "versions.purge",
                "backup.prune",
                "records.append",
                "sql.execute"
            ]
        );
    }
}
