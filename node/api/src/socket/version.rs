//! The JSON description of a version, which a client needs to encode binary requests.

use cairn_bundle::ir::{Audience, Slot, Type};
use cairn_bundle::loot::Tables as _;
use cairn_bundle::schema_hash::shape;
use cairn_bundle::value::Names as _;
use cairn_runtime::live::Live;
use cairn_types::served::Served;
use serde::Serialize;

use super::catalog::{Catalog, Listing};
use crate::served::Scope;

/// One version at one place. Everything is found by its index in these lists. Numbers of 64 bits are
/// texts, since JSON of many languages has room for 53.
#[derive(Debug, Serialize)]
pub struct Described<'a> {
    #[serde(flatten)]
    served: Served,
    #[serde(flatten)]
    scope: Scope,
    schema: String,
    /// Rules and fragments that are switched off, of any version.
    off: &'a [String],
    params: Vec<Param<'a>>,
    enums: Vec<Enum<'a>>,
    symbols: Vec<&'a str>,
    triggers: Vec<Trigger<'a>>,
    counters: Vec<&'a str>,
    timers: Vec<&'a str>,
    /// Table and entry of each count of misses.
    pity: Vec<(&'a str, &'a str)>,
    fragments: Vec<Fragment<'a>>,
    /// Always true: this agent takes `FAILED` frames, and signals that name their game.
    reports: bool,
    /// Always true: this agent takes `PROGRESS` frames.
    progress: bool,
    /// Only for a client that asks for content.
    #[serde(skip_serializing_if = "Option::is_none")]
    content: Option<Catalog<'a>>,
}

/// A type: its word, and which enum it is.
#[derive(Debug, Serialize)]
struct Kind {
    #[serde(rename = "type")]
    word: &'static str,
    #[serde(rename = "enum", skip_serializing_if = "Option::is_none")]
    of: Option<u16>,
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
    /// What a context says it was made for.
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
    fn of(ty: Type) -> Kind {
        let (word, of) = match ty {
            Type::Bool => ("bool", None),
            Type::Int => ("int", None),
            Type::Decimal => ("decimal", None),
            Type::Duration => ("duration", None),
            Type::Instant => ("instant", None),
            Type::Enum(of) => ("enum", Some(of)),
            Type::Symbol => ("symbol", None),
        };
        Kind { word, of }
    }
}

impl<'a> Described<'a> {
    /// What is live, where the client's games run. Linear in the rule set.
    pub(super) fn of(
        live: &'a Live,
        scope: &cairn_sdk::Scope,
        listing: Option<&'a Listing>,
    ) -> Described<'a> {
        let image = live.image();
        let page = image.page(scope);
        let params = image.params().zip(&page.values).map(|(param, raw)| {
            let (name, kind) = (param.name, Kind::of(param.slot.ty));
            Param { name, kind, raw: raw.to_string() }
        });
        let index = |count: usize| 0..u16::try_from(count).unwrap_or(u16::MAX);
        let enums = index(image.enum_count()).map(|of| Enum {
            name: image.enum_name(of).unwrap_or_default(),
            values: image.enum_values(of).collect(),
        });
        let triggers = index(image.trigger_count()).filter_map(|at| {
            let trigger = image.trigger(at)?;
            let named = |ty| match ty {
                Type::Enum(of) => image.enum_name(of).unwrap_or_default(),
                _ => "",
            };
            let fields = image.fields(at);
            let shape = shape(
                trigger.name,
                fields.map(|field| (field.name, field.slot.ty, named(field.slot.ty))),
            );
            let fields = image.fields(at).map(|field| {
                let Slot { ty, min, max } = field.slot;
                let (min, max) = (min.to_string(), max.to_string());
                Field { name: field.name, kind: Kind::of(ty), min, max }
            });
            Some(Trigger { name: trigger.name, shape, fields: fields.collect() })
        });
        let counters = index(image.counter_count()).filter_map(|at| image.counter_limit(at));
        Described {
            reports: true,
            progress: true,
            served: live.served(),
            scope: Scope::of(scope),
            schema: live.schema_hash().to_string(),
            off: live.kills().names(),
            params: params.collect(),
            enums: enums.collect(),
            symbols: (0..).map_while(|at| image.symbol(at)).collect(),
            triggers: triggers.collect(),
            counters: counters.map(|(name, _)| name).collect(),
            timers: index(image.timer_count()).filter_map(|at| image.timer_name(at)).collect(),
            pity: (0..image.pity_count()).filter_map(|slot| image.pity_name(slot)).collect(),
            fragments: live.fragments().iter().map(Fragment::of).collect(),
            content: listing.map(|listing| Catalog::of(live, scope, listing)),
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
