//! Source locations for reports.

use std::fmt;

use cairn_ruleset::lang::{Source, Span, line_col};
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Location {
    /// The file's name, relative to the rule folder.
    pub file: String,
    /// 1-based.
    pub line: u32,
}

impl Location {
    /// Returns the location of a span's start.
    #[must_use]
    pub fn of(sources: &[Source], span: Span) -> Location {
        let source = sources.get(span.file as usize);
        Location {
            file: source.map_or_else(String::new, |source| source.name.clone()),
            line: source.map_or(1, |source| line_col(&source.text, span.start).0),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.file, self.line)
    }
}
