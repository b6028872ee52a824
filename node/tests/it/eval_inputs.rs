//! Tests of the inputs of `eval` and `roll` (times, timers, pity counters, numbers) and their error messages.

use cairn_harness::Output;
use cairn_harness::files::folder;

use crate::cairn;

const RULES: &str = r#"ruleset "event" {
  dialect = 1
  context = "hunt@1"
}
trigger "open" {
  fields = { level = int(1, 60), joined = instant, kind = kind }
}
enum "kind" { values = ["small", "large"] }
counter "opened" {
  on     = open
  per    = player
  window = "1h"
}
timer "snow" {
  cron     = "0 18 20 DEC *"
  zone     = "UTC"
  duration = "2h"
}
loot_table "gift" {
  entry "coin" { weight = 1 }
  entry "wolf" {
    weight = 2000000000
    when   = active(snow) && rate(opened) < 5 && bucket(2) == 0
  }
}
loot_table "chest" {
  entry "gold"  { weight = 99 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 50 }
}
rule "gift" {
  on   = open
  when = since(trigger.joined) > "1d"
  emit "gift" { table = gift }
}
rule "chest" {
  on = open
  emit "chest" { table = chest }
}
trigger "fought" {
  fields = { share = decimal(0.0, 1.0), took = duration("0s", "1h"), born = instant }
}
rule "fought" {
  on = fought
  emit "fought" { share = trigger.share }
}
"#;

struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Folder {
        Folder(folder(&[("event.rules.hcl", RULES)]))
    }

    fn run(&self, arguments: &[&str]) -> Output {
        cairn().args(arguments).arg("--rules").run(&[self.0.path()])
    }

    #[track_caller]
    fn ok(&self, arguments: &[&str]) -> (String, String) {
        let output = self.run(arguments).ok();
        (output.stdout, output.stderr)
    }

    #[track_caller]
    fn rejects(&self, arguments: &[&str], parts: &[&str]) {
        let text = self.run(arguments).exits(2).stderr;
        assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
    }
}

const CONTEXT: &str = r#"{"level":1,"joined":"2025-01-01T00:00:00Z","kind":"small"}"#;

/// Returns the arguments of `roll gift` with a trigger and context, followed by `extra`.
fn roll_gift_args<'a>(extra: &[&'a str]) -> Vec<&'a str> {
    let player: &[&str] = if extra.contains(&"--player") { &[] } else { &["--player", "0"] };
    [&["roll", "gift", "--seed", "0", "--trigger", "open", "--context", CONTEXT], player, extra]
        .concat()
}

#[test]
fn roll_evaluates_conditions_with_time_timers_counters_and_player() {
    let folder = Folder::new();
    let inside = ["--at", "2026-12-20T18:30:00Z"];
    let (text, note) = folder.ok(&roll_gift_args(&inside));
    assert!(text.contains("wolf") && note.is_empty(), "{text}{note}");
    // Each input of the condition has a flag, and an excluded entry is reported with the evaluation time. The
    // condition holds for half of the players.
    let coin = |player: &String| {
        let extra = ["--active", "snow=true", "--player", player];
        folder.ok(&roll_gift_args(&extra)).0.contains("coin")
    };
    let player = (1..50_u64).map(|player| player.to_string()).find(coin).unwrap();
    for (extra, expected) in [
        (&["--at", "2026-12-20"][..], "at 2026-12-20T00:00:00.000Z"),
        (&["--at", "2026-12-20T18:30:00Z", "--counter", "opened=5"], "at 2026-12-20T18:30:00.000Z"),
        (&["--active", "snow=false"], "at the current time"),
        (&["--active", "snow=true", "--player", &player], "at the current time"),
    ] {
        let (text, note) = folder.ok(&roll_gift_args(extra));
        assert!(text.contains("coin"), "{extra:?}: {text}");
        assert!(note.contains("left out: wolf: the condition does not hold"), "{note}");
        assert!(note.contains(expected), "{expected} in {note}");
    }
    let (text, _) = folder.ok(&roll_gift_args(&["--active", "snow=true"]));
    assert!(text.contains("wolf"), "{text}");
    folder.rejects(&["roll", "gift"], &["needs `context`", "the trigger `open`"]);
    folder
        .rejects(&["roll", "gift", "--trigger", "open", "--context", CONTEXT], &["needs `player`"]);
    folder.rejects(
        &["roll", "gift", "--at", "2026-12-20", "--active", "snow=true"],
        &["--at, --active need --trigger", "hint:"],
    );
    let (json, _) = folder.ok(&roll_gift_args(&["--active", "snow=false", "-o", "json"]));
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let left_out = serde_json::json!([{"table": "gift", "entry": "wolf", "judged": true}]);
    assert_eq!(json["left_out"], left_out);
    // Without a seed, the command draws one and names it.
    let (text, note) = folder.ok(&["roll", "chest", "--count", "40"]);
    let seed = note.split(' ').nth(1).unwrap();
    assert_eq!(
        folder.ok(&["roll", "chest", "--count", "40", "--seed", seed]),
        (text, String::new())
    );
    assert_ne!(folder.ok(&["roll", "chest"]).1, note);
}

#[test]
fn table_output_shows_pity_counters() {
    let folder = Folder::new();
    let eval = |misses: &str| {
        let pity = format!("{{\"chest\":{{\"crown\":{misses}}}}}");
        folder.ok(&["eval", "chest", "--seed", "0", "--context", CONTEXT, "--pity", &pity]).0
    };
    let text = eval("50");
    assert!(text.contains("crown ×1"), "{text}");
    let last = |text: &str| {
        let line = text.trim_end().lines().last().unwrap();
        line.split_whitespace().map(str::to_owned).collect::<Vec<_>>()
    };
    assert!(text.contains("MISSES"), "{text}");
    assert_eq!(last(&text), ["chest", "crown", "0"]);
    assert_eq!(last(&eval("7")), ["chest", "crown", "8"], "{}", eval("7"));
}

#[test]
fn instant_rejects_quoted_numbers_and_at_accepts_a_date() {
    let folder = Folder::new();
    let eval = |joined: &str| {
        let context = format!("{{\"level\":1,\"kind\":\"small\",\"joined\":{joined}}}");
        folder.run(&["eval", "gift", "--context", &context, "--at", "2026-12-20", "--player", "1"])
    };
    for (joined, code) in [
        ("\"2025-01-01T00:00:00Z\"", 0),
        ("1735689600000", 0),
        ("\"2025\"", 2),
        ("\"20250101\"", 2),
        ("\"1735689600000\"", 2),
        ("\"-1\"", 2),
        ("\"2025-01-01\"", 2),
    ] {
        let text = eval(joined).exits(code).stderr;
        assert!(code == 0 || text.contains("2026-11-20T20:00:00Z"), "{joined}: {text}");
    }
    folder.rejects(
        &["eval", "gift", "--context", CONTEXT, "--at", "2026-13-01"],
        &["`2026-13-01` is neither a date"],
    );
}

#[test]
fn batch_reads_the_encodings_that_context_reads() {
    let folder = Folder::new();
    let file = folder.0.path().join("batch.jsonl");
    let batch = ["eval", "--batch", file.to_str().unwrap()];
    let eval = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        folder.ok(&batch).0
    };
    let text = format!("{{\"rule\":\"chest\",\"now_ms\":0,\"seed\":0,\"context\":{CONTEXT}}}\r\n")
        .repeat(2);
    let plain = eval(text.as_bytes());
    assert_eq!(plain.matches("\"fired\":").count(), 2, "{plain}");
    for saved in [text.clone(), format!("\u{feff}{text}")] {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            assert_eq!(eval(&Vec::from_iter(saved.encode_utf16().flat_map(unit))), plain);
        }
    }
    std::fs::write(&file, [text.as_bytes(), b"\"\xe9\""].concat()).unwrap();
    folder.rejects(&batch, &["line 3 is not UTF-8", "save the file as UTF-8"]);
}

#[test]
fn context_accepts_number_variants_bom_and_utf16() {
    let folder = Folder::new();
    let eval = |context: &str| {
        let extra = ["-o", "json", "--at", "2026-12-20", "--seed", "0", "--player", "1"];
        folder.ok(&[&["eval", "gift", "--context", context][..], &extra].concat()).0
    };
    let plain = eval(CONTEXT);
    for level in ["1.0", "1e0", "\"1\""] {
        assert_eq!(eval(&CONTEXT.replace("\"level\":1", &format!("\"level\":{level}"))), plain);
    }
    let file = folder.0.path().join("context.json");
    let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{CONTEXT}\r\n").encode_utf16().flat_map(unit).collect()
    };
    let with_bom = format!("\u{feff}{CONTEXT}\r\n").into_bytes();
    for bytes in [with_bom, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        std::fs::write(&file, &bytes).unwrap();
        assert_eq!(eval(file.to_str().unwrap()), plain);
    }
    std::fs::write(&file, b"{\"level\": \xe9}").unwrap();
    let context = ["eval", "gift", "--context", file.to_str().unwrap()];
    folder.rejects(&context, &["neither UTF-8 nor UTF-16"]);
    let half = CONTEXT.replace("\"level\":1", "\"level\":1.5");
    folder.rejects(&["eval", "gift", "--context", &half], &["`1.5` is not a whole number"]);
    let null = CONTEXT.replace("\"level\":1", "\"level\":null");
    folder.rejects(&["eval", "gift", "--context", &null], &["null is not a valid value"]);
}

#[test]
fn input_errors_are_reported_together_with_suggestions() {
    let folder = Folder::new();
    let context = r#"{"level":"x","kind":"smal","lvl":1}"#;
    folder.rejects(
        &["eval", "gift", "--context", context],
        &[
            "`level` must be a whole number, not a string",
            "no field `lvl`",
            "smal",
            "did you mean `small`?",
            "the field `joined` is missing",
        ],
    );
    // The first eight errors are listed and the rest counted.
    let many: String = (0..9).map(|n| format!(",\"f{n}\":1")).collect();
    let context = format!("{}{many}}}", CONTEXT.trim_end_matches('}'));
    folder.rejects(&["eval", "gift", "--context", &context], &["`f7`", "and 1 more"]);
    let eval = ["eval", "gift", "--context", CONTEXT];
    for (extra, parts) in [
        (["--active", "snow=yes"], ["`yes` is not valid", "NAME=true or NAME=false"]),
        (["--active", "snow"], ["write NAME=true or NAME=false", "snow"]),
        (["--counter", "opened=-1"], ["`-1` is not valid", "a whole number of at least 0"]),
        (["--seed", "-1.5"], ["invalid value '-1.5'", "--seed <N>"]),
        (["--player", ""], ["invalid value ''", "or a UUID"]),
    ] {
        folder.rejects(&[&eval[..], &extra].concat(), &parts);
    }
    folder.rejects(&["roll", "gift", "--count", "-1"], &["invalid value '-1'", "--count <N>"]);
    folder.rejects(&["sim", "gift", "--seed", "-1.5"], &["invalid value '-1.5'", "--seed <N>"]);
}

#[test]
fn range_errors_use_the_unit_of_the_field() {
    let folder = Folder::new();
    let context = r#"{"share":2,"took":"2h","born":-1}"#;
    let parts = [
        "`share` is 2.0, must be 0.0 to 1.0; ",
        "`took` is \"2h\", must be \"0s\" to \"1h\"",
        "`born` is -1, must be \"1970-01-01T00:00:00.000Z\" to \"9999-12-31T23:59:59.999Z\"; ",
        "hint: use a value from",
        "use a value from 0.0 to 1.0",
        "use a value from \"0s\" to \"1h\"",
    ];
    folder.rejects(&["eval", "fought", "--context", context], &parts);
    // Both bounds in the hint are inclusive.
    for (share, took, born) in
        [("0.0", "0s", "1970-01-01T00:00:00.000Z"), ("1.0", "1h", "9999-12-31T23:59:59.999Z")]
    {
        let context = format!(r#"{{"share":{share},"took":"{took}","born":"{born}"}}"#);
        folder.ok(&["eval", "fought", "--context", &context]);
    }
}

#[test]
fn suggested_test_compiles_and_tests_can_set_pity_counters() {
    let folder = Folder::new();
    let test = cairn().arg("test").arg(folder.0.path());
    let tests = folder.0.path().join("event.test.hcl");
    // The hint contains an example test, which passes once real names are substituted.
    let error = test.stderr(2, "");
    let from = error.find("test \"what holds\"").unwrap_or_else(|| panic!("{error}"));
    let to = error.rfind('}').unwrap();
    let example = error[from..=to].replace("= trigger", "= open").replace("[rule]", "[chest]");
    std::fs::write(&tests, example).unwrap();
    test.ok("");

    let pity = "test \"the crown\" {\n  on   = open\n  pity = { chest = { crown = 50 } }\n  \
                expect \"chest\" {\n    loot   = { crown = 1 }\n    \
                misses = { chest = { crown = 0 } }\n  }\n}\n";
    std::fs::write(&tests, pity).unwrap();
    test.ok("--coverage");
    std::fs::write(&tests, pity.replace("crown = 50", "crown = 7")).unwrap();
    let text = test.exits(3, "");
    assert!(text.contains("chest misses chest.crown") && text.contains("actual 8"), "{text}");
}
