//! The next directive of a channel, built from what an agent reports about the current one.

use cairn_gossip::directive::{EXTENDED_FORMAT, before, released};
use cairn_gossip::policy::BRIDGED_MAX;
use cairn_gossip::rollout::PLAN_REACH;
use cairn_gossip::{BundleRef, Directive, Mandate, Quarantined, Rollout};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// The writer of `cairn rollback`. The version that it replaces is quarantined.
pub use cairn_gossip::directive::ROLLBACK;

/// The writer of `cairn rollout`.
pub const ROLLOUT: &str = "cli rollout";
/// The writer of a bridge.
pub const BRIDGE: &str = "kubernetes";
/// The writer of `cairn channels delete`.
pub const DELETE: &str = "cli delete";

/// A change of a channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The version to make live.
    pub target: BundleRef,
    /// The program and subcommand, for the history.
    pub writer: &'static str,
    /// The steps; without them all nodes change at once.
    pub rollout: Option<Rollout>,
    /// Whether the channel is frozen afterwards. `None` keeps the state, and respects a freeze.
    pub freeze: Option<bool>,
    /// Whether it bypasses the coordinator.
    pub break_glass: bool,
}

/// Who makes a change, why and when.
#[derive(Clone, Debug)]
pub struct Author {
    /// Free text.
    pub actor: String,
    /// Free text.
    pub reason: String,
    /// Milliseconds since the Unix epoch.
    pub time_ms: u64,
}

impl Change {
    /// Makes `target` live on all nodes at once.
    pub fn to(target: BundleRef, writer: &'static str) -> Change {
        Change { target, writer, rollout: None, freeze: None, break_glass: false }
    }

    /// The directive that follows `now`, in the lowest format that can express it. A bridge passes its
    /// `mandate`.
    ///
    /// # Errors
    /// Exit code 7 if the channel is frozen. A rollback ignores a freeze.
    pub fn directive(
        &self,
        now: &Channel,
        author: &Author,
        mandate: Option<Mandate>,
    ) -> Result<Directive, Failure> {
        if now.frozen && self.freeze.is_none() && self.writer != ROLLBACK {
            return Err(Failure::new(Exit::Conflict, format!("{} is frozen", now.channel)).hint(
                "`cairn history` shows who froze it; unfreeze it with `cairn rollout unfreeze \
                 --reason TEXT`",
            ));
        }
        let deleted = self.writer == DELETE;
        let restarts = now.revoked || now.deleted || deleted;
        let skipped = if mandate.is_none() && self.outranks_others(now) { PLAN_REACH } else { 0 };
        let mut directive = Directive {
            format: 0,
            channel: now.channel.clone(),
            generation: now.generation.max(now.generation_floor).saturating_add(skipped + 1),
            target: self.target.clone(),
            rollout: self.rollout.clone(),
            freeze: self.freeze.unwrap_or(now.frozen),
            previous: now.chain.first().filter(|_| !restarts).map(|step| step.directive),
            break_glass: self.break_glass,
            actor: author.actor.clone(),
            writer: self.writer.to_owned(),
            reason: author.reason.clone(),
            time_ms: author.time_ms,
            before: if deleted { Vec::new() } else { before(now.standing(), &self.target.digest) },
            quarantined: self.quarantined(now, &author.reason),
            plan: None,
            mandate: mandate.map(Box::new),
            deleted,
        };
        let is_extended = directive.mandate.is_some() && !fits_mandated_format(&directive, now);
        directive.format = if is_extended { EXTENDED_FORMAT } else { directive.format_min() };
        // The oldest entries of the quarantine go before the size limit can block a change.
        while directive.encode().is_err() && directive.quarantined.pop().is_some() {}
        Ok(directive)
    }

    /// Whether it must skip the generations that others may write without having seen it: the leader's,
    /// under the current plan, and for break-glass a bridge's.
    fn outranks_others(&self, now: &Channel) -> bool {
        let has_plan = now.chain.first().is_some_and(|step| step.plan.is_some());
        now.rollout.is_some() || has_plan || (self.break_glass && now.has_bridge)
    }

    fn quarantined(&self, now: &Channel, reason: &str) -> Vec<Quarantined> {
        let target = self.target.digest;
        let known = now.quarantined.iter().map(|one| {
            let (digest, version) = (one.digest, one.version.clone());
            let version = BundleRef { digest, version, envelope_bytes: one.envelope_bytes };
            Quarantined::new(&version, &one.reason)
        });
        match now.versions.first().filter(|left| self.writer == ROLLBACK && left.digest != target) {
            Some(left) => Quarantined::new(left, reason).onto(known.collect(), &target),
            None => released(known.collect(), &target),
        }
    }
}

/// Whether nodes accept a bridge's directive in format 3, which agents before 0.2 can read too.
fn fits_mandated_format(directive: &Directive, now: &Channel) -> bool {
    let by_bridges =
        now.chain.iter().take_while(|step| step.policy.is_some() && step.plan.is_none());
    let continues = directive.previous.is_some() || now.generation == 0;
    continues
        && directive.generation == now.generation + 1
        && by_bridges.count() < BRIDGED_MAX
        && !directive.break_glass
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{ChannelRecord, Gates, Signature, SignedDirective, Step};
    use cairn_merkle::Digest;

    use super::*;

    fn version(name: &str) -> BundleRef {
        let digest = Digest::of(name.as_bytes());
        BundleRef { digest, version: name.to_owned(), envelope_bytes: 1 }
    }

    /// A channel after these changes: a version and how it came.
    fn after(steps: &[(&str, &'static str)]) -> Channel {
        let mut record: Option<ChannelRecord> = None;
        for (target, writer) in steps {
            let now = Channel::of("hunt/prod", record.as_ref()).unwrap();
            let rollout = (*writer == "in steps").then(|| Rollout {
                from: now.standing()[0].clone(),
                steps: vec![Step::Part(1), Step::Part(10_000)],
                step: 0,
                salt: 0,
                bake_ms: 0,
                gates: Gates { failing_max: 0, refused_max: 0, p99_us_max: None },
                paused: false,
                limits: Default::default(),
                widened: 0,
            });
            let change = Change { rollout, ..Change::to(version(target), writer) };
            let author =
                Author { actor: "ops".to_owned(), reason: "because".to_owned(), time_ms: 0 };
            let next = change.directive(&now, &author, None).unwrap();
            let body = next.encode().unwrap();
            let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
            record = Some(ChannelRecord::following(record.as_ref(), signed));
        }
        Channel::of("hunt/prod", record.as_ref()).unwrap()
    }

    #[test]
    fn the_command_line_of_the_first_release_finds_its_way_back_after_steps() {
        // It looks for the newest other version in the chain, and knows of no steps.
        let before = |now: &Channel| {
            let live = now.chain.first()?.digest;
            Some(now.chain.iter().find(|step| step.digest != live)?.version.clone())
        };
        let (out, steps) = (ROLLOUT, "in steps");
        let check = |changes: &[(&str, &'static str)], expected: &str| {
            assert_eq!(before(&after(changes)).as_deref(), Some(expected), "{changes:?}");
        };
        check(&[("1", out), ("2", steps), ("2", steps), ("2", steps), ("2", out)], "1");
        check(&[("1", out), ("2", out), ("3", steps), ("2", out)], "1");
        check(&[("1", out), ("2", steps), ("3", out)], "1");
        check(&[("1", out), ("2", steps)], "1");
    }

    #[test]
    fn going_back_leads_to_what_was_live_before_and_never_to_what_was_left() {
        let (out, back, steps) = (ROLLOUT, ROLLBACK, "in steps");
        let check = |changes: &[(&str, &'static str)], expected: Option<&str>| {
            let now = after(changes);
            let before = now.before().map(|version| version.version.as_str());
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
        // Longer ago than the chain.
        let many = ["1", "2", "3", "4", "5", "6"].map(|version| (version, out));
        let twice = [("5", back), ("4", back), ("3", back), ("2", back)];
        check(&[&many[..], &twice].concat(), Some("1"));
        // From the middle of a release in steps to what most nodes are still on.
        check(&[("1", out), ("2", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", steps)], Some("1"));
        check(&[("1", out), ("2", steps), ("3", out)], Some("1"));
    }

    #[test]
    fn a_rollback_never_completes_a_rollout_that_began_during_a_staged_rollback() {
        let (out, steps) = (ROLLOUT, "in steps");
        let mut now = after(&[("1", out), ("2", out), ("1", steps)]);
        let left = after(&[("1", out), ("2", out), ("1", ROLLBACK)]).quarantined;
        now.quarantined.clone_from(&left);
        assert_eq!(crate::command::previous(&now).unwrap_err().exit, Exit::Usage);
        now.chain[0].writer = ROLLBACK.to_owned();
        assert_eq!(crate::command::previous(&now).unwrap(), version("1"));

        let mut now = after(&[("1", out), ("2", out), ("1", steps), ("3", steps)]);
        now.quarantined = left;
        now.chain[0].writer = ROLLOUT.to_owned();
        assert!(crate::command::previous(&now).unwrap_err().hint.unwrap().contains("--to"));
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
