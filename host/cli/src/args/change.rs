//! The commands that write a revision of one job.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, Subcommand};

use super::flags::{NAME_HELP, PREFLIGHT, flags, several, wait};
use crate::settings::{self as s, Setting};

const GRANTS_HELP: &str = "Grant names or kv-prefix=PREFIX, separated by spaces or commas";

const CHANGE: [Setting; 5] = [s::META_URL, s::WHO, s::WHY, s::IF_REVISION, s::JSON];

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

/// A subcommand of `aedile plugin` that writes a revision.
#[derive(Debug, Subcommand)]
pub(crate) enum ChangeCommand {
    /// Deploy or upgrade a plugin on all nodes
    #[command(
        args = change_flags(&[
            s::STORAGE, s::SETTINGS, s::PLUGIN_CONFIG, s::COMPILE_TIMEOUT,
            s::CACHE_DIR, s::CANARY, s::INSTANCE, s::TRUSTED_KEYS, s::REQUIRE_SIGNATURE,
            s::SIGN_FILE, s::PLAIN_HTTP, s::REGISTRY_USER, s::REGISTRY_PASSWORD, s::DRY_RUN,
        ]),
        arg = yes(),
        args = s::args(&PREFLIGHT),
        args = s::args(s::OF_JOB),
        args = [&s::GRANT, &s::KV_PREFIX, &s::LIMIT].map(several),
        arg = wait(),
        long_about = "Deploy or upgrade a job on all nodes without a restart. The name comes from the \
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
            settings, or the job was configured by command. --settings applies it in any case, \
            and flags override it. Destructive grants always need --grant.\n\n\
            On a terminal, it asks before it gives a deployed job that can delete or send another \
            configuration. Elsewhere, and with --json, dropping a key of that configuration needs --yes.",
        after_long_help = "Examples:\n  \
            aedile job deploy kv_ttl.wasm --grant commands.put-kv --grant commands.delete-kv\n  \
            aedile job deploy oci://ghcr.io/example/kv-ttl:0.1.0 --trusted-keys minisign.pub\n  \
            aedile job deploy kv_ttl.wasm --dry-run\n  \
            aedile job deploy kv_ttl.wasm --canary 10 --why \"OPS-7: shorter sweeps\"\n  \
            aedile job deploy retention.wasm --plugin-config retention.json --cron \"30 4 * * *\"",
    )]
    Deploy {
        /// Module file, registry reference, built-in job, or - for standard input
        #[arg(value_name = "FILE|oci://REFERENCE")]
        module: OsString,
    },

    /// Deploy a job from an exported file
    #[command(
        args = change_flags(&[
            s::COMPILE_TIMEOUT, s::CACHE_DIR, s::STORAGE, s::TRUSTED_KEYS, s::REQUIRE_SIGNATURE,
            s::INSTANCE,
        ]),
        arg = yes(),
        args = s::args(&PREFLIGHT),
        args = [&s::GRANT, &s::KV_PREFIX].map(several),
        arg = wait(),
        long_about = "Deploy a job and its settings from a file written by `aedile job export`. It \
            is validated and confirmed like any deployment. Destructive grants must be given again by name.",
        after_long_help = "Example:\n  aedile job import retention.tar --grant commands.trim-stream",
    )]
    Import {
        /// Exported file, or - for standard input
        file: PathBuf,
    },

    /// Change a running job's configuration, schedule or limits
    #[command(
        args = change_flags(&[s::PLUGIN_CONFIG, s::DRY_RUN]),
        arg = yes(),
        args = s::args(&PREVIEW),
        args = s::args(s::OF_JOB),
        args = [several(&s::LIMIT), wait()],
        long_about = "Change a job's configuration, schedule or limits from its next tick, for the live \
            version and any candidate. Other settings are kept. To change grants, use `aedile \
            job grant` and `revoke`.\n\n\
            --plugin-config replaces the whole configuration. For a deployed module it requires \
            --storage, because the module validates it.\n\n\
            If the job can delete or send, the command first shows the preflight of the new \
            configuration; a failed one is only a warning. On a terminal it then asks. Elsewhere, and \
            with --json, dropping a key needs --yes. Exits 2 without consent.",
        after_long_help = "Examples:\n  \
            aedile job set cleaner --every 5s\n  \
            aedile job set kv-ttl --plugin-config '{\"rules\": []}' --limit memory=32MiB\n  \
            aedile job set kv-ttl --limit memory=default",
    )]
    Set {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Enable a job on all nodes
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        after_long_help = "Example:\n  aedile job enable kv-ttl --why \"the store is back\"",
    )]
    Enable {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Disable a job on all nodes after its current tick
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        after_long_help = "Example:\n  aedile job disable kv-ttl --why \"the store is full\"",
    )]
    Disable {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Grant permissions to a job
    #[command(
        args = change_flags(&PREVIEW),
        arg = wait(),
        long_about = "Grant permissions to a job, or write access to keys with kv-prefix=PREFIX. A \
            grant that the module does not request has no effect. Destructive grants can \
            remove live data from the catalog and must be named individually.",
        after_long_help = "Example:\n  aedile job grant kv-ttl commands.put-kv commands.delete-kv",
    )]
    Grant {
        #[arg(help = NAME_HELP)]
        name: String,
        #[arg(value_name = "GRANT", required = true, help = GRANTS_HELP)]
        grants: Vec<String>,
    },

    /// Revoke a job's permissions
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        long_about = "Revoke a job's permissions. This binds the live version and any candidate. A \
            version that needs one of them stops running and waits for approval. Exits 6 if \
            another grant still covers a prefix that you name, or differs from it only by a slash.",
        after_long_help = "Example:\n  aedile job revoke kv-ttl commands.put-kv",
    )]
    Revoke {
        #[arg(help = NAME_HELP)]
        name: String,
        #[arg(value_name = "GRANT", required = true, help = GRANTS_HELP)]
        grants: Vec<String>,
    },

    /// Restore an earlier revision of a job
    #[command(
        args = change_flags(&[s::REVISION, s::DRY_RUN, s::FORCE]),
        arg = yes(),
        args = s::args(&PREVIEW),
        arg = wait(),
        long_about = "Restore an earlier revision's module, configuration, schedule and limits as a new \
            revision. Revoked grants are not restored, and a disabled job stays disabled.\n\n\
            With --storage, the revision first gets the preflight of a deploy, including a dry \
            run of one tick; exits 6 if that fails. Aedile never undoes the rollback, even if the \
            restored revision fails.\n\n\
            If the job can delete or send and its configuration changes, the command first \
            shows that preflight. On a terminal it then asks. Elsewhere, and with --json, \
            dropping a key needs --yes. Exits 2 without consent.",
        after_long_help = "Examples:\n  \
            aedile job rollback kv-ttl\n  \
            aedile job rollback kv-ttl --to 3 --why \"deletes too early\"",
    )]
    Rollback {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Make a job's canary the live version now
    #[command(
        args = change_flags(&PREVIEW),
        arg = wait(),
        long_about = "Make a job's canary the live version, whether or not it has made all its runs. \
            Review it first with `aedile job show`. If the job can delete or send and its \
            configuration changes, the command shows the canary's preflight, but does not ask. \
            Exits 2 if there is no canary, unless the last change promoted one, and 11 if the \
            job was changed concurrently.",
        after_long_help = "Example:\n  aedile job promote kv-ttl --if-revision 4",
    )]
    Promote {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Give up a job's candidate and keep its live version
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        long_about = "Give up a job's candidate: a canary, or a new module that waits for a grant. The \
            live version keeps its settings, including those changed since the candidate was \
            deployed. Exits 2 if there is no candidate, unless the last change withdrew one or \
            was another rollback.",
        after_long_help = "Example:\n  aedile job withdraw kv-ttl --why \"deletes more than kv-ttl 0.1.0\"",
    )]
    Withdraw {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Restore a built-in plugin's original module
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        long_about = "Switch a built-in plugin from a deployed module back to the one in each node's \
            binary. Its schedule, limits and configuration are kept.",
        after_long_help = "Example:\n  aedile job reset cleaner",
    )]
    Reset {
        #[arg(help = NAME_HELP)]
        name: String,
    },

    /// Remove a job from all nodes, keeping its history
    #[command(
        args = change_flags(&[]),
        arg = wait(),
        long_about = "Remove a deployed job from all nodes, keeping its history and its keys. Its \
            requested runs are cancelled. A \
            built-in plugin reverts to each node's own module and configuration; to stop it, \
            use `disable`.",
        after_long_help = "Example:\n  aedile job remove kv-ttl --why \"replaced by retention\"",
    )]
    Remove {
        #[arg(help = NAME_HELP)]
        name: String,
    },
}

impl ChangeCommand {
    /// Whether it can give a job another configuration, which needs `--yes` or an answer.
    pub(crate) fn needs_consent(&self) -> bool {
        matches!(
            self,
            Self::Deploy { .. } | Self::Import { .. } | Self::Set { .. } | Self::Rollback { .. }
        )
    }
}

fn change_flags(more: &[Setting]) -> Vec<Arg> {
    flags(&[&CHANGE, more].concat())
}

fn yes() -> Arg {
    s::arg(&s::YES).help("Change the configuration without asking")
}
