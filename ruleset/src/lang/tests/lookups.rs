//! `lookup`: values, range proofs and errors. The `agree` tests compare its back ends.

use super::content::{Folder, compile_with_base, diagnostics};
use crate::cases::{self, interpret, judge};
use crate::context::ContextView;
use crate::cost::Cost;
use crate::explain::explain;
use crate::lang::limits::LOOKUP_ROW_COUNT_MAX;
use crate::meta::FragmentMeta;

const TABLES: &str = r#"data_table "levels" {
  from = "levels.csv"
  key  = "level"
  column "level" { type = int }
  column "coins" { type = int(0, 1000) }
  column "gems" {
    type     = int(0, 9)
    optional = true
  }
}
data_table "zones" {
  from = "zones.csv"
  key  = "zone"
  column "zone" { type = zone }
  column "luck" { type = decimal(0.0, 2.0) }
  column "next" { type = zone }
  column "title" { type = text }
}
data_table "events" {
  from = "events.csv"
  key  = "id"
  column "id" { type = text }
  column "live" { type = bool }
  column "level" { type = int(1, 100) }
}
"#;

/// The levels 1 to `count`, in descending order and without 77.
fn folder(count: usize) -> Folder {
    let row = |level| format!("{level},{},{}\n", level % 1_000, if level == 5 { "3" } else { "" });
    let levels: String = (1..=count).rev().filter(|level| *level != 77).map(row).collect();
    Folder::of(&[
        ("levels.csv", &format!("level,coins,gems\n{levels}")),
        ("zones.csv", "zone,luck,next,title\ncrypt,1.5,meadow,Crypt\nmeadow,0.25,crypt,Meadow"),
        ("events.csv", "id,live,level\nspring,true,10\nautumn,false,10"),
    ])
}

fn rule(when: &str, value: &str) -> String {
    format!("{TABLES}rule \"r\" {{\non = kill\nwhen = {when}\nemit \"e\" {{ x = {value} }}\n}}\n")
}

fn test(trigger: &str, value: &str) -> String {
    format!(
        "test \"t\" {{\non = kill\ntrigger = {{ flag = true, {trigger} }}\n\
         expect \"e\" {{ payload = {{ x = {value} }} }}\n}}\n"
    )
}

#[test]
fn tests_see_the_cell_or_the_default() {
    for (value, trigger, expected) in [
        ("lookup(data.levels.coins, trigger.level, -1)", "level = 1", "1"),
        ("lookup(data.levels.coins, trigger.level, -1)", "level = 77", "-1"),
        ("lookup(data.levels.coins, trigger.level, -1)", "level = 90", "90"),
        ("lookup(data.levels.coins, trigger.level, param.factor)", "level = 91", "5"),
        ("lookup(data.levels.coins, min(trigger.level, 76))", "level = 99", "76"),
        ("lookup(data.levels.gems, trigger.level, 0)", "level = 5", "3"),
        ("lookup(data.levels.gems, trigger.level, 0)", "level = 6", "0"),
        ("lookup(data.zones.luck, trigger.zone)", "zone = \"crypt\"", "1.5"),
        ("lookup(data.zones.luck, \"meadow\", 1)", "level = 1", "0.25"),
        (
            "lookup(data.zones.luck, lookup(data.zones.next, trigger.zone))",
            "zone = \"crypt\"",
            "0.25",
        ),
        ("lookup(data.events.live, \"autumn\")", "level = 1", "false"),
        ("lookup(data.events.live, \"spring\")", "level = 1", "true"),
        ("lookup(data.events.level, \"winter\", 7)", "level = 1", "7"),
    ] {
        let rules = rule("trigger.flag", value) + &test(trigger, expected);
        assert_eq!(diagnostics(&rules, &folder(90)), [""; 0], "{value}");
        let tested = compile_with_base(&rules, &folder(90)).tested;
        let (program, case) = (tested.checked.program.unwrap(), &tested.cases[0]);
        assert_eq!(judge(&program, case, &interpret(&program, case).unwrap()), [], "{value}");
    }
}

#[test]
fn cell_values_never_make_a_condition_constant() {
    for when in [
        "lookup(data.events.live, \"spring\")",
        "lookup(data.events.live, \"autumn\") && trigger.flag",
        "lookup(data.events.level, \"spring\") == lookup(data.events.level, \"autumn\")",
        "trigger.level > lookup(data.events.level, \"spring\") && trigger.level < 5",
        "lookup(data.levels.coins, trigger.level, 0) > 999",
    ] {
        let condition = format!("condition \"c\" {{ when = {when} }}\n");
        for rules in [rule(when, "1"), rule("condition.c", "1") + &condition] {
            assert_eq!(diagnostics(&rules, &folder(90)), [""; 0], "{when}");
        }
    }
}

#[test]
fn invalid_lookup_yields_one_error() {
    #[rustfmt::skip]
    let cases = [
        ("lookup(data.levels.coins, trigger.level)", "C0609 `levels` has no row with the key 77, which `trigger.level` can be"),
        ("lookup(data.levels.coins, 91)", "C0609 `levels` has no row with the key 91"),
        ("lookup(data.events.live, \"winter\")", "C0609 `events` has no row with the key \"winter\""),
        ("lookup(data.levels.gems, 5)", "C0502 `data.levels.gems` is optional"),
        ("lookup(data.levels.level, 5)", "C0306 rules read the column `level`, but it has no range"),
        ("lookup(data.zones.title, trigger.zone)", "C0501 rules cannot read the text column `title`"),
        ("lookup(data.levels.coins, trigger.zone)", "C0501 this key is the enum zone, but the key of `levels` is an int"),
        ("lookup(data.levels.coins, 1, 0.5)", "C0501 this default is a decimal, but the column is an int"),
        ("lookup(data.events.live, trigger.zone)", "C0501 the keys of `events` are text, so this must be a string literal"),
        ("lookup(data.level.coins, 1)", "C0405 there is no `data_table` called `level`"),
        ("lookup(data.levels.coin, 1)", "C0405 the table `levels` has no column `coin`"),
        ("lookup(data.levels, 1)", "C0307 `data.levels` does not name a column"),
        ("data.levels.coins", "C0307 `data.levels.coins` is not a single value"),
        ("9 / lookup(data.levels.coins, 5)", "C0602 "),
        ("chance(lookup(data.zones.luck, \"meadow\"))", "C0603 `lookup(data.zones.luck, \"meadow\")` is 0.0 to 2.0"),
        ("pick(lookup(data.events.level, \"spring\", 0))", "C0604 "),
    ];
    for (value, expected) in cases {
        let found = diagnostics(&rule("trigger.flag", value), &folder(90));
        let is_expected = |found: &String| found.replacen(" 29", "", 1).starts_with(expected);
        assert!(found.len() == 1 && is_expected(&found[0]), "{value}: {found:?}");
    }
}

#[test]
fn a_key_reaches_a_limited_number_of_rows() {
    let rules = |key: &str, max: usize| {
        format!(
            "{TABLES}trigger \"up\" {{\nfields = {{ n = int(1, {max}) }}\n}}\n\
             rule \"r\" {{\non = up\nemit \"e\" {{ x = lookup(data.levels.coins, {key}, 0) }}\n}}\n"
        )
    };
    let (folder, last) = (folder(2_000), LOOKUP_ROW_COUNT_MAX + 1);
    let program =
        compile_with_base(&rules("trigger.n", last), &folder).tested.checked.program.unwrap();
    crate::emit::fragment(&program, &program.fragments[0]).expect("within the loader's limits");
    assert_eq!(Cost::of(&program).fragments[0].operations, 1 + 5 * last as u64 - 4);
    assert_eq!(diagnostics(&rules("1999", last), &folder), [""; 0]);
    assert_eq!(
        diagnostics(&rules("trigger.n", last + 1), &folder),
        ["C0610 31 this key reaches 513 rows of `levels`, limit 512"]
    );
    assert_eq!(
        diagnostics(&rules("clamp(trigger.n, 1, 500)", last), &folder),
        ["C0610 31 this lookup takes 4492 operations, limit 4096"]
    );
}

#[test]
fn equal_neighbours_are_merged() {
    let rules = rule("trigger.flag", "lookup(data.levels.gems, trigger.level, 0)");
    let program = compile_with_base(&rules, &folder(90)).tested.checked.program.unwrap();
    // `when`, three runs and two comparisons.
    assert_eq!(Cost::of(&program).fragments[0].operations, 1 + 3 + 2 * 4);
}

#[test]
fn explanations_show_the_key_and_the_cell() {
    let when =
        "lookup(data.levels.coins, trigger.level, 0) > lookup(data.events.level, \"spring\")";
    let rules = rule(when, "1") + &test("level = 42", "1");
    let tested = compile_with_base(&rules, &folder(90)).tested;
    let (program, trace) = (tested.checked.program.unwrap(), tested.trace.unwrap());
    let meta = FragmentMeta::of(&program, &program.fragments[0]);
    let context = cases::context(&program, &tested.cases[0]);
    let context = ContextView::new(&context, meta.slots()).unwrap();
    let params = cases::params(&program, &tested.cases[0]);
    let root = explain(&program, &meta, &trace.clauses[0].root, &context, &params).unwrap();
    let parts = root.parts.iter().flat_map(|part| [part].into_iter().chain(&part.parts));
    let values: Vec<(&str, &str)> = (parts.filter(|part| !part.literal))
        .map(|part| (&rules[part.span.start as usize..part.span.end as usize], &*part.value))
        .collect();
    let (left, right) = when.split_once(" > ").unwrap();
    assert_eq!(values, [(left, "42"), ("trigger.level", "42"), (right, "10")]);
}

#[test]
fn composite_keys_and_row_numbers_select_a_cell() {
    let table = |name: &str, key: &str| {
        format!(
            "data_table \"{name}\" {{\nfrom = \"s.csv\"\nkey = [{key}]\n\
             column \"n\" {{ type = int }}\ncolumn \"zone\" {{ type = zone }}\n\
             column \"id\" {{ type = text }}\ncolumn \"hard\" {{ type = bool }}\n\
             column \"hp\" {{ type = int(0, 9) }}\n}}\n"
        )
    };
    let tables = table("s", r#""zone", "id", "n", "hard""#) + &table("list", "");
    let wide: String = (1..=600).map(|n| format!("\n{n},meadow,wide,true,7")).collect();
    let csv = "n,zone,id,hard,hp\n10,crypt,a,true,1\n9,crypt,a,true,2\n9,crypt,a,false,3\n9,meadow,a,true,4";
    let folder = Folder::of(&[("s.csv", &format!("{csv}{wide}"))]);
    #[rustfmt::skip]
    let cases = [
        (r#"s.hp, [trigger.zone, "a", trigger.level, trigger.flag], 0"#, Ok("2")),
        (r#"s.hp, [trigger.zone, "a", trigger.level + 1, trigger.flag], 0"#, Ok("1")),
        (r#"s.hp, [trigger.zone, "a", trigger.level + 1, !trigger.flag], param.factor"#, Ok("5")),
        (r#"s.hp, ["crypt", "a", 9, !trigger.flag]"#, Ok("3")),
        (r#"s.hp, ["meadow", "wide", trigger.level, true]"#, Ok("7")),
        ("list.hp, min(trigger.level, 4)", Ok("4")),
        (r#"s.hp, [trigger.zone, "a", 9, trigger.flag]"#, Err(r#"key ["meadow", "a", 9, false], which"#)),
        (r#"s.hp, ["meadow", "wide", trigger.level * 9, true], 0"#, Err("reaches 592 rows")),
        (r#"s.hp, [1, "a", 9, true]"#, Err("`s` in the column `zone` is the enum zone")),
        (r#"s.hp, ["crypt", 1, 9, true]"#, Err("must be a string literal")),
        ("s.hp, 1", Err("has 4 parts, but this has 1")),
        ("list.hp, 0", Err("no row with the key 0")),
    ];
    for (args, expected) in cases {
        let rules = rule("trigger.flag", &format!("lookup(data.{args})")).replace(TABLES, &tables);
        let found = diagnostics(&rules, &folder);
        match expected {
            Err(error) => {
                assert!(found.len() == 1 && found[0].contains(error), "{args}: {found:?}")
            }
            Ok(cell) => {
                assert_eq!(found, [""; 0], "{args}");
                let rules = rules + &test("zone = \"crypt\", level = 9", cell);
                let tested = compile_with_base(&rules, &folder).tested;
                let (program, case) = (tested.checked.program.unwrap(), &tested.cases[0]);
                assert_eq!(
                    judge(&program, case, &interpret(&program, case).unwrap()),
                    [],
                    "{args}"
                );
            }
        }
    }
}
