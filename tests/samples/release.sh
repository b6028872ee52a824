#!/bin/bash
# Usage: release.sh CAIRN
# Writes the sample of that binary's release into a new folder next to this script. README.md describes the sample.
# It needs etcd, etcdctl, curl and jq, and takes about a minute.
set -euo pipefail
cairn=$(realpath "$1") here=$(realpath "$(dirname "$0")")
number=$("$cairn" --version | awk 'NR == 1 { print $2 }')
into=$here/$number
[ ! -e "$into" ] || { echo "$into exists; never regenerate a sample" >&2 && exit 1; }
work=$(mktemp -d /tmp/sample.XXXXXX) && cd "$work"
trap 'jobs -p | xargs -r kill; wait; chmod -R u+w "$work"; rm -r "$work"' EXIT
export CAIRN_KEYS=keys CAIRN_ACTOR=sample CAIRN_CHANNEL=hunt/prod CAIRN_CONTEXTS=contexts.toml
declare -A process

since() { printf '%s\n' "$1" "$number" | sort -CV; } # RELEASE
await() { # COMMAND...: repeats it until it succeeds, for two minutes at most
    local end=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $end ] || { echo "timed out: $*" >&2 && exit 1; }
        sleep 0.5
    done
}
start() { # AGENT FLAG...
    "$cairn" agent --name "$1" --label "$1" --state "$1" --trust trust --gossip 127.0.0.1:0 --api 127.0.0.1:0 \
        --ready-file "$1.ready" "${@:2}" >>"$1.log" 2>&1 &
    process[$1]=$!
    await test -s "$1.ready"
}
api() { jq -r .api "$1.ready"; }                                  # AGENT
at() { CAIRN_ADDR=$(api "$1") "$cairn" "${@:2}"; }                # AGENT ARGUMENT...
ask() { curl -sS --fail-with-body "$(api "$1")$2" "${@:3}"; }     # AGENT PATH [OPTION...]
matches() { ask "$1" "$2" | jq -e "$3" >/dev/null; }              # AGENT PATH FILTER
release() { at "$1" rollout "$2" --reason "release $2" "${@:3}"; } # AGENT VERSION [OPTION...]

# Adds a response to the expected ones, without the fields that describe the running fleet instead of its data.
expect() { # AGENT PATH FILTER [BODY]
    ask "$1" "$2" ${4:+-d "$4"} | jq "$3" | jq --arg agent "$1" --arg path "$2" --arg body "${4:-}" '
        del(.staleness_ms, .generation_floor, .restored, .has_old_agents, .reads_optional_on_stall,
            (.kills[]? | .confirmed, .nodes, .behind, .ignored_by))
        | {$agent, $path, $body, response: .}' >>responses
}

write_rules() {
    cp -r "$here/rules" . && mkdir rules/config
    echo Welcome >rules/config/motd.txt
    # shellcheck disable=SC2016 # The agent fills in the placeholders.
    echo 'name "${node.name}" coins ${param.welcome_coins}' >rules/config/server.cfg
    printf 'id,name,damage\naxe,War axe,300\nbow,Longbow,\n' >rules/weapons.csv
    cat >rules/more.rules.hcl <<'EOF'
files "config" {
  from      = "config"
  templates = ["server.cfg"]
}
data_table "weapons" {
  from = "weapons.csv"
  key  = "id"
  column "id" { type = symbol }
  column "name" { type = text }
  column "damage" {
    type     = int
    optional = true
  }
}
audience "testers" { players = [17] }
param "spawn_rate" {
  type     = int
  default  = 1
  range    = [0, 10]
  external = true
  override {
    audience = testers
    from     = "2020-01-01T00:00:00Z"
    value    = 2
  }
}
param "gift" {
  type     = int
  default  = 1
  range    = [0, 10]
  external = true
  override {
    audience = testers
    value    = 5
  }
}
rule "bonus" {
  on = boss_kill
  emit "bonus" { amount = trigger.level }
}
timer "tide" { every = "1s" }
rule "tide" {
  on = timer.tide
  broadcast "tide.turn" { height = 3 }
}
EOF
}

# Makes the decisions that both fleets share.
decide() { # CONTROLLER
    local minor cron='0 9 1 * *'
    if since 0.9.0; then cron='0 9 * * SUN#1'; fi
    write_rules
    for minor in 0 1 2 3 4 5; do
        sed -i "s/\"crown\" { weight = [0-9]* /\"crown\" { weight = $((5 + minor)) /" rules/hunt.rules.hcl
        at "$1" publish rules --version "1.$minor.0"
        sed -i "s/{ every = \"1s\" }/{\n  cron = \"$cron\"\n  zone = \"UTC\"\n}/" rules/more.rules.hcl
    done
    rm -r rules
    ask "$1" '/v1/events?consumer=tides&wait=0s' >/dev/null
    release "$1" 1.0.0
    await matches "$1" '/v1/events?consumer=tides&topics=tide.turn&wait=5s' '.events[0]'
    release "$1" 1.1.0 --keys alice
    release "$1" 1.2.0 --steps "label=$1,100%" --bake 1s --watch
    release "$1" 1.3.0
    release "$1" 1.4.0
    at "$1" rollback --reason "too many crowns"
    at "$1" kill bonus --reason "pays twice"
    at "$1" kill drop --reason "drops twice"
    at "$1" unkill drop --reason "false alarm"
    if since 0.7.0; then at "$1" kill --param gift --reason "too generous"; fi
    at "$1" keys revoke keys alice
    at "$1" keys send keys
}

expect_decisions() { # AGENT
    expect "$1" /v1/status '{fleet, keys: {serial: .keys.serial}}'
    expect "$1" /v1/channels/hunt/prod .
    expect "$1" /v1/kills .
    expect "$1" '/v1/ruleset?channel=hunt/prod' .
    expect "$1" '/v1/params?channel=hunt/prod&player=17' .
    expect "$1" '/v1/tables/weapons?channel=hunt/prod' .
    expect "$1" '/v1/files?channel=hunt/prod' .
    expect "$1" '/v1/evaluate?channel=hunt/prod' '{results}' \
        "$(jq -nc '{requests: [range(3) | {trigger: "boss_kill", seed: ., now_ms: 0, context: {level: (. * 20 + 1)}}]}')"
}
expect_archive() { # CONTROLLER
    expect "$1" '/v1/versions?channel=hunt/prod' .
    expect "$1" /v1/channels/hunt/prod/history .
}

create_keys() {
    "$cairn" setup --keys keys --join-file cairn.join --config setup/cairn.toml --user "$(id -u)" --channel hunt/prod \
        --gossip 127.0.0.1:7601 --advertise 127.0.0.1:7601 --api 127.0.0.1:7600
    "$cairn" keys add keys alice --role operator --out alice/operator.key
    "$cairn" keys add keys team --role publisher --ruleset hunt --out team/publisher.key
    mkdir -m 700 trust && cp -p keys/{root.pub,keys.list,cluster.key,controller.key} trust
}

# Runs a game on the evaluation socket. Its last progress report is an orderly exit if ACTIVITY is 3, and otherwise it crashes.
play() { # AGENT ACTIVITY
    local activity
    exec 3<>"/dev/tcp/127.0.0.1/$(api "$1" | cut -d: -f3)"
    printf '%s\r\n' 'GET /v1/socket?channel=hunt/prod HTTP/1.1' 'Host: localhost' 'Connection: Upgrade' \
        'Upgrade: cairn/1' 'Cairn-Program: lobby' "Cairn-Process: $2" '' >&3
    for activity in 1 "$2"; do
        { printf '%b' "\\x20\\0\\0\\0\\x04\\0\\0\\0\\x0$activity" && head -c 31 /dev/zero; } >&3
        timeout 2 cat <&3 >/dev/null || true
    done
    exec 3>&-
}

post() { ask "$1" /v1/events -d "$2" "${@:3}" >/dev/null; } # AGENT EVENT [OPTION...]
unread() { echo "/v1/events?consumer=$1&topics=sample&wait=0s"; } # CONSUMER

# The fleet on etcd: the controller gamma.
mkdir "$work/etcd" && cd "$work/etcd"
create_keys
any=http://127.0.0.1:0
etcd --name etcd --data-dir data --logger zap --log-outputs stderr --initial-cluster "etcd=$any" \
    --listen-client-urls $any --advertise-client-urls $any --listen-peer-urls $any \
    --initial-advertise-peer-urls $any 2>etcd.log &
coordinator=http://$(await grep -sm1 'serving client traffic' etcd.log | jq -r .address)
start gamma --etcd "$coordinator" --channel hunt/prod --fleet "$(jq -r .fleet keys/fleet.json)"
decide gamma

# The fleet with an embedded coordinator: the controller alpha and the agent beta.
mkdir "$work/embedded" && cd "$work/embedded"
create_keys
start alpha --embedded --channel hunt/prod,hunt/stage --fleet "$(jq -r .fleet keys/fleet.json)"
start beta --seed "$(jq -r .gossip alpha.ready)" --channel hunt/prod,hunt/stage --files files
await matches alpha /v1/status '.members[0].channels | length == 2'
"$cairn" context set prod --addr http://127.0.0.1:7600 --keys keys --channel hunt/prod
"$cairn" context list -o json >contexts.json
date +%s >token.time && "$cairn" token --role publisher >token.jwt
decide alpha

play beta 3
play beta 1
if since 0.8.0; then await matches alpha /v1/status '.runs[0] | .clean == 1 and .crashed == 1'; fi

ask alpha "$(unread all)" >/dev/null
ask beta "$(unread half)" >/dev/null
post alpha '{"topic": "sample", "payload": "acknowledged", "level": "replicated:1"}'
await matches beta "$(unread half)" '.events[0]'
ask beta "$(unread half)" | jq '{cursor}' >ack
ask beta /v1/consumers/half/ack -d @ack
post beta '{"topic": "sample", "payload": "keyed", "key": {"scope": "night", "n": 1}, "level": "replicated:1"}'
post alpha '{"topic": "sample", "payload": "for a channel", "channel": "hunt/prod", "level": "replicated:1"}'

release alpha 1.1.0 --channel hunt/stage
release alpha 1.5.0 --channel hunt/stage --steps label=beta,100% --bake 1s --manual
await matches beta '/v1/ruleset?channel=hunt/stage' '.version == "1.5.0"'
await matches beta /v1/channels/hunt/stage '.rollout.paused'
for agent in alpha beta; do
    await matches $agent /v1/status '.durability.pending == []'
    expect_decisions $agent
    expect $agent /v1/channels/hunt/stage .
    expect $agent '/v1/ruleset?channel=hunt/stage' .
done
expect_archive alpha
if since 0.8.0; then expect alpha /v1/status '{runs}'; fi
retry='{"topic": "sample", "payload": "retried", "level": "replicated:1"}'
ask alpha /v1/events -d "$retry" -H 'Idempotency-Key: retried' >retried
await matches beta "$(unread half)" '.events | length == 3'
kill "${process[beta]}" && wait "${process[beta]}"

# A burst activates the write-ahead log, so only that has the last events when the controller dies.
burst=()
for n in {1..20}; do burst+=(--next "$(api alpha)/v1/events" -d "{\"topic\": \"sample\", \"payload\": \"burst-$n\"}"); done
curl -sSf "${burst[@]:1}" --next "$(api alpha)$(unread all)" -o events >/dev/null
kill -9 "${process[alpha]}"
wait "${process[alpha]}" || true
if ! grep -q burst-20 alpha/cairn.wal || grep -q burst-20 alpha/cairn.redb; then
    echo "the write-ahead log was not active" >&2 && exit 1
fi

cd "$work/etcd"
await matches gamma /v1/status '.durability.pending == []'
expect_decisions gamma
expect_archive gamma
# Keys with a lease belong to the running process.
etcdctl --endpoints "$coordinator" get --prefix /cairn/ -w json |
    jq -r '.kvs[] | select(.lease == null) | "\(.key | @base64d) \(.value // "")"' |
    while read -r key value; do
        echo "$key $(base64 -d <<<"$value" | od -An -v -tx1 | tr -d ' \n')"
    done >etcd.txt

cd "$work"
jq -nc --slurpfile embedded embedded/responses --slurpfile etcd etcd/responses --slurpfile events embedded/events \
    --slurpfile retried embedded/retried --slurpfile ack embedded/ack --slurpfile issued embedded/token.time \
    --slurpfile contexts embedded/contexts.json '
    {$embedded, $etcd, events: [$events[0].events[] | del(.cursor)], cursor: $ack[0].cursor, retried: $retried[0].id,
        token_issued: $issued[0], contexts: $contexts[0].contexts}' >embedded/expected.json
mv etcd/etcd.txt embedded && mkdir embedded/etcd && mv etcd/{keys,trust,alice} embedded/etcd && cd embedded
# Machine code is a cache of one engine on one processor.
rm -r {alpha,beta}/{code,reserve} alpha/live/reports
mkdir "$into"
mv expected.json "$into"
tar --sort=name --owner=0 --group=0 --numeric-owner -c alice alpha beta cairn.join contexts.toml etcd etcd.txt \
    files keys team token.jwt trust | gzip -9n >"$into/data.tar.gz"
