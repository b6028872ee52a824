//! Tests of the binary's help, exit codes and error messages.

use std::path::{Path, PathBuf};

use cairn_harness::Args;

use crate::{HUNT, cairn};

#[track_caller]
fn fails(arguments: &(impl Args + ?Sized), exit: i32, expected: &[&str]) {
    let text = cairn().run(arguments).exits(exit).prints(expected).text();
    assert!(!text.contains("panicked"), "{text}");
}

/// A temporary rule directory.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new(files: &[(&str, &[u8])]) -> Folder {
        let dir = tempfile::tempdir().unwrap();
        for (name, bytes) in files {
            std::fs::write(dir.path().join(name), bytes).unwrap();
        }
        Folder(dir)
    }

    fn path(&self) -> PathBuf {
        self.0.path().to_owned()
    }

    fn arg(&self) -> String {
        self.path().display().to_string()
    }
}

#[test]
fn help_shows_examples_before_usage_and_exits_with_0() {
    for arguments in [&[][..], &["--help"], &["help"]] {
        let text = cairn().ok(arguments);
        let examples = text.find("Examples:").unwrap();
        assert!(examples < text.find("Usage:").unwrap(), "{text}");
        for command in [
            "check", "plan", "breaking", "calendar", "build", "publish", "rollout", "rollback",
            "status", "eval", "roll", "events", "dev", "agent", "keys",
        ] {
            assert!(text.contains(&format!("\n  {command} ")), "{command}: {text}");
        }
        assert!(!text.contains("__compile"));
        assert!(text.contains("7 conflict"));
    }
    for command in ["check", "rollback", "dev", "events", "agent"] {
        let text = cairn().run(&[command, "--help"]).stdout;
        assert!(text.find("Example").unwrap() < text.find("Usage:").unwrap(), "{text}");
    }
    let version = cairn().run("--version").stdout;
    assert!(version.starts_with("cairn ") && version.contains("time zones 20"), "{version}");
}

#[test]
fn usage_errors_exit_with_2_and_name_the_argument() {
    fails("chekc", 2, &["chekc", "check"]);
    fails("check", 2, &["RULES"]);
    fails("check x --wat", 2, &["--wat"]);
    fails("status -o xml", 2, &["xml", "table", "json"]);
    fails("status --timeout 5", 2, &["500ms, 30s"]);
    fails("status --addr localhost", 2, &["unix:PATH"]);
    fails("rollback", 2, &["--reason"]);
    fails("dev x --nodes 0", 2, &["--nodes"]);
    fails(
        "rollout 1.0.0 --reason r --steps 1%,101%",
        2,
        &["`101%` is not a step", "10%, zone=NAME or label=NAME"],
    );
    fails(&["build", HUNT, "--version", "one"], 2, &["`one` is not a version", "1.4.2"]);
}

#[test]
fn errors_are_json_with_json_output() {
    let output = cairn().run("check /nowhere -o json").exits(2);
    assert!(output.stderr.is_empty());
    let error = &output.json()["error"];
    assert_eq!((error["exit"].as_u64(), error["code"].as_str()), (Some(2), Some("usage")));
    assert!(error["message"].as_str().unwrap().contains("/nowhere"));
    assert!(error["hint"].is_string());
    let output = cairn().run("chekc -o json");
    assert_eq!(output.json()["error"]["exit"], 2);
}

#[test]
fn unreachable_agent_exits_with_6() {
    // Nothing listens on port 1 of loopback.
    let addr = "http://127.0.0.1:1";
    fails(&["status", "--addr", addr], 6, &["no agent at http://127.0.0.1:1", "cairn dev"]);
    fails("status --addr unix:/nowhere/x.sock", 6, &["unix:/nowhere/x.sock"]);
    fails(&["events", "publish", "t", "{}", "--addr", addr], 6, &["no agent"]);
}

#[test]
fn invalid_arguments_are_reported_before_any_request() {
    fails("events publish t {oops", 2, &["not JSON", "line 1 column 2"]);
    fails("events publish t {} --level all", 2, &["replicated:2"]);
    fails("events publish t {} --key x", 2, &["SCOPE:NUMBER"]);
    fails(
        &["eval", "crypt_drop", "--context", "{\"level\":}"],
        2,
        &["not a JSON object", "column"],
    );
    fails("eval crypt_drop --context /nowhere.json", 2, &["/nowhere.json"]);
}

#[test]
fn valid_rules_pass_check_and_build_reproducibly() {
    let output = cairn().run(&["check", HUNT]).ok();
    assert!(output.stdout.contains("0 errors"), "{}", output.stdout);
    let build = |rules: &str| {
        let output = cairn().run(&["build", rules, "--version", "1.0.0", "-o", "json"]).ok();
        output.json()["digest"].as_str().unwrap().to_owned()
    };
    let first = build(HUNT);
    assert_eq!(first.len(), 64);
    // The digest does not depend on the directory or the file creation order.
    let read = |name: &str| std::fs::read(Path::new(HUNT).join(name)).unwrap();
    let (base, crypt) = (read("base.rules.hcl"), read("crypt.rules.hcl"));
    let other = Folder::new(&[("crypt.rules.hcl", &crypt), ("base.rules.hcl", &base)]);
    assert_eq!(build(&other.arg()), first);
    let out = other.path().join("hunt.bundle");
    cairn().ok(&["build", &other.arg(), "--out", &out.display().to_string()]);
    assert!(out.is_file());
}

#[test]
fn diagnostic_shows_file_line_caret_code_cause_and_fix() {
    let base = std::fs::read(Path::new(HUNT).join("base.rules.hcl")).unwrap();
    let invalid =
        b"rule \"r\" {\n  on   = boss_kil\n  when = trigger.level >= 10\n  emit \"e\" {}\n}\n";
    let folder = Folder::new(&[("base.rules.hcl", &base), ("wrong.rules.hcl", invalid)]);
    let text = cairn().exits(3, &["check", &folder.arg()]);
    for part in ["error[C0", "wrong.rules.hcl:2:", "boss_kil", "^", "cause", "fix", "1 error"] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    assert!(text.trim_end().ends_with("explain: cairn explain C0405"), "{text}");
    let report = cairn().run(&["check", &folder.arg(), "-o", "json"]).exits(3).json();
    let finding = &report["findings"][0];
    assert_eq!(report["errors"], report["findings"].as_array().unwrap().len());
    assert_eq!(
        (finding["line"].as_u64(), finding["file"].as_str()),
        (Some(2), Some("wrong.rules.hcl"))
    );
    assert!(finding["code"].as_str().unwrap().starts_with('C'));
    for field in ["cause", "fix", "message"] {
        assert!(!finding[field].as_str().unwrap().is_empty(), "{field}: {finding}");
    }
    // Other subcommands that compile fail with the same diagnostic.
    fails(&["build", &folder.arg()], 3, &["error[C0", "wrong.rules.hcl:2:"]);
}

#[test]
fn every_code_is_explained_without_a_network() {
    let list = cairn().run("explain").ok();
    assert!(list.stdout.contains("C0412  reference without its prefix"), "{}", list.stdout);
    let codes = cairn().run("explain -o json").json();
    for row in codes.as_array().unwrap() {
        let page = cairn().json(&["explain", row["code"].as_str().unwrap()]);
        assert_eq!(page["title"], row["title"]);
        assert!(page["page"].as_str().unwrap().contains("## How to fix it"), "{row}");
    }
    let pages: Vec<String> =
        ["C0412", "c412", "412"].map(|code| cairn().run(&["explain", code]).stdout).to_vec();
    assert!(pages[0].starts_with("C0412: reference without its prefix\n"), "{}", pages[0]);
    assert!(pages[0].contains("\n    rule \"drop\" {\n"), "{}", pages[0]);
    assert!(pages.iter().all(|page| *page == pages[0]));
    let both = cairn().run("explain 412 602").stdout;
    assert!(both.contains("C0412: ") && both.contains("C0602: "), "{both}");
    fails("explain C0705", 2, &["no error code `C0705`", "C0704", "C0706"]);
    fails("explain crypt", 2, &["no error code `crypt`", "C0412, c412 or 412"]);
    let count = cairn_ruleset::lang::Code::ALL.len();
    let limit = format!("{} codes, limit {count}", count + 1);
    fails(&[vec!["explain"], vec!["412"; count + 1]].concat(), 2, &[&limit]);
    cairn().ok(&[vec!["explain"], vec!["412"; count]].concat());
}

#[test]
fn hostile_sources_are_refused_with_the_limit() {
    let large = Folder::new(&[("a.rules.hcl", &vec![b'#'; 2 << 20])]);
    fails(&["check", &large.arg()], 3, &["a.rules.hcl", "2097152 bytes", "limit 1048576", "split"]);
    let nested = format!("rule \"r\" {{\n  when = {}1{}\n}}\n", "(".repeat(200), ")".repeat(200));
    let nested = Folder::new(&[("deep.rules.hcl", nested.as_bytes())]);
    fails(&["check", &nested.arg()], 3, &["deep.rules.hcl:2:", "32"]);
    let binary = Folder::new(&[("b.rules.hcl", b"rule \xff\xfe")]);
    fails(&["check", &binary.arg()], 3, &["b.rules.hcl", "byte 5 is not UTF-8"]);
    let empty = Folder::new(&[]);
    fails(&["check", &empty.arg()], 2, &["no *.rules.hcl file"]);
    fails("check /nowhere", 2, &["/nowhere"]);
    let linked = Folder::new(&[]);
    std::os::unix::fs::symlink("/etc/hostname", linked.path().join("l.rules.hcl")).unwrap();
    fails(&["check", &linked.arg()], 3, &["l.rules.hcl", "not a regular file"]);
}

#[test]
fn a_damaged_bundle_file_is_refused() {
    let folder = Folder::new(&[]);
    let keys = folder.path().join("keys").display().to_string();
    cairn().ok(&["keys", "new", &keys]);
    let file = folder.path().join("hunt.bundle");
    let name = file.display().to_string();
    cairn().ok(&["build", HUNT, "--out", &name]);
    let bytes = std::fs::read(&file).unwrap();
    let publish = ["publish", &name, "--keys", &keys, "--addr", "http://127.0.0.1:1"];
    fails(&publish, 6, &["no agent"]);
    for (damaged, case) in [
        (bytes[..bytes.len() / 2].to_vec(), "truncated"),
        (
            bytes
                .iter()
                .enumerate()
                .map(|(i, b)| if i == bytes.len() - 9 { b ^ 1 } else { *b })
                .collect(),
            "flipped",
        ),
        (vec![9; 40], "foreign"),
        (Vec::new(), "empty"),
    ] {
        std::fs::write(&file, damaged).unwrap();
        let output = cairn().run(&publish);
        assert_eq!(output.code(), Some(3), "{case}: {}", output.stderr);
        assert!(output.stderr.contains("hunt.bundle"), "{case}: {}", output.stderr);
    }
}

#[test]
fn eval_and_roll_work_on_a_directory_and_suggest_fixes_for_typos() {
    let context = r#"{"level":50,"zone":"crypt","party":2}"#;
    let cli = cairn().args(&["eval", "crypt_drop", "--rules", HUNT, "--context", context]);
    let eval = |seed: &str| cli.json(&["--seed", seed]);
    let fired: Vec<_> = (0..40).map(|seed| eval(&seed.to_string())["results"][0].clone()).collect();
    assert!(fired.iter().any(|result| result["fired"] == serde_json::json!([])));
    let hit = fired.iter().find(|result| result["fired"][0] == "crypt_drop").unwrap();
    assert_eq!(hit["outcomes"][0]["name"], "drop");
    assert_eq!(hit["outcomes"][0]["payload"]["bonus"].to_string(), "1.25");
    assert!(!hit["outcomes"][0]["loot"].as_array().unwrap().is_empty());
    let roll = ["roll", "crypt_rare", "--rules", HUNT, "--seed", "7", "--count", "3", "-o", "json"];
    assert_eq!(cairn().run(&roll).json()["loot"], cairn().run(&roll).json()["loot"]);
    let rejects = |arguments: &[&str], expected: &[&str]| {
        let mut all = arguments.to_vec();
        all.extend(["--rules", HUNT]);
        fails(&all, 2, expected);
    };
    rejects(&["eval", "crypt_dorp", "--context", context], &["crypt_dorp", "crypt_drop"]);
    rejects(&["eval", "--trigger", "bos_kill", "--context", context], &["boss_kill"]);
    rejects(
        &["eval", "crypt_drop", "--context", r#"{"levle":50,"zone":"crypt","party":2}"#],
        &["level"],
    );
    rejects(
        &["eval", "crypt_drop", "--context", r#"{"level":50,"zone":"crpyt","party":2}"#],
        &["crypt"],
    );
    rejects(
        &["eval", "crypt_drop", "--context", r#"{"level":500,"zone":"crypt","party":2}"#],
        &["500", "100"],
    );
    rejects(
        &["eval", "crypt_drop", "--context", r#"{"level":5.5,"zone":"crypt","party":2}"#],
        &["level"],
    );
    rejects(&["roll", "crypt_rar"], &["crypt_rare"]);
}

#[test]
fn warnings_fail_neither_check_nor_build() {
    let rules = br#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
timer "backup" {
  cron   = "30 2 * * *"
  zone   = "Europe/Paris"
  jitter = "5m"
  except = ["2026-12-24..2026-12-26"]
}
rule "backup_begins" {
  on = timer.backup
  broadcast "backup.begins" {}
}
"#;
    let folder = Folder::new(&[("hunt.rules.hcl", rules)]);
    let text = cairn().ok(&["check", &folder.arg()]);
    for part in ["warning[C0821]", "warning[C0822]", "2024-03-31", "2024-10-27", "2 warnings"] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    cairn().ok(&["build", &folder.arg()]);
}

/// A loot table with a pity counter, and a second table that nests it.
const PITY: &[u8] = br#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
loot_table "crypt_rare" {
  entry "gold" { weight = 100000 }
  entry "lich_crown" { weight = 1 }
  pity "lich_crown" { after = 250 }
}
loot_table "chest" {
  rolls = [2, 3]
  entry "token" { guaranteed = true }
  entry "find" {
    weight = 1
    table  = crypt_rare
  }
}
"#;

#[test]
fn roll_accepts_and_returns_pity_counters() {
    let folder = Folder::new(&[
        ("hunt.rules.hcl", PITY),
        ("player.json", br#"{"crypt_rare":{"lich_crown":250}}"#),
    ]);
    let (rules, file) = (folder.arg(), folder.path().join("player.json").display().to_string());
    let roll = |table: &str, seed: &str, count: &str, pity: &str| {
        let flags = ["--seed", seed, "--count", count, "--pity", pity, "-o", "json"];
        cairn().run(&[&["roll", table, "--rules", &rules][..], &flags].concat()).ok().json()
    };
    let crowns = |response: &serde_json::Value| {
        let loot = response["loot"].as_array().unwrap();
        loot.iter().filter(|drop| drop["item"] == "lich_crown").count()
    };
    let counters = |misses: u32| serde_json::json!({"crypt_rare": {"lich_crown": misses}});
    // After 250 misses the item drops and the counter resets, for any seed.
    for seed in ["1", "2", "3"] {
        let response = roll("crypt_rare", seed, "1", &file);
        assert_eq!((crowns(&response), &response["pity"]), (1, &counters(0)));
    }
    // Counters carry over between requests, and through nested tables.
    let first = roll("crypt_rare", "5", "200", "{}");
    assert_eq!((crowns(&first), &first["pity"]), (0, &counters(200)));
    let second = roll("crypt_rare", "6", "50", &first["pity"].to_string());
    assert_eq!((crowns(&second), &second["pity"]), (0, &counters(250)));
    let chest = roll("chest", "7", "2", &second["pity"].to_string());
    let items = chest["loot"].as_array().unwrap();
    assert!((5..=7).contains(&items.len()), "expected a token and 4 to 6 finds: {chest}");
    assert_eq!((&items[0]["item"], &items[1]["item"]), (&"token".into(), &"lich_crown".into()));
    assert_eq!(chest["pity"], counters(items.len() as u32 - 2));
    let text = cairn().run(&["roll", "crypt_rare", "--rules", &rules, "--pity", &file]).stdout;
    assert!(text.contains("MISSES") && text.contains("lich_crown"), "{text}");

    let rejects = |pity: &str, expected: &[&str]| {
        fails(&["roll", "crypt_rare", "--rules", &rules, "--pity", pity], 2, expected);
    };
    rejects(r#"{"crypt_rare":{"lich_crown":1000001}}"#, &["1000001", "1000000"]);
    rejects(r#"{"crypt_rare":{"lich_crown":-1}}"#, &["-1"]);
    rejects("[]", &["the pity", "lich_crown"]);
    rejects("nowhere.json", &["cannot read the pity nowhere.json"]);
}

/// After a rollback, games still send the newer version's counters, which must not be rejected or lost.
#[test]
fn unknown_pity_counters_are_returned_unchanged() {
    let folder = Folder::new(&[("hunt.rules.hcl", PITY)]);
    let rules = folder.arg();
    let newer = r#"{"crypt_rar":{"lich_crown":1},"crypt_rare":{"lich_crown":250,"lich_crwn":7}}"#;
    let args = ["crypt_rare", "--rules", &rules, "--pity", newer];
    let response = cairn().run(&[&["roll"][..], &args, &["-o", "json"]].concat()).ok().json();
    assert_eq!(response["loot"][0]["item"], "lich_crown");
    let counters = r#"{"crypt_rar":{"lich_crown":1},"crypt_rare":{"lich_crown":0,"lich_crwn":7}}"#;
    assert_eq!(response["pity"], serde_json::from_str::<serde_json::Value>(counters).unwrap());
    let unknown = serde_json::json!([
        {"table": "crypt_rar", "entry": "lich_crown", "hint": "did you mean `crypt_rare`?"},
        {"table": "crypt_rare", "entry": "lich_crwn", "hint": "did you mean `lich_crown`?"},
    ]);
    assert_eq!(response["unknown_pity"], unknown);
    let text = cairn().run(&[&["roll"][..], &args].concat()).stderr;
    assert!(
        text.contains("warning: there is no pity counter crypt_rar.lich_crown")
            && text.contains("hint: did"),
        "{text}"
    );
    // Out-of-range values are rejected even for unknown counters. The list of unknown counters is capped.
    let over = r#"{"gone":{"x":1000001}}"#;
    fails(&["roll", "crypt_rare", "--rules", &rules, "--pity", over], 2, &["`gone.x`", "1000000"]);
    let many: Vec<String> = (0..100).map(|at| format!("\"t{at}\":{{\"x\":1}}")).collect();
    let many = format!("{{{}}}", many.join(","));
    let response = cairn()
        .run(&["roll", "crypt_rare", "--rules", &rules, "--pity", &many, "-o", "json"])
        .json();
    assert_eq!(response["unknown_pity"].as_array().unwrap().len(), 16);
    assert_eq!(response["pity"].as_object().unwrap().len(), 101);
}

#[test]
fn keys_are_private_and_never_overwritten() {
    use std::os::unix::fs::PermissionsExt as _;
    let folder = Folder::new(&[]);
    let dir = folder.path().join("keys");
    let name = dir.display().to_string();
    let output = cairn().run(&["keys", "new", &name, "-o", "json"]).ok();
    assert_eq!(output.json()["keys"].as_array().unwrap().len(), 3);
    for entry in std::fs::read_dir(&dir).unwrap() {
        assert_eq!(entry.unwrap().metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    fails(&["keys", "new", &name], 7, &["not empty"]);
}

#[test]
fn agent_reports_missing_settings_before_binding() {
    let folder = Folder::new(&[]);
    let keys = folder.path().join("keys").display().to_string();
    cairn().ok(&["keys", "new", &keys]);
    let state = folder.path().join("state").display().to_string();
    fails("agent", 2, &["--state", "CAIRN_STATE"]);
    fails(&["agent", "--state", &state], 2, &["--trust", "CAIRN_TRUST"]);
    fails(&["agent", "--state", &state, "--trust", &keys], 2, &["--channel"]);
    let base = ["agent", "--state", &state, "--trust", &keys, "--channel", "hunt/prod"];
    let rejects = |extra: &[&str], expected: &[&str]| fails(&[&base, extra].concat(), 2, expected);
    rejects(&[], &["--etcd", "--embedded"]);
    rejects(&["--etcd", "ftp://x"], &["ftp://x"]);
    // Non-loopback addresses are only rejected without the cluster secret.
    let _ = std::fs::remove_file(folder.path().join("keys/cluster.key"));
    rejects(&["--embedded", "--api", "0.0.0.0:0"], &["--api", "loopback"]);
    rejects(&["--embedded", "--gossip", "192.0.2.1:0"], &["--gossip", "loopback"]);
    rejects(&["--embedded", "--etcd", "http://127.0.0.1:1"], &["--etcd", "--embedded"]);
    let agent = cairn().env("CAIRN_ETCD_USER", "cairn").env("CAIRN_ETCD_PASSWORD", "").args(&base);
    agent.fails(2, "--etcd http://127.0.0.1:1", &["CAIRN_ETCD_PASSWORD"]);
    assert!(!Path::new(&state).exists(), "nothing was written");
}

#[test]
fn check_prints_warnings_and_fails_for_them_only_when_they_are_denied() {
    let rules = b"ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\ntrigger \"kill\" { fields = {} }\ntimer \"idle\" { every = \"1h\" }\nrule \"a\" {\n  on = kill\n  emit \"a\" { n = pick(6) }\n}\n";
    let folder = Folder::new(&[("a.rules.hcl", rules)]);
    let output = cairn().run(&["check", &folder.arg()]).ok();
    assert!(output.stdout.contains("warning[C1101]"), "{}", output.stdout);
    fails(&["check", &folder.arg(), "--deny-warnings"], 3, &["nothing uses the timer idle"]);
    let report = cairn().run(&["check", &folder.arg(), "-o", "json"]).json();
    assert_eq!(report["warnings"], 1);
    assert_eq!(report["findings"][0]["severity"], "warning");
    let fragment = &report["cost"]["fragments"][0];
    assert_eq!(fragment["rules"][0]["name"], "a");
    assert!(fragment["instructions"].as_u64().unwrap() > fragment["operations"].as_u64().unwrap());
}

#[test]
fn check_reports_rule_costs_and_enforces_the_budget() {
    let output = cairn().run(&["check", HUNT, "--cost"]).ok();
    for part in ["bytes per player", "FRAGMENT / RULE", "INSTRUCTIONS"] {
        assert!(output.stdout.contains(part), "{}", output.stdout);
    }
    // A fragment's cost is the sum of the rows below it.
    let rules = b"ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\ntrigger \"kill\" { fields = { level = int(1, 9) } }\nloot_table \"l\" {\n  entry \"a\" { weight = 1 }\n  entry \"b\" {\n    weight = 1\n    when   = trigger.level > 3\n  }\n}\nrule \"drop\" {\n  on = kill\n  when = trigger.level > 5\n  emit \"a\" { table = l }\n}\n";
    let folder = Folder::new(&[("a.rules.hcl", rules)]);
    let stdout = cairn().run(&["check", &folder.arg(), "--cost"]).stdout;
    let operations = |row: &str| -> u64 {
        let line = stdout.lines().find(|line| line.trim_start().starts_with(row)).unwrap();
        let rest = line.trim_start().trim_start_matches(row);
        rest.split_whitespace().next().unwrap().parse().unwrap()
    };
    let parts = operations("drop") + operations("conditions of loot entries");
    assert_eq!(operations("a/kill"), parts, "{stdout}");
    let rules = b"ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n  budget {\n    fragment_operations = 3\n  }\n}\ntrigger \"kill\" { fields = {} }\nrule \"dear\" {\n  on = kill\n  when = pick(6) + pick(6) > 7\n  emit \"a\" {}\n}\n";
    let folder = Folder::new(&[("a.rules.hcl", rules)]);
    fails(&["check", &folder.arg()], 3, &["C1001", "budget 3", "operations"]);
}

#[test]
fn imports_resolve_relative_to_the_rule_directory() {
    let main = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\nimport \"../shared/kill.rules.hcl\" {}\nrule \"a\" {\n  on = kill\n  emit \"a\" {}\n}\n";
    let shared =
        "trigger \"kill\" { fields = {} }\nrule \"b\" {\n  on = kill\n  emit \"b\" {}\n}\n";
    let tree = |name: &str| {
        let dir = tempfile::tempdir().unwrap();
        let rules = dir.path().join(name);
        std::fs::create_dir_all(&rules).unwrap();
        std::fs::create_dir_all(dir.path().join("shared")).unwrap();
        std::fs::write(rules.join("main.rules.hcl"), main).unwrap();
        std::fs::write(dir.path().join("shared/kill.rules.hcl"), shared).unwrap();
        (dir, rules.display().to_string())
    };
    let costs = |rules: &str| cairn().json(&["check", rules]);
    let ((first, hunt), (_second, chase)) = (tree("hunt"), tree("chase"));
    let report = costs(&hunt);
    assert_eq!(report["summary"]["rules"], 2);
    assert_eq!(report, costs(&chase));
    std::fs::remove_file(first.path().join("shared/kill.rules.hcl")).unwrap();
    fails(&["check", &hunt], 3, &["C1003", "there is no file ../shared/kill.rules.hcl"]);
    let escaped = main.replace("../shared", "../../etc");
    std::fs::write(Path::new(&hunt).join("main.rules.hcl"), escaped).unwrap();
    fails(&["check", &hunt], 3, &["C1002", "outside the rule set's parent"]);
}
