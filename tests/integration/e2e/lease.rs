//! What an operator does with the leases, by the command line and on real nodes.

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;

#[tokio::test(flavor = "multi_thread")]
async fn invalid_lease_arguments_are_explained() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    for (args, expect) in [
        (&["lease", "show", "shard"][..], "did you mean `shared`?"),
        (&["lease", "history", "x"], "there is no lease `x`"),
        (&["lease", "freeze", "--until", "-1h"], "is not a time"),
        (
            &["lease", "freeze", "--until", "2020-01-01T00:00:00Z"],
            "is in the past",
        ),
        (
            &["plugin", "set", "cleaner", "--lease", "x"],
            "must use the shared lease",
        ),
        (
            &["plugin", "set", "scrub", "--lease", "X"],
            "not a valid lease name",
        ),
    ] {
        let output = binary::run(&[args, &["--meta-url", env.url()]].concat());
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(2), "{args:?}: {error}");
        assert!(error.contains(expect), "{args:?}: {error}");
    }
}
