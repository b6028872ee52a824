//! A running command or server.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Child;
use tokio::time::timeout;

use crate::Output;
use crate::capture::Capture;
use crate::process_tree::descendants;
use crate::signal::{self, Signal};

/// A running command. Dropping it kills the process and its descendants, and waits until it is gone.
///
/// Every wait fails after the runner's timeout, with the output so far in the error.
#[derive(Debug)]
#[must_use = "the process is killed when this is dropped"]
pub struct Process {
    command_line: String,
    child: Child,
    id: u32,
    stdout: Capture,
    stderr: Capture,
    log: Option<PathBuf>,
    ready_file: Option<PathBuf>,
    timeout: Duration,
}

impl Process {
    pub(crate) fn start(
        command: Command,
        input: Option<Vec<u8>>,
        log: Option<PathBuf>,
        timeout: Duration,
    ) -> Result<Process> {
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let command_line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
        let directory = command.get_current_dir().unwrap_or(Path::new(""));
        let ready_file = command.get_args().skip_while(|arg| *arg != "--ready-file").nth(1);
        let ready_file = ready_file.map(|file| directory.join(file));

        let child = tokio::process::Command::from(command).spawn();
        let mut child = child.with_context(|| format!("start `{command_line}`"))?;
        let id = child.id().context("a new process has no id")?;
        if let Some((mut pipe, input)) = child.stdin.take().zip(input) {
            // A command may exit without reading its input, so a failed write is not an error.
            tokio::spawn(async move { pipe.write_all(&input).await });
        }
        let stdout = Capture::new(child.stdout.take());
        let stderr = Capture::new(child.stderr.take());
        Ok(Process { command_line, child, id, stdout, stderr, log, ready_file, timeout })
    }

    pub fn id(&self) -> u32 {
        self.id
    }

    /// Returns the standard output so far.
    pub fn stdout(&self) -> String {
        String::from_utf8_lossy(&self.stdout.bytes()).into_owned()
    }

    /// Returns the standard error so far, or the whole log file if the runner has one.
    pub fn stderr(&self) -> String {
        let log = self.log.as_ref().and_then(|log| std::fs::read(log).ok());
        String::from_utf8_lossy(&log.unwrap_or_else(|| self.stderr.bytes())).into_owned()
    }

    /// Skips to the next line of standard output that satisfies `predicate`, and returns it.
    pub async fn line(&mut self, predicate: impl Fn(&str) -> bool) -> Result<String> {
        let line = timeout(self.timeout, self.stdout.find(predicate)).await;
        match line.with_context(|| self.timed_out("print the expected line"))? {
            Some(line) => Ok(line),
            None => bail!("expected another line, but {}", self.wait().await?),
        }
    }

    /// Skips to the next line of standard output that contains all `parts`, and returns it.
    pub async fn until(&mut self, parts: &[&str]) -> Result<String> {
        let line = self.line(|line| parts.iter().all(|part| line.contains(part))).await;
        line.with_context(|| format!("wait for {parts:?}"))
    }

    /// Skips to the next line of standard error that contains `part`. It does not read a log file.
    pub async fn until_stderr(&mut self, part: &str) -> Result<String> {
        let line = timeout(self.timeout, self.stderr.find(|line| line.contains(part))).await;
        match line.with_context(|| self.timed_out(&format!("print {part:?}")))? {
            Some(line) => Ok(line),
            None => bail!("expected {part:?}, but {}", self.wait().await?),
        }
    }

    /// Waits for the line with the word `ready`, which a server prints after its ready file exists.
    pub async fn ready(&mut self) -> Result<String> {
        let is_ready = |line: &str| line.split([' ', '"']).any(|word| word == "ready");
        self.line(is_ready).await.context("wait until the server is ready")
    }

    /// Reads the file that the command's `--ready-file` argument names.
    pub fn ready_file(&self) -> Result<Value> {
        let file = self.ready_file.as_ref().context("the command has no --ready-file")?;
        let bytes = std::fs::read(file).with_context(|| format!("read {}", file.display()))?;
        serde_json::from_slice(&bytes).with_context(|| format!("parse {}", file.display()))
    }

    pub fn signal(&self, signal: Signal) -> Result<()> {
        let id = self.child.id().with_context(|| format!("`{}` has exited", self.command_line))?;
        Ok(signal::send(id, signal)?)
    }

    /// Sends a signal and waits for the exit.
    pub async fn stop(&mut self, signal: Signal) -> Result<Output> {
        self.signal(signal)?;
        self.wait().await
    }

    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Waits for the exit and returns all output. Standard output must be UTF-8.
    pub async fn wait(&mut self) -> Result<Output> {
        let exited = async {
            self.stdout.closed().await;
            self.stderr.closed().await;
            self.child.wait().await
        };
        let status = timeout(self.timeout, exited).await;
        let status = status.with_context(|| self.timed_out("exit"))??;
        let command_line = self.command_line.clone();
        let stdout = String::from_utf8(self.stdout.bytes());
        let stdout = stdout.with_context(|| format!("decode the output of `{command_line}`"))?;
        Ok(Output { command_line, status, stdout, stderr: self.stderr() })
    }

    /// Waits for the exit, which must be with `code`, and returns the standard output.
    pub async fn exits(mut self, code: i32) -> Result<String> {
        Ok(self.wait().await?.try_exits(code)?.stdout)
    }

    fn timed_out(&self, action: &str) -> String {
        let Process { command_line, timeout, .. } = self;
        let (stdout, stderr) = (self.stdout(), self.stderr());
        format!("`{command_line}` did not {action} within {timeout:?}\n{stdout}{stderr}")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let running = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let Some(id) = running else { return };
        // Listed first, because they get another parent when this process ends.
        let descendants = descendants(self.id);
        if self.child.start_kill().is_ok() {
            // The next process may need this one's ports and locks. Tokio reaps the child.
            let _ = waitid(WaitId::Pid(id), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        }
        for descendant in descendants {
            // It may have ended with its parent.
            let _ = signal::send(descendant.id, Signal::KILL);
        }
        if std::thread::panicking() {
            eprintln!("`{}` printed:\n{}{}", self.command_line, self.stdout(), self.stderr());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use crate::Cli;

    #[tokio::test]
    async fn failure_includes_command_and_output() {
        let shell = Cli::new("sh").stdin("echo already; echo broken >&2; exit 3");
        for error in [shell.ok("-s").await.unwrap_err(), shell.serve("-s").await.unwrap_err()] {
            let error = format!("{error:#}");
            assert!(
                error.ends_with("`sh -s` ended with exit status: 3\nalready\nbroken\n"),
                "{error}"
            );
        }
    }

    #[tokio::test]
    async fn hung_command_times_out_and_is_killed_on_drop() {
        let mut hung = Cli::new("sleep").timeout(Duration::from_millis(1)).spawn("600").unwrap();
        let error = hung.wait().await.unwrap_err().to_string();
        assert!(error.contains("`sleep 600` did not exit"), "{error}");
        let entry = format!("/proc/{}", hung.id());
        drop(hung);
        assert!(!Path::new(&entry).exists());
    }
}
