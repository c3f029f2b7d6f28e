#!/usr/bin/env bash
# Compiles the packaged host crates outside the checkout, which finds files missing from a
# package. This is the quick counterpart of install.sh.
set -euo pipefail
# shellcheck source=tests/packages/common.sh
. "$(dirname "$0")/common.sh"

package --no-verify --quiet

# With the other members present, dependencies get the same features as in the checkout and are
# not compiled again.
git ls-files -z Cargo.lock tests xtask examples/embedding plugins sdk/rust | xargs -0 tar -cf - | tar -xf - -C "$scratch"
sed -e '/^default-members/d' -e 's|"host/|"packages/|g' Cargo.toml >"$scratch/Cargo.toml"
cd "$scratch"
cargo check --quiet --workspace --bin aedile
