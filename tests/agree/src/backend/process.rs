//! Evaluation in a subprocess, through a request file and an output file, both little-endian.

use std::path::Path;
use std::process::Command;

use crate::case::{Case, Output};

/// The slot count that marks a trapped evaluation.
const FAULT: u32 = u32::MAX;

/// Encodes the requests in evaluation order. Each has the case and fragment indices, the numbers of input
/// slots, parameters and output slots, the header, the slots and the parameters.
pub(super) fn requests(cases: &[Case]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (index, case) in cases.iter().enumerate() {
        for (fragment, unit) in case.units.iter().enumerate() {
            for input in &unit.inputs {
                let params = case.params(input);
                let counts = [index, fragment, input.slots.len(), params.len(), unit.slots];
                for count in counts {
                    bytes.extend_from_slice(&(count as u32).to_le_bytes());
                }
                bytes.extend_from_slice(&input.now_ms.to_le_bytes());
                bytes.extend_from_slice(&input.seed.to_le_bytes());
                bytes.extend_from_slice(&input.player.to_le_bytes());
                for slot in input.slots.iter().chain(&params) {
                    bytes.extend_from_slice(&slot.to_le_bytes());
                }
            }
        }
    }
    bytes
}

/// Decodes the outputs, each a slot count followed by the slots. Fails if `bytes` is truncated.
pub(super) fn outputs(bytes: &[u8]) -> Result<Vec<Output>, String> {
    let mut rest = bytes;
    let mut found = Vec::new();
    let truncated = || format!("the output file is truncated at byte {}", bytes.len());
    while !rest.is_empty() {
        let (count, tail) = rest.split_first_chunk::<4>().ok_or_else(truncated)?;
        let count = u32::from_le_bytes(*count);
        rest = tail;
        if count == FAULT {
            found.push(None);
            continue;
        }
        let (slots, tail) = rest.split_at_checked(count as usize * 8).ok_or_else(truncated)?;
        rest = tail;
        let slots = slots.as_chunks().0.iter().copied();
        found.push(Some(slots.map(i64::from_le_bytes).collect()));
    }
    Ok(found)
}

/// Runs a command to completion. On failure, the error includes the start of its stderr.
pub(super) fn run(command: &mut Command) -> Result<(), String> {
    let output = command
        .output()
        .map_err(|error| format!("cannot start {:?}: {error}", command.get_program()))?;
    if output.status.success() {
        return Ok(());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr: String = stderr.lines().take(60).collect::<Vec<_>>().join("\n");
    Err(format!("{command:?} exited with {}:\n{stderr}", output.status))
}

pub(super) fn write(dir: &Path, name: &str, bytes: &[u8]) -> Result<(), String> {
    std::fs::write(dir.join(name), bytes).map_err(|error| format!("cannot write {name}: {error}"))
}

pub(super) fn read(dir: &Path, name: &str) -> Result<Vec<u8>, String> {
    std::fs::read(dir.join(name)).map_err(|error| format!("cannot read {name}: {error}"))
}

pub(super) fn temp_dir() -> Result<tempfile::TempDir, String> {
    tempfile::tempdir().map_err(|error| format!("cannot make a directory: {error}"))
}
