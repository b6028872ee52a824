//! `trigger` blocks: the fields that a game supplies, and their ranges.

use super::blocks::{add_unique, check_name, label, schema};
use super::constant;
use super::scope::{Scope, Trigger};
use super::shape::{self, Schema};
use crate::ir::Slot;
use crate::lang::Code;
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::names::Names;
use crate::lang::limits::{FIELD_COUNT_MAX, TRIGGER_COUNT_MAX};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;

pub(crate) const TRIGGER: Schema = schema("trigger", &["fields"], &["deprecated"], &[]);

pub(crate) fn triggers(session: &mut Session<'_>, blocks: &[At], scope: &mut Scope) {
    for &at in blocks {
        trigger(session, at, scope);
    }
    scope.index_fields();
}

fn trigger(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &TRIGGER);
    let index = scope.triggers.len();
    let name =
        label(session, &block, "trigger", &mut scope.trigger_names, index, TRIGGER_COUNT_MAX);
    let mut fields = Vec::new();
    let mut seen = Names::default();
    let mut invalid = block.value("fields").is_none() || session.in_error_region(at);
    if let Some(object) = block.value("fields") {
        let pairs = session.children(object);
        if session.kind(object) != NodeKind::Object {
            invalid = true;
            session.error(
                Code::WrongShape,
                object,
                "`fields` is not a set of typed names",
                "a trigger's fields are what a game supplies",
                "write `fields = { level = int(1, 100), zone = zone }`",
            );
        } else if pairs.len() > FIELD_COUNT_MAX {
            invalid = true;
            session.error(
                Code::TooMany,
                object,
                format!("{} fields, limit {FIELD_COUNT_MAX}", pairs.len()),
                "every evaluation passes all fields",
                "remove the fields that no rule reads",
            );
        } else {
            for pair in pairs {
                let (Some(name_at), Some(ty_at)) = (session.child(pair, 0), session.child(pair, 1))
                else {
                    continue;
                };
                let (field, span) = (session.text(name_at).to_owned(), session.span(name_at));
                let slot = field_slot(session, scope, ty_at);
                if check_name(session, span, &field, "field")
                    && add_unique(session, span, &field, "field", &mut seen, fields.len())
                {
                    if index <= TRIGGER_COUNT_MAX {
                        session.record_def(name_at, Symbol::Field(index, fields.len()));
                    }
                    // Keep a field of unknown type, to avoid cascading errors at its uses.
                    fields.push((field, slot));
                } else {
                    invalid = true;
                }
            }
        }
    }
    let raw_name = block.labels.first().map_or(String::new(), |label| session.string(*label));
    if name.is_none() {
        // Rules that resolve to an earlier trigger of the same name may be intended for this trigger.
        invalid = true;
        let first = scope.trigger_names.find(&raw_name);
        if let Some(first) = first.and_then(|first| scope.triggers.get_mut(first)) {
            first.invalid = true;
        }
    }
    // Keep a trigger with an invalid name, because diagnostics about all triggers must hold for it too.
    if index <= TRIGGER_COUNT_MAX {
        let name = name.unwrap_or(raw_name);
        scope.triggers.push(Trigger { name, fields, names: seen, invalid });
    }
}

fn field_slot(session: &mut Session<'_>, scope: &Scope, at: At) -> Option<Slot> {
    let (ty, slot) = constant::type_of(session, scope, at)?;
    if slot.is_none() {
        let keyword = session.text(at);
        session.error(
            Code::MissingAttribute,
            at,
            format!("this field is {} and needs a range", scope.type_name(ty)),
            "the compiler uses ranges to rule out overflow, and the game enforces them at run time",
            format!("write `{keyword}(smallest, largest)`"),
        );
    }
    slot
}
