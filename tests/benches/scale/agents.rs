//! The phases of a Cairn fleet: three controllers on etcd, and agents that have only seeds.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use cairn_harness::http;
use cairn_harness::signal::{self, Signal};
use cairn_tests::agent::Agent;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, memory_directory};
use futures::future::try_join_all;
use tokio::time::sleep;

use crate::common::machine::Cost;
use crate::events::{self, Events};
use crate::games::Games;
use crate::meter::{Meter, TimedOut};
use crate::operator::{Operator, Timing, live_version};
use crate::{Options, Phase, START_INTERVAL};

const CONTROLLERS: usize = 3;
/// Below the ephemeral range, so that no connection takes the port of a restarting agent.
const GOSSIP_PORT: u16 = 7_000;
const RELEASE_ROUNDS: usize = 5;
/// Wait after each command, to include the status gossip that follows it.
const COOLDOWN: Duration = Duration::from_millis(800);
/// Wait after the games start, to exclude their first reports from the next phase.
const GAMES_START: Duration = Duration::from_secs(12);
const STAGED: &str = "--steps 10%,50%,100% --bake 2s --watch";
const PAUSE: Duration = Duration::from_secs(30);

struct Agents {
    games: Games,
    has_services: bool,
    fleet: Fleet,
    operator: Operator,
    events: Events,
    /// The gossip bytes that each process had sent after the last phase, by kind of frame.
    frames: BTreeMap<(Option<u32>, String), f64>,
}

pub(crate) async fn run(
    binary: &Path,
    size: usize,
    options: &Options,
    meter: &mut Meter<'_>,
) -> Result<()> {
    let builder = Fleet::builder(binary).external_etcd(&["--etcd", &meter.machine.start_etcd()?]);
    let builder = builder.directory(memory_directory("cairn-scale")?).timeout(meter.timeout * 2);
    let mut fleet = builder.quiet().build().await?;
    for (number, port) in (0..size).zip(GOSSIP_PORT..) {
        let role = if number < CONTROLLERS { Role::Controller } else { Role::SeedsOnly };
        let node = Node::new(role, &[CHANNEL]).unlabelled();
        fleet.prepare(node.on_host(meter.machine.on_fleet(), ([127, 0, 0, 1], port))).await?;
    }
    fleet.assign_seeds();
    meter.log(format!("logs and sockets are in {}", fleet.path("").display()));
    let operator = Operator::new(&fleet, meter.timeout).await?;
    let mut agents = Agents {
        games: Games::default(),
        has_services: options.services,
        fleet,
        operator,
        events: Events::default(),
        frames: BTreeMap::new(),
    };
    for phase in options.phases(size) {
        meter.log(format!("{phase:?}"));
        let result = agents.run(phase, meter).await;
        meter.conclude(phase, result);
        let expected = if phase == Phase::Loss { size - size / 10 } else { size };
        if let Err(error) = agents.check_running(expected) {
            meter.conclude(phase, Err(error));
            break;
        }
        if options.frames {
            meter.log(agents.describe_frames().await?);
        }
    }
    Ok(())
}

impl Agents {
    async fn run(&mut self, phase: Phase, meter: &mut Meter<'_>) -> Result<()> {
        match phase {
            Phase::Join => {
                let joined = self.join(meter).await;
                meter.conclude(phase, joined);
                self.release_once("first release", "", meter).await?;
                self.games = Games::start(&self.fleet, self.has_services);
                sleep(GAMES_START).await;
                Ok(())
            }
            Phase::Release => self.release_and_roll_back(meter).await,
            Phase::Staged => self.release_once("staged rollout", STAGED, meter).await,
            Phase::Events => {
                self.events.subscribe(&self.fleet, meter.timeout).await?;
                let before = meter.cost()?;
                self.events.deliver(&self.fleet, meter.timeout).await?;
                meter.put_time("events, time", before);
                meter.put_cost("one event", meter.cost()?.since(before), events::ROUND)
            }
            Phase::Rest => meter.rest().await,
            Phase::Pause => self.recover("pause", Agents::pause, meter).await,
            Phase::Restart => self.recover("restart", Agents::restart, meter).await,
            Phase::Loss => {
                // A rollback fails while games run beside a dead agent.
                self.games.stop_last(self.fleet.agents.len() / 10);
                self.recover("loss of a tenth", Agents::kill_a_tenth, meter).await
            }
        }
    }

    async fn join(&mut self, meter: &mut Meter<'_>) -> Result<()> {
        try_join_all(self.fleet.agents[..CONTROLLERS].iter_mut().map(Agent::start)).await?;
        self.fleet.await_coordinator(0).await?;
        let before = meter.cost()?;
        let others = self.fleet.agents[CONTROLLERS..].iter_mut().zip(0..);
        let starts = others.map(|(agent, number)| async move {
            sleep(START_INTERVAL * number).await;
            agent.start().await
        });
        try_join_all(starts).await?;
        self.converge("join", before, meter).await
    }

    async fn converge(&self, label: &str, before: Cost, meter: &mut Meter<'_>) -> Result<()> {
        meter.machine.set_nodes(self.processes());
        let count = async |node: usize| {
            let peers = samples(&self.fleet.agents[node], "cairn_members").await?;
            Ok(*peers.get("").context("no metric cairn_members")? as usize + 1)
        };
        meter.converge(label, before, self.fleet.running(), count).await
    }

    async fn release_once(
        &mut self,
        label: &str,
        flags: &str,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        let before = meter.cost()?;
        let timing = self.operator.release(&self.fleet, flags).await?;
        put_commands(label, &[(timing, cool_down(before, meter).await?)], meter)
    }

    async fn release_and_roll_back(&mut self, meter: &mut Meter<'_>) -> Result<()> {
        let previous = self.current_version()?;
        let (mut releases, mut rollbacks) = (Vec::new(), Vec::new());
        let deadline = meter.cost()?.time + meter.timeout / 2;
        while releases.len() < RELEASE_ROUNDS && meter.cost()?.time < deadline {
            let before = meter.cost()?;
            let timing = self.operator.release(&self.fleet, "").await?;
            releases.push((timing, cool_down(before, meter).await?));
            let before = meter.cost()?;
            let timing = self.operator.change(&self.fleet, "rollback", &previous).await?;
            rollbacks.push((timing, cool_down(before, meter).await?));
        }
        put_commands("release", &releases, meter)?;
        put_commands("rollback", &rollbacks, meter)
    }

    /// Releases two versions and injects a fault, which returns the baseline for the recovery's cost. An
    /// immediate rollback may time out, but must not succeed falsely. The fleet must then come to rest, roll
    /// back again and deliver events.
    async fn recover(
        &mut self,
        label: &str,
        fault: impl AsyncFnOnce(&mut Agents, &mut Meter<'_>) -> Result<Cost>,
        meter: &mut Meter<'_>,
    ) -> Result<()> {
        let previous = self.current_version()?;
        self.operator.release(&self.fleet, "").await?;
        let middle = self.current_version()?;
        self.operator.release(&self.fleet, "").await?;
        sleep(COOLDOWN).await;
        let before = fault(self, meter).await?;
        let immediate = self.operator.change(&self.fleet, "rollback", &middle);
        let (immediate, converged) = tokio::join!(immediate, self.converge(label, before, meter));
        let row = format!("{label}, immediate rollback");
        match immediate {
            Err(error) if error.is::<TimedOut>() => meter.log(format!("  {row}: {error:#}")),
            other => meter.put(&row, "ms", other?.exited.as_secs_f64() * 1e3),
        }
        converged?;
        let command = format!("rollback --to {previous}");
        let timing = self.operator.change(&self.fleet, &command, &previous).await?;
        meter.put(&format!("{label}, then rollback"), "ms", timing.exited.as_secs_f64() * 1e3);
        self.events.deliver(&self.fleet, meter.timeout).await
    }

    async fn pause(&mut self, meter: &mut Meter<'_>) -> Result<Cost> {
        self.signal_all(Signal::STOP)?;
        sleep(PAUSE).await;
        let before = meter.cost();
        self.signal_all(Signal::CONT)?;
        before
    }

    async fn restart(&mut self, meter: &mut Meter<'_>) -> Result<Cost> {
        // The new processes count their CPU time from zero.
        let before = Cost { cpu: Duration::ZERO, ..meter.cost()? };
        for status in try_join_all(self.fleet.agents.iter_mut().map(Agent::stop)).await? {
            ensure!(status.success(), "an agent ended with {status} after SIGTERM");
        }
        try_join_all(self.fleet.agents.iter_mut().map(Agent::start)).await?;
        Ok(before)
    }

    async fn kill_a_tenth(&mut self, meter: &mut Meter<'_>) -> Result<Cost> {
        let tenth = self.fleet.agents.len() / 10;
        try_join_all(self.fleet.agents.iter_mut().rev().take(tenth).map(Agent::kill)).await?;
        meter.shrink(self.processes());
        meter.cost()
    }

    /// Returns the target of a rollback after the next release. There is none if the first release timed out.
    fn current_version(&self) -> Result<String> {
        Ok(live_version(&self.fleet, 0).context(TimedOut)?.0)
    }

    fn processes(&self) -> impl Iterator<Item = u32> {
        self.fleet.agents.iter().filter_map(Agent::process)
    }

    fn signal_all(&self, signal: Signal) -> Result<()> {
        Ok(self.processes().try_for_each(|process| signal::send(process, signal))?)
    }

    fn check_running(&mut self, count: usize) -> Result<()> {
        for agent in &mut self.fleet.agents[..count] {
            if agent.process().is_none() || agent.crash_status().is_some() {
                return Err(anyhow!("{} is not running:\n{}", agent.name(), agent.log_tail()));
            }
        }
        self.games.check()
    }

    /// Describes the gossip bytes per node since the last call, the largest kinds first.
    async fn describe_frames(&mut self) -> Result<String> {
        let agents: Vec<_> = self.fleet.running().map(|node| &self.fleet.agents[node]).collect();
        let reads = agents.iter().map(|agent| samples(agent, "cairn_gossip_sent_bytes_total"));
        let mut kinds = BTreeMap::<String, f64>::new();
        for (agent, sent) in agents.iter().zip(try_join_all(reads).await?) {
            for (kind, bytes) in sent {
                let before = self.frames.insert((agent.process(), kind.clone()), bytes);
                *kinds.entry(kind).or_default() +=
                    (bytes - before.unwrap_or(0.0)) / agents.len() as f64;
            }
        }
        let mut kinds: Vec<_> = kinds.into_iter().filter(|(_, bytes)| *bytes >= 1.0).collect();
        kinds.sort_by(|a, b| b.1.total_cmp(&a.1));
        let kinds: Vec<_> =
            kinds.iter().map(|(kind, bytes)| format!("{kind} {bytes:.0}")).collect();
        Ok(format!("  frame bytes per node: {}", kinds.join(", ")))
    }
}

impl Drop for Agents {
    /// Kills all agents at once. One by one is slow, because the survivors react to each loss.
    fn drop(&mut self) {
        for agent in &mut self.fleet.agents {
            if let (None, Some(process)) = (agent.crash_status(), agent.process()) {
                let _ = signal::send(process, Signal::KILL);
            }
        }
    }
}

/// Returns the samples of a metric, by the value of their first label.
async fn samples(agent: &Agent, metric: &str) -> Result<BTreeMap<String, f64>> {
    let text = http::send(agent.endpoint()?, "GET", "/metrics", &[], "").await?.text();
    let sample = |line: &str| {
        let rest = line.strip_prefix(metric).filter(|rest| rest.starts_with([' ', '{']))?;
        let (labels, value) = rest.rsplit_once(' ')?;
        Some((labels.split('"').nth(1).unwrap_or_default().to_owned(), value.parse().ok()?))
    };
    Ok(text.lines().filter_map(sample).collect())
}

async fn cool_down(before: Cost, meter: &Meter<'_>) -> Result<Cost> {
    sleep(COOLDOWN).await;
    Ok(meter.cost()?.since(before))
}

/// Records the median times and the mean cost of at least one command.
fn put_commands(label: &str, commands: &[(Timing, Cost)], meter: &mut Meter<'_>) -> Result<()> {
    let median = |time: fn(&Timing) -> Duration| {
        let mut times: Vec<_> = commands.iter().map(|(timing, _)| time(timing)).collect();
        times.sort();
        times[times.len() / 2].as_secs_f64() * 1e3
    };
    meter.put(&format!("{label}, live everywhere"), "ms", median(|timing| timing.live_everywhere));
    meter.put(&format!("{label}, command"), "ms", median(|timing| timing.exited));
    let mut total = Cost::default();
    commands.iter().for_each(|(_, cost)| total.add(*cost));
    meter.put_cost(label, total, commands.len())
}
