//! The metrics of real agents, and the alert rules and the dashboard in `helm/cairn/monitoring`.
//!
//! `cargo xtask tools` fetches `promtool`; `cargo xtask verify` runs these tests with it.

mod alerts;
mod metrics;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

fn monitoring_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../helm/cairn/monitoring").join(name)
}

/// Runs `promtool` with `input` both on its standard input and in the file `input` of its working directory.
fn promtool(arguments: &str, input: &str) -> Result<()> {
    let program = std::env::var_os("CAIRN_PROMTOOL")
        .context("CAIRN_PROMTOOL is not set: `cargo xtask tools` prints its value")?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("input");
    std::fs::write(&file, input)?;
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).current_dir(&directory).stdin(File::open(file)?);
    let output = command.output()?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.success(), "promtool {arguments}:\n{printed}");
    Ok(())
}
