use super::cell::{CellParser, Suspicion, check_identifier, format_raw};
use super::{CellKind, ColumnOptions, Grid, Layout, Rounding, TextFormat};
use crate::content::{Cell, CellType, Datum, Kind};

/// The error, the kind of suspicion or else the value of a cell whose format has thousands separators.
fn read(ty: &CellType, options: &ColumnOptions, kind: CellKind, text: &str) -> String {
    let mut grid = Grid::new("t", Layout::Delimited(','));
    grid.start_row(1, 1);
    grid.push(0, kind, text).unwrap();
    grid.mark_grouped(1, 0);
    let cell = grid.row(0).cell(0).unwrap();
    let parser = CellParser::new(&grid, ty, std::iter::once(cell)).with_options(options);
    match (parser.parse(cell), parser.suspicion(cell)) {
        (Err(error), _) => error.message,
        (_, Some(Suspicion::Misread(_))) => "misread".to_owned(),
        (_, Some(Suspicion::Unusual(_))) => "unusual".to_owned(),
        (Ok(Datum::Raw(raw)), _) => format_raw(&ty.kind, raw),
        (Ok(Datum::Text(text)), _) => text,
        (Ok(other), _) => format!("{other:?}"),
    }
}

#[test]
fn rounding_is_exact_and_symmetric() {
    for (kind, text, expected) in [
        (Kind::Int, "2,5", "3 2 3"),
        (Kind::Int, "-2.500", "-3 -2 -3"),
        (Kind::Int, "7.0", "7 7 7"),
        (Kind::Int, "0.49999999999999999999", "0 0 1"),
        (Kind::Int, "-5.55111512312578E-17", "0 0 -1"),
        (Kind::Decimal, "33.33335%", "0.333334 0.333333 0.333334"),
    ] {
        let values = [Rounding::Nearest, Rounding::Down, Rounding::Up].map(|mode| {
            let options = ColumnOptions { round: Some(mode), ..Default::default() };
            read(&CellType::new(kind.clone()), &options, CellKind::Text, text)
        });
        assert_eq!(values.join(" "), expected, "{text}");
    }
}

#[test]
fn local_times_must_be_unambiguous() {
    let options = ColumnOptions { time_zone: Some("Europe/Paris".into()), ..Default::default() };
    for (text, expected) in [
        ("2026-12-24", "2026-12-23T23:00:00"),
        ("2026-07-01 18:00", "2026-07-01T16:00:00"),
        ("2026-07-01T18:00:01.251", "2026-07-01T16:00:01.251"),
        ("2026-10-25T02:30:00+01:00", "2026-10-25T01:30:00"),
        ("2026-10-25 02:30", "occurs twice in Europe/Paris"),
        ("2026-03-29 02:30", "does not exist in Europe/Paris"),
        ("2026-07-01 18:00:00.0001", "more precise"),
        ("01-02-03", "not an instant"),
        ("12:00:00", "not an instant"),
    ] {
        for kind in [CellKind::Text, CellKind::Date] {
            let found = read(&CellType::new(Kind::Instant), &options, kind, text);
            assert!(found.contains(expected), "{text}: {found}");
        }
    }
}

#[test]
fn formats_convert_values_to_text() {
    for (format, kind, text, expected) in [
        (TextFormat::Raw, CellKind::Number, "1.20", "1.20"),
        (TextFormat::Raw, CellKind::Text, "#N/A", "#N/A"),
        (TextFormat::Raw, CellKind::Error, "#N/A", "`#N/A` is a spreadsheet error"),
        (TextFormat::Json, CellKind::Number, "+.5", "0.5"),
        (TextFormat::Json, CellKind::Text, "é\n\"\0", r#""é\n\"\u0000""#),
        (TextFormat::Json, CellKind::List, "[1]", "[1]"),
        (TextFormat::Json, CellKind::Text, "[1]", "misread"),
    ] {
        let options = ColumnOptions { format: Some(format), ..Default::default() };
        assert_eq!(read(&CellType::new(Kind::Text), &options, kind, text), expected);
    }
}

#[test]
fn damaged_cells_are_suspected_unless_raw() {
    let raw = ColumnOptions { format: Some(TextFormat::Raw), ..Default::default() };
    for (is_list, kind, misread, unusual, intact) in [
        (false, CellKind::Text, "#ERROR! #SPILL! Err:502", "", "#FF0000 #1! (Fire,Ice)"),
        (
            false,
            CellKind::Text,
            "7.65612E+16 7,65612E+16 1E+11 1.8E+19",
            "-1E+12 1.5E+20",
            "1E+05 1E234 1.xE+16 12E+16",
        ),
        (true, CellKind::Text, "(Fire,Ice) (a|b) ()", "(none) (a),(b)", "Fire,Ice(2) [(a)]"),
        (true, CellKind::Number, "101102103 1200", "", "101"),
    ] {
        let mut ty = CellType::new(Kind::Text);
        ty.is_list = is_list;
        let suspicion = |options: &ColumnOptions, text: &str| {
            let found = read(&ty, options, kind, text);
            ["misread", "unusual"].into_iter().find(|word| *word == found)
        };
        for (texts, expected) in
            [(misread, Some("misread")), (unusual, Some("unusual")), (intact, None)]
        {
            for text in texts.split_whitespace() {
                assert_eq!(suspicion(&ColumnOptions::default(), text), expected, "{text}");
                assert_eq!(suspicion(&raw, text), None, "{text}");
            }
        }
    }
}

#[test]
fn hindi_and_thai_are_valid_keys_and_print_unescaped() {
    for text in ["हिन्दी में", "น้ำแข็ง", "it's"] {
        assert!(check_identifier(text).is_ok() && crate::value::is_id(text), "{text}");
        assert_eq!(Cell::Text(text).to_string(), format!("\"{text}\""));
    }
    let hidden = "a\"\\\n\u{1b}\u{202e}\u{61c}\u{200b}\u{a0}e\u{301}\u{fe0f}";
    assert_eq!(Cell::Text(hidden).to_string(), format!("{hidden:?}"));
}
