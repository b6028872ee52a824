# shellcheck shell=sh
# Starts etcd, Prometheus and a webhook's receiver, and defines `before` and `check`, which surround each run of a runbook.
# The test's game writes its version to game.version.
"$ETCD" --data-dir etcd --listen-client-urls http://10.77.0.9:2379 --advertise-client-urls http://10.77.0.9:2379 \
    --listen-peer-urls http://127.0.0.1:2380 > etcd.log 2>&1 &
python3 "$PACKAGE/tests/it/servers/tutorial/receiver.py" > posted 2> receiver.log &
cat > prometheus.yaml <<END
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: ["$PACKAGE/../helm/cairn/monitoring/alerts.yaml"]
scrape_configs: [{job_name: cairn, file_sd_configs: [{files: [targets.yaml], refresh_interval: 1s}]}]
END
"$PROMETHEUS" --config.file prometheus.yaml --web.listen-address 10.77.0.9:9090 > prometheus.log 2>&1 &

for host in host-*; do echo 'metrics = "0.0.0.0:7602"' >> "$host/etc/cairn/cairn.toml"; done
# Only the runbooks bring these to the other controllers.
echo http://10.77.0.9:8080/ | install -o 990 -g 991 -m 600 /dev/stdin host-1/etc/cairn/ops.url
cat >> host-1/etc/cairn/cairn.toml <<'END'
[webhooks.ops]
url_file = "/etc/cairn/ops.url"
[gates.scraped]
url = "http://10.77.0.9:9090"
query = 'count(up{job="cairn"})'
min = 1
interval = "1s"
END
echo 'cairn init hunt' | on laptop
releases=0
removed_keys=
removed_strings=

# Takes a runbook's title and the number of the run, and keeps what that run must lock out.
before() {
    echo "runbook: $1, run $2" >&2
    # A gated rollout takes seconds, so only the second run has one.
    steps=$(test "$2" = 1 || echo --steps 100% --bake 1s --gate scraped --watch)
    case "$1 $2" in
        "A colleague leaves 1") removed_keys="$removed_keys alice/home/my-key" ;;
        "A laptop is lost 1")
            # The new laptop has the stolen key too, from a backup.
            cp -a laptop/home/my-key stolen-key
            rm -r laptop/home/.config
            removed_keys="$removed_keys stolen-key" ;;
        "Rotate the cluster secret "*)
            echo "cairn setup --reissue --keys \$KEYS --join-file stolen-$2.join" | on laptop
            removed_strings="$removed_strings stolen-$2.join" ;;
    esac
}

within_a_minute() {
    deadline=$(($(date +%s) + 60))
    until "$@" > attempt.log 2>&1; do
        test "$(date +%s)" -lt $deadline || { echo "timed out: $*" | cat - attempt.log >&2; return 1; }
        sleep 0.5
    done
}

hosts() {
    for host in host-*; do test ! -e "$host/lib/cairn" || echo "$host"; done
}

is_settled() {
    for host in $(hosts); do echo 'cairn status -o json' | on "$host" || return 1; done > statuses
    python3 -c '
import json
statuses = [json.loads(line) for line in open("statuses")]
views = {(one["root"], one["keys"]["serial"], sum(it["alive"] for it in one["members"])) for one in statuses}
findings = [one["findings"] for one in statuses if one["findings"]]
assert [view[2] for view in views] == [len(statuses) - 1] and not findings, (views, findings)
secrets = {name for one in statuses for name in one["secrets"]}
assert len(secrets) == 1, secrets'
}

# Prometheus scrapes exactly the fleet and evaluates every rule. No alert fires, and no critical one is pending.
is_quiet() {
    # shellcheck disable=SC2046 # Each host is one argument.
    python3 -c '
import http.client, json, sys
def read(path):
    connection = http.client.HTTPConnection("10.77.0.9", 9090)
    connection.request("GET", "/api/v1/" + path)
    return json.load(connection.getresponse())["data"]
targets = {one["labels"]["host"]: one["health"] for one in read("targets")["activeTargets"]}
assert targets == dict.fromkeys(sys.argv[1:], "up"), targets
rules = [rule for group in read("rules")["groups"] for rule in group["rules"]]
assert {rule["health"] for rule in rules} == {"ok"}, rules
alerts = [one for one in read("alerts")["alerts"] if one["state"] == "firing" or one["labels"]["severity"] == "critical"]
assert not alerts, alerts' $(hosts)
}

# Takes a machine, a command that must fail there, and a part of its error.
refuses() {
    if echo "$2" | on "$1" > refusal.log 2>&1 || ! grep -q "$3" refusal.log; then
        cat refusal.log >&2
        return 1
    fi
}

check() {
    for host in $(hosts); do echo "- {targets: ['10.77.0.${host#host-}:7602'], labels: {host: $host}}"; done > targets.new
    mv targets.new targets.yaml
    within_a_minute is_settled
    for host in $(hosts); do
        for key in $removed_keys; do
            refuses "$host" "cairn kill wave_spawns --channel hunt/prod --reason check --keys '$MACHINES/$key'" revoked
        done
        for string in $removed_strings; do
            refuses laptop "cairn join $string --config thief/cairn.toml --seed $host:7601" 'cannot join fleet'
        done
    done

    releases=$((releases + 1))
    version=2.0.$releases
    on laptop <<END
cairn publish hunt --version $version
cairn rollout $version --channel hunt/prod --reason check $steps
END
    within_a_minute grep -x $version game.version
    echo "cairn rollback --from $version --channel hunt/prod --reason check" | on laptop
    within_a_minute grep -x 1.0.0 game.version
    within_a_minute grep -F "Rollback on hunt/prod from $version to 1.0.0" posted
    within_a_minute is_quiet
}
