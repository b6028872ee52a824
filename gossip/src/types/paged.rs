//! A queue that keeps only its tail in memory, for the indexes of an event log with millions of entries.
//!
//! Full pages are handed to the shell's [`Swap`] and read back when a peer or a consumer is far behind. They
//! are derived from the log at each start, so their encoding need not be stable.
//!
//! Pages stay in memory while the disk is full. A page that cannot be read back stops the agent.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::marker::PhantomData;
use std::num::NonZeroU16;
use std::sync::Arc;

use bytes::Bytes;
use cairn_merkle::decode;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Capacity of each queue's LRU cache of decoded pages: one page for each of a few readers.
const CACHED_MAX: usize = 4;

/// External storage for pages.
pub trait Swap: Debug + Send + Sync {
    /// Stores a page. Returns `None` if out of space, in which case the page stays in memory.
    fn write(self: Arc<Self>, page: &[u8]) -> Option<Arc<dyn Page>>;
}

/// A stored page. Dropping it frees its storage.
pub trait Page: Debug + Send + Sync {
    /// Reads the page. After a `None`, the core has acted on an incomplete log: the shell must discard the
    /// outputs of that call and stop.
    fn read(&self) -> Option<Vec<u8>>;
}

impl Page for Vec<u8> {
    fn read(&self) -> Option<Vec<u8>> {
        Some(self.clone())
    }
}

/// Page size and backing store.
#[derive(Clone, Debug)]
pub struct Paging {
    /// Entries per page. Larger pages use less memory, but slow down lookups of old entries. The default,
    /// 256, uses about two bytes per event.
    pub page_entries: NonZeroU16,
    /// The backing store. If `None`, encoded pages stay in memory.
    pub swap: Option<Arc<dyn Swap>>,
}

impl Default for Paging {
    fn default() -> Paging {
        Paging { page_entries: NonZeroU16::MIN.saturating_add(255), swap: None }
    }
}

impl Paging {
    /// Stores a value as one page.
    pub fn store<T: Serialize>(&self, value: &T) -> Swapped<T> {
        // Writing to memory cannot fail.
        let bytes = postcard::to_vec(value).unwrap_or_default();
        let swapped = self.swap.clone().and_then(|swap| swap.write(&bytes));
        let length_bytes = bytes.len();
        Swapped {
            page: swapped.unwrap_or_else(|| Arc::new(bytes)),
            length_bytes,
            value: PhantomData,
        }
    }
}

/// A value that is stored as one page.
#[derive(Clone, Debug)]
pub struct Swapped<T> {
    page: Arc<dyn Page>,
    length_bytes: usize,
    value: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Swapped<T> {
    /// Returns `None` as [`Page::read`] does.
    pub fn read(&self) -> Option<T> {
        decode::from_bytes(&self.page.read()?).ok()
    }

    pub fn length_bytes(&self) -> usize {
        self.length_bytes
    }
}

impl<T: DeserializeOwned> Swapped<(Bytes, T)> {
    /// Searches the bytes, and decodes the rest of the page only if `search` finds something.
    pub(crate) fn search<R>(&self, search: impl FnOnce(&[u8]) -> Option<R>) -> Option<(R, T)> {
        let page = self.page.read()?;
        let (bytes, rest) = decode::take_from_bytes(&page).ok()?;
        Some((search(bytes)?, decode::from_bytes(rest).ok()?))
    }
}

impl<T: DeserializeOwned> Swapped<Vec<T>> {
    /// Decodes one entry at a time. A page of batch headers has 100,000 strings, which are slow to allocate at once.
    fn read_entries(&self) -> Option<impl Iterator<Item = T> + use<T>> {
        let page = self.page.read()?;
        let (count, rest) = decode::take_from_bytes::<usize>(&page).ok()?;
        let mut offset = page.len() - rest.len();
        Some((0..count).map_while(move |_| {
            let (entry, rest) = decode::take_from_bytes(&page[offset..]).ok()?;
            offset = page.len() - rest.len();
            Some(entry)
        }))
    }
}

impl<T> PartialEq for Swapped<T> {
    fn eq(&self, other: &Swapped<T>) -> bool {
        self.page.read() == other.page.read()
    }
}

impl<T> Eq for Swapped<T> {}

/// A FIFO queue with random access.
#[derive(Clone, Debug)]
pub struct Paged<T> {
    paging: Paging,
    /// Total number of entries dropped from the front.
    dropped: usize,
    /// Full pages, oldest first, each with its last entry.
    pages: VecDeque<(T, Swapped<Vec<T>>)>,
    /// The last, partial page.
    tail: Vec<T>,
    /// Decoded pages by their number, the most recently used first.
    cached: RefCell<VecDeque<(usize, Vec<T>)>>,
}

impl<T: Clone + Serialize + DeserializeOwned> Paged<T> {
    pub fn new(paging: Paging) -> Paged<T> {
        let (pages, tail, cached) = Default::default();
        Paged { paging, dropped: 0, pages, tail, cached }
    }

    /// Returns the paging settings, for creating queues that share the swap.
    pub fn paging(&self) -> &Paging {
        &self.paging
    }

    fn page_entries(&self) -> usize {
        self.paging.page_entries.get().into()
    }

    /// Returns the number of dropped entries in the first page.
    fn skipped(&self) -> usize {
        self.dropped % self.page_entries()
    }

    pub fn len(&self) -> usize {
        self.pages.len() * self.page_entries() + self.tail.len() - self.skipped()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn push(&mut self, entry: T) {
        if self.tail.len() + 1 < self.page_entries() {
            return self.tail.push(entry);
        }
        self.tail.push(entry.clone());
        self.pages.push_back((entry, self.paging.store(&std::mem::take(&mut self.tail))));
    }

    /// Drops the first entry, if there is one, without reading it.
    pub fn drop_front(&mut self) {
        if self.is_empty() {
            return;
        }
        self.dropped += 1;
        if self.skipped() == 0 {
            self.pages.pop_front();
        }
    }

    pub fn pop_front_if(&mut self, predicate: impl FnOnce(&T) -> bool) -> Option<T> {
        let first = self.get(0).filter(predicate)?;
        self.drop_front();
        Some(first)
    }

    /// Returns the entry at `index` from the front. Reads at most one page.
    pub fn get(&self, index: usize) -> Option<T> {
        let (at, entries) = (index.checked_add(self.skipped())?, self.page_entries());
        self.with_page(at / entries, |page| page.get(at % entries).cloned())?
    }

    pub fn iter(&self) -> impl Iterator<Item = T> {
        (0..).map_while(|index| self.get(index))
    }

    /// Returns the entries in order, and frees each page once it is read.
    pub fn into_entries(self) -> impl Iterator<Item = T> {
        let skipped = self.skipped();
        let pages = self.pages.into_iter().map(|(_, page)| page.read_entries());
        // Nothing follows a page that cannot be read.
        let entries = pages.flat_map(|page| {
            let failure = page.is_none().then_some(None);
            page.into_iter().flatten().map(Some).chain(failure)
        });
        entries.chain(self.tail.into_iter().map(Some)).map_while(|entry| entry).skip(skipped)
    }

    /// Frees the decoded pages of a queue that is rarely read.
    pub fn clear_cache(&self) {
        self.cached.take();
    }

    /// Like [`slice::partition_point`]. All entries ever pushed, including dropped entries, must be
    /// partitioned by `is_before`. Reads at most one page.
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let nth = self.pages.partition_point(|(last, _)| is_before(last));
        let within = self.with_page(nth, |page| page.partition_point(is_before)).unwrap_or(0);
        (nth * self.page_entries() + within).saturating_sub(self.skipped())
    }

    /// Returns a lower and an upper bound of the partition point, at most a page apart. Reads no page.
    pub fn partition_bounds(&self, is_before: impl Fn(&T) -> bool) -> (usize, usize) {
        let nth = self.pages.partition_point(|(last, _)| is_before(last));
        let start = |nth: usize| (nth * self.page_entries()).saturating_sub(self.skipped());
        (start(nth), start(nth + 1).min(self.len()))
    }

    fn with_page<R>(&self, nth: usize, read: impl FnOnce(&[T]) -> R) -> Option<R> {
        if nth == self.pages.len() {
            return Some(read(&self.tail));
        }
        let (_, page) = self.pages.get(nth)?;
        let number = self.dropped / self.page_entries() + nth;
        let mut cached = self.cached.borrow_mut();
        let entries = match cached.iter().position(|(cached, _)| *cached == number) {
            Some(at) => cached.remove(at)?.1,
            None => page.read()?,
        };
        let found = read(&entries);
        cached.truncate(CACHED_MAX - 1);
        cached.push_front((number, entries));
        Some(found)
    }
}

impl<T: Clone + Serialize + DeserializeOwned> Extend<T> for Paged<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, entries: I) {
        entries.into_iter().for_each(|entry| self.push(entry));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_vec_deque(
            page_entries in 1..6_u16,
            pushes in prop::collection::vec(prop::bool::weighted(0.65), 0..120),
        ) {
            let page_entries = NonZeroU16::new(page_entries).unwrap();
            let mut paged = Paged::new(Paging { page_entries, swap: None });
            let mut model = VecDeque::new();
            for (step, is_push) in pushes.into_iter().enumerate() {
                if is_push {
                    paged.push(step);
                    model.push_back(step);
                } else {
                    prop_assert_eq!(paged.pop_front_if(|_| true), model.pop_front());
                }
                prop_assert_eq!(paged.len(), model.len());
                prop_assert!(paged.iter().eq(model.iter().copied()));
                prop_assert!(paged.clone().into_entries().eq(model.iter().copied()));
                for target in [0, step / 2, step, step + 1] {
                    let is_before = |entry: &usize| *entry < target;
                    prop_assert_eq!(paged.partition_point(is_before), model.partition_point(is_before));
                    let (min, max) = paged.partition_bounds(is_before);
                    prop_assert!((min..=max).contains(&model.partition_point(is_before)));
                    prop_assert!(max - min <= page_entries.get().into());
                }
            }
        }
    }
}
