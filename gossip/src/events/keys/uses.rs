//! The keys of one stream's events, by sequence number.

use serde::{Deserialize, Serialize};

use super::Oldest;
use crate::events::name_table::NamesId;
use crate::records::keys::KeyDigest;
use crate::types::paged::{Paged, Paging};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct KeyUse {
    pub(super) seq: u64,
    pub(super) position: u64,
    pub(super) key: KeyDigest,
    pub(super) names: NamesId,
    /// The rank of the entry that this use added to the index, or 0.
    pub(super) rank: u16,
}

/// Except for `push` and `len`, its methods need a call of [`Uses::sort`] first.
#[derive(Debug)]
pub(super) struct Uses {
    latest: Paged<KeyUse>,
    /// Fetched keys may be added after later events of their stream. Each such step back ends a sorted part.
    earlier: Vec<Paged<KeyUse>>,
    /// The sequence number and the position that were added last.
    last: (u64, u64),
    /// Whether the positions ascend too. A gap's keys can precede those of events that were still being written.
    is_in_log_order: bool,
}

impl Uses {
    pub(super) fn new(paging: &Paging) -> Uses {
        let latest = Paged::new(paging.clone());
        Uses { latest, earlier: Vec::new(), last: (0, 0), is_in_log_order: true }
    }

    pub(super) fn len(&self) -> usize {
        self.earlier.iter().map(Paged::len).sum::<usize>() + self.latest.len()
    }

    pub(super) fn push(&mut self, one: KeyUse) {
        let (seq, position) = std::mem::replace(&mut self.last, (one.seq, one.position));
        if one.seq < seq {
            let next = Paged::new(self.latest.paging().clone());
            self.earlier.push(std::mem::replace(&mut self.latest, next));
        }
        self.is_in_log_order &= position <= one.position;
        self.latest.push(one);
    }

    /// Merges the sorted parts, with one page of each in memory.
    pub(super) fn sort(&mut self) {
        if self.earlier.is_empty() {
            return;
        }
        let empty = Uses::new(self.latest.paging());
        let Uses { latest, earlier, .. } = std::mem::replace(self, empty);
        let parts = earlier.into_iter().chain([latest]);
        let mut parts = Vec::from_iter(parts.map(|part| part.into_entries().peekable()));
        loop {
            let heads = parts.iter_mut().filter_map(|part| Some((part.peek()?.seq, part)));
            let Some(one) = heads.min_by_key(|(seq, _)| *seq).and_then(|(_, part)| part.next())
            else {
                return;
            };
            self.push(one);
        }
    }

    pub(super) fn list_after(&self, seq: u64, count_max: usize) -> Vec<KeyUse> {
        let first = self.latest.partition_point(|one| one.seq <= seq);
        let found = (first..).map_while(|index| self.latest.get(index)).take(count_max).collect();
        self.latest.clear_cache();
        found
    }

    pub(super) fn is_in_log_order(&self) -> bool {
        self.is_in_log_order
    }

    /// Returns a lower and an upper bound of the number of uses before a position. Reads no page.
    pub(super) fn estimate_before(&self, position: u64) -> (usize, usize) {
        match self.is_in_log_order {
            true => self.latest.partition_bounds(|one| one.position < position),
            false => (0, self.latest.len()),
        }
    }

    /// Adds the positions of all uses but the first `skipped_count`.
    pub(super) fn add_positions(&self, skipped_count: usize, oldest: &mut Oldest) {
        for KeyUse { position, .. } in (skipped_count..).map_while(|index| self.latest.get(index)) {
            if self.is_in_log_order && !oldest.wants(position) {
                break;
            }
            oldest.add(position);
        }
        self.latest.clear_cache();
    }

    /// Returns the number of uses before a position. [`Paged::partition_point`] would need those that were
    /// removed to be in order too.
    pub(super) fn count_before(&self, position: u64) -> usize {
        let is_before = |index| self.latest.get(index).is_some_and(|one| one.position < position);
        let (mut base, end) = self.estimate_before(position);
        let mut size = end - base;
        while size > 1 {
            base += if is_before(base + size / 2) { size / 2 } else { 0 };
            size -= size / 2;
        }
        let count = base + usize::from(is_before(base));
        self.latest.clear_cache();
        count
    }

    /// Removes the first `count` uses. Passes those from position `from` on to `removed`, and reads no
    /// earlier page. Returns the position of the next use.
    pub(super) fn remove(
        &mut self,
        count: usize,
        from: u64,
        removed: impl FnMut(KeyUse),
    ) -> Option<u64> {
        let unread_count = self.estimate_before(from).0.min(count);
        (0..unread_count).for_each(|_| self.latest.drop_front());
        let read = (unread_count..count).map_while(|_| self.latest.pop_front_if(|_| true));
        read.filter(|one| one.position >= from).for_each(removed);
        let next = self.latest.get(0).map(|one| one.position);
        self.latest.clear_cache();
        next
    }
}
