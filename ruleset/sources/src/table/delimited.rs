//! Splits CSV and TSV into cells.
//!
//! The `csv` crate accepts any input: it drops misplaced quotation marks, and lets an unclosed one swallow the
//! following rows. This reader reports those instead.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use cairn_ruleset::data::{CellKind, Grid, Layout, Problem, TableSource};

use super::{Decoded, decode};

/// The possible separators, in order of preference.
pub const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// The number of rows from which the separator is chosen.
const SAMPLE_ROWS: usize = 200;

/// Parses delimited text. A first line such as `sep=;` sets the separator. Otherwise the separator with the
/// highest `score` on the first rows wins, and ties go to the one that splits them most evenly.
///
/// With `is_lenient`, a field on one line may have text after its closing quotation mark.
///
/// # Errors
/// If a quotation mark is misplaced, or the table exceeds a limit.
pub fn delimited(
    file: &str,
    decoded: &Decoded<'_>,
    score: &dyn Fn(&Grid) -> usize,
    is_lenient: bool,
) -> Result<Grid, Problem> {
    parse(&TableSource::new(file, None), decoded, score, is_lenient)
}

/// As [`delimited`]. A row that the source's comments disable keeps only its first cell.
pub(super) fn parse(
    source: &TableSource,
    decoded: &Decoded<'_>,
    score: &dyn Fn(&Grid) -> usize,
    is_lenient: bool,
) -> Result<Grid, Problem> {
    let text: Cow<'_, str> = match decoded.text.contains('\r') {
        true => decoded.text.replace("\r\n", "\n").replace('\r', "\n").into(),
        false => Cow::Borrowed(&decoded.text),
    };
    let declared = SEPARATORS
        .into_iter()
        .find_map(|one| Some((one, text.strip_prefix(&format!("sep={one}\n"))?)));
    let is_tsv = source.from.to_ascii_lowercase().ends_with(".tsv");
    let rank = |(index, separator): &(usize, char)| {
        // An error is reported below, if this separator is chosen.
        let (sample, _) = split(source, &text, (*separator, is_lenient), 1, SAMPLE_ROWS);
        let shape = shape(&sample);
        (score(&sample), is_tsv && *separator == '\t' && shape.0 > 0, shape, Reverse(*index))
    };
    let (separator, body, line) = match declared {
        Some((separator, body)) => (separator, body, 2),
        None => (
            SEPARATORS.into_iter().enumerate().max_by_key(rank).map_or(',', |best| best.1),
            &*text,
            1,
        ),
    };
    let (mut grid, outcome) = split(source, body, (separator, is_lenient), line, usize::MAX);
    if let Some(encoding) = decoded.guessed() {
        grid.set_guessed_encoding(encoding);
    }
    outcome.map(|()| grid)
}

/// Considers the rows with several fields. Returns their count, and the frequency and value of their most
/// common width.
fn shape(grid: &Grid) -> (usize, Option<(usize, usize)>) {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    for row in grid.rows().filter(|row| row.width > 1) {
        *counts.entry(row.width).or_default() += 1;
    }
    (counts.values().sum(), counts.into_iter().map(|(width, count)| (count, width)).max())
}

/// The first `rows_max` enabled rows, up to the first error. `line` is the number of the first line.
fn split(
    source: &TableSource,
    mut rest: &str,
    (separator, is_lenient): (char, bool),
    mut line: u32,
    rows_max: usize,
) -> (Grid, Result<(), Problem>) {
    let file = source.from.as_str();
    let mut grid = Grid::new(file, Layout::Delimited(separator));
    let (mut number, mut comment_count, mut has_padded_quote) = (0, 0, false);
    while !rest.is_empty() && grid.row_count() < rows_max.saturating_add(comment_count) {
        number += 1;
        grid.start_row(number, line);
        for column in 0.. {
            let lenient = || lenient_field(rest, separator).filter(|_| is_lenient);
            let Some((text, mut after)) = field(rest, separator).or_else(lenient) else {
                let problem = Problem::error(
                    file,
                    format!("row {number}: a quotation mark is unclosed or misplaced"),
                )
                .at(line, column as u32 + 1)
                .help("close or remove it; inside quotes, write a quotation mark twice");
                return (grid, Err(problem));
            };
            if let Err(problem) = grid.push(column, CellKind::Text, &text) {
                return (grid, Err(problem));
            }
            // RFC 4180 treats quotation marks after a space as text.
            if rest.starts_with(" \"")
                && !text.starts_with(" \"")
                && !text.contains([separator, '\n'])
                && !std::mem::replace(&mut has_padded_quote, true)
            {
                let message =
                    format!("row {number}: the quotation marks after a space are dropped");
                let help = "remove the space; to keep the marks, quote the field and double them";
                grid.warn(Problem::error(file, message).at(line, 0).help(help));
            }
            line += text.bytes().filter(|byte| *byte == b'\n').count() as u32;
            if column == 0 && source.is_comment(number, text.trim()) {
                let end = row_end(after, separator);
                let skipped = &after[..after.len() - end.len()];
                let inner = skipped.split_once('\n').and_then(|(_, next)| next.split('"').next());
                if inner.is_some_and(|lines| lines.contains(separator)) {
                    let message = format!("row {number}: its quotes also disable the next line");
                    let help = "close the quotation mark on this line, or remove it";
                    grid.warn(Problem::error(file, message).at(line, 0).help(help));
                }
                line += skipped.matches('\n').count() as u32;
                (after, comment_count) = (end, comment_count + 1);
            }
            rest = after.get(1..).unwrap_or("");
            if !after.starts_with(separator) {
                break;
            }
        }
        line += 1;
    }
    (grid, Ok(()))
}

/// A row as it is written.
#[derive(Clone, Debug)]
pub struct WrittenRow<'a> {
    /// At least one.
    pub cells: Vec<WrittenCell<'a>>,
    /// The number of its first line.
    pub line: usize,
}

/// A cell as it is written.
#[derive(Clone, Debug)]
pub struct WrittenCell<'a> {
    /// With its quotes.
    pub bytes: &'a [u8],
    /// Without its quotes.
    pub text: String,
}

/// Splits a file in any encoding that extends ASCII, so that it can be written again with the same cells. Malformed
/// quotes make the rest of their line one cell, as in a disabled row. `None` if a cell is not text.
#[must_use]
pub fn written_rows(bytes: &[u8], separator: char) -> Option<Vec<WrittenRow<'_>>> {
    // Only ASCII has a meaning for the syntax, and each byte keeps its offset.
    let syntax = String::from_iter(bytes.iter().map(|byte| match byte {
        b'\r' => '\n',
        0x80.. => '?',
        _ => char::from(*byte),
    }));
    let (mut rows, mut at, mut line) = (Vec::new(), 0, 1);
    while at < bytes.len() {
        let mut row = WrittenRow { cells: Vec::new(), line };
        loop {
            let rest = &syntax[at..];
            let end = at
                + match field(rest, separator) {
                    Some((_, after)) => rest.len() - after.len(),
                    None => rest.find('\n').unwrap_or(rest.len()),
                };
            let written = decode(&bytes[at..end], None)?.text;
            let whole = field(&written, separator).filter(|(_, after)| after.is_empty());
            let text = whole.map_or_else(|| written.to_string(), |(text, _)| text.into_owned());
            line += text.matches('\n').count();
            row.cells.push(WrittenCell { bytes: &bytes[at..end], text });
            at = end + 1 + usize::from(bytes[end..].starts_with(b"\r\n"));
            if !syntax[end..].starts_with(separator) {
                break;
            }
        }
        rows.push(row);
        line += 1;
    }
    Some(rows)
}

/// Skips the remaining fields of a disabled row. It may be prose, so a stray quotation mark ends at its line.
fn row_end(mut rest: &str, separator: char) -> &str {
    while let Some((_, after)) =
        rest.strip_prefix(separator).and_then(|next| field(next, separator))
    {
        rest = after;
    }
    &rest[rest.find('\n').unwrap_or(rest.len())..]
}

/// The first field, and the text from the separator or line break after it. `None` if its quotes are malformed.
fn field(text: &str, separator: char) -> Option<(Cow<'_, str>, &str)> {
    let end = text.bytes().position(|byte| byte == b'\n' || char::from(byte) == separator);
    let (plain, after_plain) = text.split_at(end.unwrap_or(text.len()));
    let Some(inner) = text.trim_start_matches(' ').strip_prefix('"') else {
        return Some((plain.into(), after_plain));
    };
    let close = closing_quote(inner)?;
    let (quoted, after) = (&inner[..close], inner[close + 1..].trim_start_matches(' '));
    // Reject two stray quotation marks in different rows. With commas, this is indistinguishable from a
    // multi-line cell.
    if separator == '\t' && quoted.split_once('\n').is_some_and(|(_, next)| next.contains('\t')) {
        return None;
    }
    if after.is_empty() || after.starts_with([separator, '\n']) {
        let text =
            if quoted.contains('"') { quoted.replace("\"\"", "\"").into() } else { quoted.into() };
        return Some((text, after));
    }
    // `"Big" sword` is an unquoted field, but `"a "b" c"` is a quoted one with unescaped quotes inside.
    let is_unquoted = after.len() > after_plain.len()
        && (separator == '\t' || !(plain.trim_end().ends_with('"') || quoted.ends_with('\\')));
    is_unquoted.then_some((plain.into(), after_plain))
}

/// As [`field`], for malformed quotes on one line: the text after the closing mark belongs to the field.
fn lenient_field(text: &str, separator: char) -> Option<(Cow<'_, str>, &str)> {
    let line = text.split('\n').next()?;
    let (quoted, rest) = match line.strip_prefix('"') {
        Some(inner) => closing_quote(inner).map(|close| (&inner[..close], &text[close + 2..]))?,
        None => ("", text),
    };
    let (tail, after) = rest.split_at(rest.find([separator, '\n']).unwrap_or(rest.len()));
    Some(((quoted.replace("\"\"", "\"") + tail).into(), after))
}

/// The position of the first quotation mark that is not doubled.
fn closing_quote(inner: &str) -> Option<usize> {
    let mut close = inner.find('"')?;
    while inner[close + 1..].starts_with('"') {
        close += 2 + inner[close + 2..].find('"')?;
    }
    Some(close)
}
