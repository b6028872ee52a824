//! The fleet's findings as checks, and this host's clock. Pure: derives both from the agent's status.

use std::collections::BTreeSet;

use cairn_types::blocker::BlockerKind;
use cairn_types::channels::Channel;
use cairn_types::durability::Durability;
use cairn_types::health::{Code, Finding, Severity, by_cause};
use cairn_types::status::{ChannelStatus, CoordinatorStatus, LogStatus, MemberStatus, Status};
use cairn_types::text::{name_list, plural};

use super::Check;

/// Tolerated clock skew. The measurement includes message latency.
const SKEW_MS_MAX: i64 = 2_000;
/// Maximum number of findings of one cause that are listed.
const SHOWN_MAX: usize = 5;

/// Returns the checks, and the findings that are only warnings.
pub(super) fn run(status: &Status, records: &[Channel]) -> (Vec<Check>, Vec<Finding>) {
    let (problems, warnings): (Vec<_>, Vec<_>) =
        status.findings.iter().cloned().partition(|one| one.severity == Severity::Problem);
    let mut found: Vec<Check> =
        by_cause(&problems).iter().flat_map(|group| list(check_name(group[0]), group)).collect();
    // Scripts look for this blocker under either check.
    let unreachable =
        problems.iter().find(|one| one.known_code() == Some(Code::CoordinatorUnreachable));
    found.extend(unreachable.into_iter().flat_map(|one| list("leader", &[one])));
    let mut checks = vec![Check::ok("agent", format!("{} is reachable", status.name))];
    checks.extend(status.channels.iter().map(|one| channel(one, records)));
    let alive = status.members.iter().filter(|member| member.down_ms.is_none()).count();
    checks.push(Check::ok("members", format!("{alive} others")));
    checks.extend([clock(&status.members), log(&status.log)]);
    checks.extend(endings(status));
    checks.extend(leader(&status.coordinator));
    checks.extend(status.durability.as_ref().map(durability));
    checks.retain(|check| found.iter().all(|finding| finding.check != check.check));
    checks.extend(found);
    (checks, warnings)
}

/// Remarks on the programs whose crashes can only be guessed.
fn endings(status: &Status) -> Option<Check> {
    let guessed = status.runs.iter().filter(|runs| runs.depends_on_timing);
    let programs = Vec::from_iter(BTreeSet::from_iter(guessed.map(|runs| &runs.program)));
    let remark = format!(
        "most runs of {} end without an exit status, so only their timing tells a crash; close the SDK \
         when a run ends normally, also on SIGTERM",
        name_list(&programs)
    );
    (!programs.is_empty()).then(|| Check::ok("endings", remark))
}

fn list(name: &'static str, group: &[&Finding]) -> Vec<Check> {
    let check = |one: &&Finding| Check {
        code: Some(one.code.clone()),
        ..Check::finding(name, one.cause(), &one.next_step)
    };
    let more = Some(group.len().saturating_sub(SHOWN_MAX)).filter(|more| *more > 0);
    let more = more.map(|more| {
        Check::finding(
            name,
            format!("and {more} more like it"),
            "`cairn status -o json` lists them",
        )
    });
    group.iter().take(SHOWN_MAX).map(check).chain(more).collect()
}

/// Returns the check under which a problem is listed.
fn check_name(finding: &Finding) -> &'static str {
    match finding.known_code() {
        Some(Code::VersionRejected | Code::MemberLagging) => "channels",
        Some(Code::Drift) => "files",
        Some(
            Code::CrashLoop
            | Code::ProbeFailing
            | Code::CrashRate
            | Code::GameGone
            | Code::GameHung
            | Code::GameSignal
            | Code::GameStuck
            | Code::GameCannotLoad,
        ) => "games",
        Some(Code::ClockOffset) => "clock",
        Some(Code::EventLog | Code::DeadLetters | Code::CursorsHeld) => "log",
        Some(Code::TwoCoordinators) => "leader",
        Some(Code::NotDurable | Code::RecordSkipped) => "durable",
        Some(code) if BlockerKind::ALL.iter().any(|(_, name)| *name == code.name()) => "blocked",
        Some(_) => "members",
        None => "fleet",
    }
}

fn channel(channel: &ChannelStatus, records: &[Channel]) -> Check {
    let name = &channel.channel;
    let desired = channel.desired.as_deref().unwrap_or("nothing");
    let active = channel.active.as_deref().unwrap_or("nothing");
    let state = match &channel.rejected {
        Some(one) => format!("{desired} is {}: {}", one.label(), one.reason),
        None if channel.generation == 0 => "nothing was ever released".to_owned(),
        None if channel.active_generation < channel.generation => {
            format!("{active} is live, {desired} is pending")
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
            match rollback.len() {
                0 => format!("{active} is live"),
                _ => format!("{active} is live; ready to roll back to {}", rollback.join(", ")),
            }
        }
    };
    Check::ok("channels", format!("{name}: {state}"))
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
        return Check::ok(CHECK, format!("agrees with {}", plural(ahead.len(), "peer")));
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

fn durability(status: &Durability) -> Check {
    const CHECK: &str = "durable";
    let kinds: Vec<&str> = status.pending.iter().map(|kind| kind.name()).collect();
    match status.content {
        _ if !kinds.is_empty() => Check::skipped(
            CHECK,
            format!("the coordinator has not confirmed the current {} yet", kinds.join(", ")),
        ),
        Some(content) => Check::ok(CHECK, content.to_string()),
        None => Check::ok(CHECK, "the coordinator has stored every change"),
    }
}

fn log(log: &LogStatus) -> Check {
    match *log == LogStatus::default() {
        true => Check::skipped("log", "this agent's release does not report it"),
        false => Check::ok(
            "log",
            format!("{} of {} MiB of events", log.bytes >> 20, log.bytes_max >> 20),
        ),
    }
}

fn leader(status: &CoordinatorStatus) -> Option<Check> {
    if !status.is_usable() {
        return Some(Check::skipped("leader", "the agent does not use a coordinator yet"));
    }
    let leader: String = status.leader.as_ref()?.chars().take(12).collect();
    Some(Check::ok("leader", format!("{leader} is the leader")))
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
    fn only_the_agents_list_and_the_clock_are_findings() {
        let mut status: Status = serde_json::from_value(healthy()).unwrap();
        let findings = |status: &Status| -> Vec<Check> {
            run(status, &[]).0.into_iter().filter(Check::is_finding).collect()
        };
        assert_eq!(findings(&status), []);
        assert_eq!(
            clock(&status.members[..1]),
            Check::ok("clock", "agrees with 1 peer".to_owned())
        );
        status.members[0].clock_ahead_ms = Some(-7_500);
        assert!(format!("{:?}", findings(&status)).contains("8 s ahead of the peers'"));
    }

    #[test]
    fn every_code_is_shown_with_its_next_step() {
        let mut status: Status = serde_json::from_value(healthy()).unwrap();
        for finding in cairn_types::health::examples() {
            status.set_findings(vec![finding.clone()]);
            let (checks, warnings) = run(&status, &[]);
            let count = checks.iter().filter(|one| one.is_finding()).count();
            assert_eq!(count > 0, finding.severity == Severity::Problem);
            let text = super::super::text(count, &checks, &warnings);
            assert!(text.contains(&finding.message) && text.contains(&finding.next_step), "{text}");
        }
    }
}
