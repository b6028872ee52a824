//! Constant conditions: the diagnostic, its span and its hint.

use super::help::{HEAD, hints, value, when};
use super::{Code, check, source};

#[test]
fn contradiction_names_the_input() {
    let never = "trigger.level > 60 && trigger.level < 40";
    let condition = format!("condition \"c\" {{ when = {never} }}\n{}", when("condition.c"));
    let table = format!(
        "loot_table \"l\" {{\n  entry \"x\" {{ weight = 1 }}\n  entry \"y\" {{\n    weight = 1\n    when   = {never}\n  }}\n}}\n\
         rule \"r\" {{\n  on = t\n  emit \"x\" {{ table = l }}\n}}\n"
    );
    for text in [condition, table, when(never)] {
        let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{text}"))]);
        let found: Vec<_> = checked.errors().collect();
        let [found] = found[..] else { panic!("{found:?}") };
        assert!(
            found.message.ends_with(": its parts contradict each other about trigger.level"),
            "{found:?}"
        );
        assert!(found.help.starts_with("reverse a comparison"), "{found:?}");
    }
    // A clause that is false by itself is not a contradiction.
    let lone = "trigger.gold && trigger.level * 2 == 31";
    let text = format!("condition \"c\" {{ when = {lone} }}\n{}", when("condition.c"));
    assert_eq!(hints(&text), ["C0607 widen it, or remove it with the rules that need it"]);
    // That also holds if other clauses read the same input.
    let lone = "trigger.level * 2 == 31 && trigger.level > 3";
    let text = format!("condition \"c\" {{ when = {lone} }}\n{}", when("condition.c"));
    assert_eq!(hints(&text), ["C0607 widen it, or remove it with the rules that need it"]);
    assert_eq!(
        hints(&when(lone)),
        ["C0607 compare with a value that it can have, or remove the rule"]
    );
    // No input is named if each use site has a contradiction on a different input.
    let two = "trigger \"u\" { fields = { a = int(1, 5), b = int(1, 9) } }\n\
               trigger \"v\" { fields = { a = int(1, 9), b = int(1, 5) } }\n\
               condition \"c\" {\n  when = (\n    (trigger.a == 2 || trigger.a == 8) && (trigger.a == 3 || trigger.a == 8)\n    \
               && (trigger.b == 2 || trigger.b == 8) && (trigger.b == 3 || trigger.b == 8)\n  )\n}\n";
    let uses = |on: &str| {
        format!("rule \"r{on}\" {{\n  on = {on}\n  when = condition.c\n  emit \"x\" {{}}\n}}\n")
    };
    let checked =
        check(&[source("a.rules.hcl", &format!("{HEAD}{two}{}{}", uses("u"), uses("v")))]);
    let found: Vec<&str> = checked.errors().map(|found| found.message.as_str()).collect();
    assert_eq!(found, ["the condition c is never true"]);
}

#[test]
fn deciding_clause_is_marked_with_its_input_range() {
    let first = |text: &str| {
        let text = format!("{HEAD}{text}");
        let checked = check(&[source("a.rules.hcl", &text)]);
        let found = checked.errors().next().unwrap().clone();
        let (start, end) = (found.span.start as usize, found.span.end as usize);
        (found.message, text[start..end].to_owned(), found.help)
    };
    let (message, marked, help) =
        first(&when("trigger.gold && trigger.level > 100 && chance(0.5)"));
    let expected = "this `when` is never true, because `trigger.level > 100` is never true: `trigger.level` is 1 to 100";
    assert_eq!((message.as_str(), marked.as_str()), (expected, "trigger.level > 100"));
    assert_eq!(help, "compare with a value in the input's range, or remove this clause");
    let (message, marked, _) = first(&when("trigger.gold || trigger.dur <= \"1h\""));
    let expected = "this `when` is always true, because `trigger.dur <= \"1h\"` is always true: `trigger.dur` is \"0s\" to \"1h\"";
    assert_eq!((message.as_str(), marked.as_str()), (expected, "trigger.dur <= \"1h\""));
    let (message, marked, _) = first(&when("rate(hits) < 0"));
    let expected = "this `when` is never true: `rate(hits)` is 0 to 1000000";
    assert_eq!((message.as_str(), marked.as_str()), (expected, "rate(hits) < 0"));
    // If no single clause decides the result, the whole expression is marked.
    let (message, marked, _) = first(&when("trigger.level > 60 && trigger.level < 40"));
    assert_eq!(marked, "trigger.level > 60 && trigger.level < 40");
    assert!(message.ends_with("about trigger.level"), "{message}");
    let condition = "condition \"c\" { when = trigger.gold && trigger.level > 100 }\n";
    let (message, ..) = first(&format!("{condition}{}", when("condition.c")));
    assert_eq!(message, "the condition c is never true: `trigger.level` is 1 to 100");
}

#[test]
fn hints_for_opposite_clauses_are_not_circular() {
    for (expr, help) in [
        ("trigger.gold && !trigger.gold", "C0607 change one of the parts, or remove the rule"),
        ("trigger.gold || !trigger.gold", "C0606 change one of the parts, or remove `when`"),
        ("!(trigger.gold || !trigger.gold)", "C0607 change one of the parts, or remove the rule"),
        (
            "trigger.zone == \"a\" && trigger.zone == \"b\"",
            "C0607 reverse a comparison, or change a value; if either part is enough, join them with `||` in parentheses",
        ),
    ] {
        assert_eq!(hints(&when(expr)), [help], "{expr}");
    }
}

#[test]
fn detects_constants_that_interval_analysis_misses() {
    for (expr, code) in [
        ("trigger.zone != \"a\" || trigger.zone != \"b\"", "C0606"),
        ("trigger.gold || !trigger.gold", "C0606"),
        ("trigger.level > 40 || trigger.level <= 40", "C0606"),
        ("trigger.level > 40 || trigger.level < 60", "C0606"),
        ("!(trigger.level > 60 && trigger.level < 40)", "C0606"),
        ("trigger.level * trigger.neg > 3 || !(trigger.level * trigger.neg > 3)", "C0606"),
        ("trigger.level * trigger.neg > 3 || trigger.level * trigger.neg <= 3", "C0606"),
        ("trigger.level != 10.5", "C0606"),
        ("trigger.level == 10.5", "C0607"),
        ("trigger.level > 9223372036854775806", "C0607"),
        ("trigger.level * 2 == 7", "C0607"),
        (
            "since(\"2027-01-07T00:00:00Z\") >= \"0s\" && since(\"2026-12-12T00:00:00Z\") < \"0s\"",
            "C0607",
        ),
        ("trigger.level > trigger.neg && trigger.neg >= trigger.level", "C0607"),
        ("trigger.zone == \"a\" && trigger.zone == \"b\"", "C0607"),
    ] {
        let found = hints(&when(expr));
        assert!(found.len() == 1 && found[0].starts_with(code), "{expr}: {found:?}");
    }
    for expr in [
        // An enum may get more values.
        "one_of(trigger.zone, \"a\", \"b\", \"c\")",
        "!(trigger.zone != \"a\" && trigger.zone != \"b\" && trigger.zone != \"c\")",
        // `i64::MAX` is a possible value.
        "trigger.most != 9223372036854775807",
        "trigger.gold || trigger.most != 9223372036854775807",
        "trigger.level > 40 || trigger.level < 40",
        "trigger.level > 40 || trigger.rich <= 40",
        "since(\"2026-12-12T00:00:00Z\") >= \"0s\" && since(\"2027-01-07T00:00:00Z\") < \"0s\"",
        "trigger.level == 10.0",
        "trigger.level > trigger.neg && trigger.neg > 3",
        // Random draws are independent.
        "chance(0.5) || !chance(0.5)",
    ] {
        assert_eq!(hints(&when(expr)), [""; 0], "{expr}");
    }
}

#[test]
fn constant_clause_span_covers_the_group_it_decides() {
    let found = |expr: &str| -> Vec<String> {
        let text = format!("{HEAD}{}", when(expr));
        let checked = check(&[source("a.rules.hcl", &text)]);
        let found = checked.diagnostics.iter().filter(|found| found.code == Code::ConstantClause);
        found
            .map(|found| text[found.span.start as usize..found.span.end as usize].to_owned())
            .collect()
    };
    for (expr, expected) in [
        ("trigger.gold || trigger.level > 200", &["trigger.level > 200"][..]),
        ("trigger.gold && trigger.level < 200", &["trigger.level < 200"]),
        (
            "trigger.gold || (trigger.level > 200 && trigger.share > 0.5)",
            &["trigger.level > 200 && trigger.share > 0.5"],
        ),
        (
            "trigger.gold || (trigger.neg > 2 && (trigger.level > 200 && trigger.share > 0.5))",
            &["trigger.neg > 2 && (trigger.level > 200 && trigger.share > 0.5)"],
        ),
        (
            "trigger.gold && (trigger.level < 200 || trigger.share > 0.5)",
            &["trigger.level < 200 || trigger.share > 0.5"],
        ),
        // A constant clause that does not decide its group is reported separately.
        (
            "trigger.gold || ((trigger.neg > 20 || trigger.level > 3) && trigger.level > 200)",
            &["(trigger.neg > 20 || trigger.level > 3) && trigger.level > 200", "trigger.neg > 20"],
        ),
        (
            "trigger.gold && ((trigger.neg < 20 && trigger.level > 3) || trigger.level < 200)",
            &["(trigger.neg < 20 && trigger.level > 3) || trigger.level < 200", "trigger.neg < 20"],
        ),
        (
            "trigger.gold && (trigger.neg > 20 || trigger.level < 200)",
            &["trigger.neg > 20", "trigger.neg > 20 || trigger.level < 200"],
        ),
        (
            "trigger.gold && !(trigger.share > 0.5 && trigger.level > 200)",
            &["trigger.share > 0.5 && trigger.level > 200"],
        ),
        (
            "trigger.gold && (trigger.share > 0.5 && trigger.level > 200 ? trigger.neg > 3 : true)",
            &["trigger.share > 0.5 && trigger.level > 200"],
        ),
        // Groups are found in any position.
        (
            "trigger.gold == (trigger.share > 0.5 && trigger.level > 200)",
            &["trigger.share > 0.5 && trigger.level > 200"],
        ),
        (
            "one_of(trigger.gold, trigger.share > 0.5 && trigger.level > 200)",
            &["trigger.share > 0.5 && trigger.level > 200"],
        ),
        (
            "trigger.gold ? trigger.neg > 3 : (trigger.share > 0.5 || trigger.level < 200)",
            &["trigger.share > 0.5 || trigger.level < 200"],
        ),
        // The other alternative remains reachable.
        (
            "trigger.gold || (trigger.share > 0.5 && (trigger.level > 200 || trigger.neg > 2))",
            &["trigger.level > 200"],
        ),
    ] {
        assert_eq!(found(expr), *expected, "{expr}");
    }
}

#[test]
fn constant_clause_in_payload_marks_whole_expression() {
    let text = format!("{HEAD}{}", value("trigger.share > 0.5 && trigger.level > 200"));
    let checked = check(&[source("a.rules.hcl", &text)]);
    let found: Vec<&str> = (checked.diagnostics.iter())
        .filter(|found| found.code == Code::ConstantClause)
        .map(|found| &text[found.span.start as usize..found.span.end as usize])
        .collect();
    assert_eq!(found, ["trigger.share > 0.5 && trigger.level > 200"]);
}
