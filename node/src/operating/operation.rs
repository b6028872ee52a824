//! Shared logic of the commands that change a channel: recording a change, and retrying after a conflict.

use std::time::{Duration, Instant};

use cairn_cli::flags::{KeyArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::address::Address;
use cairn_client::{Client, channel, directive};
use cairn_control::command::guard::Snapshot;
use cairn_control::command::plan::{self, NO_CONTROLLER_KEY};
use cairn_control::command::{Author, Change, Goal, breaking, check_default_channel};
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::{Channel, Channels, Rollout};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

use super::wait::Wait;

/// Maximum number of attempts to record a change. Exceeds the number of steps that a rollout can have.
const ATTEMPTS_MAX: usize = 20;
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Maximum age at which the status that resolved the channel is used again.
const STATUS_AGE_MAX: Duration = Duration::from_millis(500);

/// Retry policy for conflicts with concurrent changes. A conflict that is not retried exits with code 7.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Retry {
    /// The command depends on the state that the operator saw.
    Never,
    /// Retry only after changes by the leader, whose rollout steps must not block a rollback.
    AfterLeader,
    /// The command has the same meaning in every state.
    Always,
}

/// One operator's command on one channel.
pub(super) struct Operation<'a> {
    pub(super) client: Client,
    /// The channel's record as last read.
    pub(super) current: Channel,
    /// The status that was read before `current`, with its agent and time.
    status: Option<(Box<Status>, Address, Instant)>,
    pub(super) keys: &'a KeyArgs,
    pub(super) author: Author,
    /// The state that a console form showed.
    snapshot: Option<&'a Snapshot>,
    timeout: Duration,
    format: Format,
}

/// Returns an author with the current time.
pub(super) fn author(actor: String, reason: &str) -> Author {
    Author { actor, reason: reason.to_owned(), time_ms: wall_ms() }
}

/// Returns the channel that this process's command changes.
///
/// # Errors
/// Exit code 2 if it is unknown, or must be named.
pub(super) async fn changed_channel(
    client: &Client,
    requested: Option<&str>,
) -> Result<String, Failure> {
    changed_channel_in(client, &channel::informed_status(client).await?, requested).await
}

async fn changed_channel_in(
    client: &Client,
    status: &Status,
    requested: Option<&str>,
) -> Result<String, Failure> {
    let name = channel::resolve_in(client, status, requested).await?;
    // A controller without a channel of its own has a default only in a fleet with one channel.
    if requested.is_none() && status.controller && !status.channels.is_empty() {
        let Channels { channels } = client.read("/v1/channels").await?;
        let args = std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned());
        check_default_channel(&name, &channels, &Vec::from_iter(args))?;
    }
    Ok(name)
}

impl<'a> Operation<'a> {
    /// Reads the [`changed_channel`]. A dry run has the default channel of other reads.
    pub(super) async fn for_channel(
        requested: Option<&str>,
        is_dry_run: bool,
        node: &'a NodeArgs,
        author: Author,
        format: Format,
    ) -> Result<Operation<'a>, Failure> {
        let client = node.client()?;
        let status = Box::new(channel::informed_status(&client).await?);
        let (address, read_at) = (client.address().clone(), Instant::now());
        let name = match is_dry_run {
            true => channel::resolve_in(&client, &status, requested).await?,
            false => changed_channel_in(&client, &status, requested).await?,
        };
        let operation = Operation::open(&name, node, author, format).await?;
        Ok(Operation { status: Some((status, address, read_at)), ..operation })
    }

    /// Returns the status that resolved the channel, unless it is stale or the client has failed over since.
    /// A status lists the whole fleet, so reading it again would delay the change.
    pub(super) fn take_status(&mut self) -> Option<Status> {
        let (status, address, read_at) = self.status.take()?;
        (address == *self.client.address() && read_at.elapsed() < STATUS_AGE_MAX).then_some(*status)
    }

    /// Reads any channel of the cluster.
    pub(super) async fn open(
        name: &str,
        node: &'a NodeArgs,
        author: Author,
        format: Format,
    ) -> Result<Operation<'a>, Failure> {
        let client = node.client()?;
        let current = channel::read(&client, name).await?;
        Ok(Operation {
            client,
            current,
            status: None,
            keys: &node.keys,
            author,
            snapshot: None,
            timeout: node.timeout,
            format,
        })
    }

    /// Requires every record that the change is based on to match `snapshot`.
    pub(super) fn bound_to(self, snapshot: Option<&'a Snapshot>) -> Result<Operation<'a>, Failure> {
        let operation = Operation { snapshot, ..self };
        operation.check_snapshot()?;
        Ok(operation)
    }

    /// Waits until a record that may come from a backup is confirmed or replaced by the fleet.
    pub(super) async fn wait_confirmed(mut self) -> Result<Operation<'a>, Failure> {
        let started = Instant::now();
        while self.current.restored {
            let status = self.client.read("/v1/status").await?;
            self.current = channel::read(&self.client, &self.current.channel).await?;
            if !breaking::is_unconfirmed(&self.current, &status) {
                break;
            }
            if started.elapsed() >= self.timeout {
                return Err(Failure::new(Exit::Timeout, breaking::AWAITS_MEMBERS)
                    .hint("nothing was changed; retry, or raise --timeout"));
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
        Ok(self)
    }

    fn check_snapshot(&self) -> Result<(), Failure> {
        self.snapshot.map_or(Ok(()), |snapshot| snapshot.check(&self.current))
    }

    pub(super) fn start_wait(&self) -> Wait {
        Wait::start(self.client.clone(), self.timeout, self.format)
    }

    /// Prints a progress message, unless the output is JSON.
    pub(super) fn note(&self, text: &str) {
        if self.format == Format::Table {
            output::note(&format!("{}: {text}", self.current.channel));
        }
    }

    /// Records the change from `decide`. Returns the goal to wait for, and the change if one was needed.
    pub(super) async fn record(
        &mut self,
        retry: Retry,
        decide: impl Fn(&Channel) -> Result<Option<Change>, Failure>,
    ) -> Result<(Goal, Option<Change>), Failure> {
        let mut attempts = 1;
        loop {
            self.check_snapshot()?;
            let Some(change) = decide(&self.current)? else {
                let goal = Goal::current(&self.current)
                    .ok_or_else(|| Failure::internal("the channel has no version"))?;
                goal.check_current(&self.client.read("/v1/status").await?)?;
                return Ok((goal, None));
            };
            let prepared = directive::prepare(
                &self.client,
                self.keys.path(),
                &self.current,
                &change,
                &self.author,
            )
            .await?;
            let failure = match prepared.submit(&self.client).await {
                Ok(proposed) => {
                    return Ok((
                        Goal::of(&proposed.channel, &change, proposed.generation),
                        Some(change),
                    ));
                }
                Err(failure) => failure,
            };
            let may_retry = retry != Retry::Never || self.is_below_floor().await;
            if failure.exit != Exit::Conflict || !may_retry || attempts == ATTEMPTS_MAX {
                return Err(failure);
            }
            let base = self.current.generation;
            self.current = channel::await_change(&self.client, &self.current).await?;
            let mut since = self.current.chain.iter().take_while(|step| step.generation > base);
            let is_harmless = |step: &cairn_types::channels::Step| {
                retry == Retry::Always || (retry == Retry::AfterLeader && step.writer == CONTROLLER)
            };
            if !since.all(is_harmless) {
                return Err(failure);
            }
            attempts += 1;
        }
    }

    /// Whether the record is unchanged, but a node has reported a higher generation since it was read.
    async fn is_below_floor(&self) -> bool {
        let floor = self.current.generation_floor.max(self.current.generation);
        let current = channel::read(&self.client, &self.current.channel).await;
        current.is_ok_and(|current| {
            current.generation == self.current.generation && current.generation_floor > floor
        })
    }

    /// Prints the recorded generation.
    pub(super) fn announce(&self, goal: &Goal, change: Option<&Change>) {
        let detail = match change {
            None => " (already recorded)".to_owned(),
            Some(change) => change
                .rollout
                .as_ref()
                .map(|rollout| format!(", {}", Rollout::from(rollout).step_label()))
                .unwrap_or_default(),
        };
        self.note(&format!(
            "generation {}: the desired version is {}{detail}",
            goal.generation, goal.version
        ));
        let started = change
            .and_then(|change| change.rollout.as_ref())
            .filter(|one| one.step == 0 && self.current.digest != Some(goal.digest));
        if let Some(rollout) = started {
            output::note(&format!("{}: {}", goal.channel, plan::describe(rollout)));
        }
    }
}

/// Warns about a rollout that no leader can advance.
pub(super) fn warn_without_leader(change: Option<&Change>, status: &Status) {
    let rollout = change.and_then(|change| change.rollout.as_ref());
    if rollout.is_some_and(|rollout| !rollout.paused) && !status.coordinator.moves_releases {
        output::note(NO_CONTROLLER_KEY);
    }
}
