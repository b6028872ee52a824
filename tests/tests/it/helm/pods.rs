//! Follows `docs/kubernetes.md` and its reference word for word on real pods, with one game on a DaemonSet agent and
//! one with a sidecar.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, Result, ensure};
use cairn_harness::slot;
use serde_json::json;

use super::nodes::KubeCluster;

const PAGE: &str = concat!(
    include_str!("../../../../docs/kubernetes.md"),
    include_str!("../../../../docs/kubernetes-reference.md"),
);

/// The games' pods, as arguments of kubectl.
const SIDECAR: &str = "deployment/lobby --namespace games";
const ON_NODE: &str = "deployment/arena";

/// The version that ends the incident.
const FIXED_VERSION: &str = "1.1.2";

/// A stub for Agones, so that kubectl can extract a Fleet's pod template.
const FLEET_CRD: &str = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
    metadata: {name: fleets.agones.dev}, spec: {group: agones.dev, scope: Namespaced,
    names: {kind: Fleet, plural: fleets}, versions: [{name: v1, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}";

/// A server that knows nothing about Cairn. It exits when its port changes, and cannot start with an invalid one.
const WEB_SERVER: &str = r#"config=/run/cairn/files/web/prod/current/config
    port=`cat $config/port`
    httpd -p "$port" -h $config
    echo listening
    while grep -qx "$port" $config/port; do sleep 1; done"#;

/// Runs the guide's shell blocks in order, as an operator would.
struct Guide<'a> {
    nodes: &'a KubeCluster,
    /// The shell blocks that have not run yet.
    blocks: std::vec::IntoIter<&'static str>,
}

impl Guide<'_> {
    /// The next block, which must contain `part`.
    fn next(&mut self, part: &str) -> Result<&'static str> {
        let block = self.blocks.next().filter(|block| block.contains(part));
        block.with_context(|| format!("the page's next block does not contain `{part}`"))
    }

    fn run_next(&mut self, part: &str) -> Result<String> {
        let block = self.next(part)?;
        self.nodes.run(block)
    }

    /// Waits until each game reads this version and these kill switches, and has used its socket.
    fn await_games(&self, games: &[&str], version: &str, kills: &str) -> Result<()> {
        games.iter().try_for_each(|game| {
            let last = format!("kubectl logs {game} --container game | grep kills= | tail -n 1");
            self.nodes.until(&last, &format!("{version} kills={kills} signal=200"))
        })
    }

    fn await_both(&self, version: &str, kills: &str) -> Result<()> {
        self.await_games(&[SIDECAR, ON_NODE], version, kills)
    }

    /// Waits until the object's current generation has this reason, and returns the message.
    fn await_reason(&self, reason: &str) -> Result<String> {
        let get = |path: &str| {
            format!("kubectl get rulesetrelease/rules --namespace cairn --output 'jsonpath={path}'")
        };
        let ready = r#".status.conditions[?(@.type=="Ready")]"#;
        let generation = self.nodes.run(&get("{.metadata.generation}"))?;
        let observed = get(&format!("{{.status.observedGeneration}} {{{ready}.reason}}"));
        self.nodes.until(&observed, &format!("{generation} {reason}"))?;
        self.nodes.run(&get(&format!("{{{ready}.message}}")))
    }

    /// Runs a command in a controller's pod, with the bridge's key.
    fn as_bridge(&self, arguments: &str) -> Result<String> {
        let exec =
            "kubectl exec statefulset/cairn-controllers --namespace cairn --container bridge";
        self.nodes.run(&format!("{exec} -- cairn {arguments}"))
    }
}

struct PortForward {
    timeout: Child,
    output: BufReader<ChildStdout>,
}

impl PortForward {
    fn start(nodes: &KubeCluster, block: &str) -> Result<PortForward> {
        let mut timeout = nodes.shell(block).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(timeout.stdout.take().context("no output")?);
        let (mut forward, mut line) = (PortForward { timeout, output }, String::new());
        forward.output.read_line(&mut line)?;
        ensure!(line.starts_with("Forwarding"), "{line:?}");
        Ok(forward)
    }
}

impl Drop for PortForward {
    fn drop(&mut self) {
        // `timeout` passes SIGTERM on to its process group.
        let stopped = Command::new("kill").arg(self.timeout.id().to_string()).status();
        if let Err(error) = stopped.and_then(|_| self.timeout.wait()) {
            eprintln!("kubectl port-forward was not stopped: {error}");
        }
    }
}

fn install(guide: &mut Guide<'_>) -> Result<&'static str> {
    let nodes = guide.nodes;
    (1..=3).try_for_each(|node| nodes.add_volume(node))?;
    let commands = guide.blocks.clone().take(3).flat_map(str::lines);
    let count = commands.filter(|line| !line.starts_with("for ") && *line != "done").count();
    ensure!(count <= 10, "the quick start has {count} commands");
    guide.run_next("helm install cairn")?;
    nodes.run("kubectl rollout status statefulset/cairn-controllers --namespace cairn")?;
    let forward = guide.next("kubectl port-forward")?;
    let _forward = PortForward::start(nodes, forward)?;
    nodes.until("cairn status -o json | grep treasure_hunt/prod >&2 && echo joined", "joined")?;
    guide.run_next("helm rollback")?;
    guide.await_reason("Live")?;
    guide.run_next("export CAIRN_KEYS")?;
    guide.run_next("helm install lobby")?;
    guide.await_both("1.0.0", "")?;
    Ok(forward)
}

/// The pod templates of the Agones examples start, and read the live version.
fn agones_examples(guide: &Guide<'_>) -> Result<()> {
    let nodes = guide.nodes;
    nodes.run(&format!(
        "echo '{FLEET_CRD}' | sed '1i---' | kubectl create --filename -
        kubectl wait crd/fleets.agones.dev --for condition=Established"
    ))?;
    for (example, namespace) in [("daemonset", "default"), ("sidecar", "games")] {
        nodes.run(&format!(
            r#"spec=$(kubectl create --filename examples/kubernetes/agones-{example}.yaml \
                --output 'jsonpath={{.spec.template.spec.template.spec}}')
            printf '{{"apiVersion": "v1", "kind": "Pod", "metadata": {{"name": "agones"}}, "spec": %s}}' "$spec" |
                kubectl create --namespace {namespace} --filename -"#
        ))?;
    }
    guide.await_games(&["pod/agones", "pod/agones --namespace games"], "1.0.0", "")?;
    // The sidecar shuts down gracefully, so the fleet does not count it as down.
    let delete = "kubectl delete pods --all-namespaces --field-selector metadata.name=agones";
    nodes.run(&format!("{delete} --grace-period 10")).map(drop)
}

fn release_and_roll_back(guide: &mut Guide<'_>) -> Result<()> {
    let nodes = guide.nodes;
    nodes.run(
        "helm upgrade cairn helm/cairn --namespace cairn --values values.yaml \
            --set controllers.service.type=NodePort
        port=$(kubectl get service/cairn-api --namespace cairn --output 'jsonpath={.spec.ports[0].nodePort}')
        export CONTROLLERS=https://10.200.0.11:$port#$(cairn keys show $CAIRN_KEYS | sed -n 's/^fingerprint //p')",
    )?;
    let address = "${CONTROLLERS#https://}";
    nodes.until(
        &format!(
            "address={address}; address=${{address%#*}}; : </dev/tcp/${{address/://}} && echo open"
        ),
        "open",
    )?;
    guide.run_next("$CONTROLLERS")?;
    guide.await_both("1.0.2", "")?;
    guide.run_next("helm rollback")?;
    guide.await_both("1.0.0", "")?;
    guide.run_next(r#""override":{"version":"1.0.1""#)?;
    guide.await_both("1.0.1", "")?;
    guide.run_next(r#""override":null"#)?;
    guide.await_both("1.0.0", "")
}

fn failing_canary(guide: &mut Guide<'_>) -> Result<()> {
    let nodes = guide.nodes;
    // Both games report from their own containers.
    let status = "kubectl exec statefulset/cairn-controllers --namespace cairn --container bridge -- cairn status";
    nodes.until(&format!("{status} | grep -c ' rust .* live$'"), "2")?;
    guide.run_next("--steps label=canary,100%")?;
    guide.await_reason("WentBack")?;
    guide.await_both("1.0.0", "")
}

/// Continues after the failed canary: a bad fix, `helm rollback`, CI applies again, and a good fix.
fn incident(guide: &mut Guide<'_>) -> Result<()> {
    let nodes = guide.nodes;
    guide.run_next("--version 1.1.1")?;
    guide.await_both("1.1.1", "")?;
    guide.run_next("helm rollback")?;
    guide.await_both("1.0.0", "")?;
    let message = guide.await_reason("WentBack")?;
    ensure!(message.contains("1.0.0 is live") && message.contains("--version 1.0.0"), "{message}");
    nodes.until("cairn status | grep -c 'RulesetRelease cairn/rules is refused: WentBack'", "1")?;

    guide.run_next("treasure_hunt-1.0.0.tgz")?;
    // The hosts have left both versions, and neither is quarantined.
    for version in ["1.0.1", "1.1.1"] {
        let chart = format!("treasure_hunt-{version}.tgz");
        nodes.run(&format!("helm upgrade rules {chart} --namespace cairn --reset-values"))?;
        guide.await_reason("WentBack")?;
    }
    guide.run_next("--version 1.1.2")?;
    guide.await_both(FIXED_VERSION, "")?;

    for (game, last) in [(SIDECAR, "1.1.0 1.0.0 1.1.1 1.0.0 1.1.2"), (ON_NODE, "1.1.1 1.0.0 1.1.2")]
    {
        let read = nodes.run(&format!(
            "kubectl logs {game} --container game | grep kills= | cut -d ' ' -f 1 | uniq | xargs"
        ))?;
        // The game on the node starts at some point of the quick start.
        let expected = format!("1.0.0 1.0.2 1.0.0 1.0.1 1.0.0 {last}");
        ensure!(read.ends_with(&expected), "{game} read {read}");
    }
    Ok(())
}

/// Replaces every pod of the chart under the running games.
fn move_to_etcd_and_upgrade(guide: &mut Guide<'_>) -> Result<()> {
    let nodes = guide.nodes;
    nodes.cluster(&["load-etcd", "registry.k8s.io/etcd:3.5.21-0"])?;
    let identities = "for pod in $(kubectl get pods --namespace cairn --output name | grep cairn-agents); do
        kubectl exec $pod --namespace cairn --container cairn-agent -- cairn status | sed -n '1s/:.*//p'
    done | sort";
    let before = nodes.run(identities)?;
    guide.run_next("etcd: {endpoints")?;
    let check = "kubectl exec daemonset/cairn-agents --namespace cairn -- cairn status --check";
    nodes.until(&format!("{check} >&2 && echo healthy"), "healthy")?;
    let findings = guide.run_next("cairn doctor")?;
    ensure!(findings.matches("No problems found.").count() == 3, "{findings}");
    guide.run_next("helm show crds")?;
    let after = nodes.run(identities)?;
    ensure!(before.contains('(') && after == before, "the agents were {before}, and are {after}");

    nodes.run(
        r#"kubectl patch rulesetrelease/rules --namespace cairn --type merge \
            --patch '{"spec":{"override":{"version":"1.0.1","reason":"after the upgrade"}}}'"#,
    )?;
    guide.await_both("1.0.1", "crypt_drop")?;
    guide.as_bridge("rollback --from 1.0.1 --reason 'drops twice'")?;
    guide.await_both(FIXED_VERSION, "crypt_drop")
}

/// Starts [`WEB_SERVER`] in the stock BusyBox image, beside a sidecar that has the label `name`.
fn install_web_server(nodes: &KubeCluster, name: &str) -> Result<()> {
    let values = json!({"image": "localhost/busybox:1", "replicas": 0, "cairn": {
        "channels": ["web/prod"],
        "env": [{"name": "CAIRN_FILES", "value": "/run/cairn/files"}],
        "agents": {"labels": [name], "health": {"url": "http://127.0.0.1:8080/port", "failures": 20}},
    }});
    let container = json!({"name": "game", "command": ["sh", "-ec", WEB_SERVER]});
    let patch = json!({"spec": {"replicas": 1, "template": {"spec": {"containers": [container]}}}});
    let install = format!(
        "echo '{values}' > {name}.json
        helm install {name} helm/game --namespace games --values game.yaml --values {name}.json --skip-crds
        kubectl patch deployment/{name} --namespace games --patch '{patch}'"
    );
    nodes.run(&install).map(drop)
}

/// A version that puts an unmodified container into `CrashLoopBackOff` stops at the canary and is rolled back.
fn crash_loop(nodes: &KubeCluster) -> Result<()> {
    let servers = ["web-canary", "web-baseline"];
    servers.iter().try_for_each(|name| install_web_server(nodes, name))?;
    nodes.run(
        "mkdir config
        echo 8080 > config/port
        cairn init web --files config
        cairn publish web --version 1.0.0
        echo eighty > config/port
        cairn publish web --version 2.0.0",
    )?;
    // The first rollout is refused until a sidecar has joined.
    let rollout = "cairn rollout --channel web/prod --reason test";
    nodes.until(&format!("{rollout} 1.0.0 >&2 && echo live"), "live")?;
    let listens = |name: &str| {
        let log = format!("kubectl logs deployment/{name} --namespace games --container game");
        nodes.until(&log, "listening")
    };
    servers.into_iter().try_for_each(listens)?;

    // The bake time ends before the probe reaches its threshold, so a failing probe must also block the step.
    let staged = "--steps label=web-canary,100% --bake 10s --watch";
    let output = nodes.run(&format!("{rollout} 2.0.0 {staged} 2>&1 || echo exit $?"))?;
    ensure!(output.contains("gate.probe") && output.ends_with("exit 4"), "{output}");
    let events =
        nodes.run("kubectl get events --namespace games --field-selector reason=BackOff")?;
    ensure!(events.contains("restarting failed container game in pod web-canary"), "{events}");
    listens("web-canary")?;
    let restarts = nodes.run(
        "kubectl get pods --namespace games --selector app=web-baseline \
            --output 'jsonpath={..containerStatuses[*].restartCount}'",
    )?;
    ensure!(restarts == "0", "the baseline restarted {restarts} times");
    Ok(())
}

fn follow_guide(nodes: &KubeCluster) -> Result<()> {
    let blocks = PAGE.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks = blocks.collect::<Vec<_>>().into_iter();
    let mut guide = Guide { nodes, blocks };
    let forward = install(&mut guide)?;
    let games =
        "kubectl get pods --all-namespaces --selector 'app in (arena, lobby)' --output name";
    let first_games = nodes.run(games)?;
    agones_examples(&guide)?;
    release_and_roll_back(&mut guide)?;

    let forwarding = PortForward::start(nodes, forward)?;
    failing_canary(&mut guide)?;
    incident(&mut guide)?;
    nodes.run("cairn kill crypt_drop --reason 'drops twice'")?;
    guide.await_both(FIXED_VERSION, "crypt_drop")?;
    drop(forwarding);
    move_to_etcd_and_upgrade(&mut guide)?;
    ensure!(guide.blocks.len() == 0, "these blocks did not run: {:?}", guide.blocks);

    let restarts = nodes.run(
        "kubectl get pods --all-namespaces --output \
        'jsonpath={..containerStatuses[*].restartCount} {..initContainerStatuses[*].restartCount}'",
    )?;
    ensure!(restarts.split(' ').all(|count| count == "0"), "containers restarted: {restarts}");
    ensure!(first_games.lines().count() == 2 && nodes.run(games)? == first_games, "{first_games}");

    let _forwarding = PortForward::start(nodes, forward)?;
    crash_loop(nodes)
}

#[test]
#[ignore = "long: needs cgroup v1, and ten minutes"]
fn the_kubernetes_page_works_on_real_pods() -> Result<()> {
    let _slot = slot::take();
    let nodes = KubeCluster::start()?;
    follow_guide(&nodes).inspect_err(|_| eprintln!("{}", nodes.describe()))
}
