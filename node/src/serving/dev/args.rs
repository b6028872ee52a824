//! The options of `cairn dev`.

use std::path::PathBuf;

use cairn_agent::agent::Defects;

use super::Options;
use crate::authoring::place;
use crate::output::Format;

const EXAMPLES: &str = "Examples:
  cairn dev examples/treasure-hunt --nodes 5         edit a rule, save, see it live on all five
  cairn dev rules/ --nodes 4 --zone eu-west,us-east  two nodes in each zone
  cairn dev rules/ --ready-file ready.json           for a test: the file names every node";

/// Run a local fleet that follows every edit of a rule folder
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Folder with *.rules.hcl files
    rules: PathBuf,
    /// How many nodes, 1 to 32
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=32))]
    nodes: u16,
    /// Zones that the nodes take in turn, for parameters with overrides; repeat it or separate by
    /// commas
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = place::zone)]
    zone: Vec<String>,
    /// File to write, once every node is active
    #[arg(long, value_name = "PATH")]
    ready_file: Option<PathBuf>,
    /// End as soon as every node is active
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
