//! `chance`, `unique` and counts from 0.

use super::*;
use crate::lang::ide::Analysis;

/// Returns a loot table. In `body`, `;` becomes a newline and `'` a double quote.
fn table(body: &str) -> String {
    format!("loot_table 't' {{;{body};}};").replace(';', "\n").replace('\'', "\"")
}

#[track_caller]
fn check_one(text: &str, code: &str, message: &str) {
    let found = diagnostic_lines(text);
    let is_expected = |line: &String| line.starts_with(code) && line.contains(message);
    assert!(matches!(&found[..], [line] if is_expected(line)), "{text}{found:#?}");
}

#[test]
fn chances_are_exact_and_survive_formatting() {
    for (literal, fraction) in
        [("1/128", (1, 128)), ("0.0001", (1, 10_000)), ("4 / 762", (2, 381)), ("1", (1, 1))]
    {
        let text = table(&format!("entry 'a' {{ chance = {literal} }}"));
        for text in [crate::lang::format(&text).unwrap(), text] {
            let program = check_with_base(&text).program.unwrap();
            assert_eq!(program.tables[1].entries[0].chance().unwrap().fraction(), fraction);
        }
    }
}

#[test]
fn an_invalid_chance_is_one_error() {
    for (literal, code, message) in [
        ("0", "C0603", "above 0"),
        ("25", "C0603", "at most 1"),
        ("1 / 0", "C0603", "is 1 / 0"),
        ("-1 / -2", "C0603", "above 0"),
        ("2 / 99999", "C0603", "cannot be stored exactly"),
        ("1 / 25.6", "C03", "the denominator is `25.6`"),
        ("'1/128'", "C03", "not a fraction"),
        ("param.factor", "C03", "not a fraction"),
        ("0.5; weight = 1", "C0712", "`weight`"),
        ("0.5; guaranteed = true", "C0712", "`guaranteed`"),
    ] {
        check_one(&table(&format!("entry 'a' {{;chance = {literal};}}")), code, message);
    }
}

#[test]
fn invalid_combinations_are_errors() {
    let entries = "entry 'a' { chance = 0.5 };entry 'b' { weight = 1 };entry 'c' {;weight = 1;count = [0, 1];}";
    for (more, code, message) in [
        ("unique = true", "C0711", "at most one entry"),
        ("unique = true;rolls = [1, 3]", "C0711", "limit 2"),
        ("unique = true;rolls = 101", "C0711", "expected 0 to"),
        ("pity 'a' {;after = 9;soft_from = 1;soft_step = 1;}", "C0716", "`soft_from`"),
        ("pity 'a' {;after = 9;or_better = ['b'];}", "C0716", "`or_better`"),
        ("pity 'b' {;after = 9;or_better = ['a'];}", "C0714", "has a `chance`"),
        ("pity 'b' {;after = 9;or_better = ['c'];}", "C0706", "may be 0"),
        ("pity 'c' { after = 9 }", "C0706", "may be 0"),
    ] {
        check_one(&table(&format!("{more};{entries}")), code, message);
    }
    check_one(&table("rolls = 2;entry 'a' { chance = 1 }"), "C0713", "no entry has a weight");
    let conditional = "entry 'a' { chance = 1 };entry 'b' {;weight = 1;when = param.factor > 1;}";
    check_one(&table(conditional), "C0702", "every weighted entry");
}

#[test]
fn repeated_and_conditional_entries_are_accepted() {
    for body in [
        "entry 'a' {;chance = 0.5;when = param.factor > 1;}",
        "entry 'a' { chance = 0.5 };entry 'b' {;chance = 0.5;item = 'a';}",
        "unique = true;rolls = 2;entry 'a' { weight = 1 };entry 'b' {;weight = 9000000;item = 'a';}",
    ] {
        assert_eq!(diagnostic_lines(&table(body)), [""; 0], "{body}");
    }
}

#[test]
fn chance_entries_count_toward_the_draw_limit() {
    let text = |count: u32| {
        let entries = format!(
            "entry 'a' {{ chance = 0.1 }};entry 'b' {{;chance = 0.1;table = gold;count = {count};}}"
        );
        table(&entries) + "rule \"r\" {\non = kill\nemit \"d\" {\ntable = t\ncount = 1000\n}\n}\n"
    };
    assert_eq!(diagnostic_lines(&text(98)), [""; 0]);
    check_one(&text(99), "C0708", "101000");
}

#[test]
fn hover_shows_chances_apart_from_weights() {
    let text = table(
        "unique = true;rolls = 2;entry 'a' { chance = 1/128 };entry 'b' { weight = 1 };entry 'c' { weight = 3 }",
    );
    let analysis = Analysis::new(vec![source("a.rules.hcl", BASE), source("b.rules.hcl", &text)]);
    let hover = analysis.hover(1, "loot_table \"".len() as u32, 0).unwrap().text;
    for part in ["| 0.7813 % (chance 1/128) |", "| 25 % |", "without replacement"] {
        assert!(hover.contains(part), "{hover}");
    }
}
