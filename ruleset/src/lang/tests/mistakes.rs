//! Likely mistakes: each is an error with a fix, and compiles unchanged if it is allowed.

use super::{BASE, check_with_base, diagnostic_lines, source};
use crate::lang::declare::content::Access;
use crate::lang::{Diagnostic, Options, compile};

const DECLARATIONS: &str = r#"param "percent" {
  type    = int(0, 100)
  default = 25
}
trigger "hit" {
  fields = { hp = int(0, 900), max = int(1, 900), xp = int(0, 50000000), took = duration("0s", "1h"), flag = bool }
}
"#;

fn outcome(on: &str, body: &str) -> String {
    format!("{DECLARATIONS}rule \"r\" {{\n  on = {on}\n  emit \"e\" {{\n    {body}\n  }}\n}}\n")
}

fn value(expression: &str) -> String {
    let is_hit = ["hp", "xp", "took"].iter().any(|field| expression.contains(field));
    outcome(if is_hit { "hit" } else { "kill" }, &format!("x = {expression}"))
}

fn timer(cron: &str) -> String {
    format!("timer \"t\" {{\n  cron = \"{cron}\"\n  zone = \"UTC\"\n}}\n")
}

/// Returns the only error of `text`. Asserts that the comment in its help yields the program that `text` is as
/// an earlier version, and that its edit compiles.
fn rejected(text: &str, code: &str) -> Diagnostic {
    let checked = check_with_base(text);
    let [error] = Vec::from_iter(checked.errors())[..] else { panic!("{text}{checked:#?}") };
    assert_eq!((error.code.to_string(), &checked.program), (code.to_owned(), &None), "{text}");
    assert!(error.help.ends_with(&format!("end the line with `# allow {code}`")), "{error:?}");

    let sources = [source("a_base.rules.hcl", BASE), source("b.rules.hcl", text)];
    let earlier = compile::run(&sources, Access::Refuse, Options::EARLIER).tested.checked.program;
    let start = error.span.start as usize;
    let (before, after) = text.split_at(start + text[start..].find('\n').unwrap());
    let allowed = format!("{before} # allow {code}{after}");
    assert_eq!(diagnostic_lines(&allowed), [""; 0], "{allowed}");
    assert_eq!(check_with_base(&allowed).program, earlier, "{allowed}");

    if let Some(fix) = &error.fix {
        let mut fixed = text.to_owned();
        fixed.replace_range(fix.span.start as usize..fix.span.end as usize, &fix.text);
        assert_eq!(diagnostic_lines(&fixed), [""; 0], "{fixed}");
    }
    error.clone()
}

#[test]
fn a_quotient_of_0_or_1_is_rejected_wherever_it_becomes_a_decimal() {
    let percent = "param.percent / 100.0";
    for (expression, fix) in [
        ("chance(param.percent / 100)", percent),
        ("chance(1 / trigger.level)", "1.0 / trigger.level"),
        ("chance(1/10)", "1.0 / 10"),
        ("chance(1 - param.percent / 100)", percent),
        ("chance(trigger.flag ? param.percent / 100 : 0)", percent),
        ("chance(abs(-(param.percent / 100)))", percent),
        (
            "chance((param.percent + trigger.level) / 200)",
            "(param.percent + trigger.level) / 200.0",
        ),
        ("trigger.bonus * (1 + param.percent / 100)", percent),
        ("param.percent / 100 * trigger.level * 0.5", percent),
        ("param.percent / 100 + 0.5", percent),
        ("1.5 / (1 + param.percent / 100)", percent),
        ("param.percent / 100 < trigger.bonus", percent),
        ("between(param.percent / 100, 0.25, 0.75)", percent),
        ("trigger.flag ? param.percent / 100 : 0.5", percent),
        ("chance(min(trigger.hp / trigger.max, 1))", "1.0 * trigger.hp / trigger.max"),
        ("chance(clamp(trigger.hp / 100, 0.0, 0.9))", "trigger.hp / 100.0"),
        ("chance(trigger.xp / 50000000)", "1.0 * trigger.xp / 50000000"),
        ("chance(trigger.took / \"1h\")", "1.0 * (trigger.took / \"1ms\") / (\"1h\" / \"1ms\")"),
    ] {
        let error = rejected(&value(expression), "C0611");
        assert_eq!(error.fix.unwrap().text, fix, "{expression}");
    }
    let condition = "condition \"lucky\" { when = chance(param.percent / 100) }\n";
    rejected(&(value("condition.lucky") + condition), "C0611");
    rejected(&(value("1") + condition), "C0611");
}

#[test]
fn other_quotients_compile() {
    for expression in [
        "trigger.level / 10 * 0.05",
        "chance(trigger.level / 10 * 0.05)",
        "chance(min(trigger.level / 10 * 0.25, 1))",
        "min(trigger.level / 10, 5) * 0.05",
        "trigger.level / 10 % 2 * 0.5",
        "trigger.level * param.percent / 100",
        "trigger.level * param.percent / 100 * 1.5",
        "500 + 100 * (trigger.level / 100)",
        "(trigger.level / 100 == 1 ? 1 : 0) * 0.5",
        "pick(1 + trigger.level / 100) * 0.5",
        "trigger.took / \"1h\" * \"5m\"",
        "chance(trigger.bonus / 5)",
        "100 / 100 * trigger.bonus",
        "pick(2) / 1 * 0.5",
    ] {
        assert_eq!(diagnostic_lines(&value(expression)), [""; 0], "{expression}");
    }
}

#[test]
fn settings_beside_a_table_are_rejected() {
    for (body, fix) in [
        ("cuont = 2", Some("count")),
        ("rolls = 2", Some("count")),
        ("rolls = 2\n    count = 3", None),
        ("chance = 0.1", None),
        ("chance = 0.1\n    count = 3", None),
        ("when = trigger.flag", None),
        ("on = \"kill\"", None),
    ] {
        let error = rejected(&outcome("kill", &format!("table = gold\n    {body}")), "C1106");
        assert_eq!(error.fix.map(|fix| fix.text).as_deref(), fix, "{body}");
    }
}

#[test]
fn both_day_fields_are_rejected() {
    for (cron, fix) in [
        ("0 19 24 12 FRI", None),
        ("0 19 8-14 * SAT", Some("\"0 19 * * SAT#2\"")),
        ("0 19 1-7 * SAT,SUN", None),
    ] {
        let error = rejected(&timer(cron), "C1107");
        assert_eq!(error.fix.map(|fix| fix.text).as_deref(), fix, "{cron}");
    }
}

#[test]
fn a_split_of_independent_buckets_is_rejected() {
    let rule =
        |name, when| format!("rule \"{name}\" {{\non = kill\nwhen = {when}\nemit \"e\" {{}}\n}}\n");
    rejected(&(rule("a", "bucket(100) < 50") + &rule("b", "bucket(100) >= 50")), "C1108");
}

#[test]
fn a_comment_allows_only_its_codes_on_its_line() {
    for (comment, is_allowed) in [
        ("// allow C1107", true),
        ("#allow C1107: payday, and every Friday\r", true),
        ("# allow C0611, C1107", true),
        ("# allow C0611", false),
        ("# do not allow C1107", false),
        ("\n  # allow C1107", false),
    ] {
        let text = timer("0 19 1 * FRI").replace("FRI\"", &format!("FRI\" {comment}"));
        assert_eq!(check_with_base(&text).program.is_some(), is_allowed, "{text}");
    }
    assert!(check_with_base(&value("1 / pick(2) # allow C0602")).program.is_none());
}
