//! Handles the console events that request a graceful shutdown on Windows.

use cairn_types::failure::Failure;
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};

/// Waits for Ctrl-C or Ctrl-Break.
#[derive(Debug)]
pub struct Stop(CtrlC, CtrlBreak);

impl Stop {
    /// Handles these events, which then no longer terminate the process.
    pub fn install() -> Result<Stop, Failure> {
        let failed = |error| Failure::internal(format!("cannot install signal handlers: {error}"));
        Ok(Stop(ctrl_c().map_err(failed)?, ctrl_break().map_err(failed)?))
    }

    /// Completes at the first event.
    pub async fn requested(&mut self) {
        tokio::select! {
            _ = self.0.recv() => {}
            _ = self.1.recv() => {}
        }
    }
}

/// Resolves on Ctrl-C, which no longer terminates the process.
pub async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
