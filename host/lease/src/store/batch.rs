//! Batches requests for several named leases into one statement.
//!
//! While the shared row is frozen, every named lease reads as frozen and cannot be acquired
//! or renewed.

use aedile_connect::{Literal, Syntax};

use super::statements::{Dialect, Statements};
use super::{Session, StoreError, to_column};
use crate::LeaseName;
use crate::options::OWN_ROW;
use crate::protocol::{Claim, Reply, Request, Row};

/// A request about one named lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedRequest {
    pub(crate) name: String,
    pub(crate) holder: String,
    pub(crate) request: Request,
}

/// Builds batched statements for one database.
#[derive(Clone, Copy)]
pub(crate) struct BatchBuilder {
    pub(super) dialect: Dialect,
    pub(super) syntax: Syntax,
    /// The keyword that precedes a list of row values in an `IN` clause.
    pub(super) list: &'static str,
    /// The notification channel for releases, if the database has one.
    pub(super) channel: Option<&'static str>,
}

const TABLE: &str = "aedile_lease";
const COLUMNS: &str = "name, holder, epoch, expires_at_ms";

/// Executes requests of one kind, or a single acquisition. Returns the rows read or
/// updated; a request whose condition failed has no row.
pub(crate) async fn perform(
    session: &mut dyn Session,
    requests: &[NamedRequest],
    ttl_ms: i64,
) -> Result<Vec<(String, Row)>, StoreError> {
    #[cfg(feature = "simulation")]
    if let Some(server) = session.simulated() {
        return super::simulated_server::batch(&*server, requests, ttl_ms).await;
    }
    let Some(batch_builder) = session.batch_builder() else {
        return Err(StoreError::Lost(
            "this backend does not support named leases".to_owned(),
        ));
    };
    let Some(Request::Seed { .. }) = requests.first().map(|named| &named.request) else {
        let rows = session.rows(batch_builder.text(requests, ttl_ms)).await?;
        return Ok(frozen(rows));
    };
    // `CREATE TABLE` needs an extra privilege, so try the insert first.
    match seed(session, &batch_builder, requests).await {
        Err(StoreError::Missing) => {
            for table in [LeaseName::Named(String::new()), LeaseName::Shared] {
                let create = Statements::new(&table, &batch_builder.dialect).create;
                session.rows(create).await?;
            }
            seed(session, &batch_builder, requests).await
        }
        other => other,
    }
}

async fn seed(
    session: &mut dyn Session,
    batch_builder: &BatchBuilder,
    requests: &[NamedRequest],
) -> Result<Vec<(String, Row)>, StoreError> {
    session.rows(batch_builder.seed(requests)).await?;
    Ok(frozen(session.rows(batch_builder.read(requests)).await?))
}

/// Applies a frozen shared row, which is returned with an empty name, to all other rows.
fn frozen(mut rows: Vec<(String, Row)>) -> Vec<(String, Row)> {
    if let Some(at) = rows.iter().position(|(name, _)| name.is_empty()) {
        let (_, shared) = rows.swap_remove(at);
        for (_, row) in &mut rows {
            row.holder.clone_from(&shared.holder);
            row.expires_at_ms = shared.expires_at_ms;
        }
    }
    rows
}

/// Extracts one request's reply from the batch result.
pub(crate) fn reply(named: &NamedRequest, rows: &[(String, Row)]) -> Reply {
    let reads = matches!(named.request, Request::Read | Request::Seed { .. });
    let found = rows
        .iter()
        .find(|(name, row)| *name == named.name && (reads || row.holder == named.holder));
    match found {
        Some((_, row)) => Reply::Row(row.clone()),
        None if reads => Reply::Missing,
        None => Reply::Refused,
    }
}

impl BatchBuilder {
    /// Builds the statement for requests of one kind.
    fn text(&self, requests: &[NamedRequest], ttl_ms: i64) -> String {
        match requests.first().map(|named| &named.request) {
            Some(Request::Renew { .. }) => self.renew(requests, ttl_ms),
            Some(Request::Release { .. }) => self.release(requests),
            Some(Request::Acquire { .. }) => self.acquire(&requests[0], ttl_ms),
            _ => self.read(requests),
        }
    }

    /// A condition that matches the terms of these requests.
    fn terms(&self, requests: &[NamedRequest]) -> String {
        let terms: Vec<String> = requests
            .iter()
            .map(|named| {
                let (Request::Renew { epoch } | Request::Release { epoch }) = named.request else {
                    return "(NULL, NULL, NULL)".to_owned();
                };
                format!(
                    "({}, {}, {})",
                    self.syntax.encode(Literal::Text(&named.name)),
                    self.syntax.encode(Literal::Text(&named.holder)),
                    self.syntax.encode(Literal::Integer(to_column(epoch)))
                )
            })
            .collect();
        format!(
            "(name, holder, epoch) IN ({}{})",
            self.list,
            terms.join(", ")
        )
    }

    /// Finds the shared row while it is frozen: PicoMQ's, or Aedile's own.
    fn freeze(&self) -> String {
        let frozen = format!(
            "holder LIKE '{}%' AND expires_at_ms >= {}",
            crate::holder::frozen(""),
            self.dialect.now
        );
        format!(
            "FROM (SELECT holder, epoch, expires_at_ms FROM meta_lease WHERE id = 0 AND {frozen} \
             UNION ALL SELECT holder, epoch, expires_at_ms FROM {TABLE} \
             WHERE name = '{OWN_ROW}' AND {frozen} LIMIT 1) frozen"
        )
    }

    fn seed(&self, requests: &[NamedRequest]) -> String {
        let [insert, on_conflict] = self.dialect.insert_ignore;
        let rows: Vec<String> = requests
            .iter()
            .map(|named| {
                let first = match named.request {
                    Request::Seed { epoch } => epoch,
                    _ => 0,
                };
                format!(
                    "({}, '', {}, 0)",
                    self.syntax.encode(Literal::Text(&named.name)),
                    self.syntax.encode(Literal::Integer(to_column(first)))
                )
            })
            .collect();
        format!(
            "{insert} INTO {TABLE} ({COLUMNS}) VALUES {}{on_conflict}",
            rows.join(", ")
        )
    }

    fn read(&self, requests: &[NamedRequest]) -> String {
        let names: Vec<String> = requests
            .iter()
            .map(|named| self.syntax.encode(Literal::Text(&named.name)))
            .collect();
        let now = self.dialect.now;
        let freeze = self.freeze();
        format!(
            "SELECT {COLUMNS}, {now} AS now_ms FROM {TABLE} WHERE name IN ({}) \
             UNION ALL SELECT '', holder, epoch, expires_at_ms, {now} {freeze}",
            names.join(", ")
        )
    }

    fn renew(&self, requests: &[NamedRequest], ttl_ms: i64) -> String {
        let now = self.dialect.now;
        let terms = self.terms(requests);
        let change = format!(
            "UPDATE {TABLE} SET expires_at_ms = {now} + {ttl_ms} WHERE {terms} \
             AND expires_at_ms >= {now} AND NOT EXISTS (SELECT 1 {})",
            self.freeze()
        );
        self.with_read_back(&change, &format!("{terms} AND {}", self.since(ttl_ms)))
    }

    fn release(&self, requests: &[NamedRequest]) -> String {
        let terms = self.terms(requests);
        let change = format!("UPDATE {TABLE} SET expires_at_ms = 0 WHERE {terms}");
        let change = self.with_read_back(&change, &format!("{terms} AND expires_at_ms = 0"));
        match self.channel {
            Some(channel) => format!(
                "WITH released AS ({change}) \
                 SELECT *, pg_notify('{channel}', name)::text FROM released"
            ),
            None => change,
        }
    }

    fn acquire(&self, named: &NamedRequest, ttl_ms: i64) -> String {
        let Request::Acquire {
            seen,
            claim,
            floor,
            not_after_ms,
        } = &named.request
        else {
            return String::new();
        };
        let now = self.dialect.now;
        let greatest = self.dialect.greatest;
        let [name, holder, seen_holder] = [&named.name, &named.holder, &seen.holder]
            .map(|text| self.syntax.encode(Literal::Text(text)));
        let [floor, epoch, not_after] = [to_column(*floor), to_column(seen.epoch), *not_after_ms]
            .map(|number| self.syntax.encode(Literal::Integer(number)));
        let condition = match claim {
            Claim::Own | Claim::Native => String::new(),
            Claim::Lapsed => format!(" AND expires_at_ms < {now}"),
            Claim::Unchanged => {
                let expiry = self.syntax.encode(Literal::Integer(seen.expires_at_ms));
                format!(" AND (expires_at_ms < {now} OR expires_at_ms = {expiry})")
            }
        };
        let change = format!(
            "UPDATE {TABLE} SET holder = {holder}, epoch = {greatest}(epoch, {floor}) + 1, \
             expires_at_ms = {now} + {ttl_ms} \
             WHERE name = {name} AND holder = {seen_holder} AND epoch = {epoch} \
             AND {now} <= {not_after}{condition} AND NOT EXISTS (SELECT 1 {})",
            self.freeze()
        );
        let back = format!(
            "name = {name} AND holder = {holder} AND epoch > {epoch} AND {}",
            self.since(ttl_ms)
        );
        self.with_read_back(&change, &back)
    }

    /// A condition that the expiry was written after the timestamp saved in the session.
    fn since(&self, ttl_ms: i64) -> String {
        format!("expires_at_ms >= last_insert_id() + {ttl_ms}")
    }

    /// Makes an update return its rows: with `RETURNING`, or by selecting the rows that
    /// match `back`, which only this update can have produced.
    fn with_read_back(&self, change: &str, back: &str) -> String {
        let now = self.dialect.now;
        if self.dialect.returning {
            format!("{change} RETURNING {COLUMNS}, {now} AS now_ms")
        } else {
            format!(
                "DO last_insert_id({now}); {change}; \
                 SELECT {COLUMNS}, {now} AS now_ms FROM {TABLE} WHERE {back}"
            )
        }
    }
}
