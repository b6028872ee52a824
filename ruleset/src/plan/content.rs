//! A changed data table or plain file, as the views of a [`super::Comparison`] show it.

use std::borrow::Cow;
use std::fmt;

use serde::ser::SerializeMap as _;
use serde::{Serialize, Serializer};

use super::data_table::Tables;
use super::file::Unified;
use super::review::Line;
use super::{Action, AnyKind, Detail};

/// The limits of [`Extent::Brief`]: details of a table, lines of a diff, and characters of a value or line.
const DETAILS_MAX: usize = 30;
const LINES_MAX: usize = 40;
const CHARS_MAX: usize = 160;
/// Characters that are kept before the first difference of two long values.
const LEAD_CHARS: usize = 40;

/// The amount of detail that a view shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Extent {
    /// The first 30 details of a table or 40 lines of a diff, each value or line cut to 160 characters.
    Brief,
    /// Everything.
    Full,
}

impl Extent {
    /// A detail whose long values are cut to the part where they differ.
    #[must_use]
    pub fn detail(self, detail: &Detail) -> Detail {
        let shorten = |own: &Option<String>, other: &Option<String>| {
            Some(self.shorten(own.as_deref()?, other.as_deref().unwrap_or("")).into_owned())
        };
        Detail {
            what: self.shorten(&detail.what, "").into_owned(),
            old: shorten(&detail.old, &detail.new),
            new: shorten(&detail.new, &detail.old),
        }
    }

    /// Cuts `text` so that its first difference from `other` stays visible.
    pub(super) fn shorten<'t>(self, text: &'t str, other: &str) -> Cow<'t, str> {
        let cut_at = |text: &str| text.char_indices().nth(CHARS_MAX).map(|(at, _)| at);
        if self == Extent::Full || cut_at(text).or(cut_at(other)).is_none() {
            return Cow::Borrowed(text);
        }
        let equal = text.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
        let skipped = if equal + LEAD_CHARS > CHARS_MAX { equal - LEAD_CHARS } else { 0 };
        let rest = &text[text.char_indices().nth(skipped).map_or(0, |(at, _)| at)..];
        let head = if skipped > 0 { "…" } else { "" };
        Cow::Owned(match cut_at(rest) {
            Some(end) => format!("{head}{}…", &rest[..end]),
            None => format!("{head}{rest}"),
        })
    }

    fn limit(self, brief: usize) -> usize {
        if self == Extent::Full { usize::MAX } else { brief }
    }
}

/// The size of a whole change, including parts that a view omits. Displays as a phrase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Totals {
    /// A data table.
    #[non_exhaustive]
    Table {
        /// Rows whose key is new.
        rows_added: usize,
        /// Rows whose key was removed.
        rows_removed: usize,
        /// Rows with a changed or added cell.
        rows_changed: usize,
        /// Cells with a different value.
        cells_changed: usize,
        /// Cells that existing rows have in new columns.
        cells_added: usize,
    },
    /// A file that is UTF-8, UTF-16 or 8-bit text in both versions.
    #[non_exhaustive]
    TextFile {
        /// The old size; `None` for an added file.
        old_bytes: Option<usize>,
        /// The new size; `None` for a removed file.
        new_bytes: Option<usize>,
        /// Lines that the diff adds.
        lines_added: usize,
        /// Lines that the diff removes.
        lines_removed: usize,
    },
    /// Any other file.
    #[non_exhaustive]
    BinaryFile {
        /// The old size; `None` for an added file.
        old_bytes: Option<usize>,
        /// The new size; `None` for a removed file.
        new_bytes: Option<usize>,
    },
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |counts: &[(usize, &str, &str)], none: &str| {
            let parts =
                counts.iter().filter(|(count, ..)| *count > 0).map(|(count, noun, verb)| {
                    format!("{count} {noun}{} {verb}", if *count == 1 { "" } else { "s" })
                });
            parts.reduce(|all, part| format!("{all}, {part}")).unwrap_or_else(|| none.to_owned())
        };
        f.write_str(&match *self {
            Totals::Table {
                rows_added,
                rows_removed,
                rows_changed,
                cells_changed,
                cells_added,
            } => {
                let counts = [
                    (rows_added, "row", "added"),
                    (rows_removed, "row", "removed"),
                    (rows_changed, "row", "changed"),
                    (cells_changed, "cell", "changed"),
                    (cells_added, "cell", "added"),
                ];
                counted(&counts, "no rows changed")
            }
            Totals::TextFile { lines_added, lines_removed, new_bytes, .. } => counted(
                &[(lines_added, "line", "added"), (lines_removed, "line", "removed")],
                if new_bytes > Some(0) { "no lines changed" } else { "empty" },
            ),
            Totals::BinaryFile { old_bytes: Some(old), new_bytes: Some(new) } => {
                format!("binary, {old} → {new} bytes")
            }
            Totals::BinaryFile { old_bytes, new_bytes } => {
                format!("binary, {} bytes", old_bytes.or(new_bytes).unwrap_or(0))
            }
        })
    }
}

/// A changed data table or plain file. It serializes like a [`super::Change`], with the additional
/// fields `totals`, `omitted` and, for a file, `diff`.
///
/// Names, values and lines are untrusted text, which a view must escape.
#[derive(Clone, Copy)]
pub struct ContentChange<'a> {
    /// [`AnyKind::DataTable`] or [`AnyKind::File`].
    pub kind: AnyKind,
    /// The table's name or the file's path.
    pub name: &'a str,
    /// Whether it was added, changed or removed.
    pub action: Action,
    /// The size of the whole change.
    pub totals: Totals,
    /// The ways in which it breaks games that were built for the old version.
    pub breaks: &'a [String],
    pub(super) extent: Extent,
    pub(super) tables: Tables<'a>,
    pub(super) detail_count: usize,
    pub(super) unified: Unified<'a>,
    /// For the old and the new version; `None` where there is no such file.
    pub(super) is_template: [Option<bool>; 2],
    pub(super) encodings: Option<[&'static str; 2]>,
}

/// See [`ContentChange::excerpt`]. Each array has the part to show, and the part to fold.
#[doc(hidden)]
pub struct Excerpt {
    pub details: [Vec<Line>; 2],
    pub lines: [Vec<String>; 2],
    /// The number of details and lines that are in neither.
    pub omitted: usize,
}

impl<'a> ContentChange<'a> {
    /// A table's changed key, columns, rows and cells, produced on demand. A removed table has none.
    /// A file has one detail if it becomes a template or stops being one, and one if its encoding changes.
    pub fn details(self) -> impl Iterator<Item = Detail> + use<'a> {
        let shown = self.detail_count.min(self.extent.limit(DETAILS_MAX));
        let all = self.tables.details().take(shown).chain(self.file_details());
        all.map(move |detail| self.extent.detail(&detail))
    }

    fn file_details(self) -> impl Iterator<Item = Detail> + use<> {
        let marking = match self.is_template {
            [Some(old), Some(new)] if old != new => Some(Detail::changed("template", old, new)),
            [None, Some(true)] => Some(Detail::added("template", true)),
            _ => None,
        };
        marking
            .into_iter()
            .chain(self.encodings.map(|[old, new]| Detail::changed("encoding", old, new)))
    }

    /// The part that a reader gets, with a table's largest relative changes first. The details and lines that
    /// [`Extent::Brief`] shows are followed by up to `folded_max` more.
    #[doc(hidden)]
    #[must_use]
    pub fn excerpt(self, folded_max: usize) -> Excerpt {
        let limit = self.detail_count.min(DETAILS_MAX + folded_max);
        let mut details =
            if limit > 0 { self.tables.ranked(DETAILS_MAX, limit) } else { Vec::new() };
        details.extend(self.file_details().map(Line::of));
        let mut lines: Vec<_> =
            self.unified.lines(self.extent).take(LINES_MAX + folded_max).collect();
        let omitted = self.detail_count - limit + self.unified.line_count() - lines.len();
        let more_details = details.split_off(details.len().min(DETAILS_MAX));
        let more_lines = lines.split_off(lines.len().min(LINES_MAX));
        Excerpt { details: [details, more_details], lines: [lines, more_lines], omitted }
    }

    /// Returns in full those of the first `count` lines that the extent shortens.
    #[doc(hidden)]
    #[must_use]
    pub fn whole_lines(self, count: usize) -> Vec<String> {
        let both =
            self.unified.lines(Extent::Full).zip(self.unified.lines(self.extent)).take(count);
        both.filter(|(whole, shown)| whole != shown).map(|(whole, _)| whole).collect()
    }

    /// The lines of an added or changed text file's unified diff, produced on demand.
    pub fn diff(self) -> impl Iterator<Item = String> + use<'a> {
        self.unified.lines(self.extent).take(self.extent.limit(LINES_MAX))
    }

    /// The number of details or lines that the [`Extent`] leaves out.
    #[must_use]
    pub fn omitted(self) -> usize {
        self.detail_count.saturating_sub(self.extent.limit(DETAILS_MAX))
            + self.unified.line_count().saturating_sub(self.extent.limit(LINES_MAX))
    }
}

impl Serialize for ContentChange<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("kind", &self.kind)?;
        map.serialize_entry("name", self.name)?;
        map.serialize_entry("action", &self.action)?;
        map.serialize_entry("details", &Streamed(|| self.details()))?;
        if !self.breaks.is_empty() {
            map.serialize_entry("breaks", self.breaks)?;
        }
        map.serialize_entry("totals", &self.totals)?;
        if self.kind == AnyKind::File {
            map.serialize_entry("diff", &Streamed(|| self.diff()))?;
        }
        map.serialize_entry("omitted", &self.omitted())?;
        map.end()
    }
}

/// Serializes an iterator's items without collecting them.
struct Streamed<F>(F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for Streamed<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0())
    }
}
