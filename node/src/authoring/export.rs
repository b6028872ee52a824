//! `cairn export`: writes rules in formats that other tools read.

use std::path::{Path, PathBuf};

use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::{EntryDef, Loot, TableDef};
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use serde::Serialize;

use super::csv;
use super::import::write;
use super::version::Version;
use crate::flags::{ChannelArgs, NodeArgs, or_rules};
use crate::output::{self, Format};

const EXAMPLES: &str = "Examples:
  cairn export table --rules rules/ --out loot.csv  # export all loot tables for a spreadsheet
  cairn export table crypt_rare                     # export one table of the agent's live version
  cairn import table loot.csv --out rules/          # import the edited sheet into the rules";

/// Export loot tables to a spreadsheet that `cairn import table` can read
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Export loot tables as CSV: items, weights and counts
    #[command(before_help = EXAMPLES)]
    Table(TableArgs),
}

#[derive(Debug, clap::Args)]
struct TableArgs {
    /// Loot tables, by name or by the game's ID [default: all]
    #[arg(value_name = "TABLE")]
    tables: Vec<String>,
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

/// One entry.
#[derive(Serialize)]
struct Line<'a> {
    table: &'a str,
    entry: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    item: Option<&'a str>,
    /// The table that it rolls on instead.
    #[serde(skip_serializing_if = "Option::is_none")]
    rolls_on: Option<&'a str>,
    /// Absent for a guaranteed one.
    #[serde(skip_serializing_if = "Option::is_none")]
    weight: Option<u32>,
    min: u32,
    max: u32,
}

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    entries: Vec<Line<'a>>,
}

/// Writes the sheet to the file or to stdout.
///
/// # Errors
/// Exit code 2 for a table that is not there, 7 for a file that exists.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let What::Table(args) = &args.what;
    let opened = match &args.rules {
        Some(path) => Version::at(path)?,
        None => Version::live(&args.node, &args.channel).await.map_err(or_rules)?,
    };
    let contents = &opened.contents;
    let lines: Vec<Line<'_>> = (chosen(contents, &args.tables)?.into_iter())
        .flat_map(|table| table.entries.iter().map(|entry| line(contents, table, entry)))
        .collect();
    let separator = match args.out.as_ref().and_then(|path| path.extension()) {
        Some(end) if end.eq_ignore_ascii_case("tsv") => b'\t',
        _ => b',',
    };
    let text = sheet(&lines, separator)?;
    if let Some(out) = &args.out {
        let folder = out.parent().filter(|folder| !folder.as_os_str().is_empty());
        let name = out.file_name().unwrap_or_default().to_string_lossy().into_owned();
        write::files(
            folder.unwrap_or(Path::new(".")),
            &[Source { name, text: text.clone() }],
            args.force,
        )?;
    }
    match (format, &args.out) {
        (Format::Json, _) => {
            output::json(&Document { ruleset: &contents.ruleset, entries: lines })?
        }
        (Format::Table, None) => output::raw(&text),
        (Format::Table, Some(out)) => output::line(&out.display().to_string()),
    }
    Ok(Exit::Ok)
}

fn chosen<'a>(contents: &'a Contents, names: &[String]) -> Result<Vec<&'a TableDef>, Failure> {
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
    Line { table: &table.name, entry: &entry.name, item, rolls_on, weight, min, max }
}

fn sheet(lines: &[Line<'_>], separator: u8) -> Result<String, Failure> {
    let rows: Vec<Vec<String>> = (lines.iter())
        .map(|line| {
            let weight =
                line.weight.map_or_else(|| "guaranteed".to_owned(), |weight| weight.to_string());
            let (item, rolls_on) = (line.item.unwrap_or(""), line.rolls_on.unwrap_or(""));
            let texts = [line.table, line.entry, item, rolls_on].map(str::to_owned);
            texts.into_iter().chain([weight, line.min.to_string(), line.max.to_string()]).collect()
        })
        .collect();
    csv::text(&["Table", "Entry", "Item", "Rolls on", "Weight", "Min", "Max"], &rows, separator)
}
