//! `cairn init`: creates a starter rule set.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cairn_ruleset::import;
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use super::import::write;
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn init my-game  # create a directory with a spawn rate, a loot table, a timer and tests
  cairn init          # use the current directory, which must be empty";

const FILES: [(&str, &str); 4] = [
    ("game.rules.hcl", include_str!("init/game.rules.hcl")),
    ("spawns.rules.hcl", include_str!("init/spawns.rules.hcl")),
    ("loot.rules.hcl", include_str!("init/loot.rules.hcl")),
    ("game.test.hcl", include_str!("init/game.test.hcl")),
];
/// What the rule set is called in [`FILES`].
const NAME: &str = "my_game";

/// Create a starter rule set
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// New or empty directory; the rule set is named after it
    #[arg(default_value = ".")]
    folder: PathBuf,
}

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    folder: String,
    files: [&'a str; FILES.len()],
}

/// Writes all files or none, and never over others.
///
/// # Errors
/// Exit code 7 when the folder holds something, 2 when it cannot be read, 1 when the disk refuses.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let folder = &args.folder;
    check_empty(folder)?;
    // `.` has a name, too.
    let whole = fs::canonicalize(folder).unwrap_or_else(|_| folder.clone());
    let name = import::word(&whole.file_name().unwrap_or_default().to_string_lossy());
    let sources =
        FILES.map(|(file, text)| Source { name: file.to_owned(), text: text.replace(NAME, &name) });
    write::files(folder, &sources, false)?;

    let files = FILES.map(|(file, _)| file);
    let mut shown = folder.display().to_string();
    match format {
        Format::Json => output::json(&Document { ruleset: &name, folder: shown, files })?,
        Format::Table => {
            output::line(&format!("rule set `{name}` in {shown}: {}", files.join(", ")));
            if shown.contains(' ') {
                shown = format!("{shown:?}");
            }
            output::line(&format!("next:\n  cairn test {shown}\n  cairn dev {shown}"));
        }
    }
    Ok(Exit::Ok)
}

/// Hidden files are no hindrance: a new repository has some.
fn check_empty(folder: &Path) -> Result<(), Failure> {
    let unreadable = |error| Failure::usage(format!("cannot read {}: {error}", folder.display()));
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(unreadable)?,
    };
    for entry in entries {
        let name = entry.map_err(unreadable)?.file_name();
        if !name.as_encoded_bytes().starts_with(b".") {
            let message = format!("{} already contains {}", folder.display(), name.display());
            return Err(Failure::new(Exit::Conflict, message)
                .hint("nothing was written; name a new folder: `cairn init my-game`"));
        }
    }
    Ok(())
}
