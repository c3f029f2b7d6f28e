//! `aedile apply`, `export` and `approve`.

use std::path::PathBuf;

use clap::{ArgAction, Subcommand};

use super::flags::{PREFLIGHT, described, flags, wait, wait_for_run};
use crate::settings as s;

/// A command about several jobs.
#[derive(Debug, Subcommand)]
pub(crate) enum JobsFileCommand {
    /// Deploy a file of jobs: row expiry, SQL, HTTP requests and your own modules
    #[command(
        args = flags(&[
            s::DRY_RUN, s::EXIT_CODE, s::CHECK, s::PRUNE, s::ADOPT_FROM, s::REDEPLOY, s::META_URL,
            s::STORAGE, s::WHO, s::WHY, s::JSON, s::COMPILE_TIMEOUT, s::CACHE_DIR, s::TRUSTED_KEYS,
            s::REQUIRE_SIGNATURE, s::PLAIN_HTTP, s::REGISTRY_USER, s::REGISTRY_PASSWORD,
        ]),
        arg = s::arg(&s::YES).help("Apply the changes without asking; it approves no held run"),
        arg = described(&s::GRANT, "Destructive grant for the jobs that need it, such as sql.execute; repeatable")
            .action(ArgAction::Append),
        arg = wait(),
        arg = described(&s::HTTP_ALLOW, "The nodes' origins, against which the preflight checks a job that has any"),
        args = s::args(&PREFLIGHT),
        long_about = "Deploy the jobs in a TOML file. Each [[job]] has a name and the keys of a settings \
            file. Without `module`, it is an instance of a built-in job: row-ttl.NAME, sql.NAME, \
            http.NAME, notify.NAME or pagerduty.NAME.\n\n\
            The command validates every job, shows the differences, preflights and next run times, \
            and asks before it writes. A mistake in any job changes nothing. Repeating the command \
            writes nothing, and completes an interrupted one.\n\n\
            It leaves a disable, a revocation or a rollback in force. It removes a job only with \
            --prune, and only if the job was last applied under the file's `group`.",
        after_long_help = "Example jobs.toml:\n  \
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
    )]
    Apply {
        /// The jobs file, or - for standard input
        file: PathBuf,
    },

    /// Print the deployed jobs as a jobs file
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        arg = described(&s::GROUP, "Export the jobs of this group"),
        long_about = "Print the deployed jobs as a file for `aedile apply`, which then changes nothing. The \
            file has a `group` only if it has all of that group's jobs, and no other.\n\n\
            A job that a file cannot express, such as one whose module has no path, is commented \
            out and named in a warning. Configurations are printed as they are stored.",
        after_long_help = "Examples:\n  \
            aedile export > jobs.toml\n  \
            aedile export --group shop\n  \
            aedile export row-ttl.sessions sql.vacuum",
    )]
    Export {
        /// The jobs to export [default: all]
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },

    /// Approve a run that a job holds, such as a large deletion, and start it
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::JSON]),
        arg = described(&s::GROUP, "Approve the held runs of this group's jobs").hide_env(true),
        arg = s::arg(&s::YES).help("Approve without asking"),
        arg = wait_for_run(),
        long_about = "Show what each held run would do, ask, and then start it. A job holds a run that may be \
            a mistake, such as one that would delete most of a table.\n\n\
            An approval serves one run, and only the selection that was shown. Exits 2 if a named \
            job holds no run. With --wait, exits 6 if a run fails or does not finish in time.",
        after_long_help = "Examples:\n  \
            aedile approve row-ttl.sessions --wait\n  \
            aedile approve --group shop --yes",
    )]
    Approve {
        /// The jobs whose held runs to approve
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
}
