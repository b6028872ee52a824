//! Writes to the store, and handling of a full or hung disk.
//!
//! On such a disk the agent keeps serving and stays a member, but does not accept data from peers that it
//! would have to store. Directives, kill switches and the key lists that authorize them are not delayed, because
//! a bad rule may be what fills the disk: they take effect at once, and are written when the disk works again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cairn_control::host::disk::{Outstanding, Pace};
use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Notice, Time};
use cairn_store::{CommitResult, Persist, Store, StoreError, TicketId, Writer};
use cairn_types::status::Check;

use crate::agent::interface::effects::Effects;
use crate::telemetry::Metrics;

/// Hysteresis for low disk space, so that writes near the limit do not change this node's report each time.
const SLACK_BYTES: usize = 1 << 20;

/// The writes that are queued or in flight.
pub(crate) struct Disk {
    store: Store,
    writer: Writer,
    metrics: Arc<Metrics>,
    /// The writes of the current event. They are submitted together, as one transaction.
    queued: Vec<Persist>,
    in_flight: Outstanding,
    in_flight_max: usize,
    pace: Pace,
    /// The disk-full error, while writes are paused.
    full_error: Option<String>,
    /// Free space is low: new events and bundles are rejected.
    is_low: bool,
    /// Writes in flight that a full or stalled disk does not hold up: see [`Persist::is_recoverable`].
    recoverable: Vec<TicketId>,
    /// The recoverable writes that have taken effect, and are not durable.
    unwritten: Vec<TicketId>,
    /// The contents that [`Disk::save`] has not written yet, by file name.
    unsaved: BTreeMap<&'static str, Bytes>,
}

impl Disk {
    pub(crate) fn new(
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
            in_flight: Outstanding::default(),
            in_flight_max,
            pace: Pace::Working,
            full_error: None,
            is_low: false,
            recoverable: Vec::new(),
            unwritten: Vec::new(),
            unsaved: BTreeMap::new(),
        }
    }

    pub(crate) fn persist(&mut self, persist: Persist) {
        self.queued.push(persist);
    }

    /// Replaces a small file of the state directory, without fsync.
    pub(crate) fn save(&mut self, name: &'static str, content: Bytes) {
        self.unsaved.insert(name, content);
        self.retry_saves();
    }

    pub(crate) fn retry_saves(&mut self) {
        self.unsaved.retain(|name, content| {
            let (name, content) = (*name, content.clone());
            let dir = self.store.dir();
            let saved = dir.write_bounded(move |dir| dir.write_cached(&dir.path(name), &content));
            saved.inspect_err(|error| tracing::debug!(name, %error, "file not saved")).is_err()
        });
    }

    /// Submits the queued writes, or returns `None` if there are none. On a full or stalled disk, returns
    /// the recoverable writes, which complete immediately.
    pub(crate) fn submit(&mut self, fx: &mut Effects) -> Option<Vec<TicketId>> {
        let writes = Some(std::mem::take(&mut self.queued)).filter(|writes| !writes.is_empty())?;
        self.in_flight.submit(writes.len(), fx.now());
        let recoverable = writes.iter().filter(|persist| persist.is_recoverable());
        self.recoverable.extend(recoverable.map(|persist| persist.ticket));
        if let Err(error) = self.writer.persist(writes) {
            if fx.ended().is_none() {
                fx.fail(&error, false);
            }
            return None;
        }
        Some(self.poll(fx))
    }

    /// Updates the disk's pace. Returns the recoverable writes that must not wait for it.
    pub(crate) fn poll(&mut self, fx: &mut Effects) -> Vec<TicketId> {
        let was_hung = self.is_hung();
        self.pace = self.in_flight.pace(fx.now());
        self.store.set_hung(self.is_paused() && self.full_error.is_none());
        if self.is_hung() != was_hung {
            match was_hung {
                true => tracing::info!("the disk completes writes again"),
                false => tracing::error!("disk hung: writes do not complete; reads continue"),
            }
            self.metrics.set_disk_full(self.is_low || self.is_hung());
            fx.schedule_report();
        }
        if self.full_error.is_none() && self.pace == Pace::Working {
            return Vec::new();
        }
        self.unwritten.extend(&self.recoverable);
        std::mem::take(&mut self.recoverable)
    }

    /// Returns the time at which [`Disk::poll`] is due.
    pub(crate) fn next_poll(&self) -> Option<Time> {
        self.in_flight.deadline(self.pace)
    }

    /// Handles a result from the writer thread. Returns the completed writes.
    pub(crate) fn on_write_result(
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
                self.poll(fx)
            }
            CommitResult::Durable(mut tickets) => {
                if self.full_error.take().is_some() {
                    tracing::info!("disk space available again; writes resumed");
                }
                self.in_flight.complete(tickets.len(), fx.now());
                self.recoverable.retain(|ticket| !tickets.contains(ticket));
                if self.unwritten.extract_if(.., |ticket| tickets.contains(ticket)).count() > 0 {
                    fx.schedule_report();
                }
                tickets.extend(self.poll(fx));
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
    /// full or stalled one does not, because that may last.
    pub(crate) fn accepts_input(&self) -> bool {
        self.is_paused() || self.in_flight.count() < self.in_flight_max
    }

    /// Returns whether data that needs a write is refused.
    fn is_paused(&self) -> bool {
        let is_backlogged = self.in_flight.count() >= self.in_flight_max;
        self.full_error.is_some() || self.is_hung() || (self.pace == Pace::Stalled && is_backlogged)
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.pace == Pace::Hung && self.full_error.is_none()
    }

    /// Returns whether a directive, a kill switch or a key list is in effect that the disk does not have.
    pub(crate) fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.count() == 0
    }

    pub(crate) fn accepts_events(&self) -> bool {
        !self.is_paused() && !self.is_low
    }

    pub(crate) fn is_low(&self) -> bool {
        self.is_low
    }

    /// Checks the free space. New data is rejected well before writes have to pause.
    pub(crate) fn check_space(&mut self, fx: &mut Effects) {
        let space = self.store.check_space(if self.is_low { SLACK_BYTES } else { 0 });
        let full = space.err().filter(StoreError::is_full);
        if full.is_some() == self.is_low {
            return;
        }
        self.is_low = full.is_some();
        self.metrics.set_disk_full(self.is_low || self.is_hung());
        if let Some(error) = full {
            tracing::warn!(
                %error,
                hint = error.hint(),
                "disk space low: new events and versions are refused"
            );
        }
        fx.schedule_report();
    }

    /// Returns whether to drop a frame that needs a write while writes are paused. Anti-entropy redelivers it. A
    /// response to a repair keeps only the records that cannot wait.
    pub(crate) fn should_drop(&self, body: &mut Body) -> bool {
        let is_urgent = |notice: &Notice| matches!(notice.kind, Notice::KILL | Notice::KEYS);
        let can_wait = |record: &Record| match record {
            Record::Channel(_) => false,
            Record::Notice(notice) => !is_urgent(notice),
            Record::Bundle(_) | Record::Referenced(_) | Record::Head(_) => true,
        };
        self.is_paused()
            && match body {
                Body::Events { .. }
                | Body::BlobChunk { .. }
                | Body::Patch { .. }
                | Body::Gaps { .. }
                | Body::Evicted(_) => true,
                Body::Notice(notice) => !is_urgent(notice),
                Body::Broadcast { records, .. } => records.iter().all(can_wait),
                Body::RecordResponse { records } => {
                    records.retain(|record| !can_wait(record));
                    records.is_empty()
                }
                _ => false,
            }
    }

    pub(crate) fn readiness(&self) -> Check {
        Check {
            name: "store".to_owned(),
            ok: self.accepts_events(),
            required: false,
            detail: match &self.full_error {
                Some(full) => format!("writes are paused, reads continue: {full}"),
                None if self.is_paused() => "writes do not complete, reads continue".to_owned(),
                None if self.is_low => {
                    "disk space low: new events and versions are refused".to_owned()
                }
                None => format!("{} writes in progress", self.in_flight.count()),
            },
        }
    }

    /// Finishes the submitted writes, so that a graceful shutdown loses nothing that was accepted.
    pub(crate) async fn finish(self, is_graceful: bool) {
        let finish = move || {
            self.writer.finish();
            if is_graceful {
                self.store.dir().mark_stopped();
            }
        };
        let _ = tokio::task::spawn_blocking(finish).await;
    }
}
