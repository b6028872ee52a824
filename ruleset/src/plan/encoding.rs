//! Decodes a plain file for its diff. Different bytes always give a different text or encoding.

use std::borrow::Cow;

/// Returns the text and the name of its encoding, or `None` for a binary file.
pub(super) fn decode(bytes: &[u8]) -> Option<(Cow<'_, str>, &'static str)> {
    if let Ok(text) = std::str::from_utf8(bytes)
        && !text.contains('\0')
    {
        return Some((text.into(), "UTF-8"));
    }
    // Without a byte order mark, UTF-16 is recognised by being mostly ASCII.
    let unmarked = |unit: fn([u8; 2]) -> u16, name: &'static str| {
        let text = utf16(bytes, unit)?;
        (4 * text.bytes().filter(u8::is_ascii).count() > bytes.len()).then_some((text, name))
    };
    let (text, name) = match bytes {
        [0xff, 0xfe, rest @ ..] => (utf16(rest, u16::from_le_bytes)?, "UTF-16LE"),
        [0xfe, 0xff, rest @ ..] => (utf16(rest, u16::from_be_bytes)?, "UTF-16BE"),
        _ if bytes.contains(&0) => unmarked(u16::from_le_bytes, "UTF-16LE without BOM")
            .or_else(|| unmarked(u16::from_be_bytes, "UTF-16BE without BOM"))?,
        _ => (bytes.iter().copied().map(char::from).collect(), "Latin-1 (assumed)"),
    };
    let is_binary = text.contains(|c| matches!(c, '\0'..='\x08' | '\x0e'..='\x19'));
    (!is_binary).then_some((text.into(), name))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect()
}
