//! Tests of `cairn import`: runs the examples of `docs/import*.md` and checks the resulting drops.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use cairn_harness::Output;
use serde_json::Value;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::cairn;

const DOC: &str = concat!(
    include_str!("../../../docs/import.md"),
    include_str!("../../../docs/import-reference.md")
);
const CRYPT: &str = include_str!("../../../examples/import/crypt.json");

fn doc_block(mark: &str) -> &'static str {
    let (_, after) = DOC.split_once(&format!("```{mark}\n")).unwrap_or_else(|| panic!("{mark}"));
    after.split("```").next().unwrap()
}

fn crypt_data_pack() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let tables = folder.path().join("data/hunt/loot_table");
    fs::create_dir_all(&tables).unwrap();
    fs::write(tables.join("crypt.json"), CRYPT).unwrap();
    folder
}

/// Asserts that the imported rules pass `check` and `fmt --check`.
fn assert_clean(folder: &Path, rules: &str) {
    cairn().dir(folder).ok(&["check", rules, "--deny-warnings"]);
    cairn().dir(folder).ok(&["fmt", "--check", rules]);
}

#[test]
fn imported_loot_table_is_valid_and_keeps_its_odds() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    // Recipes in the same data pack are ignored.
    fs::create_dir_all(dir.join("data/hunt/recipe")).unwrap();
    fs::write(dir.join("data/hunt/recipe/bread.json"), "not even JSON").unwrap();
    let import = ["import", "minecraft", "data", "--out", "rules"];
    let Output { stdout: out, stderr: err, .. } = cairn().dir(dir).run(&import).ok();
    assert_eq!(out, "rules/hunt_crypt.rules.hcl\nrules/ruleset.rules.hcl\n", "{err}");
    assert!(err.starts_with(include_str!("../../../examples/import/left-out.txt")), "{err}");
    let written = fs::read_to_string(dir.join("rules/hunt_crypt.rules.hcl")).unwrap();
    assert_eq!(written, include_str!("../../../examples/import/hunt_crypt.rules.hcl"));
    assert_clean(dir, "rules");
    let mode = fs::metadata(dir.join("rules/hunt_crypt.rules.hcl")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o644);

    // Fixed seed. The tolerance is five sigma; sigma over 1,000 draws is at most 16.
    let rolled = cairn().dir(dir).json("roll hunt_crypt_1 --rules rules --seed 7 --count 1000");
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
fn import_is_all_or_nothing_and_overwrites_only_with_force() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    fs::create_dir(dir.join("rules")).unwrap();
    fs::write(dir.join("rules/ruleset.rules.hcl"), "mine").unwrap();
    let import = ["import", "minecraft", "data", "--out", "rules"];
    cairn().dir(dir).fails(7, &import, &["ruleset.rules.hcl exists already", "--force"]);
    let names = || -> Vec<String> {
        let mut names: Vec<String> = fs::read_dir(dir.join("rules"))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    };
    assert_eq!(names(), ["ruleset.rules.hcl"]);
    assert_eq!(fs::read_to_string(dir.join("rules/ruleset.rules.hcl")).unwrap(), "mine");
    cairn().dir(dir).ok(&[&import[..], &["--force"]].concat());
    assert_eq!(names(), ["hunt_crypt.rules.hcl", "ruleset.rules.hcl"]);
    assert_clean(dir, "rules");
}

#[test]
fn strict_writes_nothing_and_json_lists_everything() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    let Output { stdout: out, stderr: err, .. } =
        cairn().dir(dir).run("import minecraft data --out rules --strict").exits(3);
    assert_eq!(out, "", "{err}");
    assert!(err.contains("--strict writes nothing") && !dir.join("rules").exists(), "{err}");
    let Output { stdout: out, stderr: err, .. } =
        cairn().dir(dir).run("import minecraft data --all -o json").ok();
    assert_eq!(err, "");
    let document: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(document["written"], false);
    assert_eq!(document["table_count"], 4);
    let items = document["items"].as_array().unwrap();
    let item_at = |pointer: &str| items.iter().find(|item| item["pointer"] == pointer).unwrap();
    let quality = item_at("/pools/0/entries/1/quality");
    assert_eq!(
        (&quality["fate"], &quality["effect"], &quality["line"], &quality["column"]),
        (&"left_out".into(), &"bonus".into(), &22.into(), &22.into())
    );
    assert_eq!(item_at("/pools/1/conditions/1/chance")["fate"], "carried");
    let document = cairn().dir(dir).run("import minecraft data -o json").json();
    let items = document["items"].as_array().unwrap();
    assert!(items.iter().all(|item| item["fate"] != "carried"), "{items:?}");
    assert!(!dir.join("rules").exists());
}

#[test]
fn every_importer_refuses_changed_odds_until_they_are_allowed() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let wolf = doc_block("json Drop_Wolf.json");
    for (name, text) in [
        ("crypt.json", CRYPT.replacen("\"rolls\"", "\"tries\": 2, \"rolls\"", 1)),
        ("wolf.json", wolf.replace("\"Empty\"", "\"Other\"")),
        ("game.yaml", doc_block("yaml game.yaml").replace("900", "9_900")),
        ("map.yaml", doc_block("yaml map.yaml").to_owned()),
        ("loot.csv", "Item,Weight,Pieces\ngem,1,5\n".to_owned()),
    ] {
        fs::write(dir.join(name), text).unwrap();
    }
    let cli = cairn().dir(dir);
    let inputs = [
        "minecraft crypt.json",
        "hytale wolf.json",
        "values game.yaml --mapping map.yaml",
        "table loot.csv",
    ];
    for (index, input) in inputs.into_iter().enumerate() {
        let (out, flag) = (format!("rules{index}"), "--allow-changed-odds");
        cli.run(&*format!("import {input}")).exits(3).prints(&["odds)", flag]);
        let refused = cli.run(&*format!("import {input} --out {out} -o json")).exits(3);
        assert_eq!(serde_json::from_str::<Value>(&refused.stdout).unwrap()["written"], false);
        assert!(refused.stderr.contains(flag) && !dir.join(&out).exists(), "{input}");
        cli.ok(&*format!("import {input} --out {out} {flag}"));
        cli.ok(&*format!("check {out}"));
    }
}

fn write_zip(path: &Path, files: &[(&str, &str)]) {
    let mut archive = ZipWriter::new(fs::File::create(path).unwrap());
    for (name, text) in files {
        archive.start_file(*name, SimpleFileOptions::default()).unwrap();
        archive.write_all(text.as_bytes()).unwrap();
    }
    archive.finish().unwrap();
}

#[test]
fn archive_imports_like_a_directory_and_extends_existing_rules() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    let table = CRYPT;
    let other = r#"{"type": "chest", "pools": []}"#;
    let files = [
        ("pack.mcmeta", "{}"),
        ("assets/hunt/lang/en_us.json", "not even JSON"),
        ("data/hunt/recipe/bread.json", "nor this"),
        ("data/hunt/loot_table/crypt.json", table),
        ("overlay_48/data/hunt/loot_table/crypt.json", other),
    ];
    write_zip(&dir.join("hunt.zip"), &files);
    write_zip(&dir.join("hunt.jar"), &files);
    let rules = |from: &str, out: &str| {
        let err = cairn().dir(dir).stderr(0, &["import", "minecraft", from, "--out", out]);
        let text = fs::read_to_string(dir.join(out).join("hunt_crypt.rules.hcl")).unwrap();
        (text.lines().skip(1).map(str::to_owned).collect::<Vec<_>>(), err)
    };
    let (expected, _) = rules("data", "folder");
    for archive in ["hunt.zip", "hunt.jar"] {
        let (found, err) = rules(archive, archive.trim_start_matches("hunt."));
        assert_eq!(found, expected);
        assert!(err.contains("not read: hunt.") && err.contains("overlay_48"), "{err}");
    }

    // A second pack is added to the existing rule set.
    let vault = table.replace("diamond", "emerald");
    write_zip(&dir.join("more.zip"), &[("data/more/loot_table/vault.json", &vault)]);
    let more = ["import", "minecraft", "more.zip", "--out", "folder"];
    let out = cairn().dir(dir).ok(&more);
    assert_eq!(out, "folder/more_vault.rules.hcl\n");
    assert_clean(dir, "folder");
    cairn().dir(dir).fails(
        7,
        &[&more[..], &["--ruleset", "other"]].concat(),
        &["`imported`, not `other`"],
    );

    fs::write(dir.join("cut.zip"), &fs::read(dir.join("hunt.zip")).unwrap()[..200]).unwrap();
    cairn().dir(dir).fails(3, "import minecraft cut.zip", &["cut.zip: "]);
}

#[test]
fn values_import_from_every_config_format() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let files = [
        ("game.toml", "[loot]\ngold = 3\nrelic = 1\n"),
        ("game.properties", "# a chest\nloot.gold=3\nloot.relic=1\n"),
        ("game.ini", "; a chest\n[loot]\ngold = 3\nrelic = 1\n"),
        ("game.json", "{\n  // a chest\n  \"loot\": {\"gold\": \"3\", \"relic\": 1,},\n}\n"),
        ("game.yaml", "# a chest\nloot: {gold: 3, relic: 1}\n"),
    ];
    let mut first = None;
    for (name, text) in files {
        fs::write(dir.join(name), text).unwrap();
        let mapping = cairn().dir(dir).ok(&["import", "values", name, "--suggest"]);
        fs::write(dir.join("map.yaml"), mapping).unwrap();
        let out = name.replace('.', "_");
        let import = ["import", "values", name, "--mapping", "map.yaml", "--out", &out, "--strict"];
        cairn().dir(dir).ok(&import);
        let text = fs::read_to_string(dir.join(out).join("loot.rules.hcl")).unwrap();
        let rules = text.split_once('\n').unwrap().1.to_owned();
        assert!(rules.contains("entry \"gold\"  { weight = 3 }"), "{name}: {rules}");
        assert_eq!(*first.get_or_insert(rules.clone()), rules, "{name}");
    }
}

#[test]
fn import_errors_name_the_cause() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    fs::create_dir(dir.join("empty")).unwrap();
    fs::write(dir.join("bad.json"), "{\n  \"pools\": [\n}").unwrap();
    fs::write(dir.join("latin.json"), b"\"\xe9\"").unwrap();
    fs::write(dir.join("large.json"), "é".repeat(600_000)).unwrap();
    let cli = cairn().dir(dir);
    cli.fails(3, "import minecraft bad.json", &["bad.json:3:1: expected a value, found `}`"]);
    cli.fails(3, "import minecraft latin.json", &["latin.json: byte 1 is not UTF-8"]);
    cli.fails(3, "import minecraft large.json", &["limit 1048576"]);
    cli.fails(2, "import minecraft gone.json", &["cannot read gone.json"]);
    cli.fails(2, "import minecraft empty", &["no *.json file"]);
    cli.fails(2, "import minecraft data --ruleset Hunt", &["`Hunt` is not a valid rule set"]);
    cli.fails(2, "import minecraft data --context hunt", &["`hunt` is not a valid context"]);
    cli.fails(3, "import minecraft data data/hunt/loot_table/crypt.json bad.json", &["bad.json:3"]);
    cli.fails(1, "import minecraft data --out bad.json", &["cannot write"]);
    cli.fails(2, "import", &["minecraft"]);
}

#[test]
fn values_import_matches_the_docs_and_suggests_a_mapping() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("game.yaml"), doc_block("yaml game.yaml")).unwrap();
    fs::write(dir.join("map.yaml"), doc_block("yaml map.yaml")).unwrap();
    let import = ["import", "values", "game.yaml", "--mapping", "map.yaml", "--out", "rules"];
    let Output { stdout: out, stderr: err, .. } = cairn().dir(dir).run(&import).ok();
    assert_eq!(
        out,
        "rules/conditions.rules.hcl\nrules/loot.rules.hcl\nrules/params.rules.hcl\nrules/ruleset.rules.hcl\n"
    );
    assert!(err.contains("left out (nothing): game.yaml:8:8 /notes"), "{err}");
    let written = fs::read_to_string(dir.join("rules/params.rules.hcl")).unwrap();
    assert_eq!(written, doc_block("text params.rules.hcl"));
    cairn().dir(dir).ok("check rules");
    cairn().dir(dir).ok("fmt --check rules");
    cairn().dir(dir).exits(7, &import);

    let suggested = cairn().dir(dir).ok("import values game.yaml --suggest");
    fs::write(dir.join("first.yaml"), suggested).unwrap();
    let first = ["import", "values", "game.yaml", "--mapping", "first.yaml", "--out", "other"];
    cairn().dir(dir).ok(&first);
    cairn().dir(dir).ok("check other");

    fs::write(dir.join("bad.yaml"), "map: [{path: a}]\n").unwrap();
    cairn().dir(dir).fails(3, "import values game.yaml --mapping bad.yaml", &["bad.yaml:1:7"]);
    cairn().dir(dir).fails(2, "import values game.yaml", &["--mapping"]);
}

#[test]
fn links_are_followed_or_reported() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    fs::create_dir(dir.join("shared")).unwrap();
    fs::write(dir.join("shared/lich.json"), CRYPT).unwrap();
    for (link, target) in [
        ("bosses", "shared"),
        ("one.json", "shared/lich.json"),
        ("loop", "data"),
        ("broken", "gone"),
    ] {
        std::os::unix::fs::symlink(dir.join(target), dir.join("data/hunt/loot_table").join(link))
            .unwrap();
    }
    let Output { stdout: out, stderr: err, .. } =
        cairn().dir(dir).run("import minecraft data --out rules --allow-changed-odds").ok();
    assert_eq!(out.lines().count(), 4, "{out}{err}");
    assert!(out.contains("hunt_bosses_lich") && out.contains("hunt_one"), "{out}");
    assert!(err.contains("left out (odds): data/hunt/loot_table/broken"), "{err}");
    assert!(err.contains("left out (nothing): data/hunt/loot_table/loop"), "{err}");
}

#[test]
fn hytale_lists_are_found_in_a_folder_or_an_archive() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let files = [
        ("Server/Drops/NPCs/Drop_Wolf.json", doc_block("json Drop_Wolf.json")),
        ("manifest.json", "?"),
    ];
    write_zip(&dir.join("mod.zip"), &files);
    fs::create_dir_all(dir.join("mod/Server/Drops/NPCs")).unwrap();
    for (name, text) in files {
        fs::write(dir.join("mod").join(name), text).unwrap();
    }
    for (from, out) in [("mod", "a"), ("mod.zip", "b")] {
        cairn().dir(dir).ok(&["import", "hytale", from, "--out", out, "--strict"]);
        assert_clean(dir, out);
        let out = cairn()
            .dir(dir)
            .run(&["sim", "Drop_Wolf", "--rules", out, "--runs", "10", "-o", "csv"])
            .stdout;
        assert!(out.contains(",Wolf_Fang,0.05,"), "{out}");
    }
}

#[test]
fn empty_import_fails_and_writes_nothing() {
    let folder = crypt_data_pack();
    let dir = folder.path();
    fs::write(dir.join("wolf.json"), doc_block("json Drop_Wolf.json")).unwrap();
    fs::write(dir.join("map.yaml"), "map: []").unwrap();
    for (arguments, reason) in [
        (&["minecraft", "wolf.json"][..], "cairn import hytale"),
        (&["hytale", "data"], "no `Container`"),
        (&["values", "wolf.json", "--mapping", "map.yaml"], "no line of the mapping"),
    ] {
        for format in ["table", "json"] {
            let Output { stdout: out, stderr: err, .. } = cairn()
                .dir(dir)
                .run(&[&["import"], arguments, &["--out", "rules", "-o", format]].concat())
                .exits(3);
            assert!(format!("{out}{err}").contains(reason), "{out}{err}");
            assert!(!dir.join("rules").exists());
        }
    }
}

#[test]
fn a_monster_database_becomes_loot_and_data_and_is_imported_again() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("monsters.yaml"), doc_block("yaml monsters.yaml")).unwrap();
    let mapping = doc_block("yaml monsters.map.yaml");
    fs::write(dir.join("map.yaml"), mapping).unwrap();
    let import =
        ["import", "values", "monsters.yaml", "--mapping", "map.yaml", "--out", "rules", "--force"];
    let err = cairn().dir(dir).stderr(0, &import);
    assert!(err.starts_with("1 loot table, 1 data table;") && err.contains(" 0 left out"), "{err}");
    assert_clean(dir, "rules");

    // An exported sheet imports without a change.
    cairn().dir(dir).ok("export table --rules rules --out loot.csv");
    let out = cairn().dir(dir).ok("import table loot.csv --out rules");
    assert_eq!(out, "");

    fs::write(dir.join("map.yaml"), "map: [{path: monsters, data: monsters}]").unwrap();
    cairn().dir(dir).exits(3, &import);
    assert!(dir.join("rules/loot.rules.hcl").exists());
    cairn().dir(dir).ok(&[&import[..], &["--allow-changed-odds"]].concat());
    assert!(!dir.join("rules/loot.rules.hcl").exists(), "a stale loot table remains");
}

#[test]
fn a_hidden_sheet_is_reported_and_a_distant_cell_is_cheap() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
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
    write_zip(&dir.join("loot.ods"), &[("content.xml", &content)]);
    let err = cairn().dir(dir).stderr(0, "import table loot.ods");
    assert!(err.contains("the hidden sheet \"boss\"; --sheet"), "{err}");
    assert!(err.contains("1048003: a column without a heading"), "{err}");
    let err = cairn().dir(dir).stderr(0, "import table loot.ods --sheet boss");
    assert!(err.starts_with("boss (boss.rules.hcl): new"), "{err}");
}
