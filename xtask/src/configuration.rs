//! Generates the configuration reference from the CLI's settings table.

use std::fmt::Write as _;

use aedile::settings::{self, Setting};

/// Path of the page.
pub const PAGE: &str = "docs/reference/configuration.md";

/// The commands of a flag are named unless there are more than this.
const MAX_COMMANDS: usize = 40;

const HEAD: &str = "\
# Configuration

Generated from `host/cli/src/settings.rs` by `make generated`; do not edit.

Give a general setting as a flag, as an environment variable or as a key in the configuration
file. Flags override variables, which override the file. Aedile reads one file: the one named by
`--config`, otherwise `./aedile.toml`, otherwise `/etc/aedile/aedile.toml`. Unknown keys are errors.

```toml
meta-url = \"postgres://aedile@db.example/aedile\"
storage = \"s3://aedile?region=eu-central-1\"
```

This file names the metadata database and the store, as `--meta-url` and `--storage` would.
[reference.toml](../../host/cli/reference.toml) is an example with every key, and
[Values](values.md) has the syntax of durations, sizes and schedules. `aedile COMMAND --help` lists
a command's flags, and `aedile check` shows where each value came from.

## Consent

Only the command line can give `--yes`, `--force`, `--purge`, `--prune`, `--accept-loss`, `--done` and `--not-done`. If a variable such as `AEDILE_YES`
turns one on, a command that would have used it does nothing and exits 2. A call of the [API](http-api.md) or the
[library](embedding.md) is consent in itself.

## The credentials file

Keep passwords in `/etc/aedile/credentials`, which holds variables such as `AEDILE_META_URL=…`,
one per line. Aedile reads it unless `--config` is given or `./aedile.toml` exists. The process
environment overrides its variables. Only root should be able to read that file, so use
`sudo aedile status`.
";

const REST: &str = "
<a id=\"databases-for-plugins\"></a>

## Databases for jobs

Each table `[databases.NAME]` lets jobs use a database through [SQL](sql.md). NAME has `a-z`, `0-9` and `-`.

| key | value | default | meaning |
|---|---|---|---|
| `url` | `env:VARIABLE`, `file:PATH` or a URL | none | [Where the database is](connections.md#databases-for-plugins). |
| `plugins` | list | none | The jobs that may use it. `NAME.*` covers the instances of the module NAME, but not NAME itself. |
| `trusted` | switch | false | Accept a login that can write this cluster's metadata. |
| `max-connections` | 1 to 100 | 4 | How many ticks on one node may be connected at once. |
| `lock-timeout` | 1ms to 1h | 2s, or the login's if tighter | How long a statement may wait for a lock. |
| `idle-transaction-timeout` | 1ms to 1h | 10s, or the login's if tighter | How long the server keeps a transaction whose node is silent. |
| `key-retention` | 1h to 100 years | 100d | The minimum time for which a transaction's key is kept. |
| `pool-mode` | `transaction` or `session` | `transaction` | The mode of a pooler in front of PostgreSQL, if there is one. |

The variable `AEDILE_DATABASES_NAME_KEY`, in capitals and with `_` for `-`, sets or overrides one key. It needs no file:

```sh
AEDILE_DATABASES_APP_URL=file:/run/secrets/app-url
AEDILE_DATABASES_APP_PLUGINS='rollup,archive.*'
```

A node reloads the entries on SIGHUP, and when its configuration or credentials file changes.

## Secrets for jobs

Each table `[secrets.NAME]` lets jobs read a [secret](secrets.md). It has `plugins`, and either `file` or `env`.
The variables `AEDILE_SECRETS_NAME_KEY` and reloads work as they do for databases.

## Other environment variables

| variable | for |
|---|---|
| `PICO_META_URL`, `PICO_STORAGE` | `meta-url` and `storage`, if nothing else sets them. PicoMQ's default paths are not assumed |
| `AWS_*`, `SSL_CERT_FILE`, `HTTPS_PROXY` | S3 credentials, endpoint and TLS: see [connections.md](connections.md) |
| `CONFIGURATION_DIRECTORY` | replaces `/etc/aedile`; systemd sets it for a unit with `ConfigurationDirectory=` |
| `DOCKER_CONFIG` | the directory of the `config.json` with registry credentials; by default `~/.docker` |
| `TZDIR` | the directory of the system's [time zone rules](values.md#time-zones) |
| `NO_COLOR` | disables colour |

## Rare cases

### Flags with another meaning on some commands

| flag | command | variable | meaning |
|---|---|---|---|
| `--at` | `restore` | `AEDILE_RESTORE_AT` | Start from the last backup up to [this time](restore.md#choosing-a-time-or-a-history). |
| `--until` | `restore` | `AEDILE_RESTORE_UNTIL` | Set aside the records that were stored after this time. |
| `--wait` | changes to a job | `AEDILE_WAIT` | Wait for the [rollout](deployments.md#deploy-to-the-cluster). |
| `--wait` | `plugin run`, `runs` | none | Wait for the [requested run](requested-runs.md). |

### Missing values

A boolean flag without a value means `true`. An empty variable counts as unset.

### Reloads

If a changed file is invalid, a node keeps its old databases and secrets. After a reload, open
connections to a job's database last until their ticks end.
";

/// Renders the page.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    let (file, rest): (Vec<&Setting>, Vec<_>) =
        settings::ALL.iter().partition(|setting| setting.in_file);
    let columns = "variable | value | default | meaning |\n|---|---|---|---|---|";
    let _ = write!(
        page,
        "\n## General settings\n\nThe file key is the flag without the leading `--`.\n\n\
         | flag | {columns}\n"
    );
    file.iter().for_each(|setting| row(&mut page, setting));
    let _ = write!(
        page,
        "\n## Command options\n\nThese cannot be set in the file. `aedile COMMAND --help` gives \
         their syntax, ranges and cautions.\nA few have \
         [another meaning on some commands](#flags-with-another-meaning-on-some-commands).\n\n\
         | flag | commands | {columns}---|\n"
    );
    rest.iter().for_each(|setting| row(&mut page, setting));
    page.push_str(REST);
    page
}

fn row(page: &mut String, setting: &Setting) {
    let (help, default) = match setting.help.split_once(" [default: ") {
        Some((help, default)) => (help, default.trim_end_matches(']')),
        None if setting.value.is_none() => (setting.help, "false"),
        None => (setting.help, ""),
    };
    let more = match setting.more {
        more if setting.in_file && !more.is_empty() => format!(" {more}"),
        _ => String::new(),
    };
    let variable = if setting.is_consent() {
        "none".to_owned()
    } else {
        format!("`{}`", setting.env)
    };
    let mut cells = vec![
        format!("`--{}`", setting.name),
        variable,
        setting.value.unwrap_or("switch").to_owned(),
        default.to_owned(),
        format!("{help}.{more}"),
    ];
    if !setting.in_file {
        cells.insert(1, commands(setting));
    }
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}

fn commands(setting: &Setting) -> String {
    let commands = settings::commands_with(setting);
    if commands.len() > MAX_COMMANDS {
        return "nearly all".to_owned();
    }
    format!("`{}`", commands.join("`, `"))
}
