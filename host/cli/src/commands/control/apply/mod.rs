//! `aedile apply`: deploys a file of jobs.

mod approvals;
mod causes;
mod preview;
mod render;

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use aedile_engine::Engine;
use aedile_ops::jobs::{
    ApplyOptions, CheckedFile, Ending, JobsFile, JobsPlan, Mistake, Modules, Progress, WaitFor,
};
use aedile_ops::rollout::Rollout;
use aedile_ops::{Author, Connection, ErrorKind, describe, format};

use super::flags::{self, locate};
use super::{cluster, confirm, input, or_default, prepare_deploys, refused};
use crate::commands::author::build_deferred;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, progress};
use crate::{commands, settings, signals};

/// How far the command goes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// It needs no cluster.
    Check,
    /// It exits with this code if the file would change something.
    DryRun(Exit),
    Write,
}

impl Mode {
    fn of(config: &Config) -> anyhow::Result<Self> {
        let [check, dry_run, exit_code] = [settings::CHECK, settings::DRY_RUN, settings::EXIT_CODE]
            .map(|flag| config.switch(flag));
        match (check?, dry_run?, exit_code?) {
            (true, true, _) => Err(refused("choose either --check or --dry-run")),
            (_, false, true) => Err(refused("--exit-code needs --dry-run")),
            (true, false, false) => Ok(Self::Check),
            (false, true, true) => Ok(Self::DryRun(Exit::Drift)),
            (false, true, false) => Ok(Self::DryRun(Exit::Ok)),
            (false, false, false) => Ok(Self::Write),
        }
    }
}

/// What the command line asks for.
struct Request<'a> {
    config: &'a Config,
    path: &'a Path,
    mode: Mode,
    options: ApplyOptions,
    author: Author,
    /// How long to wait for the nodes after the writes.
    timeout: Duration,
    is_confirmed: bool,
    json: bool,
}

/// Plans the file, shows the plan, and applies it if the operator agrees.
pub(crate) async fn apply(config: &Config, path: &Path) -> anyhow::Result<Exit> {
    let request = Request::new(config, path)?;
    let file = match JobsFile::parse(&read(path)?) {
        Ok(file) => file,
        Err(mistakes) => return request.refuse(mistakes),
    };
    if request.mode == Mode::Check {
        return Box::pin(request.check(&file)).await;
    }
    if config.text(settings::META_URL).is_none() {
        let text = "no cluster is known: start `aedile run --standalone` in this directory and wait \
                    until it is up, or set `meta-url`. --check validates the file without one";
        return Err(refused(text.to_owned()));
    }
    let mut cluster = cluster(config, None)?;
    prepare_deploys(config, &mut cluster)?;
    let services = or_default(config.services());
    (cluster.http, cluster.secrets) = (services.http, services.secrets);
    let mut connection = Connection::new(&cluster);
    let exit = Box::pin(request.run(&mut connection, &file)).await;
    connection.close().await;
    exit
}

impl<'a> Request<'a> {
    fn new(config: &'a Config, path: &'a Path) -> anyhow::Result<Self> {
        let (mode, timeout) = (Mode::of(config)?, flags::wait(config)?);
        let is_given = config.text(settings::WAIT).is_some() && !timeout.is_zero();
        let options = ApplyOptions {
            grants: flags::grants(config)?,
            redeploy: flags::values(config, settings::REDEPLOY)?,
            adopt_from: flags::values(config, settings::ADOPT_FROM)?,
            prune: config.switch(settings::PRUNE)?,
            removal_timeout: if is_given { Some(timeout) } else { None },
            force: config.switch(settings::FORCE)?,
            previews_all: mode != Mode::Write,
        };
        Ok(Self {
            config,
            path,
            mode,
            options,
            author: super::author(config, settings::WHY)?,
            timeout,
            is_confirmed: config.switch(settings::YES)?,
            json: config.switch(settings::JSON)?,
        })
    }

    fn refuse(&self, mistakes: Vec<Mistake>) -> anyhow::Result<Exit> {
        render::mistakes(self.path, JobsPlan::refused(mistakes), self.json)
    }

    async fn check(&self, file: &JobsFile) -> anyhow::Result<Exit> {
        let modules = match self.read_modules(file).await? {
            Ok(modules) => modules,
            Err(mistakes) => return self.refuse(mistakes),
        };
        let checked = CheckedFile::new(file, modules, &self.options, commands::clock().workers());
        let checked = checked.await.map_err(locate(self.config))?;
        if !checked.mistakes.is_empty() {
            return self.refuse(checked.mistakes);
        }
        if self.json {
            output::json(&checked)?;
        } else {
            render::checked(self.path, &checked);
        }
        Ok(Exit::Ok)
    }

    async fn run(&self, connection: &mut Connection<'_>, file: &JobsFile) -> anyhow::Result<Exit> {
        let planning = Box::pin(async {
            match self.read_modules(file).await? {
                Ok(modules) => {
                    JobsPlan::new(connection, file, modules, &self.options, &self.author)
                        .await
                        .map_err(locate(self.config))
                }
                Err(mistakes) => Ok(JobsPlan::refused(mistakes)),
            }
        });
        let clock = commands::clock();
        let mut plan = progress::during(&clock, "checking the jobs", planning, || None).await?;
        if !plan.mistakes.is_empty() {
            return render::mistakes(self.path, plan, self.json);
        }
        if !self.json {
            preview::print(&plan);
        }
        let exit = match self.mode {
            Mode::DryRun(exit) if plan.pending() > 0 => Ok(exit),
            Mode::DryRun(_) | Mode::Check => Ok(Exit::Ok),
            Mode::Write => Box::pin(self.write(connection, &mut plan)).await,
        };
        if self.json {
            output::json(&plan)?;
        } else if self.mode != Mode::Write {
            render::summary(&plan);
        }
        exit
    }

    async fn write(
        &self,
        connection: &mut Connection<'_>,
        plan: &mut JobsPlan,
    ) -> anyhow::Result<Exit> {
        plan.check()?;
        if plan.pending() > 0 && !self.is_confirmed {
            connection.close().await;
            ask(plan, self.json)?;
            approvals::ask(plan)?;
        }
        // Until here, a signal can end the process, because nothing is written.
        let stop = signals::stop_token()?;
        let show = |step: Progress<'_>| {
            if !self.json {
                render::progress(step);
            }
        };
        let ending = Box::pin(plan.apply(connection, &self.author, &stop, show)).await;
        let explain = |error| locate(self.config)(error).context(render::interruption(plan));
        match ending.map_err(explain)? {
            Ending::Complete => {}
            Ending::RemovalPending => {
                if !self.json {
                    render::pending_stops(plan);
                }
                let text = "a removed job may still be running, so no job was deployed";
                output::stderr::line(&format!("error: {text}; {}", render::interruption(plan)));
                return Ok(Exit::Plugin);
            }
            Ending::DisablePending => {
                if !self.json {
                    render::pending_stops(plan);
                }
                output::stderr::line(
                    "error: every change is written, but a disabled job may still be running; repeat \
                     the command to wait longer",
                );
                return Ok(Exit::Plugin);
            }
            Ending::Stopped => {
                output::stderr::line(&render::interruption(plan));
                return Ok(Exit::Stopped);
            }
        }
        if !self.json {
            render::summary(plan);
            approvals::print(plan);
        }
        let waiting = stop.run_until_cancelled(Box::pin(self.wait(connection, plan)));
        waiting.await.unwrap_or(Ok(Exit::Stopped))
    }

    async fn wait(
        &self,
        connection: &mut Connection<'_>,
        plan: &mut JobsPlan,
    ) -> anyhow::Result<Exit> {
        if self.timeout.is_zero() {
            return Ok(Exit::Ok);
        }
        let scope = match self.config.text(settings::WAIT) {
            Some(_) => WaitFor::All,
            None => WaitFor::Written,
        };
        let clock = commands::clock();
        let started = clock.boot();
        let waiting = plan.wait(connection, scope, self.timeout);
        progress::during(&clock, "waiting for the nodes", waiting, || None).await?;
        if !self.json {
            render::waited(plan, clock.boot().since(started));
        }
        let mut rollouts = plan.jobs.iter().filter_map(|job| job.rollout.as_ref());
        if rollouts.all(Rollout::succeeded) {
            Ok(Exit::Ok)
        } else {
            Ok(Exit::Plugin)
        }
    }

    /// Reads and checks the modules that the file names. The inner error is the file's.
    async fn read_modules(&self, file: &JobsFile) -> anyhow::Result<Result<Modules, Vec<Mistake>>> {
        let config = self.config;
        let engine = Engine::with_compiler(config.engine()?, config.compile(), commands::clock())?;
        let (mut modules, mut mistakes) = (Modules::new(engine, config.trust()?), Vec::new());
        for entry in &file.entries {
            let Some(module) = entry.module.as_deref().filter(|_| modules.lacks(entry)) else {
                continue;
            };
            let added = async {
                let module = resolve(self.path, module);
                build_deferred(&module).await?;
                let read = input::module(config, &module).await?;
                anyhow::Ok(modules.add(entry, read)?)
            };
            if let Err(error) = added.await {
                let kind = ErrorKind::of(&*error).unwrap_or(ErrorKind::Invalid);
                mistakes.push(entry.mistake("module", kind, describe(&*error)));
            }
        }
        Ok(if mistakes.is_empty() {
            Ok(modules)
        } else {
            Err(mistakes)
        })
    }
}

/// Reads one byte more than a file may have, so that the parser refuses a larger one.
fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let limit = JobsFile::MAX_BYTES as u64 + 1;
    let read = input::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| refused(format!("{} cannot be read: {error}", path.display())))?;
    Ok(bytes)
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
fn ask(plan: &JobsPlan, json: bool) -> anyhow::Result<()> {
    let jobs = |count: usize| format::count(count as u64, "job");
    if json || !output::is_interactive() {
        let jobs = jobs(plan.pending());
        let text =
            format!("{jobs} would change, and nothing was written; to apply that, add --yes");
        return Err(refused(text));
    }
    let removed = plan.removals.len();
    confirm(&match (removed, plan.pending() - removed) {
        (0, deployed) => format!("Deploy {}?", jobs(deployed)),
        (_, 0) => format!("Remove {}?", jobs(removed)),
        (_, deployed) => format!("Remove {} and deploy {deployed}?", jobs(removed)),
    })
}
