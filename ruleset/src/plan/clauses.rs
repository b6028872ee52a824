//! Compares named conditions and the conditions of loot entries, when both versions have sources.

use std::collections::{BTreeMap, BTreeSet};

use super::canonical::Canonicalizer;
use super::guided::{self, Goal, Search, Subject};
use super::model::{Aspect, Delta, Sense};
use super::space::{Side, Space, input_meta};
use super::witness::{Decision, Witness};
use super::work::{SearchBudget, constants};
use super::{Action, Kind};
use crate::contents::{Contents, Written};
use crate::ir::{Expr, On, Type};
use crate::lang::ConditionDef;
use crate::{interp, rng};

/// One version of a named condition, or of an entry's `when`.
struct Clause<'a> {
    contents: &'a Contents,
    on: Option<On>,
    /// The expression, with its draws renumbered to depend only on the clause's name.
    expr: Expr,
}

fn canonical(contents: &Contents, on: Option<On>, expr: &Expr) -> String {
    Canonicalizer::new(contents, on).render(expr, Some(Type::Bool))
}

/// A clause's compiled expression for each trigger or timer that uses it.
type Uses<'a> = Vec<(Option<On>, &'a Expr)>;

fn uses(def: &ConditionDef) -> Uses<'_> {
    def.uses.iter().map(|(on, expr)| (*on, expr)).collect()
}

/// Compares a clause on the triggers that use it in both versions. Returns `None` if it is unchanged.
/// `same_text` is whether the source text is equal, and `complete` whether the lists include every use.
fn compare_uses(
    (old, prev): (&Contents, &Uses<'_>),
    (new, curr): (&Contents, &Uses<'_>),
    (same_text, complete): (bool, bool),
    hash: u64,
    work: &mut SearchBudget,
) -> Option<Decision> {
    let name = |contents: &Contents, on: Option<On>| on.map(|on| contents.on_name(on));
    let clause = |contents, on, expr| Clause { contents, on, expr: renumbered(expr, hash) };
    let mut matched = false;
    let mut decision = None;
    for (on_old, before) in prev {
        let trigger = name(old, *on_old);
        let Some((on_new, after)) = curr.iter().find(|(on, _)| name(new, *on) == trigger) else {
            continue;
        };
        matched = true;
        if canonical(old, *on_old, before) == canonical(new, *on_new, after) {
            continue;
        }
        let (a, b) = (clause(old, *on_old, before), clause(new, *on_new, after));
        let found = find_witness(&a, &b, work);
        if matches!(found, Decision::Differs(_)) {
            return Some(found);
        }
        decision = Some(match decision {
            None => found,
            Some(before) => merge(before, found),
        });
    }
    let all = complete || same_text;
    if decision.is_some() && all || same_text || (matched && complete) {
        return decision;
    }
    match (prev.first(), curr.first()) {
        (Some((on_old, before)), Some((on_new, after))) if !matched => {
            Some(find_witness(&clause(old, *on_old, before), &clause(new, *on_new, after), work))
        }
        (Some(_), Some(_)) => {
            let reason = "it has more uses than were compared".to_owned();
            Some(Decision::NotCompared { reason })
        }
        _ => {
            let reason = "no rule rolls this table in both versions".to_owned();
            Some(Decision::NotCompared { reason })
        }
    }
}

/// Merges two results that have no witness. `NotCompared` takes precedence.
fn merge(first: Decision, second: Decision) -> Decision {
    match (first, second) {
        (Decision::NoDifferenceFound { inputs: a }, Decision::NoDifferenceFound { inputs: b }) => {
            Decision::NoDifferenceFound { inputs: a + b }
        }
        (first @ Decision::NotCompared { .. }, _) => first,
        (_, second) => second,
    }
}

pub(super) fn conditions(
    old: (&Contents, &Written),
    new: (&Contents, &Written),
    work: &mut SearchBudget,
) -> Vec<Delta> {
    let mut found = Vec::new();
    let (before, after) = (&old.1.outline.conditions, &new.1.outline.conditions);
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let mut changed = BTreeMap::new();
    for name in names {
        match (before.get(name), after.get(name)) {
            (None, Some(curr)) => {
                let details = vec![Aspect::added("when", &curr.text)];
                found.push(Delta::new(Kind::Condition, name, Action::Added, details));
            }
            (Some(prev), None) => {
                let details = vec![Aspect::removed("when", &prev.text)];
                found.push(Delta::new(Kind::Condition, name, Action::Removed, details));
            }
            (Some(prev), Some(curr)) => {
                let (same_text, complete) = (prev.text == curr.text, !prev.more && !curr.more);
                let (old, new, hash) = (old.0, new.0, rng::name_hash(name));
                let (a, b) = ((old, &uses(prev)), (new, &uses(curr)));
                if let Some(decision) = compare_uses(a, b, (same_text, complete), hash, work) {
                    changed.insert(name, (prev, curr, decision));
                }
            }
            (None, None) => {}
        }
    }
    let all = changed.keys().copied().chain(found.iter().map(|change| &change.name));
    let all: BTreeSet<String> = all.cloned().collect();
    let all: BTreeSet<&String> = all.iter().chain(&work.lookups.columns).collect();
    for (name, (prev, curr, decision)) in changed {
        let details = vec![describe_change("when", (&prev.text, &curr.text), &all)];
        let mut change = Delta::new(Kind::Condition, name, Action::Changed, details);
        change.decision = Some(decision);
        found.push(change);
    }
    found
}

/// Describes a changed `when` or value by its new text, or else by its changed dependencies. `changed` lists
/// the changed conditions and columns (`data.TABLE.COLUMN`).
pub(super) fn describe_change(
    what: &str,
    (prev, curr): (&str, &str),
    changed: &BTreeSet<&String>,
) -> Aspect {
    if prev != curr {
        return Aspect::changed(what, prev, curr);
    }
    let is_changed = |word: &&str| {
        let name = word.strip_prefix("condition.").or(word.starts_with("data.").then_some(word));
        changed.iter().any(|known| Some(known.as_str()) == name)
    };
    let through: Vec<&str> = words(curr).filter(is_changed).collect();
    let sense = if through.is_empty() { Sense::Edit } else { Sense::Through };
    let cause = if through.is_empty() {
        "same text, but the types or ranges of its inputs changed".to_owned()
    } else {
        format!("through {}", through.join(", "))
    };
    let what = if what == "when" { cause } else { format!("{what}, {cause}") };
    Aspect::note(what).meaning(sense)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_' || c == '.'))
}

/// Compares the conditions that loot entries have in both versions, as compiled into the fragments that roll
/// them. `changed` lists the changed conditions and columns.
pub(super) fn entries(
    old: (&Contents, &Written),
    new: (&Contents, &Written),
    changed: &BTreeSet<&String>,
    work: &mut SearchBudget,
) -> Vec<Delta> {
    type ByEntry<'a> = BTreeMap<(&'a str, &'a str), Uses<'a>>;
    fn entry_uses<'a>(contents: &'a Contents, source: &'a Written) -> ByEntry<'a> {
        let mut known = ByEntry::new();
        for fragment in &source.program.fragments {
            for mask in &fragment.masks {
                let Some(table) = contents.tables.get(usize::from(mask.table)) else { continue };
                for (entry, expr) in table.entries.iter().zip(&mask.entries) {
                    let uses = known.entry((table.name.as_str(), entry.name.as_str())).or_default();
                    // All fragments of one trigger compile the condition identically.
                    if entry.conditional && uses.iter().all(|(on, _)| *on != Some(fragment.on)) {
                        uses.push((Some(fragment.on), expr));
                    }
                }
            }
        }
        known
    }
    let (before, after) = (entry_uses(old.0, old.1), entry_uses(new.0, new.1));
    let none = Uses::new();
    let mut found = Vec::new();
    for (key, old_text) in &old.1.outline.entries {
        let Some(new_text) = new.1.outline.entries.get(key) else { continue };
        let (table, entry) = (key.0.as_str(), key.1.as_str());
        let used =
            |known: &'_ ByEntry<'_>| known.get(&(table, entry)).is_some_and(|u| !u.is_empty());
        let both = used(&before) && used(&after);
        let prev = before.get(&(table, entry)).filter(|_| both).unwrap_or(&none);
        let curr = after.get(&(table, entry)).filter(|_| both).unwrap_or(&none);
        let flags = (old_text == new_text, true);
        let hash = rng::name_hash(table);
        let Some(decision) = compare_uses((old.0, prev), (new.0, curr), flags, hash, work) else {
            continue;
        };
        let details = vec![describe_change("when", (old_text, new_text), changed)];
        let name = format!("{table}.{entry}");
        let mut change = Delta::new(Kind::Entry, &name, Action::Changed, details);
        change.decision = Some(decision);
        found.push(change);
    }
    found
}

/// Searches for an input on which two clauses differ.
fn find_witness(old: &Clause<'_>, new: &Clause<'_>, work: &mut SearchBudget) -> Decision {
    let names =
        (old.on.map(|on| old.contents.on_name(on)), new.on.map(|on| new.contents.on_name(on)));
    // A clause that reads no field is valid on every trigger.
    let (on_old, on_new) = match &names {
        (Some(a), Some(b)) if a != b => {
            let reason = format!("it was first used on {a}, and is on {b}");
            match (find_on(old.contents, b), find_on(new.contents, a)) {
                (Some(on), _) if reads_same_slots(&old.expr, old, b) => (Some(on), new.on),
                (_, Some(on)) if reads_same_slots(&new.expr, new, a) => (old.on, Some(on)),
                _ => return Decision::NotCompared { reason },
            }
        }
        (Some(a), None) => (old.on, find_on(new.contents, a)),
        (None, Some(b)) => (find_on(old.contents, b), new.on),
        _ => (old.on, new.on),
    };
    let (frame_old, frame_new) =
        (input_meta(old.contents, on_old), input_meta(new.contents, on_new));
    let constants = constants(&[&old.expr, &new.expr], old.contents, new.contents);
    let space = Space::new((old.contents, on_old), (new.contents, on_new), &constants, work.at_ms)
        .with_lookups(&work.lookups);
    let subject = |clause: &'_ Clause<'_>| clause.contents.params.values.clone();
    let (params_old, params_new) = (subject(old), subject(new));
    let search = |tries| {
        let prev = Subject {
            when: &old.expr,
            values: Vec::new(),
            frame: &frame_old,
            params: params_old.clone(),
        };
        let curr = Subject {
            when: &new.expr,
            values: Vec::new(),
            frame: &frame_new,
            params: params_new.clone(),
        };
        Search::new(&space, prev, curr, Goal::Condition, tries).run()
    };
    let point = match work.search(&space, &[&old.expr, &new.expr], search) {
        Ok(point) => point,
        Err(decision) => return decision,
    };
    let value = |side: Side, clause: &Clause<'_>, frame, params: &[i64]| {
        let mut bytes = Vec::new();
        space.write(&point, side, &mut bytes);
        let view = space.view(&bytes, side)?;
        let mut params = params.to_vec();
        space.targets.patch(side as usize, frame, &bytes, &mut params);
        interp::value(&clause.expr, frame, &view, &params)
            .ok()
            .map(|value| (value != 0).to_string())
    };
    let prev = value(Side::Old, old, &frame_old, &params_old);
    let curr = value(Side::New, new, &frame_new, &params_new);
    let on = names.1.or(names.0).unwrap_or_else(|| "any trigger".to_owned());
    match (prev, curr) {
        (Some(prev), Some(curr)) if prev != curr => {
            let contents = (old.contents, new.contents);
            let mut witness = Witness::new(&space, &point, contents, on, (prev, curr));
            witness.timed = [&old.expr, &new.expr].into_iter().any(guided::reads_now)
                || space.targets.dates().next().is_some();
            Decision::Differs(Box::new(witness))
        }
        _ => {
            Decision::NotCompared { reason: "the interpreter disagrees with the search".to_owned() }
        }
    }
}

fn find_on(contents: &Contents, name: &str) -> Option<On> {
    let at = |position: Option<usize>| position.and_then(|at| u16::try_from(at).ok());
    match name.strip_prefix("timer.") {
        Some(timer) => {
            at(contents.timers.iter().position(|known| known.name == timer)).map(On::Timer)
        }
        None => at(contents.schema.triggers.iter().position(|known| known.name == name))
            .map(On::Trigger),
    }
}

/// Whether the trigger `name` has the same fields in every slot that the clause reads.
fn reads_same_slots(expr: &Expr, clause: &Clause<'_>, name: &str) -> bool {
    let fields = |on: Option<On>| match on {
        Some(On::Trigger(index)) => {
            let trigger = clause.contents.schema.triggers.get(usize::from(index));
            trigger.map_or(&[][..], |trigger| trigger.fields.as_slice())
        }
        _ => &[],
    };
    let (here, there) = (fields(clause.on), fields(find_on(clause.contents, name)));
    let mut equal = true;
    guided::walk(expr, &mut |part| {
        if let Expr::Field(index) = part {
            let at = usize::from(*index);
            equal &= here.get(at).is_some() && here.get(at) == there.get(at);
        }
    });
    equal
}

/// Rekeys an expression's draws to `hash`, and numbers them from left to right. Shared draws stay shared.
fn renumbered(expr: &Expr, hash: u64) -> Expr {
    fn go(expr: &Expr, hash: u64, known: &mut BTreeMap<u32, u32>) -> Expr {
        let mut inner = |expr: &Expr| Box::new(go(expr, hash, known));
        match expr {
            Expr::Not(a) => Expr::Not(inner(a)),
            Expr::Neg(a) => Expr::Neg(inner(a)),
            Expr::Abs(a) => Expr::Abs(inner(a)),
            Expr::Binary(op, a, b) => Expr::Binary(*op, inner(a), inner(b)),
            Expr::Select(a, b, c) => Expr::Select(inner(a), inner(b), inner(c)),
            Expr::Bucket { n, salt } => Expr::Bucket { n: inner(n), salt: *salt },
            Expr::Chance { p, draw, .. } => {
                let p = inner(p);
                let next = known.len() as u32;
                Expr::Chance { p, rule_hash: hash, draw: *known.entry(*draw).or_insert(next) }
            }
            Expr::Pick { n, draw, .. } => {
                let n = inner(n);
                let next = known.len() as u32;
                Expr::Pick { n, rule_hash: hash, draw: *known.entry(*draw).or_insert(next) }
            }
            plain => plain.clone(),
        }
    }
    go(expr, hash, &mut BTreeMap::new())
}
