//! Extension lists for the loot table and timer fields that the first format cannot hold.
//!
//! A segment that uses none of them is written in [`FORMAT`], so its bytes and digest are unchanged.
//! A build that does not know these lists rejects their format version instead of ignoring them.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{FORMAT, LootTables, MetaError, Segment, Timers, decode_body};
use crate::bounded;
use crate::ir::{INSTANT_MAX, TableDef};
use crate::limits::{PITIES_MAX, TABLES_MAX, TIMERS_MAX};
use crate::value::is_id;

/// Format version of a segment with extension lists.
pub const BESIDE_FORMAT: u8 = 3;
/// Version of a loot segment with an [extended](TableDef::is_extended) table. It has the layout of
/// [`BESIDE_FORMAT`], and its lists may be empty.
pub const EXTENDED_LOOT_FORMAT: u8 = 4;

#[derive(Debug, Default, Serialize, Deserialize)]
struct LootExtensions {
    /// Ascending by table.
    #[serde(deserialize_with = "bounded::list::<TABLES_MAX, _, _>")]
    ids: Vec<TableId>,
    /// Ascending by table, then by pity.
    #[serde(deserialize_with = "bounded::list::<{ TABLES_MAX * PITIES_MAX }, _, _>")]
    or_better: Vec<OrBetter>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TableId {
    table: u16,
    #[serde(deserialize_with = "bounded::name")]
    id: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct OrBetter {
    table: u16,
    /// Index within the table.
    pity: u16,
    /// Bitmask over the table's entries.
    entries: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct TimerExtensions {
    /// Ascending by timer.
    #[serde(deserialize_with = "bounded::list::<TIMERS_MAX, _, _>")]
    ends: Vec<TimerEnd>,
}

#[derive(Debug, Serialize, Deserialize)]
struct TimerEnd {
    timer: u16,
    until_ms: i64,
}

impl LootExtensions {
    fn of(tables: &[TableDef]) -> LootExtensions {
        let mut extensions = LootExtensions::default();
        for (def, table) in tables.iter().zip(0u16..) {
            extensions.ids.extend(def.id.clone().map(|id| TableId { table, id }));
            let pities = def.pities.iter().zip(0u16..).filter(|(pity, _)| pity.or_better != 0);
            let to_record = |(pity, at): (&crate::ir::PityDef, u16)| OrBetter {
                table,
                pity: at,
                entries: pity.or_better,
            };
            extensions.or_better.extend(pities.map(to_record));
        }
        extensions
    }

    fn is_empty(&self) -> bool {
        self.ids.is_empty() && self.or_better.is_empty()
    }

    /// Validates the extensions and applies them to `tables`.
    fn apply(self, tables: &mut [TableDef]) -> Result<(), String> {
        let names: BTreeSet<String> = tables.iter().map(|table| table.name.clone()).collect();
        let mut known = BTreeSet::new();
        let mut previous = None;
        for TableId { table, id } in self.ids {
            let Some(def) = tables.get_mut(usize::from(table)).filter(|_| previous < Some(table))
            else {
                return Err(format!("the id of table {table} is out of order"));
            };
            previous = Some(table);
            if !is_id(&id) || names.contains(&id) || !known.insert(id.clone()) {
                return Err(format!("table {table} cannot have the id `{id}`"));
            }
            def.id = Some(id);
        }
        let mut previous = None;
        for OrBetter { table, pity, entries } in self.or_better {
            let key = (table, pity);
            let def = tables.get_mut(usize::from(table)).filter(|_| previous < Some(key));
            previous = Some(key);
            let set = def.and_then(|def| {
                let weighted = (def.entries.iter().take(64).enumerate())
                    .filter(|(_, entry)| !entry.guaranteed)
                    .fold(0, |weighted: u64, (at, _)| weighted | 1 << at);
                let pity = def.pities.get_mut(usize::from(pity))?;
                let own = 1u64.checked_shl(pity.entry.into()).unwrap_or(0);
                pity.or_better = entries;
                (entries != 0 && entries & !(weighted & !own) == 0).then_some(())
            });
            if set.is_none() {
                return Err(format!("pity {pity} of table {table} has an invalid `or_better`"));
            }
        }
        Ok(())
    }
}

/// Encodes a version byte, the base segment and the extensions, if any.
fn encode_segment<T: Serialize, B: Serialize>(segment: &T, extensions: Option<&B>) -> Vec<u8> {
    // See `Segment::encode` for why neither can fail.
    match extensions {
        None => postcard::serialize_with_flavor(segment, vec![FORMAT]).unwrap_or_default(),
        Some(extensions) => {
            postcard::serialize_with_flavor(&(segment, extensions), vec![BESIDE_FORMAT])
                .unwrap_or_default()
        }
    }
}

fn decode_segment<T: DeserializeOwned, B: DeserializeOwned>(
    what: &'static str,
    bytes: &[u8],
) -> Result<(T, Option<B>), MetaError> {
    match bytes.first().copied().unwrap_or(0) {
        FORMAT => Ok((decode_body(what, bytes)?, None)),
        BESIDE_FORMAT => {
            let (segment, extensions) = decode_body(what, bytes)?;
            Ok((segment, Some(extensions)))
        }
        actual => Err(MetaError::Format { what, actual, newest: BESIDE_FORMAT }),
    }
}

/// Empty extension lists are rejected, because equal content would otherwise have two digests.
const EMPTY_EXTENSIONS: &str = "its extension lists are empty";

impl Segment for LootTables {
    const WHAT: &'static str = "loot segment";

    fn encode(&self) -> Vec<u8> {
        let extensions = LootExtensions::of(&self.tables);
        if self.tables.iter().any(TableDef::is_extended) {
            let format = vec![EXTENDED_LOOT_FORMAT];
            return postcard::serialize_with_flavor(&(self, extensions), format)
                .unwrap_or_default();
        }
        encode_segment(self, (!extensions.is_empty()).then_some(&extensions))
    }

    fn decode(bytes: &[u8]) -> Result<Self, MetaError> {
        let what = Self::WHAT;
        let format = bytes.first().copied().unwrap_or(0);
        let (mut loot, extensions): (LootTables, Option<LootExtensions>) = match format {
            FORMAT | BESIDE_FORMAT => decode_segment(what, bytes)?,
            EXTENDED_LOOT_FORMAT => {
                decode_body(what, bytes).map(|(loot, extensions)| (loot, Some(extensions)))?
            }
            actual => return Err(MetaError::Format { what, actual, newest: EXTENDED_LOOT_FORMAT }),
        };
        let malformed = |reason| MetaError::Malformed { what, reason };
        // Otherwise equal tables would have two digests.
        let is_extended = loot.tables.iter().any(TableDef::is_extended);
        if is_extended != (format == EXTENDED_LOOT_FORMAT) {
            return Err(malformed(format!("its tables do not belong in format {format}")));
        }
        match extensions {
            None => {}
            Some(extensions) if extensions.is_empty() && !is_extended => {
                return Err(malformed(EMPTY_EXTENSIONS.to_owned()));
            }
            Some(extensions) => extensions.apply(&mut loot.tables).map_err(malformed)?,
        }
        Ok(loot)
    }
}

impl Segment for Timers {
    const WHAT: &'static str = "timer segment";

    fn encode(&self) -> Vec<u8> {
        let ends = self.timers.iter().zip(0u16..).filter_map(|(def, timer)| {
            def.except.until_ms.map(|until_ms| TimerEnd { timer, until_ms })
        });
        let extensions = TimerExtensions { ends: ends.collect() };
        encode_segment(self, (!extensions.ends.is_empty()).then_some(&extensions))
    }

    fn decode(bytes: &[u8]) -> Result<Self, MetaError> {
        let what = Self::WHAT;
        let (mut timers, extensions): (Timers, Option<TimerExtensions>) =
            decode_segment(what, bytes)?;
        let malformed = |reason| MetaError::Malformed { what, reason };
        let Some(TimerExtensions { ends }) = extensions else { return Ok(timers) };
        if ends.is_empty() {
            return Err(malformed(EMPTY_EXTENSIONS.to_owned()));
        }
        let mut previous = None;
        for TimerEnd { timer, until_ms } in ends {
            let def = timers.timers.get_mut(usize::from(timer));
            let fits = previous < Some(timer) && (0..=INSTANT_MAX).contains(&until_ms);
            let Some(def) = def.filter(|_| fits) else {
                return Err(malformed(format!(
                    "the end of timer {timer} is out of order or range"
                )));
            };
            previous = Some(timer);
            def.except.until_ms = Some(until_ms);
        }
        Ok(timers)
    }
}
