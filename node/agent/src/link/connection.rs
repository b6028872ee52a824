//! One peer connection: forwards received frames to the event loop, and writes the peer's queue.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use cairn_gossip::Peer;
use cairn_gossip::frame::{KEEPALIVE, KEEPALIVE_ACK};
use cairn_trust::tls::SecureStream;
use tokio::io::{AsyncWrite, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

use super::queue::Queue;
use super::{LinkError, LinkEvent, LinkLimits, reader};

/// Frames handed to one vectored write.
const SLICES_MAX: usize = 64;

pub(super) struct Connection {
    pub(super) id: u64,
    pub(super) peer: Peer,
    pub(super) queue: Arc<Queue>,
    /// Whether the core wants the link to stay while nothing is said on it.
    pub(super) kept: Arc<AtomicBool>,
    /// Tells it to say what it has begun, and to end.
    pub(super) stop: Arc<Notify>,
    pub(super) limits: LinkLimits,
    pub(super) events: mpsc::Sender<LinkEvent>,
}

impl Connection {
    /// Runs until either side ends it; that is the last that is said of it.
    pub(super) async fn run(self, stream: SecureStream) {
        let (read, write) = tokio::io::split(stream);
        let heard = AtomicBool::new(true);
        let reason = {
            let (reading, writing) = (self.read(read, &heard), self.write(write, &heard));
            tokio::pin!(reading, writing);
            tokio::select! {
                // What was taken from the queue still leaves.
                reason = &mut reading => {
                    self.stop.notify_one();
                    let _ = timeout(self.limits.connect_timeout, writing).await;
                    reason
                }
                // What the peer had on its way is still read.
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
        // The loop is gone only when the agent stops: then nobody needs to know.
        let _ = self.events.send(LinkEvent::Ended { peer, connection, reason }).await;
    }

    async fn read(&self, mut stream: ReadHalf<SecureStream>, heard: &AtomicBool) -> LinkError {
        let mut body = Vec::new();
        let idle = self.limits.idle_timeout;
        loop {
            let next = reader::next(&mut stream, &mut body, idle / 3);
            let frame = match timeout(idle, next).await {
                Ok(Ok(frame)) => frame,
                Ok(Err(error)) => return error,
                Err(_) => return LinkError::Timeout { what: "send a frame", limit: idle },
            };
            // An answer to our silence is no wish of the other side.
            if body != KEEPALIVE_ACK[4..] {
                heard.store(true, Ordering::Relaxed);
            }
            let Some(frame) = frame else { continue };
            let (peer, connection) = (self.peer, self.id);
            // A full channel stops reading here, and TCP stops the peer: nothing else is buffered.
            let told = self.events.send(LinkEvent::Received { peer, connection, frame }).await;
            if told.is_err() {
                return LinkError::Closed;
            }
        }
    }

    async fn write(
        &self,
        mut stream: WriteHalf<SecureStream>,
        heard: &AtomicBool,
    ) -> Result<(), LinkError> {
        let (mut taken, mut was_quiet) = (Vec::new(), false);
        loop {
            let waited = tokio::select! {
                // A wait that ends with nothing took nothing.
                waited = timeout(self.limits.idle_timeout / 4, self.queue.take(self.id, &mut taken)) => waited,
                () = self.stop.notified() => break,
            };
            if waited.is_err() {
                let spoke = heard.swap(false, Ordering::Relaxed);
                // Who keeps a link says so, and the other side leaves it open.
                match self.kept.load(Ordering::Relaxed) {
                    true => taken.push(Bytes::from_static(&KEEPALIVE)),
                    false if spoke => taken.push(Bytes::from_static(&KEEPALIVE_ACK)),
                    // The other side has the same period: what it says may just have missed this one.
                    false if !was_quiet => {
                        was_quiet = true;
                        continue;
                    }
                    false => break,
                }
            }
            was_quiet = false;
            let limit = self.limits.connect_timeout;
            write_all(&mut stream, &mut taken, limit).await?;
            taken.clear();
        }
        // The peer reads to the end of what we said. It may be gone, and then it need not.
        let _ = timeout(self.limits.connect_timeout, stream.shutdown()).await;
        Ok(())
    }
}

/// Writes all of `frames`. Bounded in time: a peer that takes nothing is as good as gone.
async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    mut frames: &mut [Bytes],
    limit: Duration,
) -> Result<(), LinkError> {
    let late = |_| LinkError::Timeout { what: "accept a write", limit };
    let failed = |source| LinkError::Io { what: "write", source };
    while !frames.is_empty() {
        let slices: Vec<IoSlice<'_>> =
            frames.iter().take(SLICES_MAX).map(|frame| IoSlice::new(frame)).collect();
        let written = timeout(limit, stream.write_vectored(&slices)).await;
        let written = written.map_err(late)?.map_err(failed)?;
        if written == 0 {
            return Err(LinkError::Closed);
        }
        frames = advance(frames, written);
    }
    // TLS keeps the end of what it was given until it is told.
    timeout(limit, stream.flush()).await.map_err(late)?.map_err(failed)
}

/// Drop `written` bytes from the front; frames that are written whole leave the slice.
fn advance(frames: &mut [Bytes], mut written: usize) -> &mut [Bytes] {
    let mut whole = 0;
    for frame in frames.iter_mut() {
        if written < frame.len() {
            frame.advance(written);
            break;
        }
        written -= frame.len();
        whole += 1;
    }
    &mut frames[whole..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_write_leaves_exactly_the_rest() {
        let whole = b"abcdefghij";
        for written in 0..=whole.len() {
            let mut frames = [
                Bytes::from_static(b"abc"),
                Bytes::from_static(b"defg"),
                Bytes::from_static(b"hij"),
            ];
            let rest: Vec<u8> = advance(&mut frames, written).concat();
            assert_eq!(rest, &whole[written..], "{written}");
        }
    }
}
