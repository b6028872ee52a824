//! Chart rendering and value validation, without a cluster.

use std::collections::BTreeSet;
use std::process::{Command, Output};

use cairn_harness::blocking::Cli;

use super::{HELMS, Helm, charts};
use crate::BINARY;

/// The minimal values for `helm/cairn`.
const CAIRN_VALUES: [&str; 4] = [
    "channels={treasure_hunt/prod}",
    "trust.secret=cairn-trust",
    "etcd.endpoints={http://etcd.cairn:2379}",
    "bridge.secret=cairn-bridge",
];
const RULESET_VALUES: [&str; 1] = ["channel=treasure_hunt/prod"];

/// Runs `helm SUBCOMMAND CHART` with these values, isolated from the machine's configuration.
pub(super) fn helm(helm: Helm, subcommand: &[&str], chart: &str, settings: &[&str]) -> Output {
    let home = tempfile::tempdir().unwrap();
    let mut command = Command::new(helm.program());
    command
        .env("HOME", home.path())
        .env_remove("KUBECONFIG")
        .args(subcommand)
        .arg(charts().join(chart));
    for setting in settings {
        command.args(["--set", setting]);
    }
    command.output().unwrap()
}

pub(super) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[track_caller]
pub(super) fn render(version: Helm, chart: &str, settings: &[&str]) -> String {
    let output = helm(version, &["template", "one", "--namespace", "games"], chart, settings);
    assert!(output.status.success(), "{version:?} {chart}: {}", text(&output.stderr));
    text(&output.stdout)
}

#[test]
#[ignore = "needs helm"]
fn charts_pass_strict_lint() {
    for version in HELMS {
        for (chart, settings) in [("cairn", &CAIRN_VALUES[..]), ("ruleset", &RULESET_VALUES)] {
            let output = helm(version, &["lint", "--strict"], chart, settings);
            assert!(output.status.success(), "{version:?} {chart}: {}", text(&output.stdout));
        }
    }
}

#[test]
#[ignore = "needs helm"]
fn only_controllers_get_webhooks_gates_and_their_secret() {
    let tables = [
        "controllers.secret=urls",
        "controllers.webhooks.ops.url_file=/etc/cairn/outbound/ops",
        "controllers.gates.errors.command=echo $(CAIRN_NAME)",
    ];
    let all = render(Helm::Four, "cairn", &[&CAIRN_VALUES[..], &tables].concat());
    for part in ["CAIRN_WEBHOOKS", "CAIRN_GATES", "u0024(CAIRN_NAME)", "secretName: \"urls\""] {
        assert_eq!(all.matches(part).count(), 1, "{part}: {all}");
    }
}

#[test]
#[ignore = "needs helm"]
fn etcd_password_is_a_file_unless_the_agent_would_refuse_it() {
    for (setting, is_file) in [
        ("env[0].name=OTHER,env[0].value=own", true),
        ("env[0].name=CAIRN_ETCD_PASSWORD,env[0].value=own", false),
    ] {
        let settings = [&CAIRN_VALUES[..], &["etcd.secret=etcd", setting]].concat();
        let all = render(Helm::Four, "cairn", &settings);
        assert_eq!(all.contains("/etc/cairn/etcd/password"), is_file, "{setting}");
        assert_eq!(all.contains("\"CAIRN_ETCD_PASSWORD\""), !is_file, "{setting}");
    }
}

#[test]
#[ignore = "needs helm"]
fn helm_versions_render_identically_and_containers_are_unprivileged() {
    for (chart, settings) in [("cairn", &CAIRN_VALUES[..]), ("ruleset", &RULESET_VALUES)] {
        let [three, four] = HELMS.map(|version| render(version, chart, settings));
        // Helm 4.2 keeps the blank line at the end of a document, and Helm 3 drops it.
        let [three, four] =
            [&three, &four].map(|all| all.split("\n---\n").map(str::trim_end).collect::<Vec<_>>());
        assert_eq!(three, four);
    }
    let all = render(Helm::Four, "cairn", &CAIRN_VALUES);
    let count = |part: &str| all.matches(part).count();
    let containers = count("image: ");
    assert_eq!(containers, 4, "{all}");
    assert_eq!(count("CAIRN_AWAIT_CONTROLLER"), 1, "only the DaemonSet");
    for guard in [
        "allowPrivilegeEscalation: false",
        "readOnlyRootFilesystem: true",
        "capabilities: {drop: [ALL]",
    ] {
        assert_eq!(count(guard), containers, "{guard}");
    }
    assert_eq!(count("add: ["), 1, "only the container that prepares the host directories");
    // Releasing a rule set must not change any pod spec.
    for absent in ["checksum", "RulesetRelease\n", "treasure_hunt-"] {
        assert_eq!(count(absent), 0, "{absent}");
    }
    for kind in ["DaemonSet", "StatefulSet", "PodDisruptionBudget", "NetworkPolicy", "Role"] {
        assert!(all.contains(&format!("kind: {kind}\n")), "{kind}");
    }
}

#[test]
#[ignore = "needs helm"]
fn every_container_variable_is_a_known_setting() {
    let optional = [
        "etcd.endpoints={https://etcd.cairn:2379}",
        "etcd.secret=etcd",
        "etcd.clientCertificate=true",
        "certificates.issuer.name=ca",
        "fleet=0123456789abcdef0123456789abcdef",
        "agents.zone=eu",
        "agents.health.url=tcp://127.0.0.1:7654",
        "agents.shard=s1",
        "agents.labels={test}",
        "agents.seeds={game-1:7601}",
        "agents.sharedDirectory=/run/cairn",
        "etcd.budget=1GiB",
        "metrics.enabled=true",
    ];
    let all = render(Helm::Four, "cairn", &[&CAIRN_VALUES[..], &optional].concat());
    let help = |subcommand: &str| Cli::new(BINARY).ok(&[subcommand, "--help"]);
    let known = help("agent") + &help("bridge");
    let names = all.split(r#"{"name":""#).skip(1).filter_map(|rest| rest.split('"').next());
    let names: BTreeSet<&str> = names.filter(|name| name.starts_with("CAIRN_")).collect();
    assert!(names.len() > 20, "{names:?}");
    for name in names {
        // Values of secrets are not shown.
        let patterns = [format!("[env: {name}="), format!("[env: {name}]")];
        assert!(patterns.iter().any(|pattern| known.contains(pattern)), "{name}");
    }
}

#[test]
#[ignore = "needs helm"]
fn ruleset_chart_renders_one_object_with_chart_version() {
    let all = render(Helm::Three, "ruleset", &RULESET_VALUES);
    assert_eq!(all.matches("kind: ").count(), 1, "{all}");
    assert!(all.contains("kind: RulesetRelease"));
    assert!(all.contains("channel: \"treasure_hunt/prod\"\n  version: \"0.0.0\"\n"), "{all}");
    assert!(!all.contains("override"));
}

#[test]
#[ignore = "needs helm"]
fn allow_breaking_applies_only_to_the_version_that_it_names() {
    for version in HELMS {
        let values = |value| [&RULESET_VALUES[..], &[value]].concat();
        for (value, is_allowed) in [
            ("allowBreaking=0.0.0", true),
            ("allowBreaking=1.4.2", false),
            ("allowBreaking=false", false),
        ] {
            let all = render(version, "ruleset", &values(value));
            assert_eq!(all.contains("allowBreaking: true"), is_allowed, "{all}");
        }
        let bare = helm(version, &["template", "one"], "ruleset", &values("allowBreaking=true"));
        let stderr = text(&bare.stderr);
        assert!(!bare.status.success() && stderr.contains("set allowBreaking=0.0.0"), "{stderr}");
    }
}

#[test]
#[ignore = "needs helm"]
fn invalid_or_missing_values_are_rejected_by_name() {
    let cairn: [(&str, &str); 19] = [
        ("fleet=prod", "/fleet"),
        ("channels=null", "channels"),
        ("channels={treasure_hunt}", "/channels/0"),
        ("trust.secret=", "/trust/secret"),
        ("etcd.endpoints={etcd:2379}", "/etcd/endpoints/0"),
        ("etcd.endpoints={https://etcd:2379}", "etcd.secret is missing"),
        ("bridge.secret=", "/bridge/secret"),
        ("bridge.replicas=none", "/bridge/replicas"),
        ("agents.mode=deployment", "/agents/mode"),
        ("agents.resources.cpu=1", "/agents/resources"),
        ("agents.health.url=game:80", "/agents/health/url"),
        ("agents.health.interval=10s", "/agents/health/interval"),
        ("agents.health.url=tcp://game:80,agents.health.command=ping", "both url and command"),
        ("environment=prod", "environment"),
        ("controllers.replicas=6", "/controllers/replicas"),
        ("image.digest=latest", "/image/digest"),
        ("metrics.port=7601", "/metrics/port"),
        ("agents.sharedDirectory=/run", "/agents/sharedDirectory"),
        ("agents.mode=sidecar,agents.sharedDirectory=/run/cairn", "requires agents.mode daemonset"),
    ];
    let ruleset =
        [("channel=", "/channel"), ("version=1.0.0", "version"), ("steps={all}", "/steps/0")];
    let cairn = cairn.map(|(invalid, expected)| ("cairn", &CAIRN_VALUES[..], invalid, expected));
    let ruleset =
        ruleset.map(|(invalid, expected)| ("ruleset", &RULESET_VALUES[..], invalid, expected));
    for version in HELMS {
        for (chart, valid, invalid, expected) in cairn.iter().chain(&ruleset) {
            let output =
                helm(version, &["template", "one"], chart, &[valid, &[*invalid][..]].concat());
            let stderr = text(&output.stderr);
            assert!(!output.status.success(), "{version:?} accepts {invalid}");
            assert!(stderr.contains(expected), "{version:?} {invalid}: {stderr}");
        }
    }
}
