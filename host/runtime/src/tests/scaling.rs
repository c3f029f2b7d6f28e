//! How a plugin's work grows with the cluster, counted in instructions.

use std::sync::Arc;

use aedile_clock::watch;
use aedile_control::model::entropy::Entropy;
use aedile_control::{GcOptions, JobSpec, Origin};
use aedile_engine::{Control, Engine, EngineOptions};
use aedile_guard::backend::Live;
use aedile_guard::{Guards, StoreTrust};
use aedile_lease::Authority;
use aedile_log::Fence;
use aedile_picomq::Gc;
use aedile_state::{Command, Value};
use aedile_tests_support::catalog::world::{EPOCH, NODE, World};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, LONG};
use crate::scheduler::{LeaderIdentity, tick};
use crate::source::{CurrentJobs, GrantSource, JobSet, load};
use crate::tasks::TermTasks;

/// The instructions of one tick of `retention` with a rule for each stream.
async fn retention_fuel(engine: &Engine, streams: usize) -> u64 {
    let mut world = World::new();
    let mut rules = Vec::new();
    for number in 0..streams {
        let node = NODE;
        let node_epoch = EPOCH;
        let Value::Id(id) = world.apply(Command::CreateStream { node, node_epoch }) else {
            panic!("no stream id");
        };
        let key = format!("/tenant-{number}/events");
        let value = [&[1][..], &id.to_be_bytes(), &[0; 40]].concat();
        world.apply(Command::PutKv { key, value });
        rules.push(json!({ "streams": format!("/tenant-{number}/"), "max-age": "1h" }));
    }
    let settings = JobSpec {
        config: serde_json::from_value(json!({ "rules": rules })).expect("an object"),
        ..JobSpec::default()
    };
    let module = aedile_builtins::RETENTION.into();
    let loaded = load(engine, module, settings, GrantSource::Builtin, Origin::None);
    let loaded = loaded.await.expect("it loads");

    let cluster = Cluster::with(&world.commands).await;
    let log = cluster.log().await;
    let stop = CancellationToken::new();
    let live = Live {
        log: log.clone(),
        store: cluster.store(),
        authority: Authority::fixed(cluster.clock.clone(), cluster.clock.boot() + LONG),
        clock: cluster.clock.clone(),
        stop: stop.clone(),
        catch_up: LONG,
        clock_guard: Arc::default(),
        fence: Fence::shared("nobody", 0),
        plugins: Box::new(CurrentJobs(watch::channel(Arc::<JobSet>::default()).1)),
    };
    let entropy = Arc::new(Entropy::new(Some(1)));
    let gc = Gc::new(
        Guards::new(live, StoreTrust::new(false), entropy),
        GcOptions::default(),
    );
    let tasks = Arc::new(TermTasks::new(gc));
    let node = "a".to_owned();
    let authority = Arc::new(|| true);
    let identity = LeaderIdentity { node, epoch: 1 };
    let ticked = tick(
        &tasks,
        &loaded,
        &identity,
        Control { authority, stop },
        |_| Ok(()),
    )
    .await;
    log.close().await;
    assert!(
        ticked.end.failure.is_none() && !ticked.end.is_lost(),
        "{:?}",
        ticked.end
    );
    ticked.usage.fuel
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_is_linear_in_streams_and_rules() {
    let options = EngineOptions {
        count_fuel: true,
        ..EngineOptions::default()
    };
    let engine = Engine::new(options, Arc::new(aedile_clock::SystemClock)).expect("an engine");
    let small = retention_fuel(&engine, 100).await;
    let large = retention_fuel(&engine, 1000).await;
    assert!(large > 5 * small && large <= 15 * small, "{small}, {large}");
}
