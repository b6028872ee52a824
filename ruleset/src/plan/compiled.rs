//! Compares rules and loot conditions when a version has no sources.
//!
//! Those whose expressions are equal (`symbolic`) are not listed. For the others, both fragments run on inputs
//! from the same space as in the guided search. Starting from inputs on which a rule fires, one input at a
//! time is varied. Each run tests all changed rules and conditions of a fragment.

use std::collections::{BTreeMap, BTreeSet};

use wasmparser::{Operator, Parser, Payload};

use super::guided::TRIES_MAX;
use super::lookups::Lookups;
use super::model::{Aspect, Delta, Sense};
use super::odds::{QUICK_STEPS_MAX, STEPS_MAX};
use super::space::{Role, Side, Space};
use super::symbolic::{self, Expressions, Place};
use super::witness::{Decision, Witness};
use super::{Action, Kind, Version, join_by_name, seed};
use crate::contents::{Code, Contents};
use crate::ir::{OnFault, Type};
use crate::layout::OutShape;
use crate::meta::{FragmentMeta, OutcomeMeta, RuleMeta};
use crate::rng;
use crate::value::Value;

/// Maximum number of firing inputs that are kept per rule as starting points for variation.
const HITS_MAX: usize = 4;
/// Maximum number of constants and of parameter values that a search takes from each version.
const CONSTANTS_MAX: usize = 256;

const USED_UP: &str = "earlier changes used up the search budget";

/// The limits of the searches of one plan.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    /// Maximum number of inputs per fragment.
    tries: u64,
    /// Maximum total size of the modules executed, summed over all runs.
    bytes: u64,
    /// Maximum total number of steps for computing exact odds.
    pub(super) odds_steps: u64,
}

impl Budget {
    pub(super) const FULL: Budget =
        Budget { tries: TRIES_MAX, bytes: 2_000_000_000, odds_steps: STEPS_MAX };

    /// About 1/50 of [`Budget::FULL`], spread over all fragments.
    pub(super) fn quick(old: &Contents, new: &Contents) -> Budget {
        let fragments = old.fragments.iter().chain(&new.fragments);
        let bytes: u64 = fragments.map(|code| code.wasm.len() as u64).sum();
        Budget {
            tries: (Budget::FULL.bytes / 50 / bytes.max(1)).clamp(20, 500),
            odds_steps: QUICK_STEPS_MAX,
            ..Budget::FULL
        }
    }

    /// Takes up to `runs` runs of a module, and returns how many it got.
    pub(super) fn spend(&mut self, runs: u64, module_bytes: usize) -> Result<u64, String> {
        let bytes = module_bytes.max(1) as u64;
        let runs = runs.min(self.tries).min(self.bytes / bytes);
        self.bytes -= runs * bytes;
        if runs == 0 { Err(USED_UP.to_owned()) } else { Ok(runs) }
    }
}

pub(super) fn changes<'v>(
    old: &mut Version<'v>,
    new: &mut Version<'v>,
    at_ms: i64,
    lookups: &Lookups,
    mut budget: Budget,
) -> Vec<Delta> {
    let (before, after) = (old.contents, new.contents);
    let (rules_old, rules_new) = (before.rules(), after.rules());
    let mut found = Vec::new();
    let mut shared: BTreeMap<(usize, usize), Vec<Pending>> = BTreeMap::new();
    let rule = |contents: &'_ Contents, (fragment, rule): (usize, usize)| -> Option<RuleMeta> {
        contents.fragments.get(fragment)?.meta.rules.get(rule).cloned()
    };
    let names: BTreeSet<&str> = rules_old.keys().chain(rules_new.keys()).copied().collect();
    for name in names {
        match (rules_old.get(name), rules_new.get(name)) {
            (None, Some(&at)) => {
                found.push(Delta::new(Kind::Rule, name, Action::Added, describe_rule(after, at)));
            }
            (Some(&at), None) => {
                let details = describe_rule(before, at).into_iter();
                let details = details.map(|one| Aspect { old: one.new, new: None, ..one });
                found.push(Delta::new(Kind::Rule, name, Action::Removed, details.collect()));
            }
            (Some(&prev), Some(&curr)) => {
                let (Some(a), Some(b)) = (rule(before, prev), rule(after, curr)) else { continue };
                let details = compare_meta((before, prev, &a), (after, curr, &b));
                if !details.is_empty() {
                    found.push(Delta::new(Kind::Rule, name, Action::Changed, details));
                }
                let pending = Pending::new(name, name, [prev.1, curr.1].map(Place::Rule));
                shared.entry((prev.0, curr.0)).or_default().push(pending);
            }
            (None, None) => {}
        }
    }
    for (fragments, pending) in entries(before, after) {
        shared.entry(fragments).or_default().push(pending);
    }
    let mut expressions = Expressions::new(before, after);
    for ((prev, curr), mut pending) in shared {
        let (Some(a), Some(b)) = (before.fragments.get(prev), after.fragments.get(curr)) else {
            continue;
        };
        if symbolic::is_identical((before, a), (after, b)) {
            continue;
        }
        let mut changed = Vec::new();
        pending.retain(|Pending { places: [old, new], .. }| {
            let both = expressions.of(0, prev, *old).zip(expressions.of(1, curr, *new));
            let Some((old, new)) = both else { return true };
            changed.extend(old.iter().chain(&new).filter(|_| old != new));
            old != new
        });
        if !pending.is_empty() {
            let constants = expressions.constants(changed);
            let sides = ((&mut *old, prev, a), (&mut *new, curr, b));
            let inputs = compare(sides, &mut pending, constants, at_ms, lookups, &mut budget);
            report(&mut found, &b.meta.name, pending, inputs);
        }
    }
    found
}

/// Pairs the conditions that loot entries have in both versions, once for each trigger that evaluates them.
fn entries(old: &Contents, new: &Contents) -> Vec<((usize, usize), Pending)> {
    /// The fragment and mask of each table and trigger. All fragments of a trigger have the same conditions.
    fn masks(contents: &Contents) -> BTreeMap<u16, BTreeMap<String, (usize, usize)>> {
        let mut found = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (fragment, code) in contents.fragments.iter().enumerate() {
            for (mask, table) in code.meta.masks.iter().enumerate() {
                let uses = found.entry(*table).or_default();
                uses.entry(contents.on_name(code.meta.on)).or_insert((fragment, mask));
            }
        }
        found
    }
    let (before, after, mut found) = (masks(old), masks(new), Vec::new());
    let by_name = before.iter().filter_map(|(at, uses)| {
        old.tables.get(usize::from(*at)).map(|table| (&table.name, (table, uses)))
    });
    let before: BTreeMap<_, _> = by_name.collect();
    for (at, new_uses) in &after {
        let Some(table) = new.tables.get(usize::from(*at)) else { continue };
        let Some((old_table, old_uses)) = before.get(&table.name) else { continue };
        let pairs = new_uses.iter().filter_map(|(on, curr)| Some((old_uses.get(on)?, curr)));
        let mut pairs: Vec<_> = pairs.collect();
        if pairs.is_empty() {
            pairs.extend(old_uses.values().zip(new_uses.values()).next());
        }
        for (entry, def) in table.entries.iter().enumerate().filter(|(_, def)| def.conditional) {
            let mut known = old_table.entries.iter();
            let Some(old_entry) = known.position(|one| one.conditional && one.name == def.name)
            else {
                continue;
            };
            found.extend(pairs.iter().map(|(prev, curr)| {
                let places = [(prev.1, old_entry), (curr.1, entry)];
                let places = places.map(|(mask, entry)| Place::Entry { mask, entry });
                let name = format!("{}.{}", table.name, def.name);
                ((prev.0, curr.0), Pending::new(&name, &table.name, places))
            }));
        }
    }
    found
}

/// The search state of one rule or loot condition.
struct Pending {
    name: String,
    /// The hash that its draws depend on.
    hash: u64,
    /// In the old and in the new fragment.
    places: [Place; 2],
    witness: Option<Witness>,
    /// Points at which it holds in either version.
    hits: Vec<Vec<i64>>,
}

impl Pending {
    fn new(name: &str, owner: &str, places: [Place; 2]) -> Pending {
        let (name, hash) = (name.to_owned(), rng::name_hash(owner));
        Pending { name, hash, places, witness: None, hits: Vec::new() }
    }
}

/// Adds the results of a search. Rules with no other sign of a change are listed under their fragment.
fn report(
    found: &mut Vec<Delta>,
    fragment: &str,
    pending: Vec<Pending>,
    inputs: Result<u64, String>,
) {
    let undecided = match inputs {
        Ok(inputs) => Decision::NoDifferenceFound { inputs },
        Err(reason) => Decision::NotCompared { reason },
    };
    let mut rewritten = Vec::new();
    for Pending { name, places, witness, .. } in pending {
        let (kind, details) = match places[0] {
            Place::Rule(_) => (Kind::Rule, Vec::new()),
            Place::Entry { .. } => (Kind::Entry, vec![Aspect::note("its condition changed")]),
        };
        let at = found.iter().position(|change| change.kind == kind && change.name == name);
        if kind == Kind::Rule && at.is_none() && witness.is_none() {
            let note = Aspect::note(format!("the code of rule {name} changed"));
            rewritten.push(note.meaning(Sense::Rewritten { rule: name }));
            continue;
        }
        let at = at.unwrap_or_else(|| {
            found.push(Delta::new(kind, &name, Action::Changed, details));
            found.len() - 1
        });
        let change = &mut found[at];
        // An entry is searched on each of its triggers.
        if !matches!(change.decision, Some(Decision::Differs(_))) {
            change.partial = witness.is_none() && change.has_unsearched_details();
            let differs = witness.map(|witness| Decision::Differs(Box::new(witness)));
            change.decision = differs.or_else(|| Some(undecided.clone()));
        }
    }
    if !rewritten.is_empty() {
        let change = Delta::new(Kind::Fragment, fragment, Action::Changed, rewritten);
        found.push(Delta { decision: Some(undecided), ..change });
    }
}

fn describe_rule(contents: &Contents, at: (usize, usize)) -> Vec<Aspect> {
    let Some(code) = contents.fragments.get(at.0) else { return Vec::new() };
    let mut details =
        vec![Aspect::added("on", contents.on_name(code.meta.on)).meaning(Sense::Trigger)];
    for (label, outcome) in code.meta.rules.get(at.1).map(outcomes).unwrap_or_default() {
        let (signature, table) = outcome_signature(contents, outcome);
        details.push(Aspect::added(label, signature).meaning(Sense::Outcome { table }));
    }
    details
}

/// Returns each outcome's label, in order.
pub(super) fn labels(rule: &RuleMeta) -> Vec<String> {
    super::outcome_labels(rule.outcomes.iter().map(|one| (one.audience, one.name.as_str())))
}

fn outcomes(rule: &RuleMeta) -> BTreeMap<String, &OutcomeMeta> {
    labels(rule).into_iter().zip(&rule.outcomes).collect()
}

/// Returns the label, the output slot and the type of each value of a rule.
pub(super) fn value_slots(
    meta: &FragmentMeta,
    shape: &OutShape,
    rule: usize,
) -> Vec<(String, usize, Type)> {
    let Some(def) = meta.rules.get(rule) else { return Vec::new() };
    let (labels, mut all) = (labels(def), Vec::new());
    for record in shape.records.iter().filter(|record| usize::from(record.rule) == rule) {
        let at = usize::from(record.outcome);
        let (Some(outcome), Some(label)) = (def.outcomes.get(at), labels.get(at)) else { continue };
        if record.loot {
            all.push((format!("{label}: count"), record.slot as usize + 2, Type::Int));
        }
        let payload = outcome.payload.iter().zip(record.payload_slot()..);
        all.extend(
            payload.map(|(value, slot)| (format!("{label}: {}", value.name), slot, value.ty)),
        );
    }
    all
}

/// Words an outcome's table and the types of its values, and the table alone.
fn outcome_signature(contents: &Contents, outcome: &OutcomeMeta) -> (String, Option<String>) {
    let table = outcome.loot.as_ref().map(|loot| {
        let table = contents.tables.get(usize::from(loot.table));
        format!("table = {}", table.map_or("?", |table| &table.name))
    });
    let values = outcome
        .payload
        .iter()
        .map(|value| format!("{} = {}", value.name, contents.type_text(value.ty)));
    (Vec::from_iter(table.clone().into_iter().chain(values)).join(", "), table)
}

/// Returns the differences that are visible in the metadata alone.
fn compare_meta(
    prev: (&Contents, (usize, usize), &RuleMeta),
    curr: (&Contents, (usize, usize), &RuleMeta),
) -> Vec<Aspect> {
    let mut details = Vec::new();
    let on = |contents: &Contents, at: (usize, usize)| {
        contents.fragments.get(at.0).map(|code| contents.on_name(code.meta.on)).unwrap_or_default()
    };
    let (a, b) = (on(prev.0, prev.1), on(curr.0, curr.1));
    if a != b {
        details.push(Aspect::changed("on", a, b).meaning(Sense::Trigger));
    }
    let fault = |rule: &RuleMeta| match rule.on_fault {
        OnFault::Skip => "skip",
        OnFault::Fail => "fail",
    };
    if fault(prev.2) != fault(curr.2) {
        details.push(
            Aspect::changed("on_fault", fault(prev.2), fault(curr.2)).meaning(Sense::Unsearched),
        );
    }
    let list = |contents, rule| -> Vec<_> {
        let outcomes = outcomes(rule).into_iter();
        outcomes.map(|(label, outcome)| (label, outcome_signature(contents, outcome))).collect()
    };
    let (a, b) = (list(prev.0, prev.2), list(curr.0, curr.2));
    for (label, a, b) in join_by_name(&a, &b, |(label, _)| label) {
        let table = b.or(a).and_then(|(_, (_, table))| table.clone());
        let [a, b] = [a, b].map(|side| side.map(|(_, (signature, _))| signature.clone()));
        if a != b {
            details.push(Aspect::new(label, a, b).meaning(Sense::Outcome { table }));
        }
    }
    details
}

/// Decodes a rule's outputs from its fragment's slots: `emit drop: count` → `2`.
pub(super) fn outputs(
    contents: &Contents,
    meta: &FragmentMeta,
    shape: &OutShape,
    rule: usize,
    slots: &[i64],
) -> BTreeMap<String, String> {
    let values = value_slots(meta, shape, rule).into_iter().map(|(label, slot, ty)| {
        (label, Value::from_raw(ty, slots.get(slot).copied().unwrap_or(0), contents).to_string())
    });
    values.collect()
}

/// Keeps the constants that are likeliest to be thresholds.
pub(super) fn smallest(constants: BTreeSet<i64>) -> BTreeSet<i64> {
    let mut constants = Vec::from_iter(constants);
    constants.sort_by_key(|value| value.unsigned_abs());
    constants.into_iter().take(2 * CONSTANTS_MAX).collect()
}

/// A version, and one of its fragments with its index.
type Running<'b, 'v> = (&'b mut Version<'v>, usize, &'b Code);

/// Runs two fragments side by side. Returns the number of inputs tried.
fn compare<'v>(
    (old, new): (Running<'_, 'v>, Running<'_, 'v>),
    pending: &mut [Pending],
    constants: BTreeSet<i64>,
    at_ms: i64,
    lookups: &Lookups,
    budget: &mut Budget,
) -> Result<u64, String> {
    let (before, after) = (old.0.contents, new.0.contents);
    let on = after.on_name(new.2.meta.on);
    if before.on_name(old.2.meta.on) != on {
        return Err("its trigger changed".to_owned());
    }
    let mut constants = smallest(constants);
    for contents in [before, after] {
        constants.extend(contents.params.values.iter().take(CONSTANTS_MAX));
    }
    let space =
        Space::new((before, Some(old.2.meta.on)), (after, Some(new.2.meta.on)), &constants, at_ms)
            .with_lookups(lookups);
    if let Some(input) = space.incompatible_input() {
        return Err(format!("no value of {input} is valid in both versions"));
    }
    let bytes = (old.2.wasm.len() + new.2.wasm.len()).max(1) as u64;
    let tries_max = budget.tries.min(budget.bytes / bytes);
    if tries_max == 0 {
        return Err(USED_UP.to_owned());
    }
    let shapes = (OutShape::of(&old.2.meta), OutShape::of(&new.2.meta));
    let mut harness = Harness { old, new, space, shapes, on, tries: 0, buffer: Vec::new() };
    let result = harness.search(pending, tries_max);
    budget.bytes = budget.bytes.saturating_sub(harness.tries.saturating_mul(bytes));
    result.map(|()| harness.tries)
}

struct Harness<'b, 'v> {
    old: Running<'b, 'v>,
    new: Running<'b, 'v>,
    space: Space,
    shapes: (OutShape, OutShape),
    on: String,
    tries: u64,
    buffer: Vec<u8>,
}

impl Harness<'_, '_> {
    fn search(&mut self, pending: &mut [Pending], tries_max: u64) -> Result<(), String> {
        let seeds = self.seeds(pending);
        // Spend half of the budget on random sampling, and the rest on varying the inputs that fired.
        let mut round = 0;
        while self.tries < tries_max / 2 && pending.iter().any(|rule| rule.witness.is_none()) {
            let point = self.random_point(round, &seeds);
            self.probe(&point, pending)?;
            round += 1;
        }
        for index in 0..pending.len() {
            let near = pending.get(index).map(|rule| rule.hits.clone()).unwrap_or_default();
            for point in near {
                self.vary(&point, index, pending, &seeds, tries_max)?;
            }
        }
        Ok(())
    }

    /// Returns seeds that put a rule's draws at evenly spaced values, or next to a constant of its module.
    fn seeds(&self, pending: &[Pending]) -> Vec<i64> {
        const ONE: u64 = 1_000_000;
        let mut targets: Vec<u64> = (0..64).map(|part| part * (ONE / 64)).collect();
        targets.push(ONE - 1);
        for constant in &self.space.constants {
            let near = [*constant, constant.saturating_sub(1)].into_iter();
            targets.extend(near.filter_map(|to| u64::try_from(to).ok()).filter(|to| *to < ONE));
        }
        targets.truncate(512);
        let mut seeds = Vec::new();
        for rule in pending.iter().take(512) {
            let hash = rule.hash;
            for draw in 0..2 {
                for to in &targets {
                    let low = rng::draw(*to, hash, draw) as u32;
                    seeds.push(seed::solve(*to, ONE, low, hash, draw) as i64);
                }
            }
        }
        seeds
    }

    fn random_point(&self, round: u64, seeds: &[i64]) -> Vec<i64> {
        if round == 0 {
            return self.space.default_point();
        }
        let mut point = Vec::with_capacity(self.space.inputs.len());
        for (index, input) in self.space.inputs.iter().enumerate() {
            let bits = rng::draw(round, index as u64, 1);
            let from: &[i64] = match input.role {
                Role::Seed if bits & 1 == 1 && !seeds.is_empty() => seeds,
                Role::Player if bits & 1 == 1 && !self.space.targets.all.is_empty() => {
                    &input.candidates
                }
                Role::Seed | Role::Player => {
                    point.push(bits as i64);
                    continue;
                }
                _ => &input.candidates,
            };
            let at = rng::scale(bits, from.len() as u64) as usize;
            point.push(from.get(at).copied().unwrap_or_else(|| input.default_value()));
        }
        point
    }

    /// Tries every value of every input in turn, from a point where a rule fires.
    fn vary(
        &mut self,
        from: &[i64],
        rule: usize,
        pending: &mut [Pending],
        seeds: &[i64],
        tries_max: u64,
    ) -> Result<(), String> {
        let mut point = from.to_vec();
        for index in 0..point.len() {
            let Some(input) = self.space.inputs.get(index) else { continue };
            let current = point[index];
            let mut values = [&input.candidates[..], &input.sweep].concat();
            match input.role {
                Role::Seed => values.extend(seeds.iter().take(4_096)),
                Role::Player => values.extend((8..256).map(|n| rng::mix(n) as i64)),
                _ => {
                    let steps = (0..63).flat_map(|shift| {
                        [current.saturating_add(1 << shift), current.saturating_sub(1 << shift)]
                    });
                    values.extend(steps.filter(|value| input.accepts(*value)));
                }
            }
            for value in values {
                if self.tries >= tries_max || pending.get(rule).is_none_or(|r| r.witness.is_some())
                {
                    return Ok(());
                }
                point[index] = value;
                self.probe(&point, pending)?;
            }
            point[index] = current;
        }
        Ok(())
    }

    /// Runs both versions at a point and records the result of each pending rule.
    fn probe(&mut self, point: &[i64], pending: &mut [Pending]) -> Result<(), String> {
        let (before, after) = self.run(point)?;
        for index in 0..pending.len() {
            let Some(rule) = pending.get_mut(index).filter(|rule| rule.witness.is_none()) else {
                continue;
            };
            let places = rule.places;
            if self.holds(places, &before, &after) != (false, false) && rule.hits.len() < HITS_MAX {
                rule.hits.push(point.to_vec());
            }
            if self.difference(places, &before, &after).is_some() {
                let witness = self.witness(point, places)?;
                if let Some(rule) = pending.get_mut(index) {
                    rule.witness = Some(witness);
                }
            }
        }
        Ok(())
    }

    fn run(&mut self, point: &[i64]) -> Result<(Vec<i64>, Vec<i64>), String> {
        self.tries += 1;
        self.space.write(point, Side::Old, &mut self.buffer);
        let before = self.old.0.machine.run(self.old.1, &self.buffer)?;
        self.space.write(point, Side::New, &mut self.buffer);
        let after = self.new.0.machine.run(self.new.1, &self.buffer)?;
        Ok((before, after))
    }

    /// Returns whether a rule fires, or a condition is true, in the old and in the new version.
    fn holds(&self, places: [Place; 2], before: &[i64], after: &[i64]) -> (bool, bool) {
        let bit = |place: Place, shape, slots| has_fired(slots, place.bit(shape));
        (bit(places[0], &self.shapes.0, before), bit(places[1], &self.shapes.1, after))
    }

    /// Describes the old and the new behavior, if they differ.
    fn difference(
        &self,
        places: [Place; 2],
        before: &[i64],
        after: &[i64],
    ) -> Option<(String, String)> {
        let fired = self.holds(places, before, after);
        let [Place::Rule(old), Place::Rule(new)] = places else {
            return (fired.0 != fired.1).then(|| (fired.0.to_string(), fired.1.to_string()));
        };
        let status = |fired| if fired { "fires" } else { "does not fire" };
        if fired.0 != fired.1 {
            return Some((status(fired.0).to_owned(), status(fired.1).to_owned()));
        }
        if !fired.0 {
            return None;
        }
        let (a, b) = (self.old.0.contents, self.new.0.contents);
        let prev = outputs(a, &self.old.2.meta, &self.shapes.0, old, before);
        let curr = outputs(b, &self.new.2.meta, &self.shapes.1, new, after);
        // A value that only one version emits is already reported from the metadata.
        let differs =
            prev.iter().find(|(name, value)| curr.get(*name).is_some_and(|n| n != *value));
        differs.and_then(|(name, value)| {
            Some((format!("{name} = {value}"), format!("{name} = {}", curr.get(name)?)))
        })
    }

    /// Builds a minimal witness, resetting each input to its default if the difference persists.
    fn witness(&mut self, point: &[i64], places: [Place; 2]) -> Result<Witness, String> {
        let mut point = point.to_vec();
        for index in 0..point.len() {
            let Some(default) =
                self.space.inputs.get(index).map(super::space::Input::default_value)
            else {
                continue;
            };
            let saved = std::mem::replace(&mut point[index], default);
            if saved == default {
                continue;
            }
            let (before, after) = self.run(&point)?;
            if self.difference(places, &before, &after).is_none() {
                point[index] = saved;
            }
        }
        let (before, after) = self.run(&point)?;
        let behavior = self.difference(places, &before, &after).unwrap_or_default();
        let contents = (self.old.0.contents, self.new.0.contents);
        Ok(Witness::new(&self.space, &point, contents, self.on.clone(), behavior))
    }
}

pub(super) fn has_fired(slots: &[i64], rule: usize) -> bool {
    slots.get(rule / 64).is_some_and(|word| word >> (rule % 64) & 1 == 1)
}

/// Extracts a module's `i64` constants, which include the thresholds of its rules.
pub(super) fn module_constants(wasm: &[u8]) -> BTreeSet<i64> {
    let mut found = BTreeSet::new();
    for payload in Parser::new(0).parse_all(wasm) {
        let Ok(Payload::CodeSectionEntry(body)) = payload else { continue };
        let Ok(operators) = body.get_operators_reader() else { continue };
        for operator in operators {
            if let Ok(Operator::I64Const { value }) = operator {
                found.insert(value);
            }
        }
    }
    found
}
