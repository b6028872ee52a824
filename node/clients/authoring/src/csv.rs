//! CSV output for spreadsheets.

use cairn_ruleset::import::sheet::guarded;
use cairn_types::failure::Failure;

/// Encodes rows as CSV. To prevent formula injection, text that could start a formula is prefixed with an
/// apostrophe, also after characters that other locales treat as separators.
pub(super) fn text(head: &[&str], rows: &[Vec<String>], separator: u8) -> Result<String, Failure> {
    let failed =
        |reason: String| Failure::internal(format!("cannot encode the rows as CSV: {reason}"));
    let mut writer = csv::WriterBuilder::new().delimiter(separator).from_writer(Vec::new());
    writer.write_record(head).map_err(|error| failed(error.to_string()))?;
    for row in rows {
        let cells = row.iter().map(|cell| escape_formula(cell));
        writer.write_record(cells).map_err(|error| failed(error.to_string()))?;
    }
    let bytes = writer.into_inner().map_err(|error| failed(error.to_string()))?;
    let text = String::from_utf8(bytes).map_err(|error| failed(error.to_string()))?;
    // Without a byte order mark, Excel assumes the locale's legacy code page.
    Ok(if text.is_ascii() { text } else { format!("{}{text}", cairn_types::text::BOM) })
}

/// Formats a number rounded to nine decimals, which hides floating-point noise.
pub(super) fn number(value: f64) -> String {
    ((value * 1e9).round() / 1e9).to_string()
}

fn escape_formula(cell: &str) -> String {
    if cell.parse::<f64>().is_ok_and(f64::is_finite) { cell.to_owned() } else { guarded(cell) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_quoted_and_formulas_escaped() {
        let row = |cells: [&str; 2]| cells.map(str::to_owned).to_vec();
        let rows = [row(["=1+1", "-0.5"]), row(["a, \"b\"", "@x"])];
        let expected = "Item,Weight\n'=1+1,-0.5\n\"a, \"\"b\"\"\",'@x\n";
        assert_eq!(text(&["Item", "Weight"], &rows, b',').unwrap(), expected);
        let cut = text(&["Item"], &[vec!["x;=1+1;\"@y".to_owned()]], b'\t').unwrap();
        assert_eq!(cut, "Item\n\"x;'=1+1;'\"\"@y\"\n");
        assert_eq!(text(&["金币"], &[], b',').unwrap(), "\u{feff}金币\n");
    }
}
