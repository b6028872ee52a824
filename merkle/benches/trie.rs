//! Benchmarks the trie against its budget and against rs_merkle: `cargo bench -p cairn-merkle`.
//!
//! Prints the time to update one of 10⁶ keys (budget: 10 µs), and the cost of diffing 10 of 10⁶ keys (budget:
//! 20 KB and 4 round trips). Fails if the diff exceeds its budget.

#![expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock")]

use std::time::{Duration, Instant};

use cairn_merkle::{Diff, Digest, Trie};
use rs_merkle::{Hasher, MerkleTree};

const KEYS: u32 = 1_000_000;
const CHANGES: u32 = 20_000;

#[derive(Clone)]
struct Blake3;

impl Hasher for Blake3 {
    type Hash = [u8; 32];

    fn hash(data: &[u8]) -> [u8; 32] {
        *blake3::hash(data).as_bytes()
    }
}

fn key(n: u32) -> Digest {
    Digest::of(&n.to_le_bytes())
}

fn value(n: u32, version: u32) -> Digest {
    Digest::of(&[n.to_le_bytes(), version.to_le_bytes()].concat())
}

/// Maps consecutive indexes to distant keys.
fn scattered(n: u32) -> u32 {
    (u64::from(n) * 2_654_435_761 % u64::from(KEYS)) as u32
}

fn main() {
    let started = Instant::now();
    let mut trie: Trie = (0..KEYS).map(|n| (key(n), value(n, 0))).collect();
    println!("build of {KEYS} keys at once: {:?}", started.elapsed());

    let updates: Vec<_> =
        (0..CHANGES).map(|n| (key(scattered(n)), value(scattered(n), 1))).collect();
    let started = Instant::now();
    for (key, value) in &updates {
        trie.insert(*key, *value);
    }
    let update = started.elapsed() / CHANGES;

    let leaves: Vec<[u8; 32]> = trie.iter().map(|(_, value)| value.0).collect();
    let started = Instant::now();
    let rebuilt = MerkleTree::<Blake3>::from_leaves(&leaves);
    let rebuild = started.elapsed();
    assert!(rebuilt.root().is_some());
    println!("rs_merkle, which rebuilds for a change: {rebuild:?}");
    let ratio = rebuild.as_secs_f64() / update.as_secs_f64();
    println!(
        "figure: trie of {KEYS} keys, one changed | {update:.1?} | rs_merkle = {ratio:.0}× | 10 µs"
    );

    let (mut round_trips_max, mut bytes_max, mut bytes_sum) = (0, 0, 0);
    const RUNS: u32 = 50;
    let mut spent = Duration::ZERO;
    for run in 0..RUNS {
        let mut theirs = trie.clone();
        for n in 0..10 {
            let n = scattered(run * 10 + n + CHANGES);
            theirs.insert(key(n), value(n, 2));
        }
        let started = Instant::now();
        let (mut diff, mut requests) = Diff::start(&trie, theirs.root());
        let (mut round_trips, mut bytes, mut found) = (0, 0, 0);
        while !requests.is_empty() {
            let summaries: Vec<_> = requests.iter().map(|prefix| theirs.summary(prefix)).collect();
            round_trips += 1;
            bytes += encoded_bytes(&requests) + encoded_bytes(&summaries);
            let step = diff.handle(&trie, &summaries).expect("an honest replica");
            assert!(!step.done || step.exact);
            found += step.differs.len();
            requests = step.ask;
        }
        spent += started.elapsed();
        assert_eq!(found, 10);
        round_trips_max = round_trips_max.max(round_trips);
        bytes_max = bytes_max.max(bytes);
        bytes_sum += bytes;
    }
    println!(
        "mean of {RUNS} diffs: {} bytes, {:?} of both sides' time",
        bytes_sum / RUNS as usize,
        spent / RUNS
    );
    println!(
        "figure: diff of two such tries, 10 keys differ | {round_trips_max} round trips, \
         {bytes_max} B | 4, 20 KB"
    );
    assert!(round_trips_max <= 4 && bytes_max <= 20_000, "over budget");
}

fn encoded_bytes<T: serde::Serialize>(value: &T) -> usize {
    postcard::to_vec(value).expect("plain data encodes").len()
}
