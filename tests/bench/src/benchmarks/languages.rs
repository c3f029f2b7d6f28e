//! Measures what the compile cache and `plugin dev` save, and a node's memory across swaps of
//! large modules.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aedile_control::Role;
use aedile_engine::{CompileOptions, Engine, EngineOptions, Grants};
use aedile_state::Dialect;
use aedile_tests_examples::{Dev, Toolchain, root};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::operator::Operator;
use aedile_tests_support::picomq::Picomq;
use anyhow::Context as _;

use crate::process::{cpu_time, ended_children_time, mebibytes};
use crate::{Bar, Context, Measurement, Samples, Scale, Unit};

pub(super) const ABOUT: &str = "The modules are those of `plugin new`. A cold compile loads one into \
a new engine with an empty cache directory; a cached load does so with that directory. `plugin set` \
is the whole command, until the node runs the new configuration. Each swap deploys a module with \
another digest to one `aedile run` process, and waits for a tick. Memory is that process's resident \
size above what it had before the first deploy. After the removal it is read three seconds later. \
Edit to result lasts from saving one changed line to the report of a running `plugin dev`. Its baseline \
is one `plugin build` and cold compile. CPU time includes the child processes that were waited for.";

const NAME: &str = "job";
const AFTER_REMOVAL: Duration = Duration::from_secs(3);

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    if context.scale == Scale::Toy {
        let padded = Module::noter(NAME, "0.1.0", "k", "v").variant(&"x".repeat(1 << 20));
        return measure(context, "padded", &padded).await;
    }
    let mut measurements = Vec::new();
    for (title, language, source) in [
        ("Python", "python", "plugin.py"),
        ("TypeScript", "ts", "plugin.ts"),
    ] {
        let dir = tempfile::tempdir()?;
        let project = template(dir.path(), language)?;
        let (module, full) = cost(context, std::process::id(), async {
            let module = build(&project)?;
            load(context, &module, dir.path()).await?;
            Ok(module)
        })
        .await?;
        let edits = edits(context, &project, source).await?;
        let row = |what: &str, part: fn(&Cost) -> f64| {
            let what = format!("{title}: edit to result, {what}");
            Measurement::new(what, Unit::Seconds, edits.iter().map(part).collect())
                .beside("full build and compile", Samples::from_iter([part(&full)]))
        };
        measurements.push(row("CPU", |cost| cost.cpu).must(Bar::RatioAtMost(0.1)));
        measurements.push(row("elapsed", |cost| cost.elapsed));
        measurements.extend(measure(context, title, &module).await?);
    }
    Ok(measurements)
}

/// Times in seconds.
struct Cost {
    cpu: f64,
    elapsed: f64,
}

/// What a process and its children spend during `work`.
async fn cost<T>(
    context: &Context,
    process: u32,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<(T, Cost)> {
    let (began, before) = (context.now(), cpu_seconds(process)?);
    let result = work.await?;
    let elapsed = context.since(began).as_secs_f64();
    let cpu = cpu_seconds(process)? - before;
    Ok((result, Cost { cpu, elapsed }))
}

fn cpu_seconds(process: u32) -> anyhow::Result<f64> {
    Ok((cpu_time(process)? + ended_children_time(process)?).as_secs_f64())
}

/// Changes the template's summary once for each round, while `plugin dev` watches.
async fn edits(context: &Context, project: &Path, source: &str) -> anyhow::Result<Vec<Cost>> {
    let mut dev = Dev::start(project, &[]);
    dev.report().await;
    let mut costs = Vec::new();
    for round in 0..context.rounds {
        let (process, edited) = (dev.process.id(), format!("due in {round}"));
        let edit = async { Ok(dev.edit(source, "due in", &edited).await) };
        let (report, cost) = cost(context, process, edit).await?;
        let summary = report["ticks"][0]["text"].to_string();
        anyhow::ensure!(
            report["passed"] == true && summary.contains(&edited),
            "the edit was not tested: {report}"
        );
        costs.push(cost);
    }
    dev.process.stop();
    Ok(costs)
}

/// Creates a project in `dir`, with the toolchains that the tests use.
pub(super) fn template(dir: &Path, language: &str) -> anyhow::Result<PathBuf> {
    let project = dir.join(NAME);
    let path = project.to_str().context("a path in UTF-8")?;
    binary::run_for(
        0,
        &["plugin", "new", NAME, "--lang", language, "--dir", path],
    );
    let toolchains = root().join("target/toolchains");
    symlink(
        toolchains.join("lint-js/node_modules"),
        dir.join("node_modules"),
    )?;
    symlink(Toolchain::node_modules(), project.join("node_modules"))?;
    symlink(toolchains.join("python"), project.join(".venv"))?;
    Ok(project)
}

pub(super) fn build(project: &Path) -> anyhow::Result<Module> {
    let path = project.to_str().context("a path in UTF-8")?;
    binary::run_for(0, &["plugin", "build", path]);
    Ok(Module {
        name: NAME.to_owned(),
        version: "0.1.0".to_owned(),
        bytes: fs::read(project.join("job.wasm"))?.into(),
        grants: Vec::new(),
    })
}

async fn measure(
    context: &Context,
    title: &str,
    module: &Module,
) -> anyhow::Result<Vec<Measurement>> {
    let [mut cold, mut cached, mut set]: [Samples; 3] = Default::default();
    for _ in 0..context.rounds {
        let cache = tempfile::tempdir()?;
        cold.push(load(context, module, cache.path()).await?);
        cached.push(load(context, module, cache.path()).await?);
    }

    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let cache = pico.dir().join("cache");
    let node = pico.node("a", &[&format!("--cache-dir={}", cache.display())]);
    let plugin = |line: &str| pico.aedile(0, &format!("plugin {line}"));
    let operator = Operator::at(
        &pico.url(),
        &format!("-2@file://{}/objects", pico.dir().display()),
    )
    .await;
    operator
        .any("a leader", |status| status.role == Role::Holder)
        .await;
    operator.close().await;
    plugin("run cleaner --wait");
    let idle = resident(&node)?;
    for swap in 0..=context.size(10, 3, 1) {
        fs::write(
            pico.dir().join("job.wasm"),
            module.variant(&swap.to_string()).bytes,
        )?;
        plugin("deploy DIR/job.wasm --grant commands.put-kv --cache-dir DIR/cache --wait");
        plugin("run job --wait");
    }
    let swapped = resident(&node)? - idle;
    for round in 0..context.rounds {
        let began = context.now();
        plugin(&format!(
            r#"set job --plugin-config {{"task":"{round}"}} --cache-dir DIR/cache --wait"#
        ));
        set.push(context.since(began).as_secs_f64() * 1e3);
    }
    plugin("remove job --wait");
    context.clock.sleep(AFTER_REMOVAL).await;
    let removed = resident(&node)? - idle;

    let timed = |what, samples, most| {
        Measurement::new(format!("{title}: {what}"), Unit::Milliseconds, samples)
            .beside("cold compile", cold.clone())
            .must(Bar::RatioAtMost(most))
    };
    let memory = |what, mebibytes: f64, most| {
        Measurement::new(
            format!("{title}: {what}"),
            Unit::Mebibytes,
            Samples::from_iter([mebibytes.max(0.0)]),
        )
        .must(Bar::AtMost(most, ""))
    };
    Ok(vec![
        timed("cached load", cached, 0.1),
        timed("`plugin set`", set, 0.2),
        memory("memory after the swaps", swapped, 100.0),
        memory("memory after removal", removed, 32.0),
    ])
}

/// The milliseconds that a new engine takes to load the module.
async fn load(context: &Context, module: &Module, dir: &Path) -> anyhow::Result<f64> {
    let mut compile = CompileOptions::NONE;
    compile.cache_dir = Some(dir.join("cache"));
    let engine = Engine::with_compiler(EngineOptions::default(), compile, context.clock.clone())?;
    let began = context.now();
    engine.load(module.bytes.clone(), &Grants::all()).await?;
    Ok(context.since(began).as_secs_f64() * 1e3)
}

/// The node's resident size in MiB.
fn resident(node: &Node) -> anyhow::Result<f64> {
    mebibytes(node.id(), "VmRSS")
}
