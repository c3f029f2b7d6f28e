//! The table of host functions, from which the grants and the check of a module's imports derive.

/// What a plugin needs in order to import a function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// No grant.
    Free,
    /// The grant that is named after the interface.
    Interface,
    /// The grant that is named after the function.
    Function,
    /// The same, but the operator must name it explicitly.
    Destructive,
    /// The grant of this other function.
    SameAs(&'static str),
}

/// Every function of the world. A test compares the table with `wit/`.
pub(crate) const FUNCTIONS: &[(&str, Access)] = &[
    ("job.now", Access::Free),
    ("job.plugin", Access::Free),
    ("job.node", Access::Free),
    ("job.epoch", Access::Free),
    ("job.config", Access::Free),
    ("job.cpu-left-ms", Access::Free),
    ("job.wall-left-ms", Access::Free),
    ("job.should-stop", Access::Free),
    ("job.seed", Access::Free),
    ("logging.log", Access::Free),
    ("state.applied-index", Access::Interface),
    ("state.sizes", Access::Interface),
    ("state.lapsed-reservations", Access::Interface),
    ("state.lapsed-count", Access::Interface),
    ("state.destroyed", Access::Interface),
    ("state.objects", Access::Interface),
    ("state.object-ids", Access::Interface),
    ("state.get-object", Access::Interface),
    ("state.stream-objects", Access::Interface),
    ("state.streams", Access::Interface),
    ("state.get-stream", Access::Interface),
    ("state.nodes", Access::Interface),
    ("state.kv-get", Access::Interface),
    ("state.kv-scan", Access::Interface),
    ("state.kv-keys", Access::Interface),
    ("metrics.count", Access::Interface),
    ("metrics.gauge", Access::Interface),
    ("commands.expire-reservations", Access::Function),
    ("commands.clean-destroyed", Access::Function),
    ("commands.put-kv", Access::Function),
    ("commands.put-kv-if-absent", Access::Function),
    ("commands.delete-kv", Access::Function),
    ("commands.trim-stream", Access::Destructive),
    ("commands.delete-stream", Access::Destructive),
    ("commands.compact-away", Access::Destructive),
    ("commands.transfer-stream", Access::Destructive),
    ("storage.delete", Access::Function),
    ("storage.list", Access::Function),
    ("storage.head", Access::Function),
    ("storage.read", Access::Function),
    ("storage.find-orphans", Access::Function),
    ("storage.delete-orphan", Access::Destructive),
    ("storage.reclaim-parts", Access::Destructive),
    ("labeled-metrics.count", Access::Function),
    ("labeled-metrics.gauge", Access::Function),
    ("streams.usage", Access::Function),
    ("streams.readable", Access::Function),
    ("streams.describe", Access::Function),
    ("streams.extents", Access::Function),
    ("streams.delete", Access::Destructive),
    ("streams.delete-at", Access::Destructive),
    ("bucket.put", Access::Function),
    ("bucket.get", Access::Function),
    ("bucket.entries", Access::Function),
    ("bucket.delete", Access::Function),
    ("bucket.copy", Access::Function),
    ("bucket.compose", Access::Function),
    ("bucket.copy-object", Access::Function),
    ("http.send", Access::Function),
    ("uploads.scan", Access::Function),
    ("uploads.abort", Access::Destructive),
    ("versions.scan", Access::Function),
    ("versions.purge", Access::Destructive),
    ("backup.write", Access::Function),
    ("backup.prune", Access::Destructive),
    ("run.input", Access::Function),
    ("records.read", Access::Function),
    ("records.append", Access::Destructive),
    ("records.create", Access::SameAs("records.append")),
    ("nodes.status", Access::Function),
];

/// The row of a function, if the host has it.
pub(crate) fn find(interface: &str, function: &str) -> Option<(&'static str, Access)> {
    let mut rows = FUNCTIONS.iter().copied();
    rows.find(|(name, _)| name.split_once('.') == Some((interface, function)))
}
