//! `aedile apply`.

use clap::{Arg, Command, builder::ValueParser};

use super::control::{PREFLIGHT, several, wait};
use super::named;
use crate::settings as s;

pub(super) fn command() -> Command {
    let settings = [
        s::DRY_RUN,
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
        .arg(s::arg(&s::YES).help("Apply the changes without asking"))
        .arg(grant)
        .arg(wait())
        .arg(origins)
        .args(s::args(&PREFLIGHT))
        .about("Deploy a file of jobs: row expiry, SQL, HTTP requests and your own modules")
        .long_about(
            "Deploy the jobs in a TOML file. Each [[job]] has a name and the keys of a settings \
             file. Without `module`, it is an instance of a built-in job: row-ttl.NAME, sql.NAME, \
             http.NAME or notify.NAME.\n\n\
             The command validates every job, shows the differences, preflights and next run times, \
             and asks before it writes. A mistake in any job changes nothing. Repeating the command \
             writes nothing, and completes an interrupted one.\n\n\
             It removes no job, and leaves a disable, a revocation or a rollback in force.",
        )
        .after_long_help(
            "Example jobs.toml:\n  \
             [[job]]\n  \
             name = \"row-ttl.sessions\"\n  \
             schedule = { cron = \"*/5 * * * *\" }\n  \
             config = { database = \"app\", table = \"sessions\", column = \"last_seen\", ttl = \"30d\" }\n\n\
             Examples:\n  \
             aedile apply jobs.toml --dry-run\n  \
             aedile apply jobs.toml --grant sql.execute\n  \
             aedile apply jobs.toml --yes --wait --why \"release 42\"",
        )
}
