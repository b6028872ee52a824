//! Tests of loot table import and export with spreadsheets, and of warnings about misnamed rule files.

use std::fs;

use serde_json::Value;

use crate::cairn;

const COMMAS: &str = "Item,Chance,Min,Max,Note
gold_coin,62.5%,10,50,für Händler
iron_sword,25%,1,1,
moonstone,12.5%,2,4,selten
";
const SEMICOLONS: &str = "Item;Chance;Min;Max;Note
gold_coin;62,5 %;10;50;für Händler
iron_sword;25 %;1;1;
moonstone;12,5 %;2;4;selten
";

#[test]
fn every_sheet_format_gives_the_same_digest() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let utf16: Vec<u8> =
        SEMICOLONS.replace(';', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
    // Windows-1252 encodes these Latin letters as their Unicode code points.
    let windows: Vec<u8> =
        SEMICOLONS.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    let title = format!(
        "\u{feff}Harbour, autumn;;;;\r\n;;;;\r\n{}",
        SEMICOLONS.replace('\n', "\r\n;;;;\r\n")
    );
    let tabs = COMMAS.replace("62.5%", "0.625").replace("25%", "0.25").replace("12.5%", "0.125");
    let sheets: [(&str, &[u8]); 7] = [
        ("commas.csv", COMMAS.as_bytes()),
        ("windows.csv", &windows),
        ("tabs.tsv", &tabs.replace(',', "\t").into_bytes()),
        ("unicode.txt", &[&[0xff, 0xfe][..], &utf16].concat()),
        ("title.csv", title.as_bytes()),
        ("harbour.xlsx", include_bytes!("sheets/harbour.xlsx")),
        ("harbour.ods", include_bytes!("sheets/harbour.ods")),
    ];
    let mut digests = Vec::new();
    for (name, bytes) in sheets {
        fs::write(dir.join(name), bytes).unwrap();
        let rules = format!("{name}.rules");
        let import = ["import", "table", name, "--table", "harbour", "--out", &rules];
        let err = cairn().dir(dir).stderr(0, &import);
        assert!(err.contains("the column `Note`"), "{name}: {err}");
        let built = cairn().dir(dir).run(&["build", &rules, "-o", "json"]).json();
        digests.push((name, built["digest"].clone()));
    }
    assert!(digests.iter().all(|(_, digest)| *digest == digests[0].1), "{digests:?}");
    let written = fs::read_to_string(dir.join("commas.csv.rules/harbour.rules.hcl")).unwrap();
    assert!(written.contains("weight = 625\n    count  = [10, 50]"), "{written}");
}

const RULES: &str = "ruleset \"hunt\" {
  dialect = 1
  context = \"hunt@1\"
}

loot_table \"chest\" {
  id = \"mod:chest\"
  # Since spring.
  entry \"coin\" { weight = 5 }
  entry \"sum\" {
    weight = 3
    item   = \"=SUM(A1:A9)\"
    count  = [2, 4]
  }
  entry \"gems\" {
    weight = 2
    table  = gems
  }
}

loot_table \"gems\" {
  entry \"ruby\" { weight = 1 }
}
";

#[test]
fn reimporting_an_edited_sheet_changes_only_its_numbers() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::create_dir(dir.join("rules")).unwrap();
    fs::write(dir.join("rules/game.rules.hcl"), RULES).unwrap();
    let export = ["export", "table", "--rules", "rules", "--out", "loot.csv"];
    let out = cairn().dir(dir).ok(&export);
    assert_eq!(out, "loot.csv\n");
    let sheet = fs::read_to_string(dir.join("loot.csv")).unwrap();
    let expected = "Table,Entry,Item,Rolls on,Weight,Min,Max
chest,coin,coin,,5,1,1
chest,sum,'=SUM(A1:A9),,3,2,4
chest,gems,,gems,2,1,1
gems,ruby,ruby,,1,1,1
";
    assert_eq!(sheet, expected);
    assert_eq!(cairn().dir(dir).run(&export).code(), Some(7), "an edited sheet was replaced");
    assert_eq!(
        cairn().dir(dir).run("export table mod:chest --rules rules").stdout.lines().count(),
        4
    );

    let rules = || fs::read_to_string(dir.join("rules/game.rules.hcl")).unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    let out = cairn().dir(dir).ok(&import);
    assert_eq!([out, rules()], ["", RULES]);
    fs::write(dir.join("loot.csv"), sheet.replace(",5,1,1", ",50,1,1").replace(",3,2,4", ",3,2,9"))
        .unwrap();
    let out = cairn().dir(dir).ok(&import);
    assert_eq!(out, "rules/game.rules.hcl\n");
    assert_eq!(rules(), RULES.replace("weight = 5 ", "weight = 50 ").replace("[2, 4]", "[2, 9]"));

    // Rules that would not compile are not written.
    fs::write(dir.join("loot.csv"), sheet.replace(",5,1,1", ",9999999999,1,1")).unwrap();
    let before = rules();
    cairn().dir(dir).exits(3, &import);
    assert_eq!(rules(), before);
}

#[test]
fn ambiguous_or_unrecognized_sheet_fails_with_a_hint() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("loot.csv"), "Item;Weight\ncoin;1.200\n").unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    cairn().dir(dir).fails(3, &import, &["loot.csv B2: `1.200`", "--decimal comma"]);
    assert!(!dir.join("rules").exists());
    cairn().dir(dir).ok(&[&import[..], &["--decimal", "comma"]].concat());
    assert!(
        fs::read_to_string(dir.join("rules/loot.rules.hcl")).unwrap().contains("weight = 1200")
    );
    fs::write(dir.join("loot.csv"), "Beute;Los\ncoin;1\n").unwrap();
    cairn().dir(dir).fails(3, "import table loot.csv", &["it begins with Beute, Los", "--column"]);
    let mapped =
        ["import", "table", "loot.csv", "--column", "item=Beute", "--column", "weight=Los"];
    cairn().dir(dir).ok(&mapped);
    fs::write(dir.join("loot.csv"), "Item;Weight\n").unwrap();
    cairn().dir(dir).fails(3, "import table loot.csv", &["no rows below the headings"]);
    fs::write(dir.join("loot.xlsx"), b"PK\x03\x04 and no more").unwrap();
    cairn().dir(dir).fails(
        3,
        "import table loot.xlsx",
        &["loot.xlsx: the file is not a readable workbook"],
    );
}

#[test]
fn sim_writes_odds_as_csv() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("a.rules.hcl"), RULES).unwrap();
    let out = cairn().dir(dir).ok("sim chest --rules . --runs 1000 -o csv");
    let rows: Vec<&str> = out.lines().collect();
    assert!(rows[0].starts_with("Entry,Item,Chance,Observed,"), "{out}");
    assert!(
        rows[1].starts_with("coin,coin,0.5,") && rows[2].starts_with("sum,'=SUM(A1:A9),0.3,"),
        "{out}"
    );
    cairn().dir(dir).fails(2, "status -o csv", &["only `cairn sim` and `cairn export` support"]);
}

#[test]
fn misnamed_rule_files_get_a_rename_hint() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("spring.hcl"), "").unwrap();
    cairn().dir(dir).fails(2, "check .", &["rename it to spring.rules.hcl"]);
    fs::write(dir.join("game.rules.hcl"), RULES).unwrap();
    fs::write(dir.join("game.rules.hcl.bak"), RULES).unwrap();
    for command in ["check", "build"] {
        let err = cairn().dir(dir).stderr(0, &[command, "."]);
        assert!(err.contains("warning: spring.hcl is not read") && !err.contains(".bak"), "{err}");
    }
    let out = cairn().dir(dir).exits(3, "check . --deny-warnings -o json");
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["overlooked"][0]["file"], "spring.hcl", "{out}");
}
