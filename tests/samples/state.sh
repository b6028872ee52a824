#!/bin/bash
# Usage: state.sh CAIRN FOLDER
# Writes a sample into a new folder next to this script: the directories of a controller after SIGKILL, and what its
# clients received. README.md lists the files.
set -euo pipefail
cairn=$(realpath "$1") here=$(realpath "$(dirname "$0")")
into=$here/$2 && mkdir "$into"
work=$(mktemp -d) && cd "$work"
trap 'jobs -p | xargs -r kill; wait; chmod -R u+w "$work"; rm -r "$work"' EXIT
export CAIRN_KEYS=keys CAIRN_CHANNEL=hunt/prod USER=alice

start() { # NAME FLAGS...
    rm -f "$1.ready"
    "$cairn" agent --name "$1" --state "$1" --trust keys --gossip 127.0.0.1:0 --api 127.0.0.1:0 \
        --ready-file "$1.ready" "${@:2}" >"$1.log" 2>&1 &
    until [ -s "$1.ready" ]; do kill -0 $! || { cat "$1.log"; exit 1; }; sleep 0.05; done
}
start_controller() {
    start alpha --embedded --files files --channel hunt/prod,golden_hunt/v3,golden_hunt/v4,golden_hunt/v5
    alpha=$! CAIRN_ADDR=$(jq -r .api alpha.ready)
    export CAIRN_ADDR
}
api() { curl -sSf "$CAIRN_ADDR$1" "${@:2}"; }
publish() { api /v1/events -d "{\"topic\": \"sample\", \"payload\": \"$1\"}" >/dev/null; }

mkdir -p rules/config
echo 'Welcome' >rules/config/motd.txt
printf 'id,name,damage\naxe,War axe,300\nbow,Longbow,\n' >rules/weapons.csv
cat >rules/hunt.rules.hcl <<'EOF'
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "boss_kill" { fields = { level = int(1, 100) } }
files "config" { from = "config" }
data_table "weapons" {
  from = "weapons.csv"
  key  = "id"
  column "id" { type = symbol }
  column "name" { type = text }
  column "damage" {
    type     = int
    range    = [0, 500]
    optional = true
  }
}
loot_table "chest" {
  entry "coin" { weight = 900 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 20 }
}
rule "drop" {
  on = boss_kill
  emit "loot" { table = chest }
  emit "coins" { amount = 100 + trigger.level }
}
rule "bonus" {
  on = boss_kill
  emit "gems" { amount = 1 }
}
EOF
"$cairn" keys new keys
"$cairn" token --role publisher >token.jwt

# An agent dead-letters its own events that follow a corrupt record in its log.
start_controller
publish corrupt-this
publish dead-letter
kill "$alpha" && wait "$alpha"
LC_ALL=C sed -i s/corrupt-this/CORRUPT-THIS/g alpha/cairn.redb
start_controller

format=3
for corpus in params3 beside3 loot4; do
    "$cairn" publish "$here"/../../sdk/tests/golden/*-"$corpus"-abi1-dialect1/hunt.rules.hcl --version "$format.0.0"
    "$cairn" rollout "$format.0.0" --channel "golden_hunt/v$format" --reason sample
    digest=$(api "/v1/ruleset?channel=golden_hunt/v$format" | jq -r .digest)
    install -m 644 "alpha/images/$digest.img" "$into/image-$format.img"
    format=$((format + 1))
done
"$cairn" publish rules --version 1.0.0
"$cairn" rollout 1.0.0 --reason sample
"$cairn" kill bonus --reason sample

api '/v1/events?consumer=reader&wait=0s' >/dev/null
publish before-cursor
api '/v1/events?consumer=reader&topics=sample&wait=30s' | jq -r .cursor >cursor
publish after-cursor

int() { # BYTES VALUES...: little-endian integers
    local value byte
    for value in "${@:2}"; do
        for ((byte = 0; byte < $1; byte++)); do printf '%b' "\\x$(printf %x $((value >> 8 * byte & 255)))"; done
    done
}
text() { int 2 ${#1} && printf %s "$1"; }
frame() { cat >body && int 4 "$(wc -c <body)" "$1" && cat body; }
evaluation() { # LEVEL: a boss_kill with seed 7, by player 1, who has missed the crown 3 times
    int 2 0 1 && int 4 72 1 0 && int 8 1800000000000 7 1 0 0 0 0 "$1"
    int 4 3 && text chest && text crown
}
{
    printf '%s\r\n' 'GET /v1/socket?channel=hunt/prod HTTP/1.1' 'Host: localhost' 'Connection: Upgrade' \
        'Upgrade: cairn/1' 'Cairn-Content: *' ''
    { evaluation 42 && evaluation 7; } | frame 1
    { int 4 1 && text boss_kill && text 'no level'; } | frame 3
    { int 4 2 && text chest && evaluation 42; } | frame 2
    # The agent rejects an oversized frame and closes the connection.
    int 4 $((1 << 30)) 1
} >socket.sent
{ cat socket.sent >&3 && cat <&3 >socket.received; } 3<>"/dev/tcp/127.0.0.1/${CAIRN_ADDR##*:}"

start beta --channel hunt/prod --seed "$(jq -r .gossip alpha.ready)"
until [ -s alpha/peers ]; do kill -0 "$alpha" $!; sleep 0.05; done
kill -9 "$alpha"
wait "$alpha" || true

install -m 644 alpha/coordinator/coordinator.state "$into"
rm -rf alpha/code alpha/reserve
tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -c alpha cursor files keys socket.* token.jwt |
    gzip -9n >"$into/data.tar.gz"
