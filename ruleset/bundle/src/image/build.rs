//! Builds an image from a manifest and its blobs.

use std::collections::BTreeMap;

use cairn_merkle::Digest;
use zerocopy::little_endian::{I64, U16, U64};
use zerocopy::{FromBytes as _, Immutable, IntoBytes};

use super::error::ImageError;
use super::record::{
    CHECKED_FROM, Counter, DayRange, Entry, Field, Fragment, Group, Header, Info, MAGIC,
    OverrideRecord, Param, Pity, SECTIONS, SECTIONS_V3, ScopeRecord, Section, SlotRecord, Span,
    Table, TableId, Text, Timer,
};
use super::{
    FragmentView, IMAGE_FORMAT, IMAGE_FORMAT_IDS, IMAGE_FORMAT_LOOT, IMAGE_FORMAT_MONTHLY,
    IMAGE_FORMAT_TARGETING, Image, head_bytes,
};
use crate::content::chunk;
use crate::envelope::MANIFEST_DOMAIN;
use crate::ir::{EntryDef, Loot, Missed, On, Schedule, Slot, TableDef};
use crate::limits::{DIALECT, ENTRIES_MAX, PITIES_MAX, PITY_AFTER_MAX, TABLE_ROLLS_MAX};
use crate::manifest::{FragmentEntry, FragmentKind, Manifest};
use crate::meta::{
    self, FragmentMeta, LootTables, MetaError, ParamMeta, Params, Schema, Segment, Timers,
};
use crate::page::Overrides as _;
use crate::schedule::{Clockwork, is_monthly};
use crate::whitelist::{self, WhitelistError};

/// Maximum sum of a table's weights.
const WEIGHT_MAX: u64 = 1 << 31;

/// Builds a bundle's image. Verifies every blob against the manifest, validates every module and checks that
/// the parts are consistent. `blobs` looks up a blob by digest.
///
/// The manifest must come from [`crate::envelope::Envelope::open`] or from a local build.
///
/// # Errors
/// See [`ImageError`].
pub fn build(
    manifest: &Manifest,
    blobs: &dyn Fn(&Digest) -> Option<Vec<u8>>,
) -> Result<Vec<u8>, ImageError> {
    build_after::<&[u8]>(manifest, blobs, None)
}

/// Like [`build`], but reuses modules from the image `before` without validating them again. That image must
/// have been built by the same binary.
///
/// # Errors
/// See [`ImageError`].
pub fn build_after<B: AsRef<[u8]>>(
    manifest: &Manifest,
    blobs: &dyn Fn(&Digest) -> Option<Vec<u8>>,
    before: Option<&Image<B>>,
) -> Result<Vec<u8>, ImageError> {
    let mut bytes = build_head(manifest, blobs, before)?;
    bytes.reserve_exact(chunk::entries(manifest).map(|entry| entry.length_bytes as usize).sum());
    for entry in chunk::entries(manifest) {
        bytes.extend(verify_blob(entry, blobs(&entry.digest))?);
    }
    // The same check that every reader makes.
    Image::open(bytes.as_slice())?;
    Ok(bytes)
}

/// As [`build_after`], for a host that does not want the content in memory: returns the image up to its
/// content. The host appends the bundle's [`chunk::entries`], and must check the result with [`Image::open`].
///
/// # Errors
/// See [`ImageError`].
pub fn build_head<B: AsRef<[u8]>>(
    manifest: &Manifest,
    blobs: &dyn Fn(&Digest) -> Option<Vec<u8>>,
    before: Option<&Image<B>>,
) -> Result<Vec<u8>, ImageError> {
    // Check the dialect before decoding. A newer dialect's segments and code could look malformed, which
    // would hide that this build is too old.
    if !(1..=DIALECT).contains(&chunk::dialect(manifest)) {
        return Err(ImageError::Dialect { actual: manifest.language });
    }
    let cached = before.into_iter().flat_map(Image::fragments);
    let cached: BTreeMap<Digest, FragmentView<'_>> =
        cached.map(|code| (code.digest, code)).collect();
    let mut parts = Parts::default();
    for entry in manifest.fragments.iter().filter(|entry| !chunk::is_chunk(entry)) {
        let name = entry.name.clone();
        let cached = cached.get(&entry.digest).filter(|_| entry.kind == FragmentKind::Code);
        let bytes = cached.map(|code| code.wasm.to_vec()).or_else(|| blobs(&entry.digest));
        let bytes = verify_blob(entry, bytes)?;
        let segment = |source: MetaError| ImageError::Segment { name: name.clone(), source };
        match entry.kind {
            FragmentKind::Schema => parts.schemas.push(Schema::decode(&bytes).map_err(segment)?),
            FragmentKind::Params => parts.params.push(Params::decode(&bytes).map_err(segment)?),
            FragmentKind::Loot => parts.loot.push(LootTables::decode(&bytes).map_err(segment)?),
            FragmentKind::Timers => parts.timers.push(Timers::decode(&bytes).map_err(segment)?),
            FragmentKind::Code => match validated_meta(cached, &bytes) {
                Ok(meta) if meta.name == name => {
                    parts.code.push(Code { meta, digest: entry.digest, wasm: bytes });
                }
                Ok(meta) => {
                    let reason = format!("its module is named `{}`", meta.name);
                    return Err(contradiction("fragment", &name, reason));
                }
                Err(source) => return Err(ImageError::Refused { name, source }),
            },
        }
    }
    let bundle = parts.into_bundle()?;
    bundle.check(manifest)?;
    let mut bytes = write(manifest, &bundle)?;
    seal(&mut bytes, manifest, blobs)?;
    Ok(bytes)
}

fn verify_blob(entry: &FragmentEntry, bytes: Option<Vec<u8>>) -> Result<Vec<u8>, ImageError> {
    let missing = || ImageError::Missing { name: entry.name.clone(), digest: entry.digest };
    let bytes = bytes.ok_or_else(missing)?;
    entry.verify(&bytes)?;
    Ok(bytes)
}

/// Sets the header's length and checksum, which cover the content too.
fn seal(
    head: &mut [u8],
    manifest: &Manifest,
    blobs: &dyn Fn(&Digest) -> Option<Vec<u8>>,
) -> Result<(), ImageError> {
    let (mut length, mut checksum) = (head.len() as u64, blake3::Hasher::new());
    checksum.update(head.get(CHECKED_FROM..).unwrap_or(&[]));
    for entry in chunk::entries(manifest) {
        checksum.update(&verify_blob(entry, blobs(&entry.digest))?);
        length += u64::from(entry.length_bytes);
    }
    if let Ok((header, _)) = Header::mut_from_prefix(head) {
        (header.length, header.checksum) = (length.into(), checksum.finalize().into());
    }
    Ok(())
}

/// Returns a module's metadata, after validating the module against the whitelist unless it is cached.
fn validated_meta(
    cached: Option<&FragmentView<'_>>,
    wasm: &[u8],
) -> Result<FragmentMeta, WhitelistError> {
    match cached.and_then(|code| code.meta().ok()) {
        Some(meta) => Ok(meta),
        None => whitelist::prove(wasm),
    }
}

pub(super) fn contradiction(
    what: &'static str,
    name: &str,
    reason: impl Into<String>,
) -> ImageError {
    ImageError::Contradiction { what, name: name.to_owned(), reason: reason.into() }
}

struct Code {
    meta: FragmentMeta,
    digest: Digest,
    wasm: Vec<u8>,
}

#[derive(Default)]
struct Parts {
    schemas: Vec<Schema>,
    params: Vec<Params>,
    loot: Vec<LootTables>,
    timers: Vec<Timers>,
    code: Vec<Code>,
}

struct DecodedBundle {
    schema: Schema,
    params: Params,
    loot: LootTables,
    timers: Timers,
    code: Vec<Code>,
}

impl Parts {
    fn into_bundle(self) -> Result<DecodedBundle, ImageError> {
        fn exactly_one<T>(kind: FragmentKind, mut parts: Vec<T>) -> Result<T, ImageError> {
            let count = parts.len();
            match parts.pop() {
                Some(part) if count == 1 => Ok(part),
                _ => Err(ImageError::Segments { kind, count }),
            }
        }
        Ok(DecodedBundle {
            schema: exactly_one(FragmentKind::Schema, self.schemas)?,
            params: exactly_one(FragmentKind::Params, self.params)?,
            loot: exactly_one(FragmentKind::Loot, self.loot)?,
            timers: exactly_one(FragmentKind::Timers, self.timers)?,
            code: self.code,
        })
    }
}

impl DecodedBundle {
    /// Checks the invariants that [`Image::open`] cannot check or would report less clearly.
    fn check(&self, manifest: &Manifest) -> Result<(), ImageError> {
        let dialect = self.schema.dialect;
        if !(1..=DIALECT).contains(&dialect) {
            return Err(ImageError::Dialect { actual: dialect });
        }
        if dialect != chunk::dialect(manifest) {
            let reason = format!("its schema has dialect {dialect}, not {}", manifest.language);
            return Err(contradiction("language of", &manifest.ruleset, reason));
        }
        // Games rely on the name and hash of the context that they were built for.
        if self.schema.context != manifest.context {
            let reason = format!("its schema belongs to `{}`", self.schema.context);
            return Err(contradiction("context", &manifest.context, reason));
        }
        if meta::context_hash(&self.schema, &self.timers) != manifest.context_hash {
            let reason = "its hash is not that of the schema";
            return Err(contradiction("context", &manifest.context, reason));
        }
        if let Some(counter) = self.schema.counters.iter().find(|counter| counter.max < 0) {
            let reason = format!("its largest count is {}", counter.max);
            return Err(contradiction("counter", &counter.name, reason));
        }
        if self.schema.ruleset != manifest.ruleset {
            let reason = format!("its schema belongs to `{}`", self.schema.ruleset);
            return Err(contradiction("rule set", &manifest.ruleset, reason));
        }
        let (values, definitions) = (self.params.values.len(), self.schema.params.len());
        if values != definitions {
            let reason = format!("{values} values for {definitions} definitions");
            return Err(contradiction("parameters", &manifest.ruleset, reason));
        }
        let check_range = |param: &ParamMeta, value: i64, in_scope: String| {
            let Slot { min, max, .. } = param.slot;
            if (min..=max).contains(&value) {
                return Ok(());
            }
            let reason = format!("{value}{in_scope} is outside {min} to {max}");
            Err(contradiction("parameter", &param.name, reason))
        };
        for (param, value) in self.schema.params.iter().zip(&self.params.values) {
            check_range(param, *value, String::new())?;
        }
        // The decoder has already validated the overrides' order and indices.
        for entry in &self.params.overrides {
            let param = self.schema.params.get(usize::from(entry.param));
            let scope = self.params.scopes.get(usize::from(entry.scope));
            if let (Some(param), Some(scope)) = (param, scope) {
                check_range(param, entry.value, format!(" in {scope}"))?;
            }
        }
        for table in &self.loot.tables {
            check_table(table)?;
        }
        for timer in &self.timers.timers {
            Clockwork::new(&manifest.ruleset, timer)
                .map_err(|error| contradiction("timer", &timer.name, error.to_string()))?;
        }
        Ok(())
    }
}

fn check_table(table: &TableDef) -> Result<(), ImageError> {
    let fail = |reason: String| Err(contradiction("loot table", &table.name, reason));
    if table.entries.len() > ENTRIES_MAX {
        return fail(format!("{} entries, limit {ENTRIES_MAX}", table.entries.len()));
    }
    let is_valid = |entry: &EntryDef| match entry.chance() {
        Some(chance) => chance.is_canonical(),
        None => entry.guaranteed == (entry.weight == 0),
    };
    if let Some(entry) = table.entries.iter().find(|entry| !is_valid(entry)) {
        let kind = if entry.guaranteed { "guaranteed" } else { "weighted" };
        return fail(format!("{kind} entry `{}` has weight {}", entry.name, entry.weight));
    }
    let (min, max) = table.draws().range();
    if min > max || !(1..=TABLE_ROLLS_MAX).contains(&max) {
        return fail(format!("{min} to {max} rolls, limit 1 to {TABLE_ROLLS_MAX}"));
    }
    let pities = table.pities.len();
    if pities > PITIES_MAX {
        return fail(format!("{pities} pities, limit {PITIES_MAX}"));
    }
    let mut total: u64 = table.entries.iter().map(|entry| u64::from(entry.draw_weight())).sum();
    let mut seen = 0u64;
    for pity in &table.pities {
        let is_plain = pity.soft_step == 0 && pity.or_better == 0;
        let entry = table.entries.get(usize::from(pity.entry));
        let entry = entry.filter(|e| !e.guaranteed || (e.chance().is_some() && is_plain));
        let bit = 1u64.checked_shl(pity.entry.into()).unwrap_or(0);
        if entry.is_none() || seen & bit != 0 {
            return fail(format!("a pity for entry {}", pity.entry));
        }
        seen |= bit;
        if !(pities.max(1) as u32..=PITY_AFTER_MAX).contains(&pity.after)
            || pity.soft_from >= pity.after
        {
            let (after, from) = (pity.after, pity.soft_from);
            return fail(format!("a pity after {after} misses, soft from {from}"));
        }
        total += u64::from(pity.soft_step) * u64::from(pity.after - pity.soft_from);
    }
    if total > WEIGHT_MAX {
        return fail(format!("weights sum to {total}, limit {WEIGHT_MAX}"));
    }
    // A weighted table needs an unconditional weighted entry. Any other table needs an unconditional
    // guaranteed entry, unless it has chance entries.
    let weighted = table.entries.iter().any(|entry| !entry.guaranteed);
    let is_unconditional = |entry: &EntryDef| !entry.conditional && entry.guaranteed != weighted;
    let may_give_nothing = !weighted && table.entries.iter().any(|entry| entry.chance().is_some());
    if !may_give_nothing && !table.entries.iter().any(is_unconditional) {
        return fail("no entry is unconditional".to_owned());
    }
    Ok(())
}

/// Collects sections; equal texts are stored once.
struct Writer {
    sections: [Vec<u8>; SECTIONS],
    texts: BTreeMap<String, u32>,
}

impl Writer {
    fn push<R: IntoBytes + Immutable>(&mut self, section: Section, record: &R) {
        if let Some(bytes) = self.sections.get_mut(section as usize) {
            bytes.extend_from_slice(record.as_bytes());
        }
    }

    fn count<R>(&self, section: Section) -> u32 {
        let bytes = self.sections.get(section as usize).map_or(0, Vec::len);
        (bytes / size_of::<R>()) as u32
    }

    fn text(&mut self, text: &str) -> Text {
        let length = (text.len() as u32).into();
        if let Some(offset) = self.texts.get(text) {
            return Text { offset: (*offset).into(), length };
        }
        let offset = self.count::<u8>(Section::Texts);
        self.texts.insert(text.to_owned(), offset);
        if let Some(bytes) = self.sections.get_mut(Section::Texts as usize) {
            bytes.extend_from_slice(text.as_bytes());
        }
        Text { offset: offset.into(), length }
    }

    fn blob(&mut self, blob: &[u8]) -> Span {
        let offset = self.count::<u8>(Section::Blobs);
        if let Some(bytes) = self.sections.get_mut(Section::Blobs as usize) {
            bytes.extend_from_slice(blob);
        }
        Span { offset: offset.into(), length: (blob.len() as u32).into() }
    }

    fn group<R>(&mut self, section: Section, members: Section, name: &str, count: usize) {
        let name = self.text(name);
        let first = self.count::<R>(members);
        let group = Group { name, first: first.into(), count: (count as u32).into() };
        self.push(section, &group);
    }
}

fn write(manifest: &Manifest, bundle: &DecodedBundle) -> Result<Vec<u8>, ImageError> {
    let mut writer = Writer { sections: Default::default(), texts: BTreeMap::new() };
    let schema = &bundle.schema;
    let info = Info {
        ruleset: writer.text(&manifest.ruleset),
        version: writer.text(&manifest.version),
        context: writer.text(&manifest.context),
        context_hash: manifest.context_hash.0,
        dialect: schema.dialect.into(),
    };
    writer.push(Section::Info, &info);
    for symbol in &schema.symbols {
        let text = writer.text(symbol);
        writer.push(Section::Symbols, &text);
    }
    for def in &schema.enums {
        writer.group::<Text>(Section::Enums, Section::EnumValues, &def.name, def.values.len());
        for value in &def.values {
            let text = writer.text(value);
            writer.push(Section::EnumValues, &text);
        }
    }
    write_params(&mut writer, bundle);
    for def in &schema.triggers {
        writer.group::<Field>(Section::Triggers, Section::Fields, &def.name, def.fields.len());
        for field in &def.fields {
            let name = writer.text(&field.name);
            writer.push(Section::Fields, &Field { name, slot: SlotRecord::new(&field.slot) });
        }
    }
    for def in &schema.counters {
        let counter = Counter {
            name: writer.text(&def.name),
            trigger: def.trigger.into(),
            window_ms: def.window_ms.into(),
            max: def.max.into(),
        };
        writer.push(Section::Counters, &counter);
    }
    for def in &bundle.timers.timers {
        let (expression, zone, period_ms) = match &def.schedule {
            Schedule::Cron { expression, zone } => (expression.as_str(), zone.as_str(), 0),
            Schedule::Every { period_ms } => ("", "", *period_ms),
        };
        let timer = Timer {
            name: writer.text(&def.name),
            expression: writer.text(expression),
            zone: writer.text(zone),
            period_ms: period_ms.into(),
            duration_ms: def.duration_ms.into(),
            missed: U16::new(match def.missed {
                Missed::Fire => 0,
                Missed::Latest => 1,
                Missed::Skip => 2,
            }),
            jitter_ms: def.jitter_ms.into(),
            except_zone: writer.text(&def.except.zone),
            except_first: writer.count::<DayRange>(Section::Days).into(),
            except_count: (def.except.days.len() as u32).into(),
        };
        writer.push(Section::Timers, &timer);
        for days in &def.except.days {
            let range = DayRange { first: days.first.into(), last: days.last.into() };
            writer.push(Section::Days, &range);
        }
    }
    if bundle.timers.timers.iter().any(|def| def.except.until_ms.is_some()) {
        for def in &bundle.timers.timers {
            writer.push(Section::Ends, &I64::from(def.except.until_ms.unwrap_or(-1)));
        }
    }
    write_tables(&mut writer, &bundle.loot.tables);
    write_loot_extensions(&mut writer, &bundle.loot.tables);
    for code in &bundle.code {
        let (on_kind, on) = match code.meta.on {
            On::Trigger(index) => (0u16, index),
            On::Timer(index) => (1, index),
        };
        let fragment = Fragment {
            name: writer.text(&code.meta.name),
            digest: code.digest.0,
            wasm: writer.blob(&code.wasm),
            meta: writer.blob(&code.meta.encode()),
            on: on.into(),
            on_kind: on_kind.into(),
        };
        writer.push(Section::Fragments, &fragment);
    }
    finish(manifest, &writer, &bundle.loot.tables, &bundle.timers)
}

fn write_params(writer: &mut Writer, bundle: &DecodedBundle) {
    let params = &bundle.schema.params;
    for (def, value) in params.iter().zip(&bundle.params.values) {
        let param = Param {
            name: writer.text(&def.name),
            unit: writer.text(def.unit.as_deref().unwrap_or("")),
            doc: writer.text(&def.doc),
            slot: SlotRecord::new(&def.slot),
            has_unit: u16::from(def.unit.is_some()).into(),
        };
        writer.push(Section::Params, &param);
        writer.push(Section::Values, &I64::from(*value));
    }
    for (index, scope) in bundle.params.scopes.iter().enumerate() {
        let overrides: Vec<(u16, i64)> = bundle.params.of_scope(index as u16).collect();
        let record = ScopeRecord {
            zone: writer.text(scope.zone.as_deref().unwrap_or("")),
            shard: writer.text(scope.shard.as_deref().unwrap_or("")),
            first: writer.count::<OverrideRecord>(Section::Overrides).into(),
            count: (overrides.len() as u32).into(),
        };
        writer.push(Section::Scopes, &record);
        for (param, value) in overrides {
            let record = OverrideRecord { param: param.into(), value: value.into() };
            writer.push(Section::Overrides, &record);
        }
    }
    let mut order: Vec<u16> = (0..params.len() as u16).collect();
    order.sort_by_key(|index| params.get(usize::from(*index)).map(|param| param.name.as_str()));
    for index in order {
        writer.push(Section::ParamsByName, &U16::from(index));
    }
}

fn write_tables(writer: &mut Writer, tables: &[TableDef]) {
    for (index, def) in tables.iter().enumerate() {
        let guaranteed = (def.entries.iter().take(ENTRIES_MAX).enumerate())
            .fold(0, |mask: u64, (at, entry)| mask | u64::from(entry.guaranteed) << at);
        let table = Table {
            name: writer.text(&def.name),
            entry_first: writer.count::<Entry>(Section::Entries).into(),
            entry_count: (def.entries.len() as u32).into(),
            guaranteed: guaranteed.into(),
            rolls_min: def.rolls.0.into(),
            rolls_max: def.rolls.1.into(),
            pity_first: writer.count::<Pity>(Section::Pities).into(),
            pity_count: (def.pities.len() as u32).into(),
        };
        writer.push(Section::Tables, &table);
        for pity in &def.pities {
            let record = Pity {
                table: (index as u16).into(),
                entry: pity.entry.into(),
                after: pity.after.into(),
                soft_from: pity.soft_from.into(),
                soft_step: pity.soft_step.into(),
            };
            writer.push(Section::Pities, &record);
        }
        for entry in &def.entries {
            let (item, table, gives) = match &entry.loot {
                Loot::Item(item) => (item.as_str(), 0, 0u16),
                Loot::Table(table) => ("", *table, 1),
            };
            let record = Entry {
                name: writer.text(&entry.name),
                item: writer.text(item),
                weight: entry.weight.into(),
                count_min: entry.count.0.into(),
                count_max: entry.count.1.into(),
                table: table.into(),
                reward_kind: gives.into(),
                conditional: u16::from(entry.conditional).into(),
            };
            writer.push(Section::Entries, &record);
        }
    }
}

/// Writes the loot sections that format 4 added.
fn write_loot_extensions(writer: &mut Writer, tables: &[TableDef]) {
    let pities = || tables.iter().flat_map(|def| &def.pities);
    if pities().any(|pity| pity.or_better != 0) {
        for pity in pities() {
            writer.push(Section::OrBetter, &U64::from(pity.or_better));
        }
    }
    let ids = tables.iter().zip(0u16..).filter_map(|(def, at)| Some((def.id.as_deref()?, at)));
    let mut ids: Vec<(&str, u16)> = ids.collect();
    ids.sort_unstable();
    for (id, table) in ids {
        let id = writer.text(id);
        writer.push(Section::TableIds, &TableId { id, table: table.into() });
    }
}

fn finish(
    manifest: &Manifest,
    writer: &Writer,
    tables: &[TableDef],
    Timers { timers }: &Timers,
) -> Result<Vec<u8>, ImageError> {
    let plain = writer.sections.iter().skip(SECTIONS_V3).all(Vec::is_empty);
    let (format, count) = match plain {
        _ if timers.iter().any(is_monthly) => (IMAGE_FORMAT_MONTHLY, SECTIONS),
        _ if chunk::has_targeting(manifest) => (IMAGE_FORMAT_TARGETING, SECTIONS),
        _ if tables.iter().any(TableDef::is_extended) => (IMAGE_FORMAT_LOOT, SECTIONS),
        true => (IMAGE_FORMAT, SECTIONS_V3),
        false => (IMAGE_FORMAT_IDS, SECTIONS),
    };
    let head = head_bytes(count);
    let total = writer.sections.iter().map(Vec::len).sum::<usize>() + head;
    if u32::try_from(total).is_err() {
        return Err(ImageError::TooLarge { bytes: total as u64 });
    }
    let bundle = Digest::derive(MANIFEST_DOMAIN, &[&manifest.encode()]);
    let header = Header {
        magic: MAGIC,
        format: format.into(),
        sections: (count as u32).into(),
        length: (total as u64).into(),
        checksum: [0; 32],
        bundle: bundle.0,
    };
    let mut bytes = Vec::with_capacity(total);
    bytes.extend_from_slice(header.as_bytes());
    let mut offset = head as u32;
    for section in writer.sections.iter().take(count) {
        let length = section.len() as u32;
        let span = Span { offset: offset.into(), length: length.into() };
        bytes.extend_from_slice(span.as_bytes());
        offset = offset.saturating_add(length);
    }
    for section in &writer.sections {
        bytes.extend_from_slice(section);
    }

    Ok(bytes)
}
