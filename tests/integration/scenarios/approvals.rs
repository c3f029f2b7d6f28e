//! What needs an operator's approval, and how it is given.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, STREAM, secs};

#[test]
fn sweep_is_approved_however_the_plugin_was_enabled() {
    let file = "--config DIR/aedile.toml";
    for (node_flags, command_flags) in
        [(file, file), (file, ""), ("--enable orphans", ""), ("", "")]
    {
        let mut cluster = Cluster::new(Base, 5);
        let orphans: Vec<_> = (0..5)
            .map(|at| cluster.abandon(STREAM, at..at + 1))
            .collect();
        cluster.write("aedile.toml", "[plugins.orphans]\nenabled = true\n");
        let flags = format!("{node_flags} --orphan-breaker-count 1 --orphan-grace 0s");
        let node = cluster.leading("a", &flags);
        if node_flags.is_empty() {
            cluster.aedile(0, "plugin enable orphans");
        }
        cluster.logged(&node, "breaker");
        cluster.advance(secs(5));
        let run = |input| format!("plugin run orphans {command_flags} --input {input}");
        let rows = cluster.rows().len();
        for (input, reason) in [
            (r#"{"aprove":5}"#, "unknown field `aprove`"),
            (r#"{"approve":5,"dry_run":true}"#, "unknown field `dry_run`"),
            (r#"{"approve":"5"}"#, "not a whole number"),
            (r#"{"approve":0}"#, "above 0"),
            ("[5]", "not a JSON object"),
        ] {
            assert_contains(&cluster.aedile(2, &run(input)), reason);
        }
        assert_eq!(cluster.rows().len(), rows);
        assert_contains(
            &cluster.aedile(6, &run(r#"{"approve":4} --wait"#)),
            "too small",
        );
        assert_eq!(cluster.stored(&orphans), orphans);
        cluster.aedile(0, &run(r#"{"approve":5} --wait"#));
        assert_eq!(cluster.stored(&orphans), []);
    }
}

#[test]
fn input_for_a_plugin_file_that_cannot_read_it_is_refused() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(
        &Module::noter("job", "1.0.0", "ran", "1"),
        "on-demand = true",
    );
    cluster.leading("a", "--plugin-dir DIR/plugins");
    assert_contains(&cluster.aedile(2, "plugin run job --input 1"), "run.input");
}

#[test]
fn pruning_backups_needs_a_grant_by_name_which_later_deploys_keep() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write("tidy.toml", "grants = ['backup.prune']");
    let missing = |cluster: &mut Cluster, version| {
        let file = cluster.module(&Module::of("tidy", version, &["backup.prune"], ""));
        let line = format!("plugin deploy {file} --settings DIR/tidy.toml");
        cluster.json(0, &line)["needs_approval"].take()
    };
    assert_eq!(missing(&mut cluster, "1.0.0"), json!(["backup.prune"]));
    cluster.aedile(0, "plugin grant tidy backup.prune");
    assert_eq!(missing(&mut cluster, "2.0.0"), json!([]));
}
