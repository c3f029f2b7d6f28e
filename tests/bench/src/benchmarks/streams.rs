//! Measures how holds and retention rules scale with the number of streams.

use std::sync::Arc;

use aedile_control::hold::Target;
use aedile_control::{Outcome, hold};
use aedile_engine::{Engine, EngineOptions};
use aedile_log::MetaUrl;
use aedile_ops::Node;
use aedile_outbound::Services;
use aedile_runtime::{Parts, Runtime};
use aedile_state::Command;
use serde_json::json;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::measure::alternate;
use crate::stores::Files;
use crate::world::{EPOCH, NODE, NOW, World};
use crate::{Bar, Context, Measurement, Unit, database};

pub(super) const ABOUT: &str = "A single pass of one plugin, with its default limits, on SQLite \
and local files. The baseline has a tenth of the streams, holds, marks and rules. The cleaner \
reads the index of every marked object and must keep them all. Retention matches every name and \
finds nothing to trim. Loading the catalog and compiling the plugin are not included.";

/// The most that ten times the size may cost.
const RATIO: f64 = 15.0;
const STREAMS_PER_HOLD: usize = 10;
const STREAMS_PER_RULE: usize = 40;

/// A cluster of named streams, some of them held, and the marks of a deleted stream.
struct Cluster {
    streams: usize,
    marks: usize,
    url: MetaUrl,
    files: Files,
    _dir: TempDir,
}

impl Cluster {
    async fn new(streams: usize, marks: usize) -> anyhow::Result<Self> {
        let mut world = World::of_state_only();
        let (kept, stream) = (world.stream(), world.stream());
        let mut objects = world.stream_objects(&[kept; 16]);
        objects.extend(world.stream_objects(&vec![stream; marks]));
        let (node, node_epoch, epoch) = (NODE, EPOCH, 1);
        world.apply(Command::CloseStream {
            node,
            node_epoch,
            stream,
            epoch,
        });
        world.apply(Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch,
        });
        for number in 0..streams {
            let stream = world.stream();
            let key = format!("/tenant-{}/{number}", number / STREAMS_PER_RULE);
            let value = [&[1][..], &stream.0.to_be_bytes(), &[0; 40]].concat();
            world.apply(Command::PutKv { key, value });
            if number % STREAMS_PER_HOLD == 0 {
                let (key, value) =
                    hold::entry(Target::Stream(stream), ("bench", ""), (NOW, None), 0);
                world.apply(Command::PutKv { key, value });
            }
        }
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("meta.db");
        Ok(Self {
            streams,
            marks,
            url: database::with_snapshot(&path, &world.state.encode_snapshot()).await?,
            files: Files::with(objects.iter().map(|id| id.0))?,
            _dir: dir,
        })
    }

    /// Runs a pass of one plugin and returns its seconds.
    async fn pass(
        &self,
        context: &Context,
        engine: &Arc<Engine>,
        plugin: &str,
    ) -> anyhow::Result<f64> {
        let storage = format!("-2@file://{}", self.files.path().display()).parse()?;
        let mut node = Node::new("bench", self.url.clone(), storage);
        let builtins = &mut node.runtime.builtins;
        builtins.append(&mut node.services.standby);
        builtins.retain(|builtin| builtin.name == plugin);
        if plugin == "retention" {
            let rule =
                |number| json!({ "streams": format!("/tenant-{number}/"), "max-bytes": "1GiB" });
            let rules: Vec<_> = (0..self.streams / STREAMS_PER_RULE).map(rule).collect();
            builtins[0].settings.config =
                serde_json::from_value(json!({ "rules": rules })).expect("an object");
        }
        let parts = Parts {
            engine: engine.clone(),
            ..node.open().await?
        };
        let (began, stop) = (context.now(), CancellationToken::new());
        let outcome =
            Runtime::run_until_idle_with(node.runtime, parts, Services::default(), None, stop)
                .await
                .map(|pass| pass.report)?;
        let took = context.since(began);
        let totals = outcome.totals();
        let is_idle = matches!(outcome, Outcome::Idle { .. });
        anyhow::ensure!(
            is_idle && totals.held == self.marks as u64,
            "{totals:?}, idle: {is_idle}"
        );
        Ok(took.as_secs_f64())
    }
}

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let streams = context.size(100_000, 20_000, 400);
    let engine = Arc::new(Engine::new(
        EngineOptions::default(),
        context.clock.clone(),
    )?);
    let (holds, rules) = (streams / STREAMS_PER_HOLD, streams / STREAMS_PER_RULE);
    let mut measurements = Vec::new();
    for (plugin, marks, what) in [
        (
            "cleaner",
            streams,
            format!("{streams} marks, {holds} holds"),
        ),
        ("retention", 10, format!("{rules} rules")),
    ] {
        let large = Cluster::new(streams, marks).await?;
        let small = Cluster::new(streams / 10, marks / 10).await?;
        // Compiles the plugin.
        small.pass(context, &engine, plugin).await?;
        let (product, baseline) = alternate(
            context.rounds,
            async || large.pass(context, &engine, plugin).await,
            async || small.pass(context, &engine, plugin).await,
        )
        .await?;
        measurements.push(
            Measurement::new(
                format!("{plugin}: {streams} streams, {what}"),
                Unit::Seconds,
                product,
            )
            .beside("a tenth of each", baseline)
            .must(Bar::RatioAtMost(RATIO)),
        );
    }
    Ok(measurements)
}
