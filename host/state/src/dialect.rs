//! The versions of PicoMQ's metadata format.

use std::fmt;
use std::str::FromStr;

/// A version of PicoMQ's metadata format, oldest first.
///
/// PicoMQ changes layouts and rules without changing the version byte, and one
/// database uses exactly one dialect. The names are Aedile's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Dialect {
    /// Commit 257c9d2, before PicoMQ's first release.
    #[default]
    Base,
    /// Adds the conditional key delete.
    Auth,
    /// PicoMQ 0.1.0 and 0.1.1. Adds protocol addresses and producer ids.
    Kafka,
    /// Every command names its sender. Adds node fencing and stream ownership.
    Proposer,
    /// PicoMQ 0.1.2 and later. Same rows as `Proposer`, but a trim marks objects.
    Retention,
}

impl Dialect {
    /// Every supported dialect, oldest first.
    pub const ALL: &[Self] = &[
        Self::Base,
        Self::Auth,
        Self::Kafka,
        Self::Proposer,
        Self::Retention,
    ];

    /// The newest supported dialect.
    pub const NEWEST: Self = Self::Retention;

    /// The name used in settings and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Base => "base",
            Self::Auth => "auth",
            Self::Kafka => "kafka",
            Self::Proposer => "proposer",
            Self::Retention => "retention",
        }
    }

    /// Whether it predates PicoMQ's first release. Only these dialects were checked
    /// against a running node; the others were derived from source.
    pub fn is_prerelease(self) -> bool {
        self < Self::Kafka
    }

    /// Whether every command must name a live node as its sender. Node fencing,
    /// stream ownership and the epoch list come with it.
    pub fn has_senders(self) -> bool {
        self >= Self::Proposer
    }

    /// Whether a trim marks the objects below it, and objects record their last write.
    pub fn has_retention(self) -> bool {
        self >= Self::Retention
    }

    /// Whether nodes have protocol addresses and the state counts producer ids.
    pub fn has_protocols(self) -> bool {
        self >= Self::Kafka
    }
}

impl fmt::Display for Dialect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A name that is not that of a supported [`Dialect`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a supported PicoMQ format; use {all}", all = DialectSet::all())]
pub struct UnknownDialect(String);

impl FromStr for Dialect {
    type Err = UnknownDialect;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        DialectSet::all()
            .iter()
            .find(|dialect| dialect.name().eq_ignore_ascii_case(text.trim()))
            .ok_or_else(|| UnknownDialect(text.to_owned()))
    }
}

/// A set of dialects. Displays as "base, auth or kafka".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DialectSet(u32);

impl DialectSet {
    /// Every supported dialect.
    pub fn all() -> Self {
        Dialect::ALL.iter().copied().collect()
    }

    /// Whether the set contains the dialect.
    pub fn contains(self, dialect: Dialect) -> bool {
        self.0 & (1 << dialect as u32) != 0
    }

    /// Whether the set has no members.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The members, oldest first.
    pub fn iter(self) -> impl Iterator<Item = Dialect> {
        Dialect::ALL
            .iter()
            .copied()
            .filter(move |&dialect| self.contains(dialect))
    }

    pub(crate) fn filter(self, keep: impl Fn(Dialect) -> bool) -> Self {
        self.iter().filter(|&dialect| keep(dialect)).collect()
    }
}

impl FromIterator<Dialect> for DialectSet {
    fn from_iter<I: IntoIterator<Item = Dialect>>(dialects: I) -> Self {
        Self(
            dialects
                .into_iter()
                .fold(0, |bits, dialect| bits | (1 << dialect as u32)),
        )
    }
}

impl fmt::Display for DialectSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = self.iter().map(Dialect::name).collect();
        match names.split_last() {
            None => f.write_str("none"),
            Some((only, [])) => f.write_str(only),
            Some((last, others)) => write!(f, "{} or {last}", others.join(", ")),
        }
    }
}
