//! The input space on which two versions are compared. Inputs are matched by name.
//!
//! A point has one value per input, in the new version's representation; each side gets it in its
//! own slots. Only values that both versions accept are in the space, so a difference found is one
//! that a game can see.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::lookups::Lookups;
use super::targets::Targets;
use crate::contents::Contents;
use crate::context::{self, ContextView};
use crate::ir::{Expr, INSTANT_MAX, On, Slot, Type};
use crate::meta::FragmentMeta;
use crate::rng;
use crate::value::{Names as _, Value};

/// Maximum number of fixed candidates per input. The search adds values that depend on the current point.
const CANDIDATE_COUNT_MAX: usize = 64;
/// Maximum number of changed table keys added to an input's candidates.
const KEY_COUNT_MAX: usize = 32;
/// Widest range of an input whose values are all tried when table cells changed.
const SWEEP_COUNT_MAX: u64 = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Field,
    Counter,
    Timer,
    Now,
    Seed,
    Player,
}

/// One value that a game supplies.
#[derive(Clone, Debug)]
pub(super) struct Input {
    pub(super) role: Role,
    pub(super) name: String,
    pub(super) ty: Type,
    pub(super) min: i64,
    pub(super) max: i64,
    /// The input's slot in the old and in the new context.
    slots: (Option<usize>, Option<usize>),
    /// For an enum, maps new indexes to old ones. Added values map to `None`.
    old_index: Option<Vec<Option<i64>>>,
    pub(super) candidates: Vec<i64>,
    /// Further values that are tried in turn; see [`Space::with_lookups`].
    pub(super) sweep: Vec<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Old,
    New,
}

/// All inputs of one trigger or timer.
pub(super) struct Space {
    pub(super) inputs: Vec<Input>,
    /// The constants in either version's expressions.
    pub(super) constants: BTreeSet<i64>,
    pub(super) targets: Rc<Targets>,
    triggers: (u32, u32),
    counts: (usize, usize),
}

/// Returns fragment metadata that describes only the input slots of `on`.
pub(super) fn input_meta(contents: &Contents, on: Option<On>) -> FragmentMeta {
    let fields = match on {
        Some(On::Trigger(index)) => {
            contents.schema.triggers.get(usize::from(index)).map_or(0, |t| t.fields.len())
        }
        _ => 0,
    };
    FragmentMeta {
        name: String::new(),
        on: on.unwrap_or(On::Trigger(0)),
        fields: fields as u16,
        counters: contents.schema.counters.len() as u16,
        timers: contents.timers.len() as u16,
        params: contents.schema.params.len() as u16,
        rules: Vec::new(),
        masks: Vec::new(),
    }
}

impl Space {
    /// Builds the space for a trigger or timer, with `at` as the current time. Values near `constants`, which
    /// come from both versions' expressions, are tried first.
    pub(super) fn new(
        old: (&Contents, Option<On>),
        new: (&Contents, Option<On>),
        constants: &BTreeSet<i64>,
        at: i64,
    ) -> Space {
        let (old, on_old) = old;
        let (new, on_new) = new;
        let (before, after) = (input_meta(old, on_old), input_meta(new, on_new));
        let mut inputs = Vec::new();
        let mut add = |role, name: &str, slots, prev: Option<Slot>, curr: Option<Slot>| {
            let Some(known) = curr.or(prev) else { return };
            let (prev, curr) = (prev.unwrap_or(known), curr.unwrap_or(known));
            let mut input = Input {
                role,
                name: name.to_owned(),
                ty: known.ty,
                min: prev.min.max(curr.min),
                max: prev.max.min(curr.max),
                slots,
                old_index: None,
                candidates: Vec::new(),
                sweep: Vec::new(),
            };
            if let (Type::Enum(before), Type::Enum(after)) = (prev.ty, curr.ty) {
                let values =
                    new.schema.enums.get(usize::from(after)).map_or(&[][..], |e| &e.values);
                let index = |name: &String| old.enum_index(before, name).map(i64::from);
                (input.min, input.max) = (0, values.len() as i64 - 1);
                input.old_index = Some(values.iter().map(index).collect());
            }
            if std::mem::discriminant(&prev.ty) != std::mem::discriminant(&curr.ty) {
                // The type changed, so no raw value means the same in both versions.
                (input.min, input.max) = (1, 0);
            }
            inputs.push(input);
        };
        let (fields_old, fields_new) = (fields(old, on_old), fields(new, on_new));
        for (slot, (name, curr)) in fields_new.iter().enumerate() {
            let prev = fields_old.iter().position(|(known, _)| known == name);
            add(
                Role::Field,
                name,
                (prev, Some(slot)),
                prev.and_then(|at| fields_old.get(at)).map(|field| field.1),
                Some(*curr),
            );
        }
        for (slot, (name, prev)) in fields_old.iter().enumerate() {
            if !fields_new.iter().any(|(known, _)| known == name) {
                add(Role::Field, name, (Some(slot), None), Some(*prev), None);
            }
        }
        let count = |max| Slot { ty: Type::Int, min: 0, max };
        for (index, counter) in new.schema.counters.iter().enumerate() {
            let prev = old.schema.counters.iter().position(|known| known.name == counter.name);
            let slots =
                (prev.map(|at| before.counter_slot(at as u16)), after.counter_slot(index as u16));
            let prev =
                prev.and_then(|at| old.schema.counters.get(at)).map(|known| count(known.max));
            add(
                Role::Counter,
                &counter.name,
                (slots.0, Some(slots.1)),
                prev,
                Some(count(counter.max)),
            );
        }
        for (index, counter) in old.schema.counters.iter().enumerate() {
            if !new.schema.counters.iter().any(|known| known.name == counter.name) {
                let slots = (Some(before.counter_slot(index as u16)), None);
                add(Role::Counter, &counter.name, slots, Some(count(counter.max)), None);
            }
        }
        let flag = Slot { ty: Type::Bool, min: 0, max: 1 };
        for (index, timer) in new.timers.iter().enumerate() {
            let prev = old.timers.iter().position(|known| known.name == timer.name);
            let slots =
                (prev.map(|at| before.timer_slot(at as u16)), after.timer_slot(index as u16));
            add(Role::Timer, &timer.name, (slots.0, Some(slots.1)), Some(flag), Some(flag));
        }
        for (index, timer) in old.timers.iter().enumerate() {
            if !new.timers.iter().any(|known| known.name == timer.name) {
                let slots = (Some(before.timer_slot(index as u16)), None);
                add(Role::Timer, &timer.name, slots, Some(flag), None);
            }
        }
        // To the SDK, which runs a version without sources, the time 0 stands for the system clock.
        let instant = Slot { ty: Type::Instant, min: 1, max: INSTANT_MAX };
        let any = Slot { ty: Type::Int, min: i64::MIN, max: i64::MAX };
        add(Role::Now, "now", (None, None), None, Some(instant));
        add(Role::Seed, "seed", (None, None), None, Some(any));
        add(Role::Player, "player", (None, None), None, Some(any));
        for (number, input) in inputs.iter_mut().enumerate() {
            input.choose_candidates(constants, at, number as u64);
        }
        let trigger = |on| match on {
            Some(On::Trigger(index) | On::Timer(index)) => u32::from(index),
            None => 0,
        };
        Space {
            inputs,
            constants: constants.clone(),
            targets: Rc::default(),
            triggers: (trigger(on_old), trigger(on_new)),
            counts: (before.slots(), after.slots()),
        }
    }

    /// Adds the values that may select a changed table cell: the changed keys, and every value of a narrow
    /// range, because a lookup's key can be an enum or be computed from the input. Also adds players and times
    /// that match targeted overrides.
    pub(super) fn with_lookups(mut self, lookups: &Lookups) -> Space {
        self.targets = Rc::clone(&lookups.targets);
        let (player, now) = (self.position(Role::Player), self.position(Role::Now));
        let players = lookups.targets.all.values().flat_map(|one| one.players.iter().take(4));
        self.inputs[player].candidates.extend(players.map(|id| *id as i64));
        self.inputs[now].candidates.extend(lookups.targets.dates().take(CANDIDATE_COUNT_MAX));
        for input in self.inputs.iter_mut().filter(|_| !lookups.is_empty()) {
            if !matches!(input.role, Role::Field | Role::Counter) || input.candidates.is_empty() {
                continue;
            }
            let is_new = |value: &i64| input.accepts(*value) && !input.candidates.contains(value);
            let keys = lookups.keys.iter().copied().filter(is_new).take(KEY_COUNT_MAX);
            let keys: Vec<i64> = keys.collect();
            if input.max.abs_diff(input.min) < SWEEP_COUNT_MAX {
                input.sweep = (input.min..=input.max).filter(is_new).collect();
            }
            // The first candidate remains the default.
            input.candidates.splice(1..1, keys);
        }
        self
    }

    /// Returns the first input that has no value valid in both versions.
    pub(super) fn incompatible_input(&self) -> Option<&str> {
        let found = self.inputs.iter().find(|input| input.candidates.is_empty());
        found.map(|input| input.name.as_str())
    }

    /// Returns the point at which every input has its first candidate.
    pub(super) fn default_point(&self) -> Vec<i64> {
        self.inputs.iter().map(Input::default_value).collect()
    }

    /// Encodes a point as one version's context.
    pub(super) fn write(&self, point: &[i64], side: Side, into: &mut Vec<u8>) {
        let count = if side == Side::Old { self.counts.0 } else { self.counts.1 };
        let mut slots = vec![0; count];
        let (mut now, mut seed, mut player) = (0, 0, 0);
        for (input, value) in self.inputs.iter().zip(point) {
            match input.role {
                Role::Now => now = (*value).max(input.min),
                Role::Seed => seed = *value as u64,
                Role::Player => player = *value as u64,
                Role::Field | Role::Counter | Role::Timer => {
                    let slot = if side == Side::Old { input.slots.0 } else { input.slots.1 };
                    if let Some(target) = slot.and_then(|slot| slots.get_mut(slot)) {
                        *target = input.raw(*value, side);
                    }
                }
            }
        }
        let trigger = if side == Side::Old { self.triggers.0 } else { self.triggers.1 };
        context::write(into, trigger, now, seed, player, &slots);
    }

    pub(super) fn view<'b>(&self, bytes: &'b [u8], side: Side) -> Option<ContextView<'b>> {
        let count = if side == Side::Old { self.counts.0 } else { self.counts.1 };
        ContextView::new(bytes, count)
    }

    /// Returns the index of the input that `expr` directly reads, if any.
    pub(super) fn input_of(&self, expr: &Expr, side: Side, frame: &FragmentMeta) -> Option<usize> {
        let slot = match expr {
            Expr::Field(index) => usize::from(*index),
            Expr::Rate(index) => frame.counter_slot(*index),
            Expr::Active(index) => frame.timer_slot(*index),
            Expr::Now => return self.inputs.iter().position(|input| input.role == Role::Now),
            _ => return None,
        };
        self.inputs.iter().position(|input| {
            let own = if side == Side::Old { input.slots.0 } else { input.slots.1 };
            own == Some(slot)
        })
    }

    /// Maps the slots of one version's context to the indexes of their inputs.
    pub(super) fn inputs_by_slot(&self, side: Side) -> BTreeMap<usize, usize> {
        let slot = |input: &Input| if side == Side::Old { input.slots.0 } else { input.slots.1 };
        self.inputs.iter().enumerate().filter_map(|(at, input)| Some((slot(input)?, at))).collect()
    }

    pub(super) fn position(&self, role: Role) -> usize {
        self.inputs.iter().position(|input| input.role == role).unwrap_or(0)
    }
}

fn fields(contents: &Contents, on: Option<On>) -> Vec<(String, Slot)> {
    let Some(On::Trigger(index)) = on else { return Vec::new() };
    let trigger = contents.schema.triggers.get(usize::from(index));
    let fields = trigger.into_iter().flat_map(|trigger| &trigger.fields);
    fields.map(|field| (field.name.clone(), field.slot)).collect()
}

impl Input {
    /// Whether both versions accept the value.
    pub(super) fn accepts(&self, value: i64) -> bool {
        let known = || match &self.old_index {
            Some(old) => usize::try_from(value).ok().and_then(|at| *old.get(at)?).is_some(),
            None => true,
        };
        (self.min..=self.max).contains(&value) && known()
    }

    /// Converts a value to one version's representation.
    pub(super) fn raw(&self, value: i64, side: Side) -> i64 {
        match (&self.old_index, side) {
            (Some(old), Side::Old) => {
                usize::try_from(value).ok().and_then(|at| *old.get(at)?).unwrap_or(0)
            }
            _ => value,
        }
    }

    /// Returns the value that a witness uses when this input is irrelevant.
    pub(super) fn default_value(&self) -> i64 {
        self.candidates.first().copied().unwrap_or(self.min)
    }

    fn choose_candidates(&mut self, constants: &BTreeSet<i64>, at: i64, number: u64) {
        let mut chosen: Vec<i64> = Vec::new();
        let known = self.old_index.clone();
        let offer = |chosen: &mut Vec<i64>, value: i64, input: &Input| {
            if chosen.len() < CANDIDATE_COUNT_MAX
                && !chosen.contains(&value)
                && input.accepts(value)
            {
                chosen.push(value);
            }
        };
        match self.role {
            Role::Seed | Role::Player => (0..8).for_each(|value| offer(&mut chosen, value, self)),
            Role::Now => {
                offer(&mut chosen, at, self);
                for value in constants {
                    offer(&mut chosen, *value, self);
                    offer(&mut chosen, at.saturating_add(*value), self);
                }
            }
            _ if known.is_some() || self.ty == Type::Bool => {
                for value in self.min..=self.max.min(self.min.saturating_add(4_096)) {
                    offer(&mut chosen, value, self);
                }
            }
            _ => {
                for value in [self.min, self.max, 0] {
                    offer(&mut chosen, value, self);
                }
                for value in constants {
                    for near in [*value, value.saturating_sub(1), value.saturating_add(1)] {
                        offer(&mut chosen, near, self);
                        if self.ty == Type::Instant {
                            offer(&mut chosen, at.saturating_sub(near), self);
                        }
                    }
                }
            }
        }
        // Add a few deterministic pseudorandom values.
        for draw in 0..8 {
            let width = (self.max as i128 - self.min as i128 + 1).max(1);
            let bits = i128::from(rng::draw(7, number, draw));
            let value = i64::try_from(i128::from(self.min) + bits % width).unwrap_or(self.min);
            offer(&mut chosen, value, self);
        }
        self.candidates = chosen;
    }

    /// Formats a value in rule language syntax: `"crypt"`, `40`, `"1h30m"`.
    pub(super) fn text(&self, value: i64, new: &Contents, old: &Contents) -> String {
        if self.role == Role::Seed || self.role == Role::Player {
            return (value as u64).to_string();
        }
        let names = if self.slots.1.is_some() { new } else { old };
        let typed = Value::from_raw(self.ty, value, names);
        match self.ty {
            Type::Enum(_) | Type::Duration | Type::Instant | Type::Symbol => {
                format!("\"{typed}\"")
            }
            _ => typed.to_string(),
        }
    }
}
