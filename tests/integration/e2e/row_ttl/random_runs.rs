//! Random tables, configurations and faults, compared with a model of the manual's rules.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::proxy::Lose;
use aedile_tests_support::wait::{clock, until};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::fixture::Fixture;

aedile_tests_support::for_each_database!(
    previews_and_runs_follow_the_model,
    the_limit_holds_through_crashes
);

const CASES: usize = 24;
const CRASH_CASES: usize = 5;
const DAY: u64 = 24 * 3600;
/// This many faults in a row make a run skip no row.
const FEW_FAULTS: usize = 3;

type Rows = BTreeSet<i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Time {
    Null,
    Zero,
    Unreadable,
    /// Always odd, whereas the limits are even.
    DaysAgo(u64),
}

/// What stands in the way of a row's delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    None,
    ForeignKey,
    KeyBehindCascade,
    RaisingTrigger,
    BrokenTrigger,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    time: Time,
    is_held: bool,
    obstacle: Obstacle,
}

/// `max-delete`, relative to the rows that count towards it.
#[derive(Clone, Copy, Debug)]
enum Limit {
    None,
    Surplus(i64),
    Percent(usize),
}

/// What decides how a run reads the table. The model does not depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Small,
    /// It has many pages on PostgreSQL.
    Large,
    /// It also has an index that serves only together with `where`.
    Selective,
}

#[derive(Clone, Debug)]
struct Case {
    layout: Layout,
    rows: Vec<Row>,
    is_numeric: bool,
    indexes: Vec<&'static str>,
    ttl_days: u64,
    spares_held: bool,
    batch_size: usize,
    limit: Limit,
    overdue_days: Option<u64>,
}

fn rows() -> impl Strategy<Value = Vec<Row>> {
    // Each table has its own mix, so that some have no readable time, or only faults.
    let weights = (
        select(&[0, 30, 30, 30, 30, 30][..]),
        select(&[0, 0, 1, 4, 900][..]),
    );
    weights.prop_flat_map(|(readable, broken)| {
        let times = [
            vec![Time::Null, Time::Zero, Time::Unreadable],
            (0..readable)
                .map(|day| Time::DaysAgo(2 * day + 1))
                .collect::<Vec<_>>(),
        ];
        let obstacles = [
            vec![
                Obstacle::ForeignKey,
                Obstacle::KeyBehindCascade,
                Obstacle::RaisingTrigger,
            ],
            vec![Obstacle::None; 20],
            vec![Obstacle::BrokenTrigger; broken],
        ];
        let row = (
            select(times.concat()),
            prop::bool::weighted(0.2),
            select(obstacles.concat()),
        );
        let row = row.prop_map(|(time, is_held, obstacle)| Row {
            time,
            is_held,
            obstacle,
        });
        prop::collection::vec(row, 40..150)
    })
}

fn cases() -> impl Strategy<Value = Case> {
    const INDEXES: &[&str] = &[
        "CREATE INDEX by_time ON t (seen)",
        "CREATE INDEX by_parent ON child (n)",
        "CREATE INDEX by_part ON grandchild (n)",
    ];
    let limit = prop_oneof![
        Just(Limit::None),
        (-2..3_i64).prop_map(Limit::Surplus),
        (1..80_usize).prop_map(Limit::Percent),
    ];
    let table = (
        rows(),
        any::<bool>(),
        prop::sample::subsequence(INDEXES, 0..=3),
    );
    let overdue = prop::option::weighted(0.3, select(&[2, 30, 100][..]));
    let job = (
        select(&[10, 30][..]),
        any::<bool>(),
        1..20_usize,
        limit,
        overdue,
    );
    (table, job).prop_map(
        |(
            (rows, is_numeric, indexes),
            (ttl_days, spares_held, batch_size, limit, overdue_days),
        )| Case {
            layout: Layout::Small,
            rows,
            is_numeric,
            indexes,
            ttl_days,
            spares_held,
            batch_size,
            limit,
            overdue_days,
        },
    )
}

/// Gives each layout its share of the cases.
fn nth_case(cases: &impl Strategy<Value = Case>, runner: &mut TestRunner, number: usize) -> Case {
    let mut case = cases.new_tree(runner).unwrap().current();
    case.layout = [Layout::Large, Layout::Selective, Layout::Small][number % 3];
    if case.layout == Layout::Selective {
        case.indexes.retain(|index| !index.contains("by_time"));
    }
    case
}

/// The model.
impl Case {
    fn select(&self, test: impl Fn(&Row) -> bool) -> Rows {
        let numbered = (1..).zip(&self.rows);
        numbered
            .filter(|(_, row)| test(row))
            .map(|(n, _)| n)
            .collect()
    }

    fn matches(&self, row: &Row) -> bool {
        !(self.spares_held && row.is_held)
    }

    fn older_than(&self, days: u64) -> Rows {
        self.select(|row| self.matches(row) && matches!(row.time, Time::DaysAgo(age) if age > days))
    }

    fn expired_with(&self, obstacles: &[Obstacle]) -> Rows {
        &self.older_than(self.ttl_days) & &self.select(|row| obstacles.contains(&row.obstacle))
    }

    /// The expired rows that no foreign key protects.
    fn counted(&self) -> usize {
        use Obstacle::{BrokenTrigger, None, RaisingTrigger};
        self.expired_with(&[None, RaisingTrigger, BrokenTrigger])
            .len()
    }

    fn max_delete(&self) -> Option<usize> {
        match self.limit {
            Limit::None => None,
            Limit::Surplus(rows) => Some((self.counted() as i64 + rows).max(1) as usize),
            Limit::Percent(percent) => Some(self.rows.len() * percent / 100),
        }
    }

    /// Whether a run within its limit must fail, if it has deleted these rows.
    fn fails(&self, deleted: &Rows) -> bool {
        let has_time = self
            .rows
            .iter()
            .any(|row| matches!(row.time, Time::DaysAgo(_)));
        let unreadable = self.select(|row| self.matches(row) && row.time == Time::Unreadable);
        let has_faults = !self.expired_with(&[Obstacle::BrokenTrigger]).is_empty();
        let is_behind = |days| !self.older_than(self.ttl_days + days).is_subset(deleted);
        (!has_time && !unreadable.is_empty())
            || (has_faults && deleted.is_empty())
            || self.overdue_days.is_some_and(is_behind)
    }
}

impl Case {
    fn literal(&self, time: Time) -> String {
        let second = match time {
            Time::Null => return "NULL".to_owned(),
            Time::Zero => 0,
            Time::Unreadable => 20 * DAY,
            Time::DaysAgo(days) => clock().unix().0 as u64 / 1000 - days * DAY,
        };
        if self.is_numeric {
            return (second * 1000).to_string();
        }
        let text = humantime::format_rfc3339(UNIX_EPOCH + Duration::from_secs(second)).to_string();
        format!("'{} {}'", &text[..10], &text[11..19])
    }

    async fn create(&self, fixture: &mut Fixture) {
        let rows = (1..).zip(&self.rows).map(|(n, row): (i64, _)| {
            format!(
                "({n}, {}, {}, '{:?}')",
                self.literal(row.time),
                row.is_held,
                row.obstacle
            )
        });
        let rows = rows.collect::<Vec<_>>().join(", ");
        let time = if self.is_numeric {
            "bigint"
        } else {
            "LOCAL_TIME"
        };
        let old_tables = ["holds", "grandchild", "part", "child", "t"];
        let drop = old_tables
            .map(|table| format!("DROP TABLE IF EXISTS {table};"))
            .concat();
        let create = format!(
            "{drop}
             CREATE TABLE t (n bigint PRIMARY KEY, seen {time}, held boolean, obstacle text);
             CREATE TABLE child (n bigint, FOREIGN KEY (n) REFERENCES t (n));
             CREATE TABLE part (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) ON DELETE CASCADE);
             CREATE TABLE grandchild (n bigint, FOREIGN KEY (n) REFERENCES part (n));
             INSERT INTO t VALUES {rows};
             INSERT INTO child SELECT n FROM t WHERE obstacle = 'ForeignKey';
             INSERT INTO part SELECT n FROM t;
             INSERT INTO grandchild SELECT n FROM t WHERE obstacle = 'KeyBehindCascade';
             CREATE TABLE holds AS SELECT n FROM t WHERE held"
        );
        fixture
            .sql(&[&[&*create][..], &self.indexes].concat().join("; "))
            .await;
        if self.layout == Layout::Selective {
            let index = "CREATE INDEX by_class ON t (class, seen)";
            (fixture.sql(&format!("ALTER TABLE t ADD class int DEFAULT 0; {index}"))).await;
        }
        if self.layout != Layout::Small && fixture.kind() == Kind::Postgres {
            fixture.pad("t").await;
        }
        let [is_broken, is_held] = [Obstacle::BrokenTrigger, Obstacle::RaisingTrigger]
            .map(|obstacle| format!("OLD.obstacle = '{obstacle:?}'"));
        fixture.add_trigger(&is_broken, &is_held).await;
    }

    fn config(&self) -> Value {
        let terms = [
            (self.layout == Layout::Selective).then_some("class = 0"),
            self.spares_held.then_some("n NOT IN (SELECT n FROM holds)"),
        ];
        let terms: Vec<_> = terms.into_iter().flatten().collect();
        json!({
            "ttl": format!("{}d", self.ttl_days),
            "unit": self.is_numeric.then_some("ms"),
            "where": (!terms.is_empty()).then(|| terms.join(" AND ")),
            "batch-size": self.batch_size,
            "max-delete": match self.limit {
                Limit::Percent(percent) => json!(format!("{percent}%")),
                _ => json!(self.max_delete()),
            },
            "max-overdue": self.overdue_days.map(|days| format!("{days}d")),
        })
    }

    /// The rows that are gone. Their parts must have gone with them.
    async fn deleted(&self, fixture: &mut Fixture) -> Rows {
        let remaining = fixture.rows("t").await;
        assert_eq!(fixture.rows("part").await, remaining);
        &self.select(|_| true) - &Rows::from_iter(remaining)
    }

    /// Deploys the job. If it is over its limit, that must refuse a run, which is then approved.
    /// Returns the most that the next run may delete.
    async fn deploy(&self, fixture: &mut Fixture, config: &Value) -> Option<usize> {
        fixture.deploy(0, config, &["--on-demand"]).await;
        let is_share = matches!(self.limit, Limit::Percent(_));
        let is_most = !is_share && self.counted() * 5 > self.rows.len() * 4;
        if !is_most && self.counted() <= self.max_delete()? {
            return self.max_delete();
        }
        fixture.assert_held(self.counted() as u64).await;
        fixture.approve(&self.counted().to_string());
        self.max_delete().map(|rows| rows.max(self.counted()))
    }
}

async fn previews_and_runs_follow_the_model(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let mut runner = TestRunner::deterministic();
    let (mut approvals, mut failures) = (0, 0);
    for number in 0..CASES {
        let case = nth_case(&cases(), &mut runner, number);
        case.create(&mut fixture).await;
        let preview = fixture.preview(&case.config()).await;
        let previewed: usize = preview.split(' ').nth(2).unwrap().parse().expect(&preview);
        assert_eq!(previewed, case.counted(), "{preview}\n{case:?}");

        let allowed = case.deploy(&mut fixture, &case.config()).await;
        let output = fixture.output(&["plugin", "run", &fixture.job(), "--wait=3m"]);
        let deleted = case.deleted(&mut fixture).await;
        let deletable = case.expired_with(&[Obstacle::None]);
        assert!(deleted.is_subset(&deletable), "{case:?}");
        assert!(deleted.len() <= previewed, "{case:?}");
        if case.expired_with(&[Obstacle::BrokenTrigger]).len() <= FEW_FAULTS {
            assert_eq!(deleted, deletable, "{case:?}");
        }
        assert_eq!(
            output.status.success(),
            !case.fails(&deleted),
            "{output:?}\n{case:?}"
        );
        approvals += usize::from(allowed != case.max_delete());
        failures += usize::from(!output.status.success());
    }
    for occurrences in [approvals, failures] {
        assert!((1..CASES).contains(&occurrences), "{approvals} {failures}");
    }
}

async fn the_limit_holds_through_crashes(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let proxy = fixture.prepare_for_crashes().await;
    let is_long = |case: &Case| {
        let deletable = case.expired_with(&[Obstacle::None]).len();
        deletable >= 30
            && case
                .max_delete()
                .is_some_and(|rows| rows < case.counted() + 10)
    };
    let cases = cases().prop_filter("a long run with a tight limit", is_long);
    let mut runner = TestRunner::deterministic();
    for number in 0..CRASH_CASES {
        let case = nth_case(&cases, &mut runner, number);
        case.create(&mut fixture).await;
        let mut config = case.config();
        config["rate-limit"] = json!(15);
        let allowed = case.deploy(&mut fixture, &config).await.unwrap();
        let queued = fixture.json(0, &["plugin", "run", &fixture.job()]);
        let progress = (1..10_usize).new_tree(&mut runner).unwrap().current();
        let has_progressed = async || {
            let deleted = case.rows.len() - fixture.rows("t").await.len();
            (deleted >= progress).then_some(())
        };
        until("the run deletes", BOUND, has_progressed).await;
        fixture.leader.take().unwrap().crash();
        let before = case.deleted(&mut fixture).await;
        assert!(
            before.is_subset(&case.expired_with(&[Obstacle::None])),
            "{case:?}"
        );

        // The next leader finds that far more rows have expired, and loses the reply to a commit.
        let (old, more) = (case.literal(Time::DaysAgo(99)), fixture.numbers(400));
        fixture
            .sql(&format!(
                "INSERT INTO t (n, seen, held, obstacle) SELECT -n, {old}, false, 'None' FROM {more};
                 INSERT INTO t (n, seen, held, obstacle)
                     SELECT n + 1000, seen, held, obstacle FROM t WHERE n < 0"
            ))
            .await;
        if let Some(proxy) = &proxy {
            proxy.lose(Lose::Reply, 1);
        }
        fixture.lead().await;
        let request = queued["request"]["id"].as_str().unwrap();
        fixture.output(&["runs", "show", request, "--wait=3m"]);
        let shown = fixture.json(0, &["runs", "show", request]);
        let state = shown["request"]["state"].as_str().expect("a state");
        assert!(["succeeded", "failed"].contains(&state), "{shown}");

        let remaining = Rows::from_iter(fixture.rows("t").await);
        let deleted = case.rows.len() + 800 - remaining.len();
        assert!(deleted <= allowed, "{deleted} of {allowed}: {case:?}");
        let own = &case.select(|_| true) - &remaining;
        assert!(
            own.is_subset(&case.expired_with(&[Obstacle::None])),
            "{case:?}"
        );
        let lost = 2 * case.batch_size;
        let wanted = case
            .expired_with(&[Obstacle::None])
            .len()
            .saturating_sub(lost);
        assert!(
            deleted >= wanted.min(allowed),
            "{deleted} of {allowed}: {case:?}"
        );
    }
}
