//! Chooses the target of a rollback.
//!
//! A plain rollback, without `--from` and `--to`, undoes a release. If a rollback has set the live version, the caller
//! most likely means the version that is already gone. So a retry of that rollback waits for it, and any other is refused.

use cairn_gossip::BundleRef;
use cairn_types::channels::{Channel, Quarantined, Step};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::{sanitize, shell_command};

use super::line;
use super::quarantine::rollback_of;
use super::release::{is_rolling_back, live_version, running_rollout};
use crate::records::rollbacks;

/// The properties that a retry shares with the first attempt.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// The signer's public key.
    pub key: [u8; 32],
    pub actor: &'a str,
    pub reason: &'a str,
}

impl Caller<'_> {
    /// Returns whether this caller's rollback has set the channel's version.
    pub fn is_retry(&self, current: &Channel) -> bool {
        rollbacks::last(current).is_some_and(|last| {
            (last.key.0, &*last.actor, &*last.reason) == (self.key, self.actor, self.reason)
        })
    }
}

/// The flags of `cairn rollback`.
#[derive(Clone, Debug, Default)]
pub struct RollbackRequest<'a> {
    pub from: Option<&'a str>,
    pub to: Option<BundleRef>,
    /// Whether `to` may be quarantined.
    pub overrides: bool,
    pub break_glass: bool,
    /// The arguments other than the versions and the channel, which a refusal repeats.
    pub flags: &'a [String],
    /// The channel's history, newest first, in which a refusal finds who quarantined `to`.
    pub history: &'a [Step],
}

impl RollbackRequest<'_> {
    /// Returns this command as text for a shell, with `versions` as the arguments that choose the versions.
    fn command(&self, current: &Channel, versions: &[&str]) -> String {
        let named = ["rollback", "--channel", &current.channel].into_iter();
        let all = named.chain(versions.iter().copied()).map(str::to_owned);
        sanitize(&shell_command(&Vec::from_iter(all.chain(self.flags.iter().cloned()))))
            .into_owned()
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

/// Describes the rollback that has set the channel's version, if any. Going further must then be deliberate.
pub fn already_rolled_back(current: &Channel) -> Option<String> {
    let (last, live) = (rollbacks::last(current)?, current.version.as_ref()?);
    let (channel, actor, reason) = (&current.channel, last.actor, last.reason);
    let text = format!("{channel} was already rolled back to {live} by {actor}: {reason}");
    Some(sanitize(&text).into_owned())
}

/// Returns the quarantine that keeps `rollback --to` from `target`. Nodes still serve a rollout's baseline, so an
/// abort always works.
pub fn needs_override<'c>(current: &'c Channel, target: &BundleRef) -> Option<&'c Quarantined> {
    let is_baseline = current.rollout.as_ref().is_some_and(|one| one.from.digest == target.digest);
    current.quarantined.iter().find(|one| one.digest == target.digest && !is_baseline)
}

/// Returns the target of `cairn rollback`. It is the live version if the rollback has already happened.
///
/// # Errors
/// Exit code 7 for a plain rollback after another one, and if `from` is neither live nor rolled back. Exit code 2 for a
/// quarantined target without `overrides`, and as [`previous`].
pub fn rollback_target(
    current: &Channel,
    caller: &Caller<'_>,
    request: &RollbackRequest<'_>,
) -> Result<BundleRef, Failure> {
    let target = match (request.from, request.to.clone()) {
        (None, None) => return plain_target(current, caller, request),
        (None, Some(target)) => target,
        (Some(from), to) => target_from(current, from, to)?,
    };
    let Some(entry) =
        needs_override(current, &target).filter(|_| !request.overrides && !request.break_glass)
    else {
        return Ok(target);
    };
    let by = rollback_of(entry, request.history).map(|step| format!(" by {}", step.author()));
    let message =
        format!("{} was rolled back{}: {}", entry.version, by.unwrap_or_default(), entry.reason);
    let mut versions =
        Vec::from_iter(current.version.iter().flat_map(|live| ["--from", live.as_str()]));
    versions.extend(["--to", &target.version, "--override"]);
    let command = request.command(current, &versions);
    Err(Failure::usage(sanitize(&message))
        .hint(format!("nothing was changed; to undo that rollback: {command}")))
}

fn plain_target(
    current: &Channel,
    caller: &Caller<'_>,
    request: &RollbackRequest<'_>,
) -> Result<BundleRef, Failure> {
    // Most nodes may still serve the version that a staged rollback leaves, so anyone may complete it.
    if caller.is_retry(current) || is_rolling_back(current) {
        return live_version(current);
    }
    let Some(message) = already_rolled_back(current) else { return previous(current) };
    let live = live_version(current)?.version;
    let further = match current.previous() {
        Some(BundleRef { version, .. }) => {
            // `--from` is ambiguous if other content with the same number was rolled back.
            let versions = match is_quarantined(current, &live) {
                true => ["--to", version.as_str()],
                false => ["--from", live.as_str()],
            };
            let command = request.command(current, &versions);
            format!("to quarantine {live} too and go back to {version}: {command}")
        }
        None => format!("no version before {live} is available for a rollback"),
    };
    Err(Failure::new(Exit::Conflict, message).hint(format!("nothing was changed; {further}")))
}

fn target_from(current: &Channel, from: &str, to: Option<BundleRef>) -> Result<BundleRef, Failure> {
    let live = live_version(current)?;
    if live.version == from && is_quarantined(current, from) {
        let message =
            format!("{from} was already rolled back, to other content with the same number");
        return Err(
            Failure::new(Exit::Conflict, message).hint("to go further, use --to without --from")
        );
    }
    if live.version == from {
        return to.map_or_else(|| previous(current), Ok);
    }
    let is_reverted =
        is_quarantined(current, from) || reverted_without_quarantine(current, from).is_some();
    let is_releasing = current.rollout.is_some() && !is_rolling_back(current);
    if is_reverted && !is_releasing && to.is_none_or(|target| target.digest == live.digest) {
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

/// Returns the version that a rollback of the live one returns to.
///
/// # Errors
/// Exit code 2 if there is no earlier version.
pub fn previous(current: &Channel) -> Result<BundleRef, Failure> {
    let Some(live) = current.versions.first() else {
        return Err(Failure::usage(format!(
            "this agent knows no version of {} to roll back from",
            current.channel
        ))
        .hint("specify one with --to"));
    };
    // A release that began during a staged rollback has a quarantined baseline.
    let baseline = current.rollout.as_ref().filter(|_| !is_rolling_back(current));
    let earlier = current.previous().or(baseline.map(|rollout| &rollout.from));
    earlier.cloned().ok_or_else(|| match current.quarantined.first() {
        Some(one) => Failure::usage(format!(
            "every version before {} was rolled back itself; the last one was {} ({})",
            live.version,
            one.version,
            sanitize(&one.reason)
        ))
        .hint(format!("to make it live again, specify it: --to {} --override", one.version)),
        None if current.versions.len() > 1 => {
            Failure::usage(format!("{} has no version before {}", current.channel, live.version))
                .hint("`cairn history` lists the later ones; specify one with --to")
        }
        None => Failure::usage(format!(
            "{} has had only {}: there is no version before it",
            current.channel, live.version
        ))
        .hint(format!(
            "publish and roll out a fix, or disable a rule with `cairn kill RULE --channel {} --reason TEXT`",
            current.channel
        )),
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

    const BOB: Caller<'static> = Caller { key: [2; 32], actor: "bob", reason: "down" };

    fn target(
        history: &History,
        caller: Caller<'_>,
        request: &RollbackRequest<'_>,
    ) -> Result<u8, Exit> {
        let target = rollback_target(&history.current(), &caller, request);
        target.map(|target| target.digest.0[0]).map_err(|failure| failure.exit)
    }

    fn plain(history: &History, caller: Caller<'_>) -> Result<u8, Exit> {
        target(history, caller, &RollbackRequest::default())
    }

    fn target_from(history: &History, from: &str, to: Option<u8>) -> Result<u8, Exit> {
        let (from, to) = (Some(from), to.map(version));
        target(history, CALLER, &RollbackRequest { from, to, ..RollbackRequest::default() })
    }

    fn toggle_freeze(history: &mut History) {
        let current = history.current();
        history.apply(&freeze(&current, !current.frozen).unwrap()).unwrap();
    }

    /// Releases versions 1 to 4, and then runs a script. A digit is a version, and the letter before it is its change:
    /// `r` a release, `c` a canary, `b` a rollback, `s` a staged one, and `k` a bridge's change. `F` freezes. The leader
    /// advances on `A`, rolls back on `R` and withdraws on `W`.
    fn after(script: &str) -> History {
        let mut history = History::released(4);
        for word in script.split_whitespace() {
            let number = word[1..].parse().unwrap_or(0);
            match &word[..1] {
                "r" => history.set(number, ROLLOUT),
                "c" => history.stage(number, ROLLOUT),
                "b" => history.set(number, ROLLBACK),
                "s" => history.stage(number, ROLLBACK),
                "k" => history.set(number, BRIDGE),
                "F" => toggle_freeze(&mut history),
                "A" => history.leader_step(RolloutAction::Advance),
                "R" => history.leader_step(RolloutAction::RollBack),
                "W" => history.leader_step(RolloutAction::Withdraw),
                other => panic!("{other}"),
            }
        }
        history
    }

    #[test]
    fn a_plain_rollback_only_undoes_a_release_however_long_ago_the_last_change_was() {
        const REFUSED: Result<u8, Exit> = Err(Exit::Conflict);
        // The script, and the targets for its author and for someone else.
        for (script, own, other) in [
            ("", Ok(3), Ok(3)),
            ("c5", Ok(4), Ok(4)),
            ("c5 A A", Ok(4), Ok(4)),
            ("b3", Ok(3), REFUSED),
            ("b3 b2", Ok(2), REFUSED),
            ("b1", Ok(1), REFUSED),
            ("c5 b4", Ok(4), REFUSED),
            ("c5 R", REFUSED, REFUSED),
            ("c5 W", REFUSED, REFUSED),
            ("c5 F R", REFUSED, REFUSED),
            ("k3", REFUSED, REFUSED),
            ("c5 k4", REFUSED, REFUSED),
            // Only the last rollback can be retried.
            ("b3 c5 R", REFUSED, REFUSED),
            ("s3 R", REFUSED, REFUSED),
            // Anyone completes a staged rollback.
            ("s3", Ok(3), Ok(3)),
            ("s3 A", Ok(3), Ok(3)),
            ("s3 A A", Ok(3), REFUSED),
            // Any release can be rolled back.
            ("b3 r5", Ok(3), Ok(3)),
            ("b3 k5", Ok(3), Ok(3)),
            ("b3 c5", Ok(3), Ok(3)),
            ("b3 r2", Ok(3), Ok(3)),
            ("b3 r5 r3", Ok(5), Ok(5)),
            ("c5 W c5", Ok(4), Ok(4)),
            ("b2 b3", Ok(1), Ok(1)),
            ("b2 s3", Ok(1), Ok(1)),
            ("s1 c5", Ok(4), Ok(4)),
        ] {
            let mut history = after(script);
            for freezes in 0..=6 {
                let found = (plain(&history, CALLER), plain(&history, BOB));
                assert_eq!(found, (own, other), "`{script}` and {freezes} freezes");
                toggle_freeze(&mut history);
            }
        }
    }

    #[test]
    fn a_retry_has_the_same_key_actor_and_reason() {
        let history = after("b3");
        for other in [
            Caller { key: [2; 32], ..CALLER },
            Caller { actor: "ops", ..CALLER },
            Caller { reason: "job 42", ..CALLER },
        ] {
            assert_eq!(plain(&history, other), Err(Exit::Conflict), "{other:?}");
        }
    }

    #[test]
    fn the_refusal_names_the_rollback_and_the_command_that_goes_further() {
        let flags = ["--break-glass", "--reason", "too high"].map(str::to_owned);
        let request = RollbackRequest { break_glass: true, flags: &flags, ..Default::default() };
        let refusal =
            |script| rollback_target(&after(script).current(), &BOB, &request).unwrap_err();
        let failure = refusal("b3");
        assert_eq!(failure.message, "hunt/prod was already rolled back to 3 by ci: job 41");
        assert_eq!(
            failure.hint.unwrap(),
            "nothing was changed; to quarantine 3 too and go back to 2: \
             cairn rollback --channel hunt/prod --from 3 --break-glass --reason 'too high'"
        );
        assert_eq!(target_from(&after("b3"), "3", None), Ok(2));
        assert!(refusal("c5 R").message.contains("to 4 by the leader"));
        assert!(refusal("b1").hint.unwrap().contains("no version before 1"));
    }

    #[test]
    fn only_its_author_can_repeat_an_abort() {
        let current = after("c5 b4").current();
        assert_eq!(abort(&current, &CALLER).unwrap(), version(4));
        assert_eq!(abort(&current, &BOB).unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn a_quarantined_target_needs_override_except_in_an_abort_or_by_break_glass() {
        let to = |number| RollbackRequest { to: Some(version(number)), ..Default::default() };
        for (script, request, expected) in [
            ("b3", to(4), Err(Exit::Usage)),
            ("b3 r5", RollbackRequest { from: Some("5"), ..to(4) }, Err(Exit::Usage)),
            ("c5 R", to(5), Err(Exit::Usage)),
            ("b3 c5", to(4), Err(Exit::Usage)),
            ("b3", RollbackRequest { overrides: true, ..to(4) }, Ok(4)),
            ("b3", RollbackRequest { break_glass: true, ..to(4) }, Ok(4)),
            ("s3", to(4), Ok(4)),
            ("s3 c5", to(4), Ok(4)),
            // These are not quarantined.
            ("b3", to(3), Ok(3)),
            ("b3", to(1), Ok(1)),
            ("b2", to(3), Ok(3)),
            ("c5 W", to(5), Ok(5)),
            ("b3 b4 r5", to(4), Ok(4)),
        ] {
            assert_eq!(target(&after(script), BOB, &request), expected, "`{script}`: {request:?}");
        }
        let current = after("b3").current();
        let request = RollbackRequest { history: &current.chain, ..to(4) };
        let failure = rollback_target(&current, &BOB, &request).unwrap_err();
        assert_eq!(failure.message, "4 was rolled back by ci: job 41");
        assert!(failure.hint.unwrap().ends_with("--channel hunt/prod --from 3 --to 4 --override"));
    }

    #[test]
    fn a_reapplied_break_glass_rollback_keeps_its_line_and_its_retry() {
        for concurrent in ["r5", "r2"] {
            let (mut here, mut elsewhere) = (History::released(3), after(concurrent));
            let emergency = rollback(&here.current(), version(2), None, true);
            here.apply(&emergency.unwrap().unwrap()).unwrap();
            let again = elsewhere.record.as_ref().unwrap().reapply(&here.record.unwrap().chain[0]);
            elsewhere.push(&again.unwrap());
            assert_eq!((elsewhere.line(), plain(&elsewhere, CALLER)), (vec![1], Ok(2)));
            assert_eq!(plain(&elsewhere, BOB), Err(Exit::Conflict));
        }
    }

    #[test]
    fn the_last_rollback_outlasts_a_revoked_record() {
        for (next, expected) in [(3, Err(Exit::Conflict)), (5, Ok(3))] {
            let revoked = Channel { revoked: true, ..after("b3").current() };
            let author = Author { actor: "ann".into(), reason: "new key".into(), time_ms: 0 };
            let mut history = History::default();
            history.push(
                &Change::to(version(next), ROLLOUT).directive(&revoked, &author, None).unwrap(),
            );
            assert_eq!(plain(&history, BOB), expected);
        }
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
        assert_eq!(plain(&history, CALLER), Err(Exit::Conflict));
        assert_eq!(target_from(&history, "3", None), Ok(2));

        let quarantines = reverted_without_quarantine(&history.current(), "3");
        history.apply(&Change { quarantines, ..Change::to(version(2), ROLLBACK) }).unwrap();
        assert!(
            is_quarantined(&history.current(), "3")
                && reverted_without_quarantine(&history.current(), "3").is_none()
        );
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
        assert_eq!(plain(&history, BOB), Err(Exit::Conflict));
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
