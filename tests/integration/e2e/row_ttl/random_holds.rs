//! Random data and changes of a job, against the manual's rule for held runs.

use aedile_tests_support::databases::Kind;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::json;

use super::fixture::{Fixture, config};

const JOBS: usize = 8;
const STEPS_PER_JOB: usize = 5;
const HOURS_PER_DAY: u32 = 24;
/// In hours, as are the ages. No age is close to a `ttl`.
const TTLS: [u32; 5] = [0, 3, 48, 480, 4800];
const AGES: [u32; 5] = [1, 10, 100, 1000, 10_000];

#[derive(Clone, Copy, Debug)]
struct Row {
    age: Option<u32>,
    is_done: bool,
    is_protected: bool,
}

#[derive(Clone, Copy, Debug)]
struct Selection {
    ttl: u32,
    only_done: bool,
}

/// Replaces the table's rows and the job's selection, and runs the job.
#[derive(Debug)]
struct Step {
    rows: Vec<Row>,
    selection: Selection,
    is_canary: bool,
    is_approved: bool,
}

fn step(runner: &mut TestRunner) -> Step {
    // Odds that differ by step give both uniform and mixed tables.
    let odds = prop::array::uniform3(select(&[0.0, 0.0, 0.3][..]));
    let rows = (odds, 0..AGES.len()).prop_flat_map(|([timeless, open, protected], youngest)| {
        let age = prop::option::weighted(0.99 - timeless, select(&AGES[youngest..]));
        let flags = [1.0 - open, protected].map(prop::bool::weighted);
        let row = (age, flags).prop_map(|(age, [is_done, is_protected])| Row {
            age,
            is_done,
            is_protected,
        });
        prop::collection::vec(row, 1..40)
    });
    let parts = (rows, select(&TTLS[..]), any::<[bool; 3]>());
    let (rows, ttl, [only_done, is_canary, is_approved]) =
        parts.new_tree(runner).unwrap().current();
    Step {
        rows,
        selection: Selection { ttl, only_done },
        is_canary,
        is_approved,
    }
}

impl Selection {
    fn can_expire(self, row: &Row) -> bool {
        row.age.is_some() && !row.is_protected && (row.is_done || !self.only_done)
    }

    fn deletes(self, row: &Row) -> bool {
        self.can_expire(row) && row.age > Some(self.ttl)
    }

    fn keeps_for_its_age(self, row: &Row) -> bool {
        self.can_expire(row) && row.age < Some(self.ttl)
    }

    fn is_covered_by(self, settled: Option<Self>) -> bool {
        settled.is_some_and(|old| old.only_done == self.only_done && old.ttl <= self.ttl)
    }
}

impl Step {
    fn expired(&self) -> usize {
        let rows = self.rows.iter();
        rows.filter(|row| self.selection.deletes(row)).count()
    }

    fn is_most_of(&self, rows: usize) -> bool {
        self.expired() * 5 > rows * 4
    }

    /// `longest` is the longest `ttl` that the job has had.
    fn is_held(&self, settled: Option<Selection>, longest: u32) -> bool {
        let (selection, rows) = (self.selection, self.rows.iter());
        let is_short = match settled {
            Some(settled) => selection.ttl < settled.ttl,
            None => selection.ttl < longest || (1..HOURS_PER_DAY).contains(&selection.ttl),
        };
        if is_short {
            let recent = rows.filter(|row| selection.keeps_for_its_age(row)).count();
            return self.is_most_of(self.expired() + recent);
        }
        !selection.is_covered_by(settled) && self.is_most_of(self.rows.len())
    }

    async fn fill(&self, fixture: &mut Fixture) {
        let mut statements = "DELETE FROM keeper; DELETE FROM t".to_owned();
        for (n, row) in self.rows.iter().enumerate() {
            let seen = match row.age {
                Some(age) => format!("datetime('now', '-{age} hours')"),
                None => "NULL".to_owned(),
            };
            statements += &format!("; INSERT INTO t VALUES ({n}, {seen}, {})", row.is_done);
            if row.is_protected {
                statements += &format!("; INSERT INTO keeper VALUES ({n})");
            }
        }
        fixture.sql(&statements).await;
    }

    async fn change(&self, fixture: &mut Fixture, is_first: bool) {
        let Selection { ttl, only_done } = self.selection;
        let condition = if only_done { "done" } else { "n >= 0" };
        let mut job = json!({"ttl": format!("{ttl}h"), "where": condition, "max-delete": null});
        if is_first {
            fixture.deploy(0, &job, &["--on-demand"]).await;
        } else if self.is_canary {
            // A candidate must differ from the live version.
            job["batch-size"] = json!(7);
            let (name, config) = (fixture.job(), config(&job));
            let instance = name.replace("row-ttl.", "--instance=");
            let flags = ["--canary=100", "--yes", "--plugin-config", &config];
            let deploy = ["plugin", "deploy", "row-ttl", &instance];
            fixture.json(0, &[&deploy[..], &flags].concat());
            fixture.json(0, &["plugin", "promote", &name]);
        } else {
            fixture.set(&job);
        }
    }

    fn remaining(&self) -> Vec<i64> {
        let rows = (0..).zip(&self.rows);
        let kept = rows.filter(|(_, row)| !self.selection.deletes(row));
        kept.map(|(n, _)| n).collect()
    }
}

#[tokio::test]
async fn exactly_the_runs_that_the_manual_names_are_held() {
    let mut fixture = Fixture::new(Kind::Sqlite).await;
    fixture
        .sql(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME, done boolean);
             CREATE TABLE keeper (n bigint REFERENCES t (n))",
        )
        .await;
    let mut runner = TestRunner::deterministic();
    let (mut held_for_table, mut held_for_ttl, mut passed) = (0, 0, 0);
    for _ in 0..JOBS {
        let (mut settled, mut longest) = (None, 0);
        for position in 0..STEPS_PER_JOB {
            let step = step(&mut runner);
            println!("{settled:?} {step:?}");
            step.fill(&mut fixture).await;
            step.change(&mut fixture, position == 0).await;
            longest = longest.max(step.selection.ttl);
            if step.is_held(settled, longest) {
                fixture.assert_held(step.expired() as u64).await;
                if step.is_most_of(step.rows.len()) {
                    held_for_table += 1;
                } else {
                    held_for_ttl += 1;
                }
                if !step.is_approved {
                    continue;
                }
                fixture.release(0);
            } else {
                fixture.run();
                passed += usize::from(step.expired() > 0);
            }
            assert_eq!(fixture.rows("t").await, step.remaining());
            if step.expired() > 0 || step.selection.is_covered_by(settled) {
                settled = Some(step.selection);
            }
        }
    }
    let kinds = [held_for_table, held_for_ttl, passed];
    assert!(kinds.iter().all(|&runs| runs >= 3), "{kinds:?}");
}
