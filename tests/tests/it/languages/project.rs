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

use super::{MANUAL, WORKSPACE, blocks, cases, commands, exits, reports, run};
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

    pub(super) fn said(&self, pointer: &str) -> Result<&str> {
        self.ready.pointer(pointer).and_then(Value::as_str).with_context(|| pointer.to_owned())
    }

    /// A command in the project's folder, with the settings that `dev` prints and `cairn` in a folder `bin`.
    pub(super) fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Result<Command> {
        let mut command = Command::new(program);
        command
            .current_dir(self.path())
            .env("CAIRN_ADDR", self.said("/nodes/0/api")?)
            .env("CAIRN_KEYS", self.said("/keys")?)
            .env("CAIRN_GAMES", self.said("/nodes/0/state")?);
        Ok(command)
    }

    /// The CLI in the project's folder, connected to its agent.
    pub(super) fn cli(&self) -> Result<Cli> {
        Ok(Cli::new(BINARY)
            .dir(self.path())
            .agent(self.said("/nodes/0/api")?)
            .keys(self.said("/keys")?))
    }

    /// Makes a package with the library of these tests, into the project.
    pub(super) fn package(&self, kind: &str) -> Result<()> {
        let tests = std::env::current_exe()?;
        let library = tests.parent().context("a folder")?.join("libcairn_c.so");
        let mut package = Command::new("cargo");
        package.current_dir(WORKSPACE).args(["xtask", "package", "games", kind, "--library"]);
        run(package.arg(library).arg("--into").arg(self.path())).map(drop)
    }

    /// Unpacks the archive whose name begins so, and says where.
    pub(super) fn unpack(&self, name: &str) -> Result<PathBuf> {
        let archive = self.file(name, ".tar.gz")?;
        run(self.command("tar")?.arg("xf").arg(&archive))?;
        Ok(PathBuf::from(archive.to_string_lossy().trim_end_matches(".tar.gz")))
    }

    pub(super) fn file(&self, start: &str, end: &str) -> Result<PathBuf> {
        let files = std::fs::read_dir(self.path())?.filter_map(Result::ok).map(|file| file.path());
        let fits = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(start) && name.ends_with(end)
        };
        files.into_iter().find(fits).with_context(|| format!("no {start}…{end} was made"))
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

    /// Asks all cases of a driver, which gets the state directory and the channel.
    pub(super) fn answers(&self, driver: &dyn Fn() -> Result<Command>) -> Result<()> {
        self.answers_if(|_| true, driver)
    }

    /// The same for the asks that `applies` accepts.
    pub(super) fn answers_if(
        &self,
        applies: fn(&str) -> bool,
        driver: &dyn Fn() -> Result<Command>,
    ) -> Result<()> {
        let text = std::fs::read_to_string(cases().join("cases.json"))?;
        let cases: Value = serde_json::from_str(&text)?;
        let mut count = 0;
        for group in cases["groups"].as_array().context("groups")? {
            let off: Vec<&str> =
                group["off"].as_array().context("off")?.iter().filter_map(Value::as_str).collect();
            for name in &off {
                self.cli()?.ok(&["kill", name, "--reason", "a case"]);
            }
            let mut cases = group["cases"].as_array().context("cases")?.clone();
            cases.retain(|case| case["ask"].as_str().is_some_and(applies));
            self.converse(driver()?, &cases)?;
            count += cases.len();
            for name in &off {
                self.cli()?.ok(&["unkill", name, "--reason", "over"]);
            }
        }
        ensure!(count >= 200, "{count} cases");
        reports::check(self, driver()?)?;
        exits::check(self, driver)
    }

    pub(super) fn converse(&self, mut driver: Command, cases: &[Value]) -> Result<()> {
        let state = self.said("/nodes/0/state")?;
        let asks: String = cases.iter().filter_map(|case| case["ask"].as_str()).fold(
            String::new(),
            |mut all, ask| {
                all.push_str(ask);
                all.push('\n');
                all
            },
        );
        driver.arg(state).arg(self.said("/channel")?).stdin(Stdio::piped());
        let mut child = driver.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let mut stdin = child.stdin.take().context("its input")?;
        // One that ends early is judged by what it said.
        let feed = std::thread::spawn(move || drop(stdin.write_all(asks.as_bytes())));
        let output = child.wait_with_output()?;
        drop(feed.join());
        let said = String::from_utf8(output.stdout)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        for (case, answer) in cases.iter().zip(said.lines()) {
            ensure!(
                case["answer"] == answer,
                "{}\nsays {answer}\nnot  {}",
                case["ask"],
                case["answer"]
            );
        }
        ensure!(said.lines().count() == cases.len() && output.status.success(), "{said}{errors}");
        Ok(())
    }

    /// Does what a section of the manual says: writes its files and runs its commands, each of which must
    /// print what stands below it.
    pub(super) fn follow(
        &self,
        section: &str,
        environment: &[(&str, OsString)],
        more: &[&Path],
    ) -> Result<()> {
        self.follow_in(MANUAL, section, environment, more)
    }

    /// The same for a section of any page.
    pub(super) fn follow_in(
        &self,
        page: &str,
        section: &str,
        environment: &[(&str, OsString)],
        more: &[&Path],
    ) -> Result<()> {
        let rest = std::env::var_os("PATH").unwrap_or_default();
        let own = self.path().join("bin");
        let first = [own.as_path()].into_iter().chain(more.iter().copied()).map(Path::to_owned);
        let path = std::env::join_paths(first.chain(std::env::split_paths(&rest)))?;
        let text = page.split("\n## ").find(|text| text.lines().next() == Some(section));
        let mut ran = 0;
        for (about, body) in blocks(text.with_context(|| format!("no section {section}"))?) {
            match about.split_once(' ') {
                Some((_, file)) => self.write(file, &body)?,
                None if about == "console" => {
                    for (command, expected) in commands(&body) {
                        let mut shell = self.command("sh")?;
                        shell.args(["-c", &command]).env("PATH", &path);
                        shell.envs(environment.iter().cloned());
                        let said = run(&mut shell)?;
                        ensure!(said == expected, "{command}\nsays {said}\nnot  {expected}");
                        ran += 1;
                    }
                }
                None => bail!("{section}: a block of {about} is neither a file nor commands"),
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
