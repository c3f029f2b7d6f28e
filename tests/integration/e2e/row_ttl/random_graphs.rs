//! Random holds, cascades and isolation levels, and a writer that commits while a batch waits.
//!
//! The oracle is the committed data. It is read back before the run, and again with the writer's
//! changes while the batch still waits for them.

use std::collections::{BTreeMap, BTreeSet};

use aedile_tests_support::databases::{Cluster, Kind, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::fixture::{FRESH, Fixture, OLD};

aedile_tests_support::for_each_database!(exactly_what_the_committed_data_allows_is_deleted);

/// The URL of a disposable MySQL server, without a database, to use instead of MariaDB.
const MYSQL_URL: &str = "AEDILE_TEST_MYSQL_URL";
const LEVELS: [&str; 4] = [
    "READ COMMITTED",
    "REPEATABLE READ",
    "SERIALIZABLE",
    "READ UNCOMMITTED",
];
const CASES_PER_LEVEL: usize = 4;
const ROWS: i64 = 90;
/// The first rows form cycles of one, two and three, if the schema has any.
const RINGS: [(i64, i64); 6] = [(1, 1), (2, 3), (3, 2), (4, 5), (5, 6), (6, 4)];
/// The writer locks this row, which nothing keeps.
const LAST: i64 = ROWS;

type Rows = BTreeSet<i64>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    None,
    Fresh,
    /// `where` finds it in a table without a foreign key.
    Hold,
    /// `where` finds a flag on its row of a cascading table.
    FlaggedPart,
    /// The same in a table of `children`.
    OpenItem,
    /// A foreign key refers to it, which may not be enforced.
    Keeper,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    None,
    /// To the row this much earlier.
    Direct(i64),
    /// To that row's part.
    ThroughPart(i64),
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Add(Reason),
    Release,
    Reply,
}

#[derive(Debug)]
struct Case {
    /// It ends the names of its tables, for which statements have `#`.
    number: usize,
    rows: Vec<(Reason, Link)>,
    changes: Vec<(Change, i64)>,
    has_cycles: bool,
    has_children: bool,
    is_enforced: bool,
    is_indexed: bool,
    batch_size: u64,
}

fn case(runner: &mut TestRunner, number: usize) -> Case {
    use Reason::{FlaggedPart, Fresh, Hold, Keeper, OpenItem};
    let reasons = [Fresh, Hold, FlaggedPart, OpenItem];
    let reason = prop_oneof![
        12 => Just(Reason::None),
        4 => select(reasons.to_vec()),
        1 => Just(Keeper),
    ];
    let link = prop_oneof![
        3 => Just(Link::None),
        2 => (1..4_i64).prop_map(Link::Direct),
        1 => (1..4_i64).prop_map(Link::ThroughPart),
    ];
    let change = prop_oneof![
        3 => select(reasons[1..].to_vec()).prop_map(Change::Add),
        1 => Just(Change::Release),
        1 => Just(Change::Reply),
    ];
    let parts = (
        prop::collection::vec((reason, link), LAST as usize - 1),
        prop::collection::vec((change, LAST - 25..LAST), 1..12),
        any::<bool>(),
        select(&[30, 1000][..]),
    );
    let (rows, changes, is_indexed, batch_size) = parts.new_tree(runner).unwrap().current();
    Case {
        number,
        rows,
        changes,
        has_cycles: number % 2 == 1,
        has_children: number % 4 > 1,
        is_enforced: !number.is_multiple_of(3),
        is_indexed,
        batch_size,
    }
}

impl Case {
    fn spell(&self, text: &str) -> String {
        text.replace('#', &self.number.to_string())
    }

    fn schema(&self, kind: Kind) -> String {
        let key = |column: &str, table: &str| match kind {
            Kind::Sqlite => format!("ALTER TABLE t# ADD {column} bigint REFERENCES {table} (n)"),
            _ => format!(
                "ALTER TABLE t# ADD {column} bigint, ADD FOREIGN KEY ({column}) REFERENCES {table} (n)"
            ),
        };
        let cycles = if self.has_cycles {
            let (up, link) = (key("up", "t#"), key("link", "part#"));
            format!("{up} ON DELETE CASCADE; {link} ON DELETE CASCADE")
        } else {
            "ALTER TABLE t# ADD up bigint; ALTER TABLE t# ADD link bigint".to_owned()
        };
        let item_rule = if self.has_children {
            "NO ACTION"
        } else {
            "CASCADE"
        };
        let indexes = "CREATE INDEX by_time# ON t# (seen); CREATE INDEX by_up# ON t# (up);
            CREATE INDEX by_link# ON t# (link); CREATE INDEX by_keeper# ON keeper# (n);";
        format!(
            "CREATE TABLE t# (n bigint PRIMARY KEY, seen LOCAL_TIME);
             CREATE TABLE holds# (n bigint);
             CREATE TABLE part# (n bigint PRIMARY KEY, flag int, FOREIGN KEY (n) REFERENCES t# (n) ON DELETE CASCADE);
             CREATE TABLE item# (n bigint PRIMARY KEY, flag int, FOREIGN KEY (n) REFERENCES t# (n) ON DELETE {item_rule});
             CREATE TABLE keeper# (n bigint, CONSTRAINT keeps# FOREIGN KEY (n) REFERENCES t# (n));
             {cycles}; {}",
            if self.is_indexed { indexes } else { "" }
        )
    }

    fn data(&self) -> String {
        // A fifth of the table stays in any case, so that no run needs an approval.
        let row = |n| format!("({n}, {})", if n <= LAST { OLD } else { FRESH });
        let rows: Vec<_> = (1..=LAST + ROWS / 3).map(row).collect();
        let mut statements = vec![
            format!("INSERT INTO t# (n, seen) VALUES {}", rows.join(", ")),
            "INSERT INTO part# SELECT n, 0 FROM t#".to_owned(),
        ];
        statements.extend(RINGS.map(|(n, up)| format!("UPDATE t# SET up = {up} WHERE n = {n}")));
        for (n, (_, link)) in (1..).zip(&self.rows).skip(RINGS.len()) {
            statements.push(match link {
                Link::None => format!("INSERT INTO item# VALUES ({n}, 0)"),
                Link::Direct(back) => format!("UPDATE t# SET up = n - {back} WHERE n = {n}"),
                Link::ThroughPart(back) => format!("UPDATE t# SET link = n - {back} WHERE n = {n}"),
            });
        }
        statements.extend(
            (1..)
                .zip(&self.rows)
                .filter_map(|(n, &(reason, _))| give(reason, n)),
        );
        statements.join("; ")
    }

    fn writes(&self) -> String {
        let write = |(position, &(change, n))| match change {
            Change::Add(reason) => give(reason, n),
            Change::Release => Some(format!("DELETE FROM holds# WHERE n >= {n}")),
            Change::Reply => Some(format!(
                "INSERT INTO t# (n, seen, up) VALUES ({}, {FRESH}, {n})",
                1000 + position
            )),
        };
        let writes: Vec<_> = (0..).zip(&self.changes).filter_map(write).collect();
        self.spell(&writes.join("; "))
    }

    fn config(&self) -> Value {
        let condition = "n NOT IN (SELECT n FROM holds#) \
            AND NOT EXISTS (SELECT 1 FROM part# WHERE part#.n = t#.n AND flag = 1) \
            AND NOT EXISTS (SELECT 1 FROM item# WHERE item#.n = t#.n AND flag = 1)";
        json!({
            "table": self.spell("t#"),
            "where": self.spell(condition),
            "children": self.has_children.then(|| [self.spell("item#")]),
            "batch-size": self.batch_size,
            "max-delete": null,
        })
    }

    async fn create(&self, fixture: &mut Fixture) {
        let kind = fixture.kind();
        (fixture.sql(&self.spell(&(self.schema(kind) + &self.data())))).await;
        if kind == Kind::Postgres && self.number % 3 == 1 {
            fixture.pad(&self.spell("t#")).await;
        }
        // SQLite always enforces them.
        let disable = match kind {
            Kind::Postgres if !self.is_enforced => {
                "DO $$ BEGIN EXECUTE (SELECT string_agg(format('ALTER TABLE t# DISABLE TRIGGER %I', tgname), ';')
                 FROM pg_trigger JOIN pg_constraint k ON k.oid = tgconstraint
                 WHERE conname = 'keeps#' AND tgrelid = confrelid); END $$"
            }
            Kind::Mariadb if self.is_enforced => "SET GLOBAL foreign_key_checks = 1",
            Kind::Mariadb => "SET GLOBAL foreign_key_checks = 0",
            _ => return,
        };
        fixture.sql(&self.spell(disable)).await;
    }
}

/// The statement that gives a row a reason to stay.
fn give(reason: Reason, n: i64) -> Option<String> {
    Some(match reason {
        Reason::None => return None,
        Reason::Fresh => format!("UPDATE t# SET seen = {FRESH} WHERE n = {n}"),
        Reason::Hold => format!("INSERT INTO holds# VALUES ({n})"),
        Reason::FlaggedPart => format!("UPDATE part# SET flag = 1 WHERE n = {n}"),
        Reason::OpenItem => format!("UPDATE item# SET flag = 1 WHERE n = {n}"),
        Reason::Keeper => format!("INSERT INTO keeper# VALUES ({n})"),
    })
}

/// The data at one moment.
#[derive(Debug)]
struct Data {
    rows: Rows,
    /// The rows that have a reason of their own to stay.
    with_reason: Rows,
    /// For each row, the one whose delete cascades to it.
    parents: BTreeMap<i64, i64>,
}

impl Data {
    async fn read(raw: &mut Raw, case: &Case) -> Self {
        let mut read = async |query: &str| raw.integers(&case.spell(query)).await.unwrap();
        let reasons = format!(
            "SELECT n FROM t# WHERE seen > {OLD} UNION SELECT n FROM holds# UNION SELECT n FROM keeper#
             UNION SELECT n FROM part# WHERE flag = 1 UNION SELECT n FROM item# WHERE flag = 1"
        );
        let linked = "FROM t# WHERE coalesce(up, link) IS NOT NULL ORDER BY n";
        let children = read(&format!("SELECT n {linked}")).await;
        let parents = read(&format!("SELECT coalesce(up, link) {linked}")).await;
        let parents = children.into_iter().zip(parents);
        Self {
            rows: Rows::from_iter(read("SELECT n FROM t#").await),
            with_reason: Rows::from_iter(read(&reasons).await),
            parents: parents.filter(|_| case.has_cycles).collect(),
        }
    }

    /// The rows that have a reason to stay, or whose delete would take along one that has.
    fn kept(&self) -> Rows {
        let mut kept = Rows::new();
        for &n in self.with_reason.intersection(&self.rows) {
            let mut next = Some(n);
            while let Some(n) = next.filter(|&n| kept.insert(n)) {
                next = self.parents.get(&n).copied();
            }
        }
        &kept & &self.rows
    }
}

/// Waits until the job waits for the writer.
async fn until_blocked(fixture: &Fixture) {
    if fixture.kind() == Kind::Postgres {
        return fixture.until_blocked().await;
    }
    // InnoDB refreshes this list only after a tenth of a second without a reader.
    let waits = "SELECT count(*) FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT'";
    let mut observer = Raw::connect(&fixture.url).await.unwrap();
    let is_blocked = async || {
        observer.run("DO SLEEP(0.11)").await.unwrap();
        (observer.integers(waits).await.unwrap() == [1]).then_some(())
    };
    until("the job waits for a lock", BOUND, is_blocked).await;
}

/// Returns the number of rows that only the writer has saved.
async fn check(fixture: &mut Fixture, case: &Case, level: &str) -> usize {
    let what = format!("{level}: {case:?}");
    case.create(fixture).await;
    let before = Data::read(&mut fixture.raw, case).await;
    let preview = fixture.preview(&case.config()).await;
    let previewed: usize = preview.split(' ').nth(2).unwrap().parse().expect(&preview);
    assert!(
        previewed >= before.rows.len() - before.kept().len(),
        "{preview}\n{what}"
    );
    fixture.deploy(0, &case.config(), &["--on-demand"]).await;

    let lock = |table: &str| format!("BEGIN; SELECT n FROM {table} WHERE n = {LAST} FOR UPDATE");
    let begin = match fixture.kind() {
        Kind::Sqlite => "BEGIN IMMEDIATE".to_owned(),
        _ if case.number % 3 == 2 => lock("t#"),
        // MySQL cascades only while it enforces keys.
        Kind::Mariadb if !case.is_enforced => lock("t#"),
        _ => lock("part#"),
    };
    (fixture.sql(&format!("{}; {}", case.spell(&begin), case.writes()))).await;
    let request = fixture.request();
    if fixture.kind() != Kind::Sqlite {
        until_blocked(fixture).await;
    }
    let committed = Data::read(&mut fixture.raw, case).await;
    fixture.sql("COMMIT").await;
    fixture.finish(0, &request);
    assert!(before.kept().is_subset(&committed.rows), "{what}");
    let after = Data::read(&mut fixture.raw, case).await;
    assert!(
        committed.kept().is_subset(&after.rows),
        "{committed:?}\n{after:?}\n{what}"
    );

    // The run may have passed a row before the writer released it.
    fixture.run();
    let last = Data::read(&mut fixture.raw, case).await;
    assert_eq!(last.rows, committed.kept(), "{committed:?}\n{what}");
    let with_part = Rows::from_iter(fixture.rows(&case.spell("part#")).await);
    assert!(
        last.rows.range(..=LAST).all(|n| with_part.contains(n)),
        "{what}"
    );
    (&committed.kept() - &before.kept()).range(..=LAST).count()
}

async fn exactly_what_the_committed_data_allows_is_deleted(kind: Kind) {
    let mut server = None;
    let mut fixture = match (kind, std::env::var(MYSQL_URL).ok()) {
        (Kind::Mariadb, Some(url)) => {
            Fixture::at(&format!("{url}/mysql"), url + "/app", kind).await
        }
        (Kind::Mariadb, None) => {
            Fixture::on(server.insert(Cluster::mariadb().await.unwrap()), kind).await
        }
        _ => Fixture::new(kind).await,
    };
    let mut url = fixture.url.clone();
    match kind {
        Kind::Postgres => {
            url = fixture.app.role(&[]).await.unwrap();
            (fixture.sql("ALTER DEFAULT PRIVILEGES GRANT SELECT, DELETE ON TABLES TO PUBLIC"))
                .await;
        }
        Kind::Mariadb => {
            (fixture.sql("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")).await
        }
        Kind::Sqlite => fixture.sql("PRAGMA journal_mode = WAL").await,
    }
    fixture.configure("", &url, "lock-timeout = '1m'");
    let (mut runner, mut saved) = (TestRunner::deterministic(), 0);
    for (round, level) in LEVELS.into_iter().enumerate() {
        let set_level = match kind {
            Kind::Postgres => format!(
                "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET default_transaction_isolation = %L',
                 current_database(), '{level}'); END $$"
            ),
            Kind::Mariadb => format!("SET GLOBAL TRANSACTION ISOLATION LEVEL {level}"),
            Kind::Sqlite => "SELECT 1".to_owned(),
        };
        fixture.sql(&set_level).await;
        for number in round * CASES_PER_LEVEL..(round + 1) * CASES_PER_LEVEL {
            saved += check(&mut fixture, &case(&mut runner, number), level).await;
        }
    }
    assert!(saved >= LEVELS.len() * CASES_PER_LEVEL, "{saved}");
}
