#!/usr/bin/env bash
# Prints the licences and notices of the libraries in the binary and in its built-in modules.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
export LC_ALL=C

# For each package from a registry that the selected ones link: its name, version, licence, repository and folder.
libraries() { # libraries MANIFEST TARGET SELECTION
    local folders
    folders=$(cargo metadata --locked --manifest-path "$1" --filter-platform "$2" --format-version 1 |
        grep -o '"manifest_path":"[^"]*' | sed 's/.*":"//; s|/Cargo.toml$||')
    cargo tree --locked --manifest-path "$1" --target "$2" "$3" --edges normal,no-proc-macro --prefix none --format '{p}|{l}|{r}|' |
        sed -n 's/^\([^ ]*\) v\([^ |]*\)\(|.*|\).*/\1|\2\3/p' | sort -u |
        while IFS='|' read -r name version licence repository; do
            folder=$(grep -xm 1 ".*/$name-$version" <<<"$folders")
            echo "$name|$version|$licence|$repository|$folder"
        done
}

# A package's licence files, including those of the code that it bundles.
licence_files() { # licence_files FOLDER
    find "$1" -type f -regextype posix-extended -iregex '.*/((un)?licen[cs]e|copying|copyright|notice)([-_.][^/]*)?' \
        ! -regex '.*\.(rs|c|h|py|sh|toml)' | sort
}

of_host=$(libraries Cargo.toml "$(rustc --print host-tuple)" --package=aedile)
of_guests=$(libraries plugins/Cargo.toml wasm32-unknown-unknown --workspace)

cat <<'END'
Third-party notices

Aedile includes the libraries below, and Rust's standard library, which is copyright The Rust Project
Contributors and licensed under MIT OR Apache-2.0. The source of each library is on https://crates.io.
A library without a licence file is copyright its authors, and its licence is among the others' texts.

END

# Each distinct text is printed once, with the libraries that have it.
declare -A users file_of
digests=()
while IFS='|' read -r name version licence repository folder; do
    echo "$name v$version: ${licence:-see below}${repository:+; $repository}"
    files=$(licence_files "$folder")
    while read -r file; do
        [ -n "$file" ] || continue
        digest=$(sha256sum <"$file")
        [ -n "${file_of[$digest]-}" ] || digests+=("$digest")
        file_of[$digest]=$file
        users[$digest]+="${users[$digest]:+, }$name v$version"
    done <<<"$files"
done < <(sort -u <<<"$of_host"$'\n'"$of_guests")

rule=$(printf '=%.0s' {1..100})
for digest in "${digests[@]}"; do
    printf '\n%s\n%s\n%s\n\n' "$rule" "${users[$digest]}" "$rule"
    cat "${file_of[$digest]}"
done
