//! SQL statements for a single lease, parameterized by dialect.

use std::time::Duration;

use aedile_connect::{Literal, Syntax};

use crate::LeaseName;
use crate::protocol::{Claim, Request};

/// The lease and holder that a connection acts for.
#[derive(Clone)]
pub(super) struct Lease {
    pub(super) name: LeaseName,
    pub(super) holder: String,
    pub(super) ttl_ms: i64,
    /// The timeout of one attempt.
    pub(super) timeout: Duration,
}

/// The SQL syntax that differs between databases.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    /// The clock in Unix milliseconds, read when the statement runs rather than
    /// when its transaction began.
    pub(super) now: &'static str,
    /// The function that returns the greater of two numbers.
    pub(super) greatest: &'static str,
    /// The type of an integer key.
    pub(super) id: &'static str,
    /// The type of the other integers.
    pub(super) integer: &'static str,
    /// The type of a text column.
    pub(super) text: &'static str,
    /// The type of a text key.
    pub(super) text_key: &'static str,
    /// The table options for `CREATE TABLE`.
    pub(super) options: &'static str,
    /// The prefix and suffix of an insert that ignores an existing row.
    pub(super) insert_ignore: [&'static str; 2],
    /// Whether `UPDATE ... RETURNING` is supported. If not, the row is read back, because
    /// the affected-row count depends on client flags and on the previous values.
    pub(super) returning: bool,
}

/// The statements of one lease. Parameter 1 is its key.
pub(super) struct Statements {
    pub(super) create: String,
    /// Parameter 2: the epoch.
    pub(super) seed: String,
    pub(super) read: String,
    /// Parameters: see [`Acquire`].
    pub(super) acquire: String,
    /// Parameters: 2 holder, 3 epoch, 4 TTL.
    pub(super) renew: String,
    /// Parameters: 2 holder, 3 epoch.
    pub(super) release: String,
    /// Takes the write lock and changes nothing.
    pub(super) touch: String,
}

/// Parameters 2 to 9 of an acquisition, in this order.
pub(super) struct Acquire<'a> {
    pub(super) holder: &'a str,
    pub(super) floor: i64,
    pub(super) ttl_ms: i64,
    pub(super) seen_holder: &'a str,
    pub(super) seen_epoch: i64,
    pub(super) not_after_ms: i64,
    /// Acquire regardless of the expiry.
    pub(super) regardless: bool,
    /// Acquire an unexpired lease if its expiry still has this value.
    pub(super) unchanged: Option<i64>,
}

impl Statements {
    pub(super) fn new(name: &LeaseName, dialect: &Dialect) -> Self {
        let (table, key) = match name {
            LeaseName::Shared => ("meta_lease", "id"),
            LeaseName::Named(_) => ("aedile_lease", "name"),
        };
        let Dialect {
            now,
            greatest,
            id,
            integer,
            text,
            text_key,
            options,
            insert_ignore: [insert, on_conflict],
            returning,
        } = *dialect;
        let key_type = match name {
            LeaseName::Shared => id.to_owned(),
            LeaseName::Named(_) => format!("{text_key} NOT NULL"),
        };
        let row = format!("holder, epoch, expires_at_ms, {now} AS now_ms");
        // Without `RETURNING`, the update saves its timestamp in the session. It succeeded
        // if the row's expiry matches that timestamp.
        let (first, moment, extended, ended) = if returning {
            let back = format!(" RETURNING {row}");
            ("", now.to_owned(), back.clone(), back)
        } else {
            let back = format!("; SELECT {row} FROM {table} WHERE {key} = $1 AND holder = $2");
            (
                "DO last_insert_id(0); ",
                format!("last_insert_id({now})"),
                format!("{back} AND expires_at_ms = last_insert_id() + $4"),
                format!("{back} AND epoch = $3 AND expires_at_ms = 0"),
            )
        };
        Self {
            create: format!(
                "CREATE TABLE IF NOT EXISTS {table} ({key} {key_type} PRIMARY KEY, \
                 holder {text} NOT NULL, epoch {integer} NOT NULL, \
                 expires_at_ms {integer} NOT NULL){options}"
            ),
            seed: format!(
                "{insert} INTO {table} ({key}, holder, epoch, expires_at_ms) \
                 VALUES ($1, '', $2, 0){on_conflict}"
            ),
            read: format!("SELECT {row} FROM {table} WHERE {key} = $1"),
            acquire: format!(
                "{first}UPDATE {table} SET holder = $2, epoch = {greatest}(epoch, $3) + 1, \
                 expires_at_ms = {moment} + $4 \
                 WHERE {key} = $1 AND holder = $5 AND epoch = $6 AND {now} <= $7 \
                 AND (expires_at_ms < {now} OR $8 OR expires_at_ms = $9){extended}"
            ),
            renew: format!(
                "{first}UPDATE {table} SET expires_at_ms = {moment} + $4 \
                 WHERE {key} = $1 AND holder = $2 AND epoch = $3 AND expires_at_ms >= {now}\
                 {extended}"
            ),
            release: format!(
                "UPDATE {table} SET expires_at_ms = 0 \
                 WHERE {key} = $1 AND holder = $2 AND epoch = $3{ended}"
            ),
            touch: format!("UPDATE {table} SET epoch = epoch WHERE {key} = $1 AND 1 = 0"),
        }
    }
}

impl Lease {
    /// The parameters of an acquisition; `None` for another request.
    pub(super) fn acquire<'a>(&'a self, request: &'a Request) -> Option<Acquire<'a>> {
        let Request::Acquire {
            seen,
            claim,
            floor,
            not_after_ms,
        } = request
        else {
            return None;
        };
        Some(Acquire {
            holder: &self.holder,
            floor: super::to_column(*floor),
            ttl_ms: self.ttl_ms,
            seen_holder: &seen.holder,
            seen_epoch: super::to_column(seen.epoch),
            not_after_ms: *not_after_ms,
            regardless: matches!(claim, Claim::Own | Claim::Native),
            unchanged: (*claim == Claim::Unchanged).then_some(seen.expires_at_ms),
        })
    }
}

/// Renders a request with its values inlined. A release also gets the lease name as `$4`.
pub(super) fn render(
    syntax: Syntax,
    statements: &Statements,
    lease: &Lease,
    request: &Request,
) -> String {
    let name = lease.name.to_string();
    let key = match &lease.name {
        LeaseName::Shared => Literal::Integer(0),
        LeaseName::Named(name) => Literal::Text(name),
    };
    let holder = Literal::Text(&lease.holder);
    let epoch = |epoch: &u64| Literal::Integer(super::to_column(*epoch));
    let (statement, values) = match request {
        Request::Read => (&statements.read, vec![key]),
        Request::Seed { epoch: first } => (&statements.seed, vec![key, epoch(first)]),
        Request::Renew { epoch: own } => (
            &statements.renew,
            vec![key, holder, epoch(own), Literal::Integer(lease.ttl_ms)],
        ),
        Request::Release { epoch: own } => (
            &statements.release,
            vec![key, holder, epoch(own), Literal::Text(&name)],
        ),
        Request::Acquire { .. } => {
            let acquire = lease.acquire(request);
            let values = acquire.into_iter().flat_map(|acquire| {
                [
                    Literal::Text(acquire.holder),
                    Literal::Integer(acquire.floor),
                    Literal::Integer(acquire.ttl_ms),
                    Literal::Text(acquire.seen_holder),
                    Literal::Integer(acquire.seen_epoch),
                    Literal::Integer(acquire.not_after_ms),
                    Literal::Bool(acquire.regardless),
                    acquire.unchanged.map_or(Literal::Null, Literal::Integer),
                ]
            });
            let values = std::iter::once(key).chain(values).collect();
            (&statements.acquire, values)
        }
    };
    syntax.inline(statement, &values)
}
