//! Break-glass: a directive that an operator signed, bypassing the coordinator.
//!
//! Nodes that had not received it may have moved on to higher generations. The leader then reapplies
//! it above those, embedding the operator's original directive, and freezes the channel so that
//! whatever released the bad version cannot release it again.
//!
//! Any node can reapply a break-glass directive (the leader tries first), and all produce identical bytes.
//! If the chain is too short to prove that a record was written without seeing it, nothing is reapplied, so
//! an old emergency cannot undo a later release.

use crate::directive::rollout::{CONTROLLER, PLAN_REACH};
use crate::directive::{CHAIN_MAX, ChannelRecord, DIRECTIVE_FORMAT, Directive, SignedDirective};
use crate::directive::{Lineage, Quarantined, released};

/// How many generations above a broken glass it may be written again, at most: as many as the changes
/// that a record remembers can make.
const GLASS_REACH: u64 = (PLAN_REACH + 1) * (CHAIN_MAX as u64 + 1);

impl ChannelRecord {
    /// Whether this record came about without `glass`, by who had not heard of it. Where the record does
    /// not reach back so far the answer is no: an emergency of long ago must never come back.
    pub fn overlooks(&self, glass: &SignedDirective) -> bool {
        let Ok(broken) = Directive::decode(&glass.body) else { return false };
        let digest = glass.digest();
        let mut reaches_back = false;
        for signed in &self.chain {
            let Ok(directive) = Directive::decode(&signed.body) else { return false };
            // A decision after a restore is out of reach: `glass` belongs to the lost history.
            if directive.generation.saturating_sub(broken.generation) >= GLASS_REACH {
                return false;
            }
            // What a leader carried on is as old as the whole release.
            let plan = directive.plan.as_deref();
            let named = [Some(signed.digest()), plan.map(SignedDirective::digest)];
            let plan = plan.and_then(|plan| Directive::decode(&plan.body).ok());
            for one in std::iter::once(&directive).chain(&plan) {
                let is_later = one.generation >= broken.generation;
                let knows = named.contains(&Some(digest)) || one.previous == Some(digest);
                // Of two emergencies the one that stands is as good.
                if knows || (is_later && one.break_glass) {
                    return false;
                }
                reaches_back |= one.generation <= broken.generation;
            }
        }
        reaches_back
    }

    /// What puts `glass` above this record. Equal for everybody who asks, so that it does not matter
    /// who is first. None for what does not decode.
    pub fn with(&self, glass: &SignedDirective) -> Option<Directive> {
        let (newest, broken) = (self.newest()?, Directive::decode(&glass.body).ok()?);
        let over = Directive::decode(&newest.body).ok()?;
        let target = broken.target.digest;
        // A concurrent rollback that went further is no release of a bad version.
        let is_earlier = broken.line().contains(&over.target);
        let quarantined = match over.target.digest == target || is_earlier {
            true => released(self.quarantined(), &target),
            false => {
                Quarantined::new(&over.target, &broken.reason).onto(self.quarantined(), &target)
            }
        };
        // Above all that a leader may still make of a plan, and a bridge of what stood before.
        let is_planned = over.rollout.is_some() || over.plan.is_some() || over.mandate.is_some();
        let reach = if is_planned { PLAN_REACH } else { 0 };
        Some(Directive {
            format: DIRECTIVE_FORMAT,
            generation: over.generation + reach + 1,
            rollout: None,
            freeze: true,
            previous: Some(newest.digest()),
            break_glass: false,
            writer: CONTROLLER.to_owned(),
            before: self.before(&target),
            quarantined,
            plan: Some(Box::new(glass.clone())),
            mandate: None,
            lineage: Lineage::default(),
            ..broken
        })
    }
}

impl Directive {
    /// Whether this is `glass`, which an operator signed, written again.
    ///
    /// # Errors
    /// That it is something else.
    pub(crate) fn repeats(&self, glass: &Directive) -> Result<(), String> {
        let above = self.generation.saturating_sub(glass.generation);
        let is_it = self.channel == glass.channel
            && self.target == glass.target
            && self.rollout.is_none()
            && !self.break_glass
            && glass.plan.is_none()
            && (1..=GLASS_REACH).contains(&above);
        if is_it {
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
    use crate::head::BundleRef;
    use crate::signature::Signature;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn signed(directive: &Directive) -> SignedDirective {
        let body: Bytes = directive.encode().unwrap();
        SignedDirective { body, key: [0; 32], signature: Signature::default() }
    }

    /// `record` and a further version on top.
    fn then(record: Option<&ChannelRecord>, target: u8, break_glass: bool) -> ChannelRecord {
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
            before: record.map(|r| r.before(&version(target).digest)).unwrap_or_default(),
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
            deleted: false,
            lineage: Default::default(),
        };
        ChannelRecord::following(record, signed(&directive))
    }

    #[test]
    fn a_broken_glass_is_overlooked_by_who_went_on_without_it_and_by_nobody_else() {
        let base = then(Some(&then(None, 1, false)), 2, false);
        let broken = then(Some(&base), 1, true);
        let glass = broken.newest().unwrap();
        let mut elsewhere = then(Some(&base), 3, false);
        assert!(elsewhere.overlooks(glass));
        elsewhere = then(Some(&elsewhere), 4, false);
        assert!(elsewhere.overlooks(glass));
        // Who followed it knows of it, and so does everybody later: an old one never comes back.
        let mut after = broken.clone();
        for target in 5..15 {
            assert!(!after.overlooks(glass), "{target}");
            after = then(Some(&after), target, false);
        }
        assert!(!then(Some(&base), 4, true).overlooks(glass), "another emergency stands");

        let again = elsewhere.with(glass).unwrap();
        let plan = Directive::decode(&glass.body).unwrap();
        assert_eq!(again.carries_on(&plan), Ok(()));
        assert_eq!((again.generation, &again.target, again.freeze), (5, &version(1), true));
        assert_eq!(again.quarantined[0].version, version(4));
        let written = ChannelRecord::following(Some(&elsewhere), signed(&again));
        assert!(!written.overlooks(glass));
        for wrong in [
            Directive { target: version(9), ..again.clone() },
            Directive { generation: plan.generation + GLASS_REACH + 1, ..again.clone() },
            Directive { generation: plan.generation, ..again.clone() },
            Directive { freeze: false, ..again.clone() },
        ] {
            assert!(wrong.carries_on(&plan).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_lost_break_glass_is_not_reapplied_over_a_decision_after_a_restore() {
        let base = then(Some(&then(None, 1, false)), 2, false);
        let lost = then(Some(&base), 1, true);
        let next = Directive::decode(&then(Some(&base), 3, false).chain[0].body).unwrap();
        let next = signed(&Directive { generation: 1 << 20, ..next });
        assert!(!ChannelRecord::following(Some(&base), next).overlooks(&lost.chain[0]));
    }
}
