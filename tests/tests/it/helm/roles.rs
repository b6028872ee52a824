//! The pods that each combination of values renders, and the secrets that each of them gets.

use std::process::{Command, Output};

use super::charts::{helm, render, text};
use super::{HELMS, Helm, charts};

const REQUIRED: &str = "channels={treasure_hunt/prod},trust.secret=trust,bridge.secret=bridge";
const ETCD: &str = "etcd.endpoints={https://etcd.cairn:2379},etcd.secret=etcd-login";
const SEEDS: &str = "cairn.agents.seeds={cairn-controllers.cairn.svc:7601}";

/// The only object of this kind.
#[track_caller]
fn object<'a>(all: &'a str, kind: &str) -> &'a str {
    let line = format!("\nkind: {kind}\n");
    let found: Vec<&str> = all.split("\n---\n").filter(|one| one.contains(&line)).collect();
    assert_eq!(found.len(), 1, "{kind} in {all}");
    found[0]
}

/// Whether the pod gets `controller.key` and etcd's settings; it must be all of them or none.
#[track_caller]
fn uses_etcd(pod: &str) -> bool {
    let found =
        ["controller.key", "CAIRN_ETCD_ENDPOINTS", "etcd-login"].map(|one| pod.contains(one));
    assert!(found == [true; 3] || found == [false; 3], "{found:?} in {pod}");
    found[0]
}

/// Renders `helm/game` with the chart of this checkout as its dependency.
fn render_game(version: Helm, arguments: &[&str]) -> Output {
    let dir = tempfile::tempdir().unwrap();
    assert!(Command::new("cp").arg("-r").arg(charts()).arg(dir.path()).status().unwrap().success());
    let run = |subcommand: &[&str], arguments: &[&str]| {
        let mut command = Command::new(version.program());
        command.env("HOME", dir.path()).env_remove("KUBECONFIG");
        command.args(subcommand).arg(dir.path().join("helm/game")).args(arguments).output().unwrap()
    };
    let fetched = run(&["dependency", "update"], &[]);
    assert!(fetched.status.success(), "{}", text(&fetched.stderr));
    let required = "image=game:1,cairn.channels={treasure_hunt/prod},cairn.trust.secret=trust";
    run(&["template", "one"], &[&["--set", required], arguments].concat())
}

#[track_caller]
fn render_game_with(version: Helm, settings: &str) -> String {
    let output = render_game(version, &["--set", settings]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

/// Renders `helm/game` with the content of a values file.
pub(crate) fn render_game_values(values: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values).unwrap();
    let output =
        render_game(Helm::Four, &["--set", SEEDS, "--values", file.path().to_str().unwrap()]);
    assert!(output.status.success(), "{}", text(&output.stderr));
    text(&output.stdout)
}

#[test]
#[ignore = "needs helm"]
fn only_controllers_get_the_controller_key_and_etcd() {
    for version in HELMS {
        let all = render(version, "cairn", &[REQUIRED, ETCD]);
        let (controllers, agents) = (object(&all, "StatefulSet"), object(&all, "DaemonSet"));
        assert!(uses_etcd(controllers) && !uses_etcd(agents));
        assert!(controllers.contains("replicas: 3") && controllers.contains("args: [bridge]"));
        assert!(!controllers.contains("volumeClaimTemplates"));
        assert!(agents.contains("one-controllers.games.svc:7601"));
    }
}

#[test]
#[ignore = "needs helm"]
fn a_daemonset_keeps_its_state_on_the_node_for_each_fleet() {
    let fleet = "0123456789ab";
    let (named, unnamed) = (format!("fleet={fleet}cdef0123456789abcdef"), "fleet=");
    let default =
        |name| format!("hostPath: {{path: /var/lib/cairn-agents/{name}, type: DirectoryOr");
    for (setting, volume, is_prepared) in [
        (&*named, default(fleet), true),
        (unnamed, default("games.one"), true),
        ("agents.hostDirectory=/own", r#"hostPath: {path: "/own", type: Directory}"#.into(), false),
        ("agents.hostDirectory=none", "emptyDir".into(), false),
    ] {
        let all = render(Helm::Four, "cairn", &[REQUIRED, setting]);
        let agents = object(&all, "DaemonSet");
        assert!(agents.contains(&format!("name: cairn-state, {volume}")), "{agents}");
        assert_eq!(agents.contains("--release=/var/lib/cairn-agents/games.one"), is_prepared);
        assert_eq!(agents.contains("initContainers"), is_prepared, "{agents}");
        assert_eq!(agents.contains(&format!("--fleet={fleet}")), setting == named);
    }
}

#[test]
#[ignore = "needs helm"]
fn controllers_serve_the_channels_unless_that_is_turned_off() {
    for (value, serves) in [("true", true), ("null", true), ("false", false)] {
        let setting = format!("controllers.serveChannels={value}");
        let all = render(Helm::Four, "cairn", &[REQUIRED, &setting]);
        assert_eq!(object(&all, "StatefulSet").contains("CAIRN_CHANNELS"), serves);
        assert!(
            object(&all, "DaemonSet").contains("CAIRN_CHANNELS") && !all.contains("CAIRN_FLEET")
        );
    }
}

#[test]
#[ignore = "needs helm"]
fn files_and_health_probes_reach_only_the_agents_of_games() {
    let env = "env[0].name=CAIRN_FILES,env[0].value=/run/cairn/files,\
               env[1].name=CAIRN_ON_ACTIVATE,env[1].value=reload,env[2].name=TZ,env[2].value=UTC,\
               env[3].name=CAIRN_INSTANCES,env[3].value=/etc/instances.toml";
    for version in HELMS {
        let all = render(version, "cairn", &[REQUIRED, env, "agents.health.command=check"]);
        let (controllers, agents) = (object(&all, "StatefulSet"), object(&all, "DaemonSet"));
        for name in ["CAIRN_FILES", "CAIRN_ON_ACTIVATE", "CAIRN_INSTANCES", "CAIRN_HEALTH_COMMAND"]
        {
            assert!(agents.contains(name) && !controllers.contains(name), "{name}");
        }
        assert!(controllers.contains("CAIRN_NO_GAMES") && controllers.contains("UTC"));

        let pod =
            render_game_with(version, &format!("{SEEDS},cairn.agents.health.url=tcp://game:1"));
        assert!(pod.contains(r#"HEALTH_URL","value":"tcp://game:1""#), "{pod}");
        assert!(!pod.contains("HEALTH_FAILURES"), "{pod}");
    }
}

#[test]
#[ignore = "needs helm"]
fn without_etcd_there_is_one_embedded_controller_on_a_volume() {
    for version in HELMS {
        let all = render(version, "cairn", &[REQUIRED]);
        for part in ["replicas: 1", "CAIRN_EMBEDDED", "volumeClaimTemplates"] {
            assert!(object(&all, "StatefulSet").contains(part), "{part}");
        }
        assert!(!object(&all, "DaemonSet").contains("CAIRN_EMBEDDED"));
        assert!(!all.contains("PodDisruptionBudget"), "it would block every node drain");
        let joining = "agents.seeds={other:7601},bridge.enabled=false";
        assert!(!render(version, "cairn", &[REQUIRED, joining]).contains("CAIRN_EMBEDDED"));
        for (invalid, hint) in [
            ("controllers.replicas=3", "without etcd there is one embedded controller"),
            ("controllers.replicas=0", "the bridge needs a controller"),
            ("controllers.replicas=0,bridge.enabled=false", "agents.seeds is missing"),
        ] {
            let stderr =
                text(&helm(version, &["template", "one"], "cairn", &[REQUIRED, invalid]).stderr);
            assert!(stderr.contains(hint), "{invalid}: {stderr}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn without_controllers_agents_use_etcd_unless_they_have_seeds() {
    let none = [REQUIRED, ETCD, "controllers.replicas=0"];
    let all = render(Helm::Four, "cairn", &none);
    assert!(uses_etcd(object(&all, "DaemonSet")) && !all.contains("StatefulSet"));
    let all = render(Helm::Four, "cairn", &[&none[..], &["agents.seeds={a:7601}"]].concat());
    assert!(!uses_etcd(object(&all, "DaemonSet")));
    assert!(uses_etcd(object(&all, "Deployment")), "the bridge needs a controller");

    let etcd = ETCD.replace("etcd.e", "cairn.etcd.e").replace("etcd.s", "cairn.etcd.s");
    assert!(uses_etcd(&render_game_with(Helm::Four, &etcd)));
    assert!(!uses_etcd(&render_game_with(Helm::Four, &format!("{etcd},{SEEDS}"))));
    // A controller needs its own event stream, so it cannot be ephemeral.
    assert!(
        !render_game_with(Helm::Four, &etcd).contains("CAIRN_EPHEMERAL")
            && !all.contains("CAIRN_EPHEMERAL")
    );
    assert!(render_game_with(Helm::Four, SEEDS).contains("CAIRN_EPHEMERAL"));
}

#[test]
#[ignore = "needs helm"]
fn game_waits_for_sidecar_rules_unless_opted_out() {
    let startup = |all: &str| {
        let probe = all.split("startupProbe:").nth(1).and_then(|rest| rest.lines().nth(1));
        probe.unwrap().to_owned()
    };
    for version in HELMS {
        let all = render_game_with(version, SEEDS);
        assert_eq!(all.matches("\nkind: ").count(), 1, "the subchart adds no object: {all}");
        assert!(!all.contains("shareProcessNamespace"), "it exposes the agent's keys");
        let offsets =
            ["initContainers:", "name: cairn-agent", "restartPolicy: Always", "name: game"];
        let offsets = offsets.map(|part| all.find(part));
        assert!(offsets.is_sorted() && offsets[0].is_some(), "{offsets:?}\n{all}");
        assert!(startup(&all).contains("/readyz"));
        let eager =
            render_game_with(version, &format!("{SEEDS},cairn.agents.startWithoutRules=true"));
        assert!(!eager.contains("/readyz") && startup(&eager).contains("/livez"));
        let old = render_game(version, &["--set", SEEDS, "--kube-version", "1.28"]);
        assert!(!old.status.success() && text(&old.stderr).contains("1.29"));
    }
}

#[test]
#[ignore = "needs helm"]
fn the_guides_sidecar_has_a_small_log_and_requests_storage() {
    let guide = include_str!("../../../../docs/kubernetes.md");
    let (_, rest) = guide.split_once("cat > game.yaml <<'END'\n").unwrap();
    let all = render_game_values(rest.split_once("END\n").unwrap().0);
    let pod = object(&all, "Deployment");
    for part in [
        r#"{"name":"CAIRN_EVENT_LOG","value":"8MiB"}"#,
        r#"{"name":"CAIRN_KEEP_EVENTS","value":"10m"}"#,
        r#""requests":{"cpu":"50m","ephemeral-storage":"256Mi","memory":"64Mi"}"#,
    ] {
        assert!(pod.contains(part), "{part} in {pod}");
    }
}

#[test]
#[ignore = "needs helm"]
fn the_common_values_reach_every_pod() {
    let digest = format!("sha256:{}", "ab".repeat(32));
    let pinned = format!("image.digest={digest}");
    let values = [
        "env[0].name=RUST_LOG",
        "env[0].value=debug",
        "podAnnotations.note=yes",
        "podLabels.team=loot",
        "priorityClassName=high",
        "image.pullSecrets={registry}",
        &pinned,
    ];
    let no_init = "agents.hostDirectory=none";
    let all = render(Helm::Four, "cairn", &[&[REQUIRED, no_init], &values[..]].concat());
    let game_values = values.map(|value| format!("cairn.{value}")).join(",");
    let game = render_game_with(Helm::Four, &format!("{SEEDS},{game_values}"));
    for (pod, containers) in
        [(object(&all, "StatefulSet"), 2), (object(&all, "DaemonSet"), 1), (&game, 1)]
    {
        for part in ["note: \"yes\"", "team: loot", "priorityClassName: high", "- name: registry"] {
            assert!(pod.contains(part), "{part} in {pod}");
        }
        // The value replaces the chart's own variable.
        for part in ["RUST_LOG", r#""value":"debug""#, &format!("@{digest}")] {
            assert_eq!(pod.matches(part).count(), containers, "{part} in {pod}");
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn the_monitoring_objects_embed_the_tested_files() {
    let enabled = "metrics.podMonitor.enabled=true,metrics.alerts.enabled=true,\
                   metrics.dashboard.enabled=true";
    let all = render(Helm::Four, "cairn", &[REQUIRED, enabled]);
    for (kind, file, indent) in
        [("PrometheusRule", "alerts.yaml", 2), ("ConfigMap", "dashboard.json", 4)]
    {
        let content =
            std::fs::read_to_string(charts().join("cairn/monitoring").join(file)).unwrap();
        let indented = content.trim().replace('\n', &format!("\n{}", " ".repeat(indent)));
        assert!(object(&all, kind).contains(&indented), "{kind}");
    }
    assert!(object(&all, "PodMonitor").contains("port: cairn-metrics"));
    for pod in ["StatefulSet", "DaemonSet"].map(|kind| object(&all, kind)) {
        assert!(pod.contains("name: cairn-metrics") && pod.contains("cairn.rules/release: one"));
    }
}
