//! `cairn rollback`: a new generation that names an old version. Nothing is downloaded.

use cairn_client::steps::steps_from;
use cairn_client::{Client, channel, directive};
use cairn_gossip::BundleRef;
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use cairn_types::text::words;
use cairn_types::versions::Versions;

use super::step_args::StepArgs;
use super::wait::Wait;
use crate::authoring::plan;
use crate::authoring::version::Version;
use crate::flags::{ChannelArgs, KeyArgs, NodeArgs, RecordArgs};
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn rollback --reason \"drops too high\"                      to the version before
  cairn rollback --reason \"drops too high\" --to 1.4.0
  cairn rollback --reason \"drops too high\" --plan               show what would change
  cairn rollback --reason \"drops too high\" --staged --bake 1m   step by step
  cairn rollback --reason \"drops too high\" --break-glass        while etcd is down; freezes the channel";

/// Go back to an earlier version, at once and everywhere; what it leaves is not rolled out again by mistake
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, mut_arg("reason", |reason| {
    // A plan puts nothing on record.
    reason.required(false).required_unless_present("plan").default_value_if("plan", "true", "plan")
}))]
pub struct Args {
    /// The version to go back to; without it, the one that was live before and is not quarantined
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    /// Only show where it would go, and what that changes
    #[arg(long)]
    plan: bool,
    /// Go step by step, as a release does
    #[arg(long)]
    staged: bool,
    #[command(flatten)]
    steps: StepArgs,
    /// Sign straight into gossip, past a coordinator that is down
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
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    let now = channel::read(&client, &name).await?;
    let target = target(&client, &now, args.to.as_deref()).await?;
    let live = now.versions.first().filter(|live| live.digest != target.digest);
    let Some(live) = live else {
        let message = format!("{name} is at {} already: nothing to go back from", target.version);
        return Err(Failure::usage(message).hint("`cairn status` shows who serves what"));
    };
    if args.plan {
        let old = Version::held(&client, live).await?;
        let new = Version::held(&client, &target).await?;
        plan::between(&old, &new, plan::instant(None)?, false, format)?;
        return Ok(Exit::Ok);
    }
    let rollout = match args.staged || args.steps.are_given() {
        true => Some(steps_from(&client, &now, &target, args.steps.pace()?).await?),
        false => None,
    };
    let intent = directive::Intent {
        target,
        reason: args.record.reason.clone(),
        actor: args.record.actor(),
        writer: directive::ROLLBACK,
        break_glass: args.break_glass,
    };
    back(&client, &args.keys, &args.node, &now, intent, rollout, format).await
}

/// Puts the way back on record and waits for the nodes that take it. Whoever leads may take a step at
/// the same moment; that must not keep anybody from going back.
pub(super) async fn back(
    client: &Client,
    keys: &KeyArgs,
    node: &NodeArgs,
    now: &Channel,
    intent: directive::Intent,
    rollout: Option<cairn_gossip::Rollout>,
    format: Format,
) -> Result<Exit, Failure> {
    let target = intent.target.clone();
    let wait = Wait::start(client.clone(), node.timeout, format);
    let mut now = now.clone();
    // What brought the bad version does not know of this, and must not bring it again.
    let freeze = (intent.break_glass && rollout.is_none()).then_some(true);
    let generation = loop {
        let change = directive::Change { rollout: rollout.clone(), freeze };
        let failure =
            match directive::change(client, keys.path(), &now, intent.clone(), change).await {
                Ok(proposed) => break proposed.generation,
                Err(failure) => failure,
            };
        if failure.exit != Exit::Conflict || rollout.is_some() {
            return Err(failure);
        }
        now = channel::after(client, &now).await?;
        match now.chain.first() {
            Some(newest) if newest.writer != CONTROLLER => return Err(failure),
            // It went back by itself.
            Some(newest) if newest.digest == target.digest => break newest.generation,
            Some(_) => {}
            None => return Err(failure),
        }
    };
    if format == Format::Table {
        let from = now.version.as_deref().unwrap_or("nothing");
        output::note(&format!(
            "{}: generation {generation} goes back from {from} to {}",
            now.channel, target.version
        ));
        if freeze.is_some() {
            output::note("the channel is frozen from now on: `cairn rollout unfreeze` ends that");
        }
    }
    wait.active(&now.channel, generation, target.digest, &target.version).await
}

/// The version to go back to: from the channel's own record, so that it works without a
/// coordinator, and from the published ones when it is older than that.
async fn target(client: &Client, now: &Channel, to: Option<&str>) -> Result<BundleRef, Failure> {
    if now.versions.is_empty() {
        return Err(Failure::usage(format!("{} has no version to go back from", now.channel))
            .hint("roll one out first"));
    }
    let Some(version) = to else {
        return now.before().cloned().ok_or_else(|| nothing_before(now));
    };
    if let Some(found) = now.versions.iter().find(|known| known.version == version) {
        return Ok(found.clone());
    }
    let versions: Versions = client.read(&format!("/v1/versions?channel={}", now.channel)).await?;
    let known = || versions.versions.iter().map(|known| known.version.as_str());
    match versions.versions.iter().find(|known| known.version == version) {
        Some(found) => Ok(BundleRef {
            digest: found.digest,
            version: found.version.clone(),
            envelope_bytes: found.envelope_bytes,
        }),
        None => Err(Failure::usage(format!(
            "version `{version}` of {} was never published",
            versions.ruleset
        ))
        .hint(suggest::hint(version, known()))),
    }
}

fn nothing_before(now: &Channel) -> Failure {
    let newest = now.version.as_deref().unwrap_or("nothing");
    match now.quarantined.first() {
        Some(one) => Failure::usage(format!(
            "there is no version before {newest} that was not itself gone back from; the last one was \
             {} ({})",
            one.version,
            words(&one.reason)
        ))
        .hint(format!("if you want it live again, say so: --to {}", one.version)),
        None => Failure::usage(format!(
            "{} has had only {newest}: there is no version before it",
            now.channel
        ))
        .hint("name one with --to"),
    }
}
