//! Fuzzes images with valid checksums: if an image opens, every accessor must succeed.

use cairn_merkle::Digest;

use crate::image::{CHECKED_FROM, Image};
use crate::scope::{Origin, Scope};

/// Size of the checksum, which directly precedes the bytes that it covers.
const CHECKSUM_BYTES: usize = 32;
/// Offset of the file's length.
const LENGTH_AT: usize = CHECKED_FROM - CHECKSUM_BYTES - 8;

/// Fixes up the length and checksum so that the input gets past them, then opens and traverses the image.
pub(super) fn run(bytes: &[u8]) {
    let mut bytes = bytes.to_vec();
    let length = (bytes.len() as u64).to_le_bytes();
    let Some(sum) = bytes.get(CHECKED_FROM..).map(Digest::of) else {
        assert!(Image::open(bytes.as_slice()).is_err(), "shorter than the header");
        return;
    };
    bytes[LENGTH_AT..LENGTH_AT + 8].copy_from_slice(&length);
    bytes[CHECKED_FROM - CHECKSUM_BYTES..CHECKED_FROM].copy_from_slice(&sum.0);
    if let Ok(image) = Image::open(bytes.as_slice()) {
        walk(&image);
    }
}

/// Calls every accessor. None may fail or go out of bounds on a validated image.
fn walk(image: &Image<&[u8]>) {
    for param in image.params() {
        assert_eq!(image.param_index(param.name), Some(param.index), "found by its name");
        assert_eq!(image.param(param.index), Some(param));
    }
    let unscoped = image.page(&Scope::default());
    assert_eq!(unscoped.values, image.params().map(|param| param.default).collect::<Vec<_>>());
    assert!(unscoped.origins.iter().all(|origin| *origin == Origin::Default));
    for entry in image.overrides() {
        let owned = |name: Option<&str>| name.map(str::to_owned);
        let scope = Scope { zone: owned(entry.zone), shard: owned(entry.shard) };
        let (page, at) = (image.page(&scope), usize::from(entry.param));
        assert_eq!((page.values[at], page.origins[at]), (entry.value, scope.origin()), "{scope}");
        assert_eq!(page.key, image.page_key(&scope));
    }
    for index in 0..image.trigger_count() as u16 {
        assert!(image.trigger(index).is_some());
        assert!(image.fields(index).count() <= crate::limits::FIELDS_MAX);
    }
    assert_eq!(image.counters().count(), image.counter_count());
    assert_eq!(image.timers().count(), image.timer_count());
    for index in 0..image.table_count() as u16 {
        assert!(image.table(index).is_some());
        assert_eq!(image.entries(index).count(), image.table(index).map_or(0, |t| t.entry_count));
    }
    for index in 0..image.enum_count() as u16 {
        assert!(image.enum_name(index).is_some());
        assert!(image.enum_values(index).count() <= crate::limits::ENUM_VALUES_MAX);
    }
    assert_eq!(image.fragments().count(), image.fragment_count());
    for fragment in image.fragments() {
        assert!(fragment.meta().is_ok(), "`{}`", fragment.name);
        let _ = fragment.wasm.len();
    }
}
