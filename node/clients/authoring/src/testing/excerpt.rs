//! The source text of a span on one line, for reports.

use cairn_ruleset::lang::{Source, Span};

/// Maximum length of an excerpt. Longer text ends with an ellipsis.
const TEXT_CHARS_MAX: usize = 90;

/// Returns a span's source text with whitespace collapsed.
#[must_use]
pub fn excerpt(sources: &[Source], span: Span) -> String {
    let source = sources.get(span.file as usize).map_or("", |source| &source.text);
    let text = source.get(span.start as usize..span.end as usize).unwrap_or("");
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.chars().count() > TEXT_CHARS_MAX {
        true => line.chars().take(TEXT_CHARS_MAX).chain(['…']).collect(),
        false => line,
    }
}
