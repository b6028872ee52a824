//! The accessors of an image. None allocates unless documented otherwise.

use cairn_merkle::Digest;
use zerocopy::little_endian::{I64, U16, U64};

use super::Image;
use super::record::{
    Counter, DayRange, Entry, Field, Fragment, Group, OverrideRecord, Param, Pity, ScopeRecord,
    Section, Span, Table, TableId, Text, Timer,
};
use crate::ir::{CounterDef, Days, Except, Missed, On, Schedule, Slot, TimerDef, Type};
use crate::loot::{self, Gives, Head, Tables};
use crate::meta::{FragmentMeta, MetaError, Segment};
use crate::page::{self, Key, Overrides, Page};
use crate::scope::Scope;
use crate::value::Names;

/// Fallback for an undecodable slot, which cannot occur in a validated image.
const NO_SLOT: Slot = Slot { ty: Type::Int, min: 0, max: 0 };

/// One parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParamView<'a> {
    /// Slot in the parameter page.
    pub index: u16,
    /// Parameter name.
    pub name: &'a str,
    /// Type and range.
    pub slot: Slot,
    /// The value that is used when no override applies.
    pub default: i64,
    /// Display unit.
    pub unit: Option<&'a str>,
    /// Documentation from the rule source.
    pub doc: &'a str,
}

/// One override of a parameter. It names a zone, a shard, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OverrideView<'a> {
    /// The zone that the override is limited to, if any.
    pub zone: Option<&'a str>,
    /// The shard that the override is limited to, if any.
    pub shard: Option<&'a str>,
    /// Index of the parameter.
    pub param: u16,
    /// The parameter's value in this scope.
    pub value: i64,
}

/// One field of a trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldView<'a> {
    /// Field name.
    pub name: &'a str,
    /// Type and range.
    pub slot: Slot,
}

/// One trigger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TriggerView<'a> {
    /// Position among the image's triggers.
    pub index: u16,
    /// Trigger name.
    pub name: &'a str,
    /// Number of fields.
    pub field_count: usize,
}

/// One loot table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableView<'a> {
    /// Position among the image's loot tables.
    pub index: u16,
    /// Table name.
    pub name: &'a str,
    /// Number of entries.
    pub entry_count: usize,
    /// Minimum and maximum number of draws per roll.
    pub rolls: (u32, u32),
}

/// One entry of a loot table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryView<'a> {
    /// Entry name, unique within the table.
    pub name: &'a str,
    /// The entry's reward, weight and count.
    pub entry: loot::Entry<'a>,
    /// Whether the entry has a condition.
    pub conditional: bool,
    /// As [`crate::ir::EntryDef::guaranteed`].
    pub guaranteed: bool,
}

impl EntryView<'_> {
    /// As [`crate::ir::EntryDef::chance`].
    #[must_use]
    pub fn chance(&self) -> Option<loot::Chance> {
        loot::Chance::unpack(self.entry.weight).filter(|_| self.guaranteed)
    }
}

/// One code fragment.
#[derive(Clone, Copy, Debug)]
pub struct FragmentView<'a> {
    /// Position among the image's code fragments.
    pub index: u16,
    /// Fragment name, as in the manifest.
    pub name: &'a str,
    /// The trigger or timer that runs the fragment.
    pub on: On,
    /// Digest of the module.
    pub digest: Digest,
    /// The WebAssembly module.
    pub wasm: &'a [u8],
    pub(super) meta: &'a [u8],
}

impl FragmentView<'_> {
    /// Decodes the fragment's metadata. Allocates.
    ///
    /// # Errors
    /// Never fails for a validated image.
    pub fn meta(&self) -> Result<FragmentMeta, MetaError> {
        FragmentMeta::decode(self.meta)
    }
}

impl<B: AsRef<[u8]>> Image<B> {
    /// Returns the number of declared parameters.
    #[must_use]
    pub fn param_count(&self) -> usize {
        self.declared_params
    }

    /// Returns the length of a page, which includes [synthetic](crate::targeting::is_synthetic) parameters.
    #[must_use]
    pub fn slot_count(&self) -> usize {
        self.section(Section::Values).len() / 8
    }

    /// Resolves the plain values for `scope`. Allocates the page, and costs a copy of the defaults, three
    /// binary searches and one store per matching override. [`Image::page_for`] adds targeted overrides.
    #[must_use]
    pub fn page(&self, scope: &Scope) -> Page {
        let values = self.records::<I64>(Section::Values).iter().map(|value| value.get());
        Page::resolve(values.collect(), self, scope.zone.as_deref(), scope.shard.as_deref())
    }

    /// Returns the cache key of the page for `scope`. Within a version, equal keys imply equal pages.
    #[must_use]
    pub fn page_key(&self, scope: &Scope) -> Key {
        page::key(self, scope.zone.as_deref(), scope.shard.as_deref())
    }

    /// Every override, by scope, then by parameter.
    pub fn overrides(&self) -> impl Iterator<Item = OverrideView<'_>> {
        self.records::<ScopeRecord>(Section::Scopes).iter().flat_map(|scope| {
            let (zone, shard) = self.scope_names(scope);
            let (first, count) = (scope.first.get(), scope.count.get());
            let records = self.group::<OverrideRecord>(Section::Overrides, first, count).iter();
            records.map(move |record| OverrideView {
                zone,
                shard,
                param: record.param.get(),
                value: record.value.get(),
            })
        })
    }

    fn scope_names(&self, scope: &ScopeRecord) -> (Option<&str>, Option<&str>) {
        let name = |text| Some(self.text(text)).filter(|name| !name.is_empty());
        (name(scope.zone), name(scope.shard))
    }

    /// A parameter by index.
    #[must_use]
    pub fn param(&self, index: u16) -> Option<ParamView<'_>> {
        self.slot(index).filter(|_| usize::from(index) < self.declared_params)
    }

    /// As [`Image::param`], including synthetic parameters.
    #[must_use]
    pub fn slot(&self, index: u16) -> Option<ParamView<'_>> {
        let param = self.records::<Param>(Section::Params).get(usize::from(index))?;
        Some(ParamView {
            index,
            name: self.text(param.name),
            slot: param.slot.read().unwrap_or(NO_SLOT),
            default: self.records::<I64>(Section::Values).get(usize::from(index))?.get(),
            unit: (param.has_unit.get() == 1).then(|| self.text(param.unit)),
            doc: self.text(param.doc),
        })
    }

    /// Index of a parameter by name. A binary search.
    #[must_use]
    pub fn param_index(&self, name: &str) -> Option<u16> {
        let order = self.records::<U16>(Section::ParamsByName);
        let params = self.records::<Param>(Section::Params);
        let texts = self.section(Section::Texts);
        let found = order.binary_search_by(|index| {
            // Byte order equals string order, so UTF-8 validation is unnecessary.
            let param = params.get(usize::from(index.get())).map(|param| param.name);
            bytes_of(texts, param.unwrap_or_default()).cmp(name.as_bytes())
        });
        Some(order.get(found.ok()?)?.get()).filter(|at| usize::from(*at) < self.declared_params)
    }

    /// Every parameter, in slot order.
    pub fn params(&self) -> impl Iterator<Item = ParamView<'_>> {
        (0..self.param_count() as u16).filter_map(|index| self.param(index))
    }

    /// Returns the number of triggers.
    #[must_use]
    pub fn trigger_count(&self) -> usize {
        self.records::<Group>(Section::Triggers).len()
    }

    /// A trigger by index.
    #[must_use]
    pub fn trigger(&self, index: u16) -> Option<TriggerView<'_>> {
        let group = self.records::<Group>(Section::Triggers).get(usize::from(index))?;
        let field_count = group.count.get() as usize;
        Some(TriggerView { index, name: self.text(group.name), field_count })
    }

    /// A trigger by name. Linear.
    #[must_use]
    pub fn trigger_named(&self, name: &str) -> Option<TriggerView<'_>> {
        (0..self.trigger_count() as u16)
            .filter_map(|index| self.trigger(index))
            .find(|trigger| trigger.name == name)
    }

    /// The fields of a trigger, in slot order; none when there is no such trigger.
    pub fn fields(&self, trigger: u16) -> impl Iterator<Item = FieldView<'_>> {
        let group = self.records::<Group>(Section::Triggers).get(usize::from(trigger));
        let (first, count) = group.map_or((0, 0), |group| (group.first.get(), group.count.get()));
        self.group::<Field>(Section::Fields, first, count).iter().map(|field| FieldView {
            name: self.text(field.name),
            slot: field.slot.read().unwrap_or(NO_SLOT),
        })
    }

    /// Returns the number of counters.
    #[must_use]
    pub fn counter_count(&self) -> usize {
        self.records::<Counter>(Section::Counters).len()
    }

    /// Name and largest value of a counter, without allocating.
    #[must_use]
    pub fn counter_limit(&self, index: u16) -> Option<(&str, i64)> {
        let counter = self.records::<Counter>(Section::Counters).get(usize::from(index))?;
        Some((self.text(counter.name), counter.max.get()))
    }

    /// Returns a counter's maximum value. Cheaper than [`Image::counter_limit`], which also reads the name.
    #[must_use]
    pub fn counter_max(&self, index: u16) -> Option<i64> {
        let counter = self.records::<Counter>(Section::Counters).get(usize::from(index))?;
        Some(counter.max.get())
    }

    /// Every counter, in slot order. Allocates.
    pub fn counters(&self) -> impl Iterator<Item = CounterDef> {
        self.records::<Counter>(Section::Counters).iter().map(|counter| CounterDef {
            name: self.text(counter.name).to_owned(),
            trigger: counter.trigger.get(),
            window_ms: counter.window_ms.get(),
            max: counter.max.get(),
        })
    }

    /// Returns the number of timers.
    #[must_use]
    pub fn timer_count(&self) -> usize {
        self.records::<Timer>(Section::Timers).len()
    }

    /// Name of a timer.
    #[must_use]
    pub fn timer_name(&self, index: u16) -> Option<&str> {
        let timer = self.records::<Timer>(Section::Timers).get(usize::from(index))?;
        Some(self.text(timer.name))
    }

    /// Every timer, in slot order. Allocates.
    pub fn timers(&self) -> impl Iterator<Item = TimerDef> {
        let ends = self.records::<I64>(Section::Ends);
        self.records::<Timer>(Section::Timers).iter().enumerate().map(|(index, timer)| TimerDef {
            name: self.text(timer.name).to_owned(),
            schedule: match timer.period_ms.get() {
                0 => Schedule::Cron {
                    expression: self.text(timer.expression).to_owned(),
                    zone: self.text(timer.zone).to_owned(),
                },
                period_ms => Schedule::Every { period_ms },
            },
            duration_ms: timer.duration_ms.get(),
            missed: match timer.missed.get() {
                0 => Missed::Fire,
                1 => Missed::Latest,
                _ => Missed::Skip,
            },
            jitter_ms: timer.jitter_ms.get(),
            except: Except {
                until_ms: ends.get(index).map(|end| end.get()).filter(|end| *end >= 0),
                ..self.except(timer)
            },
        })
    }

    fn except(&self, timer: &Timer) -> Except {
        let (first, count) = (timer.except_first.get(), timer.except_count.get());
        let days = self.group::<DayRange>(Section::Days, first, count).iter();
        Except {
            zone: self.text(timer.except_zone).to_owned(),
            days: days.map(|d| Days { first: d.first.get(), last: d.last.get() }).collect(),
            until_ms: None,
        }
    }

    /// Returns the number of loot tables.
    #[must_use]
    pub fn table_count(&self) -> usize {
        self.tables().len()
    }

    fn tables(&self) -> &[Table] {
        self.records(Section::Tables)
    }

    /// A loot table by index.
    #[must_use]
    pub fn table(&self, index: u16) -> Option<TableView<'_>> {
        let table = self.tables().get(usize::from(index))?;
        Some(TableView {
            index,
            name: self.text(table.name),
            entry_count: table.entry_count.get() as usize,
            rolls: loot::Draws::unpack((table.rolls_min.get(), table.rolls_max.get())).range(),
        })
    }

    /// Returns the game-defined loot table ids, sorted.
    pub fn table_ids(&self) -> impl Iterator<Item = &str> {
        self.records::<TableId>(Section::TableIds).iter().map(|record| self.text(record.id))
    }

    /// Looks up a loot table by game-defined id (binary search) or by name (linear search).
    #[must_use]
    pub fn table_named(&self, name: &str) -> Option<TableView<'_>> {
        let ids = self.records::<TableId>(Section::TableIds);
        let texts = self.section(Section::Texts);
        // Byte order equals string order. Ids never collide with table names.
        let found = ids.binary_search_by(|found| bytes_of(texts, found.id).cmp(name.as_bytes()));
        if let Some(found) = found.ok().and_then(|at| ids.get(at)) {
            return self.table(found.table.get());
        }
        (0..self.table_count() as u16)
            .filter_map(|index| self.table(index))
            .find(|table| table.name == name)
    }

    /// The entries of a loot table, in declared order; none when there is no such table.
    pub fn entries(&self, table: u16) -> impl Iterator<Item = EntryView<'_>> {
        let guaranteed = self.head(table).map_or(0, |head| head.guaranteed);
        self.entry_records(table).iter().zip(0..).map(move |(entry, at)| EntryView {
            name: self.text(entry.name),
            entry: self.entry_view(entry),
            conditional: entry.conditional.get() == 1,
            guaranteed: guaranteed.unbounded_shr(at) & 1 == 1,
        })
    }

    /// The pities of a loot table, in order of precedence; none when there is no such table.
    pub fn pities(&self, table: u16) -> impl Iterator<Item = loot::Pity> {
        let slots = self
            .head(table)
            .map_or(0..0, |head| head.pity_first..head.pity_first.saturating_add(head.pity_count));
        slots.filter_map(|slot| self.pity(slot))
    }

    fn entry_records(&self, table: u16) -> &[Entry] {
        let table = self.tables().get(usize::from(table));
        let (first, count) =
            table.map_or((0, 0), |table| (table.entry_first.get(), table.entry_count.get()));
        self.group(Section::Entries, first, count)
    }

    fn entry_view(&self, entry: &Entry) -> loot::Entry<'_> {
        let gives = match entry.reward_kind.get() {
            0 => Gives::Item(self.text(entry.item)),
            _ => Gives::Table(entry.table.get()),
        };
        let count = (entry.count_min.get(), entry.count_max.get());
        loot::Entry { gives, weight: entry.weight.get(), count }
    }

    /// Returns the number of enums.
    #[must_use]
    pub fn enum_count(&self) -> usize {
        self.records::<Group>(Section::Enums).len()
    }

    /// Name of an enum.
    #[must_use]
    pub fn enum_name(&self, index: u16) -> Option<&str> {
        let group = self.records::<Group>(Section::Enums).get(usize::from(index))?;
        Some(self.text(group.name))
    }

    /// The values of an enum, in declared order; none when there is no such enum.
    pub fn enum_values(&self, index: u16) -> impl Iterator<Item = &str> {
        let group = self.records::<Group>(Section::Enums).get(usize::from(index));
        let (first, count) = group.map_or((0, 0), |group| (group.first.get(), group.count.get()));
        self.group::<Text>(Section::EnumValues, first, count).iter().map(|text| self.text(*text))
    }

    /// Returns the number of code fragments.
    #[must_use]
    pub fn fragment_count(&self) -> usize {
        self.records::<Fragment>(Section::Fragments).len()
    }

    /// A code fragment by index.
    #[must_use]
    pub fn fragment(&self, index: u16) -> Option<FragmentView<'_>> {
        let fragment = self.records::<Fragment>(Section::Fragments).get(usize::from(index))?;
        let on = fragment.on.get();
        Some(FragmentView {
            index,
            name: self.text(fragment.name),
            on: if fragment.on_kind.get() == 0 { On::Trigger(on) } else { On::Timer(on) },
            digest: Digest(fragment.digest),
            wasm: self.blob(fragment.wasm),
            meta: self.blob(fragment.meta),
        })
    }

    /// Every code fragment, sorted by name.
    pub fn fragments(&self) -> impl Iterator<Item = FragmentView<'_>> {
        (0..self.fragment_count() as u16).filter_map(|index| self.fragment(index))
    }

    fn blob(&self, span: Span) -> &[u8] {
        let start = span.offset.get() as usize;
        let end = start.saturating_add(span.length.get() as usize);
        self.section(Section::Blobs).get(start..end).unwrap_or(&[])
    }
}

fn bytes_of(texts: &[u8], text: Text) -> &[u8] {
    let start = text.offset.get() as usize;
    texts.get(start..start.saturating_add(text.length.get() as usize)).unwrap_or(&[])
}

impl<B: AsRef<[u8]>> Tables for Image<B> {
    fn head(&self, table: u16) -> Option<Head> {
        let table = self.tables().get(usize::from(table))?;
        Some(Head {
            entry_count: table.entry_count.get() as usize,
            guaranteed: table.guaranteed.get(),
            rolls: (table.rolls_min.get(), table.rolls_max.get()),
            pity_first: table.pity_first.get() as usize,
            pity_count: table.pity_count.get() as usize,
        })
    }

    fn weight(&self, table: u16, index: usize) -> u32 {
        self.entry_records(table).get(index).map_or(0, |entry| entry.weight.get())
    }

    fn entry(&self, table: u16, index: usize) -> Option<loot::Entry<'_>> {
        self.entry_records(table).get(index).map(|entry| self.entry_view(entry))
    }

    fn pity_count(&self) -> usize {
        self.records::<Pity>(Section::Pities).len()
    }

    fn pity(&self, slot: usize) -> Option<loot::Pity> {
        let pity = self.records::<Pity>(Section::Pities).get(slot)?;
        let or_better = self.records::<U64>(Section::OrBetter).get(slot);
        Some(loot::Pity {
            entry: pity.entry.get(),
            after: pity.after.get(),
            soft_from: pity.soft_from.get(),
            soft_step: pity.soft_step.get(),
            or_better: or_better.map_or(0, |entries| entries.get()),
        })
    }

    fn pity_name(&self, slot: usize) -> Option<(&str, &str)> {
        let pity = self.records::<Pity>(Section::Pities).get(slot)?;
        let table = pity.table.get();
        let entry = self.entry_records(table).get(usize::from(pity.entry.get()))?;
        Some((self.table(table)?.name, self.text(entry.name)))
    }
}

impl<B: AsRef<[u8]>> Overrides for Image<B> {
    fn scope_index(&self, zone: Option<&str>, shard: Option<&str>) -> Option<u16> {
        let scopes = self.records::<ScopeRecord>(Section::Scopes);
        let found = scopes.binary_search_by(|scope| self.scope_names(scope).cmp(&(zone, shard)));
        u16::try_from(found.ok()?).ok()
    }

    fn of_scope(&self, scope: u16) -> impl Iterator<Item = (u16, i64)> {
        let scope = self.records::<ScopeRecord>(Section::Scopes).get(usize::from(scope));
        let (first, count) = scope.map_or((0, 0), |scope| (scope.first.get(), scope.count.get()));
        let records = self.group::<OverrideRecord>(Section::Overrides, first, count).iter();
        records.map(|record| (record.param.get(), record.value.get()))
    }
}

impl<B: AsRef<[u8]>> Names for Image<B> {
    fn enum_value(&self, of: u16, index: u32) -> Option<&str> {
        self.enum_values(of).nth(index as usize)
    }

    fn enum_index(&self, of: u16, name: &str) -> Option<u32> {
        self.enum_values(of).position(|value| value == name).map(|index| index as u32)
    }

    fn symbol(&self, index: u32) -> Option<&str> {
        let symbols = self.records::<Text>(Section::Symbols);
        symbols.get(index as usize).map(|text| self.text(*text))
    }

    fn symbol_index(&self, name: &str) -> Option<u32> {
        let symbols = self.records::<Text>(Section::Symbols);
        symbols.iter().position(|text| self.text(*text) == name).map(|index| index as u32)
    }
}
