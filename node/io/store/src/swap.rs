//! The swap file for pages of the log's indexes. It is unnamed and never synced, because each start
//! rebuilds the indexes from the log.
//!
//! A page starts in memory, and a worker moves it to the file with the next batch. So the event loop outlasts a hung
//! disk, and a start does not wait for each page.
//!
//! The file takes only [spare space](spare_bytes). When that runs out, pages return to memory, and they move to the
//! file again once there is some.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use cairn_gossip::paged::{Page, Swap};

use crate::error::StoreError;
use crate::free_space::{free_bytes, spare_bytes};
use crate::worker::{WRITE_TIMEOUT, Worker};

const BLOCK_BYTES: usize = 4_096;
/// The new pages, or the dropped ones, that make up a batch.
const BATCH_BYTES: usize = 128 << 10;
/// The spare space that paging out leaves, so that pages do not move back and forth.
const SLACK_BYTES: i64 = 16 << 20;
/// The worker pages out about this much at a time, because the event loop waits for it.
const STEP_BYTES: i64 = 4 << 20;

/// Stores pages in reusable blocks, so the file hardly exceeds the peak size of the indexes.
#[derive(Debug, Default)]
pub(super) struct SwapFile {
    dir: PathBuf,
    /// Created on the first write.
    file: OnceLock<File>,
    next: Mutex<Batch>,
    /// Locked during I/O, so never by the event loop.
    blocks: Mutex<Blocks>,
    /// The disk space of the file.
    used_bytes: AtomicU64,
    /// The size of the durable write in progress.
    claimed_bytes: AtomicU64,
    /// The size of the versions' content that was stored at the start, or has been since.
    content_bytes: AtomicU64,
    /// Whether [`Blocks::waiting`] has pages.
    has_waiting: AtomicBool,
    /// Whether a job of [`SwapFile::adapt_to`] is queued.
    is_adapting: AtomicBool,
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
    /// The pages in memory that wait for spare space.
    waiting: Pages,
    /// The pages in the file.
    stored: Pages,
}

/// A queue that does not keep its pages alive.
#[derive(Debug, Default)]
struct Pages(VecDeque<Weak<SwappedPage>>);

#[derive(Debug)]
struct SwappedPage {
    swap: Arc<SwapFile>,
    place: Mutex<Place>,
}

#[derive(Debug)]
enum Place {
    Memory(Arc<[u8]>),
    File { offsets: Box<[u64]>, length_bytes: usize, checksum: u32 },
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A CRC detects a disk's faults, and is several times faster than a digest.
fn checksum_of(page: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(page);
    crc.sum()
}

impl Pages {
    /// Forgets the dropped pages before the queue grows. The cost is amortized O(1).
    fn push(&mut self, page: Weak<SwappedPage>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|page| page.strong_count() > 0);
            self.0.reserve_exact(self.0.len() / 4 + 1);
        }
        self.0.push_back(page);
    }

    fn pop(&mut self) -> Option<Arc<SwappedPage>> {
        std::iter::from_fn(|| self.0.pop_front()).find_map(|page| page.upgrade())
    }
}

impl Blocks {
    /// Appends blocks to the free list, in descending order. Returns the index of the first.
    fn release(&mut self, mut offsets: Vec<u64>) -> usize {
        let first = self.free.len();
        offsets.sort_unstable_by(|a, b| b.cmp(a));
        self.free.append(&mut offsets);
        first
    }

    fn allocate(&mut self) -> u64 {
        self.free.pop().unwrap_or_else(|| {
            self.end += BLOCK_BYTES as u64;
            self.end - BLOCK_BYTES as u64
        })
    }
}

impl SwapFile {
    pub(super) fn new(dir: &Path) -> Arc<SwapFile> {
        Arc::new(SwapFile { dir: dir.to_owned(), ..SwapFile::default() })
    }

    /// Returns the first error from reading a page back, if any.
    pub(super) fn failure(&self) -> Option<&StoreError> {
        self.failure.get()
    }

    /// Returns the disk space that the file can give back.
    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Acquire)
    }

    /// Keeps the file out of the space for a durable write of this size, until the next call.
    pub(super) fn claim(&self, bytes: usize) {
        self.claimed_bytes.store(bytes as u64, Ordering::Release);
    }

    /// Keeps the file out of the space for the images and files that derive from this much more content.
    pub(super) fn add_content(&self, bytes: usize) {
        self.content_bytes.fetch_add(bytes as u64, Ordering::AcqRel);
    }

    fn spare_bytes(&self, free_bytes: u64) -> i64 {
        let [claimed, content] = [&self.claimed_bytes, &self.content_bytes];
        spare_bytes(free_bytes, claimed.load(Ordering::Acquire), content.load(Ordering::Acquire))
    }

    /// Gives back the space that is not spare. Blocks on disk I/O.
    pub(super) fn make_room(&self) {
        let spare_bytes = || self.spare_bytes(free_bytes(&self.dir));
        if self.used_bytes() > 0 && spare_bytes() < 0 {
            let mut blocks = lock(&self.blocks);
            // The worker may have made room meanwhile.
            self.page_in(&mut blocks, spare_bytes());
            self.publish_usage(&blocks);
        }
    }

    /// Has the worker shrink or grow the file if the disk's free space calls for it. Never blocks.
    pub(super) fn adapt_to(self: &Arc<Self>, free_bytes: u64) {
        let spare_bytes = self.spare_bytes(free_bytes);
        let is_due = (spare_bytes < 0 && self.used_bytes() > 0)
            || (spare_bytes > SLACK_BYTES && self.has_waiting.load(Ordering::Acquire));
        if is_due && !self.is_adapting.swap(true, Ordering::AcqRel) {
            self.submit();
        }
    }

    /// Hands the next batch to the worker. Without a thread, its pages stay in memory.
    fn submit(self: &Arc<Self>) {
        let (swap, batch) = (self.clone(), std::mem::take(&mut *lock(&self.next)));
        let _ = self.worker.submit(Box::new(move || swap.apply(batch)));
    }

    fn apply(&self, Batch { pages, dropped, .. }: Batch) {
        let mut blocks = lock(&self.blocks);
        self.is_adapting.store(false, Ordering::Release);
        pages.into_iter().for_each(|page| blocks.waiting.push(page));
        let spare_bytes = self.spare_bytes(free_bytes(&self.dir));
        // New pages reuse the dropped blocks first, which then need no hole.
        let punched_count = blocks.release(dropped);
        self.page_out(&mut blocks, spare_bytes);
        self.punch_holes(blocks.free.get(punched_count..).unwrap_or_default());
        self.page_in(&mut blocks, spare_bytes);
        self.publish_usage(&blocks);
    }

    fn publish_usage(&self, blocks: &Blocks) {
        let metadata = self.file.get().and_then(|file| file.metadata().ok());
        // Some file systems count a block for an empty file.
        let used_bytes = metadata.map_or(0, |file| file.len().min(file.blocks() * 512));
        self.used_bytes.store(used_bytes, Ordering::Release);
        self.has_waiting.store(!blocks.waiting.0.is_empty(), Ordering::Release);
    }

    /// Moves waiting pages to the file while there is spare space.
    fn page_out(&self, blocks: &mut Blocks, spare_bytes: i64) {
        let mut room_bytes = spare_bytes.saturating_sub(SLACK_BYTES).min(STEP_BYTES);
        while room_bytes > 0
            && let Some(page) = blocks.waiting.pop()
        {
            match self.move_to_file(&page, blocks) {
                Ok(count) => {
                    room_bytes -= (count * BLOCK_BYTES) as i64;
                    blocks.stored.push(Arc::downgrade(&page));
                }
                Err(error) => tracing::debug!(%error, "swap failed; page stays in memory"),
            }
        }
    }

    /// Moves pages to memory until the spare space is no longer negative. Without hole punching, only an empty file
    /// gives space back, so all pages move.
    fn page_in(&self, blocks: &mut Blocks, mut spare_bytes: i64) {
        while spare_bytes < 0 && self.failure().is_none() {
            let Some(page) = blocks.stored.pop() else {
                let _ = self.file.get().map(|file| file.set_len(0));
                return;
            };
            let Some(offsets) = page.move_to_memory() else { return };
            blocks.waiting.push(Arc::downgrade(&page));
            let (freed_bytes, first) = (offsets.len() * BLOCK_BYTES, blocks.release(offsets));
            if self.punch_holes(&blocks.free[first..]) {
                spare_bytes += freed_bytes as i64;
            }
        }
    }

    /// Returns the number of blocks that the page takes.
    fn move_to_file(&self, page: &SwappedPage, blocks: &mut Blocks) -> io::Result<usize> {
        let bytes = match &*lock(&page.place) {
            Place::Memory(bytes) => bytes.clone(),
            Place::File { .. } => return Ok(0),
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
        Ok(length_bytes.div_ceil(BLOCK_BYTES))
    }

    /// Returns whether the file system has freed the blocks. If hole punching is unsupported, they are still reused.
    #[cfg(target_os = "linux")]
    fn punch_holes(&self, descending: &[u64]) -> bool {
        use rustix::fs::{FallocateFlags as Flags, fallocate};
        let Some(file) = self.file.get() else { return true };
        descending.chunk_by(|a, b| *a == b + BLOCK_BYTES as u64).all(|range| {
            let (first, length) = (range[range.len() - 1], (range.len() * BLOCK_BYTES) as u64);
            fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, first, length).is_ok()
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn punch_holes(&self, _descending: &[u64]) -> bool {
        false
    }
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
    /// Returns the page's former blocks, or `None` as [`Page::read`] does.
    fn move_to_memory(&self) -> Option<Vec<u64>> {
        let memory = Place::Memory(self.read()?.into());
        match std::mem::replace(&mut *lock(&self.place), memory) {
            Place::File { offsets, .. } => Some(offsets.into()),
            Place::Memory(_) => Some(Vec::new()),
        }
    }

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

    fn count_in_memory(swap: &SwapFile) -> usize {
        lock(&swap.blocks).waiting.0.iter().filter(|page| page.strong_count() > 0).count()
    }

    #[test]
    fn pages_return_to_memory_and_to_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let write = |first| (first, swap.clone().write(&bytes(first)).unwrap());
        let mut pages = Vec::from_iter((0..100).map(write));
        flush(&swap);
        swap.make_room();
        assert_eq!(count_in_memory(&swap), 0, "a large disk");

        // The blocks of these pages are freed only after the file has been emptied.
        pages.drain(50..55);
        swap.claim(usize::MAX);
        swap.make_room();
        assert_eq!((count_in_memory(&swap), swap.used_bytes()), (95, 0));
        pages.extend((100..120).map(write));
        flush(&swap);
        assert_eq!((count_in_memory(&swap), swap.used_bytes()), (115, 0));
        assert!(pages.iter().all(|(first, page)| page.read() == Some(bytes(*first))));

        swap.claim(0);
        flush(&swap);
        assert_eq!(count_in_memory(&swap), 0);
        assert!(pages.iter().all(|(first, page)| page.read() == Some(bytes(*first))));
    }

    #[test]
    fn a_page_that_cannot_return_to_memory_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let pages = [0, 1].map(|first| swap.clone().write(&bytes(first)).unwrap());
        flush(&swap);
        swap.file.get().unwrap().write_all_at(b"rot", 5_000).unwrap();
        swap.claim(usize::MAX);
        swap.make_room();
        assert!(swap.failure().is_some());
        assert_eq!(pages.map(|page| page.read()), [None, Some(bytes(1))]);
    }

    #[test]
    fn dropped_pages_are_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let swap = SwapFile::new(dir.path());
        let _oldest = swap.clone().write(&bytes(0));
        for _ in 0..200 {
            let _page = swap.clone().write(&bytes(1));
            flush(&swap);
        }
        assert!(lock(&swap.blocks).stored.0.len() < 10);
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
            other.adapt_to(0);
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
