//! `cairn import`: converts other formats to rules.

mod archive;
mod folder;
mod sheet;
mod table;
pub(super) mod write;

use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_ruleset::import::{self, Fate, ImportError, Imported, Input, Item, Report, Target};
use cairn_ruleset::lang::{SUFFIX, Source};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::plural;
use serde::Serialize;

use folder::Game;

const EXAMPLES: &str = "Examples:
  # dry run: report what can be imported
  cairn import minecraft data/
  # write formatted and checked *.rules.hcl files
  cairn import minecraft pack.zip --out rules/
  # exit with 3 if anything is left out
  cairn import minecraft crypt.json --out rules/ --strict
  # import the drop lists of a Hytale asset pack
  cairn import hytale Server/Drops --out rules/
  # generate a draft mapping to review
  cairn import values game.yaml --suggest > map.yaml
  # import values with that mapping
  cairn import values game.yaml --mapping map.yaml --out rules/
  # import loot tables from a spreadsheet
  cairn import table loot.xlsx --out rules/";

const MINECRAFT_EXAMPLES: &str = "Examples:
  # dry run: report what can be imported
  cairn import minecraft data/
  # write formatted and checked *.rules.hcl files
  cairn import minecraft data/ --out rules/
  # import data packs and mods from archives
  cairn import minecraft pack.zip mod.jar --out rules/
  # import single tables, also into an existing rule set
  cairn import minecraft crypt.json mine.json --out rules/
  # exit with 3 if anything is left out
  cairn import minecraft data/ --out rules/ --strict
  # list every item with its location, as JSON
  cairn import minecraft data/ --all -o json";

const HYTALE_EXAMPLES: &str = "Examples:
  # dry run: report what can be imported
  cairn import hytale Server/Drops
  # import the drop lists of an asset pack or a mod
  cairn import hytale Assets.zip --out rules/";

const VALUES_EXAMPLES: &str = "Examples:
  # generate a draft mapping to review
  cairn import values game.yaml --suggest > map.yaml
  # dry run: report what can be imported
  cairn import values game.yaml --mapping map.yaml
  # write formatted and checked *.rules.hcl files
  cairn import values game.toml --mapping map.yaml --out rules/";

/// Maximum number of items per list in the text output. The JSON output lists all.
const LISTED_COUNT_MAX: usize = 200;

/// Import loot tables and values from other formats, and report what is unsupported
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    from: Importer,
}

#[derive(Debug, clap::Subcommand)]
enum Importer {
    /// Import Minecraft JSON loot tables: pools, rolls, weights, counts and conditions
    #[command(before_help = MINECRAFT_EXAMPLES)]
    Minecraft(MinecraftArgs),
    /// Import Hytale drop lists: nested containers, weights, chances and quantities
    #[command(before_help = HYTALE_EXAMPLES)]
    Hytale(HytaleArgs),
    /// Import drop lists, parameters, data tables and conditions from YAML, JSON, TOML, XML or INI with a mapping
    #[command(before_help = VALUES_EXAMPLES)]
    Values(ValuesArgs),
    /// Import loot tables from a spreadsheet; existing tables are updated in place
    #[command(before_help = table::EXAMPLES)]
    Table(table::Args),
}

#[derive(Debug, clap::Args)]
struct ValuesArgs {
    /// Input file: YAML, JSON, TOML, XML, INI or .properties, recognized by its content
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// File that maps input paths to loot tables, parameters, data tables and conditions
    #[arg(long, value_name = "FILE", required_unless_present = "suggest")]
    mapping: Option<PathBuf>,
    /// Print a draft mapping instead of importing; its types and ranges are guesses
    #[arg(long, conflicts_with_all = ["mapping", "out"])]
    suggest: bool,
    #[command(flatten)]
    dest: Destination,
}

#[derive(Debug, clap::Args)]
struct MinecraftArgs {
    /// Loot table files, directories or archives (.zip, .jar); table IDs come from the path below `data`
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    dest: Destination,
}

#[derive(Debug, clap::Args)]
struct HytaleArgs {
    /// Drop list files, directories or archives (.zip, .jar); a list's ID is its file name
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    dest: Destination,
}

/// The destination of an import.
#[derive(Debug, clap::Args)]
struct Destination {
    /// Output directory, which may already contain a rule set; omit it for a dry run
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Name of the rule set [default: that of the output directory, or imported]
    #[arg(long, value_name = "NAME")]
    ruleset: Option<String>,
    /// Name and version of the context that games supply [default: the rule set's name, version 1]
    #[arg(long, value_name = "NAME@VERSION")]
    context: Option<String>,
    /// Write nothing and exit with 3 if anything is left out
    #[arg(long, conflicts_with = "allow_changed_odds")]
    strict: bool,
    /// Import even if what is left out changes the odds
    #[arg(long)]
    allow_changed_odds: bool,
    /// Overwrite existing files
    #[arg(long)]
    force: bool,
    /// Also list the items that were imported unchanged
    #[arg(long)]
    all: bool,
}

impl Destination {
    /// Returns the target rule set and the existing sources in the output directory.
    fn target(&self) -> Result<(Target, Vec<Source>), Failure> {
        let found = match self.out.as_deref().filter(|out| out.is_dir()) {
            None => Vec::new(),
            Some(out) => table::existing_sources(out)?,
        };
        let existing = import::ruleset(&found);
        let ruleset = (self.ruleset.clone())
            .or(existing.map(|(name, _)| name))
            .unwrap_or_else(|| "imported".to_owned());
        let context = self.context.clone().unwrap_or_else(|| format!("{ruleset}@1"));
        Ok((Target { ruleset, context }, found))
    }
}

#[derive(Serialize)]
struct Document<'a> {
    /// The generated files, also in a dry run.
    files: Vec<&'a str>,
    written: bool,
    #[serde(flatten)]
    report: &'a Report,
}

#[derive(Serialize)]
struct Suggested<'a> {
    mapping: &'a str,
}

/// Runs `cairn import`. Returns exit code 3 if nothing was imported, if omissions change the odds, or if
/// `--strict` finds any.
///
/// # Errors
/// Exit code 3 for invalid documents, 2 for paths without documents, 7 for existing output files. Nothing is
/// written on error.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    match &args.from {
        Importer::Minecraft(args) => import_pack(Game::Minecraft, &args.paths, &args.dest, format),
        Importer::Hytale(args) => import_pack(Game::Hytale, &args.paths, &args.dest, format),
        Importer::Values(args) => {
            let input = read_input(&args.file)?;
            let Some(mapping) = &args.mapping else {
                let text = import::suggest(&input)
                    .map_err(|error| import_failure(&ImportError::Unreadable(vec![error])))?;
                match format {
                    Format::Json => output::json(&Suggested { mapping: &text })?,
                    Format::Table => output::raw(&text),
                }
                return Ok(Exit::Ok);
            };
            let (target, found) = args.dest.target()?;
            let imported = import::values(&input, &read_input(mapping)?, &target, &found)
                .map_err(|error| import_failure(&error))?;
            finish(&imported, &found, &args.dest, format)
        }
        Importer::Table(args) => table::run(args, format),
    }
}

fn import_pack(
    game: Game,
    paths: &[PathBuf],
    dest: &Destination,
    format: Format,
) -> Result<Exit, Failure> {
    let (inputs, skipped) = folder::read(paths, game)?;
    let (target, found) = dest.target()?;
    let (imported, removable) = match game {
        // A generated file may also hold tables of documents that are not imported again.
        Game::Minecraft => (import::loot_tables(&inputs, &target, &found), &[][..]),
        Game::Hytale => (import::hytale(&inputs, &target, &found), &found[..]),
    };
    let mut imported = imported.map_err(|error| import_failure(&error))?;
    imported.report.items.splice(..0, skipped);
    finish(&imported, removable, dest, format)
}

fn read_input(path: &Path) -> Result<Input, Failure> {
    let name = path.display().to_string();
    Ok(Input { path: name.clone(), id: name, text: folder::text(path, import::VALUES_BYTES_MAX)? })
}

fn finish(
    imported: &Imported,
    found: &[Source],
    dest: &Destination,
    format: Format,
) -> Result<Exit, Failure> {
    let report = &imported.report;
    let generated = declaration_counts(imported);
    let changes_odds = report.changes_odds() && !dest.allow_changed_odds && !dest.strict;
    let rejected = generated.is_empty()
        || changes_odds
        || (dest.strict && report.with(Fate::LeftOut).next().is_some());
    let out = dest.out.as_deref().filter(|_| !rejected);
    if let Some(out) = out {
        let superseded = import::superseded(found, &imported.files);
        write::replace_files(out, &imported.files, &superseded, dest.force)?;
    }
    match format {
        Format::Json => {
            let files = imported.files.iter().map(|file| file.name.as_str()).collect();
            let mut filtered = report.clone();
            filtered.items.retain(|item| dest.all || item.fate != Fate::Carried);
            output::json(&Document { files, written: out.is_some(), report: &filtered })?;
        }
        Format::Table => {
            show(report, dest.all);
            if let Some(out) = out {
                for file in &imported.files {
                    output::line(&out.join(&file.name).display().to_string());
                }
            }
            if generated.is_empty() {
                let failure = Failure::new(
                    Exit::Findings,
                    "nothing could be imported, for the reasons above",
                );
                return Err(
                    failure.hint("nothing was written; `cairn import --help` lists the formats")
                );
            }
            summary(report, &generated);
            if rejected && dest.strict {
                output::note("  hint: --strict writes nothing while something is left out");
            } else if !rejected && dest.out.is_none() {
                output::note("  hint: --out FOLDER writes the rules");
            }
        }
    }
    if changes_odds && !generated.is_empty() {
        return Ok(refuse_changed_odds());
    }
    Ok(if rejected { Exit::Findings } else { Exit::Ok })
}

/// Explains on stderr why nothing was written, so that stdout keeps its one JSON report.
fn refuse_changed_odds() -> Exit {
    output::note(
        "error: the omissions with the effect `odds` change what drops; nothing was written",
    );
    output::note("  hint: correct the input, or pass --allow-changed-odds to import without them");
    Exit::Findings
}

/// Lists items on stderr: omitted, then adapted, then unchanged.
fn show(report: &Report, all: bool) {
    for path in report.missing.iter().take(LISTED_COUNT_MAX) {
        output::note(&format!("missing: {path}: no part of this table was imported"));
    }
    for (fate, head) in [
        (Fate::LeftOut, "left out"),
        (Fate::Adapted, "in another form"),
        (Fate::Carried, "carried over"),
    ] {
        if fate == Fate::Carried && !all {
            continue;
        }
        let items: Vec<&Item> = report.with(fate).collect();
        for item in items.iter().take(LISTED_COUNT_MAX) {
            output::note(&line(head, item));
        }
        if let Some(more) = items.len().checked_sub(LISTED_COUNT_MAX).filter(|more| *more > 0) {
            output::note(&format!("{head}: {more} more; -o json lists all"));
        }
    }
}

fn line(head: &str, item: &Item) -> String {
    let Item { path, line, column, pointer, value, .. } = item;
    let pointer = if pointer.is_empty() { "/" } else { pointer };
    let value: String = match value.char_indices().nth(60) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value.clone(),
    };
    let effect = item.effect.map_or(String::new(), |effect| format!(" ({})", effect.word()));
    let mut text = format!("{head}{effect}: {path}:{line}:{column} {pointer} = {value}");
    if let Some(to) = &item.to {
        text.push_str(&format!("\n  became: {to}"));
    }
    if let Some(reason) = &item.reason {
        text.push_str(&format!("\n  reason: {reason}"));
    }
    if let Some(hint) = item.hint.as_ref().filter(|hint| *hint != "nothing") {
        text.push_str(&format!("\n  by hand: {hint}"));
    }
    text
}

/// The counts of the generated declarations; empty if there are none.
fn declaration_counts(Imported { files, report }: &Imported) -> String {
    let generated = [
        (report.table_count, "loot table"),
        (report.rule_count, "rule"),
        (report.param_count, "parameter"),
        (report.condition_count, "condition"),
        (files.iter().filter(|file| !file.name.ends_with(SUFFIX)).count(), "data table"),
    ];
    let generated: Vec<String> =
        generated.iter().filter(|(n, _)| *n > 0).map(|(n, noun)| plural(*n, noun)).collect();
    generated.join(", ")
}

fn summary(report: &Report, generated: &str) {
    let count = |fate| report.with(fate).count();
    if !report.missing.is_empty() {
        let count = plural(report.missing.len(), "table");
        output::note(&format!("{count} missing altogether; -o json lists all"));
    }
    output::note(&format!(
        "{generated}; {} carried over, {} in another form, {} left out",
        plural(count(Fate::Carried), "value"),
        count(Fate::Adapted),
        count(Fate::LeftOut)
    ));
}

fn import_failure(error: &ImportError) -> Failure {
    let exit = match error {
        ImportError::Name { .. } | ImportError::TooMany { .. } | ImportError::TooLarge { .. } => {
            Exit::Usage
        }
        ImportError::OtherRuleset { .. } => Exit::Conflict,
        ImportError::Unsound { .. } => Exit::Internal,
        _ => Exit::Findings,
    };
    Failure::new(exit, error.to_string()).hint(error.hint())
}
