//! The versions that a stager has seen recently.
//!
//! A version with content can take 64 MiB of mapped pages and an index of all its rows. Nothing here keeps
//! such a version in memory; its image is opened again when it is needed.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use cairn_merkle::Digest;

use super::{Loaded, Staged};

/// Maximum number of images tracked as ready: enough for the retained and prestaged versions of 64 channels.
/// Older images are rebuilt.
const READY_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Recent {
    /// The version that this process validated last. A version restored at startup does not count, because
    /// another release may have validated it.
    last: Option<(Digest, Weak<Loaded>)>,
    /// Keeps `last` in memory, unless it has content.
    pinned: Option<Staged>,
    /// The versions with content that only need to be opened, newest first.
    ready: VecDeque<Digest>,
}

impl Recent {
    /// The version that was validated last, if it is still in memory.
    pub(super) fn last(&self) -> Option<Staged> {
        Some(Staged { loaded: self.last.as_ref()?.1.upgrade()? })
    }

    pub(super) fn is_ready(&self, digest: &Digest) -> bool {
        self.ready.contains(digest)
    }

    /// Records that a version has passed all staging steps.
    pub(super) fn record_validated(&mut self, staged: &Staged) {
        self.last = Some((staged.loaded.version().digest, Weak::new()));
        self.pinned = (!staged.has_content()).then(|| staged.clone());
        self.record_opened(staged);
    }

    /// Records that a previously staged version is in memory again.
    pub(super) fn record_opened(&mut self, staged: &Staged) {
        let digest = staged.loaded.version().digest;
        if let Some((_, loaded)) = self.last.as_mut().filter(|(last, _)| *last == digest) {
            *loaded = Arc::downgrade(&staged.loaded);
        }
        if staged.has_content() {
            self.ready.retain(|ready| *ready != digest);
            self.ready.push_front(digest);
            self.ready.truncate(READY_MAX);
        }
    }
}
