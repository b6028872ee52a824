//! The swap file for pages of the log's indexes. It is unnamed and never synced, because each start
//! rebuilds the indexes from the log.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use cairn_gossip::paged::{Page, Swap};
use cairn_merkle::Digest;

use crate::error::StoreError;
use crate::free_space::has_spare_space;
use crate::worker::{WRITE_TIMEOUT, Worker};

const BLOCK_BYTES: usize = 4_096;

/// Stores pages in reusable blocks, so the file never exceeds the peak size of the indexes.
#[derive(Debug)]
pub(super) struct SwapFile {
    dir: PathBuf,
    /// Created on the first write.
    file: OnceLock<Arc<File>>,
    blocks: Mutex<Blocks>,
    failure: OnceLock<StoreError>,
    /// Writes and frees the blocks, because the event loop must outlast a hung disk.
    worker: Worker,
}

#[derive(Debug, Default)]
struct Blocks {
    end: u64,
    free: Vec<u64>,
}

#[derive(Debug)]
struct SwappedPage {
    swap: Arc<SwapFile>,
    file: Arc<File>,
    offsets: Vec<u64>,
    length_bytes: usize,
    digest: Digest,
}

impl SwapFile {
    pub(super) fn new(dir: &Path) -> Arc<SwapFile> {
        let (file, blocks, failure, worker) = Default::default();
        Arc::new(SwapFile { dir: dir.to_owned(), file, blocks, failure, worker })
    }

    /// Returns the first error from reading a page back, if any.
    pub(super) fn failure(&self) -> Option<&StoreError> {
        self.failure.get()
    }

    fn blocks(&self) -> MutexGuard<'_, Blocks> {
        self.blocks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn allocate(&self) -> u64 {
        let mut blocks = self.blocks();
        blocks.free.pop().unwrap_or_else(|| {
            blocks.end += BLOCK_BYTES as u64;
            blocks.end - BLOCK_BYTES as u64
        })
    }

    fn free(&self, offsets: Vec<u64>) {
        // Startup pages out more than it keeps. If hole punching is unsupported, the blocks are still reused.
        #[cfg(target_os = "linux")]
        if let Some(file) = self.file.get() {
            use rustix::fs::{FallocateFlags as Flags, fallocate};
            let hole = Flags::PUNCH_HOLE | Flags::KEEP_SIZE;
            for offset in &offsets {
                let _ = fallocate(file, hole, *offset, BLOCK_BYTES as u64);
            }
        }
        self.blocks().free.extend(offsets);
    }

    fn try_write(self: Arc<Self>, page: &[u8]) -> io::Result<Arc<dyn Page>> {
        if !has_spare_space(&self.dir) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = match self.file.get() {
            Some(file) => file.clone(),
            None => {
                let file = tempfile::tempfile_in(&self.dir)?;
                self.file.get_or_init(|| Arc::new(file)).clone()
            }
        };
        let offsets = page.chunks(BLOCK_BYTES).map(|_| self.allocate()).collect();
        let (length_bytes, digest) = (page.len(), Digest::of(page));
        let swapped = SwappedPage { swap: self, file, offsets, length_bytes, digest };
        for (block, offset) in page.chunks(BLOCK_BYTES).zip(&swapped.offsets) {
            swapped.file.write_all_at(block, *offset)?;
        }
        Ok(Arc::new(swapped))
    }
}

impl Swap for SwapFile {
    fn write(self: Arc<Self>, page: &[u8]) -> Option<Arc<dyn Page>> {
        let (swap, page) = (self.clone(), page.to_vec());
        self.worker
            .run(WRITE_TIMEOUT, move || swap.try_write(&page))
            .and_then(|result| result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())))
            .inspect_err(|error| tracing::debug!(%error, "swap failed; page stays in memory"))
            .ok()
    }
}

impl SwappedPage {
    fn try_read(&self) -> io::Result<Vec<u8>> {
        let mut page = vec![0; self.length_bytes];
        for (block, offset) in page.chunks_mut(BLOCK_BYTES).zip(&self.offsets) {
            self.file.read_exact_at(block, *offset)?;
        }
        match Digest::of(&page) == self.digest {
            true => Ok(page),
            false => Err(io::Error::other("checksum mismatch")),
        }
    }
}

impl Page for SwappedPage {
    fn read(&self) -> Option<Vec<u8>> {
        let failed = StoreError::io("read the log's index in", &self.swap.dir);
        self.try_read().map_err(|error| self.swap.failure.get_or_init(|| failed(error))).ok()
    }
}

impl Drop for SwappedPage {
    fn drop(&mut self) {
        let (swap, offsets) = (self.swap.clone(), std::mem::take(&mut self.offsets));
        // The thread that wrote this page is still running.
        let _ = self.swap.worker.submit(Box::new(move || swap.free(offsets)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_reused_and_corruption_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let bytes = |first: u8| (first..=250).cycle().take(10_000).collect::<Vec<_>>();
        let kept = swap.clone().write(&bytes(0)).unwrap();
        for first in 1..20 {
            assert_eq!(swap.clone().write(&bytes(first)).unwrap().read(), Some(bytes(first)));
        }
        assert_eq!((kept.read(), swap.blocks().end), (Some(bytes(0)), 6 * 4_096));
        assert!(swap.failure().is_none());
        swap.file.get().unwrap().write_all_at(b"rot", 5_000).unwrap();
        assert_eq!(kept.read(), None);
        assert!(swap.failure().is_some());
    }

    #[test]
    fn pages_stay_in_memory_while_writes_hang() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let write = || swap.clone().write(b"page");
        let await_page = || std::iter::repeat_with(write).flatten().next().unwrap();
        let page = await_page();
        // Both writing and freeing need this lock.
        let hang = swap.blocks();
        let (other, (done, result)) = (swap.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || {
            drop(page);
            done.send([(); 2].map(|()| other.clone().write(b"page").is_none()))
        });
        assert_eq!(result.recv_timeout(WRITE_TIMEOUT * 120), Ok([true; 2]), "the caller hangs");
        drop(hang);
        assert_eq!(await_page().read().unwrap(), b"page");
    }
}
