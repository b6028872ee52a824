//! The attributes that describe a table's source, and how its cells are read.

use super::constant::{self, shorten};
use super::content::path;
use super::scope::Scope;
use super::shape::{self, Block};
use super::value_type::{Item, ValueType};
use super::{content_params, timers};
use crate::data::{ColumnOptions, Rounding, TableSpec, TextFormat};
use crate::ir::Type;
use crate::lang::Code;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::schedule::{ScheduleError, Zone};

/// The size of a sheet in spreadsheet applications.
const ROW_MAX: u32 = 1 << 20;
const POSITION_MAX: u32 = 1 << 14;

const ROUNDINGS: [(&str, Rounding); 3] =
    [("nearest", Rounding::Nearest), ("down", Rounding::Down), ("up", Rounding::Up)];
const FORMATS: [(&str, TextFormat); 2] = [("json", TextFormat::Json), ("raw", TextFormat::Raw)];

/// Returns the items of a list, or else the value itself.
pub(crate) fn items(session: &Session<'_>, at: At) -> Vec<At> {
    match session.kind(at) {
        NodeKind::List => session.children(at).into_iter().collect(),
        _ => vec![at],
    }
}

pub(super) fn source(session: &mut Session<'_>, block: &Block, spec: &mut TableSpec) {
    let mut files = strings(session, block, "from").into_iter();
    spec.from = files.next().unwrap_or_default();
    spec.more_files = files.collect();
    spec.comments = strings(session, block, "comments");
    spec.records = strings(session, block, "records");
    spec.encoding =
        block.value("encoding").and_then(|at| constant::text(session, at, "`encoding`"));
    spec.heading_row = number(session, block, "heading_row", 1, ROW_MAX - 1);
    spec.first_row =
        number(session, block, "first_row", spec.heading_row.unwrap_or(0) + 1, ROW_MAX);
}

/// Returns `None` if the column has no options.
pub(super) fn column(
    session: &mut Session<'_>,
    scope: &Scope,
    block: &Block,
    ty: ValueType,
) -> Option<ColumnOptions> {
    let mut only_if = |name: &str, applies: bool, columns: &str| {
        let at = block.value(name)?;
        if !applies {
            let message = format!("`{name}` applies only to {columns}");
            let help = format!("remove `{name}`, or change the column");
            session.error(Code::WrongShape, at, message, "it would have no effect here", help);
        }
        applies.then_some(at)
    };
    let is = |expected| matches!(ty.item, Item::Raw(ty, _) if ty == expected);
    let round = only_if("round", is(Type::Int) || is(Type::Decimal), "int and decimal columns");
    let zone = only_if("time_zone", is(Type::Instant), "instant columns");
    let format = only_if("format", matches!(ty.item, Item::Text | Item::Symbol), "text columns");
    let options = ColumnOptions {
        position: number(session, block, "position", 1, POSITION_MAX).map(|at| at as usize),
        default: block
            .value("default")
            .and_then(|at| content_params::value(session, scope, block, at, ty, "default")),
        round: round.and_then(|at| choice(session, at, "`round`", &ROUNDINGS)),
        time_zone: zone.and_then(|at| time_zone(session, at)),
        format: format.and_then(|at| choice(session, at, "`format`", &FORMATS)),
    };
    (options != ColumnOptions::default()).then_some(options)
}

/// Reads one string, or a list of them.
fn strings(session: &mut Session<'_>, block: &Block, name: &str) -> Vec<String> {
    let Some(at) = block.value(name) else { return Vec::new() };
    let (items, subject, mut texts) = (items(session, at), format!("`{name}`"), Vec::new());
    let mut invalid = items.is_empty().then_some((at, "is an empty list"));
    for at in items {
        let read = if name == "from" { path } else { constant::text };
        let Some(text) = read(session, at, &subject) else { continue };
        // A path of keys may repeat one.
        if text.is_empty() || (name != "records" && texts.contains(&text)) {
            invalid = Some((at, "has an empty or repeated string"));
        }
        texts.push(text);
    }
    if let Some((at, reason)) = invalid {
        let (cause, help) = ("it takes one string, or a list of them", "correct or remove it");
        session.error(Code::WrongShape, at, format!("{subject} {reason}"), cause, help);
    }
    texts
}

fn number(session: &mut Session<'_>, block: &Block, name: &str, min: u32, max: u32) -> Option<u32> {
    let at = block.value(name)?;
    let value = constant::integer(session, at, &format!("`{name}`"))?;
    let valid = u32::try_from(value).ok().filter(|value| (min..=max).contains(value));
    if valid.is_none() {
        let message = format!("`{name}` is {value}, allowed are {min} to {max}");
        let cause = "rows and columns count from 1, and the data follows the headings";
        session.error(Code::OutOfRange, at, message, cause, "choose a value in this range");
    }
    valid
}

fn choice<T: Copy>(
    session: &mut Session<'_>,
    at: At,
    subject: &str,
    choices: &[(&str, T)],
) -> Option<T> {
    let text = constant::text(session, at, subject)?;
    let found = choices.iter().find(|(name, _)| *name == text);
    if found.is_none() {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        let message = format!("{subject} cannot be \"{}\"", shorten(&text));
        let help = format!("write one of {}", shape::list(&names));
        session.error(Code::WrongShape, at, message, "it has a fixed set of values", help);
    }
    found.map(|(_, value)| *value)
}

fn time_zone(session: &mut Session<'_>, at: At) -> Option<String> {
    let zone = constant::text(session, at, "`time_zone`")?;
    if Zone::named(&zone).is_none() {
        timers::report_bad_zone(session, at, &ScheduleError::Zone { zone });
        return None;
    }
    Some(zone)
}
