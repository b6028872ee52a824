//! One peer connection: forwards received frames to the event loop, and writes the peer's queue.

use std::io::IoSlice;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Buf, Bytes};
use cairn_gossip::Peer;
use cairn_gossip::frame::KEEPALIVE_ACK;
use cairn_trust::tls::SecureStream;
use futures::FutureExt as _;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};

use super::keepalive::{Action, Keepalive, TIMEOUT_TICKS};
use super::queue::Queue;
use super::{LinkError, LinkEvent, LinkLimits, reader};

/// Maximum number of frames in one vectored write.
const SLICES_MAX: usize = 64;
/// The unsent bytes that the kernel accepts. The rest stay in the queue, where a kill overtakes them.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 16 * 1024;

pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) peer: Peer,
    pub(super) queue: Arc<Queue>,
    /// Whether the core wants the link kept open while it is idle.
    pub(super) keep_alive: Arc<AtomicBool>,
    /// Signals the connection to finish its current write and close.
    pub(super) stop: Arc<Notify>,
    pub(super) limits: LinkLimits,
    pub(super) events: mpsc::Sender<LinkEvent>,
}

impl Connection {
    /// Runs until either side closes the connection, then sends `Ended` as the final event.
    pub(super) async fn run(self, stream: SecureStream) {
        #[cfg(target_os = "linux")]
        if let Err(error) =
            socket2::SockRef::from(stream.tcp()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
        {
            tracing::debug!(%error, "cannot limit the socket's queue");
        }
        let (read, write) = tokio::io::split(stream);
        let peer_active = AtomicBool::new(true);
        let reason = {
            let (reading, writing) =
                (self.read(read, &peer_active), self.write(write, &peer_active));
            tokio::pin!(reading, writing);
            tokio::select! {
                // Finish writing the frames that were already dequeued.
                reason = &mut reading => {
                    self.stop.notify_one();
                    let _ = timeout(self.limits.connect_timeout, writing).await;
                    reason
                }
                // Finish reading the frames that are in flight.
                ended = &mut writing => match ended {
                    Ok(()) => {
                        let _ = timeout(self.limits.connect_timeout, reading).await;
                        LinkError::Unneeded
                    }
                    Err(reason) => reason,
                }
            }
        };
        let (peer, connection) = (self.peer, self.id);
        // Sending fails only while the agent is stopping.
        let _ = self.events.send(LinkEvent::Ended { peer, connection, reason }).await;
    }

    /// Returns ticks that coincide for all connections, so that the process wakes once for all of them. A pause
    /// of the process counts as one tick, and does not time the links out.
    fn ticks(&self) -> Interval {
        static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
        let period = (self.limits.idle_timeout / TIMEOUT_TICKS).max(Duration::from_millis(1));
        let passed = ORIGIN.elapsed().div_duration_f64(period) as u32;
        let mut ticks = interval_at(*ORIGIN + period * passed.saturating_add(1), period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        ticks
    }

    async fn read(
        &self,
        mut stream: ReadHalf<SecureStream>,
        peer_active: &AtomicBool,
    ) -> LinkError {
        let mut body = Vec::new();
        let idle = self.limits.idle_timeout;
        let mut ticks = self.ticks();
        loop {
            let silence = async {
                for _ in 0..TIMEOUT_TICKS {
                    ticks.tick().await;
                }
            };
            let frame = tokio::select! {
                biased;
                next = reader::next(&mut stream, &mut body, idle / 3) => match next {
                    Ok(frame) => frame,
                    Err(error) => return error,
                },
                () = silence => return LinkError::Timeout { action: "send a frame", limit: idle },
            };
            // A tick that became due before this frame is not part of the next silence.
            ticks.tick().now_or_never();
            // A keepalive acknowledgment does not mean that the peer needs the link.
            if body != KEEPALIVE_ACK[4..] {
                peer_active.store(true, Ordering::Relaxed);
            }
            let Some(frame) = frame else { continue };
            let (peer, connection) = (self.peer, self.id);
            // A full channel pauses reading, so TCP applies backpressure. Nothing else is buffered.
            let sent = self.events.send(LinkEvent::Received { peer, connection, frame }).await;
            if sent.is_err() {
                return LinkError::Closed;
            }
        }
    }

    async fn write(
        &self,
        mut stream: WriteHalf<SecureStream>,
        peer_active: &AtomicBool,
    ) -> Result<(), LinkError> {
        let (mut batch, mut ticks, mut keepalive) =
            (Vec::new(), self.ticks(), Keepalive::default());
        loop {
            tokio::select! {
                // `take` is cancel-safe, so a tick loses no frames.
                () = self.queue.take(self.id, &mut batch) => keepalive.on_frames_sent(),
                _ = ticks.tick() => {
                    let is_needed = self.keep_alive.load(Ordering::Relaxed);
                    match keepalive.on_tick(is_needed, peer_active.swap(false, Ordering::Relaxed)) {
                        Action::Wait => continue,
                        Action::Send(frame) => batch.push(Bytes::from_static(frame)),
                        Action::Close => break,
                    }
                }
                () = self.stop.notified() => break,
            }
            // On a lossy path, TCP's backoff alone can stop a write for many seconds.
            write_all(&mut stream, &mut batch, self.limits.idle_timeout / 3).await?;
            batch.clear();
        }
        // Close cleanly so that the peer reads everything. An error means that the peer is already gone.
        let _ = timeout(self.limits.connect_timeout, stream.shutdown()).await;
        Ok(())
    }
}

/// Writes all of `frames`. Each write has a timeout, so a peer that stops reading is treated as dead.
async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    mut frames: &mut [Bytes],
    limit: Duration,
) -> Result<(), LinkError> {
    let timed_out = |_| LinkError::Timeout { action: "accept a write", limit };
    let failed = |source| LinkError::Io { action: "write", source };
    while !frames.is_empty() {
        let slices: Vec<IoSlice<'_>> =
            frames.iter().take(SLICES_MAX).map(|frame| IoSlice::new(frame)).collect();
        let written = timeout(limit, stream.write_vectored(&slices)).await;
        let written = written.map_err(timed_out)?.map_err(failed)?;
        if written == 0 {
            return Err(LinkError::Closed);
        }
        frames = advance(frames, written);
    }
    // TLS buffers the last record until it is flushed.
    timeout(limit, stream.flush()).await.map_err(timed_out)?.map_err(failed)
}

/// Consumes `written` bytes from the front, and returns the frames that are not fully written.
fn advance(frames: &mut [Bytes], mut written: usize) -> &mut [Bytes] {
    let mut completed = 0;
    for frame in frames.iter_mut() {
        if written < frame.len() {
            frame.advance(written);
            break;
        }
        written -= frame.len();
        completed += 1;
    }
    &mut frames[completed..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_write_leaves_unwritten_bytes() {
        let data = b"abcdefghij";
        for written in 0..=data.len() {
            let mut frames = [
                Bytes::from_static(b"abc"),
                Bytes::from_static(b"defg"),
                Bytes::from_static(b"hij"),
            ];
            let rest: Vec<u8> = advance(&mut frames, written).concat();
            assert_eq!(rest, &data[written..], "{written}");
        }
    }
}
