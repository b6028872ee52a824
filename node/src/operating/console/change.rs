//! A change submitted through a form, parsed and run like a command line.

use std::ffi::OsString;

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::Parser;

use crate::operating::{kill, rollback, rollout};
use crate::output::Format;

/// The subcommands that change what is live.
#[derive(Parser)]
#[command(name = "cairn")]
pub(super) enum Change {
    Rollout(Box<rollout::Args>),
    Rollback(Box<rollback::Args>),
    Kill(kill::Args),
    Unkill(kill::UnkillArgs),
}

impl Change {
    /// Parses a command line, the program's name first.
    ///
    /// # Errors
    /// Exit code 2, with the first line of the usage error.
    pub(super) fn parse(words: Vec<OsString>) -> Result<Change, Failure> {
        Change::try_parse_from(words).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            Failure::usage(first.strip_prefix("error: ").unwrap_or(first))
        })
    }

    /// Runs the subcommand, which prints its result on the terminal.
    ///
    /// # Errors
    /// Those of the subcommand.
    pub(super) async fn run(&self) -> Result<Exit, Failure> {
        match self {
            Change::Rollout(args) => rollout::run(args, Format::Table).await,
            Change::Rollback(args) => rollback::run(args, Format::Table).await,
            Change::Kill(args) => kill::run(args, Format::Table).await,
            Change::Unkill(args) => kill::unkill(args, Format::Table).await,
        }
    }
}
