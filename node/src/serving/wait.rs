//! `cairn wait`: blocks until this host's games have rules, so that a game server can start after them.

use std::path::PathBuf;
use std::time::Duration;

use cairn_cli::output::{self, Format};
use cairn_ruleset::scope::Scope;
use cairn_sdk::{Error, Reader};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::with_sources;
use serde::Serialize;

const EXAMPLES: &str = "Example:
  # in an init container, or in ExecStartPre of a game server's unit
  cairn wait --games /run/cairn/games --channel treasure_hunt/prod

It opens the directory as the SDK does and needs no key. It also succeeds while the agent is down,
if the directory has the last live version.";

/// Wait until games on this host can read a channel's rules
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, after_help = "Exit codes: 0 rules are available, 5 timeout")]
pub struct Args {
    /// Directory that the games read: the agent's --games, or its state directory
    #[arg(long, env = "CAIRN_GAMES", value_name = "DIR", default_value = "/run/cairn/games")]
    games: PathBuf,
    /// Channel to wait for, as RULESET/NAME
    #[arg(long, env = "CAIRN_CHANNEL", value_name = "CHANNEL")]
    channel: String,
    /// Maximum time to wait
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    timeout: Duration,
}

#[derive(Serialize)]
struct Report<'a> {
    channel: &'a str,
    version: &'a str,
    generation: u64,
}

/// Waits, and prints the version.
///
/// # Errors
/// Exit code 5 after the timeout; 2 for an invalid channel, or a directory that other users can write to.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let Args { games, channel, timeout } = args;
    super::agent::check_channels(std::slice::from_ref(channel))?;
    let reader = Reader::open(games, channel).or_else(|error| {
        output::note(&format!("waiting for {channel}: {}", with_sources(&error)));
        Reader::open_within(games, channel, Scope::default(), *timeout)
    });
    let reader = reader.map_err(|error| match error {
        Error::Mode { .. } => Failure::usage(with_sources(&error)),
        _ => {
            let (waited, cause) = (duration::format_exact(*timeout), with_sources(&error));
            Failure::new(Exit::Timeout, format!("no rules after {waited}: {cause}")).hint(
                "check that this host's agent serves the channel and writes to this directory, \
                 and that a version was rolled out",
            )
        }
    })?;
    let live = reader.pin();
    reader.close();
    let report = Report { channel, version: &live.version, generation: live.generation };
    match format {
        Format::Json => output::json(&report)?,
        Format::Table => output::line(&format!("{channel}: {} is live", report.version)),
    }
    Ok(Exit::Ok)
}
