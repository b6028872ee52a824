//! The amounts that rules pay, before and after, on [inputs built from their conditions](trial).
//!
//! A rule is examined if it was edited, or if one of its values reads a changed parameter. It is run now, during each
//! timer that it reads, and for an example of each group of reads of its parameters.

mod trial;

use std::collections::{BTreeMap, BTreeSet};

use self::trial::{Situation, Trial};
use super::model::{Aspect, Sense};
use super::scenario::dates;
use super::symbolic::formula::Formula;
use super::symbolic::{Expressions, Place, Source, is_identical};
use super::values::Resolver;
use super::{Action, Comparison, Detail, Kind};
use crate::amounts::{self, Amount, Field, Moment, notable};
use crate::contents::short_instant;
use crate::value::Value;

/// Maximum number of expression parts that a review evaluates, about 0.2 s, and that a limit does.
pub(super) const REVIEW_WORK_MAX: u64 = 20_000_000;
pub(super) const LIMIT_WORK_MAX: u64 = 1_000_000_000;
/// Maximum number of situations for one rule.
const SITUATIONS_MAX: usize = 256;
/// Maximum number of names that are listed for one value.
const NAMES_MAX: usize = 6;

/// The amounts of one rule.
#[derive(Default)]
pub(super) struct Payout {
    /// The numeric fields that have changed, the largest change first.
    pub(super) changes: Vec<Amount>,
    /// The other fields of a rule that is new or was edited.
    pub(super) others: Vec<Detail>,
    /// The numeric fields whose expression has changed, and that differ on no input.
    pub(super) unconfirmed: Vec<String>,
    /// Whether the expression of a value has changed, and not only its parameters.
    pub(super) is_edited: bool,
}

#[derive(Default)]
pub(super) struct Payouts<'a> {
    pub(super) rules: BTreeMap<&'a str, Payout>,
    /// The changes of amounts that were not examined.
    pub(super) gaps: Vec<String>,
}

/// `changed` names the parameters that some read finds changed.
pub(super) fn compare<'a>(
    comparison: &'a Comparison<'a>,
    resolver: &mut Resolver<'a>,
    changed: &BTreeSet<&str>,
    mut work: u64,
) -> Payouts<'a> {
    let [old, new] = comparison.versions;
    let mut listed = BTreeSet::new();
    for delta in comparison.deltas.iter().filter(|delta| delta.action != Action::Removed) {
        let is_own =
            delta.details.is_empty() || delta.details.iter().any(|one| one.sense != Sense::Through);
        listed.extend((delta.kind == Kind::Rule && is_own).then_some(delta.name.as_str()));
        listed.extend(delta.details.iter().filter_map(Aspect::rewritten_rule));
    }
    let (before, mut expressions, mut identical) =
        (old.rules(), Expressions::new(old, new), BTreeMap::new());
    let (mut all, mut skipped, mut moments) = (Payouts::default(), Vec::new(), None);
    // Edited rules come first, in case the budget runs out.
    let mut rules = Vec::from_iter(new.rules());
    rules.sort_by_key(|(name, _)| !listed.contains(name));
    for (name, at) in rules {
        let (code, is_listed) = (&new.fragments[at.0], listed.contains(name));
        let earlier = before
            .get(name)
            .filter(|at| old.on_name(old.fragments[at.0].meta.on) == new.on_name(code.meta.on));
        let is_same = earlier.is_some_and(|earlier| {
            *identical
                .entry((earlier.0, at.0))
                .or_insert_with(|| is_identical((old, &old.fragments[earlier.0]), (new, code)))
        });
        if !is_listed && is_same && changed.is_empty() {
            continue;
        }
        if work == 0 {
            skipped.push(name);
            continue;
        }
        let Some(curr) = expressions.formula(1, at) else {
            all.gaps.push(format!("rule {name}: its amounts, because its code cannot be read"));
            continue;
        };
        let prev = earlier.and_then(|at| Some((*at, expressions.formula(0, *at)?)));
        let ids = |formula: &Formula| Vec::from_iter(formula.values.iter().map(|(id, _)| *id));
        let is_edited = prev.as_ref().is_some_and(|(_, prev)| ids(prev) != ids(&curr));
        let reads_changed = curr.value_sources.iter().any(|source| {
            matches!(source, Source::Param(slot) if changed.contains(&*new.schema.params[usize::from(*slot)].name))
        });
        let mut trial = Trial::new(comparison, prev, (at, curr));
        if (is_listed || is_edited || reads_changed) && !trial.fields[1].is_empty() {
            let moments = moments.get_or_insert_with(|| {
                amounts::moments(comparison.images.each_ref(), comparison.at_ms)
            });
            let mut situations = situations(&trial, resolver, moments);
            if situations.len() > SITUATIONS_MAX {
                all.gaps.push(format!(
                    "rule {name}: all but {SITUATIONS_MAX} of its {} situations",
                    situations.len()
                ));
                situations.truncate(SITUATIONS_MAX);
            }
            let mut payout = Payout { is_edited, ..Payout::default() };
            let has_fired = measure(&mut trial, &situations, is_listed, &mut payout);
            if !has_fired && (is_edited || reads_changed) && earlier.is_some() {
                all.gaps.push(format!("rule {name}: its amounts, because no input was found on which both versions fire"));
            }
            if is_listed && !has_fired && payout.others.is_empty() {
                payout.others = formulas(&trial, &mut expressions, at);
            }
            all.rules.insert(name, payout);
        }
        work = work.saturating_sub(trial.work());
    }
    if let Some(first) = skipped.first() {
        all.gaps.push(format!(
            "the amounts of rule {first} and {} more, because the budget is used up",
            skipped.len() - 1
        ));
    }
    all
}

/// Returns the present first.
fn situations(
    trial: &Trial<'_>,
    resolver: &mut Resolver<'_>,
    moments: &[Moment],
) -> Vec<Situation> {
    let (now_ms, mut timers, mut params) =
        (trial.comparison.at_ms, BTreeSet::new(), BTreeSet::new());
    let mut times = vec![(now_ms, String::new(), String::new())];
    for (contents, formula) in trial.comparison.versions.into_iter().zip(&trial.formulas) {
        let Some(formula) = formula else { continue };
        for source in &formula.sources {
            match *source {
                Source::Timer(at) => {
                    timers.extend(contents.timers.get(usize::from(at)).map(|one| &one.name))
                }
                Source::Param(at) => {
                    params.extend(contents.schema.params.get(usize::from(at)).map(|one| &one.name))
                }
                _ => {}
            }
        }
        if formula.sources.contains(&Source::Now) {
            let mut constants = BTreeSet::from_iter(formula.all_constants());
            constants.extend(formula.sources.iter().filter_map(|source| match source {
                Source::Param(at) => contents.params.values.get(usize::from(*at)),
                _ => None,
            }));
            let later = dates(&constants, now_ms).into_iter();
            times.extend(
                later.map(|at| (at + 1, format!("from {}", short_instant(at)), String::new())),
            );
        }
    }
    let read =
        moments.iter().filter(|one| one.timer.as_ref().is_some_and(|timer| timers.contains(timer)));
    times.extend(read.map(|one| (one.at_ms, one.when.clone(), one.next_at.clone())));

    let reads = Vec::from_iter(params.into_iter().map(|name| resolver.reads(name)));
    let groups = reads.iter().filter(|reads| reads.has_overrides).flat_map(|reads| &reads.groups);
    let mut places = vec![(Default::default(), None, now_ms, "")];
    places.extend(
        groups
            .filter(|one| !one.is_killed)
            .map(|one| (one.scope.clone(), one.player, one.at_ms, &*one.label)),
    );
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for (scope, player, first_ms, label) in places {
        let own = [(first_ms, String::new(), String::new())];
        for (at_ms, when, next_at) in if first_ms == now_ms { &times[..] } else { &own } {
            if seen.insert((scope.clone(), player, *at_ms)) {
                let when = format!("{label} {when}").trim().to_owned();
                let (pages, scope, next_at) =
                    (resolver.pages(&scope), scope.clone(), next_at.clone());
                all.push(Situation { when, next_at, scope, pages, player, at_ms: *at_ms });
            }
        }
    }
    all
}

/// Fills in a payout, and returns whether both versions have fired on some input.
fn measure(
    trial: &mut Trial<'_>,
    situations: &[Situation],
    is_listed: bool,
    payout: &mut Payout,
) -> bool {
    let mut runs = Vec::from_iter(situations.iter().map(|one| trial.run(one, true)));
    let has_fired = runs.iter().any(|rows| !rows.is_empty());
    if !has_fired && is_listed {
        runs = situations.iter().map(|one| trial.run(one, false)).collect();
    }
    let versions = trial.comparison.versions;
    for (at, field) in trial.fields[1].iter().enumerate() {
        let earlier =
            trial.fields[0].iter().position(|known| known.key == field.key).filter(|_| has_fired);
        // Without an earlier value, the field is compared with itself.
        let columns = [earlier.map_or((1, at), |earlier| (0, earlier)), (1, at)];
        let fields: [&Field; 2] = columns.map(|(side, at)| &trial.fields[side][at]);
        let amounts = situations.iter().zip(&runs).filter(|(_, rows)| !rows.is_empty()).filter_map(
            |(situation, rows)| {
                let mut amount = Amount::new(fields, &situation.when, &situation.next_at)?;
                for row in rows {
                    let [old, new] = [0, 1].map(|one| {
                        amounts::number(fields[one].ty, row[columns[one].0][columns[one].1])
                    });
                    amount.add([old?, new?]);
                }
                Some(amount)
            },
        );
        let amounts = Vec::from_iter(amounts);
        let is_shown = trial.formulas[0].is_none()
            && trial.formulas[1].as_ref().is_some_and(|one| one.is_constant(at));
        let [before, after] =
            columns.map(|(side, at)| trial.formulas[side].as_ref().map(|one| one.values[at].0));
        let (is_rewritten, differs) =
            (before != after && !amounts.is_empty(), amounts.iter().any(|one| one.differing > 0));
        payout.unconfirmed.extend((is_rewritten && !differs).then(|| field.name.clone()));
        if differs {
            payout.changes.extend(amounts);
        } else if is_listed && !is_shown && runs.iter().any(|rows| !rows.is_empty()) {
            let names = |one: usize| {
                let (side, at) = columns[one];
                let raws = BTreeSet::from_iter(runs.iter().flatten().map(|row| row[side][at]));
                let names =
                    BTreeSet::from_iter(raws.into_iter().map(|raw| {
                        Value::from_raw(fields[one].ty, raw, versions[side]).to_string()
                    }));
                let more = if names.len() > NAMES_MAX { " or others" } else { "" };
                Vec::from_iter(names.into_iter().take(NAMES_MAX)).join(" or ") + more
            };
            // The first of the highest, which is the present if nothing exceeds it.
            let highest =
                amounts.iter().rev().max_by(|a, b| a.candidate.max.total_cmp(&b.candidate.max));
            let [old, new] = highest.map_or_else(
                || [names(0), names(1)],
                |one| [(); 2].map(|()| one.texts()[1].clone()),
            );
            payout.others.push(match earlier {
                _ if old != new => Detail::changed(&field.name, old, new),
                Some(_) if is_rewritten => Detail::added(
                    &field.name,
                    format!("{new}; no input was found on which it differs"),
                ),
                Some(_) => Detail::added(&field.name, format!("{new}, as before")),
                None => Detail::added(&field.name, new),
            });
        }
    }
    payout.changes = notable(std::mem::take(&mut payout.changes));
    has_fired
}

/// Words the values of a rule that has fired on no input.
fn formulas(
    trial: &Trial<'_>,
    expressions: &mut Expressions<'_>,
    (fragment, rule): (usize, usize),
) -> Vec<Detail> {
    const UNKNOWN: &str =
        "unknown: no input was found on which the rule fires, and its formula cannot be recovered";
    let contents = trial.comparison.versions[1];
    let meta = &contents.fragments[fragment].meta.rules[rule];
    let written = contents.source.as_ref().and_then(|source| source.outline.values.get(&meta.name));
    let texts = meta.outcomes.iter().enumerate().flat_map(|(at, outcome)| {
        let names = outcome
            .loot
            .iter()
            .map(|_| "count")
            .chain(outcome.payload.iter().map(|one| &*one.name));
        names.map(move |name| written?.get(at)?.get(name).cloned())
    });
    let terms = expressions.terms(1, fragment, Place::Rule(rule)).unwrap_or_default();
    let all = trial.fields[1].iter().zip(texts).enumerate().filter_map(|(at, (field, text))| {
        let recovered =
            terms.get(1 + at).filter(|term| term.is_whole).map(|term| term.text.clone());
        // The details of a new rule have its formulas.
        match text.or(recovered) {
            Some(text) => trial.formulas[0].is_some().then(|| Detail::added(&field.name, text)),
            None => Some(Detail::added(&field.name, UNKNOWN)),
        }
    });
    all.collect()
}
