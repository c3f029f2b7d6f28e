//! The command line: `aedile-tests-bench [NAME…]`.

use std::process::Command;

use aedile_tests_bench::child::{self, Task};
use aedile_tests_bench::{ALL, Bench, Context, PARTS_VARIABLE, Page, Scale, command, table};
use aedile_tests_support::{evidence, tools};
use anyhow::Context as _;
use clap::{Parser, Subcommand};

/// Compares Aedile with a baseline measured in the same run.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    inner: Option<Inner>,
    /// Benchmarks to run (default: all).
    names: Vec<String>,
    /// Workload size.
    #[arg(long, value_enum, default_value = "full")]
    scale: Scale,
    /// Also replace each benchmark's section on its published page.
    #[arg(long)]
    write: bool,
}

#[derive(Debug, Subcommand)]
enum Inner {
    /// Run one task as a child process.
    #[command(hide = true)]
    Child {
        /// The task to run.
        task: Task,
        /// The task's input.
        input: String,
    },
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    if let Some(Inner::Child { task, input }) = arguments.inner {
        return child::run(task, &input).await;
    }
    for name in &arguments.names {
        let names: Vec<_> = ALL.iter().map(|bench| bench.name).collect();
        anyhow::ensure!(
            names.contains(&name.as_str()),
            "unknown benchmark `{name}`; choose from: {}",
            names.join(", ")
        );
    }
    let commit = evidence::commit();
    let context = Context::new(arguments.scale, std::env::current_exe()?);
    let chosen = ALL.iter().filter(|bench| {
        arguments.names.is_empty() || arguments.names.iter().any(|name| name == bench.name)
    });
    if arguments.write {
        chosen.clone().try_for_each(check_publishable)?;
    }
    let mut missed = 0;
    for bench in chosen {
        let published = || Page::parse(&tools::text(bench.page()));
        if arguments.write
            && let Some(server) = published().real_server(bench.name)
            && variable(server.variable).is_none()
        {
            println!(
                "{}: keeping the results from {}; set {} to measure it again\n",
                bench.name, server.name, server.variable
            );
            continue;
        }
        let command = command(bench.name, arguments.scale, variable)?;
        let began = context.now();
        let measurements = (bench.run)(&context)
            .await
            .with_context(|| format!("benchmark {}", bench.name))?;
        let seconds = context.since(began).as_secs_f64();
        let ran = format!(
            "`{command}`, commit {commit}, {}, {seconds:.0} s, on {}",
            now()?,
            machine()?
        );
        println!("{} ({ran})\n{}", bench.name, table(&measurements));
        missed += measurements
            .iter()
            .filter(|f| f.holds() == Some(false))
            .count();
        // Write after each benchmark, so that an interrupted run keeps its results.
        if arguments.write {
            let mut page = published();
            page.set(bench.name, bench.about, &ran, &measurements)?;
            let names: Vec<_> = ALL.iter().map(|bench| bench.name).collect();
            std::fs::write(tools::root().join(bench.page()), page.text(&names))?;
        }
    }
    if missed > 0 {
        println!("targets missed: {missed}");
    }
    Ok(())
}

/// Each section says that `make bench` repeats it, which holds only for a whole run of that build.
fn check_publishable(bench: &Bench) -> anyhow::Result<()> {
    let is_release = variable("AEDILE_TEST_BINARY").is_some_and(|binary| {
        !cfg!(debug_assertions) || (bench.is_external() && binary.ends_with("release/aedile"))
    });
    anyhow::ensure!(
        is_release,
        "--write needs the release builds; run `make bench BENCH='NAME --write'`"
    );
    anyhow::ensure!(
        variable(PARTS_VARIABLE).is_none(),
        "--write needs all parts; unset {PARTS_VARIABLE}"
    );
    Ok(())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn output_of(program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program).args(arguments).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Describes the current time and load average.
fn now() -> anyhow::Result<String> {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    Ok(format!(
        "ended {} at a load of {}",
        output_of("date", &["-u", "+%Y-%m-%d %H:%M UTC"])?,
        load.split(' ').next().unwrap_or("unknown")
    ))
}

/// Describes the machine and the software versions.
fn machine() -> anyhow::Result<String> {
    let cpu = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu
        .lines()
        .find_map(|line| line.strip_prefix("model name")?.split_once(':'))
        .map_or("unknown processor", |(_, model)| model.trim());
    let cores = std::thread::available_parallelism()?;
    Ok(format!(
        "{cores} cores of {model}, {}, {}, Aedile {}",
        output_of("uname", &["-sr"])?,
        output_of("rustc", &["--version"])?,
        env!("CARGO_PKG_VERSION")
    ))
}
