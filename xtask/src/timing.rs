//! The time that steps and tests take. CPU time comes from Linux's `/proc`, and is zero elsewhere.

use std::cell::Cell;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use serde_json::Value;

/// The unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;
const COSTLIEST_COUNT: usize = 20;

thread_local! {
    /// The CPU time of the child processes that this thread has waited for.
    static THREAD_TICKS: Cell<u64> = const { Cell::new(0) };
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Cost {
    seconds: f64,
    cpu_seconds: f64,
}

impl Cost {
    /// Runs `work`, and measures the steps that it runs on this thread.
    pub(crate) fn measure<T>(work: impl FnOnce() -> T) -> (T, Cost) {
        let started = Instant::now();
        let ticks_before = THREAD_TICKS.get();
        let result = work();
        let cpu_seconds = (THREAD_TICKS.get() - ticks_before) as f64 / TICKS_PER_SECOND;
        (result, Cost { seconds: started.elapsed().as_secs_f64(), cpu_seconds })
    }

    /// Returns the time during which any of these tests ran, and their CPU time.
    pub(crate) fn of_tests(tests: &[TestRun]) -> Cost {
        let mut tests = Vec::from_iter(tests);
        tests.sort_by(|one, other| one.start.total_cmp(&other.start));
        let mut cost = Cost::default();
        let mut counted_until = 0.0;
        for test in tests {
            cost.seconds += (test.end - test.start.max(counted_until)).max(0.0);
            cost.cpu_seconds += test.cpu_seconds;
            counted_until = test.end.max(counted_until);
        }
        cost
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:5.1} min {:5.1} CPU-min", self.seconds / 60.0, self.cpu_seconds / 60.0)
    }
}

/// Charges this thread for the child that it has just waited for.
///
/// The kernel keeps one total for the process (`cutime` and `cstime` in proc_pid_stat(5)), which grows only when a
/// child is reaped. So the growth since the last call belongs to that child.
pub(crate) fn charge_child() {
    static CHARGED_TICKS: AtomicU64 = AtomicU64::new(0);
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let total: u64 = fields.skip(13).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    let growth = total.saturating_sub(CHARGED_TICKS.fetch_max(total, Ordering::Relaxed));
    THREAD_TICKS.set(THREAD_TICKS.get() + growth);
}

/// The record that `tests/harness/src/bin/supervise.rs` writes for a test.
#[derive(Debug)]
pub(crate) struct TestRun {
    /// With its module path.
    pub(crate) name: String,
    pub(crate) passed: bool,
    /// Seconds since 1970.
    start: f64,
    end: f64,
    /// Of the test and every process that it started.
    cpu_seconds: f64,
}

impl TestRun {
    pub(crate) fn parse(line: &str) -> Option<TestRun> {
        let record: Value = serde_json::from_str(line).ok()?;
        Some(TestRun {
            name: record["name"].as_str()?.to_owned(),
            passed: record["passed"].as_bool()?,
            start: record["start"].as_f64()?,
            end: record["end"].as_f64()?,
            cpu_seconds: record["cpu"].as_f64()?,
        })
    }
}

pub(crate) fn print_costliest<'a>(tests: impl IntoIterator<Item = &'a TestRun>) {
    let mut tests = Vec::from_iter(tests);
    tests.sort_by(|one, other| other.cpu_seconds.total_cmp(&one.cpu_seconds));
    if !tests.is_empty() {
        eprintln!("\nThe costliest tests:");
    }
    for test in tests.iter().take(COSTLIEST_COUNT) {
        eprintln!(
            "  {:4.0} s {:4.0} CPU-s  {}",
            test.end - test.start,
            test.cpu_seconds,
            test.name
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlaps_count_once_and_gaps_not_at_all() {
        let tests = [(30, 31), (10, 20), (12, 14), (18, 22)].map(|(start, end)| {
            let line =
                format!(r#"{{"name":"a","passed":true,"start":{start},"end":{end},"cpu":2}}"#);
            TestRun::parse(&line).unwrap()
        });
        assert_eq!(Cost::of_tests(&tests), Cost { seconds: 13.0, cpu_seconds: 8.0 });
    }
}
