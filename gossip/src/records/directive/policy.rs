//! Policies: what an operator authorizes another key, such as the Kubernetes bridge's, to release.
//!
//! A directive signed by such a key carries a [`DelegationProof`]: the policy and the publisher's own announcement of
//! the version. A node can therefore verify it at any time with only the key list.
//!
//! Every node enforces the policy's channels and publishers. Steps, freezes and the quarantine are checked
//! against the preceding directive of the chain.
//!
//! Format 3 allows [`BRIDGED_MAX`] consecutive bridge directives, which is why the leader confirms them.
//! Format 4 has no such limit, because it would block rollbacks. A bridge uses it when format 3 would be
//! rejected.

use bytes::Bytes;
use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

use crate::records::directive::extension::{Extensions, Fields};
use crate::records::directive::rollout::{
    CONTROLLER, FULL_SHARE, Gates, Limits, Rollout, STEPS_MAX, Step,
};
use crate::records::directive::{
    CHAIN_MAX, ChannelRecord, DELEGATED_FORMAT, DIRECTIVE_FORMAT, Directive, EXTENDED_FORMAT,
    Quarantined, SignedDirective,
};
use crate::records::head::{BundleHead, BundleRef};
use crate::records::notice::Signed;
use crate::types::fault::Fault;

/// The format of a policy without [`Limits`].
pub const POLICY_FORMAT: u8 = 1;
/// The format of a policy with extension fields.
const EXTENDED_POLICY_FORMAT: u8 = 2;
/// Maximum size of an encoded policy, so that it fits in a directive. Larger policies are rejected.
pub const POLICY_BYTES_MAX: usize = 1_536;

/// Maximum number of consecutive bridge directives. The chain must keep one directive of another signer,
/// against which their lists of prior versions are checked.
pub const BRIDGED_MAX: usize = CHAIN_MAX - 1;
/// Generation offset of the leader's confirmation, which must outrank every directive that bridges can add to
/// the earlier record.
const CONFIRMATION_OFFSET: u64 = CHAIN_MAX as u64;

/// The releases that a delegated key is authorized to make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// [`Policy::encode`] writes the lowest format that fits.
    pub format: u8,
    /// The only key that may sign under this policy.
    pub key: [u8; 32],
    /// `<ruleset>/<name>`, or `<ruleset>/*` for every channel of a rule set.
    pub channels: Vec<String>,
    /// The publishers whose versions may be released. Empty allows all.
    pub publishers: Vec<[u8; 32]>,
    /// The required strategy for a version that was never live. `None` allows any.
    pub strategy: Option<RolloutStrategy>,
}

/// The parameters of a staged rollout, independent of its version and nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolloutStrategy {
    pub steps: Vec<Step>,
    /// Time for which a step must stay healthy before the next starts.
    pub bake_ms: u32,
    /// The thresholds for automatic rollback.
    pub gates: Gates,
    /// Whether steps need manual promotion.
    pub paused: bool,
    #[serde(skip)]
    pub limits: Limits,
}

/// Proof that an operator authorized another key to sign a directive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DelegationProof {
    /// An encoded [`Policy`], signed by an operator.
    pub policy: Signed,
    /// The announcement of the version that the directive makes live, signed by its publisher.
    pub head: BundleHead,
}

impl RolloutStrategy {
    /// Returns whether `rollout` is the first step of this strategy.
    fn matches(&self, rollout: &Rollout) -> bool {
        rollout.step == 0
            && self.steps == rollout.steps
            && self.bake_ms == rollout.bake_ms
            && self.gates == rollout.gates
            && self.paused == rollout.paused
            && self.limits == rollout.limits
            && rollout.widened == 0
    }

    #[must_use]
    pub fn format_steps(&self) -> String {
        self.steps.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }
}

impl Policy {
    /// Returns the bytes to sign.
    ///
    /// # Errors
    /// The policy exceeds [`POLICY_BYTES_MAX`], or its steps are invalid.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let limits =
            self.strategy.as_ref().map(|strategy| strategy.limits.clone()).unwrap_or_default();
        let fields = Extensions { limits, ..Extensions::default() }.encode();
        let encoded = match fields.is_empty() {
            true => postcard::to_vec(&Policy { format: POLICY_FORMAT, ..self.clone() }),
            false => postcard::to_vec(&(
                Policy { format: EXTENDED_POLICY_FORMAT, ..self.clone() },
                fields,
            )),
        };
        let bytes = encoded.map_err(|e| Fault::malformed("policy", &e))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Decodes and validates a policy. The caller verifies the signature. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Policy, Fault> {
        let subject = "policy";
        let decoded = match bytes.first() {
            None | Some(&POLICY_FORMAT) => {
                decode::take_from_bytes(bytes).map(|(policy, rest)| ((policy, Fields::new()), rest))
            }
            Some(&EXTENDED_POLICY_FORMAT) => decode::take_from_bytes::<(Policy, Fields)>(bytes),
            Some(&format) => {
                let (actual, supported) = (u16::from(format), u16::from(EXTENDED_POLICY_FORMAT));
                return Err(Fault::UnknownFormat { subject, actual, supported });
            }
        };
        let ((mut policy, fields), rest) =
            decoded.map_err(|error| Fault::malformed(subject, &error))?;
        let Extensions { limits, .. } = Extensions::decode(subject, &fields)?;
        if let Some(strategy) = &mut policy.strategy {
            strategy.limits = limits;
        }
        if !rest.is_empty() {
            return Err(Fault::Trailing { subject, extra_bytes: rest.len() });
        }
        policy.check(bytes.len())?;
        Ok(policy)
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        if encoded_bytes > POLICY_BYTES_MAX {
            let (actual, max) = (encoded_bytes as u64, POLICY_BYTES_MAX as u64);
            return Err(Fault::OverLimit { subject: "policy bytes", actual, max });
        }
        let Some(strategy) = &self.strategy else { return Ok(()) };
        if strategy.steps.last() == Some(&Step::BasisPoints(FULL_SHARE))
            && strategy.steps.len() <= STEPS_MAX
        {
            return Ok(());
        }
        let reason = format!("invalid steps {}", strategy.format_steps());
        Err(Fault::Malformed { subject: "policy", reason })
    }

    /// Checks that `key` may sign `directive`, whose version `head` announces. [`Directive::check_follows`] checks
    /// the directive against its predecessor.
    pub fn allows(
        &self,
        key: &[u8; 32],
        directive: &Directive,
        head: &BundleHead,
    ) -> Result<(), String> {
        let channel = &directive.channel;
        let (ruleset, _) = channel.split_once('/').unwrap_or((channel, ""));

        if self.key != *key {
            return Err("the policy belongs to a different key".to_owned());
        }
        if !covers(&self.channels, channel) {
            return Err(format!("the policy is for {}", self.channels.join(", ")));
        }
        if directive.break_glass && directive.format != EXTENDED_FORMAT {
            return Err("break-glass requires an operator key".to_owned());
        }
        if head.bundle != directive.target || head.ruleset != ruleset {
            let (announced, target) = (&head.bundle.version, &directive.target.version);
            return Err(format!(
                "it activates {target} but carries the announcement of {announced}"
            ));
        }
        if !self.publishers.is_empty() && !self.publishers.contains(&head.key) {
            let version = &head.bundle.version;
            return Err(format!("the policy does not allow the publisher of {version}"));
        }
        Ok(())
    }
}

/// Whether one of `patterns`, each `<ruleset>/<name>` or `<ruleset>/*`, matches a channel.
pub fn covers(patterns: &[String], channel: &str) -> bool {
    let ruleset = channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset);
    patterns.iter().any(|pattern| pattern == channel || pattern.strip_suffix("/*") == Some(ruleset))
}

impl Directive {
    /// Checks that this directive's signer may write it after `older`. Operators are unrestricted.
    pub fn check_follows(&self, older: &Directive) -> Result<(), String> {
        // The plan of a reapplied break-glass rollback does not determine its earlier versions.
        let may_be_reapplied = self.freeze && self.plan.is_some();
        if self.delegation.is_none() && !may_be_reapplied {
            return Ok(());
        }
        let was_live = |version: &BundleRef| {
            older.stable_versions().any(|known| known.digest == version.digest)
        };
        // Format 1 does not list previously live versions.
        if older.format > 1 && !self.prior.iter().all(was_live) {
            return Err("it names versions that were never live".to_owned());
        }
        let Some(delegation) = &self.delegation else { return Ok(()) };
        let policy = Policy::decode(&delegation.policy.body).map_err(|fault| fault.to_string())?;
        if self.format == DELEGATED_FORMAT
            && older.generation.checked_add(1) != Some(self.generation)
        {
            let (own, before) = (self.generation, older.generation);
            return Err(format!("bridge generation {own} does not directly follow {before}"));
        }
        self.check_quarantine(older)?;
        let line = older.line();
        let is_known = |version: &BundleRef| was_live(version) || line.contains(version);
        if older.format > 1 && !self.lineage.line.iter().flatten().all(is_known) {
            return Err("its line has versions that were never live".to_owned());
        }
        if self.break_glass && !is_known(&self.target) {
            return Err("a bridge may use break-glass only to roll back".to_owned());
        }
        if self.freeze != older.freeze && !(self.break_glass && self.freeze) {
            return Err("freezing or unfreezing a channel requires an operator key".to_owned());
        }
        if !self.rollout.as_ref().is_none_or(|rollout| was_live(&rollout.baseline)) {
            return Err(
                "nodes outside the canary would run a version that was never live".to_owned()
            );
        }
        // Admission also rejects rolled-back versions, but old records must stay valid here.
        if is_known(&self.target) {
            return Ok(());
        }
        if older.freeze {
            return Err("the channel is frozen".to_owned());
        }
        match &policy.strategy {
            Some(strategy)
                if !self.rollout.as_ref().is_some_and(|rollout| strategy.matches(rollout)) =>
            {
                Err(format!(
                    "the policy requires a staged rollout with steps {}",
                    strategy.format_steps()
                ))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the quarantine is preserved. Only the version being replaced may be added to it.
    fn check_quarantine(&self, older: &Directive) -> Result<(), String> {
        let digests =
            |list: &[Quarantined]| list.iter().map(|one| one.version.digest).collect::<Vec<_>>();
        let (known, target) = (digests(&older.quarantined), &self.target);
        if known.contains(&target.digest) {
            let version = &target.version;
            return Err(format!(
                "{version} was rolled back; releasing it again requires an operator key"
            ));
        }
        let replaced = Quarantined::new(&older.target, "");
        let own = digests(&self.quarantined);
        let keeps = |list: Vec<Quarantined>| {
            own == digests(&list)
                || own == digests(&replaced.clone().prepend_to(list, &target.digest))
        };
        // Format 1 has no quarantine list. Agents before 0.8 see a spared version in it.
        if older.format == 1
            || keeps(older.quarantined.clone())
            || keeps(older.encoded_quarantine())
        {
            return Ok(());
        }
        Err("it changes the list of quarantined versions".to_owned())
    }

    /// Checks that this bridge directive is valid as the first of a channel.
    fn check_first(&self) -> Result<(), String> {
        let is_first = self.generation == 1
            && self.prior.is_empty()
            && self.quarantined.is_empty()
            && self.rollout.is_none()
            && !self.freeze;
        if is_first {
            Ok(())
        } else {
            Err("it is not a valid first directive of a channel".to_owned())
        }
    }

    /// Builds the leader's confirmation of this bridge directive, whose signed form is `signed`. Returns
    /// `None` for other directives, and for a staged rollout, whose steps the leader signs anyway.
    pub fn confirmation(&self, signed: &SignedDirective, time_ms: u64) -> Option<Directive> {
        (self.format == DELEGATED_FORMAT && self.rollout.is_none()).then(|| Directive {
            format: DIRECTIVE_FORMAT,
            generation: self.generation.saturating_add(CONFIRMATION_OFFSET),
            previous: Some(signed.digest()),
            writer: CONTROLLER.to_owned(),
            time_ms,
            plan: Some(Box::new(signed.clone())),
            delegation: None,
            ..self.clone()
        })
    }

    /// Checks that this directive confirms `plan` without changing it.
    pub(crate) fn check_confirms(&self, plan: &Directive) -> Result<(), String> {
        let expected = Directive {
            format: self.format,
            generation: plan.generation.saturating_add(CONFIRMATION_OFFSET),
            previous: self.previous,
            writer: self.writer.clone(),
            time_ms: self.time_ms,
            plan: self.plan.clone(),
            delegation: None,
            ..plan.clone()
        };
        if *self == expected {
            Ok(())
        } else {
            Err("it differs from the directive that the bridge signed".to_owned())
        }
    }
}

impl ChannelRecord {
    /// Returns the newest directive if the leader should confirm it, because the chain would soon consist
    /// only of bridge directives.
    pub fn unconfirmed(&self) -> Option<&SignedDirective> {
        let chain = self.chain.iter().map_while(|signed| Directive::decode(&signed.body).ok());
        let bridged: Vec<_> = chain.take_while(|one| one.format == DELEGATED_FORMAT).collect();
        let is_due = bridged.len() > 1 || bridged.len() == self.chain.len();
        self.newest().filter(|_| is_due && bridged.first().is_some_and(|one| one.rollout.is_none()))
    }
}

/// Checks that a chain (newest first) has a non-bridge signer or a valid first directive.
pub(crate) fn check_anchored(chain: &[Directive]) -> Result<(), String> {
    if chain.len() > BRIDGED_MAX && chain.iter().all(|one| one.format == DELEGATED_FORMAT) {
        return Err(format!(
            "{BRIDGED_MAX} consecutive generations were signed by a bridge: the leader must \
             confirm them with controller.key, or an operator must release next"
        ));
    }
    let first = chain.last().filter(|one| one.format == DELEGATED_FORMAT && one.previous.is_none());
    first.map_or(Ok(()), Directive::check_first)
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;
    use crate::records::directive::{DELEGATED_FORMAT, DIRECTIVE_FORMAT};
    use crate::types::signature::Signature;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn strategy() -> RolloutStrategy {
        let gates = Gates { failing_max: 0, error_rate_max: 100, p99_us_max: None };
        RolloutStrategy {
            steps: vec![Step::BasisPoints(100), Step::BasisPoints(FULL_SHARE)],
            bake_ms: 9,
            gates,
            paused: false,
            limits: Limits::default(),
        }
    }

    fn staged(from: u8, strategy: RolloutStrategy) -> Option<Rollout> {
        let RolloutStrategy { steps, bake_ms, gates, paused, limits } = strategy;
        Some(Rollout {
            baseline: version(from),
            steps,
            step: 0,
            salt: 1,
            bake_ms,
            gates,
            paused,
            limits,
            widened: 0,
        })
    }

    /// Returns a directive with version 3 live, preceded by 2 and 1.
    fn older() -> Directive {
        Directive {
            format: DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation: 7,
            target: version(3),
            rollout: None,
            freeze: false,
            previous: None,
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            prior: vec![version(2), version(1)],
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        }
    }

    fn bridged(target: u8, strategy: Option<RolloutStrategy>) -> Directive {
        let policy = Policy {
            format: POLICY_FORMAT,
            key: [1; 32],
            channels: vec!["hunt/prod".to_owned()],
            publishers: Vec::new(),
            strategy,
        };
        let body = policy.encode().unwrap();
        assert_eq!(Policy::decode(&body), Ok(policy));
        let policy = Signed { body, key: [2; 32], signature: Signature::default() };
        let head = BundleHead {
            bundle: version(target),
            ruleset: "hunt".to_owned(),
            published_ms: 1,
            key: [3; 32],
            signature: Signature::default(),
        };
        Directive {
            format: DELEGATED_FORMAT,
            generation: 8,
            target: version(target),
            prior: crate::records::directive::prior_versions(
                older().stable_versions().cloned().collect(),
                &version(target).digest,
            ),
            delegation: Some(Box::new(DelegationProof { policy, head })),
            ..older()
        }
    }

    #[test]
    fn strategy_applies_to_new_versions_but_not_to_rollbacks() {
        let older = older();
        assert_eq!(bridged(9, None).check_follows(&older), Ok(()));
        for rollback in [1, 2] {
            assert_eq!(bridged(rollback, Some(strategy())).check_follows(&older), Ok(()));
        }
        let new = bridged(9, Some(strategy()));
        assert!(new.check_follows(&older).unwrap_err().contains("1%,100%"));
        let compliant = Directive { rollout: staged(3, strategy()), ..new.clone() };
        assert_eq!(compliant.check_follows(&older), Ok(()));
        let unbaked = Directive {
            rollout: staged(3, RolloutStrategy { bake_ms: 0, ..strategy() }),
            ..new.clone()
        };
        assert!(unbaked.check_follows(&older).is_err());
        let bad_baseline = Directive { rollout: staged(8, strategy()), ..new.clone() };
        assert!(bad_baseline.check_follows(&older).is_err(), "baseline 8.0.0 was never live");
        // A bridge cannot pass off a new version as previously live.
        let forged = Directive { prior: vec![version(9)], ..bridged(2, Some(strategy())) };
        assert!(forged.check_follows(&older).is_err());
    }

    #[test]
    fn a_bridge_rolls_back_along_the_line_but_cannot_extend_it() {
        let (mut long, mut rollback) = (older(), bridged(8, Some(strategy())));
        long.lineage.line = Some([2, 1, 8].map(version).into());
        assert!(rollback.check_follows(&older()).is_err());
        assert_eq!(rollback.check_follows(&long), Ok(()));
        rollback.lineage.line = Some(vec![version(9)]);
        assert!(rollback.check_follows(&long).unwrap_err().contains("its line"));
    }

    #[test]
    fn bridge_can_only_roll_back_a_frozen_channel() {
        let frozen = Directive { freeze: true, ..older() };
        let rollback = bridged(2, None);
        assert!(rollback.check_follows(&frozen).is_err(), "it would end the freeze");
        assert_eq!(Directive { freeze: true, ..rollback }.check_follows(&frozen), Ok(()));
        assert!(Directive { freeze: true, ..bridged(9, None) }.check_follows(&frozen).is_err());
        assert!(Directive { freeze: true, ..bridged(9, None) }.check_follows(&older()).is_err());
    }

    #[test]
    fn decode_rejects_trailing_bytes_truncation_and_unknown_formats() {
        let body = &bridged(9, Some(strategy())).delegation.unwrap().policy.body;
        let longer = [&body[..], b"more"].concat();
        assert!(matches!(Policy::decode(&longer), Err(Fault::Trailing { .. })));
        assert!(matches!(Policy::decode(&[3]), Err(Fault::UnknownFormat { actual: 3, .. })));
        for length in 0..body.len() {
            assert!(Policy::decode(&body[..length]).is_err());
        }
    }

    #[test]
    fn a_bridge_may_keep_a_spared_version_in_the_quarantine() {
        let spared = Quarantined::new(&version(8), "silent");
        let next = Directive { quarantined: vec![spared.clone()], ..bridged(4, None) };
        let mut before = older();
        assert!(next.check_follows(&before).is_err());
        before.lineage.spared = Some(Box::new(spared));
        assert_eq!(
            (next.check_follows(&before), bridged(4, None).check_follows(&before)),
            (Ok(()), Ok(()))
        );
    }
}
