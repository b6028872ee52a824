//! The CPU time of another process, for benches.

use anyhow::{Context as _, Result};

/// Returns the CPU time of a process's live threads, in nanoseconds. Fails if the process has exited.
pub fn cpu_nanos(id: u32) -> Result<f64> {
    let mut sum = 0.0;
    for task in std::fs::read_dir(format!("/proc/{id}/task"))? {
        // The thread may have exited in the meantime.
        let Ok(text) = std::fs::read_to_string(task?.path().join("schedstat")) else { continue };
        sum += text.split(' ').next().context("an empty schedstat")?.parse::<f64>()?;
    }
    Ok(sum)
}
