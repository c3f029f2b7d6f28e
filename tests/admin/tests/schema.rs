//! Requests that schemathesis makes of the API's own document.

use aedile_tests_admin::TOKEN;
use aedile_tests_e2e::site::Site;
use aedile_tests_e2e::tools::{packaged, passes};
use aedile_tests_support::databases::Kind;

use crate::start;

/// How many requests each operation gets, at most.
const EACH: &str = "40";
/// What must hold of each answer.
const CHECKS: &str = "not_a_server_error,status_code_conformance,content_type_conformance,\
                      response_schema_conformance,unsupported_method";

#[tokio::test(flavor = "multi_thread")]
async fn no_request_that_the_document_gives_rise_to_fails_inside() {
    let site = Site::new(Kind::Sqlite, 3, 3).await;
    let (mut node, client) = start(&site, "anna", &[]).await;
    client
        .until("a node that is ready", "/api/v1/status", |status| {
            status["ready"]["ready"] == true && status["leader"]["here"] == true
        })
        .await;
    let mut tool = packaged("admin", "schemathesis");
    tool.current_dir(site.dir())
        .arg("run")
        .arg(format!("http://{}/api/v1/openapi.json", client.address))
        .args(["--header", &format!("Authorization:Bearer {TOKEN}")])
        .args(["--checks", CHECKS])
        .args(["--phases", "coverage,fuzzing"])
        // The stream of events does not end.
        .args(["--exclude-path", "/api/v1/events"])
        .args(["--max-examples", EACH, "--max-time", "30", "--seed", "1"])
        .args(["--request-timeout", "20", "--warnings", "off", "--no-color"]);
    let said = tokio::task::spawn_blocking(move || passes(&mut tool)).await;
    println!("{}", said.unwrap());
    assert_eq!(node.ended(), None);
    assert_eq!(client.get("/livez").await["alive"], true);
    assert_eq!(node.stop(), Some(0));
}
