//! The child process of the admin API; see [`aedile_ops::task`] for the protocol.

use std::io;

use aedile_ops::recovery::Progress;
use aedile_ops::task::{Exported, Failure, Task};
use aedile_ops::{ErrorKind, describe};
use clap::ArgMatches;

use crate::commands::control::{cluster, masked};
use crate::commands::{check, explain, plan, recovery, usage};
use crate::config::Config;
use crate::exit::{self, Exit};
use crate::{output, secrets, settings};

/// Runs the task on standard input, and prints its result even if it fails.
pub(crate) async fn run(flags: &ArgMatches) -> anyhow::Result<Exit> {
    secrets::register_environment();
    let result = execute(flags).await.map_err(|error| Failure {
        kind: match exit::class(&error) {
            Exit::Usage => ErrorKind::Invalid,
            _ => ErrorKind::of(&*error).unwrap_or(ErrorKind::Internal),
        },
        message: output::diagnostic(&describe(&*error)),
    });
    output::line(&serde_json::to_string(&result)?);
    Ok(Exit::Ok)
}

async fn execute(flags: &ArgMatches) -> anyhow::Result<()> {
    let task = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    let mut config = Config::load(flags)?;
    config.set(settings::JSON, "true".to_owned());
    let progress = Progress::default();
    match task {
        Task::Apply(change, author) => {
            let cluster = cluster(&config, Some(&change))?;
            output::json_in_full(&masked(cluster.apply(change, &author).await?))
        }
        Task::DryRun(change, author) => {
            let cluster = cluster(&config, Some(&change))?;
            output::json_in_full(&masked(cluster.dry_run(change, &author).await?))
        }
        Task::Export(plugin) => {
            let (_, exported) = cluster(&config, None)?.export(&plugin).await?;
            let mut bundle = Vec::new();
            exported.encode(&mut bundle)?;
            output::json(&Exported { plugin, bundle })
        }
        Task::Backups(verify) => output::json(
            &recovery::cluster(&config)?
                .backups(verify, &progress)
                .await?,
        ),
        Task::DeletedStreams(limit) => output::json(
            &recovery::cluster(&config)?
                .deleted_streams(limit, &progress)
                .await?,
        ),
        Task::Undelete(request) => output::json(
            &recovery::cluster(&config)?
                .undelete(&request, &progress)
                .await?,
        ),
        // The exit codes of these commands only summarize their reports.
        Task::Plan(enable) => {
            if !enable.is_empty() {
                config.set(settings::ENABLE, enable.join(","));
            }
            plan::run(&config).await.map(drop)
        }
        Task::Check => check::run(&config).await.map(drop),
        Task::Explain(object) => explain::run(&config, &object).await.map(drop),
        Task::SaveUsage => {
            config.set(settings::SAVE, "true".to_owned());
            usage::run(&config).await.map(drop)
        }
    }
}
