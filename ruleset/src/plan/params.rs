//! Compares parameters of every type, and their overrides.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::hidden::Reach;
use super::model::{Aspect, Delta, Sense};
use super::{Action, Kind, join_by_name};
use crate::calendar::TimeZone;
use crate::content::{self, Cell, CellType, Content};
use crate::contents::{Contents, short_instant};
use crate::scope::Scope;
use crate::targeting::is_synthetic;
use crate::value::Value;

/// Maximum number of pairs of overrides that are examined for one parameter, and of those that are reported.
const PAIRS_MAX: usize = 256;
const HIDDEN_MAX: usize = 8;

/// A parameter from the schema or from the content. A new type can move it from one to the other.
pub(super) struct Param<'a> {
    pub(super) name: &'a str,
    ty: String,
    unit: Option<&'a str>,
    doc: &'a str,
    default: Setting<'a>,
    pub(super) overrides: BTreeMap<&'a Scope, Setting<'a>>,
    /// In order of precedence.
    pub(super) targeted: Vec<Targeted>,
}

pub(super) struct Targeted {
    description: String,
    reach: Reach,
}

impl PartialEq for Targeted {
    fn eq(&self, other: &Self) -> bool {
        self.description == other.description
    }
}

impl Targeted {
    /// Describes the window relative to `at_ms`, which exposes a mistyped date or time zone.
    fn timing(&self, at_ms: i64) -> Option<String> {
        let distance = |instant: i64| match instant.abs_diff(at_ms).div_ceil(60_000) {
            minutes @ ..120 => format!("{minutes} min"),
            minutes @ ..2880 => format!("{} h {} min", minutes / 60, minutes % 60),
            minutes => format!("{} days {} h", minutes / 1440, minutes / 60 % 24),
        };
        let when = &self.reach.when;
        if let Some(until) = when.until_ms.filter(|until| *until <= at_ms) {
            return Some(format!("ended {} ago, so it has no effect", distance(until)));
        }
        let start = when.from_ms.map(|from| match from > at_ms {
            true => format!("starts in {}", distance(from)),
            false => format!("already started {} ago", distance(from)),
        });
        let end = when.until_ms.map(|until| format!("ends in {}", distance(until)));
        start.into_iter().chain(end).reduce(|start, end| format!("{start} and {end}"))
    }
}

pub(super) enum Setting<'a> {
    Scalar(Value),
    Cell(Cell<'a>),
}

impl<'a> Setting<'a> {
    /// Returns its numbers. It is empty for a scalar that is none.
    pub(super) fn cell(&self) -> Cell<'a> {
        match *self {
            Setting::Cell(cell) => cell,
            Setting::Scalar(Value::Int(raw)) => Cell::Int(raw),
            Setting::Scalar(Value::Decimal(raw)) => Cell::Decimal(raw),
            Setting::Scalar(Value::Duration(raw)) => Cell::Duration(raw),
            Setting::Scalar(_) => Cell::Empty,
        }
    }
}

impl PartialEq for Setting<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Setting::Scalar(a), Setting::Scalar(b)) => a == b,
            (Setting::Cell(a), Setting::Cell(b)) => same_value(*a, *b),
            _ => false,
        }
    }
}

impl fmt::Display for Setting<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Setting::Scalar(value) => value.fmt(f),
            Setting::Cell(cell) => cell.fmt(f),
        }
    }
}

/// Whether two cells have the same value. An enum's value counts by its name, not by its index.
pub(super) fn same_value(a: Cell<'_>, b: Cell<'_>) -> bool {
    match (a, b) {
        (Cell::List(a), Cell::List(mut b)) => {
            a.into_iter().all(|a| b.next().is_some_and(|b| same_value(a, b))) && b.next().is_none()
        }
        (Cell::Enum(..), _) | (_, Cell::Enum(..)) => a.text() == b.text(),
        _ => a == b,
    }
}

/// A type with its range, if it has one: `list(int(0, 500))`.
pub(super) fn cell_type(ty: &CellType) -> String {
    let bound: fn(i64) -> Value = match ty.kind {
        content::Kind::Decimal => Value::Decimal,
        content::Kind::Duration => Value::Duration,
        content::Kind::Instant => Value::Instant,
        _ => Value::Int,
    };
    let (name, widest) = (ty.kind.name(), CellType::new(ty.kind.clone()));
    let item = match (ty.min, ty.max) == (widest.min, widest.max) {
        true => name.to_owned(),
        false => format!("{name}({}, {})", bound(ty.min), bound(ty.max)),
    };
    if ty.is_list { format!("list({item})") } else { item }
}

pub(super) fn collect<'a>(contents: &'a Contents, content: Option<Content<'a>>) -> Vec<Param<'a>> {
    let metas = &contents.schema.params;
    let scalars = metas.iter().enumerate().map(|(at, meta)| Param {
        name: &meta.name,
        ty: contents.slot_text(&meta.slot),
        unit: meta.unit.as_deref(),
        doc: &meta.doc,
        default: Setting::Scalar(contents.param_value(at).unwrap_or(Value::Int(0))),
        overrides: BTreeMap::new(),
        targeted: Vec::new(),
    });
    let mut params: Vec<Param<'a>> = scalars.collect();
    for entry in &contents.params.overrides {
        let at = usize::from(entry.param);
        let scope = contents.params.scopes.get(usize::from(entry.scope));
        if let (Some(meta), Some(scope)) = (metas.get(at), scope) {
            let value = Value::from_raw(meta.slot.ty, entry.value, contents);
            params[at].overrides.insert(scope, Setting::Scalar(value));
        }
    }
    params.extend(content.into_iter().flat_map(Content::params).map(|param| Param {
        name: &param.def().name,
        ty: cell_type(&param.def().ty),
        unit: param.def().unit.as_deref(),
        doc: &param.def().doc,
        default: Setting::Cell(param.default()),
        overrides: param.overrides().map(|(scope, cell)| (scope, Setting::Cell(cell))).collect(),
        targeted: Vec::new(),
    }));
    params.retain(|param| !is_synthetic(param.name));
    for one in contents.targeted_overrides() {
        if let Some(param) = params.iter_mut().find(|param| param.name == one.param) {
            param.targeted.push(Targeted {
                description: format!("{} {} (variant {})", one.value, one.phrase, one.variant),
                reach: Reach::of(contents, one.when),
            });
        }
    }
    params
}

pub(super) fn changes<'a>(old: &[Param<'a>], new: &[Param<'a>], at_ms: i64) -> Vec<Delta> {
    let mut found = Vec::new();
    for (name, prev, curr) in join_by_name(old, new, |param| param.name) {
        let mut details = values(prev, curr, at_ms);
        let action = match (prev, curr) {
            (None, Some(curr)) => {
                details.insert(1, Aspect::added("type", &curr.ty));
                Action::Added
            }
            (Some(prev), Some(curr)) => {
                let mut compare = |what: &str, old: &str, new: &str| {
                    details.extend((old != new).then(|| Aspect::changed(what, old, new)));
                };
                compare("type", &prev.ty, &curr.ty);
                compare("unit", prev.unit.unwrap_or("none"), curr.unit.unwrap_or("none"));
                compare("doc", &format!("\"{}\"", prev.doc), &format!("\"{}\"", curr.doc));
                Action::Changed
            }
            _ => Action::Removed,
        };
        if !details.is_empty() {
            found.push(Delta::new(Kind::Parameter, &name, action, details));
        }
    }
    found
}

/// The changes to the default, and then to the overrides.
fn values<'a>(prev: Option<&Param<'a>>, curr: Option<&Param<'a>>, at_ms: i64) -> Vec<Aspect> {
    let scopes = prev.into_iter().chain(curr).flat_map(|param| param.overrides.keys().copied());
    let scopes: BTreeSet<Option<&Scope>> = scopes.map(Some).chain([None]).collect();
    let mut details = Vec::new();
    for scope in scopes {
        let what = scope.map_or_else(String::new, |scope| format!("in {scope}"));
        let (old, new) = (prev.and_then(|p| p.setting(scope)), curr.and_then(|p| p.setting(scope)));
        let with_unit = |value: &Setting<'_>, param: Option<&Param<'_>>| {
            let unit = param.and_then(|param| param.unit);
            unit.map_or_else(|| value.to_string(), |unit| format!("{value} {unit}"))
        };
        match (old, new) {
            (Some(a), Some(b)) if a != b => {
                let sense = Sense::Setting(scope.cloned());
                details.push(Aspect::changed(what, a, with_unit(b, curr)).meaning(sense))
            }
            (Some(a), None) => details.push(Aspect::removed(what, with_unit(a, prev))),
            (None, Some(b)) => details.push(Aspect::added(what, with_unit(b, curr))),
            _ => {}
        }
    }
    // The first match wins, so positions matter. Skipping the common suffix keeps an insertion to one line.
    let [old, new] = [prev, curr].map(|param| param.map_or(&[][..], |param| &param.targeted));
    let default = curr.or(prev).map(|param| param.default.to_string()).unwrap_or_default();
    let common = old.iter().rev().zip(new.iter().rev()).take_while(|(a, b)| a == b).count();
    for at in 0..old.len().max(new.len()) - common {
        let [old, new] = [old, new].map(|all| all[..all.len() - common].get(at));
        if old == new {
            continue;
        }
        let name = format!("override #{}", at + 1);
        let timing = new.and_then(|one| one.timing(at_ms)).map(|text| format!("{name} {text}"));
        let active = new.and_then(|one| one.reach.active_until(at_ms));
        let active = active.map(|until| format!("active now, {until}: {name}"));
        details.extend(active.map(|what| Aspect::note(what).meaning(Sense::Urgent)));
        let [old, new] = [old, new].map(|side| side.map(|one| one.description.clone()));
        details.push(Aspect::new(format!("{name} (default {default})"), old, new));
        details.extend(timing.map(Aspect::note));
    }
    details.extend(
        hidden(old, new, at_ms)
            .map(|[what, local]| Aspect::note(what).meaning(Sense::Overlap { local })),
    );
    details
}

/// Describes the pairs in `new` in which one override hides another, unless `old` had them in that order.
/// Each is given in UTC, and in the time zone of the pair's timer.
fn hidden(old: &[Targeted], new: &[Targeted], at_ms: i64) -> impl Iterator<Item = [String; 2]> {
    let before: Vec<_> = new.iter().map(|one| old.iter().position(|known| known == one)).collect();
    let pairs = (0..new.len()).flat_map(|later| (0..later).map(move |first| (first, later)));
    let added = pairs.filter(move |(a, b)| before[*a].zip(before[*b]).is_none_or(|(a, b)| a >= b));
    let notes = added.take(PAIRS_MAX).filter_map(move |(first, later)| {
        let at = new[first].reach.first_overlap(&new[later].reach, at_ms)?;
        let zones = [first, later].map(|index| &new[index].reach.zone);
        let local = zones
            .into_iter()
            .filter(|zone| *zone != "UTC")
            .find_map(|zone| Some(format!("{} ({zone})", TimeZone::named(zone).ok()?.text(at))));
        let (winner, first, later) = (&new[first].description, first + 1, later + 1);
        Some([short_instant(at), local.unwrap_or_else(|| short_instant(at))].map(|time| {
            let time = if at > at_ms { format!(", first at {time}") } else { String::new() };
            format!("override #{first} hides override #{later} where both apply{time}: {winner}")
        }))
    });
    notes.take(HIDDEN_MAX)
}

impl<'a> Param<'a> {
    /// Whether an override by time or player has not ended at `at_ms`.
    pub(super) fn is_targeted(&self, at_ms: i64) -> bool {
        self.targeted.iter().any(|one| one.reach.when.until_ms.is_none_or(|until| at_ms < until))
    }

    /// Returns the zones of the overrides that `old` lacks, or has with another value.
    pub(super) fn changed_zones(&self, old: Option<&Param<'a>>) -> BTreeSet<&str> {
        let plain = self
            .overrides
            .iter()
            .filter(|(scope, value)| old.and_then(|old| old.overrides.get(*scope)) != Some(value));
        let targeted =
            self.targeted.iter().filter(|one| old.is_none_or(|old| !old.targeted.contains(one)));
        let scopes =
            plain.map(|(scope, _)| *scope).chain(targeted.map(|one| &one.reach.when.scope));
        scopes.filter_map(|scope| scope.zone.as_deref()).collect()
    }

    /// Whether both have the same default and overrides.
    pub(super) fn has_values_of(&self, other: &Param<'a>) -> bool {
        (&self.default, &self.overrides, &self.targeted)
            == (&other.default, &other.overrides, &other.targeted)
    }

    /// Returns the override for exactly this scope, or the default if `scope` is `None`.
    pub(super) fn setting(&self, scope: Option<&Scope>) -> Option<&Setting<'a>> {
        scope.map_or(Some(&self.default), |scope| self.overrides.get(scope))
    }
}
