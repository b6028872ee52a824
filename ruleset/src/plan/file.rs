//! The comparison of one plain file, and its unified diff.

use std::ops::Range;

use super::content::{Extent, Totals};
use super::line_diff::{self, Edit, line_count, lines};
use crate::encoding::{Decoded, shown};

/// Unchanged lines before and after each edit.
const CONTEXT: usize = 3;
const NO_NEWLINE: &str = "\\ No newline at end of file";

/// The edits of a text file. Removed and binary files have none.
#[derive(Default)]
pub(super) struct Diff {
    edits: Vec<Edit>,
    /// The old and the new text, where it is not the file's own bytes.
    decoded: [Option<String>; 2],
    /// The old and the new encoding, if they differ.
    pub(super) encodings: Option<[&'static str; 2]>,
}

impl Diff {
    /// The diff of the versions that were passed to [`compare`].
    pub(super) fn unified<'a>(&'a self, versions: [Option<&'a [u8]>; 2]) -> Unified<'a> {
        let [old, new] = [0, 1].map(|side: usize| {
            let own = || std::str::from_utf8(versions[side]?).ok();
            self.decoded[side].as_deref().or_else(own).unwrap_or_default()
        });
        Unified { old, new, edits: &self.edits }
    }
}

/// Compares two versions of a file. A missing one counts as empty.
pub(super) fn compare(old: Option<&[u8]>, new: Option<&[u8]>) -> (Totals, Diff) {
    let (old_bytes, new_bytes) = (old.map(<[u8]>::len), new.map(<[u8]>::len));
    let texts = [old, new].map(|bytes| Some(shown(bytes.unwrap_or_default())).filter(is_text));
    let [Some(prev), Some(curr)] = texts else {
        return (Totals::BinaryFile { old_bytes, new_bytes }, Diff::default());
    };
    let (from, to) = (prev.description(), curr.description());
    let (prev, curr) = (prev.text, curr.text);
    let edits = line_diff::edits(&prev, &curr);
    let lines_added = edits.iter().map(|edit| line_count(&curr[edit.new.clone()])).sum();
    let lines_removed = edits.iter().map(|edit| line_count(&prev[edit.old.clone()])).sum();
    let totals = Totals::TextFile { old_bytes, new_bytes, lines_added, lines_removed };
    let decoded = [(prev, old), (curr, new)].map(|(text, bytes)| {
        (text.as_bytes() != bytes.unwrap_or_default()).then(|| text.into_owned())
    });
    let encodings = (old.is_some() && from != to).then_some([from, to]);
    (totals, if new.is_some() { Diff { edits, decoded, encodings } } else { Diff::default() })
}

/// Binary data is seldom valid UTF-8, but always valid Windows-1252, and often valid UTF-16.
fn is_text(decoded: &Decoded<'_>) -> bool {
    match decoded.is_utf8() {
        true => !decoded.text.contains('\0'),
        false => !decoded.text.contains(|c| matches!(c, '\0'..='\x08' | '\x0e'..='\x19')),
    }
}

/// A unified diff without its two header lines, produced on demand.
#[derive(Clone, Copy, Default)]
pub(super) struct Unified<'a> {
    pub(super) old: &'a str,
    pub(super) new: &'a str,
    pub(super) edits: &'a [Edit],
}

/// A diff sign, the consecutive lines that have it, and their counterpart in the other version.
type Run<'a> = (char, &'a str, &'a str);

impl<'a> Unified<'a> {
    /// The lines, without line breaks.
    pub(super) fn lines(self, extent: Extent) -> impl Iterator<Item = String> {
        let (mut old_at, mut new_at) = (Position::default(), Position::default());
        self.hunks().flat_map(move |(edits, span)| {
            let (old, new) = (old_at.span(self.old, &span.old), new_at.span(self.new, &span.new));
            let body = self.runs(edits, span).flat_map(move |(sign, text, other)| {
                let pairs = lines(text).zip(lines(other).chain(std::iter::repeat("")));
                let shown = pairs.map(move |(line, other)| {
                    let line = line.strip_suffix('\n').unwrap_or(line);
                    format!("{sign}{}", extent.shorten(line, other))
                });
                shown.chain(is_unterminated(text).then(|| NO_NEWLINE.to_owned()))
            });
            std::iter::once(format!("@@ -{old} +{new} @@")).chain(body)
        })
    }

    /// The number of [`Unified::lines`].
    pub(super) fn line_count(self) -> usize {
        let length = |(_, text, _): Run<'_>| line_count(text) + usize::from(is_unterminated(text));
        self.hunks()
            .map(|(edits, span)| 1 + self.runs(edits, span).map(length).sum::<usize>())
            .sum()
    }

    /// Groups of edits whose contexts touch, each with the bytes that it spans including the context.
    fn hunks(self) -> impl Iterator<Item = (&'a [Edit], Edit)> {
        let is_near = move |a: &Edit, b: &Edit| {
            lines(&self.old[a.old.end..b.old.start]).nth(2 * CONTEXT).is_none()
        };
        self.edits.chunk_by(is_near).filter_map(move |edits| {
            let (first, last) = (edits.first()?, edits.last()?);
            let before = lines(&self.old[..first.old.start]).rev().take(CONTEXT);
            let after = lines(&self.old[last.old.end..]).take(CONTEXT);
            let (before, after): (usize, usize) =
                (before.map(str::len).sum(), after.map(str::len).sum());
            let old = first.old.start - before..last.old.end + after;
            Some((edits, Edit { old, new: first.new.start - before..last.new.end + after }))
        })
    }

    fn runs(self, edits: &'a [Edit], span: Edit) -> impl Iterator<Item = Run<'a>> {
        let mut at = span.old.start;
        let end = edits.last().map_or(at, |last| last.old.end);
        let changed = edits.iter().flat_map(move |edit| {
            let kept = &self.old[std::mem::replace(&mut at, edit.old.end)..edit.old.start];
            let (old, new) = (&self.old[edit.old.clone()], &self.new[edit.new.clone()]);
            [(' ', kept, ""), ('-', old, new), ('+', new, old)]
        });
        changed.chain([(' ', &self.old[end..span.old.end], "")])
    }
}

fn is_unterminated(text: &str) -> bool {
    !text.is_empty() && !text.ends_with('\n')
}

/// The start of a line in a text.
#[derive(Default)]
struct Position {
    offset: usize,
    lines_before: usize,
}

impl Position {
    /// Moves forward to a range, and returns the range as a hunk's header writes it.
    fn span(&mut self, text: &str, range: &Range<usize>) -> String {
        self.lines_before += line_count(&text[self.offset..range.start]);
        self.offset = range.start;
        let count = line_count(&text[range.clone()]);
        format!("{},{count}", self.lines_before + usize::from(count > 0))
    }
}
