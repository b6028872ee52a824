//! The treasure hunt's server. See `--help` for options.

use clap::Parser as _;

fn main() -> anyhow::Result<()> {
    let settings = hunt_server::Settings::parse();
    hunt_server::run(&settings, |address| println!("players connect to {address}"))
}
