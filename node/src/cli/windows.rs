//! The entry point on Windows, where the subcommands that need the agent's crates only name an alternative.

use std::ffi::OsString;
use std::process::ExitCode;

use cairn_cli::output::{self, Format};
use cairn_types::failure::Failure;
use clap::Subcommand;

use super::{command, execute, needs_linux, report_parse_error};

#[derive(Debug, Subcommand)]
pub(super) enum Cmd {
    /// Not on Windows: use `cairn build --watch --out FILE`, or WSL2
    Dev(Ignored),
    /// Not on Windows: configures a controller's host
    Setup(Ignored),
    /// Not on Windows: configures an agent's host
    Join(Ignored),
    /// Not on Windows: the production agent runs only on Linux
    Agent(Ignored),
    /// Not on Windows: the Kubernetes controller runs in the cluster
    Bridge(Ignored),
    /// Not on Windows: shows the configuration of an agent's host
    Config(Ignored),
    /// Not on Windows: diagnoses an agent's host
    Doctor(Ignored),
    /// Not on Windows: waits for an agent on the same host
    Wait(Ignored),
}

// Accepts any arguments, so that the user sees the platform error instead of an unknown-flag error.
#[derive(Debug, clap::Args)]
pub(super) struct Ignored {
    #[arg(hide = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let parse = |arguments: &[OsString]| match command().try_get_matches_from(arguments) {
        Ok(matches) => Ok((matches, super::wants_json(arguments))),
        Err(error) => Err(report_parse_error(&error, arguments)),
    };
    execute(parse, |cmd, wants_json, format| {
        // `Ignored` may have swallowed `-o json`.
        let failure = unsupported(&cmd);
        output::failure(if *wants_json { Format::Json } else { format }, &failure);
        Ok(failure.exit)
    })
}

fn unsupported(cmd: &Cmd) -> Failure {
    let name = match cmd {
        Cmd::Dev(_) => {
            return Failure::usage("`cairn dev` runs agents, which Windows does not support").hint(
                "run `cairn build --watch --out FILE RULES` and let the game open FILE, which it \
                 then follows; or run `cairn dev` in WSL2",
            );
        }
        Cmd::Setup(_) => "setup",
        Cmd::Join(_) => "join",
        Cmd::Agent(_) => "agent",
        Cmd::Bridge(_) => "bridge",
        Cmd::Config(_) => "config",
        Cmd::Doctor(_) => "doctor",
        Cmd::Wait(_) => "wait",
    };
    needs_linux(name)
        .hint("run it on a Linux host or in WSL2; `cairn status` checks a fleet from here")
}
