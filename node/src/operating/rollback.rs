//! `cairn rollback`: records a new generation that names an earlier version. Nothing is downloaded.

use cairn_authoring::plan;
use cairn_authoring::version::Version;
use cairn_cli::flags::{ChannelArgs, NodeArgs, RecordArgs};
use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_client::compare::Downloads;
use cairn_client::signer::Signer;
use cairn_control::command::guard::{self, Snapshot};
use cairn_control::command::missed_games::Demand;
use cairn_control::command::{self, Author, Caller, Change, Planner, ROLLBACK, RollbackRequest};
use cairn_gossip::directive::Kind;
use cairn_gossip::{BundleRef, RolloutStrategy};
use cairn_types::channels::{Channel, History};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::overrides::RunningOverride;
use cairn_types::status::Status;
use cairn_types::text::{sanitize, shell_command};

use super::operation::{Operation, Retry, author, warn_without_leader};
use super::preflight;
use super::step_args::StepArgs;
use super::typed::Typed;

const EXAMPLES: &str = "Examples:
  # roll back from 1.4.2 to the version before it; safe to repeat
  cairn rollback --reason \"drops too high\" --from 1.4.2
  # roll back the last release, unless someone already has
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
    // A dry run records nothing, so it needs no reason.
    reason.required(false).required_unless_present("plan").default_value_if("plan", "true", "plan")
}))]
pub struct Args {
    #[command(flatten)]
    typed: Typed<Args>,
    /// Roll back only if this version is live. If it was already rolled back, wait for the nodes; otherwise exit with 7.
    /// After a rollback, a further one needs this or --to
    #[arg(long, value_name = "VERSION")]
    from: Option<String>,
    /// Version to roll back to [default: the previous version that is not quarantined]
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    /// Allow a quarantined version as the target
    #[arg(long = "override", requires = "to")]
    overrides: bool,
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
    node: NodeArgs,
    /// The state that a console form showed.
    #[arg(skip)]
    pub(super) snapshot: Option<Snapshot>,
}

/// Records the earlier version as the next generation and waits until it is active.
///
/// # Errors
/// As `rollout` and [`command::rollback_target`].
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let staging = args.steps.checked(args.staged)?;
    let author = author(args.record.actor(), &args.record.reason);
    let channel_name = args.channel.channel.as_deref();
    let operation =
        Operation::for_channel(channel_name, args.plan, &args.node, author, format).await?;
    let operation = operation.bound_to(args.snapshot.as_ref())?;
    let (client, current) = (&operation.client, &operation.current);
    let to = match &args.to {
        Some(version) => Some(channel::find_version(client, current, version).await?),
        None => None,
    };
    let (overrides, break_glass) = (args.overrides, args.break_glass);
    let is_refused = !overrides
        && !break_glass
        && to.as_ref().is_some_and(|to| command::needs_override(current, to).is_some());
    let history = match is_refused {
        true => {
            client.read::<History>(&format!("/v1/channels/{}/history", current.channel)).await.ok()
        }
        false => None,
    };
    let history = &history.map_or_else(|| current.chain.clone(), |history| history.generations);
    let flags = &args.typed.without(&["channel", "from", "to", "override"]);
    let from = args.from.as_deref();
    let request = RollbackRequest { from, to, overrides, break_glass, flags, history };
    let caller = caller(&operation.author, signer(&operation).as_ref());
    let target = command::rollback_target(current, &caller, &request)?;
    let version = &target.version;
    if args.from.is_none() && args.to.is_none() && caller.is_retry(current) {
        output::note(&format!(
            "this repeats the last rollback, which had the same key, actor and reason; \
             `--from {version}` rolls back further"
        ));
    }
    let kind = Change::to(target.clone(), ROLLBACK).kind(current);
    if current.digest.is_some() && kind == Kind::Release {
        let named = ["rollback", "--channel", &current.channel, "--to", version].map(str::to_owned);
        let command = sanitize(&shell_command(&[&named[..], flags].concat())).into_owned();
        let (downloads, is_exempt) = (Downloads::new(client, []), overrides || break_glass);
        let content = (&target, None);
        Box::pin(preflight::check_content(&downloads, current, content, is_exempt, &command))
            .await?;
        output::note(&format!(
            "warning: {version} is not an earlier version of {}, so this is a move forward; \
             unlike `cairn rollout`, it quarantines the live version",
            current.channel
        ));
    }
    if let Some(one) =
        current.quarantined.iter().find(|one| one.digest == target.digest && !overrides)
    {
        output::note(&format!("warning: {version} is quarantined: {}", sanitize(&one.reason)));
    }
    if let Some(name) = current.revoked_publishers.get(version) {
        output::note(&sanitize(&format!(
            "warning: {version} was published by `{name}`, whose key is revoked"
        )));
    }
    if !args.plan {
        return apply(operation, &request, target, staging).await;
    }
    let live = current.versions.first().ok_or_else(|| {
        Failure::usage(format!("{} has no version to compare with", current.channel))
    })?;
    let (old, new) =
        (Version::download(client, live).await?, Version::download(client, &target).await?);
    let now_ms = plan::instant(None)?;
    plan::between(&current.channel, [&old, &new], now_ms, false, format)?;
    let [before, after] =
        [old.evaluator(false)?, new.evaluator(false)?].map(|one| one.running_overrides(now_ms));
    warn_kept(&before, &after, &current.channel, version);
    Ok(Exit::Ok)
}

/// Rolls a staged rollout back to its baseline.
pub(super) async fn abort(operation: Operation<'_>, from: Option<&str>) -> Result<Exit, Failure> {
    let caller = caller(&operation.author, signer(&operation).as_ref());
    let flags = &["--reason".to_owned(), operation.author.reason.clone()];
    let request = RollbackRequest { from, flags, ..RollbackRequest::default() };
    let baseline = match from {
        Some(version) if !guard::is_running(&operation.current, version)? => {
            command::rollback_target(&operation.current, &caller, &request)?
        }
        _ => command::abort(&operation.current, &caller)?,
    };
    apply(operation, &request, baseline, None).await
}

/// Warns about the overrides that were running `before`, and that the rollback to `target` has not ended.
async fn warn_same_overrides(operation: &Operation<'_>, before: &Status, target: &str) {
    let mut before = before.overrides.clone();
    before.retain(|one| one.channel == operation.current.channel);
    if before.is_empty() {
        return;
    }
    match operation.client.read::<Status>("/v1/status").await {
        Ok(after) => warn_kept(&before, &after.overrides, &operation.current.channel, target),
        Err(failure) => {
            output::note(&sanitize(&format!(
                "warning: cannot check running overrides: {}",
                failure.message
            )));
        }
    }
}

fn warn_kept(before: &[RunningOverride], after: &[RunningOverride], channel: &str, target: &str) {
    for kept in
        after.iter().filter(|one| one.version == target && before.iter().any(|it| it.is_like(one)))
    {
        output::note(&sanitize(&format!(
            "warning: {target} has the same running override, {kept}; `cairn kill --param {} --channel {channel}` disables it",
            kept.param
        )));
    }
}

/// Opens the signing key. A missing key is an error only later, if there is something to sign.
fn signer(operation: &Operation<'_>) -> Option<Signer> {
    Signer::open(operation.keys.path()?).ok()
}

fn caller<'a>(author: &'a Author, signer: Option<&Signer>) -> Caller<'a> {
    let key = signer.map(|signer| signer.key.public().to_bytes()).unwrap_or_default();
    Caller { key, actor: &author.actor, reason: &author.reason }
}

/// Records the rollback to `target` and waits for the nodes.
async fn apply(
    mut operation: Operation<'_>,
    request: &RollbackRequest<'_>,
    target: BundleRef,
    staging: Option<RolloutStrategy>,
) -> Result<Exit, Failure> {
    let RollbackRequest { from, break_glass, .. } = *request;
    let status: Status = match operation.take_status() {
        Some(status) => status,
        None => operation.client.read("/v1/status").await?,
    };
    if let Some(warning) = command::unsynchronized(&status).filter(|_| break_glass) {
        output::note(&format!("warning: {}", sanitize(&warning)));
    }
    let strategy = staging.clone().map(|staging| Planner {
        strategy: staging,
        status: &status,
        seed: channel::seed(),
    });
    let wait = operation.start_wait().demanding(Demand::Rollback);
    let mut quarantines =
        from.and_then(|from| command::reverted_without_quarantine(&operation.current, from));
    let may_quarantine = operation.current.rollout.is_none()
        && signer(&operation).is_some_and(|one| one.is_operator());
    if let Some(reverted) = quarantines.take_if(|_| !may_quarantine) {
        output::note(&format!(
            "warning: {} is already rolled back, but not quarantined; that takes an operator's key \
             and no running rollout",
            reverted.version
        ));
    }
    let decide = |current: &Channel| {
        let change = command::rollback(current, target.clone(), strategy.clone(), break_glass)?;
        let change = change.or(quarantines.as_ref().map(|_| Change::to(target.clone(), ROLLBACK)));
        Ok(change.map(|change| Change { quarantines: quarantines.clone(), ..change }))
    };
    let base = operation.current.generation;
    let recorded = operation.record(Retry::AfterLeader, decide).await;
    let has_lost_race = operation.current.generation > base
        && recorded.as_ref().is_err_and(|failure| failure.exit == Exit::Conflict);
    if has_lost_race && operation.current.digest == Some(target.digest) {
        // The winner made the same change, so this command counts as if it had come later. It must not go further.
        let caller = caller(&operation.author, signer(&operation).as_ref());
        if command::rollback_target(&operation.current, &caller, request)? == target {
            return Box::pin(apply(operation, request, target, staging)).await;
        }
    }
    let (goal, change) = recorded?;
    warn_without_leader(change.as_ref(), &status);
    match &change {
        None => operation.announce(&goal, None),
        Some(change) => {
            let effect = match (&change.quarantines, operation.current.version.as_deref()) {
                (Some(reverted), _) => format!("quarantines {}", reverted.version),
                (_, Some(live)) if live == goal.version => format!("confirms {live}"),
                (_, from) => {
                    format!("rolls back from {} to {}", from.unwrap_or("nothing"), goal.version)
                }
            };
            operation.note(&format!("generation {} {effect}", goal.generation));
            if change.break_glass && change.freeze == Some(true) {
                operation.note(&format!(
                    "the channel is now frozen; `cairn rollout unfreeze --channel {} --reason TEXT` unfreezes it",
                    goal.channel
                ));
            }
        }
    }
    let outcome = if break_glass {
        wait.active_without_coordinator(&goal).await
    } else {
        wait.active(&goal).await
    };
    if outcome.as_ref().err().is_none_or(|failure| failure.exit != Exit::Unreachable) {
        warn_same_overrides(&operation, &status, &goal.version).await;
    }
    outcome.map_err(|failure| match failure.exit {
        Exit::Timeout => {
            let reverted = operation.current.version.as_deref().filter(|reverted| *reverted != goal.version);
            let flag = from.or(reverted).map_or(format!("--to {}", goal.version), |reverted| format!("--from {reverted}"));
            failure.hint(format!(
                "the rollback is recorded and continues to propagate; repeat the command with {flag} to wait again"
            ))
        }
        _ => failure,
    })
}
