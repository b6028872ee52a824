//! Decides when an idle connection sends a keepalive or closes. Time is counted in ticks of 12 s by default.
//!
//! The side that needs the link sends keepalives, and the other side acknowledges them.

use cairn_gossip::frame::{KEEPALIVE, KEEPALIVE_ACK};

/// Number of ticks without a received frame at which the peer counts as dead.
pub(super) const TIMEOUT_TICKS: u32 = 5;
/// Maximum silence of the side that needs the link.
const KEEPALIVE_TICKS: u32 = 2;
/// Maximum silence of the other side.
const ACK_TICKS: u32 = 3;
/// Number of ticks after which a link that neither side uses is closed.
const UNUSED_TICKS: u32 = 4;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    Send(&'static [u8]),
    Close,
}

#[derive(Debug, Default)]
pub(super) struct Keepalive {
    silent_ticks: u32,
    unused_ticks: u32,
}

impl Keepalive {
    pub(super) fn on_frames_sent(&mut self) {
        *self = Keepalive::default();
    }

    /// `is_peer_active` is whether anything but acknowledgments arrived since the last tick.
    pub(super) fn on_tick(&mut self, is_needed: bool, is_peer_active: bool) -> Action {
        self.silent_ticks += 1;
        self.unused_ticks = if is_needed || is_peer_active { 1 } else { self.unused_ticks + 1 };
        let (limit, frame) =
            if is_needed { (KEEPALIVE_TICKS, &KEEPALIVE) } else { (ACK_TICKS, &KEEPALIVE_ACK) };
        if self.unused_ticks >= UNUSED_TICKS {
            Action::Close
        } else if self.silent_ticks >= limit {
            self.silent_ticks = 0;
            Action::Send(frame)
        } else {
            Action::Wait
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Before each tick, frames were sent (`s`), received (`r`) or neither.
    #[track_caller]
    fn check(is_needed: bool, traffic: &str, expected: &str) {
        let mut keepalive = Keepalive::default();
        let actions = traffic.chars().map(|traffic| {
            if traffic == 's' {
                keepalive.on_frames_sent();
            }
            match keepalive.on_tick(is_needed, traffic == 'r') {
                Action::Wait => '.',
                Action::Send(frame) if frame == KEEPALIVE => 'K',
                Action::Send(_) => 'A',
                Action::Close => 'X',
            }
        });
        assert_eq!(actions.collect::<String>(), expected);
    }

    #[test]
    fn only_silent_links_send_keepalives_and_only_unused_links_close() {
        check(true, "........", ".K.K.K.K");
        check(true, "ssss..s.", "....K..K");
        check(false, "r.r..r.r.", "..A..A..A");
        check(false, "ssssss...", ".......AX");
    }
}
