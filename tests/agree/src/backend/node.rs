//! The Node back end: a script that instantiates every module and writes its outputs.

use std::process::Command;

use super::find_tool;
use super::process::{outputs as decode, read, requests, run, temp_dir, write};
use crate::case::{Case, Output};

const DRIVER_SOURCE: &str = include_str!("node_main.cjs");

pub(super) fn evaluate(cases: &[Case]) -> Result<Vec<Output>, String> {
    let node = find_tool(
        "CAIRN_NODE",
        "node",
        "`cargo xtask verify` fetches one below target/tools; or install Node 26 or newer, or set CAIRN_NODE to one",
    )?;
    let dir = temp_dir()?;
    let mut modules = Vec::new();
    for case in cases {
        modules.extend_from_slice(&(case.units.len() as u32).to_le_bytes());
        for unit in &case.units {
            modules.extend_from_slice(&(unit.wasm.len() as u32).to_le_bytes());
            modules.extend_from_slice(&unit.wasm);
        }
    }
    write(dir.path(), "modules", &modules)?;
    write(dir.path(), "requests", &requests(cases))?;
    write(dir.path(), "main.cjs", DRIVER_SOURCE.as_bytes())?;
    run(Command::new(node).current_dir(dir.path()).arg("main.cjs"))?;
    decode(&read(dir.path(), "answers")?)
}
