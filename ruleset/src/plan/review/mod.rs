//! A comparison as a person reads it: what was edited comes first, and then its consequences.
//!
//! A [`Plan`](super::Plan) is what programs read, so its order and wording stay. Everything that only helps a
//! reader belongs here.

pub(super) mod rank;
mod sample;
mod unsourced;

use std::collections::BTreeMap;

use super::{Action, Change, Comparison, Detail, Kind, Machine, Version, loot, odds, timers};
use crate::contents::short_instant;
use crate::value::instant_text;

/// The number of one item's edits that a view shows at once.
pub const EDITS_SHOWN: usize = 30;

/// The instants in a version's sources, as their author wrote them.
pub type EnteredTimes = BTreeMap<i64, String>;

/// The changes of a [`Comparison`] to everything but data tables and files.
pub struct Review<'a> {
    /// It has the data tables, the files and the totals.
    pub comparison: &'a Comparison<'a>,
    /// The items that were edited.
    pub edited: Vec<Reviewed>,
    /// The items that changed only through others.
    pub affected: Vec<Reviewed>,
}

/// A change to one item.
pub struct Reviewed {
    /// Its details are the edits.
    pub change: Change,
    /// The consequences, the largest first.
    pub effects: Vec<Detail>,
}

impl Reviewed {
    fn of(change: Change) -> Reviewed {
        Reviewed { change, effects: Vec::new() }
    }
}

impl<'a> Review<'a> {
    /// Arrays have the old version first. The machines run only for rules that have no words.
    pub fn new(
        comparison: &'a Comparison<'a>,
        [before, after]: [&mut dyn Machine; 2],
        times: [&EnteredTimes; 2],
    ) -> Review<'a> {
        let ([old, new], at_ms) = (comparison.versions, comparison.at_ms);
        let localized = comparison.plan().changes.iter().map(|one| comparison.localized(one));
        let mut all: Vec<_> = localized.map(Reviewed::of).collect();
        if old.source.is_none() || new.source.is_none() {
            let mut versions = [
                Version { contents: old, machine: before },
                Version { contents: new, machine: after },
            ];
            unsourced::describe(&mut all, &mut versions, at_ms, comparison.budget);
            all.sort_by(|a, b| {
                (a.change.kind, &a.change.name).cmp(&(b.change.kind, &b.change.name))
            });
        }
        let times = times.into_iter().flat_map(EnteredTimes::clone).collect();
        for Reviewed { change, effects } in &mut all {
            match change.kind {
                Kind::LootTable => {
                    *effects = loot::split_effects([old, new], change);
                    change.details = rank::edits(std::mem::take(&mut change.details), EDITS_SHOWN);
                    rank::largest_first(effects);
                    effects.sort_by_key(|one| one.what.starts_with(odds::NOT_COMPARED));
                }
                Kind::Timer => timers::word_once([old, new], change, at_ms),
                Kind::Parameter => {
                    change.details.iter_mut().for_each(|one| as_entered(one, &times))
                }
                _ => {}
            }
        }
        let (affected, edited) = all.into_iter().partition(|Reviewed { change, effects }| {
            let is_through = |one: &Detail| one.old.is_none() && one.what.contains("through ");
            change.action == Action::Changed
                && change.details.iter().all(|one| one.new.is_none() && is_through(one))
                && change.details.len() + effects.len() + change.breaks.len() > 0
        });
        Review { comparison, edited, affected }
    }
}

/// Replaces times in UTC by the text from which they were compiled. Both sides get the same text, so that an
/// unchanged time does not look edited.
fn as_entered(detail: &mut Detail, times: &EnteredTimes) {
    for text in detail
        .old
        .iter_mut()
        .chain(&mut detail.new)
        .chain([&mut detail.what])
        .filter(|text| text.contains('Z'))
    {
        for (ms, entered) in times {
            *text = text.replace(&instant_text(*ms), entered).replace(&short_instant(*ms), entered);
        }
    }
}
