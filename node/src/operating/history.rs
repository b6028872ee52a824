//! `cairn history`: lists the generations and kill switches of a channel, or compares two of its versions.

use cairn_authoring::plan;
use cairn_authoring::version::Version;
use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::{Client, channel};
use cairn_gossip::BundleRef;
use cairn_ruleset::value::instant_text;
use cairn_types::channels::History;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::KillEvent;
use cairn_types::status::Status;
use cairn_types::text::sanitize;

const EXAMPLES: &str = "Examples:
  cairn history              # list generations and kills, newest first
  cairn history --timeline   # what changed in the last day, and what went wrong
  cairn history 1.4.1 1.4.2  # compare two versions
  cairn history -o json      # include digests, for scripts";

/// Show a channel's audit history, or compare two published versions
#[derive(Debug, clap::Args)]
#[command(
    before_help = EXAMPLES,
    after_help = "Exit codes: 3 if two compared versions differ semantically, otherwise 0"
)]
pub struct Args {
    /// Old version to compare
    #[arg(requires = "new")]
    old: Option<String>,
    /// New version to compare
    new: Option<String>,
    /// Merge changes, timers, scheduled values, findings and lost hosts, for the last day and the next
    #[arg(long, conflicts_with_all = ["old", "limit", "full"])]
    timeline: bool,
    /// Number of generations to show, and of kills
    #[arg(long, value_name = "COUNT", default_value_t = 20)]
    limit: usize,
    /// Show all differences, rows, lines and values without truncation
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// Exit code 6 if the agent is unreachable, 2 for an unpublished version.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    // This also completes a controller's history from etcd.
    let mut history: History = client.read(&format!("/v1/channels/{name}/history")).await?;
    if args.timeline {
        return super::timeline::run(&client, &name, format).await;
    }
    if let (Some(old), Some(new)) = (&args.old, &args.new) {
        let (old, new) = (find(&client, &history, old).await?, find(&client, &history, new).await?);
        let (old, new) =
            (Version::download(&client, &old).await?, Version::download(&client, &new).await?);
        return plan::between(&name, [&old, &new], plan::instant(None)?, args.full, format);
    }
    let status: Status = client.read("/v1/status").await?;
    if !status.controller {
        output::note(&sanitize(&partial_notice(&status.controllers())));
    }
    let more =
        [history.generations.len(), history.kills.len()].map(|all| all.saturating_sub(args.limit));
    let more: usize = more.iter().sum();
    history.generations.truncate(args.limit);
    history.kills.truncate(args.limit);
    match format {
        Format::Json => output::json(&history)?,
        Format::Table => {
            output::line(&show(&history));
            if !history.kills.is_empty() {
                output::line(&format!("\n{}", show_kills(&history.kills)));
            }
            if history.generations.iter().any(|step| step.authorship.revision.is_none()) {
                output::note(
                    "?: this node does not store that version, and its release recorded no revision",
                );
            }
            if more > 0 {
                output::note(&format!("… and {more} more (--limit shows them)"));
            }
        }
    }
    Ok(Exit::Ok)
}

fn partial_notice(live_controllers: &[String]) -> String {
    let notice = "this agent shows only what it has received; controllers have the whole history";
    match live_controllers {
        [] => format!("{notice}, but none is live"),
        all => format!("{notice}: {}", all.join(", ")),
    }
}

/// Looks up a version by name in the history, and then among the published versions.
pub(super) async fn find(
    client: &Client,
    history: &History,
    name: &str,
) -> Result<BundleRef, Failure> {
    if let Some(step) = history.generations.iter().find(|step| step.version == name) {
        let (digest, version) = (step.digest, step.version.clone());
        return Ok(BundleRef { digest, version, envelope_bytes: step.envelope_bytes });
    }
    channel::find_published(client, &history.channel, name).await
}

fn show(history: &History) -> String {
    let row = |step: &cairn_types::channels::Step| {
        let time = instant_text(i64::try_from(step.time_ms).unwrap_or(i64::MAX));
        let marks = [(step.break_glass, "break-glass"), (step.frozen, "frozen")];
        let marks = marks.into_iter().filter_map(|(is, mark)| is.then_some(mark));
        let parts = [step.version.as_str()].into_iter().chain(step.step.as_deref()).chain(marks);
        let version = parts.collect::<Vec<_>>().join(", ");
        let (actor, writer) = (step.actor.clone(), step.writer.clone());
        let key = step.signed_by().unwrap_or_else(|| "-".to_owned());
        let publisher =
            step.authorship.publisher.as_ref().map_or_else(|| "?".to_owned(), ToString::to_string);
        let revision = match step.authorship.revision.as_deref() {
            None => "?",
            Some("") => "-",
            Some(revision) => revision,
        };
        let (generation, reason) = (step.generation.to_string(), step.reason.clone());
        vec![generation, time, version, actor, key, writer, publisher, revision.to_owned(), reason]
    };
    let rows: Vec<_> = history.generations.iter().map(row).collect();
    output::table(
        &[
            "GENERATION",
            "TIME",
            "VERSION",
            "ACTOR",
            "KEY",
            "WRITER",
            "PUBLISHER",
            "REVISION",
            "REASON",
        ],
        &rows,
    )
}

fn show_kills(kills: &[KillEvent]) -> String {
    let rows = kills.iter().map(|kill| {
        let time = instant_text(i64::try_from(kill.time_ms).unwrap_or(i64::MAX));
        let key = kill.signer.as_ref().map_or_else(|| "-".to_owned(), ToString::to_string);
        vec![time, kill.action(), kill.actor.clone(), key, kill.reason.clone()]
    });
    output::table(&["TIME", "KILL SWITCH", "ACTOR", "KEY", "REASON"], &Vec::from_iter(rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_names_the_live_controllers_or_says_that_there_is_none() {
        assert!(partial_notice(&["a".into(), "b".into()]).ends_with("history: a, b"));
        assert!(partial_notice(&[]).ends_with("history, but none is live"));
    }
}
