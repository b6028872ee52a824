//! Trie comparison: finds the records in which a peer differs from this node.
//!
//! The lagging side pulls. There is one session per pair of nodes and a bounded number per node. A session is
//! dropped if the peer's root changes or it stops responding; the next heartbeat starts a new one.

use std::collections::BTreeMap;

use cairn_merkle::{ASKS_PER_FRAME, Diff, Difference, Digest, Prefix, Summary};

use crate::content::repairs::{FOLLOWED_MAX, Repairs};
use crate::content::root::Content;
use crate::interface::effects::{Due, Effects};
use crate::interface::output::Class;
use crate::types::fault::Fault;
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::Body;

#[derive(Debug)]
struct Session {
    diff: Diff,
    root: Digest,
    nonce: u64,
    last_progress: Time,
    differences: Vec<Difference>,
}

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    sessions: BTreeMap<Peer, Session>,
    nonce: u64,
    pub(crate) repairs: Repairs,
}

impl Sessions {
    /// Starts a comparison with a peer whose root differs, unless one is in progress or the limit is reached.
    pub(crate) fn start(
        &mut self,
        to: Peer,
        root: Digest,
        content: &Content,
        fx: &mut Effects<'_>,
    ) {
        let max = if fx.is_overloaded() { 1 } else { fx.config.anti_entropy.diffs_max };
        let busy = self.sessions.contains_key(&to) || self.sessions.len() >= max;
        if busy || root == content.root() {
            return;
        }
        let (diff, prefixes) = Diff::start(content.trie(), root);
        if prefixes.is_empty() {
            return;
        }
        self.nonce += 1;
        fx.stats.diffs += 1;
        let (nonce, differences) = (self.nonce, Vec::new());
        self.sessions.insert(to, Session { diff, root, nonce, last_progress: fx.now, differences });
        fx.arm(fx.config.anti_entropy.diff_timeout, Due::Diff(to, self.nonce));
        request(to, root, &prefixes, fx);
    }

    /// Handles a peer's trie summaries: requests the differing records and descends further.
    pub(crate) fn on_response(
        &mut self,
        from: Peer,
        root: Digest,
        summaries: &[Summary],
        (content, is_in_transit): (&Content, impl Fn(&Digest) -> bool),
        fx: &mut Effects<'_>,
    ) {
        let Some(session) = self.sessions.get_mut(&from) else { return };
        if session.root != root {
            self.sessions.remove(&from);
            return;
        }
        session.last_progress = fx.now;
        match session.diff.handle(content.trie(), summaries) {
            Ok(step) => {
                // The peer pulls the records that exist only here.
                let theirs = step.differs.iter().filter(|differs| differs.remote.is_some());
                let keys: Vec<Digest> = theirs.map(|differs| differs.key).collect();
                for keys in keys.chunks(fx.config.anti_entropy.record_requests_max.max(1)) {
                    let keys = keys.to_vec();
                    fx.send(from, Body::RecordRequest { keys }, Class::Directive);
                }
                request(from, root, &step.ask, fx);
                session.differences.extend(step.differs);
                session.differences.truncate(FOLLOWED_MAX);
                if step.done {
                    let found = std::mem::take(&mut session.differences);
                    self.sessions.remove(&from);
                    self.repairs.on_compared(
                        from,
                        (content.root(), root),
                        &found,
                        is_in_transit,
                        fx,
                    );
                }
            }
            Err(error) => {
                self.sessions.remove(&from);
                fx.fault(from, Fault::malformed("trie summary", &format!("{error:?}")));
            }
        }
    }

    /// Drops the session if it has timed out, and otherwise rearms its timer.
    pub(crate) fn on_timer(&mut self, peer: Peer, nonce: u64, fx: &mut Effects<'_>) {
        let Some(session) = self.sessions.get(&peer).filter(|s| s.nonce == nonce) else { return };
        let idle = fx.now.since(session.last_progress);
        let timeout = fx.stretch_capped(fx.config.anti_entropy.diff_timeout);
        if idle >= timeout {
            self.sessions.remove(&peer);
        } else {
            fx.arm(timeout.saturating_sub(idle), Due::Diff(peer, nonce));
        }
    }

    /// Drops the peer's session, whose responses may be lost.
    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.sessions.remove(peer);
    }
}

fn request(to: Peer, root: Digest, prefixes: &[Prefix], fx: &mut Effects<'_>) {
    for prefixes in prefixes.chunks(ASKS_PER_FRAME) {
        let prefixes = prefixes.to_vec();
        fx.send(to, Body::TrieRequest { root, prefixes }, Class::Directive);
    }
}

/// Responds to a trie request. If the local root has changed, the response carries only the new root.
pub(crate) fn respond(
    from: Peer,
    root: Digest,
    prefixes: &[Prefix],
    content: &Content,
    fx: &mut Effects<'_>,
) {
    if prefixes.len() > ASKS_PER_FRAME {
        let (actual, max) = (prefixes.len() as u64, ASKS_PER_FRAME as u64);
        fx.fault(from, Fault::OverLimit { subject: "requested trie node count", actual, max });
        return;
    }
    let own = content.root();
    let known = if root == own { prefixes } else { &[] };
    let summaries = known.iter().map(|prefix| content.trie().summary(prefix)).collect();
    fx.send(from, Body::TrieResponse { root: own, summaries }, Class::Directive);
}
