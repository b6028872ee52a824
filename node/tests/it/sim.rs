//! `cairn sim` through the real binary.

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use cairn_harness::Output;
use cairn_harness::files::folder;

use crate::{CAIRN, cairn};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" {
  fields = { level = int(1, 100) }
}
loot_table "chest" {
  entry "coin" {
    weight = 60
    count  = [2, 4]
  }
  entry "gem" {
    weight = 39
    table  = gems
  }
  entry "crown" {
    weight = 1
    when   = trigger.level >= 40
  }
}
loot_table "gems" {
  entry "ruby" { weight = 1 }
  entry "opal" { weight = 3 }
}
rule "drop" {
  on = kill
  emit "drop" { table = chest }
}
"#;

fn rules() -> tempfile::TempDir {
    folder(&[("a.rules.hcl", RULES)])
}

fn sim(dir: &Path, extra: &[&str]) -> Output {
    cairn().args("sim chest --runs 50000 --seed 7 --rules").arg(dir).run(extra)
}

#[test]
fn observed_odds_match_declared_odds_on_any_thread_count() {
    let dir = rules();
    let (flags, at) =
        (["--trigger", "kill", "--context", "{\"level\":50}", "-o", "json"], "2026-12-20");
    let reports: Vec<String> = ["1", "2", "5"]
        .iter()
        .map(|threads| {
            let mut extra = flags.to_vec();
            extra.extend(["--at", at, "--threads", threads]);
            let output = sim(dir.path(), &extra).ok();
            assert!(output.stderr.is_empty(), "no progress bar without a terminal");
            output.stdout
        })
        .collect();
    assert!(reports.iter().all(|report| *report == reports[0]));
    let report: serde_json::Value = serde_json::from_str(&reports[0]).unwrap();
    assert_eq!((&report["runs"], &report["players"]), (&50_000.into(), &50.into()));
    let names: Vec<&str> = report["entries"]
        .as_array()
        .unwrap()
        .iter()
        .map(|e| e["entry"].as_str().unwrap())
        .collect();
    assert_eq!(names, ["coin", "crown", "gems.ruby", "gems.opal"]);
    for (entry, declared) in [(0, 0.6), (1, 0.01), (2, 0.0975), (3, 0.2925)] {
        let entry = &report["entries"][entry];
        assert!((entry["declared"].as_f64().unwrap() - declared).abs() < 1e-12, "{entry}");
        assert_eq!(entry["inside"], true, "{entry}");
    }
    assert!(report["entries"][1]["drought_p99"].as_u64().unwrap() > 300);
}

#[test]
fn sim_reports_expected_value_and_writes_a_plot() {
    let dir = rules();
    let (values, plot) = (dir.path().join("values.json"), dir.path().join("odds.svg"));
    std::fs::write(&values, "{\"coin\": 1, \"opal\": 2.5}").unwrap();
    let (values, plot) = (values.display().to_string(), plot.display().to_string());
    let text = sim(dir.path(), &["--values", &values, "--plot", &plot]).ok().stdout;
    // Without a trigger the crown is left out: 60 of 99 and 39 of 99.
    assert!(!text.contains("\ncrown") && text.contains("60.6 %"), "{text}");
    let declared = 60.0 / 99.0 * 3.0 + 39.0 / 99.0 * 0.75 * 2.5;
    assert!(text.contains(&format!("declared {declared:.6}")), "{text}");
    let svg = std::fs::read_to_string(&plot).unwrap();
    assert!(svg.starts_with("<svg ") && svg.contains("gems.opal"), "{svg}");
}

#[test]
fn invalid_arguments_exit_with_2_and_give_the_limit_or_a_hint() {
    let dir = rules();
    let sim = cairn().args("sim --rules").arg(dir.path());
    sim.fails(2, &["chets"], &["no loot table `chets`", "did you mean `chest`?"]);
    sim.fails(2, &["chest", "--runs", "0"], &["--runs"]);
    sim.fails(2, &["chest", "--runs", "1000000001"], &["1000000001", "1000000000"]);
    sim.fails(2, &["chest", "--rolls-per-player", "1000001"], &["1000001"]);
    sim.fails(2, &["chest", "--trigger", "kil"], &["kil", "kill"]);
    let values = dir.path().join("values.json");
    std::fs::write(&values, "{\"coim\": 1}").unwrap();
    let values = values.display().to_string();
    sim.fails(2, &["chest", "--values", &values], &["`coim`", "did you mean `coin`?"]);
}

#[test]
fn a_bundle_rolls_like_its_sources() {
    let dir = rules();
    let path = dir.path().display().to_string();
    let bundle = dir.path().join("hunt.bundle").display().to_string();
    cairn().ok(&["build", &path, "--out", &bundle]);
    let run = |extra: &[&str]| cairn().args("sim chest --runs 20000 --seed 7").json(extra);
    let mut sources = run(&["--rules", &path]);
    // Reports differ only in the condition's source text, which bundles omit.
    let when = sources["left_out"][0].as_object_mut().unwrap().remove("when");
    assert_eq!(when, Some("trigger.level >= 40".into()));
    assert_eq!(run(&["--rules", &bundle]), sources);
    // An invalid bundle, then an unreachable agent.
    let broken = dir.path().join("broken.bundle");
    std::fs::write(&broken, "no bundle").unwrap();
    cairn().exits(3, &["sim", "chest", "--rules", &broken.display().to_string()]);
    let hint = "to use a folder of rules or a bundle without an agent, pass --rules PATH";
    for command in ["sim", "roll", "eval"] {
        let text = cairn().stderr(6, &[command, "chest", "--addr", "http://127.0.0.1:1"]);
        assert!(text.contains("cairn dev") && text.contains(hint), "{text}");
    }
}

/// Extends the rules with a table whose `wolf` entry drops only while the `snow` timer is active.
fn snow_rules() -> tempfile::TempDir {
    let dir = rules();
    let extra = r#"
timer "snow" {
  cron     = "0 18 20 DEC *"
  zone     = "UTC"
  duration = "2h"
}
loot_table "gift" {
  entry "coin" { weight = 9 }
  entry "wolf" {
    weight = 1
    when   = active(snow)
  }
}
rule "gift" {
  on = kill
  emit "gift" { table = gift }
}
"#;
    std::fs::write(dir.path().join("a.rules.hcl"), format!("{RULES}{extra}")).unwrap();
    dir
}

#[test]
fn excluded_entries_are_reported_with_reason_and_time() {
    let dir = snow_rules();
    let rules = dir.path().display().to_string();
    let gift = |extra: &[&str]| {
        let arguments = ["sim", "gift", "--rules", &rules, "--runs", "1000"];
        cairn().run(&[&arguments[..], extra].concat())
    };
    let kill = ["--trigger", "kill", "--context", "{\"level\":1}"];
    let text = gift(&[]).stdout;
    let expected =
        "left out: wolf (when active(snow)): no condition is evaluated without --trigger";
    assert!(text.contains(expected), "{text}");
    // Outside the timer's two hours a year, the entry is excluded and the evaluation time is shown.
    let text = gift(&[&kill[..], &["--at", "2026-12-20T20:00:00Z"]].concat()).stdout;
    let hint = "evaluated at 2026-12-20T20:00:00.000Z\n  hint: try a different --active snow=true or false, --at TIME\n";
    assert!(text.contains(hint), "{text}");
    let text = gift(&[&kill[..], &["--at", "2026-12-20T19:59:59Z"]].concat()).stdout;
    assert!(text.contains("\nwolf") && !text.contains("left out"), "{text}");
    assert!(text.contains("conditions evaluated at 2026-12-20T19:59:59.000Z"), "{text}");
    // A date means its starting midnight. Without `--at` the current time is used and reported.
    let json = |extra: &[&str]| -> serde_json::Value {
        gift(&[&kill[..], extra, &["-o", "json"]].concat()).json()
    };
    let report = json(&["--at", "2026-12-20"]);
    assert_eq!(report["judged_at_ms"], 1_797_724_800_000_i64);
    assert_eq!(
        report["left_out"],
        serde_json::json!([{"entry": "wolf", "when": "active(snow)", "judged": true}])
    );
    let now = || std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let (before, report, after) = (now(), json(&[]), now());
    assert!((before..=after).contains(&report["judged_at_ms"].as_i64().unwrap()), "{report}");
    // A table without conditions reports no evaluation time.
    let extra = "loot_table \"plain\" {\n  entry \"coin\" { weight = 1 }\n}\n\
                rule \"plain\" {\n  on = kill\n  emit \"plain\" { table = plain }\n}\n";
    let path = dir.path().join("plain.rules.hcl");
    std::fs::write(&path, extra).unwrap();
    let plain = ["sim", "plain", "--rules", &rules, "--runs", "1000"];
    let plain = cairn().run(&[&plain[..], &kill].concat()).stdout;
    assert!(plain.contains("\ncoin") && !plain.contains("evaluated at"), "{plain}");
    std::fs::remove_file(path).unwrap();
    // Flags that would have no effect are rejected.
    for (option, value) in [
        ("--at", "2026-12-20"),
        ("--context", "{}"),
        ("--counter", "kills=1"),
        ("--active", "snow=true"),
        ("--zone", "eu"),
        ("--shard", "7"),
    ] {
        let text = gift(&[option, value]).exits(2).stderr;
        assert!(
            text.contains(&format!("{option} needs --trigger")) && text.contains("hint:"),
            "{text}"
        );
    }
}

#[test]
fn sim_accepts_counters_and_timers_and_hints_at_condition_inputs() {
    let dir = snow_rules();
    let extra = r#"
counter "kills" {
  on     = kill
  per    = player
  window = "1h"
}
param "least" {
  type    = int
  default = 3
  range   = [0, 9]
  override {
    zone  = "eu"
    value = 2
  }
}
loot_table "sack" {
  entry "coal" { weight = 9 }
  entry "crown" {
    weight = 1
    when   = rate(kills) >= param.least && active(snow)
  }
  entry "fox" {
    weight = 1
    when   = trigger.level >= 40
  }
  entry "owl" {
    weight = 1
    when   = since("2026-12-24T00:00:00Z") >= "0s"
  }
}
rule "sack" {
  on = kill
  emit "sack" { table = sack }
}
"#;
    let path = dir.path().join("a.rules.hcl");
    let rules = std::fs::read_to_string(&path).unwrap();
    std::fs::write(&path, format!("{rules}{extra}")).unwrap();
    let rules = dir.path().display().to_string();
    let sack = |level: u8, extra: &[&str]| {
        let context = format!("{{\"level\":{level}}}");
        let arguments = ["sim", "sack", "--rules", &rules, "--runs", "1000", "--trigger", "kill"];
        cairn().ok(&[&arguments[..], &["--context", &context], extra].concat())
    };
    let inside = ["--at", "2026-12-20T18:30:00Z"];
    let text = sack(50, &[&inside[..], &["--counter", "kills=3"]].concat());
    assert!(text.contains("\ncrown") && text.contains("left out: owl"), "{text}");
    assert!(text.contains("hint: try a different --at TIME\n"), "{text}");
    let text = sack(50, &["--at", "2027-01-01", "--counter", "kills=3", "--active", "snow=true"]);
    assert!(text.contains("\ncrown") && !text.contains("left out"), "{text}");
    let text = sack(50, &[&inside[..], &["--counter", "kills=2", "--zone", "eu"]].concat());
    assert!(text.contains("\ncrown"), "{text}");
    // The timer is active, but the counter is too low.
    let text = sack(1, &inside);
    let hint = "hint: try a different --context (level), --counter kills=N, --active snow=true or false, \
                --at TIME, --zone and --shard for overrides\n";
    assert!(text.contains("left out: crown (when rate(kills)") && text.contains(hint), "{text}");
}

#[test]
fn a_bundle_file_is_simulated_as_its_folder_is() {
    let dir = snow_rules();
    let rules = dir.path().display().to_string();
    let bundle = dir.path().join("hunt.bundle").display().to_string();
    cairn().ok(&["build", &rules, "--out", &bundle]);
    let report = |path: &str| -> serde_json::Value {
        let extra = ["--trigger", "kill", "--context", "{\"level\":50}", "--at", "2026-12-20"];
        let arguments = ["sim", "chest", "--rules", path, "--runs", "1000", "-o", "json"];
        cairn().run(&[&arguments[..], &extra].concat()).ok().json()
    };
    assert_eq!(report(&rules), report(&bundle));
    // A bundle has no source text, so the entry is named without its condition.
    let output = cairn().run(&["sim", "gift", "--rules", &bundle, "--runs", "10"]);
    assert!(output.stdout.contains("left out: wolf: no condition"), "{output}");
}

#[test]
#[ignore = "needs script"]
fn terminal_shows_a_progress_bar_and_ctrl_c_prints_partial_results() {
    let dir = rules();
    // The run is long enough to interrupt, but finite in case the bar never appears. `exec` is needed because
    // Ctrl-C also reaches the shell, and some shells would exit before the command does.
    let sim = format!(
        "exec {} sim chest --rules {} --runs 100000000 --threads 1",
        CAIRN,
        dir.path().display()
    );
    // `script`, part of Debian's base system, provides a pseudoterminal whose input is our pipe.
    let mut child = Command::new("script")
        .args(["-qefc", &sim, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("`script` of util-linux");
    let (mut keys, mut screen) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
    let (mut seen, mut buffer) = (Vec::new(), [0; 4_096]);
    let mut pressed = false;
    loop {
        let count = screen.read(&mut buffer).unwrap();
        if count == 0 {
            break;
        }
        seen.extend_from_slice(&buffer[..count]);
        if !pressed && String::from_utf8_lossy(&seen).contains("of 100000000 rolls") {
            keys.write_all(b"\x03").unwrap();
            keys.flush().unwrap();
            pressed = true;
        }
    }
    let text = String::from_utf8_lossy(&seen).into_owned();
    assert!(child.wait().unwrap().success(), "{text}");
    assert!(text.contains('░') && text.contains(" %  "), "{text}");
    assert!(text.contains("stopped early") && text.contains("ENTRY"), "{text}");
    // The progress bar is cleared before the table is printed.
    assert!(text.contains("\r\u{1b}[K"), "{text}");
}

#[test]
fn fields_that_no_condition_reads_are_optional() {
    let dir = tempfile::tempdir().unwrap();
    let fields = "level = int(1, 100), party = int(1, 5), rank = int(1, 9)";
    let rules = RULES.replace("level = int(1, 100)", fields).replace(
        "entry \"ruby\" { weight = 1 }",
        "entry \"ruby\" {\n    weight = 1\n    when   = trigger.party > 2\n  }",
    );
    std::fs::write(dir.path().join("a.rules.hcl"), rules).unwrap();
    let run = |context: &str| sim(dir.path(), &["--trigger", "kill", "--context", context]);
    let text = run("{\"level\":50,\"party\":3}").ok().stdout;
    assert!(
        text.contains("\ncrown") && text.contains("ruby") && !text.contains("left out"),
        "{text}"
    );
    // Fields read by nested tables are required; unused fields are not.
    let stderr = run("{\"level\":50}").exits(2).stderr;
    assert!(stderr.contains("party") && !stderr.contains("rank"), "{stderr}");
    // An unused field is still range-checked if present.
    run("{\"level\":50,\"party\":3,\"rank\":10}").exits(2);
}

const EVENT: &str = r#"ruleset "isles" {
  dialect = 1
  context = "isles@1"
}
trigger "kill" { fields = { level = int(1, 100) } }
trigger "opened" { fields = {} }
loot_table "cow" {
  id = "isles:entities/Cow"
  on = kill
  entry "beef" {
    weight = 1
    item   = "isles:beef"
    count  = 2
  }
  entry "horn" {
    weight = 3
    when   = trigger.level >= 40
  }
}
loot_table "vault" {
  entry "gold" {
    weight = 1
    count  = [100000, 300000]
  }
}
rule "kill" {
  on   = kill
  when = chance(0.5)
  emit "drop" {
    table = cow
    count = 2
  }
}
rule "opened" {
  on = opened
  emit "drop" { table = vault }
}
"#;

#[test]
fn sim_computes_hourly_yield_and_accepts_external_table_ids() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("isles.rules.hcl"), EVENT).unwrap();
    let rules = dir.path().to_str().unwrap();
    let json = |arguments: &[&str]| cairn().args(arguments).json(&["--rules", rules]);
    let rates = ["--rate", "kill=10", "--rate", "opened=0.5", "--runs", "4000"];
    let hour = json(&[&["sim", "--context", r#"{"level": 1}"#][..], &rates].concat());
    // Per hour: 10 kills × 0.5 × 2 rolls × 2 beef, and 0.5 openings × 200,000 gold.
    let expected = [("gold", 100_000.0), ("isles:beef", 20.0)];
    assert_eq!(hour["items"].as_array().unwrap().len(), expected.len(), "{hour}");
    for (line, (item, per_hour)) in hour["items"].as_array().unwrap().iter().zip(expected) {
        let number = |value: &serde_json::Value| value.as_f64().unwrap();
        let interval = [number(&line["interval"][0]), number(&line["interval"][1])];
        assert_eq!(line["item"], item, "{hour}");
        assert!(interval[0] <= per_hour && per_hour <= interval[1], "{per_hour}: {line}");
        assert!(interval[1] - interval[0] < per_hour / 5.0, "{line}");
    }
    let run = |command: &str, level: &str, extra: &[&str]| {
        let table = [command, "isles:entities/Cow", "--trigger", "kill", "--context", level];
        json(&[&table[..], extra].concat())
    };
    let odds = run("sim", r#"{"level": 50}"#, &["--runs", "1000"]);
    let declared = |at: usize| odds["entries"][at]["declared"].as_f64().unwrap();
    assert!((declared(0) - 0.25).abs() < 1e-9 && (declared(1) - 0.75).abs() < 1e-9, "{odds}");
    let rolled = run("roll", r#"{"level": 1}"#, &["--count", "3"]);
    let beef = serde_json::json!({"item": "isles:beef", "count": 2});
    assert_eq!(rolled["loot"], serde_json::json!([beef, beef, beef]));
    assert_eq!(rolled["left_out"][0]["judged"], true);

    for (arguments, message) in [
        (&["isles:entities/cow"][..], "did you mean `isles:entities/Cow`"),
        (&["--rate", "kill"], "TRIGGER=PER_HOUR"),
        (&["--rate", "kill=-1"], "outside 0 to"),
        (&["--rate", "kil=1"], "did you mean `kill`"),
        (
            &["--rate", "opened=1", "--context", "{\"level\": 1}"],
            "no trigger of --rate has a field",
        ),
        (&["--rate", "kill=1"], "the field `level` is missing"),
        (&["cow", "--rate", "kill=1"], "cannot be used with"),
        (&[], "<TABLE>"),
    ] {
        cairn().args(&["sim", "--rules", rules]).fails(2, arguments, &[message]);
    }
}

#[test]
fn a_chance_is_simulated_and_exported_exactly() {
    let dir = rules();
    let text = RULES.replace("weight = 60", "chance = 1/128").replace("[2, 4]", "[0, 3]");
    std::fs::write(dir.path().join("a.rules.hcl"), text).unwrap();
    let json = sim(dir.path(), &["-o", "json"]).stdout.replace(' ', "");
    assert!(json.contains(&format!("\"declared\":{},", 3.0 / 512.0)), "{json}");
    assert!(!json.contains("\"inside\":false"), "{json}");
    let sheet = cairn().run(&["export", "table", "--rules", dir.path().to_str().unwrap()]).stdout;
    assert!(sheet.contains("chest,coin,coin,,chance 1/128,0,3"), "{sheet}");
}
