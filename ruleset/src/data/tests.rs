use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::content::{CellType, Column, Datum, Kind, ROWS_MAX, Reference, TableDef};
use crate::ir::EnumDef;

struct Grids(Vec<(&'static str, Grid)>);

impl Inputs for Grids {
    fn table(&self, from: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        let found = self.0.iter().find(|(name, _)| *name == from);
        found
            .map(|(_, grid)| Arc::new(grid.clone()))
            .ok_or_else(|| Problem::error(from, "not found"))
    }

    fn files(&self, _: &FileSet) -> Files {
        Files::default()
    }
}

fn column(name: &str, kind: Kind) -> Column {
    Column::new(name, CellType::new(kind))
}

fn spec(name: &str, columns: Vec<Column>) -> TableSpec {
    TableSpec::new(TableDef::new(name, columns, 0), format!("{name}.csv"))
}

fn sheet(text: &str) -> Grid {
    Grid::from_rows("t.csv", text.lines().map(|line| line.split(',')))
}

fn read(columns: Vec<Column>, grid: Grid) -> TableRows {
    read_tables(&[spec("t", columns)], &Grids(vec![("t.csv", grid)]), &BTreeSet::new()).remove(0)
}

fn messages(table: &TableRows) -> Vec<String> {
    table.problems.iter().map(Problem::to_string).collect()
}

/// The first cell's value or error, in a column of these cells.
fn parse_first_cell(layout: &Layout, ty: &CellType, cells: &[(CellKind, &str)]) -> String {
    let mut grid = Grid::new("t.csv", layout.clone());
    for (number, (kind, text)) in (1..).zip([&(CellKind::Text, "v")].into_iter().chain(cells)) {
        grid.start_row(number, number);
        let key = if number == 1 { "id".to_owned() } else { number.to_string() };
        grid.push(0, CellKind::Text, &key).unwrap();
        grid.push(1, *kind, text).unwrap();
    }
    let table = read(vec![column("id", Kind::Int), Column::new("v", ty.clone())], grid);
    match table.problems.first() {
        Some(problem) => problem.message.split_once("`v`: ").unwrap().1.to_owned(),
        None => format!("{:?}", table.rows[0][1]).replace("Raw", "").replace("Text", ""),
    }
}

/// Checks cells of a comma-separated file against their value or a part of their error.
fn check(ty: &CellType, cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        let actual = parse_first_cell(&Layout::Delimited(','), ty, &[(CellKind::Text, text)]);
        assert!(actual.contains(expected), "{ty} {text:?}: {actual}");
    }
}

#[test]
fn numbers_are_exact_or_refused() {
    check(
        &CellType::new(Kind::Int),
        &[
            ("-9223372036854775808", "(-9223372036854775808)"),
            ("9223372036854775808", "too large"),
            (" 12.0 ", "(12)"),
            ("1\u{a0}500", "(1500)"),
            ("1,500,000", "(1500000)"),
            ("1e3", "(1000)"),
            ("1,500", "ambiguous"),
            ("1.000", "ambiguous"),
            ("1.5", "not a whole number"),
            ("200%", "not a whole number"),
            ("0eggs", "not a whole number"),
            ("1e-9223372036854775808", "not a whole number"),
            ("1 2", "not a whole number"),
            ("1.23457E+11", "lost digits"),
            ("#DIV/0!", "spreadsheet error"),
            ("", "missing"),
        ],
    );
    check(
        &CellType::new(Kind::Decimal),
        &[
            ("9223372036854.775807", "(9223372036854775807)"),
            ("1.125", "(1125000)"),
            ("1,25", "(1250000)"),
            ("1.234,5", "(1234500000)"),
            ("62.5 %", "(625000)"),
            ("1,500", "ambiguous"),
            ("0.1234567", "7 decimals, limit 6"),
            ("NaN", "not a number"),
        ],
    );
    check(
        &CellType::new(Kind::Decimal).within(0, 1_500_000),
        &[("1.5", "(1500000)"), ("1.500001", "`1.500001` is outside the range 0 to 1.5")],
    );
}

#[test]
fn the_other_cells_of_a_column_decide_its_decimal_mark() {
    for (cells, expected) in [
        (&["1,125", "0,5"][..], "(1125000)"),
        (&["1.125", "0.5"], "(1125000)"),
        (&["1.125"], "ambiguous"),
        (&["1.125", "0,5"], "ambiguous"),
        (&["1,125", "0.5"], "ambiguous"),
        (&["1,125", "0,5", "0.5"], "ambiguous"),
    ] {
        let cells: Vec<_> = cells.iter().map(|text| (CellKind::Text, *text)).collect();
        let actual =
            parse_first_cell(&Layout::Delimited(';'), &CellType::new(Kind::Decimal), &cells);
        assert!(actual.contains(expected), "{cells:?}: {actual}");
    }
}

#[test]
fn non_numeric_types_parse() {
    check(&CellType::new(Kind::Bool), &[("TRUE", "(1)"), ("No", "(0)"), ("2", "not a bool")]);
    check(&CellType::new(Kind::Duration), &[("1m30s", "(90000)"), ("90", "not a duration")]);
    check(
        &CellType::new(Kind::Instant),
        &[
            ("1970-01-01 01:00:01+01:00", "(1000)"),
            ("1970-01-01T00:00:00.0001Z", "more precise"),
            ("2026-01-02", "not an instant"),
        ],
    );
    let values = vec!["rare".to_owned(), "very_rare".to_owned()];
    check(
        &CellType::new(Kind::Enum(EnumDef { name: "rarity".to_owned(), values })),
        &[("Very Rare", "(1)"), ("rare+", "not a value of the enum `rarity`")],
    );
    check(
        &CellType::new(Kind::Symbol),
        &[
            ("a\u{200b}", r"`a\u{200b}` is not a symbol"),
            ("a\u{a0}b", "invisible"),
            ("e\u{301}", "separate character"),
            ("é b", r#"("é b")"#),
        ],
    );
    check(&CellType::new(Kind::Text), &[("a\r\nb", r#"("a\nb")"#), ("a\0", "NUL")]);
}

#[test]
fn ambiguous_lists_are_rejected() {
    check(
        &CellType::new(Kind::Int).within(0, 999).list(),
        &[
            ("", "List([])"),
            ("[]", "List([])"),
            ("1,2,3", "[(1), (2), (3)]"),
            ("1, 500", "[(1), (500)]"),
            ("[1,500]", "[(1), (500)]"),
            ("1|2", "[(1), (2)]"),
            ("1,500", "ambiguous"),
            ("1,500, 2", "ambiguous"),
            ("100 200", "space inside"),
            ("1;;2", "empty item"),
            ("1; 1000", "`1000` is outside"),
        ],
    );
    check(
        &CellType::new(Kind::Decimal).list(),
        &[
            ("0,5; 2", "[(500000), (2000000)]"),
            ("0.5,1.125", "[(500000), (1125000)]"),
            ("1,5", "ambiguous"),
            ("1.234,5", "ambiguous"),
        ],
    );
    check(
        &CellType::new(Kind::Text).list(),
        &[
            ("a b\nc", r#"[("a b"), ("c")]"#),
            (r#"["a, b", 'c', d]"#, r#"[("a, b"), ("c"), ("d")]"#),
            ("a, b; c", "more than one kind"),
            (r#""a", "b""#, "quoted item"),
            (r#"["a\n"]"#, "not a valid list"),
            ("[a] b, [c]", "not a valid list"),
        ],
    );
}

#[test]
fn cells_that_a_spreadsheet_changed_are_refused() {
    for (kind, cell, expected) in [
        (Kind::Text, (CellKind::Number, "1001"), r#"("1001")"#),
        (Kind::Text, (CellKind::Number, "1.1"), "is a number, not text"),
        (Kind::Text, (CellKind::Bool, "true"), "is a boolean, not text"),
        (Kind::Text, (CellKind::Date, "2026-03-01"), "spreadsheet date"),
        (Kind::Instant, (CellKind::Date, "2026-03-01T00:00:00"), "spreadsheet date"),
        (Kind::Text, (CellKind::Formula, "="), "no saved result"),
        (Kind::Int, (CellKind::Number, "1234567890123450000"), "15 digits"),
        (Kind::Decimal, (CellKind::Number, "1.125"), "(1125000)"),
    ] {
        let actual =
            parse_first_cell(&Layout::Workbook("a".to_owned()), &CellType::new(kind), &[cell]);
        assert!(actual.contains(expected), "{cell:?}: {actual}");
    }
}

#[test]
fn headings_and_rows_are_checked() {
    for (text, expected) in [
        (
            "Weapons\n\nMax HP,ID\n1,a\n,\n",
            &["t.csv:1: row 1: the text above the headings is left out"][..],
        ),
        ("", &["t.csv: there are no rows, not even headings"]),
        ("id,max_hp", &["t.csv: the table has no rows"]),
        ("id,hp\na,1", &["t.csv:1: no column has the heading `max_hp`"]),
        (
            "id,max_hp,id\na,1,b",
            &["t.csv:1: the heading `id` is repeated: `id` in column A and `id` in column C"],
        ),
        (
            "id,max_hp,ID,\na,1,b,c",
            &["t.csv:1: columns are not declared and are left out: `ID`, D (no heading)"],
        ),
        ("id,max_hp\na,1,500", &["t.csv:2: row 2: it has 3 fields, but the row of headings has 2"]),
        ("id,max_hp\na,1\nid,max_hp", &["t.csv:3: row 3: it repeats the headings"]),
        ("id,max_hp\na,x", &["t.csv:2:2: row 2, column `max_hp`: `x` is not a whole number"]),
        (
            "id,max_hp\na,1\nb,1\na,2",
            &["t.csv:4:1: row 4, column `id`: `a` is already the key of row 2"],
        ),
        (
            "id,max_hp\na\u{ad},1",
            &[
                r"t.csv:2:1: row 2, column `id`: `a\u{ad}` has an invisible character, or a space at one end",
            ],
        ),
        (
            "a,1\nid,max_hp\nz,1",
            &["t.csv:1: row 1: it looks like data, but is above the headings and is left out"],
        ),
        (
            "id,max_hp\na,1\nTotal,1",
            &["t.csv:3: row 3: it looks like a row of totals, but is read as data"],
        ),
    ] {
        let table = read(vec![column("id", Kind::Text), column("max_hp", Kind::Int)], sheet(text));
        assert_eq!(messages(&table), expected, "{text}");
        assert!(!table.has_errors() || table.rows.is_empty());
    }
}

#[test]
fn dangling_references_get_a_suggestion() {
    let mut next = Column::new("next", CellType::new(Kind::Symbol).list());
    next.references = Some(Reference::Table("other".to_owned()));
    let mut drops = column("drops", Kind::Symbol);
    (drops.references, drops.is_optional) = (Some(Reference::Loot), true);
    let specs = [
        spec("t", vec![column("id", Kind::Int), next, drops]),
        spec("other", vec![column("id", Kind::Symbol)]),
    ];
    let own = ("t.csv", sheet("id,next,drops\n1,axe|swrod,\n2,,chest\n3,sword,chests"));
    let loot = BTreeSet::from(["chest".to_owned()]);
    let both = Grids(vec![own.clone(), ("other.csv", sheet("id\nsword\naxe"))]);
    let table = read_tables(&specs, &both, &loot).remove(0);
    assert_eq!(
        messages(&table),
        [
            "t.csv:2:2: row 2, column `next`: `swrod` is not a key of the table `other`",
            "t.csv:4:3: row 4, column `drops`: `chests` is not a loot table",
        ]
    );
    let helps: Vec<_> = table.problems.iter().filter_map(|one| one.help.as_deref()).collect();
    assert_eq!(helps, ["did you mean `sword`?", "did you mean `chest`?"]);

    let without_target = read_tables(&specs, &Grids(vec![own]), &loot);
    assert_eq!(without_target[0].problems.len(), 1);
    assert_eq!(messages(&without_target[1]), ["other.csv: not found"]);
}

#[test]
fn one_bad_column_does_not_hide_another() {
    let rows: String = (0..100).map(|row| format!("{row},x,{}\n", 99 - row)).collect();
    let small = Column::new("b", CellType::new(Kind::Int).within(1, 99));
    let columns = vec![column("id", Kind::Int), column("a", Kind::Int), small];
    let messages = messages(&read(columns, sheet(&format!("id,a,b\n{rows}"))));
    assert_eq!(
        messages[5..],
        [
            "t.csv:101:3: row 101, column `b`: `0` is outside the range 1 to 99",
            "t.csv: 95 more errors are not shown",
        ]
    );
}

#[test]
fn the_row_limit_is_exact() {
    let grid = |rows| Grid::from_rows("t.csv", [["id"]].into_iter().chain(vec![["x"]; rows]));
    let last = |rows| messages(&read(vec![column("id", Kind::Int)], grid(rows))).pop().unwrap();
    assert_eq!(last(ROWS_MAX), "t.csv: at least 995 more errors are not shown");
    assert_eq!(last(ROWS_MAX + 1), "t.csv: the table exceeds the limit of 500000 rows");
}

#[test]
fn records_may_be_a_list_or_a_map() {
    let columns = || {
        let mut note = column("note", Kind::Text);
        note.is_optional = true;
        let tags = Column::new("tags", CellType::new(Kind::Text).list());
        vec![column("id", Kind::Int), column("stats_hp", Kind::Int), tags, note]
    };
    let read = |file, text| crate::import::records(file, text).map(|grid| read(columns(), grid));
    let tags = Datum::List(vec![Datum::Text(" a, b".to_owned())]);
    let expected = [[Datum::Raw(7), Datum::Raw(5), tags, Datum::Empty]];
    for (file, text) in [
        ("t.json", r#"[{"id": 7, "stats": {"hp": 5}, "tags": [" a, b"], "note": null},] // end"#),
        ("t.json", r#"{"7": {"id": 7, "statsHp": 5.0, "tags": [" a, b"], "note": ""}}"#),
        ("t.yaml", "7:\n  <<: {stats_hp: 5}\n  tags: [' a, b']"),
    ] {
        let table = read(file, text).unwrap();
        assert_eq!(
            (messages(&table), table.rows),
            (vec![], expected.clone().map(Vec::from).to_vec())
        );
    }
    for (text, expected) in [
        (
            "7: {id: 8, stats_hp: 1}",
            "1: record 1, field `id`: `8` differs from the record's key `7`",
        ),
        (
            "7: {stats_hp: 1}\n7: {stats_hp: 1}",
            "2: record 2, field `id`: `7` is already the key of record 1",
        ),
        ("- id: 1\n  stats_hp: 010", "2: record 1, field `stats_hp`: `010` is octal"),
        (
            "- {id: 1, stats_hp: 1, note: 1.10}",
            "1: record 1, field `note`: `1.10` is a number, not text",
        ),
        ("- {id: 1, stats_hp: 1, note: {a: b}}", "1: record 1, field `note`: the value is a map"),
        ("- {id: 1, stats_hp: 1, tags: a}", "1: record 1, field `tags`: `a` is not a list"),
        ("- {id: 1, stats_hp: 1, tags: [~]}", "1: record 1, field `tags`: an item is null"),
        ("- {id: 1, stats_hp: 1}\n- {}", "2: record 2, field `id`: the value is missing"),
        ("- {id: 1, id: 2}", "1:15: record 1 has the field `id` twice"),
        ("weapons:\n- id: 1", "2:3: the value of `weapons` is not a record"),
        ("5", "1:1: the document is neither a list nor a map"),
    ] {
        let errors = |table: TableRows| table.problems.into_iter().find(|one| !one.is_warning);
        let problem = read("t.yaml", text).map_or_else(Some, errors).unwrap().to_string();
        assert!(problem.starts_with(&format!("t.yaml:{expected}")), "{text}: {problem}");
    }
}

#[test]
fn outliers_are_errors_but_consistent_columns_are_not() {
    let read = |cells: &str, is_earlier| {
        let rows = (1..).zip(cells.split('|')).map(|(id, cell)| [id.to_string(), cell.to_owned()]);
        let grid =
            Grid::from_rows("t.csv", [["id", "v"].map(String::from)].into_iter().chain(rows));
        let mut spec = spec("t", vec![column("id", Kind::Int), column("v", Kind::Decimal)]);
        spec.is_earlier = is_earlier;
        read_tables(&[spec], &Grids(vec![("t.csv", grid)]), &BTreeSet::new()).remove(0)
    };
    for (cells, lines) in [
        ("5|10|25%|30|35 %", &[4, 6][..]),
        ("101|102|101,102,103", &[4]),
        ("5|10|0.25", &[]),
        ("5%|10%|25%|0", &[]),
        ("0.05|0.1|25%|1", &[]),
        ("1.5|2|175%", &[]),
        ("101|102|101102103", &[]),
        ("95|999|8 861|310 908", &[]),
        ("310 908|292 697", &[]),
    ] {
        let (table, earlier) = (read(cells, false), read(cells, true));
        let found = |table: &TableRows| Vec::from_iter(table.problems.iter().map(|one| one.line));
        assert_eq!((&found(&table)[..], table.has_errors()), (lines, !lines.is_empty()), "{cells}");
        assert_eq!((&found(&earlier)[..], earlier.rows.len()), (lines, cells.split('|').count()));
    }
}

#[test]
fn misread_records_are_errors_but_an_unused_anchor_is_not() {
    let problems = |value: &str, kind| {
        let text = format!("- {{id: 1, v: '5'}}\n- id: 2\n  v: {value}\n- {{id: 3, v: '30'}}\n");
        let grid = crate::import::records("t.yaml", &text).unwrap();
        let mut column = column("v", kind);
        column.is_optional = true;
        let table = read(vec![self::column("id", Kind::Int), column], grid);
        (table.has_errors(), messages(&table).concat())
    };
    for (value, kind, is_error, part) in [
        ("25%", Kind::Decimal, true, "t.yaml:3: record 2, field `v`: `25%` is read as 0.25"),
        ("&cRed Sword", Kind::Text, true, "t.yaml:3:6: `&cRed` is read as an anchor"),
        ("&7Épée", Kind::Text, true, "t.yaml:3:6: `&7Épée` is read as an anchor"),
        ("&l&cRed", Kind::Text, true, "t.yaml:3:6: `&l&cRed` is read as an anchor"),
        ("&default Sword", Kind::Text, false, "an anchor that nothing refers to"),
        ("&a1 7", Kind::Decimal, false, "an anchor that nothing refers to"),
    ] {
        let (has_errors, found) = problems(value, kind);
        assert!(has_errors == is_error && found.contains(part), "{value}: {found}");
    }
    assert_eq!(problems("'&cRed Sword'", Kind::Text), (false, String::new()));
}
