//! The settings of `cairn agent`: flag > variable > file > default.
//!
//! The clap definition is the single list of settings. Each has a flag and an environment variable there, and
//! its file key is the variable's name in lowercase without the prefix: `--seed`, `CAIRN_SEEDS`, `seeds`.
//! File values become the flags' defaults for the final parse, so every value passes through the same parser
//! regardless of its source.

mod file;
mod resolved;

use std::path::{Path, PathBuf};

use cairn_types::suggest;
use clap::{Arg, ArgAction, Command};
use toml::de::DeValue;

pub use self::resolved::{Origin, Setting, Settings};

/// The default settings file, read if it exists.
pub const FILE: &str = "/etc/cairn/cairn.toml";

/// Prefixes of the environment variables that are settings.
const PREFIXES: [&str; 2] = ["CAIRN_", "RUST_"];
/// The variable that selects the settings file, and therefore has no key in it.
const CONFIG_VARIABLE: &str = "CAIRN_CONFIG";

/// The settings file cannot be used. Nothing was started.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {reason}", path.display(), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct ConfigError {
    pub path: PathBuf,
    /// One-based line of the error, if known.
    pub line: Option<usize>,
    /// The error message. Never contains a secret's value.
    pub reason: String,
    pub hint: String,
}

/// The validated values of a settings file.
#[derive(Debug, Default)]
pub struct Layer {
    path: Option<PathBuf>,
    values: Vec<FileValue>,
}

#[derive(Debug)]
struct FileValue {
    id: String,
    line: usize,
    values: Vec<String>,
}

impl Layer {
    /// Reads the file `explicit`, or else [`FILE`] if it exists. `agent` defines the settings.
    ///
    /// # Errors
    /// Returns the first error in line order.
    pub fn read(agent: &Command, explicit: Option<&Path>) -> Result<Layer, ConfigError> {
        let path = match explicit {
            Some(path) => path,
            None if Path::new(FILE).exists() => Path::new(FILE),
            None => return Ok(Layer::default()),
        };
        let text = file::read(path)?;
        let mut values = Vec::new();
        for entry in &file::entries(&text, path)? {
            let failed = |reason: String, hint: String| ConfigError {
                path: path.to_owned(),
                line: Some(entry.line),
                reason,
                hint,
            };
            let known = || settings(agent);
            let Some(arg) = known().find(|arg| key(arg).as_deref() == Some(&entry.key)) else {
                let keys: Vec<String> = known().filter_map(key).collect();
                let hint = suggest::hint(&entry.key, keys.iter().map(String::as_str));
                return Err(failed(format!("there is no setting `{}`", entry.key), hint));
            };
            if is_secret(arg) {
                return Err(failed(
                    format!("`{}` is a secret and is not allowed in this file", entry.key),
                    format!(
                        "write {}_file = \"FILE\", a file that only the agent can read",
                        entry.key
                    ),
                ));
            }
            let texts = arg_values(arg, &entry.value).map_err(|expected| {
                let found = entry.value.type_str();
                failed(format!("`{}` is of type {found}", entry.key), format!("write {expected}"))
            })?;
            validate(agent, arg, &texts)
                .map_err(|(reason, hint)| failed(format!("`{}`: {reason}", entry.key), hint))?;
            values.push(FileValue {
                id: arg.get_id().to_string(),
                line: entry.line,
                values: texts,
            });
        }
        Ok(Layer { path: Some(path.to_owned()), values })
    }

    /// Returns `agent` with the file's values as defaults.
    #[must_use]
    pub fn apply_defaults(&self, agent: Command) -> Command {
        self.values.iter().fold(agent, |agent, value| {
            agent.mut_arg(&value.id, |arg| arg.default_values(value.values.clone()))
        })
    }

    fn line_of(&self, id: &str) -> Option<usize> {
        self.values.iter().find(|value| value.id == id).map(|value| value.line)
    }
}

/// The arguments of `agent` that are settings.
pub(crate) fn settings(agent: &Command) -> impl Iterator<Item = &Arg> {
    agent.get_arguments().filter(|arg| key(arg).is_some())
}

/// The key of a setting in the file; `None` for an argument that is not a setting.
pub(crate) fn key(arg: &Arg) -> Option<String> {
    let variable = arg.get_env()?.to_str().filter(|variable| *variable != CONFIG_VARIABLE)?;
    PREFIXES.iter().find_map(|prefix| variable.strip_prefix(prefix)).map(str::to_lowercase)
}

/// Whether a setting is a secret, which is the case if the help hides its variable's value.
pub(crate) fn is_secret(arg: &Arg) -> bool {
    arg.is_hide_env_values_set()
}

/// Whether a setting is `[KEY.NAME]` tables in the file, and JSON in its flag and variable.
fn is_tables(arg: &Arg) -> bool {
    arg.get_value_names().is_some_and(|names| names.iter().any(|name| name.as_str() == "TABLES"))
}

fn is_list(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

fn is_switch(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::SetTrue)
}

/// Converts a TOML value to command-line values. The error describes the expected type.
fn arg_values(arg: &Arg, value: &DeValue<'_>) -> Result<Vec<String>, &'static str> {
    let scalar = |value: &DeValue<'_>| match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.to_string()),
        _ => None,
    };
    if is_tables(arg) {
        let json = file::to_json(value).map(|json| vec![json.to_string()]);
        return json.ok_or("only strings and finite numbers in its tables");
    }
    if is_switch(arg) {
        return value.as_bool().map(|on| vec![on.to_string()]).ok_or("true or false");
    }
    match value {
        DeValue::Array(values) if is_list(arg) => {
            let texts: Option<Vec<String>> =
                values.iter().map(|value| scalar(value.get_ref())).collect();
            texts.ok_or("a list of strings: [\"…\", \"…\"]")
        }
        value if is_list(arg) => {
            scalar(value).map(|text| vec![text]).ok_or("a list: [\"…\", \"…\"]")
        }
        value => scalar(value).map(|text| vec![text]).ok_or("a quoted string: \"…\""),
    }
}

/// Validates the values with the flag's own parser. The error is a reason and a hint.
fn validate(agent: &Command, arg: &Arg, texts: &[String]) -> Result<(), (String, String)> {
    let Some(flag) = arg.get_long().filter(|_| !is_switch(arg)) else { return Ok(()) };
    // Parse in isolation, so that an error in the environment or another flag is not blamed on this line.
    let isolated = agent.clone().no_binary_name(true).mut_args(|arg| arg.env(None).required(false));
    let args = texts.iter().map(|text| format!("--{flag}={text}"));
    let Err(error) = isolated.try_get_matches_from(args) else { return Ok(()) };
    let reason = match std::error::Error::source(&error) {
        Some(cause) => format!("{:?}: {cause}", texts.join(", ")),
        None => "this value is not accepted".to_owned(),
    };
    Err((reason, format!("`cairn agent --help` describes it at --{flag}")))
}
