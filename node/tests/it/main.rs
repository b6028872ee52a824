//! Integration tests, in a single binary to save link time.

mod build;
mod calendar;
mod cases;
mod cli;
mod codegen;
mod config;
mod data_tables;
mod editors;
mod eval_inputs;
mod files;
mod fmt;
mod import;
mod odds;
mod packaged;
mod parity;
mod plan;
mod pre_commit;
mod readers;
mod servers;
mod sheets;
mod sim;
mod stdout;
mod table_warnings;
mod targeted_tools;
mod value_limit;

use cairn_harness::blocking::Cli;

const CAIRN: &str = env!("CARGO_BIN_EXE_cairn");
/// A small rule set.
const HUNT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/hunt");
const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/treasure-hunt");

fn cairn() -> Cli {
    Cli::new(CAIRN)
}
