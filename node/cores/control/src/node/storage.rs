//! A node's decisions about where the fleet's state is stored.

use bytes::Bytes;
use cairn_core::Agent;
use cairn_gossip::{BundleRef, ChannelRecord, Directive, Notice, Replica, Time};
use cairn_merkle::Digest;
use cairn_types::durability::Durability;
use cairn_types::status::is_transient;

use super::{Control, Effect, NodeRole};
use crate::admission::order;
use crate::archive::content::{self, Retained};
use crate::fleet::members;
use crate::fleet::supply::Step;
use crate::health::durability::{self, Context};
use crate::host::{Facts, Host};
use crate::startup::recovery::Records;
use crate::timing::FLEET_ID_DELAY;

/// The node state that a controller needs to reconcile the archive.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// The notices that belong in the archive.
    pub notices: Vec<Notice>,
    /// The channels that have a record. The fleet needs an id as soon as there is one.
    pub channels: Vec<String>,
    /// The retained versions, in the order of [`content::retained`].
    pub retained: Vec<Retained>,
    /// Whether `retained` has every version that the coordinator's records name. If not, nothing may be evicted.
    pub may_evict: bool,
    /// See [`crate::fleet::election::Election::is_archiver`].
    pub is_archiver: bool,
    /// The value for [`crate::archive::census::KEY`], if this node is to write it.
    pub census: Option<Bytes>,
}

impl Control {
    /// Records what this node's watch has found in the coordinator. A change makes a poll due at once.
    pub fn on_storage_event(&mut self, event: durability::Event) {
        if !self.durability.is_repeat(&event) {
            self.durability.handle(event);
            self.next_poll = Time::ZERO;
        }
    }

    /// Returns the coordinator's stored state, as of the last report.
    pub fn durability(&self) -> Durability {
        self.durability.status(&self.fleet)
    }

    /// Returns this node's state, for comparing it with the archive.
    pub fn snapshot(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Snapshot {
        let replica = core.replica();
        self.observe_durability(replica, host, now);
        self.update_census(replica, now);
        // An empty census from before the first release would tell a restored controller that there are no hosts.
        let has_release = replica.channels().next().is_some();
        let cached = self.census.as_ref().filter(|cached| {
            self.election.is_archiver() && (has_release || !cached.census.is_empty())
        });
        Snapshot {
            census: cached.map(|cached| cached.census.encode()),
            notices: durability::notices_to_archive(replica, host.key_list()),
            channels: replica.channels().map(str::to_owned).collect(),
            retained: content::retained(replica),
            may_evict: self.durability.knows_all_records(replica),
            is_archiver: self.election.is_archiver(),
        }
    }

    /// Returns the controllers whose disks make a version durable, this one first. Applies to a version that
    /// is complete here and not in etcd. Two copies are required, unless the fleet has only one controller.
    ///
    /// # Errors
    /// Until another controller confirms its copy, returns the effects that query the live controllers.
    pub fn durable_copies(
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
        let controllers = || self.fleet.active().filter(|member| member.is_controller());
        let holders = controllers().filter(|member| {
            replica
                .copies(digest)
                .any(|peer| member.live.as_ref().is_some_and(|(live, _)| live == peer))
        });
        let names: Vec<String> =
            std::iter::once(self.own.name.clone()).chain(holders.map(|one| one.name())).collect();
        // A controller that is down counts until another one replaces it.
        let others = members::statuses(replica, &self.fleet, &self.own, &self.lag, now);
        let is_only = !self.startup.is_joining()
            && others.iter().all(|other| !other.controller && other.name.is_some());
        if names.len() > 1 || is_only {
            return Ok(names);
        }
        let targets = controllers().take(crate::fleet::election::WATCHERS);
        Err(targets.filter_map(|member| member.locate(*digest)).map(Effect::Gossip).collect())
    }

    pub(super) fn observe_durability(&mut self, replica: &Replica, host: &dyn Host, now: Time) {
        let is_embedded = self.profile.role == NodeRole::Embedded;
        let context = Context {
            is_synced: self.election.is_synced(),
            is_archiver: self.election.is_archiver(),
            is_embedded,
            has_unwritten: is_embedded && host.facts().records_unwritten,
            is_replacing_kill: replica.notices(Notice::KILL).count()
                < self.kills.registers().count(),
        };
        self.durability.observe(replica, host.key_list(), &self.fleet, context, now);
    }

    /// Notes that this node has admitted a record. A new fleet's first record may arrive before the watch has
    /// synchronized, and must not be mistaken for a restored record.
    pub fn on_proposed(&mut self, record: &ChannelRecord) {
        if order(Some(record)).0 == 1 {
            self.startup.recovery.settle(0);
            self.next_poll = Time::ZERO;
        }
    }

    pub(super) fn observe_recovery(&mut self, replica: &Replica, now: Time) {
        let is_agent = self.profile.role == NodeRole::Agent;
        let records = match replica.channels().next().is_some() || self.durability.has_records() {
            _ if is_agent => Records::Unknown,
            true => Records::Present,
            false if self.election.is_synced() => Records::Absent,
            false => Records::Unknown,
        };
        // Only the search for a settled floor reads every member's report.
        if is_agent || self.startup.recovery.is_settled() {
            let reports = self.fleet.priority_reports().map(|(_, report)| report);
            self.startup.observe_floors(reports, records, now);
        } else {
            let reports = self.fleet.live().filter_map(|member| member.report.as_deref());
            self.startup.observe_floors(reports, records, now);
        }
    }

    /// Returns the recovery floor for the next decision.
    pub(super) fn recovery_floor(&mut self, replica: &Replica, now: Time) -> u64 {
        // An agent may know of a restore that happened while this controller was absent.
        let reports = self.fleet.live().filter_map(|member| member.report.as_deref());
        self.startup.observe_floors(reports, Records::Unknown, now);
        self.observe_recovery(replica, now);
        let is_disabled = self.profile.defects.reuse_generations.is_on();
        if is_disabled { 0 } else { self.startup.recovery.floor() }
    }

    /// Searches for the versions that neighbours do not supply, and falls back from missing or rejected ones.
    pub(super) fn find_missing_versions(
        &mut self,
        core: &Agent,
        host: &dyn Host,
        now: Time,
    ) -> Vec<Effect> {
        let replica = core.replica();
        let may_restore = self.profile.role == NodeRole::Controller && self.election.is_synced();
        let steps =
            self.supply.poll(replica, &self.fleet, may_restore, now).into_iter().map(|step| {
                match step {
                    Step::Query(input) => Effect::Gossip(*input),
                    Step::Restore(digest) => Effect::Restore(digest),
                }
            });
        let is_stuck = |channel: &&String| {
            crate::host::channel::directive(replica, channel)
                .is_some_and(|directive| self.needs_fallback(core, directive))
                && host.serving(channel).is_none()
        };
        steps
            .chain(self.profile.channels.iter().filter(is_stuck).cloned().map(Effect::FallBack))
            .collect()
    }

    /// Returns whether a node that serves nothing should try an earlier version now. After a rejection, it waits
    /// for the download of the latest one that is available, although an older one may arrive first.
    fn needs_fallback(&self, core: &Agent, directive: &Directive) -> bool {
        let replica = core.replica();
        let is_missing = |version: &BundleRef| self.supply.is_missing(replica, &version.digest);
        let fault = self.own.channel(&directive.channel).and_then(|own| own.rejected.as_ref());
        if fault.is_none_or(|fault| is_transient(&fault.code)) {
            return is_missing(core.desired_version(directive));
        }
        let mut available = core.fallbacks(directive).into_iter().filter(|one| !is_missing(one));
        available.find_map(|one| replica.bundle(&one.digest)).is_some_and(|bundle| bundle.complete)
    }

    /// Creates the id of an upgraded embedded fleet. With etcd, [`crate::archive::identity::claim`] creates
    /// it.
    pub(super) fn create_fleet_id(
        &mut self,
        replica: &Replica,
        facts: &Facts,
        now: Time,
    ) -> Option<Effect> {
        let needs_id = self.profile.role == NodeRole::Embedded
            && !facts.has_fleet_id
            && !self.startup.is_joining()
            && replica.channels().next().is_some();
        self.anonymous_since = needs_id.then(|| self.anonymous_since.unwrap_or(now));
        self.anonymous_since.filter(|since| now.since(*since) >= FLEET_ID_DELAY)?;
        // Several embedded controllers have no common store, so the one with the lowest id decides.
        let mut lower_ids = self.fleet.active().filter(|member| member.node < self.profile.node);
        let is_first = !lower_ids.any(|member| member.is_controller());
        is_first.then_some(Effect::CreateFleetId)
    }
}
