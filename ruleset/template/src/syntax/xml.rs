//! Checks that XML is well-formed. Entities are never expanded, and no DTD is loaded.

use cairn_bundle::problem::Problem;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use quick_xml::Reader;
use quick_xml::escape::{EscapeError, resolve_xml_entity, unescape_with};
use quick_xml::events::{BytesStart, Event};

use super::Text;
use super::node::At;
use super::token::{Style, Token};

const DEPTH_MAX: usize = 1_024;

/// The encoding of a file without a byte order mark (XML 1.0, appendix F).
pub(super) fn encoding(file: &Text, bytes: &[u8]) -> Result<&'static Encoding, Problem> {
    match bytes {
        [b'<', 0, ..] => return Ok(UTF_16LE),
        [0, b'<', ..] => return Ok(UTF_16BE),
        _ => {}
    }
    let end = bytes.iter().take(256).position(|byte| *byte == b'>').map_or(0, |at| at + 1);
    let head = String::from_utf8_lossy(&bytes[..end]);
    let Ok(Event::Decl(declaration)) = Reader::from_str(&head).read_event() else {
        return Ok(UTF_8);
    };
    let Some(Ok(label)) = declaration.encoding() else { return Ok(UTF_8) };
    match Encoding::for_label_no_replacement(label.as_bytes()) {
        // The declaration was readable as ASCII, so a claim of UTF-16 is wrong. .NET often writes it.
        Some(encoding) => Ok(encoding.output_encoding()),
        None => Err(file.invalid(At::Line(1, 1), format!("the encoding `{label}` is unknown"))),
    }
}

pub(super) fn check(file: &Text, warnings: &mut Vec<Problem>) -> Result<(), Problem> {
    file.check_characters()?;
    let mut reader = Reader::from_str(&file.text);
    // The names and positions of the open elements.
    let mut open: Vec<(String, At)> = Vec::new();
    let (mut has_root, mut has_doctype, mut has_warned) = (false, false, false);
    loop {
        let offset = reader.buffer_position() as usize;
        let at = At::Byte(offset);
        let event = reader.read_event();
        let event = event
            .map_err(|error| file.invalid(At::Byte(reader.error_position() as usize), error))?;
        match &event {
            Event::Start(tag) | Event::Empty(tag) => {
                if open.is_empty() && std::mem::replace(&mut has_root, true) {
                    return Err(file.invalid(at, "a second root element"));
                }
                check_tag(tag, has_doctype).map_err(|reason| file.invalid(at, reason))?;
                if open.len() == DEPTH_MAX {
                    return Err(
                        file.invalid(at, format!("nested more than {DEPTH_MAX} levels deep"))
                    );
                }
                if matches!(event, Event::Start(_)) {
                    open.push((tag.name().0.to_owned(), at));
                }
            }
            Event::End(_) => drop(open.pop()),
            Event::Text(text) if text.trim_ascii().is_empty() => {}
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) if open.is_empty() => {
                let blank = event.len() - event.trim_ascii_start().len();
                return Err(file.invalid(At::Byte(offset + blank), "text outside the root element"));
            }
            Event::GeneralRef(name) => check_references(&format!("&{};", &**name), has_doctype)
                .map_err(|reason| file.invalid(at, reason))?,
            Event::Decl(_) if offset > 0 => {
                return Err(file.invalid(at, "the `<?xml` declaration is not at the very start"));
            }
            Event::DocType(_) => has_doctype = true,
            // Forbidden, but common in the files of games, whose parsers accept it.
            Event::Comment(text) if !has_warned && (text.contains("--") || text.ends_with('-')) => {
                has_warned = true;
                let mut warning = file.error(at, "the comment contains `--`, which XML forbids");
                warning.is_warning = true;
                warnings.push(warning.help("remove the dashes; strict parsers reject the file"));
            }
            Event::Eof => {
                return match open.pop() {
                    Some((name, at)) => Err(file.invalid(at, format!("<{name}> is never closed"))),
                    None if has_root => Ok(()),
                    None => Err(file.invalid(at, "there is no root element")),
                };
            }
            _ => {}
        }
    }
}

/// Checks a file and appends its tokens. A text token, possibly empty, precedes each piece of markup.
pub(super) fn tokenize(file: &Text, tokens: &mut Vec<Token>) -> Result<(), Problem> {
    check(file, &mut Vec::new())?;
    let unescaped = |raw: &str| {
        let text = unescape_with(raw, |name| resolve_xml_entity(name).or(Some("")));
        Style::Escaped.token(text.unwrap_or_default())
    };
    let (mut reader, mut text_start) = (Reader::from_str(&file.text), 0);
    loop {
        let at = reader.buffer_position() as usize;
        let event = reader.read_event().map_err(|error| file.invalid(At::Byte(at), error))?;
        if matches!(event, Event::Text(_) | Event::GeneralRef(_)) {
            continue;
        }
        tokens.push(unescaped(file.text.get(text_start..at).unwrap_or_default()));
        text_start = reader.buffer_position() as usize;
        match &event {
            Event::Start(tag) | Event::Empty(tag) => {
                tokens.push(Style::Structure.token(format!("<{}", tag.name().0)));
                for attribute in tag.attributes().flatten() {
                    tokens.push(Style::Structure.token(attribute.key.0));
                    tokens.push(unescaped(&attribute.value));
                }
            }
            Event::CData(_) => tokens.push(Style::Literal.token(&*event)),
            Event::Comment(_) => tokens.push(Style::Comment.token(&*event)),
            Event::Eof => return Ok(()),
            _ => tokens.push(Style::Structure.token(&*event)),
        }
    }
}

fn check_tag(tag: &BytesStart, has_doctype: bool) -> Result<(), String> {
    check_name(tag.name().0)?;
    for attribute in tag.attributes() {
        let attribute = attribute.map_err(|error| {
            // The library's positions are relative to the tag.
            let message = error.to_string();
            let message = message.split_once(": ").map_or(message.as_str(), |(_, rest)| rest);
            format!("in <{}>: {}", tag.name().0, message.split(", ").next().unwrap_or(message))
        })?;
        check_name(attribute.key.0)?;
        if attribute.value.contains('<') {
            return Err(format!("`{}` contains `<` or lacks its closing quote", attribute.key.0));
        }
        check_references(&attribute.value, has_doctype)?;
    }
    Ok(())
}

fn check_name(name: &str) -> Result<(), String> {
    let may_start = |c: char| c.is_ascii_alphabetic() || matches!(c, '_' | ':' | '\u{c0}'..);
    let may_follow = |c: char| may_start(c) || matches!(c, '0'..='9' | '-' | '.' | '\u{b7}');
    match name.starts_with(may_start) && name.chars().all(may_follow) {
        true => Ok(()),
        false => Err(format!("`{name:.80}` is not a name; write `&lt;` for a literal `<`")),
    }
}

/// With a document type, any entity may be declared.
fn check_references(text: &str, has_doctype: bool) -> Result<(), String> {
    let resolve = |name: &str| {
        resolve_xml_entity(name).or((has_doctype && check_name(name).is_ok()).then_some(""))
    };
    unescape_with(text, resolve).map(drop).map_err(|error| match error {
        EscapeError::UnrecognizedEntity(_, name) => format!("the entity `&{name:.80};` is unknown"),
        EscapeError::UnterminatedEntity(_) => "a literal `&` must be written `&amp;`".to_owned(),
        error => error.to_string(),
    })
}
