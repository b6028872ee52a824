//! Runs the hooks of `.pre-commit-hooks.yaml` with pre-commit itself.
//!
//! Uses `CAIRN_PRE_COMMIT`, else `pre-commit` on `PATH`, else installs it from PyPI under `target`. If all of
//! these fail, so does the test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cairn_harness::blocking::Cli;
use cairn_harness::{Output, files};

use crate::CAIRN;

/// The version to install if pre-commit is missing.
const PRE_COMMIT: &str = "pre-commit==4.7.0";

const GOOD: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n";

fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file())
}

fn pre_commit() -> PathBuf {
    if let Some(path) = std::env::var_os("CAIRN_PRE_COMMIT") {
        return PathBuf::from(path);
    }
    if let Some(found) = on_path("pre-commit").filter(|found| {
        // Skip a version manager's shim whose target is missing.
        Command::new(found).arg("--version").output().is_ok_and(|output| output.status.success())
    }) {
        return found;
    }
    let venv = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pre-commit");
    let program = venv.join("bin").join("pre-commit");
    if !program.is_file() {
        // A pip of its own would take longer to install than pre-commit.
        Cli::new("python3").args("-m venv --clear --without-pip").ok(&[&venv]);
        let pip = Cli::new("python3").args("-m pip --python").arg(venv.join("bin/python"));
        pip.ok(&["install", "--quiet", PRE_COMMIT]);
    }
    program
}

/// A Git repository isolated from the user's configuration.
struct Repository {
    path: PathBuf,
    git: Cli,
}

impl Repository {
    fn new(parent: &Path, name: &str) -> Repository {
        let path = parent.join(name);
        fs::create_dir_all(&path).unwrap();
        let binary = Path::new(CAIRN).parent().unwrap().to_owned();
        let rest = std::env::var_os("PATH").unwrap_or_default();
        let folders = std::iter::once(binary).chain(std::env::split_paths(&rest));
        let home = parent.join("home");
        fs::create_dir_all(&home).unwrap();
        let git = Cli::new("git")
            .dir(&path)
            .env("PATH", std::env::join_paths(folders).unwrap())
            .env("HOME", &home)
            .env("PRE_COMMIT_HOME", home.join("cache"))
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_AUTHOR_NAME", "a")
            .env("GIT_AUTHOR_EMAIL", "a@localhost")
            .env("GIT_COMMITTER_NAME", "a")
            .env("GIT_COMMITTER_EMAIL", "a@localhost");
        git.ok("init --quiet");
        Repository { path, git }
    }

    fn write(&self, name: &str, text: &str) {
        files::write(self.path.join(name), text);
        self.git.ok(&["add", name]);
    }

    fn commit(&self) -> Output {
        self.git.run("commit -m x")
    }
}

#[test]
#[ignore = "needs git and pre-commit"]
fn a_bad_file_blocks_a_commit_and_a_good_one_passes() {
    let folder = tempfile::tempdir().unwrap();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let hooks = Repository::new(folder.path(), "hooks");
    let definition = fs::read_to_string(root.join(".pre-commit-hooks.yaml")).unwrap();
    hooks.write(".pre-commit-hooks.yaml", &definition);
    hooks.commit().ok();
    let revision = hooks.git.ok("rev-parse HEAD");

    let game = Repository::new(folder.path(), "game");
    game.write(
        ".pre-commit-config.yaml",
        &format!(
            "repos:\n  - repo: {}\n    rev: {}\n    hooks:\n      - id: cairn-fmt\n      \
             - id: cairn-check\n        args: [rules]\n",
            hooks.path.display(),
            revision.trim()
        ),
    );
    game.git.program(pre_commit()).ok("install");

    // Valid, but not formatted.
    game.write("rules/a.rules.hcl", &GOOD.replace("dialect = 1", "dialect=1"));
    let output = game.commit();
    let text = output.text();
    assert!(!output.status.success(), "{text}");
    for part in ["cairn fmt", "Failed", "+  dialect = 1", "cairn check", "Passed"] {
        assert!(text.contains(part), "{part}: {text}");
    }

    // Formatted, but invalid.
    game.write("rules/a.rules.hcl", &GOOD.replace("dialect = 1", "dialect = 2"));
    let output = game.commit();
    let text = output.text();
    assert!(!output.status.success(), "{text}");
    assert!(text.contains("error[C0310]") && text.contains("Passed"), "{text}");
    let head = game.git.run("rev-parse --verify HEAD");
    assert!(!head.status.success(), "nothing was committed");

    game.write("rules/a.rules.hcl", GOOD);
    let output = game.commit().ok();
    assert_eq!(output.text().matches("Passed").count(), 2, "{}", output.text());
    game.git.ok("rev-parse --verify HEAD");
}
