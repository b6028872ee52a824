//! Reads the literals and types of declarations, where expressions are not allowed.

use super::scope::Scope;
use super::shape;
use crate::ir::{DECIMAL_ONE, INSTANT_MAX, Slot, Type};
use crate::lang::check::index::Symbol;
use crate::lang::diagnostics::{dates, names};
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal::{self, Number};
use crate::lang::syntax::tree::{NodeKind, UnaryOp};
use crate::lang::{Code, Diagnostic, Span};

/// Reads an integer literal with an optional minus sign.
pub(crate) fn integer(session: &mut Session<'_>, at: At, subject: &str) -> Option<i64> {
    if let Some(Number::Int(value)) = number(session, at) {
        return Some(value);
    }
    if session.is_malformed(at) {
        return None;
    }
    let snippet = shorten(session.text(at));
    let cause = match is_decimal(session, at) {
        true => "this is a count, so it cannot be fractional",
        false => "this is fixed when the rule set is built, so it is a literal",
    };
    session.error(
        Code::WrongShape,
        at,
        format!("{subject} is `{snippet}`, not a whole number"),
        cause,
        match session.text(at) {
            text if text.starts_with("param.") => NO_PARAM.to_owned(),
            _ => quoting_help(session, at, Type::Int)
                .unwrap_or_else(|| "write a whole number, for example 10".to_owned()),
        },
    );
    None
}

/// Help for a parameter that is used where a literal is required.
const NO_PARAM: &str = "write the value itself: a param can only be used in expressions";

/// Parses a range written as `5-25` or `5 to 25`, with or without quotes.
pub(crate) fn informal_range(session: &Session<'_>, at: At) -> Option<(u32, u32)> {
    let text = match session.kind(at) {
        NodeKind::Text => session.string(at),
        _ => session.text(at).to_owned(),
    };
    let (low, high) = text.split_once('-').or_else(|| text.split_once(" to "))?;
    let (low, high) = (low.trim().parse().ok()?, high.trim().parse().ok()?);
    (low <= high).then_some((low, high))
}

pub(crate) fn is_decimal(session: &Session<'_>, at: At) -> bool {
    matches!(number(session, at), Some(Number::Decimal(_)))
}

pub(crate) fn boolean(session: &mut Session<'_>, at: At, subject: &str) -> Option<bool> {
    match session.kind(at) {
        NodeKind::True => return Some(true),
        NodeKind::False => return Some(false),
        _ if session.is_malformed(at) => return None,
        _ => {}
    }
    let snippet = shorten(session.text(at));
    session.error(
        Code::WrongShape,
        at,
        format!("{subject} is `{snippet}`, neither true nor false"),
        "this is fixed when the rule set is built, so it is a literal",
        quoting_help(session, at, Type::Bool).unwrap_or_else(|| "write true or false".to_owned()),
    );
    None
}

pub(crate) fn text(session: &mut Session<'_>, at: At, subject: &str) -> Option<String> {
    if session.is_malformed(at) {
        return None;
    }
    if session.kind(at) == NodeKind::Text {
        return Some(session.string(at));
    }
    if session.kind(at) == NodeKind::Path && session.text(at).contains('-') {
        // The lexer has reported the name.
        return None;
    }
    let snippet = shorten(session.text(at));
    session.error(
        Code::WrongShape,
        at,
        format!("{subject} is `{snippet}`, not a string"),
        "this is fixed when the rule set is built, so it is a literal",
        match session.text(at) {
            text if text.starts_with("param.") => NO_PARAM,
            _ => "write it between double quotes",
        },
    );
    None
}

/// Reads a duration literal, in milliseconds.
pub(crate) fn duration(session: &mut Session<'_>, at: At, subject: &str) -> Option<i64> {
    if let Some(help) = unit_help(session.text(at)) {
        session.error(
            Code::WrongShape,
            at,
            format!("{subject} is `{}`, without a unit", shorten(session.text(at))),
            "a duration is a string of numbers with the units d, h, m, s, ms",
            help,
        );
        return None;
    }
    let text = text(session, at, subject)?;
    duration_of(session, at, &text)
}

/// Returns help for an integer that is used as a duration.
pub(crate) fn unit_help(text: &str) -> Option<String> {
    let digits = !text.is_empty() && text.len() < 12 && text.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| format!("write \"{text}s\" for seconds, or \"{text}m\" for minutes"))
}

/// Parses `text` as a duration, or reports an error at `at`.
pub(crate) fn duration_of(session: &mut Session<'_>, at: At, text: &str) -> Option<i64> {
    let value = literal::duration(text);
    if value.is_none() {
        session.error(
            Code::BadDuration,
            at,
            format!("\"{}\" is not a valid duration", shorten(text)),
            "a duration is whole numbers with the units d, h, m, s, ms, largest first",
            match (unit_help(text), literal::suggest_duration(text)) {
                (Some(units), _) => units,
                (None, Some(suggestion)) => format!("write \"{suggestion}\""),
                (None, None) => "write for example \"90s\", \"1m30s\" or \"2h\"".to_owned(),
            },
        );
    }
    value
}

/// Parses `text` as an instant, or reports an error at `at`.
pub(crate) fn instant_of(session: &mut Session<'_>, at: At, text: &str) -> Option<i64> {
    let value = literal::instant(text);
    if value.is_none() {
        let suggestion = dates::suggest_instant(text);
        session.error(
            Code::BadInstant,
            at,
            format!("\"{}\" is not a valid instant", shorten(text)),
            dates::instant_error(text).unwrap_or(
                "an instant is a date, a time and an offset as in RFC 3339, from 1970 to 9999"
                    .to_owned(),
            ),
            match &suggestion {
                Some(suggestion) if text.contains(':') && suggestion.ends_with('Z') => format!(
                    "write \"{suggestion}\" for UTC, or replace the `Z` with an offset such as `+01:00`"
                ),
                Some(suggestion) => format!("write \"{suggestion}\""),
                None => "write for example \"2026-12-24T18:00:00Z\"".to_owned(),
            },
        );
        session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
    }
    value
}

/// Returns the position of `text` in the enum `index`, or reports an error at `at`.
pub(crate) fn enum_value(
    session: &mut Session<'_>,
    scope: &Scope,
    index: u16,
    at: At,
    text: &str,
) -> Option<i64> {
    let def = scope.enums.get(usize::from(index))?;
    if def.values.is_empty() {
        // The enum's declaration has a reported error.
        return None;
    }
    if let Some(position) = def.values.iter().position(|value| value == text) {
        session.record_use(at, Symbol::Value(index.into(), position));
        return i64::try_from(position).ok();
    }
    let suggestion = session.similar(text, def.values.iter().map(String::as_str));
    let listed: Vec<&str> = def.values.iter().take(8).map(String::as_str).collect();
    let more = if def.values.len() > listed.len() { " and more" } else { "" };
    session.error(
        Code::UnknownValue,
        at,
        format!("the enum {} has no value \"{}\"", def.name, shorten(text)),
        format!("its values are {}{more}", shape::list(&listed)),
        match &suggestion {
            Some(suggestion) => format!("did you mean \"{suggestion}\"?"),
            None => {
                format!(
                    "use one of them; add it to `enum \"{}\"` only if it is a new value",
                    def.name
                )
            }
        },
    );
    session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
    None
}

/// Reads a number literal with an optional minus sign.
pub(crate) fn number(session: &Session<'_>, at: At) -> Option<Number> {
    match session.kind(at) {
        NodeKind::Number => literal::number(session.text(at)),
        NodeKind::Unary(UnaryOp::Negate) => {
            let inner = session.child(at, 0)?;
            if session.kind(inner) != NodeKind::Number {
                return None;
            }
            Some(match literal::number(session.text(inner))? {
                Number::Int(value) => Number::Int(-value),
                Number::Decimal(value) => Number::Decimal(-value),
            })
        }
        _ => None,
    }
}

/// Reads a literal of type `ty`, and returns its raw value.
pub(crate) fn value(session: &mut Session<'_>, scope: &Scope, at: At, ty: Type) -> Option<i64> {
    if session.is_malformed(at) {
        return None;
    }
    let parsed = number(session, at);
    let found = match (ty, session.kind(at)) {
        (Type::Bool, NodeKind::True) => Some(1),
        (Type::Bool, NodeKind::False) => Some(0),
        (Type::Int, _) => match parsed {
            Some(Number::Int(value)) => Some(value),
            _ => None,
        },
        (Type::Decimal, _) => match parsed {
            Some(Number::Decimal(value)) => Some(value),
            Some(Number::Int(value)) => value.checked_mul(DECIMAL_ONE),
            None => None,
        },
        (Type::Duration, NodeKind::Text) => {
            let text = session.string(at);
            return duration_of(session, at, &text);
        }
        (Type::Instant, NodeKind::Text) => {
            let text = session.string(at);
            return instant_of(session, at, &text);
        }
        (Type::Enum(index), NodeKind::Text) => {
            let text = session.string(at);
            return enum_value(session, scope, index, at, &text);
        }
        _ => None,
    };
    if found.is_none() {
        let snippet = shorten(session.text(at));
        session.error(
            Code::TypeMismatch,
            at,
            format!("`{snippet}` is not {}", scope.type_name(ty)),
            "the value must be a literal of the declared type",
            match ty {
                Type::Duration if unit_help(&snippet).is_some() => {
                    unit_help(&snippet).unwrap_or_default()
                }
                _ => quoting_help(session, at, ty).unwrap_or_else(|| literal_help(ty).to_owned()),
            },
        );
    }
    found
}

/// Returns help for a needlessly quoted value of type `ty`, or for a duration without a unit.
pub(crate) fn quoting_help(session: &Session<'_>, at: At, ty: Type) -> Option<String> {
    if ty == Type::Duration && session.kind(at) == NodeKind::Number {
        return unit_help(session.text(at));
    }
    if session.kind(at) != NodeKind::Text || session.is_malformed(at) {
        return None;
    }
    let text = session.string(at);
    let suggestion = match (ty, literal::quoted_number(&text)) {
        (Type::Bool, _) => names::suggest_bool(&text)?,
        (Type::Int, Some(Number::Int(_))) | (Type::Decimal, Some(_)) => &text,
        _ => return None,
    };
    Some(format!("write {suggestion} without quotes"))
}

pub(crate) fn literal_help(ty: Type) -> &'static str {
    match ty {
        Type::Bool => "write true or false",
        Type::Int => "write a whole number, for example 10",
        Type::Decimal => "write a number, for example 1.25",
        Type::Duration => "write a string such as \"90s\"",
        Type::Instant => "write a string such as \"2026-12-24T18:00:00Z\"",
        Type::Enum(_) | Type::Symbol => "write one of its values between double quotes",
    }
}

const TYPES: [&str; 5] = ["bool", "int", "decimal", "duration", "instant"];

/// Reads a type expression. Returns the type, and its range if the expression determines one.
pub(crate) fn type_of(
    session: &mut Session<'_>,
    scope: &Scope,
    at: At,
) -> Option<(Type, Option<Slot>)> {
    if session.is_malformed(at) {
        return None;
    }
    match session.kind(at) {
        NodeKind::Path => {
            let name = session.text(at);
            let full_range = |ty, max| Some((ty, Some(Slot { ty, min: 0, max })));
            match name {
                "bool" => return full_range(Type::Bool, 1),
                "instant" => return full_range(Type::Instant, INSTANT_MAX),
                "int" => return Some((Type::Int, None)),
                "decimal" => return Some((Type::Decimal, None)),
                "duration" => return Some((Type::Duration, None)),
                _ => {}
            }
            if let Some(index) = scope.enum_names.find(name) {
                session.record_use(at, Symbol::Enum(index));
            }
            if let Some(index) = scope.enum_names.find(name)
                && let (Ok(ty), Some(def)) = (u16::try_from(index), scope.enums.get(index))
            {
                return full_range(Type::Enum(ty), (def.values.len() as i64 - 1).max(0));
            }
            if session.may_have_failed("enum", name) {
                return None;
            }
            let known = TYPES.into_iter();
            let foreign = foreign_type(name);
            let suggestion = match foreign {
                Some(suggestion) => Some(suggestion.to_owned()),
                None => session.similar(name, known.chain(scope.enum_names.iter())),
            };
            session.error(
                Code::UnknownName,
                at,
                format!("there is no type `{}`", shorten(name)),
                "types are bool, int, decimal, duration, instant, and the enums by name",
                match (name, &suggestion) {
                    ("float" | "double" | "number" | "real" | "fixed", _) => {
                        "write `decimal(0.0, 1.0)`: exact, with six digits after the point"
                            .to_owned()
                    }
                    ("percent" | "percentage" | "probability" | "chance" | "share", _) => {
                        "write `decimal(0.0, 1.0)`: 5 % is 0.05".to_owned()
                    }
                    ("string" | "str" | "text", _) => {
                        "declare an enum with the possible values; a `param` or a `column` may be `text`".to_owned()
                    }
                    (_, Some(suggestion)) => format!("did you mean `{suggestion}`?"),
                    _ => format!("declare `enum \"{}\"`, or use another type", shorten(name)),
                },
            );
            session.fix(at, suggestion.filter(|_| foreign != Some("decimal")));
            None
        }
        NodeKind::Call => {
            let children = session.children(at);
            let name = children.first().map_or("", |name| session.text(*name));
            let ty = match name {
                "int" => Type::Int,
                "decimal" => Type::Decimal,
                "duration" => Type::Duration,
                _ => {
                    let rangeless =
                        matches!(name, "bool" | "instant") || scope.enum_names.find(name).is_some();
                    if rangeless {
                        let word = name.to_owned();
                        session.error(
                            Code::UnknownName,
                            at,
                            format!("the type `{word}` has no range"),
                            "the types with a range are int, decimal and duration",
                            format!("write `{word}`"),
                        );
                        session.fix(at, Some(word));
                        return None;
                    }
                    let ranged =
                        |suggestion: &&str| matches!(*suggestion, "int" | "decimal" | "duration");
                    let foreign = foreign_type(name).filter(ranged).map(str::to_owned);
                    let suggestion = foreign.or_else(|| {
                        session.similar(name, ["int", "decimal", "duration"].into_iter())
                    });
                    let bounds = session.text(at).strip_prefix(name).unwrap_or("").to_owned();
                    session.error(
                        Code::UnknownName,
                        at,
                        format!("there is no type `{}(…)`", shorten(name)),
                        "the types with a range are int, decimal and duration",
                        match &suggestion {
                            Some(suggestion) => format!("write `{suggestion}{}`", shorten(&bounds)),
                            None => "write for example `int(1, 100)`".to_owned(),
                        },
                    );
                    session.fix(at, suggestion.map(|suggestion| format!("{suggestion}{bounds}")));
                    return None;
                }
            };
            if children.iter().any(|child| session.is_malformed(*child)) {
                return None;
            }
            let [_, low, high] = children[..] else {
                session.error(
                    Code::WrongArguments,
                    at,
                    format!(
                        "`{name}` has {}, expected two",
                        pluralize(children.len().saturating_sub(1), "bound")
                    ),
                    "a range has a smallest and a largest value",
                    format!("write `{name}(smallest, largest)`"),
                );
                return None;
            };
            Some((ty, Some(range(session, scope, at, ty, low, high)?)))
        }
        kind => {
            let source = session.text(at);
            if kind == NodeKind::Text && !source.ends_with('"') {
                // The missing quote is reported.
                return None;
            }
            let snippet = shorten(source);
            let word = snippet.trim_matches('"').to_owned();
            let known = TYPES.contains(&&*word) || scope.enum_names.find(&word).is_some();
            let help = match kind == NodeKind::Text && known {
                true => format!("write `{word}` without quotes"),
                false => "write for example `bool`, `zone` or `int(1, 100)`".to_owned(),
            };
            session.error(
                Code::WrongShape,
                at,
                format!("`{snippet}` is not a type"),
                "a type is a name, or a name with its range",
                help,
            );
            None
        }
    }
}

/// Maps a type name from another language to its equivalent.
fn foreign_type(name: &str) -> Option<&'static str> {
    Some(match name {
        "float" | "double" | "number" | "real" | "fixed" | "f32" | "f64" => "decimal",
        "integer" | "uint" | "long" | "short" | "byte" | "i32" | "i64" | "u32" | "u64" => "int",
        "boolean" | "flag" => "bool",
        "time" | "timespan" | "interval" => "duration",
        "date" | "datetime" | "timestamp" => "instant",
        _ => return None,
    })
}

/// Reads the inclusive range of `ty` from `low` to `high`.
pub(crate) fn range(
    session: &mut Session<'_>,
    scope: &Scope,
    at: At,
    ty: Type,
    low: At,
    high: At,
) -> Option<Slot> {
    let min = value(session, scope, low, ty);
    let max = value(session, scope, high, ty);
    let (min, max) = (min?, max?);
    if min > max {
        let (first, second) = (session.text(low), session.text(high));
        let (span, start, end) = (session.span(at), session.span(low), session.span(high));
        let swapped = format!("{second}, {first}");
        let message = format!("the range from {first} to {second} is empty");
        let slice = |from: u32, to: u32| {
            let (from, to) = (from.saturating_sub(span.start), to.saturating_sub(span.start));
            session.text(at).get(from as usize..to as usize).unwrap_or("")
        };
        let (before, after) = (slice(span.start, start.start), slice(end.end, span.end));
        let fixed = format!("{before}{swapped}{after}");
        let fixed = if shorten(&fixed) == fixed { fixed } else { swapped.clone() };
        let help = format!("swap the two: write `{fixed}`");
        session.report(
            Diagnostic::error(Code::EmptyRange, span, message)
                .cause("the smallest value comes first")
                .help(help)
                .edit(Span { end: end.end, ..start }, swapped),
        );
        return None;
    }
    Some(Slot { ty, min, max })
}

/// Formats a count with a noun: `1 label`, `2 labels`.
pub(crate) fn pluralize(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

/// Truncates `text` to one line of at most 60 characters, for messages.
pub(crate) fn shorten(text: &str) -> String {
    let line = text.lines().next().unwrap_or("");
    let mut short: String = line.chars().take(60).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    short
}
