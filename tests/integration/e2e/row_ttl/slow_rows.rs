//! Rows whose delete takes longer than a batch or a tick may.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::{Fixture, OLD};

aedile_tests_support::for_each_database!(
    a_row_with_endless_children_blocks_no_other,
    a_row_with_an_endless_cascade_blocks_no_other,
);
aedile_tests_support::for_each_server!(a_slow_row_that_fits_a_tick_goes_last);

const SHORT_TICKS: [&str; 2] = ["--on-demand", "--limit=wall=9s"];

/// A table of 40 expired rows with a child each. Deleting the tenth child takes this long, or for
/// ever on SQLite.
async fn with_slow_child(kind: Kind, action: &str, seconds: u32) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.fill(40, "n > 0").await;
    let trigger = match kind {
        Kind::Postgres => format!(
            "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 PERFORM pg_sleep({seconds}) WHERE OLD.n = 10; RETURN OLD; END $$;
             CREATE CONSTRAINT TRIGGER slow AFTER DELETE ON child INITIALLY DEFERRED
             FOR EACH ROW EXECUTE FUNCTION slow()"
        ),
        // A cascade fires no trigger there.
        Kind::Mariadb => format!(
            "CREATE TRIGGER slow BEFORE DELETE ON {} FOR EACH ROW
             IF OLD.n = 10 THEN DO SLEEP({seconds}); END IF",
            if action.is_empty() { "child" } else { "t" }
        ),
        Kind::Sqlite => "CREATE VIEW endless AS
                 WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s) SELECT n FROM s;
             CREATE TRIGGER slow BEFORE DELETE ON child WHEN OLD.n = 10
             BEGIN SELECT count(*) FROM endless; END"
            .to_owned(),
    };
    fixture
        .sql(&format!(
            "CREATE TABLE child (n bigint PRIMARY KEY, FOREIGN KEY (n) REFERENCES t (n) {action});
             INSERT INTO child SELECT n FROM t; {trigger}"
        ))
        .await;
    fixture
}

/// Two runs must delete every row but the tenth, and so must a third once that is quick.
async fn assert_only_the_slow_row_stays(fixture: &mut Fixture) {
    assert_eq!(fixture.run()["request"]["done_items"], 39);
    assert_eq!(fixture.rows("t").await, [10]);
    assert_eq!(fixture.rows("child").await, [10]);
    assert_eq!(fixture.kept().await.slow, 1);
    let defeat = fixture.key("slow").unwrap();

    (fixture.sql(&format!("INSERT INTO t VALUES (41, {OLD})"))).await;
    assert_eq!(fixture.run()["request"]["done_items"], 1);
    assert_eq!(fixture.key("slow"), Some(defeat));

    let removal = match fixture.kind() {
        Kind::Postgres => "DROP TRIGGER slow ON child",
        _ => "DROP TRIGGER slow",
    };
    fixture.sql(removal).await;
    assert_eq!(fixture.run()["request"]["done_items"], 1);
    assert_eq!(fixture.key("slow"), None);
}

async fn a_row_with_endless_children_blocks_no_other(kind: Kind) {
    let mut fixture = with_slow_child(kind, "", 3600).await;
    (fixture.deploy(0, &json!({"children": ["child"]}), &SHORT_TICKS)).await;
    assert_only_the_slow_row_stays(&mut fixture).await;
}

async fn a_row_with_an_endless_cascade_blocks_no_other(kind: Kind) {
    let mut fixture = with_slow_child(kind, "ON DELETE CASCADE", 3600).await;
    fixture.deploy(0, &json!({}), &SHORT_TICKS).await;
    assert_only_the_slow_row_stays(&mut fixture).await;
}

async fn a_slow_row_that_fits_a_tick_goes_last(kind: Kind) {
    let mut fixture = with_slow_child(kind, "", 4).await;
    assert_eq!(fixture.expire(&json!({"children": ["child"]})).await, 40);
    assert_eq!(fixture.kept().await.slow, 0);
}
