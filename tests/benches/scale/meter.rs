//! Measures the phases of one fleet, whatever program it runs.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use tokio::time::sleep;

use crate::Phase;
use crate::common::machine::{Cost, Machine};
use crate::common::table::Table;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The seconds over which traffic is averaged to decide whether a fleet is at rest.
const WINDOW_SECONDS: usize = 4;
/// The budget for idle traffic, in bytes per node and second.
const IDLE_BUDGET: f64 = 2_000.0;
/// A fleet has recovered when its traffic is at most this multiple of its traffic at rest.
const RECOVERED: f64 = 1.5;
/// Tokio ends a thread after 10 s without work, so samples at this interval see the work of every thread.
const REST_INTERVAL: Duration = Duration::from_secs(8);
/// Covers one keepalive period of the links.
const REST_SAMPLES: usize = 3;
/// A larger fleet may saturate the machine, so its timeouts are results instead of failures.
const TIMELY_NODES_MAX: usize = 200;

/// The error of a phase that was too slow.
#[derive(Debug)]
pub(crate) struct TimedOut;

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("timed out")
    }
}

/// A fleet's machine and its column of the results.
pub(crate) struct Meter<'a> {
    pub(crate) machine: Machine,
    pub(crate) timeout: Duration,
    pub(crate) failures: Vec<String>,
    table: &'a mut Table,
    column: usize,
    started: Instant,
    /// Bytes per node and second, once the fleet has been measured at rest.
    resting_traffic: Option<f64>,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(table: &'a mut Table, column: usize, timeout: Duration) -> Result<Self> {
        let (machine, failures, started) = (Machine::new()?, Vec::new(), Instant::now());
        Ok(Meter { machine, timeout, failures, table, column, started, resting_traffic: None })
    }

    pub(crate) fn log(&self, text: impl fmt::Display) {
        println!("{:6.1} s  {text}", self.started.elapsed().as_secs_f64());
    }

    pub(crate) fn put(&mut self, label: &str, unit: &'static str, value: f64) {
        self.log(format!("  {label}: {value:.2} {unit}"));
        self.table.put(self.column, label, unit, value);
    }

    /// Records a phase's timeout or failure.
    pub(crate) fn conclude(&mut self, phase: Phase, result: Result<()>) {
        let Err(error) = result else { return };
        let is_slow = error.is::<TimedOut>();
        let label = format!("{phase:?}").to_lowercase();
        self.table.put_problem(self.column, &label, if is_slow { "timed out" } else { "failed" });
        if is_slow && self.machine.node_count() > TIMELY_NODES_MAX {
            self.log(format!("  {label}: {error:#}"));
        } else {
            self.log(format!("  FAILED {label}: {error:#}"));
            self.failures.push(format!("{label}: {error:#}"));
        }
    }

    /// Returns the cumulative resource use, which is zero before the first process starts.
    pub(crate) fn cost(&self) -> Result<Cost> {
        match self.machine.node_count() {
            0 => Ok(Cost { time: self.started.elapsed(), ..Cost::default() }),
            _ => self.machine.cost(self.started),
        }
    }

    /// Continues with the processes that survived a loss. They keep dialing the dead, so the earlier
    /// traffic at rest no longer applies.
    pub(crate) fn shrink(&mut self, survivors: impl Iterator<Item = u32>) {
        self.machine.set_nodes(survivors);
        self.resting_traffic = None;
    }

    /// Records the time since `before`.
    pub(crate) fn put_time(&mut self, label: &str, before: Cost) {
        self.put(label, "s", (self.started.elapsed() - before.time).as_secs_f64());
    }

    /// Records the mean cost per node of `times` operations, and the memory after them.
    pub(crate) fn put_cost(&mut self, label: &str, cost: Cost, times: usize) -> Result<()> {
        let divisor = (self.machine.node_count() * times) as f64;
        self.put(&format!("{label}, CPU per node"), "ms", cost.cpu.as_secs_f64() * 1e3 / divisor);
        self.put(&format!("{label}, traffic per node"), "KB", cost.wire_bytes / 1e3 / divisor);
        self.put_memory(label)
    }

    fn put_memory(&mut self, label: &str) -> Result<()> {
        let megabytes = self.machine.private_dirty_bytes()? / 1e6;
        self.put(&format!("{label}, private dirty memory"), "MB", megabytes);
        Ok(())
    }

    /// Waits until each of `nodes` has counted all processes as members, and the traffic has subsided.
    /// Records the times and the cost since `before`; the cost also after a timeout.
    pub(crate) async fn converge(
        &mut self,
        label: &str,
        before: Cost,
        nodes: impl Iterator<Item = usize>,
        count_members: impl AsyncFn(usize) -> Result<usize>,
    ) -> Result<()> {
        let (timeout, expected) = (self.timeout, self.machine.node_count());
        let mut state = "no node has responded".to_owned();
        let converged = tokio::time::timeout(timeout, async {
            for node in nodes {
                loop {
                    state = match count_members(node).await {
                        Ok(count) if count == expected => break,
                        Ok(count) => format!("node-{node} counts {count} members, not {expected}"),
                        Err(error) => format!("node-{node}: {error:#}"),
                    };
                    sleep(POLL_INTERVAL).await;
                }
            }
            self.put_time(&format!("{label}, time"), before);
            self.settle(&mut state).await?;
            self.put_time(&format!("{label}, until at rest"), before);
            Ok(())
        });
        let converged = converged.await;
        self.put_cost(label, self.cost()?.since(before), 1)?;
        converged.map_err(|_| anyhow!(state).context(TimedOut))?
    }

    /// Waits for one window of resting traffic. Describes the last window in `state`.
    async fn settle(&self, state: &mut String) -> Result<()> {
        let limit = self.resting_traffic.map_or(IDLE_BUDGET, |resting| resting * RECOVERED);
        let mut samples = VecDeque::new();
        loop {
            let bytes = self.machine.wire_bytes()? / self.machine.node_count() as f64;
            samples.push_back((Instant::now(), bytes));
            if samples.len() > WINDOW_SECONDS
                && let Some((since, earlier)) = samples.pop_front()
            {
                let traffic = (bytes - earlier) / since.elapsed().as_secs_f64();
                if traffic <= limit {
                    return Ok(());
                }
                *state = format!("a node sends {traffic:.0} B/s; at rest, at most {limit:.0}");
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Measures the idle fleet, even if its traffic does not subside.
    pub(crate) async fn rest(&mut self) -> Result<()> {
        let mut state = String::new();
        let settled = tokio::time::timeout(self.timeout / 2, self.settle(&mut state)).await;
        let (before, threads) = (self.cost()?, self.machine.threads()?);
        let mut latest = BTreeMap::new();
        for _ in 0..REST_SAMPLES {
            sleep(REST_INTERVAL).await;
            latest.extend(self.machine.threads()?);
        }
        let cost = self.cost()?.since(before);
        // An idle process uses less than one clock tick, so this needs the scheduler's counters.
        let (mut nanos, mut wakeups) = (0.0, 0.0);
        for (id, after) in latest {
            let before = threads.get(&id).copied().unwrap_or_default();
            nanos += after.nanos - before.nanos;
            wakeups += after.wakeups - before.wakeups;
        }
        let divisor = cost.time.as_secs_f64() * self.machine.node_count() as f64;
        self.put("rest, CPU per node", "ms/s", nanos / 1e6 / divisor);
        self.put("rest, wake-ups per node", "/s", wakeups / divisor);
        self.put("rest, traffic per node", "B/s", cost.wire_bytes / divisor);
        self.put_memory("rest")?;
        let highest = self.machine.private_dirty_by_node()?.into_iter().fold(0.0, f64::max);
        self.put("rest, highest private dirty memory", "MB", highest / 1e6);
        settled.map_err(|_| anyhow!(state).context(TimedOut))??;
        self.resting_traffic = Some(IDLE_BUDGET.min(cost.wire_bytes / divisor));
        Ok(())
    }
}
