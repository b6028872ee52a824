//! `cairn import table`: imports loot tables from a spreadsheet into a new or existing rule set.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_ruleset::import::Target;
use cairn_ruleset::import::sheet::{
    self, Chances, Change, Column, Mark, Question, Reading, Rest, Tables,
};
use cairn_ruleset::lang::Source;
use cairn_sources::SourcesError;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::plural;
use clap::ValueEnum;
use encoding_rs::Encoding;
use serde::Serialize;

use super::sheet::{TitledSheet, read};
use super::{refuse_changed_odds, write};
use crate::{compile, local};

pub(super) const EXAMPLES: &str = "Examples:
  # dry run: report what is read and what is ambiguous
  cairn import table loot.xlsx
  # write new tables and update the numbers of existing ones
  cairn import table loot.csv --out rules/
  # name the table if no column does
  cairn import table loot.csv --table harbour --out rules/
  # drop rates in 1/10,000 that are rolled separately
  cairn import table drops.csv --independent --per 10000 --out rules/
  # assign columns whose headings are not recognized
  cairn import table loot.csv --column item=Beute --column weight=Los --out rules/";

/// Maximum number of ambiguities reported at once.
const QUESTION_COUNT_MAX: usize = 20;

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Decimal {
    /// 0.5
    Point,
    /// 0,5
    Comma,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Remainder {
    /// The remainder drops nothing
    Nothing,
    /// Scale the chances to their sum
    Shared,
}

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Spreadsheet file: .csv, .tsv, .txt, .xlsx, .xls or .ods
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Directory of a new or existing rule set; omit it for a dry run
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
    /// Name of the loot table if no column has it [default: the file name, or the sheet name if there are
    /// several]
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Assign a column by its heading; WHAT is item, entry, weight, chance, min, max, count or table
    /// (repeatable)
    #[arg(long, value_name = "WHAT=HEADING", value_parser = column)]
    column: Vec<(Column, String)>,
    /// Decimal separator, if the numbers are ambiguous
    #[arg(long, value_enum)]
    decimal: Option<Decimal>,
    /// Handling of chances that do not add up to 100%
    #[arg(long, value_enum)]
    rest: Option<Remainder>,
    /// Roll each row separately with its own chance, instead of drawing one row of each table
    #[arg(long, conflicts_with = "rest")]
    independent: bool,
    /// The number that means 100% for chances without a unit, such as 1, 100 or 10000
    #[arg(long, value_name = "NUMBER")]
    per: Option<NonZeroU64>,
    /// Read only this sheet of a workbook, even if it is hidden
    #[arg(long, value_name = "TITLE")]
    sheet: Option<String>,
    /// Encoding of a non-Unicode text file, such as windows-1252, shift_jis or gbk
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    encoding: Option<&'static Encoding>,
    /// Import even if what is left out changes the odds
    #[arg(long)]
    allow_changed_odds: bool,
    /// Name of the rule set, if the directory has none
    #[arg(long, value_name = "NAME", default_value = "imported")]
    ruleset: String,
    /// Name and version of the context that games supply, if the directory has none [default: the rule set's
    /// name, version 1]
    #[arg(long, value_name = "NAME@VERSION")]
    context: Option<String>,
}

fn column(text: &str) -> Result<(Column, String), String> {
    let known = || Column::names().collect::<Vec<_>>().join(", ");
    let (name, heading) = text.split_once('=').ok_or("write WHAT=HEADING, as in item=Beute")?;
    let column =
        Column::named(name).ok_or_else(|| format!("`{name}` is not one of {}", known()))?;
    Ok((column, heading.to_owned()))
}

fn encoding(text: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(text.as_bytes()).ok_or_else(|| {
        "unknown encoding; use a name such as windows-1252, windows-1251, shift_jis or gbk"
            .to_owned()
    })
}

#[derive(Serialize)]
struct Document {
    /// The generated files, also in a dry run.
    files: Vec<String>,
    written: bool,
    tables: Vec<Line>,
    /// Sheet content that was not imported.
    left_out: Vec<String>,
}

#[derive(Serialize)]
struct Line {
    table: String,
    file: String,
    new: bool,
    changed: Vec<String>,
    added: Vec<String>,
    /// Existing entries that the sheet does not list.
    kept: Vec<String>,
    /// Entries with a weight of 0.
    never: Vec<String>,
}

impl From<Change> for Line {
    fn from(change: Change) -> Line {
        let Change { table, file, is_new, changed, added, kept, never } = change;
        Line { table, file, new: is_new, changed, added, kept, never }
    }
}

/// Exit code 3 for an ambiguous sheet, omissions that change the odds, or compile errors in the existing or merged
/// rules; 2 for unreadable input. Nothing is written on error.
pub(super) fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let mut reading = Reading {
        columns: args.column.clone(),
        decimal: args.decimal.map(|decimal| match decimal {
            Decimal::Point => Mark::Point,
            Decimal::Comma => Mark::Comma,
        }),
        rest: args.rest.map(|rest| match rest {
            Remainder::Nothing => Rest::Nothing,
            Remainder::Shared => Rest::Shared,
        }),
        table: String::new(),
        is_id: args.table.is_some(),
    };
    let stem = args.file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    let mut chances = Chances::default();
    (chances.per, chances.is_independent) = (args.per, args.independent);
    let (sheets, Tables { mut left_out, mut changes_odds, .. }) =
        read(&args.file, args.sheet.as_deref(), args.encoding, &reading)?;
    let with_loot = sheets.iter().filter(|(_, sheet)| sheet::score(sheet, &reading) > 0).count();
    if with_loot == 0 {
        left_out.iter().for_each(|text| output::note(&format!("left out: {text}")));
        return Err(missing_headings(&args.file, &sheets));
    }
    let (mut tables, mut ambiguities) = (Vec::new(), Vec::new());
    for (title, sheet) in &sheets {
        let own = if with_loot > 1 || args.sheet.is_some() { title } else { &stem };
        reading.table = args.table.as_ref().unwrap_or(own).clone();
        match sheet::tables_with(sheet, &reading, chances) {
            Ok(found) if found.tables.is_empty() => {
                left_out
                    .push(format!("{}: no row names an item and its weight or chance", sheet.name));
            }
            Ok(found) => {
                tables.extend(found.tables);
                left_out.extend(found.left_out);
                changes_odds |= found.changes_odds;
            }
            Err(questions) => ambiguities.extend(questions),
        }
    }
    if !ambiguities.is_empty() {
        return Err(ambiguity_error(&ambiguities));
    }
    if tables.is_empty() {
        let message = format!("{}: there are no rows below the headings", args.file.display());
        return Err(Failure::new(Exit::Findings, message).hint("nothing was written"));
    }
    let existing = match &args.out {
        Some(out) if out.exists() => existing_sources(out)?,
        _ => Vec::new(),
    };
    let context = args.context.clone().unwrap_or_else(|| format!("{}@1", args.ruleset));
    let target = Target { ruleset: args.ruleset.clone(), context };
    let file = match &tables[..] {
        [one] => one.name(),
        _ => stem.as_str(),
    };
    let merged = sheet::merge(&existing, &tables, &target, file)
        .map_err(|ambiguities| ambiguity_error(&ambiguities))?;
    let mut all: BTreeMap<&str, &Source> =
        existing.iter().map(|one| (one.name.as_str(), one)).collect();
    all.extend(merged.files.iter().map(|one| (one.name.as_str(), one)));
    let path = args.out.as_deref().unwrap_or(&args.file);
    let compiled =
        compile::check_at(path, all.into_values().cloned().collect(), Default::default());
    if compiled.program.is_none() {
        return Err(local::invalid_rules(path, &compiled));
    }
    let is_refused = changes_odds && !args.allow_changed_odds;
    let written = args.out.is_some() && !is_refused;
    if let Some(out) = args.out.as_ref().filter(|_| written) {
        // Overwriting is safe: replaced files were merged, and new files have unique names.
        write::files(out, &merged.files, !existing.is_empty())?;
    }
    let name = |file: &str| match &args.out {
        Some(out) => out.join(file).display().to_string(),
        None => file.to_owned(),
    };
    let files: Vec<String> = merged.files.iter().map(|file| name(&file.name)).collect();
    let tables: Vec<Line> = merged.changes.into_iter().map(Line::from).collect();
    match format {
        Format::Json => output::json(&Document { files, written, tables, left_out })?,
        Format::Table => {
            left_out.iter().for_each(|text| output::note(&format!("left out: {text}")));
            tables.iter().for_each(|line| output::note(&show(line)));
            if written {
                files.iter().for_each(|file| output::line(file));
            } else if !is_refused {
                output::note("  hint: --out FOLDER writes the rules");
            }
        }
    }
    Ok(if is_refused { refuse_changed_odds() } else { Exit::Ok })
}

/// Reads the rule files in `out`, if there are any.
pub(super) fn existing_sources(out: &Path) -> Result<Vec<Source>, Failure> {
    match cairn_sources::read(out) {
        Ok(sources) => Ok(sources),
        Err(SourcesError::Empty { .. } | SourcesError::TestsOnly { .. }) => Ok(Vec::new()),
        Err(error) => Err(local::unreadable(out, &error)),
    }
}

/// Returns the error for a file in which no sheet has a header row.
fn missing_headings(file: &Path, sheets: &[TitledSheet]) -> Failure {
    let rows = sheets.iter().flat_map(|(_, sheet)| &sheet.rows);
    let texts = |row: &sheet::Row| {
        let cells = row.cells.iter().map(|cell| cell.text.trim()).filter(|text| !text.is_empty());
        cells.take(8).map(|text| text.chars().take(20).collect()).collect::<Vec<String>>()
    };
    let seen = rows.map(texts).find(|texts| !texts.is_empty());
    let seen = seen
        .map_or("it is empty".to_owned(), |texts| format!("it begins with {}", texts.join(", ")));
    let message = format!(
        "{}: no row names the columns for an item and its weight or chance; {seen}",
        file.display()
    );
    Failure::new(Exit::Findings, message).hint(
        "add the headings `Item` and `Weight`, or specify the columns: --column item=HEADING \
         --column weight=HEADING",
    )
}

fn ambiguity_error(ambiguities: &[Question]) -> Failure {
    let shown = ambiguities.iter().take(QUESTION_COUNT_MAX);
    let mut lines: Vec<String> = shown.map(|one| format!("{one}\n  {}", one.choice)).collect();
    if let Some(more) = ambiguities.len().checked_sub(QUESTION_COUNT_MAX + 1) {
        lines.push(format!("… and {} more", more + 1));
    }
    Failure::new(Exit::Findings, lines.join("\n")).hint("nothing was written")
}

fn show(line: &Line) -> String {
    let added = if line.new { &[][..] } else { &line.added };
    let groups = [
        (&line.changed[..], "changed"),
        (added, "added"),
        (&line.kept, "unchanged, because the sheet does not list them:"),
        (&line.never, "not written, because they never drop:"),
    ];
    let mut parts: Vec<String> = (groups.iter().filter(|(names, _)| !names.is_empty()))
        .map(|(names, text)| format!("{text} {}", names.join(", ")))
        .collect();
    if line.new {
        parts.insert(0, format!("new, with {}", plural(line.added.len(), "item")));
    } else if parts.is_empty() {
        parts.push("nothing to change".to_owned());
    }
    format!("{} ({}): {}", line.table, line.file, parts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_ambiguities_are_counted() {
        let one = Question { place: "a".into(), message: "b".into(), choice: "c".into() };
        assert_eq!(ambiguity_error(&vec![one.clone(); 20]).message.lines().count(), 40);
        assert!(ambiguity_error(&vec![one; 23]).message.ends_with("\n… and 3 more"));
    }
}
