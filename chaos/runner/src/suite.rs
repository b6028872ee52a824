//! Runs scenario files side by side, and keeps their report current.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};
use cairn_fixtures::shutdown::run_until_signal;
use cairn_types::text;
use tokio::sync::Semaphore;

use crate::outcome::{Outcome, Unfinished, format_time};
use crate::report;
use crate::run::{Aborted, Settings, run};
use crate::scenario::{SMALL_HOSTS, Scenario};

/// Maximum number of fleets at once. Small fleets mostly wait, so two cores serve four of them.
const FLEETS_MAX: u32 = 4;
/// Maximum number of findings printed per scenario.
const FINDINGS_SHOWN: usize = 20;

type Run = Result<Outcome, Unfinished>;

pub(crate) struct Suite {
    pub(crate) entries: Vec<Entry>,
    pub(crate) settings: Settings,
    /// The HTML report. The logs of failures are written beside it.
    pub(crate) report: PathBuf,
}

pub(crate) struct Entry {
    pub(crate) scenario: Scenario,
    /// Command line that repeats this scenario alone.
    pub(crate) command: String,
}

impl Suite {
    /// Runs every scenario, and passes its title and its summary to `print`. The results and the report are in
    /// the order of the entries.
    ///
    /// # Errors
    /// Fails on a signal, or if a file cannot be written. The report keeps the scenarios that have ended.
    pub(crate) fn run(&self, print: &(dyn Fn(&str) + Sync)) -> Result<Vec<Run>> {
        let reason = "The run was interrupted before this scenario ended, or is still in progress.";
        let runs =
            Vec::from_iter(self.entries.iter().map(|entry| entry.unfinished(reason)).map(Err));
        self.write_report(&runs)?;
        let runs = Mutex::new(runs);
        let scenarios = Vec::from_iter(self.entries.iter().map(|entry| &entry.scenario));
        side_by_side(&scenarios, async |index| {
            let (result, summary) = self.run_entry(&self.entries[index], print).await?;
            let mut runs = runs.lock().unwrap_or_else(PoisonError::into_inner);
            runs[index] = result;
            print(&summary);
            self.write_report(&runs)
        })?;
        Ok(runs.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs one scenario and saves the logs of a failure. Returns the result and its summary.
    async fn run_entry(&self, entry: &Entry, print: &dyn Fn(&str)) -> Result<(Run, String)> {
        let Entry { scenario, command } = entry;
        let name = text::sanitize(&scenario.name);
        print(&format!("{name}: {}", text::sanitize(&scenario.about)));
        let progress = |line: &str| eprintln!("  [{name}] {}", text::sanitize(line));
        let save = |logs: &str| -> Result<String> {
            if logs.is_empty() {
                return Ok(String::new());
            }
            let file = self.report.with_extension(format!("{}.log", scenario.name));
            std::fs::write(&file, logs).with_context(|| format!("write {}", file.display()))?;
            Ok(format!("\n  logs: {}", file.display()))
        };
        match run(scenario, &self.settings, &progress).await {
            Ok(outcome) => {
                let outcome = Outcome { command: command.clone(), ..outcome };
                let summary = format_summary(&name, &outcome) + &save(&outcome.logs)?;
                Ok((Ok(outcome), summary))
            }
            Err(Aborted { error, logs }) => {
                let reason = format!("{error:#}");
                let summary = format!(
                    "{name}: did not complete: {}\n  again: {command}",
                    text::sanitize_lines(&reason)
                );
                Ok((Err(entry.unfinished(&reason)), summary + &save(&logs)?))
            }
        }
    }

    fn write_report(&self, runs: &[Run]) -> Result<()> {
        std::fs::write(&self.report, report::page(runs))
            .with_context(|| format!("write {}", self.report.display()))
    }
}

impl Entry {
    fn unfinished(&self, reason: &str) -> Unfinished {
        Unfinished {
            scenario: self.scenario.clone(),
            command: self.command.clone(),
            reason: reason.to_owned(),
        }
    }
}

/// Calls `task` with the index of each scenario: for up to [`FLEETS_MAX`] small fleets at once, and then for
/// each large one alone, because it needs the whole machine to meet its deadlines.
fn side_by_side(
    scenarios: &[&Scenario],
    task: impl AsyncFn(usize) -> Result<()> + Sync,
) -> Result<()> {
    let share = |index: usize| if scenarios[index].hosts > SMALL_HOSTS { FLEETS_MAX } else { 1 };
    let mut queue = Vec::from_iter(0..scenarios.len());
    // The longest start first, so that the last small fleets end at about the same time.
    queue.sort_by_key(|&index| (share(index), Reverse(scenarios[index].load.duration)));
    let next = AtomicUsize::new(0);
    let machine = Semaphore::new(FLEETS_MAX as usize);
    // A fleet's harness blocks at times, so each has its own threads.
    let work = || {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().context("start a runtime")?;
        runtime.block_on(run_until_signal(async {
            while let Some(&index) = queue.get(next.fetch_add(1, Ordering::Relaxed)) {
                let _share = machine.acquire_many(share(index)).await?;
                // A signal that ended the last scenario must be seen before the next one starts.
                tokio::task::yield_now().await;
                // After an error, the other workers end too.
                task(index).await.inspect_err(|_| next.store(queue.len(), Ordering::Relaxed))?;
            }
            Ok(())
        }))
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..FLEETS_MAX).map(|_| scope.spawn(work)));
        threads.into_iter().try_for_each(|thread| thread.join().ok().context("a panic")?)
    })
}

fn format_summary(name: &str, outcome: &Outcome) -> String {
    let verdict = match outcome.passed() {
        true if !outcome.findings.is_empty() => "failed as expected",
        true if outcome.within_limits.is_empty() => "held",
        true => "held within known limits",
        false => "BROKEN",
    };
    let (events, deliveries) = (outcome.published, outcome.delivered);
    let median = outcome.latency_quantile(0.5).map(format_time).unwrap_or_default();
    let first = format!(
        "{name}: {verdict}; {events} events, {deliveries} deliveries, median latency {median}"
    );
    let mut lines = vec![first];
    let found = outcome.findings.iter().take(FINDINGS_SHOWN);
    lines.extend(found.map(|found| format!("  {}", text::sanitize_lines(&found.to_string()))));
    if let Some(more @ 1..) = outcome.findings.len().checked_sub(FINDINGS_SHOWN) {
        lines.push(format!("  and {more} more"));
    }
    lines.extend(outcome.excuses().map(|line| format!("  {}", text::sanitize_lines(&line))));
    if let Some(code) = outcome.missing_failure() {
        let code = text::sanitize(code);
        lines.push(format!("  {code} did not occur; if its bug is fixed, remove expected_failure"));
    }
    if !outcome.passed() {
        lines.push(format!("  again: {}", outcome.command));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use cairn_harness::TIMEOUT;
    use tokio::sync::Barrier;

    use super::*;

    #[test]
    fn four_small_fleets_run_at_once_and_a_large_one_runs_alone() {
        let scenarios = [50, 3, 8, 4, 9, 5, 3, 3, 200, 3, 3].map(|hosts| {
            let load = "[load]\nevents = 1\npublishers = 1\nfor = \"1s\"";
            let text = format!("about = \"a\"\nhosts = {hosts}\n{load}");
            Scenario::parse("a".to_owned(), &text).unwrap()
        });
        let running = Mutex::new(BTreeSet::new());
        let starts = Mutex::new(Vec::new());
        let four = Barrier::new(4);
        let result = side_by_side(&scenarios.each_ref(), async |index| {
            {
                let mut running = running.lock().unwrap();
                running.insert(index);
                starts.lock().unwrap().push(running.clone());
            }
            if scenarios[index].hosts <= 8 {
                tokio::time::timeout(TIMEOUT, four.wait()).await?;
            }
            running.lock().unwrap().remove(&index);
            Ok(())
        });
        result.unwrap();
        let starts = starts.into_inner().unwrap();
        assert_eq!(starts.iter().map(BTreeSet::len).max(), Some(4));
        let mut last = starts[8..].to_vec();
        last.sort();
        assert_eq!(last, [0, 4, 8].map(|index| BTreeSet::from([index])));
    }
}
