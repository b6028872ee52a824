//! The command line: one binary, `cairn`, its arguments and the dispatch to a subcommand.
//!
//! Data goes to stdout, progress and hints to stderr, and the exit code reports the outcome, see [`Exit`].
//! With `-o json` an error is one JSON document on stdout.

pub mod completions;
mod help;
mod hints;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod platform;
#[cfg(test)]
mod reference;

use std::ffi::OsString;
use std::process::ExitCode;

use cairn_authoring::{
    breaking, build, calendar, check, codegen, drift, eval, explain, export, fmt, import, init,
    lsp, plan, roll, sim, test,
};
use cairn_cli::context::selection;
use cairn_cli::executor::{runtime, single_threaded};
use cairn_cli::output::{self, Format, Output};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::error::ErrorKind;
use clap::{
    Arg, ArgMatches, Args as _, CommandFactory as _, FromArgMatches as _, Parser, Subcommand,
};

use crate::operating::{
    channels, chart, console, context, events, history, keys, kill, pending, preview, publish,
    repair, rollback, rollout, status, token, top,
};

pub use platform::*;

const EXAMPLES: &str = "Examples:
  cairn init my-game                            # create a starter rule set
  cairn dev examples/treasure-hunt --nodes 5    # run a local fleet that follows your edits
  cairn check rules/                            # report all errors, with cause and fix
  cairn test rules/                             # run the tests
  cairn publish rules/ --version 1.4.2          # compile, sign and upload a version
  cairn rollout 1.4.2 --reason \"autumn event\"   # deploy it to the channel
  cairn rollback --from 1.4.2 --reason \"a bug\"  # roll back to the previous version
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
    cmd: Cmd,
}

/// The `--version` text. Includes the time zone database's version, which affects when timers fire.
fn versions() -> String {
    let zones = cairn_ruleset::schedule::zones_version();
    format!("{}\ntime zones {zones}", env!("CARGO_PKG_VERSION"))
}

#[derive(Debug, Subcommand)]
enum Cmd {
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
    Pending(pending::Args),
    Preview(preview::Args),
    Rollout(Box<rollout::Args>),
    Rollback(rollback::Args),
    Kill(kill::Args),
    Unkill(kill::UnkillArgs),
    History(history::Args),
    Channels(channels::Args),
    Status(status::Args),
    Top(top::Args),
    Repair(repair::Args),
    Console(console::Args),
    Eval(eval::Args),
    Roll(roll::Args),
    Sim(sim::Args),
    Events(events::Args),
    #[command(flatten)]
    Serving(Box<platform::Cmd>),
    Chart(chart::Args),
    Drift(drift::Args),
    Context(context::Args),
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
fn execute<S: Default>(
    parse: impl FnOnce(&[OsString]) -> Result<(ArgMatches, S), Exit>,
    serve: impl FnOnce(platform::Cmd, &S, Format) -> Result<Exit, Failure>,
) -> ExitCode {
    let mut arguments: Vec<OsString> = std::env::args_os().collect();
    if let Some(word) = arguments.get_mut(1).filter(|word| *word == "version") {
        *word = "--version".into();
    }
    if arguments.len() <= 1 {
        output::line(command().render_help().to_string().trim_end());
        return output::exit_code(Exit::Ok).into();
    }
    // Help and errors always come from the full tree.
    let change = change_command(&arguments)
        .and_then(|command| command.try_get_matches_from(&arguments).ok());
    let parsed = change.map_or_else(|| parse(&arguments), |matches| Ok((matches, S::default())));
    let parsed = parsed.and_then(|(matches, settings)| {
        let mut matches = with_context(matches, &arguments)?;
        let cli = Cli::from_arg_matches_mut(&mut matches);
        Ok((cli.map_err(|error| report_parse_error(&error, &arguments))?, settings))
    });
    let (cli, settings) = match parsed {
        Ok(read) => read,
        Err(exit) => return exit.into(),
    };
    let format = cli.output.error_format();
    let exit = run(cli, |cmd, format| serve(cmd, &settings, format)).unwrap_or_else(|failure| {
        let failure = hints::for_failure(&command(), failure, &words(&arguments));
        output::failure(format, &failure);
        failure.exit
    });
    output::exit_code(exit).into()
}

/// Parses the command line again with the values of its context, if it has one. Reports its own errors.
fn with_context(matches: ArgMatches, arguments: &[OsString]) -> Result<ArgMatches, Exit> {
    match selection::apply(change_command(arguments).unwrap_or_else(command), &matches, is_local) {
        Ok(None) => Ok(matches),
        Ok(Some(command)) => command
            .try_get_matches_from(arguments)
            .map_err(|error| report_parse_error(&error, arguments)),
        Err(failure) => {
            let format = matches.get_one::<Output>("output").copied().unwrap_or_default();
            output::failure(format.error_format(), &failure);
            Err(failure.exit)
        }
    }
}

/// Returns whether a subcommand that takes `--addr` ignores the current context: it is a service, or works
/// on local files.
fn is_local(path: &[&str], args: &ArgMatches) -> bool {
    match path {
        ["bridge" | "repair"] => true,
        ["console"] => false,
        ["plan"] => args.contains_id("second"),
        ["keys", "revoke"] => args.get_flag("discard"),
        _ => args.ids().any(|id| id.as_str() == "rules"),
    }
}

fn run(
    cli: Cli,
    serve: impl FnOnce(platform::Cmd, Format) -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    // These subcommands have additional output formats.
    let cmd = match cli.cmd {
        Cmd::Test(args) => return test::run(&args, cli.output),
        Cmd::Check(args) => return check::run(&args, cli.output),
        Cmd::Sim(args) => return runtime()?.block_on(sim::run(&args, cli.output)),
        cmd => cmd,
    };
    let format = match (&cmd, cli.output) {
        (Cmd::Export(_), Output::Csv) => Format::Table,
        (_, output) => output.format()?,
    };
    match cmd {
        Cmd::Serving(cmd) => serve(*cmd, format),
        Cmd::Init(args) => init::run(&args, format),
        Cmd::Fmt(args) => fmt::run(&args, format),
        Cmd::Import(args) => import::run(&args, format),
        Cmd::Explain(args) => explain::run(&args, format),
        Cmd::Build(args) => build::run(&args, format),
        Cmd::Breaking(args) => breaking::run(&args, format),
        Cmd::Calendar(args) => calendar::run(&args, format),
        Cmd::Codegen(args) => codegen::run(&args, format),
        Cmd::Drift(args) => drift::run(&args, format),
        Cmd::Context(args) => context::run(&args, format),
        Cmd::Keys(args) => keys::run(&args, format),
        Cmd::Token(args) => token::run(&args, format),
        Cmd::Lsp(args) => lsp::run(&args),
        Cmd::Completions(args) => completions::run(&args, command()),
        Cmd::Man(args) => completions::man(&args, command()),
        Cmd::Rollout(args) => single_threaded()?.block_on(rollout::run_alone(&args, format)),
        Cmd::Rollback(args) => single_threaded()?.block_on(rollback::run(&args, format)),
        Cmd::Kill(args) => single_threaded()?.block_on(kill::run(&args, format)),
        cmd => runtime()?.block_on(async {
            match cmd {
                Cmd::Plan(args) => plan::run(&args, format).await,
                Cmd::Publish(args) => publish::run(&args, format).await,
                Cmd::Pending(args) => pending::run(&args, format).await,
                Cmd::Preview(args) => preview::run(&args, format).await,
                Cmd::Unkill(args) => kill::unkill(&args, format).await,
                Cmd::History(args) => history::run(&args, format).await,
                Cmd::Channels(args) => channels::run(&args, format).await,
                Cmd::Status(args) => status::run(&args, format).await,
                Cmd::Repair(args) => repair::run(&args, format).await,
                Cmd::Top(args) => top::run(&args, format).await,
                Cmd::Console(args) => console::run(args, format).await,
                Cmd::Eval(args) => eval::run(&args, format).await,
                Cmd::Roll(args) => roll::run(&args, format).await,
                Cmd::Export(args) => export::run(&args, format).await,
                Cmd::Events(args) => events::run(&args, format).await,
                Cmd::Chart(args) => chart::run(&args, format).await,
                _ => Err(Failure::internal("this subcommand does not use the async runtime")),
            }
        }),
    }
}

/// Returns the error for a Linux-only subcommand on another system.
fn needs_linux(name: &str) -> Failure {
    Failure::usage(format!("`cairn {name}` needs Linux: the production agent runs only there"))
}

fn command() -> clap::Command {
    help::with_layout(Cli::command())
}

/// Returns a tree with only the requested subcommand, if that changes what is live. Building the full tree
/// would take a third of the time until the change is submitted.
fn change_command(arguments: &[OsString]) -> Option<clap::Command> {
    let subcommand = match arguments.get(1)?.to_str()? {
        "rollout" => rollout::Args::augment_args(clap::Command::new("rollout")),
        "rollback" => rollback::Args::augment_args(clap::Command::new("rollback")),
        "kill" => kill::Args::augment_args(clap::Command::new("kill")),
        _ => return None,
    };
    let output = Arg::new("output").short('o').long("output").global(true).default_value("table");
    let output = output.value_parser(clap::value_parser!(Output));
    Some(clap::Command::new("cairn").arg(output).subcommand(subcommand))
}

/// Prints a clap error. Help and version requests succeed; anything else is a usage error.
fn report_parse_error(error: &clap::Error, arguments: &[OsString]) -> Exit {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        output::line(error.to_string().trim_end());
        return output::exit_code(Exit::Ok);
    }
    let format = if wants_json(arguments) { Format::Json } else { Format::Table };
    output::failure(format, &hints::for_parse_error(&command(), error, &words(arguments)));
    Exit::Usage
}

fn words(arguments: &[OsString]) -> Vec<String> {
    arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect()
}

fn wants_json(arguments: &[OsString]) -> bool {
    arguments.windows(2).any(|pair| (pair[0] == "-o" || pair[0] == "--output") && pair[1] == "json")
        || arguments.iter().any(|argument| argument == "-ojson" || argument == "--output=json")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        command().debug_assert();
    }

    #[test]
    fn changes_parse_alike_without_the_full_tree() {
        for line in [
            "cairn rollout 1.0.0 --reason x --steps 1%,100% -o json",
            "cairn rollout promote --all --reason x --output=json",
            "cairn rollback --plan",
            "cairn kill drop --reason x --for 2h",
        ] {
            let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
            let [short, full] = [change_command(&arguments).unwrap(), command()].map(|command| {
                let matches = command.try_get_matches_from(&arguments).unwrap();
                format!("{:?}", Cli::from_arg_matches(&matches).unwrap())
            });
            assert_eq!(short, full);
        }
    }

    #[test]
    fn every_subcommand_shows_example_before_usage() {
        let mut command = command();
        command.build();
        for cmd in command.get_subcommands_mut() {
            if cmd.is_hide_set() || cmd.get_name() == "help" {
                continue;
            }
            let help = cmd.render_help().to_string();
            let (example, usage) = (help.find("Example"), help.find("Usage:"));
            assert!(example.is_some() && example < usage, "{}", cmd.get_name());
        }
    }
}
