//! Policies: what an operator authorizes another key, such as the Kubernetes bridge's, to release.
//!
//! A directive signed by such a key carries a delegation proof, the [`Mandate`]: the policy and the
//! publisher's own announcement of the version. A node can therefore verify it at any time with
//! only the key list.
//!
//! Every node enforces the policy's channels and publishers. Steps, freezes and the quarantine are checked
//! against the preceding directive of the chain.
//!
//! Format 3 allows [`BRIDGED_MAX`] consecutive bridge directives, which is why the leader confirms them.
//! Format 4 has no such limit, because it would block rollbacks. A bridge uses it when format 3 would be
//! rejected.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::directive::extension::{Extensions, Fields};
use crate::directive::rollout::{CONTROLLER, Gates, Limits, Rollout, STEPS_MAX, Step, WHOLE};
use crate::directive::{
    CHAIN_MAX, ChannelRecord, DIRECTIVE_FORMAT, Directive, EXTENDED_FORMAT, MANDATED_FORMAT,
    Quarantined, SignedDirective,
};
use crate::fault::Fault;
use crate::head::{BundleHead, BundleRef};
use crate::notice::Signed;

/// The format of a policy without [`Limits`].
pub const POLICY_FORMAT: u8 = 1;
/// The format of a policy with extension fields.
const EXTENDED_POLICY_FORMAT: u8 = 2;
/// Most bytes of an encoded policy, so that a directive has room for it. A larger one is refused.
pub const POLICY_BYTES_MAX: usize = 1_536;

/// Most directives in a row that bridges signed: the one below them vouches for what they say was live.
pub const BRIDGED_MAX: usize = CHAIN_MAX - 1;
/// How many generations above a bridge's directive whoever leads confirms it: above all that bridges can put
/// on what stood before.
const CONFIRMED_ABOVE: u64 = CHAIN_MAX as u64;

/// What a key may release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Its format; [`Policy::encode`] writes the lowest that fits.
    pub format: u8,
    /// The only key that may sign under it.
    pub key: [u8; 32],
    /// `<ruleset>/<name>`, or `<ruleset>/*` for every channel of a rule set.
    pub channels: Vec<String>,
    /// Whose versions it may make live; nobody named: every publisher's.
    pub publishers: Vec<[u8; 32]>,
    /// How a version goes that was not live before; absent: as the key's holder likes.
    pub pace: Option<Pace>,
}

/// The steps of a release, whoever is in them and whatever it brings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// Whom each step adds.
    pub steps: Vec<Step>,
    /// How long a step must hold before the next one, in milliseconds.
    pub bake_ms: u32,
    /// When it goes back by itself.
    pub gates: Gates,
    /// Whether an operator takes the further steps.
    pub paused: bool,
    /// Further limits.
    #[serde(skip)]
    pub limits: Limits,
}

/// What lets a key that is no operator's sign a directive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mandate {
    /// An encoded [`Policy`], signed by an operator.
    pub policy: Signed,
    /// The announcement of the version that the directive makes live, signed by its publisher.
    pub head: BundleHead,
}

impl Pace {
    /// Whether a release begins as this wants it.
    fn fits(&self, rollout: &Rollout) -> bool {
        rollout.step == 0
            && self.steps == rollout.steps
            && self.bake_ms == rollout.bake_ms
            && self.gates == rollout.gates
            && self.paused == rollout.paused
            && self.limits == rollout.limits
            && rollout.widened == 0
    }

    /// Its steps, for people.
    #[must_use]
    pub fn shown(&self) -> String {
        self.steps.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }
}

impl Policy {
    /// The bytes that an operator signs.
    ///
    /// # Errors
    /// [`Fault::OverLimit`] above [`POLICY_BYTES_MAX`], and steps that no release can have.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let limits = self.pace.as_ref().map(|pace| pace.limits).unwrap_or_default();
        let fields = Extensions { limits, ..Extensions::default() }.encode();
        let encoded = match fields.is_empty() {
            true => postcard::to_stdvec(&Policy { format: POLICY_FORMAT, ..self.clone() }),
            false => postcard::to_stdvec(&(
                Policy { format: EXTENDED_POLICY_FORMAT, ..self.clone() },
                fields,
            )),
        };
        let bytes = encoded.map_err(|e| Fault::malformed("policy", &e))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Reads a policy; who signed it is the caller's question.
    ///
    /// # Errors
    /// A [`Fault`] that names what was wrong. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Policy, Fault> {
        let what = "policy";
        let read = match bytes.first() {
            None | Some(&POLICY_FORMAT) => postcard::take_from_bytes(bytes)
                .map(|(policy, rest)| ((policy, Fields::new()), rest)),
            Some(&EXTENDED_POLICY_FORMAT) => postcard::take_from_bytes::<(Policy, Fields)>(bytes),
            Some(&format) => {
                let (actual, supported) = (u16::from(format), u16::from(EXTENDED_POLICY_FORMAT));
                return Err(Fault::UnknownFormat { what, actual, supported });
            }
        };
        let ((mut policy, fields), rest) = read.map_err(|error| Fault::malformed(what, &error))?;
        let Extensions { limits, .. } = Extensions::decode(what, &fields)?;
        policy.pace.iter_mut().for_each(|pace| pace.limits = limits);
        if !rest.is_empty() {
            return Err(Fault::Trailing { what, extra_bytes: rest.len() });
        }
        policy.check(bytes.len())?;
        Ok(policy)
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        if encoded_bytes > POLICY_BYTES_MAX {
            let (actual, max) = (encoded_bytes as u64, POLICY_BYTES_MAX as u64);
            return Err(Fault::OverLimit { what: "policy bytes", actual, max });
        }
        let Some(pace) = &self.pace else { return Ok(()) };
        if pace.steps.last() == Some(&Step::Part(WHOLE)) && pace.steps.len() <= STEPS_MAX {
            return Ok(());
        }
        let reason = format!("its steps are {}", pace.shown());
        Err(Fault::Malformed { what: "policy", reason })
    }

    /// Whether `key` may sign `directive`, whose version `head` announces. What stood on the channel
    /// before is looked at by `Directive::follows`.
    ///
    /// # Errors
    /// What it does not allow.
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
            let (found, named) = (&head.bundle.version, &directive.target.version);
            return Err(format!("it activates {named} but carries the announcement of {found}"));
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
    /// Whether this may come after `older`. An operator's own may come after anything.
    ///
    /// # Errors
    /// What its signer may not do there.
    pub fn follows(&self, older: &Directive) -> Result<(), String> {
        let is_glass = self.freeze && self.plan.is_some();
        if self.mandate.is_none() && !is_glass {
            return Ok(());
        }
        let was_live =
            |version: &BundleRef| older.standing().any(|known| known.digest == version.digest);
        // Directives of the first release do not say what was live before them.
        if older.format > 1 && !self.before.iter().all(was_live) {
            return Err("it names versions that were never live".to_owned());
        }
        let Some(mandate) = &self.mandate else { return Ok(()) };
        let policy = Policy::decode(&mandate.policy.body).map_err(|fault| fault.to_string())?;
        if self.format == MANDATED_FORMAT
            && older.generation.checked_add(1) != Some(self.generation)
        {
            let (own, before) = (self.generation, older.generation);
            return Err(format!("bridge generation {own} does not directly follow {before}"));
        }
        self.keeps_quarantine(older)?;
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
        if !self.rollout.as_ref().is_none_or(|rollout| was_live(&rollout.from)) {
            return Err(
                "nodes outside the canary would run a version that was never live".to_owned()
            );
        }
        // Admission also refuses abandoned versions, but records of earlier releases must stay valid.
        if is_known(&self.target) {
            return Ok(());
        }
        if older.freeze {
            return Err("the channel is frozen".to_owned());
        }
        match &policy.pace {
            Some(pace) if !self.rollout.as_ref().is_some_and(|rollout| pace.fits(rollout)) => {
                Err(format!("the policy requires a staged rollout with steps {}", pace.shown()))
            }
            _ => Ok(()),
        }
    }

    /// Whether what people or gates went back from stays away: only what this one leaves may join it.
    fn keeps_quarantine(&self, older: &Directive) -> Result<(), String> {
        let digests =
            |list: &[Quarantined]| list.iter().map(|one| one.version.digest).collect::<Vec<_>>();
        let (known, target) = (digests(&older.quarantined), &self.target);
        if known.contains(&target.digest) {
            let version = &target.version;
            return Err(format!(
                "{version} was rolled back; releasing it again requires an operator key"
            ));
        }
        let left = Quarantined::new(&older.target, "");
        let with_left = digests(&left.onto(older.quarantined.clone(), &target.digest));
        let own = digests(&self.quarantined);
        // Directives of the first release have no such list.
        if older.format == 1 || own == known || own == with_left {
            return Ok(());
        }
        Err("it changes the list of quarantined versions".to_owned())
    }

    /// Whether a channel may begin with this, which a bridge signed: there is nothing before it.
    fn begins(&self) -> Result<(), String> {
        let is_first = self.generation == 1
            && self.before.is_empty()
            && self.quarantined.is_empty()
            && self.rollout.is_none()
            && !self.freeze;
        if is_first {
            Ok(())
        } else {
            Err("it is not a valid first directive of a channel".to_owned())
        }
    }

    /// What whoever leads puts on record above this directive of a bridge, whose signed form is `signed`:
    /// the same. None when it goes through steps, which the leader signs anyway, or is no bridge's.
    pub fn confirmed(&self, signed: &SignedDirective, time_ms: u64) -> Option<Directive> {
        (self.format == MANDATED_FORMAT && self.rollout.is_none()).then(|| Directive {
            format: DIRECTIVE_FORMAT,
            generation: self.generation.saturating_add(CONFIRMED_ABOVE),
            previous: Some(signed.digest()),
            writer: CONTROLLER.to_owned(),
            time_ms,
            plan: Some(Box::new(signed.clone())),
            mandate: None,
            ..self.clone()
        })
    }

    /// Whether this only confirms `plan`.
    pub(crate) fn confirms(&self, plan: &Directive) -> Result<(), String> {
        let same = Directive {
            format: self.format,
            generation: plan.generation.saturating_add(CONFIRMED_ABOVE),
            previous: self.previous,
            writer: self.writer.clone(),
            time_ms: self.time_ms,
            plan: self.plan.clone(),
            mandate: None,
            ..plan.clone()
        };
        if *self == same {
            Ok(())
        } else {
            Err("it differs from the directive that the bridge signed".to_owned())
        }
    }
}

impl ChannelRecord {
    /// The newest directive when whoever leads should confirm it: a bridge put it on record, and the next
    /// ones of bridges would soon stand on nothing but their own.
    pub fn unconfirmed(&self) -> Option<&SignedDirective> {
        let chain = self.chain.iter().map_while(|signed| Directive::decode(&signed.body).ok());
        let bridged: Vec<_> = chain.take_while(|one| one.format == MANDATED_FORMAT).collect();
        let is_due = bridged.len() > 1 || bridged.len() == self.chain.len();
        self.newest().filter(|_| is_due && bridged.first().is_some_and(|one| one.rollout.is_none()))
    }
}

/// Whether somebody else vouches for what bridges signed in a chain, newest first.
pub(crate) fn is_vouched(chain: &[Directive]) -> Result<(), String> {
    if chain.len() > BRIDGED_MAX && chain.iter().all(|one| one.format == MANDATED_FORMAT) {
        return Err(format!(
            "{BRIDGED_MAX} consecutive generations were signed by a bridge: the leader must \
             confirm them with controller.key, or an operator must release next"
        ));
    }
    let first = chain.last().filter(|one| one.format == MANDATED_FORMAT && one.previous.is_none());
    first.map_or(Ok(()), Directive::begins)
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;
    use crate::directive::{DIRECTIVE_FORMAT, MANDATED_FORMAT};
    use crate::signature::Signature;

    fn version(n: u8) -> BundleRef {
        BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
    }

    fn pace() -> Pace {
        let gates = Gates { failing_max: 0, refused_max: 100, p99_us_max: None };
        Pace {
            steps: vec![Step::Part(100), Step::Part(WHOLE)],
            bake_ms: 9,
            gates,
            paused: false,
            limits: Limits::default(),
        }
    }

    fn through(from: u8, pace: Pace) -> Option<Rollout> {
        let Pace { steps, bake_ms, gates, paused, limits } = pace;
        Some(Rollout {
            from: version(from),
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

    /// Version 3 is live, 2 and 1 were before it.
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
            before: vec![version(2), version(1)],
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
            deleted: false,
            lineage: Default::default(),
        }
    }

    fn bridged(target: u8, pace: Option<Pace>) -> Directive {
        let policy = Policy {
            format: POLICY_FORMAT,
            key: [1; 32],
            channels: vec!["hunt/prod".to_owned()],
            publishers: Vec::new(),
            pace,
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
            format: MANDATED_FORMAT,
            generation: 8,
            target: version(target),
            before: crate::directive::before(
                older().standing().cloned().collect(),
                &version(target).digest,
            ),
            mandate: Some(Box::new(Mandate { policy, head })),
            ..older()
        }
    }

    #[test]
    fn a_new_version_keeps_the_pace_and_an_old_one_is_back_at_once() {
        let older = older();
        assert_eq!(bridged(9, None).follows(&older), Ok(()));
        for back in [1, 2] {
            assert_eq!(bridged(back, Some(pace())).follows(&older), Ok(()));
        }
        let new = bridged(9, Some(pace()));
        assert!(new.follows(&older).unwrap_err().contains("1%,100%"));
        let kept = Directive { rollout: through(3, pace()), ..new.clone() };
        assert_eq!(kept.follows(&older), Ok(()));
        let hasty = Directive { rollout: through(3, Pace { bake_ms: 0, ..pace() }), ..new.clone() };
        assert!(hasty.follows(&older).is_err());
        let elsewhere = Directive { rollout: through(8, pace()), ..new.clone() };
        assert!(elsewhere.follows(&older).is_err(), "the other nodes would go to 8.0.0");
        // What never was live does not become an old version by being called one.
        let invented = Directive { before: vec![version(9)], ..bridged(2, Some(pace())) };
        assert!(invented.follows(&older).is_err());
    }

    #[test]
    fn a_bridge_rolls_back_along_the_line_but_cannot_extend_it() {
        let (mut long, mut back) = (older(), bridged(8, Some(pace())));
        long.lineage.line = Some([2, 1, 8].map(version).into());
        assert!(back.follows(&older()).is_err());
        assert_eq!(back.follows(&long), Ok(()));
        back.lineage.line = Some(vec![version(9)]);
        assert!(back.follows(&long).unwrap_err().contains("its line"));
    }

    #[test]
    fn a_frozen_channel_stays_frozen_and_takes_old_versions_alone() {
        let frozen = Directive { freeze: true, ..older() };
        let back = bridged(2, None);
        assert!(back.follows(&frozen).is_err(), "it would end the freeze");
        assert_eq!(Directive { freeze: true, ..back }.follows(&frozen), Ok(()));
        assert!(Directive { freeze: true, ..bridged(9, None) }.follows(&frozen).is_err());
        assert!(Directive { freeze: true, ..bridged(9, None) }.follows(&older()).is_err());
    }

    #[test]
    fn a_policy_is_read_whole_or_not_at_all() {
        let body = &bridged(9, Some(pace())).mandate.unwrap().policy.body;
        let longer = [&body[..], b"more"].concat();
        assert!(matches!(Policy::decode(&longer), Err(Fault::Trailing { .. })));
        assert!(matches!(Policy::decode(&[3]), Err(Fault::UnknownFormat { actual: 3, .. })));
        for length in 0..body.len() {
            assert!(Policy::decode(&body[..length]).is_err());
        }
    }
}
