//! `cairn export odds` and the page of `cairn sim`, through the real binary.

use cairn_harness::blocking::Cli;
use cairn_harness::files::folder;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cairn;

const HEAD: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" {
  fields = { level = int(1, 100) }
}
"#;

const BANNER: &str = r#"loot_table "banner" {
  id = "game/banner"
  on = kill
  entry "common" {
    weight = 994
    item   = "=1+1<script>"
  }
  entry "rare" { weight = 6 }
  entry "crown" {
    chance = 1 / 1000000000
    when   = trigger.level >= 40
  }
  pity "rare" { after = 89 }
}
"#;

fn rules(tables: &str) -> (TempDir, Cli) {
    let dir = folder(&[("a.rules.hcl", &format!("{HEAD}{tables}"))]);
    let cli = cairn().dir(dir.path()).agent("unix:absent");
    (dir, cli)
}

#[track_caller]
fn check_page(dir: &TempDir, parts: &[&str]) {
    let page = std::fs::read_to_string(dir.path().join("odds.html")).unwrap();
    let body = page.split_once("<body>").unwrap().1;
    assert!(!body.contains("<script"), "{body}");
    parts.iter().for_each(|part| assert!(body.contains(part), "no {part} in {body}"));
}

#[test]
#[ignore = "needs python3"]
fn every_digit_equals_a_calculation_in_exact_fractions() {
    let exact = Cli::new("python3").run(&["-c", include_str!("odds/exact.py")]).ok().json();
    let (_dir, cli) = rules(exact["rules"].as_str().unwrap());
    cli.ok("build . --version 1.2.3 --out a.bundle");
    for (level, flags) in [
        ("1", "."),
        ("1", r#"a.bundle --trigger kill --context {"level":39}"#),
        ("40", r#". --trigger kill --context {"level":40}"#),
        ("40", r#"a.bundle --trigger kill --context {"level":40}"#),
    ] {
        let (report, mut found) = (cli.json(&format!("export odds --rules {flags}")), json!({}));
        for table in report["tables"].as_array().unwrap() {
            for item in table["items"].as_array().unwrap() {
                let digits = |key: &str| (item[key].as_f64().unwrap() * 1e12).round() as u64;
                found[table["table"].as_str().unwrap()][item["item"].as_str().unwrap()] =
                    json!([digits("base_chance"), digits("chance_with_pity")]);
            }
        }
        for (table, expected) in exact["trillionths"][level].as_object().unwrap() {
            assert_eq!(&found[table], expected, "{table} of {flags}");
        }
    }
}

#[test]
fn outputs_name_the_version_and_conditions_and_keep_items_as_text() {
    let (dir, cli) = rules(BANNER);
    cli.ok("build . --version 1.2.3 --out a.bundle");
    // With pity: 0.006 / (1 - 0.994⁹⁰).
    assert_eq!(
        cli.ok("export odds -o csv --rules a.bundle --page odds.html"),
        "Ruleset,Version,Table,Item,Base chance,Chance with pity,Note\n\
         hunt,1.2.3,banner,'=1+1<script>,0.994,0.985652757313,Applies while crown cannot drop. Rounded to 12 decimals.\n\
         hunt,1.2.3,banner,rare,0.006,0.014347242687,Applies while crown cannot drop. Rounded to 12 decimals.\n"
    );
    let shared = ["version 1.2.3", "=1+1&lt;script&gt;", ">0.6 %", "rare is due after 89 misses"];
    check_page(&dir, &shared);
    check_page(&dir, &["≈ 1.4347 %", "crown cannot drop"]);

    cli.ok("sim banner --rules a.bundle --runs 1000 --page odds.html");
    check_page(&dir, &shared);
    check_page(&dir, &["Base chance", "With pity", "1.39 %", "first 1,000 rolls"]);

    let report =
        cli.json(r#"export odds --rules . --page odds.html --trigger kill --context {"level":40}"#);
    assert_eq!(report["version"], Value::Null);
    check_page(&dir, &["unpublished sources", ">0.0000001 %", "crown can drop"]);
    cli.fails(2, "export odds baner --rules .", &["banner"]);
    cli.fails(2, "export odds --rules . --at 2027-01-01", &["--at needs --trigger"]);
}

#[test]
fn a_long_pity_matches_its_closed_form() {
    let (_dir, cli) = rules(&BANNER.replace("994", "99994").replace("89", "4999"));
    let found = &cli.json("export odds --rules .")["tables"][0]["items"][1]["chance_with_pity"];
    let expected = 6e-5 / (1.0 - (1.0_f64 - 6e-5).powi(5_000));
    assert!((found.as_f64().unwrap() - expected).abs() < 1e-12, "{found} is not {expected}");
}

#[test]
fn a_chance_beyond_the_limits_is_left_empty_and_fails_the_command() {
    let entry = |n| format!("entry \"e{n}\" {{ weight = 1 }}\npity \"e{n}\" {{ after = 500 }}\n");
    let entries: String = (0..8).map(entry).collect();
    let (dir, cli) = rules(&format!("loot_table \"wide\" {{\nrolls = 6\n{entries}}}\n"));
    let sheet = cli.exits(3, "export odds --rules . --page odds.html");
    // The base chance is 1 - (7/8)⁶.
    assert!(sheet.contains("wide,e0,0.551204681396,,Chances are missing"), "{sheet}");
    check_page(&dir, &["not computed"]);
}

#[test]
fn amounts_have_their_own_chances() {
    let entry = |name, weight, count| {
        format!("entry \"{name}\" {{\nitem = \"gems\"\nweight = {weight}\ncount = {count}\n}}\n")
    };
    let entries =
        [entry("few", 49, "10"), entry("again", 50, "10"), entry("heap", 1, "[4000, 6000]")];
    let (dir, cli) = rules(&format!("loot_table \"chest\" {{\n{}}}\n", entries.concat()));
    let cli = cli.args("export odds --rules .");
    assert!(cli.ok("").ends_with("chest,gems,1,1,Rounded to 12 decimals.\n"));
    let sheet = cli.ok("--amounts --page odds.html");
    let rows: Vec<_> = sheet.lines().filter_map(|line| Some(line.split_once("gems,")?.1)).collect();
    assert_eq!(
        rows,
        [
            "0.99,0.99,Rounded to 12 decimals.,10,10,9.9",
            "0.01,0.01,Rounded to 12 decimals.,4000,6000,50"
        ]
    );
    check_page(&dir, &[">any<", ">4000 to 6000</td><td class=\"number\">1 %"]);
    let amounts = &cli.json("")["tables"][0]["items"][0]["amounts"];
    assert_eq!(json!([amounts[1]["min"], amounts[1]["base_chance"]]), json!([4000, 0.01]));
}

#[test]
fn a_downloaded_sheet_has_each_case_of_the_conditional_entries() {
    let sheet = |conditional: usize| {
        let entry =
            |n| format!("entry \"e{n}\" {{\n weight = 1\n when = trigger.level > 1{n}\n}}\n");
        let entries: String = (0..conditional).map(entry).collect();
        let (dir, _) = rules(&format!(
            "loot_table \"t\" {{\n on = kill\n entry \"coin\" {{ weight = 3 }}\n{entries}}}\n"
        ));
        let version = cairn_authoring::version::Version::open(dir.path()).unwrap();
        cairn_authoring::export::odds_sheet(&version, "t").unwrap()
    };
    let text = sheet(1);
    for row in [
        "coin,1,1,Applies while e0 cannot drop.",
        "coin,0.75,0.75,Applies while e0 can drop.",
        "e0,0.25,0.25,Applies while e0 can drop.",
    ] {
        assert!(text.contains(row), "{text}");
    }
    assert_eq!([0, 1, 4, 5].map(|count| sheet(count).matches(",coin,").count()), [1, 2, 16, 2]);
}
