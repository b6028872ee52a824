//! Renders the result of a simulation as a table or as CSV.

use std::time::Duration;

use cairn_ruleset::reads::Reads;
use cairn_ruleset::sim::plot::percent;
use cairn_ruleset::value;
use cairn_types::duration;
use cairn_types::failure::Failure;

use super::{Answer, Line};
use crate::authoring::csv;
use crate::authoring::roll::listed;
use crate::authoring::version::Version;
use crate::output;

/// What took no part, why, and what would let it.
pub(super) fn absences(answer: &Answer, opened: &Version) -> Vec<String> {
    let names = |judged: bool| {
        let of = answer.left_out.iter().filter(|out| out.judged == judged);
        let shown = of.map(|out| match &out.when {
            Some(when) => format!("{} (when {when})", out.entry),
            None => out.entry.clone(),
        });
        shown.collect::<Vec<String>>()
    };
    let (unjudged, failed) = (names(false), names(true));
    let mut lines = Vec::new();
    if let Some(at) = answer.judged_at_ms.filter(|_| !failed.is_empty()) {
        lines.push(format!(
            "left out: {}: does not hold, evaluated at {}\n  hint: {}",
            listed(&failed),
            value::instant_text(at),
            turns(answer, opened)
        ));
    }
    if !unjudged.is_empty() {
        let why = match &answer.trigger {
            None => "no condition is evaluated without --trigger and its --context".to_owned(),
            Some(trigger) => {
                format!(
                    "not evaluated, as the table is not on {trigger} and no rule on it rolls it"
                )
            }
        };
        lines.push(format!("left out: {}: {why}", listed(&unjudged)));
    }
    if let Some(at) = answer.judged_at_ms.filter(|_| failed.is_empty()) {
        lines.push(format!("conditions evaluated at {}", value::instant_text(at)));
    }
    lines
}

/// What can be given that the conditions read which do not hold.
fn turns(answer: &Answer, opened: &Version) -> String {
    let mut all = Reads::default();
    for out in answer.left_out.iter().filter(|out| out.judged) {
        let Some(reads) = &out.reads else {
            // A bundle holds no conditions that could be looked into.
            return "conditions read what --context, --counter, --active and --at give, and parameters \
                    of --zone and --shard"
                .to_owned();
        };
        all.join(reads);
    }
    let (schema, timers) = (&opened.contents.schema, &opened.contents.timers);
    let mut given = Vec::new();
    if let Some(fields) = answer.trigger.as_deref().and_then(|on| opened.fields(on)) {
        let read = all.fields.iter().filter_map(|at| fields.get(usize::from(*at)));
        let names: Vec<String> = read.map(|field| field.name.clone()).collect();
        if !names.is_empty() {
            given.push(format!("--context ({})", listed(&names)));
        }
    }
    let counters = all.counters.iter().filter_map(|at| schema.counters.get(usize::from(*at)));
    given.extend(counters.map(|counter| format!("--counter {}=N", counter.name)));
    let timers = all.timers.iter().filter_map(|at| timers.get(usize::from(*at)));
    given.extend(timers.map(|timer| format!("--active {}=true or false", timer.name)));
    if all.now || !all.timers.is_empty() {
        given.push("--at TIME".to_owned());
    }
    let differs = |at: &u16| opened.contents.params.overrides.iter().any(|one| one.param == *at);
    if all.params.iter().any(differs) {
        given.push("--zone and --shard for overrides".to_owned());
    }
    match given.is_empty() {
        true => "no flag of this command changes that".to_owned(),
        false => format!("give another {}", given.join(", ")),
    }
}

/// The entries for a spreadsheet; odds are parts of 1.
pub(super) fn sheet(answer: &Answer) -> Result<String, Failure> {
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
    let row = |line: &Line| {
        let [low, high] = line.interval;
        let declared = line.declared.map_or(String::new(), csv::number);
        let numbers = [line.observed, low, high, line.items_per_roll].map(csv::number);
        let droughts = [line.drought_p50, line.drought_p99].map(|length| length.to_string());
        let texts = [line.entry.clone(), line.item.clone(), declared];
        texts.into_iter().chain(numbers).chain(droughts).collect()
    };
    csv::text(&head, &answer.entries.iter().map(row).collect::<Vec<_>>(), b',')
}

pub(super) fn show(answer: &Answer, opened: &Version, took: Duration, threads: usize) -> String {
    let rows: Vec<Vec<String>> = (answer.entries.iter())
        .map(|line| {
            let each = u64::from(answer.rolls_per_player).min(answer.runs);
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
    if let Some(worth) = &answer.value_per_roll {
        let declared = worth.declared.map_or(String::new(), |d| format!(", declared {d:.6}"));
        let half = worth.interval[1] - worth.mean;
        text.push_str(&format!("\n\nvalue per roll: {:.6} ± {half:.6}{declared}", worth.mean));
    }
    if answer.entries.iter().any(|line| line.declared.is_none()) {
        text.push_str("\n\ndeclared odds are not shown: the pities combine to too many states");
    }
    if answer.entries.iter().filter_map(|line| line.declared).sum::<f64>() > 1.000_001 {
        text.push_str(
            "\n\na roll may give several entries, so their odds add up to more than 100 %",
        );
    }
    for line in absences(answer, opened) {
        text.push_str("\n\n");
        text.push_str(&line);
    }
    let early = if answer.complete { "" } else { ", stopped early" };
    text.push_str(&format!(
        "\n\n{} rolls of {} by {} players of up to {} rolls, seed {}, in {} on {threads} threads{early}\n\
         99.9 %: Wilson's interval of a roll giving the entry; a drought is a player's longest run \
         of rolls without it",
        answer.runs,
        answer.table,
        answer.players,
        answer.rolls_per_player,
        answer.seed,
        duration::show(took),
    ));
    text
}
