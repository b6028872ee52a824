//! Peer links: outgoing frames, credentials and clock skew.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::Certificate;
use cairn_gossip::frame::pack_events;
use cairn_gossip::{Address, Body, Class, FleetId, Frame, Input, Peer, Replica, Time};
use cairn_merkle::Digest;
use cairn_store::Store;
use cairn_trust::tls::Credentials;
use cairn_types::clock::wall_ms;
use cairn_types::deflate;
use cairn_types::status::{LockedOut, SeedStatus};
use tokio::sync::Semaphore;

use super::clock_skew::Clocks;
use crate::agent::interface::effects::Effects;
use crate::agent::state::fleet_file::FleetFile;
use crate::link::{LinkEvent, Links};
use cairn_control::archive::identity::FleetMismatch;

/// Interval at which the credential files are checked for changes.
const RELOAD_PERIOD: Duration = Duration::from_secs(30);

/// Maximum number of content pieces that are read and compressed concurrently. Bounds the threads and memory
/// that serving a large version takes from the host's games.
const CONTENT_THREADS_MAX: usize = 2;

/// The links to peers, with their credentials and clock readings.
pub(crate) struct Peers {
    links: Links,
    fleet: FleetFile,
    credentials: Arc<Credentials>,
    reloaded_at: Time,
    clocks: Clocks,
    store: Store,
    /// Content requests from peers are dropped while this many background tasks are running.
    reads_count_max: usize,
    content_threads: Arc<Semaphore>,
}

impl Peers {
    pub(crate) fn new(
        links: Links,
        fleet: FleetFile,
        credentials: Arc<Credentials>,
        store: Store,
        reads_count_max: usize,
    ) -> Peers {
        Peers {
            links,
            fleet,
            credentials,
            reloaded_at: Time::ZERO,
            clocks: Clocks::default(),
            store,
            reads_count_max,
            content_threads: Arc::new(Semaphore::new(CONTENT_THREADS_MAX)),
        }
    }

    pub(crate) fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    /// Handles a link event, and appends the resulting inputs for the core.
    pub(crate) fn handle(&mut self, event: LinkEvent, inputs: &mut Vec<Input>) {
        let before = self.fleet();
        self.links.handle_event(event, inputs);
        if self.fleet() != before {
            self.fleet.save(self.links.fleet());
        }
    }

    pub(crate) fn fleet(&self) -> Option<FleetId> {
        self.links.fleet()
    }

    /// Adopts a fleet id, unless this node has one. Returns this node's fleet id.
    pub(crate) fn join(
        &mut self,
        fleet: Option<FleetId>,
        fx: &mut Effects,
    ) -> Result<Option<FleetId>, FleetMismatch> {
        let mut inputs = Vec::new();
        self.links.join(fleet, &mut inputs)?;
        self.fleet.save(self.links.fleet());
        inputs.into_iter().for_each(|input| fx.input(input));
        Ok(self.fleet())
    }

    pub(crate) fn locked_out(&self) -> Vec<LockedOut> {
        self.links.locked_out()
    }

    pub(crate) fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    pub(crate) fn secrets(&self) -> Vec<String> {
        self.credentials.secret_names()
    }

    pub(crate) fn certificate(&self) -> Option<Certificate> {
        self.credentials.validity()
    }

    pub(crate) fn send(
        &mut self,
        to: Peer,
        at: Option<&Address>,
        class: Class,
        frame: &Frame,
        fx: &mut Effects,
    ) {
        if matches!(&frame.body, Body::BlobChunk { bytes, .. } if bytes.len() >= deflate::BYTES_MIN)
        {
            let frame = frame.clone();
            return self.send_off_loop(&to, move || frame, fx);
        }
        if let Err(error) = self.links.send(to, at, class, frame) {
            tracing::warn!(%to, %error, "peer link dropped");
            fx.input(Input::Disconnected { peer: to });
        }
    }

    /// Sends batches from the log. Never dropped: the core counts them as sent, and bounds how many are in flight.
    pub(crate) fn send_events(&self, to: &Peer, batches: Vec<u64>, fx: &mut Effects) {
        let Some(queue) = self.links.queue(to) else { return };
        let store = self.store.clone();
        fx.tasks().spawn_blocking(move || match store.batches(&batches) {
            Ok(batches) => {
                queue.offer(Class::Event, &pack_events(batches, true, true, None));
            }
            Err(error) => tracing::error!(%error, "cannot read events for a peer"),
        });
    }

    /// Sends a piece of content. Under load the request is dropped, and the peer retries.
    pub(crate) fn send_content(
        &self,
        to: &Peer,
        (digest, offset, length): (Digest, u32, u32),
        trace: Option<String>,
        fx: &mut Effects,
    ) {
        let store = self.store.clone();
        let read = move || {
            let body = match store.read_range(&digest, offset, length) {
                Ok(Some((total, bytes))) => Body::BlobChunk { digest, total, offset, bytes },
                Ok(None) => Body::BlobNotFound { digest },
                Err(error) => {
                    tracing::error!(%error, "cannot read content for a peer");
                    Body::BlobNotFound { digest }
                }
            };
            Frame { trace, body }
        };
        self.send_off_loop(to, read, fx);
    }

    /// Builds, compresses and queues a content frame on a blocking thread.
    fn send_off_loop(
        &self,
        to: &Peer,
        make: impl FnOnce() -> Frame + Send + 'static,
        fx: &mut Effects,
    ) {
        let queue = self.links.queue(to).filter(|_| fx.tasks().len() < self.reads_count_max);
        let (Some(queue), threads) = (queue, self.content_threads.clone()) else { return };
        fx.tasks().spawn(async move {
            let _permit = threads.acquire().await;
            let send = move || queue.offer(Class::Bulk, &[make()]);
            if let Err(error) = tokio::task::spawn_blocking(send).await {
                tracing::debug!(%error, "content was not sent; the peer requests it again");
            }
        });
    }

    pub(crate) fn on_new_link(&mut self, peer: Peer, fx: &mut Effects) {
        self.clocks.record_new_link(fx.now());
        self.send_time(peer, fx);
    }

    fn send_time(&mut self, to: Peer, fx: &mut Effects) {
        self.send(to, None, Class::Member, &Frame::new(Body::Clock { time_ms: wall_ms() }), fx);
    }

    pub(crate) fn on_clock_frame(&mut self, from: Peer, body: &Body, fx: &mut Effects) {
        if let Some(answer) = self.clocks.on_frame(from.node, body, wall_ms(), fx.now()) {
            self.send(from, None, Class::Member, &Frame::new(answer), fx);
        }
    }

    pub(crate) fn poll(&mut self, replica: &Replica, fx: &mut Effects) {
        self.fleet.save(self.links.fleet());
        let now = fx.now();
        if now.since(self.reloaded_at) >= RELOAD_PERIOD {
            self.reload(now);
        }
        if self.clocks.is_due(replica, now) {
            for (member, _) in replica.view().into_iter().filter(|(_, connected)| *connected) {
                self.send_time(member.peer, fx);
            }
        }
        let offset_ms = self.clocks.offset_ms();
        if let Some(check) = self.clocks.judge(replica, now).map(Frame::new) {
            for (member, _) in replica.view().into_iter().filter(|(_, connected)| *connected) {
                self.send(member.peer, None, Class::Member, &check, fx);
            }
        }
        if self.clocks.offset_ms() != offset_ms {
            fx.schedule_report();
        }
    }

    /// Reloads the credentials, and closes the links that they no longer accept.
    pub(crate) fn reload(&mut self, now: Time) {
        self.reloaded_at = now;
        match self.credentials.reload() {
            Ok(true) => tracing::info!("credentials reloaded"),
            Ok(false) => {}
            Err(error) => {
                let hint = error.hint();
                tracing::warn!(
                    %error,
                    hint,
                    "cannot reload credentials; the previous ones stay in effect"
                );
            }
        }
        // Recheck even if no file changed, because certificates expire.
        self.links.recheck();
    }

    /// Returns the configured seeds that are unreachable, with the reasons.
    pub(crate) fn unreached_seeds(&self, replica: &Replica) -> Vec<SeedStatus> {
        let unreached = replica.config().seeds.iter().filter_map(|seed| {
            Some(SeedStatus {
                addr: seed.to_string(),
                reason: self.links.seed_error(seed)?.to_owned(),
            })
        });
        unreached.collect()
    }

    /// Flushes and closes all links.
    pub(crate) async fn finish(self, awaits_dials: bool) {
        self.links.finish(awaits_dials).await;
    }
}
