//! A node's decisions about where the fleet's state is stored.

use std::time::Duration;

use bytes::Bytes;
use cairn_core::Agent;
use cairn_gossip::{ChannelRecord, Notice, Replica, Time};
use cairn_merkle::Digest;
use cairn_types::durability::Durability;

use super::{Control, Effect, NodeRole};
use crate::admission::order;
use crate::archive::content::{self, Retained};
use crate::durability::{self, Position};
use crate::fleet::members;
use crate::host::{Facts, Host};
use crate::recovery::Records;
use crate::report::LEVEL_ARCHIVE;
use crate::supply::Step;

/// How long an upgraded embedded controller waits for a peer that has the fleet's id already.
const FOUNDING_DELAY: Duration = Duration::from_secs(2);

/// The node state that a controller needs to reconcile the archive.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The notices that belong in the archive.
    pub notices: Vec<Notice>,
    /// The channels that have a record. With one, the fleet needs an id.
    pub channels: Vec<String>,
    /// The retained versions, in the order of [`content::retained`].
    pub retained: Vec<Retained>,
    /// Whether `retained` has every version that the coordinator's records name. If not, nothing may be evicted.
    pub may_evict: bool,
    /// See [`crate::election::Election::is_archivist`].
    pub is_archivist: bool,
    /// The value for [`crate::archive::census::KEY`], if this node is to write it.
    pub census: Option<Bytes>,
}

impl Control {
    /// Records what this node's watch has found in the coordinator. The next poll is due at once.
    pub fn stored(&mut self, event: durability::Event) {
        self.durability.handle(event);
        self.next_poll = Time::ZERO;
    }

    /// The coordinator's stored state, as of the last report.
    pub fn durability(&self) -> Durability {
        self.durability.status(&self.fleet)
    }

    /// This node's state, for comparing it with the archive.
    pub fn snapshot(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Snapshot {
        let replica = core.replica();
        self.observe_durability(replica, host, now);
        self.take_census(replica, now);
        let count = self.count.as_ref().filter(|_| self.election.is_archivist());
        Snapshot {
            census: count.map(|count| count.census.encode()),
            notices: durability::archived(replica, host.key_list()),
            channels: replica.channels().map(str::to_owned).collect(),
            retained: content::retained(replica),
            may_evict: self.durability.knows_all_records(replica),
            is_archivist: self.election.is_archivist(),
        }
    }

    /// For a version that is complete here and not in etcd: the controllers whose disks make it durable, this
    /// one first. Those are two, unless the fleet has only one.
    ///
    /// # Errors
    /// While no other controller has confirmed its copy: the effects that ask the live ones.
    pub fn copies(
        &mut self,
        core: &Agent,
        digest: &Digest,
        now: Time,
    ) -> Result<Vec<String>, Vec<Effect>> {
        let replica = core.replica();
        // Later versions may have evicted it while its `publish` waited.
        if !replica.bundle(digest).is_some_and(|bundle| bundle.complete) {
            return Err(Vec::new());
        }
        self.fleet.refresh(replica);
        let controllers = || self.fleet.staying().filter(|member| member.is_controller());
        let holders = controllers().filter(|member| {
            replica
                .copies(digest)
                .any(|peer| member.live.as_ref().is_some_and(|(live, _)| live == peer))
        });
        let names: Vec<String> =
            std::iter::once(self.own.name.clone()).chain(holders.map(|one| one.name())).collect();
        // A controller that is down counts until another one replaces it.
        let others = members::statuses(replica, &self.fleet, &self.own, &self.lag, now);
        let is_only = !self.election.is_joining()
            && others.iter().all(|other| !other.controller && other.name.is_some());
        if names.len() > 1 || is_only {
            return Ok(names);
        }
        let asked = controllers().take(crate::election::WATCHERS);
        Err(asked.filter_map(|member| member.locate(*digest)).map(Effect::Gossip).collect())
    }

    pub(super) fn observe_durability(&mut self, replica: &Replica, host: &dyn Host, now: Time) {
        let position = Position {
            answers: self.election.answers(),
            is_archivist: self.election.is_archivist(),
            is_embedded: self.profile.role == NodeRole::Embedded,
            is_replacing_kill: replica.notices(Notice::KILL).count()
                < self.kills.registers().count(),
        };
        self.durability.observe(replica, host.key_list(), &self.fleet, position, now);
    }

    /// Records that this node has admitted a record. A new fleet's first one may precede the watch's first answer,
    /// and must not be taken for a restored one.
    pub fn proposed(&mut self, record: &ChannelRecord) {
        if order(Some(record)).0 == 1 {
            self.recovery.settle(0);
            self.next_poll = Time::ZERO;
        }
    }

    pub(super) fn observe_recovery(&mut self, replica: &Replica, now: Time) {
        let is_agent = self.profile.role == NodeRole::Agent;
        let records = match replica.channels().next().is_some() || self.durability.has_records() {
            _ if is_agent => Records::Unknown,
            true => Records::Present,
            false if self.election.answers() => Records::Absent,
            false => Records::Unknown,
        };
        // Only the search for a survivor reads every member's report.
        if is_agent || self.recovery.is_settled() {
            let reports = self.fleet.notable_reports().map(|(_, report)| report);
            self.recovery.observe(reports, records, now);
        } else {
            let reports = self.fleet.live().filter_map(|member| member.report.as_deref());
            self.recovery.observe(reports, records, now);
        }
    }

    /// The recovery floor for the next decision. Agents before 0.2 reject a bridge's directive that skips generations.
    pub(super) fn recovery_floor(&mut self, replica: &Replica, now: Time) -> u64 {
        // An agent may know of a restore that happened while this controller was absent.
        let reports = self.fleet.live().filter_map(|member| member.report.as_deref());
        self.recovery.observe(reports, Records::Unknown, now);
        self.observe_recovery(replica, now);
        let is_off =
            self.profile.defects.reuse_generations || self.fleet.outdated().next().is_some();
        if is_off { 0 } else { self.recovery.floor() }
    }

    /// Searches for the versions that neighbours do not supply, and falls back where that fails.
    pub(super) fn search(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Effect> {
        let replica = core.replica();
        let may_restore = self.profile.role == NodeRole::Controller && self.election.answers();
        let steps =
            self.supply.poll(replica, &self.fleet, may_restore, now).into_iter().map(|step| {
                match step {
                    Step::Ask(input) => Effect::Gossip(*input),
                    Step::Restore(digest) => Effect::Restore(digest),
                }
            });
        let is_stuck = |channel: &&String| {
            let wanted = crate::channel::directive(replica, channel)
                .map(|directive| core.desired_version(directive));
            wanted.is_some_and(|wanted| self.supply.is_missing(replica, &wanted.digest))
                && host.serving(channel).is_none()
        };
        steps
            .chain(self.profile.channels.iter().filter(is_stuck).cloned().map(Effect::FallBack))
            .collect()
    }

    /// Gives a fleet that was upgraded its id. With etcd, [`crate::archive::identity::claim`] does.
    pub(super) fn found_fleet(
        &mut self,
        replica: &Replica,
        facts: &Facts,
        now: Time,
    ) -> Option<Effect> {
        let needs_id = self.profile.role == NodeRole::Embedded
            && !facts.has_fleet_id
            && !self.election.is_joining()
            && replica.channels().next().is_some();
        self.anonymous_since = needs_id.then(|| self.anonymous_since.unwrap_or(now));
        self.anonymous_since.filter(|since| now.since(*since) >= FOUNDING_DELAY)?;
        // Several embedded controllers have no common store, so the one with the lowest id decides.
        let mut before = self.fleet.staying().filter(|member| member.node < self.profile.node);
        let is_first = !before.any(|member| {
            member.is_controller()
                && member.report.as_ref().is_some_and(|report| report.level >= LEVEL_ARCHIVE)
        });
        is_first.then_some(Effect::FoundFleet)
    }
}
