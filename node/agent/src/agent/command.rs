//! Runs `--check-files`, `--on-activate` and `--health-command`.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use cairn_types::duration;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};

use super::error::StartError;
use super::refuse;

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

/// The files that a command runs on.
#[derive(Clone, Debug)]
pub(super) struct Subject {
    pub(super) folder: PathBuf,
    pub(super) channel: String,
    pub(super) version: String,
}

/// The environment variables of a command. `folder`, if set, is also its working directory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Environment<'a> {
    pub(super) folder: Option<&'a Path>,
    pub(super) channel: &'a str,
    pub(super) version: &'a str,
}

/// A command failure. Callers prefix the message with the command's flag.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    #[error("cannot be run: {0}")]
    Start(io::Error),
    #[error("failed ({status}){output}")]
    Failed { status: ExitStatus, output: String },
    #[error("timed out after {}{output}", duration::format_exact(*timeout))]
    Timeout { timeout: Duration, output: String },
}

/// Rejects a command line that uses shell syntax on a host without a shell.
pub(super) fn validate(setting: &'static str, line: &str) -> Result<(), StartError> {
    if line.contains(|c| SHELL_SYNTAX.contains(c)) && !Path::new(SHELL).exists() {
        let reason = "there is no /bin/sh here, so it must be a program and plain words";
        return refuse(setting, line, reason);
    }
    Ok(())
}

/// Runs a command line in the subject's folder, and logs its output if it fails.
pub(super) async fn run(
    line: &str,
    subject: &Subject,
    timeout: Duration,
) -> Result<(), CommandError> {
    let Subject { folder, channel, version } = subject;
    let log =
        |output: &str| tracing::warn!(channel, version, ?output, "output of a failed command");
    execute(line, Environment { folder: Some(folder), channel, version }, timeout, log).await
}

/// Runs a command line. The timeout, and dropping the future, kill its process group.
/// Processes that it leaves behind when it exits are neither killed nor awaited.
pub(super) async fn execute(
    line: &str,
    environment: Environment<'_>,
    timeout: Duration,
    on_failure: impl FnOnce(&str),
) -> Result<(), CommandError> {
    let argv = to_argv(line, Path::new(SHELL).exists());
    let (mut group, mut pipe) = spawn(&argv, environment).map_err(CommandError::Start)?;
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
    let status = exited.ok().transpose().map_err(CommandError::Start)?;
    if status.is_some_and(|status| status.success()) {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output);
    on_failure(&text);
    let output = output_tail(&text, environment.folder);
    Err(match status {
        Some(status) => CommandError::Failed { status, output },
        None => CommandError::Timeout { timeout, output },
    })
}

/// Returns the program and its arguments. Container images may have no shell.
fn to_argv(line: &str, has_shell: bool) -> Vec<&str> {
    if has_shell { vec![SHELL, "-c", line] } else { line.split_whitespace().collect() }
}

fn spawn(argv: &[&str], environment: Environment<'_>) -> io::Result<(Group, Receiver)> {
    let (program, arguments) = argv.split_first().ok_or(io::ErrorKind::InvalidInput)?;
    let (reader, writer) = io::pipe()?;
    let pipe = Receiver::from_owned_fd(reader.into())?;
    let child = Command::new(program)
        .args(arguments)
        .current_dir(environment.folder.unwrap_or(Path::new("/")))
        .env_clear()
        .envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))))
        .envs(environment.folder.map(|folder| ("CAIRN_FOLDER", folder)))
        .env("CAIRN_CHANNEL", environment.channel)
        .env("CAIRN_VERSION", environment.version)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0)
        .spawn()?;
    Ok((Group(child), pipe))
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
        let subject = Subject {
            folder: folder.path().to_owned(),
            channel: "hunt/prod".to_owned(),
            version: "$(exit 9)".to_owned(),
        };
        run(line, &subject, Duration::from_secs(60)).await.unwrap_err().to_string()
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
    async fn background_process_holding_the_pipe_is_not_awaited() {
        let line = r#"(while test -d "$CAIRN_FOLDER"; do sleep 0.1; done) & false"#;
        assert_eq!(reason(line).await, "failed (exit status: 1)");
    }

    #[test]
    fn line_is_split_at_whitespace_without_a_shell() {
        assert_eq!(to_argv("/bin/reload  --all now", false), ["/bin/reload", "--all", "now"]);
    }
}
