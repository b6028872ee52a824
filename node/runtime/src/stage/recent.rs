//! The versions that a stager has seen recently.
//!
//! A version with content can take 64 MiB of mapped pages and an index of all its rows. Nothing here keeps
//! such a version in memory; its image is opened again when it is needed.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use cairn_merkle::Digest;

use super::{Loaded, Staged};

/// Most images that are remembered as ready: the kept and prestaged versions of 64 channels. An older one is
/// built again.
const READY_MAX: usize = 256;

/// See the [module](self).
#[derive(Default)]
pub(super) struct Recent {
    /// The version that this process validated last. One that is restored at a start was validated by an
    /// earlier process, which may have been of another release.
    last: Option<(Digest, Weak<Loaded>)>,
    /// Keeps `last` in memory, unless it has content.
    held: Option<Staged>,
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

    /// A version has passed all steps of staging.
    pub(super) fn validated(&mut self, staged: &Staged) {
        self.last = Some((staged.loaded.version().digest, Weak::new()));
        self.held = (!staged.has_content()).then(|| staged.clone());
        self.opened(staged);
    }

    /// A version that was staged before is in memory again.
    pub(super) fn opened(&mut self, staged: &Staged) {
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
