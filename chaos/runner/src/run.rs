//! Runs one scenario: the first release, the steps under load, healing, and the checks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_chaos::history::{History, Observation};
use cairn_gossip::VersionVector;
use cairn_harness::{eventually_within, exit};
use futures::future::join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};

use crate::checks::{Coverage, canary, success};
use crate::fleet::Fleet;
use crate::game::Version;
use crate::host::Host;
use crate::load::Load;
use crate::monitor::Monitor;
use crate::operator::Operator;
use crate::outcome::{
    HEALING, Outcome, REQUESTS, ROLLOUTS, TIMED_OUT, check_invariants, format_time, latencies,
};
use crate::record::{Command, GameRun};
use crate::rollout::{HostView, Rollout};
use crate::scenario::{Action, Scenario, Step};
use crate::steps::{Order, Steps};
use crate::violation::Finding;
use crate::{loss, past};
use cairn_fixtures::consumer::timer_instant;
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::recorder::vector;
use cairn_fixtures::rules::Rules;

/// Time allowed for the fleet to converge after the last fault (invariant I10).
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for publishes that are still pending after the last fault.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for the commands that are still running or queued then.
const COMMANDS_TIMEOUT: Duration = Duration::from_secs(600);
/// Delay after startup for membership gossip to settle.
const SETTLE: Duration = Duration::from_secs(5);
/// A larger fleet gets minimal rules. On two cores, its hosts could not all compile the example within an agent's
/// timeout.
const EXAMPLE_HOSTS_MAX: u8 = 128;

#[derive(Clone, Debug)]
pub struct Settings {
    /// The `cairn` under test.
    pub binary: PathBuf,
    /// The release on which a scenario with an `upgrade` step starts.
    pub previous: Option<PathBuf>,
    /// Seed for random host selection and the games' chance.
    pub seed: u64,
}

/// A run that could not continue.
#[derive(Debug)]
pub struct Aborted {
    pub error: anyhow::Error,
    /// As [`Outcome::logs`]. Empty if the fleet did not start.
    pub logs: String,
}

impl From<anyhow::Error> for Aborted {
    fn from(error: anyhow::Error) -> Aborted {
        Aborted { error, logs: String::new() }
    }
}

struct Run<'a> {
    scenario: &'a Scenario,
    fleet: &'a Fleet,
    operator: &'a Operator<'a>,
    load: &'a Load,
    steps: Steps<'a>,
    findings: Vec<Finding>,
    coverage: Coverage,
}

/// Runs a scenario to completion, passing progress lines to `log`.
///
/// # Errors
/// Fails if the fleet cannot start or the harness fails. Invariant violations are returned as findings.
pub async fn run(
    scenario: &Scenario,
    settings: &Settings,
    log: &dyn Fn(&str),
) -> Result<Outcome, Aborted> {
    let rng = &mut StdRng::seed_from_u64(settings.seed);
    let choose = |step: &Step| step.choose(scenario, rng);
    let host_groups = scenario.steps.iter().map(choose).collect::<Result<Vec<_>>>()?;
    let on_disk = scenario.steps.iter().zip(&host_groups);
    let on_disk = on_disk
        .filter(|(step, _)| matches!(step.action, Action::Fill { .. } | Action::HangDisk { .. }));
    let small_disks = on_disk.flat_map(|(_, hosts)| hosts.iter().flatten().copied()).collect();
    let first_binary = match scenario.has_upgrade() {
        true => settings.previous.as_ref().context("an upgrade needs the previous release")?,
        false => &settings.binary,
    };

    log(&format!("starting {} hosts", scenario.hosts));
    let fleet = Fleet::start(
        scenario,
        scenario.world(rng)?,
        settings.seed,
        &settings.binary,
        first_binary,
        &small_disks,
    )
    .await?;
    let outcome = tokio::select! {
        outcome = execute(scenario, &fleet, host_groups, log) => outcome,
        error = fleet.supervise() => Err(error),
    };
    let outcome = outcome.map_err(|error| Aborted { error, logs: fleet.logs() })?;
    let logs = if outcome.findings.is_empty() && outcome.within_limits.is_empty() {
        String::new()
    } else {
        fleet.logs()
    };
    Ok(Outcome { seed: settings.seed, logs, ..outcome })
}

async fn execute(
    scenario: &Scenario,
    fleet: &Fleet,
    host_groups: Vec<Vec<BTreeSet<u8>>>,
    log: &dyn Fn(&str),
) -> Result<Outcome> {
    let operator = &Operator::new(fleet, first_rules(scenario, fleet)?);
    past::create(scenario.past, fleet).await.context("create the fleet's past")?;
    if let Some(unserved) = release_first(operator, fleet).await? {
        return Ok(Outcome::new(scenario, vec![unserved]));
    }
    sleep(SETTLE).await;
    let idle_bytes = idle_traffic(scenario, fleet, log).await?;

    fleet.testbed.journal.start();
    let (load, monitor) = (&Load::start(scenario, fleet)?, Monitor::new(fleet));
    let steps = Steps::new(scenario, fleet, load, host_groups);
    let mut run = Run {
        scenario,
        fleet,
        operator,
        load,
        steps,
        findings: Vec::new(),
        coverage: Coverage::default(),
    };
    tokio::select! {
        result = run.play(log) => result?,
        result = monitor.watch(load) => result?,
    }
    load.recorder.record(Observation::FaultsEnded);
    fleet
        .testbed
        .journal
        .note("all steps are done; later commands belong to the checks".to_owned());
    log("all steps done: waiting for the hosts to converge");
    let history = if scenario.layout().has_games() {
        run.heal().await?;
        run.converge().await?;
        monitor.await_no_findings().await?;
        monitor.check_members().await?;
        run.check_release().await?;
        run.await_timers().await
    } else {
        let settled = run.converge().await?;
        run.await_events(&settled).await
    };
    run.check_rollouts().await;

    let Run { steps, mut findings, mut coverage, .. } = run;
    for host in fleet.hosts() {
        let located = |crash| Finding::new("I16", format!("host {} {crash}", host.number));
        findings.extend(host.crashes().await.into_iter().map(located));
    }
    if scenario.layout().has_games() {
        let record = fleet.testbed.journal.lock();
        findings.extend(success::check(&record, fleet.testbed.journal.now(), &mut coverage));
        findings.extend(canary::check(&record, &mut coverage));
    }
    findings.extend(monitor.into_findings(&mut coverage));
    findings.extend(load.check_stored_cursors());
    findings.extend(check_invariants(&history));
    // Only the runner's own topics count, because the deliveries of timer events would look like replays.
    let delivered = |event: &Observation| match event {
        Observation::Delivered { topic, .. } => topic.starts_with("test."),
        _ => false,
    };
    let delivered = history.entries().iter().filter(|entry| delivered(&entry.observation));
    let latencies = latencies(&history, &load.recorder.request_times());
    Ok(Outcome {
        timeline: steps.timeline,
        published: load.accepted_count(),
        latencies,
        delivered: delivered.count(),
        idle_bytes,
        coverage,
        ..Outcome::new(scenario, findings)
    })
}

/// Returns the first rules of a fleet without games.
fn first_rules(scenario: &Scenario, fleet: &Fleet) -> Result<Option<Rules>> {
    let folder = fleet.testbed.path("rules");
    // A timer's event has a key, so consumers of lost events would wait minutes before it.
    let loses_events = scenario.steps.iter().any(|step| matches!(step.action, Action::Lose { .. }));
    if scenario.layout().has_games() {
        Ok(None)
    } else if loses_events || scenario.hosts > EXAMPLE_HOSTS_MAX {
        Rules::without_timers(folder).map(Some)
    } else {
        Rules::idle(folder).map(Some)
    }
}

/// Releases the first version, and returns a violation unless every host serves it.
async fn release_first(operator: &Operator<'_>, fleet: &Fleet) -> Result<Option<Finding>> {
    let layout = fleet.testbed.layout;
    // Without games the rules are large, and all hosts compile them on one machine's CPUs.
    let limit = if layout.has_games() { 2 * CONVERGE_TIMEOUT } else { 2 * TIMEOUT };
    let output = operator.release_first(limit).await?;
    let failure = if output.code() == Some(exit::TIMEOUT) {
        Some(output.stderr.trim().to_owned())
    } else {
        // The command has waited only for the members that its controller knew.
        let served = eventually_within(limit, async || {
            for host in fleet.hosts().iter().filter(|host| layout.serves_channel(host.number)) {
                let active = &host.status().await?["channels"][0]["active"];
                ensure!(*active == Version::default().to_string(), "host {} lacks it", host.number);
            }
            Ok(())
        });
        served.await.err().map(|error| format!("{error:#}"))
    };
    Ok(failure.map(|cause| {
        Finding::new("I10.unserved", format!("the first version did not reach every host: {cause}"))
    }))
}

/// Measures the bytes per second that an idle host sends.
async fn idle_traffic(
    scenario: &Scenario,
    fleet: &Fleet,
    log: &dyn Fn(&str),
) -> Result<Option<f64>> {
    if scenario.rest.is_zero() {
        return Ok(None);
    }
    log("measuring idle traffic");
    // Connections opened while joining linger for almost a minute, and must not count as idle traffic.
    sleep(scenario.rest * 3).await;
    let (before, started) = (fleet.sent_bytes().await?, Instant::now());
    sleep(scenario.rest).await;
    let sent = (fleet.sent_bytes().await? - before) as f64;
    Ok(Some(sent / started.elapsed().as_secs_f64() / f64::from(scenario.hosts)))
}

impl Run<'_> {
    /// Executes the steps, and waits for the commands and the publishers.
    async fn play(&mut self, log: &dyn Fn(&str)) -> Result<()> {
        let ((orders, mut queue), steps_done) = (mpsc::unbounded_channel(), Notify::new());
        let mut results = Vec::new();
        let stepping = async {
            let mut findings = self.steps.run(orders, log).await?;
            steps_done.notify_one();
            findings.extend(self.load.await_publishers(Instant::now() + TIMEOUT).await);
            Ok::<_, anyhow::Error>(findings)
        };
        let operating = async {
            while let Some(Order { step, value }) = queue.recv().await {
                let action = &self.scenario.steps[step].action;
                let command = self.operator.execute(action, value).await?;
                if let Some(one @ Command { ended, exit: Some(exit), output, .. }) = &command {
                    let error = if *exit == exit::OK { "" } else { output };
                    log(&format!("{:5.1} s: {one} exits with {exit} {error}", ended.as_secs_f64()));
                }
                results.push((step, command));
            }
            Ok(())
        };
        let giving_up = async {
            steps_done.notified().await;
            sleep(COMMANDS_TIMEOUT).await;
        };
        let operating = async {
            tokio::select! {
                result = operating => result,
                () = giving_up => Ok(()),
            }
        };
        (self.findings, ()) = tokio::try_join!(stepping, operating)?;
        self.record_commands(results);
        Ok(())
    }

    /// Adds the commands' results to the timeline. Without games, every command must succeed.
    fn record_commands(&mut self, results: Vec<(usize, Option<Command>)>) {
        for (step, command) in results {
            let record = &mut self.steps.timeline[step];
            let Some(command) = command else {
                "nothing to do".clone_into(&mut record.result);
                continue;
            };
            record.to = command.ended;
            let took = format_time(record.to.saturating_sub(record.from));
            record.result = match command.exit.unwrap_or(-1) {
                exit::OK if command.named.is_some() => format!("live everywhere after {took}"),
                exit::OK => format!("done after {took}"),
                _ if Rollout::of(&command).is_some() => format!("rolled back after {took}"),
                code => {
                    if !self.scenario.layout().has_games() {
                        let message = format!("{command} exited with {code}: {}", command.output);
                        self.findings.push(Finding::new(REQUESTS.0, message));
                    }
                    format!("exit code {code} after {took}: {}", command.output)
                }
            };
        }
        let timeline = self.steps.timeline.iter_mut();
        for record in timeline.filter(|record| !record.is_fault && record.result.is_empty()) {
            (record.to, record.result) = (self.fleet.testbed.journal.now(), "timed out".to_owned());
            let message = format!("{}: {TIMED_OUT}", record.description);
            self.findings.push(Finding::new(REQUESTS.0, message));
        }
    }

    /// Checks that the last decisions have lasted, and ends any harm and any unwatched rollout.
    async fn heal(&mut self) -> Result<()> {
        let journal = &self.fleet.testbed.journal;
        self.operator.repair_games();
        let check_lasting = |coverage: &mut Coverage| {
            success::check_lasting(&journal.lock(), journal.now(), coverage)
        };
        until(self.fleet, || check_lasting(&mut Coverage::default()).is_empty()).await;
        self.findings.extend(check_lasting(&mut self.coverage));
        self.operator.republish_unreleased().await?;
        // A game that has just been restarted has used no version yet.
        let harm = |run: &GameRun| Some((run.place, run.uses.last()?.1.version.harm));
        let latest: BTreeMap<_, _> = journal.lock().games.iter().filter_map(harm).collect();
        if latest.values().any(Option::is_some) || self.operator.has_lost_rollout().await {
            // It may fail, because a dead server cannot reload.
            self.steps.value += 1;
            self.operator.release_harmless(self.steps.value).await?;
            self.operator.repair_games();
        }
        Ok(())
    }

    async fn check_release(&mut self) -> Result<()> {
        let command = self.operator.release_harmless(self.steps.value + 1).await?;
        if command.exit != Some(exit::OK) {
            let message = format!("{command} failed after healing: {}", command.output);
            self.findings.push(Finding::new("healing.release", message));
        }
        Ok(())
    }

    /// Waits for the hosts to converge, records their final state, and returns all their events. The
    /// invariant check later reports diverged or unresponsive hosts.
    async fn converge(&self) -> Result<VersionVector> {
        let (end, hosts) = (Instant::now() + converge_timeout(self.fleet), self.fleet.hosts());
        let state = |status: &Value| {
            let channel = &status["channels"][0];
            let (newest, live) = (&channel["generation"], &channel["active_generation"]);
            [&status["root"], &status["vector"], newest, live].map(ToString::to_string)
        };
        let states = loop {
            let states = join_all(hosts.iter().map(|host| self.final_status(host))).await;
            let distinct: BTreeSet<_> =
                states.iter().map(|status| status.as_ref().ok().map(state)).collect();
            if distinct.len() == 1 && !distinct.contains(&None) || Instant::now() >= end {
                break states;
            }
            sleep(Duration::from_millis(130)).await;
        };
        let (recorder, mut all) = (&self.load.recorder, VersionVector::default());
        for (host, status) in hosts.iter().zip(states) {
            let node = host.number.into();
            let recorded = status.and_then(|status| {
                all.join(&vector(&status)?);
                recorder.record_final_state(node, &status)
            });
            // A pod may be between two matches.
            if let (Err(error), false) = (recorded, self.scenario.layout().is_pod(host.number)) {
                recorder.record(Observation::Failed { node, symptom: format!("{error:#}") });
            }
        }
        Ok(all)
    }

    /// Reads a host's status. For a controller without games, the channel's desired version counts as active.
    async fn final_status(&self, host: &Host) -> Result<Value> {
        let mut status = host.status().await?;
        if !self.scenario.layout().serves_channel(host.number) {
            let desired = host.get(&format!("/v1/channels/{CHANNEL}")).await?;
            let (generation, digest) = (&desired["generation"], &desired["digest"]);
            status["channels"] = json!([{
                "channel": CHANNEL, "generation": generation,
                "active_generation": generation, "active_digest": digest,
            }]);
        }
        Ok(status)
    }

    /// Lets the consumers catch up with `settled`, and returns the history up to there. After a timeout, the
    /// invariant check reports the missing events.
    async fn await_events(&mut self, settled: &VersionVector) -> History {
        let roaming = self.steps.roaming.as_ref().map(|roaming| &roaming.consumer.deliveries);
        let logs = || self.load.deliveries().chain(roaming);
        let known = |log: &cairn_fixtures::consumer::DeliveryLog| log.last().map(|seen| seen.known);
        until(self.fleet, || logs().all(|log| known(log).unwrap_or_default().dominates(settled)))
            .await;
        let (recorder, roamed) = (&self.load.recorder, roaming.and_then(known));
        for (number, loss) in self.steps.losses.drain(..) {
            let events = loss.destroyed_events(&recorder.history(), settled);
            self.steps.timeline[number].result = loss::describe(&events, roamed.as_ref());
            recorder.record(Observation::Destroyed { events });
        }
        recorder.history_until(settled)
    }

    /// Waits until every consumer has a new timer event, and so all earlier events. Returns the history
    /// without the new ones.
    async fn await_timers(&mut self) -> History {
        let last = self.load.last_instant();
        if !until(self.fleet, || self.load.deliveries().all(|log| log.last_instant() > last)).await
        {
            let message = format!("a consumer got no timer event for {CONVERGE_TIMEOUT:?}");
            self.findings.push(Finding::new(&format!("{}.timers", HEALING.0), message));
        }
        self.load.recorder.history_without(|_, key| timer_instant(key) > last)
    }

    /// Compares the exit codes of staged rollouts with the scenario, and without games also with every host.
    async fn check_rollouts(&mut self) {
        let rollouts = Vec::from_iter(
            self.fleet.testbed.journal.lock().commands.iter().filter_map(Rollout::of),
        );
        let mut found: Vec<_> = rollouts.iter().filter_map(Rollout::mismatch).collect();
        if self.scenario.has_staged_rollout() && !self.scenario.layout().has_games() {
            let live = Version::harmless(self.operator.live_values().pop().unwrap_or(0));
            for host in self.fleet.hosts() {
                let contradictions = match HostView::read(host).await {
                    Ok(observed) => observed.contradictions(&live.to_string(), &rollouts),
                    Err(error) => vec![format!("{error:#}")],
                };
                let located = |message| format!("host {}: {message}", host.number);
                found.extend(contradictions.iter().map(located));
            }
        }
        self.findings.extend(found.into_iter().map(|message| Finding::new(ROLLOUTS.0, message)));
    }
}

fn converge_timeout(fleet: &Fleet) -> Duration {
    CONVERGE_TIMEOUT + fleet.testbed.journal.lock().transfer_time
}

/// Returns whether `condition` holds within the time that the fleet has to converge.
async fn until(fleet: &Fleet, condition: impl Fn() -> bool) -> bool {
    let reached = cairn_harness::until(async || condition());
    timeout(converge_timeout(fleet), reached).await.is_ok()
}
