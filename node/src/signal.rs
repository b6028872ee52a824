//! Handles the signals that request a graceful shutdown.

use std::io::IsTerminal as _;

use cairn_types::failure::Failure;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for SIGINT (Ctrl-C), SIGTERM (a supervisor) or SIGHUP (the terminal is gone). A SIGHUP that
/// was ignored when the process began stays so: `nohup` asks for that.
#[derive(Debug)]
pub struct Stop {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
}

impl Stop {
    /// Takes over these signals: from here on they no longer end the process by themselves.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn install() -> Result<Stop, Failure> {
        let taken = |kind| {
            signal(kind).map_err(|error| {
                Failure::internal(format!("cannot install signal handlers: {error}"))
            })
        };
        Ok(Stop {
            interrupt: taken(SignalKind::interrupt())?,
            terminate: taken(SignalKind::terminate())?,
            hangup: if ignores_hangup() { None } else { Some(taken(SignalKind::hangup())?) },
        })
    }

    /// SIGHUP, for a service that reads its files again then: it no longer asks to end. `None` where it
    /// is ignored, and in a terminal, where it says that the terminal is gone.
    pub fn take_hangup(&mut self) -> Option<Signal> {
        if std::io::stdin().is_terminal() { None } else { self.hangup.take() }
    }

    /// Completes at the first of them.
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

/// Whether whoever started this process had it ignore SIGHUP.
fn ignores_hangup() -> bool {
    std::fs::read_to_string("/proc/self/status").is_ok_and(|status| ignored(&status, 1))
}

/// Whether a signal is in the mask of ignored ones: see `proc_pid_status(5)`.
fn ignored(status: &str, signal: u32) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

#[cfg(test)]
mod tests {
    use super::ignored;

    #[test]
    fn the_mask_of_ignored_signals_is_read() {
        for (mask, expected) in [("0000000000000001", true), ("0000000000001006", false)] {
            let status = format!("Name:\tcairn\nSigBlk:\t0000000000000001\nSigIgn:\t{mask}\n");
            assert_eq!(ignored(&status, 1), expected, "{mask}");
        }
        assert!(!ignored("", 1));
    }
}
