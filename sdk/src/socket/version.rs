//! The JSON description of a version, which a client needs to encode binary requests.

use cairn_bundle::ir::{Audience, Slot, Type};
use cairn_bundle::loot::Tables as _;
use cairn_bundle::schema_hash::shape;
use cairn_bundle::targeting::Query;
use cairn_bundle::value::Names as _;
use serde::Serialize;

use super::catalog::{Catalog, Listing};
use super::values::Values;
use crate::{Kills, Version};

/// A version in one scope. Frames refer to items by their index in these lists. 64-bit numbers are encoded as
/// strings, because many JSON parsers have only 53 bits of precision.
#[derive(Debug, Serialize)]
pub struct VersionInfo<'a, S> {
    /// The channel, rule set, version, generation, digest and staleness.
    #[serde(flatten)]
    served: S,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
    schema: String,
    /// Rules and fragments disabled by a kill switch, including names from other versions.
    off: Vec<String>,
    params: Vec<Param<'a>>,
    #[serde(skip_serializing_if = "Values::is_empty")]
    values: Values<'a>,
    enums: Vec<Enum<'a>>,
    symbols: Vec<&'a str>,
    triggers: Vec<Trigger<'a>>,
    counters: Vec<&'a str>,
    timers: Vec<&'a str>,
    /// Table and entry of each pity counter.
    pity: Vec<(&'a str, &'a str)>,
    fragments: Vec<Fragment<'a>>,
    // The Go and Node packages of 0.11 send these frames only if told so.
    /// Always true: this agent accepts `FAILED` frames, and signals that name their game.
    reports: bool,
    /// Always true: this agent accepts `PROGRESS` frames.
    progress: bool,
    /// Always true: this agent accepts `PARAM` frames.
    param: bool,
    /// Always true: this agent accepts `NAMES` frames.
    names: bool,
    /// Present only if the client requested content.
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<Catalog<'a>>,
}

/// A type's name and, for an enum, its index.
#[derive(Debug, Serialize)]
pub(super) struct Kind {
    #[serde(rename = "type")]
    pub(super) name: &'static str,
    #[serde(rename = "enum", skip_serializing_if = "Option::is_none")]
    pub(super) enum_index: Option<u16>,
}

#[derive(Debug, Serialize)]
struct Param<'a> {
    name: &'a str,
    #[serde(flatten)]
    kind: Kind,
    raw: String,
}

#[derive(Debug, Serialize)]
struct Enum<'a> {
    name: &'a str,
    values: Vec<&'a str>,
}

#[derive(Debug, Serialize)]
struct Trigger<'a> {
    name: &'a str,
    /// Hash of the trigger's name and fields. A context carries it to identify its layout.
    shape: u32,
    fields: Vec<Field<'a>>,
}

#[derive(Debug, Serialize)]
struct Field<'a> {
    name: &'a str,
    #[serde(flatten)]
    kind: Kind,
    min: String,
    max: String,
}

#[derive(Debug, Serialize)]
struct Fragment<'a> {
    name: &'a str,
    rules: Vec<Rule<'a>>,
}

#[derive(Debug, Serialize)]
struct Rule<'a> {
    name: &'a str,
    outcomes: Vec<Outcome<'a>>,
}

#[derive(Debug, Serialize)]
struct Outcome<'a> {
    name: &'a str,
    audience: &'static str,
    payload: Vec<Payload<'a>>,
}

#[derive(Debug, Serialize)]
struct Payload<'a> {
    name: &'a str,
    #[serde(flatten)]
    kind: Kind,
}

impl Kind {
    pub(super) fn of(ty: Type) -> Kind {
        let (name, enum_index) = match ty {
            Type::Bool => ("bool", None),
            Type::Int => ("int", None),
            Type::Decimal => ("decimal", None),
            Type::Duration => ("duration", None),
            Type::Instant => ("instant", None),
            Type::Enum(enum_index) => ("enum", Some(enum_index)),
            Type::Symbol => ("symbol", None),
        };
        Kind { name, enum_index }
    }
}

impl<'a, S> VersionInfo<'a, S> {
    /// Describes the live version in the client's scope. Linear in the size of the rule set.
    pub fn of(
        served: S,
        (live, kills): (&'a Version, &Kills),
        query: Query<'_>,
        listing: Option<&'a Listing>,
        follows_schedules: bool,
    ) -> VersionInfo<'a, S> {
        let image = live.image();
        let (page, values) = (image.page_for(query), Values::scheduled(live, query));
        // A client whose schedule has run out must not fall back on an outdated value.
        let is_listed = |name: &str| !(follows_schedules && values.may_change(name));
        let mut off = kills.names().to_vec();
        if !follows_schedules {
            // Within a generation, such a client may notify its game only if `off` changes.
            off.extend(
                image.next_change(query.scope, query.now_ms).map(|at| format!("@until:{at}")),
            );
        }
        let params = image.params().zip(&page.values).filter(|(param, _)| is_listed(param.name));
        let params = params.map(|(param, raw)| {
            let (name, kind) = (param.name, Kind::of(param.slot.ty));
            Param { name, kind, raw: raw.to_string() }
        });
        let index = |count: usize| 0..u16::try_from(count).unwrap_or(u16::MAX);
        let enums = index(image.enum_count()).map(|id| Enum {
            name: image.enum_name(id).unwrap_or_default(),
            values: image.enum_values(id).collect(),
        });
        let triggers = index(image.trigger_count()).filter_map(|at| {
            let trigger = image.trigger(at)?;
            let enum_name = |ty| match ty {
                Type::Enum(id) => image.enum_name(id).unwrap_or_default(),
                _ => "",
            };
            let fields = image.fields(at);
            let shape = shape(
                trigger.name,
                fields.map(|field| (field.name, field.slot.ty, enum_name(field.slot.ty))),
            );
            let fields = image.fields(at).map(|field| {
                let Slot { ty, min, max } = field.slot;
                let (min, max) = (min.to_string(), max.to_string());
                Field { name: field.name, kind: Kind::of(ty), min, max }
            });
            Some(Trigger { name: trigger.name, shape, fields: fields.collect() })
        });
        let counters = index(image.counter_count()).filter_map(|at| image.counter_limit(at));
        VersionInfo {
            reports: true,
            progress: true,
            param: true,
            names: true,
            served,
            zone: query.scope.zone.clone(),
            shard: query.scope.shard.clone(),
            schema: live.schema_hash().to_string(),
            off,
            params: params.collect(),
            enums: enums.collect(),
            symbols: (0..).map_while(|at| image.symbol(at)).collect(),
            triggers: triggers.collect(),
            counters: counters.map(|(name, _)| name).collect(),
            timers: index(image.timer_count()).filter_map(|at| image.timer_name(at)).collect(),
            pity: (0..image.pity_count()).filter_map(|slot| image.pity_name(slot)).collect(),
            fragments: live.fragments().iter().map(Fragment::of).collect(),
            content: listing.map(|listing| Catalog::of(live, query, listing, is_listed)),
            values,
        }
    }
}

impl<'a> Fragment<'a> {
    fn of(meta: &'a cairn_bundle::meta::FragmentMeta) -> Fragment<'a> {
        let rules = meta.rules.iter().map(|rule| {
            let outcomes = rule.outcomes.iter().map(|outcome| {
                let payload = outcome.payload.iter();
                Outcome {
                    name: &outcome.name,
                    audience: match outcome.audience {
                        Audience::Caller => "caller",
                        Audience::Cluster => "cluster",
                    },
                    payload: payload
                        .map(|value| Payload { name: &value.name, kind: Kind::of(value.ty) })
                        .collect(),
                }
            });
            Rule { name: &rule.name, outcomes: outcomes.collect() }
        });
        Fragment { name: &meta.name, rules: rules.collect() }
    }
}
