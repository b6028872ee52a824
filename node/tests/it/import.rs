//! `cairn import` through the real binary: the examples of `docs/import.md`, then what players get.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

const DOC: &str = include_str!("../../../docs/import.md");
const CRYPT: &str = include_str!("../../../examples/import/crypt.json");

fn block(mark: &str) -> &'static str {
    let (_, after) = DOC.split_once(&format!("```{mark}\n")).unwrap_or_else(|| panic!("{mark}"));
    after.split("```").next().unwrap()
}

/// Exit code, stdout, stderr.
fn cairn(folder: &Path, arguments: &[&str]) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_cairn"))
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn crypt() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let tables = folder.path().join("data/hunt/loot_table");
    fs::create_dir_all(&tables).unwrap();
    fs::write(tables.join("crypt.json"), CRYPT).unwrap();
    folder
}

/// What `check` and `fmt --check` say of a folder that was written.
fn accepted(folder: &Path, rules: &str) {
    let (code, out, err) = cairn(folder, &["check", rules, "--deny-warnings"]);
    assert_eq!(code, 0, "{out}{err}");
    let (code, out, err) = cairn(folder, &["fmt", "--check", rules]);
    assert_eq!(code, 0, "{out}{err}");
}

#[test]
fn a_loot_table_is_written_checked_formatted_and_rolls_with_its_odds() {
    let folder = crypt();
    let at = folder.path();
    // A recipe of the same pack is none of our business.
    fs::create_dir_all(at.join("data/hunt/recipe")).unwrap();
    fs::write(at.join("data/hunt/recipe/bread.json"), "not even JSON").unwrap();
    let import = ["import", "minecraft", "data", "--out", "rules"];
    let (code, out, err) = cairn(at, &import);
    assert_eq!(
        (code, out.as_str()),
        (0, "rules/hunt_crypt.rules.hcl\nrules/ruleset.rules.hcl\n"),
        "{err}"
    );
    assert!(err.starts_with(include_str!("../../../examples/import/left-out.txt")), "{err}");
    let written = fs::read_to_string(at.join("rules/hunt_crypt.rules.hcl")).unwrap();
    assert_eq!(written, include_str!("../../../examples/import/hunt_crypt.rules.hcl"));
    accepted(at, "rules");
    let mode = fs::metadata(at.join("rules/hunt_crypt.rules.hcl")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o644);

    // Of 1,000 entries the standard deviation is at most 16; the seed is fixed, the bounds are five.
    let roll = [
        "roll",
        "hunt_crypt_1",
        "--rules",
        "rules",
        "--seed",
        "7",
        "--count",
        "1000",
        "-o",
        "json",
    ];
    let (_, out, err) = cairn(at, &roll);
    let rolled: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {err}"));
    let rows = rolled["loot"].as_array().unwrap();
    let share = |item: &str| {
        rows.iter().filter(|row| row["item"] == item).count() as f64 / rows.len() as f64
    };
    for (item, expected) in
        [("nothing", 20.0), ("minecraft:gold_nugget", 160.0), ("minecraft:iron_sword", 45.0)]
    {
        assert!((share(item) - expected / 225.0).abs() < 0.08, "{item}: {}", share(item));
    }
}

#[test]
fn files_are_never_replaced_unasked_and_appear_all_or_none() {
    let folder = crypt();
    let at = folder.path();
    fs::create_dir(at.join("rules")).unwrap();
    fs::write(at.join("rules/ruleset.rules.hcl"), "mine").unwrap();
    let import = ["import", "minecraft", "data", "--out", "rules"];
    let (code, _, err) = cairn(at, &import);
    assert_eq!(code, 7, "{err}");
    assert!(err.contains("ruleset.rules.hcl exists already") && err.contains("--force"), "{err}");
    let names = || -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(at.join("rules"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    };
    assert_eq!(names(), ["ruleset.rules.hcl"]);
    assert_eq!(fs::read_to_string(at.join("rules/ruleset.rules.hcl")).unwrap(), "mine");
    let (code, _, err) = cairn(at, &[&import[..], &["--force"]].concat());
    assert_eq!(code, 0, "{err}");
    assert_eq!(names(), ["hunt_crypt.rules.hcl", "ruleset.rules.hcl"]);
    accepted(at, "rules");
}

#[test]
fn strict_writes_nothing_and_json_lists_everything() {
    let folder = crypt();
    let at = folder.path();
    let (code, out, err) =
        cairn(at, &["import", "minecraft", "data", "--out", "rules", "--strict"]);
    assert_eq!((code, out.as_str()), (3, ""), "{err}");
    assert!(err.contains("--strict writes nothing") && !at.join("rules").exists(), "{err}");
    let (code, out, err) = cairn(at, &["import", "minecraft", "data", "--all", "-o", "json"]);
    assert_eq!((code, err.as_str()), (0, ""));
    let document: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(document["written"], false);
    assert_eq!(document["table_count"], 4);
    let items = document["items"].as_array().unwrap();
    let of = |pointer: &str| items.iter().find(|item| item["pointer"] == pointer).unwrap();
    let quality = of("/pools/0/entries/1/quality");
    assert_eq!(
        (&quality["fate"], &quality["effect"], &quality["line"], &quality["column"]),
        (&"left_out".into(), &"odds".into(), &22.into(), &22.into())
    );
    assert_eq!(of("/pools/1/conditions/1/chance")["fate"], "carried");
    let (_, out, _) = cairn(at, &["import", "minecraft", "data", "-o", "json"]);
    let document: Value = serde_json::from_str(&out).unwrap();
    let items = document["items"].as_array().unwrap();
    assert!(items.iter().all(|item| item["fate"] != "carried"), "{items:?}");
    assert!(!at.join("rules").exists());
}

/// Writes an archive of texts.
fn pack(path: &Path, files: &[(&str, &str)]) {
    let mut archive = ZipWriter::new(fs::File::create(path).unwrap());
    for (name, text) in files {
        archive.start_file(*name, SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap();
}

#[test]
fn an_archive_is_read_like_its_folder_into_rules_that_are_there() {
    let folder = crypt();
    let at = folder.path();
    let table = CRYPT;
    let other = r#"{"type": "chest", "pools": []}"#;
    let files = [
        ("pack.mcmeta", "{}"),
        ("assets/hunt/lang/en_us.json", "not even JSON"),
        ("data/hunt/recipe/bread.json", "nor this"),
        ("data/hunt/loot_table/crypt.json", table),
        ("overlay_48/data/hunt/loot_table/crypt.json", other),
    ];
    pack(&at.join("hunt.zip"), &files);
    pack(&at.join("hunt.jar"), &files);
    let rules = |from: &str, out: &str| {
        let (code, _, err) = cairn(at, &["import", "minecraft", from, "--out", out]);
        assert_eq!(code, 0, "{err}");
        let text = fs::read_to_string(at.join(out).join("hunt_crypt.rules.hcl")).unwrap();
        (text.lines().skip(1).map(str::to_owned).collect::<Vec<_>>(), err)
    };
    let (expected, _) = rules("data", "folder");
    for archive in ["hunt.zip", "hunt.jar"] {
        let (found, err) = rules(archive, archive.trim_start_matches("hunt."));
        assert_eq!(found, expected);
        assert!(err.contains("not read: hunt.") && err.contains("overlay_48"), "{err}");
    }

    // A second pack joins the rules of the first.
    let vault = table.replace("diamond", "emerald");
    pack(&at.join("more.zip"), &[("data/more/loot_table/vault.json", &vault)]);
    let more = ["import", "minecraft", "more.zip", "--out", "folder"];
    let (code, out, err) = cairn(at, &more);
    assert_eq!((code, out.as_str()), (0, "folder/more_vault.rules.hcl\n"), "{err}");
    accepted(at, "folder");
    let (code, _, err) = cairn(at, &[&more[..], &["--ruleset", "other"]].concat());
    assert!(code == 7 && err.contains("`imported`, not `other`"), "{code} {err}");

    fs::write(at.join("cut.zip"), &fs::read(at.join("hunt.zip")).unwrap()[..200]).unwrap();
    let (code, _, err) = cairn(at, &["import", "minecraft", "cut.zip"]);
    assert!(code == 3 && err.contains("cut.zip: "), "{code} {err}");
}

#[test]
fn values_are_read_in_the_formats_of_games() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let files = [
        ("game.toml", "[loot]\ngold = 3\nrelic = 1\n"),
        ("game.properties", "# a chest\nloot.gold=3\nloot.relic=1\n"),
        ("game.ini", "; a chest\n[loot]\ngold = 3\nrelic = 1\n"),
        ("game.json", "{\n  // a chest\n  \"loot\": {\"gold\": \"3\", \"relic\": 1,},\n}\n"),
        ("game.yaml", "# a chest\nloot: {gold: 3, relic: 1}\n"),
    ];
    let mut first = None;
    for (name, text) in files {
        fs::write(at.join(name), text).unwrap();
        let (code, mapping, err) = cairn(at, &["import", "values", name, "--suggest"]);
        assert_eq!(code, 0, "{name}: {err}");
        fs::write(at.join("map.yaml"), mapping).unwrap();
        let out = name.replace('.', "_");
        let import = ["import", "values", name, "--mapping", "map.yaml", "--out", &out, "--strict"];
        let (code, _, err) = cairn(at, &import);
        assert_eq!(code, 0, "{name}: {err}");
        let text = fs::read_to_string(at.join(out).join("loot.rules.hcl")).unwrap();
        let rules = text.split_once('\n').unwrap().1.to_owned();
        assert!(rules.contains("entry \"gold\"  { weight = 3 }"), "{name}: {rules}");
        assert_eq!(*first.get_or_insert(rules.clone()), rules, "{name}");
    }
}

#[test]
fn what_cannot_be_imported_says_why() {
    let folder = crypt();
    let at = folder.path();
    fs::create_dir(at.join("empty")).unwrap();
    fs::write(at.join("bad.json"), "{\n  \"pools\": [\n}").unwrap();
    fs::write(at.join("latin.json"), b"\"\xe9\"").unwrap();
    fs::write(at.join("large.json"), "é".repeat(600_000)).unwrap();
    let refused = |arguments: &[&str], exit: i32, says: &str| {
        let (code, out, err) = cairn(at, arguments);
        assert_eq!(code, exit, "{arguments:?}: {out}{err}");
        assert!(err.contains(says), "{arguments:?} does not say {says:?}: {err}");
    };
    refused(&["import", "minecraft", "bad.json"], 3, "bad.json:3:1: a value belongs here, not `}`");
    refused(&["import", "minecraft", "latin.json"], 3, "latin.json: byte 1 is not UTF-8");
    refused(&["import", "minecraft", "large.json"], 3, "limit 1048576");
    refused(&["import", "minecraft", "gone.json"], 2, "cannot read gone.json");
    refused(&["import", "minecraft", "empty"], 2, "no *.json file");
    refused(
        &["import", "minecraft", "data", "--ruleset", "Hunt"],
        2,
        "`Hunt` cannot name a rule set",
    );
    refused(
        &["import", "minecraft", "data", "--context", "hunt"],
        2,
        "`hunt` cannot name a context",
    );
    refused(
        &["import", "minecraft", "data", "data/hunt/loot_table/crypt.json", "bad.json"],
        3,
        "bad.json:3",
    );
    refused(&["import", "minecraft", "data", "--out", "bad.json"], 1, "cannot write");
    refused(&["import"], 2, "minecraft");
}

#[test]
fn values_are_written_as_the_document_says_and_a_mapping_is_suggested() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("game.yaml"), block("yaml game.yaml")).unwrap();
    fs::write(at.join("map.yaml"), block("yaml map.yaml")).unwrap();
    let import = ["import", "values", "game.yaml", "--mapping", "map.yaml", "--out", "rules"];
    let (code, out, err) = cairn(at, &import);
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!(
        out,
        "rules/conditions.rules.hcl\nrules/loot.rules.hcl\nrules/params.rules.hcl\nrules/ruleset.rules.hcl\n"
    );
    assert!(err.contains("left out (nothing): game.yaml:8:8 /notes"), "{err}");
    let written = fs::read_to_string(at.join("rules/params.rules.hcl")).unwrap();
    assert_eq!(written, block("text params.rules.hcl"));
    let (code, out, err) = cairn(at, &["check", "rules"]);
    assert_eq!(code, 0, "{out}{err}");
    let (code, out, err) = cairn(at, &["fmt", "--check", "rules"]);
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!(cairn(at, &import).0, 7);

    let (code, suggested, err) = cairn(at, &["import", "values", "game.yaml", "--suggest"]);
    assert_eq!(code, 0, "{err}");
    fs::write(at.join("first.yaml"), suggested).unwrap();
    let first = ["import", "values", "game.yaml", "--mapping", "first.yaml", "--out", "other"];
    let (code, out, err) = cairn(at, &first);
    assert_eq!(code, 0, "{out}{err}");
    let (code, out, err) = cairn(at, &["check", "other"]);
    assert_eq!(code, 0, "{out}{err}");

    fs::write(at.join("bad.yaml"), "map: [{path: a}]\n").unwrap();
    let (code, _, err) = cairn(at, &["import", "values", "game.yaml", "--mapping", "bad.yaml"]);
    assert!(code == 3 && err.contains("bad.yaml:1:7"), "{code} {err}");
    let (code, _, err) = cairn(at, &["import", "values", "game.yaml"]);
    assert!(code == 2 && err.contains("--mapping"), "{code} {err}");
}

#[test]
fn links_are_followed_or_reported() {
    let folder = crypt();
    let at = folder.path();
    fs::create_dir(at.join("shared")).unwrap();
    fs::write(at.join("shared/lich.json"), CRYPT).unwrap();
    for (link, target) in [
        ("bosses", "shared"),
        ("one.json", "shared/lich.json"),
        ("loop", "data"),
        ("broken", "gone"),
    ] {
        std::os::unix::fs::symlink(at.join(target), at.join("data/hunt/loot_table").join(link))
            .unwrap();
    }
    let (code, out, err) = cairn(at, &["import", "minecraft", "data", "--out", "rules"]);
    assert_eq!((code, out.lines().count()), (0, 4), "{out}{err}");
    assert!(out.contains("hunt_bosses_lich") && out.contains("hunt_one"), "{out}");
    assert!(err.contains("left out (odds): data/hunt/loot_table/broken"), "{err}");
    assert!(err.contains("left out (nothing): data/hunt/loot_table/loop"), "{err}");
}

#[test]
fn hytale_lists_are_found_in_a_folder_or_an_archive() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let files = [
        ("Server/Drops/NPCs/Drop_Wolf.json", block("json Drop_Wolf.json")),
        ("manifest.json", "?"),
    ];
    pack(&at.join("mod.zip"), &files);
    fs::create_dir_all(at.join("mod/Server/Drops/NPCs")).unwrap();
    for (name, text) in files {
        fs::write(at.join("mod").join(name), text).unwrap();
    }
    for (from, out) in [("mod", "a"), ("mod.zip", "b")] {
        let (code, _, err) = cairn(at, &["import", "hytale", from, "--out", out, "--strict"]);
        assert_eq!(code, 0, "{err}");
        accepted(at, out);
        let (_, out, err) =
            cairn(at, &["sim", "Drop_Wolf", "--rules", out, "--runs", "10", "-o", "csv"]);
        assert!(out.contains(",Wolf_Fang,0.05,"), "{out}{err}");
    }
}

#[test]
fn an_import_of_nothing_fails_and_writes_nothing() {
    let folder = crypt();
    let at = folder.path();
    fs::write(at.join("wolf.json"), block("json Drop_Wolf.json")).unwrap();
    fs::write(at.join("map.yaml"), "map: []").unwrap();
    for (arguments, reason) in [
        (&["minecraft", "wolf.json"][..], "cairn import hytale"),
        (&["hytale", "data"], "no `Container`"),
        (&["values", "wolf.json", "--mapping", "map.yaml"], "no line of the mapping"),
    ] {
        for format in ["table", "json"] {
            let (code, out, err) =
                cairn(at, &[&["import"], arguments, &["--out", "rules", "-o", format]].concat());
            assert!(code == 3 && format!("{out}{err}").contains(reason), "{code} {out}{err}");
            assert!(!at.join("rules").exists());
        }
    }
}

#[test]
fn a_monster_database_becomes_loot_and_data_and_is_imported_again() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    fs::write(at.join("monsters.yaml"), block("yaml monsters.yaml")).unwrap();
    let mapping = block("yaml monsters.map.yaml");
    fs::write(at.join("map.yaml"), mapping).unwrap();
    let import =
        ["import", "values", "monsters.yaml", "--mapping", "map.yaml", "--out", "rules", "--force"];
    let (code, _, err) = cairn(at, &import);
    assert!(
        code == 0 && err.starts_with("1 loot table, 1 data table;") && err.contains(" 0 left out"),
        "{err}"
    );
    accepted(at, "rules");

    // An exported sheet imports without a change.
    assert_eq!(cairn(at, &["export", "table", "--rules", "rules", "--out", "loot.csv"]).0, 0);
    let (code, out, err) = cairn(at, &["import", "table", "loot.csv", "--out", "rules"]);
    assert_eq!((code, out.as_str()), (0, ""), "{err}");

    fs::write(at.join("map.yaml"), "map: [{path: monsters, data: monsters}]").unwrap();
    assert_eq!(cairn(at, &import).0, 0);
    assert!(!at.join("rules/loot.rules.hcl").exists(), "a stale loot table remains");
}

#[test]
fn a_hidden_sheet_is_reported_and_a_distant_cell_is_cheap() {
    let folder = tempfile::tempdir().unwrap();
    let at = folder.path();
    let cell = |text| format!("<table:table-cell><text:p>{text}</text:p></table:table-cell>");
    let row = |a, b| format!("<table:table-row>{}{}</table:table-row>", cell(a), cell(b));
    let (rows, note) = (row("Item", "Weight") + &row("gem", "1"), cell("far"));
    let content = format!(
        r#"<style:style style:name="h"><style:table-properties table:display="false"/></style:style>
        <office:spreadsheet><table:table table:name="chest">{rows}
        <table:table-row table:number-rows-repeated="1048000"/>
        <table:table-row><table:table-cell table:number-columns-repeated="16000"/>{note}</table:table-row>
        </table:table><table:table table:name="boss" table:style-name="h">{rows}</table:table>
        </office:spreadsheet>"#
    );
    pack(&at.join("loot.ods"), &[("content.xml", &content)]);
    let (code, _, err) = cairn(at, &["import", "table", "loot.ods"]);
    assert!(code == 0 && err.contains("the hidden sheet \"boss\" (effect: odds"), "{err}");
    assert!(err.contains("1048003: a column without a heading"), "{err}");
    let (code, _, err) = cairn(at, &["import", "table", "loot.ods", "--sheet", "boss"]);
    assert!(code == 0 && err.starts_with("boss (boss.rules.hcl): new"), "{err}");
}
