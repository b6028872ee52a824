//! Replaces connections that have gone silent, as after a router has forgotten them.
//!
//! A peer that sends nothing at all after a ping or an announcement is dialed again. The old connection stays until
//! the new one works, so a peer that is only slow costs a handshake. Each dial doubles the silence that the next one
//! needs, until the link carries no content and answers promptly again.

use std::collections::BTreeMap;

use foca::Message;

use super::Membership;
use crate::interface::effects::Effects;
use crate::interface::output::Output;
use crate::timing::{LINK_REDIAL_INTERVAL, LINK_SILENCE_MIN, PATH_IDLE_TIMEOUT};
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::Body;

/// Maximum number of doublings, which keeps the timeout below that of the connection.
const BACKOFFS_MAX: u32 = 4;
/// Maximum number of dials for each heartbeat, as when a controller loses a large site. The rest wait for the next.
const DIALS_MAX: usize = 16;

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    heard_at: Time,
    /// The first request since then that needs an answer, and the last dial since then.
    asked_at: Option<Time>,
    dialed_at: Option<Time>,
    backoffs_count: u32,
    /// The end of the time for which content may still delay the answers.
    busy_until: Time,
}

impl Link {
    fn hear(&mut self, now: Time) {
        let is_prompt = self.asked_at.take().is_some_and(|at| now.since(at) < LINK_SILENCE_MIN);
        if self.dialed_at.take().is_some() {
            self.backoffs_count = BACKOFFS_MAX.min(self.backoffs_count + 1);
        } else if is_prompt && now >= self.busy_until {
            self.backoffs_count = 0;
        }
        self.heard_at = now;
    }
}

#[derive(Debug, Default)]
pub(super) struct Silence {
    /// One entry for each open link.
    links: BTreeMap<Peer, Link>,
    /// Whether a dial has replaced a connection since the last check. The others have probably failed too.
    checks_all: bool,
}

impl Silence {
    pub(super) fn connected(&mut self, peer: Peer, now: Time) {
        self.links.entry(peer).or_default().hear(now);
    }

    pub(super) fn disconnected(&mut self, peer: &Peer) {
        self.links.remove(peer);
    }

    pub(super) fn on_frame(&mut self, peer: &Peer, body: &Body, now: Time) {
        if let Some(link) = self.links.get_mut(peer) {
            if matches!(
                body,
                Body::BlobChunk { .. } | Body::BlobRequest { .. } | Body::ReferableRequest { .. }
            ) {
                link.busy_until = now.plus(PATH_IDLE_TIMEOUT);
            }
            link.hear(now);
        }
    }

    pub(super) fn expect_answer(&mut self, peer: &Peer, now: Time) {
        if let Some(link) = self.links.get_mut(peer) {
            link.asked_at.get_or_insert(now);
        }
    }
}

impl Membership {
    /// Dials the peers that have not answered. Runs with each periodic heartbeat, also without members.
    pub(crate) fn redial_silent(&mut self, fx: &mut Effects<'_>) {
        if std::mem::take(&mut self.silence.checks_all) {
            for peer in Vec::from_iter(self.responsive().filter(|peer| !self.is_dependent(peer))) {
                self.send_message(peer, Message::Ping(0), &[0, 0], fx);
                self.silence.expect_answer(&peer, fx.now);
            }
        }
        // After a pause of this process, the answers may still be unread.
        let has_waited = |since: Time, timeout| {
            fx.now.since(since.max(fx.pending.health.resumed_at)) >= fx.stretch(timeout)
        };
        let silent = self.silence.links.iter().filter(|(_, link)| {
            link.asked_at
                .is_some_and(|at| has_waited(at, LINK_SILENCE_MIN * (1 << link.backoffs_count)))
                && link.dialed_at.is_none_or(|at| has_waited(at, LINK_REDIAL_INTERVAL))
        });
        let mut silent = Vec::from_iter(silent.map(|(peer, link)| (link.dialed_at, *peer)));
        silent.sort_unstable();
        for (_, peer) in silent.into_iter().take(DIALS_MAX) {
            if !self.may_dial(fx) {
                return;
            }
            let seed =
                fx.config.seeds.iter().find(|seed| self.seeds.get(seed) == Some(&Some(peer)));
            let addr = seed.or_else(|| self.open.get(&peer)).cloned();
            fx.out.extend(addr.map(|addr| Output::Redial { peer, addr }));
            self.silence.links.entry(peer).and_modify(|link| link.dialed_at = Some(fx.now));
        }
    }

    /// Handles [`Input::Reconnected`](crate::Input::Reconnected). Returns whether the earlier connection may have
    /// lost frames. It has not if two nodes merely dialed each other at the same time.
    pub(crate) fn reconnected(&mut self, peer: Peer, fx: &mut Effects<'_>) -> bool {
        let link = self.silence.links.get(&peer);
        let Some(link) = link.filter(|link| fx.now.since(link.heard_at) >= LINK_SILENCE_MIN) else {
            return false;
        };
        self.silence.checks_all |= link.dialed_at.is_some();
        self.silence.connected(peer, fx.now);
        self.repeat_probe(peer, fx);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::effects::TestEnv;
    use crate::types::id::NodeId;

    #[test]
    fn a_slow_download_causes_few_dials_and_a_later_silence_is_noticed_at_once() {
        let [own, peer] = [1, 2].map(|number| Peer { node: NodeId([number; 16]), boot: 1 });
        let mut env = TestEnv::new();
        let fx = &mut env.fx(Time::ZERO);
        let mut membership = Membership::new(fx.config, own, 1);
        membership.connected(peer, "peer:1".parse().unwrap(), fx);
        let request = Body::BlobRequest { digest: Default::default(), offset: 0, length: 1 };
        let mut dialed = Vec::new();
        // Frames are 9 s apart for five minutes, then prompt for one, and then absent.
        for second in 0..364 {
            fx.now = Time::from_millis(second * 1_000);
            membership.silence.expect_answer(&peer, fx.now);
            match second {
                ..300 if second % 9 == 0 => membership.silence.on_frame(&peer, &request, fx.now),
                300..360 => membership.silence.on_frame(&peer, &Body::RemovedFromView, fx.now),
                _ => {}
            }
            membership.redial_silent(fx);
            if fx.out.drain(..).any(|output| matches!(output, Output::Redial { .. })) {
                dialed.push(second);
                membership.reconnected(peer, fx);
            }
        }
        assert_eq!(dialed, [3, 7, 16, 362]);
    }
}
