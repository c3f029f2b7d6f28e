//! Reads the history in pages, without its surplus rows.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use super::query::HistoryQuery;
use crate::schema::AEDILE_RUN;
use crate::{LogError, RUNS_KEPT, Reader, Records, RunRecord};

/// The most rows that one statement returns.
const PAGE: usize = 500;

/// Read access to the history.
///
/// No query returns more than [`RUNS_KEPT`] rows of one name. One with conditions can still find a
/// row that is about to be pruned.
#[derive(Clone, Copy, Debug)]
pub enum RunHistory<'a> {
    /// Through a log client.
    Records(&'a Records),
    /// Through a read-only connection. A missing table counts as empty.
    Reader(&'a Reader),
}

/// Which further rows of a name a scan may return.
struct Allowance {
    rows: u32,
    newest_surplus: Option<i64>,
}

impl Allowance {
    fn take(&mut self, id: i64) -> bool {
        let is_kept = self.rows > 0 && Some(id) > self.newest_surplus;
        self.rows -= u32::from(is_kept);
        is_kept
    }
}

impl RunHistory<'_> {
    /// The newest `limit` matches, newest first.
    ///
    /// # Errors
    /// The database fails.
    pub async fn newest(
        self,
        query: HistoryQuery<'_>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError> {
        self.newest_where(query, limit, |_| true).await
    }

    /// [`Self::newest`] with a further test, which the database cannot make.
    ///
    /// # Errors
    /// The database fails.
    pub async fn newest_where(
        self,
        query: HistoryQuery<'_>,
        limit: usize,
        is_wanted: impl Fn(&RunRecord) -> bool,
    ) -> Result<Vec<RunRecord>, LogError> {
        let mut found = Vec::new();
        let collect = |row| {
            found.extend(Some(row).filter(&is_wanted));
            if found.len() < limit {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        self.scan(query, limit, collect).await?;
        Ok(found)
    }

    /// Visits the matches, newest first. `expected` is how many the visitor probably needs; with
    /// zero, it gets none.
    ///
    /// # Errors
    /// The database fails.
    pub async fn scan(
        self,
        query: HistoryQuery<'_>,
        expected: usize,
        mut visit: impl FnMut(RunRecord) -> ControlFlow<()>,
    ) -> Result<(), LogError> {
        if !self.exists().await? || expected == 0 {
            return Ok(());
        }
        let mut allowances: BTreeMap<String, Allowance> = BTreeMap::new();
        let mut rest = query;
        let mut limit = expected.min(PAGE);
        loop {
            let page = self.select(rest, limit).await?;
            let is_last = page.len() < limit;
            for row in page {
                rest.before = Some(row.id);
                let allowance = match allowances.get_mut(&row.plugin) {
                    Some(allowance) => allowance,
                    None => {
                        let allowance = self.allowance(query, &row.plugin).await?;
                        allowances.entry(row.plugin.clone()).or_insert(allowance)
                    }
                };
                if allowance.take(row.id) && visit(row).is_break() {
                    return Ok(());
                }
            }
            if is_last {
                return Ok(());
            }
            limit = PAGE;
        }
    }

    /// A scan from the newest row recognizes the surplus by counting. Any other has to ask.
    async fn allowance(self, query: HistoryQuery<'_>, name: &str) -> Result<Allowance, LogError> {
        let surplus = match (query.before, self) {
            (None, _) => Vec::new(),
            (Some(_), Self::Records(records)) => records.store.history().surplus(name).await?,
            (Some(_), Self::Reader(reader)) => {
                reader
                    .read(|store| async move { store.history().surplus(name).await })
                    .await?
            }
        };
        Ok(Allowance {
            rows: RUNS_KEPT,
            newest_surplus: surplus.first().copied(),
        })
    }

    async fn exists(self) -> Result<bool, LogError> {
        match self {
            Self::Records(_) => Ok(true),
            Self::Reader(reader) => reader.present(AEDILE_RUN.name).await,
        }
    }

    async fn select(
        self,
        query: HistoryQuery<'_>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError> {
        match self {
            Self::Records(records) => records.store.history().select(query, limit).await,
            Self::Reader(reader) => {
                reader
                    .read(|store| async move { store.history().select(query, limit).await })
                    .await
            }
        }
    }
}
