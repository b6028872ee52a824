//! `cairn keys secret`: shows the cluster secret and rotates it without downtime.

use std::path::PathBuf;

use cairn_cli::executor::runtime;
use cairn_cli::flags::NodeArgs;
use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_trust::directory::{self, ClusterSecrets};
use cairn_types::status::Status;
use cairn_types::suggest;
use serde::Serialize;

use super::secret_hosts::{Hosts, State};
use super::{Exit, Failure, Format};

const EXAMPLES: &str = "Examples:
  cairn keys secret keys/                         # list the secrets and the hosts that have them
  cairn keys secret keys/ --add                   # 1. add a secret; both are accepted
  cairn keys secret keys/ --present 7c1e09b2f4a8  # 2. present the new one; both are accepted
  cairn keys secret keys/ --remove-old            # 3. remove the old one

After each step, copy cluster.key to every machine. Agents reload it automatically. No agent loses
its peers, provided that each step reaches all machines before the next one starts. If an agent is
reachable, the output shows which hosts lack the new secret or do not present it yet.";

/// Show or rotate the cluster secret, which authenticates machines to each other
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct SecretArgs {
    /// Directory that contains cluster.key
    dir: PathBuf,
    /// Add a new secret, or create the first one
    #[arg(long, group = "step")]
    add: bool,
    /// Authenticate with the secret of this name; the others are still accepted
    #[arg(long, group = "step", value_name = "NAME")]
    present: Option<String>,
    /// Remove all secrets except the presented one
    #[arg(long, group = "step")]
    remove_old: bool,
    /// Proceed even if cluster.key is outdated, or the step removes a newer secret or disconnects hosts
    #[arg(long, requires = "step")]
    force: bool,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report {
    dir: String,
    /// Fingerprints of the secrets. Nodes authenticate with the first.
    secrets: Vec<String>,
    /// The progress of the newest secret; null if no agent of the fleet answered.
    hosts: Option<Hosts>,
    next: String,
}

pub(super) fn run(args: &SecretArgs, format: Format) -> Result<Exit, Failure> {
    let dir = args.dir.display().to_string();
    let opened = ClusterSecrets::open(&args.dir).map_err(|error| to_failure(&error))?;
    let status = opened.as_ref().map(|secrets| fleet_status(args, secrets)).transpose();
    // A rotation must also work offline.
    if let Err(failure) = &status {
        output::note(&format!("the hosts were not checked: {}", failure.message));
    }
    let fleet = status.as_ref().ok().and_then(Option::as_ref);
    let is_outdated = !args.force
        && fleet.zip(opened.as_ref()).is_some_and(|(fleet, own)| !shares_secret(fleet, own));
    let update = format!(
        "copy the current cluster.key from a host to {dir}; `cairn keys pull` does not fetch it"
    );
    if is_outdated {
        let message = format!("the fleet's agent has none of the secrets in {dir}");
        if args.add || args.present.is_some() || args.remove_old {
            return Err(Failure::new(Exit::Conflict, message)
                .hint(format!("{update}. If the agent's file is the outdated one, add --force")));
        }
        output::note(&format!("warning: {message}"));
    }
    let secrets = match opened {
        None if args.add => {
            ClusterSecrets::create(&args.dir).map_err(|error| to_failure(&error))?
        }
        None => {
            return Err(Failure::usage(format!("{dir} has no cluster.key"))
                .hint(format!("`cairn keys secret {dir} --add` creates one")));
        }
        Some(mut secrets) => {
            if args.remove_old && !args.force {
                check_removal(&secrets, fleet, &dir)?;
            }
            change(&mut secrets, args)?;
            secrets
        }
    };
    let (successor, secrets) = (secrets.successor(), secrets.fingerprints());
    let newest = successor.as_ref().unwrap_or(&secrets[0]);
    let hosts = fleet.map(|status| Hosts::of(status, newest));
    let copy = "copy cluster.key to every machine";
    let lagging = hosts.as_ref().and_then(|hosts| hosts.list(State::Presented));
    let next = match secrets.as_slice() {
        _ if is_outdated => format!("unless the agent's file is the outdated one, {update}"),
        [_] if args.remove_old => format!(
            "{copy}, and replace any join string from before the rotation: \
             cairn setup --reissue --keys {dir}"
        ),
        [_] if args.add => format!("{copy}; no further step is needed"),
        _ if successor.is_some() => {
            format!("{copy}; when all have it: cairn keys secret {dir} --present {newest}")
        }
        [_, _, ..] if args.present.is_some() => {
            format!("{copy}; when all have it: cairn keys secret {dir} --remove-old")
        }
        [_, _, ..] => {
            "a rotation is in progress: continue with --present NAME or --remove-old".to_owned()
        }
        _ => match lagging {
            Some(hosts) => {
                format!("copy cluster.key to the hosts that still accept another secret: {hosts}")
            }
            None => "a machine needs cluster.key to join; --add starts a rotation".to_owned(),
        },
    };
    match format {
        Format::Json => output::json(&Report { dir, secrets, hosts, next })?,
        Format::Table => {
            let state = |at| if at == 0 { "presented and accepted" } else { "accepted" };
            let rows = secrets.into_iter().enumerate();
            let rows: Vec<_> = rows.map(|(at, name)| vec![name, state(at).to_owned()]).collect();
            output::line(&output::table(&["SECRET", "STATE"], &rows));
            if let Some(hosts) = hosts {
                output::line(&format!("\n{}", hosts.lines().join("\n")));
            }
            output::note(&format!("next: {next}"));
        }
    }
    Ok(Exit::Ok)
}

fn fleet_status(args: &SecretArgs, secrets: &ClusterSecrets) -> Result<Status, Failure> {
    let client = args.node.admin_client(&args.dir)?;
    let status: Status = runtime()?.block_on(client.read("/v1/status"))?;
    if status.secrets.is_empty() {
        return Err(Failure::usage("the agent has no cluster.key"));
    }
    // The agent may belong to another fleet, such as that of `cairn dev`.
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    if keyring.cluster() != status.keys.cluster && !shares_secret(&status, secrets) {
        return Err(Failure::usage("the agent belongs to another fleet"));
    }
    Ok(status)
}

fn shares_secret(status: &Status, secrets: &ClusterSecrets) -> bool {
    secrets.fingerprints().iter().any(|name| status.secrets.contains(name))
}

/// Refuses a `--remove-old` that would remove the new secret, or disconnect a live host.
fn check_removal(
    secrets: &ClusterSecrets,
    fleet: Option<&Status>,
    dir: &str,
) -> Result<(), Failure> {
    let line = |name: &str, state| Hosts::of(fleet?, name).line(state);
    if let Some(new) = secrets.successor() {
        let hosts = line(&new, State::Missing).map(|line| format!("; {line}")).unwrap_or_default();
        let message = format!(
            "--remove-old would remove the new secret {new}, which is not presented yet{hosts}"
        );
        return Err(Failure::new(Exit::Conflict, message).hint(format!(
            "when every machine has cluster.key, run `cairn keys secret {dir} --present {new}`; \
             to abandon the rotation, add --force"
        )));
    }
    if let [presented, _, ..] = secrets.fingerprints().as_slice()
        && let Some(hosts) =
            line(presented, State::Missing).or_else(|| line(presented, State::Accepted))
    {
        let message = format!("--remove-old would disconnect hosts: {hosts}");
        return Err(Failure::new(Exit::Conflict, message)
            .hint("copy cluster.key to them and wait 30 s; to proceed without them, add --force"));
    }
    Ok(())
}

fn change(secrets: &mut ClusterSecrets, args: &SecretArgs) -> Result<(), Failure> {
    let changed = match &args.present {
        Some(name) => match secrets.make_primary(name) {
            Ok(false) => {
                let names = secrets.fingerprints();
                return Err(Failure::usage(format!("no secret is called `{name}`"))
                    .hint(suggest::hint(name, names.iter().map(String::as_str))));
            }
            presented => presented.map(|_| ()),
        },
        None if args.add => {
            if let Some(pending) = secrets.successor() {
                output::note(&format!(
                    "warning: the secret {pending} was already added and is not presented yet; \
                     adding another, so copy cluster.key again"
                ));
            }
            secrets.add()
        }
        None if args.remove_old => secrets.remove_old(),
        None => Ok(()),
    };
    changed.map_err(|error| to_failure(&error))
}
