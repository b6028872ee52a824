//! The swap file for pages of the log's indexes. It is unnamed and never synced, because each start
//! rebuilds the indexes from the log.
//!
//! A page starts in memory, and a worker moves it to the file with the next batch. So the event loop outlasts a hung
//! disk, and a start does not wait for each page.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use cairn_gossip::paged::{Page, Swap};
use cairn_merkle::Digest;

use crate::error::StoreError;
use crate::free_space::has_spare_space;
use crate::worker::{WRITE_TIMEOUT, Worker};

const BLOCK_BYTES: usize = 4_096;
/// The new pages, or the dropped ones, that make up a batch.
const BATCH_BYTES: usize = 128 << 10;

/// Stores pages in reusable blocks, so the file hardly exceeds the peak size of the indexes.
#[derive(Debug)]
pub(super) struct SwapFile {
    dir: PathBuf,
    /// Created on the first write.
    file: OnceLock<File>,
    next: Mutex<Batch>,
    /// Only the worker locks it.
    blocks: Mutex<Blocks>,
    failure: OnceLock<StoreError>,
    worker: Worker,
}

#[derive(Debug, Default)]
struct Batch {
    pages: Vec<Weak<SwappedPage>>,
    pages_bytes: usize,
    /// The blocks of dropped pages, by offset.
    dropped: Vec<u64>,
}

#[derive(Debug, Default)]
struct Blocks {
    end: u64,
    free: Vec<u64>,
}

#[derive(Debug)]
struct SwappedPage {
    swap: Arc<SwapFile>,
    place: Mutex<Place>,
}

#[derive(Debug)]
enum Place {
    Memory(Arc<[u8]>),
    File { offsets: Box<[u64]>, length_bytes: usize, checksum: Option<[u8; 8]> },
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn checksum_of(page: &[u8]) -> Option<[u8; 8]> {
    Digest::of(page).0.first_chunk().copied()
}

impl Blocks {
    fn allocate(&mut self) -> u64 {
        self.free.pop().unwrap_or_else(|| {
            self.end += BLOCK_BYTES as u64;
            self.end - BLOCK_BYTES as u64
        })
    }
}

impl SwapFile {
    pub(super) fn new(dir: &Path) -> Arc<SwapFile> {
        let (file, next, blocks, failure, worker) = Default::default();
        Arc::new(SwapFile { dir: dir.to_owned(), file, next, blocks, failure, worker })
    }

    /// Returns the first error from reading a page back, if any.
    pub(super) fn failure(&self) -> Option<&StoreError> {
        self.failure.get()
    }

    /// Hands the next batch to the worker. Without a thread, its pages stay in memory.
    fn submit(self: &Arc<Self>) {
        let (swap, batch) = (self.clone(), std::mem::take(&mut *lock(&self.next)));
        let _ = self.worker.submit(Box::new(move || swap.apply(batch)));
    }

    fn apply(&self, Batch { pages, mut dropped, .. }: Batch) {
        let mut blocks = lock(&self.blocks);
        let (punched_count, has_space) = (blocks.free.len(), has_spare_space(&self.dir));
        dropped.sort_unstable_by(|a, b| b.cmp(a));
        blocks.free.append(&mut dropped);
        for page in pages.iter().filter(|_| has_space).filter_map(Weak::upgrade) {
            if let Err(error) = self.move_to_file(&page, &mut blocks) {
                tracing::debug!(%error, "swap failed; page stays in memory");
            }
        }
        self.punch_holes(blocks.free.get(punched_count..).unwrap_or_default());
    }

    fn move_to_file(&self, page: &SwappedPage, blocks: &mut Blocks) -> io::Result<()> {
        let bytes = match &*lock(&page.place) {
            Place::Memory(bytes) => bytes.clone(),
            Place::File { .. } => return Ok(()),
        };
        let file = match self.file.get() {
            Some(file) => file,
            None => {
                let file = tempfile::tempfile_in(&self.dir)?;
                self.file.get_or_init(|| file)
            }
        };
        let offsets: Box<[u64]> = bytes.chunks(BLOCK_BYTES).map(|_| blocks.allocate()).collect();
        (bytes.chunks(BLOCK_BYTES).zip(&offsets))
            .try_for_each(|(block, offset)| file.write_all_at(block, *offset))
            .inspect_err(|_| blocks.free.extend(&offsets))?;
        let (length_bytes, checksum) = (bytes.len(), checksum_of(&bytes));
        *lock(&page.place) = Place::File { offsets, length_bytes, checksum };
        Ok(())
    }

    /// Startup pages out more than it keeps. If hole punching is unsupported, the blocks are still reused.
    #[cfg(target_os = "linux")]
    fn punch_holes(&self, descending: &[u64]) {
        use rustix::fs::{FallocateFlags as Flags, fallocate};
        let Some(file) = self.file.get() else { return };
        for range in descending.chunk_by(|a, b| *a == b + BLOCK_BYTES as u64) {
            let (first, length) = (range[range.len() - 1], (range.len() * BLOCK_BYTES) as u64);
            let _ = fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, first, length);
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn punch_holes(&self, _descending: &[u64]) {}
}

impl Swap for SwapFile {
    fn write(self: Arc<Self>, page: &[u8]) -> Option<Arc<dyn Page>> {
        let place = Mutex::new(Place::Memory(page.into()));
        let swapped = Arc::new(SwappedPage { swap: self.clone(), place });
        let mut next = lock(&self.next);
        next.pages.push(Arc::downgrade(&swapped));
        next.pages_bytes += page.len();
        if next.pages_bytes >= BATCH_BYTES {
            drop(next);
            // Waiting for the batch before bounds the memory, unless the disk hangs.
            let _ = self.worker.run(WRITE_TIMEOUT, || ());
            self.submit();
        }
        Some(swapped)
    }
}

impl SwappedPage {
    fn try_read(&self) -> io::Result<Vec<u8>> {
        let place = lock(&self.place);
        let (offsets, mut page, checksum) = match &*place {
            Place::Memory(bytes) => return Ok(bytes.to_vec()),
            Place::File { offsets, length_bytes, checksum } => {
                (offsets, vec![0; *length_bytes], checksum)
            }
        };
        let file = self.swap.file.get().ok_or(io::ErrorKind::NotFound)?;
        for (block, offset) in page.chunks_mut(BLOCK_BYTES).zip(offsets) {
            file.read_exact_at(block, *offset)?;
        }
        match checksum_of(&page) == *checksum {
            true => Ok(page),
            false => Err(io::Error::other("checksum mismatch")),
        }
    }
}

impl Page for SwappedPage {
    fn read(&self) -> Option<Vec<u8>> {
        let failed = |error| StoreError::io("read the log's index in", &self.swap.dir)(error);
        self.try_read().map_err(|error| self.swap.failure.get_or_init(|| failed(error))).ok()
    }
}

impl Drop for SwappedPage {
    fn drop(&mut self) {
        let Place::File { offsets, .. } = &*lock(&self.place) else { return };
        let mut next = lock(&self.swap.next);
        next.dropped.extend(offsets);
        if next.dropped.len() * BLOCK_BYTES >= BATCH_BYTES {
            drop(next);
            self.swap.submit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(first: u8) -> Vec<u8> {
        (first..=250).cycle().take(10_000).collect()
    }

    /// Waits until the worker has applied everything so far.
    fn flush(swap: &Arc<SwapFile>) {
        swap.submit();
        let (done, result) = std::sync::mpsc::channel();
        swap.worker.submit(Box::new(move || done.send(()).unwrap())).unwrap();
        result.recv().unwrap();
    }

    #[test]
    fn blocks_are_reused_and_corruption_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let kept = swap.clone().write(&bytes(0)).unwrap();
        for first in 1..20 {
            let page = swap.clone().write(&bytes(first)).unwrap();
            assert_eq!(page.read(), Some(bytes(first)));
            flush(&swap);
            assert_eq!(page.read(), Some(bytes(first)));
        }
        flush(&swap);
        assert_eq!((kept.read(), lock(&swap.blocks).end), (Some(bytes(0)), 6 * 4_096));
        assert!(swap.failure().is_none());
        swap.file.get().unwrap().write_all_at(b"rot", 5_000).unwrap();
        assert_eq!(kept.read(), None);
        assert!(swap.failure().is_some());
    }

    #[test]
    fn freeing_blocks_leaves_the_other_pages_intact() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let mut pages = Vec::new();
        for round in 0..2_000_usize {
            let first = (round % 250) as u8;
            pages.push((first, swap.clone().write(&bytes(first)).unwrap()));
            if round % 100 == 99 {
                pages.drain(round % 7..round % 7 + 60);
            }
        }
        flush(&swap);
        assert!(lock(&swap.blocks).end >= (pages.len() * 3 * BLOCK_BYTES) as u64);
        assert!(pages.iter().all(|(first, page)| page.read() == Some(bytes(*first))));
    }

    #[test]
    fn pages_stay_in_memory_while_writes_hang() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let page = swap.clone().write(&[7; BATCH_BYTES]).unwrap();
        flush(&swap);
        // Both writing and freeing need this lock.
        let hang = lock(&swap.blocks);
        let (other, (done, result)) = (swap.clone(), std::sync::mpsc::channel());
        std::thread::spawn(move || {
            drop(page);
            done.send(Vec::from_iter(
                (0..50).filter_map(|first| other.clone().write(&bytes(first))),
            ))
        });
        let pages = result.recv_timeout(WRITE_TIMEOUT * 120).expect("the caller hangs");
        let are_intact =
            || (0..50).map(|first| Some(bytes(first))).eq(pages.iter().map(|page| page.read()));
        assert!(are_intact());
        drop(hang);
        flush(&swap);
        assert!(are_intact() && lock(&swap.blocks).end == 150 * 4_096);
    }
}
