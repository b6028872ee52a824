//! Escaping of untrusted text for terminals and logs, so that it cannot move the cursor, leave a colour
//! set, start a new line or change the text direction.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io;

use unicode_width::UnicodeWidthStr as _;

/// Somebody's words for the middle of a line of ours: a reason, a name, a topic.
#[must_use]
pub fn words(text: &str) -> Cow<'_, str> {
    escaped(text, |_, _| 0)
}

/// Whole lines of ours, which may hold colours. What somebody wrote went through [`words`]; this is for
/// what did not.
#[must_use]
pub fn lines(text: &str) -> Cow<'_, str> {
    escaped(text, |character, rest| match character {
        '\n' | '\t' => 1,
        '\u{1b}' => colour_bytes(rest),
        _ => 0,
    })
}

/// Escapes every character that does more than to stand there, but for as many bytes as `keeps` says.
fn escaped(text: &str, keeps: impl Fn(char, &str) -> usize) -> Cow<'_, str> {
    if !text.contains(acts) {
        return Cow::Borrowed(text);
    }
    let (mut shown, mut rest) = (String::with_capacity(text.len() + 16), text);
    while let Some(at) = rest.find(acts) {
        let (before, from) = rest.split_at(at);
        shown.push_str(before);
        let Some(character) = from.chars().next() else { break };
        let kept = keeps(character, from);
        let length = if kept == 0 { character.len_utf8() } else { kept };
        match kept {
            0 => escape(character, &mut shown),
            _ => shown.push_str(&from[..length]),
        }
        rest = &from[length..];
    }
    shown.push_str(rest);
    Cow::Owned(shown)
}

/// In a way that JSON reads as well: whole documents pass here.
fn escape(character: char, into: &mut String) {
    match character {
        '\n' => into.push_str("\\n"),
        '\r' => into.push_str("\\r"),
        '\t' => into.push_str("\\t"),
        // Writing into memory does not fail.
        other => _ = write!(into, "\\u{:04x}", u32::from(other)),
    }
}

/// Control characters, and those that reorder what follows.
fn acts(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The length of a colour at the begin of a text, 0 for any other sequence.
fn colour_bytes(text: &str) -> usize {
    let Some(codes) = text.strip_prefix("\u{1b}[") else { return 0 };
    let end = codes.find(|c: char| !c.is_ascii_digit() && c != ';').unwrap_or(codes.len());
    if codes[end..].starts_with('m') { end + 3 } else { 0 }
}

/// A log in which every event is one line, whatever its fields say.
#[derive(Debug)]
pub struct Log<W>(pub W);

impl<W: io::Write> io::Write for Log<W> {
    /// Takes one event, as the log's formatter writes it.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = text.strip_suffix('\n').unwrap_or(&text);
        let shown = lines(line).replace('\n', "\\n") + "\n";
        self.0.write_all(shown.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// The terminal columns that `text` takes: two for `金`, none for a combining accent.
pub fn width(text: &str) -> usize {
    text.width()
}

/// `text`, followed by spaces up to `columns` terminal columns.
pub fn padded(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(text.width())))
}

/// `1 rule`, `2 rules`.
pub fn plural(count: usize, word: &str) -> String {
    format!("{count} {word}{}", if count == 1 { "" } else { "s" })
}

/// An error and everything behind it, in one line.
pub fn with_sources(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text.push_str(": ");
        text.push_str(&inner.to_string());
        source = inner.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn words_stay_on_their_line_and_lines_keep_colours_alone() {
        for (text, expected) in [
            ("less gold, 金币, \"x\"", "less gold, 金币, \"x\""),
            ("red\u{1b}[31m\r\nall is well", "red\\u001b[31m\\r\\nall is well"),
            ("a\u{9b}2Jb\u{202e}c", "a\\u009b2Jb\\u202ec"),
        ] {
            assert_eq!(words(text), expected);
        }
        for (text, expected) in [
            ("\u{1b}[31mred\u{1b}[0m\n\tplain", "\u{1b}[31mred\u{1b}[0m\n\tplain"),
            ("up\u{1b}[2A\rover", "up\\u001b[2A\\rover"),
            ("cut\u{1b}[3", "cut\\u001b[3"),
            ("end\u{1b}", "end\\u001b"),
        ] {
            assert_eq!(lines(text), expected);
        }
    }

    #[test]
    fn an_event_of_the_log_is_one_line() {
        let mut log = Log(Vec::new());
        log.write_all(b"INFO accepted reason=autumn\nall nodes are well\n").unwrap();
        assert_eq!(log.0, b"INFO accepted reason=autumn\\nall nodes are well\n");
    }
}
