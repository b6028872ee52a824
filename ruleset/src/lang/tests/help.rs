//! The fix that a diagnostic suggests is the intended one, and compiles.

use super::{Code, check, source};

pub(super) const HEAD: &str = r#"ruleset "m" {
  dialect = 1
  context = "m@1"
}
enum "zone" { values = ["a", "b", "c"] }
trigger "t" {
  fields = {
    level = int(1, 100)
    zone  = zone
    gold  = bool
    share = decimal(0.0, 1.0)
    dur   = duration("0s", "1h")
    neg   = int(-10, 10)
    rich  = int(0, 10000000)
    most  = int(0, 9223372036854775807)
    born  = instant
  }
}
counter "hits" {
  on     = t
  per    = player
  window = "1h"
}
"#;

/// Returns `code hint` for every diagnostic except unused warnings.
pub(super) fn hints(text: &str) -> Vec<String> {
    let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{text}"))]);
    let found = checked.diagnostics.iter().filter(|found| found.code != Code::Unused);
    found.map(|found| format!("{} {}", found.code, found.help)).collect()
}

/// A rule with this `when`.
pub(super) fn when(expr: &str) -> String {
    format!("rule \"r\" {{\n  on = t\n  when = {expr}\n  emit \"x\" {{}}\n}}\n")
}

/// A rule that emits this value.
pub(super) fn value(expr: &str) -> String {
    format!("rule \"r\" {{\n  on = t\n  emit \"x\" {{ v = {expr} }}\n}}\n")
}

/// Asserts that `wrong` yields exactly the hint `help`, and that the corrected source `right` is clean.
pub(super) fn assert_fix(wrong: &str, help: &str, right: &str) {
    assert_eq!(hints(wrong), [help], "{wrong}");
    assert_eq!(hints(right), [""; 0], "{right}");
}

#[test]
fn zero_divisor_hint_uses_the_divisor_type() {
    let narrow = "narrow the range so that it excludes zero";
    for (divisor, minimum, suffix) in [
        ("trigger.rich", "1", ""),
        ("trigger.dur", "\"1s\"", " with the smallest divisor that makes sense"),
        ("trigger.share", "0.01", " with the smallest divisor that makes sense"),
    ] {
        let of = if divisor == "trigger.dur" { "\"1h\"" } else { "trigger.level" };
        let bounded = format!("max({divisor}, {minimum})");
        let help = format!("C0602 divide by `{bounded}`{suffix}, or {narrow}");
        assert_fix(
            &value(&format!("{of} / {divisor}")),
            &help,
            &value(&format!("{of} / {bounded}")),
        );
    }
    let help = format!("C0602 {narrow}; `max(trigger.neg, 1)` would raise smaller values to 1");
    assert_eq!(hints(&value("100 / trigger.neg")), [help]);
    // A function result has no declared range to narrow.
    assert_fix(
        &value("100 / abs(trigger.neg)"),
        "C0602 divide by `max(abs(trigger.neg), 1)`",
        &value("100 / max(abs(trigger.neg), 1)"),
    );
    let bounded_age = "max(since(trigger.born), \"1s\")";
    assert_fix(
        &value("\"1h\" / since(trigger.born)"),
        &format!("C0602 divide by `{bounded_age}`, which raises smaller values to \"1s\""),
        &value(&format!("\"1h\" / {bounded_age}")),
    );
    // A long divisor is elided entirely instead of being truncated.
    let long = ["trigger.level"; 5].join(" + ");
    let of = |inputs: &str| format!("narrow the {inputs} so that it excludes zero");
    let help = format!("C0602 divide by `max(…, 1)`, or {}", of("range of `trigger.level`"));
    assert_eq!(hints(&value(&format!("100 / ({long} - 5)"))), [help]);
    let found = hints(&value("100 / (trigger.level - trigger.rich)"));
    let both = "narrow the ranges of `trigger.level` and `trigger.rich` so that they exclude zero";
    let bounded = "max(trigger.level - trigger.rich, 1)";
    assert_eq!(found, [format!("C0602 {both}; `{bounded}` would raise smaller values to 1")]);
    // The divisor is never positive, so `max` is not suggested.
    let found = hints(&value("100 / min(trigger.neg, 0)"));
    assert_eq!(found, [format!("C0602 {}", of("range of `trigger.neg`"))]);
}

#[test]
fn timestamp_string_in_a_sum_is_an_instant() {
    for expr in [
        "\"2026-12-24T18:00:00Z\" - trigger.born > \"1d\"",
        "trigger.born - \"2026-12-24T18:00:00Z\" > \"0s\"",
        "\"2026-12-24T18:00:00Z\" + trigger.dur > trigger.born",
        "trigger.born - \"90s\" > \"2026-12-24T18:00:00Z\"",
    ] {
        assert_eq!(hints(&when(expr)), [""; 0], "{expr}");
    }
    for (expr, help) in [
        ("trigger.born - \"2026-12-25\" > \"0s\"", "C0506 write \"2026-12-25T00:00:00Z\""),
        ("min(\"2026-12-25T00:00:00Z\", \"2027-12-25T00:00:00Z\") - trigger.born > \"0s\"", ""),
        (
            "(trigger.gold ? \"2026-12-25T00:00:00Z\" : \"2027-12-25T00:00:00Z\") - trigger.born > \"0s\"",
            "",
        ),
        (
            "trigger.born + \"2026-12-25T00:00:00Z\" > trigger.born",
            "C0501 subtract them for the time between them, or add a duration to one",
        ),
        (
            "trigger.dur - trigger.born > trigger.born",
            "C0501 the time since an instant is `since(trigger.born)`; `trigger.born - trigger.dur` is an instant",
        ),
        (
            "trigger.born > trigger.dur",
            "C0501 `since(trigger.born)` is a duration: how long ago it was",
        ),
        (
            "since(trigger.born) >= 0",
            "C0501 write a duration with its unit, as in \"0s\" or \"90m\"",
        ),
        (
            "(trigger.dur + trigger.dur) - trigger.born > \"1d\"",
            "C0501 the time since an instant is `since(trigger.born)`; `trigger.born - (trigger.dur + trigger.dur)` is an instant",
        ),
        ("trigger.dur / trigger.born > 3", "C0501 make both sides the same type"),
        ("trigger.dur + trigger.level > \"1h\"", "C0501 make both sides the same type"),
        ("trigger.level * \"5s\" > trigger.dur", ""),
        ("trigger.gold + trigger.gold", "C0501 compute with numbers or durations"),
    ] {
        let expected: &[&str] = if help.is_empty() { &[] } else { &[help] };
        assert_eq!(hints(&when(expr)), expected, "{expr}");
    }
    // With other operators, a string is parsed as a duration.
    assert!(hints(&when("trigger.dur * \"2026-12-24T18:00:00Z\" > 3"))[0].starts_with("C0505"));
}

#[test]
fn mistyped_string_hint_suggests_the_literal() {
    let both = "C0501 write a number on both sides, or on neither";
    assert_fix(
        &when("trigger.level > \"10\""),
        "C0501 write 10 without quotes",
        &when("trigger.level > 10"),
    );
    assert_fix(
        &value("trigger.gold ? \"heroic\" : 3"),
        both,
        &value("trigger.gold ? \"heroic\" : \"plain\""),
    );
    assert_fix(
        &when("trigger.level == \"high\""),
        "C0501 write a number instead of \"high\"",
        &when("trigger.level == 9"),
    );
    for (word, literal) in [("yes", "true"), ("off", "false"), ("true", "true")] {
        assert_fix(
            &when(&format!("trigger.gold == \"{word}\" && trigger.level > 3")),
            &format!("C0501 write {literal} without quotes"),
            &when(&format!("trigger.gold == {literal} && trigger.level > 3")),
        );
    }
    assert_fix(
        &when("\"maybe\" != trigger.gold"),
        "C0501 write true or false instead of \"maybe\"",
        &when("true != trigger.gold"),
    );
    let bools = "C0501 write true or false on both sides, or on neither";
    assert_fix(
        &value("trigger.level > 3 ? \"some\" : trigger.gold"),
        bools,
        &value("trigger.level > 3 ? true : trigger.gold"),
    );
    assert_eq!(
        hints(&when("trigger.gold < \"yes\"")),
        ["C0501 true and false have no order: use `==` or `!=`"]
    );
    // Quoted numbers in arithmetic with a number or a duration.
    for (sum, number) in [
        ("trigger.level + \"5\" > 9", "5"),
        ("\"5\" * trigger.level > 9", "5"),
        ("trigger.share - \"0.5\" > 0.1", "0.5"),
    ] {
        let right = sum.replace('"', "");
        assert_fix(&when(sum), &format!("C0501 write {number} without quotes"), &when(&right));
    }
    for (wrong, help, right) in [
        // The other operand determines the expected type, whatever the string contains.
        ("trigger.level + \"-5\" > 9", "C0501 write -5 without quotes", "trigger.level + -5 > 9"),
        (
            "trigger.level + \"05\" > 9",
            "C0501 write a number instead of \"05\"",
            "trigger.level + 5 > 9",
        ),
        (
            "trigger.level + (trigger.gold ? \"5\" : \"6\") > 9",
            "C0501 write a number instead of (trigger.gold ? \"5\" : \"6\")",
            "trigger.level + (trigger.gold ? 5 : 6) > 9",
        ),
        (
            "trigger.dur * \"2\" > \"1h\"",
            "C0501 write 2 without quotes",
            "trigger.dur * 2 > \"1h\"",
        ),
        (
            "trigger.dur * \"1.5\" > \"1h\"",
            "C0501 write 1.5 without quotes",
            "trigger.dur * 1.5 > \"1h\"",
        ),
        (
            "trigger.dur / \"5\" > \"1m\"",
            "C0501 write 5 without quotes",
            "trigger.dur / 5 > \"1m\"",
        ),
        (
            "-\"5\" + trigger.level > 9",
            "C0503 write the number without quotes",
            "-5 + trigger.level > 9",
        ),
    ] {
        assert_fix(&when(wrong), help, &when(right));
    }
    // No type is inferred from an operand that has an error.
    assert_eq!(hints(&when("counter.hits + \"5\" > 9")), ["C0307 write `rate(hits)`"]);
    assert_eq!(hints(&when("trigger.level + \"5\" + \"6\" > 9")).len(), 1);
    assert_fix(
        &when("trigger.dur - \"5\" > \"1m\""),
        "C0505 write \"5s\" for seconds, or \"5m\" for minutes",
        &when("trigger.dur - \"5s\" > \"1m\""),
    );
}

#[test]
fn mismatched_comparison_hint_suggests_a_valid_operand() {
    for (wrong, help, right) in [
        (
            "trigger.zone == 2",
            "compare with one of its values, as in \"a\"",
            "trigger.zone == \"a\"",
        ),
        (
            "trigger.gold == 1",
            "write true instead of 1",
            "trigger.gold == true && trigger.level > 3",
        ),
        ("0 != trigger.gold", "write false instead of 0", "false != trigger.gold"),
        (
            "trigger.dur > 120",
            "write \"120s\" for seconds, or \"120m\" for minutes",
            "trigger.dur > \"120s\"",
        ),
        ("counter.hits < 20", "write `rate(hits)`", "rate(hits) < 20"),
    ] {
        let (code, right) =
            (if wrong.starts_with("counter") { "C0307" } else { "C0501" }, when(right));
        assert_fix(&when(wrong), &format!("{code} {help}"), &right);
    }
    let order = "C0501 an enum has no order: use `==`, `!=` or `one_of`";
    assert_eq!(hints(&when("trigger.zone > 1")), [order]);
    let generic = "C0405 use one of these forms";
    assert_eq!(hints(&when("counter.misses < 20")), [generic]);
    assert_eq!(hints(&when("timer.night && trigger.gold")), [generic]);
    let night = "timer \"night\" {\n  every    = \"1h\"\n  duration = \"1m\"\n}\n";
    for (wrong, help, right) in [
        ("counter.night && trigger.gold", "C0307 write `active(night)`", "active(night)"),
        ("rate(timer.night) > 3", "C0405 write `active(night)`", "active(night)"),
        ("active(counter.hits)", "C0405 write `rate(hits)`", "rate(hits) > 3"),
    ] {
        let with = |expr: &str| format!("{night}{}", when(expr));
        assert_fix(&with(wrong), help, &with(right));
    }
    for wrong in ["trigger.gold == 2", "chance(0.5) == 2"] {
        let help = "C0501 compare a bool with true or false";
        assert_eq!(hints(&when(wrong)), [help], "{wrong}");
    }
    let order = "C0501 true and false have no order: use `==` or `!=`";
    assert_eq!(hints(&when("trigger.gold < 1")), [order]);
    assert_eq!(
        hints(&when("trigger.dur > 3h")),
        ["C0108 write the digits out, or \"3h\" for a duration"]
    );
    assert_eq!(hints(&value("trigger.level / 0")), ["C0602 use a nonzero divisor"]);
}

#[test]
fn overlapping_timer_is_reported() {
    let timer = |schedule: &str, duration: &str| {
        format!(
            "timer \"n\" {{\n  {schedule}\n  duration = \"{duration}\"\n}}\n{}",
            when("active(n)")
        )
    };
    let cron = |cron: &str| format!("cron = \"{cron}\"\n  zone = \"UTC\"");
    assert_fix(
        &timer(&cron("* 18 * * SAT"), "3h"),
        "C0823 write 0 as the minute to fire once an hour: `*` is every minute",
        &timer(&cron("0 18 * * SAT"), "3h"),
    );
    assert_fix(
        &timer(&cron("0 18 * * SAT"), "8d"),
        "C0823 choose a duration of \"7d\" at most, or fire less often",
        &timer(&cron("0 18 * * SAT"), "7d"),
    );
    assert_fix(
        &timer("every = \"1m\"", "61s"),
        "C0823 choose a duration of \"1m\" at most, or fire less often",
        &timer("every = \"1m\"", "1m"),
    );
}

#[test]
fn unnamed_block_suppresses_unknown_name_errors() {
    for text in [
        "trigger { fields = { level = int(1, 9) } }\nrule \"r\" {\n  on = kill\n  emit \"x\" {}\n}\n",
        "param {\n  type    = bool\n  default = true\n}\nrule \"r\" {\n  on   = t\n  when = param.open\n  emit \"x\" {}\n}\n",
        "timer { every = \"1m\" }\nrule \"r\" {\n  on = timer.night\n  broadcast \"x\" {}\n}\n",
        "enum { values = [\"a\"] }\ntrigger \"u\" { fields = { kind = kind } }\n",
    ] {
        let codes: Vec<String> = hints(text).iter().map(|help| help[..5].to_owned()).collect();
        assert_eq!(codes, ["C0303"], "{text}");
    }
}

#[test]
fn invalid_weights_are_fixed_in_one_step() {
    let table = |a: &str, b: &str| {
        format!(
            "loot_table \"l\" {{\n  entry \"x\" {{ weight = {a} }}\n  entry \"y\" {{ weight = {b} }}\n}}\n\
             rule \"r\" {{\n  on = t\n  emit \"x\" {{ table = l }}\n}}\n"
        )
    };
    let help = "C0703 write `weight = 1`, or more; remove an entry that should never drop";
    assert_eq!(hints(&table("0", "0")), [help, help]);
    assert_eq!(hints(&table("1", "1")), [""; 0]);
    assert!(hints(&table("-6", "1"))[0].starts_with("C0703 write a whole number from 1"));
}

#[test]
fn cron_hint_targets_only_the_invalid_field() {
    let timer = |cron: &str| {
        format!(
            "timer \"n\" {{\n  cron = \"{cron}\"\n  zone = \"UTC\"\n}}\nrule \"r\" {{\n  on = timer.n\n  broadcast \"x\" {{}}\n}}\n"
        )
    };
    assert_fix(
        &timer("30 25 * * SUN"),
        "C0801 correct this field and leave the others unchanged",
        &timer("30 23 * * SUN"),
    );
}

#[test]
fn prefixed_counter_counts_as_used() {
    let text = "counter \"seen\" {\n  on     = t\n  per    = player\n  window = \"1h\"\n}\n";
    let text = format!("{HEAD}{text}{}", when("rate(counter.seen) > 3 && rate(hits) > 3"));
    let checked = check(&[source("a.rules.hcl", &text)]);
    assert_eq!(checked.diagnostics, [], "neither an error nor C1101");
}

#[test]
fn quoted_value_hint_drops_the_quotes() {
    let entry = |weight: &str| {
        format!(
            "loot_table \"l\" {{\n  entry \"x\" {{ weight = {weight} }}\n}}\n\
             rule \"r\" {{\n  on = t\n  emit \"x\" {{ table = l }}\n}}\n"
        )
    };
    assert_fix(&entry("\"40\""), "C0307 write 40 without quotes", &entry("40"));
    let guaranteed =
        |value: &str| entry("1").replace("weight = 1", &format!("guaranteed = {value}"));
    assert_fix(&guaranteed("\"true\""), "C0307 write true without quotes", &guaranteed("true"));
    let param = |ty: &str, value: &str| {
        format!("param \"p\" {{\n  type    = {ty}\n  default = {value}\n}}\n")
    };
    assert_fix(
        &param("int(1, 500)", "\"100\""),
        "C0501 write 100 without quotes",
        &param("int(1, 500)", "100"),
    );
    assert_fix(
        &param("bool", "\"yes\""),
        "C0501 write true without quotes",
        &param("bool", "true"),
    );
    for text in ["1.5", "007", "+4"] {
        let int_hint = "C0501 write a whole number, for example 10";
        assert_eq!(hints(&param("int(1, 9)", &format!("\"{text}\""))), [int_hint], "{text}");
    }
}

#[test]
fn name_hint_preserves_the_quoting() {
    let emit = |event: &str, name: &str| {
        format!("rule \"r\" {{\n  on = t\n  emit \"{event}\" {{ {name} = 1 }}\n}}\n")
    };
    assert_fix(&emit("x", "maxLevel"), "C0401 write `max_level`", &emit("x", "max_level"));
    let harvested = "C0401 write \"crop.harvested_now\"";
    assert_fix(&emit("Crop.HarvestedNow", "n"), harvested, &emit("crop.harvested_now", "n"));
    // The suggested name must not exceed the length limit.
    let long = "aB".repeat(64);
    assert_eq!(hints(&emit("x", &long)), ["C0401 write for example \"crypt_drop\""]);
    // Rules cannot be referenced, so an invalid rule name does not suppress the unknown-name error.
    let text = "rule \"BigDrop\" {\n  on = t\n  when = condition.big_drop\n  emit \"x\" {}\n}\n";
    let expected =
        ["C0401 write \"big_drop\"", "C0405 declare `condition \"big_drop\"`, or correct the name"];
    assert_eq!(hints(text), expected);
}

#[test]
fn decimal_overflow_is_reported_in_decimals() {
    let found = hints(&value("trigger.rich / 2.0"));
    let help =
        "C0601 narrow the ranges of the inputs, or multiply by the inverse: `x * 0.5` is `x / 2.0`";
    assert_eq!(found, [help]);
    assert_eq!(hints(&value("trigger.rich * 0.5")), [""; 0]);
    let checked =
        check(&[source("a.rules.hcl", &format!("{HEAD}{}", value("trigger.rich / 2.0")))]);
    let found = checked.errors().next().unwrap();
    assert_eq!(
        (found.message.as_str(), found.cause.as_str()),
        (
            "`trigger.rich / 2.0` can overflow: it reaches 10000000.0 before it is divided when trigger.rich is 10000000",
            "a value divided by a decimal must stay within ±9223372.036854"
        )
    );
}

#[test]
fn foreign_attribute_hint_names_the_equivalent() {
    assert_fix(
        "rule \"r\" {\n  on = t\n  if = trigger.gold\n  emit \"x\" {}\n}\n",
        "C0304 did you mean `when`?",
        &when("trigger.gold"),
    );
    let param = |more: &str| {
        format!(
            "param \"p\" {{\n  type = int\n  default = 3\n{more}}}\n{}",
            when("trigger.level > param.p")
        )
    };
    let range = "  range = [0, 9]\n";
    for (more, help) in [
        ("  description = \"how many\"\n", "C0304 did you mean `doc`?"),
        ("  overrides = { eu = 4 }\n", "C0304 `override` is a block: write `override {`"),
        ("  colour = 3\n", "C0304 use one of these, or remove it"),
        ("  override \"eu\" { value = 4 }\n", "C0303 write `override {`"),
        ("  override {\n    region = \"eu\"\n    value = 4\n  }\n", "C0304 did you mean `zone`?"),
    ] {
        assert_eq!(hints(&param(&format!("{range}{more}"))), [help], "{more}");
    }
    let found = hints(&param("  min = 0\n  max = 9\n"));
    assert_eq!(found, ["C0304 write `range = [smallest, largest]`"; 2]);
    assert_eq!(hints(&param("  range = 0..9\n")), ["C0108 write `[0, 9]`"]);
    assert_eq!(
        hints(&param("  type = int(0, 5)\n  range = [0, 9]\n").replacen("  type = int\n", "", 1)),
        ["C0305 remove one of them"]
    );
    // The fix preserves parentheses.
    let text = format!("{HEAD}{}", when("chance((trigger.share + 1.0) * 0.9)"));
    let checked = check(&[source("a.rules.hcl", &text)]);
    let fix = checked.diagnostics[0].fix.as_ref().unwrap();
    assert_eq!(fix.text, "clamp((trigger.share + 1.0) * 0.9, 0.0, 1.0)");
    assert_eq!(
        &text[fix.span.start as usize..fix.span.end as usize],
        "(trigger.share + 1.0) * 0.9"
    );
    // An attribute that is already present is not suggested.
    let twice = "rule \"r\" {\n  on = t\n  event = t\n  emit \"x\" {}\n}\n";
    assert_eq!(hints(twice), ["C0304 `on` is there already: remove this one"]);
    let checked = check(&[source("a.rules.hcl", &format!("{HEAD}{twice}"))]);
    assert!(checked.diagnostics[0].fix.is_none());
    let emit = "rule \"r\" {\n  on = t\n  emit = \"x\"\n}\n";
    assert_eq!(hints(emit), ["C0304 `emit` is a block: write `emit \"name\" {`"]);
}

#[test]
fn foreign_type_and_reference_hints_name_the_equivalent() {
    for (ty, help) in [
        ("boolean", "C0405 did you mean `bool`?"),
        ("integer", "C0405 did you mean `int`?"),
        ("datetime", "C0405 did you mean `instant`?"),
        ("bool(0, 1)", "C0405 write `bool`"),
        ("zone(1, 2)", "C0405 write `zone`"),
        ("int(9, 1)", "C0608 swap the two: write `int(1, 9)`"),
        ("instant(1, 2)", "C0405 write `instant`"),
        ("integer(1, 2)", "C0405 write `int(1, 2)`"),
        ("\"bool\"", "C0307 write `bool` without quotes"),
        ("\"decimal", "C0103 add `\"` after `decimal`; a quote inside is written `\\\"`"),
    ] {
        let text = format!("trigger \"u\" {{\n  fields = {{\n    f = {ty}\n  }}\n}}\n");
        assert_eq!(hints(&text), [help], "{ty}");
    }
    for (expr, help) in [
        (
            "trigger.lvl > 3",
            "C0406 t has `level`, `zone`, `gold`, `share`, `dur`, `neg`, `rich`, `most` and `born`: use one of them, or add the field",
        ),
        ("condition.c()", "C0202 write `condition.c`"),
        ("trigger.level.min()", "C0202 write `min(trigger.level, …)`"),
        ("trigger.neg.abs() > 3", "C0202 write `abs(trigger.neg)`"),
        (
            "trigger.now > trigger.born",
            "C0406 write `since(instant)` for how long ago something was, or `active(timer)` for whether it is on",
        ),
        ("rate(param.k) > 2", "C0405 write the bare name of a `counter`"),
        ("trigger.level ^ 2 > 4", "C0101 write the product out: `x * x`"),
    ] {
        assert_eq!(hints(&when(expr)), [help], "{expr}");
    }
    assert_eq!(
        hints("rule \"r\" {\n  on = t, t\n  emit \"x\" {}\n}\n"),
        ["C0212 write one value; what follows is another statement, on its own line"]
    );
}

#[test]
fn zone_abbreviations_are_not_matched_by_spelling() {
    let city = "C0802 name a city of the zone, for example \"Europe/Paris\", or \"UTC\": an offset ignores daylight saving time";
    for (zone, help) in [
        ("GMT+1", city),
        ("UTC-5", city),
        ("+02:00", city),
        ("CST", city),
        ("PST", "C0802 did you mean \"America/Los_Angeles\"?"),
        ("utc", "C0802 did you mean \"UTC\"?"),
        ("berlin", "C0802 did you mean \"Europe/Berlin\"?"),
        ("Europe/Berln", "C0802 did you mean \"Europe/Berlin\"?"),
    ] {
        let text = format!(
            "timer \"n\" {{\n  cron = \"0 20 * * FRI\"\n  zone = \"{zone}\"\n  duration = \"1h\"\n}}\n{}",
            when("active(n)")
        );
        assert_eq!(hints(&text), [help], "{zone}");
    }
}

#[test]
fn invalid_trigger_causes_no_cascading_errors() {
    let rule = "rule \"r\" {\n  on = k\n  when = trigger.level > 3 && trigger.max > 2\n  emit \"x\" {}\n}\n";
    let unused = "condition \"c\" { when = trigger.level > 3 && trigger.max > 2 }\n";
    let other = "trigger \"u\" { fields = { level = int(1, 9) } }\n";
    let many: String = (0..65).map(|n| format!("    f{n} = bool\n")).collect();
    for (trigger, code) in [
        ("trigger \"k\" { fields = [level, max] }".to_owned(), "C0307"),
        ("trigger \"k\" {\n  fields = {\n    level = int(1, 9)\n    Max = int(1, 9)\n  }\n}".to_owned(), "C0401"),
        ("trigger \"K\" { fields = { level = int(1, 9), max = int(1, 9) } }".to_owned(), "C0401"),
        (format!("trigger \"k\" {{\n  fields = {{\n{many}  }}\n}}"), "C0312"),
        (
            "trigger \"k\" { fields = { level = int(1, 9) } }\ntrigger \"k\" { fields = { max = int(1, 9) } }".to_owned(),
            "C0403",
        ),
    ] {
        for more in [rule, unused] {
            for other in ["", other] {
                let found = hints(&format!("{trigger}\n{other}{more}"));
                assert!(found.len() == 1 && found[0].starts_with(code), "{trigger}\n{other}{more}: {found:#?}");
            }
        }
    }
}

#[test]
fn name_hints_convert_to_snake_case() {
    let rule =
        "rule \"r\" {\n  on = crop_harvested\n  when = trigger.max > 2\n  emit \"x\" {}\n}\n";
    let field = "trigger \"crop_harvested\" {\n  fields = {\n    maxLevel = int(1, 9)\n    max = int(1, 9)\n  }\n}\n";
    assert_eq!(hints(&format!("{field}{rule}")), ["C0401 write `max_level`"]);
    let name = "trigger \"CropHarvested\" { fields = { max = int(1, 9) } }\n";
    assert_eq!(hints(&format!("{name}{rule}")), ["C0401 write \"crop_harvested\""]);
    let param = "param \"ripe_after\" {\n  type = int\n  default = 3\n  range = [0, 9]\n}\n";
    let found = hints(&format!("{param}{}", when("trigger.level > param.ripeafter")));
    assert_eq!(found, ["C0405 did you mean `param.ripe_after`?"]);
}
