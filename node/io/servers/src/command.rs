//! Runs hooks, health commands and the commands of metric gates.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use cairn_types::duration;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};

use crate::output::{self, Log};

const SHELL: &str = "/bin/sh";
/// Characters that a shell interprets.
const SHELL_SYNTAX: &str = "|&;<>()$`\\\"'*?[#~\n";
/// The only variables that a command inherits. Any other may hold a secret.
const INHERITED: [&str; 6] = ["PATH", "HOME", "LANG", "LC_ALL", "TZ", "TMPDIR"];
/// Size of the output tail that is logged.
const LOGGED_BYTES_MAX: usize = 4 << 10;
/// Size of the output tail in a failure reason, which is gossiped.
const REASON_BYTES_MAX: usize = 320;
/// The default capacity of a pipe.
const PIPE_BYTES: usize = 64 << 10;
/// The interval at which the log of a running hook is bounded.
const TRIM_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Environment {
    /// The working directory, and `CAIRN_FOLDER`.
    folder: Option<PathBuf>,
    variables: Vec<(String, OsString)>,
    /// Keeps the output out of errors and the agent's log. Masking would miss a secret that the command has
    /// encoded, wrapped or cut short.
    hides_output: bool,
}

impl Environment {
    pub(crate) fn new(hides_output: bool) -> Environment {
        Environment { folder: None, variables: Vec::new(), hides_output }
    }

    pub(crate) fn in_folder(self, folder: Option<PathBuf>) -> Environment {
        Environment { folder, ..self }
    }

    /// Sets the variable `CAIRN_{name}`.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<OsString>) {
        self.variables.push((format!("CAIRN_{name}"), value.into()));
    }
}

/// A command failure. Callers prefix the message with the command's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("cannot be run: {0}")]
    Start(#[from] io::Error),
    #[error("failed ({status}){output}")]
    Failed { status: ExitStatus, output: String },
    #[error("timed out after {}{output}", duration::format_exact(*timeout))]
    Timeout { timeout: Duration, output: String },
}

/// Rejects a command line that uses shell syntax on a host without a shell.
pub fn validate(line: &str) -> Result<(), &'static str> {
    if line.contains(|c| SHELL_SYNTAX.contains(c)) && !Path::new(SHELL).exists() {
        return Err("there is no /bin/sh here, so it must be a program and plain words");
    }
    Ok(())
}

/// Runs a command line with its output in `log`. The timeout, and dropping the future, kill its process
/// group. Processes that it leaves behind when it exits are neither killed nor awaited.
pub(crate) async fn run_hook(
    line: &str,
    environment: &Environment,
    timeout: Duration,
    log: Option<Log>,
    on_failure: impl FnOnce(&CommandError, &str),
) -> Result<(), CommandError> {
    let discard = || std::fs::File::options().write(true).open("/dev/null");
    let file = log.as_ref().map_or_else(discard, |log| log.file.try_clone())?;
    let mut group = spawn(line, environment, None, file.into())?;
    let mut exited = std::pin::pin!(tokio::time::timeout(timeout, group.0.wait()));
    let status = loop {
        tokio::select! {
            status = &mut exited => break status.ok().transpose()?,
            () = tokio::time::sleep(TRIM_INTERVAL) => log.iter().for_each(|log| output::trim(&log.file)),
        }
    };
    let tail = log.as_ref().map(|log| log.tail(LOGGED_BYTES_MAX)).unwrap_or_default();
    if let Some(log) = log.filter(|_| environment.hides_output && !tail.is_empty()) {
        return outcome(status, timeout, format!("; its output is in {}", log.path.display()));
    }
    let text = String::from_utf8_lossy(&tail);
    outcome(status, timeout, output_tail(&text, environment.folder.as_deref()))
        .inspect_err(|error| on_failure(error, &text))
}

/// Like [`run_hook`], but captures the output in memory.
pub(crate) async fn run_probe(
    line: &str,
    environment: &Environment,
    timeout: Duration,
) -> Result<(), CommandError> {
    capture(line, environment, timeout, None).await
}

/// Runs a command line with the variables `CAIRN_{name}`, and returns its standard output. A command that
/// prints more than a pipe holds blocks, and times out.
///
/// # Errors
/// The command failed or timed out. The message ends with the tail of its standard error.
pub async fn command_output(
    line: &str,
    variables: &[(&str, &str)],
    timeout: Duration,
) -> Result<String, String> {
    let mut environment = Environment::new(false);
    variables.iter().for_each(|(name, value)| environment.set(name, *value));
    let run = async {
        let (reader, writer) = io::pipe()?;
        let pipe = Receiver::from_owned_fd(reader.into())?;
        capture(line, &environment, timeout, Some(writer.into())).await?;
        let mut buffer = vec![0; PIPE_BYTES];
        let count = rustix::io::read(&pipe, &mut buffer[..]).unwrap_or(0);
        Ok::<_, CommandError>(String::from_utf8_lossy(&buffer[..count]).into_owned())
    };
    run.await.map_err(|error| format!("the command {error}"))
}

/// Runs a command line, and keeps the tail of whatever it does not write to `stdout` for the error.
async fn capture(
    line: &str,
    environment: &Environment,
    timeout: Duration,
    stdout: Option<OwnedFd>,
) -> Result<(), CommandError> {
    let (reader, writer) = io::pipe()?;
    let mut pipe = Receiver::from_owned_fd(reader.into())?;
    let mut group = spawn(line, environment, stdout, writer.into())?;
    let (mut output, mut buffer) = (Vec::new(), vec![0; PIPE_BYTES]);
    let exited = tokio::time::timeout(timeout, async {
        loop {
            tokio::select! {
                status = group.0.wait() => return status,
                Ok(count @ 1..) = pipe.read(&mut buffer) => append(&mut output, &buffer[..count]),
            }
        }
    });
    let exited = exited.await;
    drop(group);
    // This does not block, and fails if the pipe is empty.
    let count = rustix::io::read(&pipe, &mut buffer[..]).unwrap_or(0);
    append(&mut output, &buffer[..count]);
    let text = String::from_utf8_lossy(if environment.hides_output { &[] } else { &output });
    outcome(exited.ok().transpose()?, timeout, output_tail(&text, environment.folder.as_deref()))
}

fn outcome(
    status: Option<ExitStatus>,
    timeout: Duration,
    output: String,
) -> Result<(), CommandError> {
    match status {
        Some(status) if status.success() => Ok(()),
        Some(status) => Err(CommandError::Failed { status, output }),
        None => Err(CommandError::Timeout { timeout, output }),
    }
}

/// Returns the program and its arguments. Container images may have no shell.
fn to_argv(line: &str, has_shell: bool) -> Vec<&str> {
    if has_shell { vec![SHELL, "-c", line] } else { line.split_whitespace().collect() }
}

fn spawn(
    line: &str,
    environment: &Environment,
    stdout: Option<OwnedFd>,
    writer: OwnedFd,
) -> io::Result<Group> {
    let argv = to_argv(line, Path::new(SHELL).exists());
    let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let folder = environment.folder.as_deref();
    let child = Command::new(program)
        .args(arguments)
        .current_dir(folder.unwrap_or(Path::new("/")))
        .env_clear()
        .envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))))
        .envs(folder.map(|folder| ("CAIRN_FOLDER", folder)))
        .envs(environment.variables.iter().cloned())
        .stdin(Stdio::null())
        .stdout(stdout.map_or_else(|| writer.try_clone(), Ok)?)
        .stderr(writer)
        .process_group(0)
        .spawn()?;
    Ok(Group(child))
}

/// A child that leads its own process group. Dropping it kills the group, unless the child has exited.
struct Group(Child);

impl Drop for Group {
    fn drop(&mut self) {
        // The child has an id until it is reaped, so the id cannot have been reused.
        if let Some(leader) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?))
            && let Err(error) = kill_process_group(leader, Signal::KILL)
        {
            tracing::warn!(%error, "cannot kill a command's process group");
        }
    }
}

fn append(output: &mut Vec<u8>, bytes: &[u8]) {
    output.extend(bytes);
    output.drain(..output.len().saturating_sub(LOGGED_BYTES_MAX));
}

/// Formats the tail of the output as one line after a colon, with paths relative to `folder`.
fn output_tail(output: &str, folder: Option<&Path>) -> String {
    let prefix = folder.map(|folder| format!("{}/", folder.display()));
    let output = output.replace(&prefix.unwrap_or_default(), "");
    let lines = output.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty());
    let line = lines.collect::<Vec<_>>().join("; ").replace(char::is_control, " ");
    match line.ceil_char_boundary(line.len().saturating_sub(REASON_BYTES_MAX)) {
        0 if line.is_empty() => line,
        0 => format!(": {line}"),
        start => format!(": …{}", &line[start..]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn reason(line: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let mut environment = Environment::new(false).in_folder(Some(folder.path().to_owned()));
        environment.set("CHANNEL", "hunt/prod");
        environment.set("VERSION", "$(exit 9)");
        let log = Log::open(&crate::root::Root::open(folder.path()).unwrap(), "test");
        let timeout = Duration::from_secs(60);
        let reason =
            run_hook(line, &environment, timeout, log, |_, _| {}).await.unwrap_err().to_string();
        assert_eq!(run_probe(line, &environment, timeout).await.unwrap_err().to_string(), reason);
        reason
    }

    #[tokio::test]
    async fn command_gets_only_its_own_environment() {
        assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
        let line = r#"echo "$CAIRN_CHANNEL $CAIRN_VERSION [$CARGO_MANIFEST_DIR]"
            echo "$CAIRN_FOLDER/a.conf:3" >&2; test . -ef "$CAIRN_FOLDER" && exit 3"#;
        assert_eq!(reason(line).await, "failed (exit status: 3): hunt/prod $(exit 9) []; a.conf:3");
    }

    #[tokio::test]
    async fn reason_contains_the_tail_of_long_output() {
        let reason = reason("yes 界 | head -c 3000000; echo the end; false").await;
        assert!(reason.starts_with("failed (exit status: 1): …"), "{reason}");
        assert!(reason.ends_with("界; the end") && reason.len() < 360, "{reason}");
    }

    #[tokio::test]
    async fn background_process_holding_the_output_is_not_awaited() {
        let line = r#"(while test -d "$CAIRN_FOLDER"; do sleep 0.1; done) & false"#;
        assert_eq!(reason(line).await, "failed (exit status: 1)");
    }

    #[test]
    fn line_is_split_at_whitespace_without_a_shell() {
        assert_eq!(to_argv("/bin/reload  --all now", false), ["/bin/reload", "--all", "now"]);
    }
}
