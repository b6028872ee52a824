//! The parameters and timers of a live version, in human-readable form.

use std::cmp::Reverse;

use cairn_bundle::content::Param;
use cairn_bundle::ir::TimerDef;
use cairn_bundle::targeting::{Audience, Condition, Members, Override, Query};
use cairn_bundle::value::Value;
use cairn_sdk::{Origin, Page, Scope};
use cairn_types::overrides::RunningOverride;
use cairn_types::value::{JsonType, ParamValue, Targeted};

use super::{Live, wall_ms};

/// Maximum number of running overrides that a node reports for a channel, and of characters in a value.
const RUNNING_MAX: usize = 16;
const VALUE_CHARS_MAX: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParamInfo {
    pub name: String,
    /// The effective value for the requested scope, player and time.
    pub value: ParamValue,
    /// The source of the effective value.
    pub origin: Origin,
    /// The variant of the targeted override that matched, or else the origin's name.
    pub variant: String,
    /// Whether a share or an experiment selected the value.
    pub is_split: bool,
    /// The overrides by player or time, in order of precedence.
    pub targeted: Vec<Targeted>,
    pub default: ParamValue,
    pub overrides: Vec<(Scope, ParamValue)>,
    /// The type and range.
    pub ty: JsonType,
    pub unit: Option<String>,
    pub doc: String,
}

impl Live {
    /// Every timer, in order of declaration.
    pub fn timers(&self) -> Vec<TimerDef> {
        self.image().timers().collect()
    }

    pub fn param_names(&self) -> Vec<&str> {
        let others = self.content().params().map(|param| param.def().name.as_str());
        self.image().params().map(|param| param.name).chain(others).collect()
    }

    /// [`Live::params_for`] now, without a player.
    pub fn params(&self, scope: &Scope) -> Vec<ParamInfo> {
        self.params_for(Query { scope, player: 0, now_ms: wall_ms() })
    }

    /// [`Live::param_for`] now, without a player.
    pub fn param(&self, name: &str, scope: &Scope) -> Option<ParamInfo> {
        self.param_for(name, Query { scope, player: 0, now_ms: wall_ms() })
    }

    /// Every parameter: those that rules can read in order of declaration, then text and lists.
    pub fn params_for(&self, query: Query<'_>) -> Vec<ParamInfo> {
        let (image, page) = (self.image(), self.page(query.scope));
        let mut overrides = vec![Vec::new(); image.param_count()];
        for entry in image.overrides() {
            if let Some(scoped) = overrides.get_mut(usize::from(entry.param)) {
                scoped.push((to_scope(entry.zone, entry.shard), entry.value));
            }
        }
        let all = (0u16..).zip(overrides);
        let others = self.content().params().map(|param| self.content_param(param, query));
        all.filter_map(|(index, scoped)| self.param_at(index, &page, scoped, query))
            .chain(others)
            .collect()
    }

    pub fn param_for(&self, name: &str, query: Query<'_>) -> Option<ParamInfo> {
        if let Some(param) = self.content().param(name) {
            return Some(self.content_param(param, query));
        }
        let (image, page) = (self.image(), self.page(query.scope));
        let index = image.param_index(name)?;
        let scoped = image.overrides().filter(|entry| entry.param == index);
        let scoped = scoped.map(|entry| (to_scope(entry.zone, entry.shard), entry.value)).collect();
        self.param_at(index, &page, scoped, query)
    }

    /// The scheduled overrides that apply now to some player in some scope. The latest to start is first.
    pub fn running_overrides(&self, now_ms: i64) -> Vec<RunningOverride> {
        let (image, mut all) = (self.image(), Vec::new());
        let is_due = |Override { when, .. }: &Override| {
            (when.from_ms.unwrap_or(now_ms)..when.until_ms.unwrap_or(i64::MAX)).contains(&now_ms)
                && when.during.is_none_or(|timer| image.timer_active(timer, now_ms))
        };
        let mut add =
            |param: &str, earlier: &[Override], one: &Override, value: &dyn Fn() -> String| {
                let Condition { from_ms, until_ms, during, audience, arm, .. } = one.when;
                let hides = |other: &Override| {
                    other.when.applies_in(&one.when.scope)
                        && other.when.audience.is_none_or(|it| Some(it) == audience)
                        && other.when.arm.is_none_or(|it| Some(it) == arm)
                        && is_due(other)
                };
                if one.when.has_time() && is_due(one) && !earlier.iter().any(hides) {
                    all.push(RunningOverride {
                        channel: self.channel.clone(),
                        version: self.version().to_owned(),
                        param: param.to_owned(),
                        value: value().chars().take(VALUE_CHARS_MAX).collect(),
                        variant: one.variant.clone(),
                        from_ms,
                        until_ms,
                        during: during.and_then(|timer| image.timer_name(timer)).map(str::to_owned),
                    });
                }
            };
        for (slot, overrides) in &image.targeting().slots {
            let Some(param) = image.param(*slot) else { continue };
            for (at, one) in overrides.iter().enumerate() {
                let raw = one.raw().unwrap_or(0);
                add(param.name, &overrides[..at], one, &|| {
                    Value::from_raw(param.slot.ty, raw, image).to_string()
                });
            }
        }
        for (name, overrides) in &image.targeting().cells {
            let cells = image.content().param(name).into_iter().flat_map(Param::targeted);
            for (at, (one, cell)) in cells.enumerate() {
                add(name, &overrides[..at], one, &|| cell.to_string());
            }
        }
        // A timer's window counts as a day old, so that many timers do not displace an event that has just begun.
        all.sort_by_key(|one| {
            Reverse(one.from_ms.max(one.during.as_ref().map(|_| now_ms - 86_400_000)))
        });
        all.truncate(RUNNING_MAX);
        all
    }

    fn param_at(
        &self,
        index: u16,
        page: &Page,
        scoped: Vec<(Scope, i64)>,
        query: Query<'_>,
    ) -> Option<ParamInfo> {
        let image = self.image();
        let param = image.param(index)?;
        let single = |raw| Value::from_raw(param.slot.ty, raw, image);
        let value = |raw| ParamValue::One(single(raw));
        let resolved = image.param_for(page, index, query)?;
        let targeted = image.targeting().of_slot(index).iter();
        Some(ParamInfo {
            name: param.name.to_owned(),
            value: value(resolved.value),
            origin: resolved.origin,
            variant: resolved.variant.to_owned(),
            is_split: resolved.targeted.is_some_and(|one| self.is_split(&one.when)),
            targeted: targeted
                .filter_map(|one| Some(self.targeted(one, value(one.raw()?))))
                .collect(),
            default: value(param.default),
            overrides: scoped.into_iter().map(|(scope, raw)| (scope, value(raw))).collect(),
            ty: JsonType::of_range(single(param.slot.min), single(param.slot.max)),
            unit: param.unit.map(str::to_owned),
            doc: param.doc.to_owned(),
        })
    }

    fn content_param(&self, param: Param<'_>, query: Query<'_>) -> ParamInfo {
        let (def, resolved) = (param.def(), param.resolve(query));
        ParamInfo {
            name: def.name.clone(),
            value: resolved.value.into(),
            origin: resolved.origin,
            variant: resolved.variant.to_owned(),
            is_split: resolved.targeted.is_some_and(|one| self.is_split(&one.when)),
            targeted: param.targeted().map(|(one, cell)| self.targeted(one, cell.into())).collect(),
            default: param.default().into(),
            overrides: param.overrides().map(|(at, value)| (at.clone(), value.into())).collect(),
            ty: JsonType::of_cells(&def.ty),
            unit: def.unit.clone(),
            doc: def.doc.clone(),
        }
    }

    fn audience(&self, when: &Condition) -> Option<&Audience> {
        self.image().targeting().audiences.get(usize::from(when.audience?))
    }

    fn is_split(&self, when: &Condition) -> bool {
        let is_share = |audience: &Audience| matches!(audience.members, Members::Share { .. });
        when.arm.is_some() || self.audience(when).is_some_and(is_share)
    }

    fn targeted(&self, Override { when, variant, .. }: &Override, value: ParamValue) -> Targeted {
        let arm = when.arm.and_then(|(experiment, arm)| {
            let experiment = self.image().targeting().experiments.get(usize::from(experiment))?;
            Some(format!("{}.{}", experiment.name, experiment.arms.get(usize::from(arm))?.0))
        });
        Targeted {
            zone: when.scope.zone.clone(),
            shard: when.scope.shard.clone(),
            audience: self.audience(when).map(|audience| audience.name.clone()),
            arm,
            from_ms: when.from_ms,
            until_ms: when.until_ms,
            during: when.during.and_then(|at| self.image().timer_name(at)).map(str::to_owned),
            variant: variant.clone(),
            value,
        }
    }
}

fn to_scope(zone: Option<&str>, shard: Option<&str>) -> Scope {
    Scope { zone: zone.map(str::to_owned), shard: shard.map(str::to_owned) }
}
