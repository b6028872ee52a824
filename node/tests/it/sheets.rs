//! Loot between rules and spreadsheets through the real binary, and files whose names are nearly right.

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
fn every_way_to_save_a_sheet_gives_one_digest() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let wide: Vec<u8> =
        SEMICOLONS.replace(';', "\t").encode_utf16().flat_map(u16::to_le_bytes).collect();
    // Letters of Windows-1252 are those of Unicode where they are Latin.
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
        ("unicode.txt", &[&[0xff, 0xfe][..], &wide].concat()),
        ("title.csv", title.as_bytes()),
        ("harbour.xlsx", include_bytes!("sheets/harbour.xlsx")),
        ("harbour.ods", include_bytes!("sheets/harbour.ods")),
    ];
    let mut digests = Vec::new();
    for (name, bytes) in sheets {
        fs::write(at.join(name), bytes).unwrap();
        let rules = format!("{name}.rules");
        let import = ["import", "table", name, "--table", "harbour", "--out", &rules];
        let err = cairn().dir(at).stderr(0, &import);
        assert!(err.contains("the column `Note`"), "{name}: {err}");
        let built = cairn().dir(at).run(&["build", &rules, "-o", "json"]).json();
        digests.push((name, built["digest"].clone()));
    }
    assert!(digests.iter().all(|(_, digest)| *digest == digests[0].1), "{digests:?}");
    let written = fs::read_to_string(at.join("commas.csv.rules/harbour.rules.hcl")).unwrap();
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
fn an_exported_sheet_comes_back_edited_and_changes_its_numbers_alone() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::create_dir(at.join("rules")).unwrap();
    fs::write(at.join("rules/game.rules.hcl"), RULES).unwrap();
    let export = ["export", "table", "--rules", "rules", "--out", "loot.csv"];
    let out = cairn().dir(at).ok(&export);
    assert_eq!(out, "loot.csv\n");
    let sheet = fs::read_to_string(at.join("loot.csv")).unwrap();
    let expected = "Table,Entry,Item,Rolls on,Weight,Min,Max
chest,coin,coin,,5,1,1
chest,sum,'=SUM(A1:A9),,3,2,4
chest,gems,,gems,2,1,1
gems,ruby,ruby,,1,1,1
";
    assert_eq!(sheet, expected);
    assert_eq!(cairn().dir(at).run(&export).code(), Some(7), "an edited sheet was replaced");
    assert_eq!(
        cairn().dir(at).run("export table mod:chest --rules rules").stdout.lines().count(),
        4
    );

    let rules = || fs::read_to_string(at.join("rules/game.rules.hcl")).unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    let out = cairn().dir(at).ok(&import);
    assert_eq!([out, rules()], ["", RULES]);
    fs::write(at.join("loot.csv"), sheet.replace(",5,1,1", ",50,1,1").replace(",3,2,4", ",3,2,9"))
        .unwrap();
    let out = cairn().dir(at).ok(&import);
    assert_eq!(out, "rules/game.rules.hcl\n");
    assert_eq!(rules(), RULES.replace("weight = 5 ", "weight = 50 ").replace("[2, 4]", "[2, 9]"));

    // What the compiler refuses is not written.
    fs::write(at.join("loot.csv"), sheet.replace(",5,1,1", ",9999999999,1,1")).unwrap();
    let before = rules();
    cairn().dir(at).exits(3, &import);
    assert_eq!(rules(), before);
}

#[test]
fn an_unclear_sheet_is_asked_about_and_a_foreign_one_named() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("loot.csv"), "Item;Weight\ncoin;1.200\n").unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    cairn().dir(at).fails(3, &import, &["loot.csv B2: `1.200`", "--decimal comma"]);
    assert!(!at.join("rules").exists());
    cairn().dir(at).ok(&[&import[..], &["--decimal", "comma"]].concat());
    assert!(fs::read_to_string(at.join("rules/loot.rules.hcl")).unwrap().contains("weight = 1200"));
    fs::write(at.join("loot.csv"), "Beute;Los\ncoin;1\n").unwrap();
    cairn().dir(at).fails(3, "import table loot.csv", &["it begins with Beute, Los", "--column"]);
    let told = ["import", "table", "loot.csv", "--column", "item=Beute", "--column", "weight=Los"];
    cairn().dir(at).ok(&told);
    fs::write(at.join("loot.csv"), "Item;Weight\n").unwrap();
    cairn().dir(at).fails(3, "import table loot.csv", &["no rows below the headings"]);
    fs::write(at.join("loot.xlsx"), b"PK\x03\x04 and no more").unwrap();
    cairn().dir(at).fails(
        3,
        "import table loot.xlsx",
        &["loot.xlsx: the file is not a readable workbook"],
    );
}

#[test]
fn simulated_odds_are_rows_for_a_spreadsheet() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("a.rules.hcl"), RULES).unwrap();
    let out = cairn().dir(at).ok("sim chest --rules . --runs 1000 -o csv");
    let rows: Vec<&str> = out.lines().collect();
    assert!(rows[0].starts_with("Entry,Item,Chance,Observed,"), "{out}");
    assert!(
        rows[1].starts_with("coin,coin,0.5,") && rows[2].starts_with("sum,'=SUM(A1:A9),0.3,"),
        "{out}"
    );
    cairn().dir(at).fails(2, "status -o csv", &["only `cairn sim` supports"]);
}

#[test]
fn files_with_names_that_are_nearly_right_are_named_with_the_right_one() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("spring.hcl"), "").unwrap();
    cairn().dir(at).fails(2, "check .", &["rename it to spring.rules.hcl"]);
    fs::write(at.join("game.rules.hcl"), RULES).unwrap();
    fs::write(at.join("game.rules.hcl.bak"), RULES).unwrap();
    for verb in ["check", "build"] {
        let err = cairn().dir(at).stderr(0, &[verb, "."]);
        assert!(err.contains("warning: spring.hcl is not read") && !err.contains(".bak"), "{err}");
    }
    let out = cairn().dir(at).exits(3, "check . --deny-warnings -o json");
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(report["overlooked"][0]["file"], "spring.hcl", "{out}");
}
