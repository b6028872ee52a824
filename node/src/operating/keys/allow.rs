//! `cairn keys allow`: signs the policy that limits what a bridge may release.

use std::fs;
use std::path::PathBuf;

use cairn_cli::output;
use cairn_client::keys::to_failure;
use cairn_gossip::Policy;
use cairn_gossip::policy::POLICY_FORMAT;
use cairn_ruleset::trust::{KeyEntry, Role};
use cairn_trust::{directory, identity};
use serde::Serialize;

use super::list::resolve;
use super::{Exit, Failure, Format};
use crate::operating::step_args::StepArgs;

const EXAMPLES: &str = "Examples:
  # allow one channel
  cairn keys allow keys/ bridge --channel treasure_hunt/prod --out bridge/bridge.policy
  # allow staged rollouts of one publisher's versions on all channels of a rule set
  cairn keys allow keys/ bridge --channel 'treasure_hunt/*' --publisher ci \\
      --steps 1%,10%,100% --bake 10m --out bridge/bridge.policy

A policy is valid while the keys of the bridge and the operator are in the key list. To withdraw
a permission, revoke the bridge's key and create a new one.";

/// Sign a policy that limits what a bridge may roll out; rollbacks are always allowed, other operator actions
/// never
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub(super) struct AllowArgs {
    /// Key directory that contains operator.key
    dir: PathBuf,
    /// Name or ID of the bridge's key, as added with `cairn keys add`
    key: String,
    /// Allowed channel, as RULESET/NAME or RULESET/* (repeatable)
    #[arg(long, value_name = "CHANNEL", required = true, value_delimiter = ',', value_parser = channel)]
    channel: Vec<String>,
    /// Allow only versions signed by the publisher key of this name (repeatable) [default: all publishers]
    #[arg(long, value_name = "NAME")]
    publisher: Vec<String>,
    /// Output file for the policy, next to bridge.key; an existing file is overwritten
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    steps: StepArgs,
}

#[derive(Serialize)]
struct Report<'a> {
    key: &'a str,
    channels: &'a [String],
    publishers: &'a [String],
    /// The required rollout steps for new versions. If absent, the bridge follows each object's spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    steps: Option<String>,
    file: String,
}

pub(super) fn run(args: &AllowArgs, format: Format) -> Result<Exit, Failure> {
    let keyring = directory::open_with(&args.dir, None).map_err(|error| to_failure(&error))?;
    let listed = |name: &str, role: Role, role_name: &str| -> Result<KeyEntry, Failure> {
        let entry = resolve(&keyring, name)?;
        let is_listed = keyring.list().entries.contains(&entry);
        if is_listed && entry.roles.contains(&role) {
            return Ok(entry);
        }
        let message = format!("the key of {} is not listed as a {role_name}'s", entry.name);
        Err(Failure::usage(message)
            .hint(format!("cairn keys add {} NAME --role {role_name}", args.dir.display())))
    };
    let bridge = listed(&args.key, Role::Bridge, "bridge")?;
    let publishers = args.publisher.iter().map(|name| listed(name, Role::Publisher, "publisher"));
    let publishers = publishers.collect::<Result<Vec<_>, _>>()?;
    let strategy = args.steps.strategy(false)?;
    let steps = strategy.as_ref().map(cairn_gossip::RolloutStrategy::format_steps);
    let policy = Policy {
        format: POLICY_FORMAT,
        key: bridge.key.to_bytes(),
        channels: args.channel.clone(),
        publishers: publishers.iter().map(|entry| entry.key.to_bytes()).collect(),
        strategy,
    };
    let operator =
        directory::secret(&args.dir, Role::Operator).map_err(|error| to_failure(&error))?;
    let signed = identity::sign_policy(&policy, &operator)
        .map_err(|fault| Failure::usage(fault.to_string()).hint("name fewer channels"))?;
    let bytes = postcard::to_vec(&signed)
        .map_err(|error| Failure::internal(format!("cannot encode the policy: {error}")))?;
    let file = args.out.display().to_string();
    fs::write(&args.out, bytes).map_err(|error| {
        Failure::usage(format!("cannot write {file}: {error}"))
            .hint("choose another file with --out")
    })?;
    match format {
        Format::Json => output::json(&Report {
            key: &bridge.name,
            channels: &args.channel,
            publishers: &args.publisher,
            steps,
            file,
        })?,
        Format::Table => {
            let by = match args.publisher.len() {
                0 => "all publishers".to_owned(),
                _ => args.publisher.join(" and "),
            };
            let through =
                steps.map(|steps| format!(", new ones through {steps}")).unwrap_or_default();
            let channels = args.channel.join(" and ");
            output::line(&format!(
                "{} may release versions of {by} on {channels}{through}",
                bridge.name
            ));
            output::note(&format!(
                "next: install {file} next to the bridge's key, as bridge.policy"
            ));
        }
    }
    Ok(Exit::Ok)
}

pub(super) fn channel(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        Some((ruleset, name))
            if !ruleset.is_empty() && !name.is_empty() && !name.contains('/') && ruleset != "*" =>
        {
            Ok(text.to_owned())
        }
        _ => Err("write RULESET/NAME, or RULESET/* for all channels of a rule set".to_owned()),
    }
}
