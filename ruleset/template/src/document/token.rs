//! A flat view of a parsed file, in the same terms for every format.

/// A value with its escapes resolved, or a piece of the structure around it.
pub(crate) struct Token {
    pub(crate) style: Style,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// A key, a name, or the start or end of a collection.
    Structure,
    /// An unquoted value.
    Bare,
    /// Double quotes; in XML, text and attributes.
    Escaped,
    /// Single quotes; in XML, CDATA.
    Literal,
    /// A YAML block scalar.
    Block,
    Comment,
}

impl Style {
    pub(super) fn token(self, text: impl Into<String>) -> Token {
        Token { style: self, text: text.into() }
    }
}
