//! The latest breakdown of the store.

use aedile_tests_admin::Embedded;
use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use serde_json::{Value, json};

const LATEST: &str = "/api/v1/usage";
const REFRESH: &str = "/api/v1/usage/refresh";

/// Requests a scan and waits for its end.
pub(crate) async fn refresh(client: &Client) -> Value {
    assert_eq!(client.post(REFRESH, &json!({})).await.status, 200);
    client
        .until("the end of the scan", LATEST, |latest| {
            latest["refreshing"] == false
        })
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_breakdown_outlasts_its_node_and_a_failed_refresh() {
    let env = Environment::new(Kind::Sqlite, 3, 0).await;
    let (node, client) = Embedded::start(&env, "a").await;
    assert_eq!(client.post(REFRESH, &json!({})).await.status, 401);
    let nothing = json!({"usage": null, "age_ms": null, "refreshing": false, "error": null});
    assert_eq!(client.get(LATEST).await, nothing);
    let first = refresh(&client.with(TOKEN)).await;
    assert_eq!(
        first["usage"]["categories"]["live"]["objects"], 3,
        "{first}"
    );
    node.stop().await;

    let (_node, client) = Embedded::start(&env, "b").await;
    client.until_leader().await;
    std::fs::remove_dir_all(env.objects()).unwrap();
    let second = refresh(&client.with(TOKEN)).await;
    assert!(
        second["error"].to_string().contains("does not exist"),
        "{second}"
    );
    assert_eq!(second["usage"], first["usage"]);
    assert!(second["age_ms"].as_u64() > first["age_ms"].as_u64());
}
