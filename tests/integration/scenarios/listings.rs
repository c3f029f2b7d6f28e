//! The text that commands print for a standalone cluster leaves out what only PicoMQ needs.

use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;

use crate::cluster::{Cluster, Process, plan, secs};

const PICOMQ_TERMS: &str = "picomq stream orphan reclaim dialect reservation marks catalog parked \
                            cleaner expiry parts retention scrub trimmed min-age";
const PLUGIN_LISTS: [&str; 3] = ["plugin list", "status --all", "check"];

fn standalone(flags: &str) -> (Cluster, Process) {
    let mut cluster = Cluster::stopped(plan(Base));
    let node = cluster.leading("anna", &format!("--standalone {flags}"));
    cluster.advance(secs(60));
    (cluster, node)
}

fn assert_has_no_picomq_terms(what: &str, text: &str) {
    for term in PICOMQ_TERMS.split(' ').chain(["live object"]) {
        assert!(
            !text.to_lowercase().contains(term),
            "{what} mentions {term}:\n{text}"
        );
    }
}

#[test]
fn no_report_mentions_picomqs_data_or_plugins() {
    let (mut cluster, node) = standalone("");
    let module = cluster.module(&Module::noter("job", "1.0.0", "key", "value"));
    let deploy = format!("plugin deploy {module} --grant commands.put-kv");
    for line in [format!("{deploy} --dry-run"), format!("{deploy} --wait")] {
        assert_has_no_picomq_terms(&line, &cluster.aedile(0, &line));
    }
    cluster.aedile(0, "plugin run job --wait");
    let show = format!("runs show {}", cluster.json(0, "runs")["runs"][0]["id"]);
    let reports = [
        "plan",
        "usage",
        "state",
        "runs",
        &show,
        "plugin show job",
        "plugin history job",
        "lease ls",
        "lease history",
        "backup now",
        "backup verify",
        "restore",
    ];
    for line in PLUGIN_LISTS.into_iter().chain(reports) {
        assert_has_no_picomq_terms(line, &cluster.aedile(0, line));
    }
    cluster.terminate(&node);
    assert_has_no_picomq_terms("the log", &cluster.output(&node));
    for line in ["run --until-idle", "store confirm", "runs", "check"] {
        assert_has_no_picomq_terms(line, &cluster.aedile(0, line));
    }
}

#[test]
fn json_keeps_every_entry() {
    let (mut cluster, _) = standalone("");
    let list = cluster.json(0, "plugin list");
    for field in ["deployed", "cluster", "nodes", "built_in"] {
        assert!(list[field].to_string().contains("cleaner"), "{field}");
    }
    let check = cluster.json(0, "check").to_string();
    assert!(check.contains("cleaner") && check.contains("--min-age"));
    assert_eq!(
        cluster.json(0, "usage")["categories"]["orphaned"]["bytes"],
        0
    );
}

#[test]
fn a_plugin_that_is_enabled_or_was_changed_is_listed() {
    let (mut cluster, _) = standalone("--enable scrub");
    cluster.aedile(0, "plugin enable cleaner --wait");
    cluster.aedile(0, "plugin set expiry --every 1h");
    cluster.advance(secs(60));
    for line in PLUGIN_LISTS {
        let text = cluster.aedile(0, line);
        for name in ["scrub", "cleaner", "expiry"] {
            assert!(text.contains(&format!(" {name} 0.")), "{name}: {text}");
        }
        assert!(!text.contains("multipart"), "{text}");
    }
}

#[test]
fn everything_is_listed_once_picomq_has_started() {
    let (mut cluster, _) = standalone("");
    cluster.aedile(0, "plugin run backup --wait");
    cluster.start_picomq();
    cluster.advance(secs(60));
    for (line, expected) in [
        ("plugin list", "multipart"),
        ("status --all", "multipart"),
        ("runs", "reclaimed"),
        ("state", "streams"),
    ] {
        assert!(cluster.aedile(0, line).contains(expected), "{line}");
    }
}
