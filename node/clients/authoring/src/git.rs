//! Runs the installed `git`, without a shell or a prompt.

use std::ffi::OsStr;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// The time for a command that contacts the remote. It is short, because a hotfix may be waiting.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time for any other, which may run the repository's hooks.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PERIOD_MAX: Duration = Duration::from_millis(50);
/// Further error output is not shown.
const ERROR_BYTES_MAX: u64 = 8 << 10;

/// A Git command that has not run yet.
#[must_use]
pub struct Git {
    command: Command,
    name: &'static str,
    input: Vec<u8>,
    is_reader: bool,
}

/// The result of a command that ended in time.
pub struct Output {
    pub code: Option<i32>,
    pub stdout: Vec<u8>,
    stderr: String,
}

impl Git {
    /// Prepares a command that may change the checkout, run its hooks or contact its remote. `fixed` has the
    /// subcommand and its options, separated by spaces.
    pub fn new(folder: &Path, fixed: &'static str) -> Git {
        #[cfg_attr(not(unix), expect(unused_mut, reason = "process groups exist only on Unix"))]
        let mut git = Git::configured(folder, &[], fixed);
        // Ctrl-C at the console must not interrupt a change of the checkout.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut git.command, 0);
        git
    }

    /// Prepares a command that only reads. It contacts no remote, and runs no program from the configuration.
    pub fn reader(folder: &Path, fixed: &'static str) -> Git {
        let mut git = Git::configured(folder, &["core.fsmonitor=", "protocol.allow=never"], fixed);
        git.command.env("GIT_NO_LAZY_FETCH", "1");
        Git { is_reader: true, ..git }
    }

    fn configured(folder: &Path, settings: &[&str], fixed: &'static str) -> Git {
        let mut command = Command::new("git");
        command
            .args(settings.iter().flat_map(|setting| ["-c", setting]))
            .args(["-c", "credential.interactive=false", "--literal-pathspecs"])
            .args(fixed.split(' '));
        // Git then asks neither the terminal nor a program for a password, and OpenSSH asks one that declines.
        let no_prompts =
            [("GIT_TERMINAL_PROMPT", "0"), ("GIT_ASKPASS", ""), ("GCM_INTERACTIVE", "never")];
        command.envs(no_prompts).env("SSH_ASKPASS_REQUIRE", "force").env("SSH_ASKPASS", "false");
        command.env("GIT_OPTIONAL_LOCKS", "0").current_dir(folder);
        Git {
            command,
            name: fixed.split(' ').next().unwrap_or_default(),
            input: Vec::new(),
            is_reader: false,
        }
    }

    /// Adds arguments. A name that a person chose must follow `--`, or begin with `refs/`.
    pub fn args(mut self, args: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Git {
        self.command.args(args);
        self
    }

    pub fn input(self, input: impl Into<Vec<u8>>) -> Git {
        Git { input: input.into(), ..self }
    }

    /// Uses another index than the checkout's.
    pub fn index(mut self, file: &Path) -> Git {
        self.command.env("GIT_INDEX_FILE", file);
        self
    }

    /// Runs it, whatever its exit code.
    pub fn output(mut self) -> Result<Output, Failure> {
        let timeout =
            if ["fetch", "push"].contains(&self.name) { REMOTE_TIMEOUT } else { LOCAL_TIMEOUT };
        let name = self.name;
        match if self.is_reader { self.read().map(Some) } else { self.wait(timeout) } {
            Ok(Some(output)) => Ok(output),
            Ok(None) => Err(Failure::new(
                Exit::Timeout,
                format!("`git {name}` did not finish in {} s", timeout.as_secs()),
            )),
            Err(error) => Err(Failure::internal(format!("cannot run `git {name}`: {error}"))
                .hint("install Git 2.38 or later")),
        }
    }

    /// A reader starts no child, so it can use pipes, and needs no writable temporary directory.
    fn read(&mut self) -> io::Result<Output> {
        let mut child = self
            .command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let (stdin, input) = (child.stdin.take(), &self.input);
        let output = std::thread::scope(|threads| {
            // If Git ends before it has read everything, its exit code says so.
            threads.spawn(move || stdin.map(|mut stdin| stdin.write_all(input)));
            child.wait_with_output()
        })?;
        let stderr = String::from_utf8_lossy_owned(output.stderr);
        Ok(Output { code: output.status.code(), stdout: output.stdout, stderr })
    }

    /// Files take the place of pipes, which a child of Git could keep open.
    fn wait(&mut self, timeout: Duration) -> io::Result<Option<Output>> {
        let [mut stdin, mut stdout, mut stderr] =
            [tempfile::tempfile()?, tempfile::tempfile()?, tempfile::tempfile()?];
        stdin.write_all(&self.input).and_then(|()| stdin.rewind())?;
        self.command
            .stdin(Stdio::from(stdin))
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?);
        let (mut child, began) = (self.command.spawn()?, Instant::now());
        let status = loop {
            match child.try_wait()? {
                Some(status) => break status,
                None if began.elapsed() >= timeout => {
                    return child.kill().and_then(|()| child.wait()).map(|_| None);
                }
                None => std::thread::sleep(
                    (began.elapsed() / 8).clamp(Duration::from_millis(1), POLL_PERIOD_MAX),
                ),
            }
        };
        let (mut out, mut error) = (Vec::new(), Vec::new());
        stdout.rewind().and_then(|()| stdout.read_to_end(&mut out))?;
        stderr.rewind().and_then(|()| stderr.take(ERROR_BYTES_MAX).read_to_end(&mut error))?;
        Ok(Some(Output {
            code: status.code(),
            stdout: out,
            stderr: String::from_utf8_lossy_owned(error),
        }))
    }

    /// Returns its output. The failure of any other exit code than 0 has Git's own message.
    pub fn bytes(self) -> Result<Vec<u8>, Failure> {
        let (name, output) = (self.name, self.output()?);
        if output.code == Some(0) { Ok(output.stdout) } else { Err(output.failure(name)) }
    }

    pub fn text(self) -> Result<String, Failure> {
        Ok(String::from_utf8_lossy(&self.bytes()?).trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Returns the items of an output in which each ends with a NUL.
    pub fn items(self) -> Result<Vec<String>, Failure> {
        Ok(self.text()?.split_terminator('\0').map(str::to_owned).collect())
    }
}

impl Output {
    pub fn failure(&self, name: &str) -> Failure {
        Failure {
            rendered: Some(self.stderr.clone()),
            ..Failure::new(Exit::Conflict, format!("`git {name}` failed"))
        }
    }
}
