//! Directives: signed records of a channel's complete desired state, and the chain of the most
//! recent ones.

mod break_glass;
mod extension;
mod kind;
mod lineage;
pub mod policy;
mod reason;
pub mod rollout;

use std::borrow::Borrow;

use bytes::Bytes;
use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};

use self::extension::{Extensions, Fields};
pub use self::kind::{BRIDGE, Intent, Kind, ROLLBACK, Target};
pub use self::lineage::{LINE_MAX, Lineage, RollbackNote};
use self::policy::{DelegationProof, POLICY_FORMAT};
pub use self::reason::{Cause, NO_MATCH_PLAYED, Origin, Reason, WITHDRAWN, lacks_matches};
use self::rollout::{Limits, Rollout};
use crate::records::earlier_formats::DirectiveV1;
use crate::records::head::BundleRef;
use crate::types::element::Element;
use crate::types::fault::Fault;
use crate::types::signature::Signature;

/// The default directive format. Format 1 is only read.
pub const DIRECTIVE_FORMAT: u16 = 2;
/// The format of a directive with a [`DelegationProof`]. Other directives use [`DIRECTIVE_FORMAT`].
pub const DELEGATED_FORMAT: u16 = 3;
/// The format with extension fields. It is written only for what the lower formats cannot express.
pub const EXTENDED_FORMAT: u16 = 4;
/// Maximum size of an encoded directive. An operator's directive is limited to [`PLAN_BYTES_MAX`], because
/// the leader's directives embed it.
pub const DIRECTIVE_BYTES_MAX: usize = 10 * 1024;
/// Maximum size of a directive that embeds no plan.
pub const PLAN_BYTES_MAX: usize = 4 * 1024;
/// Maximum size of a directive with a [`DelegationProof`]: an operator's limit, so that the full quarantine list
/// fits, plus space for the proof.
pub const DELEGATED_BYTES_MAX: usize = PLAN_BYTES_MAX + 2 * 1024;
/// Maximum number of directives in a channel record. Nodes retain their versions, so that a rollback needs no
/// download.
pub const CHAIN_MAX: usize = 4;
/// Number of directives stored in a channel's history, about 1 MB. Older ones are deleted.
pub const HISTORY_MAX: u64 = 1_000;

/// Maximum length of [`Directive::prior`]. The oldest versions are dropped.
pub const PRIOR_MAX: usize = 8;
/// Maximum length of [`Directive::quarantined`]. The oldest versions are dropped.
pub const QUARANTINED_MAX: usize = 16;
/// Length to which the reason in a [`Quarantined`] is truncated.
pub const QUARANTINE_BYTES_MAX: usize = 96;
pub const CHANNEL_BYTES_MAX: usize = 256;

/// A rolled-back version, which is protected from being released again by accident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    pub version: BundleRef,
    /// The reason for the rollback, truncated to [`QUARANTINE_BYTES_MAX`] bytes.
    pub reason: String,
}

impl Element for Quarantined {
    const NAME: &'static str = "quarantined version";
}

impl Quarantined {
    pub fn new(version: &BundleRef, reason: &str) -> Quarantined {
        let reason = reason[..reason.floor_char_boundary(QUARANTINE_BYTES_MAX)].to_owned();
        Quarantined { version: version.clone(), reason }
    }

    /// Prepends this entry to `others`, removing duplicates and `target`, which becomes live.
    pub fn prepend_to(self, others: Vec<Quarantined>, target: &Digest) -> Vec<Quarantined> {
        let digest = self.version.digest;
        let others = others.into_iter().filter(|other| other.version.digest != digest);
        unquarantine(std::iter::once(self).chain(others).collect(), target)
    }
}

/// Removes `target` from a quarantine list, because it is being released deliberately.
pub fn unquarantine(mut quarantined: Vec<Quarantined>, target: &Digest) -> Vec<Quarantined> {
    quarantined.retain(|one| one.version.digest != *target);
    quarantined.truncate(QUARANTINED_MAX);
    quarantined
}

/// The whole desired state of a channel at one generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directive {
    /// From 1 to [`EXTENDED_FORMAT`].
    pub format: u16,
    /// `<ruleset>/<name>`, at most [`CHANNEL_BYTES_MAX`] bytes.
    pub channel: String,
    /// Position in the channel's history. Starts at 1 and never decreases.
    pub generation: u64,
    /// The version that should be live.
    pub target: BundleRef,
    /// The staged rollout in progress. If `None`, the whole channel switches at once.
    pub rollout: Option<Rollout>,
    /// Whether the channel accepts only rollbacks.
    pub freeze: bool,
    /// Digest of the preceding directive. `None` at the start of a chain, including a chain that replaces a
    /// revoked or deleted record.
    pub previous: Option<Digest>,
    /// Injected directly into gossip while the coordinator was unavailable.
    pub break_glass: bool,
    /// The user or system that requested the change.
    pub actor: String,
    /// The program that wrote the directive.
    pub writer: String,
    pub reason: String,
    /// The writer's wall clock, milliseconds since the Unix epoch. Informative only.
    pub time_ms: u64,
    /// Up to [`PRIOR_MAX`] distinct, recently live versions other than the target, rollback candidates first.
    /// Nodes retain them, so that a rollback needs neither a download nor the history. Empty in format 1,
    /// where they are derived from the chain.
    #[serde(with = "crate::types::element")]
    pub prior: Vec<BundleRef>,
    /// Up to [`QUARANTINED_MAX`] rolled-back versions other than the target, latest first. Empty in format 1,
    /// where they are derived from the chain.
    #[serde(with = "crate::types::element")]
    pub quarantined: Vec<Quarantined>,
    /// The operator's directive that the leader is executing: see [`Directive::check_plan`]. `None` if an
    /// operator signed this directive.
    pub plan: Option<Box<SignedDirective>>,
    /// The delegation proof of a bridge's key. From [`DELEGATED_FORMAT`] on.
    #[serde(skip)]
    pub delegation: Option<Box<DelegationProof>>,
    /// Marks the channel as deleted, so nodes retain no versions for it. Needs [`EXTENDED_FORMAT`].
    #[serde(skip)]
    pub deleted: bool,
    /// The rollback candidates and the completion state of rollbacks. Needs [`EXTENDED_FORMAT`].
    #[serde(skip)]
    pub lineage: Lineage,
    /// Whether [`Limits::rolls_back_on_stall`] is set, and encoded as an optional field rather than a required
    /// one. Stored directives have both encodings.
    #[serde(skip)]
    pub is_on_stall_optional: bool,
}

impl Directive {
    /// Returns the versions that have been live on the whole channel, latest first. Excludes the target of a
    /// staged rollout in progress.
    pub fn stable_versions(&self) -> impl Iterator<Item = &BundleRef> {
        let latest = self.rollout.as_ref().map_or(&self.target, |rollout| &rollout.baseline);
        let prior = self.prior.iter().filter(|version| version.digest != latest.digest);
        std::iter::once(latest).chain(prior)
    }

    /// Returns the bytes to sign.
    ///
    /// # Errors
    /// The directive exceeds [`DIRECTIVE_BYTES_MAX`] or [`CHANNEL_BYTES_MAX`], or its rollout is invalid.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let encoded = match &self.delegation {
            _ if self.format == EXTENDED_FORMAT => {
                let fields = Directive { quarantined: self.encoded_quarantine(), ..self.clone() };
                postcard::to_vec(&(fields, self.extensions().encode()))
            }
            None => postcard::to_vec(self),
            Some(delegation) => postcard::to_vec(&(self, delegation)),
        };
        let bytes = encoded.map_err(|e| Fault::malformed("directive", &e))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Decodes a directive and validates its structure. The caller verifies the signature. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Directive, Fault> {
        check_limit("directive bytes", bytes.len(), DIRECTIVE_BYTES_MAX)?;
        // Read the format first, so that a newer format is reported as unknown rather than malformed.
        let (format, _) =
            decode::take_from_bytes::<u16>(bytes).map_err(|e| Fault::malformed("directive", &e))?;
        let decoded = match format {
            1 => decode::take_from_bytes::<DirectiveV1>(bytes)
                .map(|(old, rest)| (Directive::from(old), rest)),
            DIRECTIVE_FORMAT => decode::take_from_bytes::<Directive>(bytes),
            DELEGATED_FORMAT => decode::take_from_bytes::<(Directive, DelegationProof)>(bytes).map(
                |((directive, delegation), rest)| {
                    (Directive { delegation: Some(Box::new(delegation)), ..directive }, rest)
                },
            ),
            EXTENDED_FORMAT => match decode::take_from_bytes::<(Directive, Fields)>(bytes) {
                Ok(((directive, fields), rest)) => Ok((directive.with_extensions(&fields)?, rest)),
                Err(error) => Err(error),
            },
            actual => {
                let (subject, supported) = ("directive", EXTENDED_FORMAT);
                return Err(Fault::UnknownFormat { subject, actual, supported });
            }
        };
        let (directive, rest) = decoded.map_err(|e| Fault::malformed("directive", &e))?;
        // Unknown trailing bytes may be part of the desired state, so they cannot be skipped.
        if !rest.is_empty() {
            return Err(Fault::Trailing { subject: "directive", extra_bytes: rest.len() });
        }
        directive.check(bytes.len())?;
        Ok(directive)
    }

    /// Reads the channel and generation, with which every format begins, without validating or allocating.
    pub fn peek(bytes: &[u8]) -> Option<(&str, u64)> {
        let ((_format, channel, generation), _) =
            decode::take_from_bytes::<(u16, &str, u64)>(bytes).ok()?;
        Some((channel, generation))
    }

    /// The lowest format that has all of this directive's fields.
    pub fn format_min(&self) -> u16 {
        let is_extended =
            |rollout: &Rollout| rollout.limits != Limits::default() || rollout.widened > 0;
        match &self.delegation {
            _ if self.lineage != Lineage::default() => EXTENDED_FORMAT,
            _ if self.deleted || self.rollout.as_ref().is_some_and(is_extended) => EXTENDED_FORMAT,
            Some(delegation) if delegation.policy.body.first() > Some(&POLICY_FORMAT) => {
                EXTENDED_FORMAT
            }
            Some(_) => DELEGATED_FORMAT,
            None => DIRECTIVE_FORMAT,
        }
    }

    fn extensions(&self) -> Extensions {
        let (limits, widened) = self
            .rollout
            .as_ref()
            .map(|rollout| (rollout.limits.clone(), rollout.widened))
            .unwrap_or_default();
        let (delegation, lineage) = (self.delegation.clone(), self.lineage.clone());
        let spares_first = lineage.spared.is_some();
        Extensions {
            delegation,
            limits,
            widened,
            deleted: self.deleted,
            lineage,
            spares_first,
            is_on_stall_optional: self.is_on_stall_optional,
        }
    }

    fn with_extensions(mut self, fields: &Fields) -> Result<Directive, Fault> {
        let Extensions {
            delegation,
            limits,
            widened,
            deleted,
            mut lineage,
            spares_first,
            is_on_stall_optional,
        } = Extensions::decode("directive", fields)?;
        if spares_first && !self.quarantined.is_empty() {
            lineage.spared = Some(Box::new(self.quarantined.remove(0)));
        }
        let rollout = self.rollout.map(|rollout| Rollout { limits, widened, ..rollout });
        Ok(Directive { rollout, delegation, deleted, lineage, is_on_stall_optional, ..self })
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        let has_proof = self.delegation.is_some();
        let bytes_max = match self.plan {
            Some(_) => DIRECTIVE_BYTES_MAX,
            None if has_proof => DELEGATED_BYTES_MAX,
            None => PLAN_BYTES_MAX,
        };
        check_limit("directive bytes", encoded_bytes, bytes_max)?;
        let is_valid_format = self.format == EXTENDED_FORMAT
            || self.format.max(DIRECTIVE_FORMAT) == self.format_min();
        let is_delegated = has_proof || self.plan.is_some();
        if !is_valid_format
            || (has_proof && self.plan.is_some())
            || (self.deleted && (is_delegated || self.rollout.is_some()))
        {
            let reason = format!("format {} with fields of another format", self.format);
            return Err(Fault::Malformed { subject: "directive", reason });
        }
        check_limit("previous versions", self.prior.len(), PRIOR_MAX)?;
        let quarantined_count = self.quarantined.len() + usize::from(self.lineage.spared.is_some());
        check_limit("quarantined versions", quarantined_count, QUARANTINED_MAX)?;
        if let Some(rollout) = &self.rollout {
            let malformed = |reason| Fault::Malformed { subject: "directive", reason };
            rollout.check(&self.target).map_err(malformed)?;
        }
        check_limit("channel name bytes", self.channel.len(), CHANNEL_BYTES_MAX)
    }
}

fn check_limit(subject: &'static str, actual: usize, max: usize) -> Result<(), Fault> {
    if actual <= max {
        return Ok(());
    }
    Err(Fault::OverLimit { subject, actual: actual as u64, max: max as u64 })
}

/// A directive as it is sent and stored: the bytes as received, never encoded again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedDirective {
    /// The encoded [`Directive`], at most [`DIRECTIVE_BYTES_MAX`] bytes.
    pub body: Bytes,
    /// Identifies the signing key. Only the verifier interprets these bytes.
    pub key: [u8; 32],
    /// Covers `body`.
    pub signature: Signature,
}

impl SignedDirective {
    /// Returns the digest that [`Directive::previous`] refers to. It covers only the body, so a re-signed
    /// directive keeps its identity.
    pub fn digest(&self) -> Digest {
        Digest::derive("cairn 2026 directive v1", &[&self.body])
    }
}

/// The register of one channel: its directives, newest first.
///
/// Records are ordered by their newest directive, which also determines the rest: each directive has its
/// predecessor's digest, and a chain holds [`CHAIN_MAX`] directives or the entire history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelRecord {
    /// 1 to [`CHAIN_MAX`] directives, newest first.
    pub chain: Vec<SignedDirective>,
}

impl ChannelRecord {
    /// Extends the chain of `base` with `newest`. Nodes reject the result unless the predecessor of `newest`
    /// is the newest directive of `base`, or both are absent.
    pub fn following(base: Option<&ChannelRecord>, newest: SignedDirective) -> ChannelRecord {
        let older = base.map_or(&[][..], |record| &record.chain);
        let chain = std::iter::once(&newest).chain(older).take(CHAIN_MAX).cloned().collect();
        ChannelRecord { chain }
    }

    pub fn newest(&self) -> Option<&SignedDirective> {
        self.chain.first()
    }

    /// Returns the current target, followed by the distinct previously live versions. Earlier targets whose
    /// staged rollout never completed are excluded.
    pub fn versions(&self) -> Vec<BundleRef> {
        versions(self.chain.iter().filter_map(|d| Directive::decode(&d.body).ok()))
    }

    /// Computes [`Directive::prior`] for a successor directive with `target`. A version in a staged rollout
    /// was never live on the whole channel, so it is not a rollback candidate.
    pub fn prior_versions(&self, target: &Digest) -> Vec<BundleRef> {
        let mut versions = self.versions();
        let newest = self.newest().and_then(|newest| Directive::decode(&newest.body).ok());
        if newest.is_some_and(|newest| newest.rollout.is_some()) {
            versions.remove(0);
        }
        prior_versions(versions, target)
    }

    /// Returns the versions that were rolled back and not released again, latest first.
    pub fn quarantined(&self) -> Vec<Quarantined> {
        let directives = self.chain.iter().filter_map(|d| Directive::decode(&d.body).ok());
        let mut directives: Vec<Directive> = directives.collect();
        directives.reverse();
        let (mut quarantined, mut replaced): (Vec<Quarantined>, Option<BundleRef>) =
            (Vec::new(), None);
        for directive in directives {
            quarantined =
                match replaced.take().filter(|replaced| replaced.digest != directive.target.digest)
                {
                    _ if directive.format > 1 => directive.quarantined,
                    // Format 1 has no quarantine list, but records the subcommand that wrote the directive.
                    Some(replaced) if directive.writer == ROLLBACK => {
                        Quarantined::new(&replaced, &directive.reason)
                            .prepend_to(quarantined, &directive.target.digest)
                    }
                    _ => unquarantine(quarantined, &directive.target.digest),
                };
            replaced = Some(directive.target);
        }
        quarantined
    }
}

/// Computes [`ChannelRecord::versions`] for a decoded chain.
pub(crate) fn versions(chain: impl IntoIterator<Item = impl Borrow<Directive>>) -> Vec<BundleRef> {
    let mut versions: Vec<BundleRef> = Vec::new();
    for directive in chain {
        let directive = directive.borrow();
        if directive.deleted {
            break;
        }
        let newest = versions.is_empty().then_some(&directive.target);
        for version in newest.into_iter().chain(directive.stable_versions()) {
            if versions.iter().all(|known| known.digest != version.digest) {
                versions.push(version.clone());
            }
        }
        // Format 1 does not list earlier versions, so continue down the chain.
        if directive.format > 1 {
            break;
        }
    }
    versions
}

/// Computes [`Directive::prior`] from the current and previously live `versions`, latest first.
pub fn prior_versions(mut versions: Vec<BundleRef>, target: &Digest) -> Vec<BundleRef> {
    versions.retain(|version| version.digest != *target);
    versions.truncate(PRIOR_MAX);
    versions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(name: &str) -> BundleRef {
        let digest = Digest::of(name.as_bytes());
        BundleRef { digest, version: name.to_owned(), envelope_bytes: 1 }
    }

    /// Builds a format 1 record from `(version, writer)` pairs, oldest first.
    fn record(steps: &[(&str, &str)]) -> ChannelRecord {
        let mut record: Option<ChannelRecord> = None;
        for (generation, (target, writer)) in (1_u64..).zip(steps) {
            let body = postcard::to_vec(&(
                (1_u16, "hunt/prod", generation, version(target), None::<u8>, false),
                record.as_ref().and_then(|record| Some(record.newest()?.digest())),
                (false, "ops", *writer, "too high", 0_u64),
            ));
            let body = Bytes::from(body.unwrap());
            let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
            record = Some(ChannelRecord::following(record.as_ref(), signed));
        }
        record.unwrap()
    }

    #[test]
    fn format_1_quarantine_is_derived_from_the_chain() {
        let (rollout, rollback) = ("cli rollout", ROLLBACK);
        let check = |steps: &[(&str, &str)], expected: &[&str]| {
            let quarantined = record(steps).quarantined();
            let names: Vec<_> =
                quarantined.iter().map(|one| one.version.version.as_str()).collect();
            assert_eq!(names, expected, "{steps:?}");
            assert!(quarantined.iter().all(|one| one.reason == "too high"));
        };
        check(&[("1", rollout)], &[]);
        check(&[("1", rollout), ("2", rollout)], &[]);
        check(&[("1", rollout), ("2", rollout), ("1", rollback)], &["2"]);
        check(&[("1", rollout), ("2", rollout), ("3", rollout), ("2", rollback)], &["3"]);
        // Rolled out again on purpose.
        check(&[("1", rollout), ("2", rollout), ("1", rollback), ("2", rollout)], &[]);
        check(
            &[("2", rollout), ("1", rollback), ("2", rollout), ("3", rollout), ("2", rollback)],
            &["3"],
        );
        check(&[("3", rollout), ("2", rollback), ("1", rollback)], &["2", "3"]);
    }

    #[test]
    fn peek_reads_formats_1_and_2() {
        let first = record(&[("1", ROLLBACK), ("2", ROLLBACK)]).chain.remove(0).body;
        let current = Directive { format: DIRECTIVE_FORMAT, ..Directive::decode(&first).unwrap() };
        for body in [first, current.encode().unwrap()] {
            assert_eq!(Directive::peek(&body), Some(("hunt/prod", 2)));
            assert_eq!(Directive::peek(&body[..5]), None);
        }
    }

    #[test]
    fn quarantine_list_is_bounded() {
        let mut list = Vec::new();
        for n in 0..40 {
            list = Quarantined::new(&version(&n.to_string()), &"é".repeat(200))
                .prepend_to(list, &Digest([0; 32]));
        }
        assert_eq!(list.len(), QUARANTINED_MAX);
        assert_eq!(list[0].version.version, "39");
        assert_eq!(list[0].reason.len(), QUARANTINE_BYTES_MAX);
        assert_eq!(unquarantine(list, &version("39").digest)[0].version.version, "38");
    }
}
