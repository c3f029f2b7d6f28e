//! The commands for signatures and registries.

use std::path::PathBuf;

use clap::Subcommand;

use super::flags::flags;
use crate::settings as s;

/// A subcommand of `aedile plugin` that distributes a module.
#[derive(Debug, Subcommand)]
pub(crate) enum SupplyCommand {
    /// Check a module's signature against the trusted keys
    #[command(
        args = flags(&[s::TRUSTED_KEYS, s::SIGN_FILE, s::JSON]),
        long_about = "Verify a module's minisign signature against the trusted keys. Exits 6 if the \
            module is unsigned, signed with another key or modified.",
        after_long_help = "Example:\n  minisign -S -m kv_ttl.wasm\n  \
            aedile plugin verify kv_ttl.wasm --trusted-keys minisign.pub",
    )]
    Verify {
        /// Module file
        file: PathBuf,
    },

    /// Push a module to a registry, with its signature
    #[command(
        args = flags(&[
            s::TRUSTED_KEYS, s::SIGN_FILE, s::PLAIN_HTTP, s::REGISTRY_USER, s::REGISTRY_PASSWORD,
            s::JSON,
        ]),
        long_about = "Validate a module and push it to an OCI registry in the CNCF Wasm layout: an \
            application/vnd.wasm.config.v0+json config and one application/wasm layer, with \
            the signature as an annotation. Prints the digest, which is reproducible.",
        after_long_help = "Example:\n  aedile plugin push kv_ttl.wasm oci://ghcr.io/example/kv-ttl:0.1.0",
    )]
    Push {
        /// Module file
        file: PathBuf,
        /// Destination registry, repository and tag
        #[arg(value_name = "oci://REGISTRY/REPOSITORY:TAG")]
        reference: String,
    },

    /// Pull a module from a registry into a file, with its signature
    #[command(
        args = flags(&[
            s::TRUSTED_KEYS, s::REQUIRE_SIGNATURE, s::OUTPUT, s::PLAIN_HTTP, s::REGISTRY_USER,
            s::REGISTRY_PASSWORD, s::JSON,
        ]),
        long_about = "Download a module and its signature from an OCI registry. A tag is resolved once, \
            and its digest is printed. An artifact with another layout is refused, and its \
            media types are reported.",
        after_long_help = "Example:\n  aedile plugin pull oci://ghcr.io/example/kv-ttl:0.1.0",
    )]
    Pull {
        /// Source reference, with a tag or an @sha256: digest
        #[arg(value_name = "oci://REGISTRY/REPOSITORY:TAG")]
        reference: String,
    },
}
