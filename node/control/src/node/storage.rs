//! A node's decisions about where the fleet's state is stored.

use std::time::Duration;

use cairn_core::Agent;
use cairn_gossip::{Notice, Replica, Time};
use cairn_merkle::Digest;
use cairn_types::durability::Durability;

use super::{Control, Effect, NodeRole};
use crate::archive::content::{self, Retained};
use crate::durability::{self, Position};
use crate::fleet::members;
use crate::host::{Facts, Host};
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
        Snapshot {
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
        };
        self.durability.observe(replica, host.key_list(), &self.fleet, position, now);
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
            let wanted =
                crate::channel::directive(replica, channel).map(|directive| core.wanted(directive));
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
