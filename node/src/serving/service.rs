//! A node under a supervisor: systemd's notification protocol, `sd_notify(3)`.
//!
//! Notifications are skipped when `NOTIFY_SOCKET` is not set.

use std::io;
#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram as StdDatagram};
use std::time::Duration;

use cairn_agent::agent::AgentHandle;
use tokio::net::UnixDatagram;
use tokio::signal::unix::Signal;

/// Timeout for sending a notification to a supervisor that is not reading its socket.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(5);
/// Watchdog timeout assumed if the supervisor sets none.
const DEFAULT_WATCHDOG: Duration = Duration::from_secs(60);
/// Maximum number of channels named in the status line. The rest are only counted.
const CHANNELS_SHOWN_MAX: usize = 3;

/// The service manager that started this process.
#[derive(Debug, Default)]
pub struct Supervisor {
    socket: Option<UnixDatagram>,
    /// Time without a ping after which the supervisor kills the process.
    watchdog: Option<Duration>,
}

impl Supervisor {
    /// Connects to `NOTIFY_SOCKET`, if set. Must be called within a Tokio runtime.
    pub fn from_env() -> Supervisor {
        let variable = |name| std::env::var(name).ok();
        let Some(address) = variable("NOTIFY_SOCKET").filter(|address| !address.is_empty()) else {
            return Supervisor::default();
        };
        let socket = match connect(&address) {
            Ok(socket) => socket,
            Err(error) => {
                tracing::warn!(address, %error, "NOTIFY_SOCKET cannot be reached");
                return Supervisor::default();
            }
        };
        // Child processes inherit the variables; `WATCHDOG_PID` identifies the watched process.
        let ours = variable("WATCHDOG_PID").is_none_or(|id| id == std::process::id().to_string());
        let limit = variable("WATCHDOG_USEC").and_then(|text| text.parse().ok());
        let watchdog = limit.filter(|usec| ours && *usec > 0).map(Duration::from_micros);
        Supervisor { socket: Some(socket), watchdog }
    }

    /// Reports that the node is listening and serving its last live versions.
    pub async fn ready(&self, agent: &AgentHandle) {
        self.notify(&format!("READY=1\nSTATUS={}", status_line(agent))).await;
    }

    pub async fn stopping(&self) {
        self.notify("STOPPING=1\nSTATUS=Stopping").await;
    }

    /// Sends status updates, and pings the watchdog while the agent's event loop responds. If the loop hangs,
    /// the pings stop and the supervisor restarts the process. Never returns.
    pub async fn keep_alive(&self, agent: &AgentHandle) {
        let mut changes = agent.live_changes();
        // The protocol recommends pinging at half the timeout.
        let period = self.watchdog.unwrap_or(DEFAULT_WATCHDOG) / 2;
        let mut pings = tokio::time::interval(period.max(Duration::from_millis(1)));
        let mut reported = String::new();
        while self.socket.is_some() {
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { break },
                _ = pings.tick() => match agent.readiness().await {
                    Ok(_) => self.notify("WATCHDOG=1").await,
                    Err(_) => break,
                },
            }
            let status = status_line(agent);
            if status != reported {
                self.notify(&format!("STATUS={status}")).await;
                reported = status;
            }
        }
        // There is no supervisor, or the agent has stopped, which the caller reports.
        std::future::pending().await
    }

    /// Runs `reload` on each SIGHUP, between `RELOADING=1` and `READY=1`. On error, logs it and keeps the
    /// previous settings. Never returns.
    pub async fn reload_on<E: std::fmt::Display>(
        &self,
        hangup: &mut Option<Signal>,
        agent: &AgentHandle,
        reload: impl AsyncFn() -> Result<(), E>,
    ) {
        let Some(hangup) = hangup else { return std::future::pending().await };
        while hangup.recv().await.is_some() {
            self.notify("RELOADING=1").await;
            let status = match reload().await {
                Ok(()) => status_line(agent),
                Err(error) => {
                    tracing::error!(%error, "nothing was reloaded");
                    let error = error.to_string().replace('\n', " ");
                    format!("Nothing was reloaded: {error}")
                }
            };
            self.notify(&format!("READY=1\nSTATUS={status}")).await;
        }
        std::future::pending().await
    }

    async fn notify(&self, message: &str) {
        let Some(socket) = &self.socket else { return };
        let sent = tokio::time::timeout(NOTIFY_TIMEOUT, socket.send(message.as_bytes())).await;
        let error = match sent {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("not read within {NOTIFY_TIMEOUT:?}"),
        };
        tracing::warn!(message, error, "cannot notify the supervisor");
    }
}

/// Connects to the notification socket. A leading `@` denotes the abstract namespace.
fn connect(address: &str) -> io::Result<UnixDatagram> {
    let address = match address.strip_prefix('@') {
        #[cfg(target_os = "linux")]
        Some(name) => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(address)?,
    };
    let socket = StdDatagram::unbound()?;
    socket.connect_addr(&address)?;
    socket.set_nonblocking(true)?;
    UnixDatagram::from_std(socket)
}

fn status_line(agent: &AgentHandle) -> String {
    let channels = agent.channels();
    let live = channels.iter().filter_map(|channel| {
        let live = agent.live(channel)?;
        Some(format!("{channel} {}", live.version()))
    });
    format_status(&live.collect::<Vec<_>>(), channels.len())
}

fn format_status(live: &[String], channel_count: usize) -> String {
    if channel_count == 0 {
        return "Running as a controller without a channel of its own".to_owned();
    }
    let pending = channel_count - live.len();
    let plural = |count| if count == 1 { "channel" } else { "channels" };
    if live.is_empty() {
        return format!("No version is live yet on {pending} {}", plural(pending));
    }
    let mut text = format!("Serving {}", live[..live.len().min(CHANNELS_SHOWN_MAX)].join(", "));
    if live.len() > CHANNELS_SHOWN_MAX {
        text.push_str(&format!(" and {} more", live.len() - CHANNELS_SHOWN_MAX));
    }
    if pending > 0 {
        text.push_str(&format!("; no version is live yet on {pending} {}", plural(pending)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_line_summarizes_live_and_pending_channels() {
        let check = |live: &[&str], count, expect: &str| {
            let live: Vec<String> = live.iter().map(|text| (*text).to_owned()).collect();
            assert_eq!(format_status(&live, count), expect);
        };
        check(&[], 1, "No version is live yet on 1 channel");
        check(&["a/b 1"], 1, "Serving a/b 1");
        check(&["a/b 1", "c/d 2"], 4, "Serving a/b 1, c/d 2; no version is live yet on 2 channels");
        check(&["a 1", "b 1", "c 1", "d 1", "e 1"], 5, "Serving a 1, b 1, c 1 and 2 more");
    }
}
