# shellcheck shell=bash
# Pastes the steps that `aedile plugin new` prints, edits the plugin, and repeats the last four.
# Usage: next_steps.sh PREPARATION PROJECT FLAG...

# shellcheck source=/dev/null
source "$REPO/tests/support/manual.sh"
PATH=$PWD:$PATH

start_node_from() { # FILE
    mkdir store
    printf 'meta-url = "sqlite:meta.db"\nstorage = "file://./store"\n' >"$1"
    AEDILE_CONFIG=$1 start_node one --standalone
}

paste_and_expect() { # STEPS SUMMARY
    local step
    while read -r step; do
        eval "$step" || exit
    done <<<"$1"
    await_output "$2" aedile runs
}

eval "$1" || exit
steps=$(aedile plugin new my-job --lang c --dir="$2" "${@:3}" | sed -n 's/^  //p')
source_file=$PWD/$2/plugin.c
paste_and_expect "$steps" 'due in 90 days'
sed -i 's/due in/within/' "$source_file"
paste_and_expect "$(tail -n 4 <<<"$steps")" 'within 90 days'
# The steps start a node only if there was none.
[ "$(jobs -p | wc -l)" = 1 ]
