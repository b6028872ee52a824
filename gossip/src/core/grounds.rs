//! Weighs peers' reports of a gap. A node with a small log lacks most history, so its report does not prove that
//! the fleet has lost the events.

use super::Core;
use crate::interface::effects::Effects;
use crate::timing::GAP_QUERY_INTERVAL;
use crate::types::id::{Dot, Peer};
use crate::types::member::Member;

/// The strongest reason to believe that this node cannot or need not get the events of a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grounds {
    /// This node is [skipping](crate::events::skip) them.
    Skipped,
    /// A peer with a log of the default size lacks them.
    Evicted,
    /// Such a peer has seen them and reports no gap. It will send them or report one.
    Refuted,
    /// Only small logs lack them, but those of the [keepers](Core::keepers) are among them.
    SmallFleet,
    /// Only small logs lack them, and a keeper may not.
    SmallPeers,
    /// Only small logs lack them, and this node's is not one. No keeper is up, as while a controller restarts.
    NoKeeper,
}

/// The members that are the most likely to have the fleet's history.
#[derive(Debug, Default)]
pub(super) struct Keepers {
    members: Vec<Member>,
    /// Controllers have the same settings, so one of them speaks for all.
    are_controllers: bool,
}

impl Core {
    /// Returns the other controllers or, without any, the long-lived members. They matter only beside small logs.
    pub(super) fn keepers(&self) -> Keepers {
        if self.retention.gaps.with_small_logs.is_empty() {
            return Keepers::default();
        }
        let controllers = self.overlay.controllers.iter();
        let members: Vec<Member> =
            controllers.filter(|one| one.peer.node != self.own.node).cloned().collect();
        if !members.is_empty() {
            return Keepers { members, are_controllers: true };
        }
        let is_long_lived = |member: &&Member| {
            self.statuses.get(&member.peer.node).is_none_or(|status| !status.is_ephemeral)
        };
        let members = self.overlay.membership.others().values().filter(is_long_lived);
        Keepers { members: members.cloned().collect(), are_controllers: false }
    }

    /// Weighs the reports of the gap that ends with `last`.
    pub(super) fn grounds(&self, last: Dot, keepers: &Keepers, fx: &Effects<'_>) -> Grounds {
        let (gaps, anti_entropy) = (&self.retention.gaps, &self.sync.anti_entropy);
        let is_large = |peer: &Peer| !gaps.with_small_logs.contains(peer);
        let has_reported = |member: &Member| gaps.reporters(last).any(|peer| *peer == member.peer);
        let mut open = self.overlay.membership.open_peers();
        if anti_entropy.skip.covers(&last) {
            Grounds::Skipped
        } else if gaps.reporters(last).any(is_large) {
            Grounds::Evicted
        } else if open.any(|peer| is_large(&peer) && anti_entropy.has_seen(&peer, &last)) {
            Grounds::Refuted
        } else if keepers.members.iter().any(has_reported)
            && (keepers.are_controllers || keepers.members.iter().all(has_reported))
        {
            Grounds::SmallFleet
        } else if keepers.members.is_empty() && !fx.config.retention.log_limits().is_small() {
            Grounds::NoKeeper
        } else {
            Grounds::SmallPeers
        }
    }

    /// Compares vectors with a keeper, in both directions.
    pub(super) fn query_keeper(&mut self, keepers: &Keepers, fx: &mut Effects<'_>) {
        if fx.now >= self.retention.gaps.next_query
            && let Some(member) = keepers.members.get(fx.pick(keepers.members.len()))
        {
            self.retention.gaps.next_query = fx.now.plus(GAP_QUERY_INTERVAL);
            self.query(member, fx);
            self.send_heartbeat(member.peer, fx);
        }
    }
}
