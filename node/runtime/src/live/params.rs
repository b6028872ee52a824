//! The parameters and timers of a live version, in human-readable form.

use cairn_bundle::ir::TimerDef;
use cairn_bundle::value::Value;
use cairn_sdk::{Origin, Page, Scope};

use super::Live;

/// One parameter, as people see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ParamInfo {
    /// Its name.
    pub name: String,
    /// Its value where the games run.
    pub value: Value,
    /// What decided it.
    pub origin: Origin,
    /// Its value where no override applies.
    pub default: Value,
    /// Its overrides, by zone and shard.
    pub overrides: Vec<(Scope, Value)>,
    /// The smallest it may be.
    pub min: Value,
    /// The largest it may be.
    pub max: Value,
    /// What it counts.
    pub unit: Option<String>,
    /// What it is for.
    pub doc: String,
}

impl Live {
    /// Every timer, in order of declaration.
    pub fn timers(&self) -> Vec<TimerDef> {
        self.image().timers().collect()
    }

    /// Every parameter as it is somewhere, in order of declaration.
    pub fn params(&self, scope: &Scope) -> Vec<ParamInfo> {
        let (image, page) = (self.image(), self.page(scope));
        let mut overrides = vec![Vec::new(); image.param_count()];
        for known in image.overrides() {
            if let Some(own) = overrides.get_mut(usize::from(known.param)) {
                own.push((owned(known.zone, known.shard), known.value));
            }
        }
        let all = (0u16..).zip(overrides);
        all.filter_map(|(index, own)| self.param_at(index, &page, own)).collect()
    }

    /// A parameter by name, as it is somewhere.
    pub fn param(&self, name: &str, scope: &Scope) -> Option<ParamInfo> {
        let (image, page) = (self.image(), self.page(scope));
        let index = image.param_index(name)?;
        let own = image.overrides().filter(|known| known.param == index);
        let own = own.map(|known| (owned(known.zone, known.shard), known.value)).collect();
        self.param_at(index, &page, own)
    }

    fn param_at(&self, index: u16, page: &Page, own: Vec<(Scope, i64)>) -> Option<ParamInfo> {
        let image = self.image();
        let param = image.param(index)?;
        let value = |raw| Value::from_raw(param.slot.ty, raw, image);
        Some(ParamInfo {
            name: param.name.to_owned(),
            value: value(*page.values.get(usize::from(index))?),
            origin: *page.origins.get(usize::from(index))?,
            default: value(param.default),
            overrides: own.into_iter().map(|(scope, raw)| (scope, value(raw))).collect(),
            min: value(param.slot.min),
            max: value(param.slot.max),
            unit: param.unit.map(str::to_owned),
            doc: param.doc.to_owned(),
        })
    }
}

fn owned(zone: Option<&str>, shard: Option<&str>) -> Scope {
    Scope { zone: zone.map(str::to_owned), shard: shard.map(str::to_owned) }
}
