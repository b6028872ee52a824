//! Human-readable byte sizes: `512MiB`, `1GiB`.

const UNITS: [(&str, u64); 7] = [
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("kB", 1_000),
    ("B", 1),
];

/// Formats a size in the largest binary unit that it reaches.
pub fn show(bytes: u64) -> String {
    match UNITS[..3].iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) if bytes.is_multiple_of(*unit) => format!("{} {name}", bytes / unit),
        Some((name, unit)) => format!("{}.{} {name}", bytes / unit, bytes % unit * 10 / unit),
        None => format!("{bytes} B"),
    }
}

/// Parses a whole number with a unit.
pub fn parse(text: &str) -> Result<u64, String> {
    let invalid = || format!("`{text}` is not a size; use for example 512MiB or 1GiB");
    let split = text.find(|c: char| !c.is_ascii_digit()).ok_or_else(invalid)?;
    let (number, unit) = text.split_at(split);
    let number: u64 = number.parse().map_err(|_| invalid())?;
    let known = UNITS.iter().find(|(name, _)| name.eq_ignore_ascii_case(unit.trim_start()));
    known.and_then(|(_, bytes)| number.checked_mul(*bytes)).ok_or_else(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_need_a_unit_and_do_not_overflow() {
        assert_eq!(parse("512MiB"), Ok(512 << 20));
        assert_eq!(parse("1 gib"), Ok(1 << 30));
        assert_eq!(parse("2GB"), Ok(2_000_000_000));
        for text in ["", "5", "MiB", "-1MiB", "1.5GiB", "1XB", "99999999999GiB"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
