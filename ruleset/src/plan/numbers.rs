//! Compares two values by their numbers: a number with a number, and two lists item by item.

use super::params::same_value;
use crate::amounts::factor;
use crate::content::Cell;
use crate::ir::DECIMAL_ONE;

/// The most pairs of items that an alignment tries. Longer lists are compared by position.
const PAIRS_MAX: usize = 4_000_000;
/// The cost of changing an item, if inserting or removing one costs 1. Below 1, a list whose items have all risen is
/// not taken for a shifted one just because some values occur in both.
const CHANGE_COST: f32 = 0.75;
/// The most by which a larger change costs more. It only decides which of several changed items is the inserted one.
const SIZE_COST: f32 = 0.01;

/// A changed value, or a changed, inserted or removed item of a list.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step<'a> {
    /// The item's number from 1: in the new list, unless it was removed.
    pub(super) item: Option<usize>,
    pub(super) old: Option<Cell<'a>>,
    pub(super) new: Option<Cell<'a>>,
}

impl Step<'_> {
    /// `None` unless both sides are numbers, or both are durations.
    pub(super) fn factor(self) -> Option<f64> {
        let number = |cell| match cell {
            Cell::Int(raw) => Some((raw as f64, false)),
            Cell::Decimal(raw) => Some((raw as f64 / DECIMAL_ONE as f64, false)),
            Cell::Duration(raw) => Some((raw as f64, true)),
            _ => None,
        };
        let ((old, was_duration), (new, is_duration)) = (number(self.old?)?, number(self.new?)?);
        (was_duration == is_duration).then(|| factor(old, new))
    }
}

pub(super) fn steps<'a>(old: Cell<'a>, new: Cell<'a>) -> Vec<Step<'a>> {
    match (old, new) {
        (Cell::List(old), Cell::List(new)) => align(&Vec::from_iter(old), &Vec::from_iter(new)),
        _ => vec![Step { item: None, old: Some(old), new: Some(new) }],
    }
}

/// The largest factor among some steps.
pub(super) fn largest(steps: &[Step<'_>]) -> Option<f64> {
    steps.iter().filter_map(|step| step.factor()).reduce(f64::max)
}

/// Finds the cheapest edit, in which a removal and an insertion at one place are a change.
fn align<'a>(old: &[Cell<'a>], new: &[Cell<'a>]) -> Vec<Step<'a>> {
    let is_same = |(a, b): &(&Cell<'_>, &Cell<'_>)| same_value(**a, **b);
    let start = old.iter().zip(new).take_while(is_same).count();
    let (old, new) = (&old[start..], &new[start..]);
    let end = old.iter().rev().zip(new.iter().rev()).take_while(is_same).count();
    let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);

    let change = |a: usize, b: usize| match same_value(old[a], new[b]) {
        true => 0.0,
        false => {
            let size = Step { item: None, old: Some(old[a]), new: Some(new[b]) }.factor();
            CHANGE_COST + SIZE_COST * (1.0 - 1.0 / size.unwrap_or(1.0) as f32)
        }
    };
    // The cost of editing the rest of both lists, from each pair of positions.
    let (width, is_aligned) = (new.len() + 1, old.len().saturating_mul(new.len()) <= PAIRS_MAX);
    let mut costs = vec![0.0_f32; if is_aligned { (old.len() + 1) * width } else { 0 }];
    for at in (0..costs.len()).rev() {
        let (a, b) = (at / width, at % width);
        costs[at] = match a < old.len() && b < new.len() {
            true => (change(a, b) + costs[at + width + 1])
                .min(1.0 + costs[at + width].min(costs[at + 1])),
            false => (old.len() - a + new.len() - b) as f32,
        };
    }

    let (mut steps, mut a, mut b) = (Vec::new(), 0, 0);
    while a < old.len() || b < new.len() {
        let (mut prev, mut curr, at) = (old.get(a).copied(), new.get(b).copied(), a * width + b);
        if prev.is_some()
            && curr.is_some()
            && is_aligned
            && costs[at] < change(a, b) + costs[at + width + 1]
        {
            let skipped = if costs[at + width] < costs[at + 1] { &mut curr } else { &mut prev };
            *skipped = None;
        }
        if prev.zip(curr).is_none_or(|(prev, curr)| !same_value(prev, curr)) {
            let item = Some(start + 1 + if curr.is_some() { b } else { a });
            steps.push(Step { item, old: prev, new: curr });
        }
        (a, b) = (a + usize::from(prev.is_some()), b + usize::from(curr.is_some()));
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edit(old: &[i64], new: &[i64]) -> Vec<String> {
        let [old, new] = [old, new].map(|all| Vec::from_iter(all.iter().copied().map(Cell::Int)));
        let text = |cell: Option<Cell<'_>>| cell.map(|cell| cell.to_string()).unwrap_or_default();
        let steps = align(&old, &new).into_iter();
        steps
            .map(|one| format!("{}:{}>{}", one.item.unwrap(), text(one.old), text(one.new)))
            .collect()
    }

    #[test]
    fn lists_are_aligned_before_they_are_compared() {
        assert_eq!(edit(&[10, 100, 1000], &[1, 10, 100, 1000]), ["1:>1"]);
        assert_eq!(edit(&[1, 10, 100, 1000], &[1, 100, 1000]), ["2:10>"]);
        assert_eq!(edit(&[1, 10, 100], &[1, 100, 100]), ["2:10>100"]);
        assert_eq!(
            edit(&[10, 100, 1000], &[1, 11, 110, 1100]),
            ["1:>1", "2:10>11", "3:100>110", "4:1000>1100"]
        );
        assert_eq!(edit(&[], &[5]), ["1:>5"]);
    }

    #[test]
    fn a_list_whose_items_have_all_risen_is_compared_by_position() {
        for length in [60, 3_000] {
            let old = Vec::from_iter((10..10 + length).map(|step| step * 10));
            let mut new = Vec::from_iter(old.iter().map(|value| value / 10 * 11));
            new[55] *= 1_000;
            let steps = edit(&old, &new);
            assert_eq!((steps.len(), &*steps[55]), (old.len(), "56:650>715000"));
        }
    }
}
