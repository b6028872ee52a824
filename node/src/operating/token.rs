//! `cairn token`: what opens an agent's API to another machine.

use std::time::{Duration, SystemTime};

use cairn_client::{directive, keys};
use cairn_ruleset::trust::Role;
use cairn_trust::directory;
use cairn_trust::token::{self, TTL_MAX, TokenRole};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use crate::flags::KeyArgs;
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  export CAIRN_TOKEN=$(cairn token --keys keys/)           read for an hour
  cairn token --keys keys/ --role publisher --ttl 8h       publish events and versions, too";

/// Make a token for the API of agents on other machines
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// What it lets its holder do
    #[arg(long, value_enum, default_value_t = TokenRole::Reader)]
    role: TokenRole,
    /// How long it is good for; at most 24h
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = ttl)]
    ttl: Duration,
    #[command(flatten)]
    keys: KeyArgs,
}

#[derive(Serialize)]
struct Made {
    token: String,
    role: TokenRole,
    cluster: String,
    ttl_s: u64,
}

/// Prints it.
///
/// # Errors
/// Exit code 2 without an operator's key.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let dir = directive::key_dir(args.keys.path())?;
    let key = directory::secret(&dir, Role::Operator).map_err(|error| keys::failed(&error))?;
    let trusted = directory::open_with(&dir, None).map_err(|error| keys::failed(&error))?;
    let cluster = trusted.cluster();
    let token = token::issue(&key, &cluster, args.role, args.ttl, SystemTime::now());
    match format {
        Format::Json => output::json(&Made {
            token,
            role: args.role,
            cluster: cluster.to_string(),
            ttl_s: args.ttl.as_secs(),
        })?,
        Format::Table => output::line(&token),
    }
    Ok(Exit::Ok)
}

fn ttl(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        ttl if ttl > TTL_MAX => Err(format!("{text} is more than 24h, the limit")),
        ttl if ttl < Duration::from_secs(1) => Err("a token lasts a second at least".to_owned()),
        ttl => Ok(ttl),
    }
}
