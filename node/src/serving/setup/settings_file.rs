//! Adds settings to `cairn.toml`. Only [`SettingsFile::replace`] changes a line that it has.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cairn_types::failure::Failure;
use cairn_types::suggest;
use clap::{ArgAction, Args as _, Command, FromArgMatches as _};
use toml::de::DeTable;

use super::{conflict, files};
use crate::serving::agent;
use crate::serving::settings::{self, Layer, Origin, Settings};

pub(super) struct SettingsFile {
    pub(super) path: PathBuf,
    /// The text on disk.
    original: Option<String>,
    /// `original`, with its replaced values.
    kept: String,
    /// The lines to add.
    added: String,
    /// The values of both, by key.
    values: BTreeMap<String, Vec<String>>,
}

impl SettingsFile {
    /// Reads the file, which need not exist.
    pub(super) fn open(path: &Path) -> Result<SettingsFile, Failure> {
        let original = files::read_text(path)?;
        let mut values = BTreeMap::new();
        if original.is_some() {
            let layer = Layer::read(&command(), Some(path))
                .map_err(|error| Failure::usage(error.to_string()).hint(error.hint))?;
            let all = parse(&layer)?.1.settings.into_iter();
            let in_file = all.filter(|setting| setting.origin == Origin::File);
            values.extend(in_file.map(|setting| (setting.key, setting.values)));
        }
        let kept = cairn_types::text::without_bom(original.as_deref().unwrap_or_default()).into();
        Ok(SettingsFile { path: path.to_owned(), original, kept, added: String::new(), values })
    }

    pub(super) fn values(&self, key: &str) -> &[String] {
        self.values.get(key).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns a setting with one value, if it is set and valid.
    pub(super) fn value<T: std::str::FromStr>(&self, key: &str) -> Option<T> {
        self.values(key).first()?.parse().ok()
    }

    pub(super) fn added_lines(&self) -> Vec<String> {
        self.added.lines().map(str::to_owned).collect()
    }

    pub(super) fn is_controller(&self) -> bool {
        self.value::<bool>("embedded") == Some(true) || !self.values("etcd_endpoints").is_empty()
    }

    /// Adds a setting, unless it has a value.
    pub(super) fn default_to(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        if self.values.contains_key(key) { Ok(()) } else { self.require(key, value) }
    }

    /// Adds a setting, written like its environment variable. An empty value adds nothing.
    ///
    /// # Errors
    /// Exit code 7 if the setting has another value.
    pub(super) fn require(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        if value.is_empty() {
            return Ok(());
        }
        let (values, toml) = typed(key, value)?;
        match self.values.get(key) {
            Some(existing) if *existing == values => {}
            Some(existing) => {
                let (path, existing) = (self.path.display(), existing.join(","));
                return Err(conflict(format!(
                    "{path} sets `{key}` to `{existing}`, not `{value}`"
                ))
                .hint("existing settings are never changed: edit or remove that line"));
            }
            None => {
                self.added.push_str(&format!("{key} = {toml}\n"));
                self.values.insert(key.to_owned(), values);
            }
        }
        Ok(())
    }

    /// Changes the value of a setting that the file on disk has.
    pub(super) fn replace(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        let (values, toml) = typed(key, value)?;
        let table = DeTable::parse(&self.kept).ok();
        let span = table.and_then(|table| Some(table.get_ref().get(key)?.span()));
        let missing = || Failure::internal(format!("{} has no `{key}`", self.path.display()));
        self.kept.replace_range(span.ok_or_else(missing)?, &toml);
        self.values.insert(key.to_owned(), values);
        Ok(())
    }

    /// Parses the future file as the agent will.
    pub(super) fn parse(&self) -> Result<(agent::Args, Settings), Failure> {
        let file = files::temporary(self.text().as_bytes())?;
        let layer = Layer::read(&command(), Some(file.path()))
            .map_err(|error| Failure::usage(error.reason).hint(error.hint))?;
        let (args, mut settings) = parse(&layer)?;
        settings.file = Some(self.path.clone());
        Ok((args, settings))
    }

    /// Writes the file, which keeps its owner and mode.
    pub(super) fn save(&self) -> Result<(), Failure> {
        let original = self.original.as_deref().unwrap_or_default();
        if self.added.is_empty() && original.ends_with(&self.kept) {
            return Ok(());
        }
        if files::read_text(&self.path)? != self.original {
            let message = format!("{} was changed by another process", self.path.display());
            return Err(conflict(message).hint("repeat the command"));
        }
        let access = files::Access::of(&self.path).unwrap_or(files::PUBLIC);
        files::replace(&self.path, self.text().as_bytes(), access)
    }

    fn text(&self) -> String {
        merge(&self.kept, &self.added)
    }
}

fn command() -> Command {
    agent::Args::augment_args(Command::new("agent"))
}

/// Ignores this process's environment, which the service will not have.
fn parse(layer: &Layer) -> Result<(agent::Args, Settings), Failure> {
    let failed = |error: clap::Error| Failure::usage(error.to_string());
    let isolated = layer.apply_defaults(command()).mut_args(|arg| arg.env(None));
    let matches = isolated.try_get_matches_from(["agent"]).map_err(failed)?;
    let args = agent::Args::from_arg_matches(&matches).map_err(failed)?;
    Ok((args, Settings::resolve(&command(), &matches, layer)))
}

/// Returns a setting's values and their TOML. Paths become absolute, because the service runs elsewhere.
fn typed(key: &str, value: &str) -> Result<(Vec<String>, String), Failure> {
    let agent = command();
    let known = || settings::settings(&agent);
    let Some(arg) = known().find(|arg| settings::key(arg).as_deref() == Some(key)) else {
        let keys: Vec<String> = known().filter_map(settings::key).collect();
        return Err(Failure::usage(format!("there is no setting `{key}`"))
            .hint(suggest::hint(key, keys.iter().map(String::as_str))));
    };
    let values = match arg.get_value_delimiter() {
        Some(delimiter) => value.split(delimiter).map(str::to_owned).collect(),
        None if arg.get_value_parser().type_id() == std::any::TypeId::of::<PathBuf>() => {
            let path = std::path::absolute(value).unwrap_or_else(|_| value.into());
            vec![path.components().as_path().display().to_string()]
        }
        None => vec![value.to_owned()],
    };
    // JSON's strings and arrays are valid TOML.
    let toml = match arg.get_action() {
        ArgAction::SetTrue if value.parse::<bool>().is_ok() => value.to_owned(),
        ArgAction::Append => serde_json::json!(values).to_string(),
        _ => serde_json::json!(values.concat()).to_string(),
    };
    Ok((values, toml))
}

/// Appends the lines, or prepends them if they would otherwise become part of a table.
fn merge(original: &str, added: &str) -> String {
    if original.is_empty() || added.is_empty() {
        format!("{original}{added}")
    } else if original.lines().any(|line| line.trim_start().starts_with('[')) {
        format!("{added}\n{original}")
    } else {
        format!("{original}\n{added}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_lines_stay_outside_comments_and_tables() {
        assert_eq!(merge("# no newline", "a = 1\n"), "# no newline\na = 1\n");
        assert_eq!(merge("[gates.x]\r\n", "a = 1\n"), "a = 1\n\n[gates.x]\r\n");
    }

    #[test]
    fn a_replaced_value_leaves_the_rest_of_the_file() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("cairn.toml");
        let text = "\u{feff}# seeds = 1\r\nseeds = [\r\n  'a:1',\r\n] # old\r\nname = 'é'\r\n";
        std::fs::write(&path, text).unwrap();
        let mut file = SettingsFile::open(&path).unwrap();
        file.replace("seeds", "b:2").unwrap();
        file.save().unwrap();
        let expected = "# seeds = 1\r\nseeds = [\"b:2\"] # old\r\nname = 'é'\r\n";
        assert_eq!(std::fs::read_to_string(&path).unwrap(), expected);
    }

    #[test]
    fn values_have_the_type_of_their_setting_and_stay_text() {
        for (key, value, expected) in [
            ("no_games", "true", "true"),
            ("labels", "a,b", r#"["a","b"]"#),
            ("state", "/a/./b/", r#""/a/b""#),
            ("name", "a\"\nembedded = true", r#""a\"\nembedded = true""#),
        ] {
            assert_eq!(typed(key, value).unwrap().1, expected);
        }
    }
}
