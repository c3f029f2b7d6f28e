//! The API finds runs that a busier plugin has pushed out of the node's memory.

use aedile_clock::UnixMillis;
use aedile_log::{LogOptions, RunRecord, record_runs};
use aedile_tests_admin::TOKEN;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::logs::open;
use serde_json::{Value, json};

use crate::start;

const RUN_ID: &str = "cc3ed88a824c1035456fb71e59202390";

fn run(plugin: &str, time: i64, outcome: &str, mut detail: Value) -> RunRecord {
    detail["trigger"] = "schedule".into();
    RunRecord {
        id: 0,
        plugin: plugin.to_owned(),
        version: "1.0.0".to_owned(),
        digest: "0".repeat(64),
        node: "10.0.0.1".to_owned(),
        epoch: 1,
        started: UnixMillis(time),
        ended: UnixMillis(time),
        outcome: outcome.to_owned(),
        summary: String::new(),
        detail,
    }
}

fn times(list: &Value) -> Vec<i64> {
    let runs = list["runs"].as_array().unwrap().iter();
    runs.map(|run| run["ended"].as_i64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_poller_hides_no_other_run() {
    let env = Environment::new(Kind::Sqlite, 5, 0).await;
    let log = open(env.url(), LogOptions::default()).await.unwrap();
    let mut runs = vec![
        run("job.7", 1, "trap", json!({"run_id": RUN_ID})),
        run("job.7", 2, "done", json!({"done": 0, "failed": 3})),
        run("job.7", 3, "done", json!({"done": 1, "failed": 3})),
        run(
            "cleaner",
            4,
            "done",
            json!({"objects": {"denied": [[1, 1]]}}),
        ),
    ];
    runs.extend((100..400).map(|time| run("poller", time, "done", json!({}))));
    record_runs(&log, runs).await.unwrap();
    let (_node, client) = start(&env, "anna", &[]).await;
    client.until_leader().await;
    let list = async |query: &str| times(&client.get(&format!("/api/v1/runs?{query}")).await);
    assert_eq!(list("plugin=job.7").await, [3, 2, 1]);
    assert_eq!(list("plugin=job.7&since=2").await, [3, 2]);
    assert_eq!(list("failed=true&limit=1").await, [2]);
    assert_eq!(list("failed=true").await, [2, 1]);
    assert_eq!(list("plugin=poller&limit=1000").await.len(), 300);
    for name in ["job.7.1.1.10.0.0.1", RUN_ID] {
        assert_eq!(
            client
                .with(TOKEN)
                .get(&format!("/api/v1/runs/{name}"))
                .await["outcome"],
            "trap"
        );
    }
    let object = client.get("/api/v1/objects/1").await;
    assert_eq!(object["deletions"][0]["outcome"], "denied");

    record_runs(&log, vec![run("job.7", 500, "trap", json!({}))])
        .await
        .unwrap();
    let has_all = |list: &Value| times(list) == [500, 2, 1];
    client
        .until("the new failure", "/api/v1/runs?failed=true", has_all)
        .await;
    log.close().await;
}
