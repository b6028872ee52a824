//! `cairn export`: writes rules in formats that other tools read.

pub(crate) mod odds;
mod params;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use cairn_cli::flags::{ChannelArgs, NodeArgs, suggest_rules};
use cairn_cli::output::{self, Format};
use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::{EntryDef, Loot, TableDef};
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::{suggest, text};
use serde::Serialize;

pub use self::odds::sheet as odds_sheet;
use super::csv;
use super::import::write;
use super::version::Version;

const EXAMPLES: &str = "Examples:
  cairn export table --rules rules/ --out loot.csv  # export all loot tables for a spreadsheet
  cairn export table crypt_rare                     # export one table of the agent's live version
  cairn import table loot.csv --out rules/          # import the edited sheet into the rules
  cairn export params --out params.csv              # export every parameter with its overrides
  cairn export odds banner --page odds.html         # publish the live version's drop chances";

/// Export loot tables, parameters or drop chances
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    target: Target,
}

#[derive(Debug, clap::Subcommand)]
enum Target {
    /// Export loot tables as CSV: items, weights and counts
    #[command(before_help = EXAMPLES)]
    Table(TableArgs),
    /// Export parameters as CSV: defaults and overrides
    #[command(before_help = EXAMPLES)]
    Params(SheetArgs),
    /// Export each item's base chance and its chance with pity, as CSV, JSON or a page
    #[command(before_help = EXAMPLES, after_help = "Exit codes: 0 exported, 3 a chance could not be computed and is left empty")]
    Odds(Box<odds::OddsArgs>),
}

#[derive(Debug, clap::Args)]
struct TableArgs {
    /// Loot tables, by name or by the game's ID [default: all]
    #[arg(value_name = "TABLE")]
    tables: Vec<String>,
    #[command(flatten)]
    sheet: SheetArgs,
}

#[derive(Debug, clap::Args)]
struct SheetArgs {
    /// Read this directory, rule file or bundle instead of the agent's live version
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    /// Output file; tab-separated if its name ends in .tsv
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Overwrite the output file if it exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// The headings of a sheet of loot tables.
const HEAD: [&str; 7] = ["Table", "Entry", "Item", "Rolls on", "Weight", "Min", "Max"];

/// One loot table entry.
#[derive(Serialize)]
struct Line<'a> {
    table: &'a str,
    entry: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<&'a str>,
    /// The nested table that the entry rolls instead of dropping an item.
    #[serde(skip_serializing_if = "Option::is_none")]
    rolls_on: Option<&'a str>,
    /// Absent for guaranteed entries and for entries with a chance.
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u32>,
    /// A fraction such as `1/128`, for an entry that drops independently.
    #[serde(skip_serializing_if = "Option::is_none")]
    chance: Option<String>,
    min: u32,
    max: u32,
}

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    entries: Vec<Line<'a>>,
}

#[derive(Serialize)]
struct Params<'a> {
    ruleset: &'a str,
    params: Vec<params::Line>,
}

/// Writes the sheet to the file or to stdout.
///
/// # Errors
/// Exit code 2 for an unknown table, 7 if the output file exists.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    match &args.target {
        Target::Table(TableArgs { tables, sheet }) => {
            let contents = &sheet.open().await?.contents;
            let entries: Vec<Line<'_>> = (select_tables(contents, tables)?.into_iter())
                .flat_map(|table| table.entries.iter().map(|entry| line(contents, table, entry)))
                .collect();
            let rows = entries.iter().map(row).collect();
            sheet.write(&HEAD, rows, &Document { ruleset: &contents.ruleset, entries }, format)
        }
        Target::Odds(args) => odds::run(args, format).await,
        Target::Params(sheet) => {
            let live = sheet.open().await?.evaluator(false)?;
            let params = params::lines(&live);
            let (head, rows) = params::sheet(&params);
            sheet.write(head, rows, &Params { ruleset: live.ruleset(), params }, format)
        }
    }
}

impl SheetArgs {
    async fn open(&self) -> Result<Version, Failure> {
        match &self.rules {
            Some(path) => Version::open(path),
            None => Version::live(&self.node, &self.channel).await.map_err(suggest_rules),
        }
    }

    fn write(
        &self,
        head: &[&str],
        mut rows: Vec<Vec<String>>,
        document: &impl Serialize,
        format: Format,
    ) -> Result<Exit, Failure> {
        let separator = match self.out.as_ref().and_then(|path| path.extension()) {
            Some(end) if end.eq_ignore_ascii_case("tsv") => b'\t',
            _ => b',',
        };
        // A file or a pipe gets the text unchanged, but a terminal would interpret control characters.
        if self.out.is_none() && std::io::stdout().is_terminal() {
            rows.iter_mut().flatten().for_each(|cell| *cell = text::sanitize(cell).into_owned());
        }
        let text = csv::text(head, &rows, separator)?;
        if let Some(out) = &self.out {
            let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
            let name = out.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let file = Source { name, text: text.clone() };
            write::files(folder.unwrap_or(Path::new(".")), &[file], self.force)?;
        }
        match (format, &self.out) {
            (Format::Json, _) => output::json(document)?,
            (Format::Table, None) => output::raw(&text),
            (Format::Table, Some(out)) => output::line(&out.display().to_string()),
        }
        Ok(Exit::Ok)
    }
}

fn select_tables<'a>(
    contents: &'a Contents,
    names: &[String],
) -> Result<Vec<&'a TableDef>, Failure> {
    let all = &contents.tables;
    if names.is_empty() {
        return Ok(all.iter().collect());
    }
    let find = |name: &String| {
        let found = all.iter().find(|table| table.name == *name || table.id.as_ref() == Some(name));
        found.ok_or_else(|| {
            let known: Vec<&str> = all.iter().map(|table| table.name.as_str()).collect();
            Failure::usage(format!("there is no loot table `{name}`"))
                .hint(suggest::hint(name, known.iter().copied()))
        })
    };
    names.iter().map(find).collect()
}

fn line<'a>(contents: &'a Contents, table: &'a TableDef, entry: &'a EntryDef) -> Line<'a> {
    let (item, rolls_on) = match &entry.loot {
        Loot::Item(item) => (Some(item.as_str()), None),
        Loot::Table(at) => {
            (None, contents.tables.get(usize::from(*at)).map(|table| table.name.as_str()))
        }
    };
    let (min, max) = entry.count;
    let weight = (!entry.guaranteed).then_some(entry.weight);
    let chance = entry.chance().map(|chance| chance.to_string());
    Line { table: &table.name, entry: &entry.name, item, rolls_on, weight, chance, min, max }
}

fn row(line: &Line<'_>) -> Vec<String> {
    let weight = match (line.weight, &line.chance) {
        (Some(weight), _) => weight.to_string(),
        // A spreadsheet would turn a bare `1/12` into a date.
        (None, Some(chance)) => format!("chance {chance}"),
        (None, None) => "guaranteed".to_owned(),
    };
    let (item, rolls_on) = (line.item.unwrap_or(""), line.rolls_on.unwrap_or(""));
    let texts = [line.table, line.entry, item, rolls_on].map(str::to_owned);
    texts.into_iter().chain([weight, line.min.to_string(), line.max.to_string()]).collect()
}
