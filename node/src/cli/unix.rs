//! The entry point on Linux and macOS, and the subcommands that need the agent's crates.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use cairn_agent::agent::Defects;
use cairn_cli::executor::{for_agent, runtime};
use cairn_cli::output::{self, Format};
use cairn_runtime::stage::{COMPILE_COMMAND, compile_main};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::{ArgMatches, Subcommand};

use super::{command, execute, needs_linux, report_parse_error};
use crate::serving::settings::Settings;
use crate::serving::{agent, bridge, config, dev, doctor, host_directory, setup, wait};

#[derive(Debug, Subcommand)]
pub(super) enum Cmd {
    Dev(dev::Args),
    Setup(setup::Args),
    Join(setup::join::Args),
    Agent(agent::Args),
    Bridge(bridge::Args),
    /// Show and validate the agent's effective configuration, with the source of each value
    #[command(before_help = config::EXAMPLES)]
    Config(agent::Args),
    Doctor(doctor::Args),
    Wait(wait::Args),
    #[command(name = "__host-directory", hide = true)]
    HostDirectory(host_directory::Args),
}

pub fn main() -> ExitCode {
    main_with(Defects::default())
}

/// Runs the command line with seeded defects in the agents that it starts. Only tests do that.
#[doc(hidden)]
pub fn main_with(defects: Defects) -> ExitCode {
    // The agent's compiler process skips the argument parser, which costs as much as a small fragment.
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == COMPILE_COMMAND) {
        return compile_main(&arguments.map(PathBuf::from).collect::<Vec<_>>());
    }
    execute(parse, |cmd, settings, format| run(cmd, settings, format, defects))
}

fn parse(arguments: &[OsString]) -> Result<(ArgMatches, Settings), Exit> {
    config::parse(command, arguments).map_err(|refusal| match refusal {
        config::ParseError::Args(error) => report_parse_error(&error, arguments),
        config::ParseError::File(failure, output) => {
            output::failure(output.error_format(), &failure);
            output::exit_code(failure.exit)
        }
    })
}

fn run(cmd: Cmd, settings: &Settings, format: Format, defects: Defects) -> Result<Exit, Failure> {
    match cmd {
        Cmd::Dev(args) => runtime()?.block_on(dev::run(args.options(format, defects))),
        Cmd::Agent(_) if !cfg!(target_os = "linux") => {
            Err(needs_linux("agent").hint("for local work, run `cairn dev RULES`"))
        }
        Cmd::Agent(args) => {
            cairn_platform::share_allocator_arena();
            for_agent()?.block_on(agent::run(args, settings, command, format, defects))
        }
        Cmd::Setup(args) => setup::run(&args, format),
        Cmd::Join(args) => runtime()?.block_on(setup::join::run(&args, format)),
        Cmd::Bridge(args) => runtime()?.block_on(bridge::run(args, format)),
        Cmd::Config(args) => config::run(args, settings, format),
        Cmd::Doctor(args) => runtime()?.block_on(doctor::run(&args, settings, format)),
        Cmd::Wait(args) => wait::run(&args, format),
        Cmd::HostDirectory(args) => host_directory::run(&args),
    }
}
