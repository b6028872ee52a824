//! Checks of the agent and its peers. Pure: derives the checks from the agent's status.

use cairn_control::archive::identity;
use cairn_types::blocker::BlockerKind;
use cairn_types::channels::Channel;
use cairn_types::durability::{Durability, StateKind};
use cairn_types::status::{
    ChannelStatus, CoordinatorStatus, FETCH_CODE, LogStatus, MemberState, MemberStatus,
    NO_ANSWER_YET, Rejection, Status, TEMPLATE_CODE, is_reload_fault, is_transient,
};

use super::Check;

/// Tolerated clock skew. The measurement includes message latency.
const SKEW_MS_MAX: i64 = 2_000;

pub(super) fn run(status: &Status, records: &[Channel], seeds_count: usize) -> Vec<Check> {
    let mut checks = vec![Check::ok("agent", format!("{} is reachable", status.name))];
    checks.extend(status.channels.iter().map(|one| channel(one, records)));
    checks.extend(status.channels.iter().filter_map(drift));
    checks.extend(members(status, seeds_count));
    checks.push(clock(&status.members));
    checks.push(log(status));
    if status.blockers.iter().all(|one| one.kind != BlockerKind::ForeignFleet) {
        checks.extend(coordinator(&status.coordinator));
    }
    checks.extend(status.durability.iter().flat_map(durability));
    let blockers = status.blockers.iter();
    checks.extend(blockers.map(|one| Check::finding("blocked", &one.cause, &one.fix)));
    checks
}

fn channel(channel: &ChannelStatus, records: &[Channel]) -> Check {
    const CHECK: &str = "channels";
    let name = &channel.channel;
    let desired = channel.desired.as_deref().unwrap_or("nothing");
    let active = channel.active.as_deref().unwrap_or("nothing");
    match &channel.rejected {
        Some(Rejection { code, reason }) if code == FETCH_CODE => Check::finding(
            CHECK,
            format!("{name}: {desired} cannot be fetched: {reason}"),
            "start a member that has it, or publish it again; the agent retries automatically",
        ),
        Some(one) if one.is_pending() => {
            Check::ok(CHECK, format!("{name}: {desired} is pending: {}", one.reason))
        }
        Some(Rejection { code, reason }) if code == TEMPLATE_CODE => Check::finding(
            CHECK,
            format!("{name}: {desired} cannot be rendered here ({code}): {reason}"),
            "correct this host's variables or secrets and restart the agent, or `cairn rollback`",
        ),
        Some(Rejection { code, reason }) if is_transient(code) => Check::finding(
            CHECK,
            format!("{name}: {desired} is not live here yet: {reason} ({code})"),
            format!(
                "{active} stays live; fix the cause on this machine, and the agent retries \
                 automatically"
            ),
        ),
        Some(Rejection { code, reason }) if is_reload_fault(code) => Check::finding(
            CHECK,
            format!("{name}: the files of {active} are current, but {reason} ({code})"),
            "fix the cause, and the agent retries within 5 minutes; or `cairn rollback`",
        ),
        Some(Rejection { code, reason }) => Check::finding(
            CHECK,
            format!("{name}: {desired} was rejected here ({code}): {reason}"),
            format!("{active} stays live; publish a corrected version, or `cairn rollback`"),
        ),
        None if channel.generation == 0 => {
            Check::ok(CHECK, format!("{name}: nothing was ever released"))
        }
        None if channel.active_generation < channel.generation => {
            Check::ok(CHECK, format!("{name}: {active} is live, {desired} is pending"))
        }
        None => {
            let record = records.iter().find(|record| record.channel == *name);
            let mut rollback = channel.staged.clone();
            rollback.retain(|version| {
                version != active
                    && record.is_some_and(|record| {
                        record.quarantined.iter().all(|one| one.version != *version)
                    })
            });
            let rollback = match rollback.len() {
                0 => String::new(),
                _ => format!("; ready to roll back to {}", rollback.join(", ")),
            };
            Check::ok(CHECK, format!("{name}: {active} is live{rollback}"))
        }
    }
}

fn drift(channel: &ChannelStatus) -> Option<Check> {
    Some(Check::finding(
        "files",
        format!("{} has drift: {}", channel.channel, channel.drift.as_ref()?),
        "correct any missing value and restart the agent, which restores the files and keeps a copy; \
         list files that the server writes in `rewritten` or --rewritten-files",
    ))
}

fn members(status: &Status, seeds_count: usize) -> Vec<Check> {
    const CHECK: &str = "members";
    let mut checks = Vec::new();
    if let Some(refused) = &status.keys.refused {
        checks.push(Check::finding(
            CHECK,
            format!("other nodes trust a different root key: {refused}"),
            "compare `cairn keys show` on the trust directories of two hosts",
        ));
    }
    checks.extend(
        status.foreign_peer.iter().map(|cause| Check::finding(CHECK, cause, identity::FIX)),
    );
    let (offline, members): (Vec<_>, Vec<_>) =
        status.members.iter().partition(|member| member.down_ms.is_some());
    let down: Vec<_> =
        offline.into_iter().filter(|member| member.state != MemberState::Stopped).collect();
    if !down.is_empty() {
        let names: Vec<_> = down.iter().map(|member| member.label()).collect();
        checks.push(Check::finding(
            CHECK,
            format!("down: {}", names.join(", ")),
            "check these hosts; a decommissioned one expires after an hour",
        ));
    }
    let alive = members.len();
    if alive == 0 && seeds_count > 0 {
        let reasons = status.seeds.iter().map(|seed| format!("; {}: {}", seed.addr, seed.reason));
        let reasons: String = reasons.collect();
        checks.push(Check::finding(
            CHECK,
            format!("no peer is connected, although seeds are configured{reasons}"),
            "the agent's log has the cause for each address: a different cluster.key or root.pub, \
             an incompatible release, or nothing listening on that port",
        ));
    }
    if checks.is_empty() {
        checks.push(Check::ok(CHECK, format!("{alive} others")));
    }
    checks
}

fn clock(members: &[MemberStatus]) -> Check {
    const CHECK: &str = "clock";
    let mut ahead: Vec<i64> = members.iter().filter_map(|member| member.clock_ahead_ms).collect();
    ahead.sort_unstable();
    // Use the median, so that one peer with a wrong clock causes a finding only on that peer.
    let Some(&median) = ahead.get(ahead.len() / 2) else {
        return Check::skipped(CHECK, "no peer to compare with");
    };
    let seconds = median.unsigned_abs().div_ceil(1_000);
    if median.unsigned_abs() <= SKEW_MS_MAX.unsigned_abs() {
        return Check::ok(CHECK, format!("agrees with {} peers", ahead.len()));
    }
    let direction = if median > 0 { "behind" } else { "ahead of" };
    Check::finding(
        CHECK,
        format!(
            "{seconds} s {direction} the peers' clocks: schedules, timers and tokens depend on it"
        ),
        "enable NTP: `timedatectl set-ntp true`",
    )
}

fn durability(status: &Durability) -> Vec<Check> {
    const CHECK: &str = "durable";
    let kinds: Vec<&str> = status.pending.iter().map(|kind| kind.name()).collect();
    let mut checks = vec![match (&status.error, status.content) {
        (Some(error), _) => Check::finding(
            CHECK,
            error,
            "check etcd's quota, and that its user has readwrite on the whole prefix",
        ),
        (None, Some(content)) if status.pending.contains(&StateKind::Content) => Check::finding(
            CHECK,
            format!("a live version is only on disks: {content}"),
            "raise --etcd-budget, or publish it again",
        ),
        _ if !kinds.is_empty() => Check::skipped(
            CHECK,
            format!("the coordinator has not confirmed the current {} yet", kinds.join(", ")),
        ),
        (None, Some(content)) => Check::ok(CHECK, content.to_string()),
        (None, None) => Check::ok(CHECK, "the coordinator has stored every change"),
    }];
    checks
        .extend(status.skipped.iter().map(|one| Check::finding(CHECK, one.to_string(), one.fix())));
    checks
}

fn log(status: &Status) -> Check {
    const CHECK: &str = "log";
    let log = &status.log;
    if *log == LogStatus::default() {
        return Check::skipped(CHECK, "this agent's release does not report it");
    }
    match &log.problem {
        None => {
            let (bytes, bytes_max) = (log.bytes >> 20, log.bytes_max >> 20);
            Check::ok(CHECK, format!("{bytes} of {bytes_max} MiB of events"))
        }
        Some(problem) => Check::finding(
            CHECK,
            problem.clone(),
            "see docs/events.md for event retention and its settings",
        ),
    }
}

fn coordinator(status: &CoordinatorStatus) -> Option<Check> {
    const CHECK: &str = "leader";
    let cause = status.detail.as_deref().unwrap_or(NO_ANSWER_YET);
    Some(match (&status.leader, status.reachable) {
        (_, false) if cause == NO_ANSWER_YET => Check::skipped(CHECK, "the agent has just started"),
        (Some(leader), true) => Check::ok(
            CHECK,
            format!("{} is the leader", leader.chars().take(12).collect::<String>()),
        ),
        (None, true) => return None,
        (_, false) => Check::finding(
            CHECK,
            format!("the agents cannot reach their coordinator: {cause}"),
            "live versions keep serving; to roll back in the meantime, use `cairn rollback \
             --break-glass`",
        ),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn healthy() -> Value {
        json!({
            "node": "d".repeat(32), "name": "game-1",
            "members": [
                {"node": "a".repeat(32), "name": "game-2", "down_ms": null, "clock_ahead_ms": 12},
                {"node": "b".repeat(32), "name": null, "down_ms": null, "clock_ahead_ms": -9_000},
                {"node": "c".repeat(32), "name": "game-4", "down_ms": null, "clock_ahead_ms": 1},
            ],
            "channels": [{
                "channel": "hunt/prod", "generation": 4, "desired": "1.1.0", "active": "1.1.0",
                "active_generation": 4, "rejected": null, "staged": ["1.0.0", "1.1.0"],
                "drift": null,
            }],
            "coordinator": {"reachable": true, "detail": null, "leader": "a".repeat(32)},
            "keys": {"refused": null},
            "foreign_peer": null,
            "log": {
                "events": 9, "bytes": 1 << 20, "bytes_max": 1 << 30, "age_ms": 1, "age_max_ms": 9,
                "streams": 2, "streams_max": 16_384, "set_aside": 0, "problem": null,
            },
        })
    }

    /// Replaces one value of a healthy status and expects exactly one finding, which contains `expected`.
    fn check(pointer: &str, value: Value, name: &str, expected: &str) {
        let mut status = healthy();
        *status.pointer_mut(pointer).unwrap() = value;
        let status: Status = serde_json::from_value(status).unwrap();
        let findings: Vec<_> = run(&status, &[], 1).into_iter().filter(Check::is_finding).collect();
        let [finding] = findings.as_slice() else { panic!("{pointer}: {findings:#?}") };
        assert_eq!(finding.check, name);
        assert!(format!("{finding:?}").contains(expected), "{finding:?}");
    }

    #[test]
    fn only_versions_known_not_to_be_quarantined_are_offered_for_rollback() {
        let mut status: Status = serde_json::from_value(healthy()).unwrap();
        status.channels[0].staged.push("1.2.0".to_owned());
        let digest = cairn_merkle::Digest::of(b"bad");
        let record = json!({
            "channel": "hunt/prod", "generation": 4, "chain": [],
            "quarantined": [{"version": "1.2.0", "digest": digest, "envelope_bytes": 1, "reason": ""}],
        });
        let record: Channel = serde_json::from_value(record).unwrap();
        let live = |rest: &str| Check::ok("channels", format!("hunt/prod: 1.1.0 is live{rest}"));
        assert_eq!(channel(&status.channels[0], &[record]), live("; ready to roll back to 1.0.0"));
        assert_eq!(channel(&status.channels[0], &[]), live(""));
    }

    #[test]
    fn a_healthy_agent_has_no_findings_and_each_fault_has_one() {
        let status: Status = serde_json::from_value(healthy()).unwrap();
        let checks = run(&status, &[], 1);
        assert!(!checks.iter().any(Check::is_finding), "{checks:#?}");

        let rejected = |code: &str| json!({"code": code, "reason": "too new"});
        check("/channels/0/rejected", rejected("stage.dialect"), "channels", "1.1.0 stays live");
        check(
            "/channels/0/rejected",
            rejected("host.disk"),
            "channels",
            "is not live here yet: too new",
        );
        check("/channels/0/rejected", rejected("fetch"), "channels", "cannot be fetched: too new");
        check("/channels/0/rejected", rejected(TEMPLATE_CODE), "channels", "variables or secrets");
        check("/channels/0/drift", json!("a.cfg is modified"), "files", "drift: a.cfg is modified");
        let mut busy = status.channels[0].clone();
        busy.rejected = serde_json::from_value(rejected("host.reload_pending")).unwrap();
        assert!(!channel(&busy, &[]).is_finding());
        check("/members/1/down_ms", json!(5), "members", "down: bbbbbbbbbbbb");
        check("/members", json!([]), "members", "seeds are configured");
        check("/keys/refused", json!("list of c1"), "members", "root key: list of c1");
        check("/foreign_peer", json!("a node is refused"), "members", "its own --etcd-prefix");
        check("/members/0/clock_ahead_ms", json!(-7_500), "clock", "8 s ahead of the peers'");
        check("/log/problem", json!("kept for 7 min only"), "log", "kept for 7 min only");
        let unreachable = json!({"reachable": false, "detail": "no route", "leader": null});
        check("/coordinator", unreachable, "leader", "coordinator: no route");
    }
}
