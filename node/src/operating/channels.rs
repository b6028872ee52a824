//! `cairn channels`: list the channels of the cluster, and delete unused ones.

use cairn_cli::flags::{NodeArgs, RecordArgs};
use cairn_cli::output::{self, Format};
use cairn_control::command;
use cairn_types::channels::{Channel, Channels, Proposed};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::operation::{Operation, Retry, author};

const EXAMPLES: &str = "Examples:
  cairn channels                                     # list all channels of the cluster
  cairn channels delete hunt/pr-412 --reason merged  # delete a channel that no agent serves";

/// List the channels of the cluster, or delete an unused one
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Delete a channel that no live agent serves
    #[command(before_help = "Example:\n  cairn channels delete hunt/pr-412 --reason merged")]
    Delete(DeleteArgs),
}

#[derive(Debug, clap::Args)]
struct DeleteArgs {
    /// Channel to delete
    #[arg(value_name = "RULESET/NAME", value_parser = name)]
    name: String,
    #[command(flatten)]
    record: RecordArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Parses a channel name and escapes it for an API path.
fn name(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        Some((ruleset, name)) if !ruleset.is_empty() && !name.is_empty() => {
            Ok(format!("{}/{}", cairn_client::escape(ruleset), cairn_client::escape(name)))
        }
        _ => Err("write RULESET/NAME, as `cairn channels` lists it".to_owned()),
    }
}

/// Exit code 2 for an unknown channel, 7 for deleting one that a live agent serves.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    if let Some(Action::Delete(args)) = &args.action {
        return delete(args, format).await;
    }
    let client = args.node.client()?;
    cairn_client::channel::informed_status(&client).await?;
    let all: Channels = client.read("/v1/channels").await?;
    match format {
        Format::Json => output::json(&all)?,
        Format::Table if all.channels.is_empty() => output::line("no channel has a version yet"),
        Format::Table => {
            let rows: Vec<_> = all.channels.iter().map(row).collect();
            output::line(&output::table(&["CHANNEL", "GENERATION", "VERSION", "STATE"], &rows));
        }
    }
    Ok(Exit::Ok)
}

fn row(channel: &Channel) -> Vec<String> {
    let marks = [(channel.frozen, "frozen"), (channel.revoked, "signed by a revoked key")];
    let marks = marks.into_iter().filter(|(is_set, _)| *is_set).map(|(_, mark)| mark.to_owned());
    let state: Vec<String> =
        channel.rollout.iter().map(|rollout| rollout.step_label()).chain(marks).collect();
    let state = if state.is_empty() { "live".to_owned() } else { state.join(", ") };
    vec![
        channel.channel.clone(),
        channel.generation.to_string(),
        channel.version.clone().unwrap_or_default(),
        state,
    ]
}

async fn delete(args: &DeleteArgs, format: Format) -> Result<Exit, Failure> {
    let author = author(args.record.actor(), &args.record.reason);
    let mut operation = Operation::open(&args.name, &args.node, author, format).await?;
    let generation = match operation.current.deleted {
        true => operation.current.generation,
        false => operation.record(Retry::Never, command::delete).await?.0.generation,
    };
    let channel = operation.current.channel;
    match format {
        Format::Json => output::json(&Proposed { channel, generation })?,
        Format::Table => output::line(&format!("{channel} is deleted (generation {generation})")),
    }
    Ok(Exit::Ok)
}
