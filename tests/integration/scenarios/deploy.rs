//! The `aedile plugin` commands with three nodes: each applies a change, or is reported with the reason.

use aedile_state::Dialect::Base;
use aedile_storage::MODULE_PREFIX;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::cluster::{Cluster, key, secs};

const ALL: [(&str, &str); 3] = [("a", "done"), ("b", "done"), ("c", "done")];

/// Three nodes, and the paths of two versions of `night-watch`.
fn cluster() -> (Cluster, [String; 2]) {
    let mut cluster = Cluster::new(Base, 4);
    cluster.three_nodes();
    let files = [version("one"), version("two")].map(|module| cluster.module(&module));
    (cluster, files)
}

fn version(value: &str) -> Module {
    let version = if value == "one" { "1.0.0" } else { "2.0.0" };
    Module::noter("night-watch", version, "seen", value)
}

/// The state of each node in a command's output.
fn nodes(report: &Value) -> Vec<(&str, &str)> {
    let nodes = report["nodes"].as_array().unwrap().iter();
    nodes
        .map(|node| {
            (
                node["node"].as_str().unwrap(),
                node["state"].as_str().unwrap(),
            )
        })
        .collect()
}

/// Makes a change, and asserts that every node has applied it.
#[track_caller]
fn apply(cluster: &mut Cluster, change: &str) -> Value {
    let report = cluster.json(0, &format!("plugin {change} --wait 60s"));
    assert_eq!(nodes(&report), ALL);
    report
}

#[test]
fn wait_returns_once_every_node_has_applied_the_change() {
    let ((mut cluster, [one, two]), seen) = (cluster(), key("night-watch", "seen"));
    apply(
        &mut cluster,
        &format!("deploy {one} --grant commands.put-kv"),
    );
    cluster.wait_for_value(&seen, "one");
    assert_eq!(
        apply(&mut cluster, &format!("deploy {two} --why OPS-8"))["revision"],
        2
    );
    // adm-controller 531: success is reported only after every node has switched.
    let digest = version("two").digest();
    let running = cluster
        .plugin("night-watch")
        .into_iter()
        .map(|plugin| (plugin.revision, plugin.digest));
    assert_eq!(Vec::from_iter(running), vec![(Some(2), digest.clone()); 3]);
    cluster.wait_for_value(&seen, "two");
    let shown = cluster.json(0, "plugin show night-watch");
    assert_eq!(shown["nodes"].as_array().unwrap().len(), 3);
    assert_eq!(shown["nodes"][0]["plugin"]["digest"], digest);
    assert_eq!(
        apply(&mut cluster, "rollback night-watch")["record"]["of"],
        1
    );
    cluster.wait_for_value(&seen, "one");
    for change in ["disable", "enable", "remove"] {
        apply(&mut cluster, &format!("{change} night-watch"));
    }
    let listed = cluster.json(0, "plugin list");
    let left = listed["nodes"].as_array().unwrap();
    assert!(
        left.iter().all(|plugin| plugin["name"] != "night-watch"),
        "{left:?}"
    );
}

#[test]
fn suggested_command_grants_the_missing_permissions() {
    let (mut cluster, [one, _]) = cluster();
    let report = cluster.json(6, &format!("plugin deploy {one} --wait 60s"));
    assert_eq!(report["outcome"], "written");
    assert_eq!(report["needs_approval"], json!(["commands.put-kv"]));
    assert_eq!(nodes(&report), ALL.map(|(node, _)| (node, "refused")));
    let detail = report["nodes"][0]["detail"].as_str().unwrap();
    apply(
        &mut cluster,
        detail.rsplit_once("aedile plugin ").unwrap().1,
    );
    assert_eq!(cluster.newest("night-watch").unwrap().number, 2);
}

#[test]
fn on_demand_plugin_runs_on_request() {
    let ((mut cluster, [one, _]), seen) = (cluster(), key("night-watch", "seen"));
    apply(
        &mut cluster,
        &format!("deploy {one} --grant commands.put-kv --on-demand"),
    );
    cluster.advance(secs(30));
    assert_eq!(cluster.get(&seen), None, "it ticked without a request");
    cluster.aedile(0, "plugin run night-watch --who ann");
    cluster.wait_for_key(&seen);
}

#[test]
fn name_used_in_a_plugin_directory_is_refused() {
    let mut cluster = Cluster::new(Base, 4);
    let module = Module::of("night-watch", "1.0.0", &[], "(data (i32.const 0) \"idle\")");
    cluster.write("plugins/watch.wasm", &module.bytes);
    cluster.leading("rack-4", "--plugin-dir DIR/plugins");
    let refusal = cluster.aedile(2, "plugin deploy DIR/plugins/watch.wasm");
    for part in [
        "the name `night-watch` is taken",
        "rack-4",
        "watch.wasm",
        "nothing was written",
    ] {
        assert_contains(&refusal, part);
    }
    assert_eq!(cluster.state().kv_scan("aedile/plugin/", None).count(), 0);
    assert_eq!(
        cluster.object(&format!("{MODULE_PREFIX}{}", module.digest())),
        None
    );
}

#[test]
fn canary_is_promoted_automatically() {
    let (mut cluster, [one, two]) = cluster();
    apply(
        &mut cluster,
        &format!("deploy {one} --grant commands.put-kv"),
    );
    let report = cluster.json(0, &format!("plugin deploy {two} --canary 3"));
    assert_eq!([&report["revision"], &report["record"]["canary"]], [2, 3]);
    cluster.wait_for_value(&key("night-watch", "seen"), "two");
    let history = cluster.json(0, "plugin history night-watch");
    assert_eq!(history["revisions"].as_array().unwrap().len(), 3);
    let promoted = &history["revisions"][0];
    assert_eq!(promoted["action"], "promote");
    assert!(
        promoted["who"].as_str().unwrap().starts_with("aedile@"),
        "{promoted}"
    );
    assert_contains(promoted["why"].as_str().unwrap(), "3 canary runs");
}

#[test]
fn promote_makes_the_canary_live() {
    let (mut cluster, [one, two]) = cluster();
    apply(
        &mut cluster,
        &format!("deploy {one} --grant commands.put-kv"),
    );
    assert_contains(
        &cluster.aedile(2, "plugin promote night-watch"),
        "no canary",
    );
    cluster.aedile(0, &format!("plugin deploy {two} --canary 10000"));
    cluster.aedile(11, "plugin promote night-watch --if-revision 1");
    assert_eq!(
        cluster.json(0, "plugin promote night-watch")["record"]["of"],
        2
    );
    cluster.wait_for_value(&key("night-watch", "seen"), "two");
    assert_eq!(
        cluster.json(0, "plugin promote night-watch")["outcome"],
        "unchanged"
    );
}
