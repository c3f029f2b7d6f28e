//! Measures what the compile cache saves, and a node's memory across swaps of large modules.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use aedile_engine::{CompileOptions, Engine, EngineOptions, Grants};
use aedile_runtime::Role;
use aedile_state::Dialect;
use aedile_tests_examples::{Toolchain, root};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::operator::Operator;
use aedile_tests_support::picomq::Picomq;
use anyhow::Context as _;

use crate::{Bar, Context, Measurement, Samples, Scale, Unit};

pub(super) const ABOUT: &str = "The modules are those of `plugin new`. A cold compile loads one into \
a new engine with an empty cache directory; a cached load does so with that directory. `plugin set` \
is the whole command, until the node runs the new configuration. Each swap deploys a module with \
another digest to one `aedile run` process, and waits for a tick. Memory is that process's resident \
size above what it had before the first deploy. After the removal it is read three seconds later.";

const NAME: &str = "job";
const AFTER_REMOVAL: Duration = Duration::from_secs(3);

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    if context.scale == Scale::Toy {
        let padded = Module::noter(NAME, "0.1.0", "k", "v").variant(&"x".repeat(1 << 20));
        return measure(context, "padded", &padded).await;
    }
    let mut measurements = Vec::new();
    for (title, language) in [("Python", "python"), ("TypeScript", "ts")] {
        measurements.extend(measure(context, title, &template(language)?).await?);
    }
    Ok(measurements)
}

/// Builds a new project, with the toolchains that the tests use.
fn template(language: &str) -> anyhow::Result<Module> {
    let dir = tempfile::tempdir()?;
    let project = dir.path().join(NAME);
    let path = project.to_str().context("a path in UTF-8")?;
    binary::run_for(
        0,
        &["plugin", "new", NAME, "--lang", language, "--dir", path],
    );
    let toolchains = root().join("target/toolchains");
    symlink(
        toolchains.join("lint-js/node_modules"),
        dir.path().join("node_modules"),
    )?;
    symlink(Toolchain::node_modules(), project.join("node_modules"))?;
    symlink(toolchains.join("python"), project.join(".venv"))?;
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
            r#"set job --plugin-config {{"prefix":"/{round}"}} --cache-dir DIR/cache --wait"#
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
    let status = fs::read_to_string(format!("/proc/{}/status", node.id()))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes: f64 = line
        .context("VmRSS")?
        .trim()
        .trim_end_matches(" kB")
        .parse()?;
    Ok(kibibytes / 1024.0)
}
