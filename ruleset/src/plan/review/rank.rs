//! Orders differences by their size, and chooses those that a view shows at once.

use crate::plan::Detail;

/// The size of a change, the same for a doubling as for a halving. One from or to zero is the largest.
pub(in crate::plan) fn factor(old: f64, new: f64) -> f64 {
    let ratio = new / old;
    if ratio > 0.0 { ratio.max(1.0 / ratio) } else { f64::INFINITY }
}

/// Sorts by the change of the number that begins each value, the largest first. Details that have no two
/// numbers stay in front.
pub(super) fn largest_first(details: &mut [Detail]) {
    let size = |detail: &Detail| {
        let number = |text: &Option<String>| text.as_ref()?.split(' ').next()?.parse::<f64>().ok();
        let numbers = number(&detail.old).zip(number(&detail.new));
        numbers.map_or(f64::INFINITY, |(old, new)| if old == new { 1.0 } else { factor(old, new) })
    };
    details.sort_by(|a, b| size(b).total_cmp(&size(a)));
}

/// Orders a loot table's edits so that the first `count` include changed, removed and added entries.
pub(super) fn edits(details: Vec<Detail>, count: usize) -> Vec<Detail> {
    let mut lists = vec![Vec::new(); 4];
    for one in details {
        let at = match (&one.old, &one.new) {
            (None, Some(_)) => 3,
            (Some(_), None) => 2,
            _ => usize::from(!one.what.ends_with(": weight")),
        };
        lists[at].push(one);
    }
    largest_first(&mut lists[0]);
    share(lists, count)
}

/// Joins the lists so that each has an equal share of the first `count` items: a thousand added rows must not
/// displace one changed price. Those items stay grouped.
pub(in crate::plan) fn share<T>(mut lists: Vec<Vec<T>>, count: usize) -> Vec<T> {
    let ranks =
        lists.iter().enumerate().flat_map(|(at, list)| (0..list.len()).zip(std::iter::repeat(at)));
    let mut ranks = Vec::from_iter(ranks);
    ranks.sort_unstable();
    ranks.truncate(count);
    let mut all = Vec::new();
    for (at, list) in lists.iter_mut().enumerate() {
        all.extend(list.drain(..ranks.iter().filter(|(_, of)| *of == at).count()));
    }
    all.extend(lists.into_iter().flatten());
    all
}
