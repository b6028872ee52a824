//! Runs the `--commit` command.

use std::io::{self, Read as _, Seek as _};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use cairn_types::failure::Failure;
use tokio::process::Command;

/// The shell is killed after this time.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Further output of a failed command is not shown.
const OUTPUT_BYTES_MAX: u64 = 8 << 10;
const SHELL: [&str; 2] = if cfg!(windows) { ["powershell", "-Command"] } else { ["/bin/sh", "-c"] };

/// Runs `command` in `folder` for each file, and stops at the first failure.
pub(super) async fn run(
    command: &str,
    folder: &Path,
    files: &[&str],
    message: &str,
) -> Result<(), Failure> {
    for (index, file) in files.iter().enumerate() {
        let hint = format!("commit {} by hand", files[index..].join(", "));
        run_once(command, folder, file, message).await.map_err(|failure| failure.hint(hint))?;
    }
    Ok(())
}

/// The file and the message are passed in the environment, never as shell text.
async fn run_once(command: &str, folder: &Path, file: &str, message: &str) -> Result<(), Failure> {
    let failed = |reason: String| Failure::internal(format!("the commit command failed: {reason}"));
    let io_failed = |error: io::Error| failed(error.to_string());
    let mut log = tempfile::tempfile().map_err(io_failed)?;
    let mut shell = Command::new(SHELL[0]);
    shell.args([SHELL[1], command]).current_dir(folder).kill_on_drop(true).stdin(Stdio::null());
    shell.env("CAIRN_FILE", file).env("CAIRN_MESSAGE", message);
    shell.stdout(log.try_clone().map_err(io_failed)?).stderr(log.try_clone().map_err(io_failed)?);
    let reason = match tokio::time::timeout(TIMEOUT, shell.status()).await {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(status) => status.map_err(io_failed)?.to_string(),
        Err(_) => format!("it did not finish in {} s", TIMEOUT.as_secs()),
    };
    let mut output = Vec::new();
    log.rewind()
        .and_then(|()| log.take(OUTPUT_BYTES_MAX).read_to_end(&mut output))
        .map_err(io_failed)?;
    Err(Failure { rendered: Some(String::from_utf8_lossy_owned(output)), ..failed(reason) })
}
