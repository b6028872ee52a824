//! The Unix sockets on which games that evaluate in process send their [reports](cairn_sdk::report).
//!
//! A game that can read a channel's files can reach the socket beside them. Games are not trusted: a
//! malformed frame closes its connection, and the number of connections, their memory and their CPU time are
//! limited.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_runtime::live::{ChannelUsage, Game, LiveTable, Presence, UnservedGame};
use cairn_sdk::report::{BODY_BYTES_MAX, Report};
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::games::Listener;

/// Maximum number of connections per socket. Further games wait in the listen backlog.
const CONNECTIONS_MAX: usize = 512;
/// Timeout for receiving the rest of a frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// Assumed cost of reading a frame.
const FRAME_COST: Duration = Duration::from_micros(20);
/// After this much work, all connections pause for [`PAUSE_FACTOR`] times as long.
const WORK_MAX: Duration = Duration::from_millis(2);
const PAUSE_FACTOR: u32 = 9;

/// A bound socket. Dropping it removes its file.
pub(crate) struct Socket {
    pub(crate) listener: Listener,
    pub(crate) path: PathBuf,
    /// Whether it is in the `--games` directory.
    pub(crate) is_shared: bool,
}

/// The guards that list one connection's game.
struct Connection {
    is_shared: bool,
    presence: Option<Presence>,
    unserved: Option<UnservedGame>,
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The next start replaces a leftover socket file.
        let _ = fs::remove_file(&self.path);
    }
}

impl Socket {
    /// Reads reports for as long as the agent runs.
    pub(crate) async fn serve(mut self, live: Arc<LiveTable>) {
        // Both sockets together take one share of the descriptors.
        let connections_max = crate::descriptors::share(2 * CONNECTIONS_MAX) / 2;
        let (mut connections, busy_time) = (JoinSet::new(), Arc::new(Mutex::new(Duration::ZERO)));
        let mut has_warned = false;
        loop {
            let (stream, _) = tokio::select! {
                accepted = self.listener.accept(), if connections.len() < connections_max.max(1) => accepted,
                Some(_) = connections.join_next() => continue,
            };
            if connections.len() + 1 == connections_max && !std::mem::replace(&mut has_warned, true)
            {
                tracing::warn!(
                    limit = connections_max,
                    "too many readers report to this agent; gates will not see further ones, or their signals"
                );
            }
            let (live, busy_time) = (live.clone(), busy_time.clone());
            let mut game = Connection { is_shared: self.is_shared, presence: None, unserved: None };
            connections.spawn(async move {
                if let Err(error) = read(stream, &live, &busy_time, &mut game).await {
                    let kind = error.kind();
                    if !matches!(kind, ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) {
                        game.presence.iter().for_each(Presence::close);
                    }
                    tracing::debug!(%error, "a game's report connection ended");
                }
            });
        }
    }
}

async fn read(
    mut stream: UnixStream,
    live: &LiveTable,
    busy_time: &Mutex<Duration>,
    game: &mut Connection,
) -> io::Result<()> {
    loop {
        let length = stream.read_u32_le().await? as usize;
        if length > BODY_BYTES_MAX {
            return Err(io::Error::other(format!(
                "a frame of {length} bytes, limit {BODY_BYTES_MAX}"
            )));
        }
        let mut body = vec![0; length];
        tokio::time::timeout(FRAME_TIMEOUT, stream.read_exact(&mut body)).await??;
        throttled(busy_time, || {
            Report::decode(&body)
                .map(|report| report.map(|report| handle_report(report, live, game)))
        })
        .await?;
    }
}

fn handle_report(report: Report, table: &LiveTable, connection: &mut Connection) {
    let Connection { is_shared, presence, unserved } = connection;
    // A game may start with its own rules. It reports again when it switches to this node's.
    let Some(live) = table.load(&report.game.channel) else {
        *unserved = table.note_unserved(&report.game.channel);
        return;
    };
    if presence.is_none() {
        *presence = live.channel_usage().map(ChannelUsage::connect);
        presence.iter().for_each(|presence| presence.set_directory(*is_shared));
    }
    if let (Some(presence), game) = (presence, &report.game) {
        presence.describe(Game {
            process: Some(game.process),
            program: game.program.clone(),
            sdk: game.sdk.clone(),
            version: Some((game.digest, game.version.clone())),
        });
        presence.note_uses(&report.batch);
        if report.has_evaluations() {
            presence.note_evaluation();
        }
        if let Some(activity) = report.activity() {
            presence.set_pins(report.pins());
            presence.set_stalled(report.is_stalled());
            presence.report(activity);
        }
        // Last, because it ends a command's wait for this game.
        if let Some(loaded) = report.loaded() {
            presence.set_loaded(loaded);
        }
    }
    live.record_report(report);
}

/// Runs `work` under the CPU budget that all connections share. The lock is fair, so a flooding connection
/// delays each other one by at most one turn.
async fn throttled<T>(busy_time: &Mutex<Duration>, work: impl FnOnce() -> T) -> T {
    let mut busy_time = busy_time.lock().await;
    if *busy_time >= WORK_MAX {
        tokio::time::sleep(std::mem::take(&mut *busy_time).min(10 * WORK_MAX) * PAUSE_FACTOR).await;
    }
    let began = Instant::now();
    let done = work();
    *busy_time += began.elapsed() + FRAME_COST;
    done
}
