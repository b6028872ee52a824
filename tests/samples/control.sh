#!/bin/bash
# Writes a sample of control-plane state into a new folder here: control.sh CAIRN ETCD FOLDER (two binaries, a name).
# Everything runs in a temporary directory, on loopback ports that the system chooses.
set -euo pipefail
shopt -s nullglob
cairn=$(realpath "$1") etcd=$(realpath "$2") here=$(realpath "$(dirname "$0")")
into=$here/$3 && mkdir "$into"
work=$(mktemp -d) && cd "$work"
declare -A process
trap 'kill "${process[@]}" 2>/dev/null || true; wait; rm -r "$work"' EXIT
export CAIRN_KEYS=keys CAIRN_ACTOR=sample
agents=(alpha beta gamma) channels=(hunt/prod hunt/kube hunt/legacy)

await() { # COMMAND...: repeats it until it succeeds, for a minute at most
    local end=$((SECONDS + 60))
    until "$@"; do [ $SECONDS -lt $end ] || { echo "timed out: $*" >&2 && exit 1; }; sleep 0.05; done
}
start() { # AGENT
    mapfile -t seeds < <(cat /dev/null ./*.ready | jq -r '"--seed=" + .gossip')
    "$cairn" agent "${seeds[@]}" --name "$1" --label "$1" --state "$1" --trust keys --etcd "$coordinator" \
        "${channels[@]/#/--channel=}" --gossip 127.0.0.1:0 --api 127.0.0.1:0 --ready-file "$1.ready" >>"$1.log" 2>&1 &
    process[$1]=$!
    await test -s "$1.ready"
}
stop() { # PROCESS SIGNAL
    kill "-$2" "${process[$1]}"
    wait "${process[$1]}" || true
    unset "process[$1]"
}
at() { CAIRN_ADDR=$(jq -r .api "$1.ready") "$cairn" "${@:2}"; }  # AGENT ARGUMENT...
ask() { curl -sSf "$(jq -r .api "$1.ready")$2" "${@:3}"; }       # AGENT PATH [OPTION...]
matches() { ask "$1" "$2" | jq -e "$3" >/dev/null; }             # AGENT PATH FILTER
everywhere() { for agent in "${agents[@]}"; do await matches "$agent" "$@"; done; } # PATH FILTER
release() { at beta rollout "$2" --channel "$1" --reason "release $2" "${@:3}"; }   # CHANNEL VERSION [OPTION...]

"$cairn" keys new keys
"$cairn" keys add keys bridge --role bridge --out bridge/bridge.key
"$cairn" keys allow keys bridge --channel hunt/kube --out bridge/bridge.policy
"$cairn" keys add keys alice --role operator --out alice/operator.key
any=http://127.0.0.1:0
"$etcd" --name etcd --data-dir etcd --logger zap --log-outputs stderr --initial-cluster "etcd=$any" \
    --listen-client-urls $any --advertise-client-urls $any --listen-peer-urls $any \
    --initial-advertise-peer-urls $any 2>etcd.log &
process[etcd]=$!
coordinator=http://$(await grep -sm1 'serving client traffic' etcd.log | jq -r .address)
for agent in "${agents[@]}"; do start "$agent"; done

cp -r "$here/rules" .
cat >rules/bonus.rules.hcl <<<'rule "bonus" {
  on = boss_kill
  emit "bonus" { amount = trigger.level }
}'
for minor in 0 1 2 3; do
    sed -i "s/\"crown\" { weight = [0-9]* /\"crown\" { weight = $((5 + minor)) /" rules/hunt.rules.hcl
    at alpha publish rules --version 1.$minor.0
done
for channel in "${channels[@]}"; do release "$channel" 1.0.0; done
everywhere /v1/status '[.members[] | select(.alive and (.channels | length) == 3)] | length == 2'

# hunt/legacy: the live directive is signed by a key that is then revoked.
release hunt/legacy 1.1.0 --keys alice
at alpha keys revoke keys alice --keep-live
serial=$(ask alpha /v1/status | jq .keys.serial)
at alpha keys send keys
everywhere /v1/status ".keys.serial > $serial"

# hunt/kube: the bridge's key releases at once, and then in stages that the leader completes.
release hunt/kube 1.1.0 --keys bridge
release hunt/kube 1.2.0 --keys bridge --steps label=alpha,100% --bake 1s --watch

# hunt/prod: a rollback, two kill switches, and a staged rollout that is paused with `beta` as its canary.
release hunt/prod 1.1.0
release hunt/prod 1.2.0
export CAIRN_CHANNEL=hunt/prod
at gamma rollback --reason "too many crowns"
at alpha kill bonus --reason "pays twice"
at gamma kill drop --reason "drops twice"
at beta unkill bonus --reason "false alarm"
release hunt/prod 1.3.0 --steps label=beta,label=gamma,100% --bake 3s
at beta rollout pause --reason "wait for the morning"
everywhere /v1/channels/hunt/prod '.rollout | .paused and .step == 1'
everywhere /v1/status 'all(.channels[]; .active_generation == .generation)'

jq -n '{requests: [range(3) | {trigger: "boss_kill", seed: ., now_ms: 0, context: {level: (. * 20 + 1)}}]}' >request
for channel in "${channels[@]}"; do
    for agent in "${agents[@]}"; do
        ask "$agent" "/v1/evaluate?channel=$channel" -d @request >answer
        ask "$agent" "/v1/ruleset?channel=$channel" | jq --arg agent "$agent" --slurpfile answer answer \
            '{($agent): {ruleset: {version, digest, generation}, off: (.off // []), results: $answer[0].results}}'
    done | jq -s add >served
    at alpha history --channel "$channel" -o json >history
    ask alpha "/v1/channels/$channel" | jq --slurpfile served served --slurpfile history history \
        '{(.channel): {record: {generation, version, digest, versions, quarantined, rollout, frozen},
            history: $history[0].generations, served: $served[0]}}' >>channels
done
ask alpha "/v1/versions?channel=hunt/prod" >versions
at alpha kill -o json | jq '.kills | map({rule, off, actor, reason, time_ms})' >kills
stop gamma KILL && stop beta TERM && stop alpha TERM && stop etcd TERM

jq -n --slurpfile channels channels --slurpfile versions versions --slurpfile kills kills --slurpfile request request \
    '{request: $request[0], versions: $versions[0].versions, kills: $kills[0], channels: ($channels | add)}' \
    >"$into/expected.json"
rm -r ./*/code # Machine code is a cache of one engine on one processor.
mkdir data && cp -r --sparse=always keys bridge alice etcd "${agents[@]}" data
tar -C data --sparse --sort=name --owner=0 --group=0 --numeric-owner -c . | gzip -9n >"$into/data.tar.gz"
