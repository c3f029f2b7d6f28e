//! What a node runs while it cannot load a plugin, and that it recovers by itself.

use aedile_control::NO_STAND_IN;
use aedile_engine::{LimitName, LoadError, TickEnd};
use aedile_runtime::source::{LoadFault, Persistence};
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::{Module, noter};
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, key, secs};

/// Writes its version to its key `ran`. Its `validate-config` traps until `recovery`, in Unix milliseconds.
fn job(version: &str, grant: &str, recovery: i64) -> Module {
    let tick = noter("job", "ran", version);
    let source = format!(
        r#"(import "aedile:maintenance/job@0.1.0" "now" (func $now (result i64)))
{tick}
(func (export "aedile:maintenance/maintenance@0.1.0#validate-config") (param i32 i32) (result i32)
    (if (i64.lt_s (call $now) (i64.const {recovery})) (then unreachable))
    (i32.const 1536))"#
    );
    Module::of("job", version, &["commands.put-kv", grant], &source)
}

fn running_version(cluster: &mut Cluster) -> String {
    cluster.advance(secs(1));
    cluster.put(&key("job", "ran"), "none");
    cluster.advance(secs(2));
    cluster.get(&key("job", "ran")).unwrap()
}

#[test]
fn a_shortage_on_the_node_is_temporary() {
    let limit = |which| TickEnd::Limit {
        which,
        detail: String::new(),
    };
    let killed = LoadError::Compile {
        detail: String::new(),
    };
    for fault in [
        LoadFault::Validation(&limit(LimitName::Wall)),
        LoadFault::Validation(&limit(LimitName::Cpu)),
        LoadFault::Validation(&TickEnd::HostError(String::new())),
        LoadFault::Compile(&LoadError::CompileTimeout { limit: secs(1) }),
        LoadFault::Compile(&killed),
    ] {
        assert_eq!(fault.persistence(), Persistence::Temporary, "{fault:?}");
    }
    for fault in [
        LoadFault::Validation(&limit(LimitName::Memory)),
        LoadFault::Compile(&LoadError::NoWorld),
    ] {
        assert_eq!(fault.persistence(), Persistence::Permanent, "{fault:?}");
    }
}

#[test]
fn an_unchanged_plugin_file_is_loaded_again() {
    let mut cluster = Cluster::new(Base, 4);
    let module = job("1.0.0", "state", cluster.now().0 + 20_000);
    cluster.install(&module, "");
    cluster.leading("a", "--plugin-dir DIR/plugins");
    assert_eq!(running_version(&mut cluster), "none");
    cluster.wait_for_value(&key("job", "ran"), "1.0.0");
}

#[test]
fn a_job_with_effects_never_falls_back_to_another_configuration() {
    for (old_grant, new_grant, days, meanwhile) in [
        ("state", "state", 365, "1.0.0"),
        ("http.send", "http.send", 90, "1.0.0"),
        ("http.send", "state", 365, "none"),
        ("state", "bucket.delete", 365, "none"),
    ] {
        let mut cluster = Cluster::new(Base, 4);
        let node = cluster.leading("a", "");
        cluster.deploy(&job("1.0.0", old_grant, 0), |record| {
            record.spec.config.insert("days".to_owned(), 90.into());
        });
        cluster.wait_for_value(&key("job", "ran"), "1.0.0");
        let next = job("2.0.0", new_grant, cluster.now().0 + 25_000);
        cluster.deploy(&next, |record| {
            record.spec.config.insert("days".to_owned(), days.into());
        });
        assert_eq!(running_version(&mut cluster), meanwhile);
        cluster.terminate(&node);
        let node = cluster.leading("b", "");
        assert_eq!(running_version(&mut cluster), meanwhile);
        if meanwhile == "none" {
            let problems = cluster.status(node.machine).unwrap().problems;
            assert_contains(&problems[0].text, NO_STAND_IN);
        }
        cluster.wait_for_value(&key("job", "ran"), "2.0.0");
    }
}
