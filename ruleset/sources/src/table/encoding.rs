//! Decodes text in the encodings that spreadsheet applications save.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The text of a file.
#[derive(Clone, Debug)]
pub struct Decoded<'a> {
    pub(super) text: Cow<'a, str>,
    /// The encoding, if it was assumed.
    pub(super) guessed: Option<&'static str>,
}

/// Decodes by the byte order mark, or else by `label`, an encoding's name such as `shift_jis`. Without either,
/// the text is UTF-16 or UTF-8 if it is valid as such, and is otherwise assumed to be Windows-1252.
///
/// Returns `None` if the label is unknown, or the bytes are invalid in the marked or named encoding.
#[must_use]
pub fn decode<'a>(bytes: &'a [u8], label: Option<&str>) -> Option<Decoded<'a>> {
    let strictly = |encoding: &'static Encoding| {
        let (text, _, has_errors) = encoding.decode(bytes);
        (!has_errors).then_some(Decoded { text, guessed: None })
    };
    if let Some((marked, _)) = Encoding::for_bom(bytes) {
        return strictly(marked);
    }
    if let Some(label) = label {
        return strictly(Encoding::for_label(label.as_bytes())?);
    }
    // Every other byte of Latin text in UTF-16 is zero, which no 8-bit text has.
    let zeros = |from: usize| bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0).count();
    if bytes.len().is_multiple_of(2) && bytes.contains(&0) {
        for (encoding, from) in [(UTF_16LE, 1), (UTF_16BE, 0)] {
            if 4 * zeros(from) > bytes.len()
                && let Some(decoded) = strictly(encoding)
            {
                return Some(decoded);
            }
        }
    }
    Some(match std::str::from_utf8(bytes) {
        Ok(text) => Decoded { text: text.into(), guessed: None },
        Err(_) => Decoded { text: WINDOWS_1252.decode(bytes).0, guessed: Some("windows-1252") },
    })
}
