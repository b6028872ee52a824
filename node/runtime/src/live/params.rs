//! The parameters and timers of a live version, in human-readable form.

use cairn_bundle::content::Param;
use cairn_bundle::ir::TimerDef;
use cairn_bundle::value::Value;
use cairn_sdk::{Origin, Page, Scope};
use cairn_types::value::{JsonType, ParamValue};

use super::Live;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParamInfo {
    pub name: String,
    /// The effective value in the requested scope.
    pub value: ParamValue,
    /// The source of the effective value.
    pub origin: Origin,
    pub default: ParamValue,
    pub overrides: Vec<(Scope, ParamValue)>,
    /// The type and range.
    pub ty: JsonType,
    pub unit: Option<String>,
    pub doc: String,
}

impl ParamInfo {
    fn from_content(param: Param<'_>, scope: &Scope) -> ParamInfo {
        let (def, (value, origin)) = (param.def(), param.at(scope));
        ParamInfo {
            name: def.name.clone(),
            value: value.into(),
            origin,
            default: param.default().into(),
            overrides: param.overrides().map(|(at, value)| (at.clone(), value.into())).collect(),
            ty: JsonType::of_cells(&def.ty),
            unit: def.unit.clone(),
            doc: def.doc.clone(),
        }
    }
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

    /// Every parameter in a scope: those that rules can read in order of declaration, then text and lists.
    pub fn params(&self, scope: &Scope) -> Vec<ParamInfo> {
        let (image, page) = (self.image(), self.page(scope));
        let mut overrides = vec![Vec::new(); image.param_count()];
        for entry in image.overrides() {
            if let Some(scoped) = overrides.get_mut(usize::from(entry.param)) {
                scoped.push((to_scope(entry.zone, entry.shard), entry.value));
            }
        }
        let all = (0u16..).zip(overrides);
        let others = self.content().params().map(|param| ParamInfo::from_content(param, scope));
        all.filter_map(|(index, scoped)| self.param_at(index, &page, scoped))
            .chain(others)
            .collect()
    }

    pub fn param(&self, name: &str, scope: &Scope) -> Option<ParamInfo> {
        if let Some(param) = self.content().param(name) {
            return Some(ParamInfo::from_content(param, scope));
        }
        let (image, page) = (self.image(), self.page(scope));
        let index = image.param_index(name)?;
        let scoped = image.overrides().filter(|entry| entry.param == index);
        let scoped = scoped.map(|entry| (to_scope(entry.zone, entry.shard), entry.value)).collect();
        self.param_at(index, &page, scoped)
    }

    fn param_at(&self, index: u16, page: &Page, scoped: Vec<(Scope, i64)>) -> Option<ParamInfo> {
        let image = self.image();
        let param = image.param(index)?;
        let single = |raw| Value::from_raw(param.slot.ty, raw, image);
        let value = |raw| ParamValue::One(single(raw));
        Some(ParamInfo {
            name: param.name.to_owned(),
            value: value(*page.values.get(usize::from(index))?),
            origin: *page.origins.get(usize::from(index))?,
            default: value(param.default),
            overrides: scoped.into_iter().map(|(scope, raw)| (scope, value(raw))).collect(),
            ty: JsonType::of_range(single(param.slot.min), single(param.slot.max)),
            unit: param.unit.map(str::to_owned),
            doc: param.doc.to_owned(),
        })
    }
}

fn to_scope(zone: Option<&str>, shard: Option<&str>) -> Scope {
    Scope { zone: zone.map(str::to_owned), shard: shard.map(str::to_owned) }
}
