//! The symbol tables: all declarations by kind, before lowering.

use std::collections::{BTreeMap, BTreeSet};

use super::Diagnostic;
use super::budget::Budget;
use super::content::Content;
use super::content_params::ContentParam;
use super::names::Names;
use super::session::At;
use crate::ir::{CounterDef, EnumDef, On, ParamDef, PityDef, Slot, TimerDef, Type};
use crate::loot::{Chance, Draws};

pub(super) struct Trigger {
    pub(super) name: String,
    /// Name and slot of each field. The slot is `None` after a reported type error.
    pub(super) fields: Vec<(String, Option<Slot>)>,
    pub(super) names: Names,
    /// Whether the name or fields have an error. The trigger is then assumed to have any field.
    pub(super) invalid: bool,
}

/// A named condition. Its expression is checked at each use.
pub(super) struct Condition {
    pub(super) name: String,
    pub(super) when: Option<At>,
    /// Whether the condition is in, or depends on, a reported cycle.
    pub(super) cyclic: bool,
}

/// A loot table entry before lowering.
pub(super) struct Entry {
    pub(super) name: String,
    pub(super) item: Option<String>,
    pub(super) table: Option<usize>,
    pub(super) weight: u32,
    pub(super) count: (u32, u32),
    pub(super) when: Option<At>,
    pub(super) guaranteed: bool,
    /// Set if the entry drops independently, in which case its weight is 0.
    pub(super) chance: Option<Chance>,
    /// Whether the entry has a reported error.
    pub(super) invalid: bool,
}

impl Entry {
    pub(super) fn is_weighted(&self) -> bool {
        !self.guaranteed && self.chance.is_none()
    }
}

/// A loot table.
pub(super) struct Table {
    pub(super) name: String,
    pub(super) entries: Vec<Entry>,
    pub(super) draws: Draws,
    pub(super) pities: Vec<PityDef>,
    /// The game's identifier for the table.
    pub(super) id: Option<String>,
    /// The trigger whose fields are available when the game rolls the table directly, and its `on` node.
    pub(super) on: Option<(On, At)>,
    pub(super) max_draws: MaxDraws,
}

/// Worst-case number of entries that rolling a table processes, including nested tables.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct MaxDraws {
    /// Fixed cost per request: the guaranteed entries.
    pub(super) per_request: u64,
    pub(super) per_roll: u64,
}

impl MaxDraws {
    /// Returns the worst case for a request of `rolls` rolls.
    pub(super) fn total(self, rolls: u64) -> u64 {
        if rolls == 0 {
            0
        } else {
            self.per_request.saturating_add(self.per_roll.saturating_mul(rolls))
        }
    }
}

/// A rule: a block that is read when its fragment is lowered.
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) at: At,
}

/// Declarations whose names were rejected. They are omitted from the program, but still checked for errors
/// and uses.
#[derive(Default)]
pub(super) struct Unnamed {
    pub(super) rules: Vec<At>,
    /// `when` of conditions.
    pub(super) conditions: Vec<At>,
    /// `when` of the entries of loot tables.
    pub(super) entries: Vec<At>,
    /// Number of loot tables.
    pub(super) tables: usize,
}

/// All declarations of the rule set. Those with rejected names are only in `unnamed`.
#[derive(Default)]
pub(super) struct Scope {
    pub(super) ruleset: String,
    pub(super) context: String,
    pub(super) budget: Budget,
    pub(super) enums: Vec<EnumDef>,
    pub(super) enum_names: Names,
    pub(super) triggers: Vec<Trigger>,
    pub(super) trigger_names: Names,
    /// For each field name, the sorted indices of the triggers that have it.
    pub(super) fields: BTreeMap<String, Vec<usize>>,
    /// Triggers with errors, which are assumed to have any field.
    pub(super) invalid_triggers: Vec<usize>,
    pub(super) params: Vec<ParamDef>,
    pub(super) param_names: Names,
    /// Parameters that games read, whether or not a rule does.
    pub(super) external: BTreeSet<String>,
    /// The scopes of all overrides of all parameters.
    pub(super) override_scopes: BTreeSet<crate::scope::Scope>,
    /// Warnings about redundant overrides, reported only if there are no errors.
    pub(super) redundant_overrides: Vec<Diagnostic>,
    pub(super) counters: Vec<CounterDef>,
    pub(super) counter_names: Names,
    pub(super) conditions: Vec<Condition>,
    pub(super) condition_names: Names,
    pub(super) timers: Vec<TimerDef>,
    pub(super) timer_names: Names,
    pub(super) tables: Vec<Table>,
    pub(super) table_names: Names,
    pub(super) rules: Vec<Rule>,
    pub(super) rule_names: Names,
    pub(super) unnamed: Unnamed,
    pub(super) content: Content,
}

impl Scope {
    /// Indexes the fields of all triggers by name, in O(n log n).
    pub(super) fn index_fields(&mut self) {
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
    pub(super) fn has_field(&self, name: &str) -> bool {
        let mut invalid =
            self.invalid_triggers.iter().filter_map(|index| self.triggers.get(*index));
        self.fields.contains_key(name) || invalid.any(|trigger| trigger.names.find(name).is_some())
    }

    /// Whether any trigger has the field `name`, or is invalid and so might have it.
    pub(super) fn may_have_field(&self, name: &str) -> bool {
        !self.invalid_triggers.is_empty() || self.fields.contains_key(name)
    }

    /// The text or list parameter with this index in `param_names`.
    pub(super) fn content_param(&self, index: usize) -> Option<&ContentParam> {
        self.content.params.get(index.checked_sub(self.params.len())?)
    }

    /// Returns the name of a type in source syntax.
    pub(super) fn type_keyword(&self, ty: Type) -> &str {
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
    pub(super) fn type_name(&self, ty: Type) -> String {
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
    pub(super) fn value_text(&self, ty: Type, value: i128) -> String {
        match ty {
            Type::Bool => (value != 0).to_string(),
            Type::Int | Type::Symbol => value.to_string(),
            Type::Decimal => super::literal::decimal_text(value),
            Type::Duration => format!("\"{}\"", super::literal::duration_text(value)),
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
