//! `param` blocks: values that can change within their range without recompiling a fragment.

use super::blocks::{label, schema};
use super::scope::Scope;
use super::shape::{self, Block, Schema};
use super::{constant, content_params, overrides, value_type};
use crate::content::Datum;
use crate::ir::{OverrideDef, ParamDef, Slot, Type};
use crate::lang::diagnostics::uses;
use crate::lang::limits::PARAM_COUNT_MAX;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

pub(crate) const PARAM: Schema = schema(
    "param",
    &["type", "default"],
    &["range", "unit", "doc", "external", "deprecated"],
    &["override"],
);

/// Reads all parameters; their types may name enums.
pub(crate) fn params(session: &mut Session<'_>, blocks: &[At], scope: &mut Scope) {
    let (content, scalars): (Vec<At>, Vec<At>) = blocks.iter().partition(|at| {
        let ty = uses::attribute(session, **at, "type");
        ty.is_some_and(|ty| value_type::is_text_or_list(session, scope, ty))
    });
    for at in scalars {
        param(session, at, scope);
    }
    for at in content {
        content_params::read(session, at, scope);
    }
}

fn param(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &PARAM);
    let index = scope.params.len();
    let name = label(session, &block, "param", &mut scope.param_names, index, PARAM_COUNT_MAX);
    let unit = block.value("unit").and_then(|at| constant::text(session, at, "`unit`"));
    let doc = block.value("doc").and_then(|at| constant::text(session, at, "`doc`"));
    let external = block
        .value("external")
        .and_then(|at| constant::value(session, scope, at, Type::Bool))
        .is_some_and(|value| value != 0);
    let typed = block.value("type").and_then(|at| constant::type_of(session, scope, at));
    let mut slot = None;
    let mut value = None;
    if let Some((ty, known)) = typed {
        slot = match block.value("range") {
            Some(at) => param_range(session, scope, at, ty),
            None => known,
        };
        let ranged_type = block.value("type").filter(|at| session.kind(*at) == NodeKind::Call);
        if let (Some(ranged_type), Some(range)) = (ranged_type, block.value("range")) {
            report_duplicate_range(session, ranged_type, range);
            slot = None;
        }
        if slot.is_none() && block.value("range").is_none() && !block.incomplete {
            session.report(
                Diagnostic::error(
                    Code::MissingAttribute,
                    block.header,
                    format!("this `param` is {} without a range", scope.type_name(ty)),
                )
                .cause("ranges prove that no rule can overflow, whatever a value is changed to")
                .help("add `range = [smallest, largest]`"),
            );
        }
        if let Some(at) = block.value("default") {
            value = constant::value(session, scope, at, ty);
            if let (Some(slot), Some(value)) = (slot, value) {
                in_range(session, scope, &block, at, "default", &slot, value);
            }
        }
    }
    let ty = typed.map(|(ty, _)| ty);
    let (overrides, targeted) = overrides::read(
        session,
        scope,
        &block,
        value.as_ref(),
        |session, scope, at| override_value(session, scope, &block, at, ty?, slot),
        |scope, value| ty.map(|ty| scope.value_text(ty, (*value).into())).unwrap_or_default(),
        Datum::Raw,
    );
    let overrides = overrides.into_iter().map(|(scope, value)| OverrideDef { scope, value });
    let overrides = overrides.collect();
    if let Some(name) = name {
        if !targeted.is_empty() {
            scope.targeting.data.slots.insert(index as u16, targeted);
        }
        if external {
            scope.external.insert(name.clone());
        }
        // An invalid parameter gets a placeholder, so that its name resolves. Compilation fails anyway.
        let slot = slot.filter(|_| !session.in_error_region(at));
        let known = slot.is_some();
        let slot = slot.unwrap_or(Slot { ty: Type::Symbol, min: 0, max: 0 });
        let value = value.filter(|_| known).unwrap_or(slot.min);
        let doc = doc.unwrap_or_default();
        scope.params.push(ParamDef { name, slot, value, overrides, unit, doc });
    }
}

/// Reports a `range` next to a type that has one.
pub(crate) fn report_duplicate_range(session: &mut Session<'_>, ty: At, range: At) {
    let (ty, span) = (session.span(ty), session.span(range));
    session.report(
        Diagnostic::error(Code::DuplicateAttribute, span, "the range is given twice")
            .label(ty, "the type has one here")
            .cause("only one range can apply")
            .help("remove one of them"),
    );
}

/// An override's value, of the parameter's type and range.
fn override_value(
    session: &mut Session<'_>,
    scope: &Scope,
    param: &Block,
    at: At,
    ty: Type,
    slot: Option<Slot>,
) -> Option<i64> {
    let before = session.diagnostic_count();
    let value = constant::value(session, scope, at, ty);
    if let Some(declared) = param.value("type").map(|at| session.span(at)) {
        session.label_after(before, declared, "the type is given here");
    }
    let (value, slot) = (value?, slot?);
    in_range(session, scope, param, at, "override", &slot, value).then_some(value)
}

/// Checks that `value` is in the parameter's range, and reports an error otherwise.
pub(crate) fn in_range(
    session: &mut Session<'_>,
    scope: &Scope,
    block: &Block,
    at: At,
    subject: &str,
    slot: &Slot,
    value: i64,
) -> bool {
    if (slot.min..=slot.max).contains(&value) {
        return true;
    }
    let range = block.value("range").or(block.value("type")).map(|at| session.span(at));
    let text = |value: i64| scope.value_text(slot.ty, value.into());
    let (value, min, max) = (text(value), text(slot.min), text(slot.max));
    let mut diagnostic = Diagnostic::error(
        Code::OutOfRange,
        session.span(at),
        format!("the {subject} {value} is outside {min} to {max}"),
    )
    .cause("a parameter's value always lies in its range")
    .help(format!("change the {subject} or widen the range"));
    if let Some(range) = range {
        diagnostic = diagnostic.label(range, "the range is given here");
    }
    session.report(diagnostic);
    false
}

pub(crate) fn param_range(
    session: &mut Session<'_>,
    scope: &Scope,
    at: At,
    ty: Type,
) -> Option<Slot> {
    if session.is_malformed(at) {
        return None;
    }
    let bounds = session.children(at);
    if !matches!(ty, Type::Int | Type::Decimal | Type::Duration | Type::Instant) {
        session.error(
            Code::WrongShape,
            at,
            format!("{} has no range", scope.type_name(ty)),
            "only numbers, durations and instants have a smallest and a largest value",
            "remove `range`",
        );
        return None;
    }
    match (session.kind(at), &bounds[..]) {
        (NodeKind::List, [low, high]) => constant::range(session, scope, at, ty, *low, *high),
        _ => {
            session.error(
                Code::WrongShape,
                at,
                "`range` is not a list of two values",
                "a range has a smallest and a largest value",
                "write `range = [smallest, largest]`",
            );
            None
        }
    }
}
