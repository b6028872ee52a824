//! `cairn rollout`: make a version live, on the whole channel at once or step by step.

use std::time::Duration;

use cairn_client::steps::{NOBODY_MOVES, steps_from};
use cairn_client::{Client, channel, directive};
use cairn_gossip::BundleRef;
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::{Channel, History, Node, Progress, Step as Generation};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;
use cairn_types::text::words;
use cairn_types::versions::Versions;
use cairn_types::{duration, suggest};

use super::rollback;
use super::step_args::StepArgs;
use super::wait::Wait;
use crate::flags::{ChannelArgs, KeyArgs, NodeArgs, RecordArgs, actor, said};
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn rollout 1.4.2 --reason \"autumn event\"
  cairn rollout 1.4.2 --reason \"autumn event\" --steps 1%,10%,50%,100% --bake 5m --watch
  cairn rollout 1.4.2 --reason \"autumn event\" --steps zone=test,100% --manual
  cairn rollout status --watch
  cairn rollout promote --reason \"looks good\"";

/// How often a release is looked at while it is followed.
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// Most nodes that fail or are behind that are named in a table.
const NAMED_MAX: usize = 10;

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
    /// Also a version that somebody went back from
    #[arg(long = "override")]
    overrides: bool,
    /// Follow all steps, however long they take; exit code 4 when it goes back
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
    Status(StatusArgs),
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
struct StatusArgs {
    /// Follow it to its end; exit code 4 when it goes back
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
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
        Some(Action::Status(status)) => show(status, format).await,
        Some(Action::Promote(promote)) => {
            let ActionArgs { record, channel, keys, node } = &promote.action;
            let step = Step { record, channel, keys, node, format };
            step.promote(promote.all).await
        }
        Some(Action::Pause(action)) => {
            let step = Step::of(action, format);
            step.insist(async || step.pause(true).await).await
        }
        Some(Action::Resume(action)) => Step::of(action, format).pause(false).await,
        Some(Action::Abort(action)) => Step::of(action, format).abort().await,
        Some(Action::Freeze(action)) => {
            let step = Step::of(action, format);
            step.insist(async || step.freeze(true).await).await
        }
        Some(Action::Unfreeze(action)) => Step::of(action, format).freeze(false).await,
    }
}

async fn release(args: &Args, format: Format) -> Result<Exit, Failure> {
    let (Some(wanted), Some(reason)) = (&args.version, &args.reason) else {
        return Err(Failure::usage("name a version and --reason"));
    };
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    let now = channel::read(&client, &name).await?;
    let versions: Versions = client.read(&format!("/v1/versions?channel={name}")).await?;
    let known = || versions.versions.iter().map(|version| version.version.as_str());
    let Some(target) = versions.versions.iter().find(|known| known.version == *wanted) else {
        return Err(Failure::usage(format!(
            "version `{wanted}` of {} was never published",
            versions.ruleset
        ))
        .hint(format!("publish it first; {}", suggest::hint(wanted, known()))));
    };
    let quarantined = now.quarantined.iter().find(|one| one.digest == target.digest);
    if let Some(one) = quarantined.filter(|_| !args.overrides) {
        return Err(Failure::usage(format!("{wanted} was gone back from: {}", words(&one.reason)))
            .hint("to make it live again all the same, add --override"));
    }
    let live = now.chain.first().filter(|live| live.digest == target.digest);
    match (live, &now.rollout) {
        (Some(live), None) => {
            if format == Format::Table {
                let generation = live.generation;
                output::note(&format!("{name}: generation {generation} names {wanted} already"));
            }
            let wait = Wait::start(client.clone(), args.node.timeout, format);
            return wait.active(&name, live.generation, live.digest, &live.version).await;
        }
        (Some(_), Some(rollout)) if args.steps.are_given() => {
            let message = format!("{wanted} is at {} already", rollout.shown());
            return Err(Failure::new(Exit::Conflict, message)
                .hint("`cairn rollout promote` takes the next one, `abort` goes back"));
        }
        _ => {}
    }
    let target = BundleRef {
        digest: target.digest,
        version: target.version.clone(),
        envelope_bytes: target.envelope_bytes,
    };
    let rollout = match args.steps.are_given() {
        true => Some(steps_from(&client, &now, &target, args.steps.pace()?).await?),
        false => None,
    };
    let intent = directive::Intent {
        target,
        reason: reason.clone(),
        actor: actor(args.actor.as_deref()),
        break_glass: false,
        writer: directive::ROLLOUT,
    };
    let change = directive::Change { rollout, freeze: None };
    put(&client, &args.keys, &args.node, &now, (intent, change), args.watch, format).await
}

/// Puts a change on record, says so, and waits for the nodes that it is for; `watch` to the end.
pub(super) async fn put(
    client: &Client,
    keys: &KeyArgs,
    node: &NodeArgs,
    now: &Channel,
    (intent, change): (directive::Intent, directive::Change),
    watch: bool,
    format: Format,
) -> Result<Exit, Failure> {
    let (target, in_steps) = (intent.target.clone(), change.rollout.is_some());
    if change.rollout.as_ref().is_some_and(|rollout| !rollout.paused) && !moves(client).await? {
        output::note(NOBODY_MOVES);
    }
    let step = change
        .rollout
        .as_ref()
        .map(|rollout| format!(", {}", cairn_types::channels::Rollout::from(rollout).shown()));
    let wait = Wait::start(client.clone(), node.timeout, format);
    let proposed = directive::change(client, keys.path(), now, intent, change).await?;
    if format == Format::Table {
        let (generation, step) = (proposed.generation, step.unwrap_or_default());
        output::note(&format!(
            "{}: generation {generation} names {}{step}",
            now.channel, target.version
        ));
    }
    if watch && in_steps {
        return follow(client, &now.channel, format).await;
    }
    wait.active(&now.channel, proposed.generation, target.digest, &target.version).await
}

/// Whether anybody takes the next step of a release by itself.
async fn moves(client: &Client) -> Result<bool, Failure> {
    let status: Status = client.read("/v1/status").await?;
    Ok(status.coordinator.moves_releases)
}

/// A change of the release that is under way.
struct Step<'a> {
    record: &'a RecordArgs,
    channel: &'a ChannelArgs,
    keys: &'a KeyArgs,
    node: &'a NodeArgs,
    format: Format,
}

impl<'a> Step<'a> {
    fn of(action: &'a ActionArgs, format: Format) -> Step<'a> {
        let ActionArgs { record, channel, keys, node } = action;
        Step { record, channel, keys, node, format }
    }

    async fn now(&self) -> Result<(Client, Channel), Failure> {
        let client = self.node.client()?;
        let name = channel::resolve(&client, self.channel.channel.as_deref()).await?;
        let now = channel::read(&client, &name).await?;
        Ok((client, now))
    }

    fn intent(&self, target: BundleRef, writer: &'static str) -> directive::Intent {
        let (reason, actor) = (self.record.reason.clone(), self.record.actor());
        directive::Intent { target, reason, actor, writer, break_glass: false }
    }

    /// Does again what somebody, most likely whoever leads, was faster than: for what means the same
    /// whatever stands.
    async fn insist(&self, act: impl AsyncFn() -> Result<Exit, Failure>) -> Result<Exit, Failure> {
        let (client, now) = self.now().await?;
        match act().await {
            Err(failure) if failure.exit == Exit::Conflict => {
                channel::after(&client, &now).await?;
                act().await
            }
            done => done,
        }
    }

    /// The release that is under way, and what it brings.
    fn under_way(now: &Channel) -> Result<(cairn_gossip::Rollout, BundleRef), Failure> {
        let rollout = now.rollout.as_ref().zip(now.versions.first());
        let (rollout, target) = rollout.ok_or_else(|| {
            Failure::usage(format!("no release in steps is under way on {}", now.channel))
                .hint("begin one with `cairn rollout VERSION --steps 1%,10%,100% --reason TEXT`")
        })?;
        let planned = rollout.planned().map_err(Failure::internal)?;
        Ok((planned, target.clone()))
    }

    async fn promote(&self, all: bool) -> Result<Exit, Failure> {
        let (client, now) = self.now().await?;
        let (mut rollout, target) = Step::under_way(&now)?;
        let rollout = (!all && rollout.left() > 0).then(|| {
            rollout.step += 1;
            rollout
        });
        let change = directive::Change { rollout, freeze: None };
        let intent = self.intent(target, "cli promote");
        put(&client, self.keys, self.node, &now, (intent, change), false, self.format).await
    }

    async fn pause(&self, paused: bool) -> Result<Exit, Failure> {
        let (client, now) = self.now().await?;
        let (rollout, target) = Step::under_way(&now)?;
        if rollout.paused == paused {
            let state = if paused { "paused" } else { "not paused" };
            return Err(Failure::usage(format!("the release on {} is {state}", now.channel)));
        }
        let rollout = Some(cairn_gossip::Rollout { paused, ..rollout });
        let change = directive::Change { rollout, freeze: None };
        let writer = if paused { "cli pause" } else { "cli resume" };
        self.record_only(&client, &now, self.intent(target, writer), change, writer).await
    }

    async fn abort(&self) -> Result<Exit, Failure> {
        let (client, now) = self.now().await?;
        let (rollout, _) = Step::under_way(&now)?;
        let intent = self.intent(rollout.from, directive::ROLLBACK);
        rollback::back(&client, self.keys, self.node, &now, intent, None, self.format).await
    }

    async fn freeze(&self, frozen: bool) -> Result<Exit, Failure> {
        let (client, now) = self.now().await?;
        let Some(target) = now.versions.first().cloned() else {
            return Err(Failure::usage(format!("{} has no version yet", now.channel)));
        };
        if now.frozen == frozen {
            let state = if frozen { "frozen already" } else { "not frozen" };
            return Err(Failure::usage(format!("{} is {state}", now.channel)));
        }
        let rollout = now.rollout.as_ref().map(|rollout| rollout.planned()).transpose();
        let rollout = rollout.map_err(Failure::internal)?;
        let change = directive::Change { rollout, freeze: Some(frozen) };
        let writer = if frozen { "cli freeze" } else { "cli unfreeze" };
        self.record_only(&client, &now, self.intent(target, writer), change, writer).await
    }

    /// A change that no node has to wait for.
    async fn record_only(
        &self,
        client: &Client,
        now: &Channel,
        intent: directive::Intent,
        change: directive::Change,
        writer: &str,
    ) -> Result<Exit, Failure> {
        let proposed = directive::change(client, self.keys.path(), now, intent, change).await?;
        match self.format {
            Format::Json => output::json(&proposed)?,
            Format::Table => {
                let (verb, generation) = (writer.trim_start_matches("cli "), proposed.generation);
                output::line(&format!("{}: {verb}, generation {generation}", proposed.channel));
            }
        }
        Ok(Exit::Ok)
    }
}

async fn show(args: &StatusArgs, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    if args.watch {
        return follow(&client, &name, format).await;
    }
    let progress = look(&client, &name).await?;
    match format {
        Format::Json => output::json(&progress)?,
        Format::Table => {
            output::line(&sentence(&progress));
            let named =
                progress.nodes.iter().filter(|node| !matches!(&*node.stage, "outside" | "active"));
            for node in named.take(NAMED_MAX) {
                let reason = node.reason.as_deref().map(|reason| format!(": {}", words(reason)));
                output::line(&format!(
                    "  {} {}{}",
                    words(&node.name),
                    node.stage,
                    reason.unwrap_or_default()
                ));
            }
        }
    }
    Ok(Exit::Ok)
}

async fn look(client: &Client, channel: &str) -> Result<Progress, Failure> {
    client.read(&format!("/v1/channels/{channel}/rollout")).await
}

/// Follows a release to its end, one line a change.
async fn follow(client: &Client, name: &str, format: Format) -> Result<Exit, Failure> {
    let (mut last, mut brings) = (String::new(), None::<String>);
    loop {
        let progress = look(client, name).await?;
        if progress.rollout.is_none() {
            let now = channel::read(client, name).await?;
            if let Some(version) = brings {
                let newest = now.chain.first();
                let newest = newest
                    .ok_or_else(|| Failure::internal("a channel with a release has no version"))?;
                return ended(&now, newest, &version, format);
            }
            let history: History = client.read(&format!("/v1/channels/{name}/history")).await?;
            let (end, version) = self::last(&history.generations).ok_or_else(|| {
                Failure::usage(format!("no release in steps is under way on {name}"))
            })?;
            return ended(&now, end, version, format);
        }
        brings = progress.version.clone();
        let shown = sentence(&progress);
        if shown != last {
            match format {
                Format::Json => output::json(&progress)?,
                Format::Table => output::note(&shown),
            }
            last = shown;
        }
        if !output::is_read() {
            return Ok(Exit::Ok);
        }
        tokio::time::sleep(LOOK_PERIOD).await;
    }
}

/// What ended the last release in steps, and the version that it brought; none once something else was made
/// live. Newest first.
fn last(generations: &[Generation]) -> Option<(&Generation, &str)> {
    let of_release = generations.iter().position(|one| one.step.is_some())?;
    let (since, release) = generations.split_at(of_release);
    let end = since.last()?;
    let stands = since.iter().all(|one| one.digest == end.digest);
    stands.then_some((end, release.first()?.version.as_str()))
}

/// How a release that brought `version` ended: with the generation `newest`.
fn ended(
    now: &Channel,
    newest: &Generation,
    version: &str,
    format: Format,
) -> Result<Exit, Failure> {
    if newest.version == version {
        match format {
            Format::Json => output::json(now)?,
            Format::Table => output::line(&format!("{version} is live on all of {}", now.channel)),
        }
        return Ok(Exit::Ok);
    }
    let (to, reason) = (&newest.version, words(&newest.reason));
    if newest.writer == CONTROLLER || newest.writer == directive::ROLLBACK {
        let message = format!("{version} went back to {to}: {reason}");
        return Err(Failure::new(Exit::Rollout, message)
            .hint("mend it and publish the next version; `cairn history` has the whole story"));
    }
    let message = format!("{} rolled out {to} meanwhile: {reason}", words(&newest.actor));
    Err(Failure::new(Exit::Conflict, message))
}

/// One true sentence.
fn sentence(progress: &Progress) -> String {
    let (channel, version) = (&progress.channel, progress.version.as_deref().unwrap_or("nothing"));
    let Some(rollout) = &progress.rollout else {
        return format!("{channel}: {}; {version} is live", words(&progress.detail));
    };
    let takes_part = |node: &&Node| !matches!(&*node.stage, "outside" | "silent");
    let included = progress.nodes.iter().filter(takes_part).count();
    let next = match progress.state.as_str() {
        "holds" => {
            let bake = Duration::from_millis(rollout.bake_ms.into());
            format!("; it goes on when that has held for {}", duration::show(bake))
        }
        "fails" => "; it goes back".to_owned(),
        _ => String::new(),
    };
    format!(
        "{channel}: {version} is at {} with {included} of {} nodes: {}{next}",
        rollout.shown(),
        progress.nodes.len(),
        words(&progress.detail)
    )
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;

    fn generation(version: &str, step: Option<&str>) -> Generation {
        Generation {
            generation: 1,
            directive: Digest::of(b"directive"),
            version: version.to_owned(),
            digest: Digest::of(version.as_bytes()),
            envelope_bytes: 1,
            actor: String::new(),
            writer: CONTROLLER.to_owned(),
            reason: String::new(),
            time_ms: 0,
            break_glass: false,
            frozen: false,
            plan: None,
            policy: None,
            step: step.map(str::to_owned),
        }
    }

    #[test]
    fn a_release_that_is_over_is_told_until_another_version_is_live() {
        let of = |generations: &[(&str, Option<&str>)]| {
            let all: Vec<_> = generations.iter().map(|(v, step)| generation(v, *step)).collect();
            last(&all).map(|(end, brought)| (end.version.clone(), brought.to_owned()))
        };
        let told = |end: &str, brought: &str| Some((end.to_owned(), brought.to_owned()));
        let (two, one) = (("2", Some("step 2 of 2")), ("2", Some("step 1 of 2")));
        assert_eq!(of(&[("2", None), two, one, ("1", None)]), told("2", "2"));
        assert_eq!(of(&[("1", None), one, ("1", None)]), told("1", "2"));
        assert_eq!(of(&[("1", None), ("1", None), one]), told("1", "2"), "frozen since");
        assert_eq!(of(&[("3", None), ("1", None), one]), None);
        assert_eq!(of(&[("1", None)]), None);
    }
}
