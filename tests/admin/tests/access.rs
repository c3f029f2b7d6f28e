//! Authentication, origin checks and request limits.

use aedile_tests_admin::Embedded;
use std::io::ErrorKind;

use aedile_tests_admin::{Client, Contract, TOKEN};
use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tokio::net::TcpStream;

const DISABLE: &str = "/api/v1/plugins/cleaner/disable";

#[tokio::test(flavor = "multi_thread")]
async fn nothing_changes_without_the_token() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = crate::start(&env, "anna", &[]).await;
    let refused = client.post(DISABLE, &json!({})).await;
    assert_eq!(
        (refused.status, refused.header("www-authenticate")),
        (401, "bearer")
    );
    for wrong in ["the-token-of-the-test", "the-token-of-the-testS", "", "x"] {
        let wrong = client.with(wrong);
        assert_eq!(wrong.post(DISABLE, &json!({})).await.status, 401);
        // An invalid token is rejected even where none is required.
        assert_eq!(
            wrong.ask("GET", "/api/v1/status", &[], None).await.status,
            401
        );
    }
    let metrics = client.ask("GET", "/metrics", &[], None).await.body;
    assert!(
        metrics.contains("aedile_admin_refused_total{reason=\"token\"} 8"),
        "{metrics}"
    );
    assert_eq!(
        client.with(TOKEN).post(DISABLE, &json!({})).await.status,
        200
    );

    // A node without a configured token is read-only.
    let node = env.node("bert", &["--admin", "127.0.0.1:0"]);
    let open = Client::of(&node).await;
    assert_eq!(open.get("/api/v1/status").await["writes"], false);
    let refused = open.with(TOKEN).post(DISABLE, &json!({})).await;
    assert!(
        refused.status == 403 && refused.body.contains("--admin-token-file"),
        "{}",
        refused.body
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_origin_requests_are_rejected() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = Embedded::start(&env, "anna").await;
    let status = "/api/v1/status";
    let port = client.address.port();
    // DNS rebinding.
    let host = format!("evil.example:{port}");
    let reply = client.ask("GET", status, &[("Host", &host)], None).await;
    assert_eq!(reply.status, 403, "{}", reply.body);
    let host = format!("localhost:{port}");
    assert_eq!(
        client
            .ask("GET", status, &[("Host", &host)], None)
            .await
            .status,
        200
    );
    // A cross-origin request is rejected even with a valid token.
    let json = ("Content-Type", "application/json");
    let origin = ("Origin", "http://evil.example");
    let reply = client
        .with(TOKEN)
        .ask("POST", DISABLE, &[json, origin], Some("{}"))
        .await;
    assert_eq!(reply.status, 403, "{}", reply.body);
    // The dashboard has a strict content security policy and no external resources.
    let page = client.ask("GET", "/", &[], None).await;
    assert_eq!(page.status, 200);
    let policy = page.header("content-security-policy");
    assert!(
        policy.contains("default-src 'none'") && !policy.contains("unsafe"),
        "{policy}"
    );
    assert_eq!(page.header("x-content-type-options"), "nosniff");
    assert_eq!(page.header("access-control-allow-origin"), "");
    let inside = page.body.replace("http://www.w3.org", "");
    assert!(
        !inside.contains("http://") && !inside.contains("https://") && !inside.contains("style=")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_and_malformed_requests_are_rejected() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = Embedded::start(&env, "anna").await;
    let writer = client.with(TOKEN);
    let large = json!({"why": "x".repeat(20_000)});
    assert_eq!(writer.post(DISABLE, &large).await.status, 413);
    // A chunked body has no length to check in advance.
    let piece = format!("1000\r\n{}\r\n", "x".repeat(0x1000));
    let chunked = format!(
        "POST {DISABLE} HTTP/1.1\r\nHost: {0}\r\nConnection: close\r\nAuthorization: Bearer {TOKEN}\r\n\
         Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n{1}0\r\n\r\n",
        client.address,
        piece.repeat(8)
    );
    let reply = client.raw(&chunked).await;
    assert_eq!(reply.status, 413, "{}", reply.body);
    for (body, status) in [
        ("{", 400),
        ("[]", 400),
        ("{\"whi\": \"x\"}", 400),
        ("{\"who\": \"\"}", 400),
        ("{\"who\": \"a\\nb\"}", 400),
        ("{\"revision\": -1}", 400),
    ] {
        let json = [("Content-Type", "application/json")];
        let reply = writer.ask("POST", DISABLE, &json, Some(body)).await;
        assert_eq!(reply.status, status, "{body}: {}", reply.body);
    }
    // A content type that a cross-site form could send.
    let form = [("Content-Type", "text/plain")];
    assert_eq!(
        writer.ask("POST", DISABLE, &form, Some("{}")).await.status,
        415
    );
    assert_eq!(writer.ask("DELETE", DISABLE, &[], None).await.status, 405);
    assert_eq!(client.ask("GET", "/api/v2", &[], None).await.status, 404);
    assert_eq!(
        client
            .ask("GET", "/assets/../lib.rs", &[], None)
            .await
            .status,
        404
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_stops_reading_is_disconnected() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = Embedded::start(&env, "anna").await;
    let request = format!(
        "GET /api/v1/openapi.json HTTP/1.1\r\nHost: {}\r\n\r\n",
        client.address
    );
    let stream = TcpStream::connect(client.address).await.unwrap();
    let ended = async || {
        loop {
            match stream.try_write(request.as_bytes()) {
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
                Err(_) => return Some(()),
            }
        }
    };
    until("the connection's end", BOUND, ended).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listen_addresses_are_validated_and_public_ones_require_the_token() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let storage = env.storage();
    let cluster_flags = ["run", "--meta-url", env.url(), "--storage", &storage];
    let ended = |code: i32, more: &[&str], parts: &[&str]| {
        let output = binary::run(&[&cluster_flags[..], more].concat());
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{text}");
        for part in parts {
            assert!(text.contains(part), "{part}: {text}");
        }
        text
    };
    // Exit code 2 marks a configuration error, which systemd does not retry.
    let refused = |more: &[&str], parts: &[&str]| ended(2, more, parts);
    refused(
        &["--admin", "0.0.0.0:0"],
        &["--admin-token-file", "127.0.0.1"],
    );
    let text = refused(&["--admin-token", "short-secret"], &["16", "openssl rand"]);
    assert!(!text.contains("short-secret"), "{text}");
    refused(&["--admin", "localhost"], &["localhost", "IP address"]);

    // A port in use may become free, so it has an exit code that systemd retries.
    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap().to_string();
    ended(13, &["--admin", &taken], &["cannot listen on", &taken]);
    let unit = include_str!("../../../examples/deployment/aedile.service");
    assert!(unit.contains("\nRestart=always\n") && unit.contains("\nRestartPreventExitStatus=2\n"));

    // On a non-loopback address, read requests also require the token.
    let file = env.dir().join("token");
    std::fs::write(&file, format!("{TOKEN}\n")).unwrap();
    let file = file.display().to_string();
    let node = env.node(
        "anna",
        &["--admin", "0.0.0.0:0", "--admin-token-file", &file],
    );
    let mut client = Client::of(&node).await;
    client.address.set_ip([127, 0, 0, 1].into());
    assert_eq!(
        client.ask("GET", "/api/v1/status", &[], None).await.status,
        401
    );
    assert_eq!(client.ask("GET", "/metrics", &[], None).await.status, 401);
    client.with(TOKEN).get("/api/v1/status").await;
    // Probes need no token, but omit failure reasons without it.
    client.get("/livez").await;
    let ready = client.ask("GET", "/readyz", &[], None).await.json();
    let checks = ready["checks"].as_array().unwrap();
    assert!(
        checks.iter().all(|check| check["reason"] == Value::Null),
        "{ready}"
    );
    behind_a_proxy(&client.with(TOKEN)).await;
    // The child process inherits a valid configuration, including the token.
    let check = client.with(TOKEN).post("/api/v1/check", &json!({})).await;
    let check = check.json();
    let mut items = check["items"].as_array().unwrap().iter();
    assert!(items.all(|item| item["state"] != "fail"), "{check}");
    assert!(!node.log().contains(TOKEN) && !check.to_string().contains(TOKEN));
}

/// A reverse proxy must preserve the `Host` header.
async fn behind_a_proxy(client: &Client) {
    let json = ("Content-Type", "application/json");
    let origin = ("Origin", "https://aedile.example");
    for (host, status) in [("aedile.example", 200), ("127.0.0.1:7460", 403)] {
        let headers = [json, origin, ("Host", host)];
        let reply = client.ask("POST", DISABLE, &headers, Some("{}")).await;
        assert_eq!(reply.status, status, "{host}: {}", reply.body);
    }
}

#[test]
fn schemas_reject_missing_and_unknown_fields() {
    fn look(value: &Value, at: &str) {
        match value {
            Value::Object(map) => {
                if map.get("properties").is_some_and(Value::is_object) {
                    assert_eq!(map.get("additionalProperties"), Some(&json!(false)), "{at}");
                }
                map.iter()
                    .for_each(|(key, value)| look(value, &format!("{at}/{key}")));
            }
            Value::Array(items) => items.iter().for_each(|item| look(item, at)),
            _ => {}
        }
    }
    let contract = Contract::get();
    look(&contract.document()["components"]["schemas"], "");
    let wrong = contract.validate("#/components/schemas/Asked", &json!({"ago_ms": 1}));
    assert!(wrong.is_err(), "a missing field must be noticed");
    let wrong = json!({"ago_ms": 1, "error": null, "more": 1});
    assert!(
        contract
            .validate("#/components/schemas/Asked", &wrong)
            .is_err()
    );
}
