//! Runs one scenario: timed faults, games that publish and consume meanwhile, and the final checks.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_chaos::history::Observation;
use cairn_gossip::VersionVector;
use cairn_harness::eventually_within;
use futures::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::commands::{FIRST_VERSION, ReportedState};
use super::fleet::{Fleet, POLL_INTERVAL};
use super::loss::{self, Loss};
use super::outcome::{
    Finding, Outcome, REQUESTS, ROLLOUTS, StepRecord, check_invariants, format_time, latencies,
};
use super::roaming::RoamingConsumer;
use super::roles;
use super::rollout::{EndState, HostView, Rollout};
use super::scenario::{Action, Scenario, StagedOptions, Step};
use crate::consumer::Consumer;
use crate::fleet::CHANNEL;
use crate::publisher::{Plan, publish};
use crate::reader::{ActiveVersion, read_versions};
use crate::recorder::{Recorder, vector};
use crate::rules::Rules;

/// Timeout for the first rollout, during which all hosts compile on one machine's CPUs.
const FIRST_TIMEOUT: &str = "4m";
/// Time allowed for the fleet to converge after the last fault (invariant I10).
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for publishes and commands that are still pending after the last fault.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Delay after startup for membership gossip to settle.
const SETTLE: Duration = Duration::from_secs(5);

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// A repetition of a step is skipped if it is later than this.
const DELAY_MAX: Duration = Duration::from_millis(100);

const TIMED_OUT: &str = "timed out after the last fault";

#[derive(Clone, Debug)]
pub struct Settings {
    /// The `cairn` under test.
    pub binary: PathBuf,
    /// Seed for random host selection.
    pub seed: u64,
}

/// A step's phase. The variant order breaks ties between equal times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Begin,
    Repeat,
    End,
}

struct Run<'a> {
    scenario: &'a Scenario,
    log: &'a dyn Fn(&str),
    fleet: Fleet,
    /// The selected host groups of each step.
    host_groups: Vec<Vec<BTreeSet<u8>>>,
    /// The active `partition` and `mute` steps.
    partitions: BTreeSet<usize>,
    started: Instant,
    timeline: Vec<StepRecord>,
    /// Number of connections that each step closed.
    cut_counts: Vec<usize>,
    /// Running commands. Each yields its step, end time and result.
    operators: JoinSet<(usize, Instant, Result<EndState>)>,
    /// Locked by the running command, so that the next command sees its result.
    reported: Arc<Mutex<ReportedState>>,
    /// Number of versions published after the first.
    versions: usize,
    /// Current node number of each host. Replacing a host changes its number.
    nodes: Vec<Arc<AtomicU32>>,
    recorder: Recorder,
    /// The publishers of the first hosts.
    publishers: Vec<AbortHandle>,
    /// Created by the first `roam` step.
    roaming: Option<RoamingConsumer>,
    /// The `lose` steps so far, by step number.
    losses: Vec<(usize, Loss)>,
}

/// Runs a scenario to completion, passing progress lines to `log`.
///
/// # Errors
/// Fails if the fleet cannot start or the harness fails. Invariant violations are returned as findings.
pub async fn run(scenario: &Scenario, settings: &Settings, log: &dyn Fn(&str)) -> Result<Outcome> {
    let rng = &mut StdRng::seed_from_u64(settings.seed);
    let choose = |step: &Step| step.choose(scenario, rng);
    let host_groups = scenario.steps.iter().map(choose).collect::<Result<Vec<_>>>()?;
    let fills = scenario.steps.iter().zip(&host_groups);
    let fills = fills.filter(|(step, _)| matches!(step.action, Action::Fill { .. }));
    let small_disks = fills.flat_map(|(_, hosts)| hosts.iter().flatten().copied()).collect();

    log(&format!("starting {} hosts", scenario.hosts));
    let mut fleet = Fleet::start(&settings.binary, scenario.hosts, &small_disks).await?;
    if scenario.steps.iter().any(|step| matches!(step.action, Action::Lose { .. })) {
        // A timer's event has a key, so consumers of lost events would wait minutes before it.
        fleet.rules = Rules::without_timers(fleet.rules.folder().with_file_name("minimal"))?;
    }
    let run = Run {
        scenario,
        log,
        host_groups,
        partitions: BTreeSet::new(),
        started: Instant::now(),
        timeline: Vec::new(),
        cut_counts: vec![0; scenario.steps.len()],
        operators: JoinSet::new(),
        reported: Arc::default(),
        versions: 0,
        nodes: (0..u32::from(fleet.count())).map(|node| Arc::new(AtomicU32::new(node))).collect(),
        recorder: Recorder::default(),
        publishers: Vec::new(),
        roaming: None,
        losses: Vec::new(),
        fleet,
    };
    run.deploy_first_version().await?;
    let idle_bytes = run.idle_traffic().await?;
    run.execute(settings, idle_bytes).await
}

impl Run<'_> {
    /// Deploys the first version once the coordinator is up, and waits until every host serves it.
    async fn deploy_first_version(&self) -> Result<()> {
        let operator = self.fleet.operator(0);
        let folder = self.fleet.rules.folder().to_str().context("a path")?;
        let started = Instant::now();
        let publish = ["publish", folder, "--version", FIRST_VERSION];
        eventually_within(TIMEOUT, async || operator.ok(&publish).await).await?;
        let rollout = ["rollout", FIRST_VERSION, "--channel", CHANNEL, "--reason", "first"];
        operator.ok(&[&rollout[..], &["--timeout", FIRST_TIMEOUT]].concat()).await?;
        // The rollout waited only for the members that host 0 knew.
        for host in 0..self.fleet.count() {
            while self.fleet.status(host).await?["channels"][0]["active"] != FIRST_VERSION {
                ensure!(
                    started.elapsed() < 2 * TIMEOUT,
                    "host {host} did not activate {FIRST_VERSION}"
                );
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Measures the bytes per second that an idle host sends.
    async fn idle_traffic(&self) -> Result<Option<f64>> {
        sleep(SETTLE).await;
        let duration = self.scenario.rest;
        if duration.is_zero() {
            return Ok(None);
        }
        (self.log)("measuring idle traffic");
        // Connections opened while joining linger for almost a minute, and must not count as idle traffic.
        sleep(duration * 3).await;
        let (before, started) = (self.fleet.sent_bytes()?, Instant::now());
        sleep(duration).await;
        let sent = (self.fleet.sent_bytes()? - before) as f64;
        Ok(Some(sent / started.elapsed().as_secs_f64() / f64::from(self.fleet.count())))
    }

    async fn execute(mut self, settings: &Settings, idle_bytes: Option<f64>) -> Result<Outcome> {
        let hosts = 0..self.fleet.count();
        let mut readers = JoinSet::<()>::new();
        hosts.clone().for_each(|host| drop(readers.spawn(self.record_versions(host))));
        let consumer = |host: u8| {
            Consumer::start(host.into(), self.fleet.api_watch(host), self.recorder.clone())
        };
        let mut consumers: Vec<_> = hosts.map(consumer).collect();
        self.started = Instant::now();
        let since = self.recorder.now();
        let done = Arc::new(AtomicUsize::new(0));
        let mut publishers = self.start_publishers(&consumers, &done)?;
        let mut findings = self.run_steps(&done).await?;

        let end = Instant::now() + TIMEOUT;
        findings.extend(await_publishers(&mut publishers, end).await);
        findings.extend(self.await_commands(end).await);
        self.recorder.record(Observation::FaultsEnded);
        (self.log)("all steps done: waiting for the hosts to converge");
        let settled = self.settle(&mut consumers).await?;
        self.record_losses(&settled);
        if self.scenario.has_staged_rollout() {
            findings.extend(self.check_rollouts().await);
        }

        let history = self.recorder.history_until(&settled);
        findings.extend(check_invariants(&history));
        let delivered = |event: &Observation| matches!(event, Observation::Delivered { .. });
        let delivered = history.entries().iter().filter(|entry| delivered(&entry.observation));
        let delivered = delivered.count();
        let latencies = latencies(&history, &self.recorder.request_times(), since);
        Ok(Outcome {
            scenario: self.scenario.clone(),
            seed: settings.seed,
            command: String::new(),
            timeline: std::mem::take(&mut self.timeline),
            published: latencies.len(),
            latencies,
            delivered,
            idle_bytes,
            findings,
        })
    }

    /// Records every version that a host activates, across restarts.
    fn record_versions(&self, host: u8) -> impl Future<Output = ()> + Send + use<> {
        let mut api = self.fleet.api_watch(host);
        let node = Arc::clone(&self.nodes[usize::from(host)]);
        let recorder = self.recorder.clone();
        async move {
            loop {
                let now = api.wait_for(Option::is_some).await.map(|now| now.clone());
                let Ok(Some(endpoint)) = now else { return };
                let record = |now: ActiveVersion| {
                    recorder.record(Observation::Activated {
                        node: node.load(Ordering::Relaxed),
                        channel: CHANNEL.to_owned(),
                        generation: now.generation,
                        target: now.digest,
                        intact: true,
                    });
                    Ok(())
                };
                // Returns when the agent exits. The loop then reconnects to the restarted agent.
                let _ = read_versions(endpoint, record).await;
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    fn start_publishers(
        &mut self,
        consumers: &[Consumer],
        done: &Arc<AtomicUsize>,
    ) -> Result<JoinSet<Result<()>>> {
        let load = &self.scenario.load;
        let interval = Duration::from_secs(load.publishers.into()).checked_div(load.events);
        let mut publishers = JoinSet::new();
        let Some(interval) = interval else { return Ok(publishers) };
        for (host, consumer) in (0..load.publishers).zip(consumers) {
            let plan = Plan {
                node: host.into(),
                event_count: usize::try_from(load.duration.as_nanos() / interval.as_nanos())?,
                interval,
                filler_bytes: load.bytes,
                deliveries: consumer.deliveries.clone(),
                recorder: self.recorder.clone(),
            };
            let publisher = publish(plan, self.fleet.api_watch(host), Arc::clone(done));
            self.publishers.push(publishers.spawn(publisher));
        }
        Ok(publishers)
    }

    /// Executes each step at its scheduled time. Returns the failures of `roam` steps.
    async fn run_steps(&mut self, done: &AtomicUsize) -> Result<Vec<Finding>> {
        let scenario = self.scenario;
        let mut times = Vec::new();
        for (number, step) in scenario.steps.iter().enumerate() {
            times.push((step.at, number, Phase::Begin));
            if let Action::Cut { every, .. } = step.action
                && !every.is_zero()
            {
                let repeats = (1..).map(|count| step.at + every * count);
                let repeats = repeats.take_while(|at| *at < step.at + step.duration);
                times.extend(repeats.map(|at| (at, number, Phase::Repeat)));
            }
            times.push((step.at + step.duration, number, Phase::End));
            self.timeline.push(StepRecord {
                description: step.to_string(),
                hosts: match step.is_random() {
                    true => self.hosts(number).into_iter().collect(),
                    false => Vec::new(),
                },
                from: step.at,
                to: step.at + step.duration,
                result: String::new(),
                is_fault: !matches!(step.action, Action::Release { .. } | Action::Back { .. }),
            });
        }
        // The step number `usize::MAX` marks a progress report.
        let ticks =
            (1..).map(|count| PROGRESS_INTERVAL * count).take_while(|at| *at < scenario.end());
        times.extend(ticks.chain([scenario.end()]).map(|at| (at, usize::MAX, Phase::End)));
        times.sort();
        // Time spent waiting in a step postpones all later steps, so that faults keep their length.
        let (mut postponed, mut findings) = (Duration::ZERO, Vec::new());
        for (at, number, phase) in times {
            let at = at + postponed;
            sleep_until(self.started + at).await;
            let now = self.started.elapsed();
            let Some(step) = scenario.steps.get(number) else {
                let count = done.load(Ordering::Relaxed);
                (self.log)(&format!("{:5.1} s: {count} events accepted", now.as_secs_f64()));
                continue;
            };
            match phase {
                Phase::Begin => {
                    let waited = self.resolve_roles(number, step).await?;
                    postponed += waited;
                    let now = now + waited;
                    (self.log)(&format!("{:5.1} s: {step}", now.as_secs_f64()));
                    self.timeline[number].from = now;
                    self.begin(number, step).await?;
                    if let Action::Roam { host } = step.action {
                        let failure = self.roam(host).await.err();
                        findings.extend(
                            failure.map(|error| failed_request(format!("{step}: {error:#}"))),
                        );
                        postponed += self.started.elapsed().saturating_sub(now);
                    }
                }
                // Skip missed repetitions, so that a slow machine does not run them in a burst.
                Phase::Repeat if now > at + DELAY_MAX => {}
                Phase::Repeat => self.cut(number)?,
                Phase::End => {
                    if let Action::Kill { until_detected: true, .. } = step.action {
                        self.fleet.await_detection(&self.hosts(number)).await?;
                        postponed += self.started.elapsed().saturating_sub(now);
                    }
                    self.end(number, step).await?;
                }
            }
            if self.timeline[number].is_fault {
                self.timeline[number].to = self.started.elapsed();
            }
        }
        Ok(findings)
    }

    async fn roam(&mut self, host: u8) -> Result<()> {
        let start = || RoamingConsumer::new(self.fleet.count().into(), self.recorder.clone());
        self.roaming.get_or_insert_with(start).move_to(&self.fleet, host).await
    }

    /// Kills the agents and the publishers of a `lose` step.
    async fn destroy(&mut self, number: usize) -> Result<()> {
        let hosts = self.hosts(number);
        for &host in &hosts {
            if let Some(publisher) = self.publishers.get(usize::from(host)) {
                publisher.abort();
            }
            self.fleet.kill_agent(host).await?;
        }
        let loss = Loss::observe(&self.fleet, &hosts, &self.recorder.history()).await?;
        self.losses.push((number, loss));
        Ok(())
    }

    fn record_losses(&mut self, settled: &VersionVector) {
        let last = self.roaming.as_ref().and_then(|roaming| roaming.consumer.deliveries.last());
        for (number, loss) in self.losses.drain(..) {
            let events = loss.destroyed_events(&self.recorder.history(), settled);
            self.timeline[number].result =
                loss::describe(&events, last.as_ref().map(|seen| &seen.known));
            self.recorder.record(Observation::Destroyed { events });
        }
    }

    fn hosts(&self, step: usize) -> BTreeSet<u8> {
        self.host_groups[step].iter().flatten().copied().collect()
    }

    /// Resolves the step's roles and adds those hosts to its selection. Returns the time spent waiting.
    async fn resolve_roles(&mut self, number: usize, step: &Step) -> Result<Duration> {
        let (selectors, started) = (step.roles(), Instant::now());
        if selectors.is_empty() {
            return Ok(Duration::ZERO);
        }
        let hosts = roles::resolve(&self.fleet, &selectors, &self.latest_version()).await;
        self.host_groups[number][0].extend(hosts.with_context(|| step.to_string())?);
        self.timeline[number].hosts = self.hosts(number).into_iter().collect();
        Ok(started.elapsed())
    }

    fn latest_version(&self) -> String {
        format!("1.0.{}", self.versions)
    }

    async fn begin(&mut self, number: usize, step: &Step) -> Result<()> {
        match step.action {
            Action::Partition { .. } | Action::Mute { .. } => {
                self.partitions.insert(number);
                self.apply_partitions()?;
            }
            Action::Cut { .. } => self.cut(number)?,
            Action::Release { host, .. } => {
                self.release(number, host, step.action.staged_options())?
            }
            Action::Back { host } => self.roll_back(number, host),
            Action::Lose { .. } => self.destroy(number).await?,
            _ => {
                for host in self.hosts(number) {
                    match step.action {
                        Action::Pause { .. } => self.fleet.set_suspended(host, true).await?,
                        Action::Fill { .. } => self.fleet.set_disk_full(host, true)?,
                        _ => self.fleet.kill_agent(host).await?,
                    }
                }
            }
        }
        Ok(())
    }

    async fn end(&mut self, number: usize, step: &Step) -> Result<()> {
        match step.action {
            Action::Partition { .. } | Action::Mute { .. } => {
                self.partitions.remove(&number);
                self.apply_partitions()?;
            }
            Action::Cut { .. } | Action::Release { .. } | Action::Back { .. } => {}
            _ => {
                for host in self.hosts(number) {
                    match step.action {
                        Action::Pause { .. } => self.fleet.set_suspended(host, false).await?,
                        Action::Fill { .. } => self.fleet.set_disk_full(host, false)?,
                        Action::Replace { .. } | Action::Lose { .. } => {
                            self.fleet.wipe(host).await?;
                            let count = u32::from(self.fleet.count());
                            self.nodes[usize::from(host)].fetch_add(count, Ordering::Relaxed);
                            self.fleet.start_agent(host).await?;
                        }
                        _ => self.fleet.start_agent(host).await?,
                    }
                }
            }
        }
        Ok(())
    }

    fn cut(&mut self, number: usize) -> Result<()> {
        for host in self.hosts(number) {
            self.cut_counts[number] += self.fleet.close_connections(host)?;
        }
        self.timeline[number].result = format!("{} connections closed", self.cut_counts[number]);
        Ok(())
    }

    /// Blocks traffic according to the active `partition` and `mute` steps.
    fn apply_partitions(&self) -> Result<()> {
        self.fleet.block_traffic(|host| {
            let others = (0..=self.fleet.count()).filter(|other| *other != host);
            others
                .filter(|other| {
                    self.partitions.iter().any(|step| match self.scenario.steps[*step].action {
                        Action::Mute { .. } => self.host_groups[*step][0].contains(&host),
                        _ => !self.host_groups[*step]
                            .iter()
                            .any(|group| group.contains(&host) && group.contains(other)),
                    })
                })
                .collect()
        })
    }

    /// Starts a release in the background, so that faults continue while the command waits for nodes.
    fn release(&mut self, number: usize, host: u8, staged: Option<StagedOptions>) -> Result<()> {
        self.versions += 1;
        let version = self.latest_version();
        let rules = self.fleet.rules.with_weight(400 + self.versions)?;
        let (operator, reported) = (self.fleet.operator(host), Arc::clone(&self.reported));
        self.operators.spawn(async move {
            let outcome = reported.lock().await.release(&operator, &rules, version, staged).await;
            (number, Instant::now(), outcome)
        });
        Ok(())
    }

    fn roll_back(&mut self, number: usize, host: u8) {
        let (operator, reported) = (self.fleet.operator(host), Arc::clone(&self.reported));
        self.operators.spawn(async move {
            let outcome = reported.lock().await.roll_back(&operator).await;
            (number, Instant::now(), outcome)
        });
    }

    /// Waits for the operator commands, and returns a finding for each failure.
    async fn await_commands(&mut self, end: Instant) -> Vec<Finding> {
        let mut findings = Vec::new();
        while let Ok(Some(finished)) = timeout_at(end, self.operators.join_next()).await {
            let Ok((number, at, outcome)) = finished else { continue };
            let record = &mut self.timeline[number];
            record.to = at - self.started;
            let took = format_time(record.to.saturating_sub(record.from));
            record.result = match outcome {
                Ok(EndState::Completed) => format!("live everywhere after {took}"),
                Ok(EndState::RolledBack) => format!("rolled back after {took}"),
                Err(failure) => {
                    findings.push(failed_request(format!("{}: {failure:#}", record.description)));
                    format!("failed after {took}")
                }
            };
        }
        let waiting = |record: &&mut StepRecord| !record.is_fault && record.result.is_empty();
        for record in self.timeline.iter_mut().filter(waiting) {
            record.to = self.started.elapsed();
            record.result = "timed out".to_owned();
            findings.push(failed_request(format!("{}: {TIMED_OUT}", record.description)));
        }
        self.operators.shutdown().await;
        findings
    }

    /// Compares the exit codes of staged rollouts with the scenario and with every host.
    async fn check_rollouts(&self) -> Vec<Finding> {
        let ReportedState { live, rollouts, .. } = &*self.reported.lock().await;
        let mut found: Vec<_> = rollouts.iter().filter_map(Rollout::mismatch).collect();
        for host in 0..self.fleet.count() {
            let contradictions = match HostView::read(&self.fleet, host).await {
                Ok(observed) => observed.contradictions(live, rollouts),
                Err(error) => vec![format!("{error:#}")],
            };
            found.extend(contradictions.iter().map(|message| format!("host {host}: {message}")));
        }
        let finding = |message| Finding { invariant: ROLLOUTS.0.to_owned(), message };
        found.into_iter().map(finding).collect()
    }

    /// Waits for the hosts to converge, records their final state, and lets the consumers catch up. The
    /// invariant check later reports diverged or unresponsive hosts.
    async fn settle(&mut self, consumers: &mut [Consumer]) -> Result<VersionVector> {
        let end = Instant::now() + CONVERGE_TIMEOUT;
        let state = |status: &Value| {
            let channel = &status["channels"][0];
            let (newest, live) = (&channel["generation"], &channel["active_generation"]);
            [&status["root"], &status["vector"], newest, live].map(ToString::to_string)
        };
        let states = loop {
            let hosts = 0..self.fleet.count();
            let states = join_all(hosts.map(|host| self.fleet.status(host))).await;
            let distinct: BTreeSet<_> =
                states.iter().map(|status| status.as_ref().ok().map(state)).collect();
            if distinct.len() == 1 && !distinct.contains(&None) || Instant::now() >= end {
                break states;
            }
            sleep(POLL_INTERVAL).await;
        };
        let mut all = VersionVector::default();
        let mut crashed = self.fleet.crashes();
        for (host, status) in (0..).zip(&states) {
            match status {
                Ok(status) => {
                    self.recorder.record_final_state(host.into(), status)?;
                    all.join(&vector(status)?);
                }
                Err(_) if crashed.iter().any(|(ended, _)| *ended == host) => {}
                Err(error) => crashed.push((host, format!("{error:#}"))),
            }
        }
        for (host, reason) in crashed {
            self.recorder.record(Observation::Failed { node: host.into(), symptom: reason });
        }
        let caught_up = async {
            let roaming = self.roaming.as_mut().map(|roaming| &mut roaming.consumer);
            for consumer in consumers.iter_mut().chain(roaming) {
                consumer.await_all(&all).await?;
            }
            Ok::<_, anyhow::Error>(())
        };
        // On a timeout, the invariant check reports the missing events.
        if let Ok(ended) = timeout(CONVERGE_TIMEOUT, caught_up).await {
            ended?;
        }
        Ok(all)
    }
}

/// Waits for the publishers, and returns a finding for each failure.
async fn await_publishers(publishers: &mut JoinSet<Result<()>>, end: Instant) -> Vec<Finding> {
    let mut findings = Vec::new();
    while let Ok(Some(finished)) = timeout_at(end, publishers.join_next()).await {
        // A `lose` step destroyed this publisher's host.
        if finished.as_ref().is_err_and(JoinError::is_cancelled) {
            continue;
        }
        let published = finished.context("a game").flatten();
        findings.extend(published.err().map(|failure| failed_request(format!("{failure:#}"))));
    }
    findings.extend((0..publishers.len()).map(|_| failed_request(format!("a game {TIMED_OUT}"))));
    publishers.abort_all();
    findings
}

fn failed_request(message: String) -> Finding {
    Finding { invariant: REQUESTS.0.to_owned(), message }
}
