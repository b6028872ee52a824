#!/bin/bash
# Writes data.tar.gz into a new folder here: dev.sh CAIRN FOLDER (a program, a name).
# The directory of `cairn dev --state`, with an event and a consumer whose idle time is stored.
set -euo pipefail
cairn=$(realpath "$1") here=$(realpath "$(dirname "$0")")
into=$here/$2 && mkdir "$into"
work=$(mktemp -d) && cd "$work"
trap 'kill "$server" 2>/dev/null || true; wait; rm -r "$work"' EXIT

start() {
    "$cairn" "$@" --ready-file ready >log 2>&1 &
    server=$!
    until [ -s ready ]; do kill -0 $server || { cat log; exit 1; }; sleep 0.05; done
    api=$(jq -r '.api // .nodes[0].api' ready)
}
stop() { kill $server && wait $server && rm -f ready; }

cp -r "$here/../../node/tests/fixtures/hunt" rules
start dev rules --nodes 1 --state state
curl -sSf "$api/v1/events?consumer=away" >/dev/null
curl -sSf "$api/v1/events" -d '{"topic": "kept"}' >/dev/null
stop
# `dev` stores idle times once an hour, and this agent once a minute.
start agent --name node-1 --state state/node-1/state --trust state/keys --channel hunt/dev --keep-consumers 8m \
    --gossip 127.0.0.1:0 --api 127.0.0.1:0 --embedded
sleep 130
stop

rm -rf state/node-1/state/code state/node-1/state/reserve
tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -c rules state | gzip -9n >"$into/data.tar.gz"
