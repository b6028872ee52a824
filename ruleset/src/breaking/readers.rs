//! Identifies the games that would misread an outcome or a parameter after a change.

use std::collections::BTreeSet;

use super::Finding;
use crate::contents::Contents;
use crate::ir::{Audience, On, Type};
use crate::kind::{AnyKind, Kind};
use crate::meta::OutcomeMeta;

impl Finding<AnyKind> {
    /// The triggers of `version` whose outcome values games could not read as before, with timers as `timer.NAME`.
    /// An outcome that is no longer emitted does not count: nothing is misread.
    #[must_use]
    pub fn outcome_triggers(&self, version: &Contents) -> Vec<String> {
        let is_affected = |outcome: &OutcomeMeta| match self.rule {
            "payload-type-changed" | "payload-field-removed" | "payload-field-optional" => {
                let verb = if outcome.audience == Audience::Cluster { "broadcast" } else { "emit" };
                self.name.split_once(' ') == Some((verb, outcome.name.as_str()))
            }
            _ => outcome.payload.iter().any(|value| self.is_about_enum(version, value.ty)),
        };
        let affected = version
            .fragments
            .iter()
            .filter(|code| code.meta.rules.iter().flat_map(|rule| &rule.outcomes).any(is_affected));
        let names = affected.filter_map(|code| match code.meta.on {
            On::Trigger(at) => Some(version.schema.triggers.get(usize::from(at))?.name.clone()),
            On::Timer(at) => Some(format!("timer.{}", version.timers.get(usize::from(at))?.name)),
        });
        names.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether the raw value of a parameter of `old` changes its meaning. Reading it still succeeds, so no error
    /// would reveal the change.
    #[must_use]
    pub fn reinterprets_param(&self, old: &Contents) -> bool {
        old.schema.params.iter().any(|param| match self.rule {
            "param-type-changed" => param.name == self.name,
            "enum-value-moved" => self.is_about_enum(old, param.slot.ty),
            _ => false,
        })
    }

    /// The [subject](cairn_bundle::inputs::calls) of the reads that fail, if a parameter, table or column is gone.
    #[doc(hidden)]
    #[must_use]
    pub fn removed(&self) -> Option<String> {
        match self.rule {
            "param-removed" => Some(format!("param.{}", self.name)),
            "data-table-removed" => Some(format!("table.{}", self.name)),
            "column-removed" => {
                let column = self.what.strip_prefix("the column ")?.strip_suffix(" is gone")?;
                Some(format!("table.{}.{column}", self.name))
            }
            _ => None,
        }
    }

    pub(super) fn is_about_enum(&self, version: &Contents, ty: Type) -> bool {
        let (AnyKind::Rules(Kind::Enum), Type::Enum(of)) = (self.kind, ty) else { return false };
        version.schema.enums.get(usize::from(of)).is_some_and(|of| of.name == self.name)
    }
}
