//! Directives: signed records of a channel's complete desired state, and the chain of the most
//! recent ones.

mod extension;
mod glass;
mod lineage;
pub mod policy;
pub mod rollout;

use std::borrow::Borrow;

use bytes::Bytes;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use self::extension::{Extensions, Fields};
pub use self::lineage::{LINE_MAX, Lineage, Unreported};
use self::policy::{Mandate, POLICY_FORMAT};
use self::rollout::{Limits, Rollout};
use crate::element::Element;
use crate::fault::Fault;
use crate::head::BundleRef;
use crate::signature::Signature;

/// The directive format that this release writes. It reads 1 as well, which the first release
/// wrote: its directives stay on record and may still be signed by its command line.
pub const DIRECTIVE_FORMAT: u16 = 2;
/// The format of a directive with a [`Mandate`]: all others are written in the one before, which every
/// agent reads.
pub const MANDATED_FORMAT: u16 = 3;
/// The format with extension fields. Agents before 0.2 cannot read it, so it is written only for what the
/// older formats cannot express.
pub const EXTENDED_FORMAT: u16 = 4;
/// Most bytes of an encoded directive. A larger one is refused, and so is an operator's own above
/// [`PLAN_BYTES_MAX`]: a leader's directive carries it.
pub const DIRECTIVE_BYTES_MAX: usize = 10 * 1024;
/// Most bytes of a directive that carries no other.
pub const PLAN_BYTES_MAX: usize = 4 * 1024;
/// Most bytes of a directive with a [`Mandate`]: it keeps the whole list of what was gone back from, as an
/// operator's has it, and what lets its signer sign comes on top.
pub const MANDATED_BYTES_MAX: usize = PLAN_BYTES_MAX + 2 * 1024;
/// Most directives in a channel record: the versions that nodes keep, so that going back to one
/// of them needs no download.
pub const CHAIN_MAX: usize = 4;
/// How many directives of a channel's history are stored, about 1 MB. Older ones are deleted.
pub const HISTORY_MAX: u64 = 1_000;

/// Most versions in [`Directive::before`]. The oldest ones are left out beyond it.
pub const BEFORE_MAX: usize = 8;
/// Most versions in [`Directive::quarantined`]. The oldest ones are left out beyond it.
pub const QUARANTINED_MAX: usize = 16;
/// Most bytes of the reason in a [`Quarantined`]; the rest is cut.
pub const QUARANTINE_BYTES_MAX: usize = 96;
/// Most bytes of a channel's name. A longer one is refused.
pub const CHANNEL_BYTES_MAX: usize = 256;

/// A version that somebody went back from: it is not made live again by mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantined {
    /// Which one.
    pub version: BundleRef,
    /// Why, cut to [`QUARANTINE_BYTES_MAX`] bytes.
    pub reason: String,
}

impl Element for Quarantined {
    const WHAT: &'static str = "quarantined version";
}

impl Quarantined {
    /// A version and why.
    pub fn new(version: &BundleRef, reason: &str) -> Quarantined {
        let reason = reason[..reason.floor_char_boundary(QUARANTINE_BYTES_MAX)].to_owned();
        Quarantined { version: version.clone(), reason }
    }

    /// This one on top of `others`, each once and without `target`, which becomes live.
    pub fn onto(self, others: Vec<Quarantined>, target: &Digest) -> Vec<Quarantined> {
        let digest = self.version.digest;
        let others = others.into_iter().filter(|other| other.version.digest != digest);
        released(std::iter::once(self).chain(others).collect(), target)
    }
}

/// What [`Directive::quarantined`] says when `target` becomes live: whoever makes it so means it.
pub fn released(mut quarantined: Vec<Quarantined>, target: &Digest) -> Vec<Quarantined> {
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
    /// Position in the channel's history, from 1; only ever grows.
    pub generation: u64,
    /// What should be live.
    pub target: BundleRef,
    /// Absent: the whole channel moves at once.
    pub rollout: Option<Rollout>,
    /// No further change is accepted from the controller while set.
    pub freeze: bool,
    /// Digest of the directive this one follows. Absent for the first of a chain, also of one that replaces
    /// a revoked or deleted record.
    pub previous: Option<Digest>,
    /// Signed straight into gossip while the coordinator was away.
    pub break_glass: bool,
    /// Who asked for it.
    pub actor: String,
    /// Which program wrote it.
    pub writer: String,
    /// Why.
    pub reason: String,
    /// The writer's wall clock, milliseconds since the Unix epoch. Informative only.
    pub time_ms: u64,
    /// The versions that were live most recently, those of the line first, each once and without the target: at
    /// most [`BEFORE_MAX`]. Nodes keep them, so that going back needs neither a download nor the
    /// history. Format 1 has none: there the chain of the record says it.
    #[serde(with = "crate::element")]
    pub before: Vec<BundleRef>,
    /// Versions that were gone back from, the latest first and without the target: at most
    /// [`QUARANTINED_MAX`]. Format 1 has none: there the chain of the record says it.
    #[serde(with = "crate::element")]
    pub quarantined: Vec<Quarantined>,
    /// What an operator signed and whoever leads carries on, see [`Directive::carries_on`]. Absent
    /// when an operator signed this very directive.
    pub plan: Option<Box<SignedDirective>>,
    /// The delegation proof of a bridge's key. From [`MANDATED_FORMAT`] on.
    #[serde(skip)]
    pub mandate: Option<Box<Mandate>>,
    /// This is a tombstone: the channel is deleted, and nodes retain no versions for it. Needs
    /// [`EXTENDED_FORMAT`].
    #[serde(skip)]
    pub deleted: bool,
    /// The channel's line, and whether a receipt follows. Needs [`EXTENDED_FORMAT`].
    #[serde(skip)]
    pub lineage: Lineage,
}

/// A directive of format 1. No program ever wrote one with a rollout.
#[derive(Deserialize)]
struct OldDirective {
    format: u16,
    channel: String,
    generation: u64,
    target: BundleRef,
    rollout: Option<Never>,
    freeze: bool,
    previous: Option<Digest>,
    break_glass: bool,
    actor: String,
    writer: String,
    reason: String,
    time_ms: u64,
}

/// What cannot be read, because there is none.
#[derive(Deserialize)]
enum Never {}

impl From<OldDirective> for Directive {
    fn from(old: OldDirective) -> Directive {
        Directive {
            format: old.format,
            channel: old.channel,
            generation: old.generation,
            target: old.target,
            rollout: old.rollout.map(|never| match never {}),
            freeze: old.freeze,
            previous: old.previous,
            break_glass: old.break_glass,
            actor: old.actor,
            writer: old.writer,
            reason: old.reason,
            time_ms: old.time_ms,
            before: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            mandate: None,
            deleted: false,
            lineage: Default::default(),
        }
    }
}

impl Directive {
    /// The versions that were live on the whole channel when this was written, the latest first. One
    /// that goes through its steps is not among them.
    pub fn standing(&self) -> impl Iterator<Item = &BundleRef> {
        let latest = self.rollout.as_ref().map_or(&self.target, |rollout| &rollout.from);
        let before = self.before.iter().filter(|version| version.digest != latest.digest);
        std::iter::once(latest).chain(before)
    }

    /// The bytes that are signed.
    ///
    /// # Errors
    /// [`Fault::OverLimit`] above [`DIRECTIVE_BYTES_MAX`] or [`CHANNEL_BYTES_MAX`], and what is
    /// wrong with a rollout.
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let encoded = match &self.mandate {
            _ if self.format == EXTENDED_FORMAT => {
                postcard::to_stdvec(&(self, self.extensions().encode()))
            }
            None => postcard::to_stdvec(self),
            Some(mandate) => postcard::to_stdvec(&(self, mandate)),
        };
        let bytes = encoded.map_err(|e| Fault::malformed("directive", &e))?;
        self.check(bytes.len())?;
        Ok(Bytes::from(bytes))
    }

    /// Reads and checks the form of a directive; who signed it is the caller's question.
    ///
    /// # Errors
    /// A [`Fault`] that names what was wrong, the value and the limit. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Directive, Fault> {
        over("directive bytes", bytes.len(), DIRECTIVE_BYTES_MAX)?;
        // The format leads, so that a newer one is named as such and not as garbage.
        let (format, _) = postcard::take_from_bytes::<u16>(bytes)
            .map_err(|e| Fault::malformed("directive", &e))?;
        let read = match format {
            1 => postcard::take_from_bytes::<OldDirective>(bytes)
                .map(|(old, rest)| (Directive::from(old), rest)),
            DIRECTIVE_FORMAT => postcard::take_from_bytes::<Directive>(bytes),
            MANDATED_FORMAT => postcard::take_from_bytes::<(Directive, Mandate)>(bytes).map(
                |((directive, mandate), rest)| {
                    (Directive { mandate: Some(Box::new(mandate)), ..directive }, rest)
                },
            ),
            EXTENDED_FORMAT => match postcard::take_from_bytes::<(Directive, Fields)>(bytes) {
                Ok(((directive, fields), rest)) => Ok((directive.extended(&fields)?, rest)),
                Err(error) => Err(error),
            },
            actual => {
                let (what, supported) = ("directive", EXTENDED_FORMAT);
                return Err(Fault::UnknownFormat { what, actual, supported });
            }
        };
        let (directive, rest) = read.map_err(|e| Fault::malformed("directive", &e))?;
        // The whole desired state, or nothing: a part that is not understood may not be skipped.
        if !rest.is_empty() {
            return Err(Fault::Trailing { what: "directive", extra_bytes: rest.len() });
        }
        directive.check(bytes.len())?;
        Ok(directive)
    }

    /// Channel and generation of a directive, with which every format begins. Checks nothing else, and
    /// allocates nothing.
    pub fn peek(bytes: &[u8]) -> Option<(&str, u64)> {
        let ((_format, channel, generation), _) =
            postcard::take_from_bytes::<(u16, &str, u64)>(bytes).ok()?;
        Some((channel, generation))
    }

    /// The lowest format that has all of this directive's fields.
    pub fn format_min(&self) -> u16 {
        let is_extended =
            |rollout: &Rollout| rollout.limits != Limits::default() || rollout.widened > 0;
        match &self.mandate {
            _ if self.lineage != Lineage::default() => EXTENDED_FORMAT,
            _ if self.deleted || self.rollout.as_ref().is_some_and(is_extended) => EXTENDED_FORMAT,
            Some(mandate) if mandate.policy.body.first() > Some(&POLICY_FORMAT) => EXTENDED_FORMAT,
            Some(_) => MANDATED_FORMAT,
            None => DIRECTIVE_FORMAT,
        }
    }

    fn extensions(&self) -> Extensions {
        let (limits, widened) = self
            .rollout
            .as_ref()
            .map(|rollout| (rollout.limits, rollout.widened))
            .unwrap_or_default();
        let (mandate, lineage) = (self.mandate.clone(), self.lineage.clone());
        Extensions { mandate, limits, widened, deleted: self.deleted, lineage }
    }

    fn extended(self, fields: &Fields) -> Result<Directive, Fault> {
        let Extensions { mandate, limits, widened, deleted, lineage } =
            Extensions::decode("directive", fields)?;
        let rollout = self.rollout.map(|rollout| Rollout { limits, widened, ..rollout });
        Ok(Directive { rollout, mandate, deleted, lineage, ..self })
    }

    fn check(&self, encoded_bytes: usize) -> Result<(), Fault> {
        let is_mandated = self.mandate.is_some();
        let bytes_max = match self.plan {
            Some(_) => DIRECTIVE_BYTES_MAX,
            None if is_mandated => MANDATED_BYTES_MAX,
            None => PLAN_BYTES_MAX,
        };
        over("directive bytes", encoded_bytes, bytes_max)?;
        let fits = self.format == EXTENDED_FORMAT
            || self.format.max(DIRECTIVE_FORMAT) == self.format_min();
        let is_delegated = is_mandated || self.plan.is_some();
        if !fits
            || (is_mandated && self.plan.is_some())
            || (self.deleted && (is_delegated || self.rollout.is_some()))
        {
            let reason = format!("format {} with fields of another format", self.format);
            return Err(Fault::Malformed { what: "directive", reason });
        }
        over("versions before", self.before.len(), BEFORE_MAX)?;
        over("quarantined versions", self.quarantined.len(), QUARANTINED_MAX)?;
        if let Some(rollout) = &self.rollout {
            let malformed = |reason| Fault::Malformed { what: "directive", reason };
            rollout.check(&self.target).map_err(malformed)?;
        }
        over("channel name bytes", self.channel.len(), CHANNEL_BYTES_MAX)
    }
}

fn over(what: &'static str, actual: usize, max: usize) -> Result<(), Fault> {
    if actual <= max {
        return Ok(());
    }
    Err(Fault::OverLimit { what, actual: actual as u64, max: max as u64 })
}

/// A directive as it is sent and stored: the bytes as received, never encoded again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedDirective {
    /// The encoded [`Directive`], at most [`DIRECTIVE_BYTES_MAX`] bytes.
    pub body: Bytes,
    /// Names the key that signed it; what the bytes mean is the verifier's business.
    pub key: [u8; 32],
    /// Over `body`.
    pub signature: Signature,
}

impl SignedDirective {
    /// What [`Directive::previous`] names. Covers the body alone: two signatures over one body
    /// are one directive.
    pub fn digest(&self) -> Digest {
        Digest::derive("cairn 2026 directive v1", &[&self.body])
    }
}

/// The register of one channel: its directives, newest first.
///
/// The newest one decides the order of two records; the rest follows from it, because each names
/// the digest of its predecessor and a chain holds [`CHAIN_MAX`] directives or goes back to the
/// first. So equal heads mean equal records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelRecord {
    /// 1 to [`CHAIN_MAX`] directives, newest first.
    pub chain: Vec<SignedDirective>,
}

impl ChannelRecord {
    /// The record that follows `before` with `newest` on top. `newest` must name the digest of
    /// `before`'s newest directive as its predecessor, or none when `before` is absent;
    /// otherwise nodes refuse the record.
    pub fn following(before: Option<&ChannelRecord>, newest: SignedDirective) -> ChannelRecord {
        let older = before.map_or(&[][..], |record| &record.chain);
        let chain = std::iter::once(&newest).chain(older).take(CHAIN_MAX).cloned().collect();
        ChannelRecord { chain }
    }

    /// The directive in force.
    pub fn newest(&self) -> Option<&SignedDirective> {
        self.chain.first()
    }

    /// The versions that are or were live, the present one first, each once. Of those that never got
    /// through their steps only the present one is among them.
    pub fn versions(&self) -> Vec<BundleRef> {
        versions(self.chain.iter().filter_map(|d| Directive::decode(&d.body).ok()))
    }

    /// What [`Directive::before`] says in the directive that follows this record with `target`. A
    /// version that is still going through its steps was never live on the whole channel, so it is
    /// nothing to go back to.
    pub fn before(&self, target: &Digest) -> Vec<BundleRef> {
        let mut versions = self.versions();
        let newest = self.newest().and_then(|newest| Directive::decode(&newest.body).ok());
        if newest.is_some_and(|newest| newest.rollout.is_some()) {
            versions.remove(0);
        }
        before(versions, target)
    }

    /// The versions that were gone back from and have not been made live since, the latest first.
    pub fn quarantined(&self) -> Vec<Quarantined> {
        let directives = self.chain.iter().filter_map(|d| Directive::decode(&d.body).ok());
        let mut directives: Vec<Directive> = directives.collect();
        directives.reverse();
        let (mut quarantined, mut left): (Vec<Quarantined>, Option<BundleRef>) = (Vec::new(), None);
        for now in directives {
            quarantined = match left.take().filter(|left| left.digest != now.target.digest) {
                _ if now.format > 1 => now.quarantined,
                // The first release wrote no list, but which of its verbs it was.
                Some(left) if now.writer == ROLLBACK => {
                    Quarantined::new(&left, &now.reason).onto(quarantined, &now.target.digest)
                }
                _ => released(quarantined, &now.target.digest),
            };
            left = Some(now.target);
        }
        quarantined
    }
}

/// [`ChannelRecord::versions`] of a chain that is decoded.
pub(crate) fn versions(chain: impl IntoIterator<Item = impl Borrow<Directive>>) -> Vec<BundleRef> {
    let mut versions: Vec<BundleRef> = Vec::new();
    for directive in chain {
        let directive = directive.borrow();
        if directive.deleted {
            break;
        }
        let newest = versions.is_empty().then_some(&directive.target);
        for version in newest.into_iter().chain(directive.standing()) {
            if versions.iter().all(|known| known.digest != version.digest) {
                versions.push(version.clone());
            }
        }
        // Those of the first release do not say what was live before them: the chain does.
        if directive.format > 1 {
            break;
        }
    }
    versions
}

/// The writer of what `cairn rollback` puts on record.
pub const ROLLBACK: &str = "cli rollback";

/// What [`Directive::before`] says when `versions` are or were live, the present one first.
pub fn before(mut versions: Vec<BundleRef>, target: &Digest) -> Vec<BundleRef> {
    versions.retain(|version| version.digest != *target);
    versions.truncate(BEFORE_MAX);
    versions
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(name: &str) -> BundleRef {
        let digest = Digest::of(name.as_bytes());
        BundleRef { digest, version: name.to_owned(), envelope_bytes: 1 }
    }

    /// A channel whose directives the first release wrote: `version writer`, oldest first.
    fn record(steps: &[(&str, &str)]) -> ChannelRecord {
        let mut record: Option<ChannelRecord> = None;
        for (generation, (target, writer)) in (1_u64..).zip(steps) {
            let body = postcard::to_stdvec(&(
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
    fn the_chain_of_the_first_release_says_what_was_gone_back_from() {
        let (out, back) = ("cli rollout", ROLLBACK);
        let check = |steps: &[(&str, &str)], expected: &[&str]| {
            let quarantined = record(steps).quarantined();
            let names: Vec<_> =
                quarantined.iter().map(|one| one.version.version.as_str()).collect();
            assert_eq!(names, expected, "{steps:?}");
            assert!(quarantined.iter().all(|one| one.reason == "too high"));
        };
        check(&[("1", out)], &[]);
        check(&[("1", out), ("2", out)], &[]);
        check(&[("1", out), ("2", out), ("1", back)], &["2"]);
        check(&[("1", out), ("2", out), ("3", out), ("2", back)], &["3"]);
        // Rolled out again on purpose.
        check(&[("1", out), ("2", out), ("1", back), ("2", out)], &[]);
        check(&[("2", out), ("1", back), ("2", out), ("3", out), ("2", back)], &["3"]);
        check(&[("3", out), ("2", back), ("1", back)], &["2", "3"]);
    }

    #[test]
    fn channel_and_generation_lead_in_the_first_format_and_in_this_one() {
        let first = record(&[("1", ROLLBACK), ("2", ROLLBACK)]).chain.remove(0).body;
        let now = Directive { format: DIRECTIVE_FORMAT, ..Directive::decode(&first).unwrap() };
        for body in [first, now.encode().unwrap()] {
            assert_eq!(Directive::peek(&body), Some(("hunt/prod", 2)));
            assert_eq!(Directive::peek(&body[..5]), None);
        }
    }

    #[test]
    fn a_list_of_quarantined_versions_stays_short() {
        let mut list = Vec::new();
        for n in 0..40 {
            list = Quarantined::new(&version(&n.to_string()), &"é".repeat(200))
                .onto(list, &Digest([0; 32]));
        }
        assert_eq!(list.len(), QUARANTINED_MAX);
        assert_eq!(list[0].version.version, "39");
        assert_eq!(list[0].reason.len(), QUARANTINE_BYTES_MAX);
        assert_eq!(released(list, &version("39").digest)[0].version.version, "38");
    }
}
