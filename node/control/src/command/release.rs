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

/// The steps that a command asks for, and what is needed to choose their nodes.
#[derive(Clone, Debug)]
pub struct Strategy<'a> {
    /// The steps and gates.
    pub pace: RolloutStrategy,
    /// The agent's status.
    pub status: &'a Status,
    /// A random number.
    pub seed: u32,
}

impl Strategy<'_> {
    /// Plans the rollout of `target`.
    ///
    /// # Errors
    /// As [`plan::rollout`].
    pub fn plan(self, now: &Channel, target: &BundleRef) -> Result<Rollout, Failure> {
        plan::rollout(now, self.status, target, self.pace, self.seed)
    }
}

/// `cairn rollout VERSION`.
///
/// # Errors
/// Exit code 2 for a quarantined version without `overrides`, 7 if it is rolling out with other settings.
pub fn release(
    now: &Channel,
    target: BundleRef,
    strategy: Option<Strategy<'_>>,
    overrides: bool,
) -> Result<Option<Change>, Failure> {
    let quarantined = now.quarantined.iter().find(|one| one.digest == target.digest);
    if let Some(one) = quarantined.filter(|_| !overrides) {
        return Err(Failure::usage(format!(
            "{} was rolled back: {}",
            one.version,
            sanitize(&one.reason)
        ))
        .hint("to deploy it anyway, add --override"));
    }
    change(now, Change::to(target, ROLLOUT), strategy)
}

/// `cairn rollback`. A rollback to the baseline of a running rollout aborts it.
///
/// # Errors
/// Exit code 2 for the version that a rollout is releasing, and as [`release`].
pub fn rollback(
    now: &Channel,
    target: BundleRef,
    strategy: Option<Strategy<'_>>,
    break_glass: bool,
) -> Result<Option<Change>, Failure> {
    if now.rollout.is_some() && now.digest == Some(target.digest) && !is_rolling_back(now) {
        return Err(Failure::usage(format!("{} is being rolled out on {}", target.version, now.channel))
            .hint("`cairn rollout abort` returns to its baseline, `cairn rollout promote --all` completes it"));
    }
    // Whatever released the bad version does not know of this rollback, and must not release it again.
    let freeze = (break_glass && strategy.is_none()).then_some(true);
    change(now, Change { freeze, break_glass, ..Change::to(target, ROLLBACK) }, strategy)
}

fn change(
    now: &Channel,
    change: Change,
    strategy: Option<Strategy<'_>>,
) -> Result<Option<Change>, Failure> {
    if now.digest != Some(change.target.digest) {
        let rollout = strategy.map(|strategy| strategy.plan(now, &change.target)).transpose()?;
        return Ok(Some(Change { rollout, ..change }));
    }
    let rollout = match (planned(now)?, strategy) {
        (None, _) => None,
        (Some(_), None) => return Ok(Some(change)),
        (Some(running), Some(Strategy { pace, .. })) if is_same(&running, &pace) => Some(running),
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
    let freeze = change.freeze.or(Some(now.frozen));
    // Break-glass cannot know that the record is current, and must freeze the channel.
    // After a restore, only a new generation keeps a returning host from replacing the version.
    let is_needed = now.needs_signing() || change.break_glass || now.restored;
    Ok(is_needed.then_some(Change { rollout, freeze, ..change }))
}

/// Whether a running rollout is the one that `pace` asks for. It may have been paused or resumed since.
fn is_same(running: &Rollout, pace: &RolloutStrategy) -> bool {
    (&running.steps, running.bake_ms, running.gates, running.limits)
        == (&pace.steps, pace.bake_ms, pace.gates, pace.limits)
}

/// The writer that started the running rollout, while the chain still shows it.
pub(super) fn started_by(now: &Channel) -> Option<&str> {
    now.rollout.as_ref()?;
    let steps = now.chain.iter().take_while(|step| Some(step.digest) == now.digest);
    steps
        .map(|step| step.writer.as_str())
        .find(|writer| [ROLLBACK, ROLLOUT, BRIDGE].contains(writer))
}

/// Whether the running rollout is known to be a staged rollback.
pub(super) fn is_rolling_back(now: &Channel) -> bool {
    let plan = now.chain.first().and_then(|step| step.plan).filter(|_| now.rollout.is_some());
    started_by(now) == Some(ROLLBACK) || now.rollbacks.iter().any(|one| Some(one.directive) == plan)
}

fn planned(now: &Channel) -> Result<Option<Rollout>, Failure> {
    now.rollout.as_ref().map(|rollout| rollout.planned()).transpose().map_err(Failure::internal)
}

/// The running rollout and its version.
pub(super) fn running(now: &Channel) -> Result<(Rollout, BundleRef), Failure> {
    planned(now)?.zip(now.versions.first().cloned()).ok_or_else(|| {
        Failure::usage(format!("no staged rollout is running on {}", now.channel))
            .hint("start one with `cairn rollout VERSION --steps 1%,10%,100% --reason TEXT`")
    })
}

/// `cairn rollout promote`: the next step, or with `all` the end.
///
/// # Errors
/// Exit code 2 without a running rollout.
pub fn promote(now: &Channel, all: bool) -> Result<Change, Failure> {
    let (rollout, target) = running(now)?;
    let rollout = (!all && rollout.remaining_steps() > 0)
        .then(|| Rollout { step: rollout.step + 1, ..rollout });
    Ok(Change { rollout, ..Change::to(target, "cli promote") })
}

/// `cairn rollout pause` and `resume`.
///
/// # Errors
/// Exit code 2 without a running rollout, or if it is in that state.
pub fn pause(now: &Channel, paused: bool) -> Result<Change, Failure> {
    let (rollout, target) = running(now)?;
    if rollout.paused == paused {
        let state = if paused { "paused" } else { "not paused" };
        return Err(Failure::usage(format!("the rollout on {} is {state}", now.channel)));
    }
    let writer = if paused { "cli pause" } else { "cli resume" };
    Ok(Change { rollout: Some(Rollout { paused, ..rollout }), ..Change::to(target, writer) })
}

pub(super) fn live(now: &Channel) -> Result<BundleRef, Failure> {
    now.versions
        .first()
        .cloned()
        .ok_or_else(|| Failure::usage(format!("{} has no version yet", now.channel)))
}

/// `cairn rollout freeze` and `unfreeze`.
///
/// # Errors
/// Exit code 2 for a channel without a version, or if it is in that state.
pub fn freeze(now: &Channel, frozen: bool) -> Result<Change, Failure> {
    let target = live(now)?;
    if now.frozen == frozen {
        let state = if frozen { "already frozen" } else { "not frozen" };
        return Err(Failure::usage(format!("{} is {state}", now.channel)));
    }
    let writer = if frozen { "cli freeze" } else { "cli unfreeze" };
    Ok(Change { rollout: planned(now)?, freeze: Some(frozen), ..Change::to(target, writer) })
}

/// `cairn channels delete`.
///
/// # Errors
/// Exit code 2 for a channel that never had a version.
pub fn delete(now: &Channel) -> Result<Option<Change>, Failure> {
    (!now.deleted).then(|| Ok(Change::to(live(now)?, DELETE))).transpose()
}
