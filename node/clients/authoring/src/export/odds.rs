//! `cairn export odds`: each item's chance per roll, without and with pity, for publication.

pub(crate) mod page;

use std::collections::BTreeSet;
use std::path::PathBuf;

use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::{Loot, TableDef};
use cairn_ruleset::sim::{Plan, odds};
use cairn_runtime::live::Live;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use super::{TableArgs, select_tables};
use crate::condition_args::ConditionArgs;
use crate::version::Version;

const HEAD: [&str; 7] =
    ["Ruleset", "Version", "Table", "Item", "Base chance", "Chance with pity", "Note"];
/// The columns that `--amounts` adds.
const AMOUNT_HEAD: [&str; 3] = ["Min", "Max", "Mean per roll"];
/// Chances are rounded to this many decimals, which hides floating-point noise.
const DECIMALS: i32 = 12;
/// Maximum number of conditional entries for which a sheet has every combination.
const COMBINED_MAX: usize = 4;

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
    /// Write a CSV row for each amount of an item; JSON and the page always have them
    #[arg(long)]
    amounts: bool,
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
    amounts: Vec<Amount>,
}

/// The odds of the entries that give an item with the same count.
#[derive(Serialize)]
struct Amount {
    min: u32,
    max: u32,
    base_chance: Option<f64>,
    chance_with_pity: Option<f64>,
    /// The number of items that they add to a roll in the long run.
    mean_per_roll: Option<f64>,
}

/// The pities and conditions behind the odds of a table. Entries of nested tables are named `TABLE.ENTRY`.
#[derive(Default, Serialize)]
pub(crate) struct Terms<'a> {
    pub(crate) pities: Vec<Pity<'a>>,
    /// Conditional entries that are eligible.
    included: Vec<String>,
    left_out: Vec<String>,
    /// The table and entry indexes of `included`.
    #[serde(skip)]
    positions: Vec<(usize, usize)>,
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
                terms.positions.extend(entry.conditional.then_some((usize::from(at), index)));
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
    fn is_complete(&self, with_amounts: bool) -> bool {
        let amounts = self.items.iter().flat_map(|item| &item.amounts).filter(|_| with_amounts);
        let amounts = amounts.map(|one| one.base_chance.and(one.chance_with_pity));
        let items = self.items.iter().map(|one| one.base_chance.and(one.chance_with_pity));
        items.chain(amounts).all(|chances| chances.is_some())
    }

    /// The caveats that must accompany the figures.
    fn note(&self, with_amounts: bool) -> String {
        let mut notes = Vec::new();
        for (entries, verb) in [(&self.terms.included, "can"), (&self.terms.left_out, "cannot")] {
            if !entries.is_empty() {
                notes.push(format!("Applies while {} {verb} drop.", entries.join(", ")));
            }
        }
        if !self.is_complete(with_amounts) {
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
    let masks: Vec<u64> = eligible.iter().map(|one| one.mask).collect();
    let tables = compute(contents, &live, &names, &masks)?;
    for table in tables.iter().filter(|table| !table.note(args.amounts).is_empty()) {
        output::note(&format!("{}: {}", table.table, table.note(args.amounts)));
    }
    if !has_trigger && tables.iter().any(|table| !table.terms.left_out.is_empty()) {
        output::note("hint: conditional entries are left out without --trigger and its --context");
    }
    let number = contents.source.is_none().then_some(contents.version.as_str());
    let (ruleset, digest) = (contents.ruleset.as_str(), number.map(|_| version.digest.to_string()));
    let document =
        Document { ruleset, version: number, digest, decimals: DECIMALS, tables: &tables };
    sheet.write(&head(args.amounts), rows(contents, &tables, args.amounts), &document, format)?;
    if let Some(path) = &args.page {
        page::write(path, &version, &tables)?;
    }
    if tables.iter().all(|table| table.is_complete(args.amounts)) {
        return Ok(Exit::Ok);
    }
    output::note("hint: `cairn sim TABLE` estimates the missing chances");
    Ok(Exit::Findings)
}

/// Returns the CSV of `--amounts` for one table, with rows for each combination of its conditional entries,
/// from none to all. Above `COMBINED_MAX` such entries, it has only those two cases.
///
/// # Errors
/// Exit code 2 for an unknown table.
pub fn sheet(version: &Version, table: &str) -> Result<String, Failure> {
    let (contents, live) = (&version.contents, version.evaluator(false)?);
    let names = [select_tables(contents, &[table.to_owned()])?[0].name.as_str()];
    let all = vec![u64::MAX; contents.tables.len()];
    let complete = compute(contents, &live, &names, &all)?;
    let entries: Vec<_> = complete.iter().flat_map(|table| &table.terms.positions).collect();
    let cases: usize = if entries.len() <= COMBINED_MAX { (1 << entries.len()) - 1 } else { 1 };
    let mut tables = Vec::new();
    for case in 0..cases {
        let mut masks = all.clone();
        for (bit, (table, entry)) in entries.iter().enumerate() {
            if case == 0 || case >> bit & 1 == 0 {
                masks[*table] &= !(1 << entry);
            }
        }
        // A case that leaves a table nothing to draw has no odds.
        tables.extend(compute(contents, &live, &names, &masks).unwrap_or_default());
    }
    tables.extend(complete);
    // Cases that differ only inside a table that is left out are the same.
    let mut seen = BTreeSet::new();
    tables.retain(|table| seen.insert(table.terms.positions.clone()));
    crate::csv::text(&head(true), &rows(contents, &tables, true), b',')
}

fn compute<'a>(
    contents: &'a Contents,
    live: &'a Live,
    names: &[&str],
    masks: &[u64],
) -> Result<Vec<Table<'a>>, Failure> {
    let chance = |odds: Option<odds::Declared>| odds.map(|odds| rounded(odds.share));
    let mut tables = Vec::new();
    for table in names.iter().filter_map(|name| live.image().table_named(name)) {
        let masks = masks.to_vec();
        let plan =
            Plan { table: table.index, hash: 0, runs: 1, rolls_per_player: 1, seed: 0, masks };
        let failed = |error| {
            Failure::usage(format!("the odds of {} cannot be computed: {error}", table.name))
        };
        let amounts = odds::amounts(live.image(), &plan).map_err(failed)?;
        // Unless an item has several amounts, its odds are those of the only one.
        let distinct: BTreeSet<&str> = amounts.iter().map(|one| one.item).collect();
        let items = match distinct.len() == amounts.len() {
            true => amounts.clone(),
            false => odds::items(live.image(), &plan).map_err(failed)?,
        };
        let items = items.iter().map(|odds| {
            let own = amounts.iter().filter(|one| one.item == odds.item).filter_map(|one| {
                one.amount.map(|(min, max)| Amount {
                    min,
                    max,
                    base_chance: chance(one.base),
                    chance_with_pity: chance(one.with_pity),
                    mean_per_roll: one.with_pity.map(|odds| rounded(odds.items)),
                })
            });
            let (base_chance, chance_with_pity) = (chance(odds.base), chance(odds.with_pity));
            Item { item: odds.item, base_chance, chance_with_pity, amounts: own.collect() }
        });
        let terms = Terms::of(&contents.tables, &plan);
        tables.push(Table { table: table.name, items: items.collect(), terms });
    }
    Ok(tables)
}

fn head(with_amounts: bool) -> Vec<&'static str> {
    HEAD.into_iter().chain(AMOUNT_HEAD.into_iter().filter(|_| with_amounts)).collect()
}

fn rows(contents: &Contents, tables: &[Table<'_>], with_amounts: bool) -> Vec<Vec<String>> {
    let number = if contents.source.is_none() { contents.version.as_str() } else { "unpublished" };
    let figure = |figure: Option<f64>| figure.map_or_else(String::new, |figure| figure.to_string());
    let mut rows = Vec::new();
    for table in tables {
        let caveats = format!("{} Rounded to {DECIMALS} decimals.", table.note(with_amounts));
        for item in &table.items {
            let row = |base, with_pity| {
                let (base, with_pity, caveats) =
                    (figure(base), figure(with_pity), caveats.trim_start());
                let cells =
                    [&contents.ruleset, number, table.table, item.item, &base, &with_pity, caveats];
                cells.map(str::to_owned).to_vec()
            };
            match with_amounts {
                true => rows.extend(item.amounts.iter().map(|one| {
                    let more =
                        vec![one.min.to_string(), one.max.to_string(), figure(one.mean_per_roll)];
                    [row(one.base_chance, one.chance_with_pity), more].concat()
                })),
                false => rows.push(row(item.base_chance, item.chance_with_pity)),
            }
        }
    }
    rows
}

fn rounded(figure: f64) -> f64 {
    let scale = 10_f64.powi(DECIMALS);
    (figure * scale).round().abs() / scale
}
