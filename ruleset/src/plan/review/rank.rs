//! Orders differences by their size, and chooses those that a view shows at once.

use crate::plan::model::{Aspect, Sense};

/// Sorts weights and odds by their change, the largest first. Their cause stays in front.
pub(super) fn largest_first(details: &mut [Aspect]) {
    let size = |detail: &Aspect| match detail.sense {
        Sense::Weight(factor) | Sense::Share { factor, .. } | Sense::Odds(factor) => factor,
        Sense::OddsUnknown => 0.0,
        _ => f64::INFINITY,
    };
    details.sort_by(|a, b| size(b).total_cmp(&size(a)));
}

/// Orders a loot table's edits so that the first `count` include changed, removed and added entries.
pub(super) fn edits(details: Vec<Aspect>, count: usize) -> Vec<Aspect> {
    let mut lists = vec![Vec::new(); 4];
    for one in details {
        let at = match (&one.old, &one.new) {
            (None, Some(_)) => 3,
            (Some(_), None) => 2,
            _ => usize::from(!matches!(one.sense, Sense::Weight(_))),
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
