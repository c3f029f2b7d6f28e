//! Calls the function of each command that reads the configuration.

use std::path::Path;
use std::pin::Pin;

use crate::args::{
    AuthorCommand, BackupCommand, BenchCommand, ChangeCommand, ClockCommand, ConfiguredCommand,
    HoldCommand, InspectCommand, JobCommand, JobsFileCommand, LeaseCommand, LogCommand,
    NodeCommand, ParkedCommand, PluginCommand, RecoveryCommand, RunsCommand, StateCommand,
    StoreCommand, SupplyCommand,
};
use crate::commands::control::{self, requested};
use crate::commands::recovery::{backup, rename, restore, undelete};
use crate::commands::{self, author, confirm, demo, own_schema, supply};
use crate::config::Config;
use crate::exit::Exit;

/// Runs a command.
pub(crate) async fn run(config: &Config, command: &ConfiguredCommand) -> anyhow::Result<Exit> {
    if let Some(module) = module_file(command) {
        boxed(|| author::build_deferred(module)).await?;
    }
    boxed(|| own_schema::check(config, command)).await?;
    match command {
        ConfiguredCommand::Node(command) => node(config, command).await,
        ConfiguredCommand::Inspect(command) => inspect(config, command).await,
        ConfiguredCommand::Lease(command) => lease(config, command).await,
        ConfiguredCommand::Log(LogCommand::Convert) => {
            boxed(|| commands::dialect::convert(config)).await
        }
        ConfiguredCommand::Log(LogCommand::ClearDivergence) => {
            boxed(|| commands::log::clear(config)).await
        }
        ConfiguredCommand::Parked(command) => parked(config, command).await,
        ConfiguredCommand::Hold(command) => hold(config, command).await,
        ConfiguredCommand::Recovery(command) => recovery(config, command).await,
        ConfiguredCommand::Store(StoreCommand::Confirm) => boxed(|| confirm::store(config)).await,
        ConfiguredCommand::Store(StoreCommand::TrustDatabase) => {
            boxed(|| confirm::trust_database(config)).await
        }
        ConfiguredCommand::Clock(ClockCommand::Accept) => boxed(|| confirm::clock(config)).await,
        ConfiguredCommand::JobsFile(command) => jobs_file(config, command).await,
        ConfiguredCommand::Plugin(command) => plugin(config, command).await,
        ConfiguredCommand::Bench(command) => bench(config, command).await,
    }
}

/// Creates a future in a stack frame of its own. Without optimisation, the futures of all commands
/// would otherwise take 1.5 MiB of their callers' frames.
fn boxed<F>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(make())
}

/// The module that a command reads, which `plugin dev` may have left to be built.
fn module_file(command: &ConfiguredCommand) -> Option<&Path> {
    let ConfiguredCommand::Plugin(command) = command else {
        return None;
    };
    match command {
        PluginCommand::Change(ChangeCommand::Deploy { module }) => Some(Path::new(module)),
        PluginCommand::Supply(SupplyCommand::Push { file, .. })
        | PluginCommand::Author(
            AuthorCommand::Bench { file }
            | AuthorCommand::Check { file }
            | AuthorCommand::Inspect { file }
            | AuthorCommand::Test { file, .. },
        ) => Some(file),
        _ => None,
    }
}

async fn node(config: &Config, command: &NodeCommand) -> anyhow::Result<Exit> {
    match command {
        NodeCommand::Run => boxed(|| commands::run::run(config)).await,
        NodeCommand::Plan => boxed(|| commands::plan::run(config)).await,
        NodeCommand::Check => boxed(|| commands::check::run(config)).await,
        NodeCommand::Demo => boxed(|| demo::run(config)).await,
        NodeCommand::Probe { what } => boxed(|| commands::probe::run(config, *what)).await,
        NodeCommand::Uninstall => boxed(|| commands::uninstall::run(config)).await,
    }
}

async fn inspect(config: &Config, command: &InspectCommand) -> anyhow::Result<Exit> {
    match command {
        InspectCommand::Usage => boxed(|| commands::usage::run(config)).await,
        InspectCommand::Status => boxed(|| commands::status::run(config)).await,
        InspectCommand::Runs { command: None } => boxed(|| commands::runs::list(config)).await,
        InspectCommand::Runs {
            command: Some(command),
        } => runs(config, command).await,
        InspectCommand::Explain { object } => {
            boxed(|| commands::explain::run(config, object)).await
        }
        InspectCommand::State { command: None } => boxed(|| commands::state::run(config)).await,
        InspectCommand::State {
            command: Some(StateCommand::Export { file }),
        } => boxed(|| author::export(config, file)).await,
    }
}

async fn runs(config: &Config, command: &RunsCommand) -> anyhow::Result<Exit> {
    match command {
        RunsCommand::Show { id } if aedile_ops::runs::is_id(id) => {
            boxed(|| requested::show(config, id)).await
        }
        RunsCommand::Show { id } => boxed(|| commands::runs::show(config, id)).await,
        RunsCommand::Retry { run } => boxed(|| requested::retry(config, run)).await,
        RunsCommand::Requested => boxed(|| requested::list(config)).await,
        RunsCommand::Cancel { id } => boxed(|| requested::cancel(config, id)).await,
        RunsCommand::Resume { id } => boxed(|| requested::resume(config, id)).await,
        RunsCommand::Repeat { id } => boxed(|| requested::repeat(config, id)).await,
    }
}

async fn lease(config: &Config, command: &LeaseCommand) -> anyhow::Result<Exit> {
    match command {
        LeaseCommand::Ls => boxed(|| commands::lease::ls(config)).await,
        LeaseCommand::Show { name } => {
            boxed(|| commands::lease::show(config, name.as_deref())).await
        }
        LeaseCommand::History { name } => {
            boxed(|| commands::lease::history(config, name.as_deref())).await
        }
        LeaseCommand::Freeze => boxed(|| commands::lease::freeze(config)).await,
        LeaseCommand::Unfreeze => boxed(|| commands::lease::unfreeze(config)).await,
        LeaseCommand::StepDown { name } => {
            boxed(|| commands::lease::step_down(config, name.as_deref())).await
        }
    }
}

async fn parked(config: &Config, command: &ParkedCommand) -> anyhow::Result<Exit> {
    match command {
        ParkedCommand::List => boxed(|| commands::parked::list(config)).await,
        ParkedCommand::Retry { ids } => boxed(|| commands::parked::retry(config, ids)).await,
        ParkedCommand::Forget { ids } => boxed(|| commands::parked::forget(config, ids)).await,
    }
}

async fn hold(config: &Config, command: &HoldCommand) -> anyhow::Result<Exit> {
    match command {
        HoldCommand::Add { target } => boxed(|| commands::hold::add(config, target)).await,
        HoldCommand::Rm { target } => boxed(|| commands::hold::remove(config, target)).await,
        HoldCommand::List => boxed(|| commands::hold::list(config)).await,
    }
}

async fn recovery(config: &Config, command: &RecoveryCommand) -> anyhow::Result<Exit> {
    match command {
        RecoveryCommand::Backup(BackupCommand::Now) => boxed(|| backup::now(config)).await,
        RecoveryCommand::Backup(BackupCommand::List) => boxed(|| backup::run(config, false)).await,
        RecoveryCommand::Backup(BackupCommand::Verify) => boxed(|| backup::run(config, true)).await,
        RecoveryCommand::Restore => boxed(|| restore::run(config)).await,
        RecoveryCommand::Rename { stream, name } => {
            boxed(|| rename::run(config, stream, name)).await
        }
        RecoveryCommand::Undelete { name: None } => boxed(|| undelete::list(config)).await,
        RecoveryCommand::Undelete { name: Some(name) } => {
            boxed(|| undelete::run(config, name)).await
        }
    }
}

async fn jobs_file(config: &Config, command: &JobsFileCommand) -> anyhow::Result<Exit> {
    match command {
        JobsFileCommand::Apply { file } => boxed(|| control::apply(config, file)).await,
        JobsFileCommand::Export { names } => boxed(|| control::export_jobs(config, names)).await,
        JobsFileCommand::Approve { names } => boxed(|| control::approve(config, names)).await,
    }
}

async fn plugin(config: &Config, command: &PluginCommand) -> anyhow::Result<Exit> {
    match command {
        PluginCommand::Author(command) => authoring(config, command).await,
        PluginCommand::Change(command) => boxed(|| control::change(config, command)).await,
        PluginCommand::Job(command) => job(config, command).await,
        PluginCommand::Supply(command) => distribution(config, command).await,
    }
}

async fn authoring(config: &Config, command: &AuthorCommand) -> anyhow::Result<Exit> {
    match command {
        AuthorCommand::New { name } => author::new(config, name),
        AuthorCommand::Build { project } => boxed(|| author::build(config, project)).await,
        AuthorCommand::Dev { project, scratch } => {
            boxed(|| author::dev(config, scratch, project)).await
        }
        AuthorCommand::Check { file } => boxed(|| author::check(config, file)).await,
        AuthorCommand::Test { file, scratch } => {
            boxed(|| author::test(config, scratch, file)).await
        }
        AuthorCommand::Bench { file } => boxed(|| author::bench(config, file)).await,
        AuthorCommand::Inspect { file } => boxed(|| commands::plugin::inspect(config, file)).await,
    }
}

async fn job(config: &Config, command: &JobCommand) -> anyhow::Result<Exit> {
    match command {
        JobCommand::List => boxed(|| commands::plugin::list(config)).await,
        JobCommand::Show { name } => boxed(|| control::show(config, name)).await,
        JobCommand::History { name } => boxed(|| control::history(config, name)).await,
        JobCommand::Diff { name, one, other } => {
            boxed(|| control::diff(config, name, *one, *other)).await
        }
        JobCommand::Run { name } => boxed(|| requested::run(config, name)).await,
        JobCommand::Logs { name } => boxed(|| control::logs(config, name)).await,
        JobCommand::Prune { name } => boxed(|| control::prune(config, name)).await,
        JobCommand::Export { name, file } => boxed(|| control::export(config, name, file)).await,
        JobCommand::Keys(command) => boxed(|| control::keys(config, command)).await,
    }
}

async fn distribution(config: &Config, command: &SupplyCommand) -> anyhow::Result<Exit> {
    match command {
        SupplyCommand::Verify { file } => boxed(|| supply::verify(config, file)).await,
        SupplyCommand::Push { file, reference } => {
            boxed(|| supply::push(config, file, reference)).await
        }
        SupplyCommand::Pull { reference } => boxed(|| supply::pull(config, reference)).await,
    }
}

async fn bench(config: &Config, command: &BenchCommand) -> anyhow::Result<Exit> {
    match command {
        BenchCommand::Log => boxed(|| commands::bench::log(config)).await,
        BenchCommand::Lease => boxed(|| commands::bench::lease(config)).await,
        BenchCommand::Storage => boxed(|| commands::bench::storage(config)).await,
    }
}
