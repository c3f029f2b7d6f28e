//! Carries out the commands, each with its own connections, as separate processes would.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_ops::controls::StepDown;
use aedile_ops::{Author, Change, Cluster, Deploy, Edit, Error, ErrorKind, Settings};
use aedile_ops::{rollout, runs};
use futures_util::future::join_all;

use super::probe::GRANTS;
use super::requests::Outcome;
use super::revisions::Wanted;
use super::rights::OTHER_STREAMS;
use super::{Command, Job, Model, Plugin, Right, Setup, modules, setup};
use crate::world::Port;
use crate::{bucket, node};

/// How long `plugin run --wait` waits.
const WAIT: Duration = Duration::from_secs(15);
/// How long a change waits for the nodes.
const ROLLOUT_WAIT: Duration = Duration::from_secs(4);
/// How long a leader that has stepped down stays out of the election.
const COOL_DOWN: Duration = Duration::from_secs(1);
/// The author of most commands, so that nothing can tell them apart by name.
const WHO: &str = "operator";

struct Operator {
    port: Port,
    cluster: Cluster,
}

/// Issues each command at its time, whether or not the earlier ones have returned.
pub(crate) async fn run(port: Port, clock: SharedClock, setup: Setup) {
    let mut cluster = Cluster::new(node::url(port.machine).parse().expect("a URL"));
    cluster.storage = bucket::uri(bucket::OWN).parse().ok();
    cluster.builtins = setup.operator_builtins();
    cluster.clock = clock.clone();
    let operator = Arc::new(Operator { port, cluster });
    let began = clock.boot();
    let mut tasks = Vec::new();
    for (number, (at, plugin, command)) in operator.model(|model| model.commands.clone()) {
        clock.sleep_until(began + at).await;
        let operator = operator.clone();
        tasks.push(tokio::spawn(async move {
            operator.issue(number, plugin, command).await
        }));
    }
    for ended in join_all(tasks).await {
        ended.expect("no command panics");
    }
    operator.model(|model| model.all_returned = true);
    // A disabled plugin's requests would wait for ever. A rollback to a built-in module can
    // still disable one.
    loop {
        for plugin in operator.model(|model| model.stopped_with_requests()) {
            // The next round tries again.
            let _ = operator.cancel_all(plugin).await;
        }
        clock.sleep(Duration::from_secs(2)).await;
    }
}

impl Operator {
    fn model<T>(&self, act: impl FnOnce(&mut Model) -> T) -> T {
        self.port
            .shared
            .lock()
            .with_model(act)
            .expect("a plan with commands has a model")
    }

    async fn issue(&self, number: usize, plugin: Plugin, command: Command) {
        let title = format!("{number}: {command:?} {}", plugin.name());
        self.port.shared.lock().note("command", &title);
        let result = Box::pin(self.execute(number, plugin, command)).await;
        let result = result.map_err(|error| aedile_ops::describe(&error));
        self.port.shared.lock().note("returns", &(title, result));
    }

    async fn execute(&self, number: usize, plugin: Plugin, command: Command) -> Result<(), Error> {
        // The reason tells the model which command a revision belongs to.
        let author = Author::new(WHO, number.to_string());
        let name = plugin.name().to_owned();
        let change = match command {
            Command::Run(job) => return self.request(number, plugin, job).await,
            Command::Cancel => return self.cancel_one(number, plugin).await,
            Command::Freeze(length) => {
                self.cluster.controls(&author).freeze(Some(length)).await?;
                self.port.shared.lock().fired("the leases were frozen");
                return Ok(());
            }
            Command::Unfreeze => return self.cluster.controls(&author).unfreeze().await.map(drop),
            Command::StepDown => return self.step_down(&author).await,
            _ if plugin == Plugin::File => {
                self.model(|model| {
                    let wanted = model.edit_files(number, command);
                    write_files(model.directory(), number, wanted).expect("a writable directory");
                });
                return Ok(());
            }
            Command::Deploy(version)
            | Command::DeployWith(version, _)
            | Command::Canary(version)
            | Command::CanaryWith(version) => {
                let mut deploy = Deploy::new(modules()[&(plugin, version)].clone(), "probe");
                deploy.grants.names = GRANTS.map(str::to_owned).into();
                if plugin == Plugin::Deployed {
                    deploy.grants.names.push(OTHER_STREAMS.to_owned());
                    deploy.instance = Some(name.clone());
                }
                deploy.canary =
                    matches!(command, Command::Canary(_) | Command::CanaryWith(_)).then_some(3);
                if let Command::CanaryWith(_) = command {
                    deploy.settings.config = setup::config(plugin, number).as_object().cloned();
                }
                if let Command::DeployWith(_, timing) = command {
                    deploy.settings = timing.settings(number);
                }
                Change::Deploy(deploy)
            }
            Command::Set => {
                let settings = Settings {
                    config: setup::config(plugin, number).as_object().cloned(),
                    ..Settings::default()
                };
                Change::Set(name, settings)
            }
            Command::Reschedule(timing) => Change::Set(name, timing.settings(number)),
            Command::Promote => Change::Edit(name, Edit::Promote),
            Command::Withdraw => Change::Edit(name, Edit::Withdraw),
            Command::Grant(right) => Change::Edit(name, Edit::Grant(right.grants())),
            Command::Revoke(right) => Change::Edit(name, Edit::Revoke(right.grants())),
            Command::NearlyRevoke(right) => return self.nearly_revoke(right, &author).await,
            Command::RollBack => Change::Edit(name, Edit::Rollback(None)),
            Command::ForceRollBack => Change::Edit(name, Edit::ForceRollback(None)),
            Command::Enable => Change::Edit(name, Edit::Enable),
            Command::Disable => Change::Edit(name, Edit::Disable),
            Command::Remove => Change::Edit(name, Edit::Remove),
        };
        let issued = self.model(|model| model.now);
        let result = self.cluster.apply(change, &author).await;
        match &result {
            Ok(report) if report.outcome == aedile_ops::Outcome::Written => {
                self.model(|model| model.reported_revision(number, report.revision));
                self.model(|model| model.reported_change(number, report));
                if matches!(
                    command,
                    Command::Set | Command::Revoke(_) | Command::Disable | Command::Remove
                ) {
                    let rollout = rollout::wait(&self.cluster, report, ROLLOUT_WAIT).await?;
                    self.model(|model| model.waited(number, issued, report, &rollout));
                }
            }
            // The write has landed, and the wait for its ticks has failed.
            Err(Error::NotStopped(_)) => {}
            // The write may have landed.
            Err(error) if matches!(error.kind(), ErrorKind::Database | ErrorKind::Internal) => {}
            _ => self.model(|model| model.reported_revision(number, None)),
        }
        result.map(drop)
    }

    async fn nearly_revoke(&self, right: Right, author: &Author) -> Result<(), Error> {
        let name = Plugin::Deployed.name().to_owned();
        let issued = self.model(|model| model.now);
        let change = Change::Edit(name, Edit::Revoke(right.near_miss()));
        let result = self.cluster.apply(change, author).await;
        if let Ok(_) | Err(Error::StillGranted(_)) = &result {
            self.model(|model| model.missed_by_a_slash(right, issued, result.is_err()));
        }
        result.map(drop)
    }

    async fn step_down(&self, author: &Author) -> Result<(), Error> {
        let request = StepDown {
            cool_down: COOL_DOWN,
            ..StepDown::default()
        };
        let issued = self.model(|model| model.now);
        let result = self.cluster.controls(author).step_down(&request).await;
        self.model(|model| model.step_down_returned(issued));
        result?;
        self.port
            .shared
            .lock()
            .fired("a leader was asked to step down");
        Ok(())
    }

    async fn request(&self, number: usize, plugin: Plugin, job: Job) -> Result<(), Error> {
        let input = match (job, plugin) {
            (Job::Plain, _) => None,
            (_, Plugin::Orphans) => Some(format!(r#"{{"approve":{}}}"#, 1 + number)),
            _ => Some(format!("{}{number:03}", job as u8)),
        };
        // The model knows a request by its input or, without one, by its author.
        let label = input.clone().unwrap_or_else(|| format!("{WHO}-{number}"));
        let author = Author::new(if input.is_some() { WHO } else { &label }, "");
        self.model(|model| model.requested(&label, plugin, job));
        let input = input.as_deref();
        let result = runs::follow_request(
            &self.cluster,
            runs::RunTarget::New {
                plugin: plugin.name(),
                input,
                author: &author,
                force: false,
            },
            WAIT,
            &|_| {},
        )
        .await;
        match &result {
            Ok(requested) => {
                let outcome = Outcome::of(&requested.request, requested.run.as_ref());
                self.model(|model| model.reported_outcome(&label, outcome));
            }
            Err(error) if error.kind() == ErrorKind::Invalid => {
                self.model(|model| model.refused(&label, &error.to_string()));
            }
            Err(_) => {}
        }
        result.map(drop)
    }

    async fn cancel_one(&self, number: usize, plugin: Plugin) -> Result<(), Error> {
        let latest = runs::list(&self.cluster, Some(plugin.name()), 2).await?;
        match latest.get(number % latest.len().max(1)) {
            Some(request) => self.cancel(request).await,
            None => Ok(()),
        }
    }

    async fn cancel_all(&self, plugin: Plugin) -> Result<(), Error> {
        for request in runs::list(&self.cluster, Some(plugin.name()), usize::MAX).await? {
            if !request.state.is_final() {
                self.cancel(&request).await?;
            }
        }
        Ok(())
    }

    async fn cancel(&self, request: &runs::RequestedRun) -> Result<(), Error> {
        let label = request.input.as_ref().unwrap_or(&request.who);
        self.model(|model| model.cancelling(label));
        let after = runs::cancel(&self.cluster, &request.id, &Author::new(WHO, "")).await?;
        self.model(|model| model.cancelled(label, Outcome::of(&after, None)));
        Ok(())
    }
}

/// Makes the plugin directory match what the operator wants.
fn write_files(directory: &Path, command: usize, wanted: Option<Wanted>) -> std::io::Result<()> {
    let module = directory.join(Plugin::File.name()).with_extension("wasm");
    let Some(Wanted {
        newest, enabled, ..
    }) = wanted
    else {
        return if module.exists() {
            std::fs::remove_file(module)
        } else {
            Ok(())
        };
    };
    let config = newest
        .config
        .map_or_else(String::new, |number| format!("command = {number}"));
    let settings = format!("grants = {GRANTS:?}\nenabled = {enabled}\n[config]\n{config}\n");
    // File times follow real time, so only a new length reliably shows a change.
    let padded = format!("{settings:0$}", 200 + command);
    std::fs::write(module.with_extension("toml"), padded)?;
    std::fs::write(module, &modules()[&(Plugin::File, newest.version)])
}
