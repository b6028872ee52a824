//! An agent on a full disk: it reads and serves on, stays a member, and leaves with its peers what it
//! would have to keep. They have it until there is room again.
//!
//! What the fleet says of the rules does not wait: a bad rule may be what fills the disk. It is in force at
//! once, and written when there is room.

use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Notice};
use cairn_store::StoreError;

use super::event_loop::Running;

/// More than enough: what is written at the limit must not tell all nodes something new each time.
const SLACK_BYTES: usize = 1 << 20;

impl Running {
    /// Callers are refused long before a write has to wait: monitoring and the other nodes hear of it.
    pub(super) fn look_at_room(&mut self) {
        let room = self.store.room_for(if self.refuses { SLACK_BYTES } else { 0 });
        if room.is_err() == self.refuses {
            return;
        }
        self.refuses = room.is_err();
        self.metrics.disk_full(self.refuses);
        if let Err(error) = room {
            tracing::warn!(%error, hint = error.hint(), "events and versions are refused");
        }
        self.report_status();
    }

    /// Writes wait.
    pub(super) fn disk_is_full(&mut self, error: &StoreError) {
        tracing::error!(%error, hint = error.hint(), "writes wait; reads go on");
        self.metrics.alarm();
        self.full = Some(error.to_string());
        std::mem::take(&mut self.told_again).into_iter().for_each(|ticket| self.durable(ticket));
    }

    /// A write went through.
    pub(super) fn disk_has_room(&mut self) {
        if self.full.take().is_some() {
            tracing::info!("there is room on the disk again");
        }
    }

    /// Whether a frame is not taken now, because it would have to be written down. Peers compare
    /// what they have again and again, so it comes back.
    pub(super) fn leaves_with_peer(&self, body: &Body) -> bool {
        let is_kept = matches!(
            body,
            Body::Events { .. }
                | Body::BlobTell { .. }
                | Body::Patch { .. }
                | Body::RecordTell { .. }
                | Body::Gone { .. }
        );
        let can_wait = |notice: &Notice| notice.kind != Notice::KILL;
        let is_kept = is_kept
            || match body {
                Body::Notice(notice) => can_wait(notice),
                Body::News { records, .. } => records.iter().all(|record| match record {
                    Record::Channel(_) => false,
                    Record::Notice(notice) => can_wait(notice),
                    Record::Bundle(_) | Record::Named(_) | Record::Head(_) => true,
                }),
                _ => false,
            };
        is_kept && self.full.is_some()
    }
}
