//! All keys together, through crashes of the leader and beside an application that writes at random.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::proxy::Lose;
use aedile_tests_support::wait::until;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::fixture::{FRESH, Fixture};

aedile_tests_support::for_each_database!(no_row_is_lost_or_doubled);

/// At the rate limit, they outlast the crashes.
const PARENTS: i64 = 40_000;
const CRASHES: usize = 3;
/// The application works on this many of the next rows that the job will meet.
const CONTESTED: i64 = 60;
/// It writes ten times while the job passes this many rows.
const STRETCH: i64 = 20;
/// This row is never old.
const LIVE: i64 = PARENTS;

#[derive(Clone, Copy, Debug)]
enum Action {
    Refresh,
    AddChild,
    /// It adds a child and then refreshes the parent, in one transaction.
    Reply,
    MoveChildren,
    /// A table that the job does not list comes to refer to a child.
    Protect,
    /// It makes the row fail `where`.
    Hold,
}

/// What the application knows to be true, because it has committed it.
struct Model {
    /// Each child's parent. Each has a grandchild with its own number.
    children: BTreeMap<i64, i64>,
    /// The parents that must remain.
    kept: BTreeSet<i64>,
    protected_children: BTreeSet<i64>,
}

impl Model {
    /// Tries an action, which fails if the job was first.
    async fn act(&mut self, raw: &mut Raw, kind: Kind, action: Action, parent: i64) {
        let child = self.children.last_key_value().unwrap().0 + 1;
        let refresh = format!("UPDATE t SET seen = {FRESH} WHERE n = {parent}");
        let add = format!(
            "INSERT INTO child VALUES ({child}, {parent}); INSERT INTO grandchild VALUES ({child})"
        );
        let (statements, table) = match action {
            Action::Refresh => (refresh, "t"),
            Action::AddChild => (add, "t"),
            Action::Reply => (format!("{add}; {refresh}"), "t"),
            Action::MoveChildren => (
                format!("UPDATE child SET up = {LIVE} WHERE n = {parent}"),
                "child",
            ),
            Action::Protect => (format!("INSERT INTO keeper VALUES ({parent})"), "child"),
            Action::Hold => (format!("UPDATE t SET held = 1 WHERE n = {parent}"), "t"),
        };
        let begin = if kind == Kind::Sqlite {
            "BEGIN IMMEDIATE"
        } else {
            "BEGIN"
        };
        let query = format!("SELECT n FROM {table} WHERE n = {parent}");
        let attempt = async {
            raw.run(&format!("{begin}; {statements}")).await.ok()?;
            raw.integers(&query).await.ok()?.first()?;
            raw.run("COMMIT").await.ok()
        };
        if attempt.await.is_none() {
            // It fails on SQLite if the transaction has not begun.
            drop(raw.run("ROLLBACK").await);
            return;
        }
        match action {
            Action::Refresh | Action::Hold => drop(self.kept.insert(parent)),
            Action::AddChild => drop(self.children.insert(child, parent)),
            Action::Reply => {
                self.children.insert(child, parent);
                self.kept.insert(parent);
            }
            Action::MoveChildren => drop(self.children.insert(parent, LIVE)),
            Action::Protect => drop(self.protected_children.insert(parent)),
        }
    }

    /// Writes just ahead of the job until `is_over` is set.
    async fn write(&mut self, raw: &mut Raw, kind: Kind, is_over: &Cell<bool>) {
        use Action::{AddChild, Hold, MoveChildren, Protect, Refresh, Reply};
        const ACTIONS: &[Action] = &[
            Refresh,
            AddChild,
            AddChild,
            Reply,
            MoveChildren,
            Protect,
            Hold,
        ];
        let (mut runner, mut written) = (TestRunner::deterministic(), BTreeMap::new());
        while !is_over.get() {
            let front = raw
                .integers("SELECT coalesce(max(n), 0) FROM old")
                .await
                .unwrap()[0];
            let choice = (select(ACTIONS), 1..=CONTESTED).new_tree(&mut runner);
            let (action, distance) = choice.unwrap().current();
            // The bound follows the rows that the job has passed. With one for each batch, the
            // conflicts would shrink the batches, and so cause ever more conflicts.
            let writes: &mut u32 = written.entry(front / STRETCH).or_default();
            *writes += 1;
            if *writes <= 10 {
                self.act(raw, kind, action, (front + distance).min(LIVE))
                    .await;
            }
        }
    }

    /// The parents that no complete run may delete.
    fn survivors(&self) -> BTreeSet<i64> {
        let protected = self
            .protected_children
            .iter()
            .map(|child| self.children[child]);
        self.kept.iter().copied().chain(protected).collect()
    }
}

async fn no_row_is_lost_or_doubled(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let proxy = fixture.prepare_for_crashes().await;
    fixture.fill(PARENTS as u64, "n % 10 > 0").await;
    let deferred = match kind {
        Kind::Mariadb => "",
        _ => "DEFERRABLE INITIALLY DEFERRED",
    };
    fixture
        .sql(&format!(
            "ALTER TABLE t ADD held int DEFAULT 0;
             CREATE TABLE old AS SELECT * FROM t LIMIT 0;
             CREATE TABLE child (n bigint PRIMARY KEY, up bigint, FOREIGN KEY (up) REFERENCES t (n) {deferred});
             CREATE TABLE grandchild (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES child (n) {deferred});
             CREATE TABLE keeper (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES child (n) {deferred});
             CREATE INDEX by_parent ON child (up);
             CREATE INDEX by_number ON old (n);
             INSERT INTO child SELECT n, n FROM t;
             INSERT INTO grandchild SELECT n FROM t"
        ))
        .await;
    let mut job = json!({
        "children": ["child", "grandchild"], "archive": "old", "pause-while": "SELECT 1 = 0",
        "where": "held = 0", "max-delete": "95%", "batch-size": 25, "rate-limit": 600,
    });
    fixture.deploy(0, &job, &["--on-demand"]).await;

    let mut model = Model {
        children: (1..=PARENTS).map(|n| (n, n)).collect(),
        kept: (10..=PARENTS).step_by(10).collect(),
        protected_children: BTreeSet::new(),
    };
    let mut application = fixture.app.raw().await.unwrap();
    if kind == Kind::Mariadb {
        // So that a transaction can tell whether its row exists now.
        let isolation = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
        application.run(isolation).await.unwrap();
    }
    let is_over = Cell::new(false);
    let crash = async {
        for _ in 0..CRASHES {
            let count = "SELECT count(*) FROM old";
            let before = fixture.number(count).await;
            fixture.request();
            // Each step has its own bound, so a slow machine only takes longer.
            let mut archived = before;
            while archived <= before + 500 {
                let grown =
                    async || Some(fixture.number(count).await).filter(|now| *now > archived);
                (archived, _) = until("the run archives", BOUND, grown).await;
            }
            fixture.leader.take().unwrap().crash();
            if let Some(proxy) = &proxy {
                proxy.lose(Lose::Reply, 1);
            }
            fixture.lead().await;
        }
        is_over.set(true);
    };
    tokio::join!(model.write(&mut application, kind, &is_over), crash);
    assert!(model.survivors().len() as i64 > PARENTS / 10 + 20);

    (job["batch-size"], job["rate-limit"]) = (json!(1000), json!(null));
    fixture.set(&job);
    // The first may continue a run that has passed rows while they were locked.
    fixture.run();
    fixture.run();
    let survivors = model.survivors();
    assert!(fixture.rows("t").await.iter().eq(&survivors));
    let archived = (1..=PARENTS).filter(|n| !survivors.contains(n));
    assert!(fixture.rows("old").await.into_iter().eq(archived));
    model
        .children
        .retain(|_, parent| survivors.contains(parent));
    for table in ["child", "grandchild"] {
        assert!(
            fixture.rows(table).await.iter().eq(model.children.keys()),
            "{table}"
        );
    }
}
