//! `aedile run`: contend for the lease and work while holding it.

mod reload;
mod watchdog;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_admin::Listener;
use aedile_control::{Outcome, Reclaimed, RuntimeOptions, StopProgress};
use aedile_ops::{Listing, Logins, Node, Subject};
use aedile_runtime::plan::LeftObject;
use aedile_runtime::{Observer, Parts, PassReport, Runtime, run_pass};
use aedile_storage::{StorageUri, StoreOptions};
use tokio::signal::unix::Signal;
use tokio_util::sync::CancellationToken;

use crate::commands::{dialect, start};
use crate::config::{Admin, Config, misspelt_variables};
use crate::exit::Exit;
use crate::output::{self, format, progress};
use crate::{builtins, commands, settings, signals, version};

/// Parses a node's configuration. Doing so first reports errors before anything is opened.
pub(crate) fn node(config: &Config) -> anyhow::Result<Node> {
    let url = config.meta_url()?;
    let storage = config.storage()?;
    let runtime = runtime_options(config)?;
    let mut node = Node::new(&runtime.node, url, storage);
    node.runtime = runtime;
    node.clock = commands::clock();
    node.store = StoreOptions {
        keys_per_second: config.delete_rate()?,
        ..config.store()
    };
    node.lease.take_over = config.switch(settings::TAKE_OVER)?;
    node.lease = node.lease.with_ttl(config.ttl()?);
    node.lease.validate()?;
    node.log.snapshot_every = config.snapshot_every()?;
    node.engine = config.engine()?;
    node.compile = config.compile();
    node.services = config.services()?;
    node.services.databases = config.databases()?;
    node.dialect = dialect::options(config)?;
    Ok(node)
}

/// The runtime's options as configured.
pub(crate) fn runtime_options(config: &Config) -> anyhow::Result<RuntimeOptions> {
    let defaults = RuntimeOptions::default();
    let options = RuntimeOptions {
        node: config.node()?,
        contends: !config.switch(settings::NO_LEASE)?,
        version: version::NUMBER.to_owned(),
        builtins: builtins::configured(config)?,
        plugin_dir: config.plugin_dir()?,
        trust: config.trust()?,
        stop_file: config.stop_file(),
        roll_back_after: config
            .roll_back_after()?
            .unwrap_or(defaults.roll_back_after),
        confirm_empty_store: config.switch(settings::CONFIRM_EMPTY_STORE)?,
        min_age: config.min_age()?.unwrap_or_default(),
        gc: config.gc()?,
        quotas: config.quotas()?,
        heartbeat: config.heartbeat()?.unwrap_or(defaults.heartbeat),
        #[cfg(feature = "simulation")]
        seed: crate::simulation::process().map(|process| aedile_control::nonce(&process.clock())),
        ..defaults
    };
    options.validate()?;
    Ok(options)
}

/// Runs until a signal, until nothing is left to do, or until a login stays refused.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let stop = signals::stop_token()?;
    let mut supervision = Supervision::start(&stop)?;
    version::warn_if_unguarded();
    for (name, meant) in misspelt_variables() {
        tracing::warn!("unknown environment variable {name} is ignored; did you mean {meant}?");
    }
    let mut reloaded = None;
    loop {
        let config = reloaded.as_ref().unwrap_or(config);
        let used = logins(config);
        let error = match serve(config, &stop, &mut supervision).await? {
            End::Finished(exit) => return Ok(exit),
            End::LoginRefused(error) => error,
        };
        match config.reload() {
            Ok(new) if has_new_logins(&new, used.as_ref()) && !stop.is_cancelled() => {
                tracing::warn!(%error, "restarting, because the configured credentials have changed");
                reloaded = Some(new);
            }
            _ => return Err(error.into()),
        }
    }
}

/// The metadata's URL and the store, if both are valid.
fn logins(config: &Config) -> Option<(String, StorageUri)> {
    Some((config.meta_url().ok()?.expose(), config.storage().ok()?))
}

fn has_new_logins(config: &Config, used: Option<&(String, StorageUri)>) -> bool {
    logins(config).is_some_and(|new| Some(&new) != used)
}

/// The signals and the watchdog of a node's process. A simulated one has neither.
#[derive(Default)]
struct Supervision {
    hangup: Option<Signal>,
    watchdog: Option<watchdog::Watchdog>,
    progress: StopProgress,
}

impl Supervision {
    fn start(stop: &CancellationToken) -> std::io::Result<Self> {
        #[cfg(feature = "simulation")]
        if crate::simulation::process().is_some() {
            return Ok(Self::default());
        }
        let progress = StopProgress::default();
        Ok(Self {
            hangup: Some(signals::notifications()?),
            watchdog: Some(watchdog::Watchdog::start(stop.clone(), progress.clone())?),
            progress,
        })
    }

    fn watch(&self, node: &Observer) {
        #[cfg(feature = "simulation")]
        if let Some(process) = crate::simulation::process() {
            process.started(node);
        }
        if let Some(watchdog) = &self.watchdog {
            watchdog.watch(node);
        }
    }
}

/// Why a node or a pass has stopped.
enum End {
    Finished(Exit),
    LoginRefused(aedile_ops::Error),
}

/// Runs a node or a pass with one configuration.
async fn serve(
    config: &Config,

    stop: &CancellationToken,
    supervision: &mut Supervision,
) -> anyhow::Result<End> {
    let until_idle = config.switch(settings::UNTIL_IDLE)?;
    let wait = config.wait()?;
    let json = config.switch(settings::JSON)?;
    let mut setup = node(config)?;
    setup.standalone = config.is_standalone()?;
    setup.runtime.stop_progress = supervision.progress.clone();
    if until_idle && !setup.runtime.contends {
        let reason =
            "cannot be combined with --until-idle, because a pass needs the lease".to_owned();
        return Err(config.invalid(settings::NO_LEASE, reason).into());
    }
    if let Some(names) = config.text(settings::ONLY) {
        if !until_idle {
            let reason = "needs --until-idle; a node runs every enabled job".to_owned();
            return Err(config.invalid(settings::ONLY, reason).into());
        }
        // An empty name is refused like any unknown one, instead of selecting every plugin.
        let names = names.split(',').map(|name| name.trim().to_owned());
        setup.runtime.only_jobs = names.collect();
    }
    // A single pass is too short to need a listener.
    let listener = match config.admin()? {
        Some(admin) if !until_idle => listen(admin).await?,
        _ => None,
    };
    if let Some(listener) = &listener {
        // With port 0, the address is known only after binding.
        setup.services.http.protect_admin(listener.address());
    }
    if let Some(directory) = config.prepare_local()? {
        tracing::info!("the database and the store are in {}", directory.display());
    }
    tracing::info!(
        version = version::TEXT,
        node = setup.runtime.node,
        database = %setup.url,
        storage = %format_args!("{:#}", setup.storage),
        ttl = %humantime::format_duration(setup.lease.ttl),
        "starting"
    );
    reload::warn_if_unreadable(&setup.services.databases);
    if until_idle {
        let opened = tokio::select! {
            biased;
            opened = setup.open() => opened?,
            () = stop.cancelled() => return Ok(End::Finished(Exit::Stopped)),
        };
        let logins = Logins::new(&setup.url, &opened);
        let stop = stop.child_token();
        let mut pass = Box::pin(pass(setup, opened, wait, stop.clone(), json));
        return tokio::select! {
            biased;
            exit = &mut pass => exit.map(End::Finished),
            error = logins.until_refused(None) => {
                stop.cancel();
                Ok(pass.await.map_or(End::LoginRefused(error), End::Finished))
            }
        };
    }
    let (opened, listener) = tokio::select! {
        biased;
        opened = start::open_with_retry(&setup, listener) => opened?,
        () = stop.cancelled() => return Ok(End::Finished(Exit::Ok)),
    };
    let logins = Logins::new(&setup.url, &opened);
    let access = reload::Access::of(&setup, config)?;
    let handle = Runtime::start(setup.runtime, opened, setup.services).await?;
    let observer = handle.observer();
    supervision.watch(&observer);
    let reload = reload::follow(config, access, supervision.hangup.as_mut());
    let admin = listener.map(|listener| listener.serve(observer.clone()));
    let mut status = handle.watch();
    let end = tokio::select! {
        biased;
        () = stop.cancelled() => Some(End::Finished(Exit::Ok)),
        // The status channel closes if the runtime stops unexpectedly.
        () = async { while status.changed().await.is_ok() {} } => None,
        error = logins.until_refused(Some(&observer)) => Some(End::LoginRefused(error)),
        never = reload => match never {},
        // When there is an admin listener, it monitors the store.
        never = observer.follow_store(), if admin.is_none() => match never {},
    };
    handle.stop().await;
    if let Some(admin) = admin {
        admin.stop().await;
    }
    let Some(end) = end else {
        anyhow::bail!("the runtime stopped unexpectedly; see the log for the cause");
    };
    tracing::info!("stopped");
    Ok(end)
}

/// Binds the admin listener. Failure is fatal only if the address was set explicitly.
async fn listen(admin: Admin) -> anyhow::Result<Option<Listener>> {
    aedile_admin::metrics::record();
    let address = admin.options.listen;
    match Listener::bind(admin.options).await {
        Ok(listener) => {
            tracing::info!(
                "dashboard, metrics and API at http://{}",
                listener.address()
            );
            Ok(Some(listener))
        }
        Err(error) if admin.named => Err(error.into()),
        Err(error) => {
            tracing::warn!(
                %error,
                "cannot serve the dashboard at http://{address}; choose another address with \
                 --admin, or pass --admin off"
            );
            Ok(None)
        }
    }
}

/// Runs one pass and reports the remaining work.
async fn pass(
    setup: Node,
    parts: Parts,
    wait: Option<Duration>,
    stop: CancellationToken,
    json: bool,
) -> anyhow::Result<Exit> {
    let log = parts.log.clone();
    let clock = parts.clock.clone();
    // The queue can grow during the pass, so the total is its largest size so far.
    let most = AtomicU64::new(0);
    let position = || cleaning_position(log.view().state.counts().marks as u64, &most);
    let ran = run_pass(setup.runtime, parts, setup.services, wait, stop);
    let PassReport {
        outcome: pass,
        stopped,
        ..
    } = progress::during(&clock, "marks cleaned", ran, position).await?;
    if json {
        output::json(&pass)?;
    } else {
        let view = log.view();
        print_totals(&pass.report, &pass.reclaimed, &Listing::of(&view.state));
        print_remaining(&pass.report, &stopped, view.state.disputed_marks() as u64);
    }
    Ok(exit_of(&pass.report))
}

/// The marks that are cleaned and their total, unless there has been none.
fn cleaning_position(left: u64, most: &AtomicU64) -> Option<(u64, u64)> {
    match most.fetch_max(left, Ordering::Relaxed).max(left) {
        0 => None,
        all => Some((all - left, all)),
    }
}

fn exit_of(outcome: &Outcome) -> Exit {
    match outcome {
        Outcome::Idle { .. } => Exit::Ok,
        Outcome::LeftOver { .. } if outcome.only_conflicts_and_parked() => Exit::LeftOver,
        Outcome::LeftOver {
            failed,
            store_suspect,
            ..
        } if store_suspect.is_some() || !failed.is_empty() => Exit::Storage,
        Outcome::LeftOver { .. } => Exit::Plugin,
    }
}

fn print_totals(outcome: &Outcome, reclaimed: &Reclaimed, listing: &Listing) {
    let totals = outcome.totals();
    let figures = [totals.deleted, totals.cleaned, totals.expired];
    if !listing.shows(Subject::PicomqFigures(&figures)) && reclaimed.is_empty() {
        return output::line(&format!(
            "ran {} with {}",
            format::count(totals.ticks, "tick"),
            format::count(totals.commands, commands::METADATA_COMMAND)
        ));
    }
    output::line(&format!(
        "deleted {}, cleaned {}, expired {}, {} in {}",
        format::count(totals.deleted, "object"),
        format::count(totals.cleaned, "mark"),
        format::count(totals.expired, "reservation"),
        format::count(totals.commands, "other command"),
        format::count(totals.ticks, "tick"),
    ));
    output::line(&format!("reclaimed {}", format::reclaimed(reclaimed)));
}

fn print_remaining(outcome: &Outcome, stopped: &[String], disputed: u64) {
    let totals = outcome.totals();
    if totals.held > 0 {
        output::line(&format!(
            "kept by holds: {}; see `aedile hold list`",
            format::count(totals.held, "marked object")
        ));
    }
    if totals.waiting > 0 {
        output::line(&format!(
            "kept by the undelete window (--min-age): {}",
            format::count(totals.waiting, "mark")
        ));
    }
    if disputed > 0 {
        output::line(&format!(
            "kept until the dialect is known: {}",
            format::count(disputed, "mark")
        ));
    }
    for plugin in stopped {
        output::line(&format!(
            "job {plugin} may have work left for the next pass; its warning says why"
        ));
    }
    let Outcome::LeftOver {
        parked,
        conflicts,
        failed,
        plugins,
        store_suspect,
        ..
    } = outcome
    else {
        if totals.held + totals.waiting + disputed == 0 && stopped.is_empty() {
            output::line("no work remains");
        }
        return;
    };
    if let Some(suspect) = store_suspect {
        let what = match totals.deleted {
            0 => "nothing was deleted",
            _ => "some deletes are blocked",
        };
        output::line(&format!("{what}: {suspect}"));
    }
    left(
        "conflicts: marks that contradict the catalog and are skipped",
        conflicts,
    );
    left(
        "parked: kept until the cause is fixed; a long-running node adds them to `aedile \
         parked list`",
        parked,
    );
    left("could not be deleted", failed);
    for (plugin, reason) in plugins {
        output::line(&format!("job {plugin} failed: {reason}"));
    }
}

fn left(title: &str, objects: &[LeftObject]) {
    if objects.is_empty() {
        return;
    }
    output::line(&format!("{title} ({}):", objects.len()));
    let (shown, more) = output::cut(objects, Some(commands::LISTED));
    for object in shown {
        output::line(&format!(
            "  object {} ({}): {}",
            object.id, object.operation, object.reason
        ));
    }
    if let Some(more) = more {
        output::line(&format!(
            "  {}",
            more.replace("--all", "`aedile plan --all`")
        ));
    }
}

#[cfg(test)]
mod tests {
    use aedile_control::PassTotals;

    use super::*;

    fn object() -> LeftObject {
        LeftObject {
            id: 1,
            operation: "delete".to_owned(),
            reason: "live".to_owned(),
        }
    }

    #[test]
    fn what_is_left_decides_the_exit_code() {
        let totals = PassTotals::default();
        let left = |conflict: bool, failed: bool, plugin: bool, suspect: bool| Outcome::LeftOver {
            totals,
            parked: Vec::new(),
            conflicts: conflict.then(object).into_iter().collect(),
            failed: failed.then(object).into_iter().collect(),
            plugins: plugin
                .then(|| ("a".to_owned(), "b".to_owned()))
                .into_iter()
                .collect(),
            store_suspect: suspect.then(|| "wrong bucket".to_owned()),
        };
        for (outcome, exit) in [
            (Outcome::Idle { totals }, Exit::Ok),
            (left(true, false, false, false), Exit::LeftOver),
            (left(true, true, false, false), Exit::Storage),
            (left(false, false, false, true), Exit::Storage),
            (left(true, false, true, false), Exit::Plugin),
        ] {
            assert_eq!(exit_of(&outcome), exit, "{outcome:?}");
        }
    }
}
