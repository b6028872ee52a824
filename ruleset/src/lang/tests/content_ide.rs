//! Editor queries on data tables and text parameters.

use super::content::Folder;
use super::{BASE, source};
use crate::lang::ide::{Analysis, RenameError};

const RULES: &str = r#"enum "tier" { values = ["low", "high"] }
param "motd" {
  type    = text
  default = "hello"
}
data_table "levels" {
  from = "levels.csv"
  key  = "level"
  column "level" {
    type    = int
    heading = "Lv"
  }
  column "coins" {
    type = int(0, 50)
    doc  = "the reward"
  }
  column "tier" { type = tier }
  column "next" { references = data.levels }
}
rule "r" {
  on = kill
  emit "e" { x = lookup(data.levels.coins, trigger.level, 0) }
}
"#;

fn analysis(rules: &str) -> Analysis {
    let sources = vec![source("a_base.rules.hcl", BASE), source("b.rules.hcl", rules)];
    Analysis::with_inputs(sources, &Folder::of(&[("levels.csv", "Lv,coins,tier,next\n1,5,low,1")]))
}

fn offset(before: &str) -> u32 {
    RULES.find(before).expect("the text occurs in RULES") as u32
}

#[test]
fn hover_and_definition_cover_tables_columns_and_params() {
    let analysis = analysis(RULES);
    assert!(analysis.program().is_some(), "{:?}", analysis.diagnostics());
    let hover = |before| analysis.hover(1, offset(before), 0).expect(before).text;
    assert_eq!(
        hover("coins, trigger"),
        "```hcl\ndata.levels.coins: int, 0 to 50\n```\n\nthe reward"
    );
    assert!(hover("levels.coins").ends_with("`tier`: tier\n- `next`: int, references data.levels"));
    assert_eq!(hover("motd"), "```hcl\nparam.motd: text\n```\ndefault `\"hello\"`");
    let definition = |before| analysis.definition(1, offset(before))[0].start;
    assert_eq!(definition("levels.coins"), offset("levels\" {"));
    assert_eq!(definition("coins, trigger"), offset("coins\" {"));
    for at in 0..RULES.len() as u32 {
        analysis.hover(1, at, 0);
        analysis.complete(1, at);
    }
}

#[test]
fn a_rename_is_refused_if_the_table_source_needs_the_old_name() {
    let analysis = analysis(RULES);
    let rename = |before| analysis.rename(1, offset(before), "other").map(|edits| edits.len());
    assert_eq!(rename("levels.coins"), Ok(3));
    assert_eq!(rename("level\" {"), Ok(2), "the column has an explicit heading");
    assert_eq!(rename("high"), Ok(1));
    assert_eq!(rename("motd"), Ok(1));
    for before in ["coins\" {", "low"] {
        let Err(RenameError::Refused { message, .. }) = rename(before) else { panic!("{before}") };
        assert!(message.starts_with("levels.csv"), "{message}");
    }
}

#[test]
fn tables_columns_and_types_are_completed() {
    for (old, new, expected) in [
        ("data.levels.coins,", "data.$0", "levels"),
        ("data.levels.coins,", "data.levels.$0", "level coins tier next"),
        ("data.levels.coins,", "param.$0", "factor"),
        ("= data.levels }", "= $0 }", "data loot"),
        ("key  = \"level\"", "key = \"$0\"", "level coins tier next"),
        (
            "type = tier",
            "type = $0",
            "bool int decimal duration instant text symbol list tier zone",
        ),
    ] {
        let marked = RULES.replace(old, new);
        let at = marked.find("$0").unwrap() as u32;
        let found = analysis(&marked.replace("$0", "")).complete(1, at);
        let labels: Vec<&str> = found.iter().map(|found| &*found.label).collect();
        assert_eq!(labels.join(" "), expected, "{new}");
    }
}
