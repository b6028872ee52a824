//! The search: runs drawn scenarios on several fleets at once, and writes each failure as a scenario file.

mod choice;
mod draw;
mod world;

use std::collections::BTreeMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use futures::FutureExt as _;

use super::checks::canary::{Truth, Verdict};
use super::deployment::Deployment;
use super::outcome::Outcome;
use super::run::{Aborted, Settings, run};
use super::scenario::Scenario;
use super::violation::Limit;
use cairn_fixtures::shutdown::run_until_signal;

/// The time between the starts of two fleets at the beginning, which spreads their load.
const STAGGER: Duration = Duration::from_secs(2);

pub struct Search {
    /// Its seed is the first.
    pub settings: Settings,
    /// No scenario starts after this time.
    pub duration: Duration,
    pub fleets: u16,
    /// The directory for the failures.
    pub out: PathBuf,
}

/// The totals of a search.
#[derive(Debug, Default)]
pub struct Summary {
    runs: BTreeMap<String, usize>,
    undisturbed_count: usize,
    steps: BTreeMap<&'static str, usize>,
    rollouts: BTreeMap<Truth, BTreeMap<Verdict, usize>>,
    /// The seeds in which each violation occurred.
    violations: BTreeMap<String, Vec<u64>>,
    /// The seed of each violation within a known limit.
    limits: BTreeMap<&'static Limit, Vec<u64>>,
    unjudged_rollout_count: usize,
    command_count: usize,
    unjudged_command_count: usize,
    unjudged_game_count: usize,
    unjudged_finding_count: usize,
    /// The seeds that could not run to completion.
    unfinished: Vec<u64>,
    is_interrupted: bool,
}

impl Search {
    /// Runs scenarios until the time is up or a signal arrives, and passes a line for each to `log`.
    ///
    /// # Errors
    /// Fails if a failure cannot be written.
    pub fn run(&self, log: &(dyn Fn(&str) + Sync)) -> Result<Summary> {
        let (deadline, next) = (Instant::now() + self.duration, AtomicU64::new(0));
        let summary = Mutex::<Summary>::default();
        let lock = || summary.lock().unwrap_or_else(PoisonError::into_inner);
        let work = async |index: u16| {
            tokio::time::sleep((STAGGER * index.into()).min(self.duration)).await;
            // A search that cannot start any fleet ends at once.
            while Instant::now() < deadline && !lock().is_hopeless() {
                let seed = self.settings.seed.wrapping_add(next.fetch_add(1, Ordering::Relaxed));
                let text = draw::draw(seed, self.settings.previous.is_some());
                let scenario = Scenario::parse(format!("seed-{seed}"), &text)?;
                log(&format!("{} ({}) starts", scenario.name, scenario.deployment));
                let settings = Settings { seed, ..self.settings.clone() };
                // A bug in the harness must lose neither this scenario nor the totals.
                let result =
                    AssertUnwindSafe(run(&scenario, &settings, &|_| {})).catch_unwind().await;
                let result = result.unwrap_or_else(|_| Err(anyhow!("the harness panicked").into()));
                log(&self.save(&scenario, &text, &result)?);
                lock().add(seed, &scenario, result.ok().as_ref());
            }
            Ok(())
        };
        // A fleet's harness blocks at times, so each has its own thread.
        let fleet = |index| -> Result<()> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let ended = runtime.block_on(run_until_signal(async { Ok(work(index).await) }));
            lock().is_interrupted |= ended.is_err();
            ended.unwrap_or(Ok(()))
        };
        std::thread::scope(|scope| {
            let threads =
                Vec::from_iter((0..self.fleets).map(|one| scope.spawn(move || fleet(one))));
            threads.into_iter().try_for_each(|thread| thread.join().ok().context("a panic")?)
        })?;
        Ok(std::mem::take(&mut lock()))
    }

    /// Writes the scenario and the logs of a failure. Returns the line for the run.
    fn save(
        &self,
        scenario: &Scenario,
        text: &str,
        result: &Result<Outcome, Aborted>,
    ) -> Result<String> {
        let title = format!("{} ({})", scenario.name, scenario.deployment);
        let excuses = result.iter().flat_map(Outcome::excuses);
        let excuses = String::from_iter(excuses.map(|line| format!("\n  {line}")));
        let (mut messages, logs) = match result {
            Ok(outcome) if outcome.findings.is_empty() => {
                return Ok(format!("{title}: held{excuses}"));
            }
            Ok(outcome) => {
                (Vec::from_iter(outcome.findings.iter().map(ToString::to_string)), &*outcome.logs)
            }
            Err(Aborted { error, logs }) => (vec![format!("did not complete: {error:#}")], &**logs),
        };
        let file = self.out.join(&scenario.name).with_extension("toml");
        write(&file, text)?;
        write(&file.with_extension("log"), &format!("{}\n\n{logs}", messages.join("\n")))?;
        messages.dedup_by(|one, other| one.split(':').next() == other.split(':').next());
        Ok(format!("{title}: FAILED, see {}\n  {}{excuses}", file.display(), messages.join("\n  ")))
    }
}

fn write(file: &Path, text: &str) -> Result<()> {
    std::fs::write(file, text).with_context(|| format!("write {}", file.display()))
}

impl Summary {
    #[must_use]
    pub fn has_violations(&self) -> bool {
        !self.violations.is_empty()
    }

    /// Whether every run that started came to its end, and there was one.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.unfinished.is_empty() && !self.is_interrupted && !self.runs.is_empty()
    }

    fn is_hopeless(&self) -> bool {
        self.runs.is_empty() && self.unfinished.len() >= 3
    }

    fn add(&mut self, seed: u64, scenario: &Scenario, outcome: Option<&Outcome>) {
        let Some(outcome) = outcome else { return self.unfinished.push(seed) };
        *self.runs.entry(Deployment::to_string(&scenario.deployment)).or_default() += 1;
        self.undisturbed_count += usize::from(scenario.about.contains("undisturbed"));
        for step in &scenario.steps {
            *self.steps.entry(step.action.label()).or_default() += 1;
        }
        let coverage = &outcome.coverage;
        self.unjudged_rollout_count += coverage.unjudged_rollouts.len();
        self.command_count += coverage.command_count;
        self.unjudged_command_count += coverage.unjudged_commands.len();
        self.unjudged_game_count += coverage.unjudged_games.len();
        self.unjudged_finding_count += coverage.unjudged_findings.len();
        for limit in outcome.within_limits.iter().filter_map(|finding| finding.limit) {
            self.limits.entry(limit).or_default().push(seed);
        }
        for (truth, verdict) in &coverage.rollouts {
            *self.rollouts.entry(*truth).or_default().entry(*verdict).or_default() += 1;
        }
        for finding in &outcome.findings {
            let seeds = self.violations.entry(finding.code.clone()).or_default();
            if seeds.last() != Some(&seed) {
                seeds.push(seed);
            }
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn counts(counts: &BTreeMap<impl fmt::Display, usize>) -> String {
            Vec::from_iter(counts.iter().map(|(name, count)| format!("{count} {name}"))).join(", ")
        }
        let total: usize = self.runs.values().sum();
        if total == 0 && self.unfinished.is_empty() {
            return write!(f, "no run has ended");
        }
        let (runs, undisturbed) = (counts(&self.runs), self.undisturbed_count);
        writeln!(f, "{total} runs, {undisturbed} of them undisturbed: {runs}")?;
        writeln!(f, "steps: {}\n", counts(&self.steps))?;
        writeln!(f, "staged rollouts       completed  rolled back         held        other")?;
        for (truth, verdicts) in &self.rollouts {
            let columns = [Verdict::Completed, Verdict::RolledBack, Verdict::Held, Verdict::Other];
            let [a, b, c, d] = columns.map(|verdict| verdicts.get(&verdict).unwrap_or(&0));
            writeln!(f, "{truth:20} {a:10} {b:12} {c:12} {d:12}")?;
        }
        let rollout_count: usize = self.rollouts.values().flat_map(BTreeMap::values).sum();
        writeln!(
            f,
            "\nnot judged: {} of {rollout_count} staged rollouts, {} of {} other commands, {} observations of games, \
             {} findings of rejoining hosts",
            self.unjudged_rollout_count,
            self.unjudged_command_count,
            self.command_count,
            self.unjudged_game_count,
            self.unjudged_finding_count
        )?;
        for (limit, seeds) in &self.limits {
            writeln!(f, "{} within the {limit}: seeds {seeds:?}", seeds.len())?;
        }
        for (code, seeds) in &self.violations {
            write!(f, "\n{code} in {} of the runs: seeds {seeds:?}", seeds.len())?;
        }
        if !self.unfinished.is_empty() {
            write!(f, "\ndid not complete: seeds {:?}", self.unfinished)?;
        }
        if self.is_interrupted {
            write!(f, "\nstopped by a signal")?;
        }
        if !self.has_violations() && self.is_complete() {
            let scope = if self.limits.is_empty() { "" } else { " outside the known limits" };
            write!(f, "\nno violations{scope}")?;
        }
        Ok(())
    }
}
