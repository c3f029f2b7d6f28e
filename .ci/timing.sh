#!/usr/bin/env bash
# Records how long the phases of a test run and its tests take.
#   timing.sh reset                  forgets the last run
#   timing.sh phase NAME             starts a phase, which lasts until the next one
#   timing.sh tests BINARY ARGS...   runs and times a test binary and each of its tests; a cargo runner
#   timing.sh report                 prints the phases, the slow binaries and the 20 slowest tests
set -euo pipefail
records=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/timings

# libtest reports times only if this variable is set. No crate has that name, so it enables no
# unstable feature in a compiler that a test starts.
run_tests() { # run_tests NAME BINARY ARGS...
    RUSTC_BOOTSTRAP=libtest "$2" -Z unstable-options --report-time "${@:3}" > >(tee -a "$records/$1.out")
}

mkdir -p "$records"
command=${1:?expected reset, phase, tests or report}
shift
case $command in
reset)
    rm -r "$records"
    ;;
phase)
    printf '\n==== %s\n' "$1"
    echo "$(date +%s) $1" >>"$records/phases"
    ;;
tests)
    name=$(basename "$1") status=0
    run_tests "$name" "$@" || status=$?
    printf '%6d s  %s\n' $SECONDS "${name%-*}" >>"$records/binaries"
    exit $status
    ;;
report)
    touch "$records"/{phases,binaries,none-0.out}
    printf '\nTest binaries that took 10 s or more:\n'
    sort -rn "$records/binaries" | awk '$1 >= 10'
    printf '\nSlowest tests:\n'
    awk '$1 == "test" && $NF ~ /^<[0-9.]+s>$/ {
            binary = FILENAME; sub(".*/", "", binary); sub("-[^-]*$", "", binary)
            printf "%6.0f s  %s %s\n", substr($NF, 2), binary, $2
        }' "$records"/*.out | sort -rn | sed -n 1,20p
    printf '\nPhases:\n'
    date +%s | awk 'NR == 1 { first = $1 }
        NR > 1 { printf "%6d s  %s\n", $1 - start, name }
        { start = $1; name = $2 }
        END { printf "%6d s  in total\n\n", start - first }' "$records/phases" -
    ;;
*)
    echo "timing.sh: unknown command $command" >&2
    exit 2
    ;;
esac
