//! The page of settings, from the command line's own table.

use std::fmt::Write as _;

use aedile::settings::{self, Setting};

use crate::text;

/// Where the page lies.
pub const PAGE: &str = "docs/configuration.md";

const HEAD: &str = "\
# Configuration

Made from `host/cli/src/settings.rs` and `host/cli/reference.toml` by `make generated`;
change it there.

A setting is a flag, an environment variable or a key of `aedile.toml`. A flag wins over
the environment, the environment over the file, the file over the default. The file is
the one that `--config` names, else `aedile.toml` in the working directory, else that of
the machine's service, `/etc/aedile/aedile.toml`; a key that is unknown there is an error.
`aedile COMMAND --help` has the flags of a command, and `aedile check` says what is set
and where.

With the service's file goes `/etc/aedile/credentials`, which has variables, one a line, as
`AEDILE_META_URL=…` and `AWS_SECRET_ACCESS_KEY=…`. They count like the environment, and
after it. Only root reads that file: `sudo aedile status`. Neither is read where another
file is named or lies in the working directory.

A DURATION has its unit: `500ms`, `10s`, `1m`, `24h`, `7d`. A switch is on as a flag
alone or as `true`, off as `false`. A variable that is empty counts as not set.
[connections.md](connections.md#values) has the full syntax of values.
";

const REST: &str = "
## Variables of others

| variable | for |
|---|---|
| `PICO_META_URL`, `PICO_STORAGE` | `meta-url` and `storage`, if nothing else sets them |
| `AWS_*`, `SSL_CERT_FILE`, `HTTPS_PROXY` | S3 credentials, endpoint and TLS: see [connections.md](connections.md) |
| `CONFIGURATION_DIRECTORY` | the folder that stands for `/etc/aedile`, as systemd sets it for a unit with `ConfigurationDirectory=` |
| `DOCKER_CONFIG` | the folder with the `config.json` in which `docker login` notes users of registries; else `~/.docker` |
| `NO_COLOR` | no colours, if it is set |

## A whole file

Each line that begins with `#: ` shows the default, or an example where there is none.

```toml
";

/// The page.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    let (file, rest): (Vec<&Setting>, Vec<_>) =
        settings::ALL.iter().partition(|setting| setting.in_file);
    let columns = "variable | value | default | meaning |\n|---|---|---|---|---|\n";
    let _ = write!(
        page,
        "\n## Flags, variables and keys of the file\n\nThe key is the flag without its dashes.\n\n\
         | flag | {columns}"
    );
    file.iter().for_each(|setting| row(&mut page, setting));
    let _ = write!(
        page,
        "\n## Flags and variables\n\nThese are for one start or one command.\n\n| flag | {columns}"
    );
    rest.iter().for_each(|setting| row(&mut page, setting));
    page.push_str(REST);
    page.push_str(text("host/cli/reference.toml").trim_end());
    page.push_str("\n```\n");
    page
}

fn row(page: &mut String, setting: &Setting) {
    let (help, default) = match setting.help.split_once(" [default: ") {
        Some((help, default)) => (help, default.trim_end_matches(']')),
        None if setting.value.is_none() => (setting.help, "false"),
        None => (setting.help, ""),
    };
    let more = match setting.more {
        "" => String::new(),
        more => format!(" {more}"),
    };
    let cells = [
        format!("`--{}`", setting.name),
        format!("`{}`", setting.env),
        setting.value.unwrap_or("switch").to_owned(),
        default.to_owned(),
        format!("{help}.{more}"),
    ];
    let cells = cells.map(|cell| cell.replace('|', "\\|"));
    let _ = writeln!(page, "| {} |", cells.join(" | "));
}
