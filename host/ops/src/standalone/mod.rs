//! Running without PicoMQ: who may make that choice, recording it, and what to say without it.

pub(crate) mod admission;
pub(crate) mod lost_commits;
pub(crate) mod new_cluster;
pub(crate) mod own_schema;
mod store_use;

pub use admission::notices::{Effect, change_notice, log_notice};
use aedile_backup::admission::claim_store;
use aedile_control as control;
use aedile_control::{Builtin, ModuleRef, STANDALONE_REASON, nonce, record_store};
use aedile_engine::Manifest;
use aedile_log::Log;
use aedile_state::{Command, Mode, STANDALONE_KEY, State};
use aedile_storage::{CLUSTER_ID_KEY, OWN_PREFIX, Store};
pub use new_cluster::{NewCluster, new_cluster};
pub use own_schema::check_own_schema;

pub(crate) use self::store_use::StoreUse;
use crate::recovery::online::propose;
use crate::{Author, Edit, Editor, Error};

/// The default plugins that have no work without PicoMQ.
const PICOMQ_PLUGINS: [&str; 3] = ["cleaner", "expiry", "parts"];

/// What it means that no cluster has [claimed](Mode::is_claimed) a database.
pub(crate) const UNDECIDED: &str = "only Aedile has used this database, so it gets no backup, and by \
    default its log is never truncated";
/// The advice for such a database, unless a cluster has left data or backups in its store.
pub(crate) const CHOOSE: &str =
    "to run without PicoMQ, start a node with --standalone; jobs and keys are kept";

/// The advice for [`StoreUse::Id`].
pub(crate) const UNLESS_ABANDONED: &str = "use that cluster's database, or an empty store. Delete \
    its files only if that cluster is gone for good";

/// Fails unless a database may be standalone. `state` must have been read after the store, because
/// another node can make the choice and take its first backup at any time.
pub(crate) fn check(state: &State, store: &StoreUse) -> Result<(), Error> {
    let refusal =
        |reason: &str| format!("--standalone is refused, and nothing was changed: {reason}");
    let mode = Mode::of(state);
    match store {
        _ if mode.has_picomq_nodes() => Err(Error::Invalid(refusal(
            "PicoMQ, or a --sender-id, has registered a node in this database. Omit the flag, or use \
             another database",
        ))),
        StoreUse::Picomq(key) => Err(Error::Unsafe(refusal(&format!(
            "PicoMQ has written to this store, for example {key}. If its database was lost, run \
             `aedile restore`; otherwise use another store"
        )))),
        StoreUse::Backups(key) if !mode.is_claimed() => Err(Error::Unsafe(refusal(&format!(
            "the store has the backups of another database, such as {key}. If that was lost, run \
             `aedile restore`; otherwise use another store"
        )))),
        StoreUse::Id(plugins) if !mode.is_claimed() => Err(Error::Unsafe(refusal(&format!(
            "{}; {UNLESS_ABANDONED}",
            foreign_id(plugins.as_deref())
        )))),
        // A job would start again from nothing, and overwrite its files.
        StoreUse::Plugins(key) if is_new(state) => Err(Error::Unsafe(refusal(&format!(
            "{}. Put that database back, or use an empty store",
            foreign_plugins(key)
        )))),
        _ if !state.dialect().is_prerelease() => Err(Error::Invalid(refusal(
            "it needs the dialect `base`. Omit --dialect",
        ))),
        _ => Ok(()),
    }
}

/// Whether Aedile has stored nothing in a database.
pub(crate) fn is_new(state: &State) -> bool {
    state.kv_scan(OWN_PREFIX, None).next().is_none()
}

/// What [`StoreUse::Id`] means for a database that is not standalone.
pub(crate) fn foreign_id(plugins: Option<&str>) -> String {
    let plugins = plugins.map_or_else(String::new, |key| format!(", its jobs, such as {key}"));
    format!("the store has the id of another cluster in {CLUSTER_ID_KEY}{plugins}, and no backup")
}

/// What [`StoreUse::Plugins`] means for a new database.
pub(crate) fn foreign_plugins(key: &str) -> String {
    format!(
        "the database is new, but the store has the jobs of another, such as {key}, and no backup"
    )
}

/// Makes a database standalone that has passed [`check`]. The mark comes last, so that the next
/// start completes an interrupted change. Several nodes may do this at once.
pub(crate) async fn declare(
    log: &Log,
    store: &Store,
    node: &str,
    builtins: &[Builtin],
) -> Result<(), Error> {
    if Mode::of(&log.view().state).is_claimed() {
        return Ok(());
    }
    let author = Author::new(node, STANDALONE_REASON);
    for builtin in builtins {
        let name = builtin.name.as_str();
        let latest = control::latest(&log.view().state, name).and_then(Result::ok);
        let runs_builtin = latest.map_or(builtin.settings.enabled, |revision| {
            revision.record.module == ModuleRef::Embedded && !revision.record.removed
        });
        if !PICOMQ_PLUGINS.contains(&name) || !runs_builtin {
            continue;
        }
        let manifest = Manifest::of_module(&builtin.bytes).map_err(Error::refused(name))?;
        let grants = manifest.grants.iter().map(ToString::to_string).collect();
        let defaults = control::builtin_record(builtin.settings.clone(), grants);
        let editor = Editor::new(log, name, &author, Some(defaults))?;
        match Box::pin(editor.apply(&Edit::Disable)).await {
            Ok(_) | Err(Error::Conflict(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let id = format!("{:016x}", nonce(store.clock()));
    let mark = Command::PutKvIfAbsent {
        key: STANDALONE_KEY.to_owned(),
        value: id.clone().into(),
    };
    propose(log, vec![record_store(store.identity().await?), mark]).await?;
    // Of several nodes that start at once, only one chooses the store.
    if log.view().state.kv_get(STANDALONE_KEY) == Some(id.as_bytes())
        && let Err(error) = claim_store(log, store).await
    {
        tracing::debug!(%error, "the store has no id yet; the leader tries again");
    }
    tracing::info!("the database is now standalone; other nodes and commands need no flag");
    Ok(())
}

/// Says that PicoMQ has started on a standalone database, until an operator has resumed cleaning.
pub fn picomq_arrival(state: &State) -> Option<String> {
    let is_off = |name: &&str| matches!(control::latest(state, name), Some(Ok(latest)) if !latest.record.spec.enabled);
    (Mode::of(state).picomq_arrived_later() && is_off(&PICOMQ_PLUGINS[0])).then(|| {
        format!(
            "PicoMQ has started on this standalone database, so Aedile no longer truncates its log. \
             Before the nodes restart, remove --standalone, and add --take-over if this PicoMQ contends \
             for their lease. To maintain PicoMQ too, run `aedile plugin enable` for each of {}",
            PICOMQ_PLUGINS.into_iter().filter(is_off).collect::<Vec<_>>().join(", ")
        )
    })
}
