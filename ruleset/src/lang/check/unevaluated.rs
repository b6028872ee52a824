//! Checks expressions that no rule evaluates: unused conditions, and entries of tables that no rule
//! rolls.
//!
//! Such an expression has no known trigger, so a diagnostic must hold for every trigger that has the
//! fields it reads. Two passes ensure this for any number of triggers. An expression that is always true
//! or always false over the hull of the triggers' field ranges is so for each trigger. An error that
//! occurs within the intersection of those ranges occurs for each trigger. The second pass runs only if
//! the first found errors. Anything that both miss is reported once a rule uses the expression.
//!
//! This check records nothing about the conditions that an expression references. Rules check those
//! that they use, and the others are checked like this one, so declaration order does not matter.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::conditions::References;
use super::infer::{Checker, RecordMode, SharedState, Ty};
use crate::ir::{On, Slot};
use crate::lang::declare::scope::Scope;
use crate::lang::limits::FIELD_COUNT_MAX;
use crate::lang::lower::program::{EntryConstancy, unchecked_entries};
use crate::lang::session::{At, Session};
use crate::lang::{Code, Diagnostic};
use crate::rng;

/// An expression that no rule evaluates.
#[derive(Clone, Copy)]
enum Unevaluated {
    /// A condition that nothing uses.
    Condition(usize),
    /// An entry of a table that no rule rolls.
    Entry(usize, usize),
    /// A condition with an invalid or duplicate name.
    NamelessCondition,
    /// An entry of a table with an invalid or duplicate name.
    NamelessEntry,
}

/// Checks all unevaluated expressions. `scope` is restored before returning.
pub(crate) fn check_all(
    session: &mut Session<'_>,
    scope: &mut Scope,
    shared: &mut SharedState,
    truths: &mut EntryConstancy,
) {
    let mut all = Vec::new();
    all.extend(scope.unnamed.conditions.iter().map(|when| (Unevaluated::NamelessCondition, *when)));
    all.extend(scope.unnamed.entries.iter().map(|when| (Unevaluated::NamelessEntry, *when)));
    for (index, condition) in scope.conditions.iter().enumerate() {
        let used = condition.cyclic || shared.constancy.contains_key(&index);
        all.extend(
            condition.when.filter(|_| !used).map(|when| (Unevaluated::Condition(index), when)),
        );
    }
    for (table, entry) in unchecked_entries(scope, truths) {
        let def = scope.tables.get(table).and_then(|table| table.entries.get(entry));
        let when = def.and_then(|entry| entry.when);
        all.extend(when.map(|when| (Unevaluated::Entry(table, entry), when)));
    }
    // Expressions that read the same fields match the same triggers.
    let mut cache: BTreeMap<BTreeSet<String>, Rc<Candidates>> = BTreeMap::new();
    for (unevaluated, at) in all {
        // The exhausted budget is reported elsewhere.
        if shared.is_exhausted() {
            return;
        }
        let (before, references) = (shared.visits(), References::of(session, scope, at));
        let mut fields = references.fields;
        let referenced = fields.len();
        fields.retain(|field| scope.may_have_field(field));
        let candidates = match cache.get(&fields) {
            Some(known) => Rc::clone(known),
            None => Rc::new(Candidates::of(scope, &fields)),
        };
        if matches!(*candidates, Candidates::None)
            && !fields.is_empty()
            && fields.len() == referenced
        {
            report_no_trigger(session, at, &fields);
        }
        let cacheable = fields.len() <= FIELD_COUNT_MAX && cache.len() < CACHED_COUNT_MAX;
        if cacheable && matches!(*candidates, Candidates::Some { .. }) {
            cache.entry(fields).or_insert_with(|| Rc::clone(&candidates));
        }
        check_both_passes(session, scope, shared, truths, (unevaluated, at), &candidates);
        shared.charge_scan(before, references.nodes);
    }
}

/// The triggers that have all fields of an expression.
enum Candidates {
    None,
    /// Too many triggers to compare.
    TooMany,
    /// The first matching trigger, with the hull (`any`) and intersection (`common`) of the field ranges.
    Some {
        first: usize,
        any: Slots,
        common: Slots,
    },
}

impl Candidates {
    fn of(scope: &Scope, fields: &BTreeSet<String>) -> Candidates {
        let Some(matching) = matching_triggers(scope, fields) else { return Candidates::TooMany };
        let Some(&first) = matching.first() else { return Candidates::None };
        let slots = |join| slots(scope, first, &matching, fields, join);
        Candidates::Some { first, any: slots(hull), common: slots(intersection) }
    }
}

/// Maximum number of field sets whose matching triggers are cached.
const CACHED_COUNT_MAX: usize = 1 << 10;
/// Maximum number of trigger fields compared for one expression.
const COMPARED_COUNT_MAX: usize = 1 << 12;

/// Returns the triggers that have all `fields`, then the malformed triggers, which might have them. Returns
/// `None` if there are too many to compare.
fn matching_triggers(scope: &Scope, fields: &BTreeSet<String>) -> Option<Vec<usize>> {
    let none = Vec::new();
    let each: Vec<&Vec<usize>> =
        fields.iter().map(|field| scope.fields.get(field).unwrap_or(&none)).collect();
    let Some(fewest) = each.iter().min_by_key(|triggers| triggers.len()) else {
        return Some(Vec::new());
    };
    let upper_bound = fewest.len() + scope.invalid_triggers.len();
    if upper_bound.saturating_mul(fields.len()) > COMPARED_COUNT_MAX {
        return None;
    }
    let has = |trigger: &&usize| each.iter().all(|known| known.binary_search(trigger).is_ok());
    Some(fewest.iter().filter(has).chain(&scope.invalid_triggers).copied().collect())
}

/// Checks one expression against the hull and, if that fails, against the intersection.
fn check_both_passes(
    session: &mut Session<'_>,
    scope: &mut Scope,
    shared: &mut SharedState,
    truths: &mut EntryConstancy,
    (unevaluated, at): (Unevaluated, At),
    candidates: &Candidates,
) {
    let Candidates::Some { first, any, common } = candidates else {
        check(session, scope, shared, truths, (unevaluated, None, at), RecordMode::Own);
        return;
    };
    let (diagnostics_before, visits) = (session.diagnostic_count(), shared.visits());
    let on = u16::try_from(*first).ok().map(On::Trigger);
    let original = swap_slots(scope, *first, any.clone());
    check(session, scope, shared, truths, (unevaluated, on, at), RecordMode::Own);
    if session.diagnostic_count() > diagnostics_before && any != common && !shared.is_exhausted() {
        session.truncate_diagnostics(diagnostics_before);
        swap_slots(scope, *first, common.clone());
        // The editor index keeps the wider ranges of the first pass.
        let (index, recorder) = (session.index.take(), session.recorder.take());
        shared.charge_max(visits, |shared| {
            check(session, scope, shared, truths, (unevaluated, on, at), RecordMode::Nothing);
        });
        (session.index, session.recorder) = (index, recorder);
    }
    swap_slots(scope, *first, original);
}

/// Slots of fields of one trigger, by index.
type Slots = Vec<(usize, Option<Slot>)>;

/// Folds each field's slots over the `matching` triggers with `join`, keyed by its index in `trigger`. A slot
/// is `None` if the types differ, a type is unknown or `join` fails.
fn slots(
    scope: &Scope,
    trigger: usize,
    matching: &[usize],
    fields: &BTreeSet<String>,
    join: fn(Slot, Slot) -> Option<Slot>,
) -> Slots {
    let slot = |at: usize, field: &String| {
        let trigger = scope.triggers.get(at)?;
        trigger.fields.get(trigger.names.find(field)?)?.1
    };
    let joined = |field: &String| {
        let mut all = matching.iter().map(|at| slot(*at, field));
        let first = all.next()??;
        all.try_fold(first, |known, slot| {
            slot.filter(|slot| slot.ty == known.ty).and_then(|slot| join(known, slot))
        })
    };
    let position = |field: &String| scope.triggers.get(trigger)?.names.find(field);
    fields.iter().filter_map(|field| Some((position(field)?, joined(field)))).collect()
}

fn hull(a: Slot, b: Slot) -> Option<Slot> {
    Some(Slot { ty: a.ty, min: a.min.min(b.min), max: a.max.max(b.max) })
}

fn intersection(a: Slot, b: Slot) -> Option<Slot> {
    let (min, max) = (a.min.max(b.min), a.max.min(b.max));
    (min <= max).then_some(Slot { ty: a.ty, min, max })
}

/// Replaces slots of a trigger's fields and returns the previous slots.
fn swap_slots(scope: &mut Scope, trigger: usize, slots: Slots) -> Slots {
    let Some(trigger) = scope.triggers.get_mut(trigger) else { return Slots::new() };
    let change = |(field, slot)| {
        let entry: &mut (String, Option<Slot>) = trigger.fields.get_mut(field)?;
        Some((field, std::mem::replace(&mut entry.1, slot)))
    };
    slots.into_iter().filter_map(change).collect()
}

/// Runs one pass over an expression, for one trigger.
fn check(
    session: &mut Session<'_>,
    scope: &Scope,
    shared: &mut SharedState,
    truths: &mut EntryConstancy,
    (unevaluated, on, at): (Unevaluated, Option<On>, At),
    keep: RecordMode,
) {
    let diagnostics_before = session.diagnostic_count();
    let (rule_hash, salt) = match unevaluated {
        Unevaluated::Condition(index) => {
            let name = scope.conditions.get(index).map_or("", |condition| &condition.name);
            (Some(rng::name_hash(name)), rng::name_hash(name))
        }
        // Draws are not allowed in a table.
        Unevaluated::Entry(table, _) => {
            let name = scope.tables.get(table).map_or("", |table| &table.name);
            (None, rng::name_hash(name))
        }
        Unevaluated::NamelessCondition => (Some(0), 0),
        Unevaluated::NamelessEntry => (None, 0),
    };
    let mut checker = Checker::new(session, scope, shared, on, rule_hash, salt);
    checker.record_mode = keep;
    let value = checker.check_when(at);
    let valid = value.ty != Ty::Error && checker.session.diagnostic_count() == diagnostics_before;
    let valid = valid && !checker.shared.is_exhausted();
    match unevaluated {
        Unevaluated::Condition(index) if valid && keep == RecordMode::Own => {
            let constant_deps = std::mem::take(&mut checker.constant_deps);
            let truth = checker.condition_constancy(index, &value, constant_deps);
            truth.merge_into(index, &mut checker.shared.constancy);
            let name = scope.conditions.get(index).map_or("", |condition| &condition.name);
            session.outline.record_condition(name, session.text(at), on, &value.ir);
        }
        Unevaluated::Entry(table, entry) if valid && keep == RecordMode::Own => {
            let truth = checker.entry_constancy(&value);
            truth.merge_into((table, entry), truths);
        }
        // The expression is not known to be constant.
        Unevaluated::Condition(index) => drop(shared.constancy.entry(index).or_default()),
        Unevaluated::Entry(table, entry) => drop(truths.entry((table, entry)).or_default()),
        Unevaluated::NamelessCondition | Unevaluated::NamelessEntry => {}
    }
}

/// Reports that each of `fields` exists in some trigger, but no trigger has them all.
fn report_no_trigger(session: &mut Session<'_>, at: At, fields: &BTreeSet<String>) {
    let fields: Vec<&str> = fields.iter().map(String::as_str).take(8).collect();
    let span = session.span(at);
    session.report(
        Diagnostic::error(
            Code::FieldNotInTrigger,
            span,
            format!("no trigger has all of {}", crate::lang::declare::shape::list(&fields)),
        )
        .cause("a condition is checked for the trigger of each rule that uses it")
        .help("split it, or add the fields to one trigger"),
    );
}
