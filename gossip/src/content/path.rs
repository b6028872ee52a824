//! The measured path to each source of content, and the window of requested bytes that it allows.
//!
//! Chunks share a TCP connection with kills and probes, which cannot overtake what the kernel has accepted. So a
//! node requests no more than arrives within a round trip and [`QUEUE_DELAY`]. As in LEDBAT (RFC 6817),
//! the window grows in proportion to the delay that is left, and shrinks when responses come later than that.
//!
//! A late response can mean a queue or a longer route. As in BBR, a node with a small window tells them apart by
//! draining its requests to all sources, and measuring the round trip while nothing of its own is queued.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::interface::effects::{Due, Effects};
use crate::interface::output::Class;
use crate::timing::{BASE_RTT_MAX, NEAR_RTT, PATH_IDLE_TIMEOUT, PATH_PING_INTERVAL, QUEUE_DELAY};
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::{Body, CHUNK_BYTES_MAX};

/// The unit of requests. On the slowest useful path, 64 kbit/s, it takes a second.
pub(super) const UNIT_BYTES: u32 = 8 * 1024;
/// Two units, so that one is in transit while the other is requested.
const WINDOW_BYTES_MIN: u32 = 2 * UNIT_BYTES;
/// Most versions differ by less, and then take one round trip.
const WINDOW_BYTES_INITIAL: u32 = 2 * CHUNK_BYTES_MAX;
const WINDOW_BYTES_MAX: u32 = 16 * CHUNK_BYTES_MAX;
/// Number of successive timeouts that each double the next.
const BACKOFFS_MAX: u32 = 2;
/// No content has this digest, so every release answers a request for it at once, in order with the chunks.
pub(super) const PING: Digest = Digest([0; 32]);
/// Minimum number of round trips between two pings. Draining wastes about one.
const PING_ROUND_TRIPS: u32 = 20;

/// A request that a source has answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) sent_at: Time,
    pub(super) bytes: u32,
    /// The bytes that were outstanding at that source once it was sent.
    pub(super) outstanding_bytes: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Path {
    /// The shortest round-trip time.
    rtt: Option<Duration>,
    /// The shortest one since the last ping was answered.
    base_rtt: Duration,
    pinged_at: Option<Time>,
    /// Whether the requests are being drained for this path.
    needs_ping: bool,
    pub(super) window_bytes: u32,
    /// The time that the last response took, and the number of timeouts since.
    latency: Duration,
    timeouts_count: u32,
    /// A decaying maximum of `latency`. A short chunk, or the first after draining, must not shorten the timeout.
    peak_latency: Duration,
    pub(super) last_chunk_at: Time,
    /// The time of the last response or timeout.
    measured_at: Time,
}

impl Default for Path {
    fn default() -> Path {
        Path {
            rtt: None,
            base_rtt: Duration::ZERO,
            pinged_at: None,
            needs_ping: false,
            window_bytes: WINDOW_BYTES_INITIAL,
            latency: Duration::ZERO,
            timeouts_count: 0,
            peak_latency: Duration::ZERO,
            last_chunk_at: Time::ZERO,
            measured_at: Time::ZERO,
        }
    }
}

impl Path {
    pub(super) fn is_near(&self) -> bool {
        self.rtt.is_some_and(|rtt| rtt < NEAR_RTT)
    }

    /// A path that is neither near nor distant may seem either to its other end.
    pub(super) fn is_distant(&self) -> bool {
        self.rtt.is_some_and(|rtt| rtt >= 2 * NEAR_RTT)
    }

    /// Returns the length of a request.
    pub(super) fn chunk_bytes(&self) -> u32 {
        (self.window_bytes / 2 / UNIT_BYTES * UNIT_BYTES).clamp(UNIT_BYTES, CHUNK_BYTES_MAX)
    }

    /// Returns the time without a chunk after which the source counts as silent; at least `floor`.
    pub(super) fn timeout(&self, floor: Duration) -> Duration {
        let expected = self.peak_latency.max(self.base_rtt) * 3;
        floor.max(expected) * (1 << self.timeouts_count)
    }

    fn is_ping_due(&self, now: Time) -> bool {
        let interval = PATH_PING_INTERVAL.max(self.base_rtt * PING_ROUND_TRIPS);
        // Requests that have timed out may still be queued.
        self.timeouts_count == 0 && self.pinged_at.is_none_or(|at| now.since(at) >= interval)
    }

    /// Returns whether late responses keep the window small.
    fn is_starved(&self) -> bool {
        self.window_bytes <= 2 * WINDOW_BYTES_INITIAL
            && self.latency > self.base_rtt + QUEUE_DELAY / 2
    }

    fn ping(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        self.pinged_at = Some(fx.now);
        fx.send(
            peer,
            Body::BlobRequest { digest: PING, offset: 0, length: UNIT_BYTES },
            Class::Bulk,
        );
    }

    fn record(&mut self, sample: Sample, now: Time) {
        self.latency = now.since(sample.sent_at);
        self.peak_latency = self.latency.max(self.peak_latency * 3 / 4);
        self.base_rtt = self.base_rtt.min(self.latency);
        let allowed = self.base_rtt + QUEUE_DELAY;
        let window_bytes = if self.latency > allowed {
            let share = allowed.div_duration_f64(self.latency);
            self.window_bytes.min((f64::from(sample.outstanding_bytes) * share) as u32)
        } else if sample.outstanding_bytes >= self.window_bytes / 2 {
            let headroom = (allowed - self.latency).div_duration_f64(QUEUE_DELAY).min(1.0);
            self.window_bytes + (f64::from(sample.bytes) * headroom) as u32
        } else {
            self.window_bytes
        };
        self.window_bytes = window_bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }
}

/// The path of each open connection.
#[derive(Debug, Default)]
pub(crate) struct Paths {
    paths: BTreeMap<Peer, Path>,
    /// No requests are sent until all are answered, or until this time, since some source may be silent.
    draining_until: Option<Time>,
}

impl Paths {
    pub(crate) fn connected(&mut self, peer: Peer) {
        self.paths.insert(peer, Path::default());
    }

    pub(super) fn disconnected(&mut self, peer: &Peer) {
        self.paths.remove(peer);
    }

    pub(super) fn is_open(&self, peer: &Peer) -> bool {
        self.paths.contains_key(peer)
    }

    pub(crate) fn record_rtt(&mut self, peer: Peer, rtt: Duration) {
        if let Some(path) = self.paths.get_mut(&peer) {
            path.base_rtt = path.rtt.map_or(rtt, |_| path.base_rtt.min(rtt));
            path.rtt = Some(path.rtt.map_or(rtt, |known| known.min(rtt)));
        }
    }

    /// Measures a path before a long fetch. No request may be outstanding at any source.
    pub(super) fn ping(&mut self, peer: Peer, fx: &mut Effects<'_>) {
        if let Some(path) = self.paths.get_mut(&peer).filter(|path| path.is_ping_due(fx.now)) {
            path.ping(peer, fx);
        }
    }

    pub(super) fn on_pong(&mut self, peer: &Peer, now: Time) {
        if let Some(path) = self.paths.get_mut(peer)
            && let Some(at) = path.pinged_at
        {
            path.base_rtt = now.since(at).min(BASE_RTT_MAX.max(path.rtt.unwrap_or_default()));
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.draining_until.is_some()
    }

    /// Ends the draining with pings once no request is outstanding, or without them at its deadline.
    pub(super) fn poll_drain(&mut self, is_drained: bool, fx: &mut Effects<'_>) {
        if self.draining_until.take_if(|until| is_drained || fx.now >= *until).is_none() {
            return;
        }
        for (peer, path) in self.paths.iter_mut().filter(|(_, path)| path.needs_ping) {
            path.needs_ping = false;
            path.pinged_at = Some(fx.now);
            if is_drained {
                path.ping(*peer, fx);
            }
        }
    }

    pub(super) fn get(&self, peer: &Peer, now: Time) -> Path {
        let path = self.paths.get(peer).copied().unwrap_or_default();
        let is_idle = now.since(path.measured_at) >= PATH_IDLE_TIMEOUT;
        let Path { rtt, base_rtt, pinged_at, .. } = path;
        if is_idle { Path { rtt, base_rtt, pinged_at, ..Path::default() } } else { path }
    }

    pub(super) fn near(&self) -> impl Iterator<Item = Peer> {
        self.paths.iter().filter(|(_, path)| path.is_near()).map(|(peer, _)| *peer)
    }

    /// Records a chunk, and the request that it answers unless that has timed out.
    pub(super) fn on_chunk(&mut self, peer: Peer, sample: Option<Sample>, fx: &mut Effects<'_>) {
        let now = fx.now;
        let mut path = Path { last_chunk_at: now, measured_at: now, ..self.get(&peer, now) };
        if let Some(sample) = sample {
            path.timeouts_count = 0;
            path.record(sample, now);
            path.needs_ping |= path.is_starved() && path.is_ping_due(now);
            if path.needs_ping && !self.is_draining() {
                self.draining_until = Some(now.plus(path.latency * 2));
                fx.arm(path.latency * 2, Due::Drain);
            }
        }
        self.paths.entry(peer).and_modify(|known| *known = path);
    }

    pub(super) fn on_timeout(&mut self, peer: Peer, now: Time) {
        let path = self.get(&peer, now);
        let timeouts_count = (path.timeouts_count + 1).min(BACKOFFS_MAX);
        let path =
            Path { window_bytes: WINDOW_BYTES_MIN, timeouts_count, measured_at: now, ..path };
        self.paths.entry(peer).and_modify(|known| *known = path);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Downloads for 20 s. Returns the percentage of the link's rate that the second half used, and the longest
    /// time for which a chunk then queued.
    fn download(bytes_per_second: u32, rtt: Duration) -> (u32, Duration) {
        let mut path = Path { base_rtt: rtt, ..Path::default() };
        let (mut now, mut link_free_at) = (Time::ZERO, Time::ZERO);
        let mut in_flight: VecDeque<(Time, Sample)> = VecDeque::new();
        let (mut received, mut queued) = (0, Duration::ZERO);
        while now < Time::from_millis(20_000) {
            let mut outstanding_bytes: u32 = in_flight.iter().map(|(_, sample)| sample.bytes).sum();
            while outstanding_bytes < path.window_bytes {
                let bytes = path.chunk_bytes();
                outstanding_bytes += bytes;
                let transmission = Duration::from_secs(bytes.into()) / bytes_per_second;
                link_free_at = link_free_at.max(now.plus(rtt / 2)).plus(transmission);
                in_flight.push_back((
                    link_free_at.plus(rtt / 2),
                    Sample { sent_at: now, bytes, outstanding_bytes },
                ));
            }
            let (arrival, sample) = in_flight.pop_front().unwrap();
            now = arrival;
            path.record(sample, now);
            if now >= Time::from_millis(10_000) {
                received += sample.bytes;
                queued = queued.max(path.latency - rtt);
            }
        }
        (received / (bytes_per_second / 10), queued)
    }

    #[test]
    fn the_window_fills_a_link_without_a_long_queue() {
        for (bytes_per_second, rtt_ms) in
            [(37_500, 1), (37_500, 250), (250_000, 130), (1_500_000, 250)]
        {
            let (percent, queued) = download(bytes_per_second, Duration::from_millis(rtt_ms));
            assert!(
                percent >= 90 && queued < Duration::from_millis(700),
                "{bytes_per_second}: {percent}% {queued:?}"
            );
        }
    }
}
