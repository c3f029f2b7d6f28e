#!/usr/bin/env bash
# Records how long the phases of a test run and its tests take.
#   timing.sh reset                  forgets the last run
#   timing.sh phase NAME COMMAND...  runs and times a command
#   timing.sh tests BINARY ARGS...   the same for a test binary and each of its tests; a cargo runner
#   timing.sh report                 prints the phases, the slow binaries and the 20 slowest tests
set -euo pipefail
records=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/timings

timed() { # timed FILE NAME COMMAND...
    local file=$1 name=$2 start=$SECONDS status=0
    shift 2
    "$@" || status=$?
    printf '%6d s  %s\n' $((SECONDS - start)) "$name" >>"$records/$file"
    return $status
}

# libtest reports times only if this variable is set. No crate has that name, so it enables no
# unstable feature in a compiler that a test starts.
run_tests() { # run_tests NAME BINARY ARGS...
    RUSTC_BOOTSTRAP=libtest "$2" -Z unstable-options --report-time "${@:3}" > >(tee "$records/$1.out")
}

mkdir -p "$records"
command=${1:?expected reset, phase, tests or report}
shift
case $command in
reset)
    rm -r "$records"
    ;;
phase)
    timed phases "$@"
    ;;
tests)
    name=$(basename "$1")
    timed binaries "${name%-*}" run_tests "$name" "$@"
    ;;
report)
    touch "$records"/{phases,binaries,none-0.out}
    printf '\nPhases, in the order in which they ended; indented ones ran concurrently:\n'
    cat "$records/phases"
    printf '\nTest binaries that took 10 s or more:\n'
    sort -rn "$records/binaries" | awk '$1 >= 10'
    printf '\nSlowest tests:\n'
    awk '$1 == "test" && $NF ~ /^<[0-9.]+s>$/ {
            binary = FILENAME; sub(".*/", "", binary); sub("-[^-]*$", "", binary)
            printf "%6.0f s  %s %s\n", substr($NF, 2), binary, $2
        }' "$records"/*.out | sort -rn | sed -n 1,20p
    ;;
*)
    echo "timing.sh: unknown command $command" >&2
    exit 2
    ;;
esac
