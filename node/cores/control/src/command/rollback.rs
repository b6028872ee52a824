//! Chooses the target of a rollback, so that a retried command does not roll back further.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Rollback, Step};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::signers::Signer;
use cairn_types::status::Status;
use cairn_types::text::sanitize;

use super::line;
use super::release::{is_rolling_back, live_version, running_rollout, started_by};
use crate::records::receipt::Receipt;

/// The time in which two operators' rollbacks probably answer the same incident.
const RECENT_MS: u64 = 15 * 60_000;

/// The properties that a retry shares with the first attempt.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// The signer's public key.
    pub key: [u8; 32],
    pub actor: &'a str,
    pub reason: &'a str,
}

impl Caller<'_> {
    /// Returns whether this caller's earlier rollback is in effect, and was never reported as done.
    pub fn is_retry(&self, current: &Channel) -> bool {
        !is_releasing(current)
            && baseline_under_approval(current).is_none()
            && current
                .rollbacks
                .iter()
                .any(|one| self.is_author_of(one) && one.in_effect && !one.reported)
    }

    /// Returns the channel's latest change if it is someone else's rollback, and so recent at `time_ms` that
    /// both probably mean the same version.
    pub fn follows_rollback<'c>(&self, current: &'c Channel, time_ms: u64) -> Option<&'c Step> {
        let latest = current.latest_change().filter(|step| step.kind == Some(Kind::Rollback))?;
        let is_recent = time_ms.saturating_sub(latest.time_ms) < RECENT_MS;
        let id = |signer: Signer| signer.id;
        let is_own = latest.actor == self.actor
            && latest.signer.clone().map(id) == Signer::of(&self.key).map(id);
        (is_recent && !is_own).then_some(latest)
    }

    fn is_author_of(&self, rollback: &Rollback) -> bool {
        (rollback.key.0, &*rollback.actor, &*rollback.reason) == (self.key, self.actor, self.reason)
    }
}

fn is_quarantined(current: &Channel, version: &str) -> bool {
    current.quarantined.iter().any(|one| one.version == version)
}

/// Returns version `from` if it was rolled back but not quarantined, as by `helm rollback`. In that case
/// `cairn rollback --from` only quarantines it.
pub fn reverted_without_quarantine(current: &Channel, from: &str) -> Option<BundleRef> {
    let version = current
        .versions
        .iter()
        .skip(1)
        .chain(&current.withdrawn)
        .find(|one| one.version == from)?;
    (!line::is_earlier(current, &version.digest) && !is_quarantined(current, from))
        .then(|| version.clone())
}

/// Returns an automatic rollback that the caller may have missed: nothing has followed it, or its version is not
/// quarantined yet.
fn unacknowledged_rollback(current: &Channel) -> Option<&Step> {
    // A bridge's rollback of a canary counts too, once the leader has confirmed it.
    let mut since_rollout = current.chain.iter().take_while(|step| step.step.is_none());
    let confirmation =
        since_rollout.find(|step| step.plan.is_some() && current.withdrawn.is_some());
    let rollback = current.automatic_rollback().or(confirmation)?;
    let is_newest = current.chain.first() == Some(rollback) && !current.frozen;
    (is_newest || current.withdrawn.is_some()).then_some(rollback)
}

fn is_releasing(current: &Channel) -> bool {
    current.rollout.is_some() && !is_rolling_back(current)
}

/// Returns the baseline of a rollout that the [two-person rule](crate::admission::approval) treats as a release. A plain
/// rollback must not try to complete it, even if `rollback --to` started it.
fn baseline_under_approval(current: &Channel) -> Option<&BundleRef> {
    let baseline = &current.rollout.as_ref()?.from;
    (current.needs_approval && current.line.contains(baseline)).then_some(baseline)
}

/// Returns the target of `cairn rollback`. It is the live version if the rollback has already happened.
///
/// # Errors
/// Exit code 7 if `from` is neither live nor rolled back, and as [`previous`].
pub fn rollback_target(
    current: &Channel,
    caller: &Caller<'_>,
    from: Option<&str>,
    to: Option<BundleRef>,
) -> Result<BundleRef, Failure> {
    let Some(from) = from else {
        return match to {
            Some(target) => Ok(target),
            None if caller.is_retry(current) => live_version(current),
            None => previous(current),
        };
    };
    let live = live_version(current)?;
    if live.version == from && is_quarantined(current, from) {
        let message =
            format!("{from} was already rolled back, to other content with the same number");
        return Err(
            Failure::new(Exit::Conflict, message).hint("to go further, use --to without --from")
        );
    }
    if live.version == from {
        return to.map_or_else(|| earlier_version(current, &live), Ok);
    }
    let is_reverted =
        is_quarantined(current, from) || reverted_without_quarantine(current, from).is_some();
    if is_reverted && !is_releasing(current) && to.is_none_or(|target| target.digest == live.digest)
    {
        return Ok(live);
    }
    let state = if current.rollout.is_some() { "is rolling out" } else { "is at" };
    let note = if is_reverted { ", which was already rolled back" } else { "" };
    let message =
        format!("{} {state} {}, not {}{note}", current.channel, live.version, sanitize(from));
    Err(Failure::new(Exit::Conflict, message).hint(format!(
        "nothing was changed; check `cairn history`, then use --from {} if necessary",
        live.version
    )))
}

/// Returns the target of `cairn rollout abort`: the baseline.
///
/// # Errors
/// Exit code 2 without a running rollout, unless it is a retry.
pub fn abort(current: &Channel, caller: &Caller<'_>) -> Result<BundleRef, Failure> {
    match current.rollout.is_none() && caller.is_retry(current) {
        true => live_version(current),
        false => Ok(running_rollout(current)?.0.baseline),
    }
}

/// Returns the receipt to send after reporting success, if one is due. `current` must include the rollback.
pub fn receipt(current: &Channel, caller: &Caller<'_>, time_ms: u64) -> Option<Receipt> {
    let due = current.rollbacks.iter().find(|one| caller.is_author_of(one) && !one.reported)?;
    let own = current.rollbacks.iter().filter(|one| one.key.0 == caller.key);
    let reported = own.filter(|one| one.reported || caller.is_author_of(one));
    Some(Receipt {
        channel: current.channel.clone(),
        // The timestamp makes this receipt outrank older ones that this agent has not received.
        order: due.receipt_order.saturating_add(1).max(time_ms),
        directives: reported.map(|one| one.directive).collect(),
    })
}

/// Returns the target of `cairn rollback` without `--to` and `--from`, if it is not a retry.
///
/// # Errors
/// Exit code 2 if there is no earlier version. Exit code 7 after an automatic rollback: the caller most
/// likely means the version that was just rolled back, and would revert the good version by mistake.
pub fn previous(current: &Channel) -> Result<BundleRef, Failure> {
    let Some(live) = current.versions.first() else {
        return Err(Failure::usage(format!(
            "this agent knows no version of {} to roll back from",
            current.channel
        ))
        .hint("specify one with --to"));
    };
    if let Some(baseline) = baseline_under_approval(current) {
        return Ok(current.previous().unwrap_or(baseline).clone());
    }
    if is_rolling_back(current) {
        return Ok(live.clone());
    }
    let baseline = current.rollout.as_ref().map(|rollout| rollout.from.digest);
    if started_by(current).is_none()
        && current.quarantined.iter().any(|one| Some(one.digest) == baseline)
    {
        let message = format!(
            "{} may be the target of a staged rollback that is still running",
            live.version
        );
        return Err(Failure::usage(message).hint(
            "`cairn rollout promote --all` completes it; specify any other version with --to",
        ));
    }
    if let Some(newest) = unacknowledged_rollback(current) {
        let further =
            current.previous().map(|older| format!("; --to {} rolls back further", older.version));
        let message = format!(
            "{} was already rolled back to {} automatically: {}",
            current.channel,
            live.version,
            sanitize(&newest.reason)
        );
        return Err(Failure::new(Exit::Conflict, message).hint(format!(
            "nothing was changed; --to {} waits until it is live everywhere{}",
            live.version,
            further.unwrap_or_default()
        )));
    }
    earlier_version(current, live)
}

fn earlier_version(current: &Channel, live: &BundleRef) -> Result<BundleRef, Failure> {
    current.previous().cloned().ok_or_else(|| match current.quarantined.first() {
        Some(one) => Failure::usage(format!(
            "every version before {} was rolled back itself; the last one was {} ({})",
            live.version,
            one.version,
            sanitize(&one.reason)
        ))
        .hint(format!("to make it live again, specify it: --to {}", one.version)),
        None if current.versions.len() > 1 => {
            Failure::usage(format!("{} has no version before {}", current.channel, live.version))
                .hint("`cairn history` lists the later ones; specify one with --to")
        }
        None => Failure::usage(format!(
            "{} has had only {}: there is no version before it",
            current.channel, live.version
        ))
        .hint("publish and roll out a fix, or disable a rule with `cairn kill RULE --reason TEXT`"),
    })
}

/// Returns a warning if the agent that is to record a break-glass rollback may lack the fleet's latest changes.
pub fn unsynchronized(status: &Status) -> Option<String> {
    let is_cut_off = !status.members.is_empty() && status.members.iter().all(|one| !one.alive);
    let state = status.startup.describe().or(is_cut_off.then_some("reaches no other node"))?;
    Some(format!(
        "{} {state}, so the fleet may have later changes than it knows; \
         when it is back in contact, check the result with `cairn status`",
        status.name
    ))
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::RolloutAction;

    use super::super::fixture::{CALLER, History, version};
    use super::super::{Author, Change, ROLLBACK, ROLLOUT, freeze, rollback};
    use super::*;
    use crate::command::{BRIDGE, WITHDRAWN};

    fn default_target(history: &History, caller: Caller<'_>) -> u8 {
        rollback_target(&history.current(), &caller, None, None).unwrap().digest.0[0]
    }

    fn target_from(history: &History, from: &str, to: Option<u8>) -> Result<u8, Exit> {
        let target = rollback_target(&history.current(), &CALLER, Some(from), to.map(version));
        target.map(|target| target.digest.0[0]).map_err(|failure| failure.exit)
    }

    #[test]
    fn only_an_identical_command_after_an_unreported_rollback_is_a_retry() {
        let mut history = History::released(3);
        history.set(2, ROLLBACK);
        history.apply(&freeze(&history.current(), true).unwrap()).unwrap();
        assert_eq!(default_target(&history, CALLER), 2);
        for other in [
            Caller { key: [2; 32], ..CALLER },
            Caller { actor: "ops", ..CALLER },
            Caller { reason: "job 42", ..CALLER },
        ] {
            assert_eq!(
                (default_target(&history, other), receipt(&history.current(), &other, 0)),
                (1, None)
            );
        }
        history.receipt = receipt(&history.current(), &CALLER, 0);
        assert_eq!(default_target(&history, CALLER), 1);
    }

    #[test]
    fn a_retry_is_recognized_after_its_first_attempt_has_left_the_chain() {
        let mut history = History::released(3);
        history.set(2, ROLLBACK);
        for frozen in [true, false].repeat(4) {
            history.apply(&freeze(&history.current(), frozen).unwrap()).unwrap();
        }
        assert_eq!(default_target(&history, CALLER), 2);
        history.receipt = receipt(&history.current(), &CALLER, 0);
        assert_eq!(default_target(&history, CALLER), 1);
    }

    #[test]
    fn a_release_ends_a_retry_but_a_further_rollback_does_not() {
        for (next, writer, expected) in [(2, BRIDGE, 2), (2, ROLLOUT, 3), (5, ROLLOUT, 3)] {
            let mut history = History::released(4);
            history.set(3, ROLLBACK);
            history.set(next, writer);
            assert_eq!(default_target(&history, CALLER), expected, "{next} by {writer}");
        }
    }

    #[test]
    fn a_retry_completes_an_abort_or_a_staged_rollback() {
        let mut history = History::released(3);
        history.stage(4, ROLLOUT);
        history.set(3, ROLLBACK);
        assert_eq!(abort(&history.current(), &CALLER).unwrap(), version(3));
        history.receipt = receipt(&history.current(), &CALLER, 0);
        assert_eq!(abort(&history.current(), &CALLER).unwrap_err().exit, Exit::Usage);

        history.stage(2, ROLLBACK);
        for _ in 0..2 {
            history.leader_step(RolloutAction::Advance);
            assert_eq!(
                (default_target(&history, CALLER), target_from(&history, "3", None)),
                (2, Ok(2))
            );
        }
    }

    #[test]
    fn a_reapplied_break_glass_rollback_keeps_its_line_and_its_retry() {
        let (mut here, mut elsewhere) = (History::released(3), History::released(5));
        here.apply(&rollback(&here.current(), version(2), None, true).unwrap().unwrap()).unwrap();
        let again = elsewhere.record.as_ref().unwrap().reapply(&here.record.unwrap().chain[0]);
        elsewhere.push(&again.unwrap());
        assert_eq!((elsewhere.line(), default_target(&elsewhere, CALLER)), (vec![1], 2));
    }

    #[test]
    fn a_withdrawn_canary_counts_as_rolled_back_and_can_be_quarantined() {
        let mut history = History::released(2);
        history.stage(3, BRIDGE);
        let author =
            Author { actor: "bridge".into(), reason: format!("3 {WITHDRAWN}"), time_ms: 0 };
        history.push(
            &Change::to(version(2), BRIDGE).directive(&history.current(), &author, None).unwrap(),
        );
        history.apply(&freeze(&history.current(), true).unwrap()).unwrap();
        assert_eq!(previous(&history.current()).unwrap_err().exit, Exit::Conflict);
        assert_eq!(target_from(&history, "3", None), Ok(2));

        let quarantines = reverted_without_quarantine(&history.current(), "3");
        history.apply(&Change { quarantines, ..Change::to(version(2), ROLLBACK) }).unwrap();
        assert!(
            is_quarantined(&history.current(), "3")
                && reverted_without_quarantine(&history.current(), "3").is_none()
        );
    }

    #[test]
    fn automatic_rollbacks_are_recognised() {
        let marked = format!("3 {WITHDRAWN}");
        for (writer, reason, is_automatic) in [
            (BRIDGE, marked.as_str(), true),
            (BRIDGE, "2 is asked for", false),
            (ROLLBACK, marked.as_str(), false),
            (cairn_gossip::rollout::CONTROLLER, "a canary failed", true),
        ] {
            let mut history = History::released(2);
            history.stage(3, BRIDGE);
            let author = Author { actor: "anna".into(), reason: reason.into(), time_ms: 0 };
            let change = Change::to(version(2), writer);
            history.push(&change.directive(&history.current(), &author, None).unwrap());
            let current = history.current();
            assert_eq!(current.automatic_rollback().is_some(), is_automatic, "{writer}: {reason}");
            history.set(4, ROLLOUT);
            assert_eq!(history.current().automatic_rollback(), None);
        }
    }

    #[test]
    fn plain_rollback_is_refused_after_a_confirmed_rollback_of_a_canary() {
        use cairn_gossip::directive::{DELEGATED_FORMAT, Directive};

        let mut history = History::released(2);
        history.stage(3, BRIDGE);
        history.set(2, BRIDGE);
        let signed = history.record.as_ref().unwrap().newest().unwrap();
        let bridged =
            Directive { format: DELEGATED_FORMAT, ..Directive::decode(&signed.body).unwrap() };
        history.push(&bridged.confirmation(signed, 0).unwrap());
        assert_eq!(previous(&history.current()).unwrap_err().exit, Exit::Conflict);
    }

    #[test]
    fn from_flag_rolls_back_only_named_version() {
        let mut history = History::released(4);
        assert_eq!(
            [target_from(&history, "4", None), target_from(&history, "4", Some(1))],
            [Ok(3), Ok(1)]
        );
        assert_eq!(
            [target_from(&history, "3", None), target_from(&history, "9", None)],
            [Err(Exit::Conflict); 2]
        );
        history.set(2, ROLLBACK);
        assert_eq!(
            [target_from(&history, "4", Some(2)), target_from(&history, "3", None)],
            [Ok(2); 2]
        );
        assert_eq!(
            [target_from(&history, "4", Some(3)), target_from(&history, "2", None)],
            [Err(Exit::Conflict), Ok(1)]
        );
        history.stage(5, ROLLOUT);
        assert_eq!(
            [target_from(&history, "4", None), target_from(&history, "5", None)],
            [Err(Exit::Conflict), Ok(2)]
        );
    }

    #[test]
    fn break_glass_warns_at_a_node_that_may_be_behind() {
        use cairn_types::startup::Phase;
        use cairn_types::status::MemberStatus;

        let warns = |startup, alive: &[bool]| {
            let member = |alive: &bool| MemberStatus { alive: *alive, ..MemberStatus::default() };
            let members = alive.iter().map(member).collect();
            unsynchronized(&Status { startup, members, ..Status::default() }).is_some()
        };
        assert!(warns(Phase::Alone, &[]) && warns(Phase::Synchronizing, &[true]));
        assert!(warns(Phase::Complete, &[false, false]));
        assert!(!warns(Phase::Complete, &[]) && !warns(Phase::Complete, &[false, true]));
    }
}
