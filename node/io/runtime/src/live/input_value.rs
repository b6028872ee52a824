//! Rule-language values as clients pass them in JSON.

use std::borrow::Cow;

use cairn_types::number;
use serde_json::value::RawValue;

use crate::live::InputValue;

/// Parses a field's value, keeping numbers as their exact text.
///
/// # Errors
/// Returns a message if the value is not a boolean, a number in range or a string.
pub fn parse_input(raw: &RawValue) -> Result<InputValue, String> {
    let text = raw.get();
    match text.as_bytes().first() {
        Some(b't' | b'f') => Ok(InputValue::Bool(text == "true")),
        Some(b'"') => serde_json::from_str(text).map(InputValue::Text).map_err(|e| e.to_string()),
        Some(b'-' | b'0'..=b'9') => match number::expand_exponent(text) {
            Some(plain) => Ok(InputValue::Number(plain)),
            None => Err(format!("{text} is too large or too small")),
        },
        Some(b'n') => Err("null is not a valid value".to_owned()),
        Some(b'{') => Err("an object is not a valid value here".to_owned()),
        _ => Err("an array is not a valid value here".to_owned()),
    }
}

/// Like [`parse_input`], but borrows the text of a plain number, or of a string without escapes.
pub(super) fn borrow_input(raw: &RawValue) -> Result<InputValue<Cow<'_, str>>, String> {
    let text = raw.get();
    if text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'.')) {
        return Ok(InputValue::Number(text.into()));
    }
    match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(InputValue::Text(text.into())),
        _ => Ok(parse_input(raw)?.map(|text| text.clone().into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_exact_text() {
        let raw = |text: &str| RawValue::from_string(text.to_owned()).unwrap();
        assert_eq!(parse_input(&raw("1.250000")), Ok(InputValue::Number("1.250000".to_owned())));
        assert_eq!(parse_input(&raw("1e-5")), Ok(InputValue::Number("0.00001".to_owned())));
        assert_eq!(parse_input(&raw("\"a\\n\"")), Ok(InputValue::Text("a\n".to_owned())));
        assert_eq!(parse_input(&raw("false")), Ok(InputValue::Bool(false)));
        for invalid in ["null", "[]", "{}", "1e999"] {
            assert!(parse_input(&raw(invalid)).is_err(), "{invalid}");
        }
    }

    #[test]
    fn borrowed_values_equal_copied_ones() {
        for text in ["-1.50", "1e3", "1e999", "true", "null", r#""""#, r#""ä""#, r#""a\"\u0062""#]
        {
            let raw = RawValue::from_string(text.to_owned()).unwrap();
            let borrowed = borrow_input(&raw).map(|value| value.map(ToString::to_string));
            assert_eq!(borrowed, parse_input(&raw), "{text}");
        }
    }
}
