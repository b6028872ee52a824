//! Admission: whether a proposed directive may become the newest of its channel.
//!
//! The agent that receives a proposal decides this before it writes to the coordinator, so nothing reaches
//! the coordinator that nodes would reject.

pub mod approval;

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::directive::{EXTENDED_FORMAT, Intent, Kind, Lineage, ROLLBACK, Target};
use cairn_gossip::rollout::PLAN_SPAN;
use cairn_gossip::{ChannelRecord, Directive, SignedDirective, Verify};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Rollback};
use cairn_types::problem::Problem;
use cairn_types::suggest;
use cairn_types::text::name_list;

use self::approval::Signers;
use crate::command::{BRIDGE, KEEP_VERSION, line};
use crate::fleet::Member;
use crate::report::{
    LEVEL_CONTENT, LEVEL_EXTENDED, LEVEL_GAMES, LEVEL_LOSSES, LEVEL_SERVERS, LEVEL_TARGETING,
    release_of,
};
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
    /// The live nodes that run an earlier release.
    pub older_nodes: Vec<OlderNode>,
    /// Whether a node that is live or may return runs a release before 0.8.
    pub has_node_before_0_8: bool,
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
}

/// A node that lacks some features of this release.
#[derive(Clone, Debug, PartialEq)]
pub struct OlderNode {
    name: String,
    /// Its feature level.
    level: u8,
    /// Whether it serves the view's channel, or has not reported otherwise.
    may_serve: bool,
}

impl OlderNode {
    pub(crate) fn of(member: &Member, channel: &str) -> Option<OlderNode> {
        let report = member.report.as_ref()?;
        Some(OlderNode {
            name: member.name(),
            level: report.level,
            may_serve: report.may_serve(channel),
        })
    }
}

/// A signed directive, and the generation that its author saw.
#[derive(Clone, Debug)]
pub struct Proposal {
    pub signed: SignedDirective,
    /// The generation to replace (compare-and-swap).
    pub expected: u64,
    /// See [`crate::records::authority::is_scoped`].
    pub is_scoped: bool,
    /// The version's newest feature. Relevant only while there are older agents.
    pub needs: Option<Needs>,
    /// Present if the channel requires a second person.
    pub signers: Option<Signers>,
    /// The version's publisher, if it is revoked and the key list does not keep the version valid.
    pub revoked_publisher: Option<String>,
}

const SCOPED_PUBLISHER: &str = "a publisher that is limited to rule sets";
const TARGETING: &str = "a version with values by time or player";

/// A feature of a version that older agents reject.
#[derive(Clone, Copy, Debug)]
pub enum Needs {
    /// Content that needs 0.5, with its description.
    Content(&'static str),
    Templates,
    Targeting,
    /// A timer with `#` or `L`.
    MonthlyTimers,
    /// The signature of a key that is limited to some rule sets.
    ScopedPublisher,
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
    /// Some nodes could not follow the change.
    #[error(
        "{feature} needs Cairn {release} on every agent; not upgraded yet: {}",
        name_list(nodes)
    )]
    Outdated {
        feature: &'static str,
        /// The first release that supports `feature`.
        release: &'static str,
        nodes: Vec<String>,
    },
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
        let mut channel = Channel::of(&self.channel, self.record.as_ref())?;
        // Older nodes see a spared version in the quarantine, and reject a bridge's directive that omits it.
        if self.has_node_before_0_8
            && let Some(newest) = self.record.as_ref().and_then(ChannelRecord::newest)
            && let Some(spared) =
                Directive::decode(&newest.body).ok().and_then(|one| one.lineage.spared)
        {
            channel.quarantined.insert(0, (*spared).into());
            channel.withdrawn = None;
        }
        Ok(Channel {
            reads_optional_on_stall: !self.has_node_before_0_8,
            revoked: self.revoked,
            generation_floor: self.floor,
            restored: self.restored,
            line: channel.line.filter(|_| self.supports(LEVEL_EXTENDED)),
            rollbacks: self.rollbacks.clone(),
            has_old_agents: !self.supports(LEVEL_GAMES),
            ..channel
        })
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
        self.check_fleet(&directive, proposal.is_scoped)?;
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
        if !self.supports(LEVEL_SERVERS)
            && directive.delegation.as_ref().is_some_and(|proof| verify.head(&proof.head).is_err())
        {
            self.require(LEVEL_SERVERS, "a bridge's rollback to a revoked publisher's version")?;
        }
        self.check_content(&directive, base)?;
        if let Some(needs) = proposal.needs {
            self.check_readers(&directive, base, needs)?;
        }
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

    /// Rejects a roll-forward on a frozen channel, and a rollback that older nodes would reject. Clients and
    /// nodes before 0.6 treat exactly the recently live versions as rollback targets.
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
        let without_line = |one| Directive { lineage: Lineage::default(), plan: None, ..one };
        if !self.supports(LEVEL_GAMES)
            && without_line(directive.clone()).check_follows(&without_line(current)).is_err()
        {
            self.require(LEVEL_GAMES, "a bridge's rollback by more than eight versions")?;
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

    /// Rejects the release of a version that some nodes cannot read. Rollbacks and running rollouts are
    /// exempt, because such a node may join at any time.
    fn check_readers(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
        needs: Needs,
    ) -> Result<(), Refusal> {
        let kind = Kind::new(self.place(directive, base), Intent::of(&directive.writer));
        // `cairn rollback` may also name a version that has left the line.
        let is_release =
            kind == Kind::Release && directive.plan.is_none() && directive.writer != ROLLBACK;
        if !is_release {
            return Ok(());
        }
        match needs {
            Needs::Content(feature) => require_of(
                self.older_nodes.iter().filter(|node| node.may_serve),
                LEVEL_CONTENT,
                feature,
            ),
            Needs::ScopedPublisher => self.admit_scoped_publisher(),
            Needs::Targeting => self.require(LEVEL_TARGETING, TARGETING),
            Needs::MonthlyTimers => {
                self.require(LEVEL_LOSSES, "a version with `#` or `L` in a timer")
            }
            Needs::Templates => self.require(LEVEL_GAMES, "a version with templates"),
        }
    }

    /// Checks that a new rollout's metric gates can be measured, and that a running rollout keeps its own.
    fn check_metric_gates(
        &self,
        directive: &Directive,
        base: Option<&ChannelRecord>,
    ) -> Result<(), Refusal> {
        let Some(rollout) = &directive.rollout else { return Ok(()) };
        let names = &rollout.limits.metric_gates;
        let newest = base.and_then(ChannelRecord::newest);
        let current = newest.and_then(|newest| Directive::decode(&newest.body).ok());
        let current = current.filter(|current| identity(current) == identity(directive));
        if let Some(running) = current.and_then(|current| current.rollout) {
            // To pause or promote, an older command line signs the plan again without the fields it lacks.
            let reason = match running.limits {
                old if old.metric_gates != *names => "metric gates; use Cairn 0.6 or later",
                old if old.rolls_back_on_stall && !rollout.limits.rolls_back_on_stall => {
                    "--on-stall; use Cairn 0.7 or later"
                }
                old if old.limits_requests() && !rollout.limits.limits_requests() => {
                    "--max-slowdown or --min-requests; use Cairn 0.11 or later"
                }
                _ => return Ok(()),
            };
            return Err(Refusal::Invalid(format!("it would drop the rollout's {reason}")));
        }
        if !names.is_empty() {
            self.require(LEVEL_GAMES, "a metric gate")?;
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

    fn check_fleet(&self, directive: &Directive, is_scoped: bool) -> Result<(), Refusal> {
        if directive.deleted && !self.served_by.is_empty() {
            return Err(Refusal::InUse { nodes: self.served_by.clone() });
        }
        // Every node must be able to read the record, whichever channels it serves. The leader's steps are
        // exempt, so that an old node that joins later cannot stall a rollout.
        let planned = directive.rollout.as_ref().filter(|_| directive.plan.is_none());
        let limits = planned.map(|rollout| rollout.limits.clone()).unwrap_or_default();
        if limits.rolls_back_on_stall {
            self.require(LEVEL_SERVERS, "a rollback of a stalled step")?;
        }
        if limits.ignores_games {
            self.require(LEVEL_GAMES, "turning the game gates off")?;
        }
        if limits.evaluations_min.is_some() {
            self.require(LEVEL_CONTENT, "a minimum of evaluations")?;
        }
        let feature = match &directive.rollout {
            _ if is_scoped => "a scoped key",
            _ if directive.format < EXTENDED_FORMAT => return Ok(()),
            _ if directive.deleted => "deleting a channel",
            Some(rollout) if rollout.widened > 0 => "a replaced canary",
            Some(rollout) if rollout.limits != Default::default() => {
                "a progress deadline or a percentage of failing nodes"
            }
            _ => "this change with a bridge's key",
        };
        self.require_0_2(feature)
    }

    /// Checks that all live nodes accept the versions of a publisher that is limited to some rule sets.
    pub fn admit_scoped_publisher(&self) -> Result<(), Refusal> {
        self.require(LEVEL_GAMES, SCOPED_PUBLISHER)
    }

    /// Checks that all live nodes can follow a key list with an approval rule.
    pub fn admit_approval_rule(&self) -> Result<(), Refusal> {
        self.require(LEVEL_TARGETING, "an approval rule")
    }

    /// Checks that all live nodes support a feature of release 0.2.
    pub fn require_0_2(&self, feature: &'static str) -> Result<(), Refusal> {
        self.require(LEVEL_EXTENDED, feature)
    }

    /// Returns whether all live nodes can read a version, whatever it [`Needs`].
    pub fn reads_every_version(&self) -> bool {
        self.supports(LEVEL_LOSSES)
    }

    fn supports(&self, level: u8) -> bool {
        self.older_nodes.iter().all(|node| node.level >= level)
    }

    fn require(&self, level: u8, feature: &'static str) -> Result<(), Refusal> {
        require_of(self.older_nodes.iter(), level, feature)
    }
}

/// Checks that all `nodes` have the level that a feature needs.
fn require_of<'a>(
    nodes: impl Iterator<Item = &'a OlderNode>,
    level: u8,
    feature: &'static str,
) -> Result<(), Refusal> {
    let nodes: Vec<_> =
        nodes.filter(|node| node.level < level).map(|node| node.name.clone()).collect();
    if nodes.is_empty() {
        return Ok(());
    }
    Err(Refusal::Outdated { feature, release: release_of(level), nodes })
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
    let (is_frozen, is_deleted) =
        current.map_or((false, false), |current| (current.freeze, current.deleted));
    let refuse = |reason: &str| Err(Refusal::Invalid(reason.to_owned()));
    match directive.previous {
        // The initial 0.1.0 CLI does not support freezes, and would unfreeze the channel.
        _ if is_frozen && directive.format == 1 && directive.writer != ROLLBACK => {
            refuse("the channel is frozen; unfreeze it with `cairn rollout unfreeze`")
        }
        None if is_revoked || is_deleted || directive.deleted => Ok(None),
        Some(_) if is_revoked => refuse(
            "the channel's record is signed by a revoked key; the command line of Cairn 0.2 or later replaces it",
        ),
        previous if previous == newest.map(SignedDirective::digest) => Ok(base),
        _ => Err(Refusal::Invalid(format!(
            "it does not follow the directive of generation {}",
            order(base).0
        ))),
    }
}

#[cfg(test)]
pub(crate) mod tests;
