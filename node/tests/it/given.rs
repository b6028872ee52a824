//! The inputs of `eval` and `roll` (times, timers, misses, numbers) and their error messages, on the real
//! binary.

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
    fn says(&self, arguments: &[&str]) -> (String, String) {
        let output = self.run(arguments).ok();
        (output.stdout, output.stderr)
    }

    #[track_caller]
    fn refuses(&self, arguments: &[&str], parts: &[&str]) {
        let text = self.run(arguments).exits(2).stderr;
        assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
    }
}

const CONTEXT: &str = r#"{"level":1,"joined":"2025-01-01T00:00:00Z","kind":"small"}"#;

/// `roll gift` under the trigger, with more.
fn gift<'a>(more: &[&'a str]) -> Vec<&'a str> {
    [&["roll", "gift", "--trigger", "open", "--context", CONTEXT], more].concat()
}

#[test]
fn a_roll_is_judged_at_a_time_with_timers_counters_and_a_player() {
    let folder = Folder::new();
    let inside = ["--at", "2026-12-20T18:30:00Z"];
    let (text, note) = folder.says(&gift(&inside));
    assert!(text.contains("wolf") && note.is_empty(), "{text}{note}");
    // Each part of the condition can be given, and what fails is told with its time.
    // The condition holds for half of the players.
    let coin = |player: &String| {
        let more = ["--active", "snow=true", "--player", player];
        folder.says(&gift(&more)).0.contains("coin")
    };
    let player = (1..50_u64).map(|player| player.to_string()).find(coin).unwrap();
    for (more, told) in [
        (&["--at", "2026-12-20"][..], "at 2026-12-20T00:00:00.000Z"),
        (&["--at", "2026-12-20T18:30:00Z", "--counter", "opened=5"], "at 2026-12-20T18:30:00.000Z"),
        (&["--active", "snow=false"], "at now"),
        (&["--active", "snow=true", "--player", &player], "at now"),
    ] {
        let (text, note) = folder.says(&gift(more));
        assert!(text.contains("coin"), "{more:?}: {text}");
        assert!(note.contains("left out: wolf: the condition does not hold"), "{note}");
        assert!(note.contains(told), "{told} in {note}");
    }
    let (text, _) = folder.says(&gift(&["--active", "snow=true"]));
    assert!(text.contains("wolf"), "{text}");
    // Without a trigger the entry cannot fall: that is said, and what would be ignored is refused.
    let (_, note) = folder.says(&["roll", "gift", "--count", "40"]);
    assert!(note.contains("left out: wolf") && note.contains("--trigger"), "{note}");
    folder.refuses(
        &["roll", "gift", "--at", "2026-12-20", "--active", "snow=true"],
        &["--at, --active need --trigger", "hint:"],
    );
    let (json, _) = folder.says(&["roll", "gift", "-o", "json"]);
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    let left_out = serde_json::json!([{"table": "gift", "entry": "wolf", "judged": false}]);
    assert_eq!(json["left_out"], left_out);
    let (_, note) = folder.says(&["roll", "chest"]);
    assert_eq!(note, "", "nothing is left out");
}

#[test]
fn misses_stand_in_the_table_as_they_do_in_json() {
    let folder = Folder::new();
    let eval = |misses: &str| {
        let pity = format!("{{\"chest\":{{\"crown\":{misses}}}}}");
        folder.says(&["eval", "chest", "--context", CONTEXT, "--pity", &pity]).0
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
fn a_number_in_quotes_is_no_instant_and_a_date_is_a_time() {
    let folder = Folder::new();
    let eval = |joined: &str| {
        let context = format!("{{\"level\":1,\"kind\":\"small\",\"joined\":{joined}}}");
        folder.run(&["eval", "gift", "--context", &context, "--at", "2026-12-20"])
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
    folder.refuses(
        &["eval", "gift", "--context", CONTEXT, "--at", "2026-13-01"],
        &["`2026-13-01` is neither a date"],
    );
}

#[test]
fn what_clients_and_windows_write_is_read() {
    let folder = Folder::new();
    let eval = |context: &str| {
        let more = ["-o", "json", "--at", "2026-12-20"];
        folder.says(&[&["eval", "gift", "--context", context][..], &more].concat()).0
    };
    let plain = eval(CONTEXT);
    for level in ["1.0", "1e0", "\"1\""] {
        assert_eq!(eval(&CONTEXT.replace("\"level\":1", &format!("\"level\":{level}"))), plain);
    }
    let file = folder.0.path().join("context.json");
    let wide = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        format!("\u{feff}{CONTEXT}\r\n").encode_utf16().flat_map(unit).collect()
    };
    let marked = format!("\u{feff}{CONTEXT}\r\n").into_bytes();
    for bytes in [marked, wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
        std::fs::write(&file, &bytes).unwrap();
        assert_eq!(eval(file.to_str().unwrap()), plain);
    }
    std::fs::write(&file, b"{\"level\": \xe9}").unwrap();
    let context = ["eval", "gift", "--context", file.to_str().unwrap()];
    folder.refuses(&context, &["neither UTF-8 nor UTF-16"]);
    let half = CONTEXT.replace("\"level\":1", "\"level\":1.5");
    folder.refuses(&["eval", "gift", "--context", &half], &["`1.5` is not a whole number"]);
    let null = CONTEXT.replace("\"level\":1", "\"level\":null");
    folder.refuses(&["eval", "gift", "--context", &null], &["null is not a valid value"]);
}

#[test]
fn mistakes_in_what_is_given_are_told_all_at_once_with_what_fits() {
    let folder = Folder::new();
    let context = r#"{"level":"x","kind":"smal","lvl":1}"#;
    folder.refuses(
        &["eval", "gift", "--context", context],
        &[
            "`level` must be a whole number, not a string",
            "no field `lvl`",
            "smal",
            "did you mean `small`?",
            "the field `joined` is missing",
        ],
    );
    // Eight are told, the rest is counted.
    let many: String = (0..9).map(|n| format!(",\"f{n}\":1")).collect();
    let context = format!("{}{many}}}", CONTEXT.trim_end_matches('}'));
    folder.refuses(&["eval", "gift", "--context", &context], &["`f7`", "and 1 more"]);
    let eval = ["eval", "gift", "--context", CONTEXT];
    for (more, parts) in [
        (["--active", "snow=yes"], ["`yes` is not valid", "NAME=true or NAME=false"]),
        (["--active", "snow"], ["write NAME=true or NAME=false", "snow"]),
        (["--counter", "opened=-1"], ["`-1` is not valid", "a whole number of at least 0"]),
        (["--seed", "-1.5"], ["invalid value '-1.5'", "--seed <N>"]),
        (["--player", "bob"], ["invalid value 'bob'", "or a UUID"]),
    ] {
        folder.refuses(&[&eval[..], &more].concat(), &parts);
    }
    folder.refuses(&["roll", "gift", "--count", "-1"], &["invalid value '-1'", "--count <N>"]);
    folder.refuses(&["sim", "gift", "--seed", "-1.5"], &["invalid value '-1.5'", "--seed <N>"]);
}

#[test]
fn what_is_out_of_range_is_told_in_the_unit_in_which_it_is_given() {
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
    folder.refuses(&["eval", "fought", "--context", context], &parts);
    // Both ends that the hint names are allowed.
    for (share, took, born) in
        [("0.0", "0s", "1970-01-01T00:00:00.000Z"), ("1.0", "1h", "9999-12-31T23:59:59.999Z")]
    {
        let context = format!(r#"{{"share":{share},"took":"{took}","born":"{born}"}}"#);
        folder.says(&["eval", "fought", "--context", &context]);
    }
}

#[test]
fn a_test_states_a_pity_and_a_folder_without_tests_shows_one_that_compiles() {
    let folder = Folder::new();
    let test = cairn().arg("test").arg(folder.0.path());
    let tests = folder.0.path().join("event.test.hcl");
    // The hint is a test as it is to be written: with names of the folder it runs.
    let error = test.stderr(2, "");
    let from = error.find("test \"what holds\"").unwrap_or_else(|| panic!("{error}"));
    let to = error.rfind('}').unwrap();
    let shown = error[from..=to].replace("= trigger", "= open").replace("[rule]", "[chest]");
    std::fs::write(&tests, shown).unwrap();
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
