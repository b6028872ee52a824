//! Image validation: every reference must be in bounds. It runs once, in linear time, and allocates
//! only to decode the fragment descriptions.

use zerocopy::little_endian::{I64, U16, U64};
use zerocopy::{FromBytes, Immutable, KnownLayout, Unaligned};

use super::record::{
    Counter, DayRange, Entry, Field, Fragment, Group, Info, OverrideRecord, Param, Pity,
    ScopeRecord, Section, SlotRecord, Span, Table, TableId, Text, Timer,
};
use super::{Image, ImageError};
use crate::ir::Type;
use crate::layout::{CTX_SLOTS_MAX, PARAMS_MAX};
use crate::limits::{PITIES_MAX, TABLE_ROLLS_MAX};

fn malformed<T>(what: &'static str, index: usize) -> Result<T, ImageError> {
    Err(ImageError::Malformed { what, index })
}

/// Maximum number of records in a section that is indexed by `u16`.
const INDEX_MAX: usize = u16::MAX as usize;

struct Checker<'a, B> {
    image: &'a Image<B>,
    texts: &'a str,
}

impl<'a, B: AsRef<[u8]>> Checker<'a, B> {
    fn records<R>(&self, section: Section, what: &'static str) -> Result<&'a [R], ImageError>
    where
        R: FromBytes + KnownLayout + Immutable + Unaligned,
    {
        match <[R]>::ref_from_bytes(self.image.section(section)) {
            Ok(records) => Ok(records),
            Err(_) => malformed(what, 0),
        }
    }

    fn bounded_records<R>(
        &self,
        section: Section,
        what: &'static str,
    ) -> Result<&'a [R], ImageError>
    where
        R: FromBytes + KnownLayout + Immutable + Unaligned,
    {
        let records = self.records(section, what)?;
        if records.len() > INDEX_MAX { malformed(what, records.len()) } else { Ok(records) }
    }

    fn text(&self, text: Text, what: &'static str, index: usize) -> Result<&'a str, ImageError> {
        let start = text.offset.get() as usize;
        let end = start.saturating_add(text.length.get() as usize);
        self.texts.get(start..end).map_or_else(|| malformed(what, index), Ok)
    }

    fn groups(
        &self,
        section: Section,
        members: usize,
        what: &'static str,
    ) -> Result<&'a [Group], ImageError> {
        let groups = self.bounded_records::<Group>(section, what)?;
        for (index, group) in groups.iter().enumerate() {
            self.text(group.name, what, index)?;
            let end = group.first.get() as usize + group.count.get() as usize;
            if end > members {
                return malformed(what, index);
            }
        }
        Ok(groups)
    }

    fn slot(
        &self,
        slot: &SlotRecord,
        enums: &[Group],
        what: &'static str,
        index: usize,
    ) -> Result<(i64, i64), ImageError> {
        let Some(slot) = slot.read() else { return malformed(what, index) };
        let values = match slot.ty {
            Type::Enum(of) => match enums.get(usize::from(of)) {
                Some(group) => i64::from(group.count.get()),
                None => return malformed(what, index),
            },
            Type::Bool => 2,
            _ => i64::MAX,
        };
        let bounded = matches!(slot.ty, Type::Enum(_) | Type::Bool);
        if slot.min > slot.max || (bounded && (slot.min < 0 || slot.max >= values)) {
            return malformed(what, index);
        }
        Ok((slot.min, slot.max))
    }

    fn span(&self, span: Span, what: &'static str, index: usize) -> Result<(), ImageError> {
        let end = span.offset.get() as usize + span.length.get() as usize;
        if end > self.image.section(Section::Blobs).len() { malformed(what, index) } else { Ok(()) }
    }

    fn check_params(&self, enums: &[Group]) -> Result<usize, ImageError> {
        let params = self.bounded_records::<Param>(Section::Params, "parameter")?;
        let values = self.records::<I64>(Section::Values, "parameter value")?;
        let order = self.records::<U16>(Section::ParamsByName, "parameter order")?;
        let count = params.len();
        if values.len() != count || order.len() != count || count > PARAMS_MAX {
            return malformed("parameter count", count);
        }
        for (index, (param, value)) in params.iter().zip(values).enumerate() {
            for text in [param.name, param.unit, param.doc] {
                self.text(text, "parameter", index)?;
            }
            let (min, max) = self.slot(&param.slot, enums, "parameter", index)?;
            if value.get() < min || value.get() > max {
                return malformed("parameter value", index);
            }
        }
        let mut previous = None;
        for (index, at) in order.iter().enumerate() {
            let Some(param) = params.get(usize::from(at.get())) else {
                return malformed("parameter order", index);
            };
            let name = self.text(param.name, "parameter", index)?;
            if previous.is_some_and(|previous| previous >= name) {
                return malformed("parameter order", index);
            }
            previous = Some(name);
        }
        self.check_overrides(params, enums)?;
        Ok(count)
    }

    /// Checks that scopes are sorted, their override ranges are contiguous, and every value is in range.
    fn check_overrides(&self, params: &[Param], enums: &[Group]) -> Result<(), ImageError> {
        let scopes = self.bounded_records::<ScopeRecord>(Section::Scopes, "scope")?;
        let overrides = self.records::<OverrideRecord>(Section::Overrides, "override")?;
        let mut previous = None;
        let mut end = 0;
        for (index, scope) in scopes.iter().enumerate() {
            let names =
                (self.text(scope.zone, "scope", index)?, self.text(scope.shard, "scope", index)?);
            let first = scope.first.get() as usize;
            if names == ("", "") || first != end || previous.is_some_and(|entry| entry >= names) {
                return malformed("scope", index);
            }
            previous = Some(names);
            end = first + scope.count.get() as usize;
            let Some(own) = overrides.get(first..end) else { return malformed("scope", index) };
            let mut before = None;
            for (at, entry) in (first..).zip(own) {
                let param = entry.param.get();
                let Some(def) = params.get(usize::from(param)) else {
                    return malformed("override", at);
                };
                let (min, max) = self.slot(&def.slot, enums, "parameter", usize::from(param))?;
                let value = entry.value.get();
                if value < min || value > max || before >= Some(param) {
                    return malformed("override", at);
                }
                before = Some(param);
            }
        }
        if end != overrides.len() { malformed("override", end) } else { Ok(()) }
    }

    fn check_tables(&self) -> Result<usize, ImageError> {
        let entries = self.records::<Entry>(Section::Entries, "loot entry")?;
        let pities = self.records::<Pity>(Section::Pities, "pity")?;
        let tables = self.bounded_records::<Table>(Section::Tables, "loot table")?;
        let mut pity_end = 0;
        for (index, table) in tables.iter().enumerate() {
            self.text(table.name, "loot table", index)?;
            let entry_end = table.entry_first.get() as usize + table.entry_count.get() as usize;
            // Player state has one counter per pity, so the pity ranges must be contiguous.
            let pity_first = table.pity_first.get() as usize;
            let rolls = table.rolls_max.get();
            if entry_end > entries.len()
                || pity_first != pity_end
                || rolls == 0
                || rolls > TABLE_ROLLS_MAX
            {
                return malformed("loot table", index);
            }
            pity_end = pity_first + table.pity_count.get() as usize;
            let own = pities.get(pity_first..pity_end);
            let fits = |pity: &Pity| {
                usize::from(pity.table.get()) == index
                    && u32::from(pity.entry.get()) < table.entry_count.get()
            };
            if !own.is_some_and(|own| own.len() <= PITIES_MAX && own.iter().all(fits)) {
                return malformed("pity", pity_first);
            }
        }
        if pity_end != pities.len() {
            return malformed("pity", pity_end);
        }
        for (index, entry) in entries.iter().enumerate() {
            self.text(entry.name, "loot entry", index)?;
            self.text(entry.item, "loot entry", index)?;
            let table = usize::from(entry.table.get());
            if entry.reward_kind.get() > 1
                || (entry.reward_kind.get() == 1 && table >= tables.len())
            {
                return malformed("loot entry", index);
            }
        }
        self.or_better_masks(tables, pities)?;
        self.check_table_ids(tables.len())?;
        Ok(tables.len())
    }

    /// Checks that each pity's `or_better` mask contains only other entries of the same table.
    fn or_better_masks(&self, tables: &[Table], pities: &[Pity]) -> Result<(), ImageError> {
        let better = self.records::<U64>(Section::OrBetter, "or_better mask")?;
        if !better.is_empty() && better.len() != pities.len() {
            return malformed("or_better mask", better.len());
        }
        for (index, (entries, pity)) in better.iter().zip(pities).enumerate() {
            let table = tables.get(usize::from(pity.table.get()));
            let count = table.map_or(0, |table| table.entry_count.get());
            let all = if count < 64 { (1u64 << count) - 1 } else { u64::MAX };
            let own = 1u64.checked_shl(pity.entry.get().into()).unwrap_or(0);
            if entries.get() & !(all & !own) != 0 {
                return malformed("or_better mask", index);
            }
        }
        Ok(())
    }

    /// Checks that table ids are sorted, unique and refer to existing tables.
    fn check_table_ids(&self, tables: usize) -> Result<(), ImageError> {
        let mut previous = None;
        let ids = self.bounded_records::<TableId>(Section::TableIds, "id of a loot table")?;
        for (index, record) in ids.iter().enumerate() {
            let id = self.text(record.id, "id of a loot table", index)?;
            if previous.is_some_and(|previous| previous >= id)
                || usize::from(record.table.get()) >= tables
            {
                return malformed("id of a loot table", index);
            }
            previous = Some(id);
        }
        Ok(())
    }
}

pub(super) fn check<B: AsRef<[u8]>>(image: &Image<B>) -> Result<(), ImageError> {
    let Ok(texts) = std::str::from_utf8(image.section(Section::Texts)) else {
        return malformed("text section", 0);
    };
    let checker = Checker { image, texts };
    let [info] = checker.records::<Info>(Section::Info, "head")? else {
        return malformed("head", 0);
    };
    for text in [info.ruleset, info.version, info.context] {
        checker.text(text, "head", 0)?;
    }
    for section in [Section::Symbols, Section::EnumValues] {
        for (index, text) in checker.records::<Text>(section, "name")?.iter().enumerate() {
            checker.text(*text, "name", index)?;
        }
    }
    let values = checker.records::<Text>(Section::EnumValues, "enum value")?.len();
    let enums = checker.groups(Section::Enums, values, "enum")?;

    let fields = checker.records::<Field>(Section::Fields, "field")?;
    for (index, field) in fields.iter().enumerate() {
        checker.text(field.name, "field", index)?;
        checker.slot(&field.slot, enums, "field", index)?;
    }
    let triggers = checker.groups(Section::Triggers, fields.len(), "trigger")?;

    let counters = checker.bounded_records::<Counter>(Section::Counters, "counter")?;
    for (index, counter) in counters.iter().enumerate() {
        checker.text(counter.name, "counter", index)?;
        if usize::from(counter.trigger.get()) >= triggers.len() {
            return malformed("counter", index);
        }
    }
    let days = checker.records::<DayRange>(Section::Days, "exception")?.len();
    let timers = checker.bounded_records::<Timer>(Section::Timers, "timer")?;
    for (index, timer) in timers.iter().enumerate() {
        for text in [timer.name, timer.expression, timer.zone, timer.except_zone] {
            checker.text(text, "timer", index)?;
        }
        let end = timer.except_first.get() as usize + timer.except_count.get() as usize;
        if end > days {
            return malformed("timer", index);
        }
    }
    let ends = checker.records::<I64>(Section::Ends, "end of a timer")?.len();
    if ends != 0 && ends != timers.len() {
        return malformed("end of a timer", ends);
    }
    let params = checker.check_params(enums)?;
    let tables = checker.check_tables()?;

    for (index, fragment) in
        checker.bounded_records::<Fragment>(Section::Fragments, "fragment")?.iter().enumerate()
    {
        checker.text(fragment.name, "fragment", index)?;
        checker.span(fragment.wasm, "fragment", index)?;
        checker.span(fragment.meta, "fragment", index)?;
        let on = usize::from(fragment.on.get());
        let own_fields = match fragment.on_kind.get() {
            0 => match triggers.get(on) {
                Some(trigger) => trigger.count.get() as usize,
                None => return malformed("fragment", index),
            },
            1 if on < timers.len() => 0,
            _ => return malformed("fragment", index),
        };
        let view = u16::try_from(index).ok().and_then(|index| image.fragment(index));
        let Some(Ok(meta)) = view.map(|view| view.meta()) else {
            return malformed("fragment description", index);
        };
        let shape = [
            (usize::from(meta.fields), own_fields),
            (usize::from(meta.counters), counters.len()),
            (usize::from(meta.timers), timers.len()),
            (usize::from(meta.params), params),
        ];
        let loot = meta.rules.iter().flat_map(|rule| &rule.outcomes).filter_map(|o| o.loot);
        let in_range = |table: u16| usize::from(table) < tables;
        let agrees = shape.iter().all(|(stated, actual)| stated == actual)
            && meta.slots() <= CTX_SLOTS_MAX
            && meta.masks.iter().all(|table| in_range(*table))
            && loot.into_iter().all(|loot| in_range(loot.table))
            && view.is_some_and(|view| view.on == meta.on && view.name == meta.name);
        if !agrees {
            return malformed("fragment description", index);
        }
    }
    Ok(())
}
