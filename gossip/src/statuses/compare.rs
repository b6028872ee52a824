//! Anti-entropy for statuses: two nodes compare checksums, and the lagging node catches up.

use bytes::Bytes;

use super::table::{Checksums, RANGES, range_of};
use super::{Statuses, frames};
use crate::interface::effects::Effects;
use crate::interface::output::{Class, Output};
use crate::records::status::NodeStatus;
use crate::timing::{JOIN_GRACE, STATUS_REQUEST_TIMEOUT};
use crate::types::id::Peer;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::changes::boot_id;
use crate::wire::frame::{Body, Frame};

/// Maximum number of entries in a [`Body::StatusVersions`], so that it fits a frame. Longer lists are split.
const VERSIONS_MAX: usize = 4_096;
/// Maximum number of boot ids in a [`Body::StatusRequest`]. The rest are requested from other peers.
const REQUEST_IDS_MAX: usize = 1_024;
/// Table size from which range checksums cost less than listing all versions on each mismatch.
const RANGES_THRESHOLD: usize = 256;

impl Statuses {
    pub(super) fn own(&self) -> Option<&NodeStatus> {
        Some(&self.own).filter(|own| own.seq > 0)
    }

    pub(super) fn by_boot_id(&self, id: u32) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.table.by_boot_id(id).chain(self.own().filter(|own| boot_id(&own.node, own.boot) == id))
    }

    /// Returns the checksum of all live nodes' records, and of each range. Barring collisions, equal
    /// checksums mean equal records.
    fn checksums(&self) -> (u64, [[u8; 4]; RANGES]) {
        let mut sums: Checksums = self.table.checksums;
        self.own().into_iter().for_each(|own| sums.add(own));
        (
            sums.0.into_iter().fold(0, u64::wrapping_add),
            sums.0.map(|sum| (sum as u32).to_le_bytes()),
        )
    }

    /// Returns whether no update is pending or in flight, so that a mismatch indicates real divergence.
    pub(crate) fn is_settled(&self, now: Time) -> bool {
        self.pacing.is_idle() && now >= self.settled_at
    }

    pub(crate) fn send_checksum(&self, to: Peer, fx: &mut Effects<'_>) {
        let (sum, ranges) = self.checksums();
        let ranges = if self.table.len() < RANGES_THRESHOLD { &[] } else { ranges.as_flattened() };
        fx.send(
            to,
            Body::StatusChecksum { sum, ranges: Bytes::copy_from_slice(ranges) },
            Class::Bulk,
        );
    }

    /// Handles a peer's checksum. On a mismatch, responds with the versions in the differing ranges.
    pub(crate) fn on_checksum(
        &mut self,
        peer: Peer,
        sum: u64,
        ranges: &[u8],
        fx: &mut Effects<'_>,
    ) {
        let ((own_sum, ours), (theirs, _)) = (self.checksums(), ranges.as_chunks());
        // Under overload, most mismatches are updates that are still in a queue.
        let interval = fx.config.anti_entropy.heartbeat_period * fx.overload();
        if sum == own_sum || !self.comparisons.spend(interval, fx.now) {
            return;
        }
        let differing = (0..RANGES).filter(|range| theirs.get(*range) != ours.get(*range));
        let records = differing.flat_map(|range| {
            let own = self.own().filter(|own| range_of(boot_id(&own.node, own.boot)) == range);
            self.table.alive_in(range).chain(own)
        });
        let mut versions: Vec<_> =
            records.map(|status| (boot_id(&status.node, status.boot), status.seq)).collect();
        versions.sort_unstable();
        // An empty list signals that the peer's own record is missing.
        for part in versions.chunks(VERSIONS_MAX).chain(versions.is_empty().then_some(&[][..])) {
            fx.send(peer, Body::StatusVersions(part.to_vec()), Class::Bulk);
        }
    }

    /// Returns whether a peer's sorted list of live nodes has one that has been down here for a while. The
    /// checksums then differ until the member lists agree.
    pub(crate) fn lists_down_node(&self, versions: &[(u32, u64)], now: Time) -> bool {
        self.table.down().any(|(status, down)| {
            let id = boot_id(&status.node, status.boot);
            now.since(down.since) >= JOIN_GRACE
                && versions.binary_search_by_key(&id, |(id, _)| *id).is_ok()
        })
    }

    /// Requests the missing or outdated records in a peer's version list. Also pushes this node's status if
    /// unlisted, because it may exist nowhere else and few peers pull from this node.
    pub(crate) fn on_versions(
        &mut self,
        peer: Peer,
        versions: &[(u32, u64)],
        fx: &mut Effects<'_>,
    ) {
        let is_missing = |group: &&[(u32, u64)]| {
            let known = group.iter().take(1).flat_map(|(id, _)| self.by_boot_id(*id));
            // This includes this node's own record: it must see what a clone has left, to refute it.
            let is_older = |one: &NodeStatus| group.iter().any(|(_, seq)| one.seq < *seq);
            known.clone().count() < group.len() || known.clone().any(is_older)
        };
        let missing = versions.chunk_by(|one, other| one.0 == other.0).filter(is_missing);
        let missing: Vec<u32> = missing.filter_map(|group| Some(group.first()?.0)).collect();
        self.request(peer, missing, fx);
        let own = (boot_id(&self.own.node, self.own.boot), self.own.seq);
        if self.own.seq > 0 && self.is_settled(fx.now) && !versions.contains(&own) {
            fx.send(peer, Body::Status(vec![self.own.clone()]), Class::Bulk);
        }
    }

    /// Requests full records from `peer`, except those with an outstanding request.
    pub(super) fn request(&mut self, peer: Peer, ids: Vec<u32>, fx: &mut Effects<'_>) {
        let (now, requested_max) = (fx.now, fx.config.membership.members_max);
        let timeout = fx.stretch(STATUS_REQUEST_TIMEOUT);
        self.requested.retain(|_, at| now.since(*at) < timeout);
        let is_new = |id: &u32| {
            self.requested.len() < requested_max
                && !self.requested.contains_key(id)
                && self.requested.insert(*id, now).is_none()
        };
        let ids: Vec<u32> = ids.into_iter().filter(is_new).take(REQUEST_IDS_MAX).collect();
        if !ids.is_empty() {
            fx.send(peer, Body::StatusRequest(ids), Class::Bulk);
        }
    }

    /// See [`crate::Input::QueryStatus`].
    pub(crate) fn query(&self, Member { peer, addr }: &Member, fx: &mut Effects<'_>) {
        // A refutation may have raised the status's boot number.
        let boot = self.get(&peer.node).map_or(peer.boot, |known| known.boot.max(peer.boot));
        let frame = Frame::new(Body::StatusRequest(vec![boot_id(&peer.node, boot)]));
        fx.out.push(Output::Send { to: *peer, at: Some(addr.clone()), frame, class: Class::Bulk });
    }

    /// See [`crate::Input::SendStatus`].
    pub(crate) fn send_own(&self, Member { peer, addr }: &Member, fx: &mut Effects<'_>) {
        let frame = Frame::new(Body::Status(vec![self.own.clone()]));
        fx.out.push(Output::Send { to: *peer, at: Some(addr.clone()), frame, class: Class::Bulk });
    }

    pub(crate) fn on_request(&self, peer: Peer, ids: &[u32], fx: &mut Effects<'_>) {
        let statuses = ids.iter().take(VERSIONS_MAX).flat_map(|id| self.by_boot_id(*id));
        for part in frames(statuses.cloned().collect(), |status| status) {
            fx.send(peer, Body::Status(part), Class::Bulk);
        }
    }
}
