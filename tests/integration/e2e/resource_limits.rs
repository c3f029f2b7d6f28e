//! A node under the limits that a service manager can set.

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_works_under_a_limit_on_address_space() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let output = binary::unconfigured("/bin/sh")
        .args(["-c", r#"ulimit -v 3000000 && exec "$0" "$@""#])
        .arg(binary::path())
        .args(["run", "--until-idle", "--meta-url", env.url()])
        .args(["--storage", &env.storage()])
        .output()
        .expect("a shell");
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && report.contains("deleted 20 objects"),
        "{output:?}"
    );
}
