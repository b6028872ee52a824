//! The options of `cairn dev`.

use std::net::SocketAddr;
use std::path::PathBuf;

use cairn_agent::agent::Defects;
use cairn_authoring::scope_args;
use cairn_cli::output::Format;

use super::Options;

const EXAMPLES: &str = "Examples:
  # run five nodes; every saved edit goes live
  cairn dev examples/treasure-hunt --nodes 5
  # run two nodes in each of two zones
  cairn dev rules/ --nodes 4 --zone eu-west,us-east
  # keep the address, keys and games directory, so that a running game survives a restart
  cairn dev rules/ --api 127.0.0.1:7600 --state .cairn-dev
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
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = scope_args::zone)]
    zone: Vec<String>,
    /// Loopback address for the first node's API. Default: the last one used with --state, or a free port
    #[arg(long, value_name = "ADDR", value_parser = loopback)]
    api: Option<SocketAddr>,
    /// Directory that keeps the keys, versions, events and games directory over restarts. Default: a temporary one
    #[arg(long, value_name = "DIR")]
    state: Option<PathBuf>,
    /// File to write once every node is active
    #[arg(long, value_name = "PATH")]
    ready_file: Option<PathBuf>,
    /// Exit as soon as every node is active
    #[arg(long)]
    exit_after_ready: bool,
}

fn loopback(text: &str) -> Result<SocketAddr, &'static str> {
    match text.parse::<SocketAddr>() {
        Ok(addr) if addr.ip().is_loopback() => Ok(addr),
        Ok(_) => {
            Err("not a loopback address; use 127.0.0.1:PORT, or `cairn agent` to serve other hosts")
        }
        Err(_) => Err("expected an IP address and a port, such as 127.0.0.1:7600"),
    }
}

impl Args {
    pub(crate) fn options(self, format: Format, defects: Defects) -> Options {
        Options {
            rules: self.rules,
            node_count: usize::from(self.nodes),
            zones: self.zone,
            api: self.api,
            state: self.state,
            ready_file: self.ready_file,
            exit_after_ready: self.exit_after_ready,
            format,
            defects,
        }
    }
}
