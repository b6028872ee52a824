//! A bundle's metadata: fragment descriptions and data segments.
//!
//! Fragment metadata is embedded in the module's custom section `cairn`, and describes the output's bits and
//! slots. The segments hold everything that is read without running code. Each is a version byte followed by
//! postcard. Changing a parameter value affects only [`Params`], and changing a weight only [`LootTables`];
//! code digests are unaffected.
//!
//! A timer's [`Missed`](crate::ir::Missed) is the varint 0 for `Fire` and 1 for `Latest`. `Skip` is 1 padded to two
//! bytes, because release 0.11 skips at 1, and rejects a segment with any further value or field.

mod extensions;
mod missed;
mod params;

use cairn_merkle::{Digest, decode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub use extensions::{BESIDE_FORMAT, EXTENDED_LOOT_FORMAT};
pub use params::{Override, PARAMS_FORMAT, Params};

use crate::bounded;
use crate::ir::{
    Audience, CounterDef, EnumDef, FragmentDef, On, OnFault, Program, Slot, TableDef, TimerDef,
    TriggerDef, Type,
};
use crate::limits::{
    COUNTERS_MAX, ENUMS_MAX, PARAMS_MAX, SYMBOLS_MAX, TABLES_MAX, TIMERS_MAX, TRIGGERS_MAX,
};

/// Name of the custom section that holds a [`FragmentMeta`].
pub const SECTION: &str = "cairn";
/// The base format version. See also [`PARAMS_FORMAT`], [`BESIDE_FORMAT`] and [`EXTENDED_LOOT_FORMAT`].
pub const FORMAT: u8 = 2;
/// Maximum size of a segment, checked before decoding.
pub const SEGMENT_BYTES_MAX: usize = 16 << 20;

/// A segment or a description could not be decoded. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// The format version is unsupported.
    #[error("{what} has format {actual}, the newest that this build reads is {newest}")]
    Format {
        /// The kind of segment.
        what: &'static str,
        /// The version found, or 0 for empty input.
        actual: u8,
        /// The newest supported version.
        newest: u8,
    },
    /// Longer than [`SEGMENT_BYTES_MAX`].
    #[error("{what} is {actual_bytes} bytes, limit {SEGMENT_BYTES_MAX}")]
    TooLong {
        /// The kind of segment.
        what: &'static str,
        /// Size of the segment.
        actual_bytes: usize,
    },
    /// The encoding is invalid or has trailing bytes.
    #[error("{what} is malformed: {reason}")]
    Malformed {
        /// The kind of segment.
        what: &'static str,
        /// The decoder's error message.
        reason: String,
    },
}

/// One payload value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PayloadMeta {
    /// Key in the payload.
    pub name: String,
    /// Type of the value.
    pub ty: Type,
}

/// The loot of one outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LootMeta {
    /// Index of the table.
    pub table: u16,
    /// First draw number.
    pub draw_base: u32,
}

/// One outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutcomeMeta {
    /// The outcome's label.
    pub name: String,
    /// The outcome's recipient.
    pub audience: Audience,
    /// The loot roll that the outcome requests, if any.
    pub loot: Option<LootMeta>,
    /// Payload values in slot order.
    pub payload: Vec<PayloadMeta>,
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleMeta {
    /// Rule name.
    pub name: String,
    /// Hash of the name, which seeds the host's loot draws.
    pub hash: u64,
    /// Policy for evaluation failures.
    pub on_fault: OnFault,
    /// Outcomes in declaration order.
    pub outcomes: Vec<OutcomeMeta>,
}

/// Metadata that describes a fragment's input and output slots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FragmentMeta {
    /// `<file stem>/<trigger>`.
    pub name: String,
    /// The trigger or timer that runs the fragment.
    pub on: On,
    /// Context slots of the trigger's fields.
    pub fields: u16,
    /// Context slots of counters, after the fields.
    pub counters: u16,
    /// Context slots of timers, after the counters.
    pub timers: u16,
    /// Number of leading parameter slots that the code may read.
    pub params: u16,
    /// Rules in bit order.
    pub rules: Vec<RuleMeta>,
    /// Table of each eligibility mask.
    pub masks: Vec<u16>,
}

impl FragmentMeta {
    /// Describes a fragment of a program.
    #[must_use]
    pub fn of(program: &Program, fragment: &FragmentDef) -> FragmentMeta {
        let fields = match fragment.on {
            On::Trigger(index) => {
                program.triggers.get(usize::from(index)).map_or(0, |t| t.fields.len())
            }
            On::Timer(_) => 0,
        };
        let rules = fragment.rules.iter().map(|rule| RuleMeta {
            name: rule.name.clone(),
            hash: rule.hash,
            on_fault: rule.on_fault,
            outcomes: rule
                .outcomes
                .iter()
                .map(|outcome| OutcomeMeta {
                    name: outcome.name.clone(),
                    audience: outcome.audience,
                    loot: outcome
                        .loot
                        .as_ref()
                        .map(|loot| LootMeta { table: loot.table, draw_base: loot.draw_base }),
                    payload: outcome
                        .payload
                        .iter()
                        .map(|value| PayloadMeta { name: value.name.clone(), ty: value.ty })
                        .collect(),
                })
                .collect(),
        });
        FragmentMeta {
            name: fragment.name.clone(),
            on: fragment.on,
            fields: fields as u16,
            counters: program.counters.len() as u16,
            timers: program.timers.len() as u16,
            params: program.params.len() as u16,
            rules: rules.collect(),
            masks: fragment.masks.iter().map(|mask| mask.table).collect(),
        }
    }

    /// Returns the total number of context slots.
    #[must_use]
    pub fn slots(&self) -> usize {
        usize::from(self.fields) + usize::from(self.counters) + usize::from(self.timers)
    }

    /// Context slot of a counter.
    #[must_use]
    pub fn counter_slot(&self, counter: u16) -> usize {
        usize::from(self.fields) + usize::from(counter)
    }

    /// Context slot of a timer.
    #[must_use]
    pub fn timer_slot(&self, timer: u16) -> usize {
        usize::from(self.fields) + usize::from(self.counters) + usize::from(timer)
    }
}

/// A parameter's definition, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParamMeta {
    /// Parameter name.
    pub name: String,
    /// Type and range.
    pub slot: Slot,
    /// Display unit.
    pub unit: Option<String>,
    /// Documentation from the rule source.
    pub doc: String,
}

/// A rule set's names, types and ranges, without values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// Name of the rule set.
    pub ruleset: String,
    /// Version of the language.
    pub dialect: u32,
    /// Name of the context schema.
    pub context: String,
    /// Interned symbols.
    #[serde(deserialize_with = "bounded::names::<SYMBOLS_MAX, _>")]
    pub symbols: Vec<String>,
    /// Enums.
    #[serde(deserialize_with = "bounded::list::<ENUMS_MAX, _, _>")]
    pub enums: Vec<EnumDef>,
    /// Parameters, in slot order.
    #[serde(deserialize_with = "bounded::list::<PARAMS_MAX, _, _>")]
    pub params: Vec<ParamMeta>,
    /// Triggers.
    #[serde(deserialize_with = "bounded::list::<TRIGGERS_MAX, _, _>")]
    pub triggers: Vec<TriggerDef>,
    /// Counters.
    #[serde(deserialize_with = "bounded::list::<COUNTERS_MAX, _, _>")]
    pub counters: Vec<CounterDef>,
}

/// The loot tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LootTables {
    /// Tables in index order.
    #[serde(deserialize_with = "bounded::list::<TABLES_MAX, _, _>")]
    pub tables: Vec<TableDef>,
}

/// The timers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timers {
    /// Timers in index order.
    #[serde(deserialize_with = "bounded::list::<TIMERS_MAX, _, _>")]
    pub timers: Vec<TimerDef>,
}

/// The decoded data segments of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segments {
    /// Names, types and ranges.
    pub schema: Schema,
    /// Parameter values and overrides.
    pub params: Params,
    /// Loot tables.
    pub loot: LootTables,
    /// Timers.
    pub timers: Timers,
}

impl Segments {
    /// Extracts the data segments of a program.
    #[must_use]
    pub fn of(program: &Program) -> Segments {
        let params = program.params.iter().map(|param| ParamMeta {
            name: param.name.clone(),
            slot: param.slot,
            unit: param.unit.clone(),
            doc: param.doc.clone(),
        });
        Segments {
            schema: Schema {
                ruleset: program.ruleset.clone(),
                dialect: program.dialect,
                context: program.context.clone(),
                symbols: program.symbols.clone(),
                enums: program.enums.clone(),
                params: params.collect(),
                triggers: program.triggers.clone(),
                counters: program.counters.clone(),
            },
            params: program.params(),
            loot: LootTables { tables: program.tables.clone() },
            timers: Timers { timers: program.timers.clone() },
        }
    }
}

/// Hash of what games supply: the triggers with their fields, the enums those use, the counters
/// and the timers' names, in slot order.
#[must_use]
pub fn context_hash(schema: &Schema, timers: &Timers) -> Digest {
    let timers: Vec<&str> = timers.timers.iter().map(|timer| timer.name.as_str()).collect();
    let shape = (&schema.context, &schema.enums, &schema.triggers, &schema.counters, timers);
    let bytes = postcard::to_vec(&shape).unwrap_or_default();
    Digest::derive("cairn 2026 context schema v1", &[&bytes])
}

/// A value that is encoded as a version byte followed by postcard.
pub trait Segment: Serialize + DeserializeOwned {
    /// The segment's name in error messages.
    const WHAT: &'static str;

    /// The canonical bytes.
    #[must_use]
    fn encode(&self) -> Vec<u8> {
        // Serializing plain data into a vector cannot fail.
        postcard::serialize_with_flavor(self, vec![FORMAT]).unwrap_or_default()
    }

    /// Decodes a segment, consuming all of `bytes`.
    ///
    /// # Errors
    /// The version is unsupported, the input is too large, or it is not exactly one value.
    fn decode(bytes: &[u8]) -> Result<Self, MetaError> {
        let what = Self::WHAT;
        let actual = bytes.first().copied().unwrap_or(0);
        if actual != FORMAT {
            return Err(MetaError::Format { what, actual, newest: FORMAT });
        }
        decode_body(what, bytes)
    }
}

/// Decodes everything after the version byte. Rejects trailing bytes.
fn decode_body<T: DeserializeOwned>(what: &'static str, bytes: &[u8]) -> Result<T, MetaError> {
    let rest = bytes.get(1..).unwrap_or(&[]);
    if rest.len() > SEGMENT_BYTES_MAX {
        return Err(MetaError::TooLong { what, actual_bytes: bytes.len() });
    }
    match decode::take_from_bytes(rest) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => {
            let reason = format!("{} bytes follow its end", rest.len());
            Err(MetaError::Malformed { what, reason })
        }
        Err(error) => Err(MetaError::Malformed { what, reason: error.to_string() }),
    }
}

impl Segment for FragmentMeta {
    const WHAT: &'static str = "fragment description";
}
impl Segment for Schema {
    const WHAT: &'static str = "schema segment";
}
