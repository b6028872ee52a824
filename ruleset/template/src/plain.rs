//! Substitution into formats without a parser, such as console scripts, INI files and Lua.
//!
//! Their escapes differ, so nothing is escaped. A value is refused if a common format would let it end its
//! setting or start another.

use cairn_bundle::problem::Problem;

use crate::escape::is_control;
use crate::placeholder::Value;
use crate::skeleton::Skeleton;

/// The extensions of files in which a space or a comma can start another statement.
const CODE: &str = "bash bat cmd env hocon js json5 jsonc lua nut php ps1 py rb sh sqf";
/// Sequences that end a string or a command, continue a line, or expand a variable.
const REFUSED: &str = "\" \\ ` ; $ < ]]";
/// Sequences that start a string, a comment or a group.
const REFUSED_UNQUOTED: &str = "' # { } /* */";

pub(crate) fn render(file: &str, skeleton: &Skeleton, values: &[Value]) -> Result<String, Problem> {
    let extension = file.rsplit('.').next().unwrap_or_default();
    let is_code = CODE.split(' ').any(|code| code.eq_ignore_ascii_case(extension));
    let (mut quote, mut is_escaped, mut scanned) = (None, false, 0);
    for (placeholder, value) in skeleton.placeholders.iter().zip(values) {
        for c in skeleton.text[scanned..placeholder.offset].chars() {
            match c {
                '\n' | '\r' => quote = None,
                '"' | '\'' if !is_escaped && quote.is_none_or(|open| open == c) => {
                    quote = quote.xor(Some(c));
                }
                _ => {}
            }
            is_escaped = c == '\\' && !is_escaped;
        }
        scanned = placeholder.offset;
        if let Value::Text(text) = value
            && let Some(rule) = broken_rule(text, quote, is_escaped || (is_code && quote.is_none()))
        {
            return Err(placeholder.error(file, format!("is refused: {rule}")));
        }
    }
    Ok(skeleton.fill(&skeleton.text, values))
}

/// Names the whole rule and not the offending character, which may be part of a secret.
fn broken_rule(text: &str, quote: Option<char>, needs_word: bool) -> Option<String> {
    let has_any = |list: &str| list.split(' ').any(|part| text.contains(part));
    let is_word = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if text.contains(is_control) || has_any(REFUSED) {
        Some(format!("this format allows no line break, control character or any of {REFUSED}"))
    } else if needs_word && (text.is_empty() || text.contains("--") || !text.chars().all(is_word)) {
        Some("after a backslash or as unquoted code, a value must be one word".to_owned())
    } else if quote != Some('"')
        && (has_any(REFUSED_UNQUOTED)
            || text.trim() != text
            // Base64 padding and URLs are allowed.
            || text.trim_end_matches('=').contains('=')
            || text.replace("://", ":").contains("//"))
    {
        Some(format!(
            "outside double quotes, this format allows no space at either end or any of \
             {REFUSED_UNQUOTED} // ="
        ))
    } else {
        None
    }
}
