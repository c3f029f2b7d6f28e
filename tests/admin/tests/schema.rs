//! Property-based API testing with schemathesis, driven by the OpenAPI document.

use aedile_tests_admin::Embedded;
use aedile_tests_admin::TOKEN;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::tools::{packaged, passes};

/// Maximum number of requests per operation.
const EACH: &str = "40";
/// The checks applied to each response.
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,\
                      response_schema_conformance,unsupported_method";

#[tokio::test(flavor = "multi_thread")]
async fn generated_requests_cause_no_server_errors() {
    let env = Environment::new(Kind::Sqlite, 3, 3).await;
    let (node, client) = Embedded::start(&env, "anna").await;
    client.until_leader().await;
    let mut tool = packaged("admin", "schemathesis");
    tool.current_dir(env.dir())
        .arg("run")
        .arg(format!("http://{}/api/v1/openapi.json", client.address))
        .args(["--header", &format!("Authorization:Bearer {TOKEN}")])
        .args(["--checks", CHECKS])
        .args(["--phases", "coverage,fuzzing"])
        // A stream of events does not end.
        .args(["--exclude-path-regex", "events$"])
        .args(["--max-examples", EACH, "--max-time", "30", "--seed", "1"])
        .args(["--request-timeout", "20", "--warnings", "off", "--no-color"]);
    let printed = tokio::task::spawn_blocking(move || passes(&mut tool)).await;
    println!("{}", printed.unwrap());
    assert_eq!(client.get("/livez").await["alive"], true);
    node.stop().await;
}
