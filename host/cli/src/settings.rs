//! The table of all settings. Flags, environment variables, `--help` and the keys of
//! `aedile.toml` are generated from it, which keeps them consistent.

use clap::{Arg, ArgAction};

/// One setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Name of the flag and of the key in the file.
    pub name: &'static str,
    /// Name of the environment variable.
    pub env: &'static str,
    /// Placeholder for the value in `--help`, or `None` for a switch.
    pub value: Option<&'static str>,
    /// Whether `aedile.toml` may set it.
    pub in_file: bool,
    /// Whether the value may contain a secret that must be masked.
    pub secret: bool,
    /// The first paragraph of its help.
    pub help: &'static str,
    /// Further help, shown by `--help` but not by `-h`.
    pub more: &'static str,
}

impl Setting {
    /// Whether repeated flags, or an array in the file, are joined with commas.
    pub(crate) fn is_list(&self) -> bool {
        [HTTP_ALLOW, HTTP_PROXY_EXCEPT, ONLY, REDEPLOY, ADOPT_FROM].contains(self)
    }

    /// Whether it gives consent, which only a command's own flag can. Its variable is read only to
    /// refuse it.
    pub fn is_consent(&self) -> bool {
        [YES, FORCE, PURGE, PRUNE, ACCEPT_LOSS, DONE, NOT_DONE].contains(self)
    }
}

/// The commands that take a setting without listing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// `run` and `check`.
    Node,
    /// Those and `plan`, because the setting decides what a pass does.
    Pass,
}

/// The settings of a node, followed by `more`.
pub(crate) fn of_node(more: &[Setting]) -> Vec<Setting> {
    let settings = SCOPES.iter().map(|(setting, _)| setting);
    settings.chain(more).copied().collect()
}

/// The settings that decide what a pass does, followed by `more`.
pub(crate) fn of_pass(more: &[Setting]) -> Vec<Setting> {
    let rows = SCOPES.iter().filter(|(_, scope)| *scope == Scope::Pass);
    rows.map(|(setting, _)| setting)
        .chain(more)
        .copied()
        .collect()
}

/// A setting's section of `--help`. `None` stands for "Options".
pub(crate) fn heading(setting: &Setting) -> Option<&'static str> {
    let row = HEADINGS.iter().find(|(of, _)| of == setting);
    row.map(|(_, heading)| *heading)
}

/// The commands that take a setting, such as `plugin deploy`.
pub fn commands_with(setting: &Setting) -> Vec<String> {
    let root = crate::args::public();
    let mut commands = crate::args::descendants(&root);
    commands.retain(|(_, command)| {
        command
            .get_arguments()
            .any(|arg| arg.get_id() == setting.name)
    });
    commands.into_iter().map(|(path, _)| path).collect()
}

macro_rules! settings {
    ($($id:ident = $name:literal, $env:literal, $value:expr, file: $file:literal, secret: $secret:literal,
        $(scope: $scope:ident,)? $(heading: $heading:literal,)?
        $help:literal, $more:literal;)*) => {
        $(pub(crate) const $id: Setting = Setting {
            name: $name, env: $env, value: $value, in_file: $file, secret: $secret, help: $help, more: $more,
        };)*
        /// All settings.
        pub const ALL: &[Setting] = &[$($id),*];

        const SCOPES: &[(Setting, Scope)] = &[$($(($id, Scope::$scope),)?)*];
        const HEADINGS: &[(Setting, &str)] = &[$($(($id, $heading),)?)*];
    };
}

settings! {
    META_URL = "meta-url", "AEDILE_META_URL", Some("URL"), file: true, secret: true,
        scope: Pass,
        "The metadata database, in which the cluster keeps its state",
        "sqlite:PATH, sqlite://PATH, postgres://USER:PASSWORD@HOST:PORT/DATABASE, the same with \
         mariadb:// or mysql://, or a libpq key=value string. file:PATH names a file with one of \
         these, whose login is read again for each connection. Beside PicoMQ, use the value of \
         its --meta-url. Falls back to PICO_META_URL. Pass a password in the environment, not on \
         the command line. It is masked in all output.";
    STORAGE = "storage", "AEDILE_STORAGE", Some("URI"), file: true, secret: true,
        scope: Pass,
        "The store: file://PATH or s3://BUCKET",
        "Such as file://./objects or s3://bucket?region=…&endpoint=…. Beside PicoMQ, use the value \
         of its --storage, such as -2@s3://bucket. The bucket id is optional, \
         and its leading dash needs no escaping. Falls back to PICO_STORAGE. S3 credentials \
         come from the AWS_* variables, an AWS profile or the machine's role.";
    DIALECT = "dialect", "AEDILE_DIALECT", Some("NAME"), file: true, secret: false,
        "PicoMQ's metadata format: base, auth, kafka, proposer or retention [default: detected]",
        "PicoMQ 0.1.0 and 0.1.1 use kafka; PicoMQ 0.1.2 and 0.1.3 use retention. Set it to write to a log \
         before PicoMQ's first start. A value that the data contradicts is refused.";
    TRUST_DIALECT = "trust-dialect", "AEDILE_TRUST_DIALECT", None, file: true, secret: false,
        "Do not wait for the dialect to be verified against a PicoMQ snapshot",
        "Allows orphan deletion, destructive commands and snapshot writing at once. With --dialect \
         it also decides between proposer and retention; a wrong choice can delete live data.";
    SENDER_ID = "sender-id", "AEDILE_SENDER_ID", Some("NODE-ID"), file: true, secret: false,
        "Node id under which to write while no PicoMQ node is live [default: wait for one]",
        "For PicoMQ versions after 0.1.1. Choose an id that no PicoMQ node will ever use: \
         it stays in PicoMQ's node list, fenced and with 0 slots.";
    NODE = "node", "AEDILE_NODE", Some("NAME"), file: true, secret: false,
        scope: Node,
        "Name of this node in status and history [default: the host name]",
        "1 to 128 characters. The lease holder id adds a random suffix, so each process is \
         distinct.";
    PLUGIN_DIR = "plugin-dir", "AEDILE_PLUGIN_DIR", Some("DIR"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Directory of plugins, watched while running [default: only the built-in ones]",
        "Runs each NAME.wasm with the grants, schedule and configuration in NAME.toml. A \
         changed file is loaded between two ticks.";
    STOP_FILE = "stop-file", "AEDILE_STOP_FILE", Some("FILE"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "File that lists jobs to stop on this node [default: none]",
        "One job name per line, or * for all. While the file exists, these jobs do not \
         run on this node, and a running tick is asked to stop. Works without the database. A \
         file that the node may not read stops every job.";
    ROLL_BACK_AFTER = "roll-back-after", "AEDILE_ROLL_BACK_AFTER", Some("FAILURES"), file: true, secret: false,
        scope: Node, heading: "Plugins",
        "Roll back a new revision after this many failed ticks in a row [default: 3]",
        "0 to 1000; 0 disables automatic rollback. A revision that has completed work is \
         never rolled back automatically.";
    COMPILE_TIMEOUT = "compile-timeout", "AEDILE_COMPILE_TIMEOUT", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "How long to wait for a module to compile [default: 1m]",
        "1s to 10m. JavaScript and Python modules can need more on a slow machine.";
    CACHE_DIR = "cache-dir", "AEDILE_CACHE_DIR", Some("DIR"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Directory for compiled plugins, or `off` [default: ~/.cache/aedile]",
        "It takes up to 512 MiB, and is not used if another user can write to it. The default \
         follows XDG_CACHE_HOME and systemd's CacheDirectory.";
    TAKE_OVER = "take-over", "AEDILE_TAKE_OVER", None, file: true, secret: false,
        scope: Node, heading: "Leader election",
        "Take the lease from a PicoMQ node that holds it",
        "A PicoMQ leader renews its lease indefinitely. With this flag, a healthy Aedile node \
         that has caught up takes it. PicoMQ keeps serving, and leads again after Aedile stops. \
         The lease is never taken from another Aedile node. On PicoMQ 0.1.0 and 0.1.1 this also stops \
         PicoMQ's token and TTL sweeps. After PicoMQ 0.1.1 it is refused, because it would stop \
         node failover.";
    NO_LEASE = "no-lease", "AEDILE_NO_LEASE", None, file: true, secret: false,
        scope: Node, heading: "Leader election",
        "Never become leader; only follow the log and serve status and metrics",
        "The node runs no jobs and deletes nothing, even if it is the only node.";
    TTL = "ttl", "AEDILE_TTL", Some("DURATION"), file: true, secret: false,
        scope: Node, heading: "Leader election",
        "How long the lease lasts without renewal [default: 10s]",
        "2s to 5m. Nodes try to acquire or renew the lease four times per TTL, so a crashed \
         leader is replaced within 1.25 times this duration.";
    STANDALONE = "standalone", "AEDILE_STANDALONE", None, file: true, secret: false,
        "Run jobs without PicoMQ, by default in ./aedile-data",
        "The choice is stored in the database, so other nodes and commands need no flag. It is \
         refused if PicoMQ has written to the database or the store. Only the flag itself, with \
         neither --meta-url nor --storage, creates the local directory.";
    SNAPSHOT_EVERY = "snapshot-every", "AEDILE_SNAPSHOT_EVERY", Some("ROWS"), file: true, secret: false,
        scope: Node, heading: "Metadata log",
        "Number of log rows between metadata snapshots [default: never, or by size if standalone]",
        "Leave this unset when PicoMQ nodes are running, because they write the snapshots.";
    DELETE_RATE = "delete-rate", "AEDILE_DELETE_RATE", Some("KEYS"), file: true, secret: false,
        scope: Node, heading: "Deletion",
        "Maximum number of objects to delete per second [default: unlimited]",
        "1 to 1000000. Each object in a bulk delete counts. Even without a limit, deletion \
         slows down when the store throttles requests. PicoMQ's cleaner ignores this limit.";
    ALIAS = "alias", "AEDILE_ALIAS", None, file: false, secret: false,
        "Record another address of the same store, and keep the known ones",
        "Use it when nodes reach one store through different paths or endpoints.";
    NEW_CLUSTER = "new-cluster", "AEDILE_NEW_CLUSTER", None, file: false, secret: false,
        "Make a rehearsal a standalone cluster of its own, with every job disabled",
        "The database must come from `aedile restore --rehearsal`. The store must be new, with a \
         copy of the modules but no backups.";
    CONFIRM_EMPTY_STORE = "confirm-empty-store", "AEDILE_CONFIRM_EMPTY_STORE", None, file: false, secret: false,
        heading: "Deletion",
        "Confirm that the store is correct although it holds no object from the catalog",
        "Applies only when no live object identifies the store, and never overrides contrary \
         evidence. Valid for one start, so it cannot be set in the configuration file.";
    ENABLE = "enable", "AEDILE_ENABLE", Some("NAMES"), file: false, secret: false,
        scope: Pass, heading: "Plugins",
        "Enable optional maintenance jobs, which `aedile plugin list` shows",
        "A comma-separated list. In the configuration file, set `enabled = true` under \
         [plugins.NAME]; kv-ttl and retention also need rules there. Read docs/reference/builtin-plugins.md first, \
         and preview the effect with `aedile plan --enable orphans,trimmed`.";
    MIN_AGE = "min-age", "AEDILE_MIN_AGE", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "How long to keep a destroyed object before deleting it [default: only the trash is kept]",
        "The undelete window: 1s to 365d, or 0s to disable it. It starts when a node first sees \
         the mark, applies to every job and survives restarts. The leader uses its own \
         value, so set the same one on all nodes. PicoMQ's cleaner ignores it. Any value, even \
         0s, replaces the trash, which keeps a deleted stream's leaked parts for 24 hours.";
    PICOMQ_URL = "picomq-url", "AEDILE_PICOMQ_URL", Some("URL"), file: true, secret: true,
        scope: Pass, heading: "PicoMQ",
        "Send trims to this PicoMQ stream listener [default: append them to the log]",
        "Any node of this database's cluster, as in http://pico:4437. A node does not notice a \
         trim that reaches only the log. Jobs also need it to read and append records and to delete \
         streams by name. See docs/reference/picomq-api.md.";
    PICOMQ_TOKEN = "picomq-token", "AEDILE_PICOMQ_TOKEN", Some("TOKEN"), file: false, secret: true,
        scope: Pass, heading: "PicoMQ",
        "Bearer token for --picomq-url; docs/reference/picomq-api.md lists its permissions",
        "Pass it in the environment, not on the command line. It is never printed.";
    PICOMQ_CA = "picomq-ca", "AEDILE_PICOMQ_CA", Some("FILE"), file: true, secret: false,
        scope: Pass, heading: "PicoMQ",
        "Certificates to trust for --picomq-url, in PEM format [default: the system's]",
        "Use the file that PicoMQ's own clients get in PICO_CA_CERTIFICATE. It is read at start-up.";
    HTTP_ALLOW = "http-allow", "AEDILE_HTTP_ALLOW", Some("PLUGIN=ORIGIN"), file: true, secret: true,
        scope: Pass, heading: "Plugins",
        "Let a job send HTTP requests to this origin; repeatable [default: none]",
        "A comma-separated list, such as alerts=https://hooks.example.com; NAME.* covers a \
         module's instances. To add a secret \
         header, follow the origin with a space and HEADER=file:PATH or HEADER=env:VARIABLE. The \
         job also needs the grant http.send. See docs/reference/outbound-http.md.";
    HTTP_PROXY = "http-proxy", "AEDILE_HTTP_PROXY", Some("URL|env|off"), file: true, secret: true,
        scope: Pass, heading: "Plugins",
        "Send the jobs' HTTP requests through this proxy [default: none]",
        "A URL such as http://USER:PASSWORD@proxy:3128, or env for HTTPS_PROXY, HTTP_PROXY and \
         NO_PROXY. Pass a login in the environment, not on the command line. Origins must still \
         be in --http-allow.";
    HTTP_PROXY_EXCEPT = "http-proxy-except", "AEDILE_HTTP_PROXY_EXCEPT", Some("HOST"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Reach this host without --http-proxy; repeatable [default: none]",
        "A comma-separated list of domains, which include their subdomains, and of addresses and \
         networks such as 10.0.0.0/8.";
    REASON = "reason", "AEDILE_REASON", Some("TEXT"), file: false, secret: false,
        "Reason for the hold",
        "Up to 500 characters, such as a ticket number.";
    UNTIL = "until", "AEDILE_UNTIL", Some("TIME"), file: false, secret: false,
        "Expiry time [default: never]",
        "A duration from now (90d), a timestamp (2026-12-31T23:59:59Z) or Unix milliseconds. \
         Uses the database clock.";
    ORPHAN_GRACE = "orphan-grace", "AEDILE_ORPHAN_GRACE", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "How long an object must be orphaned before it is deleted [default: 24h]",
        "1m to 365d. Must exceed the longest time a node can take to commit an upload after its \
         reservation expires. Use 0s only in tests: an upload that commits late loses its data.";
    ORPHAN_BREAKER_COUNT = "orphan-breaker-count", "AEDILE_ORPHAN_BREAKER_COUNT", Some("COUNT"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "Number of orphans above which the circuit breaker can trip [default: 1000]",
        "If a sweep exceeds both this count and --orphan-breaker-percent of the stored data \
         objects, it deletes nothing until you approve it or raise a limit.";
    ORPHAN_BREAKER_PERCENT = "orphan-breaker-percent", "AEDILE_ORPHAN_BREAKER_PERCENT", Some("PERCENT"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "Percentage of orphans above which the circuit breaker can trip [default: 10]",
        "0 to 100. See --orphan-breaker-count.";
    UPLOAD_GRACE = "upload-grace", "AEDILE_UPLOAD_GRACE", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "How old an incomplete multipart upload must be before it is aborted [default: 24h]",
        "1s to 10y. Must exceed the longest upload. Uploads of reserved objects are never aborted.";
    VERSION_GRACE = "version-grace", "AEDILE_VERSION_GRACE", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "How long a version must be noncurrent before it is purged [default: none is purged]",
        "1s to 10y. Required by the versions job. A purge cannot be undone, so this must exceed \
         the age of the oldest database backup that you may restore. Set the same value on all nodes.";
    WAL_VERSION_GRACE = "wal-version-grace", "AEDILE_WAL_VERSION_GRACE", Some("DURATION"), file: true, secret: false,
        scope: Pass, heading: "Deletion",
        "The same for versions of write-ahead log objects [default: none is purged]",
        "1s to 10y. PicoMQ deletes such an object once its records are in data objects. A restore \
         reads these versions after a fork, so allow the time to notice one. Also needs --version-grace.";
    APPEND_BYTES = "append-bytes", "AEDILE_APPEND_BYTES", Some("SIZE"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "How much each job may append to the log per tick and per 5 minutes [default: 64MiB]",
        "At least 1MiB. Every PicoMQ node reads these bytes. A tick that exceeds the limit fails. \
         Cleaning marks and expiring reservations do not count.";
    FILE_BYTES = "file-bytes", "AEDILE_FILE_BYTES", Some("SIZE"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Total size of each job's files in the bucket [default: 100GiB with bucket.compose]",
        "A write that would exceed it fails. By default, a job without the grant bucket.compose \
         has no limit.";
    HEARTBEAT = "heartbeat", "AEDILE_HEARTBEAT", Some("DURATION"), file: true, secret: false,
        scope: Node, heading: "Monitoring",
        "How often this node reports to `aedile status` [default: 30s]",
        "1s to 1h. Updates one row in aedile_node. After three missed heartbeats the node is \
         shown as gone.";
    ADMIN = "admin", "AEDILE_ADMIN", Some("ADDRESS|off"), file: true, secret: false,
        scope: Node, heading: "Monitoring",
        "Listen address for the dashboard, API, metrics and probes [default: 127.0.0.1:7460]",
        "An address and port, or off. If the default port is in use, the node runs without a \
         listener; an explicit address must be free. A non-loopback address requires a token.";
    ADMIN_TOKEN_FILE = "admin-token-file", "AEDILE_ADMIN_TOKEN_FILE", Some("FILE"), file: true, secret: false,
        scope: Node, heading: "Monitoring",
        "File containing the admin API token [default: none; the API is read-only]",
        "The first line, at least 16 characters. Generate one with `openssl rand -hex 16`. The \
         token allows every change that the API offers, including deploying plugins.";
    ADMIN_TOKEN = "admin-token", "AEDILE_ADMIN_TOKEN", Some("TOKEN"), file: false, secret: true,
        scope: Node, heading: "Monitoring",
        "The admin API token, as an alternative to --admin-token-file",
        "Pass it in the environment, not on the command line. It is never printed.";
    OTLP = "otlp", "AEDILE_OTLP", Some("URL"), file: true, secret: true,
        scope: Node, heading: "Monitoring",
        "Send traces of the ticks to this OpenTelemetry collector [default: none]",
        "An OTLP/HTTP endpoint, such as http://127.0.0.1:4318; the path defaults to /v1/traces. \
         Each tick is a span, with a child span for each host call it waits for. To send a \
         token, set OTEL_EXPORTER_OTLP_HEADERS to authorization=Bearer%20…. If the collector is \
         down, only traces are lost.";
    COOL_DOWN = "cool-down", "AEDILE_COOL_DOWN", Some("DURATION"), file: false, secret: false,
        "How long the node waits before contending again [default: 1m]",
        "At most 1h.";
    TRUSTED_KEYS = "trusted-keys", "AEDILE_TRUSTED_KEYS", Some("KEYS"), file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Minisign public keys trusted to sign modules [default: signatures are not checked]",
        "A comma-separated list of keys (RW…) or key files. A module without a valid signature is \
         refused at deployment, and again when a node loads the module.";
    REQUIRE_SIGNATURE = "require-signature", "AEDILE_REQUIRE_SIGNATURE", None, file: true, secret: false,
        scope: Pass, heading: "Plugins",
        "Refuse unsigned modules [default: true with --trusted-keys]",
        "Set it to false in the file or the variable to accept them. Built-in modules are exempt. \
         In --plugin-dir, the signature of NAME.wasm is NAME.wasm.minisig.";
    PLAIN_HTTP = "plain-http", "AEDILE_PLAIN_HTTP", None, file: true, secret: false,
        "Connect to the registry over HTTP instead of HTTPS",
        "Intended for a local registry. Passwords are sent unencrypted.";
    REGISTRY_USER = "registry-user", "AEDILE_REGISTRY_USER", Some("USER"), file: true, secret: false,
        "Registry user name [default: from `docker login`, otherwise anonymous]",
        "Saved logins are read from config.json in DOCKER_CONFIG or ~/.docker. Credential \
         helpers are not supported.";
    REGISTRY_PASSWORD = "registry-password", "AEDILE_REGISTRY_PASSWORD", Some("PASSWORD"), file: false, secret: true,
        "Password or token of --registry-user",
        "Pass it in the environment, not on the command line. It is never printed.";
    OUTPUT = "output", "AEDILE_OUTPUT", Some("FILE"), file: false, secret: false,
        "Output file [default: NAME.wasm, using the job's name]",
        "An existing file is not overwritten.";
    LEAVE_BYTES = "leave-bytes", "AEDILE_LEAVE_BYTES", None, file: false, secret: false,
        "Confirm that the forgotten objects remain in the store",
        "They become orphans, which the orphans job can delete later.";
    UNTIL_IDLE = "until-idle", "AEDILE_UNTIL_IDLE", None, file: false, secret: false,
        "Run one pass of the jobs, then exit",
        "A job that is not idempotent runs only if it is due or requested. Exits 0 if no work \
         remains, or 7 if only conflicts and parked objects remain, which another pass would not \
         resolve.";
    ONLY = "only", "AEDILE_ONLY", Some("NAMES"), file: false, secret: false,
        "With --until-idle, run only these jobs, even if they are not due",
        "A comma-separated list. The other jobs and their requested runs are left alone. An \
         optional maintenance job also needs --enable, as in `--enable scrub --only scrub`.";
    WAIT = "wait", "AEDILE_WAIT", Some("DURATION"), file: false, secret: false,
        "With --until-idle, how long to wait for the lease [default: no limit]",
        "Exits 9 on timeout.";
    CONFIG = "config", "AEDILE_CONFIG", Some("FILE"), file: false, secret: false,
        "Configuration file [default: ./aedile.toml, else /etc/aedile/aedile.toml]",
        "Keys are flag names without the leading dashes, such as `meta-url = \"…\"`; \
         [plugins.NAME] configures a maintenance job. Flags override the environment, which \
         overrides the file. Without this flag or ./aedile.toml, the variables in \
         /etc/aedile/credentials also apply, as they do for the service.";
    LOG_FORMAT = "log-format", "AEDILE_LOG_FORMAT", Some("text|json"), file: true, secret: false,
        "Format of log lines [default: text]",
        "Logs go to standard error; json writes one object per line.";
    LOG_LEVEL = "log-level", "AEDILE_LOG_LEVEL", Some("LEVEL"), file: true, secret: false,
        "Log level: error, warn, info, debug or trace [default: info for run, else warn]",
        "Accepts per-module levels, such as info,aedile_lease=debug.";
    JSON = "json", "AEDILE_JSON", None, file: false, secret: false,
        "Print JSON instead of text",
        "One object on standard output. Its keys are stable.";
    EVERY = "all", "AEDILE_ALL", None, file: false, secret: false,
        "List everything instead of the first few of each kind",
        "";
    PRICE = "price", "AEDILE_PRICE", Some("PRICE"), file: false, secret: false,
        "Monthly storage price, to show costs [default: none]",
        "Such as 0.023, '$6/TB' or '0.01 EUR per GB'. The unit is GiB unless you give GB, TB or \
         TiB. GB and TB are decimal.";
    SAVE = "save", "AEDILE_SAVE", None, file: false, secret: false,
        "Also store the breakdown in the metadata, for the dashboard",
        "Appends one log row, so it needs write access to the database.";
    LANG = "lang", "AEDILE_LANG", Some("LANGUAGE"), file: false, secret: false,
        "Language of the new plugin: rust, c, js, ts or python [default: rust]",
        "Go is not supported yet.";
    WATCH = "watch", "AEDILE_WATCH", None, file: false, secret: false,
        "Keep updating: redraw on a terminal, otherwise print a line per change",
        "Press Ctrl-C to stop. While the database is unreachable, the age of the data is shown.";
    FOLLOW = "follow", "AEDILE_FOLLOW", None, file: false, secret: false,
        "Keep printing new runs until interrupted",
        "With --json, prints one object per line.";
    OF_PLUGIN = "plugin", "AEDILE_PLUGIN", Some("NAME"), file: false, secret: false,
        "Show only this job's runs",
        "";
    FAILED = "failed", "AEDILE_FAILED", None, file: false, secret: false,
        "Show only failed runs",
        "";
    SINCE = "since", "AEDILE_SINCE", Some("TIME"), file: false, secret: false,
        "Show only runs that ended after this time",
        "A duration before now (2h), a timestamp (2026-12-31T23:59:59Z) or Unix milliseconds.";
    STATE = "state", "AEDILE_STATE", Some("DATABASE|FILE"), file: false, secret: true,
        "State to run against: a database, or a file from `aedile state export`",
        "A database URL, the path of a SQLite file, or an exported file. It is never modified. \
         The default is an empty state.";
    AT = "at", "AEDILE_AT", Some("TIME"), file: false, secret: false,
        "Simulated time of the ticks [default: the capture time]",
        "A timestamp (2026-12-31T23:59:59Z), Unix milliseconds, or an offset from the capture \
         time (+90m).";
    SETTINGS = "settings", "AEDILE_SETTINGS", Some("FILE"), file: false, secret: false,
        "The plugin's grants, configuration and limits [default: NAME.toml beside NAME.wasm]",
        "The same format as in --plugin-dir. For a_b.wasm, a-b.toml is found too, also in the \
         module's Cargo project. A test without a file uses the grants that the manifest \
         requests, an empty configuration and the default limits.";
    RECORDS = "records", "AEDILE_RECORDS", Some("FILE"), file: false, secret: false,
        "JSON Lines file with the records that the plugin reads",
        "Each line is like {\"stream\": \"/orders\", \"body\": \"text\"}, and may add key, headers, \
         timestamp, offset, partition and content_type. Streams that the state lacks are created. \
         At most 64 MiB.";
    TEST_SECRETS = "test-secrets", "AEDILE_TEST_SECRETS", Some("FILE"), file: false, secret: false,
        "Values for the plugin's secrets, as a JSON object of strings by name",
        "Any other secret is the stand-in dry-run-secret-NAME. A test never reads a node's secrets.";
    RESPONSES = "responses", "AEDILE_RESPONSES", Some("FILE"), file: false, secret: false,
        "JSON Lines file with the responses to the plugin's HTTP requests",
        "Each line is like {\"url\": \"https://example.com/feed\", \"body\": [1]}, and may add method, \
         status and headers, or have an error instead. A request without a response fails the test. \
         At most 64 MiB.";
    TICKS = "ticks", "AEDILE_TICKS", Some("COUNT"), file: false, secret: false,
        "Stop after this many scheduled ticks, for a job that always has new work",
        "1 to 64. After a fault, the job must reach a state that it also reaches without one.";
    EXPECT = "expect", "AEDILE_EXPECT", Some("FILE"), file: false, secret: false,
        "JSON file with the expected result, a subset of the --json output",
        "Objects may omit keys. Arrays must be complete and in order.";
    ATTACKS = "attacks", "AEDILE_ATTACKS", Some("COUNT"), file: false, secret: false,
        "Number of idempotency checks, spread over the plugin's calls [default: 400]",
        "Each tick is repeated, and interrupted at every call with side effects. 0 disables the \
         checks.";
    RUNS = "runs", "AEDILE_RUNS", Some("COUNT"), file: false, secret: false,
        "Number of ticks to measure [default: 100]",
        "1 to 1000000. Each tick starts from the captured state.";
    YES = "yes", "AEDILE_YES", None, file: false, secret: false,
        "Go ahead; otherwise only show what would be written",
        "";
    DONE = "done", "AEDILE_DONE", None, file: false, secret: false,
        "Declare that the statement or request of unknown outcome has taken effect",
        "";
    NOT_DONE = "not-done", "AEDILE_NOT_DONE", None, file: false, secret: false,
        "Declare that the statement or request of unknown outcome has not taken effect, so that it runs again",
        "";
    INPUT = "input", "AEDILE_INPUT", Some("JSON"), file: false, secret: false,
        "Value for this run, which needs the grant run.input",
        "Up to 16 KiB. It is stored in the metadata and the run history, so it must not be a secret.";
    WAL = "wal", "AEDILE_WAL", Some("BUCKET-ID@URI"), file: false, secret: true,
        "The store of the write-ahead log, if PicoMQ has --wal [default: --storage]",
        "Falls back to PICO_WAL.";
    AS = "as", "AEDILE_AS", Some("NAME"), file: false, secret: false,
        "Restore the stream under this name",
        "Use it when the original name has been taken again.";
    ACCEPT_LOSS = "accept-loss", "AEDILE_ACCEPT_LOSS", None, file: false, secret: false,
        "Restore although some data is gone or must be set aside",
        "The remaining records keep their offsets, and gaps are filled. For `aedile restore`, it \
         includes --copy-records.";
    COPY_RECORDS = "copy-records", "AEDILE_COPY_RECORDS", None, file: false, secret: false,
        "Let a restore that drops no record write to the store",
        "It copies records from noncurrent versions or the write-ahead log into new objects.";
    REHEARSAL = "rehearsal", "AEDILE_REHEARSAL", None, file: false, secret: false,
        "Restore into a scratch database, also beside a running cluster",
        "The database must be empty. Neither the restore nor any later command on that database \
         writes to the store.";
    TRIM_GAPS = "trim-gaps", "AEDILE_TRIM_GAPS", None, file: false, secret: false,
        "Trim a stream past a gap that is too long to fill",
        "That gives up the records before the gap. It applies to gaps of more than 100,000 \
         offsets, before PicoMQ 0.1.1.";
    CHAIN = "chain", "AEDILE_CHAIN", Some("CHAIN"), file: false, secret: false,
        "Restore the history of this chain",
        "Its name or number, as `aedile backup list` shows it.";
    CONTENT_TYPE = "content-type", "AEDILE_CONTENT_TYPE", Some("TYPE"), file: false, secret: false,
        "Content type of the stream [default: unchanged]",
        "A media type, such as application/json.";
    WHO = "who", "AEDILE_WHO", Some("NAME"), file: false, secret: false,
        "Operator name to record in the history [default: USER@HOST]",
        "1 to 128 characters.";
    WHY = "why", "AEDILE_WHY", Some("TEXT"), file: false, secret: false,
        "Reason to record in the history",
        "Up to 500 characters, such as a ticket number.";
    GRANT = "grant", "AEDILE_GRANT", Some("GRANT"), file: false, secret: false,
        "Permission to grant to the job; repeatable",
        "`aedile plugin inspect FILE` lists the grants that a module needs, such as \
         commands.put-kv. state and metrics are granted by default. Each destructive grant must \
         be named individually.";
    KV_PREFIX = "kv-prefix", "AEDILE_KV_PREFIX", Some("PREFIX"), file: false, secret: false,
        "Additional key prefix that the job may write; repeatable",
        "The job's own prefix is aedile/kv/NAME/. Other keys under aedile/ cannot be granted.";
    PLUGIN_CONFIG = "plugin-config", "AEDILE_PLUGIN_CONFIG", Some("FILE|JSON"), file: false, secret: false,
        "The job's configuration: a JSON object, or a file with one",
        "Inline JSON (starting with {), a file path, or - for standard input. Replaces the \
         whole configuration, after validation by the manifest's schema and the plugin. Do not \
         include secrets: anyone with access to the metadata can read them.";
    INTERVAL = "every", "AEDILE_EVERY", Some("DURATION"), file: false, secret: false,
        "Interval between ticks [default: from the manifest]",
        "100ms to 365d, measured from the start of one tick to the start of the next.";
    CRON = "cron", "AEDILE_CRON", Some("EXPRESSION"), file: false, secret: false,
        "Cron schedule on the database clock; UTC unless prefixed with CRON_TZ=ZONE",
        "Five fields, such as \"30 4 * * *\": minute, hour, day of month, month, day of week. \
         One run makes up for the times that an outage has covered, unless the job takes \
         `scheduled-time`.";
    ON_DEMAND = "on-demand", "AEDILE_ON_DEMAND", None, file: false, secret: false,
        "Run only when requested with `aedile plugin run`",
        "";
    JITTER = "jitter", "AEDILE_JITTER", Some("DURATION"), file: false, secret: false,
        "Maximum random delay added to each interval",
        "0s to 365d.";
    ATTEMPTS = "attempts", "AEDILE_ATTEMPTS", Some("COUNT"), file: false, secret: false,
        "Consecutive failures after which a run has failed [default: none]",
        "1 to 10000, or `none` to retry a scheduled run until it succeeds, and a requested one seven \
         times. The next scheduled time starts a new run.";
    DEADLINE = "deadline", "AEDILE_DEADLINE", Some("DURATION"), file: false, secret: false,
        "How long after its cron time an attempt may start [default: none]",
        "1s to 365d, or `none`. Needs a cron schedule. It does not interrupt a tick.";
    IDEMPOTENT = "idempotent", "AEDILE_IDEMPOTENT", None, file: false, secret: false,
        "Declare that doing the job's work again does no harm",
        "The job then runs at once after a change and in every single pass, and a request or a \
         statement of unknown outcome is sent again.";
    LIMIT = "limit", "AEDILE_LIMIT", Some("NAME=VALUE"), file: false, secret: false,
        "Set a resource limit, such as memory=32MiB; repeatable",
        "Limits: memory, cpu, wall, host-call-bytes, log-bytes, commands, storage-operations, \
         kv-bytes. Sizes and durations take a unit (MiB, ms). NAME=default restores the \
         default.";
    FENCED = "fenced", "AEDILE_FENCED", None, file: false, secret: false,
        "Reject the job's commands once its node has lost the lease",
        "The lease is checked in the transaction that appends the commands. Key writes are \
         always fenced.";
    LEASE = "lease", "AEDILE_LEASE", Some("NAME"), file: false, secret: false,
        "Lease whose holder runs the job [default: shared]",
        "Jobs with the same lease run on one node; different leases are spread across nodes. \
         A lease is created on first use. `shared` restores the default.";
    CANARY = "canary", "AEDILE_CANARY", Some("RUNS"), file: false, secret: false,
        "Number of dry runs before the new version replaces the running one",
        "1 to 10000. The canary's commands are not applied; `aedile plugin show` reports how \
         they differ from the running version's. If the job can delete or send, the canary is \
         promoted automatically only if that was seen and matched; otherwise it waits for \
         `aedile plugin promote`.";
    SIGN_FILE = "sign-file", "AEDILE_SIGN_FILE", Some("FILE"), file: false, secret: false,
        "The module's minisign signature [default: FILE.minisig, if it exists]",
        "Create it with `minisign -Sm plugin.wasm`. A value starting with `untrusted comment:` \
         is read as the signature itself. Every node verifies it before loading the module.";
    DRY_RUN = "dry-run", "AEDILE_DRY_RUN", None, file: false, secret: false,
        "Check everything and show what would be done; write nothing",
        "";
    REVISION = "to", "AEDILE_TO", Some("REVISION"), file: false, secret: false,
        "Revision to restore [default: the latest one that differs from the current one]",
        "A revision number from `aedile plugin history`.";
    FORCE = "force", "AEDILE_FORCE", None, file: false, secret: false,
        "Skip the preflight's dry run of the first tick",
        "A deploy still validates the module, its grants and its configuration. A rollback skips its \
         whole preflight. A module still never runs on state with a newer version than it knows.";
    INSTANCE = "instance", "AEDILE_INSTANCE", Some("SUFFIX"), file: false, secret: false,
        "Use the module as the separate job NAME.SUFFIX",
        "An instance has its own settings, grants, keys and files, and needs its own --http-allow.";
    REDEPLOY = "redeploy", "AEDILE_REDEPLOY", Some("NAME"), file: false, secret: false,
        "Deploy this job even if that undoes its rollback; repeatable",
        "";
    PRUNE = "prune", "AEDILE_PRUNE", None, file: false, secret: false,
        "Remove the jobs of the file's group that are no longer in the file",
        "The file needs a top-level `group`, and at least one job. The command removes those jobs, \
         and waits for the end of their ticks, before it deploys any.";
    ADOPT_FROM = "adopt-from", "AEDILE_ADOPT_FROM", Some("GROUP"), file: false, secret: false,
        "Move the file's jobs that are in this other group to the file's; repeatable",
        "";
    CHECK = "check", "AEDILE_CHECK", None, file: false, secret: false,
        "Only validate the file, without a cluster, a store or a database",
        "";
    EXIT_CODE = "exit-code", "AEDILE_EXIT_CODE", None, file: false, secret: false,
        "With --dry-run, exit 14 if applying the file would change anything",
        "";
    GROUP = "group", "AEDILE_GROUP", Some("NAME"), file: false, secret: false,
        "Take the jobs of this group",
        "`approve` reads only the flag.";
    KEEP_LAST = "keep-last", "AEDILE_KEEP_LAST", Some("COUNT"), file: false, secret: false,
        "Number of revisions to keep [default: 10, or 1 of a removed plugin]",
        "At least 1. Older revisions are also kept while a node or a rollback needs them.";
    PURGE = "purge", "AEDILE_PURGE", None, file: false, secret: false,
        "Also delete the data that is otherwise kept",
        "This cannot be undone.";
    MODULES = "modules", "AEDILE_MODULES", None, file: false, secret: false,
        "Also delete the modules that no revision and no backup names",
        "This covers the modules of all jobs, except those stored within the last hour.";
    IF_REVISION = "if-revision", "AEDILE_IF_REVISION", Some("REVISION"), file: false, secret: false,
        "Apply the change only if this is still the latest revision",
        "A revision number from `aedile plugin history`, or 0 if there is none yet. Exits 11 if \
         the job has changed since.";
    DIR = "dir", "AEDILE_DIR", Some("DIR"), file: false, secret: false,
        "Working directory, new or empty [default: a temporary directory]",
        "A directory given here is not deleted afterwards.";
    KEEP = "keep", "AEDILE_DEMO_KEEP", None, file: false, secret: false,
        "Keep the temporary directory",
        "It holds the database, the objects, the nodes' logs, and the files that the \
         verdict is computed from.";
}

/// The flags of `deploy` and `set` that fill the field of the same name in [`aedile_ops::Settings`].
pub(crate) const OF_JOB: &[Setting] = &[
    INTERVAL, CRON, ON_DEMAND, JITTER, ATTEMPTS, DEADLINE, IDEMPOTENT, FENCED, LEASE,
];

/// Builds the flags for `settings`.
pub(crate) fn args(settings: &[Setting]) -> impl Iterator<Item = Arg> + '_ {
    settings.iter().map(arg)
}

/// Builds the flag for a setting. Parsing is left to `Config`, so that flags, variables and
/// file keys produce the same errors and clap never prints a secret.
pub(crate) fn arg(setting: &Setting) -> Arg {
    let arg = Arg::new(setting.name)
        .long(setting.name)
        .env(setting.env)
        .hide_env(setting.is_consent())
        .hide_env_values(true)
        .value_parser(clap::builder::ValueParser::os_string())
        .action(if setting.is_list() {
            ArgAction::Append
        } else {
            ArgAction::Set
        })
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
    fn every_flag_of_a_job_is_a_field_of_the_api() {
        for flag in OF_JOB {
            let value = flag.value.map_or(true.into(), serde_json::Value::from);
            let given = serde_json::json!({ flag.name.replace('-', "_"): value });
            let settings: aedile_ops::Settings = serde_json::from_value(given).expect(flag.name);
            assert_ne!(settings, aedile_ops::Settings::default(), "{}", flag.name);
        }
    }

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
