//! The change that each operator command makes to a channel. `None` means that the change is already
//! recorded, so the command only waits for the nodes; this makes commands idempotent.

use cairn_gossip::directive::Kind;
use cairn_gossip::{BundleRef, Rollout, RolloutStrategy};
use cairn_types::channels::{Channel, Step};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::{sanitize, shell_command};

use super::change::{Change, DELETE, ROLLBACK, ROLLOUT};
use super::{guard, line, plan, quarantine};

/// A requested rollout strategy, with the inputs for choosing its canaries.
#[derive(Clone, Debug)]
pub struct Planner<'a> {
    pub strategy: RolloutStrategy,
    pub status: &'a Status,
    /// Random seed for the choice of canaries.
    pub seed: u32,
}

impl Planner<'_> {
    /// Plans the rollout of `target`.
    ///
    /// # Errors
    /// As [`plan::rollout`].
    pub fn plan(self, current: &Channel, target: &BundleRef) -> Result<Rollout, Failure> {
        plan::rollout(current, self.status, target, self.strategy, self.seed)
    }
}

/// `cairn rollout VERSION`.
#[derive(Clone, Debug)]
pub struct Release<'a> {
    pub target: BundleRef,
    /// The steps; without them all nodes change at once.
    pub planner: Option<Planner<'a>>,
    /// The version that the operator expects to be live.
    pub from: Option<&'a str>,
    pub overrides: bool,
    /// The channel's generations, newest first, if [`Release::needs_history`].
    pub history: &'a [Step],
    /// The command's other arguments, which a refusal repeats.
    pub flags: &'a [String],
}

impl Release<'_> {
    /// Releases `target` on all nodes at once.
    pub fn new(target: BundleRef) -> Self {
        Release { target, planner: None, from: None, overrides: false, history: &[], flags: &[] }
    }

    /// Returns whether the record alone cannot decide the release, or explain its refusal.
    pub fn needs_history(&self, current: &Channel) -> bool {
        self.from.is_none()
            && !self.is_repeated(current)
            && (line::may_have_forgotten(current) || current.remembers(&self.target.version))
    }

    /// Returns whether the target is live or is being rolled out.
    pub fn is_repeated(&self, current: &Channel) -> bool {
        current.digest == Some(self.target.digest)
    }

    /// Returns whether the command has no steps and finds its version in a staged rollout. It then moves nothing,
    /// and succeeds only when that rollout completes.
    pub fn awaits_rollout(&self, current: &Channel) -> bool {
        self.is_repeated(current) && self.planner.is_none() && current.rollout.is_some()
    }

    /// Returns the change to record.
    ///
    /// # Errors
    /// Exit code 2 for a quarantined version without `overrides`. Exit code 7 if `from` is not live, for a version that
    /// was live before without `from`, for one that is rolling out with other settings, and as [`guard::check_advancing`].
    pub fn change(&self, current: &Channel) -> Result<Option<Change>, Failure> {
        if !self.is_repeated(current) {
            guard::check_live(current, self.from)?;
        }
        self.check_quarantine(current)?;
        self.check_return(current)?;
        let release = Change::to(self.target.clone(), ROLLOUT);
        let change = change(current, release, self.planner.clone())?;
        if change.is_none() && self.awaits_rollout(current) {
            guard::check_advancing(current)?;
        }
        Ok(change)
    }

    /// Returns this command, bound to the channel and its live version, as text for a shell.
    pub fn command(&self, current: &Channel) -> String {
        let named = ["rollout", &self.target.version, "--channel", &current.channel];
        let from = current.version.iter().flat_map(|live| ["--from", live.as_str()]);
        let flags = self.flags.iter().map(String::as_str);
        let all = named.into_iter().chain(from).chain(flags);
        let all = all.chain(self.overrides.then_some("--override")).map(str::to_owned);
        sanitize(&shell_command(&Vec::from_iter(all))).into_owned()
    }

    /// Returns the hint of a refusal that `--override` lifts.
    pub fn override_hint(&self, current: &Channel) -> String {
        let command = Release { overrides: true, ..self.clone() }.command(current);
        format!("to deploy it anyway: {command}")
    }

    fn check_quarantine(&self, current: &Channel) -> Result<(), Failure> {
        let entry = current.quarantined.iter().find(|one| one.digest == self.target.digest);
        let Some(entry) = entry.filter(|_| !self.overrides) else { return Ok(()) };
        let steps = if self.history.is_empty() { &current.chain[..] } else { self.history };
        let rollback = quarantine::rollback_of(entry, steps);
        let undone = rollback
            .map(|step| format!("it would undo a rollback by {}; ", sanitize(step.author())));
        let mut message = format!("{} was rolled back: {}", entry.version, sanitize(&entry.reason));
        // The hint's `--from` lifts that refusal too, so this is the only chance to state it.
        if let Err(later) = self.check_return(current) {
            message = format!("{message}; {}", later.message);
        }
        Err(Failure::usage(message).hint(undone.unwrap_or_default() + &self.override_hint(current)))
    }

    /// Refuses the rerun of an old job. It is recognized by its version, because numbers need not ascend.
    fn check_return(&self, current: &Channel) -> Result<(), Failure> {
        let Some(live) = current.version.as_ref().filter(|_| self.from.is_none()) else {
            return Ok(());
        };
        let mut steps = current.chain.iter().chain(self.history);
        let latest = steps.find(|step| step.kind.is_some_and(|kind| kind != Kind::Continuation));
        let is_rollback = latest.is_some_and(goes_back);
        // With `--override`, the operator has asked to undo this rollback, and nothing else has happened since.
        let undoes_only_its_rollback = is_rollback
            && current.quarantined.first().is_some_and(|one| one.digest == self.target.digest);
        if undoes_only_its_rollback || !line::was_live(current, self.history, &self.target.digest) {
            return Ok(());
        }
        let undone = match (is_rollback, &current.rollout) {
            (true, _) => "the rollback to",
            (false, Some(_)) => "the running rollout of",
            (false, None) => "the release of",
        };
        let by = latest
            .map(|step| format!(" by {}: {}", sanitize(step.author()), sanitize(&step.reason)));
        let message = format!(
            "{} was released on {} before, and releasing it again would undo {undone} {live}{}",
            self.target.version,
            current.channel,
            by.unwrap_or_default()
        );
        Err(Failure::new(Exit::Conflict, message)
            .hint(format!("nothing was changed; to return to it: {}", self.command(current))))
    }
}

/// Returns whether a change is a rollback, or a `rollback --to` a version outside the line.
pub(super) fn goes_back(step: &Step) -> bool {
    step.writer == ROLLBACK || step.kind.is_some_and(Kind::is_rollback)
}

/// `cairn rollback`. A rollback to the baseline of a running rollout aborts it.
///
/// # Errors
/// Exit code 2 for the version that a rollout is releasing, and 7 for a staged rollback with other settings.
pub fn rollback(
    current: &Channel,
    target: BundleRef,
    planner: Option<Planner<'_>>,
    break_glass: bool,
) -> Result<Option<Change>, Failure> {
    if current.rollout.is_some()
        && current.digest == Some(target.digest)
        && planner.is_none()
        && !is_rolling_back(current)
    {
        return Err(Failure::usage(format!("{} is being rolled out on {}", target.version, current.channel))
            .hint("`cairn rollout abort` returns to its baseline, `cairn rollout promote --all` completes it"));
    }
    // Freeze the channel, or the pipeline that released the bad version could release it again.
    let freeze = (break_glass && planner.is_none()).then_some(true);
    change(current, Change { freeze, break_glass, ..Change::to(target, ROLLBACK) }, planner)
}

fn change(
    current: &Channel,
    change: Change,
    planner: Option<Planner<'_>>,
) -> Result<Option<Change>, Failure> {
    if current.digest != Some(change.target.digest) {
        let rollout = planner.map(|planner| planner.plan(current, &change.target)).transpose()?;
        return Ok(Some(Change { rollout, ..change }));
    }
    let rollout = match (decode_rollout(current)?, planner) {
        (None, _) => None,
        // A rollback must not wait for steps. A release skips them only by `promote`.
        (Some(_), None) if change.writer == ROLLBACK => return Ok(Some(change)),
        (Some(running), None) => Some(running),
        (Some(running), Some(Planner { strategy, .. })) if has_strategy(&running, &strategy) => {
            Some(running)
        }
        (Some(running), Some(_)) => {
            let step = cairn_types::channels::Rollout::from(&running).step_label();
            let message = format!(
                "{} is already at {step}, with different steps or gates",
                change.target.version
            );
            return Err(Failure::new(Exit::Conflict, message)
                .hint("`cairn rollout status --watch` follows it, `promote` advances it, `abort` rolls it back"));
        }
    };
    let freeze = change.freeze.or(Some(current.frozen));
    // Break-glass cannot know that the record is current, and must freeze the channel.
    // After a restore, only a new generation keeps a returning host from replacing the version.
    let is_needed = current.needs_signing() || change.break_glass || current.restored;
    Ok(is_needed.then_some(Change { rollout, freeze, ..change }))
}

/// Returns whether a running rollout has the requested strategy. It may have been paused or resumed since.
fn has_strategy(running: &Rollout, strategy: &RolloutStrategy) -> bool {
    (&running.steps, running.bake_ms, running.gates, &running.limits)
        == (&strategy.steps, strategy.bake_ms, strategy.gates, &strategy.limits)
}

/// Returns whether the running rollout is a staged rollback: its baseline has left the line.
pub(super) fn is_rolling_back(current: &Channel) -> bool {
    current.rollout.as_ref().is_some_and(|rollout| !current.line.contains(&rollout.from))
}

fn decode_rollout(current: &Channel) -> Result<Option<Rollout>, Failure> {
    current.rollout.as_ref().map(|rollout| rollout.to_plan()).transpose().map_err(Failure::internal)
}

/// Returns the running rollout and its version.
pub(super) fn running_rollout(current: &Channel) -> Result<(Rollout, BundleRef), Failure> {
    decode_rollout(current)?.zip(current.versions.first().cloned()).ok_or_else(|| {
        Failure::usage(format!("no staged rollout is running on {}", current.channel))
            .hint("start one with `cairn rollout VERSION --steps 1%,10%,100% --reason TEXT`")
    })
}

/// `cairn rollout promote`: advances one step, or completes the rollout if `all` is set.
///
/// # Errors
/// Exit code 2 without a running rollout.
pub fn promote(current: &Channel, all: bool) -> Result<Change, Failure> {
    let (rollout, target) = running_rollout(current)?;
    let rollout = (!all && rollout.remaining_steps() > 0)
        .then(|| Rollout { step: rollout.step + 1, ..rollout });
    Ok(Change { rollout, ..Change::to(target, "cli promote") })
}

/// `cairn rollout pause` and `resume`.
///
/// # Errors
/// Exit code 2 without a running rollout, or if it is already in the requested state.
pub fn pause(current: &Channel, paused: bool) -> Result<Change, Failure> {
    let (rollout, target) = running_rollout(current)?;
    if rollout.paused == paused {
        let state = if paused { "paused" } else { "not paused" };
        return Err(Failure::usage(format!("the rollout on {} is {state}", current.channel)));
    }
    let writer = if paused { "cli pause" } else { "cli resume" };
    Ok(Change { rollout: Some(Rollout { paused, ..rollout }), ..Change::to(target, writer) })
}

pub(super) fn live_version(current: &Channel) -> Result<BundleRef, Failure> {
    current
        .versions
        .first()
        .cloned()
        .ok_or_else(|| Failure::usage(format!("{} has no version yet", current.channel)))
}

/// `cairn rollout freeze` and `unfreeze`.
///
/// # Errors
/// Exit code 2 for a channel without a version, or if it is already in the requested state.
pub fn freeze(current: &Channel, frozen: bool) -> Result<Change, Failure> {
    let target = live_version(current)?;
    if current.frozen == frozen {
        let state = if frozen { "already frozen" } else { "not frozen" };
        return Err(Failure::usage(format!("{} is {state}", current.channel)));
    }
    let writer = if frozen { "cli freeze" } else { "cli unfreeze" };
    Ok(Change {
        rollout: decode_rollout(current)?,
        freeze: Some(frozen),
        ..Change::to(target, writer)
    })
}

/// `cairn channels delete`.
///
/// # Errors
/// Exit code 2 for a channel that never had a version.
pub fn delete(current: &Channel) -> Result<Option<Change>, Failure> {
    (!current.deleted).then(|| Ok(Change::to(live_version(current)?, DELETE))).transpose()
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::RolloutAction;

    use super::super::BRIDGE;
    use super::super::fixture::{History, version};
    use super::*;

    const REFUSED: Result<bool, Exit> = Err(Exit::Conflict);

    /// Returns whether the release changes anything.
    fn changes(history: &History, release: &Release<'_>) -> Result<bool, Exit> {
        let change = release.change(&history.current());
        change.map(|change| change.is_some()).map_err(|failure| failure.exit)
    }

    fn of(number: u8, from: Option<&'static str>) -> Release<'static> {
        Release { from, ..Release::new(version(number)) }
    }

    #[test]
    fn only_a_version_that_completed_a_rollout_and_is_not_live_needs_from() {
        let mut history = History::default();
        [1, 5, 9].into_iter().for_each(|number| history.set(number, ROLLOUT));
        for (number, from, expected) in [
            (1, None, REFUSED),
            (5, None, REFUSED),
            (1, Some("9"), Ok(true)),
            (1, Some("5"), REFUSED),
            // The latest job, a backport, and a release from an outdated view.
            (9, None, Ok(false)),
            (9, Some("5"), Ok(false)),
            (2, None, Ok(true)),
            (2, Some("5"), REFUSED),
        ] {
            assert_eq!(changes(&history, &of(number, from)), expected, "{number} from {from:?}");
        }
        history.stage(10, ROLLOUT);
        assert_eq!(changes(&history, &of(9, None)), REFUSED, "it would end the rollout");
        assert_eq!(changes(&history, &of(9, Some("10"))), Ok(true));
        history.set(11, ROLLOUT);
        assert_eq!(changes(&history, &of(10, None)), Ok(true), "it never completed");
        history.set(1, BRIDGE);
        assert_eq!(changes(&history, &of(9, None)), REFUSED, "a rollback has abandoned it");
        history.apply(&delete(&history.current()).unwrap().unwrap()).unwrap();
        assert_eq!(changes(&history, &of(9, None)), Ok(true), "nothing is live");
    }

    #[test]
    fn the_history_has_the_versions_that_the_record_has_forgotten() {
        let (mut history, mut steps) = (History::default(), Vec::new());
        for number in 1..=40 {
            let change = if number == 2 { History::stage } else { History::set };
            change(&mut history, number, ROLLOUT);
            steps.insert(0, history.current().chain.remove(0));
            assert_eq!(of(99, None).needs_history(&history.current()), number > 9, "{number}");
        }
        let release = |number| Release { history: &steps, ..of(number, None) };
        assert_eq!(
            [1, 2, 41].map(|one| changes(&history, &release(one))),
            [REFUSED, Ok(true), Ok(true)]
        );
    }

    #[test]
    fn override_undoes_a_rollback_but_no_later_release() {
        let mut history = History::released(2);
        history.set(1, ROLLBACK);
        let overriding = |from| Release { overrides: true, ..of(2, from) };
        assert_eq!(changes(&history, &of(2, Some("1"))), Err(Exit::Usage));
        assert_eq!(changes(&history, &overriding(None)), Ok(true));
        history.set(3, ROLLOUT);
        assert_eq!(changes(&history, &overriding(None)), REFUSED);
        assert_eq!(changes(&history, &overriding(Some("3"))), Ok(true));
    }

    #[test]
    fn a_refusal_names_the_author_and_the_deliberate_command() {
        let mut history = History::released(3);
        let flags = ["--steps", "50", "--reason", "a b"].map(str::to_owned);
        let refusal = |history: &History, number| {
            let release = Release { flags: &flags, ..of(number, None) };
            release.change(&history.current()).unwrap_err().to_text()
        };
        assert_eq!(
            refusal(&history, 1),
            "error: 1 was released on hunt/prod before, and releasing it again would undo the release of 3 by ci: job 41\n  \
             hint: nothing was changed; to return to it: cairn rollout 1 --channel hunt/prod --from 3 --steps 50 --reason 'a b'"
        );
        history.set(2, ROLLBACK);
        assert_eq!(
            refusal(&history, 3),
            "error: 3 was rolled back: job 41\n  hint: it would undo a rollback by ci; to deploy it anyway: \
             cairn rollout 3 --channel hunt/prod --from 2 --steps 50 --reason 'a b' --override"
        );
    }

    #[test]
    fn a_release_without_steps_never_moves_the_rollout_of_its_version() {
        let mut history = History::released(1);
        history.stage(2, ROLLOUT);
        let check = |history: &History, expected| {
            for from in [None, Some("1"), Some("2")] {
                assert_eq!(changes(history, &of(2, from)), expected, "from {from:?}");
            }
        };
        check(&history, Ok(false));
        assert!(of(2, None).awaits_rollout(&history.current()));
        let revoked = Channel { revoked: true, ..history.current() };
        let signed_again = of(2, None).change(&revoked).unwrap().unwrap();
        assert_eq!(signed_again.rollout, Some(history.steps()));

        history.apply(&freeze(&history.current(), true).unwrap()).unwrap();
        check(&history, REFUSED);
        history.apply(&freeze(&history.current(), false).unwrap()).unwrap();
        history.apply(&pause(&history.current(), true).unwrap()).unwrap();
        check(&history, REFUSED);
        assert_eq!(changes(&history, &of(3, None)), Ok(true), "a hotfix");
        assert_eq!(promote(&history.current(), true).unwrap().rollout, None);

        history.apply(&pause(&history.current(), false).unwrap()).unwrap();
        history.leader_step(RolloutAction::Advance);
        history.leader_step(RolloutAction::Advance);
        check(&history, Ok(false));
        assert!(!of(2, None).awaits_rollout(&history.current()));
    }

    #[test]
    fn only_a_rollback_completes_a_staged_rollback() {
        let mut history = History::released(2);
        history.stage(1, ROLLBACK);
        assert_eq!(changes(&history, &of(1, None)), Ok(false));
        let change = rollback(&history.current(), version(1), None, false).unwrap();
        assert_eq!(change.unwrap().rollout, None);
    }
}
