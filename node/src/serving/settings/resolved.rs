//! The effective value and the source of every setting.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};
use serde::Serialize;

use super::{Layer, is_switch, key, secret, settings};

/// Who said a value; a later one wins over those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// Nobody.
    Default,
    /// The settings file.
    File,
    /// The environment.
    Variable,
    /// The command line.
    Flag,
}

/// One setting.
#[derive(Clone, Debug, Serialize)]
pub struct Setting {
    /// Its key in the file.
    pub key: String,
    /// Its flag, such as `--state`.
    pub flag: String,
    /// Its variable, such as `CAIRN_STATE`.
    pub variable: String,
    /// The value that counts, several for a list, none when it has none. Secrets are masked.
    pub values: Vec<String>,
    /// Who said it.
    pub origin: Origin,
    /// The line of the file, when that said it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
}

/// All settings, in the order of the help.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Settings {
    /// The file that was read.
    pub file: Option<PathBuf>,
    /// One after the other.
    pub settings: Vec<Setting>,
}

const MASK: &str = "********";

impl Settings {
    /// What `matches` of `agent` came to, with `layer` beneath it.
    pub fn of(agent: &Command, matches: &ArgMatches, layer: &Layer) -> Settings {
        let one = |arg: &Arg| {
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
                () if secret(arg) => MASK.to_owned(),
                // A variable has many words for yes and no.
                () if is_switch(arg) => matches.get_flag(id).to_string(),
                () => value.to_string_lossy().into_owned(),
            });
            Setting {
                key: key(arg).unwrap_or_default(),
                flag: arg.get_long().map(|flag| format!("--{flag}")).unwrap_or_default(),
                variable: arg.get_env().unwrap_or_default().to_string_lossy().into_owned(),
                values: values.collect(),
                origin,
                line: line.filter(|_| origin == Origin::File),
            }
        };
        Settings { file: layer.path.clone(), settings: settings(agent).map(one).collect() }
    }

    /// The setting with this key, if somebody gave it a value.
    pub fn said(&self, key: &str) -> Option<&Setting> {
        let setting = self.settings.iter().find(|setting| setting.key == key)?;
        let no = |value: &String| ["", "false"].contains(&value.as_str());
        (setting.origin > Origin::Default && !setting.values.iter().all(no)).then_some(setting)
    }

    /// Keys of the settings with another value than in `before`.
    pub fn changed(&self, before: &Settings) -> Vec<&str> {
        let pairs = self.settings.iter().zip(&before.settings);
        pairs.filter(|(now, then)| now.values != then.values).map(|(now, _)| &*now.key).collect()
    }
}

impl Setting {
    /// Its name where the value was said.
    pub fn name_at_origin(&self) -> &str {
        match self.origin {
            Origin::Flag | Origin::Default => &self.flag,
            Origin::Variable => &self.variable,
            Origin::File => &self.key,
        }
    }

    /// Who said the value, for people: `--state`, `CAIRN_STATE`, `FILE:LINE` or `default`.
    pub fn said_by(&self, file: &str) -> String {
        match (self.origin, self.line) {
            (Origin::Default, _) => "default".to_owned(),
            (Origin::File, Some(line)) => format!("{file}:{line}"),
            _ => self.name_at_origin().to_owned(),
        }
    }
}
