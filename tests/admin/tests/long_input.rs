//! No route repeats oversized input in an error.

use aedile_tests_admin::{Contract, Reply, TOKEN};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use serde_json::json;

/// Just below the limit on a request's body.
const INPUT_BYTES: usize = 15_000;
const MAX_ERROR_BYTES: usize = 3000;

#[track_caller]
fn assert_short_refusal(reply: &Reply, route: &str) {
    let Reply { status, body, .. } = reply;
    assert!(
        (400..500).contains(status) && body.len() < MAX_ERROR_BYTES,
        "{route}: {status}, {} bytes: {body:.500}",
        body.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_shorten_long_paths_queries_and_bodies() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = crate::start(&env, "anna", &[]).await;
    client.until_leader().await;
    let client = client.with(TOKEN);
    let long = "x".repeat(INPUT_BYTES);
    for (route, operations) in Contract::get().document()["paths"].as_object().unwrap() {
        let path = |value: &str| {
            let segments = route.split('/');
            let filled = segments.map(|segment| {
                if segment.starts_with('{') {
                    value
                } else {
                    segment
                }
            });
            Vec::from_iter(filled).join("/")
        };
        let has_parameter = route.contains('{');
        if operations["get"].is_object() && has_parameter {
            assert_short_refusal(&client.ask("GET", &path(&long), &[], None).await, route);
        }
        if operations["post"].is_object() {
            let unknown_field = json!({long.as_str(): 1});
            assert_short_refusal(&client.post(&path("cleaner"), &unknown_field).await, route);
            if has_parameter {
                assert_short_refusal(&client.post(&path(&long), &json!({})).await, route);
            }
        }
    }
    for start in ["/", "/api/v1/runs?", "/api/v1/schedule?cron="] {
        let path = format!("{start}{long}");
        assert_short_refusal(&client.ask("GET", &path, &[], None).await, start);
    }
}
