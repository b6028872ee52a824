//! The types of YAML scalars.

use saphyr_parser::{ScalarStyle, Tag};

use super::node::Value;

/// Resolves a scalar of a plain file, where infinities are numbers and an application's tag marks a string.
/// A hexadecimal or octal value of more than 64 bits, such as a hash, is also a string.
pub(super) fn file_scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let is_typed = |tag: &Tag| tag.is_yaml_core_schema() && tag.suffix != "str";
    let integer = |radix| match u64::from_str_radix(&text[2..], radix) {
        Ok(number) => Value::Number(number.to_string()),
        Err(_) => Value::Text(text.to_owned()),
    };
    match text.strip_prefix(['-', '+']).unwrap_or(text) {
        _ if !tag.map_or(style == ScalarStyle::Plain, is_typed) => Value::Text(text.to_owned()),
        ".inf" | ".Inf" | ".INF" => Value::Number(text.replace('.', "")),
        _ if text.starts_with("0x") => integer(16),
        _ if text.starts_with("0o") => integer(8),
        _ => plain_scalar(text),
    }
}

/// Resolves a scalar of data, where an unknown tag could change the meaning.
pub(super) fn data_scalar(
    text: &str,
    style: ScalarStyle,
    tag: Option<&Tag>,
) -> Result<Value, String> {
    let text_value = || Value::Text(text.to_owned());
    match tag {
        Some(tag) if tag.is_yaml_core_schema() => {
            let value = plain_scalar(text);
            match (tag.suffix.as_str(), &value) {
                ("str", _) => Ok(text_value()),
                ("int" | "float", Value::Number(_)) | ("bool", Value::Bool(_)) => Ok(value),
                ("null", Value::Null) => Ok(value),
                (suffix, _) => {
                    let text: String = text.chars().take(40).collect();
                    Err(format!("`{text}` is not a valid `!!{suffix}`"))
                }
            }
        }
        // The non-specific tag `!` forces a string.
        Some(tag) if tag.handle.is_empty() && tag.suffix == "!" => Ok(text_value()),
        Some(tag) => Err(format!("the tag `{tag}` is not known")),
        None if style == ScalarStyle::Plain => Ok(plain_scalar(text)),
        None => Ok(text_value()),
    }
}

/// Resolves a plain scalar by the YAML 1.2 core schema, where `yes` and `1_000` are strings. `.inf` and
/// `.nan` also stay strings, because the language cannot represent them.
pub fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        _ => {}
    }
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix)
            && digits.bytes().all(|b| char::from(b).is_digit(radix))
            && let Ok(number) = u128::from_str_radix(digits, radix)
        {
            return Value::Number(number.to_string());
        }
    }
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (number, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
    let is_valid = digits(whole) && digits(fraction) && whole.len() + fraction.len() > 0;
    match is_valid && !exponent.is_empty() && digits(exponent) {
        true => Value::Number(text.to_owned()),
        false => Value::Text(text.to_owned()),
    }
}
