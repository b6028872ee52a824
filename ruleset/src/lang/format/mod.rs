//! The source formatter. Only layout changes: the syntax tree and comments of the result are compared with
//! the original's before it is returned.
//!
//! - Indentation is two spaces. Every line ends with `\n`, without trailing whitespace.
//! - Consecutive one-line attributes align their `=` and comments. Nested one-line blocks align their `{`.
//! - One blank line surrounds each multi-line top-level block. Other blank lines are preserved, at most one
//!   in a row.
//! - Line breaks inside brackets are preserved. The brackets then end their lines, lists and calls get a
//!   trailing comma, and objects have one pair per line.

mod read;
mod write;

use super::limits::SOURCE_BYTES_MAX;
use super::syntax::lexer::{Lexer, TokenKind};
use super::syntax::parser::{Parse, parse};
use super::{Code, Diagnostic, Span};

/// The reason that a file cannot be formatted. The file is left unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The file has syntax errors. Spans point into file 0.
    #[error("the file has {}", if .0.len() == 1 { "a syntax error" } else { "syntax errors" })]
    Syntax(Vec<Diagnostic>),
    /// The formatted file would exceed the source size limit.
    #[error("formatted, the file would be {actual_bytes} bytes, limit {SOURCE_BYTES_MAX}")]
    TooLarge {
        /// Size of the formatted file.
        actual_bytes: usize,
    },
    /// A bug in the formatter: the result has a different syntax tree or different comments.
    #[error("the formatted file would not mean the same; please report this file")]
    Unfaithful,
}

/// Returns `text` in the canonical layout. Formatting is idempotent.
///
/// Linear in the text, which is at most [`SOURCE_BYTES_MAX`] bytes. Names and types are not checked, so any
/// file that parses can be formatted.
///
/// # Errors
/// Fails if `text` has syntax errors, or if it or the result is too large.
pub fn format(text: &str) -> Result<String, FormatError> {
    if text.len() > SOURCE_BYTES_MAX {
        let message = format!("the file is {} bytes, limit {SOURCE_BYTES_MAX}", text.len());
        let diagnostic =
            Diagnostic::error(Code::SourceTooLarge, Span { file: 0, start: 0, end: 0 }, message)
                .cause("the compiler's memory and time are bounded")
                .help("split it: all files of a folder make one rule set");
        return Err(FormatError::Syntax(vec![diagnostic]));
    }
    let Parse { tree, errors, .. } = parse(text, 0);
    if !errors.is_empty() {
        return Err(FormatError::Syntax(errors));
    }
    let result = write::file(&read::file(text));
    if result.len() > SOURCE_BYTES_MAX {
        return Err(FormatError::TooLarge { actual_bytes: result.len() });
    }
    let Parse { tree: reparsed, errors, .. } = parse(&result, 0);
    let same = errors.is_empty() && tree.is_equivalent(text, &reparsed, &result);
    if same && comments(text).eq(comments(&result)) {
        Ok(result)
    } else {
        Err(FormatError::Unfaithful)
    }
}

/// Returns a file's comments in order, with normalized whitespace.
fn comments(text: &str) -> impl Iterator<Item = String> + '_ {
    let mut lexer = Lexer::with_comments(text);
    std::iter::from_fn(move || {
        loop {
            let token = lexer.next();
            match token.kind {
                TokenKind::End => return None,
                TokenKind::Comment => {
                    let text = text.get(token.start as usize..token.end as usize);
                    return Some(read::comment(text.unwrap_or("")));
                }
                _ => {}
            }
        }
    })
}
