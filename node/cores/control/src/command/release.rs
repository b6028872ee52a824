//! The change that each operator command makes to a channel. `None` means that the change is already
//! recorded, so the command only waits for the nodes; this makes commands idempotent.

use cairn_gossip::{BundleRef, Rollout, RolloutStrategy};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::sanitize;

use super::change::{BRIDGE, Change, DELETE, ROLLBACK, ROLLOUT};
use super::plan;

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
///
/// # Errors
/// Exit code 2 for a quarantined version without `overrides`, 7 if it is rolling out with other settings.
pub fn release(
    current: &Channel,
    target: BundleRef,
    planner: Option<Planner<'_>>,
    overrides: bool,
) -> Result<Option<Change>, Failure> {
    let quarantined = current.quarantined.iter().find(|one| one.digest == target.digest);
    if let Some(one) = quarantined.filter(|_| !overrides) {
        return Err(Failure::usage(format!(
            "{} was rolled back: {}",
            one.version,
            sanitize(&one.reason)
        ))
        .hint("to deploy it anyway, add --override"));
    }
    change(current, Change::to(target, ROLLOUT), planner)
}

/// `cairn rollback`. A rollback to the baseline of a running rollout aborts it.
///
/// # Errors
/// Exit code 2 for the version that a rollout is releasing, and as [`release`].
pub fn rollback(
    current: &Channel,
    target: BundleRef,
    planner: Option<Planner<'_>>,
    break_glass: bool,
) -> Result<Option<Change>, Failure> {
    if current.rollout.is_some()
        && current.digest == Some(target.digest)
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
        (Some(_), None) => return Ok(Some(change)),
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

/// Returns the writer that started the running rollout, while the chain still shows it.
pub(super) fn started_by(current: &Channel) -> Option<&str> {
    current.rollout.as_ref()?;
    let steps = current.chain.iter().take_while(|step| Some(step.digest) == current.digest);
    steps
        .map(|step| step.writer.as_str())
        .find(|writer| [ROLLBACK, ROLLOUT, BRIDGE].contains(writer))
}

/// Returns whether the running rollout is known to be a staged rollback.
pub(super) fn is_rolling_back(current: &Channel) -> bool {
    let plan =
        current.chain.first().and_then(|step| step.plan).filter(|_| current.rollout.is_some());
    started_by(current) == Some(ROLLBACK)
        || current.rollbacks.iter().any(|one| Some(one.directive) == plan)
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
