//! Rule-language values as clients pass them in JSON.

use std::borrow::Cow;

use cairn_types::number;
use serde_json::value::RawValue;

use crate::live::Given;

/// What a client gave for a field, with numbers as their exact text.
///
/// # Errors
/// Says what was found when it is neither boolean, number nor string.
pub fn given(raw: &RawValue) -> Result<Given, String> {
    let text = raw.get();
    match text.as_bytes().first() {
        Some(b't' | b'f') => Ok(Given::Bool(text == "true")),
        Some(b'"') => serde_json::from_str(text).map(Given::Text).map_err(|e| e.to_string()),
        Some(b'-' | b'0'..=b'9') => match number::expand_exponent(text) {
            Some(plain) => Ok(Given::Number(plain)),
            None => Err(format!("{text} is too large or too small")),
        },
        Some(b'n') => Err("null is not a valid value".to_owned()),
        Some(b'{') => Err("an object is not a valid value here".to_owned()),
        _ => Err("an array is not a valid value here".to_owned()),
    }
}

/// As [`given`], but borrows the text of a plain number, or of a string without escapes.
pub(super) fn borrow_given(raw: &RawValue) -> Result<Given<Cow<'_, str>>, String> {
    let text = raw.get();
    if text.bytes().all(|byte| byte.is_ascii_digit() || matches!(byte, b'-' | b'.')) {
        return Ok(Given::Number(text.into()));
    }
    match text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) {
        Some(text) if !text.contains('\\') => Ok(Given::Text(text.into())),
        _ => Ok(given(raw)?.map(|text| text.clone().into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_clients_give_keeps_its_text() {
        let raw = |text: &str| RawValue::from_string(text.to_owned()).unwrap();
        assert_eq!(given(&raw("1.250000")), Ok(Given::Number("1.250000".to_owned())));
        assert_eq!(given(&raw("1e-5")), Ok(Given::Number("0.00001".to_owned())));
        assert_eq!(given(&raw("\"a\\n\"")), Ok(Given::Text("a\n".to_owned())));
        assert_eq!(given(&raw("false")), Ok(Given::Bool(false)));
        for wrong in ["null", "[]", "{}", "1e999"] {
            assert!(given(&raw(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn borrowed_values_equal_copied_ones() {
        for text in ["-1.50", "1e3", "1e999", "true", "null", r#""""#, r#""ä""#, r#""a\"\u0062""#]
        {
            let raw = RawValue::from_string(text.to_owned()).unwrap();
            let borrowed = borrow_given(&raw).map(|value| value.map(ToString::to_string));
            assert_eq!(borrowed, given(&raw), "{text}");
        }
    }
}
