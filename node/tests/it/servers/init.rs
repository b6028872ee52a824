//! `cairn init`, by a binary that lies far from the sources it was built from: what it writes needs no
//! correction and runs.

use std::fs;
use std::path::Path;
use std::process::Command;

use cairn_harness::deadline;

use super::host::{CAIRN, copy_program};

/// A home with the binary alone in `bin`, and an empty folder `work`.
fn home() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    for folder in ["bin", "work", "tmp"] {
        fs::create_dir(home.path().join(folder)).unwrap();
    }
    let installed = home.path().join("bin/cairn");
    if fs::hard_link(CAIRN, &installed).is_err() {
        copy_program(&installed);
    }
    home
}

/// A command line as a person types it, in `work`: exit code, stdout, stderr.
fn shell(home: &Path, line: &str) -> (i32, String, String) {
    let output = Command::new("/bin/sh")
        .args(["-c", line])
        .current_dir(home.join("work"))
        .env_clear()
        .env("PATH", home.join("bin"))
        .env("HOME", home)
        .env("TMPDIR", home.join("tmp"))
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[track_caller]
fn good(home: &Path, line: &str) -> String {
    let (exit, out, err) = shell(home, line);
    assert_eq!(exit, 0, "{line}\n{out}\n{err}");
    out
}

#[test]
fn what_the_readme_does_with_a_new_rule_set_works() {
    let _serial = deadline::lock();
    let home = home();
    let readme = fs::read_to_string("../README.md").unwrap();
    let lines: Vec<&str> = readme
        .lines()
        .filter_map(|line| line.strip_prefix("$ ")?.split('#').next())
        .filter(|line| line.contains(" my-game"))
        .collect();
    assert!(lines.len() > 4, "{lines:?}");
    for line in lines {
        match line.split(' ').nth(1) {
            // It needs a fleet that goes on running: see the tests of `plan`.
            Some("plan") => continue,
            Some("dev") => good(home.path(), &format!("{line} --nodes 2 --exit-after-ready")),
            _ => good(home.path(), line),
        };
    }
}

#[test]
fn the_rule_set_is_named_after_its_folder() {
    let home = home();
    let home = home.path();
    for (folder, name) in [
        ("deep/Dragon Hunt", "dragon_hunt"),
        ("2048", "n_2048"),
        ("игра", "unnamed"),
        // What the rules declare themselves.
        ("chest", "chest"),
    ] {
        good(home, &format!("cairn init '{folder}'"));
        let checked = good(home, &format!("cairn check '{folder}'"));
        let expected = format!("0 errors, 0 warnings in 4 files: {name} with");
        assert!(checked.contains(&expected), "{folder}: {checked}");
    }
}

#[test]
fn only_an_empty_folder_is_written_to() {
    let home = home();
    let home = home.path();
    // A new repository counts as empty.
    let quest = home.join("work/quest");
    fs::create_dir_all(quest.join(".git")).unwrap();
    let said = good(home, "cd quest && cairn init -o json");
    assert!(said.contains(r#""ruleset":"quest""#), "{said}");

    fs::write(quest.join("game.rules.hcl"), "mine").unwrap();
    for line in ["cairn init quest", "cd quest && cairn init"] {
        let (exit, out, err) = shell(home, line);
        assert_eq!((exit, out.as_str()), (7, ""), "{line}\n{err}");
        assert!(err.contains("nothing was written"), "{line}\n{err}");
    }
    assert_eq!(fs::read_to_string(quest.join("game.rules.hcl")).unwrap(), "mine");
    // A variable that was not set, a file.
    for line in ["cairn init ''", "cairn init quest/game.rules.hcl"] {
        assert_eq!(shell(home, line).0, 2, "{line}");
    }
}
