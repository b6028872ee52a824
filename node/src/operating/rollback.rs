//! `cairn rollback`: records a new generation that names an earlier version. Nothing is downloaded.

use cairn_client::channel;
use cairn_control::command::{self, Strategy};
use cairn_gossip::{BundleRef, Pace};
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use super::operation::{Operation, Retry, author, warn_without_leader};
use super::step_args::StepArgs;
use crate::authoring::plan;
use crate::authoring::version::Version;
use crate::flags::{ChannelArgs, KeyArgs, NodeArgs, RecordArgs};
use crate::output::Format;

const EXAMPLES: &str = "Examples:
  # roll back to the previous version
  cairn rollback --reason \"drops too high\"
  # roll back to a specific version
  cairn rollback --reason \"drops too high\" --to 1.4.0
  # dry run: show what would change
  cairn rollback --reason \"drops too high\" --plan
  # roll back in stages
  cairn rollback --reason \"drops too high\" --staged --bake 1m
  # roll back while etcd is down; this freezes the channel
  cairn rollback --reason \"drops too high\" --break-glass";

/// Roll back to an earlier version and quarantine the current one
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, mut_arg("reason", |reason| {
    // A plan puts nothing on record.
    reason.required(false).required_unless_present("plan").default_value_if("plan", "true", "plan")
}))]
pub struct Args {
    /// Version to roll back to [default: the previous version that is not quarantined]
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    /// Dry run: show the target version and what would change
    #[arg(long)]
    plan: bool,
    /// Roll back in stages, like a staged rollout
    #[arg(long)]
    staged: bool,
    #[command(flatten)]
    steps: StepArgs,
    /// Emergency rollback through gossip, bypassing an unreachable coordinator; freezes the channel
    #[arg(long)]
    break_glass: bool,
    #[command(flatten)]
    record: RecordArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    keys: KeyArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Puts the old version on record as the next generation and waits until it is active.
///
/// # Errors
/// As `rollout`; exit code 2 when there is nothing to go back to.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let pace = args.steps.pace(args.staged)?;
    let author = author(args.record.actor(), &args.record.reason);
    let named = args.channel.channel.as_deref();
    let operation = Operation::served(named, &args.keys, &args.node, author, format).await?;
    let (client, now) = (&operation.client, &operation.now);
    let target = match &args.to {
        Some(version) => channel::version(client, now, version).await?,
        None => command::previous(now)?,
    };
    if !args.plan {
        return apply(operation, target, pace, args.break_glass).await;
    }
    let live = now
        .versions
        .first()
        .ok_or_else(|| Failure::usage(format!("{} has no version to compare with", now.channel)))?;
    let (old, new) = (Version::held(client, live).await?, Version::held(client, &target).await?);
    plan::between(&old, &new, plan::instant(None)?, false, format)?;
    Ok(Exit::Ok)
}

/// Records the rollback to `target` and waits for the nodes.
pub(super) async fn apply(
    mut operation: Operation<'_>,
    target: BundleRef,
    pace: Option<Pace>,
    break_glass: bool,
) -> Result<Exit, Failure> {
    let status: Status = operation.client.read("/v1/status").await?;
    let strategy = pace.map(|pace| Strategy { pace, status: &status, seed: channel::seed() });
    let wait = operation.wait();
    let decide =
        |now: &Channel| command::rollback(now, target.clone(), strategy.clone(), break_glass);
    let (goal, change) = operation.record(Retry::AfterLeader, decide).await?;
    warn_without_leader(change.as_ref(), &status);
    match &change {
        None => operation.announce(&goal, None),
        Some(change) => {
            let from = operation.now.version.as_deref().unwrap_or("nothing");
            operation.note(&format!(
                "generation {} rolls back from {from} to {}",
                goal.generation, goal.version
            ));
            if change.break_glass && change.freeze == Some(true) {
                operation.note("the channel is now frozen; `cairn rollout unfreeze` unfreezes it");
            }
        }
    }
    let outcome = if break_glass {
        wait.active_without_coordinator(&goal).await
    } else {
        wait.active(&goal).await
    };
    outcome.map_err(|failure| match failure.exit {
        Exit::Timeout => failure.hint(format!(
            "the rollback is recorded and continues to propagate; `cairn rollback --to {}` waits again, \
             while a plain `cairn rollback` would go back one more version",
            goal.version
        )),
        _ => failure,
    })
}
