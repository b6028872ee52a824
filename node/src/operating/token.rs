//! `cairn token`: creates bearer tokens for remote access to an agent's API.

use std::path::Path;
use std::time::{Duration, SystemTime};

use cairn_cli::flags::KeyArgs;
use cairn_cli::output::{self, Format};
use cairn_client::address::Address;
use cairn_client::addresses::Addresses;
use cairn_client::{directive, keys};
use cairn_merkle::Digest;
use cairn_ruleset::trust::Role;
use cairn_trust::directory;
use cairn_trust::token::{self, TTL_MAX, TokenRole};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

const EXAMPLES: &str = "Examples:
  export CAIRN_TOKEN=$(cairn token --keys keys/)      # read access for one hour
  cairn token --keys keys/ --role publisher --ttl 8h  # also publish events and versions";

/// Create a bearer token for the API of remote agents, with your key's scope
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Role that the token grants
    #[arg(long, value_enum, default_value_t = TokenRole::Reader)]
    role: TokenRole,
    /// Lifetime of the token, at most 24h
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = ttl)]
    ttl: Duration,
    /// Address of a controller, whose fingerprint names the cluster if the key directory has no key list
    #[arg(long, env = "CAIRN_ADDR", value_name = "ADDRESS")]
    addr: Option<String>,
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
    let key = keys::signing_key(&dir, Role::Operator)?;
    let cluster = cluster(args, &dir)?;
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

/// Returns the cluster's id from the key list. A personal key directory has none, so the address must give it.
fn cluster(args: &Args, dir: &Path) -> Result<Digest, Failure> {
    let address = args.addr.as_deref().and_then(|text| text.parse::<Addresses>().ok());
    match (directory::open_with(dir, None), address.as_ref().map(Addresses::current)) {
        (Ok(trusted), _) => Ok(trusted.cluster()),
        (Err(error), _) if dir.join(directory::KEYS_LIST).exists() => Err(keys::to_failure(&error)),
        (Err(_), Some(Address::Controller { fingerprint, .. })) => Ok(*fingerprint),
        (Err(_), _) => Err(Failure::usage(format!("{} has no key list, so the cluster is unknown", dir.display()))
            .hint("give a controller's address with its fingerprint, by --addr or a context; `cairn keys show` prints it")),
    }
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
