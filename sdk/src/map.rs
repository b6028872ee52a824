//! Mapping files: the image and the generation word.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use memmap2::{Mmap, MmapOptions};

use crate::permissions::{self, FileKind};
use crate::platform::{FileId, file_id};
use crate::{Error, Result};

/// The bytes of an image: mapped, or owned by a host that built them itself. Clones share them.
#[derive(Clone, Debug)]
pub struct ImageBytes(Arc<Source>);

#[derive(Debug)]
enum Source {
    Owned(Vec<u8>),
    Mapped(Mmap),
}

impl AsRef<[u8]> for ImageBytes {
    #[inline]
    fn as_ref(&self) -> &[u8] {
        match &*self.0 {
            Source::Owned(bytes) => bytes,
            Source::Mapped(map) => map,
        }
    }
}

impl From<Vec<u8>> for ImageBytes {
    fn from(bytes: Vec<u8>) -> ImageBytes {
        ImageBytes(Arc::new(Source::Owned(bytes)))
    }
}

impl ImageBytes {
    /// Maps an image file after checking that only its owner can write to it.
    ///
    /// # Errors
    /// `Read` or `Mode`.
    pub fn map(path: &Path) -> Result<ImageBytes> {
        let fail = |source| Error::Read { path: path.to_owned(), source };
        let file = permissions::open(path, FileKind::Data)?
            .ok_or_else(|| fail(std::io::Error::from(std::io::ErrorKind::NotFound)))?;
        // SAFETY: A mapping is sound as long as the file is not modified. Only its owner, the agent's user,
        // can write to it (checked on the open descriptor). The agent never modifies an image in place: it
        // writes a temporary file and renames it, which does not affect existing mappings.
        let map = unsafe { MmapOptions::new().map(&file) }.map_err(fail)?;
        Ok(ImageBytes(Arc::new(Source::Mapped(map))))
    }
}

/// A memory-mapped 64-bit counter that lets a reader detect changes with one load.
#[derive(Debug)]
pub(crate) struct GenerationWord {
    map: Mmap,
    file: FileId,
}

const WORD_BYTES: usize = 8;

impl GenerationWord {
    /// Maps the file; `None` when it does not exist.
    pub(crate) fn map(path: &Path) -> Result<Option<GenerationWord>> {
        let fail = |source| Error::Read { path: path.to_owned(), source };
        let Some(file) = permissions::open(path, FileKind::Data)? else { return Ok(None) };
        let metadata = file.metadata().map_err(fail)?;
        let actual_bytes = metadata.len();
        if actual_bytes != WORD_BYTES as u64 {
            return Err(Error::Generation { path: path.to_owned(), actual_bytes });
        }
        // SAFETY: As above for owner and mode. This file does change while it is mapped: that is
        // its purpose. It is therefore never viewed as a slice, only through the atomic load in
        // `load`. The agent never truncates it.
        let map = unsafe { MmapOptions::new().len(WORD_BYTES).map(&file) }.map_err(fail)?;
        Ok(Some(GenerationWord { map, file: file_id(&metadata) }))
    }

    /// Whether `path` still refers to the mapped file. It does not if the state directory was recreated.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        std::fs::metadata(path).is_ok_and(|metadata| file_id(&metadata) == self.file)
    }

    /// Loads the value with acquire ordering, so the agent's earlier writes are visible.
    #[inline]
    pub(crate) fn load(&self) -> u64 {
        // SAFETY: The mapping is `WORD_BYTES` long, lives as long as `self`, and starts at a page
        // boundary, so the pointer is valid and aligned for a `u64`. This process only loads. A
        // relaxed atomic load of 8 bytes is allowed on read-only memory on every 64-bit target.
        let word = unsafe { &*self.map.as_ptr().cast::<AtomicU64>() }.load(Ordering::Relaxed);
        fence(Ordering::Acquire);
        u64::from_le(word)
    }
}
