use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Map, Value, json};

use super::*;
use crate::content::{Cell, chunk};
use crate::contents::Contents;
use crate::data::{FileSet, Files, TableSource};
use crate::emit;
use crate::image::Image;
use crate::import::records_with;
use crate::lang::{self, Options, Source};
use crate::manifest::Provenance;

/// Files by name. A sheet's cells are separated by `|`, so that they need no quotes.
struct Folder<'a>(&'a [(&'a str, &'a str)]);

impl Inputs for Folder<'_> {
    fn table(&self, from: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        self.table_source(&TableSource::new(from, None))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        let (name, text) = self.0.iter().find(|(name, _)| *name == source.from).unwrap();
        Ok(Arc::new(match name.ends_with(".csv") {
            true => Grid::from_rows(name, text.lines().map(|line| line.split('|'))),
            false => records_with(source, text)?,
        }))
    }

    fn files(&self, _: &FileSet) -> Files {
        Files::default()
    }
}

fn proposal(files: &[(&str, &str)]) -> Result<Declaration, Problem> {
    let mut spec = TableSpec::new(TableDef::new("t", Vec::new(), 0), files[0].0);
    spec.more_files = files[1..].iter().map(|(name, _)| (*name).to_owned()).collect();
    spec.records = records_path(files[0].0, files[0].1)?;
    propose(spec, &Folder(files))
}

/// Builds the proposal. Returns its text on one line, the served rows, and the warnings.
fn serve(files: &[(&str, &str)]) -> (String, Vec<Value>, String) {
    fn value(cell: Cell<'_>) -> Value {
        match cell {
            Cell::Empty => Value::Null,
            Cell::Bool(value) => json!(value),
            Cell::Int(value) => json!(value),
            Cell::Decimal(units) if units % 1_000_000 == 0 => json!(units / 1_000_000),
            Cell::Decimal(units) => json!(units as f64 / 1e6),
            Cell::Text(text) => json!(text),
            Cell::List(items) => items.map(value).collect(),
            other => json!(format!("{other:?}")),
        }
    }
    let block = proposal(files).unwrap().text;
    let text = format!("ruleset \"r\" {{\n dialect = 1\n context = \"r@1\"\n}}\n{block}");
    let source = Source { name: "r.rules.hcl".to_owned(), text };
    let compiled = lang::compile(&[source], &Folder(files), Options::default());
    let checked = compiled.tested.checked;
    let findings: String = checked.diagnostics.iter().map(|one| &*one.message).collect();
    let program = checked.program.unwrap_or_else(|| panic!("{block}{findings}"));
    let mut built = emit::bundle(&program, "1.0.0", Provenance::default()).unwrap();
    chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs).unwrap();
    let image =
        Image::open(Contents::of_bundle(&built.manifest, &built.blobs).unwrap().image).unwrap();
    let rows = image.content().table("t").unwrap().rows();
    let rows =
        rows.map(|row| row.cells().map(|(of, cell)| (&of.name, value(cell))).collect::<Value>());
    (block.split_whitespace().collect::<Vec<_>>().join(" "), rows.collect(), findings)
}

#[test]
fn every_shape_is_proposed_and_builds_without_warnings() {
    let story = format!("INTRO|{}\nQUIT|Quit", "Long ago. ".repeat(11));
    for (file, text, row_count, expected) in [
        ("a.csv", "|en|fr\nPLAY|Play|Jouer\nQUIT|Quit|Quitter", 2, r#"key = "column_a""#),
        ("a.csv", "---|Title\nsword|Sword\nbow|Bow", 2, r#"heading = "---""#),
        ("a.csv", "#|name\n1|Rat\n#2|Bat", 1, r##"comments = "#""##),
        ("a.csv", "colour|n\nred|1\n#ff0000|2", 2, r#"key = "colour""#),
        ("a.csv", "id|hp\nint|int\nNumber|Health\n1|10", 1, "heading_row = 1 first_row = 4"),
        ("a.csv", "Name|Flies\nString|Boolean\nRat|false\nBat|true", 2, "first_row = 3"),
        ("a.csv", "Id|Icon\nInt32|Image\n1|rat.png", 1, "first_row = 3"),
        ("a.csv", "id|en|fr\nLIST|List|Liste\nQUIT|Quit|Quitter", 2, r#"key = "id""#),
        ("a.csv", "Rat|rat.png|false\nBat|bat.png|true", 2, "No row looks like headings"),
        ("a.csv", "id|rate\n1|3.9999999", 1, "`rate` is text because"),
        ("a.csv", "item|price\nMap|free\nBow|10", 2, "`price` is text"),
        ("a.csv", "id|price\n1|4.99\n2|2.50", 2, "type = decimal"),
        ("a.csv", "id|since\n1|1.9\n2|1.10", 2, "`1.10` may not be meant as decimal"),
        ("a.csv", "id|price\n1|1.500\n2|2", 2, "`1.500` may not be meant as decimal"),
        ("a.csv", "id|hp\nrat|none\nbat|10", 2, "`hp` is text"),
        ("a.csv", "##var|id|a|\n##type|int|list|\n|1|2|3\n##|2|2|3", 1, "position = 4"),
        ("a.csv", "// Jobs\nKNIGHT|4\nMAGE|4", 2, r#"first_row = 1 comments = "//""#),
        ("a.csv", "class|level|hp\nmage|1|1\nmage|2|2\nmonk|1|3", 3, r#"key = ["class", "level"]"#),
        ("a.csv", "a_id|b_id|name\n1|1|x\n1|2|y", 2, r#"key = ["a_id", "b_id"]"#),
        ("a.csv", "kind|description|hp\na|Small|1\na|Large|2", 2, "key = []"),
        ("a.csv", "price|kind\n1|a\n2|a", 2, "key = []"),
        ("a.csv", "id|lang|on\n1|no|yes", 1, "as bool. # The column `on` reads `yes` as bool"),
        ("a.csv", "PLAY|Play\nQUIT|Quit", 1, "If it is data, declare `first_row = 1`"),
        ("a.csv", story.as_str(), 2, "No row looks like headings"),
        ("a.yml", "- {id: 1, is: {boss: true, boss: true}}", 1, r#"heading = "is.boss""#),
        ("a.csv", "id|at\n1|2026-12-24 18:00", 1, "needs a `time_zone`"),
        ("a.csv", "id|at||\n|x|y|z\n1|2|3|4", 1, "heading_row = 1 first_row = 3"),
        ("a.csv", "id|x|x\n1|2|3", 1, r#"heading = "x" position = 3"#),
        ("a.csv", "id|xp\nany|none\n1|2", 1, "is skipped: `any, none`"),
        ("a.csv", "id|xp\n7|1\n7|2", 2, "`7` is repeated"),
        ("a.csv", "id|range\n1|30m", 1, "`30m` may not be meant as duration"),
        ("a.csv", "id|x\n1|0.12345678\n2|1", 2, "`round = "),
        ("a.yml", "Body: [{Id: 1}]\nFooter: {Imports: [{a: 1}, {a: 2}]}", 1, r#"records = "Body""#),
        ("a.json", r#"{"data": {"mobs": [{"id": 1}]}}"#, 1, r#"records = ["data", "mobs"]"#),
        ("a.yml", "rat: {drops: [{id: 1}]}\nbat: {hp: 2}", 2, r#"format = "json""#),
        ("a.json", r#"{"play": "Jouer", "quit": "Quitter"}"#, 2, "position = 2"),
    ] {
        let (block, rows, warnings) = serve(&[(file, text)]);
        assert!(block.contains(expected), "{expected} is not in {block}");
        assert_eq!((rows.len(), &*warnings), (row_count, ""), "{block}");
    }
}

#[test]
fn a_first_row_that_is_unlike_its_columns_is_a_warning_whatever_its_words() {
    for text in
        ["nom|image|vole\nNom|Fichier|Drapeau\nRat|a.png|true", "id|en\nString|String\nQUIT|Quit"]
    {
        let (block, _, warnings) = serve(&[("a.csv", text)]);
        assert!(warnings.contains("row 2: ") && warnings.contains("is unlike the rows"), "{block}");
    }
}

#[test]
fn the_first_row_is_spelled_as_it_is_served() {
    let row =
        proposal(&[("a.csv", "id|note|on|rate\nrat||yes|25%\nbat|x|no|5%")]).unwrap().first_row;
    assert!(row.iter().map(|(_, value)| value).eq(["\"rat\"", "null", "true", "0.25"]), "{row:?}");
}

#[test]
fn every_column_with_a_failed_formula_is_named_in_a_warning() {
    let text = format!("id|a|b|c|d|e|f|g|h|i|j|k\n1{}", "|#N/A".repeat(11));
    let (block, _, warnings) = serve(&[("a.csv", &text)]);
    assert!(block.contains("`k` is left out because in line 2, `#N/A` is"), "{block}");
    assert!(warnings.ends_with("`j`, `k`"), "{warnings}");
}

#[test]
fn fields_follow_the_column_of_map_keys() {
    let grid = crate::import::records("a.yml", "rat: {hp: 1, xp: 2}").unwrap();
    assert_eq!(grid.row(0).cells().map(|cell| cell.column).collect::<Vec<_>>(), [0, 1, 2]);
}

#[test]
fn types_and_keys_hold_for_all_files() {
    let (block, rows, _) = serve(&[("a.csv", "id|hp\n1|5"), ("b.csv", "hp|id\n0.5|1")]);
    assert!(block.contains(r#"from = ["a.csv", "b.csv"] key = []"#), "{block}");
    assert_eq!(rows[1]["hp"], 0.5);
}

#[test]
fn refusals_name_the_cause() {
    for (files, cause) in [
        (&[("a.yml", "Header: {Version: 1}\nFooter: {Imports: [{a: 1}]}")][..], "no records"),
        (&[("a.csv", "id|cost\n#see the other file|")], "no rows"),
        (&[("a.csv", "ID|Name\nint32|string\nIndex:true|\nNumber|Title")], "no rows"),
        (&[("a.csv", "##column|##type\nx|int")], "records are columns"),
        (&[("a.csv", "##|orientation=c\nx|int")], "records are columns"),
        (&[("a.csv", "id\n1"), ("b.csv", "id\nint\n2")], "another row"),
        (&[("a.csv", "id|x|x\n1|2|3"), ("b.csv", "x|x|id\n1|2|3")], "differs between"),
    ] {
        assert!(proposal(files).unwrap_err().message.contains(cause), "{cause}");
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    let text =
        "[1-9][0-9]{0,2}([,. ][0-9]{2,3}){0,3}|[0+-]0?[0-9]|[1-9](m|h|e3)|true|#N/A|[a-c剑]{1,3}";
    let scalar = prop_oneof![
        5 => text.prop_map(Value::from),
        2 => (-9..999).prop_map(Value::from),
        2 => prop::sample::select(vec![json!(null), json!(false), json!(0.5), json!(0.12345678)]),
    ];
    scalar.prop_recursive(2, 4, 2, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 1..3).prop_map(Value::from),
            prop::collection::btree_map("[xy]", inner, 1..3).prop_map(Value::from_iter),
        ]
    })
}

fn spelling(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Whether `row` has the value in the column `name`, or in the columns of its fields.
fn is_served(row: &Value, name: &str, value: &Value) -> bool {
    let has_fields = |fields: &Map<String, Value>| {
        fields.iter().all(|(field, value)| is_served(row, &format!("{name}_{field}"), value))
    };
    value.is_null()
        || row[name] == *value
        || row[name].as_str() == Some(&value.to_string())
        || value.as_object().is_some_and(has_fields)
}

proptest! {
    #[test]
    fn every_cell_is_served_or_named_in_a_warning(
        records in prop::collection::vec([any_value(), any_value(), any_value()], 1..4),
        has_key in any::<bool>(),
    ) {
        let (mut csv, mut yaml, mut list) = ("id|hp|a|b|c\n".to_owned(), "items:\n".to_owned(), Vec::new());
        for (index, [a, b, c]) in records.iter().enumerate() {
            let id = if has_key { index } else { 0 };
            // `hp` keeps the other columns out of the key, so the rows stay in order.
            list.push(format!(r#"{{"id": {id}, "hp": 1, "a": {a}, "b": {b}, "c": {c}}}"#));
            yaml += &format!("- id: {id}\n  hp: 1\n  a: {a}\n  b: {b}\n  c: {c}\n");
            csv += &format!("{id}|1|{}|{}|{}\n", spelling(a), spelling(b), spelling(c));
        }
        for (file, text) in [("t.csv", csv), ("t.yaml", yaml), ("t.json", format!("[{}]", list.join(",")))] {
            let (block, rows, warnings) = serve(&[(file, &text)]);
            prop_assert_eq!(rows.len(), records.len());
            for (row, record) in rows.iter().zip(&records) {
                for (name, value) in ["a", "b", "c"].into_iter().zip(record) {
                    let is_kept = is_served(row, name, value)
                        || (file == "t.csv" && spelling(&row[name]) == spelling(value))
                        || (file == "t.csv" && row[name].as_f64().is_some_and(|number| spelling(value).parse() == Ok(number)));
                    let is_named = row.get(name).is_none() && warnings.contains(&quoted(name));
                    prop_assert!(is_kept || is_named, "{value} is not in {row}: {block}");
                }
            }
        }
    }
}
