//! Recognizes syntax from other languages and word processors, and its intended equivalent.
//!
//! The lexer emits the intended token with an error attached, so that one typo causes one error instead of a
//! cascade. Lookahead is bounded, independently of the text's length.

use self::Advice::{Help, Write};
use super::lexer::TokenKind;
use crate::lang::limits::NAME_BYTES_MAX;

/// Characters that delimit a string token: `"` and the quotes that are mistaken for it.
pub(crate) const QUOTES: [char; 8] =
    ['"', '\'', '`', '\u{2018}', '\u{2019}', '\u{201c}', '\u{201d}', '\u{201e}'];

/// Maximum lookahead for a closing quote. The scan runs at every foreign quote.
const LOOKAHEAD_BYTES_MAX: usize = 128;

fn is_word(c: char) -> bool {
    c == '_' || c.is_alphanumeric()
}

/// Returns the length of a leading one-word string whose closing quote is evidently missing, as in `"low,
/// "mid"` or `"crypt }`. Ending the token there avoids follow-on errors. Lookahead is bounded.
pub(crate) fn unclosed_word(rest: &str) -> Option<usize> {
    let inner = rest.get(1..)?;
    let word = inner.bytes().take(NAME_BYTES_MAX);
    let length = word.take_while(|b| *b == b'_' || *b == b'.' || b.is_ascii_alphanumeric()).count();
    let spaces = |text: &str| text.bytes().take(64).take_while(|b| *b == b' ').count();
    let after = inner.get(length..)?;
    let after = after.get(spaces(after)..)?;
    if length == 0 {
        return None;
    }
    let closed_on_line = || {
        // A quote that closes this string is not followed by a word.
        let mut bytes = after.bytes().take(LOOKAHEAD_BYTES_MAX).peekable();
        while let Some(byte) = bytes.next() {
            match byte {
                b'\n' => return false,
                b'\\' => drop(bytes.next()),
                b'"' => {
                    return !bytes.peek().is_some_and(|b| *b == b'_' || b.is_ascii_alphanumeric());
                }
                _ => {}
            }
        }
        true
    };
    let separated = match after.as_bytes().first() {
        Some(b',') => {
            let next = after.get(1..)?;
            let next = next.get(spaces(next)..)?;
            next.is_empty() || next.starts_with(['"', '\n', '\r', ']', ')']) || assigns_string(next)
        }
        Some(b')' | b']' | b'}' | b'{') => true,
        _ => after.starts_with("&&") || after.starts_with("||"),
    };
    (separated && !closed_on_line()).then_some(1 + length)
}

/// Whether `next` starts with a string assignment, such as `zone = "crypt"`.
fn assigns_string(next: &str) -> bool {
    let is_word_byte = |b: &u8| *b == b'_' || b.is_ascii_alphanumeric();
    let length = next.bytes().take(NAME_BYTES_MAX).take_while(is_word_byte).count();
    let mut rest = next.get(length..).unwrap_or("").bytes().take(64).filter(|b| *b != b' ');
    length > 0 && rest.next() == Some(b'=') && rest.next() == Some(b'"')
}

/// Returns the length of a leading word whose opening quote is missing, as in `luck" {`. The quote must be
/// the last on its line, so valid input never matches. The scan stops at the next quote, which keeps the cost
/// per line linear.
pub(crate) fn unopened_word(rest: &str) -> Option<usize> {
    if !rest.starts_with(|c: char| c == '_' || c.is_ascii_alphanumeric()) {
        return None;
    }
    let is_word_byte = |b: &u8| b.is_ascii_alphanumeric() || b"_./+:-".contains(b);
    let length = rest.bytes().take(NAME_BYTES_MAX).take_while(is_word_byte).count();
    let after = rest.get(length..)?.strip_prefix('"')?;
    let line = after.split(['\n', '"']).next()?;
    let ends = line.trim_start().chars().next().is_none_or(|c| ",)]}{#/".contains(c));
    let quoted = after.as_bytes().get(line.len()) == Some(&b'"');
    (ends && !quoted).then_some(length + 1)
}

/// Returns the number of dashes if `rest` starts with a `--` comment. `--5`, `--(a)` and `- -a` are double
/// negations instead.
pub(crate) fn dash_comment(rest: &str) -> Option<usize> {
    let length = rest.bytes().take_while(|byte| *byte == b'-').count();
    let next = rest.as_bytes().get(length);
    let signs = length == 2 && next.is_some_and(|byte| *byte == b'(' || byte.is_ascii_digit());
    (length >= 2 && !signs).then_some(length)
}

/// Returns the end of an unterminated string or `--` comment at `start`, if its line (up to `end`) closes a
/// one-line block, as in `{ message = "Go! }`. The brace is then lexed normally.
pub(crate) fn before_brace(text: &str, start: usize, end: usize) -> Option<usize> {
    let before = text.get(..start)?;
    let before = before.get(before.rfind('\n').map_or(0, |at| at + 1)..)?;
    let inner = text.get(start..end)?.trim_end().strip_suffix('}')?.trim_end();
    let open = before.matches('{').count() > before.matches('}').count();
    (open && inner.len() > 1 && !inner.contains(['{', '}'])).then_some(start + inner.len())
}

/// Whether the quote at `start` is a doubled closing quote, as in `"gold""`. The line ends at `end`.
pub(crate) fn is_doubled_quote(text: &str, start: usize, end: usize) -> bool {
    let rest = text.get(start + 1..end).unwrap_or("");
    text.get(..start).is_some_and(|before| before.ends_with('"'))
        && !rest.starts_with(is_word)
        && !rest.contains('"')
}

/// Whether `rest` starts with a merge conflict marker.
pub(crate) fn is_conflict_marker(rest: &str) -> bool {
    rest.starts_with("<<<<<<<")
}

/// Maps a Cyrillic or Greek homoglyph to its Latin letter.
pub(crate) fn latin(c: char) -> char {
    const HOMOGLYPHS: [(char, &str); 14] = [
        ('a', "аα"),
        ('c', "сϲ"),
        ('e', "еέ"),
        ('h', "һ"),
        ('i', "іι"),
        ('j', "јϳ"),
        ('k', "κк"),
        ('n', "п"),
        ('o', "оο"),
        ('p', "рρ"),
        ('s', "ѕ"),
        ('v', "ν"),
        ('x', "хχ"),
        ('y', "уγ"),
    ];
    HOMOGLYPHS.iter().find(|(_, glyphs)| glyphs.contains(c)).map_or(c, |(latin, _)| *latin)
}

/// The suggested fix for a symbol from another language.
#[derive(Clone, Copy)]
pub(crate) enum Advice {
    /// A replacement that can be applied automatically.
    Write(&'static str),
    /// Help text without an automatic fix.
    Help(&'static str),
}

const PRODUCT: Advice = Help("write the product out: `x * x`");

/// Symbols from other languages, each with its intended token (if unambiguous) and advice.
const SYMBOLS: [(&str, Option<TokenKind>, Advice); 19] = [
    ("===", Some(TokenKind::Equal), Write("==")),
    ("!==", Some(TokenKind::NotEqual), Write("!=")),
    ("<>", Some(TokenKind::NotEqual), Write("!=")),
    ("≠", Some(TokenKind::NotEqual), Write("!=")),
    ("=>", Some(TokenKind::GreaterEqual), Write(">=")),
    ("≥", Some(TokenKind::GreaterEqual), Write(">=")),
    ("=<", Some(TokenKind::LessEqual), Write("<=")),
    ("≤", Some(TokenKind::LessEqual), Write("<=")),
    ("**", Some(TokenKind::Star), PRODUCT),
    ("×", Some(TokenKind::Star), Write("*")),
    ("÷", Some(TokenKind::Slash), Write("/")),
    ("−", Some(TokenKind::Minus), Write("-")),
    ("&", Some(TokenKind::And), Write("&&")),
    ("|", Some(TokenKind::Or), Write("||")),
    ("＝", None, Write("=")),
    ("^", None, PRODUCT),
    ("@", None, Help("write a text between double quotes, as in `context = \"hunt@1\"`")),
    ("$", None, Help("write a reference without `$`, as in `trigger.level` or `param.bonus`")),
    ("~", None, Help("write `!=` to test for inequality, or remove it")),
];

/// Returns the length and intended token of a foreign operator at the start of `rest`.
pub(crate) fn operator(rest: &str) -> Option<(usize, TokenKind)> {
    if rest.starts_with("&&") || rest.starts_with("||") {
        return None;
    }
    let (text, kind, _) = SYMBOLS.iter().find(|(text, ..)| rest.starts_with(text))?;
    Some((text.len(), (*kind)?))
}

/// Returns the advice for an unknown symbol.
pub(crate) fn advice(text: &str) -> Advice {
    match SYMBOLS.iter().find(|(known, ..)| *known == text) {
        Some((.., advice)) => *advice,
        None if text.starts_with('\'') => Help("write strings with double quotes"),
        None => Help("remove it"),
    }
}

/// Maps a common synonym to its attribute, and returns whether the value can stay unchanged.
pub(crate) fn attribute(name: &str) -> Option<(&'static str, bool)> {
    Some(match name {
        "if" | "condition" | "where" | "only_if" => ("when", true),
        "event" | "trigger" => ("on", true),
        "description" | "comment" | "desc" | "note" => ("doc", true),
        "value" | "initial" => ("default", true),
        "region" | "place" | "tz" | "timezone" | "time_zone" => ("zone", true),
        "amount" | "quantity" => ("count", true),
        "period" | "interval" => ("every", false),
        "loot" | "loot_table" => ("table", true),
        "probability" | "odds" => ("chance", false),
        "schedule" => ("cron", false),
        "length" => ("duration", false),
        _ => return None,
    })
}

/// Returns the length of a string in foreign quotes at the start of `rest`.
pub(crate) fn quoted_length(rest: &str) -> Option<usize> {
    let closing = match rest.chars().next()? {
        '\'' => ['\'', '\u{2019}'],
        '`' => ['`', '\''],
        '\u{2018}' | '\u{2019}' => ['\u{2019}', '\''],
        '\u{201c}' | '\u{201d}' | '\u{201e}' => ['\u{201d}', '\u{201c}'],
        _ => return None,
    };
    let mut chars = rest.char_indices().skip(1).peekable();
    while let Some((at, c)) = chars.next() {
        if at > LOOKAHEAD_BYTES_MAX || c == '\n' || c == '"' {
            return None;
        }
        // An apostrophe inside a word does not close the string.
        if closing.contains(&c) && !chars.peek().is_some_and(|(_, c)| is_word(*c)) {
            return Some(at + c.len_utf8());
        }
    }
    None
}

/// Returns the length of `$name` or `@name` at the start of `rest`.
pub(crate) fn sigil_name(rest: &str) -> Option<usize> {
    let name = rest.strip_prefix(['$', '@'])?;
    let word = name.bytes().take(NAME_BYTES_MAX);
    let length = word.take_while(|b| *b == b'_' || b.is_ascii_alphanumeric()).count();
    name.starts_with(|c: char| c.is_ascii_alphabetic()).then_some(1 + length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn double_dash_is_a_comment_unless_negation() {
        for (text, expected) in [
            ("-- rare", Some(2)),
            ("--rare", Some(2)),
            ("-- 30 at most", Some(2)),
            ("---\n", Some(3)),
            ("--", Some(2)),
            ("---5", Some(3)),
            ("--5", None),
            ("--(a)", None),
            ("- -5", None),
            ("-5", None),
        ] {
            assert_eq!(dash_comment(text), expected, "{text}");
        }
    }

    #[test]
    fn foreign_quotes_delimit_strings() {
        for (text, expected) in [
            ("'crypt' && x", Some("'crypt'")),
            ("'it's fine', 'b'", Some("'it's fine'")),
            ("\u{201c}crypt\u{201d}", Some("\u{201c}crypt\u{201d}")),
            ("'open", None),
            ("'over\nlines'", None),
            ("crypt", None),
        ] {
            assert_eq!(quoted_length(text).map(|length| &text[..length]), expected, "{text}");
        }
        for (length, found) in [(LOOKAHEAD_BYTES_MAX - 1, true), (LOOKAHEAD_BYTES_MAX, false)] {
            let text = format!("'{}'", "a".repeat(length));
            assert_eq!(quoted_length(&text).is_some(), found, "{length}");
        }
    }

    #[test]
    fn unterminated_string_ends_before_closing_brace() {
        for (text, expected) in [
            ("emit \"x\" { message = \"Go! }", Some("\"Go!")),
            ("emit \"x\" { message = \"Go!}  ", Some("\"Go!")),
            ("message = \"Go! }", None),
            ("e { } message = \"Go! }", None),
            ("e {\n message = \"Go! }", None),
            ("e { message = \"}", None),
            ("e { message = \"a {b} }", None),
        ] {
            let start = text.rfind('"').unwrap();
            let found = before_brace(text, start, text.len());
            assert_eq!(found.map(|end| &text[start..end]), expected, "{text}");
        }
    }

    #[test]
    fn detects_missing_opening_quote() {
        for (text, expected) in [
            ("luck\" {\n", Some("luck\"")),
            ("Europe/Stockholm\"\nzone = \"a\"", Some("Europe/Stockholm\"")),
            ("90s\", x", Some("90s\"")),
            ("luck\" more\n", None),
            ("zone\"crypt\"\n", None),
            ("zone \"crypt\n", None),
            ("/a\"\n", None),
            ("a\"\"a\"\"\n", None),
            ("luck", None),
        ] {
            assert_eq!(unopened_word(text).map(|length| &text[..length]), expected, "{text}");
        }
        for (length, found) in [(NAME_BYTES_MAX, true), (NAME_BYTES_MAX + 1, false)] {
            let text = format!("{}\"", "a".repeat(length));
            assert_eq!(unopened_word(&text).is_some(), found, "{length}");
        }
    }

    #[test]
    fn detects_missing_closing_quote() {
        for (text, expected) in [
            ("\"low, \"mid\"]", Some("\"low")),
            ("\"crypt }\n", Some("\"crypt")),
            ("\"crypt && x\n", Some("\"crypt")),
            ("\"crypt, took = \"2m\" }\n", Some("\"crypt")),
            ("\"2m, zone=\"crypt\" }\n", Some("\"2m")),
            ("\"low\", \"mid\"]", None),
            ("\"crypt, took = \"\n", None),
            ("\"crypt, took == \"2m\"\n", None),
            ("\"crypt, took = 2\"\n", None),
            ("\"one, two\"", None),
            ("\"a } b\"", None),
            (r#""gold) \"x\"""#, None),
            (r#""a && \"b\" c""#, None),
            ("\"how many\n", None),
        ] {
            assert_eq!(unclosed_word(text).map(|length| &text[..length]), expected, "{text}");
        }
    }
}
