//! `cairn rollout`: make a version live, on the whole channel at once or step by step.

use cairn_client::channel;
use cairn_control::command::{self, Change, Goal, Strategy};
use cairn_types::channels::{Channel, Proposed};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use super::operation::{Operation, Retry, author, warn_without_leader};
use super::step_args::StepArgs;
use super::{kill, rollback, rollout_status};
use crate::flags::{ChannelArgs, KeyArgs, NodeArgs, RecordArgs, actor, said};
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn rollout 1.4.2 --reason \"autumn event\"
  cairn rollout 1.4.2 --reason \"autumn event\" --steps 1%,10%,50%,100% --bake 5m --watch
  cairn rollout 1.4.2 --reason \"autumn event\" --steps zone=test,100% --manual
  cairn rollout status --watch
  cairn rollout promote --reason \"looks good\"";

/// Make a version live and wait until it is; step by step it stops and goes back by itself
#[derive(Debug, clap::Args)]
#[command(
    before_help = EXAMPLES,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    /// A published version
    #[arg(required = true)]
    version: Option<String>,
    /// Why, for the record
    #[arg(long, value_name = "TEXT", required = true, value_parser = said)]
    reason: Option<String>,
    /// Who, for the record; without it, $USER
    #[arg(long, env = "CAIRN_ACTOR", value_name = "NAME", value_parser = said)]
    actor: Option<String>,
    /// Release a version that was rolled back
    #[arg(long = "override")]
    overrides: bool,
    /// Follow all steps, however long they take; exit code 4 after a rollback, 5 when stalled, 7 when superseded
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    steps: StepArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    keys: KeyArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Show how the release in steps does
    #[command(before_help = "Examples:\n  cairn rollout status\n  cairn rollout status --watch")]
    Status(rollout_status::Args),
    /// Take the next step now
    #[command(before_help = "Examples:\n  cairn rollout promote --reason \"looks good\"
  cairn rollout promote --all --reason \"looks good\"")]
    Promote(PromoteArgs),
    /// Take no further step; it still goes back by itself
    #[command(before_help = "Example:\n  cairn rollout pause --reason \"weekend\"")]
    Pause(ActionArgs),
    /// Go on after a pause
    #[command(before_help = "Example:\n  cairn rollout resume --reason \"monday\"")]
    Resume(ActionArgs),
    /// Go back to the version that the other nodes are on
    #[command(before_help = "Example:\n  cairn rollout abort --reason \"drops too high\"")]
    Abort(ActionArgs),
    /// Take no new version on the channel; going back works
    #[command(before_help = "Example:\n  cairn rollout freeze --reason \"tournament\"")]
    Freeze(ActionArgs),
    /// Take new versions again
    #[command(before_help = "Example:\n  cairn rollout unfreeze --reason \"tournament is over\"")]
    Unfreeze(ActionArgs),
}

#[derive(Debug, clap::Args)]
struct PromoteArgs {
    /// All steps that are left, at once
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    action: ActionArgs,
}

#[derive(Debug, clap::Args)]
struct ActionArgs {
    #[command(flatten)]
    record: RecordArgs,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    keys: KeyArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Puts the next generation on record and waits until every node that is to serve it does.
///
/// # Errors
/// Exit code 4 when a node rejects it or it goes back, 5 when it takes too long, 7 when somebody was
/// first or the channel is frozen.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    match &args.action {
        None => release(args, format).await,
        Some(Action::Status(args)) => rollout_status::run(args, format).await,
        Some(Action::Promote(PromoteArgs { all, action })) => {
            let mut operation = action.open(format).await?;
            let wait = operation.wait();
            let (goal, change) =
                operation.record(Retry::Never, |now| command::promote(now, *all).map(Some)).await?;
            operation.announce(&goal, change.as_ref());
            wait.active(&goal).await
        }
        Some(Action::Abort(action)) => {
            let operation = action.open(format).await?;
            let baseline = command::abort(&operation.now)?;
            rollback::apply(operation, baseline, None, false).await
        }
        Some(Action::Pause(action)) => {
            action.set(format, Retry::Always, |now| command::pause(now, true)).await
        }
        Some(Action::Resume(action)) => {
            action.set(format, Retry::Never, |now| command::pause(now, false)).await
        }
        Some(Action::Freeze(action)) => {
            action.set(format, Retry::Always, |now| command::freeze(now, true)).await
        }
        Some(Action::Unfreeze(action)) => {
            action.set(format, Retry::Never, |now| command::freeze(now, false)).await
        }
    }
}

async fn release(args: &Args, format: Format) -> Result<Exit, Failure> {
    let (Some(wanted), Some(reason)) = (&args.version, &args.reason) else {
        return Err(Failure::usage("name a version and --reason"));
    };
    let pace = args.steps.pace(false)?;
    let author = author(actor(args.actor.as_deref()), reason);
    let named = args.channel.channel.as_deref();
    let mut operation = Operation::served(named, &args.keys, &args.node, author, format).await?;
    let client = operation.client.clone();
    let target = channel::published(&client, &operation.now.channel, wanted).await?;
    let (status, seed): (Status, u32) = (client.read("/v1/status").await?, channel::seed());
    let strategy = pace.map(|pace| Strategy { pace, status: &status, seed });
    let wait = operation.wait();
    let decide =
        |now: &Channel| command::release(now, target.clone(), strategy.clone(), args.overrides);
    let (goal, change) = operation.record(Retry::Never, decide).await?;
    warn_without_leader(change.as_ref(), &status);
    let before = &operation.now;
    if let (Some(_), Some(version)) = (&before.rollout, &before.version)
        && before.digest != Some(goal.digest)
    {
        output::note(&format!("warning: this ends the staged rollout of {version}"));
    }
    operation.announce(&goal, change.as_ref());
    let exit = match args.watch && goal.is_staged {
        true => rollout_status::follow(&client, &goal, args.node.timeout, format).await?,
        false => wait.active(&goal).await?,
    };
    kill::warn_unmatched(&client, &goal.channel).await;
    Ok(exit)
}

impl ActionArgs {
    async fn open(&self, format: Format) -> Result<Operation<'_>, Failure> {
        let author = author(self.record.actor(), &self.record.reason);
        Operation::served(self.channel.channel.as_deref(), &self.keys, &self.node, author, format)
            .await
    }

    /// Records a change that no node has to activate.
    async fn set(
        &self,
        format: Format,
        retry: Retry,
        decide: impl Fn(&Channel) -> Result<Change, Failure>,
    ) -> Result<Exit, Failure> {
        let (goal, change) =
            self.open(format).await?.record(retry, |now| decide(now).map(Some)).await?;
        let Goal { channel, generation, .. } = goal;
        match format {
            Format::Json => output::json(&Proposed { channel, generation })?,
            Format::Table => {
                let verb = change.map_or("", |change| change.writer.trim_start_matches("cli "));
                output::line(&format!("{channel}: {verb}, generation {generation}"));
            }
        }
        Ok(Exit::Ok)
    }
}
