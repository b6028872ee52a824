//! The command runner.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::fs::File;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::{Args, Output, Process, TIMEOUT, exit, signal};

pub type Cli = Runner<Async>;

/// Selects the methods of a [`Runner`] that return futures.
#[derive(Clone, Debug)]
pub struct Async;

/// A program with its directory and environment. Use it as [`Cli`] or [`crate::blocking::Cli`].
///
/// Commands inherit no `CAIRN_*` variable or context, and their standard input is empty unless it is set.
/// Every setter returns a modified copy.
#[derive(Clone, Debug)]
#[must_use]
pub struct Runner<Mode> {
    program: OsString,
    leading_args: Vec<OsString>,
    directory: Option<PathBuf>,
    /// Applied in order. `None` removes the variable.
    environment: Vec<(OsString, Option<OsString>)>,
    stdin: Option<Vec<u8>>,
    log: Option<PathBuf>,
    timeout: Duration,
    mode: PhantomData<Mode>,
}

impl<Mode: Clone> Runner<Mode> {
    /// Creates a runner for `program` in the current directory.
    pub fn new(program: impl AsRef<OsStr>) -> Self {
        let inherited = std::env::vars_os().map(|(name, _)| name);
        let settings = inherited.filter(|name| name.as_encoded_bytes().starts_with(b"CAIRN_"));
        let no_contexts = (OsString::from("CAIRN_CONTEXTS"), Some(OsString::new()));
        Runner {
            program: program.as_ref().to_owned(),
            leading_args: Vec::new(),
            directory: None,
            environment: settings.map(|name| (name, None)).chain([no_contexts]).collect(),
            stdin: None,
            log: None,
            timeout: TIMEOUT,
            mode: PhantomData,
        }
    }

    /// Replaces the program, for example with another release.
    pub fn program(&self, program: impl AsRef<OsStr>) -> Self {
        self.with(|cli| cli.program = program.as_ref().to_owned())
    }

    /// Lets the program receive SIGHUP even if the tests run under `nohup`.
    pub fn with_hangup(&self) -> Self {
        if !signal::ignores_hangup() {
            return self.clone();
        }
        self.with(|cli| {
            let program = std::mem::replace(&mut cli.program, "env".into());
            cli.leading_args.splice(..0, ["--default-signal=HUP".into(), program]);
        })
    }

    /// Adds one argument before those of each command.
    pub fn arg(&self, arg: impl AsRef<OsStr>) -> Self {
        self.args(&[arg])
    }

    /// Adds arguments before those of each command.
    pub fn args(&self, args: &(impl Args + ?Sized)) -> Self {
        self.with(|cli| cli.leading_args.extend(args.to_args()))
    }

    pub fn dir(&self, directory: impl AsRef<Path>) -> Self {
        self.with(|cli| cli.directory = Some(directory.as_ref().to_owned()))
    }

    pub fn env(&self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Self {
        self.with(|cli| cli.environment.push((name.as_ref().into(), Some(value.as_ref().into()))))
    }

    pub fn env_remove(&self, name: &str) -> Self {
        self.with(|cli| cli.environment.push((name.into(), None)))
    }

    pub fn env_clear(&self) -> Self {
        let removed = std::env::vars_os().map(|(name, _)| (name, None));
        self.with(|cli| cli.environment = removed.collect())
    }

    /// Sets `CAIRN_ADDR` to a URL or an [`Endpoint`](crate::http::Endpoint).
    pub fn agent(&self, address: impl Display) -> Self {
        self.env("CAIRN_ADDR", address.to_string())
    }

    /// Sets `CAIRN_KEYS`, the directory of the signing keys.
    pub fn keys(&self, directory: impl AsRef<OsStr>) -> Self {
        self.env("CAIRN_KEYS", directory)
    }

    pub fn channel(&self, channel: &str) -> Self {
        self.env("CAIRN_CHANNEL", channel)
    }

    pub fn stdin(&self, input: impl AsRef<[u8]>) -> Self {
        self.with(|cli| cli.stdin = Some(input.as_ref().to_owned()))
    }

    /// Appends standard error to a file instead of keeping it in memory.
    pub fn log(&self, file: impl AsRef<Path>) -> Self {
        self.with(|cli| cli.log = Some(file.as_ref().to_owned()))
    }

    /// Replaces [`TIMEOUT`] as the limit on each wait for output or for the exit.
    pub fn timeout(&self, timeout: Duration) -> Self {
        self.with(|cli| cli.timeout = timeout)
    }

    /// Returns the plain command, for a test that connects the standard streams itself.
    pub fn command(&self, args: &(impl Args + ?Sized)) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.leading_args).args(args.to_args()).stdin(Stdio::null());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        for (name, value) in &self.environment {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    pub(crate) fn start(&self, args: &(impl Args + ?Sized)) -> Result<Process> {
        let mut command = self.command(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(log) = &self.log {
            let file = File::options().create(true).append(true).open(log);
            command.stderr(file.with_context(|| format!("open {}", log.display()))?);
        }
        if self.stdin.is_some() {
            command.stdin(Stdio::piped());
        }
        Process::start(command, self.stdin.clone(), self.log.clone(), self.timeout)
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut cli = self.clone();
        change(&mut cli);
        cli
    }
}

/// Each method fails if the program cannot be started or exceeds the timeout. Dropping a future
/// kills its process.
impl Runner<Async> {
    /// Starts a command without waiting for it.
    pub fn spawn(&self, args: &(impl Args + ?Sized)) -> Result<Process> {
        self.start(args)
    }

    /// Starts a server and waits until it is [ready](Process::ready).
    pub async fn serve(&self, args: &(impl Args + ?Sized)) -> Result<Process> {
        let mut server = self.start(args)?;
        server.ready().await?;
        Ok(server)
    }

    /// Runs a command that may exit with any code.
    pub async fn run(&self, args: &(impl Args + ?Sized)) -> Result<Output> {
        self.start(args)?.wait().await
    }

    /// Runs a command that must exit with `code`, and returns its standard output.
    pub async fn exits(&self, code: i32, args: &(impl Args + ?Sized)) -> Result<String> {
        self.start(args)?.exits(code).await
    }

    /// Runs a command that must exit with `code`, and returns its standard error.
    pub async fn stderr(&self, code: i32, args: &(impl Args + ?Sized)) -> Result<String> {
        Ok(self.run(args).await?.try_exits(code)?.stderr)
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub async fn ok(&self, args: &(impl Args + ?Sized)) -> Result<String> {
        self.exits(exit::OK, args).await
    }

    /// Runs a command that must succeed, with `-o json`.
    pub async fn json(&self, args: &(impl Args + ?Sized)) -> Result<Value> {
        self.args(args).run("-o json").await?.try_exits(exit::OK)?.try_json()
    }
}
