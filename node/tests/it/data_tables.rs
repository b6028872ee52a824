//! Table sources through the real binary: every format gives one digest, and `init --table` declares them.

use std::fs;

use cairn_harness::Output;
use serde_json::{Value, json};

use crate::cairn;

const RULES: &str = r#"ruleset "armory" {
  dialect = 1
  context = "armory@1"
}

enum "rarity" { values = ["common", "very_rare"] }

data_table "weapons" {
  from = "SOURCE"
  key  = "id"

  column "id" { type = symbol }
  column "name" { type = text }
  column "rarity" { type = rarity }
  column "damage_base" { type = int(-10, 2000) }
  column "crit_chance" { type = decimal }
  column "two_handed" { type = bool }
  column "cooldown" { type = duration }
  column "released" { type = instant }
  column "tags" { type = list(text) }
  column "upgrade" {
    references = data.weapons
    optional   = true
  }
}
"#;

/// With a byte order mark, CRLF, semicolons and decimal commas.
const CSV: &str = "\u{feff}ID;Name;Rarity;Damage (base);Crit chance;Two-handed;Cooldown;Released;Tags;Upgrade\r
sword;\"Épée, \"\"longue\"\"\";Very Rare;1 500;0,125;FALSE;1m30s;2026-03-04T10:00:00Z;sharp, steel;\r
;;;;;;;;;\r
axe;\"Axe\r\nof two lines\";common;-7;30 %;TRUE;2s;2026-01-02T00:00:00Z;heavy;sword\r
bow;1984;common;20;1;TRUE;250ms;2026-11-20T20:00:00Z;;axe\r
";

/// With a title, and with the rows and the columns in another order.
const TSV: &str = "Weapons, season 3

name\tid\trarity\tdamage_base\tcrit_chance\ttwo_handed\tcooldown\treleased\tupgrade\ttags
1984\tbow\tcommon\t20\t1.0\tyes\t250ms\t2026-11-20 21:00:00+01:00\taxe
Épée, \"longue\"\tsword\tvery_rare\t1500\t0.125\tno\t90s\t2026-03-04T10:00:00Z\t\tsharp|steel
\"Axe\nof two lines\"\taxe\tcommon\t-7\t0.3\tyes\t2s\t2026-01-02T00:00:00Z\tsword\theavy";

const JSON: &str = r#"[
  {"id": "axe", "name": "Axe\nof two lines", "rarity": "common", "damage": {"base": -7}, "critChance": 3e-1,
   "twoHanded": true, "cooldown": "2s", "released": "2026-01-02T00:00:00Z", "tags": ["heavy"],
   "upgrade": "sword"},
  {"id": "sword", "name": "\u00c9pée, \"longue\"", "rarity": "very_rare", "damage": {"base": 1500},
   "critChance": 0.125, "twoHanded": false, "cooldown": "1m30s", "released": "2026-03-04T10:00:00Z",
   "tags": ["sharp", "steel"], "upgrade": null},
  {"id": "bow", "name": "1984", "rarity": "common", "damage": {"base": 20}, "critChance": 1,
   "twoHanded": true, "cooldown": "250ms", "released": "2026-11-20T20:00:00Z", "tags": [], "upgrade": "axe"}
]"#;

const YAML: &str = r#"bow: &bow
  name: "1984"
  rarity: common
  damage_base: 20
  crit_chance: 1.0
  two_handed: yes
  cooldown: 250ms
  released: 2026-11-20T20:00:00Z
  upgrade: axe
axe:
  <<: *bow
  name: |-
    Axe
    of two lines
  damage_base: -7
  crit_chance: 0.3
  cooldown: 2s
  released: 2026-01-02T00:00:00Z
  tags: [heavy]
  upgrade: sword
sword:
  name: Épée, "longue"
  rarity: very_rare
  damage_base: 1500
  crit_chance: 0.125
  two_handed: false
  cooldown: 1m30s
  released: 2026-03-04T10:00:00Z
  tags:
    - sharp
    - steel
"#;

/// The workbooks have typed cells and other row orders. The XLSX also has a title and a hidden sheet.
const SOURCES: [(&str, &[u8]); 6] = [
    ("weapons.csv", CSV.as_bytes()),
    ("weapons.tsv", TSV.as_bytes()),
    ("weapons.xlsx", include_bytes!("sheets/weapons.xlsx")),
    ("weapons.ods", include_bytes!("sheets/weapons.ods")),
    ("weapons.json", JSON.as_bytes()),
    ("weapons.yaml", YAML.as_bytes()),
];

fn folder_with(name: &str, bytes: &[u8]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(name), bytes).unwrap();
    folder
}

fn digest(name: &str, bytes: &[u8]) -> String {
    let folder = folder_with(name, bytes);
    fs::write(folder.path().join("armory.rules.hcl"), RULES.replace("SOURCE", name)).unwrap();
    let Output { stdout: out, stderr: err, .. } =
        cairn().dir(folder.path()).run("build . -o json").ok();
    let title = "the text above the headings is left out";
    let expected = match name {
        "weapons.tsv" => vec![title, "it has only 9 of 10 fields"],
        "weapons.xlsx" => vec![title],
        _ => Vec::new(),
    };
    let findings = err.lines().filter(|line| !line.starts_with("  hint:"));
    let findings: Vec<_> = findings.filter_map(|line| line.rsplit(": ").next()).collect();
    assert_eq!(findings, expected, "{name}: {err}");
    serde_json::from_str::<Value>(&out).unwrap()["digest"].as_str().unwrap().to_owned()
}

#[test]
fn all_six_formats_give_the_same_digest() {
    let digests = SOURCES.map(|(name, bytes)| (name, digest(name, bytes)));
    assert!(digests.iter().all(|(_, digest)| *digest == digests[0].1), "{digests:#?}");
    let edited = CSV.replace("0,125", "0,125001");
    assert_ne!(digest("weapons.csv", edited.as_bytes()), digests[0].1);
}

/// Runs `init --table` for a new rule set beside the source, checks it, and returns the rule file.
fn scaffold(name: &str, bytes: &[u8]) -> String {
    let folder = folder_with(name, bytes);
    let dir = folder.path();
    cairn().dir(dir).ok(&["init", "armory", "--table", name]);
    for command in [&["check", "armory"][..], &["fmt", "--check", "armory"]] {
        cairn().dir(dir).ok(command);
    }
    fs::read_to_string(dir.join("armory/weapons.rules.hcl")).unwrap()
}

#[test]
fn init_table_infers_the_narrowest_types_for_every_format() {
    for (name, bytes) in SOURCES {
        let text = scaffold(name, bytes);
        let words: Vec<&str> = text.split_whitespace().collect();
        let text = words.join(" ");
        for expected in [
            r#""name" { type = text"#,
            r#""damage_base" { type = int"#,
            r#""crit_chance" { type = decimal"#,
            r#""two_handed" { type = bool"#,
            r#""cooldown" { type = duration"#,
            r#""released" { type = instant"#,
            r#""upgrade" { type = text optional = true"#,
            if name.ends_with("yaml") { r#"key = "key""# } else { r#"key = "id""# },
        ] {
            assert!(text.contains(expected), "{name}: {expected} is not in {text}");
        }
    }
}

#[test]
fn init_table_handles_awkward_headings_and_notes_ambiguities() {
    let csv = "ID,名前,説明,for,${x},\"a\n\"\"b\",hp,hp,code,price,empty\n\
               1,a,x,x,x,x,1,1,007,5,\n\
               1,b,x,x,x,x,1,1,008,\"1,500\",\n";
    let text = scaffold("weapons.csv", csv.as_bytes());
    for expected in [
        "position = 8",
        "`ID` is not the key",
        "`price` is text because in line 4, `1,500` is ambiguous",
        r#""code" { type = text }"#,
    ] {
        assert!(text.contains(expected), "{expected} is not in {text}");
    }
}

#[test]
fn init_table_reads_other_scripts_and_encodings() {
    let text = scaffold("weapons.csv", b"id,name\n1,\xc9p\xe9e\n");
    assert!(text.contains("windows-1252 is a guess"), "{text}");
    let folder = folder_with("道具.csv", b"id,name\n1,\xb5\xc0\xbe\xdf\n");
    let dir = folder.path();
    fs::write(dir.join("怪物.csv"), "id,name\n2,Rat\n").unwrap();
    assert!(cairn().dir(dir).stderr(3, "init game --table 道具.csv").contains("--encoding"));
    cairn().dir(dir).ok("init game --table 道具.csv --table 怪物.csv --encoding gbk");
    cairn().dir(dir).ok("init game --table 怪物.csv");
    cairn().dir(dir).ok("check game");
}

#[test]
fn init_adds_a_table_to_a_rule_set_and_overwrites_nothing() {
    let folder = folder_with("Level Curve.csv", b"level,xp\n1,0\n2,100\n");
    let dir = folder.path();
    cairn().dir(dir).ok("init game");
    let init = ["init", "game", "--table", "Level Curve.csv", "-o", "json"];
    let report = cairn().dir(dir).run(&init).json();
    assert_eq!(report["files"], json!(["level_curve.rules.hcl"]));
    cairn().dir(dir).ok("check game");
    cairn().dir(dir).exits(7, &init);

    for (csv, cause) in [("a,b\n", "no rows"), ("a,b\nx,1,500\n", "3 fields")] {
        fs::write(dir.join("bad.csv"), csv).unwrap();
        let err = cairn().dir(dir).stderr(3, "init other --table bad.csv");
        assert!(err.contains(cause), "{err}");
        assert!(!dir.join("other").exists());
    }
}
