//! The crate's error type.

use std::time::Duration;

use thiserror::Error;

/// An error from starting a keeper or from freezing a lease.
///
/// A running keeper reports failures through [`crate::Leadership`] instead.
#[derive(Debug, Error)]
pub enum LeaseError {
    /// The database URL has an unsupported format.
    #[error("the database URL {url} cannot be used: {reason}")]
    Url {
        /// The URL, with its password redacted.
        url: String,
        /// What is wrong with it.
        reason: String,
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
        "invalid {what} name {name:?}: it must be 1 to {limit} bytes of printable characters \
         and must not start with `frozen by`"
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
        "a lease TTL of {ttl:?} is too short for a renewal interval of {interval:?}, two \
         attempts of {timeout:?} and a margin of {margin:?}; raise the TTL to at least \
         {least:?}"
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
    #[error("failed to update the lease: {0}")]
    Unchanged(String),
    /// The operating system's random number generator failed.
    #[error("failed to generate a random lease holder name")]
    Randomness(#[source] getrandom::Error),
    /// A thread or its async runtime could not be created.
    #[error("failed to start the lease thread")]
    Thread(#[source] std::io::Error),
}
