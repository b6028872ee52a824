//! Turns the bytes of a file into text, in the encodings that editors, shells and spreadsheet applications save.
//!
//! Table sources are read with [`decode`], so its results are part of versions' digests.

use std::borrow::Cow;
use std::io::{self, BufRead, Cursor, Read as _};

use cairn_bundle::bom::without_bom;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The number of bytes from which the encoding of a stream is recognized: a byte order mark, or the start of JSON.
const HEAD_BYTES: u64 = 4;

/// The text of a file.
#[derive(Clone, Debug)]
pub struct Decoded<'a> {
    /// The text, without the byte order mark.
    pub text: Cow<'a, str>,
    encoding: &'static Encoding,
    is_marked: bool,
    is_guessed: bool,
}

impl Decoded<'_> {
    /// The encoding, if it was assumed.
    #[must_use]
    pub fn guessed(&self) -> Option<&'static str> {
        self.is_guessed.then(|| self.encoding.name())
    }

    pub(crate) fn is_utf8(&self) -> bool {
        self.encoding == UTF_8
    }

    /// Describes the encoding. Without a label, different bytes always give a different text or description.
    pub(crate) fn description(&self) -> &'static str {
        match (self.encoding.name(), self.is_marked) {
            _ if self.is_guessed => "windows-1252 (assumed)",
            ("UTF-8", true) => "UTF-8 with BOM",
            ("UTF-16LE", false) => "UTF-16LE without BOM",
            ("UTF-16BE", false) => "UTF-16BE without BOM",
            (name, _) => name,
        }
    }
}

/// Decodes by the byte order mark, or else by `label`, an encoding's name such as `shift_jis`. Without either,
/// the text is UTF-16 or UTF-8 if it is valid as such, and is otherwise assumed to be Windows-1252.
///
/// Returns `None` if the label is unknown, or the bytes are invalid in the marked or named encoding.
#[must_use]
pub fn decode<'a>(bytes: &'a [u8], label: Option<&str>) -> Option<Decoded<'a>> {
    let marked = Encoding::for_bom(bytes).map(|(marked, _)| marked);
    let strictly = |encoding: &'static Encoding| {
        let (text, _, has_errors) = encoding.decode(bytes);
        let is_marked = marked.is_some();
        (!has_errors).then_some(Decoded { text, encoding, is_marked, is_guessed: false })
    };
    match (marked, label) {
        (Some(marked), _) => strictly(marked),
        (None, Some(label)) => strictly(Encoding::for_label(label.as_bytes())?),
        (None, None) => (unmarked_utf16(bytes).chain([UTF_8]).find_map(strictly))
            .or_else(|| Some(assumed(bytes))),
    }
}

/// As [`decode`] without a label, for a text that a person reads. One that belies its byte order mark is still shown.
pub(crate) fn shown(bytes: &[u8]) -> Decoded<'_> {
    decode(bytes, None).unwrap_or_else(|| assumed(bytes))
}

/// Every byte is valid in Windows-1252.
fn assumed(bytes: &[u8]) -> Decoded<'_> {
    let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
    Decoded { text, encoding: WINDOWS_1252, is_marked: false, is_guessed: true }
}

/// The byte orders in which every other byte is mostly zero, as in Latin text in UTF-16 and in no 8-bit text.
fn unmarked_utf16(bytes: &[u8]) -> impl Iterator<Item = &'static Encoding> {
    let is_possible = bytes.len().is_multiple_of(2) && bytes.contains(&0);
    [(UTF_16LE, 1), (UTF_16BE, 0)].into_iter().filter_map(move |(encoding, from)| {
        let zeros = bytes.iter().skip(from).step_by(2).filter(|byte| **byte == 0);
        (is_possible && 4 * zeros.count() > bytes.len()).then_some(encoding)
    })
}

/// The error for bytes that are not Unicode text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("byte {offset} is not UTF-8; the text is neither UTF-8 nor UTF-16")]
pub struct NotUnicode {
    offset: usize,
}

/// As [`decode`], for formats such as JSON, whose text is always Unicode.
///
/// # Errors
/// If the bytes are neither UTF-8 nor UTF-16.
pub fn unicode(bytes: &[u8]) -> Result<Cow<'_, str>, NotUnicode> {
    let decoded = decode(bytes, None).filter(|decoded| !decoded.is_guessed);
    let offset = || bytes.utf8_chunks().next().map_or(0, |chunk| chunk.valid().len());
    decoded.map(|decoded| decoded.text).ok_or_else(|| NotUnicode { offset: offset() })
}

/// Why a line of a stream cannot be read. The message continues the words "line N".
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// The stream failed.
    #[error("cannot be read: {0}")]
    Io(io::Error),
    /// The line exceeds this limit.
    #[error("is longer than {0} bytes")]
    TooLong(u64),
    /// The line is invalid in the stream's encoding, which has this name.
    #[error("is not {0}")]
    Invalid(&'static str),
}

/// As [`unicode`], for a stream of any length. The lines keep their line breaks, and the stream's first bytes
/// decide the encoding of all.
///
/// # Errors
/// If the first bytes cannot be read.
pub fn unicode_lines(
    mut stream: impl BufRead,
    line_bytes_max: u64,
) -> io::Result<impl Iterator<Item = Result<String, LineError>>> {
    let mut head = Vec::new();
    stream.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
    // A terminal reports its end only once.
    let rest = stream.take(if head.len() as u64 == HEAD_BYTES { u64::MAX } else { 0 });
    let marked = Encoding::for_bom(&head).map(|(marked, _)| marked);
    let name = marked.or_else(|| unmarked_utf16(&head).next()).unwrap_or(UTF_8).name();
    let newline: &[u8] = match name {
        "UTF-16LE" => b"\n\0",
        "UTF-16BE" => b"\0\n",
        _ => b"\n",
    };
    let mut stream = Cursor::new(head).chain(rest);
    Ok(std::iter::from_fn(move || {
        let (mut line, mut limited) = (Vec::new(), stream.by_ref().take(line_bytes_max + 1));
        while !(line.ends_with(newline) && line.len().is_multiple_of(newline.len())) {
            match limited.read_until(newline[newline.len() - 1], &mut line) {
                Ok(0) => break,
                Ok(_) => {}
                Err(error) => return Some(Err(LineError::Io(error))),
            }
        }
        if line.len() as u64 > line_bytes_max {
            return Some(Err(LineError::TooLong(line_bytes_max)));
        }
        let text = decode(&line, Some(name)).map(|decoded| without_bom(&decoded.text).to_owned());
        (!line.is_empty()).then(|| text.ok_or(LineError::Invalid(name)))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(bytes: &[u8], line_bytes_max: u64) -> Result<Vec<String>, String> {
        let all = unicode_lines(bytes, line_bytes_max).unwrap();
        all.map(|line| line.map_err(|error| error.to_string())).collect()
    }

    #[test]
    fn a_stream_reads_as_the_whole_file_does() {
        // In UTF-16, these letters have the bytes of a line break at an odd offset.
        let text = "{\"name\": \"\u{a05}\u{100}\u{a05} 😀\"}\r\n\n".repeat(500) + "end";
        let expected = Vec::from_iter(text.split_inclusive('\n').map(str::to_owned));
        for file in [text.clone(), format!("\u{feff}{text}")] {
            let wide =
                |unit: fn(u16) -> [u8; 2]| Vec::from_iter(file.encode_utf16().flat_map(unit));
            for bytes in [file.clone().into_bytes(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)]
            {
                assert_eq!(unicode(&bytes).unwrap(), text);
                assert_eq!(lines(&bytes, 100), Ok(expected.clone()));
            }
        }
    }

    #[test]
    fn other_encodings_and_long_lines_are_errors() {
        assert_eq!(unicode(b"5 \x80"), Err(NotUnicode { offset: 2 }));
        assert_eq!(lines(b"a\n5 \x80\n", 9), Err("is not UTF-8".to_owned()));
        assert_eq!(lines(b"\xff\xfea\0\n\0b", 9), Err("is not UTF-16LE".to_owned()));
        assert_eq!(lines(b"abc\n", 3), Err("is longer than 3 bytes".to_owned()));
        assert_eq!(lines("\u{feff}\u{feff}a".as_bytes(), 9), Ok(vec!["a".to_owned()]));
        assert_eq!(lines(b"abc\n", 4), Ok(vec!["abc\n".to_owned()]));
    }
}
