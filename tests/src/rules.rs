//! Copies of a rule set, for publishing versions that differ in one loot weight.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::fleet::{example, small_rules};

/// The loot table's file, and the text to replace.
const TABLE: (&str, &str) = ("bosses.rules.hcl", "{ weight = 400 }");
/// The only timer that fires every second.
const TIMER: (&str, &str) = ("zones/reef.rules.hcl", r#""1s""#);
/// The smallest rule set that has a weight to change.
const MINIMAL: &str = r#"
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}

trigger "kill" { fields = {} }

rule "reward" {
  on = kill
  emit "loot" { weight = 400 }
}
"#;

/// A folder of rules.
#[derive(Clone, Debug)]
pub struct Rules {
    folder: PathBuf,
}

impl Rules {
    /// Copies [`small_rules`] to `folder`.
    pub fn small(folder: PathBuf) -> Result<Rules> {
        copy(&small_rules(), folder)
    }

    /// Copies the example to `folder`, with its one-second timer slowed to an hour.
    pub fn idle(folder: PathBuf) -> Result<Rules> {
        let rules = copy(&example(), folder)?;
        rules.replace(TIMER, r#""1h""#)?;
        Ok(rules)
    }

    /// Writes a minimal rule set to `folder`, which publishes no event at any time of day.
    pub fn without_timers(folder: PathBuf) -> Result<Rules> {
        std::fs::create_dir(&folder)?;
        std::fs::write(folder.join(TABLE.0), MINIMAL)?;
        Ok(Rules { folder })
    }

    /// Removes the data table and the plain files, which releases before 0.5 cannot compile.
    pub fn without_content(self) -> Result<Rules> {
        std::fs::remove_file(self.folder.join("content.rules.hcl"))?;
        Ok(self)
    }

    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A copy with another weight in one table.
    pub fn with_weight(&self, weight: usize) -> Result<Rules> {
        let rules = copy(&self.folder, self.folder.with_extension(weight.to_string()))?;
        rules.replace(TABLE, &format!("{{ weight = {weight} }}"))?;
        Ok(rules)
    }

    /// Adds the field `luck` to the trigger `chest_open`, which breaks games that do not set it.
    pub fn add_chest_field(&self) -> Result<()> {
        let last = "opened_today = int(0, 1000)";
        self.replace(("treasure_hunt.rules.hcl", last), &format!("{last}\n    luck = int(0, 9)"))
    }

    /// Replaces the first `old` in a file. Fails if there is none.
    pub fn replace(&self, (file, old): (&str, &str), new: &str) -> Result<()> {
        let file = self.folder.join(file);
        let text = std::fs::read_to_string(&file)?;
        ensure!(text.contains(old), "{} no longer contains {old}", file.display());
        std::fs::write(&file, text.replacen(old, new, 1)).context("change the rules")
    }
}

fn copy(from: &Path, folder: PathBuf) -> Result<Rules> {
    let copied = std::process::Command::new("cp").arg("-r").arg(from).arg(&folder).status()?;
    ensure!(copied.success(), "copy {} to {}", from.display(), folder.display());
    Ok(Rules { folder })
}
