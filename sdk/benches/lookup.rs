//! Benchmarks a lookup by key in a data table of 100,000 rows, against a `HashMap` of the same rows.
//!
//! `cargo xtask bench lookup`. Each lookup finds the table by name, finds the row and reads one number; the
//! keys come in random order. The run fails if a ratio is over its budget.

#![expect(clippy::disallowed_methods, reason = "a bench runs in real time")]
#![expect(clippy::disallowed_types, reason = "`HashMap` is the baseline")]

use std::collections::{BTreeMap, HashMap};
use std::hint::black_box;
use std::time::Instant;

use cairn_bundle::content::{CellType, Column, Datum, Draft, Kind, TableDef, chunk};
use cairn_bundle::manifest::{FragmentEntry, FragmentKind, MANIFEST_FORMAT, Manifest};
use cairn_bundle::meta::{self, LootTables, Params, Schema, Segment as _, Timers};
use cairn_bundle::{image, inclusion};
use cairn_merkle::Digest;
use cairn_sdk::{Key, Version};

const ROWS: i64 = 100_000;
const ROUNDS: usize = 30;
const RATIO_MAX: f64 = 3.0;
const DAMAGE: usize = 3;

/// A row as a game would declare it.
struct Item {
    damage: i64,
    _texts: [String; 2],
}

fn number(row: i64) -> i64 {
    1_000_000 + row * 7
}

fn name(row: i64) -> String {
    format!("{}_{row:06}", ["armor", "potion", "ring", "sword"][row as usize % 4])
}

fn description(row: i64) -> String {
    "An item of the old kingdom. ".repeat(4 + row as usize % 5)
}

/// Two tables of the same rows, one by text key and one by int key.
fn content() -> Vec<u8> {
    let columns = vec![
        Column::new("name", CellType::new(Kind::Text)),
        Column::new("number", CellType::new(Kind::Int)),
        Column::new("description", CellType::new(Kind::Text)),
        Column::new("damage", CellType::new(Kind::Int).within(0, 5_000)),
    ];
    let row = |row| {
        let (name, description) = (Datum::Text(name(row)), Datum::Text(description(row)));
        vec![name, Datum::Raw(number(row)), description, Datum::Raw(row % 5_000)]
    };
    let (rows, mut draft) = (Vec::from_iter((0..ROWS).map(row)), Draft::default());
    for (table, key) in [("by_name", 0), ("by_number", 1)] {
        draft.add_table(TableDef::new(table, columns.clone(), key), &rows).expect("valid rows");
    }
    draft.encode().expect("valid content")
}

/// A version with content and no rules. It is built without the compiler, which takes minutes to optimise.
fn version(content: &[u8]) -> Version {
    let schema = Schema {
        ruleset: "game".into(),
        dialect: 1,
        context: "game@1".into(),
        symbols: Vec::new(),
        enums: Vec::new(),
        params: Vec::new(),
        triggers: Vec::new(),
        counters: Vec::new(),
    };
    let params = Params { values: Vec::new(), scopes: Vec::new(), overrides: Vec::new() };
    let timers = Timers { timers: Vec::new() };
    let (mut fragments, mut blobs) = (Vec::new(), BTreeMap::new());
    for (name, kind, bytes) in [
        ("loot", FragmentKind::Loot, LootTables { tables: Vec::new() }.encode()),
        ("params", FragmentKind::Params, params.encode()),
        ("schema", FragmentKind::Schema, schema.encode()),
        ("timers", FragmentKind::Timers, timers.encode()),
    ] {
        let (digest, length_bytes) = (Digest::of(&bytes), bytes.len() as u32);
        fragments.push(FragmentEntry { name: name.into(), kind, digest, length_bytes });
        blobs.insert(digest, bytes);
    }
    let mut manifest = Manifest {
        format: MANIFEST_FORMAT,
        context_hash: meta::context_hash(&schema, &timers),
        ruleset: schema.ruleset,
        version: "1.0.0".into(),
        language: 1,
        context: schema.context,
        root: inclusion::root(&fragments),
        fragments,
        strings: Vec::new(),
        provenance: Default::default(),
    };
    chunk::attach(content, &mut manifest, &mut blobs).expect("a bundle within the limits");
    let image = image::build(&manifest, &|digest| blobs.get(digest).cloned()).expect("an image");
    Version::open(1, image).expect("a version")
}

/// The nanoseconds per key of one pass over all keys.
fn time<K>(keys: &[K], damage: impl Fn(&K) -> Option<i64>) -> f64 {
    let started = Instant::now();
    let sum: Option<i64> = keys.iter().map(|key| damage(black_box(key))).sum();
    let elapsed = started.elapsed();
    assert_eq!(sum, Some((0..ROWS).map(|row| row % 5_000).sum()), "the wrong rows were found");
    elapsed.as_secs_f64() * 1e9 / keys.len() as f64
}

/// Returns the ratio of the best rounds.
fn compare<K: Eq + std::hash::Hash>(
    key_type: &str,
    (version, table): (&Version, &str),
    key_of: impl Fn(i64) -> K,
    borrow: impl Fn(&K) -> Key<'_>,
) -> f64 {
    let item = |row| Item { damage: row % 5_000, _texts: [name(row), description(row)] };
    let map: HashMap<K, Item> = (0..ROWS).map(|row| (key_of(row), item(row))).collect();
    let mut order = Vec::from_iter(0..ROWS);
    order.sort_by_cached_key(|row| Digest::of(&row.to_le_bytes()));
    let keys = Vec::from_iter(order.into_iter().map(key_of));
    let in_table =
        |key: &K| version.data_table(black_box(table)).ok()?.row(borrow(key))?.cell(DAMAGE)?.raw();
    let (mut ours, mut baseline) = (f64::MAX, f64::MAX);
    for _ in 0..ROUNDS {
        // The first of two passes warms the caches.
        ours = (0..2).map(|_| time(&keys, in_table)).fold(ours, f64::min);
        baseline =
            (0..2).map(|_| time(&keys, |key| Some(map.get(key)?.damage))).fold(baseline, f64::min);
    }
    let ratio = ours / baseline;
    println!(
        "figure: a cell by {key_type} key, of {ROWS} rows | {ours:.0} ns | `HashMap` = {:.2}× | {:.0} % of `HashMap`",
        baseline / ours,
        RATIO_MAX * 100.0
    );
    ratio
}

fn main() {
    let version = version(&content());
    let text = compare("text", (&version, "by_name"), name, |key| Key::Text(key));
    let int = compare("int", (&version, "by_number"), number, |key| Key::Int(*key));
    assert!(text <= RATIO_MAX && int <= RATIO_MAX, "a lookup is over its budget");
}
