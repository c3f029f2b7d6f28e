#!/usr/bin/env bash
# Packages with verification, then installs as a user would, outside the checkout: from the
# packages and from a git URL (the committed HEAD). Each installation must run the demo and create
# a plugin project. The embedding example must work with nothing but the packages.
set -euo pipefail
# shellcheck source=tests/packages/common.sh
. "$(dirname "$0")/common.sh"

export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
# Cargo takes a registry's crates for immutable, also in the local registry that it verifies with.
rm -rf "${CARGO_HOME:-$HOME/.cargo}"/registry/src/-*/aedile-* "$CARGO_TARGET_DIR"/debug/.fingerprint/aedile-*
package --registry crates-io
cd "$scratch"

try() { # try NAME CARGO-INSTALL-ARGUMENT...
    local prefix=$scratch/$1 language
    shift
    cargo install --debug --root "$prefix" "$@"
    (
        cd "$prefix"
        bin/aedile demo
        for language in rust c js python; do
            bin/aedile plugin new "my-$language" --lang "$language"
        done
        cd my-rust
        cargo test --quiet
    )
}

# Point the packaged lock file at the unpacked crates. All other versions stay as packaged.
cargo update --quiet --workspace --manifest-path packages/cli/Cargo.toml
try from-packages --locked --path packages/cli

# The example inherits its dependency versions. Give it a workspace that has them without paths.
mkdir service
cp -R "$root/examples/embedding" "$root/Cargo.lock" service/
{
    printf '[workspace]\nresolver = "3"\nmembers = ["embedding"]\n'
    sed -n '/^\[workspace.dependencies/,/^\[profile/{/^\[profile/d;s/path = "[^"]*", //;p;}' "$root/Cargo.toml"
} >service/Cargo.toml
(cd service && cargo test)

rm -r .cargo packages
# Without the checkout's optimisation overrides, this reuses the dependencies built above.
sed -n 's/^\(.*\) = { opt-level.*/profile.dev.package.\1.opt-level = 0/p' "$root/Cargo.toml" >profile.toml
echo 'profile.dev.package."*".debug-assertions = true' >>profile.toml
try from-git --config profile.toml --locked --git "file://$root" aedile
diff -r --exclude bin --exclude '.crates*' --exclude Cargo.lock from-packages from-git
