# shellcheck shell=bash
# Shared by build.sh and install.sh. Leaves the shell in the repository's root.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)
cd "$root" || exit
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$root/target}
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

workspace_version() { sed -n 's/^version = "\(.*\)"/\1/p' "$1/Cargo.toml"; }
crate_name() { sed -n '/^name = /{s/^name = "\(.*\)"/\1/p;q;}' "$1/Cargo.toml"; }

# Packages every published crate with the given `cargo package` flags, and unpacks each into
# $scratch/packages. Builds below $scratch use these copies in place of crates.io's.
package() {
    local dir name version file selected=()
    for dir in host/*; do selected+=(--package "$(crate_name "$dir")"); done
    cargo package --locked --allow-dirty "${selected[@]}" "$@"
    cargo package --locked --allow-dirty --manifest-path sdk/rust/Cargo.toml "$@"

    mkdir "$scratch/.cargo"
    echo '[patch.crates-io]' >"$scratch/.cargo/config.toml"
    for dir in host/* sdk/rust; do
        name=$(crate_name "$dir")
        # The SDK belongs to the plugins' workspace.
        case $dir in
            sdk/*) version=$(workspace_version plugins) ;;
            *) version=$(workspace_version .) ;;
        esac
        dir=$scratch/packages/${dir#*/}
        mkdir -p "$dir"
        # -m: archives have a fixed, old modification time, which cargo would take for unchanged.
        tar -xmf "$CARGO_TARGET_DIR/package/$name-$version.crate" --strip-components 1 -C "$dir"
        for file in LICENSE README.md; do
            [ -s "$dir/$file" ] || { echo "$name is packaged without $file" >&2; exit 1; }
        done
        case $name in
            aedile | aedile-plugin) ;;
            *) echo "$name.path = '$dir'" >>"$scratch/.cargo/config.toml" ;;
        esac
    done
}
