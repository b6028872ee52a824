//! A node's handling of absent members: former members, and hosts that are locked out as another fleet.

use cairn_gossip::{Input, Replica, Time};
use cairn_types::blocker::Blocker;
use cairn_types::startup::Phase;
use cairn_types::status::LockedOut;

use super::{Control, Effect, NodeRole};
use crate::archive::census::Census;
use crate::command::lockout;
use crate::fleet::PortCheck;
use crate::health::blockers;
use crate::host::Host;
use crate::report::{Report, report_interval};
use crate::startup::Contact;
use crate::startup::contacts::Contacts;
use crate::startup::recovery::Start;
use crate::timing::CENSUS_INTERVAL_MAX;

/// A controller's latest census.
#[derive(Debug)]
pub(super) struct CachedCensus {
    pub(super) census: Census,
    /// Number of membership changes included; `None` while the census has missing members, which time out.
    changes_count: Option<u64>,
    at: Time,
    is_saved: bool,
}

impl Control {
    /// Loads the census from disk or from the archive. An empty `value` means that no census exists. `has_joined`
    /// means that the archive or a peer has given this node a fleet id, so the fleet is not new.
    pub fn load_census(&mut self, value: &[u8], has_joined: bool, now: Time) {
        let value = if self.profile.defects.members_forgotten.is_on() { &[] } else { value };
        self.startup.discovery.may_be_lost =
            self.profile.start == Start::Rebuilt && value.is_empty();
        self.startup.recovery.has_joined |= has_joined;
        let census = Census::decode(value);
        if self.startup.load_census(census.clone(), now) {
            self.stopped.load(census);
            self.next_poll = now;
        }
        // Releases before 0.6 stored no census, so this wait ends even if no host appears.
        self.startup.discovery.may_be_lost |=
            self.profile.start == Start::Blank && has_joined && value.is_empty();
    }

    /// Returns whether the waits of this node's [start-up](crate::startup) have ended.
    pub fn is_start_overdue(&self, now: Time) -> bool {
        self.startup.is_overdue(now)
    }

    /// Returns whether a controller would record this node's stop. Agents know of a stop only in memory, so
    /// without one the stop is lost with the last of them, and the stored census lists the node as missing.
    pub fn is_stop_witnessed(&mut self, replica: &Replica) -> bool {
        self.fleet.apply_changes(replica);
        let mut others = self.fleet.priority_reports();
        self.profile.role != NodeRole::Agent
            || others.any(|(member, _)| member.is_controller() && member.knows_members())
    }

    /// Returns whether the first phase of the start-up has ended.
    pub(super) fn has_joined(&mut self, now: Time) -> bool {
        let has_answer = self.startup.is_joining()
            && self.fleet.live().next().is_some()
            && self.fleet.priority_members().all(|member| member.report.is_some());
        self.startup.join(has_answer, now);
        !self.startup.is_joining()
    }

    /// Advances the start-up, and returns its phase.
    pub(super) fn phase(&mut self, replica: &Replica, is_storing: bool, now: Time) -> Phase {
        let contact = Contact {
            is_loading: self.election.is_unanswered() || is_storing,
            has_peers: replica.others_count() > 0,
            is_synchronized: replica.is_synchronized(),
        };
        self.startup.advance(contact, now)
    }

    pub(super) fn awaits_members(&self, now: Time) -> bool {
        self.startup.awaits_members(now) && !self.profile.defects.members_forgotten.is_on()
    }

    /// Returns whether this node may not know all members yet.
    pub(super) fn is_discovering(&self, now: Time) -> bool {
        self.startup.is_joining() || self.awaits_members(now)
    }

    /// Returns whether peers may rely on this node's member list. After etcd is lost, a lone controller
    /// cannot at first distinguish its fleet from a new one.
    pub(super) fn supplies_members(&self, now: Time) -> bool {
        self.startup.discovery.knows_members()
            && (self.own.knows_members
                || self.profile.role == NodeRole::Agent
                || self.startup.is_overdue(now)
                || self.census.as_ref().is_some_and(|cached| !cached.census.is_empty()))
    }

    pub(super) fn update_discovery(&mut self, replica: &Replica, now: Time) {
        if self.profile.role == NodeRole::Agent {
            return self.startup.discovery.follow_controllers(&self.fleet);
        }
        if !self.startup.discovery.knows_members() && !self.startup.is_joining() {
            let own = (self.profile.node, &self.own);
            let waited = self.startup.waited(now);
            // The next report gives the replica the members of a census that has just arrived.
            let has_unsent = self.former_members.is_empty()
                && !self
                    .startup
                    .discovery
                    .former_members(&self.fleet, own.0, own.1, waited)
                    .is_empty();
            let expects_more =
                replica.has_unlisted() || replica.awaits_former_members() || has_unsent;
            self.startup.discovery.check(&self.fleet, own, expects_more, waited);
        }
    }

    /// Tells the replica which former members it must hear from, if they have changed.
    pub(super) fn update_former_members(&mut self, now: Time) -> Option<Effect> {
        let waited = self.startup.waited(now);
        let former = self.startup.discovery.former_members(
            &self.fleet,
            self.profile.node,
            &self.own,
            waited,
        );
        (former != self.former_members).then(|| {
            self.former_members.clone_from(&former);
            Effect::Gossip(Input::FormerMembers(former))
        })
    }

    /// Returns a controller's dials to the members that may have replaced a host.
    pub(super) fn check_successors(&mut self, now: Time) -> Vec<PortCheck> {
        let listed =
            self.fleet.missed().flat_map(|member| &member.report).map(|report| &report.addr);
        let absent = self.startup.discovery.absent_hosts().map(|entry| &entry.addr);
        let stopped = self.stopped.remembered.iter().map(|agent| &agent.addr);
        let vacated = listed.chain(absent).chain(stopped).map(String::as_str).collect();
        self.dialable.update(&vacated, &self.fleet, now)
    }

    /// Completes an [`Effect::CheckIdentity`] that has succeeded.
    pub fn record_identity(&mut self, check: &PortCheck, now: Time) {
        self.dialable.on_answer(check.peer);
        self.next_poll = now;
    }

    /// Updates the nodes to dial after a restart.
    pub fn update_contacts(&mut self, contacts: &mut Contacts, replica: &Replica) {
        self.fleet.apply_changes(replica);
        let controllers =
            self.fleet.priority_reports().filter(|(member, _)| member.is_controller());
        let live = controllers.filter_map(|(member, _)| member.live.clone());
        let live = live.map(|(peer, addr)| (peer.node, addr)).collect();
        contacts.update_controllers(live, |node| self.fleet.contains(node));
        contacts.update_peers(replica);
    }

    /// Updates the census if the members have changed.
    pub(super) fn update_census(&mut self, replica: &Replica, now: Time) {
        if self.profile.role == NodeRole::Agent || self.startup.is_joining() {
            return;
        }
        self.fleet.refresh(replica);
        self.update_discovery(replica, now);
        let is_final = self.startup.discovery.knows_members() && self.stopped.remembered.is_empty();
        let changes_count = is_final.then(|| self.fleet.changes_count());
        let last = self.census.as_ref();
        if changes_count.is_some() && last.is_some_and(|last| last.changes_count == changes_count) {
            return;
        }
        let (own, known) = ((self.profile.node, &self.own), last.map(|last| &last.census));
        let waited = self.startup.waited(now);
        self.census =
            self.startup.discovery.census(&self.fleet, own, known, waited).map(|census| {
                let census = census.with_stopped(self.stopped.all(&self.fleet, &self.own));
                let is_saved = last.is_some_and(|last| last.is_saved && last.census == census);
                CachedCensus { census, changes_count, at: now, is_saved }
            });
    }

    /// Saves a changed census. The rate limit does not apply during shutdown.
    pub(super) fn save_census(
        &mut self,
        replica: &Replica,
        is_leaving: bool,
        now: Time,
    ) -> Option<Effect> {
        let interval = report_interval(replica).min(CENSUS_INTERVAL_MAX);
        let is_due = |last: &CachedCensus| last.census.is_empty() || now.since(last.at) >= interval;
        if is_leaving || self.census.as_ref().is_none_or(is_due) {
            self.update_census(replica, now);
        }
        let cached = self.census.as_mut().filter(|cached| !cached.is_saved)?;
        cached.is_saved = true;
        Some(Effect::SaveCensus(cached.census.encode()))
    }

    /// Returns the refused nodes of other fleets, except those that have since joined this one.
    pub(super) fn locked_out(&self, host: &dyn Host) -> Vec<LockedOut> {
        let mut all = host.locked_out();
        all.retain(|one| self.reports().all(|report| report.addr != one.addr));
        all
    }

    /// Returns a blocker for each channel whose game hosts are all locked out.
    pub(super) fn lockouts(&self, replica: &Replica, host: &dyn Host, now: Time) -> Vec<Blocker> {
        if self.is_discovering(now) || self.fleet.is_partial() {
            return Vec::new();
        }
        let all = self.locked_out(host);
        let blocker = |channel: &str| {
            let hosts = lockout::host_list(&all, channel)?;
            let is_served = self.reports().any(|one| !one.no_games && one.may_serve(channel));
            (!is_served).then(|| blockers::locked_out(channel, &hosts))
        };
        let live = replica
            .channels()
            .filter(|name| crate::host::channel::directive(replica, name).is_some());
        live.filter_map(blocker).collect()
    }

    /// Returns the reports of this node and of the members that are not shutting down.
    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        let others = self.fleet.active().filter_map(|member| member.report.as_deref());
        std::iter::once(&self.own).chain(others)
    }
}
