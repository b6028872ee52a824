//! A closed-loop load generator: each simulated player sends an action and waits for the reply.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The triggers that players cycle through.
const ACTIONS: [&str; 6] =
    ["player_join", "dig", "chest_open", "monster_kill", "treasure_found", "boss_kill"];

/// A load generator for the example server.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "hunt-players")]
pub struct Load {
    /// Server address
    #[arg(long, default_value = "127.0.0.1:7777")]
    pub server: SocketAddr,
    /// Number of concurrent players
    #[arg(long, default_value_t = 200)]
    pub players: usize,
    /// Duration of the run, in seconds
    #[arg(long, default_value_t = 10)]
    pub seconds: u64,
}

#[derive(Debug, Default)]
pub struct Stats {
    /// Reply latencies, in ascending order.
    pub latencies: Vec<Duration>,
    /// Replies with loot or coins.
    pub rewards: usize,
    /// Replies that report an error.
    pub errors: usize,
    /// Fleet-wide announcements, counted once per receiving player.
    pub announcements: usize,
}

impl Stats {
    #[must_use]
    pub fn percentile(&self, percent: usize) -> Duration {
        let at = (self.latencies.len() * percent / 100).min(self.latencies.len().saturating_sub(1));
        self.latencies.get(at).copied().unwrap_or_default()
    }
}

/// Runs the load test.
///
/// # Errors
/// If a player cannot connect or is disconnected.
pub async fn play(load: &Load) -> Result<Stats> {
    let deadline = Instant::now() + Duration::from_secs(load.seconds);
    let players =
        (0..load.players).map(|player| tokio::spawn(simulate(load.server, player, deadline)));
    let mut all = Stats::default();
    for player in players.collect::<Vec<_>>() {
        let stats = player.await??;
        all.latencies.extend(stats.latencies);
        all.rewards += stats.rewards;
        all.errors += stats.errors;
        all.announcements += stats.announcements;
    }
    all.latencies.sort_unstable();
    Ok(all)
}

async fn simulate(server: SocketAddr, player: usize, deadline: Instant) -> Result<Stats> {
    let stream = TcpStream::connect(server).await.with_context(|| format!("server {server}"))?;
    stream.set_nodelay(true)?;
    let (read, mut write) = stream.into_split();
    let (mut lines, mut stats) = (BufReader::new(read).lines(), Stats::default());
    for action in ACTIONS.iter().cycle().skip(player) {
        if Instant::now() >= deadline {
            break;
        }
        act(action, &mut write, &mut lines, &mut stats).await?;
    }
    Ok(stats)
}

async fn act(
    action: &str,
    write: &mut OwnedWriteHalf,
    lines: &mut Lines<BufReader<OwnedReadHalf>>,
    stats: &mut Stats,
) -> Result<()> {
    let start = Instant::now();
    write.write_all(format!("{action}\n").as_bytes()).await?;
    loop {
        let line = lines.next_line().await?.context("the server closed the connection")?;
        let Some(reply) = line.strip_prefix('=') else {
            ensure!(line.starts_with('*'), "unexpected line {line:?}");
            stats.announcements += 1;
            continue;
        };
        stats.latencies.push(start.elapsed());
        stats.errors += usize::from(reply.starts_with(" nothing"));
        stats.rewards += usize::from(reply.contains(['*', '+']));
        return Ok(());
    }
}
