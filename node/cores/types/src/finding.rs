//! A compiler diagnostic as JSON.

use serde::Serialize;

/// A compiler error or warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The diagnostic code, such as `C0101`.
    pub code: String,
    /// `error` or `warning`.
    pub severity: &'static str,
    pub message: String,
    #[serde(flatten)]
    pub span: SourceSpan,
    /// Related spans, each with a note.
    pub labels: Vec<Label>,
    pub cause: String,
    pub fix: String,
}

/// A secondary span of a [`Finding`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Label {
    #[serde(flatten)]
    pub span: SourceSpan,
    /// The span's relation to the diagnostic.
    pub message: String,
}

/// A range in a source file. Lines and columns start at 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct SourceSpan {
    /// The file, relative to the rule set.
    pub file: String,
    /// Line of the first character.
    pub line: usize,
    /// Column of the first character, in characters.
    pub column: usize,
    pub end_line: usize,
    /// Column after the last character.
    pub end_column: usize,
}
