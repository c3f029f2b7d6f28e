//! Validates fetched rows and applies them to the view.
//!
//! A lagging node can insert below a snapshot, and a restored backup can end before the
//! applied index. To detect both, each poll reads the snapshot index, an excerpt of the last
//! applied row and the rows after it in one statement.

use aedile_clock::{BootInstant, UnixMillis, Workers};
use aedile_state::{STANDALONE_KEY, State};

use crate::appender::Observation;
use crate::excerpt::Excerpt;
use crate::losses::LossTest;
use crate::pending::{Delivery, Pending};
use crate::selfcheck::{self, Comparison, MAX_VIEWS, RecentViews};
use crate::snapshot_reads::SnapshotReads;
use crate::snapshots::Backlog;
use crate::speculative::{self, SpeculativeApply};
use crate::store::{Anchor, Fetch, Fingerprint, Row, SqlBackend};
use crate::view::{Answer, LogHealth, View};
use crate::{DialectOptions, LogError, LogOptions, Verification, verification};

/// How many commands are applied before yielding to other tasks.
const YIELD_AFTER: usize = 256;

/// The position that the applier has reached.
#[derive(Debug, Default)]
pub(crate) struct Applier {
    pub(crate) view: View,
    /// The latest verification that applies to the view.
    pub(crate) verification: Option<Verification>,
    /// The bytes of the last applied row; none if a snapshot was installed.
    last: Option<Vec<u8>>,
    /// The number of polls since that row was applied.
    polls: u64,
    backlog: Backlog,
    /// The newest snapshot that was ever seen; 0 if none was.
    seen: u64,
    /// The newest snapshot that was installed or queued for comparison.
    compared: u64,
    /// The server that answered the last fetch.
    server: Option<i64>,
    /// The database time of the last fetch, and when it was first observed.
    time: Option<(UnixMillis, Option<BootInstant>)>,
    /// The server has changed, and its log is not yet known to match the view.
    history_unconfirmed: bool,
    /// The views of the last rows.
    recent: RecentViews,
    /// Precomputed results of this client's in-flight rows.
    speculative: SpeculativeApply,
    /// The last rows, for backups.
    pub(crate) journal: crate::journal::Journal,
    /// The pool that decodes snapshots.
    workers: Workers,
    /// `None` until the client runs, so that its first load has the store's whole timeout.
    pub(crate) snapshot_reads: Option<SnapshotReads>,
    /// Set while the client would reload after a loss, which a snapshot must then not conceal.
    pub(crate) loss_test: Option<LossTest>,
}

/// The action that a fetch calls for.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Apply these rows, if any.
    Apply(Vec<Row>),
    /// A newer snapshot must be installed; nothing of this fetch is applied.
    Reinstall,
    /// Log and snapshot end before what was applied.
    WentBack(String),
    /// A row is missing and no snapshot covers it.
    Gap(u64),
}

impl Applier {
    /// Creates an applier at the start of the log.
    pub(crate) fn new(workers: Workers, dialect: DialectOptions) -> Self {
        Self {
            view: View {
                index: 0,
                state: dialect.empty_state(),
            },
            workers,
            ..Self::default()
        }
    }

    /// Settles the dialect after a state has matched a snapshot.
    pub(crate) fn verify(&mut self, verification: Verification) {
        let state = &mut self.view.state;
        let fitting = verification.fitting();
        if state.narrow(fitting).is_ok() && fitting.contains(state.dialect()) {
            state.set_verified();
            self.verification = Some(verification);
            self.speculative.clear();
        }
    }

    /// The server that the view was read from.
    pub(crate) fn server(&self) -> i64 {
        self.server.unwrap_or_default()
    }

    /// Index of the newest snapshot that was seen; 0 if none was.
    pub(crate) fn snapshot(&self) -> u64 {
        self.seen
    }

    /// The size of the applied rows above that snapshot.
    pub(crate) fn logged_bytes(&mut self) -> u64 {
        self.backlog
            .keep_last(self.view.index.saturating_sub(self.seen))
    }

    /// Drops what is kept about the earlier rows, but not the position.
    pub(crate) fn forget_past(&mut self) {
        self.journal.clear();
        self.recent = RecentViews::default();
        self.backlog = Backlog::default();
    }

    /// What the appender needs to know about the view and the database clock.
    pub(crate) fn observe(&mut self, now: BootInstant) -> Observation {
        let time = self.time.as_mut();
        Observation {
            time: time.map(|(time, observed)| (*time, *observed.get_or_insert(now))),
            anchor: Anchor {
                index: self.view.index,
                row: self.last.as_deref().map(Fingerprint::of),
                snapshot: self.seen,
                server: if self.history_unconfirmed && self.view.index > 0 {
                    None
                } else {
                    self.server
                },
            },
        }
    }

    /// Returns the view to compare with a snapshot that appeared since the last call.
    pub(crate) fn take_due(&mut self) -> Option<View> {
        if self.seen <= self.compared || self.seen > self.view.index {
            return None;
        }
        self.compared = self.seen;
        let view = self.recent.at(self.seen).cloned();
        if view.is_none() {
            tracing::debug!(
                index = self.seen,
                "skipped snapshot comparison: the view at its index is no longer retained"
            );
        }
        view
    }

    /// Classifies a fetch that starts at the last applied row.
    fn classify(&mut self, fetch: Fetch) -> Step {
        let applied = self.view.index;
        let snapshot = fetch.snapshot.unwrap_or(0);
        if snapshot < self.seen {
            return Step::WentBack(match fetch.snapshot {
                Some(_) => format!(
                    "the snapshot index dropped from {} to {snapshot}",
                    self.seen
                ),
                None => format!("the snapshot at index {} is missing", self.seen),
            });
        }
        self.seen = snapshot;
        let mut rows = fetch.rows;
        let found = match rows.first() {
            Some((index, _)) if *index == applied && applied > 0 => Some(rows.remove(0).1),
            _ => None,
        };
        let same = match (&found, &self.last) {
            (Some(found), Some(last)) => **found == *fetch.excerpt.of(last),
            // The view came from a snapshot, so there is no payload to compare.
            (Some(_), None) => snapshot <= applied,
            (None, _) => false,
        };
        // The row at the snapshot's index may be truncated. If it differs, it was inserted
        // below the snapshot or belongs to another history; either way the snapshot is
        // authoritative. The same holds after a failover with no row to compare: the new
        // server may have lost the last commits, accepted as many others, and stored a
        // snapshot of those.
        let differs = found.is_some() && !same;
        // Without PicoMQ, nothing is inserted below a snapshot.
        if differs && self.last.is_some() && self.loss_test.is_some() {
            return Step::WentBack(format!("row {applied} has changed"));
        }
        if let Some(server) = fetch.server {
            let before = self.server.replace(server);
            self.history_unconfirmed |= before.is_some_and(|before| before != server);
            self.history_unconfirmed &= !same || self.last.is_none();
        }
        let history_unconfirmed = self.history_unconfirmed && applied > 0;
        if (snapshot > applied && !same)
            || (snapshot == applied && (differs || history_unconfirmed))
        {
            return Step::Reinstall;
        }
        if snapshot < applied && !same {
            return Step::WentBack(match found {
                Some(_) => format!("row {applied} has changed"),
                None => match rows.first() {
                    Some((index, _)) => {
                        format!("row {applied} is missing although row {index} exists")
                    }
                    None => {
                        format!("the log now ends earlier and the snapshot is at index {snapshot}")
                    }
                },
            });
        }
        match rows.first() {
            Some((index, _)) if *index != applied + 1 => {
                if snapshot > applied {
                    Step::Reinstall
                } else {
                    Step::Gap(*index)
                }
            }
            None if snapshot > applied => Step::Reinstall,
            _ => {
                // Apply the contiguous prefix. Rows after a gap wait for the next poll.
                let keep = rows
                    .iter()
                    .zip(applied + 1..)
                    .take_while(|((index, _), expected)| index == expected)
                    .count();
                rows.truncate(keep);
                Step::Apply(rows)
            }
        }
    }

    /// Works ahead while an append is in flight, to cut the latency after its commit.
    pub(crate) fn prepare(&mut self, pending: &Pending) {
        self.recent.trim();
        self.speculative.prepare(&self.view, pending);
    }

    /// Applies one row and collects the answers for its waiters.
    fn apply(
        &mut self,
        index: u64,
        payload: Vec<u8>,
        pending: &Pending,
        delivery: &mut Delivery,
    ) -> Result<usize, LogError> {
        let outcomes = match self.speculative.take(&payload) {
            Some((state, outcomes)) => {
                self.view.state = state;
                outcomes
            }
            None => speculative::apply(&mut self.view.state, index, &payload)?,
        };
        let count = outcomes.len();
        let mut answers = outcomes.into_iter().map(Answer::from);
        pending.applied(index, &payload, &mut answers, delivery);
        self.view.index = index;
        self.journal.push(index, &payload);
        self.backlog.push(&payload);
        self.last = Some(payload);
        self.polls = 0;
        Ok(count)
    }

    /// Installs the stored snapshot if its index is at least `least` and it is consistent
    /// with the view.
    async fn install(&mut self, store: &dyn SqlBackend, least: u64) -> Result<Install, LogError> {
        let snapshot = match &mut self.snapshot_reads {
            Some(reads) => reads.read(store).await?,
            None => store.snapshot().await?,
        };
        let Some((index, payload)) = snapshot else {
            return Ok(Install::None);
        };
        if index < least {
            return Ok(Install::None);
        }
        let before = self.view.clone();
        let validated = self
            .workers
            .run(move || validate_snapshot(&before, index, &payload));
        let state = match validated
            .await
            .map_err(|error| LogError::Stopped(format!("reading a snapshot: {error}")))??
        {
            Ok(state) => state,
            Err(section) => return Ok(Install::Contradicts(index, section)),
        };
        if let Some(has_lost) = self.loss_test
            && let known = &self.view.state
            && (known.kv_get(STANDALONE_KEY) != state.kv_get(STANDALONE_KEY)
                || has_lost(known, &state))
        {
            return Ok(Install::OtherHistory(index));
        }
        let view = View { index, state };
        let stored = verification::load(store, &view).await?;
        self.view = view;
        self.last = None;
        self.seen = index;
        self.compared = index;
        self.history_unconfirmed = false;
        self.forget_past();
        self.speculative.clear();
        if let Some(stored) = stored {
            self.verify(stored);
        }
        Ok(Install::Done)
    }

    /// Loads the snapshot and all current rows.
    pub(crate) async fn load(
        &mut self,
        store: &dyn SqlBackend,
        options: &LogOptions,
    ) -> Result<(), LogError> {
        let installed = self.install(store, 1).await?;
        debug_assert!(!matches!(installed, Install::Contradicts(..)));
        self.catch_up(store, options).await
    }

    /// Applies all rows after the view.
    pub(crate) async fn catch_up(
        &mut self,
        store: &dyn SqlBackend,
        options: &LogOptions,
    ) -> Result<(), LogError> {
        let pending = Pending::default();
        loop {
            match self.step(store, options, &pending).await? {
                PollResult::Rows(Rows {
                    corrupt: Some(error),
                    ..
                }) => return Err(error),
                PollResult::Rows(Rows { all: true, .. }) => return Ok(()),
                PollResult::Rows(_) | PollResult::Installed => {}
                PollResult::Final(health) => return Err(LogError::Stopped(health.to_string())),
                PollResult::Contradicts(index, section) => {
                    return Err(LogError::Stopped(format!(
                        "the snapshot at index {index} contradicts the rows before it in its \
                         section {section:?}"
                    )));
                }
            }
        }
    }

    /// Polls the database once.
    pub(crate) async fn step(
        &mut self,
        store: &dyn SqlBackend,
        options: &LogOptions,
        pending: &Pending,
    ) -> Result<PollResult, LogError> {
        self.recent.trim();
        let from = self.view.index;
        self.polls += 1;
        let excerpt = Excerpt::for_poll(self.last.as_deref().unwrap_or_default(), self.polls);
        let fetch = store.poll(from, excerpt, options.fetch).await?;
        self.time = fetch.now.map(|now| (now, None));
        let all = fetch.reached_end(from, options.fetch);
        self.process(store, fetch, all, pending).await
    }

    /// Applies this client's own append without a poll, if it directly follows the view.
    /// The rows are validated like fetched ones.
    pub(crate) async fn apply_appended(
        &mut self,
        store: &dyn SqlBackend,
        pending: &Pending,
    ) -> Option<Result<PollResult, LogError>> {
        let fetch = pending.take_appended(self.view.index)?;
        // Without the preceding row, these rows could continue a different history. Fall
        // back to a poll.
        let applied = self.view.index;
        let follows = fetch
            .rows
            .first()
            .is_some_and(|(index, _)| *index == applied);
        let is_conclusive = (self.last.as_ref()).is_none_or(|last| fetch.excerpt.identifies(last));
        if applied > 0 && !(follows && is_conclusive) {
            return None;
        }
        // The append's result is stale: a later poll saw a newer snapshot.
        if fetch.snapshot.unwrap_or(0) < self.seen {
            return None;
        }
        Some(self.process(store, fetch, false, pending).await)
    }

    /// Handles a snapshot that contradicts the view. After a failover, lost rows are a
    /// likelier cause than local divergence.
    fn contradicts(&self, index: u64, section: &'static str) -> PollResult {
        if !self.history_unconfirmed {
            return PollResult::Contradicts(index, section);
        }
        PollResult::Final(LogHealth::went_back(
            &self.view,
            format!(
                "another server has taken over, and its snapshot at index {index} contradicts \
                 the applied rows in section {section:?}"
            ),
        ))
    }

    fn other_history(&self, index: u64) -> PollResult {
        PollResult::Final(LogHealth::went_back(
            &self.view,
            format!("the snapshot at index {index} does not continue those rows"),
        ))
    }

    async fn process(
        &mut self,
        store: &dyn SqlBackend,
        fetch: Fetch,
        all: bool,
        pending: &Pending,
    ) -> Result<PollResult, LogError> {
        match self.classify(fetch) {
            Step::Apply(rows) => {
                let mut done = Rows {
                    all,
                    ..Rows::default()
                };
                let mut since = 0;
                let count = rows.len();
                for (index, payload) in rows {
                    match self.apply(index, payload, pending, &mut done.delivery) {
                        Ok(commands) => {
                            since += commands;
                            if count - done.count <= MAX_VIEWS {
                                self.recent.push(&self.view, commands);
                            }
                        }
                        Err(error) => {
                            done.corrupt = Some(error);
                            break;
                        }
                    }
                    done.count += 1;
                    if since >= YIELD_AFTER {
                        since = 0;
                        tokio::task::yield_now().await;
                    }
                }
                Ok(PollResult::Rows(done))
            }
            Step::Reinstall => {
                // If the snapshot has since disappeared, the next poll detects it.
                match self.install(store, self.view.index).await? {
                    Install::Done | Install::None => {}
                    Install::OtherHistory(index) => return Ok(self.other_history(index)),
                    Install::Contradicts(index, section) => {
                        return Ok(self.contradicts(index, section));
                    }
                }
                Ok(PollResult::Installed)
            }
            Step::WentBack(found) => Ok(PollResult::Final(LogHealth::went_back(&self.view, found))),
            // A snapshot stored since the fetch may cover the gap.
            Step::Gap(found) => {
                let expected = self.view.index + 1;
                match self.install(store, expected).await? {
                    Install::Done => {}
                    Install::OtherHistory(index) => return Ok(self.other_history(index)),
                    Install::None => return Err(LogError::Gap { expected, found }),
                    Install::Contradicts(index, section) => {
                        return Ok(self.contradicts(index, section));
                    }
                }
                Ok(PollResult::Installed)
            }
        }
    }
}

/// The result of trying to install a snapshot.
#[derive(Debug, PartialEq, Eq)]
enum Install {
    /// The snapshot was installed.
    Done,
    /// The snapshot at this index lacks some of the applied rows.
    OtherHistory(u64),
    /// No snapshot is recent enough.
    None,
    /// The snapshot at this index contradicts the view in this section.
    Contradicts(u64, &'static str),
}

/// Decodes a snapshot. The inner error names the section that contradicts the view.
fn validate_snapshot(
    view: &View,
    index: u64,
    payload: &[u8],
) -> Result<Result<State, &'static str>, LogError> {
    if index == view.index {
        return Ok(match selfcheck::compare(&view.state, index, payload)? {
            Comparison::Same(_) => Ok(view.state.clone()),
            Comparison::Differs(section) => Err(section),
        });
    }
    let state = view
        .state
        .restore(payload)
        .map_err(|source| LogError::snapshot(index, source))?;
    Ok(match view.state.first_contradiction(&state) {
        Some(section) => Err(section),
        None => Ok(state),
    })
}

/// Rows that were applied.
#[derive(Debug, Default)]
pub(crate) struct Rows {
    pub(crate) count: usize,
    pub(crate) delivery: Delivery,
    /// Whether the end of the log was reached.
    pub(crate) all: bool,
    /// The error from decoding the next row.
    pub(crate) corrupt: Option<LogError>,
}

/// The result of one poll.
#[derive(Debug)]
pub(crate) enum PollResult {
    /// Rows were applied, perhaps none.
    Rows(Rows),
    /// A snapshot was installed.
    Installed,
    /// Nothing will ever be applied again.
    Final(LogHealth),
    /// The snapshot at this index contradicts the view, starting in this section.
    Contradicts(u64, &'static str),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An applier at row 5. `None` means that it got there by installing a snapshot.
    fn at_five(last: Option<&[u8]>, seen: u64) -> Applier {
        Applier {
            view: View {
                index: 5,
                state: State::new(),
            },
            last: last.map(<[u8]>::to_vec),
            seen,
            ..Applier::default()
        }
    }

    fn fetch(snapshot: Option<u64>, rows: &[(u64, &[u8])]) -> Fetch {
        Fetch {
            server: Some(1),
            now: None,
            excerpt: Excerpt::Whole,
            snapshot,
            rows: rows
                .iter()
                .map(|(index, row)| (*index, row.to_vec()))
                .collect(),
        }
    }

    const OURS: &[u8] = b"ours";
    const OTHER: &[u8] = b"other";

    fn rows(indexes: &[u64]) -> Step {
        Step::Apply(
            indexes
                .iter()
                .map(|index| (*index, OTHER.to_vec()))
                .collect(),
        )
    }

    #[test]
    fn fetches_are_classified() {
        for (snapshot, found, expected) in [
            // Nothing new, with the snapshot far below, and at this row.
            (None, &[(5, OURS)][..], rows(&[])),
            (Some(2), &[(5, OURS)], rows(&[])),
            (Some(5), &[(5, OURS)], rows(&[])),
            (Some(5), &[], rows(&[])),
            // Rows follow.
            (None, &[(5, OURS), (6, OTHER), (7, OTHER)], rows(&[6, 7])),
            (Some(5), &[(6, OTHER), (7, OTHER)], rows(&[6, 7])),
            // The snapshot is ahead, and the rows below it still exist.
            (Some(6), &[(5, OURS), (6, OTHER), (7, OTHER)], rows(&[6, 7])),
            // The snapshot is ahead, and the applied row is missing or different.
            (Some(7), &[(6, OTHER)], Step::Reinstall),
            (Some(7), &[], Step::Reinstall),
            (Some(7), &[(5, OTHER), (6, OTHER)], Step::Reinstall),
            (Some(5), &[(5, OTHER), (6, OTHER)], Step::Reinstall),
            // It is ahead, and the next row is gone.
            (Some(7), &[(5, OURS)], Step::Reinstall),
            (Some(7), &[(5, OURS), (8, OTHER)], Step::Reinstall),
            // Rows after a gap wait for the next poll.
            (Some(7), &[(5, OURS), (6, OTHER), (8, OTHER)], rows(&[6])),
            // A gap that no snapshot covers.
            (None, &[(5, OURS), (7, OTHER)], Step::Gap(7)),
            (Some(5), &[(7, OTHER)], Step::Gap(7)),
        ] {
            let fetched = fetch(snapshot, found);
            let step = at_five(Some(OURS), 0).classify(fetched.clone());
            assert_eq!(step, expected, "{fetched:?}");
        }
    }

    #[test]
    fn a_log_that_went_back_is_noticed() {
        for (seen, snapshot, found) in [
            (0, None, &[][..]),
            (0, Some(4), &[]),
            (0, Some(4), &[(5, OTHER)]),
            (0, None, &[(6, OTHER)]),
            // The snapshot index decreased, although the rows match.
            (4, Some(3), &[(5, OURS)]),
            (4, None, &[(5, OURS)]),
        ] {
            let fetched = fetch(snapshot, found);
            let step = at_five(Some(OURS), seen).classify(fetched.clone());
            assert!(matches!(step, Step::WentBack(_)), "{fetched:?}: {step:?}");
        }
    }

    #[test]
    fn after_a_failover_only_a_matching_row_confirms_the_history() {
        let on = |server, rows: &[(u64, &[u8])]| Fetch {
            server,
            ..fetch(Some(5), rows)
        };
        let mut applier = at_five(Some(OURS), 5);
        let bare = &[(6, OTHER)][..];
        for (server, found, expected) in [
            (Some(1), bare, rows(&[6])),
            (Some(2), bare, Step::Reinstall),
            // An append's result may predate the failover.
            (None, &[(5, OURS), (6, OTHER)], Step::Reinstall),
            (Some(2), &[(5, OURS)], rows(&[])),
            (Some(2), bare, rows(&[6])),
        ] {
            assert_eq!(
                applier.classify(on(server, found)),
                expected,
                "{server:?} {found:?}"
            );
        }
        // After installing a snapshot there is no payload to compare.
        let mut applier = at_five(None, 5);
        applier.server = Some(1);
        assert_eq!(
            applier.classify(on(Some(2), &[(5, OTHER)])),
            Step::Reinstall
        );
    }

    #[test]
    fn rows_below_an_installed_snapshot_are_ignored() {
        let mut applier = at_five(None, 5);
        assert_eq!(
            applier.classify(fetch(Some(5), &[(5, OTHER), (6, OTHER)])),
            rows(&[6])
        );
        assert_eq!(applier.classify(fetch(Some(5), &[])), rows(&[]));
        assert_eq!(
            applier.classify(fetch(Some(6), &[(5, OTHER), (6, OTHER)])),
            Step::Reinstall
        );
    }
}
