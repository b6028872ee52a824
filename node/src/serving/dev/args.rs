//! The options of `cairn dev`.

use std::path::PathBuf;

use cairn_agent::agent::Defects;

use super::Options;
use crate::authoring::place;
use crate::output::Format;

const EXAMPLES: &str = "Examples:
  # run five nodes; every saved edit goes live
  cairn dev examples/treasure-hunt --nodes 5
  # run two nodes in each of two zones
  cairn dev rules/ --nodes 4 --zone eu-west,us-east
  # write the nodes' addresses to a file, for tests
  cairn dev rules/ --ready-file ready.json";

/// Run a local fleet that deploys every edit of a rule directory
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of *.rules.hcl files
    rules: PathBuf,
    /// Number of nodes, from 1 to 32
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=32))]
    nodes: u16,
    /// Zones to assign to the nodes in turn, for parameter overrides (repeatable or comma-separated)
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = place::zone)]
    zone: Vec<String>,
    /// File to write once every node is active
    #[arg(long, value_name = "PATH")]
    ready_file: Option<PathBuf>,
    /// Exit as soon as every node is active
    #[arg(long)]
    exit_after_ready: bool,
}

impl Args {
    /// What to run.
    pub(crate) fn options(self, format: Format, defects: Defects) -> Options {
        Options {
            rules: self.rules,
            node_count: usize::from(self.nodes),
            zones: self.zone,
            ready_file: self.ready_file,
            exit_after_ready: self.exit_after_ready,
            format,
            defects,
        }
    }
}
