//! Compiler diagnostics as plain data, which the caller renders.

pub use cairn_bundle::problem::line_col;

use crate::lang::Code;

/// A range of bytes in one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    /// Index into [`crate::lang::Checked::files`].
    pub file: u32,
    /// First byte.
    pub start: u32,
    /// One past the last byte.
    pub end: u32,
}

/// Whether a diagnostic stops the build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Compilation fails.
    Error,
    /// Compilation succeeds, but the source is probably wrong.
    Warning,
}

/// A text replacement in a source file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edit {
    /// The bytes to replace.
    pub span: Span,
    /// The replacement text.
    pub text: String,
}

/// An error or warning, with its location, cause and suggested fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// The kind of diagnostic.
    pub code: Code,
    /// Whether the diagnostic fails the build.
    pub severity: Severity,
    /// A one-line description with the actual values and no final period.
    pub message: String,
    /// The primary location.
    pub span: Span,
    /// Secondary locations, each with a short note.
    pub labels: Vec<(Span, String)>,
    /// The reason that the language rejects or warns about this code.
    pub cause: String,
    /// Advice on how to fix the source.
    pub help: String,
    /// A machine-applicable version of `help`, if there is one.
    pub fix: Option<Edit>,
}

impl Diagnostic {
    pub(crate) fn error(code: Code, span: Span, message: impl Into<String>) -> Diagnostic {
        Diagnostic {
            code,
            severity: Severity::Error,
            message: clip(message.into()),
            span,
            labels: Vec::new(),
            cause: String::new(),
            help: String::new(),
            fix: None,
        }
    }

    pub(crate) fn warning(code: Code, span: Span, message: impl Into<String>) -> Diagnostic {
        Diagnostic { severity: Severity::Warning, ..Diagnostic::error(code, span, message) }
    }

    pub(crate) fn label(mut self, span: Span, note: impl Into<String>) -> Diagnostic {
        self.labels.push((span, clip(note.into())));
        self
    }

    pub(crate) fn cause(mut self, cause: impl Into<String>) -> Diagnostic {
        self.cause = clip(cause.into());
        self
    }

    pub(crate) fn help(mut self, help: impl Into<String>) -> Diagnostic {
        self.help = clip(help.into());
        self
    }

    /// Attaches a fix that replaces `span` with `text`.
    pub(crate) fn edit(mut self, span: Span, text: impl Into<String>) -> Diagnostic {
        self.fix = Some(Edit { span, text: text.into() });
        self
    }
}

/// Maximum length of each string in a diagnostic. A quoted name can be as long as its file, and hundreds of
/// diagnostics may quote it.
const TEXT_BYTES_MAX: usize = 1 << 10;

fn clip(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        let mut end = TEXT_BYTES_MAX;
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.push('…');
        text.shrink_to_fit();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{TEXT_BYTES_MAX, clip, line_col};

    #[test]
    fn clip_respects_char_boundaries() {
        for length in [TEXT_BYTES_MAX - 1, TEXT_BYTES_MAX] {
            assert_eq!(clip("a".repeat(length)).len(), length);
        }
        let clipped = clip(format!("a{}", "é".repeat(TEXT_BYTES_MAX)));
        assert_eq!(clipped.len(), TEXT_BYTES_MAX - 1 + '…'.len_utf8());
        assert!(clipped.ends_with("é…"));
    }

    #[test]
    fn lines_and_columns_count_from_one() {
        let text = "ab\ncé=1\n";
        assert_eq!(line_col(text, 0), (1, 1));
        assert_eq!(line_col(text, 2), (1, 3));
        assert_eq!(line_col(text, 3), (2, 1));
        assert_eq!(line_col(text, 5), (2, 2), "inside a character");
        assert_eq!(line_col(text, 6), (2, 3));
        assert_eq!(line_col(text, 999), (3, 1));
    }
}
