//! The byte order mark, with which some Windows programs begin a UTF-8 file.

/// The mark.
pub const BOM: &str = "\u{feff}";

/// Removes the marks at the start of a text.
#[must_use]
pub fn without_bom(text: &str) -> &str {
    &text[text.len() - bytes_without_bom(text.as_bytes()).len()..]
}

/// As [`without_bom`], for bytes that may not be UTF-8.
#[must_use]
pub fn bytes_without_bom(mut bytes: &[u8]) -> &[u8] {
    while let Some(rest) = bytes.strip_prefix(BOM.as_bytes()) {
        bytes = rest;
    }
    bytes
}
