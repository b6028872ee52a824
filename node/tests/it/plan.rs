//! Tests of `plan` and `breaking` on directories and bundle files. A witness is an input on which two
//! versions differ; the tests confirm each by evaluating it.

use std::path::PathBuf;

use serde_json::Value;

use crate::{HUNT, cairn};

/// The fixture and an edited copy of it, as folders and as bundle files.
pub(crate) struct VersionPair {
    pub(crate) dir: tempfile::TempDir,
}

impl VersionPair {
    pub(crate) fn new(edits: &[(&str, &str)]) -> VersionPair {
        let dir = tempfile::tempdir().unwrap();
        for name in ["old", "new"] {
            std::fs::create_dir(dir.path().join(name)).unwrap();
        }
        let mut replaced = 0;
        for entry in std::fs::read_dir(HUNT).unwrap() {
            let entry = entry.unwrap();
            let mut text = std::fs::read_to_string(entry.path()).unwrap();
            std::fs::write(dir.path().join("old").join(entry.file_name()), &text).unwrap();
            for (from, to) in edits {
                replaced += text.matches(from).count();
                text = text.replace(from, to);
            }
            std::fs::write(dir.path().join("new").join(entry.file_name()), &text).unwrap();
        }
        assert_eq!(replaced, edits.len());
        let versions = VersionPair { dir };
        for name in ["old", "new"] {
            let out = versions.arg(&format!("{name}.bundle"));
            cairn().ok(&["build", &versions.arg(name), "--out", &out]);
        }
        versions
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn arg(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }
}

pub(crate) const EDITS: [(&str, &str); 4] = [
    ("default = 1.25", "default = 1.5"),
    ("trigger.level >= 10", "trigger.level >= 12"),
    ("weight = 900", "weight = 400"),
    ("count = 2", "count = 3"),
];

fn witness<'j>(plan: &'j Value, kind: &str, name: &str) -> &'j Value {
    let changes = plan["changes"].as_array().unwrap();
    let change = changes.iter().find(|c| c["kind"] == kind && c["name"] == name);
    let decision = &change.unwrap_or_else(|| panic!("{name}: {plan}"))["decision"];
    assert_eq!(decision["verdict"], "differs", "{plan}");
    decision
}

/// Evaluates `rule` on a witness with `cairn eval`.
fn evaluate(rules: &str, rule: &str, witness: &Value) -> Value {
    let fields = witness["context"]
        .as_array()
        .unwrap()
        .iter()
        .map(|pair| format!("{}:{}", pair[0], pair[1].as_str().unwrap()));
    let context = format!("{{{}}}", fields.collect::<Vec<_>>().join(","));
    let [seed, player, at] = ["seed", "player", "now_ms"].map(|key| witness[key].to_string());
    let eval = cairn().args(&["eval", rule, "--rules", rules, "--context", &context]);
    eval.json(&["--seed", &seed, "--player", &player, "--at", &at])["results"][0].take()
}

#[test]
fn plan_reports_values_odds_and_a_valid_witness() {
    let versions = VersionPair::new(&EDITS);
    let (old, new) = (versions.arg("old"), versions.arg("new"));
    let text = cairn().exits(3, &["plan", &old, &new, "--at", "2026-12-01T00:00:00Z"]);
    for part in [
        "~ param drop_bonus 1.25 → 1.5",
        "~ loot_table crypt_rare\n    gold_pile: weight 900 → 400\n    lich_crown 0.5525 % → 1.235 %\n    gold_pile 99.45 % → 98.77 %",
        "~ condition veteran\n    when trigger.level >= 10 && trigger.zone == \"crypt\" → trigger.level >= 12 && trigger.zone == \"crypt\"",
        "decides differently on boss_kill with level = 10, zone = \"crypt\", party = 1, seed 0",
        "through condition.veteran",
        "emit drop: count 2 → 3",
    ] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    let last = text.trim_end().lines().last().unwrap();
    assert_eq!(
        last,
        "Plan: 4 changed, 0 added, 0 removed; 2 rules or conditions decide differently"
    );
    // For every combination of sources and bundles, the witness evaluates differently.
    let (old_bundle, new_bundle) = (versions.arg("old.bundle"), versions.arg("new.bundle"));
    for (a, b) in
        [(&old, &new), (&old_bundle, &new_bundle), (&old_bundle, &new), (&old, &new_bundle)]
    {
        let plan = cairn().run(&["plan", a, b, "-o", "json"]).exits(3).json();
        let found = witness(&plan, "rule", "crypt_drop");
        let (before, after) =
            (evaluate(&old, "crypt_drop", found), evaluate(&new, "crypt_drop", found));
        assert_ne!(before, after, "{a} {b}: {found}");
        assert_ne!(found["old"], found["new"]);
    }
    // A directory and its bundle compare as equal.
    let same = cairn().ok(&["plan", &old, &old_bundle]);
    assert_eq!(same.trim_end(), "Plan: no change in meaning");
}

/// Rules with a pity counter, a timer and an instant, all typical targets of last-minute edits.
const EVENT: &str = r#"
ruleset "event" {
  dialect = 1
  context = "hunt@1"
}
trigger "open" { fields = { joined = instant } }
timer "snow" {
  cron     = "0 19 * * FRI"
  zone     = "Europe/Stockholm"
  duration = "2h"
}
loot_table "gift" {
  rolls = [2, 3]
  entry "coin" { weight = 965 }
  entry "wolf" { weight = 5 }
  pity "wolf" { after = 60 }
}
rule "gift" {
  on   = open
  when = since(trigger.joined) > "1d"
  emit "gift" { table = gift }
}
"#;

#[test]
fn plan_matches_sim_odds_and_formats_timers_and_instants() {
    let dir = tempfile::tempdir().unwrap();
    let edited = EVENT
        .replace("after = 60", "after = 5")
        .replace("0 19 * *", "0 18 * *")
        .replace("\"1d\"", "\"2d\"");
    let [old, new] = [("old", EVENT.to_owned()), ("new", edited)].map(|(name, text)| {
        std::fs::create_dir(dir.path().join(name)).unwrap();
        std::fs::write(dir.path().join(name).join("event.rules.hcl"), text).unwrap();
        dir.path().join(name).display().to_string()
    });
    let output = cairn().run(&["plan", &old, &new, "--at", "2026-12-01T00:00:00Z"]);
    let text = output.stdout;
    let declared = |rules: &str| {
        let report =
            cairn().json(&["sim", "gift", "--rules", rules, "--runs", "1000", "--threads", "1"]);
        let wolf = report["entries"].as_array().unwrap().iter().find(|e| e["entry"] == "wolf");
        (wolf.unwrap()["declared"].as_f64().unwrap() * 10_000.0).round() / 100.0
    };
    let (before, after) = (declared(&old), declared(&new));
    assert!(after > 4.0 * before, "{before} {after}");
    let line = text.lines().find(|line| line.trim().starts_with("wolf per roll")).unwrap();
    let shares: Vec<f64> = line
        .split(" %")
        .take(2)
        .map(|part| part.split(' ').next_back().unwrap().parse::<f64>().unwrap())
        .collect();
    assert!(
        (shares[0] - before).abs() < 0.01 && (shares[1] - after).abs() < 0.01,
        "{line}: {before} {after}"
    );
    for part in [
        "wolf pity after 60 misses → after 5 misses",
        // Timers are shown in their own time zone, not in UTC.
        "next Fri 2026-12-04 19:00 +01:00",
        "→ Fri 2026-12-04 18:00 +01:00",
        "on open with joined = \"",
    ] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    let note = output.stderr;
    assert!(note.contains("Per-draw odds use weights only, without pity"), "{note}");
    // The witness is valid input for `eval`.
    let plan = cairn()
        .run(&["plan", &old, &new, "--at", "2026-12-01T00:00:00Z", "-o", "json"])
        .exits(3)
        .json();
    let found = witness(&plan, "rule", "gift");
    assert!(found["context"][0][1].as_str().unwrap().ends_with("Z\""), "{found}");
    assert_ne!(evaluate(&old, "gift", found), evaluate(&new, "gift", found));
}

#[test]
fn breaking_names_the_affected_games_and_exits_with_3() {
    let versions = VersionPair::new(&[
        ("party = int(1, 5)", "party = int(1, 4)"),
        ("    bonus = param.drop_bonus\n", ""),
    ]);
    let (old, new) = (versions.arg("old.bundle"), versions.arg("new"));
    let text = cairn().exits(3, &["breaking", &old, &new]);
    for part in [
        "field-range-narrowed: trigger boss_kill: the field party was int(1, 5) and is int(1, 4)",
        "why: games that supply 5 get an error",
        "payload-field-removed: outcome emit drop: the value bonus is gone",
        "2 breaks for users of",
    ] {
        assert!(text.contains(part), "{part:?} in {text}");
    }
    let report = cairn().run(&["breaking", &old, &new, "-o", "json"]).exits(3).json();
    assert_eq!(report["count"], 2);
    let github = cairn().exits(3, &["breaking", &old, &new, "--style", "github"]);
    assert!(github.lines().all(|line| line.starts_with("::error title=")), "{github}");
    assert_eq!(cairn().ok(&["breaking", &new, &old]).trim_end(), "nothing breaks");
}

#[test]
fn a_mistake_in_the_old_version_does_not_block_its_fix() {
    let versions = VersionPair::new(&[]);
    for (name, divisor) in [("old", "100"), ("new", "100.0")] {
        let when = format!("when = chance(trigger.party / {divisor} + 0.5)");
        let rule = format!("rule \"gem\" {{\non = boss_kill\n{when}\nemit \"gem\" {{}}\n}}\n");
        std::fs::write(versions.path(name).join("gem.rules.hcl"), rule).unwrap();
    }
    let (old, new) = (versions.arg("old"), versions.arg("new"));
    assert!(cairn().exits(3, &["plan", &old, &new]).contains("does not fire before, fires now"));
    assert_eq!(cairn().ok(&["breaking", &old, &new]).trim_end(), "nothing breaks");
    for line in ["build old", "plan new old"] {
        cairn().dir(&versions.dir).fails(3, line, &["error[C0611]"]);
    }
    let report = cairn().run(&["check", &old, "-o", "json"]).exits(3).json().to_string();
    assert!(report.contains("C0611") && report.contains("trigger.party / 100.0"), "{report}");
}

#[test]
fn invalid_version_argument_is_rejected_with_a_hint() {
    let versions = VersionPair::new(&[]);
    let bytes = std::fs::read(versions.path("old.bundle")).unwrap();
    std::fs::write(versions.path("cut.bundle"), &bytes[..bytes.len() - 1]).unwrap();
    std::fs::write(versions.path("text.bundle"), "no bundle").unwrap();
    for (line, exit, part) in [
        ("plan gone old", 2, "cannot read"),
        ("plan cut.bundle old", 3, "cut short"),
        ("breaking old text.bundle", 3, "not a bundle"),
        ("plan old old --at noon", 2, "2026-12-01T00:00:00Z"),
        ("plan old --addr http://127.0.0.1:1", 6, "no agent"),
    ] {
        cairn().dir(&versions.dir).fails(exit, line, &[part, "hint: "]);
    }
}

#[test]
fn plan_notes_a_partial_comparison_when_payload_fields_differ() {
    let dir = tempfile::tempdir().unwrap();
    let folder = |name: &str, when: &str, payload: &str| {
        let path = dir.path().join(name);
        std::fs::create_dir(&path).unwrap();
        let rules = format!(
            "ruleset \"r\" {{\n  dialect = 1\n  context = \"r@1\"\n}}\n\
             trigger \"t\" {{ fields = {{ level = int(1, 9) }} }}\n\
             condition \"c\" {{ when = {when} }}\n\
             rule \"r\" {{\n  on   = t\n  when = condition.c\n  emit \"x\" {{ {payload} = trigger.level + 0 }}\n}}\n"
        );
        std::fs::write(path.join("a.rules.hcl"), rules).unwrap();
        path.display().to_string()
    };
    let old = folder("old", "trigger.level > 3", "n");
    let same = cairn().exits(3, &["plan", &old, &folder("same", "trigger.level >= 4", "n")]);
    let none = "no difference found in 20000 inputs";
    assert!(same.contains(&format!("through condition.c\n    {none}")), "{same}");
    let other = cairn().exits(3, &["plan", &old, &folder("other", "trigger.level >= 4", "amount")]);
    assert!(other.contains(&format!("\n    in what could be compared, {none}")), "{other}");
}

#[test]
fn max_odds_change_alone_determines_the_exit_code() {
    let versions = VersionPair::new(&[("weight = 5\n", "weight = 5000\n"), EDITS[0]]);
    let (old, new) = (versions.arg("old"), versions.arg("new"));
    for (from, to) in [(&old, &new), (&new, &old)] {
        let over = cairn()
            .run(&["plan", from, to, "--max-odds-change", "10x", "-o", "json"])
            .exits(3)
            .json();
        assert!(
            over["not_examined"].to_string().contains("param drop_bonus: direct reads"),
            "{over}"
        );
        let over = over["odds_over_limit"].as_array().unwrap();
        assert!(over.len() == 1 && over[0]["entry"] == "lich_crown", "{over:?}");
        cairn().ok(&["plan", from, to, "--max-odds-change", "200x"]);
    }
    cairn().exits(2, &["plan", &old, &new, "--max-odds-change", "300%"]);
}
