//! `cairn join`: configures an agent from a join string, and checks that the fleet accepts it.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_agent::link::{self, LinkError};
use cairn_cli::output::{self, Format};
use cairn_gossip::Address;
use cairn_trust::join::{JoinString, PREFIX};
use cairn_trust::tls::{CredentialFiles, Credentials};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use futures::stream::{FuturesUnordered, StreamExt as _};
use zeroize::Zeroizing;

use super::host::{self, Host};
use super::{Report, conflict, files, given_or};
use crate::serving::agent;

const EXAMPLES: &str = "Examples:
  cairn join cairn.join                      # the file that `cairn setup` wrote
  ssh host-1 cat cairn.join | cairn join     # from standard input
  cairn join --label canary --timeout 10m    # from CAIRN_JOIN; wait for the controller

Safe to repeat: existing keys and settings stay, except for seeds that do not answer while those of
the join string do. Exit code 6 means that the host is configured but no seed answered; 7, that
nothing was written because of a conflict or a refusal.";

const VARIABLE: &str = "CAIRN_JOIN";
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PERIOD: Duration = Duration::from_millis(500);

/// Configure this host as an agent from a join string, and check its connection
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
#[group(skip)]
pub struct Args {
    /// File with the join string, or - for standard input [default: the string in CAIRN_JOIN, or else standard
    /// input]
    file: Option<PathBuf>,
    /// Channels to serve (repeatable or comma-separated) [default: those in the join string]
    #[arg(long, value_name = "CHANNEL", value_delimiter = ',')]
    channel: Vec<String>,
    /// Seed nodes (repeatable or comma-separated) [default: those in the join string]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    seed: Vec<Address>,
    /// Time to wait for a seed to answer
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    timeout: Duration,
    /// Do not contact the fleet, as when building a machine image
    #[arg(long, conflicts_with = "timeout")]
    no_check: bool,
    #[command(flatten)]
    host: host::Args,
}

/// # Errors
/// Exit code 2 for invalid input, 6 if no seed answers, 7 for a conflict or a refusal.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let mut join = read(args.file.as_deref())?;
    let mut host = Host::open(&args.host, &args.channel)?;
    host.check(join.fleet, Some(&join.keyring))?;
    let issued = given_or(&args.seed, join.seeds.clone());
    add_settings(&mut host, args, &mut join)?;
    let mut warnings = Vec::new();
    if !args.no_check && has_moved(&host, &join, &issued).await {
        let (old, new) = (list(&join.seeds), list(&issued));
        host.settings.replace("seeds", &new)?;
        warnings.push(format!("{old} does not answer, so `seeds` is now {new}; restart the agent"));
        join.seeds = issued;
    }
    let reached = match args.no_check {
        true => Ok(None),
        false => reach(&host, &join, &join.seeds, args.timeout).await.map(Some),
    };
    // The controller may start later, and the agent then finds it unaided.
    match &reached {
        Err(failure) if failure.exit != Exit::Unreachable => return Err(failure.clone()),
        _ => warnings.extend(host.install(&join, &join.cluster_key, None)?),
    }
    let added = host.settings.added_lines();
    let (next, settings) = (vec![host.start_step()], Some(host.settings.path));
    Report { reached: reached?, settings, added, warnings, next, ..Report::of(&join) }.print(format)
}

fn read(file: Option<&Path>) -> Result<JoinString, Failure> {
    let sources = format!("pass it in a file, on standard input or in {VARIABLE}");
    let variable = std::env::var_os(VARIABLE).filter(|value| !value.is_empty());
    let (source, text) = match (file, variable) {
        (Some(path), _) if path.to_string_lossy().contains(PREFIX) && !path.exists() => {
            let message =
                "a join string is not accepted as an argument, which other users can read";
            return Err(Failure::usage(message).hint(sources));
        }
        (Some(path), _) if path != Path::new("-") => {
            (path, File::open(path).and_then(files::read_bounded))
        }
        (None, Some(value)) => (Path::new(VARIABLE), Ok(value.to_string_lossy().into_owned())),
        (None, None) if io::stdin().is_terminal() => {
            return Err(Failure::usage("the join string is missing").hint(sources));
        }
        _ => (Path::new("standard input"), files::read_bounded(io::stdin())),
    };
    let text = Zeroizing::new(text.map_err(|error| files::failure("read", source, &error))?);
    JoinString::decode(&text).map_err(|error| {
        Failure::usage(format!("{}: {error}", source.display())).hint(error.hint())
    })
}

/// Adds and validates an agent's settings, and gives `join` the seeds and channels that are in effect.
fn add_settings(host: &mut Host, args: &Args, join: &mut JoinString) -> Result<(), Failure> {
    let file = &mut host.settings;
    if file.is_controller() {
        return Err(conflict(format!("{} configures a controller", file.path.display())).hint(
            "run `cairn join` on the other hosts, or remove `embedded` and `etcd_endpoints`",
        ));
    }
    file.require("seeds", &list(&args.seed))?;
    file.default_to("seeds", &list(&join.seeds))?;
    // Instances name their own channels.
    if file.values("instances").is_empty() {
        file.default_to("channels", &join.channels.join(","))?;
        if file.values("channels").is_empty() {
            return Err(Failure::usage("this host has no channel to serve")
                .hint("pass --channel RULESET/NAME"));
        }
        agent::check_channels(file.values("channels"))?;
    }
    join.channels = file.values("channels").to_vec();
    join.seeds = file.parse()?.0.seed;
    if join.seeds.is_empty() {
        let message = format!("`seeds` is empty in {}", file.path.display());
        return Err(conflict(message).hint("remove that line"));
    }
    let is_ipv6 = join.seeds.iter().filter_map(Address::socket_addr).any(|seed| seed.is_ipv6());
    host.enable_gossip(is_ipv6 || is_ipv6_only()).map(drop)
}

/// Returns whether an agent here would find an address to advertise only if it listened on IPv6.
fn is_ipv6_only() -> bool {
    let address = |any: IpAddr| cairn_agent::agent::host_address(SocketAddr::new(any, 1));
    address(Ipv4Addr::UNSPECIFIED.into()).is_err()
        && address(Ipv6Addr::UNSPECIFIED.into()).is_ok_and(|own| own.is_ipv6())
}

fn list(addresses: &[Address]) -> String {
    addresses.iter().map(Address::to_string).collect::<Vec<_>>().join(",")
}

/// Returns whether the fleet answers at `issued`, and none of the seeds in effect does.
async fn has_moved(host: &Host, join: &JoinString, issued: &[Address]) -> bool {
    let is_silent = |failure: Failure| failure.exit == Exit::Unreachable;
    !issued.is_empty()
        && issued != join.seeds
        && reach(host, join, &join.seeds, ATTEMPT_TIMEOUT).await.is_err_and(is_silent)
        && reach(host, join, issued, ATTEMPT_TIMEOUT).await.is_ok()
}

/// Dials all `seeds` until one completes the handshake, and returns its name.
async fn reach(
    host: &Host,
    join: &JoinString,
    seeds: &[Address],
    timeout: Duration,
) -> Result<String, Failure> {
    let (credentials, refusal_hint) = credentials(host, join)?;
    let (credentials, cluster) = (&*credentials, join.keyring.cluster());
    let limit = timeout.clamp(RETRY_PERIOD, ATTEMPT_TIMEOUT);
    let (started, mut has_waited) = (Instant::now(), false);
    loop {
        let attempts = seeds.iter().map(|seed| async move {
            (seed, link::probe(seed, credentials, cluster, limit).await)
        });
        let mut attempts: FuturesUnordered<_> = attempts.collect();
        let (mut refused, mut silent) = (Vec::new(), Vec::new());
        while let Some((seed, result)) = attempts.next().await {
            match result {
                // Members announce their fleet only after its first release.
                Ok(hello) => match hello.fleet.filter(|fleet| *fleet != join.fleet) {
                    None => return Ok(hello.name),
                    Some(other) => refused.push(format!("{seed} belongs to fleet {other}")),
                },
                Err(error) if is_refusal(&error) => refused.push(format!("{seed}: {error}")),
                Err(error) => silent.push(format!("{seed}: {error}")),
            }
        }
        let is_overdue = started.elapsed() >= timeout;
        if !refused.is_empty() && (silent.is_empty() || is_overdue) {
            let message = format!("cannot join fleet {}: {}", join.fleet, refused.join("; "));
            return Err(conflict(message).hint(refusal_hint));
        }
        let (timeout, reasons) = (duration::format_exact(timeout), silent.join("; "));
        if is_overdue {
            let message = format!("no seed answered within {timeout}: {reasons}");
            return Err(Failure::new(Exit::Unreachable, message).hint(format!(
                "this host is configured, and its agent will join once a seed answers. Check the \
                 controller, the firewall, and `seeds` in {}",
                host.settings.path.display()
            )));
        }
        if !std::mem::replace(&mut has_waited, true) {
            output::note(&format!("waiting up to {timeout} for a seed: {reasons}"));
        }
        tokio::time::sleep(RETRY_PERIOD).await;
    }
}

fn is_refusal(error: &LinkError) -> bool {
    error.fault().is_some() && !matches!(error, LinkError::Timeout { .. })
}

/// Returns the credentials that the agent will use, and the hint for their refusal.
fn credentials(host: &Host, join: &JoinString) -> Result<(Arc<Credentials>, String), Failure> {
    let mut hint = "nothing was changed. Check the seeds; after a rotation, get a new join string \
                    with `cairn setup --reissue`"
        .to_owned();
    let offered = files::temporary(&join.cluster_key)?;
    let mut secret = host.cluster_key_file();
    if secret.exists() {
        hint.push_str(&format!(", and delete {}", secret.display()));
    } else {
        secret = offered.path().to_owned();
    }
    Credentials::open(CredentialFiles { secret, pki: None, cluster: join.keyring.cluster() })
        .map(|credentials| (credentials, hint))
        .map_err(|error| Failure::usage(error.to_string()).hint(error.hint()))
}
