//! Renders the result of a simulation as a table or as CSV.

use std::time::Duration;

use cairn_cli::output;
use cairn_ruleset::reads::Reads;
use cairn_ruleset::sim::plot::percent;
use cairn_ruleset::{targeted, value};
use cairn_types::duration;
use cairn_types::failure::Failure;

use super::{EntryStats, Report};
use crate::csv;
use crate::eval::join_names;
use crate::version::Version;

/// Describes the excluded entries, with the cause and how to include them.
pub(super) fn exclusion_notes(report: &Report, version: &Version) -> Vec<String> {
    let names = |evaluated: bool| {
        let matching = report.left_out.iter().filter(|out| out.evaluated == evaluated);
        let labels = matching.map(|out| match &out.when {
            Some(when) => format!("{} (when {when})", out.entry),
            None => out.entry.clone(),
        });
        labels.collect::<Vec<String>>()
    };
    let (unevaluated, failed) = (names(false), names(true));
    let mut lines = Vec::new();
    if let Some(at) = report.evaluated_at_ms.filter(|_| !failed.is_empty()) {
        lines.push(format!(
            "left out: {}: does not hold, evaluated at {}\n  hint: {}",
            join_names(&failed),
            value::instant_text(at),
            flag_hint(report, version)
        ));
    }
    if !unevaluated.is_empty() {
        let reason = match &report.trigger {
            None => "no condition is evaluated without --trigger and its --context".to_owned(),
            Some(trigger) => {
                format!(
                    "not evaluated, as the table is not on {trigger} and no rule on it rolls it"
                )
            }
        };
        lines.push(format!("left out: {}: {reason}", join_names(&unevaluated)));
    }
    if let Some(at) = report.evaluated_at_ms.filter(|_| failed.is_empty()) {
        lines.push(format!("conditions evaluated at {}", value::instant_text(at)));
    }
    lines
}

/// Suggests the flags that could make the false conditions true.
fn flag_hint(report: &Report, version: &Version) -> String {
    let mut all = Reads::default();
    for out in report.left_out.iter().filter(|out| out.evaluated) {
        let Some(reads) = &out.reads else {
            // A bundle has no source conditions to inspect.
            return "conditions can depend on --context, --counter, --active, --at, --player, --zone and --shard"
                .to_owned();
        };
        all.join(reads);
    }
    let has_player = targeted::extend_reads(&version.contents.targeting(), &mut all);
    let (schema, timers) = (&version.contents.schema, &version.contents.timers);
    let mut flags = Vec::new();
    if let Some(fields) = report.trigger.as_deref().and_then(|on| version.fields(on)) {
        let read = all.fields.iter().filter_map(|at| fields.get(usize::from(*at)));
        let names: Vec<String> = read.map(|field| field.name.clone()).collect();
        if !names.is_empty() {
            flags.push(format!("--context ({})", join_names(&names)));
        }
    }
    let counters = all.counters.iter().filter_map(|at| schema.counters.get(usize::from(*at)));
    flags.extend(counters.map(|counter| format!("--counter {}=N", counter.name)));
    let timers = all.timers.iter().filter_map(|at| timers.get(usize::from(*at)));
    flags.extend(timers.map(|timer| format!("--active {}=true or false", timer.name)));
    if all.now || !all.timers.is_empty() {
        flags.push("--at TIME".to_owned());
    }
    flags.extend(has_player.then(|| "--player ID".to_owned()));
    let differs = |at: &u16| version.contents.params.overrides.iter().any(|one| one.param == *at);
    if all.params.iter().any(differs) {
        flags.push("--zone and --shard for overrides".to_owned());
    }
    match flags.is_empty() {
        true => "no flag of this command changes that".to_owned(),
        false => format!("try a different {}", flags.join(", ")),
    }
}

/// Renders the entries as CSV, with odds as fractions of 1.
pub(super) fn sheet(report: &Report) -> Result<String, Failure> {
    let head = [
        "Entry",
        "Item",
        "Chance",
        "Observed",
        "From",
        "To",
        "Items per roll",
        "Drought p50",
        "Drought p99",
    ];
    let row = |line: &EntryStats| {
        let [low, high] = line.interval;
        let declared = line.declared.map_or(String::new(), csv::number);
        let numbers = [line.observed, low, high, line.items_per_roll].map(csv::number);
        let droughts = [line.drought_p50, line.drought_p99].map(|length| length.to_string());
        let texts = [line.entry.clone(), line.item.clone(), declared];
        texts.into_iter().chain(numbers).chain(droughts).collect()
    };
    csv::text(&head, &report.entries.iter().map(row).collect::<Vec<_>>(), b',')
}

pub(super) fn show(report: &Report, version: &Version, took: Duration, threads: usize) -> String {
    let rows: Vec<Vec<String>> = (report.entries.iter())
        .map(|line| {
            let each = u64::from(report.rolls_per_player).min(report.runs);
            let drought = |length: u32| match u64::from(length) >= each {
                true => format!("≥{length}"),
                false => length.to_string(),
            };
            vec![
                line.entry.clone(),
                line.declared.map_or("?".to_owned(), percent),
                percent(line.observed),
                format!("{} to {}", percent(line.interval[0]), percent(line.interval[1])),
                match line.inside {
                    Some(true) => "yes",
                    Some(false) => "NO",
                    None => "?",
                }
                .to_owned(),
                format!("{:.4}", line.items_per_roll),
                drought(line.drought_p50),
                drought(line.drought_p99),
            ]
        })
        .collect();
    let head =
        ["ENTRY", "DECLARED", "OBSERVED", "99.9 %", "INSIDE", "ITEMS/ROLL", "DROUGHT P50", "P99"];
    let mut text = output::table(&head, &rows);
    if let Some(stats) = &report.value_per_roll {
        let declared = stats.declared.map_or(String::new(), |d| format!(", declared {d:.6}"));
        let half = stats.interval[1] - stats.mean;
        text.push_str(&format!("\n\nvalue per roll: {:.6} ± {half:.6}{declared}", stats.mean));
    }
    if report.entries.iter().any(|line| line.declared.is_none()) {
        text.push_str("\n\ndeclared odds are not shown: the pities combine to too many states");
    }
    if report.entries.iter().filter_map(|line| line.declared).sum::<f64>() > 1.000_001 {
        text.push_str(
            "\n\na roll may give several entries, so their odds add up to more than 100 %",
        );
    }
    for line in exclusion_notes(report, version) {
        text.push_str("\n\n");
        text.push_str(&line);
    }
    let early = if report.complete { "" } else { ", stopped early" };
    text.push_str(&format!(
        "\n\n{} rolls of {} by {} players of up to {} rolls, seed {}, in {} on {threads} threads{early}\n\
         99.9 %: Wilson's interval of a roll giving the entry; a drought is a player's longest run \
         of rolls without it",
        report.runs,
        report.table,
        report.players,
        report.rolls_per_player,
        report.seed,
        duration::show(took),
    ));
    text
}
