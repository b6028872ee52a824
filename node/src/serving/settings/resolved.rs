//! The effective value and the source of every setting.

use std::path::PathBuf;

use cairn_merkle::Digest;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use serde::Serialize;

use super::{Layer, is_secret, is_switch, is_tables, key, settings};

/// The source of a value, in ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    Default,
    File,
    /// An environment variable.
    Variable,
    Flag,
}

#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    /// Key in the settings file.
    pub key: String,
    /// Command-line flag, such as `--state`.
    pub flag: String,
    /// Environment variable, such as `CAIRN_STATE`.
    pub variable: String,
    /// The effective value: several for a list, empty if unset. Secrets are masked.
    pub values: Vec<String>,
    pub origin: Origin,
    /// Line in the settings file, if the value came from there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// Identifies the contents of tables, of which `values` has only the names.
    #[serde(skip)]
    tables: Option<Digest>,
}

/// All settings, in the order of the help.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Settings {
    /// The file that was read.
    pub file: Option<PathBuf>,
    pub settings: Vec<Setting>,
}

const MASK: &str = "********";

impl Settings {
    /// Resolves each setting of `agent` from `matches`, which were parsed with `layer` as defaults.
    pub fn resolve(agent: &Command, matches: &ArgMatches, layer: &Layer) -> Settings {
        let setting = |arg: &Arg| {
            let id = arg.get_id().as_str();
            let line = layer.line_of(id);
            let origin = match matches.value_source(id) {
                Some(ValueSource::CommandLine) => Origin::Flag,
                Some(ValueSource::EnvVariable) => Origin::Variable,
                _ if line.is_some() => Origin::File,
                _ => Origin::Default,
            };
            let raw = matches.get_raw(id).into_iter().flatten();
            let values = raw.map(|value| match () {
                () if is_secret(arg) => MASK.to_owned(),
                // Normalize booleans, which have many spellings in environment variables.
                () if is_switch(arg) => matches.get_flag(id).to_string(),
                () => value.to_string_lossy().into_owned(),
            });
            let values: Vec<String> = values.collect();
            let tables = is_tables(arg).then(|| values.concat());
            Setting {
                key: key(arg).unwrap_or_default(),
                flag: arg.get_long().map(|flag| format!("--{flag}")).unwrap_or_default(),
                variable: arg.get_env().unwrap_or_default().to_string_lossy().into_owned(),
                values: tables.as_deref().map_or(values, cairn_outbound::settings::names),
                tables: tables.map(|json| Digest::of(json.as_bytes())),
                origin,
                line: line.filter(|_| origin == Origin::File),
            }
        };
        Settings { file: layer.path.clone(), settings: settings(agent).map(setting).collect() }
    }

    /// Returns the setting if it was explicitly set to a value other than empty or `false`.
    pub fn explicit(&self, key: &str) -> Option<&Setting> {
        let setting = self.settings.iter().find(|setting| setting.key == key)?;
        let is_unset = |value: &String| ["", "false"].contains(&value.as_str());
        (setting.origin > Origin::Default && !setting.values.iter().all(is_unset))
            .then_some(setting)
    }

    /// Returns the keys whose values differ from `before`.
    pub fn changed(&self, before: &Settings) -> Vec<&str> {
        let pairs = self.settings.iter().zip(&before.settings);
        pairs
            .filter(|(new, old)| new.values != old.values || new.tables != old.tables)
            .map(|(new, _)| &*new.key)
            .collect()
    }
}

impl Setting {
    /// Returns the flag, variable or key, depending on the value's source.
    pub fn name_at_origin(&self) -> &str {
        match self.origin {
            Origin::Flag | Origin::Default => &self.flag,
            Origin::Variable => &self.variable,
            Origin::File => &self.key,
        }
    }

    /// Formats the value's source: `--state`, `CAIRN_STATE`, `FILE:LINE` or `default`.
    pub fn source(&self, file: &str) -> String {
        match (self.origin, self.line) {
            (Origin::Default, _) => "default".to_owned(),
            (Origin::File, Some(line)) => format!("{file}:{line}"),
            _ => self.name_at_origin().to_owned(),
        }
    }
}
