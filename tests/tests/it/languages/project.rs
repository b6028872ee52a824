//! The fixture of the language tests.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::blocking::{Cli, Process};
use cairn_harness::signal::{self, Signal};
use serde_json::Value;
use tempfile::TempDir;

use super::{MANUAL, WORKSPACE, blocks, cases, commands, dotnet, exits, java, reports, run};
use crate::BINARY;

/// An empty project beside a running `cairn dev`, whose only agent serves the rules.
pub(super) struct Project {
    dev: Process,
    folder: TempDir,
    ready: Value,
}

impl Project {
    pub(super) fn start(rules: fn(&Path) -> Result<PathBuf>) -> Result<Project> {
        Project::start_with(&Cli::new(BINARY), rules)
    }

    /// Like [`Project::start`], with another binary for `cairn dev`.
    pub(super) fn start_with(cli: &Cli, rules: fn(&Path) -> Result<PathBuf>) -> Result<Project> {
        let folder = tempfile::Builder::new().prefix("cairn-game").tempdir()?;
        let rules = rules(folder.path())?;
        let ready = folder.path().join("ready.json");
        let dev = cli.arg("dev").arg(rules).args("--nodes 1 --ready-file").serve(&[ready]);
        let ready = dev.ready_file();
        std::fs::create_dir(folder.path().join("bin"))?;
        std::os::unix::fs::symlink(BINARY, folder.path().join("bin/cairn"))?;
        Ok(Project { dev, folder, ready })
    }

    pub(super) fn path(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn ready_field(&self, pointer: &str) -> Result<&str> {
        self.ready.pointer(pointer).and_then(Value::as_str).with_context(|| pointer.to_owned())
    }

    /// A command in the project's folder, with the settings that `dev` prints and `cairn` in a folder `bin`.
    pub(super) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Result<Command> {
        let mut command = Command::new(program);
        command
            .current_dir(self.path())
            .env("CAIRN_ADDR", self.ready_field("/nodes/0/api")?)
            .env("CAIRN_KEYS", self.ready_field("/keys")?)
            .env("CAIRN_GAMES", self.ready_field("/nodes/0/state")?);
        Ok(command)
    }

    /// The CLI in the project's folder, connected to its agent.
    pub(super) fn cli(&self) -> Result<Cli> {
        Ok(Cli::new(BINARY)
            .dir(self.path())
            .agent(self.ready_field("/nodes/0/api")?)
            .keys(self.ready_field("/keys")?))
    }

    /// Builds an SDK package from the library under test, in the project's folder.
    pub(super) fn package(&self, kind: &str) -> Result<()> {
        let library = cairn_harness::artifacts::c_library("so")?;
        let mut package = Command::new("cargo");
        package.current_dir(WORKSPACE).args(["xtask", "package", "games", kind, "--library"]);
        // The unoptimised library is large, so compress it quickly.
        package.env("GZIP", "-1").envs([java::JVM_OPTIONS, dotnet::NO_TIER_UP]);
        run(package.arg(library).arg("--into").arg(self.path())).map(drop)
    }

    /// Unpacks the archive whose name starts with `name`, and returns the extracted directory.
    pub(super) fn unpack(&self, name: &str) -> Result<PathBuf> {
        let archive = self.file(name, ".tar.gz")?;
        run(self.command("tar")?.arg("xf").arg(&archive))?;
        Ok(PathBuf::from(archive.to_string_lossy().trim_end_matches(".tar.gz")))
    }

    pub(super) fn file(&self, start: &str, end: &str) -> Result<PathBuf> {
        let files = std::fs::read_dir(self.path())?.filter_map(Result::ok).map(|file| file.path());
        let is_match = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(start) && name.ends_with(end)
        };
        files.into_iter().find(is_match).with_context(|| format!("no {start}…{end} was built"))
    }

    pub(super) fn write(&self, file: &str, text: &str) -> Result<()> {
        Ok(std::fs::write(self.path().join(file), text)?)
    }

    /// Generates one file from the shared rule set, and one from its earlier version.
    pub(super) fn generate(&self, language: &str, files: [&str; 2]) -> Result<()> {
        for (rules, file) in ["rules", "earlier"].into_iter().zip(files) {
            let rules = cases().join(rules);
            let rules = rules.to_str().context("a path in UTF-8")?;
            self.cli()?.ok(&["codegen", rules, "--lang", language, "--out", file]);
        }
        Ok(())
    }

    /// Runs all shared cases through a driver, whose arguments are the state directory and the channel.
    pub(super) fn run_cases(&self, driver: &dyn Fn() -> Result<Command>) -> Result<()> {
        self.run_cases_if(|_| true, driver)
    }

    /// Like [`Project::run_cases`], but only for the requests that `applies` accepts.
    pub(super) fn run_cases_if(
        &self,
        applies: fn(&str) -> bool,
        driver: &dyn Fn() -> Result<Command>,
    ) -> Result<()> {
        let text = std::fs::read_to_string(cases().join("cases.json"))?;
        let cases: Value = serde_json::from_str(&text)?;
        let mut count = 0;
        for group in cases["groups"].as_array().context("groups")? {
            let disabled: Vec<&str> =
                group["off"].as_array().context("off")?.iter().filter_map(Value::as_str).collect();
            for name in &disabled {
                self.cli()?.ok(&["kill", name, "--reason", "a case"]);
            }
            let mut cases = group["cases"].as_array().context("cases")?.clone();
            cases.retain(|case| case["ask"].as_str().is_some_and(applies));
            self.run_driver(driver()?, &cases)?;
            count += cases.len();
            for name in &disabled {
                self.cli()?.ok(&["unkill", name, "--reason", "over"]);
            }
        }
        ensure!(count >= 200, "{count} cases");
        reports::check(self, driver()?)?;
        exits::check(self, driver)
    }

    pub(super) fn run_driver(&self, mut driver: Command, cases: &[Value]) -> Result<()> {
        let state = self.ready_field("/nodes/0/state")?;
        let requests: String = cases.iter().filter_map(|case| case["ask"].as_str()).fold(
            String::new(),
            |mut all, request| {
                all.push_str(request);
                all.push('\n');
                all
            },
        );
        driver.arg(state).arg(self.ready_field("/channel")?).stdin(Stdio::piped());
        let mut child = driver.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut stdin = child.stdin.take().context("no stdin")?;
        // Ignore write errors: if the driver exits early, the output check fails.
        let feed = std::thread::spawn(move || drop(stdin.write_all(requests.as_bytes())));
        let output = child.wait_with_output()?;
        drop(feed.join());
        let stdout = String::from_utf8(output.stdout)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        for (case, response) in cases.iter().zip(stdout.lines()) {
            ensure!(
                case["answer"] == response,
                "{}\nactual:   {response}\nexpected: {}",
                case["ask"],
                case["answer"]
            );
        }
        ensure!(
            stdout.lines().count() == cases.len() && output.status.success(),
            "{stdout}{stderr}"
        );
        Ok(())
    }

    /// Runs a section of the manual: writes its files, runs its commands and compares their output.
    pub(super) fn run_docs(
        &self,
        section: &str,
        environment: &[(&str, OsString)],
        bin_dirs: &[&Path],
    ) -> Result<()> {
        self.run_docs_in(MANUAL, section, environment, bin_dirs)
    }

    /// Like [`Project::run_docs`], for a section of any page.
    pub(super) fn run_docs_in(
        &self,
        page: &str,
        section: &str,
        environment: &[(&str, OsString)],
        bin_dirs: &[&Path],
    ) -> Result<()> {
        let rest = std::env::var_os("PATH").unwrap_or_default();
        let own = self.path().join("bin");
        let first = [own.as_path()].into_iter().chain(bin_dirs.iter().copied()).map(Path::to_owned);
        let path = std::env::join_paths(first.chain(std::env::split_paths(&rest)))?;
        let text = page.split("\n## ").find(|text| text.lines().next() == Some(section));
        let mut ran = 0;
        for (info, body) in blocks(text.with_context(|| format!("no section {section}"))?) {
            match info.split_once(' ') {
                Some((_, file)) => self.write(file, &body)?,
                None if info == "console" => {
                    for (command, expected) in commands(&body) {
                        let mut shell = self.command("sh")?;
                        shell.args(["-c", &command]).env("PATH", &path);
                        shell.envs(environment.iter().cloned());
                        let stdout = run(&mut shell)?;
                        ensure!(stdout == expected, "{command}\ngot  {stdout}\nwant {expected}");
                        ran += 1;
                    }
                }
                None => bail!("{section}: a block of {info} is neither a file nor commands"),
            }
        }
        ensure!(ran > 0, "{section} runs nothing");
        Ok(())
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let _ = signal::send(self.dev.id(), Signal::TERM);
        let _ = self.dev.wait();
    }
}
