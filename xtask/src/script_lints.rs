//! The linters of shell, Python, JavaScript, TypeScript, Lua and the workflows. Each gets every file of its
//! language, wherever it is. Compiled languages are checked by the tests that build them, with warnings as errors.

use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::{conda, tools_dir};
use crate::npm::npm_packages;
use crate::step::{all_passed, in_workspace, root, run};
use crate::{changes, tools};

/// The files that are older than their linter. No file is ever added here.
const EXEMPT: [&str; 17] = [
    "node/clients/console/src/live.js",
    "node/tests/it/editors/client.mjs",
    "node/tests/it/editors/grammar.mjs",
    "node/tests/it/servers/console/drive.mjs",
    "packaging/debian/postinst",
    "packaging/debian/postrm",
    "packaging/debian/prerm",
    "ruleset/tests/it/codegen/driver.ts",
    "tests/agree/src/backend/node_main.cjs",
    "tests/samples/archive.sh",
    "tests/samples/control.sh",
    "tests/samples/dropped.sh",
    "tests/samples/make.sh",
    "tests/tests/it/content_api/reader.mjs",
    "tests/tests/it/languages/content.ts",
    "tests/tests/it/languages/driver.ts",
    "tests/tests/it/languages/openfeature/ask.mjs",
];

/// The directory with ESLint's lock file and configuration.
const ESLINT: &str = "xtask/eslint";
/// Linux reads no more of a `#!` line.
const SHEBANG_BYTES_MAX: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Language {
    Shell,
    Python,
    /// Also TypeScript.
    JavaScript,
    Lua,
}

impl Language {
    /// Decides by the extension, or else by the `#!` line.
    fn of(file: &Path) -> Option<Language> {
        if let Some(extension) = file.extension() {
            return Language::named(extension.to_str()?);
        }
        let mut start = Vec::new();
        File::open(file).ok()?.take(SHEBANG_BYTES_MAX).read_to_end(&mut start).ok()?;
        let start = String::from_utf8_lossy(&start);
        start.strip_prefix("#!")?.lines().next()?.split(['/', ' ']).find_map(Language::named)
    }

    /// `name` is an extension or an interpreter.
    fn named(name: &str) -> Option<Language> {
        match name {
            "sh" | "bash" => Some(Language::Shell),
            "py" | "pyi" | "python" | "python3" => Some(Language::Python),
            "js" | "cjs" | "mjs" | "ts" | "cts" | "mts" | "node" => Some(Language::JavaScript),
            "lua" => Some(Language::Lua),
            _ => None,
        }
    }
}

/// Fetches the linters ahead of [`check`].
pub(crate) fn fetch() -> Result<(), String> {
    shell_linters()?;
    tools::python()?;
    tools::lua()?;
    npm_packages("eslint", ESLINT).map(drop)
}

fn shell_linters() -> Result<PathBuf, String> {
    Ok(conda("linters", &["shellcheck=0.11", "actionlint=1.7"])?.join("bin"))
}

/// Runs every linter, also after one has failed.
pub(crate) fn check() -> Result<(), String> {
    let root = root();
    let mut files = changes::all_files(&root)?;
    for exempt in EXEMPT {
        if !files.remove(Path::new(exempt)) {
            return Err(format!("{exempt} does not exist; remove it from {}", file!()));
        }
    }
    let select = |language: Language| {
        let is_match = |file: &&PathBuf| Language::of(&root.join(file)) == Some(language);
        Vec::from_iter(files.iter().filter(is_match).cloned())
    };
    all_passed([
        shell(&select(Language::Shell)),
        python(&select(Language::Python)),
        javascript(&select(Language::JavaScript)),
        lua(&select(Language::Lua)),
    ])
}

/// Also checks the workflows, with the scripts in them.
fn shell(files: &[PathBuf]) -> Result<(), String> {
    let linters = shell_linters()?;
    let shellcheck = linters.join("shellcheck");
    let mut actionlint = in_workspace(linters.join("actionlint"));
    all_passed([
        run("shell lints", in_workspace(&shellcheck).args(files)),
        run("workflow lints", actionlint.arg("-shellcheck").arg(shellcheck)),
    ])
}

fn python(files: &[PathBuf]) -> Result<(), String> {
    let packages = tools::python()?;
    let module = |line: &str| {
        let mut python = in_workspace("python3");
        python.env("PYTHONPATH", &packages).arg("-m").args(line.split(' '));
        python
    };
    let sources = files.iter().filter(|file| file.iter().all(|name| name != "tests"));
    all_passed([
        run("Python lints", module("ruff check --no-cache").args(files)),
        run("Python format", module("ruff format --check --no-cache").args(files)),
        run("Python types", module("mypy --strict --cache-dir=/dev/null").args(sources)),
    ])
}

fn javascript(files: &[PathBuf]) -> Result<(), String> {
    let installed = npm_packages("eslint", ESLINT)?;
    // The configuration imports packages, which Node looks for beside it.
    let config = installed.join("eslint.config.mjs");
    fs::copy(root().join(ESLINT).join("eslint.config.mjs"), &config)
        .map_err(|error| format!("cannot write {}: {error}", config.display()))?;
    let mut eslint = in_workspace(tools::node()?);
    eslint.arg(installed.join("node_modules/eslint/bin/eslint.js"));
    run("JavaScript lints", eslint.args(["--max-warnings=0", "--config"]).arg(config).args(files))
}

/// The files are Minetest mods. Also checks the health check for Argo CD, which is part of a YAML file.
fn lua(files: &[PathBuf]) -> Result<(), String> {
    let [_, luacheck] = tools::lua()?;
    let mut mods = in_workspace(&luacheck);
    mods.args(files);
    mods.args(["--std=luajit", "--globals=minetest", "--read-globals", "vector", "ItemStack"]);
    run("Minetest mod lints", &mut mods)?;
    let failed =
        |error: std::io::Error| format!("cannot extract the Argo CD health check: {error}");
    let config = fs::read_to_string(root().join("helm/gitops/argocd-cm.yaml")).map_err(failed)?;
    let (_, lua) = config.split_once(": |\n").ok_or("argocd-cm.yaml has no health check")?;
    let file = tools_dir().join("health.lua");
    fs::write(&file, lua).map_err(failed)?;
    // Argo CD passes the object in the global variable `obj`.
    run("Lua lints", Command::new(luacheck).arg(file).args(["--std=lua51", "--read-globals=obj"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_or_the_first_line_names_the_language() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text, language) in [
            ("hosts.sh", "", Some(Language::Shell)),
            ("rules.test.ts", "", Some(Language::JavaScript)),
            ("run", "#!/usr/bin/env bash\n", Some(Language::Shell)),
            ("postinst", "#!/bin/sh -e\r\n", Some(Language::Shell)),
            ("tool", "#!/usr/bin/python3", Some(Language::Python)),
            ("LICENSE", "see /bin/sh\n", None),
            ("guide.md", "#!/bin/sh\n", None),
        ] {
            let file = directory.path().join(name);
            fs::write(&file, text).unwrap();
            assert_eq!(Language::of(&file), language, "{name}");
        }
    }
}
