//! The leader releases the lease on request.

use aedile_tests_admin::Embedded;
use aedile_tests_admin::TOKEN;
use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use serde_json::json;

async fn a_leader_steps_down_and_another_leads(kind: Kind) {
    let env = Environment::new(kind, 5, 5).await;
    let (_anna, anna) = Embedded::start(&env, "anna").await;
    let leads = |status: &serde_json::Value| status["leader"]["here"] == true;
    anna.until("anna leads", "/api/v1/status", leads).await;
    let (_bert, bert) = Embedded::start(&env, "bert").await;
    bert.until("bert follows", "/api/v1/status", |status| {
        let holder = status["leader"]["holder"].as_str();
        holder.is_some_and(|holder| holder.starts_with("anna"))
    })
    .await;

    // The request goes to the follower and reaches the leader through the log.
    let order = json!({"cool_down_ms": 600_000, "who": "ann", "why": "kernel update"});
    let asked = bert
        .with(TOKEN)
        .post("/api/v1/lease/step-down", &order)
        .await;
    assert_eq!(asked.status, 200, "{}", asked.body);
    bert.until("bert leads", "/api/v1/status", leads).await;
    let status = anna.get("/api/v1/status").await;
    assert_eq!(status["node"]["detail"], "it has stepped down");
    // The former leader still learns the new holder from the database poll.
    anna.until("anna knows of bert", "/api/v1/status", |status| {
        let holder = status["leader"]["holder"].as_str();
        holder.is_some_and(|holder| holder.starts_with("bert"))
    })
    .await;

    // Step down from the CLI. The request applies to bert's current term only, and anna is
    // still cooling down, so bert acquires the lease again.
    let args = [
        "lease",
        "step-down",
        "--meta-url",
        env.url(),
        "--json",
        "--cool-down",
        "0s",
    ];
    let report = binary::json_for(0, &args);
    assert!(
        report["holder"].as_str().unwrap().starts_with("bert"),
        "{report}"
    );
    let epoch = report["epoch"].as_u64().unwrap();
    let status = bert
        .until("bert leads anew", "/api/v1/status", |status| {
            status["leader"]["here"] == true && status["leader"]["epoch"].as_u64() > Some(epoch)
        })
        .await;
    // The request is removed, so it cannot affect the next leader.
    let mut raw = env.raw().await;
    let state = aedile_tests_support::inspect::state(&mut raw).await;
    assert_eq!(state.kv_scan("aedile/lease/", None).count(), 0);
    raw.close().await.unwrap();
    assert_eq!(status["node"]["role"], "holder");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_steps_down_and_another_leads_on_sqlite() {
    a_leader_steps_down_and_another_leads(Kind::Sqlite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_steps_down_and_another_leads_on_postgres() {
    a_leader_steps_down_and_another_leads(Kind::Postgres).await;
}
