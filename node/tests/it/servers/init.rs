//! Tests that `cairn init` works outside the source tree and generates a rule set that runs unmodified.

use std::fs;
use std::path::Path;

use cairn_harness::blocking::Cli;
use cairn_harness::{Output, slot};

use super::host::copy_program;
use crate::CAIRN;

/// Creates a home directory with only the binary in `bin`, and an empty `work` directory.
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

/// Runs a command line in `work`, as a user would type it.
fn shell(home: &Path, line: &str) -> Output {
    let shell = Cli::new("/bin/sh").dir(home.join("work")).env_clear().env("HOME", home);
    shell.env("PATH", home.join("bin")).env("TMPDIR", home.join("tmp")).run(&["-c", line])
}

#[test]
fn documented_commands_work_on_a_new_rule_set() {
    let _slot = slot::take();
    let home = home();
    let guide = fs::read_to_string("../docs/install.md").unwrap();
    let lines: Vec<&str> = guide
        .lines()
        .filter_map(|line| line.split('#').next())
        .filter(|line| line.starts_with("cairn ") && line.contains(" my-game"))
        .collect();
    assert!(lines.len() > 4, "{lines:?}");
    for line in lines {
        match line.split(' ').nth(1) {
            // `plan` needs a running fleet and has its own tests.
            Some("plan") => continue,
            Some("dev") => shell(home.path(), &format!("{line} --nodes 2 --exit-after-ready")).ok(),
            _ => shell(home.path(), line).ok(),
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
        // A name that the generated rules also declare.
        ("chest", "chest"),
    ] {
        shell(home, &format!("cairn init '{folder}'")).ok();
        let checked = shell(home, &format!("cairn check '{folder}'")).ok().stdout;
        let expected = format!("0 errors, 0 warnings in 4 files: {name} with");
        assert!(checked.contains(&expected), "{folder}: {checked}");
    }
}

#[test]
fn the_printed_command_works_for_any_folder() {
    let home = home();
    for folder in ["plain", "R&D", "Jo's $5 game", "a;b (old)", "игра"] {
        let init = Cli::new(CAIRN).dir(home.path().join("work")).env("HOME", home.path());
        let printed = init.run(&["init", folder]).ok().stdout;
        let command = printed.lines().find(|line| line.contains("cairn test ")).unwrap();
        assert_eq!(command.ends_with(folder), folder == "plain", "{command}");
        shell(home.path(), command).ok();
    }
}

#[test]
fn only_an_empty_folder_is_written_to() {
    let home = home();
    let home = home.path();
    // A new repository counts as empty.
    let quest = home.join("work/quest");
    fs::create_dir_all(quest.join(".git")).unwrap();
    let stdout = shell(home, "cd quest && cairn init -o json").ok().stdout;
    assert!(stdout.contains(r#""ruleset":"quest""#), "{stdout}");

    fs::write(quest.join("game.rules.hcl"), "mine").unwrap();
    for line in ["cairn init quest", "cd quest && cairn init"] {
        let Output { stdout: out, stderr: err, .. } = shell(home, line).exits(7);
        assert_eq!(out, "", "{line}\n{err}");
        assert!(err.contains("nothing was written"), "{line}\n{err}");
    }
    assert_eq!(fs::read_to_string(quest.join("game.rules.hcl")).unwrap(), "mine");
    // An empty argument, as from an unset shell variable, and a path to a file.
    for line in ["cairn init ''", "cairn init quest/game.rules.hcl"] {
        shell(home, line).exits(2);
    }
}
