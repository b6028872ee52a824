//! A comparison as a person reads it: what was edited comes first, and then its consequences.
//!
//! A [`Plan`](super::Plan) is what programs read, so its order and wording stay. Everything that only helps a
//! reader belongs here.

mod limit;
mod line;
pub(super) mod rank;
mod sample;
mod unsourced;

use std::collections::{BTreeMap, BTreeSet};

pub use self::limit::{Excess, ValueCheck};
pub use self::line::Line;
use super::amounts::{self, Payout, REVIEW_WORK_MAX};
use super::model::{Aspect, Delta, Sense};
use super::values::{Reads, Resolver};
use super::{Action, Change, Comparison, Detail, Kind, Machine, Version, loot, timers};
use crate::contents::short_instant;
use crate::targeting::is_synthetic;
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
    /// The items that changed only through others, with the largest change of a value or an amount first.
    pub affected: Vec<Reviewed>,
    /// The amounts that were not examined.
    pub gaps: Vec<String>,
}

/// A change to one item.
pub struct Reviewed {
    /// It has no details.
    pub change: Change,
    pub edits: Vec<Line>,
    /// A loot table's odds, the largest change first.
    pub effects: Vec<Line>,
    /// The values of a parameter that players get, the largest change first, and where an edit loses.
    pub values: Vec<Line>,
    /// The amounts that a rule pays.
    pub amounts: Vec<Line>,
}

impl<'a> Review<'a> {
    /// Arrays have the old version first. The machines run only for rules that have no words.
    pub fn new(
        comparison: &'a Comparison<'a>,
        [before, after]: [&mut dyn Machine; 2],
        times: [&EnteredTimes; 2],
    ) -> Review<'a> {
        let ([old, new], at_ms) = (comparison.versions, comparison.at_ms);
        let mut resolver = Resolver::new(comparison);
        let params = BTreeMap::from_iter(resolver.changed());
        let changed = params.keys().copied().collect();
        let mut payouts = amounts::compare(comparison, &mut resolver, &changed, REVIEW_WORK_MAX);
        let paying = payouts
            .rules
            .iter()
            .filter(|(_, payout)| payout.is_edited || !payout.changes.is_empty());
        let paying = BTreeSet::from_iter(paying.map(|(name, _)| *name));

        let mut all = comparison.deltas.clone();
        if old.source.is_none() || new.source.is_none() {
            let mut versions = [
                Version { contents: old, machine: before },
                Version { contents: new, machine: after },
            ];
            unsourced::describe(&mut all, &paying, &mut versions, comparison);
        }
        let listed = BTreeSet::from_iter(all.iter().map(|one| (one.kind, one.name.clone())));
        let declared = params.keys().filter(|name| !is_synthetic(name));
        let others = declared.map(|name| (Kind::Parameter, *name)).chain(
            paying
                .iter()
                .filter(|name| !payouts.rules[*name].changes.is_empty())
                .map(|name| (Kind::Rule, *name)),
        );
        let unlisted = others.filter(|(kind, name)| !listed.contains(&(*kind, (*name).to_owned())));
        all.extend(
            unlisted.map(|(kind, name)| Delta::new(kind, name, Action::Changed, Vec::new())),
        );
        all.sort_by(|a, b| (a.kind, &a.name).cmp(&(b.kind, &b.name)));

        let times = times.into_iter().flat_map(EnteredTimes::clone).collect();
        let (mut edited, mut affected) = (Vec::new(), Vec::new());
        for mut delta in all {
            let (mut effects, mut values, mut payout) = (Vec::new(), Vec::new(), Payout::default());
            match delta.kind {
                Kind::LootTable => {
                    effects = loot::split_effects([old, new], &mut delta);
                    delta.details = rank::edits(std::mem::take(&mut delta.details), EDITS_SHOWN);
                    rank::largest_first(&mut effects);
                }
                Kind::Timer => timers::word_once([old, new], &mut delta, at_ms),
                Kind::Parameter => {
                    values =
                        params.get(&*delta.name).map(|reads| value_lines(reads)).unwrap_or_default()
                }
                Kind::Rule => payout = payouts.rules.remove(&*delta.name).unwrap_or_default(),
                Kind::Fragment => {
                    let rules = delta.details.iter().filter_map(Aspect::rewritten_rule);
                    payout.others = rules
                        .filter_map(|rule| payouts.rules.remove(rule))
                        .flat_map(|one| one.others)
                        .collect();
                }
                _ => {}
            }
            let has_effects =
                effects.len() + values.len() + payout.changes.len() + delta.breaks.len() > 0;
            let is_affected = delta.action == Action::Changed
                && delta.details.iter().all(|one| one.sense == Sense::Through)
                && (!delta.details.is_empty() || has_effects && !payout.is_edited);
            let edits = std::mem::take(&mut delta.details).into_iter();
            let mut edits = Vec::from_iter(edits.map(|one| edit_line(one, &delta.name, &resolver)));
            if delta.kind == Kind::Parameter {
                edits
                    .iter_mut()
                    .chain(&mut values)
                    .for_each(|one| as_entered(&mut one.detail, &times));
            }
            let changes = payout.changes.iter().map(Line::of_amount);
            let amounts = changes.chain(payout.others.into_iter().map(Line::of)).collect();
            let effects = effects.into_iter().map(|one| Line::of(one.into_detail())).collect();
            let list = if is_affected { &mut affected } else { &mut edited };
            list.push(Reviewed { change: delta.into_change(), edits, effects, values, amounts });
        }
        let size = |one: &Reviewed| {
            one.values.iter().chain(&one.amounts).filter_map(|line| line.factor).fold(0.0, f64::max)
        };
        affected.sort_by(|a, b| size(b).total_cmp(&size(a)));
        Review { comparison, edited, affected, gaps: payouts.gaps }
    }
}

/// `name` is that of the changed item.
fn edit_line(aspect: Aspect, name: &str, resolver: &Resolver<'_>) -> Line {
    let sense = aspect.sense.clone();
    let mut detail = aspect.into_detail();
    match sense {
        Sense::Setting(scope) => {
            match resolver.params.each_ref().map(|all| all.get(name)?.setting(scope.as_ref())) {
                [Some(old), Some(new)] => Line::of_values(detail, old.cell(), new.cell()),
                _ => Line::of(detail),
            }
        }
        Sense::Overlap { local } => {
            detail.what = local;
            Line::of(detail)
        }
        _ => Line {
            is_urgent: sense == Sense::Urgent,
            is_schedule: sense == Sense::Schedule,
            ..Line::of(detail)
        },
    }
}

/// Lists nothing for a parameter without overrides, whose edit says it all.
fn value_lines(reads: &Reads<'_>) -> Vec<Line> {
    let changes = reads.groups.iter().filter(|_| reads.has_overrides).filter_map(|group| {
        let [old, new] = group.change()?;
        Some(Line::of_values(Detail::changed(&group.label, old, new), old.cell(), new.cell()))
    });
    let mut changes = Vec::from_iter(changes);
    line::largest_first(&mut changes);
    let losses = reads.losses.iter().map(|(what, winner)| Line {
        is_urgent: winner.is_none(),
        ..Line::of(Detail { what: what.clone(), old: None, new: winner.clone() })
    });
    let gaps = reads.gaps.iter().map(|gap| Line::of(Detail::added("not examined", gap)));
    rank::share(vec![changes, losses.collect(), gaps.collect()], EDITS_SHOWN)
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
