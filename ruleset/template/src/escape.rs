//! The escaping of text for JSON, YAML, TOML and XML.

use crate::syntax::{Format, Style};

/// Whether some parser rejects the character, drops it, or takes it for a line break.
pub(crate) fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

/// Returns `text` as it is written in `style`, or the reason why it cannot be.
pub(crate) fn escape(format: Format, style: Style, text: &str) -> Result<String, &'static str> {
    match (format, style) {
        (Format::Xml, Style::Escaped) => with_references(text),
        (_, Style::Escaped) => Ok(with_backslashes(text)),
        // Always quoted: YAML parsers disagree about `no`, `1:30` and `010`.
        (_, Style::Bare) => Ok(format!("\"{}\"", with_backslashes(text))),
        _ if text.contains(|c| is_control(c) && (style, c) != (Style::Block, '\n')) => {
            Err("line breaks and control characters cannot be escaped here; use double quotes")
        }
        (_, Style::Block) if text.starts_with([' ', '\n']) => {
            Err("a value in a block scalar cannot start with white space; use double quotes")
        }
        (Format::Yaml, Style::Literal) => Ok(text.replace('\'', "''")),
        (Format::Toml, Style::Literal) if text.contains('\'') => {
            Err("the value cannot be written in single quotes; use double quotes")
        }
        (Format::Xml, Style::Literal) if text.contains("]]>") => {
            Err("the value would end the CDATA section; use ordinary text")
        }
        (Format::Xml, Style::Comment) if text.contains("--") || text.ends_with('-') => {
            Err("the value could end the comment")
        }
        _ => Ok(text.to_owned()),
    }
}

/// Uses only the escapes that JSON, YAML and TOML share.
fn with_backslashes(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => escaped.extend(c.escape_default()),
            c if is_control(c) => escaped.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => escaped.push(c),
        }
    }
    escaped
}

fn with_references(text: &str) -> Result<String, &'static str> {
    let mut escaped = String::new();
    for c in quick_xml::escape::escape(text).chars() {
        match c {
            '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}' => {
                return Err("XML cannot represent control characters");
            }
            // Parsers normalize literal tabs and line breaks.
            c if is_control(c) => escaped.push_str(&format!("&#{};", u32::from(c))),
            c => escaped.push(c),
        }
    }
    Ok(escaped)
}
