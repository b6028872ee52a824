//! `cairn rollout status` and `--watch`: the state of a staged rollout.

use std::time::{Duration, Instant};

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::{Client, channel};
use cairn_control::command::missed_games::Demand;
use cairn_control::command::{Goal, guard};
use cairn_types::channels::{
    Channel, History, NO_MATCH_PLAYED, Node, Progress, Step as Generation, StepState, lacks_matches,
};
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::requests::{RequestStats, ServiceStats};
use cairn_types::text::sanitize;

use super::wait::Wait;

/// Polling interval of `--watch`.
const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Time allowed after the bake time for the leader to record the next step.
const LEADER_DELAY: Duration = Duration::from_secs(5);
/// Maximum number of failing or lagging nodes listed in table output.
const LISTED_MAX: usize = 10;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Watch the rollout until it ends; exit with 4 if it is rolled back, 5 if it stalls, 7 if it is
    /// superseded
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

pub(super) async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    if args.watch {
        let goal = latest_goal(&client, &name).await?;
        return follow(&client, &goal, Follower::Watch, Demand::Release, args.node.timeout, format)
            .await;
    }
    let progress = fetch(&client, &name).await?;
    match format {
        Format::Json => output::json(&progress)?,
        Format::Table => {
            output::line(&describe(&progress));
            let listed =
                progress.nodes.iter().filter(|node| !matches!(&*node.stage, "outside" | "active"));
            for node in listed.take(LISTED_MAX) {
                let reason = node.reason.as_deref().map(|reason| format!(": {}", sanitize(reason)));
                output::line(&format!(
                    "  {} {}{}",
                    sanitize(&node.name),
                    node.stage,
                    reason.unwrap_or_default()
                ));
            }
            if !progress.services.is_empty() {
                output::line(&services(&progress.services));
            }
        }
    }
    Ok(Exit::Ok)
}

/// Returns a table of each program's requests, the canaries' above the baseline's.
fn services(all: &[ServiceStats]) -> String {
    let names = Vec::from_iter(all.iter().map(|service| sanitize(&service.program)));
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
    let row = |name: &str, side: &str, cells: [String; 5]| {
        let cells = cells.map(|cell| format!("{cell:>11}")).concat();
        format!("  {name:width$}  {side:8}{cells}")
    };
    let mut lines = vec![row("", "", RequestStats::HEADINGS.map(str::to_owned))];
    for (service, name) in all.iter().zip(&names) {
        lines.push(row(name, "canaries", service.canaries.cells()));
        lines.push(row("", "baseline", service.baseline.cells()));
    }
    lines.join("\n")
}

pub(super) async fn fetch(client: &Client, channel: &str) -> Result<Progress, Failure> {
    client.read(&format!("/v1/channels/{channel}/rollout")).await
}

/// Returns the goal of the running rollout, or of the previous rollout if its result is still live.
async fn latest_goal(client: &Client, name: &str) -> Result<Goal, Failure> {
    let current = channel::read(client, name).await?;
    if let Some(goal) = Goal::current(&current).filter(|goal| goal.is_staged) {
        return Ok(goal);
    }
    let history: History = client.read(&format!("/v1/channels/{name}/history")).await?;
    let (end, step) = last_rollout(&history.generations)
        .ok_or_else(|| Failure::usage(format!("no staged rollout is running on {name}")))?;
    let (generation, digest, version) = (step.generation, step.digest, step.version.clone());
    let goal = Goal { channel: name.to_owned(), generation, digest, version, is_staged: true };
    // A later freeze or pause does not change the rollout's outcome.
    goal.check_record(&Channel { chain: vec![end.clone()], ..current })?;
    Ok(goal)
}

/// Returns the generation that ended the last rollout, and its final step. Returns `None` if another version
/// has been deployed since.
fn last_rollout(newest_first: &[Generation]) -> Option<(&Generation, &Generation)> {
    let (since, rollout) =
        newest_first.split_at(newest_first.iter().position(|one| one.step.is_some())?);
    let end = since.last()?;
    since.iter().all(|one| one.digest == end.digest).then_some((end, rollout.first()?))
}

#[derive(serde::Serialize)]
struct Completed {
    #[serde(flatten)]
    channel: Channel,
    /// Nodes of the channel that are down. They catch up when they rejoin.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    down: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stopped: Vec<String>,
    /// Nodes that cannot store the version, within `--max-failing`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unwritable: Vec<String>,
    /// The channel has matches, and none has tried the version.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_match_played: bool,
}

/// The command that follows a rollout.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Follower {
    /// `--watch`, which outlasts a pause.
    Watch,
    /// A release without steps that found its version in a rollout. It fails at a pause, and prints one JSON document.
    Repetition,
}

/// Follows the rollout of `goal` until all nodes serve its version, and prints each change of its state.
pub(super) async fn follow(
    client: &Client,
    goal: &Goal,
    follower: Follower,
    demand: Demand,
    timeout: Duration,
    format: Format,
) -> Result<Exit, Failure> {
    let (mut last, mut plan) = (String::new(), None);
    let mut healthy_since: Option<Instant> = None;
    loop {
        let read = || async {
            Ok((fetch(client, &goal.channel).await?, channel::read(client, &goal.channel).await?))
        };
        let (progress, current) = reconnecting(timeout, read).await?;
        if let Some(completed) = goal.completed(&current)? {
            let wait = || {
                Wait::start(client.clone(), timeout, format)
                    .demanding(demand)
                    .completed(&completed, plan.as_ref())
            };
            let missed = reconnecting(timeout, wait).await?;
            let end = current.chain.iter().take_while(|step| step.step.is_none()).last();
            let no_match_played = end.is_some_and(|end| lacks_matches(&end.writer, &end.reason));
            match format {
                Format::Json => output::json(&Completed {
                    channel: current,
                    down: missed.down,
                    stopped: missed.stopped,
                    unwritable: missed.unwritable,
                    no_match_played,
                })?,
                Format::Table => {
                    let Goal { version, channel, .. } = goal;
                    let missed = missed.suffix();
                    let remark = if no_match_played {
                        format!("; {NO_MATCH_PLAYED}")
                    } else {
                        String::new()
                    };
                    output::line(&format!("{version} is live on all of {channel}{remark}{missed}"))
                }
            }
            return Ok(Exit::Ok);
        }
        if follower == Follower::Repetition {
            guard::check_advancing(&current)?;
        }
        if let Some(rollout) =
            progress.rollout.as_ref().filter(|_| progress.generation >= goal.generation)
        {
            plan = Some(rollout.to_plan().map_err(Failure::internal)?);
            let line = describe(&progress);
            // The counts of runs change with every match, and those of requests all the time.
            let counts = [" crashed, baseline ", "requests on the canaries: ", "on the baseline: "];
            let is_count = |part: &str| counts.iter().any(|text| part.contains(text));
            let state: String = line.split("; ").filter(|part| !is_count(part)).collect();
            if state != last {
                match format {
                    Format::Json if follower == Follower::Watch => output::json(&progress)?,
                    _ => output::note(&line),
                }
                last = state;
            }
            // A step that has recovered after its deadline gets its bake time.
            healthy_since = (progress.state == StepState::Baking)
                .then(|| healthy_since.unwrap_or_else(Instant::now));
            let bake = Duration::from_millis(rollout.bake_ms.into());
            let is_baking =
                healthy_since.is_some_and(|since| since.elapsed() < bake + LEADER_DELAY);
            if progress.stalled && !is_baking {
                let message = format!(
                    "the rollout of {} is stalled at {}: {}",
                    goal.version,
                    rollout.step_label(),
                    sanitize(&progress.detail)
                );
                return Err(Failure::new(Exit::Timeout, message).hint(
                    "it continues if the cause goes away; `cairn rollout promote` advances it, `abort` rolls it back",
                ));
            }
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Repeats a request for up to `timeout` while the agent is unreachable. A rollout outlasts a controller's restart.
async fn reconnecting<T, F: Future<Output = Result<T, Failure>>>(
    timeout: Duration,
    request: impl Fn() -> F,
) -> Result<T, Failure> {
    let mut lost_at = None;
    loop {
        let failure = match request().await {
            Err(failure) if failure.exit == Exit::Unreachable => failure,
            // A controller that has lost its disk knows no channel until it hears from its fleet.
            Err(failure) if failure.exit == Exit::Usage && lost_at.is_some() => {
                Failure { exit: Exit::Unreachable, ..failure }
            }
            result => return result,
        };
        let since = lost_at.get_or_insert_with(|| {
            let limit = duration::format_exact(timeout);
            output::note(&format!("warning: {failure}; reconnecting for up to {limit}"));
            Instant::now()
        });
        if since.elapsed() >= timeout {
            return Err(failure);
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

fn describe(progress: &Progress) -> String {
    let (channel, version) = (&progress.channel, progress.version.as_deref().unwrap_or("nothing"));
    let Some(rollout) = &progress.rollout else {
        return format!("{channel}: {}; {version} is live", sanitize(&progress.detail));
    };
    let takes_part =
        |node: &&Node| node.reason.is_some() || !matches!(&*node.stage, "outside" | "silent");
    let included = progress.nodes.iter().filter(takes_part).count();
    let next = match progress.state {
        _ if progress.stalled => "; it is stalled".to_owned(),
        StepState::Baking => {
            let bake = Duration::from_millis(rollout.bake_ms.into());
            format!("; it advances after {} of healthy bake time", duration::format_exact(bake))
        }
        StepState::Failed => "; rolling back".to_owned(),
        StepState::Blocked | StepState::Idle => String::new(),
    };
    format!(
        "{channel}: {version} is at {} with {included} of {} nodes: {}{next}",
        rollout.step_label(),
        progress.nodes.len(),
        sanitize(&progress.detail)
    )
}
