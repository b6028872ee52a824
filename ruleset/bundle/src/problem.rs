//! Errors and warnings about files that are not rule sources.

use std::fmt;

/// An error or a warning about a table source or a plain file. Displays as `file:line:column: message`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The file, relative to the rule set's folder.
    pub file: String,
    /// The line, or the row of a workbook, from 1; 0 if the problem concerns the whole file.
    pub line: u32,
    /// The column from 1: a sheet's column, or a character of the line in other files; 0 if unknown.
    pub column: u32,
    /// The description, without the file's name.
    pub message: String,
    /// Advice on how to fix it.
    pub help: Option<String>,
    /// Whether the build can proceed.
    pub is_warning: bool,
    /// Whether the warning concerns a source that is read correctly. It does not fail `--deny-warnings`.
    pub is_remark: bool,
}

impl Problem {
    /// An error about a whole file.
    #[must_use]
    pub fn error(file: impl Into<String>, message: impl Into<String>) -> Problem {
        let (file, message) = (file.into(), message.into());
        Problem {
            file,
            line: 0,
            column: 0,
            message,
            help: None,
            is_warning: false,
            is_remark: false,
        }
    }

    /// A warning about a whole file.
    #[must_use]
    pub fn warning(file: impl Into<String>, message: impl Into<String>) -> Problem {
        Problem { is_warning: true, ..Problem::error(file, message) }
    }

    /// Sets the position.
    #[must_use]
    pub fn at(self, line: u32, column: u32) -> Problem {
        Problem { line, column, ..self }
    }

    /// Sets the advice.
    #[must_use]
    pub fn help(self, help: impl Into<String>) -> Problem {
        Problem { help: Some(help.into()), ..self }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        for number in [self.line, self.column].into_iter().take_while(|number| *number > 0) {
            write!(f, ":{number}")?;
        }
        write!(f, ": {}", self.message)
    }
}

impl std::error::Error for Problem {}

/// Returns the 1-based line and column of a byte offset. Columns count characters.
///
/// An offset past the end or inside a character is rounded down. Linear in the offset.
pub fn line_col(text: &str, offset: u32) -> (u32, u32) {
    let mut offset = (offset as usize).min(text.len());
    while !text.is_char_boundary(offset) {
        offset -= 1;
    }
    let before = &text[..offset];
    let line = before.bytes().filter(|byte| *byte == b'\n').count() + 1;
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    // Editors do not count a byte order mark.
    let column = crate::bom::without_bom(&before[start..]).chars().count() + 1;
    (u32::try_from(line).unwrap_or(u32::MAX), u32::try_from(column).unwrap_or(u32::MAX))
}
