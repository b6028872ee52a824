//! `cairn build`: the edit loop without an agent, and digests that do not depend on the checkout.

use std::fs;
use std::path::Path;

use cairn_harness::blocking::Cli;
use cairn_harness::files::folder;
use cairn_harness::signal::Signal;
use cairn_sdk::Reader;
use serde_json::Value;
use tempfile::TempDir;

use crate::CAIRN;

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
param "gold" {
  type    = int
  range   = [0, 99]
  default = 10
}
files "config" { from = "config" }
"#;

fn rule_set() -> TempDir {
    folder(&[("config/motd.txt", "hello\n"), ("a.rules.hcl", RULES)])
}

/// Runs `program` without the user's settings for Cairn and Git.
fn isolated(program: &str, dir: &Path) -> Cli {
    let path = std::env::var_os("PATH").unwrap_or_default();
    Cli::new(program).env_clear().env("PATH", path).env("GIT_CONFIG_NOSYSTEM", "1").dir(dir)
}

fn build(dir: &Path) -> Cli {
    isolated(CAIRN, dir).args("build . -o json")
}

/// Builds `dir` and returns the digest and stderr.
fn build_digest(dir: &Path) -> (String, String) {
    let output = build(dir).run("").ok();
    (output.json()["digest"].as_str().unwrap().to_owned(), output.stderr)
}

#[test]
fn game_reloads_the_bundle_written_by_build_watch() {
    let dir = rule_set();
    let save = |name: &str, text: &str| {
        fs::write(dir.path().join("draft"), text).unwrap();
        fs::rename(dir.path().join("draft"), dir.path().join(name)).unwrap();
    };
    let switch = |game: &mut Reader, report: Value| {
        let digest = report["digest"].as_str().expect("a successful build");
        while !game.tick().unwrap() {
            std::thread::yield_now();
        }
        assert_eq!(game.pin().digest.to_string(), digest);
    };
    let out = dir.path().join("hunt.bundle");
    save("a.rules.hcl", "broken");
    let mut watcher = build(dir.path()).spawn("--watch --out hunt.bundle");
    assert_eq!(watcher.next_json()["error"]["code"], "findings");
    save("a.rules.hcl", RULES);
    assert_eq!(watcher.next_json()["digest"], build_digest(dir.path()).0);
    let mut game = Reader::open(&out, "hunt/dev").unwrap();
    assert_eq!(game.pin().param_raw(0), Some(10));

    let good = fs::read(&out).unwrap();
    save("a.rules.hcl", &RULES.replace("10", "100"));
    assert_eq!(watcher.next_json()["error"]["code"], "findings");
    assert_eq!(fs::read(&out).unwrap(), good);

    save("a.rules.hcl", &RULES.replace("10", "20"));
    switch(&mut game, watcher.next_json());
    assert_eq!(game.pin().param_raw(0), Some(20));
    save("config/motd.txt", "bye\n");
    switch(&mut game, watcher.next_json());
    assert_eq!(game.pin().file("config/motd.txt").unwrap(), b"bye\n");

    watcher.stop(Signal::INT).ok();
}

#[test]
fn build_watch_exits_if_its_output_is_unusable() {
    let dir = rule_set();
    build(dir.path()).exits(2, "--watch");
    for (out, code, message) in [
        ("config", 2, "not a regular file"),
        ("missing/hunt.bundle", 1, "cannot write"),
        ("config/hunt.bundle", 2, "names an input"),
    ] {
        let mut watcher = build(dir.path()).spawn(&["--watch", "--out", out]);
        assert!((0..2).any(|_| watcher.next_json().to_string().contains(message)), "{out}");
        watcher.wait().exits(code);
    }
}

#[test]
fn a_build_does_not_overwrite_its_inputs() {
    let dir = rule_set();
    let before = build_digest(dir.path());
    for out in ["a.rules.hcl", "./config/motd.txt"] {
        build(dir.path()).exits(2, &["--out", out]);
    }
    assert_eq!(build_digest(dir.path()), before);
}

/// Copies a rule set, adds file manager metadata, and converts all but the plain files to CRLF.
fn copy_with_crlf(from: &Path, to: &Path, is_plain: bool) {
    fs::create_dir_all(to).unwrap();
    for junk in [".DS_Store", "Thumbs.db", "desktop.ini"] {
        fs::write(to.join(junk), "").unwrap();
    }
    for name in fs::read_dir(from).unwrap().map(|entry| entry.unwrap().file_name()) {
        let (from, to) = (from.join(&name), to.join(&name));
        match fs::read_to_string(&from) {
            _ if from.is_dir() => copy_with_crlf(&from, &to, is_plain || name == "config"),
            Ok(text) if !is_plain => {
                fs::write(to, text.replace("\r\n", "\n").replace('\n', "\r\n")).unwrap()
            }
            _ => drop(fs::copy(from, to).unwrap()),
        }
    }
}

#[test]
fn line_endings_of_rules_and_tables_do_not_change_the_digest() {
    let multiline = rule_set();
    for (kind, text) in
        [("csv", "id,note\nx,\"a\nb\"\n"), ("yaml", "- id: x\n  note: |\n    a\n    b\n")]
    {
        let table = format!(
            "data_table \"{kind}\" {{\n from = \"t.{kind}\"\n key = \"id\"\n\
             column \"id\" {{ type = text }}\n column \"note\" {{ type = text }}\n}}\n"
        );
        fs::write(multiline.path().join(format!("t.{kind}")), text).unwrap();
        fs::write(multiline.path().join(format!("{kind}.rules.hcl")), table).unwrap();
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for rules in
        [&root.join("tests/golden/digest"), &root.join("../sdk/cases/rules"), multiline.path()]
    {
        let copy = tempfile::tempdir().unwrap();
        copy_with_crlf(rules, copy.path(), false);
        assert_eq!(build_digest(copy.path()).0, build_digest(rules).0, "{rules:?}");
    }
}

#[test]
#[ignore = "needs git"]
fn a_build_runs_no_program_that_git_is_configured_with() {
    let dir = rule_set();
    let git = isolated("git", dir.path());
    fs::write(dir.path().join("config/run.bat"), "CRLF makes the build ask Git\r\n").unwrap();
    git.ok("init");
    git.ok("add .");
    git.ok(&["config", "core.fsmonitor", "echo >.git/ran; false"]);
    build_digest(dir.path());
    assert!(!dir.path().join(".git/ran").exists());
    git.ok("ls-files --eol");
    assert!(dir.path().join(".git/ran").exists());
}

#[test]
#[ignore = "needs git"]
fn plain_files_that_git_converted_are_reported() {
    let dir = rule_set();
    let git = isolated("git", dir.path());
    fs::write(dir.path().join("config/run.bat"), "committed with CRLF\r\n").unwrap();
    let (original, _) = build_digest(dir.path());
    git.ok("init");
    git.ok("add .");
    for (attributes, is_same, is_reported) in
        [("", false, true), ("*.txt eol=crlf", false, false), ("* text=auto eol=lf", true, false)]
    {
        fs::write(dir.path().join(".gitattributes"), attributes).unwrap();
        fs::remove_dir_all(dir.path().join("config")).unwrap();
        git.ok("-c core.autocrlf=true checkout -- config");
        let (digest, warnings) = build_digest(dir.path());
        assert_eq!(
            (digest == original, !warnings.is_empty()),
            (is_same, is_reported),
            "{warnings}"
        );
        assert_eq!(warnings.contains("1 plain file, such as config/motd.txt"), is_reported);
        let read_only = build(dir.path()).env("TMPDIR", dir.path().join("missing")).run("").ok();
        assert_eq!(read_only.stderr, warnings, "without a temporary directory");
    }
}
