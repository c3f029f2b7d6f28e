//! The binary reaches the bucket that the user named, with the settings that PicoMQ accepts.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::moto::Moto;
use aedile_tests_support::port::closed_port;
use aedile_tests_support::s3::{self, ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};
use aedile_tests_support::{binary, catalog};

const KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID),
    ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY),
];

async fn cluster_on_s3() -> (Environment, S3Server) {
    let env = Environment::without_bytes(Kind::Sqlite, 5, 5).await;
    let server = S3Server::start("records").await.unwrap();
    for key in env.catalog.keys() {
        server.put(&key, &catalog::content(&key)).unwrap();
    }
    (env, server)
}

fn check(code: i32, env: &Environment, storage: &str, variables: &[(&str, &str)]) -> String {
    // If credentials are not found, the search for a role must stay on this machine.
    let closed = format!("http://127.0.0.1:{}", closed_port());
    let variables = [variables, &[("AWS_METADATA_ENDPOINT", &closed)]].concat();
    let args = [
        "check",
        "--json",
        "--meta-url",
        env.url(),
        "--storage",
        storage,
    ];
    binary::json_with(code, &args, &variables).to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn picomq_variables_work_and_the_uri_decides_the_endpoint() {
    let (env, server) = cluster_on_s3().await;
    let other = S3Server::start("records").await.unwrap();
    let storage = format!(
        "-2@s3://records?endpoint=http://localhost:{}&batchInterval=5",
        server.address().port()
    );
    let elsewhere = format!("http://{}", other.address());
    let variables = [
        KEYS[0],
        KEYS[1],
        ("PICO_META_URL", env.url()),
        ("PICO_STORAGE", &storage),
        ("AWS_ENDPOINT_URL_S3", &elsewhere),
    ];
    binary::json_with(0, &["run", "--until-idle", "--json"], &variables);
    assert_eq!(
        env.catalog.keys().filter(|key| server.holds(key)).count(),
        5
    );
    assert_eq!(other.faults().requests().list, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_service_file_supplies_endpoint_and_profile() {
    let (env, server) = cluster_on_s3().await;
    let directory = env.dir().to_str().unwrap();
    let shared = format!("{directory}/shared");
    let profile = format!(
        "[pico]\naws_access_key_id={ACCESS_KEY_ID}\naws_secret_access_key={SECRET_ACCESS_KEY}\n"
    );
    std::fs::write(&shared, profile).unwrap();
    let service = format!(
        "AWS_PROFILE=pico\nAWS_ENDPOINT_URL_S3=http://{}\n",
        server.address()
    );
    std::fs::write(env.dir().join("credentials"), service).unwrap();
    // Loopback bypasses this proxy; a request meant for any other host ends there.
    let closed = format!("http://127.0.0.1:{}", closed_port());
    let variables = [
        ("CONFIGURATION_DIRECTORY", directory),
        ("AWS_SHARED_CREDENTIALS_FILE", &shared),
        ("HTTPS_PROXY", &closed),
        ("HTTP_PROXY", &closed),
    ];
    check(0, &env, "s3://records", &variables);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_explicit_proxy_is_used() {
    let (env, server) = cluster_on_s3().await;
    // The server accepts absolute URLs, so it can act as the proxy for a closed port.
    let proxy = format!("http://{}", server.address());
    let storage = format!("s3://records?endpoint=http://127.0.0.1:{}", closed_port());
    check(
        0,
        &env,
        &storage,
        &[KEYS[0], KEYS[1], ("AWS_PROXY_URL", &proxy)],
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_private_authority_is_trusted_only_when_configured() {
    let certificates = Certificates::generate();
    let server = Moto::start(Some(&certificates)).await;
    let env = Environment::without_bytes(Kind::Sqlite, 1, 0).await;
    for key in env.catalog.keys() {
        server.put(&key, &catalog::content(&key)).await;
    }
    let storage = server.uri() + "&pathStyle=true";
    assert!(check(5, &env, &storage, &KEYS).contains("AWS_CA_BUNDLE"));
    for variable in ["SSL_CERT_FILE", "AWS_CA_BUNDLE"] {
        check(
            0,
            &env,
            &storage,
            &[KEYS[0], KEYS[1], (variable, &certificates.path("ca.crt"))],
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_fails_when_deletes_are_denied() {
    let (env, server) = cluster_on_s3().await;
    server
        .faults()
        .refuse(s3::Kind::Single, 403, "AccessDenied", usize::MAX);
    assert!(check(5, &env, &server.uri(), &KEYS).contains("deletes are denied"));
    server.faults().set_versioning("Enabled");
    assert!(check(0, &env, &server.uri(), &KEYS).contains("permission to delete is unverified"));
    assert!(env.catalog.keys().all(|key| server.holds(&key)));
}
