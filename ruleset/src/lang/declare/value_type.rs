//! The types of columns and of text and list parameters: the language's types, text, symbols, and lists.

use super::constant::{self, pluralize};
use super::params;
use super::scope::Scope;
use super::shape::Block;
use crate::content::{CellType, Kind};
use crate::ir::{Slot, Type};
use crate::lang::limits::ENUM_COPY_COUNT_MAX;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// The type of a single value, or of a list's items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Text,
    Symbol,
    /// A type that rules compute with, and its range if it has one.
    Raw(Type, Option<Slot>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueType {
    pub(crate) item: Item,
    pub(crate) is_list: bool,
}

/// Whether the type at `at` is `text` or a list. An enum named `text` takes precedence.
pub(crate) fn is_text_or_list(session: &Session<'_>, scope: &Scope, at: At) -> bool {
    is_list(session, at) || is_builtin(session, scope, at, "text")
}

fn is_list(session: &Session<'_>, at: At) -> bool {
    session.kind(at) == NodeKind::Call
        && session.child(at, 0).is_some_and(|name| session.text(name) == "list")
}

fn is_builtin(session: &Session<'_>, scope: &Scope, at: At, name: &str) -> bool {
    session.text(at) == name && scope.enum_names.find(name).is_none()
}

/// Reads a block's `type` and `range`. Returns `None` after reporting an error, or without a `type`.
pub(crate) fn read(
    session: &mut Session<'_>,
    scope: &Scope,
    block: &Block,
    allows_symbol: bool,
) -> Option<ValueType> {
    let mut at = block.value("type")?;
    let is_list = is_list(session, at);
    if is_list {
        at = item_of(session, at)?;
    }
    let mut item = if is_builtin(session, scope, at, "text") {
        Item::Text
    } else if allows_symbol && is_builtin(session, scope, at, "symbol") {
        Item::Symbol
    } else if session.text(at) == "list" && scope.enum_names.find("list").is_none() {
        let cause = "a list has items of one type";
        let help = "write for example `list(int)` or `list(text)`";
        session.error(Code::WrongArguments, at, "`list` without an item type", cause, help);
        return None;
    } else {
        let (ty, slot) = constant::type_of(session, scope, at)?;
        Item::Raw(ty, slot)
    };
    if let Some(range) = block.value("range") {
        let Item::Raw(ty, _) = item else {
            let cause = "only numbers, durations and instants have a smallest and a largest value";
            session.error(Code::WrongShape, range, "text has no range", cause, "remove `range`");
            return None;
        };
        let slot = params::param_range(session, scope, range, ty);
        if session.kind(at) == NodeKind::Call {
            params::report_duplicate_range(session, at, range);
            return None;
        }
        item = Item::Raw(ty, Some(slot?));
    }
    Some(ValueType { item, is_list })
}

/// The `T` of `list(T)`.
fn item_of(session: &mut Session<'_>, list: At) -> Option<At> {
    let parts = session.children(list);
    match parts[..] {
        [_, item] if is_list(session, item) => session.error(
            Code::WrongShape,
            item,
            "a list of lists",
            "a list's items are single values",
            "use a data table with a list column",
        ),
        [_, item] => return Some(item),
        _ => session.error(
            Code::WrongArguments,
            list,
            format!("`list` with {}, expected 1", pluralize(parts.len() - 1, "argument")),
            "a list has items of one type",
            "write for example `list(text)` or `list(int(1, 100))`",
        ),
    }
    None
}

impl ValueType {
    /// The stored form, which has its own copy of an enum. Returns `None` once there are too many copies,
    /// and reports that at `block`.
    pub(crate) fn cell_type(
        self,
        session: &mut Session<'_>,
        scope: &mut Scope,
        block: &Block,
    ) -> Option<CellType> {
        let (kind, slot) = match self.item {
            Item::Text => (Kind::Text, None),
            Item::Symbol | Item::Raw(Type::Symbol, _) => (Kind::Symbol, None),
            Item::Raw(Type::Bool, _) => (Kind::Bool, None),
            Item::Raw(Type::Int, slot) => (Kind::Int, slot),
            Item::Raw(Type::Decimal, slot) => (Kind::Decimal, slot),
            Item::Raw(Type::Duration, slot) => (Kind::Duration, slot),
            Item::Raw(Type::Instant, slot) => (Kind::Instant, slot),
            Item::Raw(Type::Enum(index), _) => {
                // An enum without values has an error, which is reported.
                let def = scope.enums.get(usize::from(index)).filter(|e| !e.values.is_empty())?;
                let before = scope.content.enum_copies;
                scope.content.enum_copies += def.values.len();
                if scope.content.enum_copies > ENUM_COPY_COUNT_MAX {
                    if before <= ENUM_COPY_COUNT_MAX {
                        report_too_many_copies(session, block);
                    }
                    return None;
                }
                (Kind::Enum(def.clone()), None)
            }
        };
        let mut ty = CellType::new(kind);
        ty.is_list = self.is_list;
        Some(match slot {
            Some(slot) => ty.within(slot.min, slot.max),
            None => ty,
        })
    }

    /// The type as it is written, without its range.
    pub(crate) fn name(self, scope: &Scope) -> String {
        let item = match self.item {
            Item::Text => "text",
            Item::Symbol => "symbol",
            Item::Raw(ty, _) => scope.type_keyword(ty),
        };
        if self.is_list { format!("list({item})") } else { item.to_owned() }
    }
}

fn report_too_many_copies(session: &mut Session<'_>, block: &Block) {
    let message =
        format!("the enums of all columns and lists have over {ENUM_COPY_COUNT_MAX} values");
    session.report(
        Diagnostic::error(Code::TooMany, block.header, message)
            .cause("every column and list stores the values of its enum")
            .help("use `symbol` or `text` for columns with many different values"),
    );
}
