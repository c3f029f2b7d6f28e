//! Generates the configuration reference from the CLI's settings table.

use std::fmt::Write as _;

use aedile::settings::{self, Setting};

use crate::text;

/// Path of the page.
pub const PAGE: &str = "docs/reference/configuration.md";

const HEAD: &str = "\
# Configuration

Generated from `host/cli/src/settings.rs` and `host/cli/reference.toml` by `make generated`;
do not edit.

Flags override environment variables, which override the configuration file.
`aedile COMMAND --help` lists a command's flags, and `aedile check` shows where each
value came from.

Aedile reads one file: the one named by `--config`, otherwise `./aedile.toml`, otherwise
`/etc/aedile/aedile.toml`. Unknown keys are errors.

If neither of the first two applies, it also reads `/etc/aedile/credentials`, which holds
variables such as `AEDILE_META_URL=…`, one per line. The process environment overrides
them. Only root should be able to read that file, so use `sudo aedile status`.

Durations need a unit: `500ms`, `10s`, `1m`, `24h`, `7d`. A boolean flag without a value
means `true`. An empty variable counts as unset.
[values.md](values.md) has the full syntax of values.
";

const REST: &str = "
## Other environment variables

| variable | for |
|---|---|
| `PICO_META_URL`, `PICO_STORAGE` | `meta-url` and `storage`, if nothing else sets them |
| `AWS_*`, `SSL_CERT_FILE`, `HTTPS_PROXY` | S3 credentials, endpoint and TLS: see [connections.md](connections.md) |
| `CONFIGURATION_DIRECTORY` | replaces `/etc/aedile`; systemd sets it for a unit with `ConfigurationDirectory=` |
| `DOCKER_CONFIG` | the directory of the `config.json` with registry credentials; by default `~/.docker` |
| `NO_COLOR` | disables colour |

## Example file

Each line that begins with `#: ` shows the default, or an example where there is none.

```toml
";

/// Renders the page.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    let (file, rest): (Vec<&Setting>, Vec<_>) =
        settings::ALL.iter().partition(|setting| setting.in_file);
    let columns = "variable | value | default | meaning |\n|---|---|---|---|---|\n";
    let _ = write!(
        page,
        "\n## General settings\n\nThe file key is the flag without the leading `--`.\n\n\
         | flag | {columns}"
    );
    file.iter().for_each(|setting| row(&mut page, setting));
    let _ = write!(
        page,
        "\n## Command options\n\nThese cannot be set in the file.\n\n| flag | {columns}"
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
