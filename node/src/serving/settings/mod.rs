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

/// Read when it exists and nobody names another.
pub const FILE: &str = "/etc/cairn/cairn.toml";

/// First words of variables that are settings.
const PREFIXES: [&str; 2] = ["CAIRN_", "RUST_"];
/// Names the file, so it is no setting in it.
const NAMES_THE_FILE: &str = "CAIRN_CONFIG";

/// The settings file cannot be used. Nothing was started.
#[derive(Debug, thiserror::Error)]
#[error("{}{}: {reason}", path.display(), line.map(|line| format!(":{line}")).unwrap_or_default())]
pub struct ConfigError {
    /// The file.
    pub path: PathBuf,
    /// The line, from 1, when one is at fault.
    pub line: Option<usize>,
    /// What is wrong with it, never with a secret's value.
    pub reason: String,
    /// What to do about it.
    pub hint: String,
}

/// What a settings file says, each value accepted by the setting that it is for.
#[derive(Debug, Default)]
pub struct Layer {
    path: Option<PathBuf>,
    values: Vec<Given>,
}

/// One setting in the file.
#[derive(Debug)]
struct Given {
    /// The argument's id.
    id: String,
    line: usize,
    values: Vec<String>,
}

impl Layer {
    /// Reads the file that is named, or [`FILE`] when that exists. `agent` defines the settings.
    ///
    /// # Errors
    /// The first thing that is wrong, by line.
    pub fn read(agent: &Command, named: Option<&Path>) -> Result<Layer, ConfigError> {
        let path = match named {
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
            if secret(arg) {
                return Err(failed(
                    format!("`{}` is a secret and is not allowed in this file", entry.key),
                    format!(
                        "write {}_file = \"FILE\", a file that only the agent can read",
                        entry.key
                    ),
                ));
            }
            let texts = texts(arg, &entry.value).map_err(|expected| {
                let found = entry.value.type_str();
                failed(format!("`{}` is of type {found}", entry.key), format!("write {expected}"))
            })?;
            accepted(agent, arg, &texts)
                .map_err(|(reason, hint)| failed(format!("`{}`: {reason}", entry.key), hint))?;
            values.push(Given { id: arg.get_id().to_string(), line: entry.line, values: texts });
        }
        Ok(Layer { path: Some(path.to_owned()), values })
    }

    /// `agent` with the file's values as defaults.
    #[must_use]
    pub fn beneath(&self, agent: Command) -> Command {
        self.values.iter().fold(agent, |agent, given| {
            agent.mut_arg(&given.id, |arg| arg.default_values(given.values.clone()))
        })
    }

    fn line_of(&self, id: &str) -> Option<usize> {
        self.values.iter().find(|given| given.id == id).map(|given| given.line)
    }
}

/// The arguments of `agent` that are settings.
pub(crate) fn settings(agent: &Command) -> impl Iterator<Item = &Arg> {
    agent.get_arguments().filter(|arg| key(arg).is_some())
}

/// The key of a setting in the file; `None` for an argument that is not a setting.
pub(crate) fn key(arg: &Arg) -> Option<String> {
    let variable = arg.get_env()?.to_str().filter(|variable| *variable != NAMES_THE_FILE)?;
    PREFIXES.iter().find_map(|prefix| variable.strip_prefix(prefix)).map(str::to_lowercase)
}

/// Whether a setting is a secret, which is the case if the help hides its variable's value.
pub(crate) fn secret(arg: &Arg) -> bool {
    arg.is_hide_env_values_set()
}

fn is_list(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

fn is_switch(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::SetTrue)
}

/// The value as the command line would say it, or what was expected.
fn texts(arg: &Arg, value: &DeValue<'_>) -> Result<Vec<String>, &'static str> {
    let one = |value: &DeValue<'_>| match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(number.to_string()),
        _ => None,
    };
    if is_switch(arg) {
        return value.as_bool().map(|on| vec![on.to_string()]).ok_or("true or false");
    }
    match value {
        DeValue::Array(values) if is_list(arg) => {
            let texts: Option<Vec<String>> =
                values.iter().map(|value| one(value.get_ref())).collect();
            texts.ok_or("a list of strings: [\"…\", \"…\"]")
        }
        value if is_list(arg) => one(value).map(|text| vec![text]).ok_or("a list: [\"…\", \"…\"]"),
        value => one(value).map(|text| vec![text]).ok_or("a quoted string: \"…\""),
    }
}

/// Whether the flag's own parser takes the values; else why not, and what to do.
fn accepted(agent: &Command, arg: &Arg, texts: &[String]) -> Result<(), (String, String)> {
    let Some(flag) = arg.get_long().filter(|_| !is_switch(arg)) else { return Ok(()) };
    // Alone: a mistake in the environment or another flag is not this line's.
    let alone = agent.clone().no_binary_name(true).mut_args(|arg| arg.env(None).required(false));
    let words = texts.iter().map(|text| format!("--{flag}={text}"));
    let Err(error) = alone.try_get_matches_from(words) else { return Ok(()) };
    let reason = match std::error::Error::source(&error) {
        Some(cause) => format!("{:?}: {cause}", texts.join(", ")),
        None => "this value is not accepted".to_owned(),
    };
    Err((reason, format!("`cairn agent --help` describes it at --{flag}")))
}
