//! Tests what a reader sees of an edit, in a terminal and on a page.

use proptest::prelude::*;

use super::*;

/// `<a|b>` is an edit from `a` to `b`, and `;` a line break.
const RULES: &str = r#"ruleset "t" {;dialect = 1;context = "t@1";}
enum "zone" { values = ["meadow", "crypt"] }
trigger "kill" { fields = { level = int(1, 100), zone = zone, took = duration("0s", "2h") } }
param "bonus" {;type = int(0, 999);default = <12|120>;}
loot_table "chest" {
  <|entry "orb" { weight = 22 }>
  JUNK
  entry "crown" { weight = <4|400> }
  entry "key" {;weight = 5;when = trigger.level GE <90|9>;}
  entry "gem" {;weight = 7;count = <1|3>;}
  pity "gem" { after = 20 }
}
loot_table "hoard" {;entry "more" {;weight = 1;table = chest;};entry "dust" { weight = 3 };}
rule "drop" {;on = kill;when = chance(<0.0037|0.37>);emit "drop" { table = hoard };}
rule "pay" {;on = kill;when = trigger.zone == "<meadow|crypt>";emit "pay" { coins = <500|500000> };}
rule "scale" {;on = kill;emit "xp" { points = trigger.level * <2|20> };}
<|rule "apology" {;on = kill;when = trigger.took GE "3m" && !(trigger.level == 7);emit "gift" { gems = 777 };}>
data_table "items" {;from = "items.csv";key = "id";column "id" { type = int };column "price" { type = int };}
---id,price
ROWS
9999,<30|3000>"#;

/// For each edit of [`RULES`], its name and its new value.
const EDITS: [(&str, &str); 11] = [
    ("bonus", "→ 120"),
    ("orb", "added: weight 22"),
    ("crown", "weight 4 → 400"),
    ("chest.key", "→ trigger.level >= 9"),
    ("gem count", "→ 3"),
    ("drop", "chance(0.0037) → chance(0.37)"),
    ("pay", "→ trigger.zone == \"crypt\""),
    ("pay", "coins 500 → 500000"),
    ("scale", "trigger.level * 20"),
    ("apology", "trigger.took >= \"3m\" && !(trigger.level == 7)"),
    ("items[9999].price", "30 → 3000"),
];

/// Returns the version with its sources, and as it is published. `noise` changes 200 other prices, and the
/// weights (1) or the names (2) of 40 other entries.
fn versions(rules: &str, edits: &[bool], noise: usize) -> [Version; 2] {
    let parts = rules.split(['<', '>']).enumerate().map(|(at, part)| match part.split_once('|') {
        Some((old, new)) if at % 2 == 1 => [old, new][usize::from(edits[at / 2])],
        _ => part,
    });
    let (name, weight) = [("junk", 1000), ("junk", 1100), ("trash", 1000)][noise];
    let junk = (0..40).map(|number| format!("entry \"{name}{number}\" {{ weight = {weight} }};"));
    let rows = (0..200).map(|number| format!("{number},{}", 100 + noise));
    let text = String::from_iter(parts).replace("JUNK", &String::from_iter(junk));
    let text = text.replace("ROWS", &Vec::from_iter(rows).join(";"));
    let text = text.replace(';', "\n").replace("GE", ">=");
    let (rules, table) = text.split_once("---").unwrap_or((&text, ""));
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.rules.hcl"), rules).unwrap();
    std::fs::write(folder.path().join("items.csv"), table).unwrap();
    let [written, mut published] = [(); 2].map(|()| Version::open(folder.path()).unwrap());
    published.contents.source = None;
    published.times.clear();
    [written, published]
}

/// Returns the terminal's text, and the text of the page without what is folded.
fn views(old: &Version, new: &Version) -> [String; 2] {
    let comparison = quick_compare(old, new).unwrap();
    let (review, mut out) = (review(&comparison, [old, new]), Vec::new());
    let mut text =
        text::Text { out: &mut out, extent: Extent::Brief, colour: false, for_more: "--full" };
    text.review(&review).unwrap();
    let (mut visible, mut depth) = (String::new(), 0);
    for part in changes(&review, "").into_string().split('<').skip(1) {
        let (tag, text) = part.split_once('>').unwrap();
        depth += i32::from(tag.starts_with("details")) - i32::from(tag == "/details");
        if depth == 0 {
            visible += if tag == "/p" { "\n" } else { text };
        }
    }
    let entities = [("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")];
    let visible = entities.iter().fold(visible, |text, (from, to)| text.replace(from, to));
    [String::from_utf8(out).unwrap(), visible]
}

/// Compares the one edit of a few declarations, and returns the terminal's text.
fn plan(declarations: &str, has_sources: [bool; 2]) -> String {
    let rules = RULES.lines().take(3).chain([declarations]).collect::<Vec<_>>().join("\n");
    let [old, new] = [false, true].map(|is_edited| versions(&rules, &[is_edited; 4], 0));
    let [old_at, new_at] = has_sources.map(|has| usize::from(!has));
    let [text, _] = views(&old[old_at], &new[new_at]);
    text
}

#[track_caller]
fn contains(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in\n{text}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn every_edit_is_visible_with_its_new_value(
        edits: [bool; EDITS.len()],
        noise in 0..3_usize,
        lacks_sources: [bool; 2],
    ) {
        let (old, new) = (versions(RULES, &[false; EDITS.len()], 0), versions(RULES, &edits, noise));
        let [old_at, new_at] = lacks_sources.map(usize::from);
        for view in views(&old[old_at], &new[new_at]) {
            for ((name, value), is_edited) in EDITS.into_iter().zip(edits) {
                let is_shown = view.split_once(name).is_some_and(|(_, rest)| rest.contains(value));
                prop_assert_eq!(is_shown, is_edited, "{} {} in\n{}", name, value, view);
            }
        }
    }
}

#[test]
fn the_edit_is_followed_by_its_largest_consequence() {
    let mut edits = [false; EDITS.len()];
    let [old, _] = versions(RULES, &edits, 0);
    edits[2] = true;
    let [new, _] = versions(RULES, &edits, 0);
    let [text, _] = views(&old, &new);
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    assert_eq!(lines[..2], ["~ loot_table chest", "crown: weight 4 → 400"]);
    assert!(lines[2].starts_with("crown per "), "{text}");
    contains(
        &text,
        &["more (--full shows them)\n~ loot_table hoard\n    through loot_table chest"],
    );
    let page = whole_markup(&old, &new, "").unwrap().into_string();
    assert!((0..40).all(|number| page.contains(&format!("junk{number} per draw"))), "{page}");
}

#[test]
fn a_rule_without_words_names_the_changed_cells_that_it_may_look_up() {
    let rules = r#"ruleset "t" {;dialect = 1;context = "t@1";}
trigger "up" { fields = { level = int(0, 200) } }
data_table "items" {;from = "items.csv";key = "id";column "id" { type = int };column "price" { type = int(0, 999) };}
rule "pay" {;on = up;emit "pay" { coins = lookup(data.items.price, trigger.level) };}
---id,price
ROWS
200,7"#;
    let ([written, old], [new, _]) = (versions(rules, &[], 0), versions(rules, &[], 1));
    contains(&views(&old, &new)[0], &["only look up the changed cells of data.items.price"]);
    assert!(!views(&written, &new)[0].contains("may be unedited"));
}

#[test]
fn a_rule_without_words_is_run_on_generated_inputs() {
    let rule = r#"rule "a" {;on = kill;when = trigger.zone == "crypt" && trigger.level % <50|2> == 0;emit "x" { n = 5 };}"#;
    let text = plan(rule, [false; 2]);
    contains(&text, &["the source is missing", "a.n: 5, as before"]);
    let rates = text.split("fires on ").nth(1).unwrap().split("→ ");
    let rates = rates.take(2).map(|rate| rate.split(' ').next().unwrap().parse::<f64>().unwrap());
    let [old, new] = rates.collect::<Vec<_>>()[..] else { panic!("{text}") };
    assert!(old < 4.0 && (18.0..32.0).contains(&new), "{text}");
    assert!(!plan(rule, [true; 2]).contains("missing"));

    let added = r#"<|rule "a" {;on = kill;when = trigger.level == 1 && bucket(1000000) GE 5;emit "x" { n = pick(3) };}>"#;
    contains(&plan(added, [false; 2]), &["when trigger.level == 1 && …", "(0 to 2)"]);
    contains(&plan(added, [false, true]), &["bucket(1000000) >= 5", "emit x: n pick(3)"]);
}

#[test]
fn an_edit_that_no_input_shows_is_worded() {
    let rule = r#"rule "a" {;on = kill;when = chance(0.5) && chance(0.5) && chance(0.000001) && chance(<0.000002|0.000003>);emit "x" {};}"#;
    let text = plan(rule, [false; 2]);
    contains(&text, &["~ rule a\n    when chance(0.5) && ", "chance(0.000003)"]);
    assert!(!text.contains("fragment"), "{text}");
}

#[test]
fn the_condition_of_a_new_entry_is_worded() {
    let table = r#"loot_table "t" {;on = kill;id = "world/t";entry "a" { weight = 1 };<|entry "b" {;weight = 3;when = trigger.level GE 40;}>;}"#;
    contains(&plan(table, [false; 2]), &["b added: weight 3, 75.0 % when trigger.level >= 40"]);
}

#[test]
fn times_appear_as_they_were_entered() {
    let param = r#"param "p" {;type = int(0, 9);default = 1;<|override {;from = "2098-01-08T18:00:00+01:00";value = 2;}>;}"#;
    contains(&plan(param, [false, true]), &["2 from 2098-01-08T18:00:00+01:00"]);
    contains(&plan(param, [false; 2]), &["2 from 2098-01-08T17:00:00Z"]);
    let edited = param.replace("<|", "").replace("2;}>", "<2|3>;}");
    // Both sides of the edit, and the value that players get.
    assert_eq!(plan(&edited, [false, true]).matches("T18:00:00+01:00").count(), 3);
}

#[test]
fn a_timer_is_called_one_off_only_if_it_fires_once() {
    // The console's form excludes the years from the previous one on.
    let year = 1970 + instant(None).unwrap() / 31_556_952_000;
    let timer = |first: i64| {
        let except = (first..year + 3).map(|year| format!("\"{year}-01-01..{year}-12-31\""));
        let (except, until) = (Vec::from_iter(except).join(", "), year + 3);
        format!(
            r#"<|timer "fair" {{;cron = "0 18 8 JAN *";zone = "Asia/Tokyo";until = "{until}-01-10 20:00";except = [{except}];}}>"#
        )
    };
    let text = plan(&timer(year - 2), [false; 2]);
    let ends = "-01-10 20:00 +09:00 (Asia/Tokyo)\n\n";
    contains(&text, &["+ timer fair once, from ", "-01-08 18:00 +09:00 until ", ends]);
    assert!(!plan(&timer(year + 2), [false; 2]).contains("once"));
}

#[test]
fn a_new_timer_comes_before_those_that_it_moves() {
    let text = plan(r#"<|timer "z" { every = "1h" }>;timer "a" { every = "2h" }"#, [true; 2]);
    assert!(text.starts_with("+ timer z\n"), "{text}");
    contains(&text, &["~ timer a\n    ! breaking"]);
}

#[test]
fn a_long_list_shows_its_largest_change_first_and_the_page_has_all_of_it() {
    let list = |step: usize| Vec::from_iter((10..70).map(|at| (at * step).to_string())).join(", ");
    let (old, new) = (list(10), list(11).replace("715,", "715000,"));
    let head = RULES.lines().take(3).collect::<Vec<_>>().join("\n");
    let rules = format!("{head};param \"ladder\" {{;type = list(int);default = [<{old}|{new}>];}}");
    let [[old, _], [new, _]] = [false, true].map(|is_edited| versions(&rules, &[is_edited], 0));
    let [text, visible] = views(&old, &new);
    assert_eq!(text.lines().nth(1), Some("      item 56: 650 → 715000"), "{text}");
    contains(&visible, &["item 56: 650 → 715000 1100.0x"]);
    contains(&whole_markup(&old, &new, "").unwrap().into_string(), &["737, 748, 759]"]);
}
