//! Writes scalars as JSON, for columns with `format = "json"`.

/// Quotes a string, escaping only what JSON requires.
pub(crate) fn string(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => out.extend(c.escape_default()),
            _ if c < ' ' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            _ => out.push(c),
        }
    }
    out + "\""
}

/// Respells YAML's `+1`, `.5` and `1.` for JSON. Returns `None` for leading zeros.
pub(crate) fn number(text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let text = text.trim_start_matches(['-', '+']);
    let (digits, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let zero = |is_needed| if is_needed { "0" } else { "" };
    let parts =
        [sign, zero(digits.starts_with('.')), digits, zero(digits.ends_with('.')), exponent];
    (!matches!(digits.as_bytes(), [b'0', b'0'..=b'9', ..])).then(|| parts.concat())
}
