//! Pending peer requests for content that this node does not have yet.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_merkle::Digest;

use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::types::id::Peer;
use crate::wire::frame::{Body, CHUNK_BYTES_MAX};

#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) to: Peer,
    pub(crate) chunk: (u32, u32),
    /// The base that the requester can apply a patch to.
    pub(crate) base: Option<Digest>,
    pub(crate) trace: Option<String>,
}

/// Requests that are parked until their content is verified, so that a bundle crosses the cluster hop by hop
/// without polling.
#[derive(Debug, Default)]
pub(crate) struct Uploads {
    waiters: BTreeMap<Digest, Vec<Waiter>>,
    count: usize,
}

impl Uploads {
    /// Parks a request, or responds with "not found" if the queue is full.
    pub(crate) fn park(
        &mut self,
        to: Peer,
        digest: Digest,
        (chunk, base): ((u32, u32), Option<Digest>),
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        let waiters = self.waiters.get(&digest).into_iter().flatten();
        if waiters.into_iter().any(|waiter| waiter.to == to && waiter.chunk == chunk) {
            return;
        }
        if self.count >= fx.config.content.waiters_max {
            fx.send(to, Body::BlobNotFound { digest }, Class::Bulk);
            return;
        }
        self.count += 1;
        let waiters = self.waiters.entry(digest).or_default();
        waiters.push(Waiter { to, chunk, base, trace: trace.map(str::to_owned) });
    }

    pub(crate) fn is_awaited(&self, digest: &Digest) -> bool {
        self.waiters.contains_key(digest)
    }

    /// Responds with "not found" to all requests for `digest`.
    pub(crate) fn refuse(&mut self, digest: &Digest, fx: &mut Effects<'_>) {
        for waiter in self.take(digest) {
            fx.send(waiter.to, Body::BlobNotFound { digest: *digest }, Class::Bulk);
        }
    }

    /// Refuses the requests for every digest that matches `unwanted`.
    pub(crate) fn refuse_all(&mut self, unwanted: impl Fn(&Digest) -> bool, fx: &mut Effects<'_>) {
        let digests: Vec<Digest> = self.waiters.keys().filter(|d| unwanted(d)).copied().collect();
        digests.iter().for_each(|digest| self.refuse(digest, fx));
    }

    pub(crate) fn take(&mut self, digest: &Digest) -> Vec<Waiter> {
        let waiters = self.waiters.remove(digest).unwrap_or_default();
        self.count -= waiters.len();
        waiters
    }
}

/// Sends a chunk of in-memory content.
pub(crate) fn send_chunk(
    to: Peer,
    digest: Digest,
    content: &Bytes,
    (offset, length): (u32, u32),
    trace: Option<&str>,
    fx: &mut Effects<'_>,
) {
    let Some(body) = chunk_response(digest, content, offset, length) else {
        fx.send(to, Body::BlobNotFound { digest }, Class::Bulk);
        return;
    };
    fx.stats.chunks_served += 1;
    fx.send_traced(to, body, Class::Bulk, trace);
}

/// Builds the response to a chunk request, or returns `None` if `offset` is past the end. The shell calls
/// this for content that it reads from disk.
pub fn chunk_response(digest: Digest, content: &Bytes, offset: u32, length: u32) -> Option<Body> {
    let total = u32::try_from(content.len()).ok()?;
    let end = total.min(offset.saturating_add(length.min(CHUNK_BYTES_MAX)));
    let range = usize::try_from(offset).ok()?..usize::try_from(end).ok()?;
    let bytes = (range.start <= range.end).then(|| content.slice(range))?;
    Some(Body::BlobChunk { digest, total, offset, bytes })
}
