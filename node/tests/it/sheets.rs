//! Loot between rules and spreadsheets through the real binary, and files whose names are nearly right.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Exit code, stdout, stderr.
fn cairn(folder: &Path, arguments: &[&str]) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_cairn"))
        .args(arguments)
        .current_dir(folder)
        .env_remove("CAIRN_ADDR")
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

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
        let (code, out, err) = cairn(at, &import);
        assert_eq!(code, 0, "{name}: {out}{err}");
        assert!(err.contains("the column `Note`"), "{name}: {err}");
        let (_, out, err) = cairn(at, &["build", &rules, "-o", "json"]);
        let built: Value = serde_json::from_str(&out).unwrap_or_else(|_| panic!("{name}: {err}"));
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
    let (code, out, err) = cairn(at, &export);
    assert_eq!((code, out.as_str()), (0, "loot.csv\n"), "{err}");
    let sheet = fs::read_to_string(at.join("loot.csv")).unwrap();
    let expected = "Table,Entry,Item,Rolls on,Weight,Min,Max
chest,coin,coin,,5,1,1
chest,sum,'=SUM(A1:A9),,3,2,4
chest,gems,,gems,2,1,1
gems,ruby,ruby,,1,1,1
";
    assert_eq!(sheet, expected);
    assert_eq!(cairn(at, &export).0, 7, "an edited sheet was replaced");
    assert_eq!(
        cairn(at, &["export", "table", "mod:chest", "--rules", "rules"]).1.lines().count(),
        4
    );

    let rules = || fs::read_to_string(at.join("rules/game.rules.hcl")).unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    let (code, out, err) = cairn(at, &import);
    assert_eq!((code, out.as_str(), rules().as_str()), (0, "", RULES), "{err}");
    fs::write(at.join("loot.csv"), sheet.replace(",5,1,1", ",50,1,1").replace(",3,2,4", ",3,2,9"))
        .unwrap();
    let (code, out, err) = cairn(at, &import);
    assert_eq!((code, out.as_str()), (0, "rules/game.rules.hcl\n"), "{err}");
    assert_eq!(rules(), RULES.replace("weight = 5 ", "weight = 50 ").replace("[2, 4]", "[2, 9]"));

    // What the compiler refuses is not written.
    fs::write(at.join("loot.csv"), sheet.replace(",5,1,1", ",9999999999,1,1")).unwrap();
    let before = rules();
    let (code, _, err) = cairn(at, &import);
    assert_eq!((code, rules()), (3, before), "{err}");
}

#[test]
fn an_unclear_sheet_is_asked_about_and_a_foreign_one_named() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("loot.csv"), "Item;Weight\ncoin;1.200\n").unwrap();
    let import = ["import", "table", "loot.csv", "--out", "rules"];
    let (code, _, err) = cairn(at, &import);
    assert!(
        code == 3 && err.contains("loot.csv B2: `1.200`") && err.contains("--decimal comma"),
        "{err}"
    );
    assert!(!at.join("rules").exists());
    let (code, _, err) = cairn(at, &[&import[..], &["--decimal", "comma"]].concat());
    assert_eq!(code, 0, "{err}");
    assert!(fs::read_to_string(at.join("rules/loot.rules.hcl")).unwrap().contains("weight = 1200"));
    fs::write(at.join("loot.csv"), "Beute;Los\ncoin;1\n").unwrap();
    let (code, _, err) = cairn(at, &["import", "table", "loot.csv"]);
    assert!(
        code == 3 && err.contains("it begins with Beute, Los") && err.contains("--column"),
        "{err}"
    );
    let told = ["import", "table", "loot.csv", "--column", "item=Beute", "--column", "weight=Los"];
    assert_eq!(cairn(at, &told).0, 0);
    fs::write(at.join("loot.csv"), "Item;Weight\n").unwrap();
    let (code, _, err) = cairn(at, &["import", "table", "loot.csv"]);
    assert!(code == 3 && err.contains("no rows below the headings"), "{err}");
    fs::write(at.join("loot.xlsx"), b"PK\x03\x04 and no more").unwrap();
    let (code, _, err) = cairn(at, &["import", "table", "loot.xlsx"]);
    assert!(code == 3 && err.contains("loot.xlsx: the file is not a readable workbook"), "{err}");
}

#[test]
fn simulated_odds_are_rows_for_a_spreadsheet() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("a.rules.hcl"), RULES).unwrap();
    let (code, out, err) =
        cairn(at, &["sim", "chest", "--rules", ".", "--runs", "1000", "-o", "csv"]);
    assert_eq!(code, 0, "{err}");
    let rows: Vec<&str> = out.lines().collect();
    assert!(rows[0].starts_with("Entry,Item,Chance,Observed,"), "{out}");
    assert!(
        rows[1].starts_with("coin,coin,0.5,") && rows[2].starts_with("sum,'=SUM(A1:A9),0.3,"),
        "{out}"
    );
    let (code, _, err) = cairn(at, &["status", "-o", "csv"]);
    assert!(code == 2 && err.contains("only `cairn sim` supports"), "{err}");
}

#[test]
fn files_with_names_that_are_nearly_right_are_named_with_the_right_one() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("spring.hcl"), "").unwrap();
    let (code, _, err) = cairn(at, &["check", "."]);
    assert!(code == 2 && err.contains("rename it to spring.rules.hcl"), "{err}");
    fs::write(at.join("game.rules.hcl"), RULES).unwrap();
    fs::write(at.join("game.rules.hcl.bak"), RULES).unwrap();
    for verb in ["check", "build"] {
        let (code, out, err) = cairn(at, &[verb, "."]);
        assert_eq!(code, 0, "{out}{err}");
        assert!(err.contains("warning: spring.hcl is not read") && !err.contains(".bak"), "{err}");
    }
    let (code, out, _) = cairn(at, &["check", ".", "--deny-warnings", "-o", "json"]);
    let report: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &report["overlooked"][0]["file"]), (3, &"spring.hcl".into()), "{out}");
}
