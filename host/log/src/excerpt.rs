//! Recognizes the last applied row without downloading it again.
//!
//! Aedile's rows end with a random nonce, so their last bytes tell them from the row of any other
//! history. Only another writer's large row needs a digest, for which the server reads all of it.

use std::borrow::Cow;

use aedile_connect::Syntax;
use sha2::{Digest as _, Sha256};

use crate::proposer::NONCE;

/// The size of a suffix. It covers a nonce and the command that may follow it.
const SUFFIX_BYTES: usize = 512;

/// One in this many polls of the same large row takes a digest even if the row has a nonce. That
/// finds a row which was edited in place.
const POLLS_PER_DIGEST: u64 = 16;

/// What the database returns of a row that the client already has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Excerpt {
    #[default]
    Whole,
    Suffix,
    Digest,
}

impl Excerpt {
    /// What to ask for in the poll with this number, counted from 1 since `payload` was applied.
    pub(crate) fn for_poll(payload: &[u8], number: u64) -> Self {
        let is_audit = payload.len() >= SUFFIX_BYTES && number.is_multiple_of(POLLS_PER_DIGEST);
        if Self::Suffix.identifies(payload) && !is_audit {
            Self::Suffix
        } else {
            Self::Digest
        }
    }

    /// Whether no other history has a row with the same excerpt but other contents.
    pub(crate) fn identifies(self, payload: &[u8]) -> bool {
        let is_nonce = |bytes: &[u8]| bytes == NONCE.as_bytes();
        self != Self::Suffix
            || payload.len() < SUFFIX_BYTES
            || self.of(payload).windows(NONCE.len()).rev().any(is_nonce)
    }

    pub(crate) fn of(self, payload: &[u8]) -> Cow<'_, [u8]> {
        match self {
            Self::Whole => payload.into(),
            Self::Suffix => payload[payload.len().saturating_sub(SUFFIX_BYTES)..].into(),
            Self::Digest => Sha256::digest(payload).to_vec().into(),
        }
    }

    /// The excerpt that [`Self::sql`] yields. SQLite has no hash function, and no network to spare.
    pub(crate) fn available_in(self, syntax: Syntax) -> Self {
        match (self, syntax) {
            (Self::Digest, Syntax::Sqlite) => Self::Whole,
            _ => self,
        }
    }

    /// An expression for the excerpt of `column`.
    pub(crate) fn sql(self, syntax: Syntax, column: &str) -> String {
        match (self, syntax) {
            (Self::Whole, _) | (Self::Digest, Syntax::Sqlite) => column.to_owned(),
            (Self::Suffix, Syntax::Sqlite) => format!("SUBSTR({column}, -{SUFFIX_BYTES})"),
            (Self::Suffix, Syntax::Mariadb) => format!("RIGHT({column}, {SUFFIX_BYTES})"),
            (Self::Suffix, Syntax::Postgres) => {
                format!("SUBSTR({column}, LENGTH({column}) - {})", SUFFIX_BYTES - 1)
            }
            (Self::Digest, Syntax::Mariadb) => format!("UNHEX(SHA2({column}, 256))"),
            (Self::Digest, Syntax::Postgres) => format!("SHA256({column})"),
        }
    }
}
