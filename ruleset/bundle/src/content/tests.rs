use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;
use proptest::prelude::*;

use super::*;
use crate::ir::EnumDef;
use crate::scope::{Origin, Scope};

fn text(text: &str) -> Datum {
    Datum::Text(text.to_owned())
}

fn scope(zone: Option<&str>, shard: Option<&str>) -> Scope {
    Scope::new(zone, shard).unwrap()
}

fn rarity() -> CellType {
    let values = ["rare", "common"].map(str::to_owned).into();
    CellType::new(Kind::Enum(EnumDef { name: "rarity".to_owned(), values }))
}

fn sample() -> Draft {
    let mut draft = Draft::default();
    let optional = |name, ty| Column { is_optional: true, ..Column::new(name, ty) };
    let columns = vec![
        Column::new("id", CellType::new(Kind::Text)),
        Column::new("damage", CellType::new(Kind::Int).within(-5, 1_000)),
        optional("rarity", rarity()),
        optional("tags", CellType::new(Kind::Text).list()),
        Column::new("costs", CellType::new(Kind::Decimal).list()),
    ];
    let tags = Datum::List(vec![text("sharp"), text("")]);
    let costs = Datum::List(vec![Datum::Raw(i64::MIN), Datum::Raw(1_500_000)]);
    let rows = [
        vec![text("épée"), Datum::Raw(1_000), Datum::Raw(1), tags, costs],
        vec![text("axe"), Datum::Raw(-5), Datum::Empty, Datum::Empty, Datum::List(Vec::new())],
    ];
    draft.add_table(TableDef::new("weapons", columns, 0), &rows).unwrap();
    let by_rarity = TableDef::new("tiers", vec![Column::new("rarity", rarity())], 0);
    draft.add_table(by_rarity, &[vec![Datum::Raw(0)], vec![Datum::Raw(1)]]).unwrap();
    let overrides = BTreeMap::from([
        (scope(Some("eu"), None), text("zone")),
        (scope(None, Some("s1")), text("shard")),
        (scope(Some("eu"), Some("s2")), text("both")),
    ]);
    let motd = ParamDef::new("motd", CellType::new(Kind::Text));
    draft.add_param(motd, &text("hello"), &overrides).unwrap();
    draft.add_file("config/b.bin".to_owned(), vec![0, 255]);
    draft.add_file("config/a/empty".to_owned(), Vec::new());
    draft
}

#[test]
fn content_round_trips() {
    let stream = sample().encode().unwrap();
    let index = Index::of(&stream).unwrap();
    let content = Content::new(&index, &stream);

    let weapons = content.table("weapons").unwrap();
    let render = |key: &str| {
        let cells = weapons.row(key).unwrap().cells().map(|(_, cell)| cell.to_string());
        cells.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(render("axe"), r#""axe" -5 (empty) (empty) []"#);
    assert_eq!(render("épée"), r#""épée" 1000 common ["sharp", ""] [-9223372036854.775808, 1.5]"#);
    assert!(weapons.row("bow").is_none() && weapons.row(0).is_none());
    assert_eq!(weapons.position("épée"), Some(1));
    let tiers = content.table("tiers").unwrap();
    assert_eq!(tiers.row("rare").unwrap().cell(0), Some(Cell::Enum(0, "rare")));

    let motd = content.param("motd").unwrap();
    for (zone, shard, value, origin) in [
        (None, None, "hello", Origin::Default),
        (Some("us"), Some("s2"), "hello", Origin::Default),
        (Some("eu"), None, "zone", Origin::Zone),
        (Some("eu"), Some("s1"), "shard", Origin::Shard),
        (Some("eu"), Some("s2"), "both", Origin::ZoneAndShard),
    ] {
        assert_eq!(motd.at(&scope(zone, shard)), (Cell::Text(value), origin));
    }
    let files: Vec<_> = content.files().map(|file| (file.path, file.bytes)).collect();
    assert_eq!(files, [("config/a/empty", &[][..]), ("config/b.bin", &[0, 255])]);
}

/// The golden file was written by release 0.5.0. Its bytes are part of versions' digests.
#[test]
fn encoding_matches_golden_file() {
    assert_eq!(sample().encode().unwrap(), include_bytes!("format-1.bin"));
    let lengths: Vec<usize> = chunk::split(&noise(400_000)).map(<[u8]>::len).collect();
    assert_eq!(lengths, [65_610, 180_925, 80_293, 37_534, 35_638]);
}

#[test]
fn corrupt_content_never_panics() {
    let stream = sample().encode().unwrap();
    for at in 0..stream.len() {
        assert!(at == 0 || Index::of(&stream[..at]).is_err(), "{at}");
        for flip in [1, 0x80, 0xff] {
            let mut damaged = stream.clone();
            damaged[at] ^= flip;
            let Ok(index) = Index::of(&damaged) else { continue };
            let content = Content::new(&index, &damaged);
            for (table, row) in content.tables().flat_map(|t| t.rows().map(move |row| (t, row))) {
                assert!(table.row(row.key()).is_some(), "{row:?}");
            }
            assert!(content.files().all(|file| check_path(file.path).is_ok()));
            assert!(content.params().all(|param| param.default() != Cell::Empty));
        }
    }
}

#[test]
fn paths_cannot_escape_or_conflict() {
    let long = format!("a/{}", "x".repeat(256));
    for path in ["", "/etc/passwd", "a/../b", "a//b", "./a", "a/", "a\\b", "a\0", "a\nb", &long] {
        let mut draft = Draft::default();
        draft.add_file(path.to_owned(), Vec::new());
        assert!(draft.encode().is_err(), "{path:?}");
    }
    let mut draft = sample();
    draft.add_file("config/a".to_owned(), Vec::new());
    assert!(draft.encode().unwrap_err().to_string().contains("both a file and a directory"));
}

#[test]
fn duplicate_key_or_out_of_range_value_is_rejected() {
    let def = TableDef::new("t", vec![Column::new("k", CellType::new(Kind::Int).within(1, 9))], 0);
    let mut draft = Draft::default();
    assert!(draft.add_table(def.clone(), &[vec![Datum::Raw(10)]]).is_err());
    draft.add_table(def, &[vec![Datum::Raw(2)], vec![Datum::Raw(2)]]).unwrap();
    assert!(draft.encode().is_err());
}

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    bytes
}

#[test]
fn an_insertion_changes_at_most_two_chunks() {
    let before = noise(2 << 20);
    let mut after = before.clone();
    after.splice(700_000..700_000, *b"inserted");
    let digests = |stream| chunk::split(stream).map(Digest::of).collect::<BTreeSet<_>>();
    let changed = digests(&after).difference(&digests(&before)).count();
    assert!((1..=2).contains(&changed), "{changed}");
    assert_eq!(chunk::split(&after).collect::<Vec<_>>().concat(), after);
}

proptest! {
    #[test]
    fn a_table_agrees_with_a_map(
        rows in prop::collection::btree_map(any::<i64>(), ".{0,12}", 0..60),
        other in any::<i64>(),
    ) {
        let columns = vec![
            Column::new("name", CellType::new(Kind::Text)),
            Column::new("id", CellType::new(Kind::Int)),
        ];
        let data = rows.iter().rev().map(|(id, name)| vec![text(name), Datum::Raw(*id)]);
        let mut draft = Draft::default();
        draft.add_table(TableDef::new("t", columns, 1), &data.collect::<Vec<_>>()).unwrap();
        let stream = draft.encode().unwrap();
        let index = Index::of(&stream).unwrap();
        let table = Content::new(&index, &stream).table("t").unwrap();
        prop_assert!(table.rows().map(Row::key).eq(rows.keys().map(|id| Key::Int(*id))));
        for id in rows.keys().chain([&other]) {
            let name = table.row(*id).and_then(|row| row.get("name")?.text());
            prop_assert_eq!(name, rows.get(id).map(String::as_str));
        }
    }
}

#[test]
fn templates_are_listed_in_a_hidden_file() {
    let mut draft = Draft::default();
    draft.add_file("c/a".to_owned(), b"A".to_vec());
    draft.mark_template("c/b".to_owned());
    assert!(draft.encode().is_err());
    draft.add_file("c/b".to_owned(), b"B".to_vec());
    let stream = draft.encode().unwrap();
    assert_eq!(stream, include_bytes!("templates-1.bin"));
    let index = Index::of(&stream).unwrap();
    let files = Content::new(&index, &stream).files();
    let files: Vec<_> = files.map(|file| (file.path, file.bytes[0], file.is_template)).collect();
    assert_eq!(files, [("c/a", b'A', false), ("c/b", b'B', true)]);
}

#[test]
fn synthetic_keys_keep_their_stored_form() {
    let [int, flag, name] = [Kind::Int, Kind::Bool, Kind::Text].map(CellType::new);
    let long = "n".repeat(128);
    let columns = [("a", int), ("b", flag), ("c", name), ("d", rarity()), (&long, rarity())];
    let columns = columns.map(|(name, ty)| Column::new(name, ty));
    let row = [Datum::Raw(-20), Datum::Raw(1), text(r"é,\"), Datum::Raw(1), Datum::Empty];
    let hashed = format!("({:016x})", crate::rng::name_hash(&format!("(a,{long})")));
    for (keys, name, doc, cell) in [
        (&[3, 0, 2, 1][..], "(d,a,c,b)", "d, a, c, b", Some(text(r"common,-20,é\,\\,true"))),
        (&[], "(row)", "", Some(Datum::Raw(7))),
        (&[2], "c", "", None),
        (&[0, 4], &hashed, &format!("a, {long}"), Some(Datum::Empty)),
    ] {
        let def = TableDef::with_key_columns("t", columns.to_vec(), keys);
        assert_eq!((&*def.columns[def.key].name, &*def.columns[def.key].doc), (name, doc));
        assert_eq!((&def.key_columns()[..], def.declared_columns()), (keys, &columns[..]));
        assert_eq!(def.synthetic_key(&row, 7), cell);
    }
}

proptest! {
    #[test]
    fn composite_keys_are_distinct_and_found_by_their_parts(
        keys in prop::collection::btree_set(
            (r"[é,\\]{0,3}", r"[é,\\]{0,3}", prop_oneof![Just(0), Just(i64::MIN), any::<i64>()]),
            1..40,
        ),
    ) {
        let columns = [("a", Kind::Text), ("b", Kind::Text), ("n", Kind::Int)];
        let columns = columns.map(|(name, kind)| Column::new(name, CellType::new(kind)));
        let def = TableDef::with_key_columns("t", columns.to_vec(), &[0, 1, 2]);
        let (mut draft, mut rows) = (Draft::default(), Vec::new());
        for (a, b, n) in keys.iter().skip(1) {
            let mut row = vec![text(a), text(b), Datum::Raw(*n)];
            row.extend(def.synthetic_key(&row, 0));
            rows.push(row);
        }
        draft.add_table(def, &rows).unwrap();
        let stream = draft.encode().unwrap();
        let index = Index::of(&stream).unwrap();
        let table = Content::new(&index, &stream).table("t").unwrap();
        let escape = |part: &str| part.replace('\\', r"\\").replace(',', r"\,");
        for (at, (a, b, n)) in keys.iter().enumerate() {
            let row = table.row_by_parts(&[a.as_str().into(), b.as_str().into(), (*n).into()]);
            let joined = format!("{},{},{n}", escape(a), escape(b));
            prop_assert_eq!(row.map(Row::key), (at > 0).then_some(Key::Text(&joined)));
        }
    }
}
