//! A line diff whose time and memory are bounded without a clock, so equal texts give equal diffs.
//!
//! The first attempt is Myers' algorithm ("An O(ND) Difference Algorithm and Its Variations", 1986) with a
//! work budget. If that runs out, lines that occur once in each text become anchors, as in patience diff,
//! and the gaps between them are compared separately. A gap that is still too expensive counts as replaced:
//! the diff stays correct, but is longer than necessary.
//!
//! The only limit that `similar` accepts is a deadline. Without one, its work on a shuffled file grows faster than
//! the file's size, and a large file would stall a review.

use std::ops::Range;

/// Maximum number of lines from the first difference to the last. A longer span counts as replaced.
const LINES_MAX: usize = 2_000_000;
/// Maximum edit distance for one run of Myers' algorithm, whose memory use is quadratic in it.
const DISTANCE_MAX: usize = 2_048;
/// Line comparisons that each of the two attempts may make, plus one for each byte.
const WORK_BASE: usize = 100_000;

/// The replacement of some whole lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) old: Range<usize>,
    pub(super) new: Range<usize>,
}

/// The lines of a text, with their line breaks.
pub(super) fn lines(text: &str) -> std::str::SplitInclusive<'_, char> {
    text.split_inclusive('\n')
}

pub(super) fn line_count(text: &str) -> usize {
    let breaks = text.bytes().filter(|byte| *byte == b'\n').count();
    breaks + usize::from(!text.is_empty() && !text.ends_with('\n'))
}

/// The edits that turn `old` into `new`, as ascending byte ranges.
pub(super) fn edits(old: &str, new: &str) -> Vec<Edit> {
    let span = changed_span(old, new);
    let (old, new) = (&old[span.old.clone()], &new[span.new.clone()]);
    if old.is_empty() && new.is_empty() {
        return Vec::new();
    }
    if old.is_empty() || new.is_empty() || line_count(old).max(line_count(new)) > LINES_MAX {
        return vec![span];
    }
    let (a, b): (Vec<&str>, Vec<&str>) = (lines(old).collect(), lines(new).collect());
    let budget = WORK_BASE + old.len() + new.len();
    let mut found = myers(&a, &b, &mut { budget }).unwrap_or_else(|| anchored_diff(&a, &b, budget));
    to_bytes(found.iter_mut().map(|edit| &mut edit.old), &a, span.old.start);
    to_bytes(found.iter_mut().map(|edit| &mut edit.new), &b, span.new.start);
    found
}

/// Returns the byte ranges left after trimming the common leading and trailing lines.
fn changed_span(old: &str, new: &str) -> Edit {
    let length = |(a, b): (&str, &str)| (a == b).then_some(a.len());
    let start: usize = lines(old).zip(lines(new)).map_while(length).sum();
    let ends = lines(&old[start..]).rev().zip(lines(&new[start..]).rev());
    let tail: usize = ends.map_while(length).sum();
    Edit { old: start..old.len() - tail, new: start..new.len() - tail }
}

/// Converts ascending ranges of lines to ranges of bytes; the first line is at `offset`.
fn to_bytes<'r>(
    ranges: impl Iterator<Item = &'r mut Range<usize>>,
    lines: &[&str],
    mut offset: usize,
) {
    let mut line = 0;
    for bound in ranges.flat_map(|range| [&mut range.start, &mut range.end]) {
        offset += lines[line..*bound].iter().map(|line| line.len()).sum::<usize>();
        line = std::mem::replace(bound, offset);
    }
}

/// The shortest diff, in ranges of lines; `None` if it is over `budget` or [`DISTANCE_MAX`].
fn myers(a: &[&str], b: &[&str], budget: &mut usize) -> Option<Vec<Edit>> {
    // `rounds[d][i]` is the furthest position in `a` after `i` removals and `d - i` additions.
    let mut rounds: Vec<Vec<usize>> = Vec::new();
    for distance in 0..=DISTANCE_MAX {
        let mut round = Vec::with_capacity(distance + 1);
        for removed in 0..=distance {
            let x = rounds.last().map_or(0, |before| step(before, removed).0);
            let y = x + distance - 2 * removed;
            let rests = a.get(x..).unwrap_or(&[]).iter().zip(b.get(y..).unwrap_or(&[]));
            let equal = rests.take_while(|(a, b)| a == b).count();
            let Some(left) = budget.checked_sub(1 + equal) else {
                *budget = 0;
                return None;
            };
            *budget = left;
            if (x + equal, y + equal) == (a.len(), b.len()) {
                return Some(backtrack(&rounds, removed));
            }
            round.push(x + equal);
        }
        rounds.push(round);
    }
    None
}

/// The position in `a` after the best step to `removed` removals, and whether that step is a removal.
fn step(before: &[usize], removed: usize) -> (usize, bool) {
    let by_removal = removed.checked_sub(1).map(|fewer| before[fewer] + 1);
    match (before.get(removed), by_removal) {
        (Some(&x), Some(other)) if x >= other => (x, false),
        (_, Some(x)) => (x, true),
        (_, None) => (before[0], false),
    }
}

fn backtrack(rounds: &[Vec<usize>], mut removed: usize) -> Vec<Edit> {
    let mut found: Vec<Edit> = Vec::new();
    for before in rounds.iter().rev() {
        let (x, is_removal) = step(before, removed);
        let y = x + before.len() - 2 * removed;
        let (from_x, from_y) = if is_removal { (x - 1, y) } else { (x, y - 1) };
        match found.last_mut().filter(|next| (next.old.start, next.new.start) == (x, y)) {
            Some(next) => (next.old.start, next.new.start) = (from_x, from_y),
            None => found.push(Edit { old: from_x..x, new: from_y..y }),
        }
        removed -= usize::from(is_removal);
    }
    found.reverse();
    found
}

/// A diff in ranges of lines that keeps the [`anchors`].
fn anchored_diff(a: &[&str], b: &[&str], mut budget: usize) -> Vec<Edit> {
    let (mut found, mut from) = (Vec::new(), (0, 0));
    for (x, y) in anchors(a, b).into_iter().chain([(a.len(), b.len())]) {
        let (old, new) = (&a[from.0..x], &b[from.1..y]);
        if old != new {
            let inner = match old.is_empty() || new.is_empty() {
                true => None,
                false => myers(old, new, &mut budget),
            };
            let replaced = || vec![Edit { old: 0..old.len(), new: 0..new.len() }];
            found.extend(inner.unwrap_or_else(replaced).into_iter().map(|edit| Edit {
                old: from.0 + edit.old.start..from.0 + edit.old.end,
                new: from.1 + edit.new.start..from.1 + edit.new.end,
            }));
        }
        from = (x + 1, y + 1);
    }
    found
}

/// The positions of the longest sequence of lines that occur once in each text and in the same order.
fn anchors(a: &[&str], b: &[&str]) -> Vec<(usize, usize)> {
    let line = |at: &u32| a.get(*at as usize).unwrap_or_else(|| &b[*at as usize - a.len()]);
    let mut sorted: Vec<u32> = (0..(a.len() + b.len()) as u32).collect();
    sorted.sort_by_key(line);
    let mut pairs: Vec<(usize, usize)> = sorted
        .chunk_by(|x, y| line(x) == line(y))
        .filter_map(|equal| match *equal {
            [x, y] if (x as usize) < a.len() => {
                Some((x as usize, (y as usize).checked_sub(a.len())?))
            }
            _ => None,
        })
        .collect();
    pairs.sort_unstable();
    // `ends[n]` is the pair that ends an ascending sequence of `n + 1` pairs at the lowest position.
    let (mut ends, mut previous) = (Vec::<usize>::new(), Vec::with_capacity(pairs.len()));
    for (at, (_, y)) in pairs.iter().enumerate() {
        let length = ends.partition_point(|end| pairs[*end].1 < *y);
        previous.push(length.checked_sub(1).map(|shorter| ends[shorter]));
        match ends.get_mut(length) {
            Some(end) => *end = at,
            None => ends.push(at),
        }
    }
    let backwards = std::iter::successors(ends.last().copied(), |at| previous[*at]);
    let mut found: Vec<_> = backwards.map(|at| pairs[at]).collect();
    found.reverse();
    found
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Checks that the diff produces `new`, and returns the numbers of added and removed lines.
    fn check_diff(old: &str, new: &str) -> (usize, usize) {
        let (mut patched, mut at, mut totals) = (String::new(), 0, (0, 0));
        for edit in edits(old, new) {
            patched += &old[at..edit.old.start];
            patched += &new[edit.new.clone()];
            at = edit.old.end;
            totals = (totals.0 + line_count(&new[edit.new]), totals.1 + line_count(&old[edit.old]));
        }
        assert!(patched + &old[at..] == new, "the edits do not produce the new text");
        totals
    }

    fn common_length(a: &[&str], b: &[&str]) -> usize {
        let mut row = vec![0; b.len() + 1];
        for line in a {
            let above = row.clone();
            for (at, other) in b.iter().enumerate() {
                row[at + 1] =
                    (above[at] + usize::from(line == other)).max(above[at + 1]).max(row[at]);
            }
        }
        row[b.len()]
    }

    proptest! {
        #[test]
        fn small_diffs_are_correct_and_shortest(old in "[aé\n\n]{0,40}", new in "[aé\n\n]{0,40}") {
            let (a, b): (Vec<_>, Vec<_>) = (lines(&old).collect(), lines(&new).collect());
            let common = common_length(&a, &b);
            prop_assert_eq!(check_diff(&old, &new), (b.len() - common, a.len() - common));
        }

        #[test]
        fn anchored_diffs_are_correct_at_any_budget(
            old in "([a-p]\n){0,16}", new in "([a-p]\n){0,16}", budget in 0_usize..40,
        ) {
            let (a, b): (Vec<_>, Vec<_>) = (lines(&old).collect(), lines(&new).collect());
            let mut patched = a.clone();
            for edit in anchored_diff(&a, &b, budget).into_iter().rev() {
                patched.splice(edit.old, b[edit.new].iter().copied());
            }
            prop_assert_eq!(patched, b);
        }
    }

    #[test]
    fn large_diffs_have_exact_totals() {
        let text = |line: &dyn Fn(usize) -> String| (0..20_000).map(line).collect::<String>();
        let old = text(&|n| format!("line {n}\n"));
        let halved = text(&|n| format!("{} {n}\n", ["line", "other"][n % 2]));
        assert_eq!(check_diff(&old, &halved), (10_000, 10_000));
        assert_eq!(check_diff(&old, &text(&|n| format!("other {n}\n"))), (20_000, 20_000));
        let tiles = |gap: usize| text(&|n| format!("{}\n", if n % gap == 9 { 7 } else { n % 3 }));
        assert_eq!(check_diff(&tiles(1), &tiles(5_000)), (4, 4), "no line is unique");
    }
}
