//! The messages that follow from a channel's directives and from kill switches.

use std::fmt;

use cairn_gossip::directive::Kind;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, SignedDirective};
use cairn_merkle::Digest;
use cairn_types::channels::{NO_MATCH_PLAYED, lacks_matches};
use cairn_types::health::Severity;
use serde::{Deserialize, Serialize};

use super::watch::Cause;
use crate::command::ROLLBACK;
use crate::records::kill::{Record, Register};

/// Longer texts are truncated.
const REASON_BYTES_MAX: usize = 1_024;
const ACTOR_BYTES_MAX: usize = 128;

/// Identifies a message, equally on every controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Id {
    /// The time in the signed record, by its author's clock.
    pub time_ms: u64,
    pub hash: [u8; 8],
}

impl Id {
    fn new(subject: &str, record: &[u8], time_ms: u64) -> Id {
        let digest = Digest::derive("cairn 2026 notification v1", &[subject.as_bytes(), record]);
        Id { time_ms, hash: digest.0.first_chunk().copied().unwrap_or_default() }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:016x}", u64::from_be_bytes(self.hash))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Event {
    /// A staged rollout has started.
    Rollout,
    /// A version was released to the whole channel, at once or after its last step.
    Release,
    Rollback,
    Stall,
    Kill,
    Unkill,
    /// A cause of findings has begun.
    Finding(Severity),
    Resolved(Severity),
}

impl Event {
    /// Returns the name used in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Event::Rollout => "rollout",
            Event::Release => "release",
            Event::Rollback => "rollback",
            Event::Stall => "stall",
            Event::Kill => "kill",
            Event::Unkill => "unkill",
            Event::Finding(_) => "finding",
            Event::Resolved(_) => "resolved",
        }
    }

    /// Returns the severity, if the event is about findings.
    pub fn severity(self) -> Option<Severity> {
        match self {
            Event::Finding(severity) | Event::Resolved(severity) => Some(severity),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub id: Id,
    pub event: Event,
    /// Empty for findings about the whole fleet.
    pub channel: String,
    /// `None` for a kill switch.
    pub generation: Option<u64>,
    /// The channel's target. For a kill switch, as of the time when a controller saw it.
    pub version: Option<String>,
    pub previous_version: Option<String>,
    /// The rule of a kill switch, or the code of a finding.
    pub rule: Option<String>,
    pub actor: String,
    /// The key that signed the decision, or the plan that the leader followed.
    pub key: [u8; 32],
    pub reason: String,
    /// Whether the event needed no command.
    pub is_automatic: bool,
}

impl Message {
    /// Returns the messages of a channel's chain, oldest first. A directive needs its predecessor, if any.
    pub(crate) fn of_channel(record: &ChannelRecord) -> Vec<Message> {
        let (mut messages, mut before) = (Vec::new(), None);
        for signed in record.chain.iter().rev() {
            let Ok(directive) = Directive::decode(&signed.body) else { break };
            if let Some((event, previous)) = classify(before.as_ref(), &directive) {
                messages.extend(Message::of_directive(event, signed, &directive, previous));
            }
            before = Some(directive);
        }
        messages
    }

    fn of_directive(
        event: Event,
        signed: &SignedDirective,
        directive: &Directive,
        previous: Option<&BundleRef>,
    ) -> Option<Message> {
        let signed_plan = directive.plan.as_deref().unwrap_or(signed);
        let plan = Directive::decode(&signed_plan.body).ok()?;
        let has_left_line = previous.is_some_and(|version| !directive.line().contains(version));
        let reason = match event {
            // A staged rollback was announced when it started.
            Event::Release if plan.writer == ROLLBACK && has_left_line => return None,
            Event::Release if lacks_matches(&directive.writer, &directive.reason) => &format!(
                "{} ({NO_MATCH_PLAYED})",
                truncate(&plan.reason, REASON_BYTES_MAX - 2 * NO_MATCH_PLAYED.len())
            ),
            Event::Release => &plan.reason,
            _ => &directive.reason,
        };
        Some(Message {
            id: Id::new("directive", &signed.body, directive.time_ms),
            event,
            channel: directive.channel.clone(),
            generation: Some(directive.generation),
            version: Some(directive.target.version.clone()),
            previous_version: previous.map(|one| one.version.clone()),
            rule: None,
            actor: truncate(&directive.actor, ACTOR_BYTES_MAX),
            key: signed_plan.key,
            reason: truncate(reason, REASON_BYTES_MAX),
            is_automatic: directive.plan.is_some(),
        })
    }

    pub(crate) fn of_stall(record: &ChannelRecord, reason: &str) -> Option<Message> {
        let signed = record.newest()?;
        let directive = Directive::decode(&signed.body).ok()?;
        let baseline = &directive.rollout.as_ref()?.baseline;
        Some(Message {
            id: Id::new("stall", &signed.body, directive.time_ms),
            reason: truncate(reason, REASON_BYTES_MAX),
            is_automatic: true,
            ..Message::of_directive(Event::Stall, signed, &directive, Some(baseline))?
        })
    }

    pub(super) fn of_finding(
        event: Event,
        (code, channel): &Cause,
        text: &str,
        time_ms: u64,
    ) -> Message {
        Message {
            id: Id::new(event.name(), format!("{code} {channel} {time_ms}").as_bytes(), time_ms),
            event,
            channel: channel.clone(),
            generation: None,
            version: None,
            previous_version: None,
            rule: Some(code.clone()),
            actor: String::new(),
            key: [0; 32],
            reason: truncate(text, REASON_BYTES_MAX),
            is_automatic: true,
        }
    }

    /// Returns the messages of a kill switch, without an unkill that lost to a concurrent kill.
    pub(crate) fn of_kills(register: &Register, version: Option<&str>) -> Vec<Message> {
        let expired = register.latest().expired_kill().ok().flatten();
        let effective = register.records().filter(|one| one.kill.off == register.effective().off);
        let message = |Record { kill, signed }: &Record| Message {
            id: Id::new("kill", &signed.body, kill.time_ms),
            event: if kill.off { Event::Kill } else { Event::Unkill },
            channel: kill.channel.clone(),
            generation: None,
            version: version.map(str::to_owned),
            previous_version: None,
            rule: Some(kill.rule.clone()),
            actor: truncate(&kill.actor, ACTOR_BYTES_MAX),
            key: signed.key,
            reason: truncate(&kill.reason, REASON_BYTES_MAX),
            is_automatic: kill.ends.is_some(),
        };
        expired.iter().chain(effective).map(message).collect()
    }
}

/// Returns the event of `next`, and the version that it replaces.
fn classify<'a>(
    before: Option<&'a Directive>,
    next: &Directive,
) -> Option<(Event, Option<&'a BundleRef>)> {
    if next.deleted || before.is_some() != next.previous.is_some() {
        return None;
    }
    let baseline = before.and_then(|one| one.rollout.as_ref()).map(|rollout| &rollout.baseline);
    if before.is_some_and(|before| before.target.digest == next.target.digest) {
        return (baseline.is_some() && next.rollout.is_none())
            .then_some((Event::Release, baseline));
    }
    let event = match Kind::of(next, before)? {
        kind if kind.is_rollback() => Event::Rollback,
        _ if next.rollout.is_some() => Event::Rollout,
        _ => Event::Release,
    };
    // A release that supersedes a canary replaces what the other nodes serve.
    let stable = baseline.filter(|one| event != Event::Rollback && **one != next.target);
    Some((event, stable.or(before.map(|before| &before.target))))
}

pub(super) fn truncate(text: &str, bytes_max: usize) -> String {
    let kept = &text[..text.floor_char_boundary(bytes_max)];
    if kept.len() < text.len() { format!("{kept}…") } else { kept.to_owned() }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::RolloutAction::{Advance, RollBack};

    use super::*;
    use crate::command::BRIDGE;
    use crate::command::ROLLOUT;
    use crate::command::fixture::History;

    #[test]
    fn each_version_change_has_one_message_that_never_changes() {
        let (mut history, mut seen) = (History::default(), Vec::new());
        let mut check = |change: fn(&mut History), expected: &str| {
            change(&mut history);
            let mut new = Message::of_channel(history.record.as_ref().unwrap());
            new.retain(|message| !seen.contains(message));
            let texts = new.iter().map(|one| {
                let [from, to] = [&one.previous_version, &one.version]
                    .map(|one| one.clone().unwrap_or_default());
                format!(
                    "{:?} {from}>{to}{}",
                    one.event,
                    if one.is_automatic { " auto" } else { "" }
                )
            });
            assert_eq!(texts.collect::<String>(), expected);
            seen.extend(new);
        };
        check(|one| one.set(1, ROLLOUT), "Release >1");
        check(|one| one.stage(2, ROLLOUT), "Rollout 1>2");
        check(|one| one.leader_step(Advance), "");
        check(|one| one.leader_step(Advance), "Release 1>2 auto");
        check(|one| one.set(2, "cli freeze"), "");
        check(|one| one.stage(9, ROLLOUT), "Rollout 2>9");
        check(|one| one.stage(3, ROLLOUT), "Rollout 2>3");
        check(|one| one.leader_step(RollBack), "Rollback 3>2 auto");
        check(|one| one.set(4, BRIDGE), "Release 2>4");
        check(|one| one.set(2, BRIDGE), "Rollback 4>2");
        check(|one| one.stage(1, ROLLBACK), "Rollback 2>1");
        check(|one| one.leader_step(Advance), "");
        check(|one| one.leader_step(Advance), "");
    }

    #[test]
    fn stall_has_its_own_id_whatever_its_reason() {
        let mut history = History::released(1);
        history.stage(2, ROLLOUT);
        let record = history.record.unwrap();
        let [one, other] = ["a", "b"].map(|reason| Message::of_stall(&record, reason).unwrap().id);
        assert_eq!(one, other);
        assert!(Message::of_channel(&record).iter().all(|message| message.id != one));
    }

    #[test]
    fn a_release_says_if_no_match_was_played() {
        for (remark, expected) in
            [("", "job 41"), ("; no match was played", "job 41 (no match was played)")]
        {
            let mut history = History::released(1);
            history.stage(2, ROLLOUT);
            history.leader_step(Advance);
            let signed = history.record.as_ref().unwrap().newest().unwrap();
            let reason = format!("2 of 2 nodes are active{remark}");
            history.push(
                &Directive::decode(&signed.body)
                    .unwrap()
                    .successor(signed, Advance, reason, 0)
                    .unwrap(),
            );
            assert_eq!(
                Message::of_channel(&history.record.unwrap()).pop().unwrap().reason,
                expected
            );
        }
    }
}
