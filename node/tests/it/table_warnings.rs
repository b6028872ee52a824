//! The errors and warnings of `cairn check` about edits to a table.

use std::fs;

use crate::cairn;

const RULES: &str = r#"ruleset "tiny" {
  dialect = 1
  context = "tiny@1"
}
data_table "mobs" {
  from = "mobs.csv"
  key  = "name"
  column "name" { type = text }
  column "icon" { type = text }
  column "drop" { type = int }
  column "rate" { type = decimal }
}
"#;

#[test]
fn a_cell_that_is_unlike_its_column_fails_but_a_title_does_not() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("all.rules.hcl"), RULES).unwrap();
    let rows = "name,icon,drop,rate\nrat,rat.png,101,12.5\nbat,bat.png,102,30\n";
    for (title, row, code, message) in [
        ("", "cat,cat.png,\"101,102,103\",5", 3, "is read as 101102103"),
        ("", "cat,cat.png,103,25%", 3, "`25%` is read as 0.25"),
        ("", "cat,cat.png,\"2,500,000\",5", 0, ""),
        ("", "cat,cat.png,103,1500%", 0, ""),
        ("Monsters,,,\n", "", 0, "the text above the headings is left out"),
    ] {
        fs::write(folder.path().join("mobs.csv"), format!("{title}{rows}{row}")).unwrap();
        let check = if code == 0 { "check . --deny-warnings" } else { "check ." };
        cairn().dir(folder.path()).run(check).exits(code).prints(&[message]);
    }
}

#[test]
fn a_misread_cell_is_not_built_but_its_fix_can_be_planned() {
    let folder = tempfile::tempdir().unwrap();
    let cli = cairn().dir(folder.path());
    for (name, rate, player) in [("old", "25%", "7.6E+16"), ("new", "25", "76561197960287930")] {
        let dir = folder.path().join(name);
        fs::create_dir(&dir).unwrap();
        let audience = format!("audience \"qa\" {{\n  players = [\"{player}\"]\n}}\n");
        fs::write(dir.join("all.rules.hcl"), format!("{RULES}{audience}")).unwrap();
        let rows = format!("name,icon,drop,rate\nrat,a,1,12.5\nbat,b,2,{rate}\ncat,c,3,30\n");
        fs::write(dir.join("mobs.csv"), rows).unwrap();
    }
    let id = ["looks like a mistyped id", "# allow C0307"];
    cli.run("build old").exits(3).prints(&id);
    let rules = folder.path().join("old/all.rules.hcl");
    cli.run("plan old new").exits(3).prints(&["0.25 → 25"]);
    fs::write(&rules, fs::read_to_string(&rules).unwrap().replace("\"]", "\"] # allow C0307"))
        .unwrap();
    let cell =
        ["mobs.csv:3:4", "row 3, column `rate`: `25%`", "write `0.25` if that is the number"];
    cli.run("build old").exits(3).prints(&cell);

    // `init` writes the declaration in which a cell can be accepted.
    fs::write(folder.path().join("ids.csv"), "name,steam\nada,7.65612E+16\n").unwrap();
    cli.run("init ids --table ids.csv").ok().prints(&["may have lost digits"]);
    cli.run("check ids").exits(3).prints(&["format = \"raw\""]);
}

#[test]
fn init_succeeds_with_a_warning_and_prints_the_first_row() {
    let folder = tempfile::tempdir().unwrap();
    let sheet = "name,icon,price\nNom,Fichier,\nrat,rat.png,2.50\nbat,bat.png,4.99\n";
    fs::write(folder.path().join("mobs.csv"), sheet).unwrap();
    let cli = cairn().dir(folder.path());
    let first = r#"first row: name = "Nom", icon = "Fichier", price = null"#;
    cli.run("init --table mobs.csv").ok().prints(&[first, "is unlike the rows below it"]);
    cli.run("check . --deny-warnings").exits(3).prints(&["`first_row = 3` to skip it"]);
}

#[test]
fn types_and_a_second_heading_fail_but_a_record_that_differs_does_not() {
    let folder = tempfile::tempdir().unwrap();
    for (sheet, code) in [
        ("name,icon|unarmed,none|bow,bow.png|axe,axe.png", 0),
        ("name,icon,drop|Unarmed,None,-|Bow,bow.png,1|Axe,axe.png,2", 0),
        ("name,value|MOTD,Welcome|slots,16|port,8303", 0),
        ("name,value,default|motd,Welcome,Hello|slots,16,8|port,8303,80", 0),
        ("name,value|String,Int|slots,16|port,8303", 3),
        ("name,value|名前,値|slots,16|port,8303", 3),
        ("name,level|Nom,Niveau|Rat,1|Bat,2", 3),
        ("name,icon,drop|nom,fichier,butin|rat,rat.png,1|bat,bat.png,2", 3),
    ] {
        let mut rules = RULES.split("  column").next().unwrap().to_owned();
        for name in sheet.split('|').next().unwrap().split(',') {
            rules += &format!("  column \"{name}\" {{ type = text }}\n");
        }
        fs::write(folder.path().join("all.rules.hcl"), rules + "}\n").unwrap();
        fs::write(folder.path().join("mobs.csv"), sheet.replace('|', "\n")).unwrap();
        cairn()
            .dir(folder.path())
            .run("check . --deny-warnings")
            .exits(code)
            .prints(&["is unlike"]);
    }
}
