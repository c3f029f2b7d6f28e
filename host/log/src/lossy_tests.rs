//! Appends with lost requests and replies, injected above a real SQLite store. The contract
//! suite drops real network messages on PostgreSQL.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use aedile_clock::{ManualClock, SharedClock, SystemClock, UnixMillis};
use aedile_state::{Command, State, StreamId, Value, codec};
use async_trait::async_trait;
use sqlx::{Connection as _, SqliteConnection};
use tempfile::TempDir;
use tokio::sync::Notify;

use crate::excerpt::Excerpt;
use crate::health::HealthStore;
use crate::history::HistoryStore;
use crate::records::{DivergenceRecord, LeaseRecord, NodeRecord};
use crate::schema::Table;
use crate::store::{
    self, Access, Append, AppendError, Fetch, Position, Row, RowSize, SqlBackend, Tip,
};
use crate::{Answer, Fence, Log, LogError, LogHealth, LogOptions, MetaUrl};

/// The fault to inject into an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// No fault.
    No,
    /// The database rejects it permanently.
    Refused,
    /// It commits, and the tailer installs a snapshot that covers it before the reply
    /// arrives.
    LateReply,
    /// Before it is sent, a standby takes over that lacks the rows from this one on.
    Forgotten(u64),
    /// It commits, but the reply is lost.
    Reply,
    /// It is never sent.
    Request,
    /// It commits, the reply is lost, and a snapshot replaces the row before the next
    /// fetch.
    ReplyAndSnapshot,
    /// It is never sent, and another writer takes the index before the retry.
    RequestAndRow,
}

struct Lossy {
    file: String,
    inner: Arc<dyn SqlBackend>,
    faults: Mutex<Vec<Fault>>,
    fired: Mutex<Vec<Fault>>,
    /// The number of fetches.
    fetches: AtomicUsize,
    /// Blocks fetches until a standby has taken over.
    fetches_blocked: AtomicBool,
    /// Holding this lock blocks fetches.
    fetch_lock: tokio::sync::Mutex<()>,
    /// The server id to report.
    server: AtomicI64,
    /// Notified when the client has read a snapshot.
    snapshot_read: Notify,
}

fn lost() -> AppendError {
    AppendError::Unknown(LogError::Unreachable {
        url: "a test".to_owned(),
        reason: "the reply was lost".to_owned(),
    })
}

/// Lets other tasks run until the condition holds.
async fn until(condition: impl Fn() -> bool + Send + Sync) {
    let clock: SharedClock = Arc::new(SystemClock);
    let met = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    clock.timeout(BOUND, met).await.unwrap();
}

impl Lossy {
    fn fetches(&self) -> usize {
        self.fetches.load(Ordering::SeqCst)
    }

    /// Waits for the fetch in flight, if there is one.
    async fn finish_fetch(&self) {
        drop(self.fetch_lock.lock().await);
    }

    /// Replays the database. Returns the last index and the state.
    async fn replay(&self) -> (u64, State) {
        let (mut last, mut state) = match self.inner.snapshot().await.unwrap() {
            Some((index, payload)) => (index, State::decode_snapshot(&payload).unwrap()),
            None => (0, State::new()),
        };
        let held = self.inner.fetch(last + 1, 10_000).await.unwrap();
        for (index, payload) in held.rows {
            for command in codec::decode_batch(&payload).unwrap() {
                let _ = state.apply(&command);
            }
            last = index;
        }
        (last, state)
    }

    async fn snapshot_all(&self) {
        let (last, state) = self.replay().await;
        let server = self.inner.fetch(last, 1).await.unwrap().server.unwrap();
        let payload = state.encode_snapshot();
        assert!(
            self.inner
                .store_snapshot(server, last, payload, last)
                .await
                .unwrap()
        );
    }
}

#[async_trait]
impl SqlBackend for Lossy {
    async fn append(
        &self,
        position: &Position,
        rows: &[Arc<[u8]>],
        fence: Option<&Fence>,
    ) -> Result<Append, AppendError> {
        let fault = self.faults.lock().unwrap().pop();
        let Some(fault) = fault else {
            return self.inner.append(position, rows, fence).await;
        };
        self.fired.lock().unwrap().push(fault);
        match fault {
            Fault::No => return self.inner.append(position, rows, fence).await,
            Fault::Refused => {
                return Err(AppendError::Refused(LogError::TooLarge {
                    url: "a test".to_owned(),
                    what: "an append",
                    reason: "too much".to_owned(),
                }));
            }
            Fault::LateReply => {
                let fetch_lock = self.fetch_lock.lock().await;
                let sent = self.inner.append(position, rows, fence).await;
                self.snapshot_all().await;
                drop(fetch_lock);
                // The next poll sees the snapshot and is processed before the one after it.
                let seen = self.fetches() + 2;
                until(|| self.fetches() >= seen).await;
                return sent;
            }
            Fault::Forgotten(from) => {
                let mut server = SqliteConnection::connect(&self.file).await.unwrap();
                sqlx::query("DELETE FROM meta_log WHERE idx >= ?1")
                    .bind(i64::try_from(from).unwrap())
                    .execute(&mut server)
                    .await
                    .unwrap();
                self.fetches_blocked.store(false, Ordering::SeqCst);
                return self.inner.append(position, rows, fence).await;
            }
            Fault::Reply => {
                self.inner.append(position, rows, fence).await.unwrap();
            }
            Fault::Request => {}
            Fault::ReplyAndSnapshot => {
                let _fetch_lock = self.fetch_lock.lock().await;
                let sent = self.inner.append(position, rows, fence).await.unwrap();
                assert!(matches!(sent, Append::Landed(..)), "{sent:?}");
                self.snapshot_all().await;
            }
            Fault::RequestAndRow => {
                let other = codec::encode_batch(&[put("/other")]);
                let other = [other.into()];
                let next = self.inner.tip().await.unwrap().last() + 1;
                let sent = self
                    .inner
                    .append(&Position::At(next), &other, None)
                    .await
                    .unwrap();
                assert!(matches!(sent, Append::Landed(..)), "{sent:?}");
            }
        }
        Err(lost())
    }

    async fn columns(&self, table: &Table) -> Result<Option<Vec<(String, String)>>, LogError> {
        self.inner.columns(table).await
    }
    async fn create(&self, table: &Table) -> Result<(), LogError> {
        self.inner.create(table).await
    }
    async fn writable(&self) -> Result<(), LogError> {
        self.inner.writable().await
    }
    async fn tip(&self) -> Result<Tip, LogError> {
        self.inner.tip().await
    }
    async fn row_sizes(&self, first: u64, last: u64) -> Result<Vec<RowSize>, LogError> {
        self.inner.row_sizes(first, last).await
    }
    async fn truncate(&self, index: u64) -> Result<(), LogError> {
        self.inner.truncate(index).await
    }
    async fn poll(&self, from: u64, excerpt: Excerpt, limit: u32) -> Result<Fetch, LogError> {
        self.fetches.fetch_add(1, Ordering::SeqCst);
        until(|| !self.fetches_blocked.load(Ordering::SeqCst)).await;
        let _lock = self.fetch_lock.lock().await;
        let fetch = self.inner.poll(from, excerpt, limit).await?;
        let server = Some(self.server.load(Ordering::SeqCst));
        Ok(Fetch { server, ..fetch })
    }
    async fn snapshot(&self) -> Result<Option<Row>, LogError> {
        let snapshot = self.inner.snapshot().await?;
        if snapshot.is_some() {
            self.snapshot_read.notify_one();
        }
        Ok(snapshot)
    }
    async fn store_snapshot(
        &self,
        server: i64,
        index: u64,
        payload: Vec<u8>,
        truncate: u64,
    ) -> Result<bool, LogError> {
        self.inner
            .store_snapshot(server, index, payload, truncate)
            .await
    }
    async fn now(&self) -> Result<UnixMillis, LogError> {
        self.inner.now().await
    }
    async fn heartbeat(&self, table: &Table, record: &NodeRecord) -> Result<(), LogError> {
        self.inner.heartbeat(table, record).await
    }
    fn health(&self) -> &dyn HealthStore {
        self.inner.health()
    }
    fn history(&self) -> &dyn HistoryStore {
        self.inner.history()
    }
    async fn nodes(&self, table: &Table) -> Result<Vec<NodeRecord>, LogError> {
        self.inner.nodes(table).await
    }
    async fn leases(&self) -> Result<Vec<LeaseRecord>, LogError> {
        self.inner.leases().await
    }
    async fn record_divergence(&self, record: &DivergenceRecord) -> Result<(), LogError> {
        self.inner.record_divergence(record).await
    }
    async fn divergences(&self) -> Result<Vec<DivergenceRecord>, LogError> {
        self.inner.divergences().await
    }
    async fn clear_divergence(&self, node: &str) -> Result<bool, LogError> {
        self.inner.clear_divergence(node).await
    }
    async fn close(&self) {
        self.inner.close().await;
    }
}

struct Fixture {
    _directory: TempDir,
    lossy: Arc<Lossy>,
    log: Log,
}

/// A client with this poll interval and one registered node.
async fn fixture(poll: Duration) -> Fixture {
    fixture_on(Arc::new(SystemClock), poll).await
}

async fn fixture_on(clock: SharedClock, poll: Duration) -> Fixture {
    let options = LogOptions {
        poll_min: poll,
        poll_max: poll,
        ..LogOptions::default()
    };
    let directory = TempDir::new().unwrap();
    let url = MetaUrl::sqlite(directory.path().join("meta.db"));
    let inner = store::connect(&url, Access::Write, &options, &clock)
        .await
        .unwrap();
    let lossy = Arc::new(Lossy {
        file: url.to_string(),
        inner,
        faults: Mutex::default(),
        fired: Mutex::default(),
        fetches: AtomicUsize::default(),
        fetches_blocked: AtomicBool::default(),
        fetch_lock: tokio::sync::Mutex::default(),
        server: AtomicI64::default(),
        snapshot_read: Notify::new(),
    });
    let log = Log::start(
        &url,
        lossy.clone(),
        options,
        crate::DialectOptions::default(),
        clock,
    )
    .await
    .unwrap();
    // The client fetches once to load, and once more as its tailer starts. If that poll saw the
    // row below, the append would cause another poll during the test.
    until(|| lossy.fetches() >= 2).await;
    lossy.finish_fetch().await;
    let register = Command::RegisterNode {
        node: aedile_state::NodeId(1),
        node_epoch: 1,
        http_address: "a".to_owned(),
        slots: 1,
    };
    log.propose(vec![register]).await.unwrap();
    Fixture {
        _directory: directory,
        lossy,
        log,
    }
}

/// The snapshot forecast still polls about two seconds after a row.
const NEVER: Duration = Duration::from_secs(3600);
const OFTEN: Duration = Duration::from_millis(1);
/// The timeout for events that should happen promptly.
const BOUND: Duration = Duration::from_secs(60);
/// Well below the proposal timeout.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

fn put(key: &str) -> Command {
    Command::PutKv {
        key: key.to_owned(),
        value: Vec::new(),
    }
}

fn create_stream() -> Command {
    Command::CreateStream {
        node: aedile_state::NodeId(1),
        node_epoch: 1,
    }
}

impl Fixture {
    /// Creates a stream while these faults are injected in order.
    async fn with(&self, mut faults: Vec<Fault>) -> Answer {
        faults.reverse();
        let count = faults.len();
        *self.lossy.faults.lock().unwrap() = faults;
        let before = self.lossy.fired.lock().unwrap().len();
        let answer = self.log.propose(vec![create_stream()]).await.unwrap();
        // The tailer may have answered before the last of them was tried.
        let fired = self.lossy.fired.lock().unwrap().len() - before;
        assert!((1..=count).contains(&fired), "{fired} faults fired");
        self.lossy.faults.lock().unwrap().clear();
        // A second proposal waits until the proposer has resolved the first.
        self.log.propose(vec![put("/behind")]).await.unwrap();
        answer.into_iter().next().unwrap()
    }

    /// Replays the database and counts its streams.
    async fn streams(&self) -> usize {
        let (_, state) = self.lossy.replay().await;
        state.counts().streams
    }
}

fn stream(answer: &Answer) -> StreamId {
    match answer {
        Answer::Applied(applied) => match applied.value {
            Value::Id(id) => StreamId(id),
            ref other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn lost_requests_and_replies_apply_exactly_once() {
    use Fault::{Reply, Request, RequestAndRow};
    for poll in [NEVER, OFTEN] {
        let fixture = fixture(poll).await;
        for (number, faults) in [
            vec![Reply],
            vec![Request],
            vec![Reply, Reply],
            vec![Request, Reply],
            vec![Request, Request, Reply, Request],
            vec![RequestAndRow],
            vec![RequestAndRow, Reply],
            vec![Request, RequestAndRow, Reply],
        ]
        .into_iter()
        .enumerate()
        {
            let answer = fixture.with(faults.clone()).await;
            assert_eq!(stream(&answer), StreamId(number as u64), "{faults:?}");
            assert_eq!(fixture.streams().await, number + 1, "{faults:?}");
        }
        assert_eq!(*fixture.log.health().borrow(), LogHealth::Healthy);
        fixture.log.clone().close().await;
    }
}

#[tokio::test]
async fn a_lost_reply_covered_by_a_snapshot_is_unknown_and_not_retried() {
    let fixture = fixture(NEVER).await;
    for round in 0..2 {
        assert_eq!(
            fixture.with(vec![Fault::ReplyAndSnapshot]).await,
            Answer::Unknown
        );
        assert_eq!(fixture.streams().await, round * 2 + 1);
        // The next proposal is appended after the snapshot.
        let answers = fixture.log.propose(vec![create_stream()]).await.unwrap();
        assert_eq!(stream(&answers[0]), StreamId(round as u64 * 2 + 1));
        assert_eq!(fixture.streams().await, round * 2 + 2);
    }
    fixture.log.clone().close().await;
}

/// Otherwise the caller would wait for an answer that never comes.
#[tokio::test]
async fn a_row_covered_before_its_reply_is_answered_immediately() {
    let fixture = fixture(OFTEN).await;
    let answer = fixture.with(vec![Fault::LateReply]);
    let clock: SharedClock = Arc::new(SystemClock);
    let answer = clock.timeout(ANSWER_TIMEOUT, answer).await;
    assert_eq!(answer.expect("an answer"), Answer::Unknown);
    assert_eq!(fixture.streams().await, 1);
    fixture.log.clone().close().await;
}

#[tokio::test]
async fn a_partly_appended_proposal_reports_its_committed_commands() {
    for faults in [vec![Fault::Refused, Fault::No], vec![Fault::Refused; 100]] {
        let fixture = fixture(OFTEN).await;
        let none = faults.len() > 2;
        *fixture.lossy.faults.lock().unwrap() = faults;
        let puts = (0..5000).map(|number| put(&format!("/{number}"))).collect();
        let answers = fixture.log.propose(puts).await;
        let view = fixture.log.view();
        let committed = view.state.kv_scan("/", None).count();
        if none {
            assert!(matches!(answers, Err(LogError::NotAppended { .. })));
            assert_eq!(committed, 0);
        } else {
            let answers = answers.unwrap();
            let applied = |answer: &&Answer| matches!(answer, Answer::Applied(_));
            assert_eq!(answers.len(), 5000);
            assert_eq!(answers.iter().filter(applied).count(), committed);
            assert!((1..5000).contains(&committed), "{committed}");
        }
        fixture.lossy.faults.lock().unwrap().clear();
        fixture.log.clone().close().await;
    }
}

/// The appender has met other writers' rows; the tailer has not seen them yet.
#[tokio::test]
async fn a_tip_lost_in_a_failover_does_not_block_appends() {
    let fixture = fixture(NEVER).await;
    fixture.lossy.fetches_blocked.store(true, Ordering::SeqCst);
    fixture.lossy.finish_fetch().await;
    let next = fixture.log.view().index + 1;
    let others = [put("/a"), put("/b")].map(|put| codec::encode_batch(&[put]).into());
    let sent = fixture
        .lossy
        .inner
        .append(&Position::At(next), &others, None)
        .await
        .unwrap();
    assert!(matches!(sent, Append::Landed(..)), "{sent:?}");
    // The index conflicts, then a failover loses the rows that took it.
    let faults = vec![Fault::Forgotten(next), Fault::No];
    *fixture.lossy.faults.lock().unwrap() = faults;
    let answer = fixture.log.propose(vec![create_stream()]);
    let clock: SharedClock = Arc::new(SystemClock);
    let answers = clock
        .timeout(ANSWER_TIMEOUT, answer)
        .await
        .expect("an answer");
    assert_eq!(stream(&answers.unwrap()[0]), StreamId(0));
    assert_eq!(fixture.lossy.tip().await.unwrap().row, next);
    fixture.log.clone().close().await;
}

#[tokio::test]
async fn fetches_are_size_limited_and_always_make_progress() {
    const LARGE: usize = 6 << 20;
    let fixture = fixture(NEVER).await;
    let before = fixture.log.view().index;
    for next in before + 1..=before + 8 {
        let row = codec::encode_batch(&[Command::PutKv {
            key: next.to_string(),
            // One row exceeds the fetch size limit.
            value: vec![0; if next == before + 6 { 4 * LARGE } else { LARGE }],
        }]);
        let sent = fixture
            .lossy
            .inner
            .append(&Position::At(next), &[row.into()], None)
            .await;
        assert!(matches!(sent, Ok(Append::Landed(..))), "{sent:?}");
    }
    let mut at = before;
    let mut pages = Vec::new();
    loop {
        let page = fixture.lossy.inner.fetch(at, 100).await.unwrap();
        at = page.rows.last().unwrap().0;
        pages.push(at - before);
        if page.reached_end(page.rows[0].0, 100) {
            break;
        }
    }
    assert_eq!(pages, [3, 6, 8]);
    let view = fixture.log.catch_up(BOUND).await.unwrap();
    assert_eq!(view.index, before + 8);
    fixture.log.clone().close().await;
}

#[tokio::test]
async fn a_reply_that_stays_lost_ends_as_unknown() {
    let clock = ManualClock::new(UnixMillis(0));
    let Fixture {
        _directory,
        lossy,
        log,
    } = fixture_on(Arc::new(clock.clone()), NEVER).await;
    *lossy.faults.lock().unwrap() = vec![Fault::Request; 10_000];
    let expire_after_a_retry = async {
        until(|| lossy.fired.lock().unwrap().len() > 1).await;
        clock.advance(LogOptions::default().propose_timeout);
    };
    let (answers, ()) = tokio::join!(log.propose(vec![put("/a")]), expire_after_a_retry);
    assert_eq!(answers.unwrap(), [Answer::Unknown]);
    // The client goes on afterwards.
    lossy.faults.lock().unwrap().clear();
    let answers = log.propose(vec![put("/b")]).await.unwrap();
    assert!(matches!(answers[0], Answer::Applied(_)), "{answers:?}");
    log.close().await;
}

/// An append returns what a poll would, so a poll is needed only for other writers' rows.
#[tokio::test]
async fn own_appends_are_not_fetched() {
    let fixture = fixture_on(Arc::new(ManualClock::new(UnixMillis(0))), NEVER).await;
    let fetches = || fixture.lossy.fetches();
    let before = fetches();
    for number in 0..20 {
        let both = vec![create_stream(), put("/key")];
        let answers = fixture.log.propose(both).await.unwrap();
        assert_eq!(stream(&answers[0]), StreamId(number));
    }
    assert_eq!(fetches(), before);
    // `catch_up` always polls.
    fixture.log.catch_up(NEVER).await.unwrap();
    assert_eq!(fetches(), before + 1);
    // Another writer's row comes first, so both rows are fetched.
    let next = fixture.log.view().index + 1;
    let other = [codec::encode_batch(&[create_stream()]).into()];
    let sent = fixture
        .lossy
        .inner
        .append(&Position::At(next), &other, None)
        .await
        .unwrap();
    assert!(matches!(sent, Append::Landed(..)), "{sent:?}");
    let answers = fixture.log.propose(vec![create_stream()]).await.unwrap();
    assert_eq!(stream(&answers[0]), StreamId(21));
    assert!(fetches() > before + 1);
    assert_eq!(fixture.streams().await, 22);
    fixture.log.clone().close().await;
}

/// A promoted standby lacks the last commits, and other nodes have since written as many
/// rows and a snapshot. The indexes alone reveal nothing.
#[tokio::test]
async fn another_snapshot_of_the_same_index_is_noticed_on_another_server() {
    // Detected by a poll, or by an append that precedes the poll.
    for poll in [OFTEN, NEVER] {
        let fixture = fixture(poll).await;
        fixture.log.propose(vec![create_stream()]).await.unwrap();
        fixture.lossy.snapshot_all().await;
        fixture.log.catch_up(BOUND).await.unwrap();
        let index = fixture.log.view().index;
        assert_eq!(fixture.lossy.tip().await.unwrap().row, 0);
        // The background comparison must read the original, or it reports a divergence first.
        let clock: SharedClock = Arc::new(SystemClock);
        let read = fixture.lossy.snapshot_read.notified();
        clock.timeout(BOUND, read).await.unwrap();

        let mut server = SqliteConnection::connect(&fixture.lossy.file)
            .await
            .unwrap();
        sqlx::query("UPDATE meta_snapshot SET payload = ?1 WHERE applied_idx = ?2")
            .bind(State::new().encode_snapshot())
            .bind(i64::try_from(index).unwrap())
            .execute(&mut server)
            .await
            .unwrap();
        fixture.lossy.server.fetch_add(1, Ordering::SeqCst);
        if poll == NEVER {
            let answer = fixture.log.propose(vec![create_stream()]).await;
            assert!(answer.is_err(), "{answer:?}");
        }
        let mut health = fixture.log.health();
        let stopped = health.wait_for(LogHealth::has_stopped);
        let stopped = clock.timeout(BOUND, stopped).await.unwrap().unwrap();
        assert!(
            matches!(*stopped, LogHealth::WentBack { .. }),
            "{}",
            *stopped
        );
        drop(stopped);
        fixture.log.clone().close().await;
    }
}

/// A snapshot must not restore rows lost in a failover, or truncate rows it does not cover.
#[tokio::test]
async fn a_snapshot_is_not_stored_after_a_failover() {
    let fixture = fixture(NEVER).await;
    let index = fixture.log.view().index;
    let state = fixture.log.view().state.encode_snapshot();
    let store = &fixture.lossy.inner;
    let server = store.fetch(0, 1).await.unwrap().server.unwrap();
    for (server, stored) in [(server + 1, false), (server, true)] {
        let payload = state.clone();
        let result = store.store_snapshot(server, index, payload, index).await;
        assert_eq!(result.unwrap(), stored);
        let row = store.tip().await.unwrap().row;
        assert_eq!(row, if stored { 0 } else { index });
    }
    fixture.log.clone().close().await;
}
