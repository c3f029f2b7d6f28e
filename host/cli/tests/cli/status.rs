//! The text output of `status` and `hold list`.

use unicode_width::UnicodeWidthStr as _;

use crate::cluster::{self, Cluster};
use crate::signals::lead_then_stop;

#[test]
fn status_fits_100_columns_without_dropping_text() {
    let cluster = Cluster::unpack("store-b");
    let meta = cluster.meta();
    lead_then_stop(&cluster);
    let why = format!("--why={}", "restoring ".repeat(12));
    let freeze = ["lease", "freeze", "--who=operator", &why, &meta];
    cluster::run(cluster.path(), &freeze).exits(0);
    // Each value repeats a character that appears nowhere else, so that it can be counted.
    let node = "Q".repeat(128);
    let plugin = "J".repeat(64);
    let reason = "障害 ".repeat(100);
    let digest = "f".repeat(64);
    let statements = format!(
        "UPDATE aedile_node SET node = '{node}', seen_ms = unixepoch() * 1000, \
         status = json_set(status, '$.node', '{node}', '$.role', 'holder', \
         '$.store_suspect', '{reason}', '$.plugins[0].name', '{plugin}', \
         '$.plugins[0].digest', '{digest}', '$.plugins[0].failures', 1); \
         INSERT INTO aedile_run (plugin, version, digest, node, epoch, started_ms, ended_ms, \
         outcome, summary, detail) VALUES ('{plugin}', '1.0.0', '{digest}', '{node}', 1, \
         unixepoch() * 1000, unixepoch() * 1000, 'failed', '{reason}', '{{}}')"
    );
    cluster.sql(statements.leak());

    let status = cluster::run(cluster.path(), &["status", &meta]).exits(0);
    let text = status.assert_prints(&["FROZEN"]).stdout;
    assert!(text.lines().all(|line| line.width() <= 100), "{text}");
    // The names are in the node table, the warnings and the runs; the reason is in the last two.
    for (character, count) in [('Q', 3 * 128), ('J', 3 * 64), ('障', 2 * 100)] {
        assert_eq!(
            text.matches(character).count(),
            count,
            "{character}: {text}"
        );
    }
}

#[test]
fn a_hold_without_expiry_is_listed_as_active() {
    let cluster = Cluster::unpack("store-b");
    let meta = cluster.meta();
    let plan = cluster.run(&["plan", "--json"]).exits(0).json();
    let id = plan["deletes"][0]["id"].to_string();
    let add = [
        "hold",
        "add",
        &id,
        "--who=operator",
        "--reason=audit",
        &meta,
    ];
    cluster::run(cluster.path(), &add).exits(5);
    let list = cluster::run(cluster.path(), &["hold", "list", &meta]).exits(0);
    let text = list.assert_prints(&["audit", "no expiry"]).stdout;
    assert!(!text.contains("released"), "{text}");
}
