//! The treasure hunt's server. See `--help` for options.

use clap::Parser as _;

fn main() -> anyhow::Result<()> {
    let settings = hunt_server::Settings::parse();
    hunt_server::run(&settings, |address| println!("players connect to {address}"), stop_signal())
}

/// Completes at Ctrl-C, or at the SIGTERM with which a supervisor or an autoscaler stops a server.
async fn stop_signal() {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        if let Ok(mut terminate) = signal(SignalKind::terminate()) {
            tokio::select! {
                _ = terminate.recv() => return,
                Ok(()) = tokio::signal::ctrl_c() => return,
            }
        }
    }
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
