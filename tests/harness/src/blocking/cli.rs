//! The blocking command runner.

use serde_json::Value;

use super::{Process, RUNTIME, or_panic};
use crate::{Args, Output, Runner};

pub type Cli = Runner<Blocking>;

/// Selects the methods of a [`Runner`] that block.
#[derive(Clone, Debug)]
pub struct Blocking;

impl Runner<Blocking> {
    /// Starts a command without waiting for it.
    #[track_caller]
    pub fn spawn(&self, args: &(impl Args + ?Sized)) -> Process {
        let _runtime = RUNTIME.enter();
        Process(or_panic(self.start(args)))
    }

    /// Starts a server and waits until it is [ready](crate::Process::ready).
    #[track_caller]
    pub fn serve(&self, args: &(impl Args + ?Sized)) -> Process {
        let mut server = self.spawn(args);
        server.ready();
        server
    }

    /// Runs a command that may exit with any code.
    #[track_caller]
    pub fn run(&self, args: &(impl Args + ?Sized)) -> Output {
        self.spawn(args).wait()
    }

    /// Runs a command that must exit with `code`, and returns its standard output.
    #[track_caller]
    pub fn exits(&self, code: i32, args: &(impl Args + ?Sized)) -> String {
        self.run(args).exits(code).stdout
    }

    /// Runs a command that must exit with `code`, and returns its standard error.
    #[track_caller]
    pub fn stderr(&self, code: i32, args: &(impl Args + ?Sized)) -> String {
        self.run(args).exits(code).stderr
    }

    /// Runs a command that must exit with `code` and print all `parts` to standard error.
    #[track_caller]
    pub fn fails(&self, code: i32, args: &(impl Args + ?Sized), parts: &[&str]) {
        let output = self.run(args).exits(code);
        for part in parts {
            assert!(output.stderr.contains(part), "expected {part:?} on stderr, but {output}");
        }
    }

    /// Runs a command that must succeed, and returns its standard output.
    #[track_caller]
    pub fn ok(&self, args: &(impl Args + ?Sized)) -> String {
        self.run(args).ok().stdout
    }

    /// Runs a command that must succeed, with `-o json`.
    #[track_caller]
    pub fn json(&self, args: &(impl Args + ?Sized)) -> Value {
        self.args(args).run("-o json").ok().json()
    }
}
