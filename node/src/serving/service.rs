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

/// How long a supervisor that reads nothing may hold up what we do.
const TELL_TIMEOUT: Duration = Duration::from_secs(5);
/// Stands for the limit of a supervisor that sets none.
const UNWATCHED: Duration = Duration::from_secs(60);
/// Channels that a status names; the rest is counted.
const CHANNELS_SHOWN_MAX: usize = 3;

/// Whoever started this process and wants to hear how it is.
#[derive(Debug, Default)]
pub struct Supervisor {
    socket: Option<UnixDatagram>,
    /// Silence after which it kills the process.
    watchdog: Option<Duration>,
}

impl Supervisor {
    /// The one that this process' environment names. Call it on a runtime.
    pub fn of_process() -> Supervisor {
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
        // The variables reach children too; the process id says whom they mean.
        let ours = variable("WATCHDOG_PID").is_none_or(|id| id == std::process::id().to_string());
        let limit = variable("WATCHDOG_USEC").and_then(|text| text.parse().ok());
        let watchdog = limit.filter(|usec| ours && *usec > 0).map(Duration::from_micros);
        Supervisor { socket: Some(socket), watchdog }
    }

    /// The node listens and serves what was live last.
    pub async fn ready(&self, agent: &AgentHandle) {
        self.tell(&format!("READY=1\nSTATUS={}", sentence(agent))).await;
    }

    /// The node begins to stop.
    pub async fn stopping(&self) {
        self.tell("STOPPING=1\nSTATUS=Stopping").await;
    }

    /// Says what is served whenever that changes, and that the agent lives for as long as its loop
    /// answers: a loop that hangs is silent, and the supervisor starts the process anew. Never ends.
    pub async fn attend(&self, agent: &AgentHandle) {
        let mut changes = agent.live_changes();
        // Half of the limit, as the protocol asks.
        let pause = self.watchdog.unwrap_or(UNWATCHED) / 2;
        let mut pings = tokio::time::interval(pause.max(Duration::from_millis(1)));
        let mut said = String::new();
        while self.socket.is_some() {
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { break },
                _ = pings.tick() => match agent.readiness().await {
                    Ok(_) => self.tell("WATCHDOG=1").await,
                    Err(_) => break,
                },
            }
            let now = sentence(agent);
            if now != said {
                self.tell(&format!("STATUS={now}")).await;
                said = now;
            }
        }
        // The agent is gone, and whoever waits for that says so; or nobody listens.
        std::future::pending().await
    }

    /// Runs `reload` at each SIGHUP, between the two messages that a supervisor waits for. What
    /// `reload` refuses is logged, and the node goes on with what it had. Never ends.
    pub async fn reload_on<E: std::fmt::Display>(
        &self,
        hangup: &mut Option<Signal>,
        agent: &AgentHandle,
        reload: impl AsyncFn() -> Result<(), E>,
    ) {
        let Some(hangup) = hangup else { return std::future::pending().await };
        while hangup.recv().await.is_some() {
            self.tell("RELOADING=1").await;
            let status = match reload().await {
                Ok(()) => sentence(agent),
                Err(error) => {
                    tracing::error!(%error, "nothing was reloaded");
                    let error = error.to_string().replace('\n', " ");
                    format!("Nothing was reloaded: {error}")
                }
            };
            self.tell(&format!("READY=1\nSTATUS={status}")).await;
        }
        std::future::pending().await
    }

    async fn tell(&self, message: &str) {
        let Some(socket) = &self.socket else { return };
        let sent = tokio::time::timeout(TELL_TIMEOUT, socket.send(message.as_bytes())).await;
        let error = match sent {
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("not read within {TELL_TIMEOUT:?}"),
        };
        tracing::warn!(message, error, "cannot notify the supervisor");
    }
}

/// An address that begins with `@` is a name without a file.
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

/// What the agent serves, in one line for people.
fn sentence(agent: &AgentHandle) -> String {
    let channels = agent.channels();
    let live = channels.iter().filter_map(|channel| {
        let live = agent.live(channel)?;
        Some(format!("{channel} {}", live.version()))
    });
    served(&live.collect::<Vec<_>>(), channels.len())
}

fn served(live: &[String], channel_count: usize) -> String {
    if channel_count == 0 {
        return "Running as a controller without a channel of its own".to_owned();
    }
    let silent = channel_count - live.len();
    let plural = |count| if count == 1 { "channel" } else { "channels" };
    if live.is_empty() {
        return format!("No version is live yet on {silent} {}", plural(silent));
    }
    let mut text = format!("Serving {}", live[..live.len().min(CHANNELS_SHOWN_MAX)].join(", "));
    if live.len() > CHANNELS_SHOWN_MAX {
        text.push_str(&format!(" and {} more", live.len() - CHANNELS_SHOWN_MAX));
    }
    if silent > 0 {
        text.push_str(&format!("; no version is live yet on {silent} {}", plural(silent)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_is_one_true_sentence() {
        let check = |live: &[&str], count, expect: &str| {
            let live: Vec<String> = live.iter().map(|text| (*text).to_owned()).collect();
            assert_eq!(served(&live, count), expect);
        };
        check(&[], 1, "No version is live yet on 1 channel");
        check(&["a/b 1"], 1, "Serving a/b 1");
        check(&["a/b 1", "c/d 2"], 4, "Serving a/b 1, c/d 2; no version is live yet on 2 channels");
        check(&["a 1", "b 1", "c 1", "d 1", "e 1"], 5, "Serving a 1, b 1, c 1 and 2 more");
    }
}
