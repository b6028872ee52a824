//! `cairn config`: shows the agent's effective configuration and the source of each value.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use clap::{ArgMatches, Args as _, Command, FromArgMatches as _};
use serde::Serialize;
use serde_json::Value;

use super::agent;
use crate::output::{self, Format, Output};
use crate::serving::settings::{ConfigError, Layer, Settings};

/// Shown before the usage.
pub const EXAMPLES: &str = "Examples:
  cairn config                             # list every setting with its value and source
  cairn config && systemctl restart cairn  # validate first: an invalid setting exits with 2";

/// Why the settings cannot be had.
pub enum Refused {
    /// The command line, or a variable.
    Line(clap::Error),
    /// The settings file, and how the command line wants errors.
    File(Failure, Output),
}

impl From<clap::Error> for Refused {
    fn from(error: clap::Error) -> Refused {
        Refused::Line(error)
    }
}

/// Reads the command line that `command` defines; for verbs with an agent's settings, with the settings file beneath it.
///
/// # Errors
/// The first mistake.
pub fn parse(
    command: fn() -> Command,
    arguments: &[OsString],
) -> Result<(ArgMatches, Settings), Refused> {
    let matches = command().try_get_matches_from(arguments)?;
    let Some((verb @ ("agent" | "config" | "doctor"), given)) = matches.subcommand() else {
        return Ok((matches, Settings::default()));
    };
    let command = command();
    // Its arguments are the settings; a verb may have more of its own.
    let Some(agent) = command.find_subcommand("agent").cloned() else {
        return Ok((matches, Settings::default()));
    };
    let named = given.get_one::<PathBuf>("config").map(PathBuf::as_path);
    let layer = match Layer::read(&agent, named) {
        Ok(layer) => layer,
        // Tells it itself, beside everything else.
        Err(_) if verb == "doctor" => return Ok((matches, Settings::default())),
        Err(error) => {
            let output = matches.get_one::<Output>("output").copied().unwrap_or_default();
            return Err(Refused::File(Failure::usage(error.to_string()).hint(error.hint), output));
        }
    };
    let command = command.mut_subcommand(verb, |agent| layer.beneath(agent));
    let matches = command.try_get_matches_from(arguments)?;
    let settings = matches
        .subcommand()
        .map(|(_, given)| Settings::of(&agent, given, &layer))
        .unwrap_or_default();
    Ok((matches, settings))
}

/// What is wrong with a settings file: the named one, else the one that every agent reads.
pub fn mistake(named: Option<&Path>) -> Option<ConfigError> {
    Layer::read(&agent::Args::augment_args(Command::new("agent")), named).err()
}

/// The settings of this process, an agent, with what its file says by now.
///
/// # Errors
/// The first mistake.
pub fn again(command: fn() -> Command) -> Result<(agent::Args, Settings), Failure> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let (matches, settings) = parse(command, &arguments).map_err(|refused| match refused {
        Refused::Line(error) => Failure::usage(error.to_string()),
        Refused::File(failure, _) => failure,
    })?;
    let (_, given) = matches.subcommand().unwrap_or(("", &matches));
    let args = agent::Args::from_arg_matches(given);
    Ok((args.map_err(|error| Failure::usage(error.to_string()))?, settings))
}

/// Prints the settings, then whatever an agent would say against them.
///
/// # Errors
/// Exit code 2 with the agent's own error.
pub fn run(args: &agent::Args, settings: &Settings, format: Format) -> Result<Exit, Failure> {
    let checked = agent::check(args, settings);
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
            vec![setting.key.clone(), value, setting.said_by(&file)]
        })
        .collect();
    output::table(&["SETTING", "VALUE", "FROM"], &rows)
}
