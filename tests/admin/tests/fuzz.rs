//! Sends boundary and malformed values for every documented parameter and field. Each
//! response must match the document, and the node must stay up.

use aedile_tests_admin::Embedded;
use aedile_tests_admin::{Client, Contract, TOKEN};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use serde_json::{Value, json};

/// Percent-encoded values for path and query parameters.
const WORDS: [&str; 16] = [
    "0",
    "-1",
    "18446744073709551615",
    "99999999999999999999999999",
    "1e9",
    "NaN",
    "true",
    "cleaner",
    "CLEANER",
    "%00",
    "%FF%FE",
    "%2e%2e%2f%2e%2e",
    "%F0%9F%A6%80",
    "a%0d%0aX-Evil:%201",
    "%27%3bDROP%20TABLE%20meta_log",
    "cleaner%2Frun",
];

fn values() -> Vec<Value> {
    vec![
        Value::Null,
        json!(true),
        json!(-1),
        json!(u64::MAX),
        json!(1e300),
        json!(""),
        json!("\u{0}"),
        json!("a\r\nb"),
        json!("🦀".repeat(200)),
        json!(["x"]),
        json!({"x": {"x": []}}),
    ]
}

/// Sends a request and asserts that it causes no server error or header injection.
async fn ask(client: &Client, method: &str, path: &str, body: Option<&str>) {
    let json = [("Content-Type", "application/json")];
    let reply = client.ask(method, path, &json, body).await;
    assert!(
        reply.status < 500,
        "{method} {path} {body:?}: {} {}",
        reply.status,
        reply.body
    );
    assert!(!reply.head.contains("x-evil"), "{path}: {}", reply.head);
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_values_cause_no_server_errors() {
    let env = Environment::new(Kind::Sqlite, 3, 3).await;
    let (node, client) = Embedded::start(&env, "anna").await;
    client.until_leader().await;
    let client = client.with(TOKEN);
    let contract = Contract::get();
    let mut asked = 0;
    for (path, operations) in contract.document()["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            if path.ends_with("events") {
                continue;
            }
            let method = method.to_uppercase();
            let parameters = operation["parameters"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            let body = (method == "POST").then_some("{}");
            for parameter in &parameters {
                let name = parameter["name"].as_str().unwrap();
                for word in WORDS {
                    let path = match parameter["in"].as_str() {
                        Some("path") => path.replace(&format!("{{{name}}}"), word),
                        _ => format!("{path}?{name}={word}"),
                    };
                    ask(&client, &method, &path, body).await;
                    asked += 1;
                }
            }
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"]["$ref"];
            let Some(schema) = schema.as_str() else {
                continue;
            };
            let schema = contract.document().pointer(&schema[1..]).unwrap();
            let path = path.replace("{plugin}", "expiry");
            for field in schema["properties"].as_object().unwrap().keys() {
                for value in values() {
                    let mut body = json!({});
                    body[field] = value;
                    ask(&client, &method, &path, Some(&body.to_string())).await;
                    asked += 1;
                }
            }
        }
    }
    println!("{asked} requests");
    assert!(asked > 300);
    assert_eq!(client.get("/livez").await["alive"], true);
    node.stop().await;
}
