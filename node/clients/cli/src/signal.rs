//! Handles the signals that request a graceful shutdown.

use std::io::IsTerminal as _;

use cairn_types::failure::Failure;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Listens for SIGINT, SIGTERM and SIGHUP. SIGHUP stays ignored if it was at startup, as under `nohup`.
#[derive(Debug)]
pub struct Stop {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl Stop {
    /// Installs the handlers, after which these signals no longer terminate the process.
    pub fn install() -> Result<Stop, Failure> {
        let listen = |kind| {
            signal(kind).map_err(|error| {
                Failure::internal(format!("cannot install signal handlers: {error}"))
            })
        };
        Ok(Stop {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            hangup: if ignores(SignalKind::hangup()) {
                None
            } else {
                Some(listen(SignalKind::hangup())?)
            },
        })
    }

    /// Takes SIGHUP for use as a reload signal, so that it no longer requests shutdown. Returns `None` if
    /// SIGHUP is ignored, or on a terminal, where it means that the terminal was closed.
    pub fn take_hangup(&mut self) -> Option<Signal> {
        if std::io::stdin().is_terminal() { None } else { self.hangup.take() }
    }

    /// Resolves on the first shutdown signal.
    pub async fn requested(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = hangup => {}
        }
    }
}

/// Resolves on Ctrl-C, which no longer terminates the process. Never resolves in a script's background job, which
/// ignores it.
pub async fn interrupted() {
    if ignores(SignalKind::interrupt()) || tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}

/// Returns whether this process inherited a signal as ignored.
fn ignores(signal: SignalKind) -> bool {
    let number = signal.as_raw_value().unsigned_abs();
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| is_ignored(&status, number))
}

/// Returns whether `signal` is in the `SigIgn` mask; see `proc_pid_status(5)`.
fn is_ignored(status: &str, signal: u32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::is_ignored;

    #[test]
    fn parses_the_ignored_signal_mask() {
        for (mask, expected) in [("0000000000000001", true), ("0000000000001006", false)] {
            let status = format!("Name:\tcairn\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\n");
            assert_eq!(is_ignored(&status, 1), expected, "{mask}");
        }
        assert!(!is_ignored("", 1));
    }
}
