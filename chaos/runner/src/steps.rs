//! Carries out a scenario's steps at their times: injects the faults, and queues the operator's commands.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::future::try_join_all;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;

use crate::fault::Fault;
use crate::fleet::Fleet;
use crate::game::Version;
use crate::host::{Host, Shutdown};
use crate::load::Load;
use crate::loss::Loss;
use crate::outcome::{REQUESTS, StepRecord};
use crate::record::Ending;
use crate::roaming::RoamingConsumer;
use crate::roles;
use crate::scenario::{Action, Author, Scenario, Step};
use crate::unit::Unit;
use crate::violation::Finding;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// A repetition of a step is skipped if it is later than this.
const DELAY_MAX: Duration = Duration::from_millis(100);

/// A step's phase. The variant order breaks ties between equal times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Begin,
    Repeat,
    End,
}

/// A step for the operator.
pub(crate) struct Order {
    pub(crate) step: usize,
    /// The value of the version that it publishes, if any.
    pub(crate) value: u32,
}

pub(crate) struct Steps<'a> {
    scenario: &'a Scenario,
    fleet: &'a Fleet,
    load: &'a Load,
    /// The selected host groups of each step.
    host_groups: Vec<Vec<BTreeSet<u8>>>,
    /// Number of connections that each step closed.
    cut_counts: Vec<usize>,
    /// The index of each step's fault in the record.
    faults: Vec<Option<usize>>,
    /// The value of the latest version.
    pub(crate) value: u32,
    pub(crate) timeline: Vec<StepRecord>,
    /// Created by the first `roam` step.
    pub(crate) roaming: Option<RoamingConsumer>,
    /// The `lose` steps so far, by step number.
    pub(crate) losses: Vec<(usize, Loss)>,
}

impl<'a> Steps<'a> {
    pub(crate) fn new(
        scenario: &'a Scenario,
        fleet: &'a Fleet,
        load: &'a Load,
        host_groups: Vec<Vec<BTreeSet<u8>>>,
    ) -> Steps<'a> {
        let timeline = scenario.steps.iter().zip(&host_groups).map(|(step, groups)| StepRecord {
            description: step.to_string(),
            hosts: groups.iter().flatten().copied().filter(|_| step.is_random()).collect(),
            from: step.at,
            to: step.at + step.duration,
            result: String::new(),
            is_fault: !step.action.is_command(),
        });
        Steps {
            scenario,
            fleet,
            load,
            timeline: timeline.collect(),
            host_groups,
            cut_counts: vec![0; scenario.steps.len()],
            faults: vec![None; scenario.steps.len()],
            value: 0,
            roaming: None,
            losses: Vec::new(),
        }
    }

    /// Executes each step at its scheduled time. Returns the failures of `roam` steps.
    pub(crate) async fn run(
        &mut self,
        orders: UnboundedSender<Order>,
        log: &dyn Fn(&str),
    ) -> Result<Vec<Finding>> {
        let (scenario, journal) = (self.scenario, &self.fleet.testbed.journal);
        // Time spent waiting in a step postpones all later steps, so that faults keep their length.
        let (mut postponed, mut findings) = (Duration::ZERO, Vec::new());
        for (at, number, phase) in schedule(scenario) {
            let at = at + postponed;
            sleep(at.saturating_sub(journal.now())).await;
            let now = journal.now();
            let Some(step) = scenario.steps.get(number) else {
                let count = self.load.accepted_count();
                log(&format!("{:5.1} s: {count} events accepted", now.as_secs_f64()));
                continue;
            };
            match phase {
                Phase::Begin => {
                    postponed += self.resolve_roles(number, step).await?;
                    let now = journal.now();
                    log(&format!("{:5.1} s: {step}", now.as_secs_f64()));
                    self.timeline[number].from = now;
                    if step.action.is_command() {
                        let _ = orders.send(self.order(number, step));
                    } else if let Action::Roam { host } = step.action {
                        let failure = self.roam(host).await.err();
                        let failure = failure.map(|error| format!("{step}: {error:#}"));
                        findings.extend(failure.map(|message| Finding::new(REQUESTS.0, message)));
                        postponed += journal.now().saturating_sub(now);
                    } else {
                        self.begin(number, step).await.with_context(|| step.to_string())?;
                    }
                }
                // Skip missed repetitions, so that a slow machine does not run them in a burst.
                Phase::Repeat if now > at + DELAY_MAX => {}
                Phase::Repeat => self.cut(number)?,
                Phase::End => {
                    if let Action::Kill { until_detected: true, .. } = step.action {
                        self.fleet.await_detection(&self.hosts(number)).await?;
                        postponed += journal.now().saturating_sub(now);
                    }
                    self.end(number, step).await.with_context(|| format!("end {step}"))?;
                }
            }
            if self.timeline[number].is_fault {
                self.timeline[number].to = journal.now();
            }
        }
        Ok(findings)
    }

    fn order(&mut self, number: usize, step: &Step) -> Order {
        let publishes = match step.action {
            Action::Release { by, .. } => by != Author::Leftover,
            _ => matches!(step.action, Action::Revoke { .. }),
        };
        self.value += u32::from(publishes);
        Order { step: number, value: self.value }
    }

    async fn begin(&mut self, number: usize, step: &Step) -> Result<()> {
        let testbed = &self.fleet.testbed;
        let groups = self.host_groups[number].clone();
        {
            let faults = &mut testbed.journal.lock().faults;
            self.faults[number] = Some(faults.len());
            faults.push(Fault::new(step.action.clone(), groups, testbed.journal.now()));
        }
        match step.action {
            _ if step.action.changes_routes() => self.fleet.apply_network_faults(),
            Action::Cut { .. } => self.cut(number),
            Action::Lose { .. } => self.destroy(number).await,
            Action::Upgrade { .. } => {
                for host in self.hosts(number) {
                    self.fleet.host(host).restart_agent(Some(&testbed.binary)).await?;
                }
                Ok(())
            }
            _ => {
                let hosts = self.hosts(number).into_iter().map(|host| self.fleet.host(host));
                try_join_all(hosts.map(|host| self.begin_at(host, &step.action))).await.map(drop)
            }
        }
    }

    async fn begin_at(&self, host: &Host, action: &Action) -> Result<()> {
        match action {
            Action::Pause { .. } => host.set_suspended(true).await,
            Action::Stop { .. } => host.stop_agent().await,
            Action::Kill { newcomer: true, .. } => host.yield_address().await,
            Action::Kill { .. } => host.kill_agent().await,
            Action::Replace { .. } => host.power_off(Shutdown::PowerCut).await,
            Action::Fill { .. } => host.with_disk(|disk| disk.set_full(true)).await,
            Action::HangDisk { .. } => host.with_disk(|disk| disk.set_hung(true)).await,
            Action::Deploy { .. } if !self.fleet.testbed.layout.is_pod(host.number) => {
                host.each_game(|unit| unit.disable(Ending::Stopped));
                Ok(())
            }
            Action::Deploy { .. } | Action::Reboot { .. } => {
                host.power_off(Shutdown::Terminate).await
            }
            Action::ScaleIn { .. } => host.power_off(Shutdown::Drain).await,
            Action::Drain { .. } => host.power_off(Shutdown::Vanish).await,
            Action::Busy { .. } => {
                host.each_game(|unit| unit.has_players = true);
                Ok(())
            }
            Action::Edit { .. } => host.try_each_game(Unit::edit),
            Action::Restore { .. } => host.back_up().await,
            Action::Move => host.replace(Some(self.fleet.testbed.seed_port.get() + 100)).await,
            _ => Ok(()),
        }
    }

    async fn end(&mut self, number: usize, step: &Step) -> Result<()> {
        let Some(fault) = self.faults[number] else { return Ok(()) };
        let testbed = &self.fleet.testbed;
        if step.action.changes_routes() {
            testbed.journal.lock().faults[fault].to = testbed.journal.now();
            self.fleet.apply_network_faults()?;
        } else if matches!(step.action, Action::Move) {
            testbed.seed_port.set(testbed.seed_port.get() + 100);
            let agents = self.fleet.hosts().iter().skip(1);
            testbed.rejoining.replace(agents.clone().map(|host| host.number).collect());
            let rejoin = async |host: &Host| {
                host.restart_agent(None).await?;
                // A host without power stays off.
                if !host.is_running() {
                    testbed.rejoining.borrow_mut().remove(&host.number);
                }
                anyhow::Ok(())
            };
            try_join_all(agents.map(rejoin)).await?;
            testbed.rejoining.take();
        } else if !matches!(step.action, Action::Cut { .. }) {
            for host in self.hosts(number) {
                end_at(self.fleet.host(host), &step.action).await?;
            }
        }
        testbed.journal.lock().faults[fault].to = testbed.journal.now();
        Ok(())
    }

    async fn roam(&mut self, host: u8) -> Result<()> {
        let start = || RoamingConsumer::new(self.scenario.hosts.into(), self.load.recorder.clone());
        self.roaming.get_or_insert_with(start).move_to(self.fleet, host).await
    }

    /// Kills the agents and the publishers of a `lose` step.
    async fn destroy(&mut self, number: usize) -> Result<()> {
        let hosts = self.hosts(number);
        for &host in &hosts {
            self.load.stop_publisher(host);
            self.fleet.host(host).power_off(Shutdown::PowerCut).await?;
        }
        let loss = Loss::observe(self.fleet, &hosts, &self.load.recorder.history()).await?;
        self.losses.push((number, loss));
        Ok(())
    }

    fn hosts(&self, step: usize) -> BTreeSet<u8> {
        self.host_groups[step].iter().flatten().copied().collect()
    }

    /// Resolves the step's roles and adds those hosts to its selection. Returns the time spent waiting.
    async fn resolve_roles(&mut self, number: usize, step: &Step) -> Result<Duration> {
        let (selectors, started) = (step.roles(), self.fleet.testbed.journal.now());
        if selectors.is_empty() {
            return Ok(Duration::ZERO);
        }
        let version = Version::harmless(self.value).to_string();
        let hosts = roles::resolve(self.fleet, &selectors, &version).await;
        self.host_groups[number][0].extend(hosts.with_context(|| step.to_string())?);
        self.timeline[number].hosts = self.hosts(number).into_iter().collect();
        Ok(self.fleet.testbed.journal.now() - started)
    }

    fn cut(&mut self, number: usize) -> Result<()> {
        for host in self.hosts(number) {
            self.cut_counts[number] += self.fleet.close_connections(host)?;
        }
        self.timeline[number].result = format!("{} connections closed", self.cut_counts[number]);
        Ok(())
    }
}

async fn end_at(host: &Host, action: &Action) -> Result<()> {
    match action {
        Action::Pause { .. } => host.set_suspended(false).await,
        Action::Kill { .. } | Action::Stop { .. } => host.start_agent().await,
        Action::Replace { .. }
        | Action::Lose { .. }
        | Action::ScaleIn { .. }
        | Action::Drain { .. } => host.replace(None).await,
        Action::Fill { .. } => host.with_disk(|disk| disk.set_full(false)).await,
        Action::HangDisk { .. } => host.with_disk(|disk| disk.set_hung(false)).await,
        Action::Deploy { .. } | Action::Reboot { .. } => host.power_on().await,
        Action::Busy { .. } => {
            host.each_game(|unit| unit.has_players = false);
            Ok(())
        }
        Action::Edit { .. } => host.repair_files().await,
        Action::Restore { .. } => host.restore().await,
        _ => Ok(()),
    }
}

/// Returns the time, step number and phase of everything that is due, in order. The step number `usize::MAX`
/// marks a progress report.
fn schedule(scenario: &Scenario) -> Vec<(Duration, usize, Phase)> {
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
    }
    let ticks = (1..).map(|count| PROGRESS_INTERVAL * count).take_while(|at| *at < scenario.end());
    times.extend(ticks.chain([scenario.end()]).map(|at| (at, usize::MAX, Phase::End)));
    times.sort();
    times
}
