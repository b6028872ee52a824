//! Break-glass: a directive that an operator signed, bypassing the coordinator.
//!
//! Nodes that had not received it may have moved on to higher generations. The leader then reapplies it at a
//! still higher generation, embedding the operator's original directive, and freezes the channel so that the
//! bad version cannot be released again.
//!
//! Any node can reapply a break-glass directive (the leader tries first), and all produce identical bytes.
//! If the chain is too short to prove that a record was written without seeing it, nothing is reapplied, so
//! an old emergency cannot undo a later release.

use crate::records::directive::rollout::{CONTROLLER, PLAN_SPAN};
use crate::records::directive::{
    CHAIN_MAX, ChannelRecord, DIRECTIVE_FORMAT, Directive, SignedDirective,
};
use crate::records::directive::{Lineage, Quarantined, unquarantine};

/// Maximum distance in generations at which a break-glass directive may be reapplied: the most that the
/// changes in one chain can span.
const REAPPLY_SPAN: u64 = (PLAN_SPAN + 1) * (CHAIN_MAX as u64 + 1);

impl ChannelRecord {
    /// Returns whether this record was written without knowledge of `break_glass`. Returns `false` if the
    /// chain is too short to prove that, so that an old emergency rollback is never reapplied.
    pub fn is_concurrent_with(&self, break_glass: &SignedDirective) -> bool {
        let Ok(original) = Directive::decode(&break_glass.body) else { return false };
        let digest = break_glass.digest();
        let mut reaches_back = false;
        for signed in &self.chain {
            let Ok(directive) = Directive::decode(&signed.body) else { return false };
            // Generations jump after a restore, and `break_glass` then belongs to the lost history.
            if directive.generation.saturating_sub(original.generation) >= REAPPLY_SPAN {
                return false;
            }
            // A leader's directive is causally as old as its plan.
            let plan = directive.plan.as_deref();
            let digests = [Some(signed.digest()), plan.map(SignedDirective::digest)];
            let plan = plan.and_then(|plan| Directive::decode(&plan.body).ok());
            for entry in std::iter::once(&directive).chain(&plan) {
                let is_later = entry.generation >= original.generation;
                let has_seen = digests.contains(&Some(digest)) || entry.previous == Some(digest);
                // Of two concurrent break-glass directives, keep the one that won.
                if has_seen || (is_later && entry.break_glass) {
                    return false;
                }
                reaches_back |= entry.generation <= original.generation;
            }
        }
        reaches_back
    }

    /// Builds the directive that reapplies `break_glass` on top of this record. The result is deterministic,
    /// so nodes may race to write it. Returns `None` if decoding fails.
    pub fn reapply(&self, break_glass: &SignedDirective) -> Option<Directive> {
        let (newest, original) = (self.newest()?, Directive::decode(&break_glass.body).ok()?);
        let current = Directive::decode(&newest.body).ok()?;
        let target = original.target.digest;
        // A concurrent rollback to an even earlier version must not quarantine that version.
        let is_earlier = original.line().contains(&current.target);
        let quarantined = match current.target.digest == target || is_earlier {
            true => unquarantine(self.quarantined(), &target),
            false => Quarantined::new(&current.target, &original.reason)
                .prepend_to(self.quarantined(), &target),
        };
        // Outrank every generation that the leader or a bridge may still derive from the earlier state.
        let is_planned =
            current.rollout.is_some() || current.plan.is_some() || current.delegation.is_some();
        let span = if is_planned { PLAN_SPAN } else { 0 };
        Some(Directive {
            format: DIRECTIVE_FORMAT,
            generation: current.generation + span + 1,
            rollout: None,
            freeze: true,
            previous: Some(newest.digest()),
            break_glass: false,
            writer: CONTROLLER.to_owned(),
            prior: self.prior_versions(&target),
            quarantined,
            plan: Some(Box::new(break_glass.clone())),
            delegation: None,
            lineage: Lineage::default(),
            ..original
        })
    }
}

impl Directive {
    /// Checks that this directive reapplies the operator's `break_glass` directive.
    pub(crate) fn check_reapplies(&self, break_glass: &Directive) -> Result<(), String> {
        let distance = self.generation.saturating_sub(break_glass.generation);
        let is_valid = self.channel == break_glass.channel
            && self.target == break_glass.target
            && self.rollout.is_none()
            && !self.break_glass
            && break_glass.plan.is_none()
            && (1..=REAPPLY_SPAN).contains(&distance);
        if is_valid {
            Ok(())
        } else {
            Err("it differs from the break-glass directive that the operator signed".to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use cairn_merkle::Digest;

    use super::*;
    use crate::records::head::BundleRef;
    use crate::types::signature::Signature;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn signed(directive: &Directive) -> SignedDirective {
        let body: Bytes = directive.encode().unwrap();
        SignedDirective { body, key: [0; 32], signature: Signature::default() }
    }

    /// Extends `record` with a directive for version `target`.
    fn extend(record: Option<&ChannelRecord>, target: u8, break_glass: bool) -> ChannelRecord {
        let newest = record.and_then(ChannelRecord::newest);
        let generation = newest.map_or(0, |d| Directive::decode(&d.body).unwrap().generation) + 1;
        let directive = Directive {
            format: DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation,
            target: version(target),
            rollout: None,
            freeze: false,
            previous: newest.map(SignedDirective::digest),
            break_glass,
            actor: "ops".to_owned(),
            writer: "cli".to_owned(),
            reason: "drops twice".to_owned(),
            time_ms: 1,
            prior: record.map(|r| r.prior_versions(&version(target).digest)).unwrap_or_default(),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        ChannelRecord::following(record, signed(&directive))
    }

    #[test]
    fn break_glass_is_reapplied_only_over_concurrent_records() {
        let base = extend(Some(&extend(None, 1, false)), 2, false);
        let original = extend(Some(&base), 1, true);
        let break_glass = original.newest().unwrap();
        let mut concurrent = extend(Some(&base), 3, false);
        assert!(concurrent.is_concurrent_with(break_glass));
        concurrent = extend(Some(&concurrent), 4, false);
        assert!(concurrent.is_concurrent_with(break_glass));
        // All descendants have seen the break-glass directive, so it is never reapplied over them.
        let mut after = original.clone();
        for target in 5..15 {
            assert!(!after.is_concurrent_with(break_glass), "{target}");
            after = extend(Some(&after), target, false);
        }
        assert!(
            !extend(Some(&base), 4, true).is_concurrent_with(break_glass),
            "another break-glass won"
        );

        let reapplied = concurrent.reapply(break_glass).unwrap();
        let plan = Directive::decode(&break_glass.body).unwrap();
        assert_eq!(reapplied.check_plan(&plan), Ok(()));
        assert_eq!(
            (reapplied.generation, &reapplied.target, reapplied.freeze),
            (5, &version(1), true)
        );
        assert_eq!(reapplied.quarantined[0].version, version(4));
        let merged = ChannelRecord::following(Some(&concurrent), signed(&reapplied));
        assert!(!merged.is_concurrent_with(break_glass));
        for invalid in [
            Directive { target: version(9), ..reapplied.clone() },
            Directive { generation: plan.generation + REAPPLY_SPAN + 1, ..reapplied.clone() },
            Directive { generation: plan.generation, ..reapplied.clone() },
            Directive { freeze: false, ..reapplied.clone() },
        ] {
            assert!(invalid.check_plan(&plan).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_lost_break_glass_is_not_reapplied_over_a_decision_after_a_restore() {
        let base = extend(Some(&extend(None, 1, false)), 2, false);
        let lost = extend(Some(&base), 1, true);
        let next = Directive::decode(&extend(Some(&base), 3, false).chain[0].body).unwrap();
        let next = signed(&Directive { generation: 1 << 20, ..next });
        assert!(!ChannelRecord::following(Some(&base), next).is_concurrent_with(&lost.chain[0]));
    }
}
