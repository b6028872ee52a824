//! Uploaded bundles, from their write until the replica holds them.

use std::collections::BTreeMap;

use cairn_gossip::{Input, Replica, Write};
use cairn_merkle::Digest;
use cairn_store::{Persist, TicketId};
use tokio::sync::oneshot;

use super::disk::Disk;
use super::error::AddBundleError;
use super::event::Upload;
use super::fx::Fx;

type Reply = oneshot::Sender<Result<(), AddBundleError>>;

struct Waiting {
    /// The announcement to the replica, until the bundle is durable.
    announcement: Option<Input>,
    reply: Reply,
}

/// See the [module](self).
#[derive(Default)]
pub(super) struct Uploads {
    waiting: BTreeMap<Digest, Vec<Waiting>>,
    tickets: BTreeMap<u64, Digest>,
    last_ticket: u64,
}

fn is_held(replica: &Replica, digest: &Digest) -> bool {
    replica.bundle(digest).is_some_and(|held| held.complete)
}

impl Uploads {
    pub(super) fn add(
        &mut self,
        upload: Upload,
        reply: Reply,
        replica: &Replica,
        disk: &mut Disk,
        fx: &mut Fx,
    ) {
        let Upload { head, envelope, blobs, spool, refs, trace } = upload;
        let digest = head.bundle.digest;
        // Another publisher's signature replaces the stored one, whose key may have been revoked.
        let is_known = is_held(replica, &digest)
            && replica.head(&digest).is_some_and(|known| known.key == head.key);
        if is_known && spool.is_none() {
            let _ = reply.send(Ok(()));
            return;
        }
        // Peers that have the previous version need only a patch.
        for (digest, bytes) in blobs.iter().cloned().chain([(digest, envelope.clone())]) {
            fx.input(Input::Content { digest, bytes });
        }
        // Without its head, nothing would claim the bundle after a crash. A known one is only repaired.
        let mut writes = vec![Write::Envelope { digest, bytes: envelope }];
        writes.extend((!is_known).then(|| Write::Head(head.clone())));
        writes.extend(blobs.into_iter().map(|(digest, bytes)| Write::Blob { digest, bytes }));
        self.waiting.retain(|_, waiting| {
            waiting.retain(|one| one.announcement.is_some() || !one.reply.is_closed());
            !waiting.is_empty()
        });
        let announcement = (!is_known).then_some(Input::BundleAdded { head, blobs: refs, trace });
        self.waiting.entry(digest).or_default().push(Waiting { announcement, reply });
        self.last_ticket += 1;
        self.tickets.insert(self.last_ticket, digest);
        disk.persist(Persist {
            ticket: TicketId::Shell(self.last_ticket),
            replica: writes,
            core: Vec::new(),
            spool,
        });
    }

    /// An upload is durable: announces it.
    pub(super) fn written(&mut self, ticket: u64, replica: &Replica, fx: &mut Fx) {
        let Some(digest) = self.tickets.remove(&ticket) else { return };
        let mut waiting = self.waiting.get_mut(&digest).into_iter().flatten();
        if let Some(announcement) = waiting.find_map(|one| one.announcement.take()) {
            fx.input(announcement);
        }
        // The same bundle may have come from a peer meanwhile. Then the replica says no more about it.
        if is_held(replica, &digest) {
            self.finish(&digest, &Ok(()));
        }
    }

    /// Answers everyone who waits for a bundle.
    pub(super) fn finish(&mut self, digest: &Digest, result: &Result<(), AddBundleError>) {
        for waiting in self.waiting.remove(digest).unwrap_or_default() {
            let _ = waiting.reply.send(result.clone());
        }
    }

    /// The content of the uploads that are being written. The replica does not know them yet, and may remove an
    /// older bundle that shares their fragments.
    pub(super) fn content(&self) -> impl Iterator<Item = Digest> {
        let announced = self.waiting.values().flatten().filter_map(|one| match &one.announcement {
            Some(Input::BundleAdded { head, blobs, .. }) => Some((head, blobs)),
            _ => None,
        });
        announced.flat_map(|(head, blobs)| {
            blobs.iter().map(|blob| blob.digest).chain([head.bundle.digest])
        })
    }
}
