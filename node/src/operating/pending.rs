//! `cairn pending`: lists the published versions that a channel has never had.

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::{Client, channel, escape};
use cairn_control::command::pending::{Record, Unreleased, unreleased};
use cairn_ruleset::value::instant_text;
use cairn_types::channels::{Channel, Channels, History};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use cairn_types::versions::Versions;

/// List the published versions that were never released on a channel
#[derive(Debug, clap::Args)]
#[command(before_help = "Example:\n  cairn pending --channel hunt/prod")]
pub struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 6 if the agent or the coordinator is unreachable.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let (current, versions) = read(&client, args.channel.channel.as_deref()).await?;
    let Channel { channel, version: live, needs_approval, .. } = current;
    match format {
        Format::Json => output::json(&serde_json::json!({
            "channel": channel, "live": live, "needs_approval": needs_approval, "versions": versions
        }))?,
        Format::Table if versions.is_empty() => {
            output::line(&format!("{channel} has no unreleased version"))
        }
        Format::Table => {
            let rows: Vec<_> = versions.iter().map(row).collect();
            let head = ["VERSION", "PUBLISHED", "PUBLISHER", "REVISION", "OTHER CHANNELS"];
            output::line(&output::table(&head, &rows));
            if let Some(live) = live.as_deref().map(sanitize) {
                output::note(&format!(
                    "review one with `cairn history {live} VERSION` and `cairn preview VERSION`"
                ));
            }
            if needs_approval {
                output::note(&format!("on {channel}, a version's publisher cannot release it"));
            }
        }
    }
    Ok(Exit::Ok)
}

/// Returns a channel and its unreleased versions, newest first.
pub(super) async fn read(
    client: &Client,
    requested: Option<&str>,
) -> Result<(Channel, Vec<Unreleased>), Failure> {
    let name = channel::resolve(client, requested).await?;
    let published: Versions =
        client.read(&format!("/v1/versions?channel={}", escape(&name))).await?;
    let Channels { channels } = client.read("/v1/channels").await?;
    let history: History = client.read(&format!("/v1/channels/{name}/history")).await?;
    let current = channel::read(client, &name).await?;
    let versions = unreleased(&current, &history.generations, published.versions, &channels);
    Ok((current, versions))
}

fn row(Unreleased { version, elsewhere }: &Unreleased) -> Vec<String> {
    let cells = [
        version.version.clone(),
        instant_text(i64::try_from(version.published_ms).unwrap_or(i64::MAX)),
        version.authorship.publisher.as_ref().map_or_else(|| "?".to_owned(), ToString::to_string),
        version.authorship.revision.clone().unwrap_or_else(|| "?".to_owned()),
        elsewhere.iter().map(Record::line).collect::<Vec<_>>().join("; "),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).into()
}
