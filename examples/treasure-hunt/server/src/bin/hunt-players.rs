//! A load generator for the treasure hunt's server. See `--help` for options.

use clap::Parser as _;
use hunt_server::players::{Load, play};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let load = Load::parse();
    let stats = play(&load).await?;
    println!(
        "{} players, {} s: {:.0} replies per second, p50 {:.1} ms, p99 {:.1} ms",
        load.players,
        load.seconds,
        stats.latencies.len() as f64 / load.seconds.max(1) as f64,
        stats.percentile(50).as_secs_f64() * 1_000.0,
        stats.percentile(99).as_secs_f64() * 1_000.0,
    );
    println!(
        "{} rewards, {} errors, {} announcements",
        stats.rewards, stats.errors, stats.announcements
    );
    Ok(())
}
