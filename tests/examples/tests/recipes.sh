# shellcheck shell=bash
# Runs a recipe of docs/plugins/recipes.md on a node, against a service that checks its login.

run_live() ( # SUMMARY
    trap stop_nodes EXIT
    key='k3y+of/a=job'
    coproc SERVICE { exec python3 "$REPO/tests/examples/guests/libraries/server.py" "$key"; }
    IFS='"' read -r _ _ _ origin _ <&"${SERVICE[0]}" || exit
    local_service="s|https://api.example.com|$origin|; s|/run/secrets/||"
    sed -i "$local_service" src/job.rs && aedile plugin build || exit

    project=$PWD
    cd "$(mktemp -d -p "$project/..")" || exit
    sed "$local_service" "$project/node.toml" >aedile.toml
    echo "$key" >api-key
    start_node one --standalone
    aedile plugin deploy "$project/orders.wasm" --grant http.send,secrets.get --wait &&
        aedile plugin run orders --wait &&
        await_output "$1" aedile runs
)
