//! Positions in a text.

/// An error or a warning. Advice, if any, follows the message after a semicolon.
pub type Finding = (Position, String);

/// A 1-based line and character column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: u32,
    pub column: u32,
}

impl Position {
    pub const START: Position = Position { line: 1, column: 1 };

    pub(super) fn after(self, c: char) -> Position {
        match c {
            '\n' => Position { line: self.line + 1, column: 1 },
            _ => Position { column: self.column + 1, ..self },
        }
    }

    /// The position at the end of `text`, which starts here.
    pub(crate) fn past(self, text: &str) -> Position {
        text.chars().fold(self, Position::after)
    }
}
