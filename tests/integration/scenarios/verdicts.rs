//! `--wait` judges the version that a change is about, and says what to do if it fails.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::Cluster;

#[test]
fn a_change_beside_a_canary_does_not_wait_for_it() {
    for name in ["job", "expiry"] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("a", "");
        let mut deploy = |version, flags| {
            let file = cluster.module(&Module::noter(name, version, "ran", "1"));
            cluster.aedile(
                0,
                &format!("plugin deploy {file} --grant commands.put-kv {flags}"),
            );
        };
        // The other one is built in.
        if name == "job" {
            deploy("1.0.0", "--every 1s --wait");
        }
        deploy("2.0.0", "--canary 10000");
        for (command, arguments) in [
            ("disable", ""),
            ("enable", ""),
            ("enable", ""),
            ("revoke", "bucket.get"),
            ("grant", "state"),
            ("set", "--every 1h"),
            ("set", "--every 1h"),
            ("withdraw", ""),
        ] {
            let line = format!("plugin {command} {name} {arguments} --wait 30s");
            let started = cluster.now().0;
            cluster.aedile(0, &line);
            assert!(cluster.now().0 - started < 10_000, "{line}");
        }
    }
}

#[test]
fn a_repeated_deploy_names_the_command_that_tries_again() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.leading("a", "");
    let file = cluster.module(&Module::trapping("job", "1.0.0"));
    let deploy = format!("plugin deploy {file} --force --wait 30s");
    cluster.aedile(6, &deploy);
    let started = cluster.now().0;
    let verdict = cluster.json(6, &deploy)["verdict"].to_string();
    assert_contains(&verdict, "aedile plugin run job");
    assert!(cluster.now().0 - started < 10_000);
}

#[test]
fn a_failing_verdict_names_a_withheld_rollback_once() {
    // Before and after the failures reach the node's limit.
    for flags in ["--roll-back-after 100", ""] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("a", flags);
        let good = cluster.module(&Module::noter("job", "1.0.0", "ran", "1"));
        cluster.aedile(
            0,
            &format!("plugin deploy {good} --grant commands.put-kv,http.send --wait"),
        );
        let bad = cluster.module(&Module::trapping("job", "2.0.0"));
        let deploy = format!(r#"plugin deploy {bad} --force --plugin-config {{"a":2}} --wait 30s"#);
        let verdict = cluster.json(6, &deploy)["verdict"].take();
        assert_eq!(verdict["state"], "failing");
        let advice = verdict.to_string().matches("plugin rollback job").count();
        assert_eq!(advice, 1, "{verdict}");
    }
}
