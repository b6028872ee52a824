//! Syntax borrowed from other languages and tools. Each case yields one error that suggests the fix.

use super::help::{HEAD, hints, when};
use super::{Code, check, source};
use crate::lang::syntax::trailing::UNOPENED_HELP;

/// Returns a loot table with one valid entry followed by `entry`.
fn table(entry: &str) -> String {
    format!("loot_table \"c\" {{\n  entry \"a\" {{ weight = 5 }}\n  {entry}\n}}\n")
}

fn timer(cron: &str) -> String {
    format!("timer \"n\" {{\n  cron     = {cron}\n  zone     = \"UTC\"\n  duration = \"2h\"\n}}\n")
}

fn emit(body: &str) -> String {
    format!("rule \"r\" {{\n  on = t\n  emit \"x\" {body}\n}}\n")
}

#[test]
fn foreign_syntax_yields_one_error_with_a_fix() {
    for (text, expected) in [
        // Comments.
        (
            table("entry \"b\" {\n    weight = 1\n    item = \"gold\" -- coins\n  }"),
            "C0101 a comment begins with `#` or `//`",
        ),
        (
            table("entry \"b\" {\n    weight = 1\n    item = \"gold\" -- two coins\n  }"),
            "C0101 a comment begins with `#` or `//`",
        ),
        (
            when("(trigger.level > 3 -- no mice\n    && trigger.gold)"),
            "C0101 a comment begins with `#` or `//`",
        ),
        (
            "param \"p\" {\n  type = int -- whole\n  default = 1\n  range = [0, 2]\n}\n".to_owned(),
            "C0101 a comment begins with `#` or `//`",
        ),
        (when("trigger.level > 3 -- 30 is too much"), "C0101 a comment begins with `#` or `//`"),
        (when("-- to be decided"), "C0101 a comment begins with `#` or `//`"),
        (emit("{ v = 1 -- one }"), "C0101 a comment begins with `#` or `//`"),
        ("--- the end ---\n".to_owned(), "C0101 a comment begins with `#` or `//`"),
        // Unquoted strings.
        (
            emit("{\n    message = The lantern flickers.\n  }"),
            "C0212 a string needs double quotes: write `message = \"The lantern flickers.\"`",
        ),
        (
            emit("{ message = The lamps are lit }"),
            "C0211 a string needs double quotes: write `message = \"The lamps are lit\"`",
        ),
        (
            emit("{ message = \"The lamps are lit! }"),
            "C0103 add `\"` after `lit!`; a quote inside is written `\\\"`",
        ),
        // Durations and ranges in words.
        (
            timer("\"0 20 * * FRI\"").replace("\"2h\"", "5 hours"),
            "C0212 a duration is a string: write \"5h\"",
        ),
        (
            table("entry \"b\" {\n    weight = 1\n    count = 5 to 25\n  }"),
            "C0212 a range needs square brackets: write `[5, 25]`",
        ),
        (
            table("entry \"b\" {\n    weight = 1\n    count = \"5 to 25\"\n  }"),
            "C0307 write `count = [5, 25]`",
        ),
        // Redundant words.
        (
            table("entry \"b\" {\n    weight = 5 minutes\n  }"),
            "C0212 remove `minutes`: a number is written without its unit",
        ),
        (
            table("entry \"b\" {\n    weight = 5\n    when = trigger.gold then\n  }"),
            "C0212 remove it: a condition ends with its line",
        ),
        (
            table("entry \"b\" {\n    weight = 5\n    when = trigger.gold\n    then\n  }"),
            "C0203 remove it: an outcome goes in `emit \"name\" { … }`, a condition in `when`",
        ),
        // Spreadsheets.
        (
            when("RAND() < 0.5"),
            "C0408 write `chance(0.25)` for a 25 % probability, or `pick(6)` for a number from 0 to 5",
        ),
        (when("AND(trigger.gold, trigger.level > 3)"), "C0408 write `(a && b)`"),
        (when("OR(trigger.gold, trigger.level > 3)"), "C0408 write `(a || b)`"),
        (
            when("IF(trigger.gold, trigger.level > 3, false)"),
            "C0408 write `(condition ? value : other value)`",
        ),
        (when("one_of(trigger.level; 1, 2)"), "C0101 write `,`"),
        (
            table("entry \"b\" { weight = 0.5% }"),
            "C0202 write 5, and let the weights of all entries of the table add up to 1000",
        ),
        (
            table("entry \"b\" { weight = if trigger.gold then 1 else 2 }"),
            "C0201 a weight is one number: write two entries, each with a `when`",
        ),
        // Punctuation.
        (table("entry \"b\" { weight = 5; }"), "C0101 remove it"),
        (table("entry \"b\" {\n    weight = 5;\n  }"), "C0101 remove it"),
        (
            "enum \"e\" { values = (\"x\", \"y\") }\n".to_owned(),
            "C0205 write a list between `[` and `]`",
        ),
        (
            "enum \"e\" {\n  values = {\"x\", \"y\"}\n}\n".to_owned(),
            "C0202 write a list between `[` and `]`",
        ),
        (
            "enum \"e\" {\n  values =\n    - \"x\"\n    - \"y\"\n}\n".to_owned(),
            "C0201 write `values = [a, b]`: a list needs square brackets",
        ),
        // Days.
        (timer("\"0 18 * * SAT SUN\""), "C0801 write \"0 18 * * SAT,SUN\""),
        (timer("\"0 18 * * SAT, SUN\""), "C0801 write \"0 18 * * SAT,SUN\""),
        (timer("\"0 18 * * weekend\""), "C0801 write \"0 18 * * SAT,SUN\""),
        (timer("\"0 18 * * weekdays\""), "C0801 write \"0 18 * * MON-FRI\""),
        // References in quotes.
        (
            format!(
                "{}{}",
                timer("\"0 20 * * FRI\""),
                "rule \"r\" {\n  on = \"timer.n\"\n  emit \"x\" {}\n}\n"
            ),
            "C0412 write `on = timer.n`",
        ),
    ] {
        assert_eq!(hints(&text), [expected], "{text}");
    }
}

#[test]
fn near_misses_get_the_generic_hint() {
    let line = "C0212 start a new line, or join the two parts with an operator";
    for (text, expected) in [
        (emit("{\n    v = since trigger.born\n  }"), "C0212 a function takes its argument in brackets"),
        (emit("{\n    v = true if trigger.gold else false\n  }"), "C0212 a conditional is written `condition ? value : other value`"),
        (emit("{\n    v = trigger level\n  }"), line),
        (emit("{\n    v = The lantern // note\n  }"), line),
        (emit("{\n    v = reward gold = 5\n  }"), line),
        (emit("{\n    v = 5 to 25\n  }"), line),
        (table("entry \"b\" {\n    weight = 5 to 25\n  }"), line),
        (table("entry \"b\" {\n    item = coin weight = 5\n  }"), line),
        (timer("\"30 0 20 * * FRI\""), "C0801 write for example \"0 20 * * FRI\" for Fridays at 20:00"),
        (timer("\"0 18 * * FRI *\""), "C0801 write for example \"0 20 * * FRI\" for Fridays at 20:00"),
        (timer("\"30 0 20 * 1 5\""), "C0801 write for example \"0 20 * * FRI\" for Fridays at 20:00"),
        (timer("\"0 18 * * weekend/2\""), "C0801 correct this field and leave the others unchanged"),
        (when("(trigger.level > 3; trigger.gold)"), "C0101 join the two parts with an operator"),
        (when("one_of(trigger.level, 1, 2;"), "C0101 remove it; a bracket before it is still open"),
        (table("entry \"b\" { weight = 5; // five\n  }"), "C0101 remove it"),
        (table("entry \"b\" { weight = 5;; item = \"x\" }"), "C0101 start a new line in its place, and put a `}` that follows on a line of its own"),
        (emit("{\n    v = max(1, \"a--b\" trigger.level)\n  }"), "C0205 add `)`, or the comma or operator that is missing"),
        (emit("{ v = (1, 2) }"), "C0205 add `)`, or the comma or operator that is missing"),
        (
            "rule \"r\" {\n  on = t\n  emit \"x\" {\n    v = 1\n    }\n  when = trigger.gold\n}\n}\n".to_owned(),
            "C0206 look above for a block that was closed too early, or is missing its header `kind \"name\" {`; else remove it",
        ),
        (
            when("trigger.gold trigger.gold"),
            "C0212 start a new line, or join the two parts with an operator",
        ),
        (when("level gold"), "C0212 start a new line, or join the two parts with an operator"),
        (
            table("entry \"b\" { weight = 5; item = \"x\" }"),
            "C0101 start a new line in its place, and put a `}` that follows on a line of its own",
        ),
        (
            timer("\"0 18 * * SAT XYZ\""),
            "C0801 write for example \"0 20 * * FRI\" for Fridays at 20:00",
        ),
        (
            when("(trigger.gold, trigger.gold"),
            "C0205 add `)`, or the comma or operator that is missing",
        ),
    ] {
        assert_eq!(hints(&text).first().map(String::as_str), Some(expected), "{text}");
    }
}

#[test]
fn extra_brace_is_located_by_indentation() {
    let checked = check(&[source(
        "a.rules.hcl",
        &format!(
            "{HEAD}loot_table \"c\" {{\n  entry \"a\" {{\n    weight = 5\n  }}\n  }}\n  entry \"b\" {{ weight = 1 }}\n}}\n"
        ),
    )]);
    let [found] = &checked.diagnostics[..] else { panic!("{:#?}", checked.diagnostics) };
    assert_eq!(
        (found.code, found.help.as_str()),
        (Code::UnexpectedClosing, "remove the over-indented `}`")
    );
    let labels: Vec<&str> = found.labels.iter().map(|label| label.1.as_str()).collect();
    assert_eq!(labels, ["this block appears to continue", "but this `}` closes it"]);
}

#[test]
fn all_word_operators_are_reported_in_one_run() {
    let text = when(
        "(\n    not trigger.gold\n    and trigger.level is 3\n    and (trigger.gold or trigger.nothing)\n  )",
    );
    let not = "C0202 write `!`, with parentheses around a compound operand: `!(a && b)`";
    let [and, or, is] = ["&&", "||", "=="].map(|sign| format!("C0202 write `{sign}`"));
    let found = hints(&text);
    assert_eq!(found[..5], [not, and.as_str(), is.as_str(), and.as_str(), or.as_str()]);
    // An operator with no equivalent is reported, and the parser then abandons the statement.
    let found = hints(&when("(trigger.gold and trigger.level in 3 and trigger.gold)"));
    assert_eq!(found, [and.as_str(), "C0202 write `one_of(value, \"a\", \"b\")`"]);
}

#[test]
fn unmatched_closing_bracket_suggests_an_opener() {
    let text = when("(\n    trigger.gold\n    && trigger.gold || chance(0.5))\n  )");
    let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{text}"))]);
    let [found] = &checked.diagnostics[..] else { panic!("{:#?}", checked.diagnostics) };
    assert_eq!((found.code, found.help.as_str()), (Code::ExpectedStatement, UNOPENED_HELP));
    let [(closed, label)] = &found.labels[..] else { panic!("{found:#?}") };
    assert_eq!(
        (closed.start, label.as_str()),
        (found.span.start - 4, "every bracket is closed here")
    );
    assert_eq!(hints(&when("trigger.gold || trigger.gold)")), [format!("C0212 {UNOPENED_HELP}")]);
    assert_eq!(
        hints(&when("(\n    trigger.gold && (trigger.gold || chance(0.5)\n    || trigger.gold")),
        ["C0205 add `)` above, or the comma or operator that is missing"]
    );
}

#[test]
fn missing_delimiter_in_test_row_yields_one_error() {
    let rule = when("trigger.gold");
    let row = |row: &str| {
        format!(
            "{rule}test \"a\" {{\n  on      = t\n  trigger = {row}\n  expect {{ fired = [r] }}\n}}\n"
        )
    };
    for (wrong, expected) in [
        (
            "{ level = 5, zone = \"a, dur = \"2m\", gold = true }",
            "C0103 add `\"` after `a`; a quote inside is written `\\\"`",
        ),
        (
            "{ level = 5, gold = true, dur = \"2m, zone = \"a\" }",
            "C0103 add `\"` after `2m`; a quote inside is written `\\\"`",
        ),
        (
            "{ level = 5, gold = true, zone = \"a b, dur = \"2m\" }",
            "C0103 write \"2m\", and add the `\"` that an earlier string is missing",
        ),
        (
            "level = 5, gold = true, zone = \"a\" }",
            "C0202 write `{` before the preceding name, and `}` after the last value",
        ),
    ] {
        let found = hints(&row(wrong));
        assert_eq!(found.first().map(String::as_str), Some(expected), "{wrong}");
        assert!(!found.iter().any(|help| help.starts_with("C0206")), "{found:#?}");
    }
}

#[test]
fn one_typo_yields_one_error() {
    let chained = "C0213 write `between(b, a, c)`, or join two comparisons with `&&`";
    let line_break = "C0207 put the whole expression in parentheses: `when = (a\\n && b)`";
    let param = |line: &str| {
        let rest = "type = bool\n  default = true\n  external = true\n";
        format!("param \"p\" {{\n  {line}\n  {rest}}}\n")
    };
    for (text, expected) in [
        (when("trigger.level == 3 is 4"), chained),
        (when("trigger.gold ="), "C0202 write `==`"),
        (when("trigger.gold\n    and trigger.level > 3"), line_break),
        (when("trigger.gold\n    or trigger.level > 3"), line_break),
        (when("trigger.zone == \"\"a\""), "C0103 remove one of the two"),
        (when("trigger.zone == \"a\")"), &format!("C0212 {UNOPENED_HELP}")),
        (
            when("trigger.dur < 60 s"),
            "C0212 a duration is a string: write \"1m\"; a number has no unit: remove `s`",
        ),
        (when("trigger.dur < 60 sec"), "C0212 a duration is a string: write \"1m\""),
        (emit("{ unit = trigger.gold and trigger.gold }"), "C0202 write `&&`"),
        (when("trigger.level > 3 dB"), "C0212 remove `dB`: a number is written without its unit"),
        (table("entry \"b\" { weight = 5 thousand }"), "C0211 write the whole number in digits"),
        (
            table("entry \"b\" {\n    weight = 5 percent\n  }"),
            "C0212 remove `percent`: a weight is relative to the sum of all weights",
        ),
        (
            param("doc = This is for the rich"),
            "C0212 a string needs double quotes: write `doc = \"This is for the rich\"`",
        ),
        (
            format!(
                "{}counter \"c\" {{\n  on = open_safe\n  per = player\n  window = \"1m\"\n}}\n",
                when("rate(c) > 3").replace("\"r\"", "\"open_safe\"")
            ),
            "C0405 write `t`, which `open_safe` is on",
        ),
        (timer("\"+5 21 * * *\""), "C0801 correct this field and leave the others unchanged"),
        (timer("\"+5 30 * * *\""), "C0801 correct this field and leave the others unchanged"),
        // `on` names the rule itself, or a declaration that is not a trigger.
        (
            "rule \"boss_kill\" {\n  on = boss_kill\n  emit \"x\" {}\n}\n".to_owned(),
            "C0405 declare `trigger \"boss_kill\"`, or correct the name",
        ),
        (
            "enum \"boss\" { values = [\"x\"] }\nrule \"r\" {\n  on = boss\n  emit \"x\" {}\n}\n"
                .to_owned(),
            "C0405 write the name of a `trigger`, or declare `trigger \"boss\"`",
        ),
        (when("trigger.gold").replace("  on = t\n", ""), "C0306 add `on = t`"),
    ] {
        assert_eq!(hints(&text), [expected], "{text}");
    }
}

#[test]
fn brackets_in_comments_are_ignored() {
    let row = "level = 5, gold = true, zone = \"a\", dur = \"2m\"  # one row :}";
    let test = "test \"a\" {\n  on      = t\n  trigger = ROW\n  expect { fired = [r] }\n}\n";
    let text =
        when("trigger.gold") + &test.replace("ROW", row) + "enum \"more\" { values = [\"x\"] }\n";
    let found = hints(&text);
    let braces = "C0202 write `{` before the preceding name, and `}` after the last value";
    assert_eq!(found, [braces], "{text}");
    let text = when("trigger.gold # gold (not silver)\n  )");
    let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{text}"))]);
    let [found] = &checked.diagnostics[..] else { panic!("{:#?}", checked.diagnostics) };
    assert_eq!((found.help.as_str(), &found.labels[..]), (UNOPENED_HELP, &[][..]));
}

#[test]
fn escaped_quotes_do_not_end_a_string() {
    for text in ["Welcome {player}, \\\"hero\\\" of the day", "a && \\\"b\\\" c", "gold) \\\"x\\\""]
    {
        assert_eq!(hints(&emit(&format!("{{ v = \"{text}\" }}"))), [""; 0], "{text}");
    }
}

#[test]
fn missing_table_attribute_suppresses_unused_table_warning() {
    let rule = "rule \"r\" {\n  on = t\n  emit \"x\" { count = 2 }\n}\n";
    let text = format!("{rule}loot_table \"l\" {{\n  entry \"a\" {{ weight = 1 }}\n}}\n");
    let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{text}"))]);
    let reported =
        |part: &str| checked.diagnostics.iter().any(|found| found.message.contains(part));
    assert!(
        reported("`count` is sent to the game") && !reported("loot_table"),
        "{:#?}",
        checked.diagnostics
    );
}

#[test]
fn foreign_notation_yields_one_error() {
    let number = |default: &str| {
        format!(
            "param \"p\" {{\n  type = int\n  {default}\n  range = [0, 20000]\n  external = true\n}}\n"
        )
    };
    for (text, expected) in [
        // Locale-specific number formats.
        (number("default = 0,15"), "C0212 write 0.15"),
        (number("default = 0,150"), "C0212 write 0.150"),
        (
            number("default = 1,250"),
            "C0212 write 1250, or 1.250 if the comma is a decimal separator",
        ),
        (number("default = 12,000"), "C0212 write 12000"),
        (when("chance(1,5%)"), "C0202 1.5 % is 0.015: write 0.015"),
        (
            table("entry \"b\" { weight = 1.600 }"),
            "C0307 write 1600 if the point separates thousands; else multiply all weights of the table by the same number, until each is whole",
        ),
        (number("default = 1,250.5"), "C0212 write 1250.5"),
        (
            number("default = 5\n  range = 0,100"),
            "C0212 a range needs square brackets: write `[smallest, largest]`",
        ),
        (
            table("entry \"b\" {\n    weight = 1\n    count = 1,3\n  }"),
            "C0212 a range needs square brackets: write `[fewest, most]`",
        ),
        (
            table("entry \"b\" {\n    weight = 0.125\n  }"),
            "C0307 multiply all weights of the table by the same number, until each is whole",
        ),
        (
            timer("0,30 * * * *"),
            "C0212 a cron expression is a string: write it between double quotes",
        ),
        // An extra quote.
        (table("entry \"b\"\" {\n    weight = 1\n  }"), "C0103 remove one of the two"),
        (table("entry \"b\"\" { weight = 1 }"), "C0103 remove one of the two"),
        (timer("\"0 18 * * *\"\""), "C0103 remove one of the two"),
        // A reference with the wrong namespace.
        (
            when("param.wealthy") + "condition \"wealthy\" { when = trigger.gold }\n",
            "C0405 write `condition.wealthy`",
        ),
        (
            when("trigger.wealthy") + "condition \"wealthy\" { when = trigger.gold }\n",
            "C0406 did you mean `condition.wealthy`?",
        ),
        (
            when("active(wealthy)") + "condition \"wealthy\" { when = trigger.gold }\n",
            "C0405 write `condition.wealthy` in place of `active(…)`",
        ),
        (
            when("condition.wealthy") + "condition \"wealthy\" { when = param.wealthy }\n",
            "C0405 declare `param \"wealthy\"`, or correct the name",
        ),
        // Constructs in the wrong context.
        (
            emit("{ n = [1, 3] }"),
            "C0307 write one value, such as `1 + pick(3)` for 1, 2 or 3; to compare with several use `one_of(x, a, b)`",
        ),
        (
            "param \"p\" {\n  type = percent\n  default = 0.5\n  external = true\n}\n".to_owned(),
            "C0405 write `decimal(0.0, 1.0)`: 5 % is 0.05",
        ),
        (
            "trigger \"u\" { rank = int(1, 3) }\n".to_owned(),
            "C0304 write it inside `fields = { rank = … }`",
        ),
    ] {
        assert_eq!(hints(&text), [expected], "{text}");
    }
}
