//! Tracks uploaded bundles from the disk write until the replica has registered them.

use std::collections::BTreeMap;

use cairn_gossip::{Input, Replica, Write};
use cairn_merkle::Digest;
use cairn_store::{Persist, TicketId};
use tokio::sync::oneshot;

use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::AddBundleError;
use crate::agent::interface::event::Upload;
use crate::agent::state::disk::Disk;

type Reply = oneshot::Sender<Result<(), AddBundleError>>;

struct PendingUpload {
    /// The input to send to the replica once the bundle is durable.
    announcement: Option<Input>,
    reply: Reply,
}

#[derive(Default)]
pub(crate) struct Uploads {
    waiting: BTreeMap<Digest, Vec<PendingUpload>>,
    tickets: BTreeMap<u64, Digest>,
    last_ticket: u64,
}

fn is_stored(replica: &Replica, digest: &Digest) -> bool {
    replica.bundle(digest).is_some_and(|bundle| bundle.complete)
}

impl Uploads {
    pub(crate) fn add(
        &mut self,
        upload: Upload,
        reply: Reply,
        replica: &Replica,
        disk: &mut Disk,
        fx: &mut Effects,
    ) {
        let Upload { head, envelope, blobs, spool, refs, trace } = upload;
        let digest = head.bundle.digest;
        // Another publisher's signature replaces the stored one, whose key may have been revoked.
        let is_known = is_stored(replica, &digest)
            && replica.head(&digest).is_some_and(|known| known.key == head.key);
        if is_known && spool.is_none() {
            let _ = reply.send(Ok(()));
            return;
        }
        // Peers that have the previous version need only a patch.
        for (digest, bytes) in blobs.iter().cloned().chain([(digest, envelope.clone())]) {
            fx.input(Input::Content { digest, bytes });
        }
        // Without its head, a new bundle would be orphaned by a crash. A known bundle is only repaired.
        let mut writes = vec![Write::Envelope { digest, bytes: envelope }];
        writes.extend((!is_known).then(|| Write::Head(head.clone())));
        writes.extend(blobs.into_iter().map(|(digest, bytes)| Write::Blob { digest, bytes }));
        self.waiting.retain(|_, waiting| {
            waiting.retain(|one| one.announcement.is_some() || !one.reply.is_closed());
            !waiting.is_empty()
        });
        let announcement = (!is_known).then_some(Input::BundleAdded { head, blobs: refs, trace });
        self.waiting.entry(digest).or_default().push(PendingUpload { announcement, reply });
        self.last_ticket += 1;
        self.tickets.insert(self.last_ticket, digest);
        disk.persist(Persist {
            ticket: TicketId::Shell(self.last_ticket),
            replica: writes,
            core: Vec::new(),
            spool,
        });
    }

    /// Announces an upload that has become durable.
    pub(crate) fn on_persisted(&mut self, ticket: u64, replica: &Replica, fx: &mut Effects) {
        let Some(digest) = self.tickets.remove(&ticket) else { return };
        let mut waiting = self.waiting.get_mut(&digest).into_iter().flatten();
        if let Some(announcement) = waiting.find_map(|one| one.announcement.take()) {
            fx.input(announcement);
        }
        // If a peer has supplied the same bundle meanwhile, the replica will not report its completion again.
        if is_stored(replica, &digest) {
            self.finish(&digest, &Ok(()));
        }
    }

    pub(crate) fn finish(&mut self, digest: &Digest, result: &Result<(), AddBundleError>) {
        for waiting in self.waiting.remove(digest).unwrap_or_default() {
            let _ = waiting.reply.send(result.clone());
        }
    }

    /// Returns the digests used by uploads that are being written. The replica does not know these uploads
    /// yet, and may remove an older bundle that shares their fragments.
    pub(crate) fn pinned_content(&self) -> impl Iterator<Item = Digest> {
        let announced = self.waiting.values().flatten().filter_map(|one| match &one.announcement {
            Some(Input::BundleAdded { head, blobs, .. }) => Some((head, blobs)),
            _ => None,
        });
        announced.flat_map(|(head, blobs)| {
            blobs.iter().map(|blob| blob.digest).chain([head.bundle.digest])
        })
    }
}
