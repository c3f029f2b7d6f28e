//! Measures the engine's overhead.

use std::sync::Arc;

use aedile_clock::SystemClock;
use aedile_engine::wit::{Mark, Operation};
use aedile_engine::{Control, Engine, EngineOptions, Grants, Limits, TickEnd, TickInput};
use aedile_tests_support::guests::{Double, module};

use crate::bare::{Bare, bare_error};
use crate::child::{self, Task};
use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "An empty tick creates a store and instance, calls the plugin and \
drops both. The baseline does the same in Wasmtime without limits or metering, and host overhead \
is the difference within each pair. The cleaner tick reads, deletes and cleans \
marks on a host that responds instantly. A swap loads, checks and ticks a module; recently used \
modules are not recompiled. Idle plugins are copies of `kv-ttl` (Rust, 90 KB), each loaded and \
ticked once in one separate process. They share compiled code, so distinct modules need more \
memory.";

/// 10% above the 1.20 of the first release, which had no WASI.
const EMPTY_TICK_RATIO: f64 = 1.32;
const MIB: f64 = 1024.0 * 1024.0;
/// Marks in a page.
const MARKS: u64 = 2000;
/// The number of plugins that the memory target assumes.
const MANY: f64 = 1000.0;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let ticks = context.size(20_000, 5_000, 20);
    let plugins = context.size(1000, 100, 3);
    let empty = tokio::spawn(empty_ticks(context.clone(), ticks)).await??;
    let added = empty.differences();
    let report = child::spawn(&context.binary, Task::Plugins, &plugins.to_string()).await?;
    let each = report.resident as f64 / plugins as f64;
    let (marks, swaps) = tokio::spawn(worked(context.clone())).await??;
    let one = |value: f64| std::iter::once(value).collect::<Samples>();
    Ok(vec![
        Measurement::new("empty tick", Unit::Microseconds, empty.ticks)
            .beside("wasmtime alone", empty.bare)
            .must(Bar::RatioAtMost(EMPTY_TICK_RATIO)),
        Measurement::new("host overhead", Unit::Microseconds, added).must(Bar::AtMost(25.0, "")),
        Measurement::new(
            format!("cleaner tick over {MARKS} marks"),
            Unit::Microseconds,
            marks,
        ),
        Measurement::new("swap to a cached module", Unit::Milliseconds, swaps),
        Measurement::new(
            format!("resident memory per idle plugin, {plugins} loaded"),
            Unit::Mebibytes,
            one(each / MIB),
        )
        .must(Bar::AtMost(1.0, "")),
        Measurement::new(
            format!("resident memory of 1000 idle plugins, scaled from {plugins}"),
            Unit::Mebibytes,
            one(each * MANY / MIB),
        )
        .must(Bar::AtMost(1024.0, "")),
    ])
}

/// Measures cleaner ticks over a full page of marks, in µs, and module swaps, in ms.
async fn worked(context: Context) -> anyhow::Result<(Samples, Samples)> {
    let engine = Engine::new(EngineOptions::default(), Arc::new(SystemClock))?;
    let cleaner = engine
        .load(crate::cleaning::MODULE.to_vec(), &Grants::all())
        .await?;
    let (mut ticks, mut swaps) = (Samples::default(), Samples::default());
    for _ in 0..context.size(500, 100, 2) {
        let marks = (0..MARKS).map(|seq| Mark {
            seq,
            id: seq,
            operation: Operation::Delete,
        });
        let host = Box::new(Double {
            marks: marks.collect(),
            ..Double::default()
        });
        let input = TickInput {
            config: "{}".to_owned(),
            ..input(&cleaner)
        };
        let began = context.now();
        let tick = cleaner
            .tick(input, host, &Limits::default(), control())
            .await;
        ticks.push(context.since(began).as_secs_f64() * 1e6);
        let left = Double::from(tick.host).marks.len();
        anyhow::ensure!(left == 0, "{left} marks are left: {}", tick.end);
    }
    for _ in 0..context.size(20, 10, 1) {
        let began = context.now();
        let next = engine.load(child::KV_TTL, &Grants::all()).await?;
        let host = Box::new(Double::default());
        let limits = Limits::default();
        let tick = next.tick(input(&next), host, &limits, control()).await;
        anyhow::ensure!(matches!(tick.end, TickEnd::Done(_)), "{}", tick.end);
        swaps.push(context.since(began).as_secs_f64() * 1e3);
    }
    Ok((ticks, swaps))
}

/// The durations of empty ticks and of interleaved Wasmtime-only ticks, in µs.
#[derive(Default)]
struct Empty {
    ticks: Samples,
    bare: Samples,
}

impl Empty {
    fn differences(&self) -> Samples {
        let pairs = self.ticks.iter().zip(self.bare.iter());
        pairs.map(|(tick, bare)| tick - bare).collect()
    }
}

async fn empty_ticks(context: Context, ticks: usize) -> anyhow::Result<Empty> {
    let module = module("empty", "");
    let bare = Bare::new(&module)?;
    let engine = Engine::new(EngineOptions::default(), Arc::new(SystemClock))?;
    let plugin = engine.load(module, &Grants::all()).await?;
    let mut empty = Empty::default();
    for tick in 0..ticks {
        let host = Box::new(Double::default());
        let (input, control) = (input(&plugin), control());
        let began = context.now();
        let ended = plugin.tick(input, host, &Limits::default(), control).await;
        let took = context.since(began);
        drop(ended);
        let began = context.now();
        bare.tick().await.map_err(bare_error)?;
        let bare = context.since(began);
        // Discard the warm-up ticks.
        if tick >= ticks / 10 {
            empty.ticks.push(took.as_secs_f64() * 1e6);
            empty.bare.push(bare.as_secs_f64() * 1e6);
        }
    }
    Ok(empty)
}

/// A tick's input.
pub(crate) fn input(plugin: &aedile_engine::Plugin) -> TickInput {
    TickInput {
        now: 1_796_000_000_000,
        plugin: plugin.manifest().name.clone(),
        node: "bench".to_owned(),
        epoch: 1,
        config: r#"{"rules":[{"prefix":"tmp/","ttl":"1h"}]}"#.to_owned(),
        seed: 1,
    }
}

/// A tick control whose term never ends.
pub(crate) fn control() -> Control {
    Control {
        authority: Arc::new(|| true),
        stop: tokio_util::sync::CancellationToken::new(),
    }
}
