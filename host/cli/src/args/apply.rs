//! `aedile apply` and `aedile export`.

use clap::{Arg, ArgAction, Command, builder::ValueParser};

use super::control::{PREFLIGHT, several, wait};
use super::named;
use crate::settings as s;

pub(super) fn commands() -> [Command; 2] {
    [apply(), export()]
}

fn apply() -> Command {
    let settings = [
        s::DRY_RUN,
        s::EXIT_CODE,
        s::CHECK,
        s::PRUNE,
        s::ADOPT_FROM,
        s::REDEPLOY,
        s::META_URL,
        s::STORAGE,
        s::WHO,
        s::WHY,
        s::JSON,
        s::COMPILE_TIMEOUT,
        s::CACHE_DIR,
        s::TRUSTED_KEYS,
        s::REQUIRE_SIGNATURE,
        s::PLAIN_HTTP,
        s::REGISTRY_USER,
        s::REGISTRY_PASSWORD,
    ];
    let grant = several(&s::GRANT)
        .help("Destructive grant for the jobs that need it, such as sql.execute; repeatable")
        .long_help(None::<&str>);
    let origins = s::arg(&s::HTTP_ALLOW)
        .help("The nodes' origins, against which the preflight checks a job that has any")
        .long_help(None::<&str>);
    named("apply", &settings)
        .arg(
            Arg::new("file")
                .value_name("FILE")
                .required(true)
                .value_parser(ValueParser::path_buf())
                .help("The jobs file, or - for standard input"),
        )
        .arg(s::arg(&s::YES).help("Apply the changes without asking; it approves no held run"))
        .arg(grant)
        .arg(wait())
        .arg(origins)
        .args(s::args(&PREFLIGHT))
        .about("Deploy a file of jobs: row expiry, SQL, HTTP requests and your own modules")
        .long_about(
            "Deploy the jobs in a TOML file. Each [[job]] has a name and the keys of a settings \
             file. Without `module`, it is an instance of a built-in job: row-ttl.NAME, sql.NAME, \
             http.NAME, notify.NAME or pagerduty.NAME.\n\n\
             The command validates every job, shows the differences, preflights and next run times, \
             and asks before it writes. A mistake in any job changes nothing. Repeating the command \
             writes nothing, and completes an interrupted one.\n\n\
             It leaves a disable, a revocation or a rollback in force. It removes a job only with \
             --prune, and only if the job was last applied under the file's `group`.",
        )
        .after_long_help(
            "Example jobs.toml:\n  \
             group = \"shop\"\n\n  \
             [[job]]\n  \
             name = \"row-ttl.sessions\"\n  \
             schedule = { cron = \"*/5 * * * *\" }\n  \
             config = { database = \"app\", table = \"sessions\", column = \"last_seen\", ttl = \"30d\" }\n\n\
             Examples:\n  \
             aedile apply jobs.toml --check\n  \
             aedile apply jobs.toml --prune --dry-run --exit-code\n  \
             aedile apply jobs.toml --grant sql.execute\n  \
             aedile apply jobs.toml --prune --yes --wait --why \"release 42\"",
        )
}

fn export() -> Command {
    named("export", &[s::META_URL, s::JSON])
        .arg(
            s::arg(&s::GROUP)
                .help("Export the jobs of this group")
                .long_help(None::<&str>),
        )
        .arg(
            Arg::new("names")
                .value_name("NAME")
                .action(ArgAction::Append)
                .help("The jobs to export [default: all]"),
        )
        .about("Print the deployed jobs as a jobs file")
        .long_about(
            "Print the deployed jobs as a file for `aedile apply`, which then changes nothing. The \
             file has a `group` only if it has all of that group's jobs, and no other.\n\n\
             A job that a file cannot express, such as one whose module has no path, is commented \
             out and named in a warning. Configurations are printed as they are stored.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile export > jobs.toml\n  \
             aedile export --group shop\n  \
             aedile export row-ttl.sessions sql.vacuum",
        )
}
