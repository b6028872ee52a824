//! The CPU time of another process, for benches.

use anyhow::{Context as _, Result};

/// Nanoseconds that the running threads of a process have spent on a CPU.
///
/// # Errors
/// The process has ended.
pub fn cpu_nanos(id: u32) -> Result<f64> {
    let mut sum = 0.0;
    for task in std::fs::read_dir(format!("/proc/{id}/task"))? {
        // A thread may have ended since.
        let Ok(text) = std::fs::read_to_string(task?.path().join("schedstat")) else { continue };
        sum += text.split(' ').next().context("an empty schedstat")?.parse::<f64>()?;
    }
    Ok(sum)
}
