//! Parameters of type `text` or `list(T)`. They are stored in the content, where only games read them.

use std::collections::BTreeMap;

use super::blocks::label;
use super::constant::{self, shorten};
use super::overrides;
use super::params::{PARAM, in_range};
use super::scope::Scope;
use super::shape::{self, Block};
use super::value_type::{self, Item, ValueType};
use crate::content::{Datum, ParamDef};
use crate::lang::Code;
use crate::lang::limits::PARAM_COUNT_MAX;
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal;
use crate::lang::syntax::tree::NodeKind;
use crate::scope as place;

/// A parameter of type text or list. A field is `None` after a reported error.
pub(crate) struct ContentParam {
    pub(crate) name: String,
    pub(crate) ty: Option<ValueType>,
    pub(crate) def: Option<ParamDef>,
    pub(crate) default: Option<Datum>,
    pub(crate) overrides: BTreeMap<place::Scope, Datum>,
}

/// Reads one parameter. All other parameters must have been read: its index follows theirs.
pub(crate) fn read(session: &mut Session<'_>, at: At, scope: &mut Scope) {
    let block = shape::read(session, at, &PARAM);
    let index = scope.params.len() + scope.content.params.len();
    let name = label(session, &block, "param", &mut scope.param_names, index, PARAM_COUNT_MAX);
    let unit = block.value("unit").and_then(|at| constant::text(session, at, "`unit`"));
    let doc = block.value("doc").and_then(|at| constant::text(session, at, "`doc`"));
    if let Some(at) = block.value("external") {
        constant::boolean(session, at, "`external`");
    }
    let ty = value_type::read(session, scope, &block, false);
    let default =
        block.value("default").and_then(|at| value(session, scope, &block, at, ty?, "default"));
    let (overrides, targeted) = overrides::read(
        session,
        scope,
        &block,
        default.as_ref(),
        |session, scope, at| value(session, scope, &block, at, ty?, "override"),
        |scope, value| display_value(scope, ty, value),
        std::convert::identity,
    );
    let Some(name) = name else { return };
    let def = ty.and_then(|ty| ty.cell_type(session, scope, &block)).map(|ty| {
        let mut def = ParamDef::new(&name, ty);
        (def.unit, def.doc) = (unit, doc.unwrap_or_default());
        def
    });
    if !targeted.is_empty() {
        scope.targeting.data.cells.insert(name.clone(), targeted);
    }
    scope.external.insert(name.clone());
    scope.content.first_block.get_or_insert(at);
    scope.content.params.push(ContentParam { name, ty, def, default, overrides });
}

/// Reads a literal of the parameter's type and range. `subject` is "default" or "override".
pub(crate) fn value(
    session: &mut Session<'_>,
    scope: &Scope,
    param: &Block,
    at: At,
    ty: ValueType,
    subject: &str,
) -> Option<Datum> {
    if session.is_malformed(at) {
        return None;
    }
    let help = match (ty.is_list, ty.item, session.kind(at)) {
        (true, _, NodeKind::List) => {
            let single = ValueType { is_list: false, ..ty };
            let items = session.children(at).into_iter();
            // Collected first, so that every invalid item is reported.
            let items: Vec<_> =
                items.map(|at| value(session, scope, param, at, single, subject)).collect();
            return items.into_iter().collect::<Option<_>>().map(Datum::List);
        }
        (true, ..) => "write the items between `[` and `]`, separated by commas",
        (false, Item::Raw(ty, slot), _) => {
            let raw = constant::value(session, scope, at, ty)?;
            let fits =
                slot.is_none_or(|slot| in_range(session, scope, param, at, subject, &slot, raw));
            return fits.then_some(Datum::Raw(raw));
        }
        (false, _, NodeKind::Text) => return Some(Datum::Text(literal::text(session.text(at)))),
        (false, ..) => "write it between double quotes",
    };
    let message = format!("`{}` is not of type {}", shorten(session.text(at)), ty.name(scope));
    let cause = "the value must be a literal of the declared type";
    session.error(Code::TypeMismatch, at, message, cause, help);
    None
}

/// Formats a value on one short line, for messages.
pub(crate) fn display_value(scope: &Scope, ty: Option<ValueType>, value: &Datum) -> String {
    shorten(&match (value, ty.map(|ty| ty.item)) {
        (Datum::Raw(raw), Some(Item::Raw(ty, _))) => scope.value_text(ty, (*raw).into()),
        (Datum::Text(text), _) => crate::scope::quote(text),
        (Datum::List(items), _) => {
            let items: Vec<String> =
                items.iter().map(|item| display_value(scope, ty, item)).collect();
            format!("[{}]", items.join(", "))
        }
        _ => "?".to_owned(),
    })
}

impl ContentParam {
    /// Reports that a rule or a test uses this parameter at `at`.
    pub(crate) fn report_use(&self, session: &mut Session<'_>, scope: &Scope, at: At) {
        let Some(ty) = self.ty else { return };
        session.error(
            Code::TypeMismatch,
            at,
            format!("rules cannot read the {} parameter `{}`", ty.name(scope), self.name),
            "rules compute with numbers, bools and enums; only games read text and lists",
            match ty.is_list {
                true => "put the values in a `data_table` and use `lookup`, or read it in the game",
                false => "read the parameter in the game, or make it an enum",
            },
        );
    }
}
