//! Escaping of untrusted text for terminals and logs, so that it cannot move the cursor, leave a colour
//! set, start a new line or change the text direction.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io;

pub use cairn_bundle::bom::{BOM, bytes_without_bom, without_bom};
use unicode_width::UnicodeWidthStr as _;

/// Escapes untrusted text, such as a reason, name or topic, for use within a line.
#[must_use]
pub fn sanitize(text: &str) -> Cow<'_, str> {
    escape_except(text, |_, _| 0)
}

/// Escapes complete output, keeping line breaks, tabs and colors. A fallback for untrusted text that did not
/// pass through [`sanitize`].
#[must_use]
pub fn sanitize_lines(text: &str) -> Cow<'_, str> {
    escape_except(text, |character, rest| match character {
        '\n' | '\t' => 1,
        '\u{1b}' => color_bytes(rest),
        _ => 0,
    })
}

/// Escapes every control character, unless `keeps` returns a number of bytes to pass through there.
fn escape_except(text: &str, keeps: impl Fn(char, &str) -> usize) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let (mut output, mut rest) = (String::with_capacity(text.len() + 16), text);
    while let Some(at) = rest.find(needs_escape) {
        let (before, from) = rest.split_at(at);
        output.push_str(before);
        let Some(character) = from.chars().next() else { break };
        let kept = keeps(character, from);
        let length = if kept == 0 { character.len_utf8() } else { kept };
        match kept {
            0 => escape(character, &mut output),
            _ => output.push_str(&from[..length]),
        }
        rest = &from[length..];
    }
    output.push_str(rest);
    Cow::Owned(output)
}

/// Appends a JSON-compatible escape, because whole JSON documents pass through here.
fn escape(character: char, into: &mut String) {
    match character {
        '\n' => into.push_str("\\n"),
        '\r' => into.push_str("\\r"),
        '\t' => into.push_str("\\t"),
        // Writing into memory does not fail.
        other => _ = write!(into, "\\u{:04x}", u32::from(other)),
    }
}

/// Returns whether `character` is a control character, a line separator or a bidirectional control.
fn needs_escape(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns the length of the ANSI color sequence at the start of `text`, or 0 for any other sequence.
fn color_bytes(text: &str) -> usize {
    let Some(codes) = text.strip_prefix("\u{1b}[") else { return 0 };
    let end = codes.find(|c: char| !c.is_ascii_digit() && c != ';').unwrap_or(codes.len());
    if codes[end..].starts_with('m') { end + 3 } else { 0 }
}

/// A log writer that keeps every event on one line, whatever its fields contain.
#[derive(Debug)]
pub struct Log<W>(pub W);

impl<W: io::Write> io::Write for Log<W> {
    /// Writes one complete event from the log formatter.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = text.strip_suffix('\n').unwrap_or(&text);
        let output = sanitize_lines(line).replace('\n', "\\n") + "\n";
        self.0.write_all(output.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Returns the terminal columns that `text` takes: two for `金`, none for a combining accent.
pub fn width(text: &str) -> usize {
    text.width()
}

/// Pads `text` with spaces to `columns` terminal columns.
pub fn padded(text: &str, columns: usize) -> String {
    format!("{text}{}", " ".repeat(columns.saturating_sub(text.width())))
}

/// `1 rule`, `2 rules`.
pub fn plural(count: usize, word: &str) -> String {
    format!("{count} {word}{}", if count == 1 { "" } else { "s" })
}

/// Formats an error and its chain of sources on one line.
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

/// Quotes a word if a POSIX shell would split or expand it.
#[must_use]
pub fn shell_word(word: &str) -> Cow<'_, str> {
    // A NUL, which output escapes anyway, is the only cause of an error.
    shlex::Quoter::new().allow_nul(true).quote(word).unwrap_or_default()
}

/// Formats the arguments as a shell-quoted `cairn` command.
#[must_use]
pub fn shell_command(args: &[String]) -> String {
    let quoted = |arg: &String| match arg.split_once('=').filter(|_| arg.starts_with("--")) {
        Some((flag, value)) => format!("{}={}", shell_word(flag), shell_word(value)),
        None => shell_word(arg).into_owned(),
    };
    let args = args.iter().map(quoted).collect::<Vec<_>>().join(" ");
    format!("cairn {args}")
}

/// Maximum number of names in a message; the others are counted.
const NAMED_MAX: usize = 5;

/// Formats the first few names, followed by the number of the rest.
pub fn name_list(names: &[impl AsRef<str>]) -> String {
    let listed: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len().saturating_sub(NAMED_MAX) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn control_characters_are_escaped_and_full_lines_keep_colors() {
        for (text, expected) in [
            ("less gold, 金币, \"x\"", "less gold, 金币, \"x\""),
            ("red\u{1b}[31m\r\nall is well", "red\\u001b[31m\\r\\nall is well"),
            ("a\u{9b}2Jb\u{202e}c", "a\\u009b2Jb\\u202ec"),
        ] {
            assert_eq!(sanitize(text), expected);
        }
        for (text, expected) in [
            ("\u{1b}[31mred\u{1b}[0m\n\tplain", "\u{1b}[31mred\u{1b}[0m\n\tplain"),
            ("up\u{1b}[2A\rover", "up\\u001b[2A\\rover"),
            ("cut\u{1b}[3", "cut\\u001b[3"),
            ("end\u{1b}", "end\\u001b"),
        ] {
            assert_eq!(sanitize_lines(text), expected);
        }
    }

    #[test]
    fn an_event_of_the_log_is_one_line() {
        let mut log = Log(Vec::new());
        log.write_all(b"INFO accepted reason=autumn\nall nodes are well\n").unwrap();
        assert_eq!(log.0, b"INFO accepted reason=autumn\\nall nodes are well\n");
    }
}
