//! Signals for child processes, without the `kill` program, which minimal systems lack.

use std::io;

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

/// Sends `signal` to the process with this id.
///
/// # Errors
/// If there is no such process, or it belongs to another user.
pub fn send(process: u32, signal: Signal) -> io::Result<()> {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw);
    Ok(kill_process(process.ok_or(io::ErrorKind::InvalidInput)?, signal)?)
}
