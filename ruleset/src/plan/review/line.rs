//! One line of a review.

use super::rank;
use crate::amounts::Amount;
use crate::content::Cell;
use crate::plan::Detail;
use crate::plan::numbers::{self, Step};

/// A reader compares lists up to this length at a glance.
const SHORT_LIST: usize = 6;

/// A detail, with what a view needs to present it.
#[derive(Clone, Debug)]
pub struct Line {
    /// Its texts are whole. A view shortens them.
    pub detail: Detail,
    /// The largest factor by which one of its numbers changes.
    pub factor: Option<f64>,
    /// The changed items of a long list, the largest change first.
    pub items: Vec<Line>,
    /// Whether it takes effect at once, or is probably not what its author meant.
    pub is_urgent: bool,
    /// Whether its values are a timer's schedules.
    pub is_schedule: bool,
}

impl Line {
    pub fn of(detail: Detail) -> Line {
        Line { detail, factor: None, items: Vec::new(), is_urgent: false, is_schedule: false }
    }

    pub fn of_amount(amount: &Amount) -> Line {
        let [old, new] = amount.texts();
        Line { factor: Some(amount.factor()), ..Line::of(Detail::changed(&amount.name, old, new)) }
    }

    pub(in crate::plan) fn of_values(detail: Detail, old: Cell<'_>, new: Cell<'_>) -> Line {
        let steps = numbers::steps(old, new);
        let is_long =
            [old, new].into_iter().filter_map(Cell::list).any(|list| list.count() > SHORT_LIST);
        let item = |step: &Step<'_>| {
            let [old, new] = [step.old, step.new].map(|cell| cell.map(|cell| cell.to_string()));
            let detail = Detail { what: format!("item {}", step.item?), old, new };
            Some(Line { factor: step.factor(), ..Line::of(detail) })
        };
        let (mut changed, others) = steps
            .iter()
            .filter(|_| is_long)
            .filter_map(item)
            .partition::<Vec<_>, _>(|one| one.factor.is_some());
        largest_first(&mut changed);
        let items = rank::share(vec![changed, others], Line::ITEMS_SHOWN);
        Line { factor: numbers::largest(&steps), items, ..Line::of(detail) }
    }

    /// The number of a list's items that a view shows at once.
    pub const ITEMS_SHOWN: usize = 6;
}

pub(super) fn largest_first(lines: &mut [Line]) {
    lines.sort_by(|a, b| b.factor.unwrap_or(0.0).total_cmp(&a.factor.unwrap_or(0.0)));
}
