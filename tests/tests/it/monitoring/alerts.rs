//! Unit tests of the alert rules, run by `promtool test rules`.
//!
//! Each case injects faults into one of two healthy fleets for part of an hour, and lists every alert that
//! fires in that hour. Each must fire once for the fleet, not before the fault, and must resolve after it.

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::Result;
use cairn_types::health::{Code, Severity};
use serde_json::{Value, json};

use super::{monitoring_file, promtool};

/// The nodes of the faulty fleet.
const FLEET: &[&str] = &["controller", "agent-1", "agent-2"];
const AGENTS: &[&str] = &["agent-1", "agent-2"];
/// Another fleet in the same job. It has the same channel, at a higher generation.
const OTHER: &[&str] = &["other-1", "other-2"];
/// The minutes of a sustained fault.
const LONG: Range<usize> = 10..30;
const MINUTES: usize = 60;

const GENERATION: &str = r#"cairn_generation{channel="hunt/prod"}"#;
const DESIRED: &str = r#"cairn_desired_generation{channel="hunt/prod"}"#;
const REJECTED: &str = r#"cairn_version_rejected{channel="hunt/prod"}"#;
const UNREACHABLE: &str = r#"cairn_blocked{kind="coordinator_unreachable"}"#;
const STALLED: &str = r#"cairn_blocked{kind="rollout_stalled"}"#;
const EXPIRING: &str = r#"cairn_blocked{kind="certificate_expiring"}"#;
const NO_KEY: &str = r#"cairn_blocked{kind="no_controller_key"}"#;
const FINISHED: &str = r#"cairn_game_requests_total{channel="hunt/prod",state="finished"}"#;
const FAILED: &str = r#"cairn_game_requests_total{channel="hunt/prod",state="failed"}"#;
const ROLLOUT: &str = r#"cairn_rollout_running{channel="hunt/prod"}"#;
const REPLACEMENT: &str = r#"cairn_node_info{fleet="a",pod="replacement"}"#;
const EXPIRY: &str = "cairn_certificate_expiry_timestamp_seconds";
/// Wildcard for every series of a node.
const ALL: &str = "*";
/// The sample that ends a series.
const STALE: &str = "stale";

/// Replaces the samples of a series on some nodes during some minutes. Later faults take precedence.
type Fault = (&'static [&'static str], &'static str, &'static str, Range<usize>);

/// A case's name, its faults, and the alerts that fire without the prefix `Cairn`.
type Case = (&'static str, Vec<Fault>, &'static [&'static str]);

/// Returns the series that counts the findings of a code.
fn finding(code: Code) -> &'static str {
    let (name, severity) = (code.name(), code.severity().name());
    format!(r#"cairn_findings{{code="{name}",severity="{severity}"}}"#).leak()
}

/// Returns the fault that the controller lists a finding.
fn listed(code: Code) -> Fault {
    (&FLEET[..1], finding(code), "1", LONG)
}

#[rustfmt::skip]
fn cases() -> Vec<Case> {
    let down = |nodes| vec![(nodes, ALL, STALE, LONG), (nodes, "up", "0", LONG)];
    let release = |faults: &[Fault]| {
        let released = [(FLEET, DESIRED, "8", LONG), (&FLEET[..1], GENERATION, "8", LONG)];
        [&released, faults].concat()
    };
    let outage = |minutes: Range<usize>| vec![
        (FLEET, "cairn_coordinator_reachable", "0", minutes.clone()),
        (FLEET, "cairn_has_leader", "0", minutes.clone()),
        (FLEET, finding(Code::CoordinatorUnreachable), "1", minutes.clone()),
        (FLEET, UNREACHABLE, "1", minutes),
    ];
    let starts = |node, at: usize| [
        (node, ALL, STALE, 0..at + 2),
        (node, "up", "0", at..at + 2),
        (node, "cairn_ready", "0", at + 2..at + 6),
        (node, finding(Code::SeedUnreachable), "1", at + 2..at + 6),
        (node, "cairn_members", "0", at + 2..at + 6),
    ];
    // Each agent's finished and failed requests a minute, during the fault.
    let requests = |finished: usize, failed: usize| {
        let rise = |name, rate: usize| LONG.map(move |at| -> Fault {
            (AGENTS, name, (rate * (at - LONG.start)).to_string().leak(), at..MINUTES + 1)
        });
        Vec::from_iter(rise(FINISHED, finished).chain(rise(FAILED, failed)))
    };
    vec![
        ("healthy", vec![], &[]),
        ("nothing is scraped", vec![(FLEET, ALL, STALE, LONG), (OTHER, ALL, STALE, LONG)], &["NoMetrics"]),
        ("agents are down", down(AGENTS), &["AgentsDown"]),
        ("a rolling restart", vec![(&FLEET[..1], "up", "0", 10..14), (AGENTS, "up", "0", 14..18)], &[]),
        ("pods start in turn", [starts(&AGENTS[..1], 10), starts(&AGENTS[1..], 14)].concat(), &[]),
        ("no version", vec![(AGENTS, "cairn_ready", "0", LONG), listed(Code::SeedUnreachable)], &["AgentsNotReady"]),
        ("isolated agents miss a release", release(&[(AGENTS, "cairn_members", "0", LONG), listed(Code::SeedUnreachable), listed(Code::CoordinatorUnreachable)]), &["AgentsIsolated"]),
        ("a fleet of one", vec![(AGENTS, ALL, STALE, 0..20), (&FLEET[..1], "cairn_members", "0", 0..21)], &[]),
        ("full disks miss a release", release(&[(AGENTS, "cairn_disk_full", "1", LONG), listed(Code::DiskFull)]), &["DiskFull"]),
        ("renewal is overdue", vec![(FLEET, EXPIRING, "1", LONG), listed(Code::CertificateExpiring)], &["CertificateExpiring"]),
        ("a short-lived certificate", vec![(FLEET, EXPIRY, "7200", LONG)], &[]),
        (
            "a certificate expires within hours",
            vec![(FLEET, EXPIRING, "1", LONG), (FLEET, EXPIRY, "7200", LONG)],
            &["CertificateExpiring", "CertificateExpiryImminent"],
        ),
        ("etcd is down", outage(LONG), &["CoordinatorUnreachable"]),
        ("etcd restarts", outage(10..13), &[]),
        ("some nodes do not reach etcd", vec![(AGENTS, "cairn_coordinator_reachable", "0", LONG)], &[]),
        ("no leader", vec![(FLEET, "cairn_has_leader", "0", LONG)], &["NoLeader"]),
        ("an election", vec![(FLEET, "cairn_has_leader", "0", 10..12)], &[]),
        ("two coordinators", vec![(AGENTS, "cairn_is_leader", "1", LONG), listed(Code::TwoCoordinators)], &["SeveralLeaders"]),
        ("one leader", vec![(&FLEET[..1], "cairn_is_leader", "1", LONG)], &[]),
        (
            "a pod is replaced while nodes reject a version",
            release(&[(AGENTS, REJECTED, "1", LONG), (&AGENTS[..1], REPLACEMENT, "1", 12..20)]),
            &["VersionRejected"],
        ),
        ("not durable", vec![(FLEET, "cairn_not_durable", "1", LONG), listed(Code::NotDurable)], &["DecisionNotDurable"]),
        ("durable soon", vec![(FLEET, "cairn_not_durable", "1", 10..12)], &[]),
        ("no controller key", vec![(FLEET, NO_KEY, "1", LONG), listed(Code::NoControllerKey)], &["RolloutsBlocked"]),
        ("a stalled rollout", vec![(FLEET, STALLED, "1", LONG), listed(Code::RolloutStalled)], &["RolloutStalled"]),
        ("a failed canary", vec![(&FLEET[..1], "cairn_automatic_rollbacks_total", "1", LONG)], &["RolloutRolledBack"]),
        ("a rejected version", release(&[(AGENTS, REJECTED, "1", LONG), listed(Code::VersionRejected)]), &["VersionRejected"]),
        ("a missed release", release(&[listed(Code::MemberLagging)]), &["NodesBehind"]),
        ("another fleet's alert hides nothing", vec![(OTHER, REJECTED, "1", LONG), listed(Code::VersionRejected)], &["Problems", "VersionRejected"]),
        ("another cause's alert hides nothing", vec![(AGENTS, REJECTED, "1", LONG), listed(Code::MemberLagging)], &["Problems", "VersionRejected"]),
        (
            "restarts do not hide a member that is down",
            LONG.step_by(3).map(|at| (AGENTS, "up", "0", at..at + 1)).chain([listed(Code::MemberDown)]).collect(),
            &["Warnings"],
        ),
        (
            "hosts reboot and catch up",
            vec![(AGENTS, "up", "0", 10..14), (FLEET, finding(Code::MemberDown), "2", 10..14), (FLEET, finding(Code::MemberLagging), "2", 14..18)],
            &[],
        ),
        ("a partition hides a release", release(&[(AGENTS, DESIRED, "7", LONG)]), &["NodesBehind"]),
        ("a slow download", release(&[(AGENTS, GENERATION, "8", 12..30)]), &[]),
        ("consumer gaps", vec![(AGENTS, "cairn_consumer_gaps_total", "1", LONG)], &["EventsLost"]),
        ("dead letters", vec![(AGENTS, "cairn_events_set_aside", "4", LONG), listed(Code::DeadLetters)], &["EventsDeadLettered"]),
        ("a crash loop", vec![(FLEET, finding(Code::CrashLoop), "2", LONG)], &["Problems"]),
        ("a finding with an alert of its own", [down(AGENTS), vec![(&FLEET[..1], finding(Code::MemberDown), "2", LONG)]].concat(), &["AgentsDown"]),
        ("a host that is not scraped is down", vec![(FLEET, finding(Code::MemberDown), "1", LONG)], &["Warnings"]),
        ("a game is gone", vec![(FLEET, finding(Code::GameGone), "1", LONG)], &["GameWarnings"]),
        ("a host's only game is gone", vec![(FLEET, r#"cairn_findings{code="game_gone",severity="problem"}"#, "1", LONG)], &["GameWarnings"]),
        ("a game hangs", vec![listed(Code::GameHung)], &["GameWarnings"]),
        ("an agent has stopped", vec![(FLEET, r#"cairn_findings{code="agent_stopped",severity="problem"}"#, "1", LONG)], &["Warnings"]),
        ("a wrong clock", vec![(FLEET, finding(Code::ClockOffset), "1", LONG)], &["ClockOffset"]),
        ("a clock that is corrected at boot", vec![(FLEET, finding(Code::ClockOffset), "1", 10..12)], &[]),
        ("a certificate for etcd", vec![listed(Code::CertificateRenewal)], &["Warnings"]),
        ("requests fail", requests(50, 20), &["RequestsFailing"]),
        ("a few requests fail", requests(1_000, 20), &[]),
        ("a quiet service fails", vec![(AGENTS, FAILED, "2", 10..MINUTES + 1)], &[]),
        ("requests fail in a rollout", [requests(50, 20), vec![(FLEET, ROLLOUT, "1", 8..32)]].concat(), &[]),
        ("a diverged node", vec![(FLEET, finding(Code::Diverged), "1", LONG)], &["Warnings"]),
        ("a match postpones a reload", vec![(FLEET, finding(Code::ReloadPending), "1", LONG)], &["ServersNotUpdated"]),
    ]
}

/// Returns an hour of samples for every series of a node.
fn series(node: &str, faults: &[Fault]) -> Vec<Value> {
    let (info, generation) = match OTHER.contains(&node) {
        true => (r#"cairn_node_info{fleet="b"}"#, "50"),
        false => (r#"cairn_node_info{fleet="a"}"#, "7"),
    };
    let ones = ["up", info, "cairn_ready", "cairn_coordinator_reachable", "cairn_has_leader"];
    let zeros = [REJECTED, UNREACHABLE, STALLED, EXPIRING, NO_KEY, FINISHED, FAILED, ROLLOUT]
        .into_iter()
        .chain([
            "cairn_is_leader",
            "cairn_disk_full",
            "cairn_not_durable",
            "cairn_events_set_aside",
            "cairn_automatic_rollbacks_total",
            "cairn_consumer_gaps_total",
        ]);
    let others = [
        (GENERATION, generation),
        (DESIRED, generation),
        ("cairn_members", "2"),
        (EXPIRY, "500000"),
        (REPLACEMENT, STALE),
    ];
    let healthy = ones.map(|name| (name, "1")).into_iter().chain(zeros.map(|name| (name, "0")));
    let findings = faults.iter().map(|(_, name, ..)| (*name, "0"));
    let findings: BTreeSet<_> =
        findings.filter(|(name, _)| name.starts_with("cairn_findings")).collect();
    let with_faults = |(name, healthy): (&str, &str)| {
        let mut samples = vec![healthy; MINUTES + 1];
        for (nodes, faulty, sample, minutes) in faults {
            if nodes.contains(&node) && [name, ALL].contains(faulty) {
                samples[minutes.clone()].fill(sample);
            }
        }
        let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
        let series = format!(r#"{name}{{job="cairn",namespace="games",instance="{node}",{labels}"#);
        json!({"series": series, "values": samples.join(" ")})
    };
    healthy.chain(others).chain(findings).map(with_faults).collect()
}

fn test((name, faults, alerts): &Case) -> Value {
    const FIRING: &str = r#"ALERTS{alertstate="firing"}"#;
    let input: Vec<_> = FLEET.iter().chain(OTHER).flat_map(|node| series(node, faults)).collect();
    let once = |alert| json!({"labels": format!(r#"{{alertname="Cairn{alert}"}}"#), "value": 1});
    // A failure prints the expression, but not the test's name.
    let check = |minute: usize, expr: &str, expected: Vec<Value>| {
        let expr = format!("{expr} # {name}");
        json!({"eval_time": format!("{minute}m"), "expr": expr, "exp_samples": expected})
    };
    let fired = format!("count by (alertname) (max_over_time({FIRING}[{MINUTES}m]))");
    let checks = [
        check(LONG.start - 1, FIRING, Vec::new()),
        check(MINUTES, &fired, alerts.iter().map(once).collect()),
        check(MINUTES, FIRING, Vec::new()),
    ];
    json!({"interval": "1m", "input_series": input, "promql_expr_test": checks})
}

#[test]
#[ignore = "needs promtool"]
fn each_fault_fires_only_its_alerts_once() -> Result<()> {
    let rules = monitoring_file("alerts.yaml");
    promtool("check rules --lint-fatal input", &std::fs::read_to_string(&rules)?)?;
    let tests: Vec<Value> = cases().iter().map(test).collect();
    promtool("test rules input", &json!({"rule_files": [rules], "tests": tests}).to_string())
}

#[test]
#[ignore = "needs promtool"]
fn one_alert_names_the_hosts_in_its_description() -> Result<()> {
    let constant = |series: String| json!({"series": series, "values": "1x20"});
    let input = ["a", "b"].map(|name| {
        let node = format!(r#"job="cairn",instance="{name}""#);
        [
            format!(r#"cairn_node_info{{{node},name="{name}",fleet="f"}}"#),
            format!("cairn_disk_full{{{node}}}"),
            format!(r#"cairn_findings{{{node},code="clock_offset",severity="problem"}}"#),
            format!(r#"cairn_finding_host_info{{{node},code="clock_offset",host="pod-7"}}"#),
            format!(r#"cairn_finding_host_info{{{node},code="clock_offset",host="only-{name}"}}"#),
        ]
        .map(constant)
    });
    let alert = |name, mut labels: Value, summary, description| {
        (labels["job"], labels["fleet"]) = (json!("cairn"), json!("f"));
        let annotations = json!({"summary": summary, "description": description});
        json!({"eval_time": "9m", "alertname": name, "exp_alerts": [{"exp_labels": labels, "exp_annotations": annotations}]})
    };
    let alerts = [
        alert(
            "CairnDiskFull",
            json!({"severity": "critical"}),
            "2 Cairn agent(s) have a full disk.",
            "On a, b. They refuse events and new versions. `cairn status` names them. Free space on the volume of the \
             state directory, or lower `event_log`. The agents resume without a restart.",
        ),
        alert(
            "CairnClockOffset",
            json!({"severity": "warning", "code": "clock_offset"}),
            "The clocks of 1 Cairn host(s) are wrong by more than a minute.",
            "On pod-7. Timers and scheduled values begin at the wrong time there. `cairn status` gives each offset. \
             Repair the time synchronization; the agents need no restart.",
        ),
    ];
    let test = json!({"interval": "1m", "input_series": input.concat(), "alert_rule_test": alerts});
    let file = json!({"rule_files": [monitoring_file("alerts.yaml")], "tests": [test]});
    promtool("test rules input", &file.to_string())
}

/// Only one node lists the findings, and every other metric is healthy. Each alert must name its code.
#[test]
#[ignore = "needs promtool"]
fn every_code_that_fails_the_check_fires_an_alert() -> Result<()> {
    let codes = Code::ALL.iter().copied().filter(|code| code.severity() != Severity::Warning);
    let faults: Vec<_> = codes.clone().map(listed).collect();
    let input: Vec<_> = FLEET.iter().flat_map(|node| series(node, &faults)).collect();
    let once = |code: Code| json!({"labels": format!(r#"{{code="{}"}}"#, code.name()), "value": 1});
    let all: Vec<_> = codes.map(once).collect();
    let expr = r#"count by (code) (ALERTS{alertstate="firing",severity!="info"})"#;
    let checks =
        [(LONG.start + 1, &[][..]), (LONG.start + 7, &all), (LONG.end - 1, &all), (LONG.end, &[])];
    let checks = checks.map(|(minute, expected)| {
json!({"eval_time": format!("{minute}m"), "expr": expr, "exp_samples": expected})
});
    let test = json!({"interval": "1m", "input_series": input, "promql_expr_test": checks});
    let file = json!({"rule_files": [monitoring_file("alerts.yaml")], "tests": [test]});
    promtool("test rules input", &file.to_string())
}

#[test]
fn every_alert_has_a_case_a_severity_an_action_and_documentation() -> Result<()> {
    let rules = std::fs::read_to_string(monitoring_file("alerts.yaml"))?;
    let page = concat!(
        include_str!("../../../../docs/monitoring.md"),
        include_str!("../../../../docs/monitoring-reference.md")
    );
    let mut alerts = BTreeSet::new();
    for rule in rules.split("- alert: Cairn").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        let severity = ["info", "warning", "critical"]
            .into_iter()
            .find(|one| rule.contains(&format!("severity: {one}")));
        let row = format!("| `Cairn{name}` | {} |", severity.unwrap_or("no severity"));
        assert!(page.contains(&row), "docs/monitoring-reference.md lacks {row}");
        assert!(rule.contains("summary: ") && rule.contains("description: "), "{rule}");
        alerts.insert(name);
    }
    assert_eq!(alerts, cases().iter().flat_map(|(.., alerts)| alerts.iter().copied()).collect());
    Ok(())
}
