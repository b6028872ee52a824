//! A running command or server, for blocking tests.

use anyhow::Context as _;
use serde_json::Value;

use super::{block_on, or_panic};
use crate::Output;
use crate::signal::Signal;

/// The blocking form of [`crate::Process`].
#[derive(Debug)]
#[must_use = "the process is killed when this is dropped"]
pub struct Process(pub(super) crate::Process);

impl Process {
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Returns the standard output so far.
    pub fn stdout(&self) -> String {
        self.0.stdout()
    }

    /// Returns the standard error so far, or the whole log file if the runner has one.
    pub fn stderr(&self) -> String {
        self.0.stderr()
    }

    /// Skips to the next line of standard output that matches `predicate`, and returns it.
    #[track_caller]
    pub fn line(&mut self, predicate: impl Fn(&str) -> bool + Send) -> String {
        block_on(self.0.line(predicate))
    }

    /// Skips to the next line of standard output that contains all `parts`, and returns it.
    #[track_caller]
    pub fn until(&mut self, parts: &[&str]) -> String {
        block_on(self.0.until(parts))
    }

    /// Skips to the next line of standard error that contains `part`, and returns it.
    #[track_caller]
    pub fn until_stderr(&mut self, part: &str) -> String {
        block_on(self.0.until_stderr(part))
    }

    /// Returns the next line of standard output.
    #[track_caller]
    pub fn next_line(&mut self) -> String {
        self.line(|_| true)
    }

    /// Returns the next line of standard output, which must be JSON.
    #[track_caller]
    pub fn next_json(&mut self) -> Value {
        let line = self.next_line();
        or_panic(serde_json::from_str(&line).with_context(|| format!("not JSON: {line}")))
    }

    /// Waits until the server is [ready](crate::Process::ready).
    #[track_caller]
    pub fn ready(&mut self) -> String {
        block_on(self.0.ready())
    }

    /// Reads the file that the command's `--ready-file` argument names.
    #[track_caller]
    pub fn ready_file(&self) -> Value {
        or_panic(self.0.ready_file())
    }

    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        or_panic(self.0.signal(signal));
    }

    /// Sends a signal and waits for the exit.
    #[track_caller]
    pub fn stop(&mut self, signal: Signal) -> Output {
        block_on(self.0.stop(signal))
    }

    /// Waits for the exit and returns all output.
    #[track_caller]
    pub fn wait(&mut self) -> Output {
        block_on(self.0.wait())
    }
}
