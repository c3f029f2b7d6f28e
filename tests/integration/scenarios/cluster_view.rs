//! Every node's API gives the account of the node that runs a plugin.

use aedile_admin::Api;
use aedile_control::{JobState, Role};
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::alerts::serve;
use crate::cluster::{Cluster, Process, secs};
use crate::health::get;

fn plugin(cluster: &mut Cluster, node: &(Process, Api), name: &str) -> Value {
    get(cluster, node, 200, &format!("/api/v1/plugins/{name}"))
}

/// The reporting node, whether it leads, and the plugin's state.
fn account(plugin: &Value) -> Value {
    let found = &plugin["cluster"];
    json!([found["node"], found["leads"], found["status"]["state"]])
}

#[test]
fn follower_shows_the_leaders_state_and_settings() {
    let mut cluster = Cluster::new(Base, 4);
    cluster.install(&Module::trapping("broken", "1.0.0"), "");
    cluster.write("a.toml", "[plugins.cleaner.config]\nobjects-per-tick = 7\n");
    let a = serve(
        &mut cluster,
        "a",
        "--plugin-dir DIR/plugins --config DIR/a.toml",
    );
    cluster.wait_for_role(&a.0, Role::Holder);
    let b = serve(&mut cluster, "b", "");
    cluster.plugin_on(&a.0, "broken", |plugin| {
        plugin.state == JobState::Quarantined
    });
    cluster.advance(secs(17));
    let expected = json!(["a", true, "quarantined"]);
    assert_eq!(account(&cluster.json(0, "plugin show broken")), expected);
    for node in [&a, &b] {
        assert_eq!(account(&plugin(&mut cluster, node, "broken")), expected);
        let settings = &plugin(&mut cluster, node, "cleaner")["settings"];
        assert_eq!(settings["config"], json!({"objects-per-tick": 7}));
        assert!(settings["grants"].to_string().contains("storage.delete"));
    }

    // A change shows without waiting for the next poll.
    cluster.aedile(0, "plugin disable expiry");
    cluster.advance(secs(4));
    assert_eq!(
        account(&plugin(&mut cluster, &b, "expiry")),
        json!(["a", true, "disabled"])
    );

    // The last heartbeat of a crashed leader still claims the lease.
    cluster.crash(a.0.machine);
    cluster.wait_for_role(&b.0, Role::Holder);
    cluster.advance(secs(1));
    let expected = json!(["b", true, "disabled"]);
    assert_eq!(account(&plugin(&mut cluster, &b, "expiry")), expected);
    assert_eq!(account(&cluster.json(0, "plugin show expiry")), expected);
    assert_eq!(
        plugin(&mut cluster, &b, "broken")["cluster"]["leads"],
        false
    );
}

#[test]
fn plugin_on_a_named_lease_is_reported_by_its_holder() {
    let mut cluster = Cluster::new(Base, 4);
    let a = serve(&mut cluster, "a", "");
    cluster.wait_for_role(&a.0, Role::Holder);
    let b = serve(&mut cluster, "b", "");
    cluster.expect_lease("job", "sweeps");
    cluster.deploy(&Module::noter("job", "1.0.0", "ran", "1"), |record| {
        record.spec.lease = Some("sweeps".to_owned());
        record.spec.schedule.on_demand = true;
    });
    cluster.plugin_on(&a.0, "job", |plugin| plugin.state == JobState::Waiting);
    cluster.aedile(0, "lease step-down sweeps");
    cluster.advance(secs(30));
    for node in [&a, &b] {
        assert_eq!(
            account(&plugin(&mut cluster, node, "job")),
            json!(["b", true, "waiting"])
        );
    }
    cluster.aedile(0, "lease freeze");
    cluster.advance(secs(30));
    for node in [&a, &b] {
        assert_eq!(
            account(&plugin(&mut cluster, node, "job")),
            json!(["a", false, "ready"])
        );
    }
}
