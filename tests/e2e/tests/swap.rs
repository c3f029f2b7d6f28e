//! Plugins deployed through the log to three nodes: deployed, swapped, refused,
//! mended.

use aedile_runtime::control::{Action, ModuleRef};
use aedile_runtime::{PluginState, WantedState};
use aedile_storage::MODULE_PREFIX;
use aedile_tests_e2e::operator::{Module, Operator};
use aedile_tests_e2e::site::{BOUND, Site};
use aedile_tests_e2e::three::{NAMES, Three, key, node, wanted};
use aedile_tests_support::databases::Kind;

async fn a_version_follows_another(kind: Kind) {
    let mut three = Three::start(kind).await;
    let first = Module::noter("noter", "0.1.0", "first", "1");
    let number = three.operator.deploy(&first, |_| {}).await;
    assert_eq!(number, 1);
    three.operator.key(&key("noter", "first"), true).await;
    let started = three.run(&first).await;
    assert!(started.iter().all(|plugin| plugin.revision == Some(1)));

    // Several at once are one swap, to the last.
    let second = Module::noter("noter", "0.2.0", "second", "1");
    let third = Module::noter("noter", "0.3.0", "third", "1");
    three.operator.deploy(&second, |_| {}).await;
    three.operator.deploy(&third, |_| {}).await;
    three.operator.key(&key("noter", "third"), true).await;
    three.run(&third).await;

    // The one that leads is killed right after a deploy: whoever leads next runs
    // the new version, and the killed one too when it is back.
    let fourth = Module::noter("noter", "0.4.0", "fourth", "1");
    let leads = three.leads().await;
    three.operator.deploy(&fourth, |_| {}).await;
    three.nodes[leads].crash();
    three.nodes[leads] = node(&three.site, NAMES[leads]);
    three.operator.key(&key("noter", "fourth"), true).await;
    let now = three.run(&fourth).await;
    // Nobody else was started again.
    for (place, plugin) in now.iter().enumerate().filter(|(place, _)| *place != leads) {
        assert!(plugin.loads >= 1, "{place}: {plugin:?}");
    }

    // Off at once, on again.
    three
        .operator
        .revise("noter", Action::Disable, |record| record.enabled = false)
        .await;
    three
        .operator
        .all(&NAMES, "noter", "it rests", |plugin| {
            plugin.state == PluginState::Disabled
        })
        .await;
    three
        .operator
        .revise("noter", Action::Enable, |record| record.enabled = true)
        .await;
    three.run(&fourth).await;
    // Gone; the keys stay.
    three
        .operator
        .revise("noter", Action::Remove, |record| record.removed = true)
        .await;
    three
        .operator
        .any("it is gone", |status| {
            !status.plugins.iter().any(|plugin| plugin.name == "noter")
        })
        .await;
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wapc_rs_50_a_version_follows_another_sqlite() {
    a_version_follows_another(Kind::Sqlite).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wapc_rs_50_a_version_follows_another_postgres() {
    a_version_follows_another(Kind::Postgres).await;
}

async fn a_flipped_byte_is_refused_until_it_is_mended(kind: Kind) {
    let three = Three::start(kind).await;
    let good = Module::noter("noter", "0.1.0", "good", "1");
    three.operator.deploy(&good, |_| {}).await;
    three.run(&good).await;

    // Uploaded well, damaged in the storage before anybody fetches it.
    let next = Module::noter("noter", "0.2.0", "next", "1");
    three.operator.upload(&next).await;
    let path = three
        .site
        .objects()
        .join(format!("{MODULE_PREFIX}{}", next.digest()));
    let mut bytes = std::fs::read(&path).expect("the module");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    // Past the upload, which would mend it.
    let stored = ModuleRef::Stored(aedile_runtime::control::StoredModule {
        digest: next.digest(),
        size: next.bytes.len() as u64,
        signature: None,
        source: None,
    });
    std::fs::write(&path, &bytes).expect("damaged");
    three
        .operator
        .revise("noter", Action::Deploy, |record| {
            record.module = stored;
            record.version.clone_from(&next.version);
        })
        .await;
    let refused = three
        .operator
        .all(&NAMES, "noter", "it is refused", |plugin| {
            matches!(wanted(plugin), WantedState::Refused { .. })
        })
        .await;
    for plugin in &refused {
        assert_eq!(plugin.digest, good.digest(), "the old one runs on");
        let WantedState::Refused { reason } = wanted(plugin) else {
            panic!("{plugin:?}");
        };
        assert!(
            reason.contains("was damaged or replaced")
                && reason.contains("deploy the same file again"),
            "{reason}"
        );
    }
    for node in &three.nodes {
        let log = node.log();
        assert!(
            log.contains("ERROR") && log.contains("revision refused"),
            "an alarm"
        );
    }
    // The rest runs: another plugin is deployed meanwhile.
    let other = Module::noter("other", "0.1.0", "other", "1");
    three.operator.deploy(&other, |_| {}).await;
    three.run(&other).await;
    // Uploaded again, it is taken up.
    three.operator.upload(&next).await;
    three.operator.key(&key("noter", "next"), true).await;
    three.run(&next).await;
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn istio_32002_a_flipped_byte_is_refused_until_it_is_mended_sqlite() {
    a_flipped_byte_is_refused_until_it_is_mended(Kind::Sqlite).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn istio_32002_a_flipped_byte_is_refused_until_it_is_mended_postgres() {
    a_flipped_byte_is_refused_until_it_is_mended(Kind::Postgres).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_is_deployed_is_taken() {
    let site = Site::new(Kind::Sqlite, 4, 0).await;
    let folder = site.dir().join("plugins");
    std::fs::create_dir(&folder).expect("a directory");
    let noter = Module::noter("noter", "0.1.0", "file", "1");
    std::fs::write(folder.join("noter.wasm"), &noter.bytes).expect("written");
    std::fs::write(
        folder.join("noter.toml"),
        "grants = [\"commands.put-kv\"]\n[schedule]\non-demand = true\n",
    )
    .expect("written");
    let path = folder.display().to_string();
    let mut one = site.node("a", &["--heartbeat", "1s", "--plugin-dir", &path]);
    let operator = Operator::new(&site).await;
    operator
        .all(&["a"], "noter", "the file runs", |plugin| {
            plugin.origin.ends_with("noter.wasm") && plugin.wanted.is_none()
        })
        .await;
    let deployed = Module::noter("noter", "0.2.0", "deployed", "1");
    operator.deploy(&deployed, |_| {}).await;
    operator.key(&key("noter", "deployed"), true).await;
    let status = operator
        .any("the file is a problem", |status| {
            !status.problems.is_empty()
        })
        .await;
    let text = &status.problems[0].text;
    assert!(
        text.contains("is deployed (revision 1)") && text.contains("remove the file"),
        "{text}"
    );
    operator
        .revise("noter", Action::Remove, |record| record.removed = true)
        .await;
    operator
        .all(&["a"], "noter", "the file runs again", |plugin| {
            plugin.origin.ends_with("noter.wasm")
        })
        .await;
    operator.close().await;
    assert_eq!(one.stop(), Some(0));
}

/// A tick that takes some seconds: it counts before it puts its key.
fn slow(version: &str, key: &str) -> Module {
    let text = aedile_tests_e2e::operator::noter("noter", key, version).replacen(
        "(result i32)\n",
        "(result i32) (local $left i64)\n\
         (local.set $left (i64.const 15000000000))\n\
         (loop $again (local.set $left (i64.sub (local.get $left) (i64.const 1)))\n\
         (br_if $again (i64.ne (local.get $left) (i64.const 0))))\n",
        1,
    );
    Module::of("noter", version, &["commands.put-kv"], &text)
}

/// What is deployed in the middle of a tick changes nothing of that tick.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adm_controller_531_a_tick_ends_on_the_version_that_it_began_with() {
    let site = Site::new(Kind::Sqlite, 4, 0).await;
    // The tick ends with its term, which a stall of this machine must not end.
    let mut one = site.node("a", &["--ttl", "60s", "--heartbeat", "1s"]);
    let operator = Operator::new(&site).await;
    let old = slow("0.1.0", "old");
    let patient = |record: &mut aedile_runtime::control::Record| {
        record.limits.cpu_ms = Some(120_000);
        record.limits.wall_ms = Some(240_000);
    };
    operator.deploy(&old, patient).await;
    operator
        .any("it is in the middle of a tick", |status| {
            status
                .plugins
                .iter()
                .any(|plugin| plugin.name == "noter" && plugin.state == PluginState::Running)
        })
        .await;
    let new = Module::noter("noter", "0.2.0", "new", "2");
    operator.deploy(&new, |_| {}).await;
    // The status tells what really runs.
    operator
        .all(&["a"], "noter", "it waits for the tick's end", |plugin| {
            plugin.digest == old.digest() && *wanted(plugin) == WantedState::Swapping
        })
        .await;
    // As long as its limits let it: a busy machine computes slowly.
    let old_key = key("noter", "old");
    operator.key_within(4 * BOUND, &old_key, true).await;
    operator.key(&key("noter", "new"), true).await;
    let first_of = async |digest: String| operator.run(&digest, |run| run.digest == digest).await;
    let (before, after) = (first_of(old.digest()).await, first_of(new.digest()).await);
    assert_eq!(
        (before.outcome.as_str(), after.outcome.as_str()),
        ("done", "done")
    );
    assert!(before.ended.0 <= after.started.0, "{before:?} {after:?}");
    operator.close().await;
    assert_eq!(one.stop(), Some(0));
}
