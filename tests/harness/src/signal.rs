//! Signals for child processes, without the `kill` program, which minimal systems lack.

use std::io;

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

pub fn send(process: u32, signal: Signal) -> io::Result<()> {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw);
    Ok(kill_process(process.ok_or(io::ErrorKind::InvalidInput)?, signal)?)
}
