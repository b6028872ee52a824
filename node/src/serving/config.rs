//! `cairn config`: shows the agent's effective configuration and the source of each value.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use cairn_cli::executor::runtime;
use cairn_cli::output::{self, Format, Output};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::{ArgMatches, Args as _, Command, FromArgMatches as _};
use serde::Serialize;
use serde_json::Value;

use super::{agent, dry_run};
use crate::serving::settings::{ConfigError, Layer, Settings};

pub const EXAMPLES: &str = "Examples:
  cairn config                             # list every setting with its value and source
  cairn config && systemctl restart cairn  # exits with 2 if the agent would not start";

pub enum ParseError {
    /// An invalid argument or environment variable.
    Args(clap::Error),
    /// An invalid settings file, with the output format to report it in.
    File(Failure, Output),
}

impl From<clap::Error> for ParseError {
    fn from(error: clap::Error) -> ParseError {
        ParseError::Args(error)
    }
}

/// Parses `arguments` against `command`, stopping at the first error. For subcommands that take the agent's
/// settings, the settings file supplies the defaults.
pub fn parse(
    command: fn() -> Command,
    arguments: &[OsString],
) -> Result<(ArgMatches, Settings), ParseError> {
    let matches = command().try_get_matches_from(arguments)?;
    let Some((name @ ("agent" | "config" | "doctor"), sub_matches)) = matches.subcommand() else {
        return Ok((matches, Settings::default()));
    };
    let command = command();
    // Only the arguments of `agent` are settings; `doctor` has additional flags.
    let Some(agent) = command.find_subcommand("agent").cloned() else {
        return Ok((matches, Settings::default()));
    };
    let path = sub_matches.get_one::<PathBuf>("config").map(PathBuf::as_path);
    let layer = match Layer::read(&agent, path) {
        Ok(layer) => layer,
        // `doctor` reports this error among its findings.
        Err(_) if name == "doctor" => return Ok((matches, Settings::default())),
        Err(error) => {
            let output = matches.get_one::<Output>("output").copied().unwrap_or_default();
            return Err(ParseError::File(
                Failure::usage(error.to_string()).hint(error.hint),
                output,
            ));
        }
    };
    let command = command.mut_subcommand(name, |agent| layer.apply_defaults(agent));
    let matches = command.try_get_matches_from(arguments)?;
    let settings = matches
        .subcommand()
        .map(|(_, sub_matches)| Settings::resolve(&agent, sub_matches, &layer))
        .unwrap_or_default();
    Ok((matches, settings))
}

/// Returns the first error in the settings file at `path`, or in the default file.
pub fn file_error(path: Option<&Path>) -> Option<ConfigError> {
    Layer::read(&agent::Args::augment_args(Command::new("agent")), path).err()
}

/// Parses this agent process's command line again, with the current contents of its settings file.
pub fn reload(command: fn() -> Command) -> Result<(agent::Args, Settings), Failure> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let (matches, settings) = parse(command, &arguments).map_err(|cause| match cause {
        ParseError::Args(error) => Failure::usage(error.to_string()),
        ParseError::File(failure, _) => failure,
    })?;
    let (_, sub_matches) = matches.subcommand().unwrap_or(("", &matches));
    let args = agent::Args::from_arg_matches(sub_matches);
    Ok((args.map_err(|error| Failure::usage(error.to_string()))?, settings))
}

/// Prints the settings, followed by the reason why the agent would not start, if any.
///
/// # Errors
/// Exit code 2, with the error that `cairn agent` would report.
pub fn run(args: agent::Args, settings: &Settings, format: Format) -> Result<Exit, Failure> {
    let checked = runtime()?.block_on(dry_run::run(args, settings));
    let checked = checked.map_err(|failure| Failure { exit: Exit::Usage, ..failure });
    match format {
        Format::Json => {
            let error = checked.as_ref().err().map(Failure::to_json);
            let error: Option<Value> = error.and_then(|text| serde_json::from_str(&text).ok());
            output::json(&Document {
                settings,
                error: error.and_then(|mut document| document.get_mut("error").map(Value::take)),
            })?;
            Ok(checked.err().map_or(Exit::Ok, |failure| failure.exit))
        }
        Format::Table => {
            output::line(&table(settings));
            checked.map(|_| Exit::Ok)
        }
    }
}

#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    settings: &'a Settings,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<Value>,
}

fn table(settings: &Settings) -> String {
    let file = settings.file.as_ref().map(|path| path.display().to_string()).unwrap_or_default();
    let rows: Vec<Vec<String>> = settings
        .settings
        .iter()
        .map(|setting| {
            let value = match setting.values.is_empty() {
                true => "-".to_owned(),
                false => setting.values.join(","),
            };
            vec![setting.key.clone(), value, setting.source(&file)]
        })
        .collect();
    output::table(&["SETTING", "VALUE", "FROM"], &rows)
}
