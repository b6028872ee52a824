//! `cairn sim --rate`: estimates the drops per hour across several triggers.

use std::collections::BTreeMap;

use cairn_cli::flags::suggest_rules;
use cairn_cli::output::{self, Format};
use cairn_ruleset::sim::interval::Z_999;
use cairn_ruleset::{rng, value};
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{EvalRequest, Live};
use cairn_types::evaluate::PityMap;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use serde::Serialize;
use serde_json::value::RawValue;

use super::Args;
use crate::eval::{CONTEXT_EXAMPLE, object, usage_error};
use crate::version::Version;
use crate::{csv, plan};

/// Default number of evaluations per trigger.
const RUNS: u64 = 100_000;
const PER_HOUR_MAX: f64 = 1e9;

/// Parses a rate such as `boss_kill=12`.
pub(super) fn parse(text: &str) -> Result<(String, f64), String> {
    let usage = "write TRIGGER=PER_HOUR, as in boss_kill=12 or chest=0.5";
    let (trigger, rate) = text.split_once('=').ok_or(usage)?;
    let rate: f64 = rate.parse().map_err(|_| format!("`{rate}` is not a number; {usage}"))?;
    if !(0.0..=PER_HOUR_MAX).contains(&rate) {
        return Err(format!("{rate} is outside 0 to {PER_HOUR_MAX}"));
    }
    Ok((trigger.to_owned(), rate))
}

#[derive(Serialize)]
struct Report {
    ruleset: String,
    /// Occurrences per hour, by trigger.
    rates: BTreeMap<String, f64>,
    /// Evaluations per trigger.
    runs: u64,
    seed: u64,
    /// Confidence level of all intervals.
    confidence: f64,
    #[serde(rename = "judged_at_ms")]
    evaluated_at_ms: i64,
    /// Sorted by descending drop rate.
    items: Vec<ItemRate>,
}

#[derive(Serialize)]
struct ItemRate {
    item: String,
    per_hour: f64,
    interval: [f64; 2],
}

/// The sum and the sum of squares of an item's drop counts.
#[derive(Clone, Copy, Default)]
struct Sums {
    items: f64,
    squares: f64,
}

/// Exit code 2 for an unknown trigger or an invalid value.
pub(super) async fn run(args: &Args, format: Format, is_csv: bool) -> Result<Exit, Failure> {
    let version = match &args.rules {
        Some(path) => Version::open(path)?,
        None => Version::live(&args.node, &args.channel).await.map_err(suggest_rules)?,
    };
    let live = version.evaluator(true)?;
    let evaluated_at_ms = args.conditions.at.map_or_else(|| plan::instant(None), Ok)?;
    let runs = args.runs.unwrap_or(RUNS);
    let context =
        object("context", args.conditions.context.as_deref().unwrap_or("{}"), CONTEXT_EXAMPLE)?;
    let values: BTreeMap<String, Box<RawValue>> = serde_json::from_str(context.get())
        .map_err(|error| Failure::internal(format!("the context changed: {error}")))?;
    let fields_of = |trigger: &str| version.fields(trigger).unwrap_or_default();
    let known = |name: &String| {
        args.rate
            .iter()
            .any(|(trigger, _)| fields_of(trigger).iter().any(|field| field.name == *name))
    };
    if let Some(name) = values.keys().find(|name| !known(name)) {
        let all = args.rate.iter().flat_map(|(trigger, _)| fields_of(trigger));
        let all: Vec<&str> = all.map(|field| field.name.as_str()).collect();
        return Err(Failure::usage(format!("no trigger of --rate has a field `{name}`"))
            .hint(suggest::hint(name, all.iter().copied())));
    }
    // Mean and variance of the hourly drops, by item.
    let mut hourly: BTreeMap<String, (f64, f64)> = BTreeMap::new();
    for (trigger, rate) in &args.rate {
        let own = |name: &&String| fields_of(trigger).iter().any(|field| field.name == **name);
        let own: BTreeMap<&String, &Box<RawValue>> =
            values.iter().filter(|(name, _)| own(name)).collect();
        let context =
            serde_json::value::to_raw_value(&own).map_err(|e| Failure::internal(e.to_string()))?;
        let request =
            args.conditions.request(trigger, &context, Some(evaluated_at_ms), args.seed)?;
        let sums = tokio::task::block_in_place(|| evaluate(args, &live, request, runs))?;
        let runs = runs as f64;
        for (item, Sums { items, squares }) in sums {
            let mean = items / runs;
            let known = hourly.entry(item).or_default();
            known.0 += rate * mean;
            known.1 += rate * rate * (squares / runs - mean * mean).max(0.0) / runs;
        }
    }
    let mut items: Vec<ItemRate> = (hourly.into_iter())
        .map(|(item, (per_hour, variance))| {
            let half = Z_999 * variance.sqrt();
            ItemRate { item, per_hour, interval: [(per_hour - half).max(0.0), per_hour + half] }
        })
        .collect();
    items.sort_by(|a, b| b.per_hour.total_cmp(&a.per_hour).then_with(|| a.item.cmp(&b.item)));
    let mut rates = BTreeMap::new();
    for (trigger, rate) in &args.rate {
        *rates.entry(trigger.clone()).or_default() += rate;
    }
    let report = Report {
        ruleset: live.ruleset().to_owned(),
        rates,
        runs,
        seed: args.seed,
        confidence: 0.999,
        evaluated_at_ms,
        items,
    };
    match format {
        Format::Json => output::json(&report)?,
        Format::Table if is_csv => {
            let row = |line: &ItemRate| {
                let numbers = [line.per_hour, line.interval[0], line.interval[1]];
                let numbers = numbers.map(csv::number);
                std::iter::once(line.item.clone()).chain(numbers).collect()
            };
            let rows: Vec<Vec<String>> = report.items.iter().map(row).collect();
            output::raw(&csv::text(&["Item", "Per hour", "From", "To"], &rows, b',')?);
        }
        Format::Table => output::line(&show(&report)),
    }
    Ok(Exit::Ok)
}

/// Evaluates `request` `runs` times and sums the drops by item. Pity carries over between a player's runs.
fn evaluate(
    args: &Args,
    live: &Live,
    mut request: EvalRequest,
    runs: u64,
) -> Result<BTreeMap<String, Sums>, Failure> {
    let mut sums: BTreeMap<String, Sums> = BTreeMap::new();
    let state = rng::seed_state(args.seed);
    for run in 0..runs {
        if run % u64::from(args.rolls_per_player) == 0 {
            request.pity = PityMap::new();
        }
        request.seed = rng::rule_state(state, run);
        let result = live.evaluate(std::slice::from_ref(&request)).pop();
        let evaluated = result
            .ok_or_else(|| Failure::internal("an evaluation gave no result"))?
            .map_err(|error| usage_error(eval_problem(&error)))?;
        let mut drops: BTreeMap<String, f64> = BTreeMap::new();
        for drop in evaluated.outcomes.into_iter().flat_map(|outcome| outcome.loot) {
            *drops.entry(drop.item).or_default() += f64::from(drop.count);
        }
        for (item, count) in drops {
            let known = sums.entry(item).or_default();
            known.items += count;
            known.squares += count * count;
        }
        request.pity = evaluated.pity;
    }
    Ok(sums)
}

fn show(report: &Report) -> String {
    let rows = report.items.iter().map(|line| {
        let [low, high] = line.interval;
        vec![line.item.clone(), format!("{:.3}", line.per_hour), format!("{low:.3} to {high:.3}")]
    });
    let rates: Vec<String> =
        report.rates.iter().map(|(trigger, rate)| format!("{rate} {trigger}")).collect();
    format!(
        "{}\n\nin an hour of {}, evaluated at {}; {} evaluations of each, seed {}",
        output::table(&["ITEM", "PER HOUR", "99.9 %"], &rows.collect::<Vec<_>>()),
        rates.join(", "),
        value::instant_text(report.evaluated_at_ms),
        report.runs,
        report.seed
    )
}
