#!/usr/bin/env bash
# Usage: dist.sh BINARY DIRECTORY
#
# Writes an archive of the binary, its documentation and its libraries' notices, and the archive's checksum.
# Below its top folder, the archive is laid out as an installation prefix such as /usr/local.
set -euo pipefail
binary=$(realpath "$1")
mkdir -p "$2"
output=$(realpath "$2")
cd "$(dirname "$0")/.."

version=$("$binary" --version | cut -d ' ' -f 2)
name=aedile-$version-$(uname -m)-linux
scratch=$(mktemp -d "$output/partial.XXXXXX")
trap 'rm -rf "$scratch"' EXIT
prefix=$scratch/$name
aedile=$prefix/bin/aedile
share=$prefix/share

install -D --strip "$binary" "$aedile"
"$aedile" man "$share/man/man1"
completions() { # completions SHELL FILE
    mkdir -p "$share/$(dirname "$2")"
    "$aedile" completions "$1" >"$share/$2"
}
completions bash bash-completion/completions/aedile
completions zsh zsh/site-functions/_aedile
completions fish fish/vendor_completions.d/aedile.fish
mkdir -p "$share/doc/aedile"
# Only named files, because a checkout can hold credentials beside the deployment examples.
cp -RL --parents LICENSE README.md CHANGELOG.md docs host/cli/reference.toml examples/monitoring/{README.md,alerts.yaml,grafana.json,prometheus.yml} \
    examples/deployment/{README.md,aedile.service,compose.yaml,kubernetes.yaml,jobs.toml,sample-app.sql} "$share/doc/aedile"
xtask/notices.sh >"$share/doc/aedile/THIRD-PARTY-NOTICES"
glibc=$(readelf --version-info "$aedile" | sed -n 's/.*GLIBC_\([0-9.]\+\).*/\1/p' | sort -V | tail -n 1)

cd "$scratch"
# Without entries for directories, unpacking leaves the owners, modes and links of existing ones alone.
find "$name" -type f -print0 | LC_ALL=C sort -z |
    tar --create --null --files-from - --owner 0 --group 0 --numeric-owner --mode u=rwX,go=rX |
    gzip --no-name >"$name.tar.gz"
sha256sum "$name.tar.gz" >"$name.tar.gz.sha256"
mv "$name.tar.gz" "$name.tar.gz.sha256" "$output"
echo "wrote $output/$name.tar.gz and its checksum${glibc:+; it needs glibc $glibc or newer}"
