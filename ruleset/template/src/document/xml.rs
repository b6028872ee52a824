//! XML. A plain file must be well-formed. Declared entities are never expanded, and no DTD is loaded.

use std::error::Error;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use quick_xml::Reader;
use quick_xml::escape::{EscapeError, resolve_xml_entity, unescape_with};
use quick_xml::events::{BytesStart, Event};

use super::position::{Finding, Position};
use super::token::{Style, Token};
use super::tree::{Purpose, Tree};
use super::xml_tree::Elements;

const DEPTH_MAX: usize = 1_024;

/// The encoding of a file without a byte order mark (XML 1.0, appendix F).
pub(crate) fn encoding(bytes: &[u8]) -> Result<&'static Encoding, Finding> {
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
        None => Err((Position::START, format!("the encoding `{label}` is unknown"))),
    }
}

pub fn read(text: &str, tree: &mut Tree) -> Result<(), Finding> {
    let (mut reader, mut elements) = (Reader::from_str(text), Elements::new(tree.nodes_max));
    reader.config_mut().expand_empty_elements = !tree.is_file();
    let part = |start: u64, end: u64| text.get(start as usize..end as usize).unwrap_or_default();
    // The names and positions of the open elements.
    let mut open: Vec<(String, Position)> = Vec::new();
    let (mut at, mut text_start, mut checker) = (Position::START, 0, Checker::default());
    loop {
        let offset = reader.buffer_position();
        let event = reader.read_event();
        let event = event.map_err(|error| {
            (Position::START.past(part(0, reader.error_position())), describe(&error))
        })?;
        if tree.is_file() {
            checker.event(&event, at, open.len(), &mut tree.warnings)?;
        }
        if matches!(tree.purpose, Purpose::Tokens)
            && !matches!(event, Event::Text(_) | Event::GeneralRef(_))
        {
            tokenize(part(text_start, offset), &event, &mut tree.tokens);
            text_start = reader.buffer_position();
        }
        match &event {
            Event::Start(tag) => open.push((tag.name().0.to_owned(), at)),
            Event::End(_) => drop(open.pop()),
            Event::Eof => break,
            _ => {}
        }
        if !tree.is_file() {
            elements.event(event, at).map_err(|error| (at, describe(&*error)))?;
        }
        at = at.past(part(offset, reader.buffer_position()));
    }
    if !tree.is_file() {
        tree.documents.push(elements.root(&mut tree.node_count));
    }
    open.pop().map_or(Ok(()), |(name, at)| Err((at, format!("<{name:.80}> is never closed"))))
}

/// An error of the XML library with its sources, which have the details.
pub fn describe(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

#[derive(Default)]
struct Checker {
    has_root: bool,
    has_doctype: bool,
}

impl Checker {
    fn event(
        &mut self,
        event: &Event,
        at: Position,
        depth: usize,
        warnings: &mut Vec<Finding>,
    ) -> Result<(), Finding> {
        let fail = |reason: &str| Err((at, reason.to_owned()));
        match event {
            Event::Start(tag) | Event::Empty(tag) => {
                if depth == 0 && std::mem::replace(&mut self.has_root, true) {
                    return fail("a second root element");
                }
                check_tag(tag, self.has_doctype).map_err(|reason| (at, reason))?;
                if depth == DEPTH_MAX {
                    return fail(&format!("nested deeper than {DEPTH_MAX}"));
                }
            }
            Event::Text(text) if text.trim_ascii().is_empty() => {}
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) if depth == 0 => {
                let blank = event.chars().take_while(char::is_ascii_whitespace);
                let at = blank.fold(at, Position::after);
                return Err((at, "text outside the root element".to_owned()));
            }
            Event::GeneralRef(name) => {
                check_references(&format!("&{};", &**name), self.has_doctype)
                    .map_err(|reason| (at, reason))?
            }
            Event::Decl(_) if at != Position::START => {
                return fail("the `<?xml` declaration is not at the very start");
            }
            Event::DocType(_) => self.has_doctype = true,
            // Forbidden, but common in the files of games, whose parsers accept it.
            Event::Comment(text)
                if warnings.is_empty() && (text.contains("--") || text.ends_with('-')) =>
            {
                let help = "remove the dashes, or strict parsers reject the file";
                warnings
                    .push((at, format!("the comment contains `--`, which XML forbids; {help}")));
            }
            Event::Eof if !self.has_root => return fail("there is no root element"),
            _ => {}
        }
        Ok(())
    }
}

/// Appends the tokens of a piece of markup, after one for the possibly empty text before it.
fn tokenize(before: &str, event: &Event, tokens: &mut Vec<Token>) {
    let unescaped = |raw: &str| {
        let text = unescape_with(raw, |name| resolve_xml_entity(name).or(Some("")));
        Style::Escaped.token(text.unwrap_or_default())
    };
    tokens.push(unescaped(before));
    match event {
        Event::Start(tag) | Event::Empty(tag) => {
            tokens.push(Style::Structure.token(format!("<{}", tag.name().0)));
            for attribute in tag.attributes().flatten() {
                tokens.push(Style::Structure.token(attribute.key.0));
                tokens.push(unescaped(&attribute.value));
            }
        }
        Event::CData(_) => tokens.push(Style::Literal.token(&**event)),
        Event::Comment(_) => tokens.push(Style::Comment.token(&**event)),
        Event::Eof => {}
        _ => tokens.push(Style::Structure.token(&**event)),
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
        error => describe(&error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_become_maps_and_errors_have_positions() {
        for (text, expected) in [
            (
                "<a x='1'><b>R&amp;&#68;</b><![CDATA[<]]></a>",
                r##"{"a":{"#text":"<","b":"R&D","x":1}}"##,
            ),
            (
                "<a><m><d/><d/></m><m><d>1</d></m></a>",
                r#"{"a":{"m":[{"d":[null,null]},{"d":[1]}]}}"#,
            ),
            ("<a>\n <b>", "2:2: <b> is never closed"),
            ("<a><b></a>", "1:7: ill-formed XML: expected `</b>`, but `</a>` was found"),
            (
                "<!DOCTYPE a [<!ENTITY e 'x'>]>\n<a>&e;</a>",
                "2:4: only predefined entities are supported",
            ),
            (&"<a>".repeat(33), "1:97: nested deeper than 32"),
            (&"<a/>".repeat(41), "1:161: more than 40 values"),
        ] {
            let actual = Tree::import(read, text, 40).map_or_else(
                |(at, reason)| format!("{}:{}: {reason}", at.line, at.column),
                |(node, _)| node.canonical(),
            );
            assert_eq!(actual, expected);
        }
    }
}
