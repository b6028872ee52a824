//! `cairn init`: creates a starter rule set, or one for existing files.

mod files;
mod table;

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_ruleset::content::TableDef;
use cairn_ruleset::data::TableSpec;
use cairn_ruleset::import;
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::shell_word;
use serde::Serialize;

use super::import::write;

const EXAMPLES: &str = "Examples:
  cairn init my-game                      # create a spawn rate, a loot table, a timer and tests
  cairn init                              # use the current directory, which must be empty
  cairn init lobby --files config         # distribute an existing folder, which stays unchanged
  cairn init my-game --table weapons.csv  # declare a data table for an existing sheet";

const FILES: [(&str, &str); 4] = [
    ("game.rules.hcl", include_str!("init/game.rules.hcl")),
    ("spawns.rules.hcl", include_str!("init/spawns.rules.hcl")),
    ("loot.rules.hcl", include_str!("init/loot.rules.hcl")),
    ("game.test.hcl", include_str!("init/game.test.hcl")),
];
/// Placeholder for the rule set's name in [`FILES`].
const NAME: &str = "my_game";

/// Create a starter rule set, or one for an existing folder or table
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of the rule set, which is named after it; new or empty, except with --files or --table
    #[arg(default_value = ".")]
    folder: PathBuf,
    /// Bundle this folder's files unchanged, instead of writing starter rules
    #[arg(long, value_name = "DIR", conflicts_with = "table")]
    files: Option<PathBuf>,
    /// Generate a data table declaration for this CSV, TSV, XLSX, ODS, JSON or YAML file; repeat it for one table from several files
    #[arg(long, value_name = "FILE")]
    table: Vec<PathBuf>,
    /// Sheet of the workbook given to --table
    #[arg(long, value_name = "NAME", requires = "table")]
    sheet: Option<String>,
    /// Encoding of the text given to --table, if it is not Unicode: gbk, shift_jis, windows-1251
    #[arg(long, value_name = "NAME", requires = "table")]
    encoding: Option<String>,
    /// Key that holds the records in the JSON or YAML given to --table; repeat it for a path
    #[arg(long, value_name = "KEY", requires = "table")]
    records: Vec<String>,
}

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    folder: String,
    files: Vec<&'a str>,
}

/// Runs `cairn init`. Writes all files or none, and never overwrites.
///
/// # Errors
/// Exit code 7 if the folder is not empty, 2 if it is unreadable, 1 for write errors.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let folder = &args.folder;
    if !args.table.is_empty() {
        let mut spec = TableSpec::new(TableDef::new("", Vec::new(), 0), "");
        (spec.sheet, spec.encoding) = (args.sheet.clone(), args.encoding.clone());
        spec.records.clone_from(&args.records);
        return table::run(folder, &args.table, spec, format);
    }
    // Canonicalize, so that `.` yields a name.
    let canonical = fs::canonicalize(folder).unwrap_or_else(|_| folder.clone());
    let name = import::word(&canonical.file_name().unwrap_or_default().to_string_lossy());
    let path_arg = quoted(folder);
    let mut excluded = cairn_sources::Secrets::default();
    let (sources, next) = match &args.files {
        Some(content_dir) => {
            let source;
            (source, excluded) = files::source(folder, &name, content_dir)?;
            (vec![source], files::next_steps(&name, &path_arg))
        }
        None => {
            check_empty(folder)?;
            let source = |(file, text): (&str, &str)| Source {
                name: file.to_owned(),
                text: text.replace(NAME, &name),
            };
            (
                FILES.map(source).into(),
                format!("cairn test {path_arg}\n  {}", watch_command(&name, &path_arg)),
            )
        }
    };
    write::files(folder, &sources, false)?;
    if !excluded.is_empty() {
        output::note(&format!(
            "excluded {excluded}, because every client of a channel can read its files\n  \
             hint: servers will not get them; move a file that is not secret from `exclude` to `unchecked`"
        ));
    }

    let files: Vec<&str> = sources.iter().map(|source| source.name.as_str()).collect();
    let folder = folder.display().to_string();
    match format {
        Format::Json => output::json(&Document { ruleset: &name, folder, files })?,
        Format::Table => {
            output::line(&format!("rule set `{name}` in {folder}: {}", files.join(", ")));
            output::line(&format!("next:\n  {next}"));
        }
    }
    Ok(Exit::Ok)
}

/// Returns this platform's command for rebuilding on every edit.
fn watch_command(name: &str, folder: &str) -> String {
    match cfg!(windows) {
        true => format!("cairn build {folder} --watch --out {name}.bundle"),
        false => format!("cairn dev {folder}"),
    }
}

/// Quotes a path for a printed command.
fn quoted(path: &Path) -> String {
    let path_arg = cairn_platform::with_slashes(path);
    match shell_word(&path_arg) {
        // `cmd.exe` knows only double quotes, which no Windows path contains.
        word if cfg!(windows) && word != path_arg => format!("\"{path_arg}\""),
        word => word.into_owned(),
    }
}

/// Fails if the folder is not empty. Ignores hidden files, because a new repository has some.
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
            let hint = match cairn_sources::read(folder) {
                Ok(_) => format!("it is a rule set already: `cairn test {}`", quoted(folder)),
                Err(_) => "name a new or empty folder".to_owned(),
            };
            return Err(
                Failure::new(Exit::Conflict, message).hint(format!("nothing was written; {hint}"))
            );
        }
    }
    Ok(())
}
