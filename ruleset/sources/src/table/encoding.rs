//! Checks a table source against its declared `encoding`.

use cairn_ruleset::data::Problem;
use cairn_ruleset::encoding::{Decoded, decode};
use encoding_rs::{Encoding, UTF_8};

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
        && let Some(text) = decode(bytes, Some(UTF_8.name()))
    {
        let warning =
            Problem::error(file, format!("the file is valid UTF-8, so it is not read as {label}"))
                .help(format!("if it is {label}, convert it to UTF-8; then remove `encoding`"));
        return Ok((text, Some(warning)));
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
