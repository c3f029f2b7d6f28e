//! `aedile apply`: deploys a file of jobs.

mod render;

use std::io::Read as _;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use aedile_ops::internal::{ApplyOptions, Job, JobsFile, JobsPlan, Modules, WaitFor};
use aedile_ops::rollout::Rollout;
use aedile_ops::{Author, Cluster, ErrorKind, describe, format};
use clap::ArgMatches;

use super::flags::{self, locate};
use super::{cluster, confirm, input, or_default, prepare_deploys, refused};
use crate::commands::author::build_deferred;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, progress};
use crate::{settings, signals};

/// Plans the file, shows the plan, and applies it if the operator agrees.
pub(crate) async fn apply(config: &Config, leaf: &ArgMatches, path: &Path) -> anyhow::Result<Exit> {
    let author = super::author(config, settings::WHY)?;
    let timeout = flags::wait(config)?;
    let json = config.switch(settings::JSON)?;
    let dry_run = config.switch(settings::DRY_RUN)?;
    let is_confirmed = config.switch(settings::YES)?;
    let mut options = ApplyOptions::default();
    options.grants = flags::grants(leaf)?;
    options.redeploy = flags::values(leaf, settings::REDEPLOY)?;
    options.force = config.switch(settings::FORCE)?;
    options.previews_all = dry_run;

    let file = match JobsFile::parse(&read(path)?) {
        Ok(file) => file,
        Err(mistakes) => return render::mistakes(path, JobsPlan::refused(mistakes), json),
    };
    if config.text(settings::META_URL).is_none() {
        let text = "no cluster is known: start `aedile run --standalone` in this directory and wait \
                    until it is up, or set `meta-url`";
        return Err(refused(text.to_owned()));
    }
    let mut cluster = cluster(config, None)?;
    prepare_deploys(config, &mut cluster)?;
    let services = or_default(config.services());
    (cluster.http, cluster.secrets) = (services.http, services.secrets);
    let clock = &cluster.clock;
    let planning = Box::pin(plan(config, &cluster, (path, &file), &options, &author));
    let mut plan = progress::during(clock, "checking the jobs", planning, || None).await?;
    if !plan.mistakes.is_empty() {
        return render::mistakes(path, plan, json);
    }
    render::mask_secrets(&mut plan);
    if !json {
        render::preview(&plan);
    }

    let mut started = clock.boot();
    let result = async {
        if dry_run {
            return Ok(Exit::Ok);
        }
        plan.check()?;
        if plan.pending() > 0 && !is_confirmed {
            ask(plan.pending(), json)?;
        }
        // Until here, a signal can end the process, because nothing is written.
        let stop = signals::stop_token()?;
        let on_write = |job: &Job| {
            if !json {
                render::written(job);
            }
            if stop.is_cancelled() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        let written = Box::pin(plan.apply(&cluster, &author, on_write)).await;
        written.map_err(|error| locate(config)(error).context(render::progress(&plan)))?;
        if plan.pending() > 0 {
            output::stderr::line(&render::progress(&plan));
            return Ok(Exit::Stopped);
        }
        if !json {
            render::if_nothing_written(&plan);
        }
        if !timeout.is_zero() {
            let scope = match config.text(settings::WAIT) {
                Some(_) => WaitFor::All,
                None => WaitFor::Written,
            };
            started = clock.boot();
            let waiting = Box::pin(plan.wait(&cluster, scope, timeout));
            let waiting = progress::during(clock, "waiting for the nodes", waiting, || None);
            if stop
                .run_until_cancelled(waiting)
                .await
                .transpose()?
                .is_none()
            {
                return Ok(Exit::Stopped);
            }
        }
        let mut rollouts = plan.jobs.iter().filter_map(|job| job.rollout.as_ref());
        anyhow::Ok(if rollouts.all(Rollout::succeeded) {
            Exit::Ok
        } else {
            Exit::Plugin
        })
    };
    let result = result.await;
    if json {
        output::json(&plan)?;
    } else if dry_run {
        render::if_nothing_written(&plan);
    } else {
        render::waited(&plan, clock.boot().since(started));
    }
    result
}

/// Reads one byte more than a file may have, so that the parser refuses a larger one.
fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = JobsFile::MAX_BYTES as u64 + 1;
    let read = input::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| refused(format!("{} cannot be read: {error}", path.display())))?;
    Ok(bytes)
}

/// Reads the file's modules, and then plans it.
async fn plan(
    config: &Config,
    cluster: &Cluster,
    (path, file): (&Path, &JobsFile),
    options: &ApplyOptions,
    author: &Author,
) -> anyhow::Result<JobsPlan> {
    let (mut modules, mut mistakes) = (Modules::default(), Vec::new());
    for entry in &file.entries {
        let Some(module) = entry.module.as_deref().filter(|_| modules.lacks(entry)) else {
            continue;
        };
        let added = async {
            let module = resolve(path, module);
            build_deferred(&module).await?;
            let read = input::module(config, &module).await?;
            anyhow::Ok(modules.add(cluster, entry, read)?)
        };
        if let Err(error) = added.await {
            let kind = ErrorKind::of(&*error).unwrap_or(ErrorKind::Invalid);
            mistakes.push(entry.mistake("module", kind, describe(&*error)));
        }
    }
    if !mistakes.is_empty() {
        return Ok(JobsPlan::refused(mistakes));
    }
    let planned = JobsPlan::new(cluster, file, modules, options, author).await;
    planned.map_err(locate(config))
}

/// A module's path is relative to the jobs file. It never means standard input.
fn resolve(file: &Path, module: &str) -> PathBuf {
    if module.starts_with("oci://") {
        return module.into();
    }
    let directory = file.parent().filter(|parent| *parent != Path::new(""));
    directory.unwrap_or(Path::new(".")).join(module)
}

/// Fails unless the operator agrees. JSON has no preview to agree to.
fn ask(pending: usize, json: bool) -> anyhow::Result<()> {
    let jobs = format::count(pending as u64, "job");
    if json || !output::is_interactive() {
        let text =
            format!("{jobs} would change, and nothing was written; to apply that, add --yes");
        return Err(refused(text));
    }
    confirm(&format!("Deploy {jobs}?"))
}
