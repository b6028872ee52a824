//! A node's decisions about members that it does not see: those that it had, and those that are locked out.

use std::time::Duration;

use cairn_gossip::{Replica, Time};
use cairn_types::blocker::Blocker;
use cairn_types::status::LockedOut;

use super::{Control, Effect, NodeRole};
use crate::archive::census::Census;
use crate::blockers;
use crate::command::lockout;
use crate::host::Host;
use crate::recovery::Start;
use crate::report::{Report, count_pause};

/// The longest time by which the census of a large fleet lags.
const COUNT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// A controller's latest census.
#[derive(Debug)]
pub(super) struct Count {
    pub(super) census: Census,
    /// The number of membership changes that it includes; `None` if it has absentees, which expire by time.
    changes_count: Option<u64>,
    at: Time,
    is_saved: bool,
}

impl Control {
    /// Takes the census from this node's disk, or from the archive. `value` is empty if there is known to be none.
    pub fn recall_census(&mut self, value: &[u8], now: Time) {
        let value = if self.profile.defects.members_forgotten { &[] } else { value };
        self.attendance.may_be_lost = self.profile.start == Start::Rebuilt && value.is_empty();
        self.attendance.recall(Census::decode(value), now);
    }

    /// Whether this node may not know all members yet.
    pub(super) fn is_discovering(&self) -> bool {
        self.election.is_joining() || self.awaits_members
    }

    /// Whether peers may rely on this node's members. After the loss of etcd, a controller that is alone cannot
    /// tell at first that its fleet is not new.
    pub(super) fn supplies_members(&self, now: Time) -> bool {
        self.attendance.is_informed()
            && (self.own.is_informed
                || self.profile.role == NodeRole::Agent
                || self.attendance.is_overdue(now)
                || self.count.as_ref().is_some_and(|count| !count.census.is_empty()))
    }

    pub(super) fn check_attendance(&mut self, replica: &Replica, now: Time) {
        if self.profile.role == NodeRole::Agent {
            return self.attendance.follow_controllers(&self.fleet);
        }
        if !self.attendance.is_informed() && !self.election.is_joining() {
            let own = (self.profile.node, &self.own);
            self.attendance.check(&self.fleet, own, replica.has_unlisted(), now);
        }
        self.awaits_members =
            self.attendance.is_waiting(now) && !self.profile.defects.members_forgotten;
    }

    /// Updates the census if the members have changed.
    pub(super) fn take_census(&mut self, replica: &Replica, now: Time) {
        if self.profile.role == NodeRole::Agent || self.election.is_joining() {
            return;
        }
        self.fleet.refresh(replica);
        self.check_attendance(replica, now);
        let changes_count = self.attendance.is_informed().then(|| self.fleet.changes_count());
        let last = self.count.as_ref();
        if changes_count.is_some() && last.is_some_and(|last| last.changes_count == changes_count) {
            return;
        }
        let (own, known) = ((self.profile.node, &self.own), last.map(|last| &last.census));
        self.count = self.attendance.census(&self.fleet, own, known, now).map(|census| {
            let is_saved = last.is_some_and(|last| last.is_saved && last.census == census);
            Count { census, changes_count, at: now, is_saved }
        });
    }

    /// Saves a changed census. A node that `is_leaving` has no later chance.
    pub(super) fn save_census(
        &mut self,
        replica: &Replica,
        is_leaving: bool,
        now: Time,
    ) -> Option<Effect> {
        let pause = count_pause(replica).min(COUNT_PAUSE_MAX);
        let is_due = |last: &Count| last.census.is_empty() || now.since(last.at) >= pause;
        if is_leaving || self.count.as_ref().is_none_or(is_due) {
            self.take_census(replica, now);
        }
        let count = self.count.as_mut().filter(|count| !count.is_saved)?;
        count.is_saved = true;
        Some(Effect::SaveCensus(count.census.encode()))
    }

    /// The refused nodes of other fleets, except those that have since joined this one.
    pub(super) fn locked_out(&self, host: &dyn Host) -> Vec<LockedOut> {
        let mut all = host.locked_out();
        all.retain(|one| self.reports().all(|report| report.addr != one.addr));
        all
    }

    /// A blocker for each channel whose game hosts are all locked out.
    pub(super) fn lockouts(&self, replica: &Replica, host: &dyn Host) -> Vec<Blocker> {
        if self.is_discovering() || self.fleet.is_partial() {
            return Vec::new();
        }
        let all = self.locked_out(host);
        let blocker = |channel: &str| {
            let hosts = lockout::hosts(&all, channel)?;
            let is_served = self.reports().any(|one| !one.no_games && one.may_serve(channel));
            (!is_served).then(|| blockers::locked_out(channel, &hosts))
        };
        let live =
            replica.channels().filter(|name| crate::channel::directive(replica, name).is_some());
        live.filter_map(blocker).collect()
    }

    /// The reports of this node and of the members that are not shutting down.
    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        let others = self.fleet.staying().filter_map(|member| member.report.as_deref());
        std::iter::once(&self.own).chain(others)
    }
}
