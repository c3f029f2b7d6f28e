//! A directory of plugins, with real files and real modules.

use std::sync::Arc;
use std::time::Duration;

use aedile_control::{JobState, Status};
use aedile_outbound::Services;
use aedile_state::Command;
use aedile_tests_support::catalog::world::World;

use super::cluster::{CLEANER, Cluster, KV_TTL, KV_TTL_NEXT, LONG};
use crate::{Runtime, RuntimeHandle};

const SETTINGS: &str = r#"
grants = ["state", "metrics", "commands.put-kv", "commands.delete-kv"]
kv-prefixes = ["tmp/"]
[schedule]
interval = "100ms"
jitter = "0s"
[config]
rules = [{ prefix = "tmp/", ttl = "1ms" }]
"#;

async fn start(cluster: &Cluster) -> RuntimeHandle {
    let mut options = cluster.options("a");
    options.plugin_dir = Some(cluster.plugins());
    Runtime::start(options, cluster.parts("a").await, Services::default())
        .await
        .expect("it starts")
}

fn write(cluster: &Cluster, name: &str, bytes: impl AsRef<[u8]>) {
    std::fs::write(cluster.plugins().join(name), bytes).expect("written");
}

fn version<'a>(status: &'a Status, name: &str) -> Option<&'a str> {
    let plugin = status.plugins.iter().find(|plugin| plugin.name == name)?;
    Some(&plugin.version)
}

/// Waits until the plugin is disabled or enabled.
async fn until_it_rests(cluster: &Cluster, handle: &RuntimeHandle, rests: bool) -> Arc<Status> {
    let found = |status: &Status| {
        let ttl = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
        ttl.is_some_and(|ttl| (ttl.state == JobState::Disabled) == rests)
    };
    let what = if rests { "it rests" } else { "it runs again" };
    cluster.until(handle, what, found).await
}

fn problem(status: &Status, file: &str, text: &str) -> bool {
    status
        .problems
        .iter()
        .any(|problem| problem.origin.to_string().ends_with(file) && problem.text.contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_file_can_be_added_replaced_broken_and_removed() {
    let mut world = World::new();
    for key in ["tmp/a", "tmp/b", "kept"] {
        world.apply(Command::PutKv {
            key: key.to_owned(),
            value: b"x".to_vec(),
        });
    }
    let cluster = Cluster::with(&world.commands).await;
    let handle = start(&cluster).await;

    // Without settings the plugin does not run, and the error shows what to add.
    write(&cluster, "ttl.wasm", KV_TTL);
    let status = cluster
        .until(&handle, "it is refused", |status| {
            problem(
                status,
                "ttl.wasm",
                "put this in its settings file: grants = [",
            )
        })
        .await;
    assert_eq!(version(&status, "kv-ttl"), None);

    write(&cluster, "ttl.toml", SETTINGS);
    cluster
        .until(&handle, "it runs", |status| {
            version(status, "kv-ttl") == Some("0.1.0") && status.problems.is_empty()
        })
        .await;
    cluster
        .until(&handle, "it works", |status| {
            let ttl = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
            ttl.is_some_and(|ttl| ttl.ticks > 2 && ttl.failed == 0)
        })
        .await;
    let state = cluster.view().await.state;
    assert_eq!(state.kv_get("tmp/a"), None);
    assert!(state.kv_get("kept").is_some());

    // A new version that is renamed into place takes over.
    write(&cluster, ".incoming", KV_TTL_NEXT);
    std::fs::rename(
        cluster.plugins().join(".incoming"),
        cluster.plugins().join("ttl.wasm"),
    )
    .expect("renamed");
    let status = cluster
        .until(&handle, "the newer one runs", |status| {
            let ttl = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
            ttl.is_some_and(|ttl| ttl.version != "0.1.0" && ttl.loads == 2)
        })
        .await;
    let newer = version(&status, "kv-ttl").expect("it runs").to_owned();

    // A broken module is reported, and the previous version keeps running.
    write(&cluster, "ttl.wasm", &KV_TTL[..KV_TTL.len() / 2]);
    let status = cluster
        .until(&handle, "the broken one is named", |status| {
            problem(status, "ttl.wasm", "")
        })
        .await;
    assert_eq!(version(&status, "kv-ttl"), Some(newer.as_str()));
    assert!(status.problems[0].keeps_running);

    // The same holds for an invalid settings file.
    write(&cluster, "ttl.wasm", KV_TTL_NEXT);
    write(&cluster, "ttl.toml", SETTINGS.replace("grants", "grant"));
    cluster
        .until(&handle, "the mistake is named", |status| {
            problem(status, "ttl.wasm", "did you mean `grants`?")
        })
        .await;
    write(&cluster, "ttl.toml", SETTINGS.replace("1ms", "soon"));
    cluster
        .until(&handle, "the configuration is refused", |status| {
            problem(status, "ttl.wasm", "rejected its configuration")
        })
        .await;
    write(&cluster, "ttl.toml", SETTINGS);
    cluster
        .until(&handle, "it is mended", |status| status.problems.is_empty())
        .await;

    // A disabled plugin appears in the status; a removed one does not.
    write(&cluster, "ttl.toml", format!("enabled = false\n{SETTINGS}"));
    cluster
        .until(&handle, "it is turned off", |status| {
            let ttl = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
            ttl.is_some_and(|ttl| ttl.state == JobState::Disabled)
        })
        .await;
    // Disabling needs only this one line.
    write(&cluster, "ttl.toml", SETTINGS);
    until_it_rests(&cluster, &handle, false).await;
    write(&cluster, "ttl.toml", "enabled = false");
    let status = until_it_rests(&cluster, &handle, true).await;
    assert_eq!(status.problems, []);

    // A revoked grant takes effect even if the plugin cannot run without it.
    for less in [
        SETTINGS.replace(r#", "commands.delete-kv""#, ""),
        SETTINGS
            .replace(r#""tmp/""#, r#""other/""#)
            .replace("1ms", "soon"),
    ] {
        write(&cluster, "ttl.toml", SETTINGS);
        until_it_rests(&cluster, &handle, false).await;
        write(&cluster, "ttl.toml", less);
        let status = until_it_rests(&cluster, &handle, true).await;
        assert!(!status.problems[0].keeps_running, "{:?}", status.problems);
    }

    std::fs::remove_file(cluster.plugins().join("ttl.wasm")).expect("removed");
    cluster
        .until(&handle, "it is gone", |status| {
            version(status, "kv-ttl").is_none() && status.plugins.len() == 2
        })
        .await;
    write(&cluster, "ttl.toml", SETTINGS);
    write(&cluster, "ttl.wasm", KV_TTL);
    cluster
        .until(&handle, "it is back", |status| {
            version(status, "kv-ttl") == Some("0.1.0")
        })
        .await;
    handle.stop().await;
}

/// spin#1817: a watcher noticed new modules but not changes to their settings.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spin_1817_settings_that_change_alone_take_effect() {
    let mut world = World::new();
    for key in ["tmp/a", "old/a"] {
        world.apply(Command::PutKv {
            key: key.to_owned(),
            value: b"x".to_vec(),
        });
    }
    let cluster = Cluster::with(&world.commands).await;
    write(&cluster, "ttl.wasm", KV_TTL);
    write(&cluster, "ttl.toml", SETTINGS);
    let handle = start(&cluster).await;
    let gone = async |key: &str| {
        let clock = &cluster.clock;
        let waited = clock.timeout(LONG, async {
            while cluster.view().await.state.kv_get(key).is_some() {
                clock.sleep(Duration::from_millis(50)).await;
            }
        });
        assert!(
            waited.await.is_ok(),
            "{key} is there: {:#?}",
            handle.status()
        );
    };
    gone("tmp/a").await;
    assert!(cluster.view().await.state.kv_get("old/a").is_some());
    write(&cluster, "ttl.toml", SETTINGS.replace("tmp/", "old/"));
    gone("old/a").await;
    let status = handle.status();
    let ttl = status.plugins.iter().find(|plugin| plugin.name == "kv-ttl");
    assert_eq!(ttl.map(|ttl| ttl.loads), Some(1), "the module is the same");
    handle.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_plugin_runs_per_name() {
    let cluster = Cluster::with(&World::new().commands).await;
    write(&cluster, "a.wasm", KV_TTL);
    write(&cluster, "a.toml", SETTINGS);
    write(&cluster, "mine.wasm", CLEANER);
    write(
        &cluster,
        "mine.toml",
        "grants = [\"state\", \"metrics\", \"storage.delete\", \"commands.clean-destroyed\"]",
    );
    let handle = start(&cluster).await;
    let status = handle.status();
    assert_eq!(version(&status, "kv-ttl"), Some("0.1.0"));
    assert!(
        problem(&status, "mine.wasm", "belongs to a built-in plugin"),
        "{status:#?}"
    );

    write(&cluster, "b.wasm", KV_TTL_NEXT);
    write(&cluster, "b.toml", SETTINGS);
    let status = cluster
        .until(&handle, "the second is refused", |status| {
            problem(status, "b.wasm", "already runs from")
        })
        .await;
    assert_eq!(version(&status, "kv-ttl"), Some("0.1.0"));
    // When the first file is removed, the second takes over the name.
    std::fs::remove_file(cluster.plugins().join("a.wasm")).expect("removed");
    cluster
        .until(&handle, "the second runs", |status| {
            version(status, "kv-ttl").is_some_and(|version| version != "0.1.0")
        })
        .await;
    handle.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_plugin_directory_fails_startup() {
    let cluster = Cluster::empty();
    let mut options = cluster.options("a");
    options.plugin_dir = Some(cluster.plugins().join("missing"));
    let error = Runtime::start(options, cluster.parts("a").await, Services::default())
        .await
        .expect_err("no such directory");
    assert!(error.to_string().contains("missing"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_is_not_made_up_for_if_the_plugin_was_disabled_or_had_another_schedule() {
    const KEY: &str = "aedile/plugin-cron-schedule/kv-ttl";
    let cron = SETTINGS.replace(
        "interval = \"100ms\"\njitter = \"0s\"",
        "cron = \"0 0 29 2 *\"",
    );
    let on_demand = cron.replace("cron = \"0 0 29 2 *\"", "on-demand = true");
    let cluster = Cluster::with(&World::new().commands).await;
    write(&cluster, "ttl.wasm", KV_TTL);
    write(&cluster, "ttl.toml", &cron);
    let handle = start(&cluster).await;
    let log = cluster.log().await;
    let until_suspended = async |expected: bool| {
        let mut views = log.views();
        let recorded =
            views.wait_for(|view| view.state.kv_get(KEY).map(<[u8]>::is_empty) == Some(expected));
        drop(
            cluster
                .clock
                .timeout(LONG, recorded)
                .await
                .expect("in time"),
        );
    };
    until_suspended(false).await;
    for settings in [format!("enabled = false\n{cron}"), on_demand] {
        write(&cluster, "ttl.toml", settings);
        until_suspended(true).await;
        // As if every run since 1970 had been missed meanwhile.
        let key = "aedile/plugin-cron/kv-ttl".to_owned();
        let missed = Command::PutKv {
            key,
            value: b"1".to_vec(),
        };
        let observer = handle.observer();
        observer
            .log()
            .propose(vec![missed])
            .await
            .expect("appended");
        write(&cluster, "ttl.toml", &cron);
        until_suspended(false).await;
        let done = log
            .view()
            .state
            .kv_get("aedile/plugin-cron/kv-ttl")
            .map(<[u8]>::to_vec);
        assert!(done.is_some_and(|done| done != b"1"));
    }
    let plugins = handle.status().plugins.clone();
    assert!(
        plugins
            .iter()
            .any(|plugin| plugin.name == "kv-ttl" && plugin.ticks == 0),
        "{plugins:?}"
    );
    handle.stop().await;
    log.close().await;
}
