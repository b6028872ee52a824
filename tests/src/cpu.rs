//! The CPU time of another process, for benches.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};

/// The scheduler's counters for one thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct Thread {
    /// CPU time in nanoseconds.
    pub nanos: f64,
    /// How often the thread was given a CPU.
    pub wakeups: f64,
}

/// Returns the CPU time of a process's live threads, in nanoseconds. Fails if the process has exited.
pub fn cpu_nanos(id: u32) -> Result<f64> {
    Ok(threads(id)?.values().map(|thread| thread.nanos).sum())
}

/// Returns a process's live threads, by id. Fails if the process has exited.
pub fn threads(id: u32) -> Result<BTreeMap<u32, Thread>> {
    let mut threads = BTreeMap::new();
    for task in std::fs::read_dir(format!("/proc/{id}/task"))? {
        let task = task?;
        // The thread may have exited in the meantime.
        let Ok(text) = std::fs::read_to_string(task.path().join("schedstat")) else { continue };
        let field = |index: usize| text.split_whitespace().nth(index).context("a short schedstat");
        let thread = Thread { nanos: field(0)?.parse()?, wakeups: field(2)?.parse()? };
        threads.insert(task.file_name().to_string_lossy().parse::<u32>()?, thread);
    }
    Ok(threads)
}
