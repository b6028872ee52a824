//! Pending peer requests for content that this node does not have yet.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::frame::{Body, CHUNK_BYTES_MAX};
use crate::fx::Fx;
use crate::id::Peer;
use crate::output::Class;

#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) to: Peer,
    pub(crate) piece: (u32, u32),
    /// What it can make the content from.
    pub(crate) base: Option<Digest>,
    pub(crate) trace: Option<String>,
}

/// Requests kept until their content was checked: then it goes on at once, so a bundle crosses
/// the cluster hop by hop without anybody polling.
#[derive(Debug, Default)]
pub(crate) struct Uploads {
    waiters: BTreeMap<Digest, Vec<Waiter>>,
    count: usize,
}

impl Uploads {
    /// Keeps a request; when there is no room the peer hears that we have nothing.
    pub(crate) fn wait(
        &mut self,
        to: Peer,
        digest: Digest,
        (piece, base): ((u32, u32), Option<Digest>),
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        let waiters = self.waiters.get(&digest).into_iter().flatten();
        if waiters.into_iter().any(|waiter| waiter.to == to && waiter.piece == piece) {
            return;
        }
        if self.count >= fx.config.waiters_max {
            fx.send(to, Body::BlobNone { digest }, Class::Bulk);
            return;
        }
        self.count += 1;
        let waiters = self.waiters.entry(digest).or_default();
        waiters.push(Waiter { to, piece, base, trace: trace.map(str::to_owned) });
    }

    /// Whether a peer waits for this content.
    pub(crate) fn is_awaited(&self, digest: &Digest) -> bool {
        self.waiters.contains_key(digest)
    }

    /// Content will not come: nobody should wait for us.
    pub(crate) fn refuse(&mut self, digest: &Digest, fx: &mut Fx<'_>) {
        for waiter in self.take(digest) {
            fx.send(waiter.to, Body::BlobNone { digest: *digest }, Class::Bulk);
        }
    }

    /// The same for all content that `unwanted` says is.
    pub(crate) fn refuse_all(&mut self, unwanted: impl Fn(&Digest) -> bool, fx: &mut Fx<'_>) {
        let gone: Vec<Digest> = self.waiters.keys().filter(|d| unwanted(d)).copied().collect();
        gone.iter().for_each(|digest| self.refuse(digest, fx));
    }

    /// Everybody who waits for this content.
    pub(crate) fn take(&mut self, digest: &Digest) -> Vec<Waiter> {
        let waiters = self.waiters.remove(digest).unwrap_or_default();
        self.count -= waiters.len();
        waiters
    }
}

/// Sends a piece of content that is in memory.
pub(crate) fn tell(
    to: Peer,
    digest: Digest,
    content: &Bytes,
    (offset, length): (u32, u32),
    trace: Option<&str>,
    fx: &mut Fx<'_>,
) {
    let Some(body) = piece(digest, content, offset, length) else {
        fx.send(to, Body::BlobNone { digest }, Class::Bulk);
        return;
    };
    fx.stats.chunks_served += 1;
    fx.send_traced(to, body, Class::Bulk, trace);
}

/// The answer to a request for a piece of `content`: for the shell, which reads it from disk.
/// `None` when the piece starts beyond the end.
pub fn piece(digest: Digest, content: &Bytes, offset: u32, length: u32) -> Option<Body> {
    let total = u32::try_from(content.len()).ok()?;
    let end = total.min(offset.saturating_add(length.min(CHUNK_BYTES_MAX)));
    let range = usize::try_from(offset).ok()?..usize::try_from(end).ok()?;
    let bytes = (range.start <= range.end).then(|| content.slice(range))?;
    Some(Body::BlobTell { digest, total, offset, bytes })
}
