# Starts etcd, and defines `check`, which follows each runbook. The test's game writes its version to game.version.
"$ETCD" --data-dir etcd --listen-client-urls http://10.77.0.9:2379 --advertise-client-urls http://10.77.0.9:2379 \
    --listen-peer-urls http://127.0.0.1:2380 > etcd.log 2>&1 &
echo 'cairn init hunt' | on laptop
releases=0

within_a_minute() {
    deadline=$(($(date +%s) + 60))
    until "$@" > attempt.log 2>&1; do
        test "$(date +%s)" -lt $deadline || { cat attempt.log >&2; return 1; }
        sleep 0.2
    done
}

is_settled() {
    for host in host-*; do
        test ! -e "$host/lib/cairn" || echo 'cairn status -o json' | on "$host" || return 1
    done > statuses
    python3 -c '
import json
statuses = [json.loads(line) for line in open("statuses")]
views = {(one["root"], one["keys"]["serial"], sum(it["alive"] for it in one["members"])) for one in statuses}
findings = [one["findings"] for one in statuses if one["findings"]]
assert [view[2] for view in views] == [len(statuses) - 1] and not findings, (views, findings)'
}

check() {
    within_a_minute is_settled
    releases=$((releases + 1))
    echo "cairn publish hunt --version 2.0.$releases; cairn rollout 2.0.$releases --channel hunt/prod --reason check" | on laptop
    within_a_minute grep -x "2.0.$releases" game.version
    echo "cairn rollback --from 2.0.$releases --channel hunt/prod --reason check" | on laptop
    within_a_minute grep -x 1.0.0 game.version
}

lose_laptop() {
    mv laptop/home/my-key laptop/home/stolen-key
    rm -r laptop/home/.config
}
