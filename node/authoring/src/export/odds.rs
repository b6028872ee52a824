//! `cairn export odds`: each item's chance per roll, without and with pity, for publication.

pub(crate) mod page;

use std::path::PathBuf;

use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_ruleset::ir::{Loot, TableDef};
use cairn_ruleset::sim::{Plan, odds};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use super::{TableArgs, select_tables};
use crate::condition_args::ConditionArgs;
use crate::version::Version;

const HEAD: [&str; 7] =
    ["Ruleset", "Version", "Table", "Item", "Base chance", "Chance with pity", "Note"];
/// Chances are rounded to this many decimals, which hides floating-point noise.
const DECIMALS: i32 = 12;

#[derive(Debug, clap::Args)]
pub(super) struct OddsArgs {
    #[command(flatten)]
    selection: TableArgs,
    /// Read this published version instead of the live one
    #[arg(long, value_name = "VERSION", conflicts_with = "rules")]
    version: Option<String>,
    /// Also write a self-contained HTML page to this file
    #[arg(long, value_name = "FILE.html")]
    page: Option<PathBuf>,
    #[command(flatten)]
    conditions: ConditionArgs,
}

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    /// Sources have neither a version nor a digest.
    version: Option<&'a str>,
    digest: Option<String>,
    decimals: i32,
    tables: &'a [Table<'a>],
}

#[derive(Serialize)]
struct Table<'a> {
    table: &'a str,
    items: Vec<Item<'a>>,
    #[serde(flatten)]
    terms: Terms<'a>,
}

#[derive(Serialize)]
struct Item<'a> {
    item: &'a str,
    base_chance: Option<f64>,
    chance_with_pity: Option<f64>,
}

/// The pities and conditions behind the odds of a table. Entries of nested tables are named `TABLE.ENTRY`.
#[derive(Default, Serialize)]
pub(crate) struct Terms<'a> {
    pub(crate) pities: Vec<Pity<'a>>,
    /// Conditional entries that are eligible.
    included: Vec<String>,
    left_out: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct Pity<'a> {
    entry: String,
    after: u32,
    soft_from: Option<u32>,
    or_better: Vec<&'a str>,
}

impl<'a> Terms<'a> {
    pub(crate) fn of(tables: &'a [TableDef], plan: &Plan) -> Terms<'a> {
        let (mut terms, mut seen, mut stack) = (Terms::default(), vec![], vec![plan.table]);
        while let Some(at) = stack.pop() {
            let table = &tables[usize::from(at)];
            let prefix = if at == plan.table { String::new() } else { format!("{}.", table.name) };
            for (index, entry) in table.entries.iter().enumerate() {
                let name = format!("{prefix}{}", entry.name);
                if plan.mask(at) >> index & 1 == 0 {
                    terms.left_out.push(name);
                    continue;
                }
                terms.included.extend(entry.conditional.then(|| name.clone()));
                if let Some(pity) =
                    table.pities.iter().find(|pity| usize::from(pity.entry) == index)
                {
                    let mask = pity.or_better & plan.mask(at);
                    let better =
                        table.entries.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
                    let or_better = better.map(|(_, entry)| entry.name.as_str()).collect();
                    let soft_from = (pity.soft_step > 0).then_some(pity.soft_from);
                    terms.pities.push(Pity {
                        entry: name,
                        after: pity.after,
                        soft_from,
                        or_better,
                    });
                }
                if let Loot::Table(inner) = entry.loot
                    && entry.count.1 > 0
                    && !seen.contains(&inner)
                {
                    seen.push(inner);
                    stack.push(inner);
                }
            }
        }
        terms
    }
}

impl Table<'_> {
    fn is_complete(&self) -> bool {
        self.items.iter().all(|item| item.base_chance.and(item.chance_with_pity).is_some())
    }

    /// The caveats that must accompany the figures.
    fn note(&self) -> String {
        let mut notes = Vec::new();
        for (entries, verb) in [(&self.terms.included, "can"), (&self.terms.left_out, "cannot")] {
            if !entries.is_empty() {
                notes.push(format!("Applies while {} {verb} drop.", entries.join(", ")));
            }
        }
        if !self.is_complete() {
            notes.push(
                "Chances are missing: the table has too many states to compute them.".to_owned(),
            );
        }
        notes.join(" ")
    }
}

pub(super) async fn run(args: &OddsArgs, format: Format) -> Result<Exit, Failure> {
    let TableArgs { tables: names, sheet } = &args.selection;
    args.conditions.check()?;
    let version = match &args.version {
        None => sheet.open().await?,
        Some(number) => {
            let client = sheet.node.client()?;
            let name = channel::resolve(&client, sheet.channel.channel.as_deref()).await?;
            Version::download(&client, &channel::find_published(&client, &name, number).await?)
                .await?
        }
    };
    let (contents, has_trigger) = (&version.contents, args.conditions.trigger.is_some());
    let names: Vec<&str> =
        select_tables(contents, names)?.iter().map(|table| table.name.as_str()).collect();
    let live = version.evaluator(has_trigger)?;
    let (eligible, _) = args.conditions.eligible((&version, &live), &names, 0)?;
    let mut tables = Vec::new();
    for table in names.iter().filter_map(|name| live.image().table_named(name)) {
        let masks = eligible.iter().map(|one| one.mask).collect();
        let plan =
            Plan { table: table.index, hash: 0, runs: 1, rolls_per_player: 1, seed: 0, masks };
        let items = odds::items(live.image(), &plan).map_err(|error| {
            Failure::usage(format!("the odds of {} cannot be computed: {error}", table.name))
        })?;
        let items = items.iter().map(|odds| Item {
            item: odds.item,
            base_chance: odds.base.map(rounded),
            chance_with_pity: odds.with_pity.map(rounded),
        });
        let terms = Terms::of(&contents.tables, &plan);
        tables.push(Table { table: table.name, items: items.collect(), terms });
    }
    let number = contents.source.is_none().then_some(contents.version.as_str());
    let (ruleset, digest) = (contents.ruleset.as_str(), number.map(|_| version.digest.to_string()));
    let mut rows = Vec::new();
    for table in &tables {
        let note = table.note();
        let caveats = format!("{note} Rounded to {DECIMALS} decimals.");
        for item in &table.items {
            let [base, with_pity] = [item.base_chance, item.chance_with_pity]
                .map(|chance| chance.map_or_else(String::new, |chance| chance.to_string()));
            let cells = [
                ruleset,
                number.unwrap_or("unpublished"),
                table.table,
                item.item,
                &base,
                &with_pity,
                caveats.trim_start(),
            ];
            rows.push(cells.map(str::to_owned).to_vec());
        }
        if !note.is_empty() {
            output::note(&format!("{}: {note}", table.table));
        }
    }
    if !has_trigger && tables.iter().any(|table| !table.terms.left_out.is_empty()) {
        output::note("hint: conditional entries are left out without --trigger and its --context");
    }
    let document =
        Document { ruleset, version: number, digest, decimals: DECIMALS, tables: &tables };
    sheet.write(&HEAD, rows, &document, format)?;
    if let Some(path) = &args.page {
        page::write(path, &version, &tables)?;
    }
    if tables.iter().all(Table::is_complete) {
        return Ok(Exit::Ok);
    }
    output::note("hint: `cairn sim TABLE` estimates the missing chances");
    Ok(Exit::Findings)
}

fn rounded(odds: odds::Declared) -> f64 {
    let scale = 10_f64.powi(DECIMALS);
    (odds.share * scale).round().abs() / scale
}
