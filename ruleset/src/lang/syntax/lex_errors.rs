//! The messages for malformed tokens.

use super::foreign::Advice;
use crate::lang::limits::{NAME_BYTES_MAX, STRING_BYTES_MAX};
use crate::lang::{Code, Diagnostic, Span};

/// Builds the diagnostic for a lexer error. `text` is the offending source, and `before` precedes it.
pub(crate) fn describe(code: Code, span: Span, text: &str, before: &str) -> Diagnostic {
    let snippet: String = text.chars().take(40).collect();
    let (message, cause, help) = match code {
        Code::UnknownCharacter => {
            let quoted = text.chars().count() > 2 && text.starts_with(super::foreign::QUOTES);
            if quoted {
                let inner = super::literal::string(text);
                return Diagnostic::error(
                    code,
                    span,
                    format!("{snippet} uses the wrong quotes"),
                )
                .cause("strings need straight double quotes; word processors change them")
                .help(format!("write \"{inner}\""));
            }
            if super::foreign::is_conflict_marker(text) {
                return Diagnostic::error(code, span, format!("`{snippet}` begins a merge conflict"))
                    .cause("version control found two changes of the same lines and kept both")
                    .help("keep one side, and remove the lines of `<`, `=` and `>`");
            }
            if let Some(name) = space_name(text) {
                let first = text.chars().next().map_or(0, |c| c as u32);
                return Diagnostic::error(code, span, format!("U+{first:04X}, {name}"))
                    .cause("only the plain space and the tab separate words")
                    .help("type a space in its place")
                    .edit(span, " ");
            }
            if text.starts_with("--") {
                return Diagnostic::error(code, span, format!("`{snippet}` does not start a comment"))
                    .cause("two minus signs need a space between them: `a - -b`")
                    .help("a comment begins with `#` or `//`");
            }
            let diagnostic = Diagnostic::error(code, span, format!("`{snippet}` is not valid here"));
            return match super::foreign::advice(text) {
                Advice::Write(operator) => diagnostic
                    .cause("operators are written as in HCL")
                    .help(format!("write `{operator}`"))
                    .edit(span, operator),
                Advice::Help(help) => diagnostic
                    .cause("this is only allowed in strings and comments")
                    .help(help),
            };
        }
        Code::NonAsciiName => {
            return non_ascii(span, text, "");
        }
        Code::NameTooLong if text.starts_with('"') => (
            format!("a string of {} bytes, limit {STRING_BYTES_MAX}", text.len() - 2),
            "strings are names, documentation and short values",
            "shorten it".to_owned(),
        ),
        Code::NameTooLong => (
            format!("a name of {} bytes, limit {NAME_BYTES_MAX}", text.len()),
            "names are included in every bundle and response",
            "shorten it".to_owned(),
        ),
        Code::UnterminatedString if !text.starts_with('"') => {
            let inner = text.trim_end_matches('"');
            if before.ends_with("\"\"") {
                return Diagnostic::error(code, span, format!("two quotes precede `{inner}`"))
                    .cause("a string is enclosed in double quotes, on one line")
                    .help("remove one of the two");
            }
            if before.ends_with('"') {
                return Diagnostic::error(code, span, "this string directly follows another")
                    .cause("a string is enclosed in double quotes, on one line")
                    .help(format!(
                        "write \"{inner}\", and add the `\"` that an earlier string is missing"
                    ));
            }
            return Diagnostic::error(code, span, "this string has no opening quote")
                .cause("a string is enclosed in double quotes, on one line")
                .help(format!("write \"{inner}\""))
                .edit(span, format!("\"{inner}\""));
        }
        Code::UnterminatedString if text == "\"" && before.ends_with('"') => {
            return Diagnostic::error(code, span, "a second quote at the end of this string")
                .cause("a string is enclosed in double quotes, on one line")
                .help("remove one of the two")
                .edit(span, "");
        }
        Code::UnterminatedString if text.trim_end_matches([' ', '{', ',', ')', ']']) == "\"" => (
            "this quote begins a string that has no end".to_owned(),
            "a string is enclosed in double quotes, on one line",
            "add the missing quote before the preceding text, or after the following text"
                .to_owned(),
        ),
        Code::UnterminatedString => (
            "this string has no closing quote on its line".to_owned(),
            "a string ends on the line where it begins",
            match text.trim_start_matches('"').split_whitespace().next_back() {
                Some(last) if last.len() <= 24 => {
                    format!("add `\"` after `{last}`; a quote inside is written `\\\"`")
                }
                _ => "add `\"` at its end; a quote inside is written `\\\"`".to_owned(),
            },
        ),
        Code::BadEscape => (
            format!("`{snippet}` is not a valid escape"),
            "a backslash begins one of \\\" \\\\ \\n \\r \\t \\uXXXX \\UXXXXXXXX",
            "write `\\\\` for a backslash itself".to_owned(),
        ),
        Code::Template => (
            format!("`{snippet}` is a template"),
            "strings are constants here: rules never build text",
            "give the value an attribute of its own; for these characters themselves, write `$${` or `%%{`".to_owned(),
        ),
        Code::Heredoc => (
            format!("`{snippet}` begins a heredoc"),
            "strings are short constants here",
            "write the text between double quotes on one line, with `\\n` for a line break".to_owned(),
        ),
        Code::UnterminatedComment => (
            "this `/*` has no `*/`".to_owned(),
            "the rest of the file would be a comment",
            "add `*/` where the comment ends".to_owned(),
        ),
        Code::BadNumber => (
            format!("`{snippet}` is not a valid number"),
            "numbers are written 12 or 1.25: no exponent, no leading zero, no separator, no unit",
            match text.split_once("..") {
                Some((low, high)) => {
                    let in_call = before.trim_end().ends_with('(');
                    let high = high.trim_start_matches(['.', '=']);
                    return Diagnostic::error(code, span, format!("`{snippet}` is not a valid number"))
                        .cause("a range is written as its two ends, both included")
                        .help(match in_call {
                            true => format!("write `({low}, {high})`"),
                            false => format!("write `[{low}, {high}]`"),
                        })
                        .edit(
                            span,
                            match in_call {
                                true => format!("{low}, {high}"),
                                false => format!("[{low}, {high}]"),
                            },
                        );
                }
                None if super::literal::duration(text).is_some() => {
                    format!("write the digits out, or \"{text}\" for a duration")
                }
                None => "write the digits out; durations are strings such as \"90s\"".to_owned(),
            },
        ),
        Code::TooManyDecimals => (
            format!("`{snippet}` has more than six decimals"),
            "decimals are exact to a millionth, on every machine alike",
            "round it to six digits after the point".to_owned(),
        ),
        Code::NumberTooLarge => (
            format!("`{snippet}` is too large"),
            "whole numbers end at 9223372036854775807, decimals at 9223372036854.775807",
            "use a smaller number; a larger `seed` or player id needs quotes"
                .to_owned(),
        ),
        Code::HiddenCharacter => {
            let hidden = text.chars().next().map_or(0, |c| c as u32);
            let message = format!("an invisible character, U+{hidden:04X}");
            let diagnostic = Diagnostic::error(code, span, message).cause(
                "invisible characters can make a rule read differently from what it does",
            );
            return match text {
                "\u{feff}" => diagnostic.help("delete it: a byte order mark may only start a file"),
                "\r" => diagnostic.help("end lines with \\n, or with \\r\\n"),
                _ => diagnostic.help("delete it").edit(span, ""),
            };
        }
        Code::DashInName => {
            let spaced = text.replace('-', " - ");
            (
                format!("`{snippet}` reads as one name"),
                "as in HCL a dash without spaces is part of the name",
                format!(
                    "write \"{text}\" if it is a text, `{}` to subtract, or `_` to join words",
                    spaced.trim()
                ),
            )
        }
        _ => (format!("`{snippet}` is malformed"), "it cannot be read", "rewrite it".to_owned()),
    };
    Diagnostic::error(code, span, message).cause(cause).help(help)
}

/// Returns the name of a non-ASCII whitespace character.
fn space_name(text: &str) -> Option<&'static str> {
    Some(match text.chars().next()? {
        '\u{a0}' => "a no-break space",
        '\u{202f}' => "a narrow no-break space",
        '\u{3000}' => "an ideographic space",
        c if !c.is_ascii() && c.is_whitespace() => "a space of another width",
        _ => return None,
    })
}

/// Builds the diagnostic for a non-ASCII name. The suggestion is wrapped in `quote`.
pub(crate) fn non_ascii(span: Span, text: &str, quote: &str) -> Diagnostic {
    let snippet: String = text.chars().take(40).collect();
    let chars: Vec<String> = (text.chars().filter(|c| !c.is_ascii()).take(4))
        .map(|c| format!("{c} (U+{:04X})", c as u32))
        .collect();
    let diagnostic = Diagnostic::error(
        Code::NonAsciiName,
        span,
        format!("the name `{snippet}` contains {}", chars.join(", ")),
    )
    .cause("names use ASCII letters, so that different names never look identical");
    let suggestion: String = text.chars().map(super::foreign::latin).collect();
    if !crate::lang::diagnostics::names::is_dotted(&suggestion) {
        return diagnostic.help("write the name with a to z, 0 to 9 and `_`");
    }
    let suggestion = format!("{quote}{suggestion}{quote}");
    diagnostic
        .help(format!("write {suggestion}, using only the letters a to z"))
        .edit(span, suggestion)
}
