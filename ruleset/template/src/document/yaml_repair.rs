//! Handles the YAML on which our parser differs from libyaml, SnakeYAML and Unity.

use std::borrow::Cow;
use std::collections::BTreeSet;

use saphyr_parser::{Event, Parser, ScanError, Span};

/// Spaces that are added to a line. Nothing is nested that far in practice.
const PADDING: usize = 256;
/// Limits on the number of padding attempts and the total bytes that they parse. Past either, the original
/// error is reported.
const ATTEMPTS_MAX: usize = 500;
const PARSED_BYTES_MAX: usize = 32 << 20;

/// Removes the word that Unity adds to some document headers: `--- !u!4 &12 stripped`.
pub(super) fn without_stripped(text: &str) -> Cow<'_, str> {
    if !text.contains("\n--- !u!") {
        return text.into();
    }
    let lines = text
        .split_inclusive('\n')
        .map(|line| line.replacen(" stripped", "", usize::from(line.starts_with("--- !u!"))));
    lines.collect()
}

/// Replaces each tab after `:` between scalars, so that strings keep theirs. `events` are those of the text
/// with all such tabs replaced.
pub(super) fn without_colon_tabs<'t>(
    text: &str,
    events: impl Iterator<Item = (Event<'t>, Span)>,
) -> String {
    let (mut repaired, mut rest, mut copied) = (String::new(), text.chars(), 0);
    for (event, span) in events {
        if matches!(&event, Event::Scalar(value, ..) if !value.is_empty()) {
            let start = span.start.index().max(copied);
            let between: String = rest.by_ref().take(start - copied).collect();
            repaired.push_str(&between.replace(":\t", ": "));
            copied = span.end.index().max(start);
            repaired.extend(rest.by_ref().take(copied - start));
        }
    }
    repaired + rest.as_str()
}

/// The lines, from 1, that have a tab in their indentation. A file in flow style may use tabs, like JSON.
pub(super) fn tabbed_lines(text: &str) -> BTreeSet<usize> {
    if !text.contains('\t') || text.trim_start().starts_with(['{', '[']) {
        return BTreeSet::new();
    }
    let is_tabbed =
        |line: &str| line.trim_start_matches(' ').starts_with('\t') && !line.trim().is_empty();
    text.lines().zip(1..).filter(|(line, _)| is_tabbed(line)).map(|(_, number)| number).collect()
}

/// A file in which the continuation lines of `[…]`, `{…}` and quoted scalars are indented as the specification
/// requires. Their indentation has no meaning, and most parsers accept any.
pub(super) struct Padded {
    pub(super) text: String,
    lines: BTreeSet<usize>,
}

impl Padded {
    /// Repairs a file that failed with `error`; `None` if indentation is not its only fault.
    pub(super) fn of(text: &str, error: &ScanError) -> Option<Padded> {
        let mut padded = Padded { text: text.to_owned(), lines: BTreeSet::new() };
        let (mut error, mut parsed_bytes) = (error.clone(), 0);
        for _ in 0..ATTEMPTS_MAX {
            let lines = underindented_lines(&padded.text, &error)?;
            let count = padded.lines.len();
            padded.lines.extend(lines);
            parsed_bytes += text.len() + padded.lines.len() * PADDING;
            if padded.lines.len() == count || parsed_bytes > PARSED_BYTES_MAX {
                break;
            }
            padded.text.clear();
            for (line, number) in text.split_inclusive('\n').zip(1..) {
                let width = padded.width(number);
                padded.text.extend(std::iter::repeat_n(' ', width));
                padded.text.push_str(line);
            }
            match Parser::new_from_str(&padded.text).keep_tags(true).find_map(Result::err) {
                Some(next) => error = next,
                None => return Some(padded),
            }
        }
        None
    }

    /// The number of spaces that were added to a line.
    pub(super) fn width(&self, line: usize) -> usize {
        if self.lines.contains(&line) { PADDING } else { 0 }
    }
}

fn underindented_lines(text: &str, error: &ScanError) -> Option<std::ops::RangeInclusive<usize>> {
    let line = error.marker().line();
    match error.info() {
        "invalid indentation" | "invalid indentation in flow construct" => Some(line..=line),
        "invalid indentation in quoted scalar" => {
            let before = text.split_inclusive('\n').take(line.saturating_sub(1));
            let start: usize = before.map(str::len).sum();
            let mut rest = text[start..].chars().skip(error.marker().col()).peekable();
            let (quote, mut last) = (rest.next()?, line);
            loop {
                let mut next = rest.next()?;
                if (quote, next) == ('"', '\\')
                    || (quote, next) == ('\'', '\'') && rest.peek() == Some(&'\'')
                {
                    next = rest.next()?;
                } else if next == quote {
                    return Some(line + 1..=last);
                }
                last += usize::from(next == '\n');
            }
        }
        _ => None,
    }
}
