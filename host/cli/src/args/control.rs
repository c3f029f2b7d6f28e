//! The commands that change which plugins run, and how.

use clap::{Arg, ArgAction, Command, builder::ValueParser};

use super::named;
use super::wait::DEFAULT_WAIT;
use crate::settings::{self as s, Setting};

/// The subcommands of `aedile plugin`.
pub(super) fn commands() -> [Command; 18] {
    [
        deploy(),
        show(),
        history(),
        diff(),
        set(),
        enable(),
        disable(),
        grant(),
        revoke(),
        rollback(),
        promote(),
        withdraw(),
        run(),
        logs(),
        reset(),
        remove(),
        prune(),
        super::keys::command(),
    ]
}

const CHANGE: [Setting; 5] = [s::META_URL, s::WHO, s::WHY, s::IF_REVISION, s::JSON];

fn change(name: &'static str, more: &[Setting]) -> Command {
    named(name, &[&CHANGE, more].concat())
}

pub(super) fn plugin() -> Arg {
    Arg::new("name")
        .value_name("NAME")
        .required(true)
        .help("Plugin name from `aedile plugin list`")
}

fn grants() -> Arg {
    Arg::new("grants")
        .value_name("GRANT")
        .required(true)
        .action(ArgAction::Append)
        .num_args(1..)
        .help("Grant names or kv-prefix=PREFIX, separated by spaces or commas")
}

/// How long to wait for the nodes.
pub(super) fn wait() -> Arg {
    s::arg(&s::WAIT)
        .num_args(0..=1)
        .allow_hyphen_values(false)
        .default_missing_value(DEFAULT_WAIT)
        .help("Wait for all live nodes, by default for up to 2m")
        .long_help(
            "Wait for all live nodes, by default for up to 2m. Without this flag, the command \
             waits 30s on a terminal and not at all elsewhere.\n\n\
             Also waits for the first tick, or the canary, if it is due in that time. Exits 6 with \
             the reason if the change is rolled back, is failing, or has not reached every node. \
             A timeout does not undo the change.\n\n\
             A disable or a removal always waits until no tick of the plugin is running, for up to \
             90s or the time of this flag, and otherwise exits 6.",
        )
}

/// A flag that may be given several times.
pub(super) fn several(setting: &Setting) -> Arg {
    s::arg(setting).action(ArgAction::Append)
}

/// The settings for the preflight of a new module.
pub(super) const PREFLIGHT: [Setting; 4] = [s::FORCE, s::PICOMQ_URL, s::PICOMQ_TOKEN, s::PICOMQ_CA];

/// The settings for the preflight of a module that is already deployed.
const PREVIEW: [Setting; 8] = [
    s::STORAGE,
    s::COMPILE_TIMEOUT,
    s::CACHE_DIR,
    s::TRUSTED_KEYS,
    s::REQUIRE_SIGNATURE,
    s::PICOMQ_URL,
    s::PICOMQ_TOKEN,
    s::PICOMQ_CA,
];

pub(super) fn yes() -> Arg {
    s::arg(&s::YES).help("Change the configuration without asking")
}

const SCHEDULE: [Setting; 7] = [
    s::INTERVAL,
    s::CRON,
    s::ON_DEMAND,
    s::JITTER,
    s::ATTEMPTS,
    s::DEADLINE,
    s::IDEMPOTENT,
];

fn deploy() -> Command {
    change(
        "deploy",
        &[
            s::STORAGE,
            s::SETTINGS,
            s::PLUGIN_CONFIG,
            s::FENCED,
            s::LEASE,
            s::COMPILE_TIMEOUT,
            s::CACHE_DIR,
            s::CANARY,
            s::INSTANCE,
            s::TRUSTED_KEYS,
            s::REQUIRE_SIGNATURE,
            s::SIGN_FILE,
            s::PLAIN_HTTP,
            s::REGISTRY_USER,
            s::REGISTRY_PASSWORD,
            s::DRY_RUN,
        ],
    )
    .arg(yes())
    .args(s::args(&PREFLIGHT))
    .args(s::args(&SCHEDULE))
    .arg(several(&s::GRANT))
    .arg(several(&s::KV_PREFIX))
    .arg(several(&s::LIMIT))
    .arg(wait())
    .arg(
        Arg::new("file")
            .value_name("FILE|oci://REFERENCE")
            .required(true)
            .value_parser(ValueParser::os_string())
            .help("Module file, registry reference, built-in job, or - for standard input"),
    )
    .about("Deploy or upgrade a plugin on all nodes")
    .long_about(
        "Deploy or upgrade a plugin on all nodes without a restart. The name comes from the \
         module's manifest.\n\n\
         Before writing anything, the command validates the module's interface, grants, \
         configuration and memory use, and dry-runs one tick on the current state. It then \
         uploads the module to the store under its SHA-256 and records a revision in the \
         metadata. Each node fetches and verifies the module, and switches to it between two \
         ticks.\n\n\
         Grants, configuration, schedule and limits carry over from the live version. A \
         module that lacks a grant waits in the needs-approval state while any previous version \
         keeps running. Deploying the same module with the same settings has no effect.\n\n\
         The module's settings file is applied unless the command has its own grants or \
         settings, or the plugin was configured by command. --settings applies it in any case, \
         and flags override it. Destructive grants always need --grant.\n\n\
         On a terminal, it asks before it gives a deployed plugin that can delete or send another \
         configuration. Elsewhere, and with --json, dropping a key of that configuration needs --yes.",
    )
    .after_long_help(
        "Examples:\n  \
         aedile plugin deploy kv_ttl.wasm --grant commands.put-kv --grant commands.delete-kv\n  \
         aedile plugin deploy oci://ghcr.io/example/kv-ttl:0.1.0 --trusted-keys minisign.pub\n  \
         aedile plugin deploy kv_ttl.wasm --dry-run\n  \
         aedile plugin deploy kv_ttl.wasm --canary 10 --why \"OPS-7: shorter sweeps\"\n  \
         aedile plugin deploy retention.wasm --plugin-config retention.json --cron \"30 4 * * *\"",
    )
}

fn show() -> Command {
    named("show", &[s::META_URL, s::JSON])
        .arg(plugin())
        .about("Show a plugin's live version, its candidate and its status on each node")
        .long_about(
            "Show a plugin's live version (module, grants, schedule, limits, configuration, \
             author and reason), how a candidate differs, and the digest that each node is running.",
        )
        .after_long_help("Example:\n  aedile plugin show kv-ttl")
}

fn history() -> Command {
    named("history", &[s::META_URL, s::EVERY, s::JSON])
        .arg(plugin())
        .about("List a plugin's revisions with their authors and reasons")
        .long_about(
            "List a plugin's revisions, newest first. Only `aedile plugin prune` deletes them. \
             Exits 4 if one is unreadable.",
        )
        .after_long_help("Example:\n  aedile plugin history kv-ttl")
}

fn diff() -> Command {
    let revision = |id: &'static str, text: &'static str| {
        Arg::new(id)
            .value_name(text)
            .value_parser(clap::value_parser!(u64))
    };
    named("diff", &[s::META_URL, s::JSON])
        .arg(plugin())
        .arg(revision("one", "A").help("First revision [default: the second newest]"))
        .arg(revision("other", "B").help("Second revision [default: the newest]"))
        .about("Compare two revisions of a plugin")
        .after_long_help(
            "Examples:\n  \
             aedile plugin diff kv-ttl            the newest against the one before\n  \
             aedile plugin diff kv-ttl 3 5",
        )
}

fn set() -> Command {
    change("set", &[s::PLUGIN_CONFIG, s::FENCED, s::LEASE, s::DRY_RUN])
        .arg(yes())
        .args(s::args(&PREVIEW))
        .args(s::args(&SCHEDULE))
        .arg(several(&s::LIMIT))
        .arg(wait())
        .arg(plugin())
        .about("Change a running plugin's configuration, schedule or limits")
        .long_about(
            "Change a plugin's configuration, schedule or limits from its next tick, for the live \
         version and any candidate. Other settings are kept. To change grants, use `aedile \
         plugin grant` and `revoke`.\n\n\
         --plugin-config replaces the whole configuration. For a deployed module it requires \
         --storage, because the module validates it.\n\n\
         If the plugin can delete or send, the command first shows the preflight of the new \
         configuration; a failed one is only a warning. On a terminal it then asks. Elsewhere, and \
         with --json, dropping a key needs --yes. Exits 2 without consent.",
        )
        .after_long_help(
            "Examples:\n  \
         aedile plugin set cleaner --every 5s\n  \
         aedile plugin set kv-ttl --plugin-config '{\"rules\": []}' --limit memory=32MiB\n  \
         aedile plugin set kv-ttl --limit memory=default",
        )
}

fn enable() -> Command {
    change("enable", &[])
        .arg(plugin())
        .arg(wait())
        .about("Enable a plugin on all nodes")
        .after_long_help("Example:\n  aedile plugin enable kv-ttl --why \"the store is back\"")
}

fn disable() -> Command {
    change("disable", &[])
        .arg(plugin())
        .arg(wait())
        .about("Disable a plugin on all nodes after its current tick")
        .after_long_help("Example:\n  aedile plugin disable kv-ttl --why \"the store is full\"")
}

fn grant() -> Command {
    change("grant", &PREVIEW)
        .args([plugin(), grants()])
        .arg(wait())
        .about("Grant permissions to a plugin")
        .long_about(
            "Grant permissions to a plugin, or write access to keys with kv-prefix=PREFIX. A \
             grant that the module does not request has no effect. Destructive grants can \
             remove live data from the catalog and must be named individually.",
        )
        .after_long_help(
            "Example:\n  aedile plugin grant kv-ttl commands.put-kv commands.delete-kv",
        )
}

fn revoke() -> Command {
    change("revoke", &[])
        .args([plugin(), grants()])
        .arg(wait())
        .about("Revoke a plugin's permissions")
        .long_about(
            "Revoke a plugin's permissions. This binds the live version and any candidate. A \
             version that needs one of them stops running and waits for approval. Exits 6 if \
             another grant still covers a prefix that you name, or differs from it only by a slash.",
        )
        .after_long_help("Example:\n  aedile plugin revoke kv-ttl commands.put-kv")
}

fn rollback() -> Command {
    change("rollback", &[s::REVISION, s::DRY_RUN, s::FORCE])
        .arg(yes())
        .args(s::args(&PREVIEW))
        .arg(plugin())
        .arg(wait())
        .about("Restore an earlier revision of a plugin")
        .long_about(
            "Restore an earlier revision's module, configuration, schedule and limits as a new \
             revision. Revoked grants are not restored, and a disabled plugin stays disabled.\n\n\
             With --storage, the revision first gets the preflight of a deploy, including a dry \
             run of one tick; exits 6 if that fails. Aedile never undoes the rollback, even if the \
             restored revision fails.\n\n\
             If the plugin can delete or send and its configuration changes, the command first \
             shows that preflight. On a terminal it then asks. Elsewhere, and with --json, \
             dropping a key needs --yes. Exits 2 without consent.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile plugin rollback kv-ttl\n  \
             aedile plugin rollback kv-ttl --to 3 --why \"deletes too early\"",
        )
}

fn promote() -> Command {
    change("promote", &PREVIEW)
        .arg(plugin())
        .arg(wait())
        .about("Make a plugin's canary the live version now")
        .long_about(
            "Make a plugin's canary the live version, whether or not it has made all its runs. \
             Review it first with `aedile plugin show`. If the plugin can delete or send and its \
             configuration changes, the command shows the canary's preflight, but does not ask. \
             Exits 2 if there is no canary, unless the last change promoted one, and 11 if the \
             plugin was changed concurrently.",
        )
        .after_long_help("Example:\n  aedile plugin promote kv-ttl --if-revision 4")
}

fn withdraw() -> Command {
    change("withdraw", &[])
        .arg(plugin())
        .arg(wait())
        .about("Give up a plugin's candidate and keep its live version")
        .long_about(
            "Give up a plugin's candidate: a canary, or a new module that waits for a grant. The \
             live version keeps its settings, including those changed since the candidate was \
             deployed. Exits 2 if there is no candidate, unless the last change withdrew one or \
             was another rollback.",
        )
        .after_long_help(
            "Example:\n  aedile plugin withdraw kv-ttl --why \"deletes more than kv-ttl 0.1.0\"",
        )
}

/// How long to wait for a requested run.
pub(super) fn wait_for_run() -> Arg {
    wait()
        .hide_env(true)
        .help("Wait for the last tick, by default for up to 2m, and print the log and result")
        .long_help(None::<&str>)
}

pub(super) fn force_run() -> Arg {
    let help = "Start a new run although a failed one may have taken effect";
    s::arg(&s::FORCE).help(help).long_help(help)
}

fn run() -> Command {
    named("run", &[s::META_URL, s::INPUT, s::WHO, s::JSON])
        .arg(plugin())
        .args([wait_for_run(), force_run()])
        .about("Run a plugin now on the leader")
        .long_about(
            "Run a plugin now. The request is stored in the metadata, and the current or next \
             leader handles it within seconds. Pending requests without an input are combined.\n\n\
             The run gets an id for `aedile runs show`, `cancel` and `repeat`. With --wait, exits 6 \
             if it fails, is cancelled or does not finish in time. A timeout does not withdraw it.",
        )
        .after_long_help("Example:\n  aedile plugin run kv-ttl --wait")
}

fn logs() -> Command {
    named("logs", &[s::META_URL, s::SINCE, s::EVERY, s::JSON])
        .arg(plugin())
        .arg(s::arg(&s::FOLLOW).short('f'))
        .about("Print a plugin's log lines and results from all nodes")
        .long_about(
            "Print the log lines and results of a plugin's last 20 runs, oldest first. The run \
             history keeps the last 20 lines of each run that did work, failed or was \
             requested. The complete output is in the node's own log.\n\n\
             Exits 2 if there is no such plugin. With --follow, exits 0 on Ctrl-C.",
        )
        .after_long_help("Example:\n  aedile plugin logs kv-ttl --follow")
}

fn reset() -> Command {
    change("reset", &[])
        .arg(plugin())
        .arg(wait())
        .about("Restore a built-in plugin's original module")
        .long_about(
            "Switch a built-in plugin from a deployed module back to the one in each node's \
             binary. Its schedule, limits and configuration are kept.",
        )
        .after_long_help("Example:\n  aedile plugin reset cleaner")
}

fn remove() -> Command {
    change("remove", &[])
        .arg(plugin())
        .arg(wait())
        .about("Remove a plugin from all nodes, keeping its history")
        .long_about(
            "Remove a deployed plugin from all nodes, keeping its history and its keys. Its \
             requested runs are cancelled. A \
             built-in plugin reverts to each node's own module and configuration; to stop it, \
             use `disable`.",
        )
        .after_long_help("Example:\n  aedile plugin remove kv-ttl --why \"replaced by retention\"")
}

fn prune() -> Command {
    let flags = [
        s::META_URL,
        s::STORAGE,
        s::KEEP_LAST,
        s::MODULES,
        s::PURGE,
        s::YES,
        s::EVERY,
        s::DRY_RUN,
        s::JSON,
    ];
    named("prune", &flags)
        .mut_arg(s::YES.name, |arg| arg.help("Purge without asking").long_help(None))
        .mut_arg(s::PURGE.name, |arg| {
            arg.help("Also delete a removed plugin's keys, files and modules")
                .long_help(None)
        })
        .arg(plugin())
        .about("Delete a plugin's oldest revisions")
        .long_about(
            "Permanently delete a plugin's oldest revisions from the replicated state. Revision \
             numbers are never reused. The plugin's keys and files are kept without --purge, and its \
             modules without --modules. That exits 5 if the database is pending, forked or \
             outdated.\n\n\
             --purge lists what it would delete and asks first. Without a terminal it needs --yes. \
             Exits 2 without consent.",
        )
        .after_long_help("Example:\n  aedile plugin prune kv-ttl --keep-last 5")
}
