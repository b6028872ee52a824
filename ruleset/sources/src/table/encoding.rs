//! Decodes text in the encodings that spreadsheet applications save.

use std::borrow::Cow;

use cairn_ruleset::data::Problem;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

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

/// Decodes a file with a declared encoding. A file that was since saved as UTF-8 is read as such, with a warning.
pub(super) fn decode_declared<'a>(
    file: &str,
    bytes: &'a [u8],
    label: &str,
) -> Result<(Decoded<'a>, Option<Problem>), Problem> {
    let encoding = Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
        Problem::error(file, format!("the encoding {label:?} is not known"))
            .help("use a name such as windows-1252, windows-1251, gbk, big5, shift_jis or euc-kr")
    })?;
    let marked = Encoding::for_bom(bytes).map(|(marked, _)| marked);
    let is_legacy = marked.is_none() && encoding != UTF_8 && encoding.is_ascii_compatible();
    if is_legacy
        && !bytes.is_ascii()
        && let Ok(text) = std::str::from_utf8(bytes)
    {
        let warning =
            Problem::error(file, format!("the file is valid UTF-8, so it is not read as {label}"))
                .help(format!("if it is {label}, convert it to UTF-8; then remove `encoding`"));
        return Ok((Decoded { text: text.into(), guessed: None }, Some(warning)));
    }
    // In other encodings, short text is often valid UTF-8 by chance.
    let is_checked = is_legacy && encoding.is_single_byte();
    let is_utf8 = |line: &[u8]| is_checked && !line.is_ascii() && std::str::from_utf8(line).is_ok();
    let warning = bytes.split(|byte| *byte == b'\n').position(is_utf8).map(|index| {
        Problem::error(file, format!("the line looks like UTF-8, but is read as {label}"))
            .at(index as u32 + 1, 0)
            .help("save all lines in one encoding")
    });
    decode(bytes, Some(label)).map(|text| (text, warning)).ok_or_else(|| {
        Problem::error(file, format!("the file is not valid {}", marked.unwrap_or(encoding).name()))
            .help("correct `encoding`, or save the file as UTF-8")
    })
}
