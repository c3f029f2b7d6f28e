//! Every setting in one table: its flag, its environment variable, its key in
//! `aedile.toml`, and what it means. Flags, `--help` and the file's keys are
//! all made from it, so none of them can lack one.

use clap::{Arg, ArgAction};

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// Name of the flag and of the key in the file.
    pub(crate) name: &'static str,
    /// Name of the environment variable.
    pub(crate) env: &'static str,
    /// What `--help` calls its value; none for a switch.
    pub(crate) value: Option<&'static str>,
    /// Whether `aedile.toml` may set it.
    pub(crate) in_file: bool,
    /// Whether its value may hold a secret and is never repeated.
    pub(crate) secret: bool,
    /// The first paragraph of its help.
    pub(crate) help: &'static str,
    /// More, in `--help` only.
    pub(crate) more: &'static str,
}

macro_rules! settings {
    ($($id:ident = $name:literal, $env:literal, $value:expr, file: $file:literal, secret: $secret:literal, $help:literal, $more:literal;)*) => {
        $(pub(crate) const $id: Setting = Setting {
            name: $name, env: $env, value: $value, in_file: $file, secret: $secret, help: $help, more: $more,
        };)*
        /// All of them.
        pub(crate) const ALL: &[Setting] = &[$($id),*];
    };
}

settings! {
    META_URL = "meta-url", "AEDILE_META_URL", Some("URL"), file: true, secret: true,
        "The metadata database, as PicoMQ's own --meta-url",
        "sqlite:PATH, sqlite://PATH, postgres://USER:PASSWORD@HOST:PORT/DATABASE, or the same \
         with mariadb:// or mysql://. A password is better kept in the environment than on the command line; \
         it is masked wherever Aedile prints the URL.";
    STORAGE = "storage", "AEDILE_STORAGE", Some("BUCKET-ID@URI"), file: true, secret: true,
        "The object storage, as PicoMQ's own --storage",
        "-2@file://./objects, or -2@s3://bucket?region=…&endpoint=…&pathStyle=true. \
         The value may begin with a dash, with or without an equals sign before it; \
         the bucket id may be left out. Credentials for S3 come from AWS_ACCESS_KEY_ID, \
         AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.";
    DIALECT = "dialect", "AEDILE_DIALECT", Some("NAME"), file: true, secret: false,
        "PicoMQ's metadata format: base, auth, kafka, proposer or retention [default: detected]",
        "PicoMQ 0.1.0 and 0.1.1 use kafka; 0.1.2 and 0.1.3 use retention. Set it to write to a log \
         before PicoMQ's first start. A value that the data contradicts is refused.";
    TRUST_DIALECT = "trust-dialect", "AEDILE_TRUST_DIALECT", None, file: true, secret: false,
        "Do not wait for the dialect to be verified against a PicoMQ snapshot",
        "Allows orphan deletion, destructive commands and snapshot writing at once. With --dialect \
         it also decides between proposer and retention; a wrong choice can delete live data.";
    SENDER_ID = "sender-id", "AEDILE_SENDER_ID", Some("NODE-ID"), file: true, secret: false,
        "Node id under which to write while no PicoMQ node is live [default: wait for one]",
        "For the dialects proposer and retention. Choose an id that no PicoMQ node will ever use: \
         it stays in PicoMQ's node list, fenced and with 0 slots.";
    NODE = "node", "AEDILE_NODE", Some("NAME"), file: true, secret: false,
        "Name of this node in status and history [default: the host name]",
        "1 to 128 characters. The name under which the lease is held has a random \
         part besides, so that two starts are never mistaken for each other.";
    PLUGIN_DIR = "plugin-dir", "AEDILE_PLUGIN_DIR", Some("DIR"), file: true, secret: false,
        "Directory of plugins, watched while running [default: only the built-in ones]",
        "Each NAME.wasm in it runs; NAME.toml beside it holds grants, schedule and \
         configuration. A newer file replaces the older one between two ticks.";
    STOP_FILE = "stop-file", "AEDILE_STOP_FILE", Some("FILE"), file: true, secret: false,
        "File that stops plugins on this node while it is there [default: none]",
        "It names plugins, one a line, or * for all. These do not tick here while the file is \
         there; one that ticks is asked to end. It needs neither the log nor the database. It must \
         belong to the user that runs Aedile or to root, and only its owner may write it.";
    ROLL_BACK_AFTER = "roll-back-after", "AEDILE_ROLL_BACK_AFTER", Some("FAILURES"), file: true, secret: false,
        "Failures of a deployed plugin's first ticks that take it back [default: 3]",
        "A whole number from 0 to 1000; 0 never takes one back. A version that has ticked well \
         once stays, whatever comes later.";
    TAKE_OVER = "take-over", "AEDILE_TAKE_OVER", None, file: true, secret: false,
        "Take the lease from a PicoMQ node that holds it",
        "PicoMQ nodes always contend for the lease and one that leads renews for \
         ever. With this, a healthy and caught-up Aedile takes the lease from it; the \
         node goes on serving and leads again when Aedile is gone. A lease that \
         another Aedile holds is never taken. In dialect kafka this also stops PicoMQ's token and \
         TTL sweeps. In later dialects it is refused, because it would stop node failover.";
    NO_LEASE = "no-lease", "AEDILE_NO_LEASE", None, file: true, secret: false,
        "Never contend for a lease: follow, and serve status and metrics",
        "Such a node runs no plugin and deletes nothing, also when no other node is there.";
    TTL = "ttl", "AEDILE_TTL", Some("DURATION"), file: true, secret: false,
        "How long the lease lasts without renewal [default: 10s]",
        "A duration with its unit, such as 10s or 1m, from 2s to 5m. A crashed holder \
         is succeeded after at most this and a quarter of it; an attempt is made every \
         quarter of it.";
    SNAPSHOT_EVERY = "snapshot-every", "AEDILE_SNAPSHOT_EVERY", Some("ROWS"), file: true, secret: false,
        "Write a snapshot of the metadata every so many log rows [default: never]",
        "Leave it out beside PicoMQ nodes: they write the snapshots.";
    DELETE_RATE = "delete-rate", "AEDILE_DELETE_RATE", Some("KEYS"), file: true, secret: false,
        "Delete at most so many objects a second from the storage [default: what it takes]",
        "A whole number from 1 to 1000000, for a provider with a limit of its own. Each \
         object of a bulk delete counts. Without it, deletes slow down by themselves when \
         the storage throttles.";
    ALIAS = "alias", "AEDILE_ALIAS", None, file: false, secret: false,
        "Record another address of the same store, and keep the known ones",
        "Use it when nodes reach one store through different paths or endpoints.";
    CONFIRM_EMPTY_STORE = "confirm-empty-store", "AEDILE_CONFIRM_EMPTY_STORE", None, file: false, secret: false,
        "Confirm that the storage is the right one although no object of the catalog is in it",
        "It applies when no live object identifies the store, and overrides no contrary evidence. \
         It is given for one start, so the file cannot set it.";
    ENABLE = "enable", "AEDILE_ENABLE", Some("NAMES"), file: false, secret: false,
        "Enable built-in plugins that are off by themselves: orphans, scrub, trimmed",
        "Their names with commas between them. In the file it is `enabled = true` below \
         [plugins.orphans] and its like; kv-ttl and retention have to be told there what to do. \
         Read docs/safety.md before; `aedile plan --enable orphans,trimmed` shows what they \
         would take.";
    MIN_AGE = "min-age", "AEDILE_MIN_AGE", Some("DURATION"), file: true, secret: false,
        "How long a destroyed object stays before its bytes are deleted [default: 0s]",
        "The undelete window: a duration with its unit, from 1s to 365d, or 0s for none. It counts \
         from when a node first saw the mark, whatever plugin deletes, also across restarts. Set \
         the same on every node: the one that leads goes by its own. PicoMQ's cleaner ignores it.";
    PICOMQ_URL = "picomq-url", "AEDILE_PICOMQ_URL", Some("URL"), file: true, secret: true,
        "Send trims to this PicoMQ stream listener [default: append them to the log]",
        "Any node of this database's cluster, as in http://pico:4437. A node does not notice a \
         trim that reaches only the log. See docs/connections.md.";
    PICOMQ_TOKEN = "picomq-token", "AEDILE_PICOMQ_TOKEN", Some("TOKEN"), file: false, secret: true,
        "Bearer token for --picomq-url, allowed to inspect and trim streams",
        "Better kept in the environment than on the command line. It is never printed.";
    REASON = "reason", "AEDILE_REASON", Some("TEXT"), file: false, secret: false,
        "Why it is held, for whoever asks",
        "Up to 500 characters: a ticket, or a sentence.";
    UNTIL = "until", "AEDILE_UNTIL", Some("TIME"), file: false, secret: false,
        "When it ends by itself [default: never]",
        "In how long, as in 90d, or a time: 2026-12-31T23:59:59Z, or Unix milliseconds. By the \
         database's clock.";
    ORPHAN_GRACE = "orphan-grace", "AEDILE_ORPHAN_GRACE", Some("DURATION"), file: true, secret: false,
        "How long bytes must have been an orphan before they are deleted [default: 24h]",
        "A duration with its unit, from 1m to 365d. It must be longer than any node may take to \
         commit an upload after its reservation has lapsed. 0s is for tests: an upload that \
         commits late loses its data.";
    ORPHAN_BREAKER_COUNT = "orphan-breaker-count", "AEDILE_ORPHAN_BREAKER_COUNT", Some("COUNT"), file: true, secret: false,
        "Orphans up to which a sweep is never held back [default: 1000]",
        "More than this many that are more than --orphan-breaker-percent of the data objects in \
         the storage: nothing is deleted until one of the two is raised.";
    ORPHAN_BREAKER_PERCENT = "orphan-breaker-percent", "AEDILE_ORPHAN_BREAKER_PERCENT", Some("PERCENT"), file: true, secret: false,
        "Share of orphans up to which a sweep is never held back [default: 10]",
        "A whole number from 0 to 100. See --orphan-breaker-count.";
    HEARTBEAT = "heartbeat", "AEDILE_HEARTBEAT", Some("DURATION"), file: true, secret: false,
        "How often this node writes its row for `aedile status` [default: 30s]",
        "A duration with its unit, from 1s to 1h. One small row in aedile_node. Three missed ones, \
         and the node is shown as gone.";
    ADMIN = "admin", "AEDILE_ADMIN", Some("ADDRESS|off"), file: true, secret: false,
        "Where the dashboard, the API, the metrics and the probes answer [default: 127.0.0.1:7460]",
        "An address with its port, or off. The default is given up if its port is taken; an \
         address that is named must be free. One that other machines reach needs a token.";
    ADMIN_TOKEN_FILE = "admin-token-file", "AEDILE_ADMIN_TOKEN_FILE", Some("FILE"), file: true, secret: false,
        "File with the token of the admin API [default: none, and nothing can be changed there]",
        "Its first line, 16 characters or more: openssl rand -hex 16 makes one. Whoever has it can \
         enable, disable, run and roll back plugins and have this node step down.";
    ADMIN_TOKEN = "admin-token", "AEDILE_ADMIN_TOKEN", Some("TOKEN"), file: false, secret: true,
        "The token itself, instead of a file",
        "Better kept in the environment than on the command line. It is never printed.";
    OTLP = "otlp", "AEDILE_OTLP", Some("URL"), file: true, secret: true,
        "Send traces of the ticks to this OpenTelemetry collector [default: none]",
        "Where it takes OTLP over HTTP, as http://127.0.0.1:4318; without a path, /v1/traces is \
         meant. Each tick is a span, with one for each host call that it waited for. A token goes \
         into OTEL_EXPORTER_OTLP_HEADERS, as authorization=Bearer%20…. A collector that is down \
         costs its traces and nothing else.";
    COOL_DOWN = "cool-down", "AEDILE_COOL_DOWN", Some("DURATION"), file: false, secret: false,
        "How long the node leaves the lease to others [default: 1m]",
        "A duration with its unit, up to 1h.";
    TRUSTED_KEYS = "trusted-keys", "AEDILE_TRUSTED_KEYS", Some("KEYS"), file: true, secret: false,
        "Whose signatures of modules count: minisign public keys [default: nothing is checked]",
        "With commas between them; each is a key as minisign prints it (RW…), or a file with \
         such keys. With keys, a signature that does not verify is refused, at deploy and again \
         on every node when it loads the module.";
    REQUIRE_SIGNATURE = "require-signature", "AEDILE_REQUIRE_SIGNATURE", None, file: true, secret: false,
        "Refuse modules that are not signed with one of the trusted keys",
        "It needs --trusted-keys. The built-in modules are part of the binary and are not asked \
         for a signature; one in --plugin-dir has it in NAME.wasm.minisig beside it.";
    PLAIN_HTTP = "plain-http", "AEDILE_PLAIN_HTTP", None, file: true, secret: false,
        "Speak plain HTTP with the registry instead of TLS",
        "For a registry on this machine. A password goes over it as it is.";
    REGISTRY_USER = "registry-user", "AEDILE_REGISTRY_USER", Some("USER"), file: true, secret: false,
        "User at the registry [default: what `docker login` noted for it, else nobody]",
        "The note is read from config.json in DOCKER_CONFIG or ~/.docker. Credential helpers are \
         not run.";
    REGISTRY_PASSWORD = "registry-password", "AEDILE_REGISTRY_PASSWORD", Some("PASSWORD"), file: false, secret: true,
        "Password or token of --registry-user",
        "Better kept in the environment than on the command line. It is never printed.";
    OUTPUT = "output", "AEDILE_OUTPUT", Some("FILE"), file: false, secret: false,
        "Where the module goes [default: NAME.wasm, after the plugin]",
        "A file that is there is not overwritten.";
    LEAVE_BYTES = "leave-bytes", "AEDILE_LEAVE_BYTES", None, file: false, secret: false,
        "Confirm that the bytes of the objects that are forgotten stay in storage",
        "Nothing names them any more then: they are what an orphan sweep looks for.";
    UNTIL_IDLE = "until-idle", "AEDILE_UNTIL_IDLE", None, file: false, secret: false,
        "Make one pass, trying each object once, then end",
        "Exit code 0 if nothing is left; 7 if all that is left are conflicts and parked \
         objects, which no further pass would change.";
    WAIT = "wait", "AEDILE_WAIT", Some("DURATION"), file: false, secret: false,
        "With --until-idle: how long to wait for the lease [default: without end]",
        "A duration with its unit. Exit code 9 if another holder did not give it up in time.";
    CONFIG = "config", "AEDILE_CONFIG", Some("FILE"), file: false, secret: false,
        "Configuration file [default: ./aedile.toml, else /etc/aedile/aedile.toml]",
        "Its keys are the long flags without the dashes, as `meta-url = \"…\"`; \
         [plugins.cleaner] and its like set up the built-in plugins. A flag wins \
         over the environment, the environment over the file. Where neither this nor \
         ./aedile.toml is there, the variables in /etc/aedile/credentials count too, as for \
         the service.";
    LOG_FORMAT = "log-format", "AEDILE_LOG_FORMAT", Some("text|json"), file: true, secret: false,
        "How log lines look [default: text]",
        "They go to standard error; json writes one object a line.";
    LOG_LEVEL = "log-level", "AEDILE_LOG_LEVEL", Some("LEVEL"), file: true, secret: false,
        "What is logged: error, warn, info, debug or trace [default: info for run, else warn]",
        "Parts can be set apart, as in info,aedile_lease=debug.";
    JSON = "json", "AEDILE_JSON", None, file: false, secret: false,
        "Print JSON instead of text",
        "One object on standard output. Its keys are stable.";
    EVERY = "all", "AEDILE_ALL", None, file: false, secret: false,
        "List everything instead of the first 20 of each kind",
        "";
    LANG = "lang", "AEDILE_LANG", Some("LANGUAGE"), file: false, secret: false,
        "Language of the new plugin: rust, c, js or python [default: rust]",
        "Go is not supported yet.";
    WATCH = "watch", "AEDILE_WATCH", None, file: false, secret: false,
        "Go on showing it: redrawn on a terminal, else a line for each change",
        "Ctrl-C ends it. While the database does not answer it says so, and how old is what it shows.";
    OF_PLUGIN = "plugin", "AEDILE_PLUGIN", Some("NAME"), file: false, secret: false,
        "Of this plugin only",
        "";
    FAILED = "failed", "AEDILE_FAILED", None, file: false, secret: false,
        "Failed ones only",
        "";
    SINCE = "since", "AEDILE_SINCE", Some("TIME"), file: false, secret: false,
        "Those that ended since then only",
        "How long ago, as in 2h or 30m, or a time: 2026-12-31T23:59:59Z, or Unix milliseconds.";
    STATE = "state", "AEDILE_STATE", Some("DATABASE|FILE"), file: false, secret: true,
        "The captured state: a database, or a file of `aedile state export`",
        "A database as --meta-url takes it, a SQLite file by its path, or an exported file. It \
         is only read. Without it, the state is empty.";
    AT = "at", "AEDILE_AT", Some("TIME"), file: false, secret: false,
        "Time of the ticks [default: that of the capture]",
        "2026-12-31T23:59:59Z, Unix milliseconds, or +90m for so much after the capture.";
    SETTINGS = "settings", "AEDILE_SETTINGS", Some("FILE"), file: false, secret: false,
        "The plugin's grants, configuration and limits [default: NAME.toml beside NAME.wasm]",
        "The file that `aedile run --plugin-dir` reads. Without one, the plugin gets the grants \
         that its manifest wants, an empty configuration and the default limits.";
    EXPECT = "expect", "AEDILE_EXPECT", Some("FILE"), file: false, secret: false,
        "What must come of it: JSON, a part of what --json prints",
        "An object may leave out what does not matter; a list has to be whole, in its order.";
    ATTACKS = "attacks", "AEDILE_ATTACKS", Some("COUNT"), file: false, secret: false,
        "Attacks on its idempotency, spread over its calls [default: 400]",
        "Each tick is run twice, and stopped at every call that sends something. 0 makes none.";
    RUNS = "runs", "AEDILE_RUNS", Some("COUNT"), file: false, secret: false,
        "Ticks that are timed [default: 100]",
        "A whole number from 1 to 1000000. Each is a first one on the captured state.";
    YES = "yes", "AEDILE_YES", None, file: false, secret: false,
        "Go ahead; without it, it only says what it would write, and where",
        "";
    WHO = "who", "AEDILE_WHO", Some("NAME"), file: false, secret: false,
        "Who does this, for the history [default: USER@HOST]",
        "1 to 128 characters. Every action on a plugin keeps it.";
    WHY = "why", "AEDILE_WHY", Some("TEXT"), file: false, secret: false,
        "Why, for the history",
        "Up to 500 characters: a ticket, or a sentence.";
    GRANT = "grant", "AEDILE_GRANT", Some("GRANT"), file: false, secret: false,
        "Grant this to the plugin; may be given several times",
        "As `aedile plugin inspect FILE` lists them: state, metrics, commands.put-kv, … The first \
         two are granted by themselves. A destructive grant is given by its own name, or not at all: \
         nothing grants several at once.";
    KV_PREFIX = "kv-prefix", "AEDILE_KV_PREFIX", Some("PREFIX"), file: false, secret: false,
        "Let it write keys that begin so, besides its own; may be given several times",
        "Its own are those below aedile/kv/NAME/. No prefix reaches into the rest of aedile/.";
    PLUGIN_CONFIG = "plugin-config", "AEDILE_PLUGIN_CONFIG", Some("FILE|JSON"), file: false, secret: false,
        "The plugin's configuration: a JSON object, or a file with one",
        "A value that begins with { is JSON, any other is a file's path; - is standard input. It is \
         checked against the schema of the plugin's manifest, and by the plugin itself. It \
         replaces the whole configuration. No secrets: everybody with access to the metadata \
         reads it.";
    INTERVAL = "every", "AEDILE_EVERY", Some("DURATION"), file: false, secret: false,
        "Run it this often [default: as its manifest says]",
        "A duration with its unit, from 100ms to 365d, from the beginning of a tick to that of \
         the next.";
    CRON = "cron", "AEDILE_CRON", Some("EXPRESSION"), file: false, secret: false,
        "Run it at these times by the database's clock, in UTC unless CRON_TZ=ZONE comes first",
        "Five fields, as in \"30 4 * * *\": minute, hour, day of the month, month, day of the week. \
         Runs that were missed are made up for by one.";
    ON_DEMAND = "on-demand", "AEDILE_ON_DEMAND", None, file: false, secret: false,
        "Run it only when `aedile plugin run` asks for it",
        "";
    JITTER = "jitter", "AEDILE_JITTER", Some("DURATION"), file: false, secret: false,
        "Add up to this much at random to each interval",
        "A duration with its unit, from 0s to 365d.";
    LIMIT = "limit", "AEDILE_LIMIT", Some("NAME=VALUE"), file: false, secret: false,
        "Change a limit of its ticks, as memory=32MiB; may be given several times",
        "memory, cpu, wall, host-call-bytes, log-bytes, commands, storage-operations, kv-bytes. \
         Bytes take a unit (KiB, MiB, GiB), times take one too (500ms, 5s). NAME=default takes a \
         change back.";
    FENCED = "fenced", "AEDILE_FENCED", None, file: false, secret: false,
        "Let its commands land only while the term of the node that runs it stands",
        "Decided by the lease row, in the transaction that appends them. Key writes are always fenced.";
    LEASE = "lease", "AEDILE_LEASE", Some("NAME"), file: false, secret: false,
        "Run it on whichever node holds the lease of this name [default: shared]",
        "Plugins with different leases spread over the nodes; those with the same run on one. The \
         lease is there as soon as a plugin names it. `shared` goes back to that of all others.";
    CANARY = "canary", "AEDILE_CANARY", Some("TICKS"), file: false, secret: false,
        "Let it plan beside the version that runs for so many ticks before it takes over",
        "A whole number from 1 to 10000. Nothing of it is applied meanwhile; `aedile plugin show` \
         tells in what the two differ. It takes over by itself if no tick fails.";
    SIGN_FILE = "sign-file", "AEDILE_SIGN_FILE", Some("FILE"), file: false, secret: false,
        "The module's minisign signature [default: FILE.minisig if it is there]",
        "Made by `minisign -Sm plugin.wasm`; a value that begins with `untrusted comment:` is the \
         signature itself. Every node checks it again before it loads the module.";
    DRY_RUN = "dry-run", "AEDILE_DRY_RUN", None, file: false, secret: false,
        "Check everything and show what would be done; write nothing",
        "";
    REVISION = "to", "AEDILE_TO", Some("REVISION"), file: false, secret: false,
        "Go back to this revision [default: the last one that wanted something else]",
        "A number, as `aedile plugin history` lists them.";
    IF_REVISION = "if-revision", "AEDILE_IF_REVISION", Some("REVISION"), file: false, secret: false,
        "Change it only if this is still its newest revision",
        "A number, as `aedile plugin history` lists them; 0 if there is none yet. Exit code 11 if \
         somebody has changed it since.";
    DIR = "dir", "AEDILE_DIR", Some("DIR"), file: false, secret: false,
        "Where the demo works: a new or empty directory [default: a temporary one]",
        "A directory that was named is kept.";
    KEEP = "keep", "AEDILE_DEMO_KEEP", None, file: false, secret: false,
        "Keep the temporary directory",
        "It holds the database, the objects, the nodes' logs, and the files that the \
         verdict is computed from.";
}

/// The flags of a set of settings.
pub(crate) fn args(settings: &[Setting]) -> impl Iterator<Item = Arg> + '_ {
    settings.iter().map(arg)
}

/// The flag of one setting. Values are taken as they are: parsing them is the
/// configuration's, so that one mistake reads the same from a flag, the
/// environment and the file, and a secret is not repeated.
pub(crate) fn arg(setting: &Setting) -> Arg {
    let arg = Arg::new(setting.name)
        .long(setting.name)
        .env(setting.env)
        .hide_env_values(true)
        .value_parser(clap::builder::ValueParser::os_string())
        .action(ArgAction::Set)
        .help(setting.help);
    let arg = match setting.value {
        Some(value) => arg.value_name(value).allow_hyphen_values(true),
        None => arg
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .value_name("true|false")
            .hide_possible_values(true),
    };
    if setting.more.is_empty() {
        arg
    } else {
        arg.long_help(format!("{}\n\n{}", setting.help, setting.more))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_help_and_an_environment_variable_of_its_name() {
        for setting in ALL {
            assert!(setting.help.len() > 10, "{}", setting.name);
            let name = setting.name.to_uppercase().replace('-', "_");
            let name = name.trim_start_matches("DEMO_");
            assert!(
                setting.env == format!("AEDILE_{name}")
                    || setting.env == format!("AEDILE_DEMO_{name}"),
                "{}",
                setting.env
            );
        }
    }

    #[test]
    fn no_two_settings_share_a_name() {
        let mut names: Vec<_> = ALL
            .iter()
            .flat_map(|setting| [setting.name, setting.env])
            .collect();
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
