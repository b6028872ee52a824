//! Says what changed rules and loot conditions do, when a version has no sources.
//!
//! Constants and simple comparisons are recovered from the code. For the rest, each version runs on the same
//! generated inputs, to count how often it fires.

use std::collections::{BTreeMap, BTreeSet};

use super::sample::{self, Sample};
use crate::contents::Contents;
use crate::plan::compiled::{self, Budget};
use crate::plan::loot::UNKNOWN_CONDITION;
use crate::plan::model::{Aspect, Delta, Sense};
use crate::plan::symbolic::words::{Term, WHEN};
use crate::plan::symbolic::{Expressions, Place};
use crate::plan::{Action, Comparison, Kind, Version, join_by_name};

const MISSING: &str = "the source is missing: neither its revision nor HEAD compiles to this version, so parts (…) cannot be shown";

/// A rule or a loot condition in one version.
struct Found {
    fragment: usize,
    place: Place,
    terms: Vec<Term>,
    sample: Option<Result<Sample, String>>,
}

/// A rule or a loot condition whose words a change needs.
struct Subject {
    /// The index of the change.
    change: usize,
    /// The entry, if the change is its table's.
    entry: Option<String>,
    sides: [Option<Found>; 2],
}

/// `paying` names the rules whose amounts have changed.
pub(super) fn describe(
    changes: &mut Vec<Delta>,
    paying: &BTreeSet<&str>,
    versions: &mut [Version<'_>; 2],
    comparison: &Comparison<'_>,
) {
    let (at_ms, mut budget) = (comparison.at_ms, comparison.budget);
    let contents = [versions[0].contents, versions[1].contents];
    let listed = changes.len();
    let rewritten = changes.iter().filter(|one| one.kind == Kind::Fragment).flat_map(|one| {
        let names = one.details.iter().filter_map(Aspect::rewritten_rule);
        names.map(|name| Delta::new(Kind::Rule, name, Action::Changed, Vec::new()))
    });
    let rewritten: Vec<_> = rewritten.collect();
    changes.extend(rewritten);

    let mut expressions = Expressions::new(contents[0], contents[1]);
    let mut subjects = subjects(changes, contents, &mut expressions);
    run_samples(&mut subjects, versions, (&expressions, at_ms), &mut budget);
    for subject in &subjects {
        let change = &mut changes[subject.change];
        subject.write(change);
        if change.action == Action::Changed {
            change.details.extend(subject.through_cells(&comparison.changed_columns));
        }
    }

    // A rule stays listed under its fragment unless its words or its results differ.
    let shown = |one: &Aspect| one.old != one.new;
    let mut rewritten = changes.split_off(listed);
    rewritten.retain(|one| one.details.iter().any(shown) || paying.contains(&*one.name));
    let names = BTreeSet::from_iter(rewritten.iter().map(|one| one.name.as_str()));
    changes.retain_mut(|change| {
        let is_moved = |one: &Aspect| one.rewritten_rule().is_some_and(|n| names.contains(n));
        change.kind != Kind::Fragment || {
            change.details.retain(|one| !is_moved(one));
            !change.details.is_empty()
        }
    });
    changes.extend(rewritten);
}

fn subjects(
    changes: &[Delta],
    contents: [&Contents; 2],
    expressions: &mut Expressions<'_>,
) -> Vec<Subject> {
    let (rules, mut all) = (contents.map(Contents::rules), Vec::new());
    for (at, change) in changes.iter().enumerate() {
        let mut add = |entry: Option<&str>, table: Option<(&str, &str)>| {
            let mut sides = [0, 1].map(|side| {
                let (fragment, place) = match table {
                    Some((table, entry)) => entry_place(contents[side], table, entry)?,
                    None => rules[side].get(&*change.name).map(|at| (at.0, Place::Rule(at.1)))?,
                };
                let terms = expressions.terms(side, fragment, place)?;
                Some(Found { fragment, place, terms, sample: None })
            });
            quote(&mut sides, contents, &change.name, table);
            all.push(Subject { change: at, entry: entry.map(str::to_owned), sides });
        };
        match change.kind {
            Kind::Rule => add(None, None),
            Kind::Entry => add(None, change.name.split_once('.')),
            Kind::LootTable => {
                for name in change.details.iter().filter_map(unworded_entry) {
                    add(Some(name), Some((&change.name, name)));
                }
            }
            _ => {}
        }
    }
    all
}

/// Returns the entry of a detail that has a placeholder for its condition.
fn unworded_entry(detail: &Aspect) -> Option<&str> {
    match &detail.sense {
        Sense::Entry { name, lacks_condition: true }
        | Sense::Condition { entry: name, lacks_condition: true } => Some(name),
        _ => None,
    }
}

fn entry_place(contents: &Contents, table: &str, entry: &str) -> Option<(usize, Place)> {
    let at = contents.tables.iter().position(|one| one.name == table)?;
    let entry =
        contents.tables[at].entries.iter().position(|e| e.conditional && e.name == entry)?;
    contents.fragments.iter().enumerate().find_map(|(fragment, code)| {
        let mask = code.meta.masks.iter().position(|table| usize::from(*table) == at)?;
        Some((fragment, Place::Entry { mask, entry }))
    })
}

/// Quotes the version that has sources, unless recovered words let the reader compare like with like.
fn quote(
    sides: &mut [Option<Found>; 2],
    contents: [&Contents; 2],
    rule: &str,
    entry: Option<(&str, &str)>,
) {
    let is_paired = sides.iter().all(Option::is_some);
    for (found, contents) in sides.iter_mut().zip(contents) {
        let (Some(found), Some(source)) = (found, &contents.source) else { continue };
        let outline = &source.outline;
        let mut texts = BTreeMap::new();
        if let Some((table, entry)) = entry {
            let text = outline.entries.get(&(table.to_owned(), entry.to_owned()));
            texts.extend(text.map(|text| (WHEN.to_owned(), text)));
        } else if let Place::Rule(at) = found.place {
            texts.extend(outline.rules.get(rule).map(|text| (WHEN.to_owned(), text)));
            let labels = compiled::labels(&contents.fragments[found.fragment].meta.rules[at]);
            for (label, values) in labels.iter().zip(outline.values.get(rule).into_iter().flatten())
            {
                texts.extend(values.iter().map(|(name, text)| (format!("{label}: {name}"), text)));
            }
        }
        for term in found.terms.iter_mut().filter(|term| !is_paired || !term.is_whole) {
            if let Some(text) = texts.get(&term.label) {
                (term.text, term.is_whole) = ((*text).clone(), true);
            }
        }
    }
}

/// Samples the subjects that lack words, with one pass over each fragment.
fn run_samples(
    subjects: &mut [Subject],
    versions: &mut [Version<'_>; 2],
    (expressions, at_ms): (&Expressions<'_>, i64),
    budget: &mut Budget,
) {
    let mut unworded: Vec<_> = subjects.iter_mut().filter(|one| !one.is_worded()).collect();
    let terms = unworded.iter().flat_map(|one| one.sides.iter().flatten()).flat_map(|f| &f.terms);
    let constants = compiled::smallest(expressions.constants(terms.map(|term| term.id).collect()));
    let mut groups = BTreeMap::<_, Vec<&mut Found>>::new();
    for (side, found) in unworded.iter_mut().flat_map(|one| one.sides.iter_mut().enumerate()) {
        if let Some(found) = found {
            groups.entry((found.fragment, side)).or_default().push(found);
        }
    }
    for ((fragment, side), group) in groups {
        let places = Vec::from_iter(group.iter().map(|found| found.place));
        let ran =
            sample::run(&mut versions[side], (fragment, &places), (&constants, at_ms), budget);
        let mut samples = ran.map(Vec::into_iter);
        for found in group {
            found.sample = samples.as_mut().map(Iterator::next).map_err(|e| e.clone()).transpose();
        }
    }
}

impl Subject {
    /// The terms that differ, by label, with the condition first.
    fn edits(&self) -> Vec<(String, [Option<&Term>; 2])> {
        let [old, new] =
            self.sides.each_ref().map(|side| side.as_ref().map_or(&[][..], |f| &f.terms));
        let pairs = join_by_name(old, new, |term| &term.label).into_iter();
        let differing =
            pairs.filter(|(_, old, new)| old.map(|one| one.id) != new.map(|one| one.id));
        let mut edits = Vec::from_iter(differing.map(|(label, old, new)| (label, [old, new])));
        edits.sort_by_key(|(label, _)| label != WHEN);
        edits
    }

    fn is_worded(&self) -> bool {
        self.edits().iter().flat_map(|(_, terms)| terms).flatten().all(|term| term.is_whole)
    }

    fn write(&self, change: &mut Delta) {
        let edits = self.edits();
        let [old, new] = &self.sides;
        // Code that cannot be recovered must not read as an added or removed rule.
        let is_paired = change.action == Action::Changed && self.entry.is_none();
        if edits.is_empty() || is_paired && (old.is_none() || new.is_none()) {
            return;
        }
        let text = |term: Option<&Term>| term.map(|term| term.text.clone());
        if let Some(entry) = &self.entry {
            let own = change.details.iter_mut().filter(|one| unworded_entry(one) == Some(entry));
            for Aspect { old, new, .. } in own {
                for (shown, term) in [old, new].into_iter().zip(edits[0].1) {
                    if let (Some(shown), Some(term)) = (shown, term) {
                        *shown = shown.replace(UNKNOWN_CONDITION, &term.text);
                    }
                }
            }
        } else {
            // The plan has the types of a new outcome's values, or says only that a condition changed.
            change.details.retain_mut(|one| match (&one.sense, &mut one.old, &mut one.new) {
                (_, None, None) => change.kind != Kind::Entry,
                (Sense::Outcome { table: Some(table) }, Some(text), None)
                | (Sense::Outcome { table: Some(table) }, None, Some(text)) => {
                    text.clone_from(table);
                    true
                }
                (Sense::Outcome { .. }, None, _) | (Sense::Outcome { .. }, _, None) => {
                    let mut terms = edits.iter().flat_map(|(_, terms)| terms).flatten();
                    !terms.any(|term| term.outcome.as_ref() == Some(&one.what))
                }
                _ => true,
            });
            let worded =
                edits.iter().map(|(label, [old, new])| Aspect::new(label, text(*old), text(*new)));
            let at =
                usize::from(change.details.first().is_some_and(|one| one.sense == Sense::Trigger));
            let (when, values): (Vec<_>, Vec<_>) =
                worded.filter(|one| one.old != one.new).partition(|one| one.what == WHEN);
            change.details.splice(at..at, when);
            change.details.extend(values);
        }
        if !self.is_worded() {
            change.details.extend(self.measured(change.kind));
        }
    }

    /// Says that changed cells may be the only cause. A lookup compiles to its cells, so an edit cannot be ruled out.
    fn through_cells(&self, columns: &BTreeSet<String>) -> Option<Aspect> {
        let edits = self.edits();
        let may_read = |column: &&str| {
            edits.iter().any(|(_, terms)| {
                let mut worded = terms.iter().flatten().filter(|term| term.is_whole);
                worded.all(|term| term.text.contains(column))
            })
        };
        let read = Vec::from_iter(columns.iter().map(String::as_str).filter(may_read).take(3));
        let is_plausible = self.entry.is_none() && !self.is_worded() && !read.is_empty();
        is_plausible.then(|| {
            Aspect::note(format!(
                "it may be unedited, and only look up the changed cells of {}",
                read.join(" or ")
            ))
        })
    }

    /// Says how often the rule fires, in both versions.
    fn measured(&self, kind: Kind) -> Vec<Aspect> {
        let prefix = self.entry.as_ref().map_or(String::new(), |entry| format!("{entry}: "));
        let note = |what: &str| Aspect::note(format!("{prefix}{what}"));
        let mut details = vec![note(MISSING)];
        let samples = self.sides.each_ref().map(|side| side.as_ref()?.sample.as_ref());
        if let Some(reason) = samples.iter().flatten().find_map(|one| one.as_ref().err()) {
            details.push(note(&format!("it was not run on generated inputs: {reason}")));
            return details;
        }
        let verb = if kind == Kind::Rule { "fires on" } else { "can drop on" };
        details.extend(match samples.map(|one| Some(one?.as_ref().ok()?.rate())) {
            [Some(old), Some(new)] if old != new => Some(Aspect::changed(verb, old, new)),
            [Some(same), Some(_)] => Some(note(&format!("{verb} {same}, as before"))),
            [Some(old), None] => Some(note(&format!("{verb} {old} (before)"))),
            [None, new] => new.map(|new| note(&format!("{verb} {new}"))),
        });
        details
    }
}
