//! A test's inputs: fields, parameters, counters, timers, seed, scope and time.

use super::{Given, Reader};
use crate::ir::{INSTANT_MAX, On, Slot, Type};
use crate::lang::Code;
use crate::lang::check::index::Symbol;
use crate::lang::declare::shape::Block;
use crate::lang::declare::{constant, overrides};
use crate::lang::session::At;
use crate::lang::syntax::tree::NodeKind;
use crate::limits::MISSES_MAX;
use crate::scope::Scope;

impl Reader<'_, '_> {
    /// Returns inputs with every value at its minimum.
    pub(super) fn default_inputs(&self, on: On) -> Given {
        let fields: Vec<i64> = match on {
            On::Trigger(index) => self.program.triggers.get(usize::from(index)),
            On::Timer(_) => None,
        }
        .map_or(Vec::new(), |def| def.fields.iter().map(|field| field.slot.min).collect());
        Given {
            left_out: (0..).take(fields.len()).collect(),
            fields,
            params: Vec::new(),
            rates: vec![0; self.program.counters.len()],
            pity: Vec::new(),
            active: Vec::new(),
            seed: 0,
            player: 0,
            scope: Scope::default(),
            now_ms: None,
        }
    }

    /// Applies the inputs of a test or row on top of `given`.
    pub(super) fn read_inputs(&mut self, block: &Block, on: On, given: &mut Given) {
        self.read_fields(block, on, given);
        let program = self.program;
        for (name_at, value_at) in self.pairs(block, "params") {
            let name = self.session.text(name_at);
            let scope = self.scope;
            if let Some(index) = scope.param_names.find(name)
                && let Some(param) = scope.content_param(index)
            {
                self.session.record_use(name_at, Symbol::Param(index));
                param.report_use(self.session, scope, name_at);
                continue;
            }
            let Some(index) = program.params.iter().position(|param| param.name == name) else {
                let known = scope.params.iter().map(|param| param.name.as_str());
                self.report_unknown(name_at, "parameter", name, known);
                continue;
            };
            self.session.record_use(name_at, Symbol::Param(index));
            let (Some(param), Ok(slot)) = (program.params.get(index), u16::try_from(index)) else {
                continue;
            };
            let Some(value) = self.literal_in_range(value_at, &param.slot, &param.name) else {
                continue;
            };
            given.params.retain(|(other, _)| *other != slot);
            given.params.push((slot, value));
            given.params.sort_unstable();
        }
        for (name_at, value_at) in self.pairs(block, "rates") {
            let name = self.session.text(name_at);
            let Some(index) = program.counters.iter().position(|c| c.name == name) else {
                let known = program.counters.iter().map(|counter| counter.name.as_str());
                self.report_unknown(name_at, "counter", name, known);
                continue;
            };
            self.session.record_use(name_at, Symbol::Counter(index));
            let max = program.counters.get(index).map_or(0, |counter| counter.max);
            let slot = Slot { ty: Type::Int, min: 0, max };
            let Some(value) = self.literal_in_range(value_at, &slot, name) else { continue };
            if self.reject_in_timer(on, name_at, "a counter") {
                continue;
            }
            if let Some(rate) = given.rates.get_mut(index) {
                *rate = value;
            }
        }
        for (name_at, value_at) in self.pairs(block, "active") {
            let name = self.session.text(name_at);
            let Some(index) = program.timers.iter().position(|timer| timer.name == name) else {
                let known = program.timers.iter().map(|timer| timer.name.as_str());
                self.report_unknown(name_at, "timer", name, known);
                continue;
            };
            self.session.record_use(name_at, Symbol::Timer(index));
            let slot = Slot { ty: Type::Bool, min: 0, max: 1 };
            let (Some(value), Ok(index)) =
                (self.literal_in_range(value_at, &slot, name), u16::try_from(index))
            else {
                continue;
            };
            given.active.retain(|(other, _)| *other != index);
            given.active.push((index, value == 1));
            given.active.sort_unstable();
        }
        if let Some(at) = block.value("seed")
            && let Some(seed) = self.read_u64(at, "seed")
        {
            given.seed = seed;
        }
        for (attribute, name) in
            [("zone", &mut given.scope.zone), ("shard", &mut given.scope.shard)]
        {
            let Some(at) = block.value(attribute) else { continue };
            let text = constant::text(self.session, at, &format!("`{attribute}`"));
            let text = text.filter(|text| overrides::is_name(self.session, at, attribute, text));
            if self.reject_in_timer(on, at, &format!("a {attribute}")) {
                continue;
            }
            *name = text.or_else(|| name.take());
        }
        for (slot, count, at) in self.read_misses(block, "pity") {
            if self.reject_in_timer(on, at, "a player's misses") {
                continue;
            }
            given.pity.retain(|(other, _)| *other != slot);
            given.pity.push((slot, count));
            given.pity.sort_unstable();
        }
        let instant = Slot { ty: Type::Instant, min: 0, max: INSTANT_MAX };
        if let Some(at) = block.value("now") {
            given.now_ms = self.literal_in_range(at, &instant, "now").or(given.now_ms);
        }
    }

    /// Reads `pity` or `misses`, written `{ table = { entry = misses } }`, as counts by pity slot.
    pub(super) fn read_misses(&mut self, block: &Block, name: &str) -> Vec<(usize, u32, At)> {
        let program = self.program;
        let (mut found, mut offsets) = (Vec::new(), Vec::new());
        let mut offset = 0;
        for table in &program.tables {
            offsets.push(offset);
            offset += table.pities.len();
        }
        for (table_at, entries_at) in self.pairs(block, name) {
            let text = self.session.text(table_at);
            let table = program.tables.iter().position(|table| table.name == text);
            let def = table.and_then(|table| program.tables.get(table));
            let def = def.filter(|def| !def.pities.is_empty());
            let (Some(table), Some(def)) = (table, def) else {
                let known = program.tables.iter().filter(|table| !table.pities.is_empty());
                let known = known.map(|table| table.name.as_str());
                self.report_unknown(table_at, "loot table with a pity", text, known);
                continue;
            };
            self.session.record_use(table_at, Symbol::Table(table));
            let entry_name = |entry: u16| {
                def.entries.get(usize::from(entry)).map_or("?", |entry| entry.name.as_str())
            };
            for (entry_at, value_at) in self.pairs_of(entries_at, text) {
                let text = self.session.text(entry_at);
                let pity = def.pities.iter().position(|pity| entry_name(pity.entry) == text);
                let Some(index) = pity else {
                    let known = def.pities.iter().map(|pity| entry_name(pity.entry));
                    let subject = format!("pity of the loot table {} for an entry", def.name);
                    self.report_unknown(entry_at, &subject, text, known);
                    continue;
                };
                let entry = def.pities.get(index).map_or(0, |pity| usize::from(pity.entry));
                self.session.record_use(entry_at, Symbol::Entry(table, entry));
                let slot = Slot { ty: Type::Int, min: 0, max: MISSES_MAX.into() };
                let Some(count) = self.literal_in_range(value_at, &slot, text) else { continue };
                let slot = offsets.get(table).copied().unwrap_or(0) + index;
                found.push((slot, u32::try_from(count).unwrap_or(MISSES_MAX), value_at));
            }
        }
        found
    }

    fn read_fields(&mut self, block: &Block, on: On, given: &mut Given) {
        let program = self.program;
        let On::Trigger(trigger) = on else {
            if let Some(at) = block.value("trigger") {
                self.reject_in_timer(on, at, "a trigger");
            }
            return;
        };
        let Some(def) = program.triggers.get(usize::from(trigger)) else { return };
        for (name_at, value_at) in self.pairs(block, "trigger") {
            let name = self.session.text(name_at);
            let Some(index) = def.fields.iter().position(|field| field.name == name) else {
                let known = def.fields.iter().map(|field| field.name.as_str());
                self.report_unknown(name_at, &format!("field of {}", def.name), name, known);
                continue;
            };
            self.session.record_use(name_at, Symbol::Field(trigger.into(), index));
            let Some(field) = def.fields.get(index) else { continue };
            let Some(value) = self.literal_in_range(value_at, &field.slot, name) else { continue };
            if let Some(slot) = given.fields.get_mut(index) {
                *slot = value;
            }
            given.left_out.retain(|slot| usize::from(*slot) != index);
        }
    }

    /// Reads a seed or player id. Values above `i64::MAX` exceed the `int` type and must be quoted.
    pub(super) fn read_u64(&mut self, at: At, name: &str) -> Option<u64> {
        if self.session.kind(at) != NodeKind::Text {
            let range = Slot { ty: Type::Int, min: 0, max: i64::MAX };
            return self.literal_in_range(at, &range, name).map(i64::unsigned_abs);
        }
        let text = self.session.string(at);
        // Accept only the canonical form: no sign and no leading zeros.
        let bits = text.parse::<u64>().ok().filter(|bits| bits.to_string() == text);
        if bits.is_none() && !self.session.is_malformed(at) {
            let snippet = constant::shorten(&text);
            self.session.error(
                Code::TestValueRange,
                at,
                format!("`{name}` is \"{snippet}\", its range is 0 to {}", u64::MAX),
                "a seed is 64 bits, read as a whole number that is not negative",
                "write only digits; up to 9223372036854775807 no quotes are needed",
            );
        }
        bits
    }

    /// Reports `subject` as unavailable, and returns true, if the test is on a timer.
    pub(super) fn reject_in_timer(&mut self, on: On, at: At, subject: &str) -> bool {
        let timer = matches!(on, On::Timer(_));
        if timer {
            self.session.error(
                Code::TestOfTimer,
                at,
                format!("{subject} in the test of a timer"),
                "a timer has no fields, player, counters, zone or shard",
                "remove it, or test a rule on a trigger",
            );
        }
        timer
    }

    /// Reads a literal of type `ty`, or reports a type mismatch.
    pub(super) fn literal(&mut self, at: At, ty: Type, name: &str) -> Option<i64> {
        if self.session.is_malformed(at) {
            return None;
        }
        let kind = self.session.kind(at);
        let text = matches!(ty, Type::Duration | Type::Instant | Type::Enum(_) | Type::Symbol);
        let fits = match (ty, kind) {
            (Type::Bool, NodeKind::True | NodeKind::False) => true,
            (Type::Int, NodeKind::Number) => !self.session.text(at).contains('.'),
            (Type::Int, NodeKind::Unary(_)) => !self.session.text(at).contains('.'),
            (Type::Decimal, NodeKind::Number | NodeKind::Unary(_)) => true,
            (_, NodeKind::Text) => text,
            _ => false,
        };
        if fits {
            if ty == Type::Symbol {
                return self.symbol(at);
            }
            return constant::value(self.session, self.scope, at, ty);
        }
        let snippet = constant::shorten(self.session.text(at));
        let expected = self.scope.type_name(ty);
        self.session.error(
            Code::TestValueType,
            at,
            format!("`{name}` is {expected}, and `{snippet}` is not"),
            "test values must be literals of the declared type",
            constant::quoting_help(self.session, at, ty)
                .unwrap_or_else(|| constant::literal_help(ty).to_owned()),
        );
        None
    }

    /// Resolves a string to its index in the program's symbol table.
    fn symbol(&mut self, at: At) -> Option<i64> {
        let text = self.session.string(at);
        let program = self.program;
        let found = program.symbols.iter().position(|symbol| *symbol == text);
        if found.is_none() {
            let known = program.symbols.iter().map(String::as_str);
            self.report_unknown(at, "outcome that sends the text", &text, known);
        }
        found.and_then(|at| i64::try_from(at).ok())
    }

    /// Reads a literal, and checks it against the range of `slot`.
    pub(super) fn literal_in_range(&mut self, at: At, slot: &Slot, name: &str) -> Option<i64> {
        let value = self.literal(at, slot.ty, name)?;
        if (slot.min..=slot.max).contains(&value) {
            return Some(value);
        }
        let display = |raw: i64| self.scope.value_text(slot.ty, raw.into());
        let (value, min, max) = (display(value), display(slot.min), display(slot.max));
        self.session.error(
            Code::TestValueRange,
            at,
            format!("`{name}` is {value}, its range is {min} to {max}"),
            "hosts refuse such a value before any rule sees it",
            "use a value within the range (inclusive)",
        );
        None
    }
}
