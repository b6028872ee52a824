use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};

use cairn_merkle::Digest;
use proptest::prelude::*;

use super::*;
use crate::types::id::{Incarnation, NodeId};
use crate::types::paged::{Page, Swap};

/// A swap that records its reads, and can refuse writes and fail reads.
#[derive(Debug, Default)]
struct Disk {
    is_full: AtomicBool,
    is_broken: AtomicBool,
    has_failed: AtomicBool,
    pages_count: AtomicUsize,
    writes_count: AtomicUsize,
    /// Each page by its place in the order of writing.
    reads: Mutex<Vec<usize>>,
}

#[derive(Debug)]
struct DiskPage(Arc<Disk>, Vec<u8>, usize);

impl Swap for Disk {
    fn write(self: Arc<Self>, page: &[u8]) -> Option<Arc<dyn Page>> {
        if self.is_full.load(Relaxed) {
            return None;
        }
        self.pages_count.fetch_add(1, Relaxed);
        let number = self.writes_count.fetch_add(1, Relaxed);
        Some(Arc::new(DiskPage(self, page.to_vec(), number)))
    }
}

impl Page for DiskPage {
    fn read(&self) -> Option<Vec<u8>> {
        self.0.reads.lock().unwrap().push(self.2);
        let is_broken = self.0.is_broken.load(Relaxed);
        self.0.has_failed.fetch_or(is_broken, Relaxed);
        (!is_broken).then(|| self.1.clone())
    }
}

impl Drop for DiskPage {
    fn drop(&mut self) {
        self.0.pages_count.fetch_sub(1, Relaxed);
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// A stream's next batch, with a kind and a number for each key.
    Batch(u8, Vec<(usize, u8)>),
    /// The keys of a gap, which may leave room for a batch that is still being written.
    Gap(u8, Vec<(usize, u8)>, bool),
    Limit(usize),
    Expire(u32),
    List(u8, u64, usize),
    Restart,
    Fill(bool),
    Break,
}

const ALL: &ChannelNames = &ChannelNames::ALL;
const STREAMS: u8 = 6;
const KEYS: u8 = 90;

fn step() -> impl Strategy<Value = Step> {
    let keys = |kinds: usize, max| prop::collection::vec((0..kinds, 0..KEYS), 1..max);
    prop_oneof![
        24 => (0..STREAMS, keys(3, 8)).prop_map(|(stream, keys)| Step::Batch(stream, keys)),
        4 => (0..STREAMS, keys(2, 40), any::<bool>()).prop_map(|(a, b, c)| Step::Gap(a, b, c)),
        6 => (0..50_usize).prop_map(Step::Limit),
        1 => (0..4_u32).prop_map(Step::Expire),
        4 => (0..STREAMS, 0..90_u64, 0..30_usize).prop_map(|(a, b, c)| Step::List(a, b, c)),
        1 => Just(Step::Restart),
        2 => any::<bool>().prop_map(Step::Fill),
        1 => Just(Step::Break),
    ]
}

fn stream(number: u8) -> Stream {
    let incarnation = Incarnation { epoch: (number / 2).into(), boot: 0 };
    Stream { origin: NodeId([number; 16]), incarnation }
}

fn digest(number: u8) -> KeyDigest {
    *Digest::of(&[number]).0.first_chunk().unwrap()
}

/// A key as the disk has it: its kind, number, event, position and index.
type Stored = (KeyKind, u8, Dot, u64, u32);

/// The index and its model, with what a restart rebuilds them from.
struct Pair {
    keys: Keys,
    model: model::Keys,
    paging: Paging,
    stored: Vec<Stored>,
    position: u64,
    seqs: [u64; STREAMS as usize],
    /// For each stream, a sequence number that a gap has skipped.
    skipped: [Option<u64>; STREAMS as usize],
}

impl Pair {
    /// Returns whether the results are equal.
    fn insert(&mut self, (kind, number, dot, position, index): Stored) -> bool {
        let (key, at) = (digest(number), (position, index));
        if kind == KeyKind::Idempotency {
            self.keys.insert_published(key, dot, position);
            self.model.insert_published(key, dot, position);
        }
        self.keys.insert((kind, key), ALL, dot, at)
            == self.model.insert((kind, key), dot, at).as_slice()
    }

    fn add(&mut self, number: u8, keys: &[(usize, u8)], is_fetched: bool) -> bool {
        let mut is_equal = true;
        for (index, (kind, key)) in (0..).zip(keys) {
            let skipped = self.skipped[usize::from(number)].take_if(|_| !is_fetched);
            let last = &mut self.seqs[usize::from(number)];
            *last += u64::from(skipped.is_none());
            let dot = Dot { stream: stream(number), seq: skipped.unwrap_or(*last) };
            let index = if is_fetched { NOT_IN_LOG } else { index };
            let one = (KeyKind::ALL[*kind], *key, dot, self.position, index);
            self.stored.push(one);
            is_equal &= self.insert(one);
        }
        self.position += u64::from(!is_fetched);
        is_equal
    }

    /// As recovery does, it adds the fetched keys between the evicted batches and the retained ones.
    fn restart(&mut self) -> bool {
        (self.keys, self.model) = (Keys::new(&self.paging), model::Keys::default());
        let mut stored = self.stored.clone();
        stored.sort_by_key(|&(.., position, index)| match index {
            NOT_IN_LOG => 1,
            _ if position < self.position * 2 / 3 => 0,
            _ => 2,
        });
        stored.into_iter().all(|one| self.insert(one))
    }

    fn apply(&mut self, step: &Step, disk: &Disk) -> bool {
        match *step {
            Step::Batch(number, ref keys) => return self.add(number, keys, false),
            Step::Gap(number, ref keys, skips) => {
                let last = &mut self.seqs[usize::from(number)];
                *last += u64::from(skips);
                self.skipped[usize::from(number)] = skips.then_some(*last);
                return self.add(number, keys, true);
            }
            Step::Limit(keys_max) => {
                let are_equal = self.keys.limit(keys_max) == self.model.limit(keys_max);
                let displaced = self.model.take_displaced();
                self.stored.retain(|(kind, _, _, position, _)| displaced.keeps(*kind, *position));
                return are_equal && self.keys.take_displaced() == displaced;
            }
            Step::Expire(horizon) => {
                self.keys.expire(horizon);
                self.model.expire(horizon);
                self.stored.retain(|(_, _, dot, ..)| dot.stream.incarnation.epoch >= horizon);
            }
            Step::List(number, seq, count) => {
                let after = Dot { stream: stream(number), seq };
                return self.keys.list_after(after, count) == self.model.list_after(after, count);
            }
            Step::Restart => return self.restart(),
            Step::Fill(is_full) => disk.is_full.store(is_full, Relaxed),
            Step::Break => disk.is_broken.store(true, Relaxed),
        }
        true
    }

    fn has_same_keys(&self) -> bool {
        let Pair { keys, model, .. } = self;
        let is_same = |key| {
            keys.published(&key) == model.published(&key)
                && KeyKind::ALL
                    .iter()
                    .all(|kind| keys.first((*kind, key)) == model.first((*kind, key)))
        };
        (0..KEYS).map(digest).all(is_same)
            && KeyKind::ALL
                .iter()
                .all(|kind| keys.complete_from(*kind) == model.complete_from(*kind))
    }
}

proptest! {
    /// After a failed read the agent discards the result and restarts, so only then may the two differ.
    #[test]
    fn gives_the_results_of_an_index_in_memory(
        page_entries in 1..6_u16,
        steps in prop::collection::vec(step(), 1..70),
    ) {
        let disk = Arc::new(Disk::default());
        let page_entries = NonZeroU16::new(page_entries).unwrap();
        let paging = Paging { page_entries, swap: Some(disk.clone()) };
        let (model, stored, position, seqs, skipped) = Default::default();
        let mut pair = Pair { keys: Keys::new(&paging), model, paging, stored, position, seqs, skipped };
        for step in &steps {
            let is_equal = pair.apply(step, &disk);
            if disk.has_failed.swap(false, Relaxed) {
                disk.is_broken.store(false, Relaxed);
                prop_assert!(pair.restart());
                continue;
            }
            prop_assert!(is_equal, "{step:?}");
            if matches!(step, Step::Limit(_) | Step::Expire(_)) && !disk.is_broken.load(Relaxed) {
                prop_assert!(pair.has_same_keys(), "after {step:?}");
            }
        }
        disk.is_broken.store(false, Relaxed);
        prop_assert!(pair.has_same_keys());
        pair.keys.expire(u32::MAX);
        prop_assert_eq!(disk.pages_count.load(Relaxed), 0, "expired keys still take up pages");
    }
}

#[test]
fn an_index_at_its_limit_takes_no_more_pages() {
    let disk = Arc::new(Disk::default());
    let page_entries = NonZeroU16::new(16).unwrap();
    let mut keys = Keys::new(&Paging { page_entries, swap: Some(disk.clone()) });
    for seq in 1..5_000_u64 {
        let key = numbered(seq);
        let dot = Dot { stream: stream(0), seq };
        assert_eq!(keys.insert((KeyKind::Forwarded, key), ALL, dot, (seq, 0)), []);
        keys.insert_published(key, dot, seq);
        keys.limit(500);
    }
    // Each of the three lists has pages of ten keys, and two of them have a tail of up to 100.
    assert!((130..190).contains(&disk.pages_count.load(Relaxed)), "{disk:?}");
}

impl Disk {
    /// Returns the pages that `action` reads. A repeated read would hit the page cache, and is left out.
    fn cold_reads(&self, action: impl FnOnce()) -> Vec<usize> {
        self.reads.lock().unwrap().clear();
        action();
        let mut seen = std::collections::BTreeSet::new();
        self.reads.lock().unwrap().drain(..).filter(|page| seen.insert(*page)).collect()
    }
}

fn numbered(seq: u64) -> KeyDigest {
    *Digest::of(&seq.to_le_bytes()).0.first_chunk().unwrap()
}

/// Returns an index of 10,000 keys, in pages of 20 and runs of 400. The first 3,000 are of epoch 0.
fn large_index(kind: KeyKind, position: impl Fn(u64) -> u64) -> (Keys, Arc<Disk>) {
    let disk = Arc::new(Disk::default());
    let page_entries = NonZeroU16::new(32).unwrap();
    let mut keys = Keys::new(&Paging { page_entries, swap: Some(disk.clone()) });
    for seq in 0..10_000 {
        let dot = Dot { stream: stream(if seq < 3_000 { 0 } else { 2 }), seq };
        match kind {
            KeyKind::Idempotency => keys.insert_published(numbered(seq), dot, position(seq)),
            _ => _ = keys.insert((kind, numbered(seq)), ALL, dot, (position(seq), 0)),
        }
    }
    (keys, disk)
}

#[track_caller]
fn assert_first_kept(keys: &Keys, first: u64) {
    let is_kept =
        |key| keys.first((KeyKind::Event, key)).is_some() || keys.published(&key).is_some();
    assert!((0..10_000).filter(|seq| is_kept(numbered(*seq))).eq(first..10_000));
}

#[test]
fn expiry_of_event_keys_reads_no_page() {
    let (mut keys, disk) = large_index(KeyKind::Event, |seq| seq / 10);
    assert_eq!(disk.cold_reads(|| keys.expire(1)), [0_usize; 0]);
    assert_eq!(disk.pages_count.load(Relaxed), 7_000 / 20 + 18 * 20);
    assert_first_kept(&keys, 3_000);
}

#[test]
fn displacement_reads_only_the_pages_at_its_cutoff() {
    let (mut keys, disk) = large_index(KeyKind::Event, |seq| seq / 10);
    for first in [2_105, 4_567, 7_001] {
        let reads = disk.cold_reads(|| _ = keys.limit(10_000 - first));
        // Up to three pages of each stream, and one for each key of the last batch.
        assert!(reads.len() <= 16, "{reads:?}");
        assert_first_kept(&keys, first as u64);
    }
}

#[test]
fn displacement_of_a_gap_reads_runs_forwards() {
    let (mut keys, disk) = large_index(KeyKind::Event, |_| 7);
    let reads = disk.cold_reads(|| _ = keys.limit(8_000));
    // The 20 pages of each run are written after those of its uses.
    let runs = Vec::from_iter(reads.into_iter().filter(|page| page % 40 >= 20));
    assert_eq!(runs, Vec::from_iter((0..200).filter(|page| page % 40 >= 20)));
    assert_first_kept(&keys, 2_000);
}

#[test]
fn idempotency_keys_are_counted_forwards_and_never_rewritten() {
    let (mut keys, disk) = large_index(KeyKind::Idempotency, |seq| seq / 10);
    assert_eq!(disk.cold_reads(|| keys.expire(1)), Vec::from_iter(0..160));
    assert_first_kept(&keys, 3_000);
    assert_eq!(disk.cold_reads(|| _ = keys.limit(5_000)), Vec::from_iter(140..260));
    assert_first_kept(&keys, 5_000);
    assert_eq!(disk.writes_count.load(Relaxed), 500);
}

fn dot(seq: u8) -> Dot {
    Dot {
        stream: Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() },
        seq: seq.into(),
    }
}

#[test]
fn forwarded_events_do_not_displace_event_keys() {
    let mut keys = Keys::new(&Paging::default());
    keys.insert((KeyKind::Event, [1; 16]), ALL, dot(1), (1, 0));
    for n in 2..=20 {
        keys.insert((KeyKind::Forwarded, [n; 16]), ALL, dot(n), (n.into(), 0));
        keys.insert_published([n; 16], dot(n), n.into());
        assert_eq!(keys.limit(3), []);
    }
    assert!(keys.first((KeyKind::Event, [1; 16])).is_some());
    assert!(keys.first((KeyKind::Forwarded, [17; 16])).is_none());
    assert_eq!([17, 18].map(|n| keys.published(&[n; 16])), [None, Some(dot(18))]);
    assert_eq!(KeyKind::ALL.map(|kind| keys.complete_from(kind)), [None, Some(18), Some(18)]);
    assert_eq!(keys.take_displaced().0, [0..0, 0..18, 0..18]);
    assert_eq!(keys.take_displaced().0, [0..0, 18..18, 18..18]);
    assert_eq!(keys.limit(0), [dot(1).stream]);
    keys.expire(1);
    assert_eq!(KeyKind::ALL.map(|kind| keys.complete_from(kind)), [None; 3]);
}

#[test]
fn fetched_keys_are_displaced_oldest_first() {
    let mut keys = Keys::new(&Paging::default());
    let dot = |n: u8| {
        let incarnation = Incarnation { epoch: u32::from(n > 10), boot: 0 };
        let stream = Stream { origin: NodeId([n % 2; 16]), incarnation };
        Dot { stream, seq: n.into() }
    };
    for n in 1..=50 {
        keys.insert((KeyKind::Forwarded, [n; 16]), ALL, dot(n), (7, NOT_IN_LOG));
    }
    keys.limit(30);
    let is_kept = |n: &u8| keys.first((KeyKind::Forwarded, [*n; 16])).is_some();
    assert_eq!(Vec::from_iter((1..=50).filter(is_kept)), Vec::from_iter(21..=50));
    assert!(keys.take_displaced().keeps(KeyKind::Forwarded, 7));
}

#[test]
fn keys_are_listed_in_stream_order() {
    let mut keys = Keys::new(&Paging::default());
    for n in [5, 6, 1, 2, 3, 4] {
        keys.insert((KeyKind::ALL[usize::from(n % 2)], [n; 16]), ALL, dot(n), (0, 0));
    }
    let listed: Vec<u64> = keys.list_after(dot(2), 3).iter().map(|(seq, ..)| *seq).collect();
    assert_eq!(listed, [3, 4, 5]);
}

#[test]
fn a_key_has_an_entry_for_each_copy_that_reaches_further_names() {
    let mut keys = Keys::new(&Paging::default());
    let insert = |keys: &mut Keys, kind, n: u8, channels: &[&str]| {
        let names = ChannelNames::of(channels);
        let earlier = keys.insert((kind, [1; 16]), &names, dot(n), (n.into(), 0));
        Vec::from_iter(earlier.iter().map(|first| first.position))
    };
    insert(&mut keys, KeyKind::Event, 1, &["a/staging"]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 2, &["a/prod", "a/eu"]), [1]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 3, &["b/prod"]), [1, 2]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 4, &[]), [1, 2]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 5, &["a/us"]), [1, 2, 4]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 6, &[]), [1, 2, 4]);
    // Peers get the key itself, which release 0.11 knows too.
    assert!(keys.list_after(dot(0), 9).iter().map(|(_, _, key, _)| *key).eq([[1; 16]; 6]));

    keys.limit(0);
    for n in [7, 8] {
        insert(&mut keys, KeyKind::Forwarded, n, &[&format!("a/{n}")]);
    }
    assert_eq!(insert(&mut keys, KeyKind::Forwarded, 9, &[]), [7]);
    insert(&mut keys, KeyKind::Event, 10, &["a/staging"]);
    assert_eq!(insert(&mut keys, KeyKind::Event, 11, &["a/prod"]), [10], "all were displaced");
}
