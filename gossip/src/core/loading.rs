//! A restarting node whose event log is still being read.
//!
//! It already serves games, so it must take kill switches and rollbacks. It dials a few seeds and compares only its
//! records with them. It announces no membership, so no command waits for it, and it shows no version vector, so no
//! peer sends it events or takes a join point from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Core;
use crate::Time;
use crate::interface::effects::{Due, Effects};
use crate::interface::input::Input;
use crate::interface::output::{Class, Output};
use crate::timing::LOADING_POLL_INTERVAL;
use crate::types::address::Address;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::{Body, NO_VECTOR};
use crate::wire::join_state::{JoinState, LogState};

/// Number of seeds that are dialled at once. One of them may be outdated or down.
const DIALS_MAX: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Loading {
    /// The seeds that the shell has learned, besides the configured ones.
    seeds: Vec<Address>,
    peers: BTreeSet<Peer>,
    /// The controllers that wait for their members. One may take the next connection for the same, and not repeat that.
    waiting: BTreeMap<NodeId, Time>,
}

impl Core {
    /// Handles an input while the log is being read. Returns it if it gets its usual handling.
    pub(super) fn screen(&mut self, input: Input, fx: &mut Effects<'_>) -> Option<Input> {
        let Some(loading) = &mut self.loading else { return Some(input) };
        match input {
            Input::Start => {
                self.retain_bundles(fx);
                self.poll_while_loading(fx);
            }
            Input::Seeds(seeds) => {
                loading.seeds = seeds;
                loading.dial(fx);
            }
            Input::Connected { peer, .. } | Input::Reconnected { peer } => {
                loading.peers.insert(peer);
                self.records.transfer.paths.connected(peer);
                // The peer takes a heartbeat as proof that it has this node's epoch and kill switches.
                if let Some(epoch) = self.records.notices.epoch() {
                    fx.send(peer, Body::Notice(epoch.clone()), Class::Directive);
                }
                self.send_initial_notices(peer, fx);
                self.send_root(peer, fx);
            }
            Input::Disconnected { peer } => {
                loading.peers.remove(&peer);
                self.sync.sessions.disconnected(&peer);
                self.records.transfer.disconnected(peer, &mut self.records.bundles, fx);
            }
            Input::Received { from, ref frame } => match frame.body {
                Body::Heartbeat { root, .. } => _ = self.compare_roots(from, root, fx),
                Body::Summary {
                    ref page, state: LogState { unchanged_ms: Some(age), .. }, ..
                } => {
                    let since = fx.now.minus(Duration::from_millis(age));
                    self.events.marks.record_unchanged(since, &page.entries);
                }
                Body::AwaitsMembers => _ = loading.waiting.insert(from.node, fx.now),
                ref body if is_about_records(body) => return Some(input),
                _ => {}
            },
            Input::Timer(_)
            | Input::Persisted { .. }
            | Input::Notice(_)
            | Input::KeysChanged
            | Input::Prefetch(_)
            | Input::Content { .. }
            | Input::ContentLost { .. }
            | Input::EnvelopeOpened { .. } => return Some(input),
            _ => {}
        }
        None
    }

    /// Handles [`Due::Loading`]. No broadcast reaches a node that is no member, so it has to ask.
    pub(super) fn poll_while_loading(&mut self, fx: &mut Effects<'_>) {
        let Some(loading) = &self.loading else { return };
        loading.dial(fx);
        loading.peers.iter().for_each(|peer| self.send_root(*peer, fx));
        fx.arm(LOADING_POLL_INTERVAL, Due::Loading);
    }

    /// Sends a heartbeat whose vector digest matches none, so that the peer never completes a comparison.
    fn send_root(&self, to: Peer, fx: &mut Effects<'_>) {
        let (root, vector) = (self.records.content.root(), NO_VECTOR);
        let state = JoinState::CatchingUp.into();
        fx.send(to, Body::Heartbeat { root, vector, state }, Class::Event);
    }

    /// Takes over everything that depends on the log from a core that has read it, and has had no input.
    pub(crate) fn adopt_log(&mut self, read: Core) {
        let marks = std::mem::take(&mut self.events.marks);
        (self.events, self.retention) = (read.events, read.retention);
        self.events.marks = marks;
        (self.sync.anti_entropy, self.sync.vector_digest) = (read.sync.anti_entropy, None);
        for (controller, at) in self.loading.take().into_iter().flat_map(|loading| loading.waiting)
        {
            self.events.freshness.defer_to(controller, at);
        }
    }
}

impl Loading {
    fn dial(&self, fx: &mut Effects<'_>) {
        if !self.peers.is_empty() {
            return;
        }
        // The configured seeds come first, because they are usually controllers.
        let mut count = 0;
        for seeds in [&fx.config.seeds, &self.seeds] {
            let mut seeds = seeds.clone();
            while count < DIALS_MAX && !seeds.is_empty() {
                let addr = seeds.swap_remove(fx.pick(seeds.len()));
                fx.out.push(Output::DialSeed { addr });
                count += 1;
            }
            // At least one learned seed is tried too, in case all configured ones are down.
            count = count.min(DIALS_MAX - 1);
        }
    }
}

fn is_about_records(body: &Body) -> bool {
    matches!(
        body,
        Body::Notice(_)
            | Body::Channel(_)
            | Body::ChannelRequest { .. }
            | Body::TrieRequest { .. }
            | Body::TrieResponse { .. }
            | Body::RecordRequest { .. }
            | Body::RecordResponse { .. }
            | Body::Delta { .. }
            | Body::BlobRequest { .. }
            | Body::ReferableRequest { .. }
            | Body::Referral { .. }
            | Body::Upstream { .. }
            | Body::PatchRequest { .. }
            | Body::Patch { .. }
            | Body::BlobChunk { .. }
            | Body::BlobNotFound { .. }
    )
}
