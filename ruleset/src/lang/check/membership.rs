//! `audience.NAME` and `experiment.NAME.ARM` in expressions, which read synthetic parameters.

use super::index::Symbol;
use super::infer::{Checker, Val};
use super::interval;
use crate::ir::{Expr, Type};
use crate::lang::session::At;

impl Checker<'_, '_> {
    pub(super) fn membership(&mut self, at: At) -> Val {
        let (scope, text) = (self.scope, self.session.text(at));
        let declared = &scope.targeting;
        if let Some(name) = text.strip_prefix("audience.") {
            let Some(index) = declared.audience_names.find(name) else {
                return self.unknown_name(at, "audience", name, &declared.audience_names);
            };
            self.session.record_use(at, Symbol::Audience(index));
        } else {
            declared.arm(self.session, at, "experiment.");
        }
        // Every reference that resolves has a parameter.
        match declared.params.binary_search_by_key(&text, |param| param.name.as_str()) {
            Ok(index) if !self.reject_in_timer(at, text, "a player") => {
                let slot = (scope.params.len() + index) as u16;
                self.typed_val(at, Type::Bool, interval::BOOL, Expr::Param(slot), 1)
            }
            _ => self.error_val(at),
        }
    }
}
