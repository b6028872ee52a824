//! Malformed statements: which bracket, quote or word is reported, and that the suggested fix
//! works.

use super::help::{assert_fix, hints, when};

#[test]
fn missing_bracket_hint_gives_its_position() {
    let test = |body: &str| {
        format!("{}test \"x\" {{\n  on = t\n{body}\n  fired = [r]\n}}\n", when("trigger.gold"))
    };
    let good = test("  trigger = { gold = true }");
    for (wrong, help) in [
        ("  trigger = { gold = true", "C0205 add `}` on the line before"),
        (
            "  trigger = gold = true }",
            "C0202 write `{` before the preceding name, and `}` after the last value",
        ),
        (
            "  trigger = [gold = true]",
            "C0202 write `{` and `}` instead of the brackets around them",
        ),
        ("  trigger = { gold = true level = 3 }", "C0205 add a comma before `level`, or `}`"),
        (
            "  trigger = { gold = level = 3 }",
            "C0202 write one value, or add a comma before the preceding name",
        ),
    ] {
        assert_eq!(hints(&test(wrong))[0], help, "{wrong}");
    }
    // Only the missing brace is reported. The rest still parses.
    assert_eq!(hints(&test("  trigger = { gold = true")).len(), 1);
    assert_eq!(hints(&test("  trigger = { gold = true\n  }")), [""; 0]);
    assert_eq!(hints(&good), [""; 0]);
    let rows = |rows: &str| test(&format!("  cases = [\n{rows}"));
    let row = "    { trigger = { gold = true } }";
    assert_eq!(hints(&rows(&format!("{row},\n{row}\n"))), ["C0205 add `]` on the line before"]);
    assert_eq!(hints(&rows(&format!("{row},\n{row}\n  ]"))), [""; 0]);
    let open = "    { trigger = { gold = true },";
    assert_eq!(
        hints(&rows(&format!("{open}\n{row}\n  ]"))),
        ["C0205 add `}` at the end of the previous row, before its comma"]
    );
    assert_eq!(
        hints(&rows(&format!("{row}\n{row}\n  ]")))[0],
        "C0205 add a comma before `{`, or `]`"
    );
}

#[test]
fn balanced_brackets_are_never_reported_missing() {
    let codes = |text: &str| -> Vec<String> {
        hints(text).iter().map(|help| help[..5].to_owned()).collect()
    };
    // An oddly indented object is not blamed for another unclosed block.
    let odd =
        "test \"x\" {\n    on = t\n    trigger = {\n    gold = true\n }\n    fired = [r]\n}\n";
    let text = format!("{}{odd}rule \"s\" {{\n  on = t\n  emit \"x\" {{}}\n", when("trigger.gold"));
    assert_eq!(codes(&text), ["C0204"]);
    // Errors in reparsed text are reported once.
    let test = |body: &str| {
        format!(
            "{}test \"x\" {{\n  on = t\n{body}\n  expect \"x\" {{}}\n}}\n",
            when("trigger.gold")
        )
    };
    assert_eq!(codes(&test("  trigger = { gold = true\n  fired: [r]")), ["C0205", "C0202"]);
    assert_eq!(codes(&test("  trigger = { gold = true\n  fired = [r & r]")), ["C0205", "C0101"]);
    assert_eq!(codes(&test("  trigger = {{ gold = true }}")), ["C0202"]);
    assert_eq!(codes(&test("  trigger = [\n    gold = true,\n    level = 3\n  ]")), ["C0202"]);
    assert_eq!(codes(&test("  trigger = [gold = true\n  fired = [r]")), ["C0202"]);
    let row = "  cases = [ { trigger = { gold = true }, { trigger = { level = 3 } } ]";
    assert_eq!(codes(&test(row)), ["C0205"]);
    // A block with an attribute on its opening line still matches its closing brace.
    let rule = |emit: &str| format!("rule \"r\" {{\n  on = t\n  {emit}\n}}\n");
    assert_eq!(codes(&rule("emit \"x\" { a = 1\n    }")), ["C0211"]);
    assert_eq!(codes(&rule("emit \"x\" { a = 1\n  }")), ["C0211"]);
    assert_eq!(codes(&rule("emit \"x\" { a = 1")), ["C0211"]);
}

#[test]
fn single_line_block_hints_fix_the_layout() {
    let cases = [
        ("rule \"r\" { on = t\n  emit \"x\" {}\n}\n", "C0211 start a new line after the `{`"),
        (
            "param \"p\" { type = bool\nparam \"q\" {\n  type    = bool\n  default = true\n}\n",
            "C0211 end the line with `}`",
        ),
        (
            "loot_table \"l\" {\n  entry \"x\" { weight = 40, count = 2 }\n}\n",
            "C0211 write each attribute on a line of its own, without a comma, and `}` on the line after",
        ),
    ];
    for (text, help) in cases {
        assert_eq!(hints(text)[0], help, "{text}");
    }
}

#[test]
fn malformed_attribute_hints_show_the_syntax() {
    let good = when("trigger.gold");
    for (wrong, help) in [
        (good.replace("when = ", "when == "), "C0202 write `when = …`"),
        (good.replace("when = ", ""), "C0203 write `when = ` before it, if it is a condition"),
        (good.replace("emit \"x\"", "emit market.flag"), "C0303 write `emit \"market.flag\" {`"),
        (
            good.replace("trigger.gold", "active night"),
            "C0212 a function takes its argument in brackets",
        ),
        (
            good.replace("{}", "{ payload = { n = 1 } }"),
            "C0307 write each of its values as `name = value`, directly in the block",
        ),
    ] {
        assert_eq!(hints(&wrong)[0], help, "{wrong}");
    }
    let table = |entry: &str| {
        format!(
            "param \"p\" {{\n  type    = int(1, 9)\n  default = 3\n}}\nloot_table \"l\" {{\n  entry \"x\" {{\n    weight = 1\n    {entry}\n  }}\n}}\n\
             rule \"r\" {{\n  on = t\n  emit \"x\" {{\n    table = l\n    v     = param.p\n  }}\n}}\n"
        )
    };
    let range_hint = "C0307 write `count = [5, 25]`";
    assert_fix(&table("count = 5-25"), range_hint, &table("count = [5, 25]"));
    assert_fix(&table("count = \"5-25\""), range_hint, &table("count = [5, 25]"));
    assert_eq!(
        hints(&table("count = 5, 25"))[0],
        "C0212 a range needs square brackets: write `[fewest, most]`"
    );
    assert_eq!(
        hints(&table("count = param.p"))[0],
        "C0307 write the value itself: a param can only be used in expressions"
    );
    let timer = "timer \"night\" {\n  every    = \"30m\"\n  duration = \"5m\"\n}\n";
    let on = |on: &str| format!("{timer}rule \"r\" {{\n  on = {on}\n  broadcast \"x\" {{}}\n}}\n");
    assert_fix(&on("night.timer"), "C0412 write `on = timer.night`", &on("timer.night"));
}

#[test]
fn unquoted_cron_hint_suggests_a_string() {
    let timer = |cron: &str| {
        format!(
            "timer \"n\" {{\n  zone = \"UTC\"\n  cron = {cron}\n}}\nrule \"r\" {{\n  on = timer.n\n  broadcast \"x\" {{}}\n}}\n"
        )
    };
    assert_fix(
        &timer("0 20 * * FRI"),
        "C0212 a cron expression is a string: write it between double quotes",
        &timer("\"0 20 * * FRI\""),
    );
    // Text after the block is not treated as a cron expression.
    let text = timer("\"0 20 * * FRI\"").replacen("}\n", "} 5\n", 1);
    assert_eq!(hints(&text)[0], "C0212 start a new line, or join the two parts with an operator");
}

#[test]
fn fixes_are_suggested_only_where_they_apply() {
    let test = |body: &str| {
        format!("{}test \"x\" {{\n  on = t\n  {body}\n  fired = [r]\n}}\n", when("trigger.gold"))
    };
    let object_hint = "C0203 write `trigger = { gold = value }`";
    assert_eq!(hints(&test("trigger.gold = true"))[0], object_hint);
    let timer = "timer \"n\" {\n  cron = \"0 20 * * FRI\" zone = \"UTC\"\n}\n";
    assert!(hints(timer)[0].starts_with("C0212 start a new line"), "{:?}", hints(timer));
    let field = when("trigger.rich b");
    assert!(hints(&field)[0].starts_with("C0212 start a new line"), "{:?}", hints(&field));
    let table = "loot_table \"l\" {\n  entry \"x\" { weight = 5-25 }\n}\n";
    assert!(hints(table)[0].starts_with("C0307 write a whole number"), "{:?}", hints(table));
    assert!(hints("rule r.s {\n  on = t\n}\n")[0].starts_with("C0303 write `rule \"r\" {`"));
    let decimals = hints(&when("trigger.gold && chance(0.0 / 2.0)"));
    assert!(decimals[0].starts_with("C0607 compare"), "{decimals:?}");
    let lone = hints("enum \"e\" { values = [\"low\", high] }\n");
    assert_eq!(lone[0], "C0307 write \"high\"");
    let dash = "param \"p\" {\n  type    = bool\n  default = true\n  override {\n    zone  = eu-west\n    value = false\n  }\n}\n";
    let dash_hint =
        "C0112 write \"eu-west\" if it is a text, `eu - west` to subtract, or `_` to join words";
    assert_eq!(hints(dash), [dash_hint]);
    for (text, canonical) in [
        ("30min", "30m"),
        ("0.5h", "30m"),
        ("10 minutes", "10m"),
        ("1.5 days", "1d12h"),
        ("2w", "14d"),
    ] {
        let found = hints(&when(&format!("trigger.dur > \"{text}\"")));
        assert_eq!(found, [format!("C0505 write \"{canonical}\"")], "{text}");
    }
    for text in ["0.3ms", "soon", "h", "1 fortnight"] {
        let found = hints(&when(&format!("trigger.dur > \"{text}\"")));
        assert!(found[0].starts_with("C0505 write for example"), "{text}: {found:?}");
    }
}

#[test]
fn foreign_syntax_hints_show_the_equivalent() {
    let first = |text: &str| hints(text).first().cloned().unwrap_or_default();
    let table = |weight: &str| {
        format!(
            "loot_table \"l\" {{\n  entry \"x\" {{\n    weight = {weight}\n  }}\n}}\n\
             rule \"r\" {{\n  on = t\n  emit \"x\" {{ table = l }}\n}}\n"
        )
    };
    let comment = "a comment begins with `#` or `//`";
    assert_fix(&table("9 -- common"), &format!("C0101 {comment}"), &table("9 # common"));
    assert_fix(
        &when("trigger.gold -- limit").replace("gold", "level > 5"),
        &format!("C0101 {comment}"),
        &when("trigger.level > 5 # limit"),
    );
    let weight_hint =
        "C0202 write 5, and let the weights of all entries of the table add up to 1000";
    assert_eq!(first(&table("0.5%")), weight_hint);
    for (wrong, help) in [
        (when("trigger.gold ~= true"), "C0101 write `!=` to test for inequality, or remove it"),
        (
            when("!trigger.level >= 5"),
            "C0503 compare the value with something, and put that in brackets: `!(a > b)`",
        ),
        (
            when("trigger.level > 5 if trigger.gold else false"),
            "C0212 a conditional is written `condition ? value : other value`",
        ),
        (
            when("\"trigger.level > 5\""),
            "C0504 compare it with a value, as in `x == \"a\"` or `one_of(x, \"a\", \"b\")`; a condition has no quotes",
        ),
        (
            "enum \"e\" {\n  values:\n    - low\n    - high\n}\n".to_owned(),
            "C0202 write `values = [a, b]`: a list needs square brackets",
        ),
        (
            "param \"p\" {\n  \"type\": bool\n}\n".to_owned(),
            "C0203 write `name = value`, without quotes around the name",
        ),
        (
            "trigger \"u\" { fields = { \"level\": int(1, 9) } }\n".to_owned(),
            "C0202 write `name = value`, without quotes around the name",
        ),
        (
            "rule \"r\":\n  on = t\n".to_owned(),
            "C0202 write `{` in place of the `:`, and `}` below the block's last line",
        ),
    ] {
        assert_eq!(first(&wrong), help, "{wrong}");
    }
    assert_fix(
        &when("trigger.gold && chance(0,2)"),
        "C0502 a decimal has a point: write `0.2`",
        &when("trigger.gold && chance(0.2)"),
    );
    assert_fix(
        &when("!(trigger.level >= 5)").replace("(trigger.level >= 5)", "trigger.level >= 5"),
        "C0503 compare the value with something, and put that in brackets: `!(a > b)`",
        &when("!(trigger.level >= 5)"),
    );
    let entry = |entry: &str| format!("loot_table \"l\" {{\n  {entry}\n}}\n");
    let labels = hints(&entry("entry ruby = { weight = 1 }"));
    assert_eq!(labels[0], "C0303 write `entry \"ruby\" {`");
}
