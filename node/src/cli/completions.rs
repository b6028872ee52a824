//! `cairn completions` and the man pages, both generated from the clap definitions.

use std::path::PathBuf;

use cairn_cli::output;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::Command;
use clap_complete::Shell;

const EXAMPLES: &str = "Examples:
  cairn completions bash > /etc/bash_completion.d/cairn
  cairn completions zsh > ~/.zfunc/_cairn
  cairn completions fish > ~/.config/fish/completions/cairn.fish";

/// Print a shell completion script
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Shell to generate the script for
    #[arg(value_enum)]
    shell: Shell,
}

pub fn run(args: &Args, mut command: Command) -> Result<Exit, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, "cairn", &mut script);
    output::raw(&String::from_utf8_lossy(&script));
    Ok(Exit::Ok)
}

/// Arguments of the hidden subcommand that writes man pages for packages.
#[derive(Debug, clap::Args)]
pub struct ManArgs {
    /// Existing output directory
    dir: PathBuf,
}

/// Writes `cairn.1` and a page for each subcommand, such as `cairn-agent.1`.
pub fn man(args: &ManArgs, command: Command) -> Result<Exit, Failure> {
    // Man pages must not leak the build machine's environment values.
    let command = without_environment(command);
    clap_mangen::generate_to(command, &args.dir)
        .map_err(|error| Failure::internal(format!("{}: {error}", args.dir.display())))?;
    Ok(Exit::Ok)
}

fn without_environment(command: Command) -> Command {
    let names: Vec<String> =
        command.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
    let command = command.mut_args(|arg| arg.hide_env_values(true));
    names
        .into_iter()
        .fold(command, |command, name| command.mut_subcommand(name, without_environment))
}
