//! Writes to the store, and handling of a full disk.
//!
//! On a full disk the agent keeps serving and stays a member, but does not accept data from peers that it
//! would have to store. Directives and kill switches are not delayed, because a bad rule may be what fills
//! the disk: they take effect at once, and are written when there is space.

use std::sync::Arc;

use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Notice};
use cairn_store::{CommitResult, Persist, Store, TicketId, Writer};
use cairn_types::status::Check;

use super::effects::Effects;
use crate::telemetry::Metrics;

/// Hysteresis for low disk space, so that writes near the limit do not change this node's report each time.
const SLACK_BYTES: usize = 1 << 20;

/// The writes that are queued or in flight.
pub(super) struct Disk {
    store: Store,
    writer: Writer,
    metrics: Arc<Metrics>,
    /// The writes of the current event. They are submitted together, as one transaction.
    queued: Vec<Persist>,
    in_flight_count: usize,
    in_flight_max: usize,
    /// The disk-full error, while writes are paused.
    full_error: Option<String>,
    /// Free space is low: new events and bundles are rejected.
    is_low: bool,
    /// Writes in flight that a full disk does not hold up: see [`Persist::is_recoverable`].
    recoverable: Vec<TicketId>,
}

impl Disk {
    pub(super) fn new(
        store: Store,
        writer: Writer,
        metrics: Arc<Metrics>,
        in_flight_max: usize,
    ) -> Disk {
        Disk {
            store,
            writer,
            metrics,
            queued: Vec::new(),
            in_flight_count: 0,
            in_flight_max,
            full_error: None,
            is_low: false,
            recoverable: Vec::new(),
        }
    }

    pub(super) fn persist(&mut self, persist: Persist) {
        self.queued.push(persist);
    }

    /// Submits the queued writes, or returns `None` if there are none. On a full disk, returns the
    /// recoverable writes, which complete immediately.
    pub(super) fn submit(&mut self, fx: &mut Effects) -> Option<Vec<TicketId>> {
        let writes = Some(std::mem::take(&mut self.queued)).filter(|writes| !writes.is_empty())?;
        self.in_flight_count += writes.len();
        let recoverable = writes.iter().filter(|persist| persist.is_recoverable());
        self.recoverable.extend(recoverable.map(|persist| persist.ticket));
        if let Err(error) = self.writer.persist(writes) {
            if fx.ended().is_none() {
                fx.fail(&error, false);
            }
            return None;
        }
        Some(if self.full_error.is_some() {
            std::mem::take(&mut self.recoverable)
        } else {
            Vec::new()
        })
    }

    /// Handles a result from the writer thread. Returns the completed writes.
    pub(super) fn on_write_result(
        &mut self,
        done: CommitResult,
        fx: &mut Effects,
    ) -> Vec<TicketId> {
        match done {
            CommitResult::Full(error) => {
                tracing::error!(
                    %error,
                    hint = error.hint(),
                    "disk full: writes are paused; reads continue"
                );
                self.metrics.alarm();
                self.full_error = Some(error.to_string());
                std::mem::take(&mut self.recoverable)
            }
            CommitResult::Durable(tickets) => {
                if self.full_error.take().is_some() {
                    tracing::info!("disk space available again; writes resumed");
                }
                self.in_flight_count = self.in_flight_count.saturating_sub(tickets.len());
                self.recoverable.retain(|ticket| !tickets.contains(ticket));
                tickets
            }
            CommitResult::Failed(error) => {
                // If the disk filled up during the write, the store is intact and the agent can restart.
                fx.fail(&error, error.is_full());
                Vec::new()
            }
        }
    }

    /// Returns whether the loop may accept input from peers and callers. A slow disk applies backpressure. A
    /// full disk does not, because it may stay full for a long time.
    pub(super) fn accepts_input(&self) -> bool {
        self.full_error.is_some() || self.in_flight_count < self.in_flight_max
    }

    pub(super) fn is_idle(&self) -> bool {
        self.in_flight_count == 0
    }

    pub(super) fn accepts_events(&self) -> bool {
        self.full_error.is_none() && !self.is_low
    }

    pub(super) fn is_low(&self) -> bool {
        self.is_low
    }

    /// Checks the free space. New data is rejected well before writes have to pause.
    pub(super) fn check_space(&mut self, fx: &mut Effects) {
        let space = self.store.check_space(if self.is_low { SLACK_BYTES } else { 0 });
        if space.is_err() == self.is_low {
            return;
        }
        self.is_low = space.is_err();
        self.metrics.set_disk_full(self.is_low);
        if let Err(error) = space {
            tracing::warn!(
                %error,
                hint = error.hint(),
                "disk space low: new events and versions are refused"
            );
        }
        fx.schedule_report();
    }

    /// Returns whether to drop a frame that needs a write to a full disk. Anti-entropy redelivers it.
    pub(super) fn should_drop(&self, body: &Body) -> bool {
        let needs_write = matches!(
            body,
            Body::Events { .. }
                | Body::BlobChunk { .. }
                | Body::Patch { .. }
                | Body::RecordResponse { .. }
                | Body::Gaps { .. }
                | Body::Evicted(_)
        );
        let can_wait = |notice: &Notice| notice.kind != Notice::KILL;
        let needs_write = needs_write
            || match body {
                Body::Notice(notice) => can_wait(notice),
                Body::Broadcast { records, .. } => records.iter().all(|record| match record {
                    Record::Channel(_) => false,
                    Record::Notice(notice) => can_wait(notice),
                    Record::Bundle(_) | Record::Referenced(_) | Record::Head(_) => true,
                }),
                _ => false,
            };
        needs_write && self.full_error.is_some()
    }

    pub(super) fn readiness(&self) -> Check {
        Check {
            name: "store".to_owned(),
            ok: self.full_error.is_none() && !self.is_low,
            required: false,
            detail: match &self.full_error {
                Some(full) => format!("writes are paused, reads continue: {full}"),
                None if self.is_low => {
                    "disk space low: new events and versions are refused".to_owned()
                }
                None => format!("{} writes in progress", self.in_flight_count),
            },
        }
    }

    /// Finishes the submitted writes, so that a graceful shutdown loses nothing that was accepted.
    pub(super) async fn finish(self, is_graceful: bool) {
        let finish = move || {
            self.writer.finish();
            if is_graceful {
                self.store.dir().mark_stopped();
            }
        };
        let _ = tokio::task::spawn_blocking(finish).await;
    }
}
