//! Compares loot tables by their odds instead of their raw weights.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{Aspect, Delta, Sense};
use super::{Action, Kind, join_by_name, odds};
use crate::amounts::factor;
use crate::contents::{Code, Contents};
use crate::ir::{EntryDef, Loot, PityDef, TableDef};

/// Stands for the condition of an entry in a version without sources.
pub(super) const UNKNOWN_CONDITION: &str = "its condition holds";

pub(super) fn changes(old: &Contents, new: &Contents, odds_steps: u64) -> Vec<Delta> {
    let (mut found, triggers) = (BTreeMap::new(), Triggers::of(old, new));
    for (name, prev, curr) in join_by_name(&old.tables, &new.tables, |table| &table.name) {
        let (action, details) = match (prev, curr) {
            (None, Some(curr)) => (Action::Added, lines(new, curr, Aspect::added)),
            (Some(prev), None) => (Action::Removed, lines(old, prev, Aspect::removed)),
            (Some(prev), Some(curr)) => {
                let mut details = entries(old, prev, new, curr);
                details.extend(triggers.change(prev, curr));
                (Action::Changed, details)
            }
            (None, None) => continue,
        };
        if action != Action::Changed || !details.is_empty() {
            let change = Delta::new(Kind::LootTable, &name, action, details);
            found.insert(name, change);
        }
    }
    let changed: BTreeSet<String> = found.keys().cloned().collect();
    for (name, details) in odds::changes(old, new, &changed, odds_steps) {
        match found.get_mut(&name) {
            Some(change) => change.details.extend(details),
            None if details.is_empty() => {}
            None => {
                let change = Delta::new(Kind::LootTable, &name, Action::Changed, details);
                found.insert(name, change);
            }
        }
    }
    found.into_values().collect()
}

/// Removes the odds from a table's change and returns them. The weights that caused them take their place.
pub(super) fn split_effects(versions: [&Contents; 2], change: &mut Delta) -> Vec<Aspect> {
    let tables = versions.map(|one| one.tables.iter().find(|table| table.name == change.name));
    let [old, new] = tables.map(|table| table.map_or(&[][..], |table| &table.entries));
    let is_effect = |one: &mut Aspect| {
        matches!(one.sense, Sense::Through | Sense::Odds(_) | Sense::OddsUnknown)
    };
    let mut effects: Vec<_> = change.details.extract_if(.., is_effect).collect();
    let drawn = |entry: &&EntryDef| !entry.guaranteed;
    for (name, prev, curr) in join_by_name(old, new, |entry| &entry.name) {
        let at = change.details.iter().position(|one| {
            matches!(&one.sense, Sense::Share { entry, .. } | Sense::Entry { name: entry, .. } if *entry == name)
        });
        match (prev.filter(drawn), curr.filter(drawn), at) {
            (Some(prev), Some(curr), _) => {
                effects.extend(at.map(|at| change.details.remove(at)));
                if prev.weight != curr.weight {
                    let what = format!("{name}: weight");
                    let sense = Sense::Weight(factor(prev.weight.into(), curr.weight.into()));
                    change
                        .details
                        .push(Aspect::changed(what, prev.weight, curr.weight).meaning(sense));
                }
            }
            (prev, curr, Some(at)) => {
                let Aspect { old, new, .. } = &mut change.details[at];
                for (text, entry) in [(old, prev), (new, curr)] {
                    if let (Some(text), Some(entry)) = (text, entry) {
                        text.insert_str(0, &format!("weight {}, ", entry.weight));
                    }
                }
            }
            _ => {}
        }
    }
    effects
}

/// For both versions and each table, the triggers on which its conditions are evaluated, and whether a rule on that
/// trigger rolls it. Otherwise the game does, through `on`.
struct Triggers<'a>([BTreeMap<&'a str, BTreeMap<String, bool>>; 2]);

impl<'a> Triggers<'a> {
    fn of(old: &'a Contents, new: &'a Contents) -> Triggers<'a> {
        Triggers([old, new].map(|contents| {
            let table = |index: u16| contents.tables.get(usize::from(index));
            let mut found = BTreeMap::<_, BTreeMap<_, _>>::new();
            for Code { meta, .. } in
                contents.fragments.iter().filter(|one| !one.meta.masks.is_empty())
            {
                let outcomes = meta.rules.iter().flat_map(|rule| &rule.outcomes);
                let rolled = outcomes.filter_map(|outcome| table(outcome.loot.as_ref()?.table));
                let rolled: BTreeSet<&str> =
                    rolled.flat_map(|table| odds::reachable(&contents.tables, table)).collect();
                for name in meta.masks.iter().filter_map(|index| Some(table(*index)?.name.as_str()))
                {
                    let uses = found.entry(name).or_default();
                    *uses.entry(contents.on_name(meta.on)).or_default() |= rolled.contains(name);
                }
            }
            found
        }))
    }

    /// Describes a change of a table's triggers, unless a changed rule or a first or last condition explains it.
    fn change(&self, prev: &TableDef, curr: &TableDef) -> Option<Aspect> {
        let has_conditions = |table: &TableDef| table.entries.iter().any(|entry| entry.conditional);
        (has_conditions(prev) && has_conditions(curr)).then_some(())?;
        let [old, new] =
            self.0.each_ref().map(|all| all.get(&*curr.name).cloned().unwrap_or_default());
        let has_own = |one: &BTreeMap<String, bool>, other: &BTreeMap<String, bool>| {
            one.iter().any(|(on, is_rolled)| !is_rolled && !other.contains_key(on))
        };
        (has_own(&old, &new) || has_own(&new, &old)).then(|| {
            let [old, new] = [old, new].map(|all| match all.is_empty() {
                true => "no trigger".to_owned(),
                false => Vec::from_iter(all.into_keys()).join(", "),
            });
            Aspect::changed("its conditions apply on", old, new)
        })
    }
}

/// Sum of the weights when every condition holds.
fn total(table: &TableDef) -> u64 {
    table.entries.iter().map(|entry| u64::from(entry.draw_weight())).sum()
}

/// Formats a share to four significant digits with integer arithmetic: `3.5 %`, `0.0512 %`.
pub(super) fn percent(weight: u32, total: u64) -> String {
    let total = u128::from(total.max(1));
    // Millionths of a percent, rounded half up.
    let parts = (u128::from(weight) * 100_000_000 + total / 2) / total;
    let text = format_millionths(parts);
    if text.contains('.') { format!("{text} %") } else { format!("{text}.0 %") }
}

/// Formats a number of millionths to four significant digits.
pub(super) fn format_millionths(parts: u128) -> String {
    let digits = parts.checked_ilog10().unwrap_or(0);
    let unit = 10u128.pow(digits.saturating_sub(3));
    let parts = (parts + unit / 2) / unit * unit;
    crate::value::decimal_text(i64::try_from(parts).unwrap_or(i64::MAX))
}

fn lines(
    contents: &Contents,
    table: &TableDef,
    detail: impl Fn(String, String) -> Aspect,
) -> Vec<Aspect> {
    let total = total(table);
    let label = |entry: &EntryDef| label(table, entry, odds::is_simple(table));
    let mut details = Vec::new();
    if let Some(id) = &table.id {
        details.push(detail("id".to_owned(), id.clone()));
    }
    if table.rolls != (1, 1) {
        details.push(detail("draws".to_owned(), draws(table)));
    }
    for entry in &table.entries {
        details.push(
            detail(label(entry), describe(contents, table, entry, total))
                .meaning(whole(contents, table, entry)),
        );
    }
    details
}

/// Returns an entry's name, qualified if its odds per draw can differ from its odds per roll.
fn label(table: &TableDef, entry: &EntryDef, plain: bool) -> String {
    let basis = if table.draws().is_unique() { "on the first draw" } else { "per draw" };
    if plain || entry.guaranteed { entry.name.clone() } else { format!("{} {basis}", entry.name) }
}

/// Formats an entry's share of the weights, its independent chance, or `guaranteed`.
fn share(entry: &EntryDef, total: u64) -> String {
    match entry.chance() {
        Some(chance) => {
            let (numerator, denominator) = chance.fraction();
            format!("{} (chance {chance})", percent(numerator, denominator.into()))
        }
        None if entry.guaranteed => "guaranteed".to_owned(),
        None => percent(entry.weight, total),
    }
}

fn draws(table: &TableDef) -> String {
    let count = range(table.draws().range());
    if table.draws().is_unique() { format!("{count} without replacement") } else { count }
}

fn pity_of<'t>(table: &'t TableDef, entry: &EntryDef) -> Option<&'t PityDef> {
    table.pities.iter().find(|pity| {
        table.entries.get(usize::from(pity.entry)).is_some_and(|known| known.name == entry.name)
    })
}

/// Whether two pities are equivalent. Soft steps are compared relative to the table's total weight.
fn same_pity(
    (prev, before): (Option<&PityDef>, u64),
    (curr, after): (Option<&PityDef>, u64),
) -> bool {
    match (prev, curr) {
        (Some(a), Some(b)) => {
            let soft = |pity: &PityDef| (pity.soft_step > 0).then_some(pity.soft_from);
            let steps = u128::from(a.soft_step) * u128::from(after)
                == u128::from(b.soft_step) * u128::from(before);
            (a.after, soft(a)) == (b.after, soft(b)) && steps
        }
        (a, b) => a.is_none() && b.is_none(),
    }
}

/// Describes an entry's hard pity limit and soft pity ramp.
fn pity(table: &TableDef, entry: &EntryDef) -> String {
    match pity_of(table, entry) {
        None => "none".to_owned(),
        Some(pity) if pity.soft_step == 0 && pity.after == 1 => "after 1 miss".to_owned(),
        Some(pity) if pity.soft_step == 0 => format!("after {} misses", pity.after),
        Some(pity) => format!(
            "after {} misses, from {} on {} heavier each",
            pity.after, pity.soft_from, pity.soft_step
        ),
    }
}

/// Lists the other entries that reset a pity counter.
fn reset_entries(table: &TableDef, pity: Option<&PityDef>) -> String {
    let resets = |at: usize| pity.is_some_and(|pity| at < 64 && pity.or_better >> at & 1 == 1);
    let entries = table.entries.iter().enumerate().filter(|(at, _)| resets(*at));
    let names: Vec<&str> = entries.map(|(_, entry)| entry.name.as_str()).collect();
    if names.is_empty() { "nothing".to_owned() } else { names.join(", ") }
}

fn range((min, max): (u32, u32)) -> String {
    if min == max { min.to_string() } else { format!("{min} to {max}") }
}

/// Describes an entry's odds, reward, pity and condition.
fn describe(contents: &Contents, table: &TableDef, entry: &EntryDef, total: u64) -> String {
    let mut text = share(entry, total);
    let item = reward(contents, entry);
    if item != entry.name {
        text.push_str(&format!(" {item}"));
    }
    if entry.count != (1, 1) {
        text.push_str(&format!(" × {}", count(entry)));
    }
    if pity_of(table, entry).is_some() {
        text.push_str(&format!(", at the latest {}", pity(table, entry)));
    }
    if let Some(pity) = pity_of(table, entry).filter(|pity| pity.or_better != 0) {
        text.push_str(&format!(" without it and {}", reset_entries(table, Some(pity))));
    }
    if entry.conditional {
        text.push_str(&format!(" when {}", condition_text(contents, table, entry)));
    }
    text
}

fn reward(contents: &Contents, entry: &EntryDef) -> String {
    match &entry.loot {
        Loot::Item(item) => item.clone(),
        Loot::Table(index) => {
            let table = contents.tables.get(usize::from(*index));
            format!("loot_table {}", table.map_or("?", |table| &table.name))
        }
    }
}

fn count(entry: &EntryDef) -> String {
    range(entry.count)
}

/// Returns the source text of an entry's condition, if available.
fn condition_text(contents: &Contents, table: &TableDef, entry: &EntryDef) -> String {
    if !entry.conditional {
        return "always".to_owned();
    }
    written(contents, table, entry).map_or(UNKNOWN_CONDITION, String::as_str).to_owned()
}

fn written<'a>(contents: &'a Contents, table: &TableDef, entry: &EntryDef) -> Option<&'a String> {
    contents.source.as_ref()?.outline.entries.get(&(table.name.clone(), entry.name.clone()))
}

fn lacks_condition(contents: &Contents, table: &TableDef, entry: &EntryDef) -> bool {
    entry.conditional && written(contents, table, entry).is_none()
}

/// The meaning of an entry that was added or removed.
fn whole(contents: &Contents, table: &TableDef, entry: &EntryDef) -> Sense {
    Sense::Entry {
        name: entry.name.clone(),
        lacks_condition: lacks_condition(contents, table, entry),
    }
}

/// The probability that [`share`] formats.
fn probability(entry: &EntryDef, total: u64) -> f64 {
    match entry.chance().map(|chance| chance.fraction()) {
        Some((numerator, denominator)) => f64::from(numerator) / f64::from(denominator),
        None if entry.guaranteed => 1.0,
        None => f64::from(entry.weight) / total.max(1) as f64,
    }
}

fn entries(old: &Contents, prev: &TableDef, new: &Contents, curr: &TableDef) -> Vec<Aspect> {
    let mut details = Vec::new();
    let (before, after) = (total(prev), total(curr));
    if prev.id != curr.id {
        let id = |table: &TableDef| table.id.clone().unwrap_or("none".to_owned());
        details.push(Aspect::changed("id", id(prev), id(curr)));
    }
    if prev.rolls != curr.rolls {
        details.push(Aspect::changed("draws", draws(prev), draws(curr)));
    }
    let plain = odds::is_simple(prev) && odds::is_simple(curr);
    // List entries in the new table's order, followed by removed entries.
    for entry in &curr.entries {
        let Some(known) = prev.entries.iter().find(|known| known.name == entry.name) else {
            details.push(
                Aspect::added(label(curr, entry, plain), describe(new, curr, entry, after))
                    .meaning(whole(new, curr, entry)),
            );
            continue;
        };
        let mut compare = |what: String, sense: Sense, a: String, b: String| {
            if a != b {
                details.push(Aspect::changed(what, a, b).meaning(sense));
            }
        };
        let same_share = known.guaranteed == entry.guaranteed
            && known.chance() == entry.chance()
            && u128::from(known.draw_weight()) * u128::from(after)
                == u128::from(entry.draw_weight()) * u128::from(before);
        if !same_share {
            let (a, b) = (share(known, before), share(entry, after));
            // If the rounded odds are equal, show the raw weights.
            let close = a == b;
            let with = |text: String, weight: u32, total: u64| {
                if close { format!("{text} ({weight} of {total})") } else { text }
            };
            let (a, b) = (with(a, known.weight, before), with(b, entry.weight, after));
            let factor = factor(probability(known, before), probability(entry, after));
            let sense = Sense::Share { entry: entry.name.clone(), factor };
            compare(label(curr, entry, plain || known.guaranteed), sense, a, b);
        }
        compare(
            format!("{} gives", entry.name),
            Sense::Edit,
            reward(old, known),
            reward(new, entry),
        );
        compare(format!("{} count", entry.name), Sense::Edit, count(known), count(entry));
        if !same_pity((pity_of(prev, known), before), (pity_of(curr, entry), after)) {
            let (a, b) = (pity(prev, known), pity(curr, entry));
            // The step may be unchanged while the total weight differs.
            let step = |table, total| pity_of(table, entry).map(|p| percent(p.soft_step, total));
            let parts = (step(prev, before), step(curr, after));
            let with = |text: &String, table: &TableDef, total| match pity_of(table, entry) {
                // If the rounded shares are equal, show the raw numbers.
                Some(pity) if a == b && parts.0 == parts.1 => {
                    format!("{text} ({} of all weights, {total})", pity.soft_step)
                }
                Some(pity) if a == b => {
                    format!("{text} ({} of all weights)", percent(pity.soft_step, total))
                }
                _ => text.clone(),
            };
            let (a, b) = (with(&a, prev, before), with(&b, curr, after));
            compare(format!("{} pity", entry.name), Sense::Edit, a, b);
        }
        if let (Some(a), Some(b)) = (pity_of(prev, known), pity_of(curr, entry)) {
            let (a, b) = (reset_entries(prev, Some(a)), reset_entries(curr, Some(b)));
            compare(format!("{} pity also ended by", entry.name), Sense::Edit, a, b);
        }
        // A modified condition needs both sources, and is reported separately with a witness.
        if known.conditional != entry.conditional {
            let (a, b) = (condition_text(old, prev, known), condition_text(new, curr, entry));
            let lacks_condition =
                lacks_condition(old, prev, known) || lacks_condition(new, curr, entry);
            compare(
                format!("{} when", entry.name),
                Sense::Condition { entry: entry.name.clone(), lacks_condition },
                a,
                b,
            );
        }
    }
    for entry in &prev.entries {
        if !curr.entries.iter().any(|known| known.name == entry.name) {
            details.push(
                Aspect::removed(label(prev, entry, plain), describe(old, prev, entry, before))
                    .meaning(whole(old, prev, entry)),
            );
        }
    }
    let order = |list: &TableDef, other: &TableDef| -> Vec<String> {
        let kept = list.entries.iter().filter(|e| other.entries.iter().any(|o| o.name == e.name));
        kept.map(|entry| entry.name.clone()).collect()
    };
    let pities = |list: &TableDef, other: &TableDef| -> Vec<String> {
        let named = |table: &TableDef| -> Vec<String> {
            let entries =
                table.pities.iter().filter_map(|p| table.entries.get(usize::from(p.entry)));
            entries.map(|entry| entry.name.clone()).collect()
        };
        let others = named(other);
        named(list).into_iter().filter(|name| others.contains(name)).collect()
    };
    let (a, b) = (pities(prev, curr), pities(curr, prev));
    if a != b {
        // If several pities are due, the first one declared wins.
        details.push(Aspect::changed("order of pities", a.join(", "), b.join(", ")));
    }
    let (a, b) = (order(prev, curr), order(curr, prev));
    if a != b {
        // Reordering keeps the odds, but changes the item that a given seed draws.
        details.push(Aspect::changed("order of entries", a.join(", "), b.join(", ")));
    }
    details
}

#[cfg(test)]
mod tests {
    use super::percent;

    #[test]
    fn percentages_have_four_significant_digits() {
        for (weight, total, text) in [
            (35, 1_000, "3.5 %"),
            (20, 1_000, "2.0 %"),
            (5, 905, "0.5525 %"),
            (900, 905, "99.45 %"),
            (1, 3, "33.33 %"),
            (2, 3, "66.67 %"),
            (1, 1, "100.0 %"),
            (1, 2_147_483_648, "0.0 %"),
            (1, 1_000_000_000, "0.0 %"),
            (1, 100_000_000, "0.000001 %"),
        ] {
            assert_eq!(percent(weight, total), text, "{weight} of {total}");
        }
    }
}
