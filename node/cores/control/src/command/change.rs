//! The next directive of a channel, built from what an agent reports about the current one.

use cairn_gossip::directive::{
    EXTENDED_FORMAT, Intent, Kind, Lineage, PRIOR_MAX, prior_versions, unquarantine,
};
use cairn_gossip::policy::BRIDGED_MAX;
use cairn_gossip::rollout::PLAN_SPAN;
use cairn_gossip::{BundleRef, DelegationProof, Directive, Quarantined, Rollout};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::line;
use crate::records::rollbacks;

/// The writer of `cairn rollback`. The version that it replaces is quarantined.
pub use cairn_gossip::directive::ROLLBACK;
pub use cairn_gossip::directive::{BRIDGE, WITHDRAWN};

/// The writer of `cairn rollout`.
pub const ROLLOUT: &str = "cli rollout";
/// The writer of `cairn channels delete`.
pub const DELETE: &str = "cli delete";
/// The writers of the commands that keep the channel's version.
pub const KEEP_VERSION: [&str; 5] =
    ["cli freeze", "cli unfreeze", "cli pause", "cli resume", "cli promote"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The version to make live.
    pub target: BundleRef,
    /// The program and subcommand, for the history.
    pub writer: &'static str,
    /// The steps; without them all nodes change at once.
    pub rollout: Option<Rollout>,
    /// Whether the channel is frozen afterwards. `None` keeps the state.
    pub freeze: Option<bool>,
    /// Whether the change bypasses the coordinator.
    pub break_glass: bool,
    /// A version to quarantine that is no longer live.
    pub quarantines: Option<BundleRef>,
    /// The source revision of `target`, which a release records.
    pub revision: Option<String>,
}

/// The audit metadata of a change. `actor` and `reason` are free text.
#[derive(Clone, Debug)]
pub struct Author {
    pub actor: String,
    pub reason: String,
    /// Milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl Change {
    /// Makes `target` live on all nodes at once.
    pub fn to(target: BundleRef, writer: &'static str) -> Change {
        Change {
            target,
            writer,
            rollout: None,
            freeze: None,
            break_glass: false,
            quarantines: None,
            revision: None,
        }
    }

    /// Returns the kind that the change has on `current`.
    pub fn kind(&self, current: &Channel) -> Kind {
        Kind::new(line::place(current, &self.target.digest), Intent::of(self.writer))
    }

    /// Builds the channel's next directive, in the lowest format that can express it. A bridge passes its
    /// delegation proof.
    ///
    /// # Errors
    /// Exit code 7 if the channel is frozen and this is not a rollback.
    pub fn directive(
        &self,
        current: &Channel,
        author: &Author,
        delegation: Option<DelegationProof>,
    ) -> Result<Directive, Failure> {
        let kind = self.kind(current);
        let is_rollback = kind.is_rollback();
        if !is_rollback {
            self.check_freeze(current)?;
        }
        let deleted = self.writer == DELETE;
        let starts_chain = current.revoked || current.deleted || deleted;
        let skipped =
            if delegation.is_none() && self.outranks_others(current) { PLAN_SPAN } else { 0 };
        let is_on_stall_optional =
            self.rollout.as_ref().is_some_and(|rollout| rollout.limits.rolls_back_on_stall);
        let mut directive = Directive {
            format: 0,
            channel: current.channel.clone(),
            generation: current
                .generation
                .max(current.generation_floor)
                .saturating_add(skipped + 1),
            target: self.target.clone(),
            rollout: self.rollout.clone(),
            freeze: self.freeze.unwrap_or(current.frozen),
            previous: current.chain.first().filter(|_| !starts_chain).map(|step| step.directive),
            break_glass: self.break_glass,
            actor: author.actor.clone(),
            writer: self.writer.to_owned(),
            reason: author.reason.clone(),
            time_ms: author.time_ms,
            prior: if deleted {
                Vec::new()
            } else {
                prior_versions(current.stable_versions(), &self.target.digest)
            },
            quarantined: self.quarantined(current, &author.reason),
            plan: None,
            delegation: delegation.map(Box::new),
            deleted,
            lineage: Lineage::default(),
            is_on_stall_optional,
        };
        if !deleted {
            let line = line::after_change(current, &self.target.digest, is_rollback);
            // Rollback candidates first, so that `prior` usually implies the line.
            directive.prior.sort_by_key(|version| !line.contains(version));
            let line = (line != directive.line()).then_some(line);
            let is_release = kind == Kind::Release;
            directive.lineage = Lineage {
                line,
                is_operator_rollback: is_rollback && self.writer == ROLLBACK,
                rollbacks: Vec::from_iter(
                    rollbacks::last(current).filter(|_| kind == Kind::Continuation),
                ),
                revision: self.revision.clone().filter(|text| is_release && !text.is_empty()),
                spared: None,
                strict: self.strict_versions(current),
            };
        }
        let is_extended =
            directive.delegation.is_some() && !fits_delegated_format(&directive, current);
        directive.format = if is_extended { EXTENDED_FORMAT } else { directive.format_min() };
        // The size limit must not block a change.
        while directive.encode().is_err() && drop_oldest(&mut directive) {}
        Ok(directive)
    }

    /// Returns the channel's next [`Directive::strict_versions`]. A rollback adds none, because it must always work.
    fn strict_versions(&self, current: &Channel) -> Vec<String> {
        let target = &self.target.version;
        let is_strict = match self.writer {
            ROLLBACK => current.strict.contains(target),
            _ => current.is_strict(&self.target),
        };
        let earlier = current.strict.iter().filter(|one| *one != target && current.remembers(one));
        is_strict.then_some(target).into_iter().chain(earlier).cloned().collect()
    }

    /// Checks a change other than a rollback against the channel's freeze.
    fn check_freeze(&self, current: &Channel) -> Result<(), Failure> {
        let (channel, version) = (&current.channel, &self.target.version);
        let message = match self.writer {
            _ if !current.frozen => return Ok(()),
            ROLLBACK | BRIDGE if current.digest != Some(self.target.digest) => {
                format!("{channel} is frozen, and {version} is not an earlier version of its line")
            }
            writer if writer == ROLLBACK || self.freeze.is_some() => return Ok(()),
            _ => format!("{channel} is frozen"),
        };
        Err(Failure::new(Exit::Conflict, message).hint(format!(
            "`cairn history` shows who froze it; unfreeze it with `cairn rollout unfreeze \
             --channel {channel} --reason TEXT`"
        )))
    }

    /// Returns whether the change must skip generations that may be written concurrently: by the leader under
    /// the current plan or, for break-glass, by a bridge.
    fn outranks_others(&self, current: &Channel) -> bool {
        let has_plan = current.chain.first().is_some_and(|step| step.plan.is_some());
        current.rollout.is_some() || has_plan || (self.break_glass && current.has_bridge)
    }

    fn quarantined(&self, current: &Channel, reason: &str) -> Vec<Quarantined> {
        let target = self.target.digest;
        let known = current.quarantined.iter().map(|one| {
            let (digest, version) = (one.digest, one.version.clone());
            let version = BundleRef { digest, version, envelope_bytes: one.envelope_bytes };
            Quarantined::new(&version, &one.reason)
        });
        let replaced = current
            .versions
            .first()
            .filter(|replaced| self.writer == ROLLBACK && replaced.digest != target);
        match replaced.or(self.quarantines.as_ref()) {
            Some(replaced) => {
                Quarantined::new(replaced, reason).prepend_to(known.collect(), &target)
            }
            None => unquarantine(known.collect(), &target),
        }
    }
}

/// Drops the revision, the last rollback, or else the oldest entry of a long list of strict versions, of
/// a long line or of the quarantine. Returns whether there was one.
fn drop_oldest(directive: &mut Directive) -> bool {
    if directive.lineage.revision.take().is_some() || directive.lineage.rollbacks.pop().is_some() {
        return true;
    }
    // The first two are usually the target and the baseline.
    if directive.lineage.strict.len() > 2 {
        return directive.lineage.strict.pop().is_some();
    }
    // A bridge may not shorten the quarantine.
    let can_trim_quarantine = directive.delegation.is_none() && !directive.quarantined.is_empty();
    let long = directive
        .lineage
        .line
        .as_mut()
        .filter(|line| !can_trim_quarantine || line.len() > PRIOR_MAX);
    long.and_then(Vec::pop).is_some() || directive.quarantined.pop().is_some()
}

/// Returns whether nodes accept a bridge's directive in format 3.
fn fits_delegated_format(directive: &Directive, current: &Channel) -> bool {
    let by_bridges =
        current.chain.iter().take_while(|step| step.policy.is_some() && step.plan.is_none());
    let continues = directive.previous.is_some() || current.generation == 0;
    continues
        && directive.generation == current.generation + 1
        && by_bridges.count() < BRIDGED_MAX
        && !directive.break_glass
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{History, version};
    use super::*;

    /// Returns a channel after these changes, each a version and its writer.
    fn after(steps: &[(&str, &'static str)]) -> Channel {
        let mut history = History::default();
        for &(target, writer) in steps {
            let change = if writer == "staged" { History::stage } else { History::set };
            change(&mut history, target.parse().unwrap(), writer);
        }
        history.current()
    }

    #[test]
    fn a_version_is_strict_only_if_its_first_release_met_no_older_agent() {
        use cairn_gossip::rollout::RolloutAction;
        let mut history = History::released(1);
        let apply = |history: &mut History, change: Change, new_is_strict| {
            let current = Channel { new_is_strict, ..history.current() };
            let author = Author { actor: "ci".into(), reason: "job".into(), time_ms: 0 };
            history.push(&change.directive(&current, &author, None).unwrap());
            history.current().strict.join(" ")
        };
        let to = |number, writer| Change::to(version(number), writer);
        assert_eq!(apply(&mut history, to(2, ROLLOUT), false), "");
        assert_eq!(apply(&mut history, to(2, "cli unfreeze"), true), "");
        assert_eq!(apply(&mut history, to(3, ROLLOUT), true), "3");
        let staged = Change { rollout: Some(history.steps()), ..to(4, ROLLOUT) };
        assert_eq!(apply(&mut history, staged, true), "4 3");
        history.leader_step(RolloutAction::RollBack);
        assert_eq!(history.current().strict, ["4", "3"]);
        assert_eq!(apply(&mut history, to(2, ROLLBACK), true), "4 3");
        assert_eq!(apply(&mut history, to(1, ROLLOUT), true), "4 3");
        assert_eq!(apply(&mut history, to(9, ROLLBACK), true), "4 3");
        assert_eq!(apply(&mut history, to(3, ROLLOUT), false), "3 4");
        let after_many =
            (10..60).map(|number| apply(&mut history, to(number, ROLLOUT), true)).last();
        assert!(!after_many.unwrap().contains("20"), "forgotten versions leave the list");
    }

    #[test]
    fn the_chain_omits_versions_whose_rollout_never_completed() {
        let before = |current: &Channel| {
            let live = current.chain.first()?.digest;
            Some(current.chain.iter().find(|step| step.digest != live)?.version.clone())
        };
        let (out, steps) = (ROLLOUT, "staged");
        let check = |changes: &[(&str, &'static str)], expected: &str| {
            assert_eq!(before(&after(changes)).as_deref(), Some(expected), "{changes:?}");
        };
        check(&[("1", out), ("2", steps), ("2", steps), ("2", steps), ("2", out)], "1");
        check(&[("1", out), ("2", out), ("3", steps), ("2", out)], "1");
        check(&[("1", out), ("2", steps), ("3", out)], "1");
        check(&[("1", out), ("2", steps)], "1");
    }

    #[test]
    fn rollback_targets_previous_version_and_skips_quarantined_ones() {
        let (out, back, steps) = (ROLLOUT, ROLLBACK, "staged");
        let check = |changes: &[(&str, &'static str)], expected: Option<&str>| {
            let current = after(changes);
            let before = current.previous().map(|version| version.version.as_str());
            assert_eq!(before, expected, "{changes:?}");
        };
        check(&[("1", out)], None);
        check(&[("1", out), ("2", out)], Some("1"));
        check(&[("1", out), ("2", out), ("1", back)], None);
        check(&[("1", out), ("2", out), ("3", out), ("2", back)], Some("1"));
        check(&[("1", out), ("2", out), ("1", back), ("2", out), ("3", out)], Some("2"));
        check(
            &[("1", out), ("2", out), ("1", back), ("2", out), ("3", out), ("2", back)],
            Some("1"),
        );
        check(&[("1", out), ("2", out), ("2", out)], Some("1"));
        // The target is older than the chain.
        let many = ["1", "2", "3", "4", "5", "6"].map(|version| (version, out));
        let twice = [("5", back), ("4", back), ("3", back), ("2", back)];
        check(&[&many[..], &twice].concat(), Some("1"));
        // During a staged rollout, the target is the baseline.
        check(&[("1", out), ("2", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", out)], Some("1"));
    }

    #[test]
    fn a_version_leaves_quarantine_when_it_is_rolled_out_again() {
        let names = |channel: Channel| -> Vec<String> {
            channel.quarantined.into_iter().map(|one| one.version).collect()
        };
        let (out, back) = (ROLLOUT, ROLLBACK);
        assert_eq!(names(after(&[("1", out), ("2", out), ("1", back)])), ["2"]);
        assert!(names(after(&[("1", out), ("2", out), ("1", back), ("2", out)])).is_empty());
    }
}
