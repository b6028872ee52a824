//! `cairn token`: creates bearer tokens for remote access to an agent's API.

use std::time::{Duration, SystemTime};

use cairn_cli::flags::KeyArgs;
use cairn_cli::output::{self, Format};
use cairn_client::{directive, keys};
use cairn_ruleset::trust::Role;
use cairn_trust::directory;
use cairn_trust::token::{self, TTL_MAX, TokenError, TokenRole};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

const EXAMPLES: &str = "Examples:
  export CAIRN_TOKEN=$(cairn token --keys keys/)      # read access for one hour
  cairn token --keys keys/ --role publisher --ttl 8h  # also publish events and versions";

/// Create a bearer token for the API of remote agents
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Role that the token grants
    #[arg(long, value_enum, default_value_t = TokenRole::Reader)]
    role: TokenRole,
    /// Lifetime of the token, at most 24h
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = ttl)]
    ttl: Duration,
    #[command(flatten)]
    keys: KeyArgs,
}

#[derive(Serialize)]
struct IssuedToken {
    token: String,
    role: TokenRole,
    cluster: String,
    ttl_s: u64,
}

/// Issues and prints a token. Exit code 2 if the operator key is missing.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let dir = directive::key_dir(args.keys.path())?;
    let key = directory::secret(&dir, Role::Operator).map_err(|error| keys::to_failure(&error))?;
    let trusted = directory::open_with(&dir, None).map_err(|error| keys::to_failure(&error))?;
    let id = key.public().id();
    if trusted.rulesets(id).is_some() {
        return Err(Failure::usage(TokenError::Scoped { key: id.to_string() }.to_string())
            .hint("use an operator key that was added without --ruleset"));
    }
    let cluster = trusted.cluster();
    let token = token::issue(&key, &cluster, args.role, args.ttl, SystemTime::now());
    match format {
        Format::Json => output::json(&IssuedToken {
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
        ttl if ttl < Duration::from_secs(1) => {
            Err("a token must be valid for at least one second".to_owned())
        }
        ttl => Ok(ttl),
    }
}
