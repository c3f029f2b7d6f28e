//! The plugin directory and the stop file of a running node.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use aedile_control::{Action, JobState, Role, Status};
use aedile_state::Dialect::Base;
use aedile_storage::ModuleDigest;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use aedile_tests_support::tools::root;

use crate::cluster::{Cluster, Process, key, secs};

const GRANTS: &str = r#"grants = ["state", "metrics", "commands.put-kv", "commands.delete-kv"]"#;
const SETTINGS: &str = r#"
kv-prefixes = ["sessions/"]
schedule.interval = "2s"
config.rules = [{ prefix = "sessions/", ttl = "10s" }]
"#;

fn start() -> (Cluster, Process) {
    let mut cluster = Cluster::new(Base, 4);
    fs::create_dir(cluster.path("plugins")).unwrap();
    let node = cluster.leading("a", "--plugin-dir DIR/plugins");
    (cluster, node)
}

/// Installs a build of `kv-ttl`, and returns its digest.
fn install(cluster: &Cluster, build: &str) -> String {
    let bytes = fs::read(root().join("host/builtins/modules").join(build)).unwrap();
    cluster.write("plugins/kv_ttl.wasm", &bytes);
    ModuleDigest::of(&bytes).to_string()
}

#[track_caller]
fn status(cluster: &mut Cluster, node: &Process, condition: impl Fn(&Status) -> bool) -> Status {
    cluster.until("the expected status", |cluster| {
        condition(&cluster.status(node.machine).unwrap())
    });
    cluster.status(node.machine).unwrap()
}

#[track_caller]
fn assert_expires(cluster: &mut Cluster, key: &str) {
    cluster.put(key, "x");
    cluster.until(key, |cluster| !cluster.has_key(key));
}

#[test]
fn plugin_is_dropped_in_replaced_broken_and_removed() {
    let (mut cluster, node) = start();
    cluster.write("plugins/kv_ttl.toml", format!("{GRANTS}{SETTINGS}"));
    let digest = install(&cluster, "kv_ttl.wasm");
    let first = cluster.plugin_on(&node, "kv-ttl", |plugin| plugin.digest == digest);
    assert_expires(&mut cluster, "sessions/1");

    let digest = install(&cluster, "kv_ttl_next.wasm");
    let next = cluster.plugin_on(&node, "kv-ttl", |plugin| plugin.digest == digest);
    assert_ne!(next.version, first.version);
    assert_expires(&mut cluster, "sessions/2");

    cluster.write("plugins/kv_ttl.wasm", "this is no module");
    let problem = &status(&mut cluster, &node, |status| !status.problems.is_empty()).problems[0];
    assert!(
        problem.keeps_running && problem.origin.to_string().ends_with("kv_ttl.wasm"),
        "{problem:?}"
    );
    assert_contains(&problem.text.to_lowercase(), "wasm");
    assert_eq!(cluster.plugin("kv-ttl")[0].digest, digest);
    assert_expires(&mut cluster, "sessions/3");

    fs::remove_file(cluster.path("plugins/kv_ttl.wasm")).unwrap();
    let last = status(&mut cluster, &node, |status| status.problems.is_empty());
    let running = ["kv-ttl", "cleaner", "expiry"].map(|name| cluster.plugin(name).len());
    assert_eq!((running, last.terms), ([0, 1, 1], 1));
    cluster.terminate(&node);
}

#[test]
fn missing_grant_is_reported_with_the_line_to_add() {
    let (mut cluster, node) = start();
    let fewer = GRANTS.replace(", \"commands.delete-kv\"", "");
    cluster.write("plugins/kv_ttl.toml", format!("{fewer}{SETTINGS}"));
    let digest = install(&cluster, "kv_ttl.wasm");
    let problem = &status(&mut cluster, &node, |status| !status.problems.is_empty()).problems[0];
    assert_contains(&problem.text, GRANTS);
    assert!(!problem.keeps_running && cluster.plugin("kv-ttl").is_empty());
    cluster.write("plugins/kv_ttl.toml", format!("{GRANTS}{SETTINGS}"));
    cluster.plugin_on(&node, "kv-ttl", |plugin| plugin.digest == digest);
    assert_eq!(cluster.status(node.machine).unwrap().problems, []);
}

#[test]
fn settings_file_is_found_by_the_plugins_name_and_an_unused_one_is_reported() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.write(
        "plugins/night_watch.wasm",
        Module::noter("night-watch", "1.0.0", "ran", "x").bytes,
    );
    for file in ["night-watch", "nightwatch"] {
        cluster.write(
            &format!("plugins/{file}.toml"),
            "grants = ['commands.put-kv']",
        );
    }
    let node = cluster.leading("a", "--plugin-dir DIR/plugins");
    cluster.wait_for_key(&key("night-watch", "ran"));
    cluster.logged(&node, "night-watch.toml");
    cluster.logged(&node, "nightwatch.toml");
}

#[test]
fn file_replaced_with_equal_size_and_mtime_runs_on_request() {
    let mut cluster = Cluster::new(Base, 4);
    let [old, new] = ["old", "new"].map(|value| Module::noter("job", "1.0.0", "ran", value));
    assert_eq!(old.bytes.len(), new.bytes.len());
    cluster.install(&old, "on-demand = true");
    let node = cluster.leading("a", "--plugin-dir DIR/plugins");
    let path = cluster.path("plugins/job.wasm");
    let modified = path.metadata().unwrap().modified().unwrap();
    fs::write(&path, &new.bytes).unwrap();
    fs::File::open(&path)
        .unwrap()
        .set_modified(modified)
        .unwrap();
    cluster.plugin_on(&node, "job", |job| job.digest == new.digest());
    cluster.aedile(0, "plugin run job --wait");
    assert_eq!(cluster.get(&key("job", "ran")).unwrap(), "new");
}

#[test]
fn deployed_plugin_displaces_a_file_of_the_same_name() {
    let (mut cluster, node) = start();
    cluster.install(
        &Module::noter("noter", "0.1.0", "file", "1"),
        "on-demand = true",
    );
    cluster.plugin_on(&node, "noter", |plugin| {
        plugin.origin.to_string().ends_with("noter.wasm") && plugin.wanted.is_none()
    });
    cluster.deploy(&Module::noter("noter", "0.2.0", "deployed", "1"), |_| {});
    cluster.wait_for_key(&key("noter", "deployed"));
    let problem = &status(&mut cluster, &node, |status| !status.problems.is_empty()).problems[0];
    assert_contains(&problem.text, "is deployed (revision 1)");
    assert_contains(&problem.text, "remove the file");
    cluster.revise("noter", Action::Remove, |record| record.removed = true);
    cluster.plugin_on(&node, "noter", |plugin| {
        plugin.origin.to_string().ends_with("noter.wasm")
    });
}

#[test]
fn a_stop_file_stops_on_this_node_without_the_log() {
    let mut cluster = Cluster::new(Base, 4);
    let (node, file) = (
        cluster.leading("a", "--stop-file DIR/stop"),
        cluster.path("stop"),
    );
    let ticks = |cluster: &Cluster| ["noter", "expiry"].map(|name| cluster.plugin(name)[0].ticks);
    cluster.deploy(&Module::noter("noter", "0.1.0", "key", "1"), |_| {});
    cluster.wait_for_key(&key("noter", "key"));

    cluster.write("stop", "# broken\nnoter\n");
    cluster.plugin_on(&node, "noter", |plugin| plugin.state == JobState::Stopped);
    let reported = cluster.status(node.machine).unwrap().stop_file.unwrap();
    assert_eq!(
        (reported.plugins, reported.problem),
        (vec!["noter".to_owned()], None)
    );
    let before = ticks(&cluster);
    cluster.advance(secs(30));
    let after = ticks(&cluster);
    assert!(
        after[0] == before[0] && after[1] > before[1],
        "{before:?} {after:?}"
    );

    fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
    cluster.advance(secs(30));
    assert_eq!(ticks(&cluster)[0], before[0], "the mode does not matter");

    // With all plugins stopped, the node gives up the lease.
    cluster.write("stop", "*\n");
    cluster.leading("b", "");
    fs::remove_file(&file).unwrap();
    cluster.wait_for_role(&node, Role::Follower);
}
