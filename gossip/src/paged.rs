//! A queue that keeps only its tail in memory, for the indexes of an event log with millions of entries.
//!
//! Full pages are handed to the shell's [`Swap`] and read back when a peer or a consumer is far behind. They
//! are derived from the log at each start, so their encoding need not be stable.
//!
//! Pages stay in memory while the disk is full. A page that cannot be read back stops the agent.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::num::NonZeroU16;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Pages of one queue that stay decoded: one for each of a few readers. The least recently used one goes.
const CACHED_MAX: usize = 4;

/// A place outside memory for pages.
pub trait Swap: Debug + Send + Sync {
    /// Takes a page. Without room it returns `None`, and the page stays in memory.
    fn write(self: Arc<Self>, page: &[u8]) -> Option<Arc<dyn Page>>;
}

/// A page that was written. Dropping it frees its room.
pub trait Page: Debug + Send + Sync {
    /// Its bytes. After a `None` the core has decided without entries of its log: the shell must discard the
    /// outputs of that call and stop.
    fn read(&self) -> Option<Vec<u8>>;
}

impl Page for Vec<u8> {
    fn read(&self) -> Option<Vec<u8>> {
        Some(self.clone())
    }
}

/// The size of pages, and where they go.
#[derive(Clone, Debug)]
pub struct Paging {
    /// Entries of a page. More leave less in memory and make a far lookup slower; the default, 256, leaves
    /// about two bytes an event.
    pub page_entries: NonZeroU16,
    /// Without one, pages stay in memory, encoded.
    pub swap: Option<Arc<dyn Swap>>,
}

impl Default for Paging {
    fn default() -> Paging {
        Paging { page_entries: NonZeroU16::MIN.saturating_add(255), swap: None }
    }
}

/// A queue that grows at its end, shrinks at its front and is read anywhere.
#[derive(Clone, Debug)]
pub struct Paged<T> {
    paging: Paging,
    /// Entries that were ever dropped.
    dropped: usize,
    /// Full pages from the one with the front on, each with its last entry.
    pages: VecDeque<(T, Arc<dyn Page>)>,
    /// The page that is not full.
    tail: Vec<T>,
    /// Decoded pages by their number, the most recently used first.
    cached: RefCell<VecDeque<(usize, Vec<T>)>>,
}

impl<T: Clone + Serialize + DeserializeOwned> Paged<T> {
    /// An empty queue.
    pub fn new(paging: Paging) -> Paged<T> {
        let (pages, tail, cached) = Default::default();
        Paged { paging, dropped: 0, pages, tail, cached }
    }

    /// For further queues with the same swap.
    pub fn paging(&self) -> &Paging {
        &self.paging
    }

    fn page_entries(&self) -> usize {
        self.paging.page_entries.get().into()
    }

    /// Entries of the first page that are dropped.
    fn skipped(&self) -> usize {
        self.dropped % self.page_entries()
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.pages.len() * self.page_entries() + self.tail.len() - self.skipped()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds an entry at the end.
    pub fn push(&mut self, entry: T) {
        if self.tail.len() + 1 < self.page_entries() {
            return self.tail.push(entry);
        }
        self.tail.push(entry.clone());
        // Writing to memory cannot fail.
        let bytes = postcard::to_stdvec(&self.tail).unwrap_or_default();
        self.tail.clear();
        let swapped = self.paging.swap.clone().and_then(|swap| swap.write(&bytes));
        self.pages.push_back((entry, swapped.unwrap_or_else(|| Arc::new(bytes))));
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

    /// Takes the first entry if it `goes`.
    pub fn pop_front_if(&mut self, goes: impl FnOnce(&T) -> bool) -> Option<T> {
        let first = self.get(0).filter(goes)?;
        self.drop_front();
        Some(first)
    }

    /// The entry so far from the front. Reads one page at most.
    pub fn get(&self, index: usize) -> Option<T> {
        let (at, entries) = (index.checked_add(self.skipped())?, self.page_entries());
        self.with_page(at / entries, |page| page.get(at % entries).cloned())?
    }

    /// All entries, in order.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        (0..).map_while(|index| self.get(index))
    }

    /// As [`slice::partition_point`], of all entries that were ever pushed in such an order. Reads one page at
    /// most.
    pub fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        let nth = self.pages.partition_point(|(last, _)| is_before(last));
        let within = self.with_page(nth, |page| page.partition_point(is_before)).unwrap_or(0);
        (nth * self.page_entries() + within).saturating_sub(self.skipped())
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
            None => postcard::from_bytes(&page.read()?).ok()?,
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
        fn it_answers_as_a_queue_in_memory(
            page_entries in 1..6_u16,
            pushes in prop::collection::vec(prop::bool::weighted(0.65), 0..120),
        ) {
            let page_entries = NonZeroU16::new(page_entries).unwrap();
            let mut paged = Paged::new(Paging { page_entries, swap: None });
            let mut plain = VecDeque::new();
            for (step, is_push) in pushes.into_iter().enumerate() {
                if is_push {
                    paged.push(step);
                    plain.push_back(step);
                } else {
                    prop_assert_eq!(paged.pop_front_if(|_| true), plain.pop_front());
                }
                prop_assert_eq!(paged.len(), plain.len());
                prop_assert!(paged.iter().eq(plain.iter().copied()));
                for sought in [0, step / 2, step, step + 1] {
                    let is_before = |entry: &usize| *entry < sought;
                    prop_assert_eq!(paged.partition_point(is_before), plain.partition_point(is_before));
                }
            }
        }
    }
}
