//! PostgreSQL's row security, on the job's table and on those that `where` reads.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::json;

use super::fixture::{Fixture, OLD, REFUSED};

const UNLESS_HELD: &str = "n NOT IN (SELECT n FROM holds)";

/// Ten expired rows, of which `holds` names the first three, and a job with a login of its own.
async fn fixture() -> Fixture {
    let mut fixture = Fixture::new(Kind::Postgres).await;
    fixture.fill(10, "true").await;
    (fixture.sql("CREATE TABLE holds AS SELECT n FROM t WHERE n <= 3")).await;
    let grants = ["SELECT, DELETE ON t", "SELECT ON holds"];
    let login = fixture.app.role(&grants).await.unwrap();
    fixture.configure("", &login, "lock-timeout = '1m'");
    fixture
}

async fn refill(fixture: &mut Fixture) {
    let rows = format!("SELECT n, {OLD} FROM generate_series(1, 10) n");
    (fixture.sql(&format!("TRUNCATE t; INSERT INTO t {rows}"))).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_policy_that_arrives_later_stops_the_job() {
    let mut fixture = fixture().await;
    let job = json!({"where": UNLESS_HELD});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    for (change, is_complete) in [
        ("ALTER TABLE holds ENABLE ROW LEVEL SECURITY", false),
        ("CREATE POLICY a ON holds FOR DELETE USING (true)", false),
        ("CREATE POLICY b ON holds TO pg_monitor USING (true)", false),
        ("CREATE POLICY c ON holds USING (n > 1)", false),
        ("CREATE POLICY d ON holds FOR SELECT USING (true)", true),
        (
            "CREATE POLICY e ON holds AS RESTRICTIVE USING (n > 1)",
            false,
        ),
    ] {
        refill(&mut fixture).await;
        fixture.sql(change).await;
        if is_complete {
            fixture.run();
        } else {
            assert!(fixture.fail().await.contains("public.holds"), "{change}");
        }
        let remaining = if is_complete { 3 } else { 10 };
        assert_eq!(fixture.rows("t").await.len(), remaining, "{change}");
    }
    let accepting = json!({"where": UNLESS_HELD, "row-security": "accept"});
    assert_eq!(fixture.expire(&accepting).await, 8);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn views_and_functions_are_followed_with_the_role_that_they_use() {
    let mut fixture = fixture().await;
    fixture
        .sql(
            "ALTER TABLE holds ENABLE ROW LEVEL SECURITY; ALTER TABLE t ADD holds int;
             CREATE VIEW as_owner AS TABLE holds;
             CREATE VIEW as_user WITH (security_invoker = on) AS TABLE holds;
             CREATE VIEW nested AS TABLE as_user;
             CREATE VIEW as_other AS TABLE holds; ALTER VIEW as_other OWNER TO pg_read_all_data;
             CREATE FUNCTION is_held(m bigint) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN
                 RETURN EXISTS (SELECT FROM holds WHERE n = m); END $$;
             CREATE FUNCTION calls(m bigint) RETURNS boolean RETURN is_held(m);
             CREATE VIEW calling AS SELECT n FROM t WHERE is_held(n);
             CREATE FUNCTION dynamic() RETURNS SETOF bigint LANGUAGE plpgsql AS $$ BEGIN
                 RETURN QUERY EXECUTE 'TABLE ho' || 'lds'; END $$;
             CREATE FUNCTION definer(m bigint) RETURNS boolean SECURITY DEFINER RETURN is_held(m);
             CREATE FUNCTION held(r t) RETURNS boolean RETURN is_held(r.n);
             GRANT SELECT ON as_owner, as_user, nested, as_other, calling TO PUBLIC",
        )
        .await;
    for hidden in [
        "n NOT IN (TABLE as_user)",
        "n NOT IN (TABLE nested)",
        "n NOT IN (TABLE as_other)",
        "n NOT IN (TABLE calling)",
        "n > 9 OR NOT calls(n)",
        "n NOT IN (SELECT dynamic())",
        "NOT t.held",
        "query_to_xml('TABLE holds', true, true, '')::text = ''",
    ] {
        (fixture.assert_refused(&json!({"where": hidden}), "where")).await;
    }
    for complete in [
        "n NOT IN (TABLE as_owner)",
        "NOT definer(n)",
        "holds IS NULL AND t.n IN (SELECT generate_series(4, 10))",
    ] {
        refill(&mut fixture).await;
        fixture.expire(&json!({"where": complete})).await;
        assert_eq!(fixture.rows("t").await, [1, 2, 3], "{complete}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_policy_that_arrives_during_a_tick_deletes_no_held_row() {
    let mut fixture = fixture().await;
    let job = json!({"where": UNLESS_HELD, "batch-size": 1});
    fixture.deploy(0, &job, &["--on-demand"]).await;
    // The tick passes its first check, and then waits for the migration's lock.
    (fixture.sql("BEGIN; ALTER TABLE holds ENABLE ROW LEVEL SECURITY")).await;
    let queued = fixture.json(0, &["plugin", "run", &fixture.job()]);
    let waiting =
        "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'holds'::regclass";
    let mut observer = fixture.app.raw().await.unwrap();
    until("the job waits", BOUND, async || {
        (observer.integers(waiting).await.unwrap() == [1]).then_some(())
    })
    .await;
    fixture.sql("COMMIT").await;
    let request = queued["request"]["id"].as_str().unwrap();
    fixture.json(REFUSED, &["runs", "show", request, "--wait=2m"]);
    assert_eq!(fixture.rows("t").await.len(), 10);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_jobs_own_table_needs_policies_for_its_login() {
    let mut fixture = fixture().await;
    let accepting = json!({"row-security": "accept"});
    fixture.deploy(0, &accepting, &["--on-demand"]).await;
    for change in [
        "ALTER TABLE t ENABLE ROW LEVEL SECURITY",
        "CREATE POLICY reads ON t FOR SELECT USING (n > 5)",
    ] {
        fixture.sql(change).await;
        assert!(fixture.fail().await.contains("row security"), "{change}");
    }
    (fixture.sql("CREATE POLICY deletes ON t FOR DELETE USING (true)")).await;
    assert!(fixture.preview(&json!({})).await.contains("row security"));
    assert_eq!(fixture.run()["request"]["done_items"], 5);
    let summary = fixture.run()["run"]["summary"].to_string();
    assert!(summary.contains("row security"), "{summary}");

    let unless_latest = "EXISTS (SELECT FROM t later WHERE later.n > t.n)";
    (fixture.assert_refused(&json!({"where": unless_latest}), "where")).await;
    assert_eq!(fixture.expire(&json!({"where": "t.n > 0"})).await, 0);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_hold_is_not_hidden_from_the_tables_own_policy_or_trigger() {
    let mut fixture = fixture().await;
    fixture
        .sql(
            "ALTER TABLE holds ENABLE ROW LEVEL SECURITY; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
             CREATE POLICY members ON t USING (n > 9 OR n IN (TABLE holds));
             CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                 IF OLD.n IN (TABLE holds) THEN RAISE 'held'; END IF; RETURN OLD; END $$",
        )
        .await;
    // A row that is hidden from this policy can only keep more.
    assert_eq!(fixture.expire(&json!({})).await, 1);
    fixture
        .sql("CREATE POLICY holds ON t USING (n NOT IN (TABLE holds))")
        .await;
    fixture.fail().await;
    fixture
        .sql("CREATE POLICY every_row ON t USING (true)")
        .await;
    fixture.preview(&json!({})).await;
    fixture
        .sql("CREATE TRIGGER hold BEFORE DELETE ON t FOR EACH ROW EXECUTE FUNCTION hold()")
        .await;
    fixture.fail().await;
    assert_eq!(fixture.rows("t").await.len(), 9);
    fixture.sql("ALTER FUNCTION hold SECURITY DEFINER").await;
    fixture.run();
    assert_eq!(fixture.rows("t").await, [1, 2, 3]);
}
