#!/bin/bash
# Writes a sample of the fleet's state in etcd into a new folder here: archive.sh CAIRN ETCD FOLDER (two binaries, a
# name). etcdctl must be beside ETCD. It takes ten minutes, because the first event epoch begins that late.
set -euo pipefail
cairn=$(realpath "$1") etcd=$(realpath "$2") here=$(realpath "$(dirname "$0")")
into=$here/$3 && mkdir "$into"
work=$(mktemp -d) && cd "$work"
process=()
trap 'kill "${process[@]}" 2>/dev/null || true; wait; rm -r "$work"' EXIT
export CAIRN_KEYS=keys CAIRN_ACTOR=sample CAIRN_CHANNEL=hunt/prod

await() { # COMMAND...: repeats it until it succeeds, for 12 minutes at most
    local end=$((SECONDS + 720))
    until "$@"; do [ $SECONDS -lt $end ] || { echo "timed out: $*" >&2 && exit 1; }; sleep 0.5; done
}
stored() { "$(dirname "$etcd")/etcdctl" --endpoints "$coordinator" get --prefix "/cairn/$1" -w json; } # PREFIX
has() { stored "$1" | jq -e .kvs >/dev/null; }                                                         # PREFIX
ask() { curl -sSf "$CAIRN_ADDR$1" "${@:2}"; }                                                          # PATH [OPTION...]
release() { "$cairn" rollout "$1" --reason "release $1" "${@:2}"; }                                    # VERSION [OPTION...]

"$cairn" keys new keys
"$cairn" keys add keys alice --role operator --out alice/operator.key
mkdir -m 700 trust && cp -p keys/{root.pub,keys.list,cluster.key,controller.key} trust
any=http://127.0.0.1:0
"$etcd" --name etcd --data-dir etcd --logger zap --log-outputs stderr --initial-cluster "etcd=$any" \
    --listen-client-urls $any --advertise-client-urls $any --listen-peer-urls $any \
    --initial-advertise-peer-urls $any 2>etcd.log &
process+=($!)
coordinator=http://$(await grep -sm1 'serving client traffic' etcd.log | jq -r .address)
"$cairn" agent --name alpha --label alpha --state alpha --trust trust --etcd "$coordinator" --channel hunt/prod \
    --gossip 127.0.0.1:0 --api 127.0.0.1:0 --ready-file ready >alpha.log 2>&1 &
process+=($!)
await test -s ready
CAIRN_ADDR=$(jq -r .api ready) && export CAIRN_ADDR

cp -r "$here/rules" .
cat >rules/bonus.rules.hcl <<<'rule "bonus" {
  on = boss_kill
  emit "bonus" { amount = trigger.level }
}'
# These make the schema a fragment of two chunks, which all versions share.
for name in a b; do
    { echo "enum \"$name\" { values = [" && seq -f "\"$name%0110.0f\"," 2500 && echo "] }"; } >rules/$name.rules.hcl
done
for minor in 0 1 2 3 4 5; do
    sed -i "s/\"crown\" { weight = [0-9]* /\"crown\" { weight = $((5 + minor)) /" rules/hunt.rules.hcl
    "$cairn" publish rules --version 1.$minor.0
done
release 1.0.0
release 1.1.0 --keys alice
release 1.2.0 --steps label=alpha,100% --bake 1s --watch
release 1.3.0
release 1.4.0
"$cairn" rollback --reason "too many crowns"
"$cairn" kill bonus --reason "pays twice"
"$cairn" kill drop --reason "drops twice"
"$cairn" unkill drop --reason "false alarm"
"$cairn" keys revoke keys alice
"$cairn" keys send keys
await has v2/notice/epoch/
"$cairn" status --check

jq -n '{requests: [range(3) | {trigger: "boss_kill", seed: ., now_ms: 0, context: {level: (. * 20 + 1)}}]}' >request
ask /v1/evaluate -d @request >answer
ask /v1/status >status
ask /v1/versions >versions
ask /v1/channels/hunt/prod | jq '{generation, version, digest, versions, quarantined}' >record
"$cairn" history -o json >history
"$cairn" kill -o json | jq '.kills | map({rule, off, actor, reason, time_ms})' >kills
jq -n --slurpfile request request --slurpfile answer answer --slurpfile status status --slurpfile versions versions \
    --slurpfile record record --slurpfile history history --slurpfile kills kills \
    '{fleet: $status[0].fleet, serial: $status[0].keys.serial, request: $request[0], results: $answer[0].results,
        versions: $versions[0].versions, record: $record[0], history: $history[0].generations, kills: $kills[0]}' \
    >"$into/expected.json"

mkdir data && cp -rp keys trust alice alpha/fleet data
# Keys with a lease belong to the running process.
stored "" | jq -r '.kvs[] | select(.lease == null) | "\(.key | @base64d) \(.value // "")"' | while read -r key value; do
    echo "$key $(base64 -d <<<"$value" | od -An -v -tx1 | tr -d ' \n')"
done >data/etcd.txt
tar -C data --sort=name --owner=0 --group=0 --numeric-owner -c . | gzip -9n >"$into/data.tar.gz"
