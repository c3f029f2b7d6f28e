//! The crate's error type.

use std::time::Duration;

use thiserror::Error;

/// An error from starting a keeper or from freezing a lease.
///
/// A running keeper reports failures through [`crate::Leadership`] instead.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum LeaseError {
    /// The database URL has an unsupported format.
    #[error("the database URL {url} cannot be used: {reason}")]
    Url {
        /// The URL, with its password redacted.
        url: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The database driver refuses the URL.
    #[error("the database URL {url} cannot be used")]
    Driver {
        /// The URL, with its password redacted.
        url: String,
        /// The driver's error.
        #[source]
        source: sqlx::Error,
    },
    /// A name is empty, too long or reserved, or contains control characters.
    #[error(
        "the {what} name {name:?} is not between 1 and {limit} printable characters, or begins \
         with `frozen by`"
    )]
    Name {
        /// Which name: `node` or `lease`.
        what: &'static str,
        /// The name given.
        name: String,
        /// The maximum length, in bytes.
        limit: usize,
    },
    /// The TTL is too short to retry a renewal before the authority ends.
    #[error(
        "a lease of {ttl:?} cannot be kept: renewals every {interval:?} with two attempts of \
         {timeout:?} must end {margin:?} before it lapses; raise the TTL to at least {least:?}"
    )]
    Times {
        /// The configured TTL.
        ttl: Duration,
        /// Time between attempts.
        interval: Duration,
        /// The timeout of one attempt.
        timeout: Duration,
        /// Time between the end of authority and the end of the lease.
        margin: Duration,
        /// The minimum TTL for these settings.
        least: Duration,
    },
    /// A duration is out of range.
    #[error("the lease's {what} is {given:?}; it must be between {least:?} and {most:?}")]
    Range {
        /// The option's name.
        what: &'static str,
        /// The value given.
        given: Duration,
        /// The minimum value.
        least: Duration,
        /// The maximum value.
        most: Duration,
    },
    /// Freezing or unfreezing failed.
    #[error("the lease is as it was: {0}")]
    Unchanged(String),
    /// The operating system's random number generator failed.
    #[error("no randomness for the holder's name")]
    Randomness(#[source] getrandom::Error),
    /// A thread or its async runtime could not be created.
    #[error("the keeper's thread cannot be started")]
    Thread(#[source] std::io::Error),
}
