//! Admission: whether a proposed directive may become the newest of its channel.
//!
//! The agent that receives a proposal decides this before it writes to the coordinator, so nothing reaches
//! the coordinator that nodes would reject.

pub mod approval;

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::directive::{Kind, ROLLBACK, Target};
use cairn_gossip::rollout::PLAN_SPAN;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, SignedDirective, Verify};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Rollback};
use cairn_types::problem::Problem;
use cairn_types::signers::SignedBy;
use cairn_types::suggest;
use cairn_types::text::name_list;

use self::approval::Signers;
use crate::command::{BRIDGE, KEEP_VERSION, line};
use crate::rollout::identity;

/// A node's view of a channel, against which proposals are checked.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChannelView {
    /// `<ruleset>/<name>`.
    pub channel: String,
    pub record: Option<ChannelRecord>,
    /// Whether the key list no longer authorizes `record`.
    pub revoked: bool,
    /// The highest generation that any node is known to have used, or the [recovery floor](crate::startup::recovery).
    pub floor: u64,
    /// Whether the record may come from a backup: only the recovery floor exceeds its generation.
    pub restored: bool,
    /// A recovery floor that a command may have read before it was withdrawn, or 0.
    pub presumed_floor: u64,
    /// The live nodes that serve the channel or have not reported otherwise.
    pub served_by: Vec<String>,
    /// The versions that this node holds, or that a live node serves on the channel and retains.
    pub available: BTreeSet<Digest>,
    /// The versions that this node is fetching, or has only just begun to search for.
    pub fetching: BTreeSet<Digest>,
    /// The record's rollbacks, with their receipts.
    pub rollbacks: Vec<Rollback>,
    /// The versions that this node knows to belong to other rule sets.
    pub foreign: BTreeSet<Digest>,
    /// The publisher's key of each version in the record.
    pub publishers: BTreeMap<String, [u8; 32]>,
    /// The metric gates that this node's settings define.
    pub metric_gates: Vec<String>,
    /// See [`Channel::new_is_strict`].
    pub new_is_strict: bool,
}

/// A signed directive, and the generation that its author saw.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub signed: SignedDirective,
    /// The generation to replace (compare-and-swap).
    pub expected: u64,
    /// Present if the channel requires a second person.
    pub signers: Option<Signers>,
    /// The version's publisher, if it is revoked and the key list does not keep the version valid.
    pub revoked_publisher: Option<String>,
}

/// The reason for rejecting a proposal. The channel is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The channel is not at the expected generation.
    #[error("the channel is at generation {actual}")]
    Conflict { actual: u64 },
    /// The change would keep the version of an outdated record.
    #[error("this controller has generation {known} of the channel, but {latest} exists")]
    Behind { known: u64, latest: u64 },
    /// The channel cannot be deleted.
    #[error("it is still served by {}", name_list(nodes))]
    InUse { nodes: Vec<String> },
    /// No node is known to have the version.
    #[error("the content of {version} is missing: it is no longer retained, or was lost")]
    NoContent { version: String, is_fetching: bool },
    #[error("{version} was published by the key {publisher}")]
    RevokedPublisher { version: String, publisher: String },
    /// The rollout names a metric gate that this controller's settings lack.
    #[error("this controller defines no gate `{name}`; {suggestion}")]
    UnknownGate { name: String, suggestion: String },
    /// See [`self::approval`].
    #[error("{channel} {}: {reason}", self::approval::REQUIRED)]
    Unapproved { channel: String, reason: String },
    /// The signature, the chain or the content is invalid.
    #[error("{0}")]
    Invalid(String),
}

/// A record's position in the total order of its channel: generation, break-glass flag, digest.
pub type Order = (u64, bool, Digest);

/// Returns the position of a record; the lowest for `None` and for one that does not decode.
pub fn order(record: Option<&ChannelRecord>) -> Order {
    let position = |newest: &SignedDirective| {
        let directive = Directive::decode(&newest.body).ok()?;
        Some((directive.generation, directive.break_glass, newest.digest()))
    };
    record.and_then(ChannelRecord::newest).and_then(position).unwrap_or_default()
}

/// Verifies a record from the coordinator for `channel`, and returns its order. An invalid record must not
/// block changes: the coordinator is trusted for order, never for content.
pub fn verified_order(
    verify: &dyn Verify,
    channel: &str,
    record: &ChannelRecord,
) -> Result<Order, String> {
    match record.check(verify).map_err(|fault| fault.to_string())? {
        directive if directive.channel == channel => Ok(order(Some(record))),
        directive => Err(format!("the record belongs to channel {}", directive.channel)),
    }
}

impl ChannelView {
    /// Returns the channel's API representation.
    ///
    /// # Errors
    /// 500 if the record does not decode.
    pub fn view(&self) -> Result<Channel, Problem> {
        let channel = Channel::of(&self.channel, self.record.as_ref())?;
        Ok(Channel {
            reads_optional_on_stall: true,
            new_is_strict: self.new_is_strict,
            signed_by: self.signed_by(&channel.versions),
            revoked: self.revoked,
            generation_floor: self.floor,
            restored: self.restored,
            rollbacks: self.rollbacks.clone(),
            ..channel
        })
    }

    /// Returns the signers of the record's directives, of their plans and policies, and of `versions`.
    fn signed_by(&self, versions: &[BundleRef]) -> SignedBy {
        let mut all = SignedBy::new();
        let mut add = |key, digest| all.entry(Digest(key)).or_default().insert(digest);
        for step in self.record.iter().flat_map(|record| &record.chain) {
            let plan = Directive::decode(&step.body).ok().and_then(|directive| directive.plan);
            let decision = plan.as_deref().unwrap_or(step);
            add(step.key, step.digest());
            add(decision.key, decision.digest());
            if let Ok(Directive { delegation: Some(proof), .. }) = Directive::decode(&decision.body)
            {
                add(proof.policy.key, Digest::of(&proof.policy.body));
            }
        }
        for version in versions {
            if let Some(key) = self.publishers.get(&version.version) {
                add(*key, version.digest);
            }
        }
        all
    }

    /// Returns the record that results from a proposal. `stored` is the coordinator's unverified record, or
    /// `None` for break-glass.
    pub fn admit(
        &self,
        proposal: &Proposal,
        stored: Option<&ChannelRecord>,
        verify: &dyn Verify,
    ) -> Result<ChannelRecord, Refusal> {
        let invalid = |fault: cairn_gossip::Fault| Refusal::Invalid(fault.to_string());
        let directive = verify.directive(&proposal.signed).map_err(invalid)?;
        let stored_generation = order(stored).0;
        // After a restore or a break-glass rollback the coordinator is behind the fleet.
        let stored = stored.filter(|stored| {
            order(Some(stored)) > order(self.record.as_ref())
                && verified_order(verify, &directive.channel, stored).is_ok()
        });
        let base = stored.or(self.record.as_ref());
        self.check_generation(&directive, proposal.expected, order(base).0)?;
        self.check_current(&directive, proposal.expected, stored_generation)?;
        self.check_metric_gates(&directive, base)?;
        if directive.deleted && !self.served_by.is_empty() {
            return Err(Refusal::InUse { nodes: self.served_by.clone() });
        }
        if self.foreign.contains(&directive.target.digest) && is_release(&directive, base) {
            let Directive { target, channel, .. } = directive;
            return Err(Refusal::Invalid(format!(
                "{} does not belong to the rule set of {channel}",
                target.version
            )));
        }
        if let Some(publisher) =
            proposal.revoked_publisher.clone().filter(|_| is_release(&directive, base))
        {
            return Err(Refusal::RevokedPublisher { version: directive.target.version, publisher });
        }
        self.check_content(&directive, base)?;
        if let Some(Err(reason)) = proposal.signers.as_ref().map(|one| one.check(&directive, base))
        {
            return Err(Refusal::Unapproved { channel: directive.channel, reason });
        }
        let base = predecessor(&directive, base, self.revoked && stored.is_none())?;
        let record = ChannelRecord::following(base, proposal.signed.clone());
        record.check(verify).map_err(invalid)?;
        self.check_direction(&directive, base)?;
        Ok(record)
    }

    /// Returns the place of a directive's target in the line of `base`.
    fn place(&self, directive: &Directive, base: Option<&ChannelRecord>) -> Target {
        Channel::of(&self.channel, base)
            .map_or(Target::Other, |state| line::place(&state, &directive.target.digest))
    }

    /// Rejects a roll-forward on a frozen channel.
    fn check_direction(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
    ) -> Result<(), Refusal> {
        let newest = base.and_then(ChannelRecord::newest);
        let current = newest.and_then(|newest| Directive::decode(&newest.body).ok());
        let Some(current) = current.filter(|one| one.target.digest != directive.target.digest)
        else {
            return Ok(());
        };
        let is_restricted = directive.delegation.is_some()
            || [ROLLBACK, BRIDGE].contains(&directive.writer.as_str());
        if current.freeze && is_restricted && self.place(directive, base) != Target::Earlier {
            return Err(Refusal::Invalid(format!(
                "the channel is frozen, and {} is not an earlier version of its line",
                directive.target.version
            )));
        }
        Ok(())
    }

    fn check_generation(
        &self,
        directive: &Directive,
        expected: u64,
        actual: u64,
    ) -> Result<(), Refusal> {
        let (generation, highest) = (directive.generation, self.floor.max(expected));
        let presumed = if generation > self.presumed_floor { self.presumed_floor } else { 0 };
        if generation <= expected
            || generation.saturating_sub(highest.max(presumed)) > PLAN_SPAN + 1
        {
            return Err(Refusal::Invalid(format!(
                "generation {generation} does not follow {expected}"
            )));
        }
        if actual != expected {
            return Err(Refusal::Conflict { actual });
        }
        // Nodes at the floor would ignore the directive. The leader cannot choose its generation, and
        // break-glass must not depend on what peers report.
        if generation <= self.floor && directive.plan.is_none() && !directive.break_glass {
            return Err(Refusal::Conflict { actual: self.floor });
        }
        Ok(())
    }

    /// Rejects a change that names no version if its base is outdated, because it would release that record's
    /// version again. A node that has missed a record never gets it once its signer is revoked.
    fn check_current(&self, directive: &Directive, known: u64, stored: u64) -> Result<(), Refusal> {
        let latest = if self.restored { stored } else { stored.max(self.floor) };
        if latest > known && KEEP_VERSION.contains(&directive.writer.as_str()) {
            return Err(Refusal::Behind { known, latest });
        }
        Ok(())
    }

    /// Checks that the target's content is available. Changes that keep the version, and the leader's steps,
    /// are exempt: they must work even after content was lost.
    fn check_content(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
    ) -> Result<(), Refusal> {
        let (digest, versions) =
            (directive.target.digest, base.map(ChannelRecord::versions).unwrap_or_default());
        let is_current = versions.first().is_some_and(|current| current.digest == digest);
        if is_current || directive.plan.is_some() || self.available.contains(&digest) {
            return Ok(());
        }
        Err(Refusal::NoContent {
            version: directive.target.version.clone(),
            is_fetching: self.fetching.contains(&digest),
        })
    }

    /// Checks that a new rollout's metric gates can be measured.
    fn check_metric_gates(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
    ) -> Result<(), Refusal> {
        let Some(rollout) = &directive.rollout else { return Ok(()) };
        let names = &rollout.limits.metric_gates;
        let newest = base.and_then(ChannelRecord::newest);
        let current = newest.and_then(|newest| Directive::decode(&newest.body).ok());
        if current.is_some_and(|one| one.rollout.is_some() && identity(&one) == identity(directive))
        {
            return Ok(());
        }
        let Some(name) = names.iter().find(|name| !self.metric_gates.contains(name)) else {
            return Ok(());
        };
        let suggestion = match self.metric_gates.is_empty() {
            true => "its settings have no gates".to_owned(),
            false => suggest::hint(name, self.metric_gates.iter().map(String::as_str)),
        };
        Err(Refusal::UnknownGate { name: name.clone(), suggestion })
    }
}

/// Returns whether a directive releases its version. A rollback may also name one that has left the line.
fn is_release(directive: &Directive, base: Option<&ChannelRecord>) -> bool {
    let current = base.and_then(|base| Directive::decode(&base.newest()?.body).ok());
    let was_live = || base.is_some_and(|base| base.versions().contains(&directive.target));
    current.is_none_or(|current| Kind::of(directive, Some(&current)) == Some(Kind::Release))
        && !(directive.writer == ROLLBACK && was_live())
}

/// Returns the chain that a directive extends: `base`, or `None` if it validly starts a new chain.
fn predecessor<'a>(
    directive: &Directive,
    base: Option<&'a ChannelRecord>,
    is_revoked: bool,
) -> Result<Option<&'a ChannelRecord>, Refusal> {
    let newest = base.and_then(ChannelRecord::newest);
    let current = newest.and_then(|newest| Directive::decode(&newest.body).ok());
    let is_deleted = current.is_some_and(|current| current.deleted);
    let refuse = |reason: &str| Err(Refusal::Invalid(reason.to_owned()));
    match directive.previous {
        None if is_revoked || is_deleted || directive.deleted => Ok(None),
        Some(_) if is_revoked => refuse(
            "the channel's record is signed by a revoked key, so the directive must begin a new chain",
        ),
        previous if previous == newest.map(SignedDirective::digest) => Ok(base),
        _ => Err(Refusal::Invalid(format!(
            "it does not follow the directive of generation {}",
            order(base).0
        ))),
    }
}

#[cfg(test)]
mod revocation_tests;
#[cfg(test)]
pub(crate) mod tests;
