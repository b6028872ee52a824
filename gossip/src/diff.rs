//! Trie comparison: finds the records in which a peer differs from this node.
//!
//! The lagging side pulls. There is one session per pair of nodes and a bounded number per node. A
//! session is dropped if the peer changes or stops responding; the next pulse starts a new one.

use std::collections::BTreeMap;

use cairn_merkle::{ASKS_PER_FRAME, Diff, Digest, Prefix, Summary};

use crate::content::Content;
use crate::fault::Fault;
use crate::frame::Body;
use crate::fx::{Due, Fx};
use crate::id::Peer;
use crate::output::Class;
use crate::time::Time;

#[derive(Debug)]
struct Session {
    diff: Diff,
    root: Digest,
    nonce: u64,
    progress: Time,
}

/// The comparisons that are under way.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    sessions: BTreeMap<Peer, Session>,
    nonce: u64,
}

impl Sessions {
    /// A peer's root differs: compare, unless that is under way or too many are.
    pub(crate) fn start(&mut self, to: Peer, root: Digest, content: &Content, fx: &mut Fx<'_>) {
        let busy = self.sessions.contains_key(&to) || self.sessions.len() >= fx.config.diffs_max;
        if busy || root == content.root() {
            return;
        }
        let (diff, prefixes) = Diff::start(content.trie(), root);
        if prefixes.is_empty() {
            return;
        }
        self.nonce += 1;
        fx.stats.diffs += 1;
        self.sessions.insert(to, Session { diff, root, nonce: self.nonce, progress: fx.now });
        fx.arm(fx.config.diff_timeout, Due::Diff(to, self.nonce));
        ask(to, root, &prefixes, fx);
    }

    /// A peer's answer.
    pub(crate) fn told(
        &mut self,
        from: Peer,
        root: Digest,
        summaries: &[Summary],
        content: &Content,
        fx: &mut Fx<'_>,
    ) {
        let Some(session) = self.sessions.get_mut(&from) else { return };
        if session.root != root {
            self.sessions.remove(&from);
            return;
        }
        session.progress = fx.now;
        match session.diff.handle(content.trie(), summaries) {
            Ok(step) => {
                // What only we have is for the peer to pull.
                let theirs = step.differs.iter().filter(|differs| differs.remote.is_some());
                let keys: Vec<Digest> = theirs.map(|differs| differs.key).collect();
                for keys in keys.chunks(fx.config.record_asks_max.max(1)) {
                    let keys = keys.to_vec();
                    fx.send(from, Body::RecordAsk { keys }, Class::Directive);
                }
                ask(from, root, &step.ask, fx);
                if step.done {
                    self.sessions.remove(&from);
                }
            }
            Err(error) => {
                self.sessions.remove(&from);
                fx.fault(from, Fault::malformed("trie summary", &format!("{error:?}")));
            }
        }
    }

    /// Looks whether a session still makes progress.
    pub(crate) fn timer(&mut self, addr: Peer, nonce: u64, fx: &mut Fx<'_>) {
        let Some(session) = self.sessions.get(&addr).filter(|s| s.nonce == nonce) else { return };
        let silence = fx.now.since(session.progress);
        if silence >= fx.config.diff_timeout {
            self.sessions.remove(&addr);
        } else {
            fx.arm(fx.config.diff_timeout.saturating_sub(silence), Due::Diff(addr, nonce));
        }
    }

    /// The connection to a peer broke: its answers may be lost.
    pub(crate) fn disconnected(&mut self, addr: &Peer) {
        self.sessions.remove(addr);
    }
}

fn ask(to: Peer, root: Digest, prefixes: &[Prefix], fx: &mut Fx<'_>) {
    for prefixes in prefixes.chunks(ASKS_PER_FRAME) {
        let prefixes = prefixes.to_vec();
        fx.send(to, Body::TrieAsk { root, prefixes }, Class::Directive);
    }
}

/// Answers a peer's question. When our root is no longer the one it asked about it hears only
/// that.
pub(crate) fn answer(
    from: Peer,
    root: Digest,
    prefixes: &[Prefix],
    content: &Content,
    fx: &mut Fx<'_>,
) {
    if prefixes.len() > ASKS_PER_FRAME {
        let (actual, max) = (prefixes.len() as u64, ASKS_PER_FRAME as u64);
        fx.fault(from, Fault::OverLimit { what: "requested trie node count", actual, max });
        return;
    }
    let own = content.root();
    let known = if root == own { prefixes } else { &[] };
    let summaries = known.iter().map(|prefix| content.trie().summary(prefix)).collect();
    fx.send(from, Body::TrieTell { root: own, summaries }, Class::Directive);
}
