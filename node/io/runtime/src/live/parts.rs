//! The files and data tables of a live version as byte strings, with their digests.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cairn_bundle::content::{Content, File, Table};
use cairn_merkle::Digest;
use tokio::sync::OnceCell;
use tokio::task::JoinError;

use super::Live;

/// Maximum size of a part that is hashed inline, where hashing costs less than a thread switch.
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The digests that have been requested, by the start and end of their parts.
#[derive(Default)]
pub(super) struct Digests(Mutex<BTreeMap<Span, Arc<OnceCell<Digest>>>>);

type Span = (usize, usize);

/// A file, or the encoded rows of a data table. It keeps its version's image mapped.
#[derive(Clone)]
pub struct Part {
    live: Arc<Live>,
    /// Byte range in the content stream.
    range: Range<usize>,
}

impl Live {
    /// The files, data tables, and text and list parameters.
    pub fn content(&self) -> Content<'_> {
        self.image().content()
    }

    /// The bytes of one of this version's files.
    pub fn file_part(self: &Arc<Live>, file: File<'_>) -> Part {
        self.part(file.bytes)
    }

    /// The encoded rows of one of this version's tables.
    pub fn table_part(self: &Arc<Live>, table: Table<'_>) -> Part {
        self.part(table.bytes())
    }

    fn part(self: &Arc<Live>, bytes: &[u8]) -> Part {
        // An empty slice may point anywhere.
        let stream = self.content().bytes().as_ptr().addr();
        let start = if bytes.is_empty() { 0 } else { bytes.as_ptr().addr() - stream };
        Part { live: self.clone(), range: start..start + bytes.len() }
    }
}

impl Part {
    /// Returns the bytes without copying.
    pub fn bytes(&self) -> Bytes {
        Bytes::from_owner(self.clone())
    }

    /// Returns the part's BLAKE3 hash, computed once per activation, on a blocking thread if the part is
    /// large. Fails only if the runtime is shutting down.
    pub async fn digest(&self) -> Result<Digest, JoinError> {
        let cell = {
            let mut cells = self.live.digests.0.lock().unwrap_or_else(PoisonError::into_inner);
            cells.entry((self.range.start, self.range.end)).or_default().clone()
        };
        let hash = || async {
            let bytes = self.bytes();
            if bytes.len() > INLINE_BYTES_MAX {
                return tokio::task::spawn_blocking(move || Digest::of(&bytes)).await;
            }
            tokio::task::consume_budget().await;
            Ok(Digest::of(&bytes))
        };
        cell.get_or_try_init(hash).await.copied()
    }
}

impl AsRef<[u8]> for Part {
    fn as_ref(&self) -> &[u8] {
        &self.live.content().bytes()[self.range.clone()]
    }
}
