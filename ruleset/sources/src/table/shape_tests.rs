//! Reads files on disk with each option of a table.

use std::collections::BTreeSet;

use cairn_ruleset::content::{CellType, Column, Datum, Kind, TableDef};
use cairn_ruleset::data::{ColumnOptions, Rounding, TableSpec, TextFormat, read_tables};

/// A table of text columns. All but the keys are optional.
fn table(names: &[&str], keys: &[usize]) -> TableSpec {
    let columns = names.iter().enumerate().map(|(index, name)| {
        let mut column = Column::new(*name, CellType::new(Kind::Text));
        column.is_optional = !keys.contains(&index);
        column
    });
    TableSpec::new(TableDef::with_key_columns("t", columns.collect(), keys), "")
}

fn options<'a>(spec: &'a mut TableSpec, name: &str) -> &'a mut ColumnOptions {
    spec.columns.entry(name.to_owned()).or_default()
}

/// Reads the files `0.EXTENSION` and so on, and compares the rows followed by the problems.
#[track_caller]
fn check(spec: &TableSpec, extension: &str, files: &[impl AsRef<[u8]>], expected: &[&str]) {
    let (folder, mut spec) = (tempfile::tempdir().unwrap(), spec.clone());
    for (index, bytes) in files.iter().enumerate() {
        spec.more_files.push(format!("{index}.{extension}"));
        std::fs::write(folder.path().join(&spec.more_files[index]), bytes).unwrap();
    }
    spec.from = spec.more_files.remove(0);
    let inputs = crate::Folder::new(folder.path());
    let read = read_tables(&[spec], &inputs, &BTreeSet::new()).remove(0);
    assert_eq!(inputs.into_snapshot().paths().count(), files.len(), "watchers see every file");
    let text = |value: &Datum| match value {
        Datum::Text(text) => text.clone(),
        other => format!("{other:?}"),
    };
    let rows = read.rows.iter().map(|row| row.iter().map(text).collect::<Vec<_>>().join(" "));
    let actual: Vec<_> = rows.chain(read.problems.iter().map(ToString::to_string)).collect();
    assert_eq!(actual, expected);
}

#[test]
fn keys_and_row_numbers_span_all_files() {
    let files = ["a,b\nx,1\nx,2", "a,b", "b,a\n2,x"];
    let mut spec = table(&["a", "b"], &[]);
    check(&spec, "csv", &files, &["x 1 Raw(1)", "x 2 Raw(2)", "x 2 Raw(3)"]);
    let error = "2.csv:2: row 2: a `x`, b `2` is already the key of row 3 of 0.csv";
    check(&table(&["a", "b"], &[0, 1]), "csv", &files, &[error]);

    options(&mut spec, "b").default = Some(Datum::Text("-".into()));
    check(&spec, "csv", &["a\nx", "a,b\ny,"], &["x - Raw(1)", "y - Raw(2)"]);
    check(&spec, "csv", &["a\nx", "a\ny"], &["0.csv:1: no column has the heading `b`"]);
}

#[test]
fn declared_rows_are_skipped() {
    let mut spec = table(&["a", "b"], &[0]);
    (spec.heading_row, spec.first_row, spec.comments) = (Some(2), Some(4), vec!["#".into()]);
    options(&mut spec, "b").position = Some(3);
    let text = "Title\n#var,a\n,text,text,more\n,x,1\n#,\"two\nlines\"\n# so, \"open\n,y,2\n";
    check(&spec, "csv", &[text], &["x 1", "y 2"]);
    let error = "0.csv:9:2: row 8, column `a`: `y` is already the key of row 7";
    check(&spec, "csv", &[format!("{text},y,3")], &[error]);
    check(&spec, "csv", &["a\n\nx"], &["0.csv: row 2 is empty, so it has no headings"]);

    (spec.heading_row, spec.first_row) = (None, Some(1));
    check(&spec, "csv", &["x"], &["0.csv: there are no headings above row 1"]);
    options(&mut spec, "a").position = Some(1);
    let warning = "0.csv:301: row 301: it has only 1 of 3 fields";
    check(&spec, "csv", &["# a, b\n".repeat(300) + "x\ny;;2"], &["x Empty", "y 2", warning]);
    let error = "0.csv:1:1: row 1, column `a`: `#N/A` is a spreadsheet error";
    check(&spec, "csv", &["#N/A,,1"], &[error]);
    let error = "0.csv:1:1: row 1, column `a`: `#SPILL!` looks like a spreadsheet error";
    check(&spec, "csv", &["#SPILL!,,1"], &[error]);
}

#[test]
fn a_rounded_int_column_has_a_decimal_mark() {
    let mut spec = table(&["a", "b"], &[0]);
    spec.def.columns[1].ty = CellType::new(Kind::Int);
    options(&mut spec, "b").round = Some(Rounding::Down);
    check(&spec, "csv", &["a;b\nx;2,5\ny;1,250"], &["x Raw(2)", "y Raw(1)"]);
}

#[test]
fn a_declared_encoding_is_checked() {
    let mut spec = table(&["a"], &[0]);
    spec.encoding = Some("gbk".into());
    check(&spec, "csv", &[b"a\n\xbd\xa3"], &["剑"]);
    check(&spec, "csv", &[b"a\n\xbd"], &["0.csv: the file is not valid GBK"]);
    let warning = "0.csv: the file is valid UTF-8, so it is not read as gbk";
    check(&spec, "csv", &["a\né"], &["é", warning]);
    check(&spec, "json", &["[]"], &["0.json: `encoding` applies only to CSV and TSV"]);
    spec.encoding = Some("ansi".into());
    check(&spec, "csv", &["a"], &["0.csv: the encoding \"ansi\" is not known"]);
}

#[test]
fn nested_values_become_exact_json() {
    let mut spec = table(&["a", "b", "b_y"], &[0]);
    spec.records = vec!["Body".into()];
    options(&mut spec, "b").format = Some(TextFormat::Json);
    let text = "Header: 1\nBody:\n  x: {b: {z: [1.10, +.5, 1.e99, ~, true], y: é\"}}";
    check(&spec, "yaml", &[text], &[r#"x {"z":[1.10,0.5,1.0e99,null,true],"y":"é\""} é""#]);
    check(&spec, "yaml", &["Body: 1"], &["0.yaml:1:7: `Body` is neither a list nor a map"]);
    check(&spec, "csv", &["a"], &["0.csv: `records` applies only to JSON and YAML"]);
}

#[test]
fn flat_maps_and_lists_are_read_by_position() {
    let mut spec = table(&["a", "b"], &[]);
    options(&mut spec, "b").position = Some(2);
    check(&spec, "yaml", &["[x]"], &["Empty x Raw(1)"]);
    options(&mut spec, "a").position = Some(1);
    check(&spec, "json", &[r#"{"menu.quit": "Quit"}"#], &["menu.quit Quit Raw(1)"]);
    let error = "0.yaml: the column `a` has `position = 1`, but a list has no keys";
    check(&spec, "yaml", &["[x]"], &[error]);
    options(&mut spec, "b").format = Some(TextFormat::Json);
    check(&spec, "yaml", &["x: {y: 1}"], &[r#"x {"y":1} Raw(1)"#]);
}

#[test]
fn lost_values_are_warnings() {
    let spec = table(&["a", "b_c"], &[]);
    let warning = "0.csv:2: row 2: it has only 1 of 2 fields";
    check(&spec, "csv", &["a,b_c\nx"], &["x Empty Raw(1)", warning]);
    let warning = "0.csv:2: row 2: the quotation marks after a space are dropped";
    check(&spec, "csv", &["a,b_c\nx, \"y\""], &["x y Raw(1)", warning]);
    let warning = "0.yaml:3:5: this text gets a final line break that the file lacks; end the file \
                   with one, or write `|-`";
    check(&spec, "yaml", &["- a: x\n  b_c: |\n    y"], &["x y\n Raw(1)", warning]);
    check(&spec, "yaml", &["- a: x\n  b_c: |\n    y\n"], &["x y\n Raw(1)"]);
    let warning =
        "0.yaml: columns are not declared and are left out: the map's keys (position 1), `b`";
    let expected = ["Empty Empty Raw(1)", "Empty z Raw(2)", warning];
    check(&spec, "yaml", &["x: {b: 1}\ny: {b: {c: z}}"], &expected);
}

#[test]
fn edits_that_outdate_the_options_are_reported() {
    let mut spec = table(&["a", "b"], &[0]);
    spec.def.columns[1].ty = CellType::new(Kind::Int);
    (spec.first_row, spec.comments) = (Some(3), vec!["#".into()]);
    spec.encoding = Some("latin1".into());
    spec.headings.insert("b".into(), "b".into());
    options(&mut spec, "b").position = Some(2);
    for (bytes, warning) in [
        (
            &b"a,b\nx,1\ny,2"[..],
            "row 2: it looks like data, but is above `first_row` and is left out",
        ),
        (b"a,b\n#,\"\nx,1\n#\"\ny,2", "row 2: its quotes also disable the next line"),
        (b"a,b\n#\xc3\xa9\n#\xe9\ny,2", "the line looks like UTF-8, but is read as latin1"),
    ] {
        check(&spec, "csv", &[bytes], &["y Raw(2)", &format!("0.csv:2: {warning}")]);
    }
    check(&spec, "csv", &["a,c,b"], &["0.csv:1: the heading at position 2 is `c`, not `b`"]);
}
