//! Delta encoding: content expressed as copies from a base that both sides have, plus new bytes.
//!
//! A patch is a list of [`Step`]s. The receiver verifies the result by its digest or signature, so
//! a bad patch is no worse than any other bad response.

use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

/// Match window in bytes. Shorter moved ranges are sent as literals.
const WINDOW: usize = 8;
/// Distance in bytes between indexed windows of the base.
const STRIDE: usize = 4;
/// Maximum number of matching windows to extend.
const CANDIDATES_MAX: usize = 4;
/// Minimum length of an in-place match that justifies a copy step.
const IN_PLACE_MATCH_MIN: usize = 4;

/// Literal bytes, followed by a copy from the base.
#[derive(Serialize, Deserialize)]
struct Step<'a> {
    new: &'a [u8],
    /// Start of the copy, relative to the end of the previous copy.
    offset: i64,
    count: u64,
}

/// Computes a patch from `base` to `new`. O(n log n) in their lengths.
pub(crate) fn between(base: &[u8], new: &[u8]) -> Vec<u8> {
    let windows = windows(base);
    let (mut patch, mut copied_to, mut emitted, mut at) = (Vec::new(), 0, 0, 0);
    while at < new.len() {
        let Some((mut from, mut count)) =
            find_match(base, &windows, copied_to + at - emitted, &new[at..])
        else {
            at += 1;
            continue;
        };
        // Extend the match backwards.
        while at > emitted && from > 0 && base[from - 1] == new[at - 1] {
            (from, at, count) = (from - 1, at - 1, count + 1);
        }
        push_step(&mut patch, &new[emitted..at], (copied_to, from), count);
        (copied_to, at) = (from + count, at + count);
        emitted = at;
    }
    if emitted < new.len() {
        push_step(&mut patch, &new[emitted..], (copied_to, copied_to), 0);
    }
    patch
}

fn push_step(patch: &mut Vec<u8>, new: &[u8], (copied_to, from): (usize, usize), count: usize) {
    let signed = |at: usize| i64::try_from(at).unwrap_or(i64::MAX);
    let step = Step { new, offset: signed(from) - signed(copied_to), count: count as u64 };
    // Writing to memory cannot fail.
    *patch = postcard::serialize_with_flavor(&step, std::mem::take(patch)).unwrap_or_default();
}

/// Returns the windows of `base` with their offsets, sorted by content.
fn windows(base: &[u8]) -> Vec<([u8; WINDOW], usize)> {
    let offsets = (0..base.len()).step_by(STRIDE);
    let mut windows: Vec<_> =
        offsets.filter_map(|at| Some((*base[at..].first_chunk::<WINDOW>()?, at))).collect();
    windows.sort_unstable();
    windows
}

/// Returns the offset and length of a match in `base` for a prefix of `new`. Tries `expected` first, which
/// assumes an in-place edit, then takes the longest match among a few equal windows.
fn find_match(
    base: &[u8],
    windows: &[([u8; WINDOW], usize)],
    expected: usize,
    new: &[u8],
) -> Option<(usize, usize)> {
    let common = |from: usize| {
        let rest = base.get(from..).unwrap_or_default();
        rest.iter().zip(new).take_while(|(a, b)| a == b).count()
    };
    let continued = common(expected);
    if continued >= IN_PLACE_MATCH_MIN {
        return Some((expected, continued));
    }
    let window = new.first_chunk::<WINDOW>()?;
    let first = windows.partition_point(|(other, _)| other < window);
    let equal =
        windows[first..].iter().take(CANDIDATES_MAX).take_while(|(other, _)| other == window);
    equal.map(|(_, from)| (*from, common(*from))).max_by_key(|(_, count)| *count)
}

/// Applies `patch` to `base`. Returns `None` if the patch is malformed, does not fit `base`, or yields more
/// than `bytes_max`.
pub(crate) fn apply(base: &[u8], mut patch: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let (mut new, mut copied_to) = (Vec::new(), 0_i64);
    while !patch.is_empty() {
        let (step, rest) = decode::take_from_bytes::<Step<'_>>(patch).ok()?;
        let from = copied_to.checked_add(step.offset)?;
        copied_to = from.checked_add(i64::try_from(step.count).ok()?)?;
        let copied = base.get(usize::try_from(from).ok()?..usize::try_from(copied_to).ok()?)?;
        if new.len() + step.new.len() + copied.len() > bytes_max {
            return None;
        }
        new.extend_from_slice(step.new);
        new.extend_from_slice(copied);
        patch = rest;
    }
    // Patched statuses are kept for every member, so spare capacity would add up.
    new.shrink_to_fit();
    Some(new)
}

/// Appends a patch's literal bytes to `into`, for use as a dictionary for later patches.
pub(crate) fn append_literals(mut patch: &[u8], into: &mut Vec<u8>) {
    while let Ok((step, rest)) = decode::take_from_bytes::<Step<'_>>(patch) {
        into.extend_from_slice(step.new);
        patch = rest;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn small_edit_yields_small_patch() {
        let old: Vec<u8> = (0..5_000_u32).flat_map(|n| (n * n).to_le_bytes()).collect();
        let mut new = old.clone();
        (new[7_000], new[12_345]) = (1, 2);
        new.splice(100..101, *b"longer than before");
        let patch = between(&old, &new);
        assert_eq!(apply(&old, &patch, new.len()), Some(new.clone()));
        assert!(patch.len() < 50, "{} bytes", patch.len());
        assert_eq!(apply(&old, &patch, new.len() - 1), None, "longer than allowed");
        assert_eq!(apply(&old[..9_000], &patch, new.len()), None, "wrong base");
    }

    proptest! {
        #[test]
        fn patch_round_trips(
            old in proptest::collection::vec(0..4_u8, 0..200),
            new in proptest::collection::vec(0..4_u8, 0..200),
            cut in 0..200_usize,
        ) {
            let moved = [&new[..], &old[cut.min(old.len())..], &old[..]].concat();
            for new in [&new, &moved] {
                let patch = between(&old, new);
                prop_assert_eq!(&apply(&old, &patch, new.len()).unwrap(), new);
            }
            // Arbitrary input must not panic.
            let _ = apply(&old, &new, 1_000);
            append_literals(&new, &mut Vec::new());
        }
    }
}
