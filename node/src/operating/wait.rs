//! Waits until a generation is active on every reachable node, and prints one line per node.

mod games;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::{Duration, Instant};

use cairn_cli::output::{self, Format};
use cairn_client::{Client, channel};
use cairn_control::LOAD_WAIT;
use cairn_control::command::missed_games::{self, Demand};
use cairn_control::command::{Goal, State, lockout, unreached};
use cairn_gossip::Rollout;
use cairn_merkle::Digest;
use cairn_types::durability::StateKind;
use cairn_types::duration;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::health::Code;
use cairn_types::status::{MemberState, MemberStatus, Pins, Status};
use cairn_types::text::sanitize;
use serde::Serialize;

pub(super) use self::games::GameWait;
use super::durable;
use super::stragglers::Stragglers;

/// Minimum duration of a long poll. The agent ends it as soon as all nodes have activated the generation;
/// partial progress and rejections are noticed when it expires.
const LONG_POLL_MIN: Duration = Duration::from_millis(200);
/// Time that a release gets to propagate before the agent must also serve downloads for its warnings.
const ADVICE_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of printed findings with one code.
const WARNINGS_MAX: usize = 3;
/// Minimum polling interval while games load a version.
const GAMES_PERIOD: Duration = Duration::from_millis(50);

/// Returns the minimum polling interval while nodes converge: 1 ms per node, because each response lists
/// all nodes and is built on the event loop that also propagates the release.
fn poll_period(nodes: usize) -> Duration {
    Duration::from_millis(nodes.clamp(10, 500) as u64)
}

#[derive(Debug, Serialize)]
struct Report {
    channel: String,
    generation: u64,
    version: String,
    digest: Digest,
    active: usize,
    nodes: usize,
    /// Whether the counts cover only the nodes of the current rollout step.
    in_step: bool,
    took_ms: f64,
    per_node: Vec<Node>,
    #[serde(flatten)]
    missed: Missed,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<Pins>,
    /// Whether the coordinator has stored the change. Only set for a break-glass rollback.
    #[serde(skip_serializing_if = "Option::is_none")]
    durable: Option<bool>,
}

#[derive(Clone, Debug, Serialize)]
struct Node {
    node: String,
    name: String,
    active_ms: f64,
}

/// Warns about nodes of `channel` that missed a change because they are down or locked out. Call it after all
/// live nodes have confirmed the change. `absent` are further ones. Returns the hosts whose agents have stopped while their games ran.
///
/// # Errors
/// As [`lockout::check`], and exit code 5 if every game host is down.
pub(super) fn check_unreachable_nodes(
    status: &Status,
    channel: &str,
    absent: Vec<String>,
) -> Result<Vec<String>, Failure> {
    lockout::check(status, channel)?;
    if let Some(hosts) = unreached(status, channel) {
        let message = format!("the change is recorded, but has reached no game: {hosts}");
        return Err(Failure::new(Exit::Timeout, message).hint("the hosts get it when they rejoin"));
    }
    warn_locked_out(status, channel);
    let down = status.members.iter().filter(|member| {
        member.state == MemberState::Down
            && member.channels.iter().any(|one| one.channel == channel)
    });
    let down: Vec<String> = down.map(MemberStatus::label).chain(absent).collect();
    if !down.is_empty() {
        output::note(&format!("warning: DOWN, to catch up later: {}", sanitize(&down.join(", "))));
    }
    Ok(status.stopped_on(channel))
}

/// The hosts of a channel that a change has not reached. They catch up when they rejoin.
#[derive(Debug, Serialize)]
pub(super) struct Missed {
    pub(super) down: Vec<String>,
    /// Those whose agents have stopped while their games ran.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) stopped: Vec<String>,
    /// Those that cannot store the version, within a staged rollout's `--max-failing`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) unwritable: Vec<String>,
}

impl Missed {
    fn count(&self) -> usize {
        self.down.len() + self.stopped.len()
    }

    /// Returns the end of a command's result line, which names them.
    pub(super) fn suffix(&self) -> String {
        suffix("DOWN, to catch up later", &self.down)
            + &stopped_suffix(&self.stopped)
            + &suffix("CANNOT STORE it, to catch up once the disk is repaired", &self.unwritable)
    }
}

pub(super) fn stopped_suffix(names: &[String]) -> String {
    suffix("agent STOPPED while games ran", names)
}

/// Names the games that lack a change too, because a node that is merely late must not hide them.
pub(super) fn timeout_suffix(games: &[String], stopped: &[String]) -> String {
    suffix("games lack it on", games) + &stopped_suffix(stopped)
}

fn suffix(label: &str, names: &[String]) -> String {
    match names.is_empty() {
        true => String::new(),
        false => format!("; {label}: {}", sanitize(&names.join(", "))),
    }
}

fn warn_locked_out(status: &Status, channel: &str) {
    if let Some(warning) = lockout::warning(status, channel) {
        output::note(&format!("warning: {warning}"));
    }
}

/// Prints a channel's findings with `code`, in spite of which a node confirms a version.
fn warn_of(status: &Status, channel: &str, code: Code, subject: &str) {
    let mut all = status.findings.iter().filter(|finding| {
        finding.known_code() == Some(code) && finding.channel.as_deref() == Some(channel)
    });
    for finding in all.by_ref().take(WARNINGS_MAX) {
        output::note(&format!("warning: {}", sanitize(&finding.message)));
    }
    if all.next().is_some() {
        output::note(&format!("warning: `cairn status` lists more nodes with {subject}"));
    }
}

/// A wait for convergence, timed from the proposal of the change.
pub struct Wait {
    client: Client,
    timeout: Duration,
    format: Format,
    started: Instant,
    demand: Demand,
}

impl Wait {
    pub fn start(client: Client, timeout: Duration, format: Format) -> Wait {
        Wait { client, timeout, format, started: Instant::now(), demand: Demand::Release }
    }

    /// Sets the games to wait for, in place of those of a release.
    pub(super) fn demanding(self, demand: Demand) -> Wait {
        Wait { demand, ..self }
    }

    /// Waits until every targeted node serves the goal's version, and prints the result.
    ///
    /// # Errors
    /// Exit code 4 if the version is rejected or rolled back, 5 if a node or a game lacks it after the timeout, 7 if it
    /// is superseded.
    pub async fn active(self, goal: &Goal) -> Result<Exit, Failure> {
        self.active_with(goal, async {}).await
    }

    /// Like [`Wait::active`], but also runs `advice` before it prints the result.
    pub(super) async fn active_with(
        self,
        goal: &Goal,
        advice: impl Future<Output = ()>,
    ) -> Result<Exit, Failure> {
        let mut poll = pin!(self.poll(goal, self.format == Format::Table, None));
        let early = tokio::time::timeout(ADVICE_DELAY, &mut poll).await;
        let rest = async {
            match early {
                Ok(report) => report,
                Err(_) => poll.await,
            }
        };
        let (report, ()) = tokio::join!(rest, advice);
        self.report(&report?)
    }

    /// Like [`Wait::active`], for a change that bypassed the coordinator. Also reports whether the
    /// coordinator has since stored the change.
    pub(super) async fn active_without_coordinator(self, goal: &Goal) -> Result<Exit, Failure> {
        let report = self.poll(goal, self.format == Format::Table, None).await?;
        let durable = Some(durable::confirm(&self.client, StateKind::Channels).await);
        self.report(&Report { durable, ..report })
    }

    /// Waits for the nodes after a staged rollout, and returns those that it has missed. Rejections, full
    /// disks and games that cannot load it within `--max-failing` only cause a warning.
    pub(super) async fn completed(
        self,
        goal: &Goal,
        plan: Option<&Rollout>,
    ) -> Result<Missed, Failure> {
        Ok(self.poll(goal, false, plan).await?.missed)
    }

    async fn poll(
        &self,
        goal: &Goal,
        is_verbose: bool,
        plan: Option<&Rollout>,
    ) -> Result<Report, Failure> {
        let mut done: BTreeMap<String, Node> = BTreeMap::new();
        let (mut has_explained, mut noted) = (!is_verbose, BTreeSet::new());
        let (mut stragglers, mut period) = (Stragglers::default(), poll_period(0));
        let state = format!("{} is active", goal.version);
        let mut games = GameWait::new(state.clone(), self.timeout);
        loop {
            let requested_at = Instant::now();
            let status = self.long_poll(goal, period.max(LONG_POLL_MIN)).await?;
            let current = channel::read(&self.client, &goal.channel).await?;
            let elapsed = self.started.elapsed();
            let elapsed_ms = elapsed.as_secs_f64() * 1_000.0;
            goal.check_record(&current)?;
            lockout::check(&status, &goal.channel)?;
            let mut tally = goal.tally(&status);
            if elapsed >= self.timeout {
                tally.end_wait(&status, &goal.channel);
            }
            for deferral in tally.deferrals().filter(|one| noted.insert(one.clone())) {
                output::note(&format!("warning: {}", sanitize(&deferral)));
            }
            let rejected =
                tally.nodes.iter().filter(|one| matches!(one.state, State::Rejected(_))).count();
            let allowed = plan.map_or(0, |plan| plan.failing_allowed(tally.nodes.len()));
            if rejected > allowed {
                goal.check(&status, &current)?;
            }
            let unwritable = tally.excuse_unwritable(allowed);
            let active = || tally.nodes.iter().filter(|one| one.state == State::Active);
            for one in active() {
                done.entry(one.node.clone()).or_insert_with(|| {
                    if is_verbose {
                        output::note(&format!(
                            "  {} active in {}",
                            one.name,
                            duration::show(elapsed)
                        ));
                    }
                    Node { node: one.node.clone(), name: one.name.clone(), active_ms: elapsed_ms }
                });
            }
            let (pending, version) = (tally.pending(), &goal.version);
            if pending.len() == rejected {
                let missed = |status: &Status| {
                    let hosts = missed_games::of_change(goal, &tally, status, self.demand);
                    let is_tolerated = hosts.len() + rejected + unwritable.len() <= allowed;
                    if is_tolerated { Vec::new() } else { hosts }
                };
                // A later status could show an agent that has returned, and that the tally does not count.
                let status = match missed(&status).is_empty() {
                    true => self.await_games(status, &goal.channel).await,
                    false => status,
                };
                if games.holds(&missed(&status), self.started.elapsed()).await? {
                    continue;
                }
                if !pending.is_empty() {
                    output::note(&format!(
                        "{version} is not live on {}, within --max-failing",
                        sanitize(&pending.join(", "))
                    ));
                }
                warn_locked_out(&status, &goal.channel);
                warn_of(&status, &goal.channel, Code::Drift, "drift");
                warn_of(&status, &goal.channel, Code::GameCannotLoad, "such games");
                durable::warn_over_budget(&self.client, status).await;
                done.retain(|node, _| active().any(|one| one.node == *node));
                return Ok(Report {
                    channel: goal.channel.clone(),
                    generation: goal.generation,
                    version: version.clone(),
                    digest: goal.digest,
                    active: done.len(),
                    nodes: tally.nodes.len(),
                    in_step: tally.is_partial,
                    took_ms: elapsed_ms,
                    per_node: done.into_values().collect(),
                    missed: Missed { down: tally.down, stopped: tally.stopped, unwritable },
                    pins: tally.pins,
                    durable: None,
                });
            }
            if status.awaits_members && !std::mem::replace(&mut has_explained, true) {
                output::note("  recorded; waiting for this controller to hear from its fleet");
            }
            if elapsed >= self.timeout {
                let message = format!(
                    "{version} is active on {} of {} nodes after {}; behind: {}{}",
                    tally.active_count(),
                    tally.nodes.len() + tally.down.len() + tally.stopped.len() + unwritable.len(),
                    duration::show(elapsed),
                    sanitize(&pending.join(", ")),
                    timeout_suffix(
                        &missed_games::of_change(goal, &tally, &status, self.demand),
                        &tally.stopped
                    )
                );
                return Err(Failure::new(Exit::Timeout, message)
                    .hint("the change continues to propagate; `cairn status` shows its progress"));
            }
            let counts = (tally.active_count(), tally.nodes.len());
            if let Some(silent) = tally.only_silent(&status) {
                stragglers.show_silent(&state, counts, &silent, elapsed);
            } else if counts.0 < counts.1 {
                stragglers.show(&state, counts, &pending, elapsed);
            }
            period = poll_period(status.members.len());
            tokio::time::sleep(period.saturating_sub(requested_at.elapsed())).await;
        }
    }

    /// Returns the status once the channel's games have answered, or have had their time. After an error it is the last one.
    async fn await_games(&self, mut status: Status, channel: &str) -> Status {
        let poll = async {
            while status.awaits_games.iter().any(|awaited| awaited == channel) {
                tokio::time::sleep(poll_period(status.members.len()).max(GAMES_PERIOD)).await;
                let Ok(next) = self.client.read("/v1/status").await else { break };
                status = next;
            }
        };
        let remaining = self.timeout.saturating_sub(self.started.elapsed());
        let _ = tokio::time::timeout(remaining.min(LOAD_WAIT), poll).await;
        status
    }

    async fn long_poll(&self, goal: &Goal, wait: Duration) -> Result<Status, Failure> {
        // The request has the same timeout as the command, and must not run into it.
        let remaining = self.timeout.saturating_sub(self.started.elapsed());
        let wait_ms = wait.min(remaining).min(self.timeout / 2).as_millis();
        let Goal { channel, generation, .. } = goal;
        let path = format!("/v1/status?channel={channel}&generation={generation}&wait={wait_ms}ms");
        self.client.read(&path).await
    }

    fn report(&self, report: &Report) -> Result<Exit, Failure> {
        match self.format {
            Format::Json => output::json(report)?,
            Format::Table => output::line(&format!(
                "{} is {} (generation {}) on {}/{} nodes{} in {}{}",
                report.channel,
                report.version,
                report.generation,
                report.active,
                report.nodes + report.missed.count(),
                if report.in_step { " of this step" } else { "" },
                duration::show(Duration::from_secs_f64(report.took_ms / 1_000.0)),
                report.missed.suffix()
            )),
        }
        Ok(Exit::Ok)
    }
}
