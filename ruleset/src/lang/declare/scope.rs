//! The symbol tables: all declarations by kind, before lowering.

use std::collections::{BTreeMap, BTreeSet};

use super::audiences::Declared;
use super::content::Content;
use super::content_params::ContentParam;
use crate::ir::{CounterDef, EnumDef, On, ParamDef, PityDef, Slot, TimerDef, Type};
use crate::lang::Diagnostic;
use crate::lang::diagnostics::names::Names;
use crate::lang::lower::budget::Budget;
use crate::lang::session::At;
use crate::loot::{Chance, Draws};

pub(crate) struct Trigger {
    pub(crate) name: String,
    /// Name and slot of each field. The slot is `None` after a reported type error.
    pub(crate) fields: Vec<(String, Option<Slot>)>,
    pub(crate) names: Names,
    /// Whether the name or fields have an error. The trigger is then assumed to have any field.
    pub(crate) invalid: bool,
}

/// A named condition. Its expression is checked at each use.
pub(crate) struct Condition {
    pub(crate) name: String,
    pub(crate) when: Option<At>,
    /// Whether the condition is in, or depends on, a reported cycle.
    pub(crate) cyclic: bool,
}

/// A loot table entry before lowering.
pub(crate) struct Entry {
    pub(crate) name: String,
    pub(crate) item: Option<String>,
    pub(crate) table: Option<usize>,
    pub(crate) weight: u32,
    pub(crate) count: (u32, u32),
    pub(crate) when: Option<At>,
    pub(crate) guaranteed: bool,
    /// Set if the entry drops independently, in which case its weight is 0.
    pub(crate) chance: Option<Chance>,
    /// Whether the entry has a reported error.
    pub(crate) invalid: bool,
}

impl Entry {
    pub(crate) fn is_weighted(&self) -> bool {
        !self.guaranteed && self.chance.is_none()
    }
}

pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) entries: Vec<Entry>,
    pub(crate) draws: Draws,
    pub(crate) pities: Vec<PityDef>,
    /// The game's identifier for the table.
    pub(crate) id: Option<String>,
    /// The trigger whose fields are available when the game rolls the table directly, and its `on` node.
    pub(crate) on: Option<(On, At)>,
    pub(crate) max_draws: MaxDraws,
}

/// Worst-case number of entries that rolling a table processes, including nested tables.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MaxDraws {
    /// Fixed cost per request: the guaranteed entries.
    pub(crate) per_request: u64,
    pub(crate) per_roll: u64,
}

impl MaxDraws {
    /// Returns the worst case for a request of `rolls` rolls.
    pub(crate) fn total(self, rolls: u64) -> u64 {
        if rolls == 0 {
            0
        } else {
            self.per_request.saturating_add(self.per_roll.saturating_mul(rolls))
        }
    }
}

/// A rule: a block that is read when its fragment is lowered.
pub(crate) struct Rule {
    pub(crate) name: String,
    pub(crate) at: At,
}

/// Declarations whose names were rejected. They are omitted from the program, but still checked for errors
/// and uses.
#[derive(Default)]
pub(crate) struct Unnamed {
    pub(crate) rules: Vec<At>,
    /// `when` of conditions.
    pub(crate) conditions: Vec<At>,
    /// `when` of the entries of loot tables.
    pub(crate) entries: Vec<At>,
    /// Number of loot tables.
    pub(crate) tables: usize,
}

/// All declarations of the rule set. Those with rejected names are only in `unnamed`.
#[derive(Default)]
pub(crate) struct Scope {
    pub(crate) ruleset: String,
    pub(crate) context: String,
    pub(crate) budget: Budget,
    pub(crate) enums: Vec<EnumDef>,
    pub(crate) enum_names: Names,
    pub(crate) triggers: Vec<Trigger>,
    pub(crate) trigger_names: Names,
    /// For each field name, the sorted indices of the triggers that have it.
    pub(crate) fields: BTreeMap<String, Vec<usize>>,
    /// Triggers with errors, which are assumed to have any field.
    pub(crate) invalid_triggers: Vec<usize>,
    pub(crate) params: Vec<ParamDef>,
    pub(crate) param_names: Names,
    /// Parameters that games read, whether or not a rule does.
    pub(crate) external: BTreeSet<String>,
    /// The scopes of all overrides of all parameters.
    pub(crate) override_scopes: BTreeSet<crate::scope::Scope>,
    /// Warnings about redundant overrides, reported only if there are no errors.
    pub(crate) redundant_overrides: Vec<Diagnostic>,
    pub(crate) counters: Vec<CounterDef>,
    pub(crate) counter_names: Names,
    pub(crate) conditions: Vec<Condition>,
    pub(crate) condition_names: Names,
    pub(crate) timers: Vec<TimerDef>,
    pub(crate) timer_names: Names,
    pub(crate) tables: Vec<Table>,
    pub(crate) table_names: Names,
    pub(crate) rules: Vec<Rule>,
    pub(crate) rule_names: Names,
    pub(crate) unnamed: Unnamed,
    pub(crate) content: Content,
    pub(crate) targeting: Declared,
}

impl Scope {
    /// Indexes the fields of all triggers by name, in O(n log n).
    pub(crate) fn index_fields(&mut self) {
        for (index, trigger) in self.triggers.iter().enumerate() {
            if trigger.invalid {
                self.invalid_triggers.push(index);
                continue;
            }
            for (field, _) in &trigger.fields {
                self.fields.entry(field.clone()).or_default().push(index);
            }
        }
    }

    /// Whether any trigger has the field `name`. Linear in the number of invalid triggers.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        let mut invalid =
            self.invalid_triggers.iter().filter_map(|index| self.triggers.get(*index));
        self.fields.contains_key(name) || invalid.any(|trigger| trigger.names.find(name).is_some())
    }

    /// Whether any trigger has the field `name`, or is invalid and so might have it.
    pub(crate) fn may_have_field(&self, name: &str) -> bool {
        !self.invalid_triggers.is_empty() || self.fields.contains_key(name)
    }

    /// The declared or synthetic parameter in a slot of the parameter page.
    pub(crate) fn param_in_slot(&self, slot: u16) -> Option<&ParamDef> {
        self.params.iter().chain(&self.targeting.params).nth(slot.into())
    }

    /// The targeted overrides of the parameter with this index in `param_names`.
    pub(crate) fn targeted(&self, index: usize) -> &[crate::targeting::Override] {
        match self.content_param(index) {
            Some(param) => self.targeting.data.of_cell(&param.name),
            None => self.targeting.data.of_slot(index as u16),
        }
    }

    /// The text or list parameter with this index in `param_names`.
    pub(crate) fn content_param(&self, index: usize) -> Option<&ContentParam> {
        self.content.params.get(index.checked_sub(self.params.len())?)
    }

    /// Returns the name of a type in source syntax.
    pub(crate) fn type_keyword(&self, ty: Type) -> &str {
        match ty {
            Type::Bool => "bool",
            Type::Int => "int",
            Type::Decimal => "decimal",
            Type::Duration => "duration",
            Type::Instant => "instant",
            Type::Symbol => "symbol",
            Type::Enum(at) => self.enums.get(usize::from(at)).map_or("enum", |def| &def.name),
        }
    }

    /// Describes a type for a diagnostic, such as "an int".
    pub(crate) fn type_name(&self, ty: Type) -> String {
        match ty {
            Type::Bool => "a bool".to_owned(),
            Type::Int => "an int".to_owned(),
            Type::Decimal => "a decimal".to_owned(),
            Type::Duration => "a duration".to_owned(),
            Type::Instant => "an instant".to_owned(),
            Type::Symbol => "a symbol".to_owned(),
            Type::Enum(index) => {
                let name = self.enums.get(usize::from(index)).map_or("?", |def| &def.name);
                format!("the enum {name}")
            }
        }
    }

    /// Formats a raw value as a literal.
    pub(crate) fn value_text(&self, ty: Type, value: i128) -> String {
        match ty {
            Type::Bool => (value != 0).to_string(),
            Type::Int | Type::Symbol => value.to_string(),
            Type::Decimal => crate::lang::syntax::literal::decimal_text(value),
            Type::Duration => format!("\"{}\"", crate::lang::syntax::literal::duration_text(value)),
            Type::Instant => {
                let text = i64::try_from(value).map(crate::value::instant_text);
                text.map_or_else(|_| format!("{value} ms"), |text| format!("\"{text}\""))
            }
            Type::Enum(index) => {
                let def = self.enums.get(usize::from(index));
                let name = usize::try_from(value).ok().and_then(|at| def?.values.get(at));
                name.map_or("?".to_owned(), |name| format!("\"{name}\""))
            }
        }
    }
}
