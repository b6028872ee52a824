//! Shared helpers for the benchmarks that run fleets of processes.
#![allow(dead_code, reason = "each bench uses a part")]

pub(crate) mod machine;
pub(crate) mod messages;
pub(crate) mod programs;
pub(crate) mod serf;
pub(crate) mod table;
pub(crate) mod wrk;

use std::path::{Path, PathBuf};

/// Returns the binary in `CAIRN_UNDER_TEST`, or else the one that was built with the bench.
pub(crate) fn under_test() -> PathBuf {
    let built = || env!("CARGO_BIN_EXE_cairn-under-test").into();
    std::env::var_os("CAIRN_UNDER_TEST").unwrap_or_else(built).into()
}

/// Returns the column label of a baseline: its file name.
pub(crate) fn name_of(binary: &Path) -> String {
    binary.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
