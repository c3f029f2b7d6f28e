//! The arguments for signatures, registries and bundles: `aedile plugin
//! verify`, `push`, `pull`, `export` and `import`.

use clap::builder::ValueParser;
use clap::{Arg, ArgAction, Command};

use super::named;
use crate::settings as s;

/// The subcommands of `aedile plugin` that distribute modules.
pub(super) fn commands() -> [Command; 5] {
    let module = || {
        Arg::new("file")
            .value_name("FILE")
            .required(true)
            .value_parser(ValueParser::path_buf())
            .help("Module file")
    };
    let reference = |help: &'static str| {
        Arg::new("reference")
            .value_name("oci://REGISTRY/REPOSITORY:TAG")
            .required(true)
            .help(help)
    };
    let bundle = |help: &'static str| {
        Arg::new("bundle")
            .value_name("FILE")
            .required(true)
            .value_parser(ValueParser::path_buf())
            .help(help)
    };
    [
        named("export", &[s::META_URL, s::STORAGE, s::JSON])
            .about("Export a deployed plugin to a file for offline transfer")
            .long_about(
                "Export a deployed plugin's module, signature and settings as a tar archive, \
                 with the size and SHA-256 of each part. An existing file is not overwritten.",
            )
            .arg(
                Arg::new("name")
                    .value_name("NAME")
                    .required(true)
                    .help("Plugin name from `aedile plugin list`"),
            )
            .arg(bundle("File to create, or - for standard output"))
            .after_long_help(
                "Example:\n  aedile plugin export kv-ttl kv-ttl.tar\n  \
                 aedile plugin import kv-ttl.tar       at the other site",
            ),
        named(
            "import",
            &[
                s::META_URL,
                s::COMPILE_TIMEOUT,
                s::CACHE_DIR,
                s::STORAGE,
                s::WHO,
                s::WHY,
                s::IF_REVISION,
                s::TRUSTED_KEYS,
                s::REQUIRE_SIGNATURE,
                s::JSON,
            ],
        )
        .arg(s::arg(&s::INSTANCE))
        .arg(super::control::yes())
        .args(s::args(&super::control::PREFLIGHT))
        .arg(s::arg(&s::GRANT).action(ArgAction::Append))
        .arg(s::arg(&s::KV_PREFIX).action(ArgAction::Append))
        .arg(super::control::wait())
        .about("Deploy a plugin from an exported file")
        .long_about(
            "Deploy a plugin and its settings from a file written by `aedile plugin export`. It \
             is validated and confirmed like any deployment. Destructive grants must be given again by name.",
        )
        .arg(bundle("Exported file, or - for standard input"))
        .after_long_help(
            "Example:\n  aedile plugin import retention.tar --grant commands.trim-stream",
        ),
        named("verify", &[s::TRUSTED_KEYS, s::SIGN_FILE, s::JSON])
            .about("Check a module's signature against the trusted keys")
            .long_about(
                "Verify a module's minisign signature against the trusted keys. Exits 6 if the \
                 module is unsigned, signed with another key or modified.",
            )
            .arg(module())
            .after_long_help(
                "Example:\n  minisign -S -m kv_ttl.wasm\n  \
                 aedile plugin verify kv_ttl.wasm --trusted-keys minisign.pub",
            ),
        named(
            "push",
            &[
                s::TRUSTED_KEYS,
                s::SIGN_FILE,
                s::PLAIN_HTTP,
                s::REGISTRY_USER,
                s::REGISTRY_PASSWORD,
                s::JSON,
            ],
        )
        .about("Push a module to a registry, with its signature")
        .long_about(
            "Validate a module and push it to an OCI registry in the CNCF Wasm layout: an \
             application/vnd.wasm.config.v0+json config and one application/wasm layer, with \
             the signature as an annotation. Prints the digest, which is reproducible.",
        )
        .arg(module())
        .arg(reference("Destination registry, repository and tag"))
        .after_long_help(
            "Example:\n  aedile plugin push kv_ttl.wasm oci://ghcr.io/example/kv-ttl:0.1.0",
        ),
        named(
            "pull",
            &[
                s::TRUSTED_KEYS,
                s::REQUIRE_SIGNATURE,
                s::OUTPUT,
                s::PLAIN_HTTP,
                s::REGISTRY_USER,
                s::REGISTRY_PASSWORD,
                s::JSON,
            ],
        )
        .about("Pull a module from a registry into a file, with its signature")
        .long_about(
            "Download a module and its signature from an OCI registry. A tag is resolved once, \
             and its digest is printed. An artifact with another layout is refused, and its \
             media types are reported.",
        )
        .arg(reference(
            "Source reference, with a tag or an @sha256: digest",
        ))
        .after_long_help("Example:\n  aedile plugin pull oci://ghcr.io/example/kv-ttl:0.1.0"),
    ]
}
