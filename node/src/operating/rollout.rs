//! `cairn rollout`: deploys a version to a channel, at once or as a staged rollout.

use std::io::IsTerminal as _;
use std::time::Duration;

use cairn_authoring::plan::checkout::Checkout;
use cairn_authoring::plan::reverts::{self, New};
use cairn_authoring::plan::{self, served};
use cairn_authoring::version::Version as Compiled;
use cairn_cli::flags::{ChannelArgs, ChannelSource, NodeArgs, RecordArgs, actor, non_empty};
use cairn_cli::output::{self, Format};
use cairn_client::compare::Downloads;
use cairn_client::{channel, directive};
use cairn_control::command::guard::{self, Snapshot};
use cairn_control::command::missed_games::Demand;
use cairn_control::command::{self, Change, Goal, Planner, Release, breaking};
use cairn_gossip::BundleRef;
use cairn_types::channels::{Channel, History, Proposed};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::{sanitize, shell_word};
use cairn_types::versions::Version;

use super::operation::{Operation, Retry, author, warn_without_leader};
use super::rollout_status::Follower;
use super::step_args::StepArgs;
use super::summary::REVERTS_TIMEOUT;
use super::typed::Typed;
use super::{kill, preflight, rollback, rollout_status};

const EXAMPLES: &str = "Examples:
  # deploy to all nodes at once
  cairn rollout 1.4.2 --reason \"autumn event\"
  # in a pipeline: deploy only if 1.4.1 is still live
  cairn rollout 1.4.2 --reason \"autumn event\" --from 1.4.1
  # start with a canary, advance automatically and watch the progress
  cairn rollout 1.4.2 --reason \"autumn event\" --steps 1%,10%,50%,100% --bake 5m --watch
  # start in one zone and promote manually
  cairn rollout 1.4.2 --reason \"autumn event\" --steps zone=test,100% --manual
  # dry run: show the changes and the steps
  cairn rollout 1.4.2 --steps label=canary --plan
  # watch a running rollout
  cairn rollout status --watch
  # advance to the next step now
  cairn rollout promote --reason \"looks good\"";

/// Deploy a version to a channel, at once or as a canary with automatic rollback
#[derive(Debug, clap::Args)]
#[command(
    before_help = EXAMPLES,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub struct Args {
    #[command(flatten)]
    typed: Typed<Args>,
    #[command(subcommand)]
    action: Option<Action>,
    /// Published version to deploy
    #[arg(required = true)]
    version: Option<String>,
    /// Reason to record in the audit history
    #[arg(long, value_name = "TEXT", required_unless_present = "plan", value_parser = non_empty)]
    #[arg(default_value_if("plan", "true", "plan"))]
    reason: Option<String>,
    /// Actor to record in the audit history [default: $USER]
    #[arg(long, env = "CAIRN_ACTOR", value_name = "NAME", value_parser = non_empty)]
    actor: Option<String>,
    /// Exit with 7 if a version other than this one is live or is being rolled out; required to return to an earlier version
    #[arg(long, value_name = "LIVE")]
    from: Option<String>,
    /// Allow a version that was rolled back, that brings back every change of one, or that an outdated checkout built
    #[arg(long = "override")]
    overrides: bool,
    /// Deploy a version even if it would break running games (their triggers, their inputs or what they read), and succeed even if a game cannot load it
    #[arg(long)]
    allow_breaking: bool,
    /// Watch the rollout until it ends; exit with 4 if it is rolled back, 5 if it stalls, 7 if it is
    /// superseded
    #[arg(long)]
    watch: bool,
    /// Dry run: show the changes and the steps, and release nothing
    #[arg(long, conflicts_with = "watch")]
    plan: bool,
    #[command(flatten)]
    steps: StepArgs,
    // Precedes `channel`, which consumes the argument.
    #[command(flatten)]
    channel_source: ChannelSource,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
    /// The channel state that the console displayed when the form was submitted.
    #[arg(skip)]
    pub(super) snapshot: Option<Snapshot>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Show the progress of a staged rollout
    #[command(before_help = "Examples:\n  cairn rollout status\n  cairn rollout status --watch")]
    Status(rollout_status::Args),
    /// Advance a staged rollout to its next step now
    #[command(before_help = "Examples:\n  cairn rollout promote --reason \"looks good\"
  cairn rollout promote --all --reason \"looks good\"")]
    Promote(PromoteArgs),
    /// Pause a staged rollout; automatic rollback stays active
    #[command(before_help = "Example:\n  cairn rollout pause --reason \"weekend\"")]
    Pause(RunningArgs),
    /// Resume a paused rollout
    #[command(before_help = "Example:\n  cairn rollout resume --reason \"monday\"")]
    Resume(RunningArgs),
    /// Abort a staged rollout and roll back to the version that the other nodes serve
    #[command(before_help = "Example:\n  cairn rollout abort --reason \"drops too high\"")]
    Abort(RunningArgs),
    /// Freeze the channel: reject new versions, but allow rollbacks
    #[command(before_help = "Example:\n  cairn rollout freeze --reason \"tournament\"")]
    Freeze(ActionArgs),
    /// Unfreeze the channel, so that it accepts new versions again
    #[command(before_help = "Example:\n  cairn rollout unfreeze --reason \"tournament is over\"")]
    Unfreeze(ActionArgs),
}

#[derive(Debug, clap::Args)]
struct PromoteArgs {
    /// Skip all remaining steps and deploy to every node
    #[arg(long)]
    all: bool,
    /// Advance only from this step, counted from 1, so that the command is safe to repeat
    #[arg(long, value_name = "NUMBER", requires = "from", conflicts_with = "all",
          value_parser = clap::value_parser!(u8).range(1..))]
    step: Option<u8>,
    #[command(flatten)]
    running: RunningArgs,
}

#[derive(Debug, clap::Args)]
struct RunningArgs {
    /// Act only on the rollout of this version; exit with 7 if another version has replaced it
    #[arg(long, value_name = "VERSION")]
    from: Option<String>,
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
    node: NodeArgs,
}

/// Records the next generation and waits until every targeted node serves it.
///
/// # Errors
/// Exit code 2 if it brings back what was rolled back, 3 if it would break running games, 4 if a node rejects it or it
/// is rolled back, 5 on timeout, 7 on a concurrent change, a frozen channel or if it would undo a later release.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let snapshot = args.snapshot.as_ref();
    match &args.action {
        None => release(args, format, Audience::Person).await,
        Some(Action::Status(args)) => rollout_status::run(args, format).await,
        Some(Action::Promote(PromoteArgs { all, step, running })) => {
            let mut operation =
                running.action.open(snapshot, format).await?.wait_confirmed().await?;
            let wait = operation.start_wait();
            let decide =
                |current: &Channel| guard::promote(current, running.from.as_deref(), *step, *all);
            let (goal, change) = operation.record(Retry::Never, decide).await?;
            operation.announce(&goal, change.as_ref());
            wait.active(&goal).await
        }
        Some(Action::Abort(RunningArgs { from, action })) => {
            rollback::abort(action.open(snapshot, format).await?, from.as_deref()).await
        }
        Some(Action::Pause(RunningArgs { from, action })) => {
            let decide = |current: &Channel| guard::pause(current, from.as_deref(), true);
            action.record_change(snapshot, format, Retry::Always, decide).await
        }
        Some(Action::Resume(RunningArgs { from, action })) => {
            let decide = |current: &Channel| guard::pause(current, from.as_deref(), false);
            action.record_change(snapshot, format, Retry::Never, decide).await
        }
        Some(Action::Freeze(action)) => {
            action
                .record_change(snapshot, format, Retry::Always, |current| {
                    command::freeze(current, true).map(Some)
                })
                .await
        }
        Some(Action::Unfreeze(action)) => {
            action
                .record_change(snapshot, format, Retry::Never, |current| {
                    command::freeze(current, false).map(Some)
                })
                .await
        }
    }
}

/// Who gets a release's warnings about reverted changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    /// Can still interrupt the command, and so gets them before the release is recorded.
    Person,
    /// Nothing acts on them, so they must not delay the release.
    Script,
}

async fn release(args: &Args, format: Format, audience: Audience) -> Result<Exit, Failure> {
    let (Some(requested), Some(reason)) = (&args.version, &args.reason) else {
        return Err(Failure::usage("specify a version and --reason"));
    };
    let steps = args.steps.checked(false)?;
    let author = author(actor(args.actor.as_deref()), reason);
    let name = args.channel.channel.as_deref();
    let operation = Operation::for_channel(name, args.plan, &args.node, author, format).await?;
    let mut operation = operation.bound_to(args.snapshot.as_ref())?;
    let client = operation.client.clone();
    let (target, published) =
        channel::find_described(&client, &operation.current.channel, requested).await?;
    if !args.channel_source.is_named && !published.also_in.is_empty() {
        confirm_channel(&operation.current.channel, &published, args.plan).await?;
    }
    if let Some(publisher) = published.authorship.publisher.as_ref().filter(|one| one.revoked) {
        output::note(&sanitize(&format!(
            "warning: {requested} was first published by {publisher}"
        )));
    }
    let revision = published.authorship.revision;
    let status = preflight::await_membership(&mut operation, &target, args.node.timeout).await?;
    preflight::check_key_list(&operation, &status, &target)?;
    let strategy =
        steps.map(|steps| Planner { strategy: steps, status: &status, seed: channel::seed() });
    let flags = args.typed.without(&["channel", "from", "override", "plan"]);
    let request = Release {
        planner: strategy,
        from: args.from.as_deref(),
        overrides: args.overrides,
        flags: &flags,
        ..Release::new(target.clone())
    };
    let path = format!("/v1/channels/{}/history", operation.current.channel);
    let history = match request.needs_history(&operation.current) {
        true => client.read::<History>(&path).await?.generations,
        false => Vec::new(),
    };
    let request = Release { history: &history, ..request };
    let decide = |current: &Channel| {
        let change = request.change(current)?;
        Ok(change.map(|change| Change { revision: revision.clone(), ..change }))
    };
    // Validate first: these checks need no download.
    let planned = decide(&operation.current)?;
    let is_staged = request.planner.is_some() || request.awaits_rollout(&operation.current);
    let release = (&target, is_staged);
    let options = (format, args.node.timeout);
    let checked = operation.current.clone();
    let is_guarded = !args.allow_breaking && breaking::is_guarded(&checked, &target, &status);
    let served = served::versions(&checked);
    let downloads = Downloads::new(&client, served.iter().map(|one| one.version).chain([&target]));
    let check = || {
        Box::pin(preflight::check(&downloads, (&checked, &status), release, is_guarded, options))
    };
    if args.plan {
        show_plan(&operation, &target, planned.as_ref(), format).await?;
    }
    let (content, command) = ((&target, revision.as_deref()), request.command(&checked));
    Box::pin(preflight::check_content(&downloads, &checked, content, request.overrides, &command))
        .await?;
    // The comparison delays the release only if it can refuse it.
    let summary = if is_guarded || args.plan { check().await? } else { None };
    let has_baseline = breaking::baseline(&checked, &target, is_staged).is_some();
    if let Some(notice) = served::rollout_notice(&checked).filter(|_| has_baseline) {
        output::note(&format!("warning: {}", sanitize(&notice)));
    }
    let warn_of_reverts = async |readers: Audience| {
        if has_baseline && audience == readers {
            let new = (New::Published(&target), revision.as_deref().map(Checkout::Revision));
            let timeout = args.node.timeout.min(REVERTS_TIMEOUT);
            reverts::find(&downloads, &checked, new, timeout).await.print();
        }
    };
    warn_of_reverts(Audience::Person).await;
    if args.plan {
        warn_without_leader(planned.as_ref(), &status);
        return Ok(Exit::Ok);
    }
    let wait = operation.start_wait().demanding(args.demand());
    let (goal, change) = operation.record(Retry::Never, decide).await?;
    warn_without_leader(change.as_ref(), &status);
    let before = &operation.current;
    if let (Some(_), Some(version)) = (&before.rollout, &before.version)
        && !request.is_repeated(before)
    {
        output::note(&format!("warning: this ends the staged rollout of {version}"));
    }
    operation.announce(&goal, change.as_ref());
    if change.is_none() && goal.is_staged && !args.watch {
        goal.check_progress(&rollout_status::fetch(&client, &goal.channel).await?)?;
    }
    let advice = async {
        let summary = if is_guarded { Ok(summary) } else { check().await };
        let summary = summary.unwrap_or_else(|failure: Failure| {
            output::note(&format!("warning: cannot compare the versions: {}", failure.message));
            None
        });
        warn_of_reverts(Audience::Script).await;
        for warning in channel::earlier_rollbacks(&client, &goal.channel, &target).await {
            output::note(&format!("warning: {warning}"));
        }
        super::summary::print(summary, args.node.timeout).await;
    };
    let exit = if request.awaits_rollout(before) {
        await_rollout(args, &operation, &goal, format).await?
    } else if args.watch && goal.is_staged {
        let watch = rollout_status::follow(
            &client,
            &goal,
            Follower::Watch,
            args.demand(),
            args.node.timeout,
            format,
        );
        tokio::join!(advice, watch).1?
    } else {
        wait.active_with(&goal, advice).await?
    };
    kill::warn_unmatched(&client, &goal.channel).await;
    Ok(exit)
}

/// Waits for the running rollout that a release without steps has found.
async fn await_rollout(
    args: &Args,
    operation: &Operation<'_>,
    goal: &Goal,
    format: Format,
) -> Result<Exit, Failure> {
    let Goal { channel, version, .. } = goal;
    let limit = match args.snapshot {
        // The console must stay free for a rollback.
        Some(_) => Duration::ZERO,
        // The default is shorter than a bake time.
        None if args.watch || !args.typed.has("timeout") => Duration::MAX,
        None => args.node.timeout,
    };
    operation.note(&format!("waiting for the staged rollout of {version}"));
    let follow = rollout_status::follow(
        &operation.client,
        goal,
        Follower::Repetition,
        args.demand(),
        args.node.timeout,
        format,
    );
    tokio::time::timeout(limit, Box::pin(follow)).await.unwrap_or_else(|_| {
        Err(Failure::new(
            Exit::Timeout,
            format!("the staged rollout of {version} is still running"),
        )
        .hint(format!(
            "nothing was changed; to deploy it to every node: {}",
            guard::promote_command(channel, version)
        )))
    })
}

/// Prints what releasing `target` would change, and in which steps.
async fn show_plan(
    operation: &Operation<'_>,
    target: &BundleRef,
    change: Option<&Change>,
    format: Format,
) -> Result<(), Failure> {
    let Operation { client, current, author, .. } = operation;
    if let Some(change) = change.filter(|change| change.rollout.is_some()) {
        change.directive(current, author, None)?.encode().map_err(directive::over_limit)?;
    }
    match current.stable_versions().first() {
        Some(live) => {
            let (old, new) = (
                Compiled::download(client, live).await?,
                Compiled::download(client, target).await?,
            );
            plan::between(&current.channel, [&old, &new], plan::instant(None)?, false, format)?;
        }
        None if format == Format::Json => {
            output::json(&serde_json::json!({"old": null, "new": target.version}))?
        }
        None => output::line(&sanitize(&format!("{} would be the first version", target.version))),
    }
    let how = match change.map(|change| &change.rollout) {
        None => "this release is already recorded".to_owned(),
        Some(None) => "all nodes would change at once".to_owned(),
        Some(Some(rollout)) => command::plan::describe(rollout),
    };
    output::note(&sanitize(&format!("{}: {how}", current.channel)));
    output::note("dry run: nothing was changed");
    Ok(())
}

/// Like [`run`], for a process that runs nothing else. After Ctrl-C it says what goes on, and ends by that signal.
///
/// # Errors
/// As [`run`].
pub async fn run_alone(args: &Args, format: Format) -> Result<Exit, Failure> {
    if args.plan || !matches!(args.action, None | Some(Action::Status(_))) {
        return run(args, format).await;
    }
    let work = async {
        match args.action {
            None if !std::io::stderr().is_terminal() => {
                release(args, format, Audience::Script).await
            }
            _ => run(args, format).await,
        }
    };
    tokio::select! {
        biased;
        () = cairn_cli::signal::interrupted() => {}
        result = Box::pin(work) => return result,
    }
    let named = args.channel.channel.as_deref().map(shell_word);
    let channel = named.map(|name| format!(" --channel {name}")).unwrap_or_default();
    output::note(&format!(
        "\ninterrupted; a rollout that has started continues\n  hint: `cairn rollout status --watch{channel}` follows it, and `cairn rollout abort{channel} --reason TEXT` rolls it back",
    ));
    cairn_platform::exit_interrupted()
}

/// Warns that the default channel may not be the intended one, and asks on a terminal.
async fn confirm_channel(
    channel: &str,
    Version { version, also_in, .. }: &Version,
    is_dry_run: bool,
) -> Result<(), Failure> {
    output::note(&sanitize(&format!(
        "warning: {version} is also a version of {}; without --channel, this changes {channel}",
        also_in.join(" and ")
    )));
    if !is_dry_run
        && output::confirm(&format!("Roll out {version} on {channel}?")).await == Some(false)
    {
        return Err(Failure::new(Exit::Conflict, "nothing was changed")
            .hint("name the channel with --channel"));
    }
    Ok(())
}

impl Args {
    fn demand(&self) -> Demand {
        if self.allow_breaking { Demand::Nodes } else { Demand::Release }
    }
}

impl ActionArgs {
    async fn open<'a>(
        &'a self,
        snapshot: Option<&'a Snapshot>,
        format: Format,
    ) -> Result<Operation<'a>, Failure> {
        let author = author(self.record.actor(), &self.record.reason);
        Operation::for_channel(self.channel.channel.as_deref(), false, &self.node, author, format)
            .await?
            .bound_to(snapshot)
    }

    /// Records a change that no node has to activate.
    async fn record_change(
        &self,
        snapshot: Option<&Snapshot>,
        format: Format,
        retry: Retry,
        decide: impl Fn(&Channel) -> Result<Option<Change>, Failure>,
    ) -> Result<Exit, Failure> {
        let mut operation = self.open(snapshot, format).await?.wait_confirmed().await?;
        let (goal, change) = operation.record(retry, decide).await?;
        let Goal { channel, generation, .. } = goal;
        match format {
            Format::Json => output::json(&Proposed { channel, generation })?,
            Format::Table => {
                let action =
                    change.map_or("unchanged", |change| change.writer.trim_start_matches("cli "));
                output::line(&format!("{channel}: {action}, generation {generation}"));
            }
        }
        Ok(Exit::Ok)
    }
}
