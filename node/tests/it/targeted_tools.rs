//! Audiences, experiments and scheduled overrides in `plan`, `calendar`, `test`, `eval --explain` and `sim`.

use cairn_harness::{Output, files};

use crate::cairn;

const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "open" { fields = {} }
timer "night" {
  cron     = "0 20 * * FRI"
  zone     = "UTC"
  duration = "2h"
}
audience "testers" { players = [900017, "123e4567-e89b-12d3-a456-426614174000"] }
audience "early" { share = 0.05 }
experiment "gift" {
  share = 0.2
  arms  = { control = 1, generous = 1 }
}
param "rolls" {
  type    = int(1, 50)
  default = 1
  override {
    audience = early
    from     = "2027-01-08T18:00:00+01:00"
    variant  = "double"
    value    = 2
  }
  override {
    during = night
    until  = "2027-01-08T21:00:00Z"
    value  = 3
  }
}
param "motd" {
  type    = text
  default = "Hello"
  override {
    zone  = "eu"
    value = "Salut"
  }
  override {
    arm   = gift.generous
    value = "Enjoy"
  }
}
loot_table "chest" {
  entry "coin" { weight = 9 }
  entry "crown" {
    weight = 1
    when   = audience.testers
  }
}
rule "loot" {
  on = open
  emit "drop" {
    table = chest
    count = param.rolls
  }
}
rule "badge" {
  on   = open
  when = audience.testers && param.rolls > 2
  emit "badge" { level = 1 }
}
"#;

/// Runs commands in a folder with [`RULES`] as `old` and `text` as `new`, and returns the last one's output.
fn run(text: &str, commands: &[&str]) -> Output {
    let dir = files::folder(&[("old/a.rules.hcl", RULES), ("new/a.rules.hcl", text)]);
    let cli = cairn().dir(dir.path());
    commands.iter().map(|command| cli.run(*command)).collect::<Vec<_>>().pop().unwrap()
}

#[test]
fn plan_reports_every_change_of_targeting() {
    run(RULES, &["plan old new"]).exits(0);
    for (old, new, expected) in [
        (
            "0.05",
            "0.25",
            "~ audience early\n    players 5 % → 25 %\n    20 % of all players join, 0 % leave",
        ),
        ("900017", "18", "1 joining: 18\n    1 leaving: 900017"),
        ("share = 0.2\n", "share = 0.5\n", "    0 % of the players who stay enrolled move"),
        ("generous", "lavish", "    0 % of the players who stay enrolled move"),
        ("generous = 1", "generous = 3", "25 % of the players who stay enrolled move"),
        ("control = 1, generous = 1", "generous = 1, control = 1", "100 % of the players who stay"),
        ("share = 0.2\n", "share = 0.2\nid = \"again\"\n", "16 % of all players join, 16 % leave"),
        ("early", "pioneers", "compared with audience.early, a different `id` reassigns players"),
        ("T18:00", "T19:00", "→ 2 for audience early from 2027-01-08T19:00:00+01:00"),
        ("\"double\"", "\"twice\"", "(variant twice)"),
        ("01-08T18", "01-01T18", "override #1 starts in 17 h 0 min"),
        ("2027-01-08T18", "2026-01-08T18", "override #1 already started 357 days 7 h ago"),
        (
            "2027-01-08T21",
            "2026-01-08T21",
            "override #2 ended 357 days 3 h ago, so it has no effect",
        ),
        ("T21", "T22", "override #2 ends in 7 days 22 h"),
        ("Enjoy", "Welcome", "→ \"Welcome\" in arm gift.generous"),
        ("level = 1", "level = 2", "decides differently on open with active(night), player "),
    ] {
        for side in ["old", "old.bundle"] {
            let plan = format!("plan {side} new --at 2027-01-01");
            let commands = ["build old --version 1.0.0 --out old.bundle", &plan];
            run(&RULES.replace(old, new), &commands).exits(3).prints(&[expected]);
        }
    }
}

#[test]
fn plan_against_a_bundle_does_not_read_the_system_clock() {
    let old = RULES.replace("during = night", "").replace("2027-01-08T21", "2020-01-08T21");
    let new = old.replace("level = 1", "level = 2");
    let dir = files::folder(&[("old/a.rules.hcl", &old), ("new/a.rules.hcl", &new)]);
    let cli = cairn().dir(dir.path());
    cli.run("build old --version 1.0.0 --out old.bundle").exits(0);
    let plan = cli.run("plan old.bundle new --at 2019-01-01").exits(3);
    plan.prints(&["~ rule badge", "1 rule or condition decides differently"]);
}

#[test]
fn odds_limit_applies_within_a_small_audience_at_a_later_date() {
    let plan = ["plan old new --at 2027-01-01 --max-odds-change 3x"];
    run(&RULES.replace("value    = 2", "value = 4"), &plan).exits(0);
    let output = run(&RULES.replace("value    = 2", "value = 20"), &plan).exits(3);
    output.prints(&["coin drop rate rises 10.00x for audience early from 2027-01-08T17:00:00Z"]);
}

#[test]
fn odds_limit_applies_to_players_who_join_or_leave() {
    let plan = |old: &str, new: &str| {
        let dir = files::folder(&[("old/a.rules.hcl", old), ("new/a.rules.hcl", new)]);
        cairn().dir(dir.path()).run("plan old new --at 2027-01-01 --max-odds-change 2x")
    };
    let share = RULES.replace("value    = 2", "value = 10");
    let arm = share.replace("audience = early", "arm = gift.generous");
    let list = |last: u32| {
        share.replace("share = 0.05", &format!("players = {:?}", Vec::from_iter(1..=last)))
    };
    for (small, large) in [
        (&list(300), list(301)),
        (&list(300), list(5_000).replace("early", "pioneers")),
        (&share, share.replace("0.05", "0.06")),
        (&arm, arm.replace("generous = 1", "generous = 2")),
    ] {
        plan(small, &large).exits(3).prints(&["rises 10.00x", "(players who join"]);
        plan(&large, small).exits(3).prints(&["(players who leave"]);
    }
    plan(&arm, &arm.replace("control", "plain")).exits(0);
    let tiny = plan(&share, &share.replace("0.05", "0.050001"));
    tiny.exits(0).prints(&["not examined: drops for audience early"]);
}

#[test]
fn calendar_lists_overrides_and_their_overlaps() {
    let json = run(RULES, &["calendar new --from 2027-01-08 --to 2027-01-15 -o json"]).ok().json();
    let hours = |one: &serde_json::Value| {
        ["start_ms", "end_ms"]
            .map(|key| (one[key].as_i64().unwrap() - json["from_ms"].as_i64().unwrap()) / 3_600_000)
    };
    let windows = json["windows"].as_array().unwrap().iter();
    let windows: Vec<_> = windows.map(|one| (one["timer"].as_str().unwrap(), hours(one))).collect();
    let expected = [
        ("param.rolls = 2 for audience early (no end)", [17, 192]),
        ("param.rolls = 3 during night", [20, 21]),
        ("night", [20, 22]),
        ("night", [188, 190]),
    ];
    assert_eq!(windows, expected);
    assert_eq!(
        json["overlaps"].as_array().unwrap().iter().map(hours).collect::<Vec<_>>(),
        [[20, 21]]
    );
}

#[test]
fn tests_check_values_and_variants_by_player_and_time() {
    let text = RULES.to_owned()
        + r#"
test "values" {
  audience = early
  cases = [
    { now = "2027-01-08T16:59:59.999Z", values = { rolls = 1 }, variants = { rolls = "default" } },
    { now = "2027-01-08T17:00:00Z", values = { rolls = 2 }, variants = { rolls = "double" } },
    { active = { night = true }, values = { rolls = 1 } },
    { arm = gift.generous, zone = "eu", values = { motd = "Enjoy" } },
    { arm = gift.control, zone = "eu", values = { motd = "Salut" }, variants = { motd = "zone" } },
  ]
}
test "rules" {
  on     = open
  now    = "2027-01-01T20:00:00Z"
  player = "123E4567-E89B-12D3-A456-426614174000"
  cases = [
    { fired = [badge] },
    { player = "ada", not_fired = [badge] },
    { params = { rolls = 1 }, not_fired = [badge] },
  ]
}
"#;
    run(&text, &["test new --coverage"]).exits(0).prints(&["8 cases of hunt passed"]);
    for (old, new, expected) in [
        ("{ rolls = 2 }", "{ rolls = 5 }", "param.rolls"),
        ("{ rolls = \"double\" }", "{ rolls = \"x\" }", "param.rolls variant"),
        ("{ motd = \"Enjoy\" }", "{ motd = \"Hello\" }", "\"Enjoy\""),
        ("{ rolls = 2 }", "{ rols = 2 }", "did you mean `rolls`?"),
        ("0.05", "0.0", "no player matches"),
        ("player = \"ada\"", "player = 1, audience = early", "cannot be combined"),
    ] {
        run(&text.replace(old, new), &["test new"]).exits(3).prints(&[expected]);
    }
}

#[test]
fn explanations_and_simulations_take_a_player() {
    let explain = "eval badge --explain --rules new --at 2027-01-01T20:00:00Z";
    let sim = "sim chest --rules new --trigger open --runs 100";
    for (command, without, with) in [
        (explain, "evaluated without --player", "badge fires"),
        (sim, "try a different --player ID", "conditions evaluated at"),
    ] {
        run(RULES, &[command]).ok().prints(&[without]);
        run(RULES, &[&format!("{command} --player 900017")]).ok().prints(&[with]);
    }
}
