//! The command line: one binary, `cairn`, its arguments and the dispatch to a subcommand.
//!
//! Data goes to stdout, progress and hints to stderr, and the exit code reports the outcome, see [`Exit`].
//! With `-o json` an error is one JSON document on stdout.

pub mod completions;
mod help;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod platform;
#[cfg(test)]
mod reference;

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::executor::runtime;
use crate::operating::{channels, preview};
use crate::output::{Format, Output};

pub use platform::*;

// The subcommands, also re-exported at their former paths.
#[doc(hidden)]
pub use {
    crate::authoring::{
        breaking, build, calendar, check, codegen, cost, drift, eval, explain, export, fmt, given,
        import, init, local, lsp, place, plan, roll, sim, test, testing, version,
    },
    crate::operating::{
        chart, console, events, history, keys, kill, publish, rollback, rollout, status, token, top,
    },
    crate::{flags as node, output, signal},
    cairn_client::{channel, directive, signer},
};

const EXAMPLES: &str = "Examples:
  cairn init my-game                            # create a starter rule set
  cairn dev examples/treasure-hunt --nodes 5    # run a local fleet that follows your edits
  cairn check rules/                            # report all errors, with cause and fix
  cairn test rules/                             # run the tests
  cairn publish rules/ --version 1.4.2          # compile, sign and upload a version
  cairn rollout 1.4.2 --reason \"autumn event\"   # deploy it to the channel
  cairn rollback --reason \"drops too high\"      # roll back to the previous version
  cairn kill crypt_drop --reason \"drops twice\"  # disable one rule on every node
  cairn status                                  # show live versions and lagging nodes
  cairn console                                 # open the web console
  cairn doctor                                  # diagnose this host";

const EXITS: &str = "Run `cairn COMMAND --help` for the flags and examples of a command.

Exit codes: 0 ok, 1 internal, 2 usage, 3 findings or difference,
4 rollout failed, 5 timeout, 6 unreachable, 7 conflict";

/// Author, test, roll out and roll back the rules of live games without a restart
#[derive(Debug, Parser)]
#[command(name = "cairn", version, long_version = versions())]
#[command(before_help = EXAMPLES, after_help = EXITS)]
struct Cli {
    /// Output format, also for errors
    #[arg(short = 'o', long = "output", value_name = "FORMAT", global = true, value_enum)]
    #[arg(default_value_t)]
    output: Output,
    #[command(subcommand)]
    verb: Verb,
}

/// What decides when timers fire stands beside the version.
fn versions() -> String {
    let zones = cairn_ruleset::schedule::zones_version();
    format!("{}\ntime zones {zones}", env!("CARGO_PKG_VERSION"))
}

#[derive(Debug, Subcommand)]
enum Verb {
    Init(init::Args),
    Check(check::Args),
    Fmt(fmt::Args),
    Import(import::Args),
    Export(export::Args),
    Explain(explain::Args),
    Test(test::Args),
    Plan(plan::Args),
    Breaking(breaking::Args),
    Calendar(calendar::Args),
    Codegen(codegen::Args),
    Build(build::Args),
    Publish(publish::Args),
    Preview(preview::Args),
    Rollout(Box<rollout::Args>),
    Rollback(rollback::Args),
    Kill(kill::Args),
    Unkill(kill::UnkillArgs),
    History(history::Args),
    Channels(channels::Args),
    Status(status::Args),
    Top(top::Args),
    Console(console::Args),
    Eval(eval::Args),
    Roll(roll::Args),
    Sim(sim::Args),
    Events(events::Args),
    #[command(flatten)]
    Serving(Box<platform::Verb>),
    Chart(chart::Args),
    Drift(drift::Args),
    Keys(keys::Args),
    Token(token::Args),
    Lsp(lsp::Args),
    Completions(completions::Args),
    /// Write man pages (used to build packages)
    #[command(name = "__man", hide = true)]
    Man(completions::ManArgs),
}

/// Parses the command line and runs it. `serve` runs the subcommands that depend on the platform, with the
/// settings that `parse` has read. `parse` reports its own errors.
fn execute<S>(
    parse: impl FnOnce(&[OsString]) -> Result<(ArgMatches, S), Exit>,
    serve: impl FnOnce(platform::Verb, &S, Format) -> Result<Exit, Failure>,
) -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    if arguments.len() <= 1 {
        output::line(command().render_help().to_string().trim_end());
        return output::ending(Exit::Ok).into();
    }
    let parsed = parse(&arguments).and_then(|(mut matches, settings)| {
        let cli = Cli::from_arg_matches_mut(&mut matches);
        Ok((cli.map_err(|error| refused(&error, &arguments))?, settings))
    });
    let (cli, settings) = match parsed {
        Ok(read) => read,
        Err(exit) => return exit.into(),
    };
    let format = cli.output.of_errors();
    let exit = run(cli, |verb, format| serve(verb, &settings, format)).unwrap_or_else(|failure| {
        output::failure(format, &failure);
        failure.exit
    });
    output::ending(exit).into()
}

fn run(
    cli: Cli,
    serve: impl FnOnce(platform::Verb, Format) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    // Verbs with formats of their own.
    let verb = match cli.verb {
        Verb::Test(args) => return test::run(&args, cli.output),
        Verb::Check(args) => return check::run(&args, cli.output),
        Verb::Sim(args) => return runtime()?.block_on(sim::run(&args, cli.output)),
        verb => verb,
    };
    let format = cli.output.format()?;
    match verb {
        Verb::Serving(verb) => serve(*verb, format),
        Verb::Init(args) => init::run(&args, format),
        Verb::Fmt(args) => fmt::run(&args, format),
        Verb::Import(args) => import::run(&args, format),
        Verb::Explain(args) => explain::run(&args, format),
        Verb::Build(args) => build::run(&args, format),
        Verb::Breaking(args) => breaking::run(&args, format),
        Verb::Calendar(args) => calendar::run(&args, format),
        Verb::Codegen(args) => codegen::run(&args, format),
        Verb::Drift(args) => drift::run(&args, format),
        Verb::Keys(args) => keys::run(&args, format),
        Verb::Token(args) => token::run(&args, format),
        Verb::Lsp(args) => lsp::run(&args),
        Verb::Completions(args) => completions::run(&args, command()),
        Verb::Man(args) => completions::man(&args, command()),
        verb => runtime()?.block_on(async {
            match verb {
                Verb::Plan(args) => plan::run(&args, format).await,
                Verb::Publish(args) => publish::run(&args, format).await,
                Verb::Preview(args) => preview::run(&args, format).await,
                Verb::Rollout(args) => rollout::run(&args, format).await,
                Verb::Rollback(args) => rollback::run(&args, format).await,
                Verb::Kill(args) => kill::run(&args, format).await,
                Verb::Unkill(args) => kill::unkill(&args, format).await,
                Verb::History(args) => history::run(&args, format).await,
                Verb::Channels(args) => channels::run(&args, format).await,
                Verb::Status(args) => status::run(&args, format).await,
                Verb::Top(args) => top::run(&args, format).await,
                Verb::Console(args) => console::run(args, format).await,
                Verb::Eval(args) => eval::run(&args, format).await,
                Verb::Roll(args) => roll::run(&args, format).await,
                Verb::Export(args) => export::run(&args, format).await,
                Verb::Events(args) => events::run(&args, format).await,
                Verb::Chart(args) => chart::run(&args, format).await,
                _ => Err(Failure::internal("this subcommand does not use the async runtime")),
            }
        }),
    }
}

/// The refusal of a subcommand that runs or inspects a production agent on another system.
fn needs_linux(name: &str) -> Failure {
    Failure::usage(format!("`cairn {name}` needs Linux: the production agent runs only there"))
}

fn command() -> clap::Command {
    help::with_layout(Cli::command())
}

/// Help and version are answers; anything else is a mistake on the command line.
fn refused(error: &clap::Error, arguments: &[OsString]) -> Exit {
    let text = error.to_string();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            output::line(text.trim_end());
            return output::ending(Exit::Ok);
        }
        _ => {}
    }
    let text = text.trim().strip_prefix("error: ").unwrap_or(text.trim());
    let format = if wants_json(arguments) { Format::Json } else { Format::Table };
    let failure = match rules_without_flag(error, arguments) {
        Some(path) => Failure::usage(text).hint(format!("write `--rules {path}`")),
        None => Failure::usage(text),
    };
    output::failure(format, &failure);
    Exit::Usage
}

/// Whether arguments that were not parsed ask for JSON.
fn wants_json(arguments: &[OsString]) -> bool {
    arguments.windows(2).any(|pair| (pair[0] == "-o" || pair[0] == "--output") && pair[1] == "json")
        || arguments.iter().any(|argument| argument == "-ojson" || argument == "--output=json")
}

/// The path of rules that stands alone where a verb takes it behind `--rules`: those that read what
/// is live unless they are told otherwise.
fn rules_without_flag(error: &clap::Error, arguments: &[OsString]) -> Option<String> {
    let Some(ContextValue::String(path)) = error.get(ContextKind::InvalidArg) else { return None };
    let command = command();
    let verb = arguments.iter().skip(1).find_map(|name| command.find_subcommand(name))?;
    let takes = verb.get_arguments().any(|argument| argument.get_long() == Some("rules"));
    (error.kind() == ErrorKind::UnknownArgument && takes && Path::new(path).exists())
        .then(|| path.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_of_the_command_line_holds() {
        command().debug_assert();
    }

    #[test]
    fn every_verb_shows_an_example_before_its_usage() {
        let mut command = command();
        command.build();
        for verb in command.get_subcommands_mut() {
            if verb.is_hide_set() || verb.get_name() == "help" {
                continue;
            }
            let help = verb.render_help().to_string();
            let (example, usage) = (help.find("Example"), help.find("Usage:"));
            assert!(example.is_some() && example < usage, "{}", verb.get_name());
        }
    }
}
