//! Channel registers: the record with the highest directive replaces any other.
//!
//! Directives are totally ordered by (generation, break-glass, digest), so nodes that received the
//! same directives agree on the one in effect, regardless of arrival order.
//!
//! A record that the current key list no longer authorises is *revoked*. The node keeps it, so that an
//! operator can still read the history and generations never decrease, but does not gossip it. A new chain
//! with a higher generation replaces it.
//!
//! A deleted channel is a tombstone, so neither a lagging node nor a restored etcd brings it back.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;

use crate::content::bundles::Priority;
use crate::content::bundles::check_lengths;
use crate::content::root::{Content, ContentKey};
use crate::interface::effects::{Done, Effects};
use crate::interface::output::{Output, ProposeError, Write};
use crate::records::directive::policy::check_anchored;
use crate::records::directive::rollout::Selector;
use crate::records::directive::{CHAIN_MAX, ChannelRecord, Directive, SignedDirective, versions};
use crate::records::head::BundleRef;
use crate::records::verify::Verify;
use crate::types::fault::Fault;

/// Maximum number of registers, tombstones included, as a multiple of `channels_max`. Further channels are
/// rejected.
const REGISTERS_PER_CHANNEL: usize = 4;

/// A record whose chain was checked.
#[derive(Clone, Debug)]
pub(crate) struct Checked {
    record: ChannelRecord,
    directive: Directive,
    digest: Digest,
    chain_targets: Vec<Digest>,
    /// The directives' targets and the previously live versions, deduplicated.
    targets: Vec<BundleRef>,
    /// The verification error, if the record is revoked.
    revoked: Option<Fault>,
}

impl ChannelRecord {
    /// Validates every signature and the chain's links, as a replica does before it accepts a record. Costs
    /// at most [`CHAIN_MAX`] signature checks.
    pub fn check(&self, verify: &dyn Verify) -> Result<Directive, Fault> {
        Checked::verified(self.clone(), verify).map(|checked| checked.directive)
    }
}

type Order = (u64, bool, Digest);

impl Checked {
    fn verified(record: ChannelRecord, verify: &dyn Verify) -> Result<Checked, Fault> {
        Checked::new(record, |signed| verify.directive(signed))
    }

    fn new(
        record: ChannelRecord,
        decode: impl Fn(&SignedDirective) -> Result<Directive, Fault>,
    ) -> Result<Checked, Fault> {
        let length = record.chain.len();
        if length > CHAIN_MAX {
            let (actual, max) = (length as u64, CHAIN_MAX as u64);
            return Err(Fault::OverLimit {
                subject: "directives in a channel record",
                actual,
                max,
            });
        }
        let directives = record.chain.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
        let (Some(newest), Some(oldest)) = (directives.first(), directives.last()) else {
            let reason = "it is empty".to_owned();
            return Err(Fault::BrokenChain {
                channel: String::new(),
                reason,
                chain_max: CHAIN_MAX,
            });
        };
        let channel = newest.channel.clone();
        let broken = |reason: String| {
            Err(Fault::BrokenChain { channel: channel.clone(), reason, chain_max: CHAIN_MAX })
        };
        let denied = |reason| Fault::KeyNotAllowed { subject: "directive", reason };
        for (index, (newer, older)) in directives.iter().zip(&directives[1..]).enumerate() {
            let linked = record.chain.get(index + 1).map(|signed| signed.digest());
            if older.channel != newest.channel {
                return broken(format!("it holds a directive for `{}`", older.channel));
            }
            if older.generation >= newer.generation {
                let (newer, older) = (newer.generation, older.generation);
                return broken(format!("generation {newer} follows generation {older}"));
            }
            if newer.previous != linked {
                return broken(format!(
                    "generation {} names another predecessor",
                    newer.generation
                ));
            }
            newer.check_follows(older).map_err(denied)?;
        }
        if length < CHAIN_MAX && oldest.previous.is_some() {
            let generation = oldest.generation;
            return broken(format!("it ends at generation {generation}, which has a predecessor"));
        }
        check_anchored(&directives).map_err(denied)?;
        let mut targets: Vec<BundleRef> = Vec::with_capacity(length);
        let current = || directives.iter().take_while(|directive| !directive.deleted);
        let referenced = current().map(|directive| directive.target.clone());
        for target in referenced.chain(versions(&directives)) {
            check_lengths(&target, "")?;
            if targets.iter().all(|known| known.digest != target.digest) {
                targets.push(target);
            }
        }
        let digest = record.newest().map(|signed| signed.digest()).unwrap_or_default();
        let chain_targets = current().map(|directive| directive.target.digest).collect();
        Ok(Checked {
            directive: newest.clone(),
            digest,
            chain_targets,
            targets,
            record,
            revoked: None,
        })
    }

    /// Verifies the signatures against the current key list.
    fn recheck(&mut self, verify: &dyn Verify) {
        self.revoked = self.record.chain.iter().find_map(|signed| verify.directive(signed).err());
    }

    /// The record, unless it is revoked.
    fn valid_record(&self) -> Option<&ChannelRecord> {
        self.revoked.is_none().then_some(&self.record)
    }

    fn order(&self) -> Order {
        (self.directive.generation, self.directive.break_glass, self.digest)
    }
}

#[derive(Debug, Default)]
struct Register {
    durable: Option<Checked>,
    writing: Option<(Checked, Option<String>)>,
    /// A higher record that arrived while `writing` was in flight.
    next: Option<(Checked, Option<String>)>,
    /// A break-glass directive that the current record superseded concurrently. Not persisted: every node
    /// that applied it remembers it.
    superseded: Option<SignedDirective>,
}

impl Register {
    /// Returns the durable and the pending records.
    fn records(&self) -> impl Iterator<Item = &Checked> {
        let pending = [self.writing.as_ref(), self.next.as_ref()];
        self.durable.iter().chain(pending.into_iter().flatten().map(|(checked, _)| checked))
    }

    fn highest(&self) -> Option<&Checked> {
        let pending = self.next.as_ref().or(self.writing.as_ref()).map(|(checked, _)| checked);
        pending.or(self.durable.as_ref())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OfferOutcome {
    /// The record is the highest so far, and is being persisted.
    Accepted,
    Duplicate,
    /// The local record is higher.
    Stale,
}

/// A record that became durable and took effect.
#[derive(Debug)]
pub(crate) struct Installed {
    pub(crate) channel: String,
    pub(crate) trace: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Channels {
    registers: BTreeMap<String, Register>,
}

impl Channels {
    /// Restores a stored record. A corrupt record is skipped, and anti-entropy fetches it again.
    pub(crate) fn recover(&mut self, name: &str, record: ChannelRecord, verify: &dyn Verify) {
        let checked = Checked::new(record, |signed| Directive::decode(&signed.body));
        let checked = checked.and_then(|mut checked| {
            checked.recheck(verify);
            match checked.revoked {
                None | Some(Fault::KeyNotAllowed { .. }) => Ok(checked),
                Some(damage) => Err(damage),
            }
        });
        match checked {
            Ok(checked) if checked.directive.channel == name => {
                let register = Register { durable: Some(checked), ..Register::default() };
                self.registers.insert(name.to_owned(), register);
            }
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(channel = name, %error, "stored channel record rejected")
            }
        }
    }

    /// Verifies every record against a new key list.
    pub(crate) fn recheck(&mut self, verify: &dyn Verify) {
        for register in self.registers.values_mut() {
            let pending = register.writing.iter_mut().chain(&mut register.next);
            let all = pending.map(|(checked, _)| checked).chain(&mut register.durable);
            all.for_each(|checked| checked.recheck(verify));
            register.superseded.take_if(|break_glass| verify.directive(break_glass).is_err());
        }
    }

    /// Updates a channel's entry in the content root. A revoked record has none.
    pub(crate) fn advertise(&self, name: &str, content: &mut Content) {
        let key = ContentKey::Channel(name.to_owned());
        match self.durable(name).filter(|checked| checked.revoked.is_none()) {
            Some(checked) => content.set(key, checked.digest),
            None => content.remove(&key),
        }
    }

    fn durable(&self, name: &str) -> Option<&Checked> {
        self.registers.get(name)?.durable.as_ref()
    }

    fn is_full(&self, channels_max: usize) -> bool {
        let highest = self.registers.values().filter_map(Register::highest);
        highest.filter(|checked| !checked.directive.deleted).count() >= channels_max
            || self.registers.len() >= channels_max.saturating_mul(REGISTERS_PER_CHANNEL)
    }

    /// Offers a record to its register. A higher record is persisted and then takes effect.
    ///
    /// # Errors
    /// The record is invalid, or the channel limit is reached. A stale or duplicate record is not an error.
    pub(crate) fn offer(
        &mut self,
        record: ChannelRecord,
        trace: Option<String>,
        verify: &dyn Verify,
        fx: &mut Effects<'_>,
    ) -> Result<(String, OfferOutcome), ProposeError> {
        let Some(newest) = record.newest() else {
            let reason = "it is empty".to_owned();
            return Err(Fault::BrokenChain {
                channel: String::new(),
                reason,
                chain_max: CHAIN_MAX,
            }
            .into());
        };
        // Compare first, so that duplicate and stale records cost no signature verification.
        let digest = newest.digest();
        let decoded = Directive::decode(&newest.body)?;
        let name = decoded.channel;
        let highest = self.registers.get(&name).and_then(Register::highest);
        if let Some(highest) = highest {
            // A valid signature over the same directive replaces a revoked one.
            if highest.digest == digest && highest.revoked.is_none() {
                return Ok((name, OfferOutcome::Duplicate));
            }
            let offered: Order = (decoded.generation, decoded.break_glass, digest);
            if offered < highest.order() && !fx.config.defects.accept_lower_generation.is_on() {
                if decoded.break_glass && highest.record.is_concurrent_with(newest) {
                    let break_glass = newest.clone();
                    Checked::verified(record, verify)?;
                    self.registers.entry(name.clone()).or_default().superseded = Some(break_glass);
                }
                return Ok((name, OfferOutcome::Stale));
            }
        } else if self.is_full(fx.config.content.channels_max) {
            let channels_max = fx.config.content.channels_max;
            return Err(ProposeError::ChannelLimit { channel: name, channels_max });
        }
        let checked = Checked::verified(record, verify)?;
        let register = self.registers.entry(name.clone()).or_default();
        if register.writing.is_some() {
            register.next = Some((checked, trace));
        } else {
            write(&name, &checked, fx);
            register.writing = Some((checked, trace));
        }
        Ok((name, OfferOutcome::Accepted))
    }

    /// Installs the record whose write has completed, and starts the next write.
    pub(crate) fn on_persisted(&mut self, name: &str, fx: &mut Effects<'_>) -> Option<Installed> {
        let register = self.registers.get_mut(name)?;
        let (checked, trace) = register.writing.take()?;
        fx.out.push(Output::ChannelChanged {
            channel: name.to_owned(),
            directive: Box::new(checked.directive.clone()),
            record: checked.record.clone(),
            trace: trace.clone(),
        });
        let record = checked.record.clone();
        let former = register.durable.replace(checked);
        let former =
            former.filter(|former| former.directive.break_glass && former.revoked.is_none());
        let break_glass = former.and_then(|former| former.record.newest().cloned());
        register.superseded = break_glass
            .or(register.superseded.take())
            .filter(|break_glass| record.is_concurrent_with(break_glass));
        if let Some((next, trace)) = register.next.take() {
            write(name, &next, fx);
            register.writing = Some((next, trace));
        }
        Some(Installed { channel: name.to_owned(), trace })
    }

    pub(crate) fn record(&self, name: &str) -> Option<&ChannelRecord> {
        Some(&self.registers.get(name)?.durable.as_ref()?.record)
    }

    /// Returns the sort key of a channel's durable record, or the minimum if there is no record.
    pub(crate) fn order(&self, name: &str) -> Order {
        self.durable(name).map(Checked::order).unwrap_or_default()
    }

    /// The durable record of a channel, unless it is revoked.
    pub(crate) fn valid_record(&self, name: &str) -> Option<&ChannelRecord> {
        self.durable(name)?.valid_record()
    }

    /// Returns the verification error of a channel's durable record, if it is revoked.
    pub(crate) fn revoked(&self, name: &str) -> Option<&Fault> {
        self.durable(name)?.revoked.as_ref()
    }

    /// Returns the versions to which some channel can roll back, whether or not it references them.
    pub(crate) fn rollback_targets(&self) -> BTreeSet<Digest> {
        let records = self.registers.values().filter_map(|register| register.durable.as_ref());
        records.flat_map(|checked| checked.directive.line()).map(|version| version.digest).collect()
    }

    /// Returns the highest record, durable or not, unless it is revoked. Lagging peers are sent this record.
    pub(crate) fn highest(&self, name: &str) -> Option<&ChannelRecord> {
        self.registers.get(name)?.highest()?.valid_record()
    }

    /// The targets of the directives in the highest record.
    pub(crate) fn chain_targets(&self, name: &str) -> &[Digest] {
        self.registers
            .get(name)
            .and_then(Register::highest)
            .map_or(&[], |checked| &checked.chain_targets)
    }

    pub(crate) fn directive(&self, name: &str) -> Option<&Directive> {
        Some(&self.registers.get(name)?.durable.as_ref()?.directive)
    }

    /// Returns the break-glass directive that the channel's current record superseded concurrently.
    pub(crate) fn superseded(&self, name: &str) -> Option<&SignedDirective> {
        self.registers.get(name)?.superseded.as_ref()
    }

    /// The highest generation of a channel, durable or not.
    pub(crate) fn generation(&self, name: &str) -> u64 {
        let highest = self.registers.get(name).and_then(Register::highest);
        highest.map_or(0, |highest| highest.directive.generation)
    }

    /// Names of channels with a durable record.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        let durable = self.registers.iter().filter(|(_, register)| register.durable.is_some());
        durable.map(|(name, _)| name.as_str())
    }

    /// Returns the priority of each bundle that the channels in `only`, or all, need this node to fetch. That excludes
    /// quarantined versions, which are released again only on purpose.
    pub(crate) fn priorities(
        &self,
        only: Option<&[String]>,
        selector: &Selector<'_>,
    ) -> BTreeMap<Digest, Priority> {
        let mut priorities = BTreeMap::new();
        for (name, register) in &self.registers {
            let Some(highest) =
                register.highest().filter(|_| only.is_none_or(|only| only.contains(name)))
            else {
                continue;
            };
            let directive = &highest.directive;
            let is_good = |version: &&BundleRef| {
                directive.quarantined.iter().all(|one| one.version != **version)
            };
            let baseline = directive.rollout.as_ref().map(|rollout| &rollout.baseline);
            let rollback_target = baseline.or(directive.prior.iter().find(is_good));
            let standby = rollback_target.into_iter().chain([&directive.target]);
            let others = register.records().flat_map(|checked| &checked.targets).filter(is_good);
            let all = std::iter::once((directive.version_for(selector), Priority::Desired))
                .chain(standby.map(|version| (version, Priority::Standby)))
                .chain(others.map(|version| (version, Priority::Other)));
            for (version, priority) in all {
                let known = priorities.entry(version.digest).or_insert(priority);
                *known = priority.min(*known);
            }
        }
        priorities
    }

    /// Returns the bundles that any channel references. Pending records count too, so
    /// their bundles are fetched during the write, and the bundles they drop are retained until it completes.
    pub(crate) fn referenced(&self) -> BTreeMap<Digest, BundleRef> {
        let records = self.registers.values().flat_map(Register::records);
        let targets = records.flat_map(|checked| &checked.targets);
        targets.map(|target| (target.digest, target.clone())).collect()
    }
}

fn write(name: &str, checked: &Checked, fx: &mut Effects<'_>) {
    let write = Write::Channel { name: name.to_owned(), record: checked.record.clone() };
    fx.persist(vec![write], Done::Channel(name.to_owned()));
}
