//! The result of a command.

use std::fmt;
use std::process::ExitStatus;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::exit;

/// A finished command. It displays as its command line, exit status and output.
#[derive(Clone, Debug)]
pub struct Output {
    pub(crate) command_line: String,
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// Returns the exit code, or `None` if a signal ended the process.
    pub fn code(&self) -> Option<i32> {
        self.status.code()
    }

    /// Returns standard output followed by standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Returns an error unless the command exited with `code`.
    pub fn try_exits(self, code: i32) -> Result<Output> {
        ensure!(self.code() == Some(code), "expected exit code {code}, but {self}");
        Ok(self)
    }

    pub fn try_json(&self) -> Result<Value> {
        serde_json::from_str(&self.stdout).with_context(|| format!("expected JSON, but {self}"))
    }

    /// Panics unless the command exited with `code`.
    #[track_caller]
    pub fn exits(self, code: i32) -> Output {
        or_panic(self.try_exits(code))
    }

    /// Panics unless the command succeeded.
    #[track_caller]
    pub fn ok(self) -> Output {
        self.exits(exit::OK)
    }

    /// Panics unless the command printed all `parts`, to either stream.
    #[track_caller]
    pub fn prints(self, parts: &[&str]) -> Output {
        for part in parts {
            assert!(self.text().contains(part), "expected {part:?}, but {self}");
        }
        self
    }

    /// Parses standard output, and panics unless it is JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        or_panic(self.try_json())
    }
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}` ended with {}\n{}", self.command_line, self.status, self.text())
    }
}

/// Like `unwrap`, with the error's causes on one line.
#[track_caller]
pub(crate) fn or_panic<T>(result: Result<T>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{error:#}"),
    }
}
