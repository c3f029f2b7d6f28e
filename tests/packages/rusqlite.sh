#!/usr/bin/env bash
# An embedder's own rusqlite decides which version Aedile gets. This tests the SQLite driver with
# the oldest and the newest one that the workspace allows.
set -euo pipefail
# shellcheck source=tests/packages/common.sh
. "$(dirname "$0")/common.sh"

read -r oldest excluded < <(sed -n 's/^rusqlite = { version = ">=0\.\([0-9]*\), <0\.\([0-9]*\)".*/\1 \2/p' Cargo.toml)

# A workspace of the driver and its dependencies, in which the lock file may change.
mkdir -p "$scratch/host" "$scratch/service/src"
cp -Rp host/clock host/app-db host/connect host/tls "$scratch/host"
cp Cargo.lock "$scratch"
sed -e '/^members = \[/,/^\]/c\
members = ["host/*", "service"]' -e '/^default-members/d' -e '/^\[profile/,$d' Cargo.toml >"$scratch/Cargo.toml"
cd "$scratch"
touch service/src/lib.rs

export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/rusqlite CARGO_PROFILE_DEV_DEBUG=false
for minor in "$oldest" "$((excluded - 1))"; do
    printf '[package]\nname = "service"\nedition = "2024"\n[dependencies]\nrusqlite = "0.%s"\n' "$minor" >service/Cargo.toml
    cargo update --quiet rusqlite libsqlite3-sys
    cargo tree --quiet --package aedile-app-db --depth 1 | grep "rusqlite v0\.$minor\."
    cargo test --quiet --package aedile-app-db --lib driver::sqlite::
done
