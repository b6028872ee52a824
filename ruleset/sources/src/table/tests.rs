use std::collections::BTreeSet;
use std::io::{Cursor, Write as _};

use cairn_ruleset::content::{CellType, Column, Kind, TableDef};
use cairn_ruleset::data::{CellKind, TableSpec, read_tables};

use super::*;

/// The rows as `number: column=text …`, with the kind of each cell that is not text; or the error.
fn render(file: &str, bytes: impl AsRef<[u8]>, sheet: Option<&str>) -> String {
    let grid = match parse(file, bytes.as_ref(), sheet) {
        Ok(grid) => grid,
        Err(problem) => return problem.to_string(),
    };
    let rows = grid.rows().map(|row| {
        let cells = row.cells().map(|cell| match cell.kind {
            CellKind::Text => format!(" {}={}", cell.column, cell.text),
            kind => format!(" {}={kind:?}({})", cell.column, cell.text),
        });
        format!("{}:{}", row.number, cells.collect::<String>())
    });
    rows.collect::<Vec<_>>().join(" / ")
}

fn zipped(parts: &[(&str, String)]) -> Vec<u8> {
    let mut archive = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in parts {
        archive.start_file(*name, zip::write::SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

fn xlsx(rows: &str) -> Vec<u8> {
    let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
    let link = |kind: &str, target: &str| {
        format!(
            r#"<Relationships><Relationship Id="r" Type="{kinds}/{kind}" Target="{target}"/></Relationships>"#
        )
    };
    let sheets = r#"<sheets><sheet name="a" sheetId="1" r:id="r"/></sheets>"#;
    let styles = r#"<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="14"/><xf numFmtId="3"/><xf numFmtId="46"/><xf numFmtId="5"/></cellXfs></styleSheet>"#;
    zipped(&[
        ("_rels/.rels", link("officeDocument", "xl/workbook.xml")),
        ("xl/workbook.xml", format!(r#"<workbook xmlns:r="{kinds}">{sheets}</workbook>"#)),
        ("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/a.xml")),
        ("xl/styles.xml", styles.to_owned()),
        ("xl/worksheets/a.xml", format!("<worksheet><sheetData>{rows}</sheetData></worksheet>")),
    ])
}

/// A spreadsheet with one sheet for each pair of attributes and rows.
fn ods(sheets: &[(&str, &str)]) -> Vec<u8> {
    let style = r#"<style:style style:name="h"><style:table-properties table:display="false"/></style:style>"#;
    let sheet = |(attributes, rows): &(&str, &str)| {
        format!("<table:table {attributes}>{rows}</table:table>")
    };
    let sheets: String = sheets.iter().map(sheet).collect();
    let sheets = sheets.replace("<row", "<table:table-row").replace("</row", "</table:table-row");
    let sheets =
        sheets.replace("<cell", "<table:table-cell").replace("</cell", "</table:table-cell");
    zipped(&[(
        "content.xml",
        format!("<a>{style}<office:spreadsheet>{sheets}</office:spreadsheet></a>"),
    )])
}

#[test]
fn delimited_text_keeps_every_character_or_is_refused() {
    for (text, expected) in [
        ("a;b\nx;1,5\ny;2,5", "1: 0=a 1=b / 2: 0=x 1=1,5 / 3: 0=y 1=2,5"),
        ("a,b\nx,1|2|3", "1: 0=a 1=b / 2: 0=x 1=1|2|3"),
        ("sep=;\r\na,b;c", "1: 0=a,b 1=c"),
        ("a, \"b, \"\"c\"\"\" ,,d\n\n \n,e", "1: 0=a 1=b, \"c\" 3=d / 4: 1=e"),
        ("a,b\n\"Big\" sword,5\" nail", "1: 0=a 1=b / 2: 0=\"Big\" sword 1=5\" nail"),
        ("a,b\n\"x\ny\",1\n\"z,2\n", "t.csv:4:1: row 3: a quotation mark is unclosed or misplaced"),
        ("a,b\n\"x,1\n\"y,2\n", "t.csv:2:1: row 2: a quotation mark is unclosed or misplaced"),
        (
            "a,b\n1,\"say \\\"hi\\\"\"",
            "t.csv:2:2: row 2: a quotation mark is unclosed or misplaced",
        ),
    ] {
        assert_eq!(render("t.csv", text, None), expected, "{text}");
    }
}

#[test]
fn lenient_mode_accepts_stray_quotes_only_within_a_line() {
    let read =
        |text: &str| delimited("t.csv", &decode(text.as_bytes(), None).unwrap(), &|_| 0, true);
    for note in [r#""the "big" one""#, r#""12\" blade""#, r#""a, b" c"#, r#" "open"#] {
        let grid = read(&format!("id,note,n\na,{note},1\nb,x,2\n")).unwrap();
        assert_eq!(grid.rows().map(|row| row.width).collect::<Vec<_>>(), [3, 3, 3], "{note}");
    }
    assert!(read("id,note\na,\"Big\nb,x\n").is_err());
    assert!(read("id\tnote\na\t\"Big\nb\t12\"\nc\tx\nd\ty\n").is_err());
}

#[test]
fn xlsx_cells_keep_their_kinds() {
    let rows = r#"<row><c><v>0.30000000000000004</v></c><c s="1"><v>46082</v></c><c t="e"><v>#N/A</v></c>
        <c><f>1+1</f><v/></c><c t="str"><f>""</f><v></v></c><c t="b"><v>1</v></c></row>
        <row r="1048576"><c r="XFD1048576"><v>2</v></c></row>"#;
    assert_eq!(
        render("t.xlsx", xlsx(rows), None),
        "1: 0=Number(0.3) 1=Date(2026-03-01) 2=Error(#N/A) 3=Formula(=) 5=Bool(true) / 1048576: 16383=Number(2)"
    );
}

#[test]
fn xlsx_times_are_hours_minutes_and_seconds() {
    let rows = r#"<row><c s="1"><v>0.333333333333333</v></c><c s="3"><v>-1.5001</v></c></row>"#;
    assert_eq!(render("t.xlsx", xlsx(rows), None), "1: 0=Date(08:00:00) 1=Date(-36:00:08.640)");
}

#[test]
fn a_number_with_separators_in_a_list_column_is_an_error() {
    let xlsx_rows = r#"<row><c><v>101102</v></c></row><row><c s="2"><v>101103</v></c></row>
        <row><c s="4"><v>1200</v></c></row>"#;
    let ods_rows = r#"<row><cell office:value="101102"><text:p>101102</text:p></cell></row>
        <row><cell office:value="101103"><text:p>101,103</text:p></cell></row>"#;
    let folder = tempfile::tempdir().unwrap();
    for (file, bytes) in [("t.xlsx", xlsx(xlsx_rows)), ("t.ods", ods(&[("", ods_rows)]))] {
        std::fs::write(folder.path().join(file), bytes).unwrap();
        let columns = vec![Column::new("ids", CellType::new(Kind::Int).list())];
        let mut spec = TableSpec::new(TableDef::with_key_columns("t", columns, &[]), file);
        spec.first_row = Some(1);
        spec.columns.entry("ids".to_owned()).or_default().position = Some(1);
        let inputs = crate::Folder::new(folder.path());
        let problems = read_tables(&[spec], &inputs, &BTreeSet::new()).remove(0).problems;
        let [one] = &problems[..] else { panic!("{file}: {problems:?}") };
        assert!(!one.is_warning && one.message.contains("`101103` is one number"), "{one}");
    }
}

#[test]
fn ods_cells_keep_their_kinds() {
    let rows = r#"<row>
        <cell><office:annotation><text:p>no</text:p></office:annotation>
          <text:p>a<text:s text:c="2"/><text:span>&amp;&#233;</text:span></text:p> <text:p>b</text:p></cell>
        <cell office:value="0.625" table:number-columns-repeated="2"><text:p>63%</text:p></cell>
        <table:covered-table-cell/><cell office:date-value="2026-03-01"/>
        <cell office:string-value="" calcext:value-type="error"><text:p>#NV</text:p></cell>
        <cell table:formula="of:=1"/><cell table:formula="of:=&quot;&quot;"><text:p/></cell></row>
        <row table:number-rows-repeated="1048000"><cell table:number-columns-repeated="16384"/></row>
        <row><cell table:number-columns-repeated="16000"/><cell office:boolean-value="true"/></row>"#;
    assert_eq!(
        render("t.ods", ods(&[("", rows)]), None),
        "1: 0=a  &é\nb 1=Number(0.625) 2=Number(0.625) 4=Date(2026-03-01) 5=Error(#NV) 6=Formula(=) \
         / 1048002: 16000=Bool(true)"
    );
}

#[test]
fn a_sheet_must_be_named_if_several_are_visible() {
    let row = "<row><cell><text:p>x</text:p></cell></row>";
    let hidden = (r#"table:name="h" table:style-name="h""#, "<row><cell office:value='1'/></row>");
    let sheets = [
        (r#"table:name="empty""#, ""),
        hidden,
        (r#"table:name="a""#, row),
        (r#"table:name="b""#, row),
    ];
    assert_eq!(render("t.ods", ods(&sheets[..3]), None), "1: 0=x");
    assert_eq!(render("t.ods", ods(&sheets), Some("h")), "1: 0=Number(1)");
    assert_eq!(
        render("t.ods", ods(&sheets), None),
        r#"t.ods: the workbook has several sheets: "a", "b""#
    );
    assert_eq!(render("t.ods", ods(&sheets), Some("c")), r#"t.ods: the workbook has no sheet "c""#);
}

#[test]
fn expansion_bombs_are_rejected() {
    let repeated = |rows: u32, columns: u32, content: &str| {
        let cell = format!(
            r#"<cell table:number-columns-repeated="{columns}"><text:p>{content}</text:p></cell>"#
        );
        ods(&[("", &format!(r#"<row table:number-rows-repeated="{rows}">{cell}</row>"#))])
    };
    let aliases = format!("- a: &a {}\n  b: [{}]", "x".repeat(100_000), "*a,".repeat(3_000));
    for (file, bytes, limit) in [
        ("t.ods", repeated(4_000_000_000, 1, "x"), "500000 rows"),
        ("t.ods", repeated(1, 4_000_000_000, "x"), "16384 columns"),
        ("t.ods", repeated(100_000, 1, &"x".repeat(10_000)), "(64 MiB) of text"),
        ("t.ods", repeated(1, 1, r#"<text:s text:c="4000000000"/>"#), "67108864 bytes"),
        ("t.yaml", aliases.into_bytes(), "aliases exceed the limit"),
        ("t.csv", vec![b'x'; SOURCE_BYTES_MAX + 1], "(64 MiB)"),
    ] {
        let message = render(file, bytes, None);
        assert!(message.contains(limit), "{limit}: {message:.200}");
    }
}

#[test]
fn unsupported_files_report_the_cause() {
    let truncated = &xlsx("")[..100];
    for (file, bytes, sheet, cause) in [
        ("t.xlsx", truncated, None, "not a readable workbook"),
        ("t.xlsx", b"a,b", None, "not a readable workbook"),
        ("t.xlsx", b"version https://git-lfs.github.com/spec/v1", None, "Git LFS"),
        ("t.toml", b"a = 1", None, "extension"),
        ("t.csv", b"a,b", Some("a"), "no sheets"),
        ("t.json", b"[{\"a\": \"\xe9\"}]", None, "not valid UTF-8"),
        ("t.yaml", b"- a: 1\n\0- a: 2", None, "t.yaml:2: the line contains a NUL"),
    ] {
        let message = render(file, bytes, sheet);
        assert!(message.contains(cause), "{cause}: {message}");
    }
}
