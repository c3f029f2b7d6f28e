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
    /// A destructive grant that the operator must also limit to name prefixes.
    Scoped,
    /// The grant of this other function.
    SameAs(&'static str),
}

/// Whether a function lets a plugin delete or send by its own rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effects {
    No,
    Yes,
}

/// Whether a plugin may use a function while the clock is in doubt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WrongTime {
    /// It only reads or reports, or drains the destroyed queue, where the host enforces holds and
    /// the window.
    Safe,
    /// It is not known to be safe.
    Risky,
}

/// A row of the table.
#[derive(Debug)]
pub(crate) struct Function {
    /// The qualified name, such as `http.send`.
    pub(crate) name: &'static str,
    pub(crate) access: Access,
    pub(crate) effects: Effects,
    pub(crate) wrong_time: WrongTime,
}

const fn row(
    name: &'static str,
    access: Access,
    effects: Effects,
    wrong_time: WrongTime,
) -> Function {
    Function {
        name,
        access,
        effects,
        wrong_time,
    }
}

/// Every function of the world. A test compares the table with `wit/`.
#[rustfmt::skip]
pub(crate) const FUNCTIONS: &[Function] = &[
    row("job.now",                      Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.plugin",                   Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.node",                     Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.epoch",                    Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.config",                   Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.cpu-left-ms",              Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.wall-left-ms",             Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.should-stop",              Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.seed",                     Access::Free,        Effects::No,  WrongTime::Safe),
    row("job.random",                   Access::Free,        Effects::No,  WrongTime::Safe),
    row("logging.log",                  Access::Free,        Effects::No,  WrongTime::Safe),
    row("state.applied-index",          Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.sizes",                  Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.lapsed-reservations",    Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.lapsed-count",           Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.destroyed",              Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.objects",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.object-ids",             Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.get-object",             Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.stream-objects",         Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.streams",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.get-stream",             Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.nodes",                  Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.kv-get",                 Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.kv-scan",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("state.kv-keys",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("metrics.count",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("metrics.gauge",                Access::Interface,   Effects::No,  WrongTime::Safe),
    row("commands.expire-reservations", Access::Function,    Effects::No,  WrongTime::Risky),
    row("commands.clean-destroyed",     Access::Function,    Effects::No,  WrongTime::Safe),
    row("commands.put-kv",              Access::Function,    Effects::No,  WrongTime::Risky),
    row("commands.put-kv-if-absent",    Access::Function,    Effects::No,  WrongTime::Risky),
    row("commands.delete-kv",           Access::Function,    Effects::Yes, WrongTime::Risky),
    row("commands.trim-stream",         Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("commands.delete-stream",       Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("commands.compact-away",        Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("commands.transfer-stream",     Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("storage.delete",               Access::Function,    Effects::No,  WrongTime::Safe),
    row("storage.list",                 Access::Function,    Effects::No,  WrongTime::Safe),
    row("storage.head",                 Access::Function,    Effects::No,  WrongTime::Safe),
    row("storage.read",                 Access::Function,    Effects::No,  WrongTime::Safe),
    row("storage.find-orphans",         Access::Function,    Effects::No,  WrongTime::Risky),
    row("storage.delete-orphan",        Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("storage.reclaim-parts",        Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("labeled-metrics.count",        Access::Function,    Effects::No,  WrongTime::Risky),
    row("labeled-metrics.gauge",        Access::Function,    Effects::No,  WrongTime::Risky),
    row("streams.usage",                Access::Function,    Effects::No,  WrongTime::Risky),
    row("streams.readable",             Access::Function,    Effects::No,  WrongTime::Risky),
    row("streams.describe",             Access::Function,    Effects::No,  WrongTime::Risky),
    row("streams.extents",              Access::Function,    Effects::No,  WrongTime::Risky),
    row("streams.delete",               Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("streams.delete-at",            Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("bucket.put",                   Access::Function,    Effects::No,  WrongTime::Risky),
    row("bucket.get",                   Access::Function,    Effects::No,  WrongTime::Risky),
    row("bucket.entries",               Access::Function,    Effects::No,  WrongTime::Risky),
    row("bucket.delete",                Access::Function,    Effects::Yes, WrongTime::Risky),
    row("bucket.copy",                  Access::Function,    Effects::No,  WrongTime::Risky),
    row("bucket.compose",               Access::Function,    Effects::No,  WrongTime::Risky),
    row("bucket.copy-object",           Access::Function,    Effects::No,  WrongTime::Risky),
    row("http.send",                    Access::Function,    Effects::Yes, WrongTime::Risky),
    row("http.exchange",    Access::SameAs("http.send"),     Effects::Yes, WrongTime::Risky),
    row("uploads.scan",                 Access::Function,    Effects::No,  WrongTime::Risky),
    row("uploads.abort",                Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("versions.scan",                Access::Function,    Effects::No,  WrongTime::Risky),
    row("versions.purge",               Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("backup.write",                 Access::Function,    Effects::No,  WrongTime::Risky),
    row("backup.prune",                 Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("run.input",                    Access::Function,    Effects::No,  WrongTime::Risky),
    row("run.current",                  Access::Free,        Effects::No,  WrongTime::Safe),
    row("run.current-trigger",          Access::Free,        Effects::No,  WrongTime::Safe),
    row("run.attempt",                  Access::Free,        Effects::No,  WrongTime::Safe),
    row("run.totals",                   Access::Free,        Effects::No,  WrongTime::Safe),
    row("run.pause",                    Access::Free,        Effects::No,  WrongTime::Safe),
    row("records.read",                 Access::Function,    Effects::No,  WrongTime::Risky),
    row("records.append",               Access::Scoped,      Effects::Yes, WrongTime::Risky),
    row("records.create",   Access::SameAs("records.append"), Effects::Yes, WrongTime::Risky),
    row("nodes.status",                 Access::Function,    Effects::No,  WrongTime::Risky),
    row("sql.dialect",      Access::SameAs("sql.query"),     Effects::No,  WrongTime::Risky),
    row("sql.query",                    Access::Function,    Effects::No,  WrongTime::Risky),
    row("sql.begin",        Access::SameAs("sql.execute"),   Effects::Yes, WrongTime::Risky),
    row("sql.execute",                  Access::Destructive, Effects::Yes, WrongTime::Risky),
    row("sql.commit",       Access::SameAs("sql.execute"),   Effects::Yes, WrongTime::Risky),
    row("sql.rollback",     Access::SameAs("sql.execute"),   Effects::Yes, WrongTime::Risky),
    row("sql.autocommit",   Access::SameAs("sql.execute"),   Effects::Yes, WrongTime::Risky),
    row("secrets.get",                  Access::Function,    Effects::No,  WrongTime::Safe),
    row("health.jobs",                  Access::Function,    Effects::No,  WrongTime::Safe),
];

/// The row of a function, if the host has it.
pub(crate) fn find(interface: &str, function: &str) -> Option<&'static Function> {
    let mut rows = FUNCTIONS.iter();
    rows.find(|row| row.name.split_once('.') == Some((interface, function)))
}
