//! `cairn preview`: evaluates a published version on the recent inputs of real games, without affecting them.

mod gaps;

use std::collections::BTreeSet;

use cairn_authoring::plan::limit::{self, ValueLimit};
use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::{channel, compare};
use cairn_control::command::preview::Thresholds;
use cairn_gossip::rollout::Share;
use cairn_ruleset::plan::review::Excess;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::preview::{Factor, Preview, percent};
use cairn_types::text::sanitize;
use serde::Serialize;

use self::gaps::Gaps;

const EXAMPLES: &str = "Examples:
  # show what 1.4.2 would decide differently from the live version
  cairn preview 1.4.2
  # for CI: exit with 3 if it would refuse any input, or triple an amount or how often an item drops
  cairn preview 1.4.2 --max-odds-change 3x --max-value-change 3x --min-inputs 1000";
/// Maximum number of table rows, and of nodes in warnings. The JSON output lists all.
const SHOWN_MAX: usize = 15;

/// Show what a published version would decide on the recent inputs of running games
#[derive(Debug, clap::Args)]
#[command(
    before_help = EXAMPLES,
    after_help = "Exit codes: 3 if a threshold is crossed or there are too few inputs or answers, otherwise 0"
)]
pub struct Args {
    /// Published version to evaluate
    version: String,
    /// Largest share of inputs for which the decision may differ
    #[arg(long, value_name = "PERCENT")]
    max_differing: Option<Share>,
    /// Largest share of inputs whose evaluation may fail [default: 0%]
    #[arg(long, value_name = "PERCENT")]
    max_refused: Option<Share>,
    /// Largest factor by which an item may drop more or less often, such as 3x; it applies to items with at
    /// least 10 drops in one version, and to upcoming dates and timers
    #[arg(long, value_name = "FACTOR")]
    max_odds_change: Option<Factor>,
    #[command(flatten)]
    values: ValueLimit,
    /// Fewest inputs that the result must be based on [default: 1]
    #[arg(long, value_name = "COUNT")]
    min_inputs: Option<u64>,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report<'a> {
    version: &'a str,
    inputs: u64,
    differing: u64,
    refused: u64,
    findings: &'a [String],
    not_examined: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    scheduled: &'a [String],
    items_added: &'a BTreeSet<String>,
    items_removed: &'a BTreeSet<String>,
    #[serde(flatten)]
    preview: &'a Preview,
}

/// Exit code 2 for an unpublished version, 6 if the agent is unreachable.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let client = args.node.client()?;
    let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
    let current = channel::read(&client, &name).await?;
    let version = channel::find_version(&client, &current, &args.version).await?;
    let preview = compare::preview(&client, &name, &version, args.node.timeout, true).await?;
    let Args { min_inputs, max_differing, max_refused, max_odds_change, .. } = *args;
    let totals = &preview.totals;
    let mut gaps =
        match current.stable_versions().first().filter(|live| live.digest != version.digest) {
            Some(live) => Gaps::find(&client, [live, &version], totals, max_odds_change).await,
            None => Gaps::default(),
        };
    let needs_amounts = args.values.max_value_change.is_some();
    let mut findings =
        Thresholds { min_inputs, max_differing, max_refused, max_odds_change, needs_amounts }
            .findings(&preview, &(&gaps.items_added | &gaps.items_removed));
    findings.append(&mut gaps.upcoming);
    let amounts = preview.amounts.iter().flat_map(|amounts| &amounts.found.changes);
    let large = amounts.filter(|one| args.values.is_exceeded_by(one.factor()));
    let [over, _] = args.values.partition(large.map(Excess::of_amount).collect());
    if let Some(max) = args.values.max_value_change {
        findings.splice(..0, over.iter().map(|one| format!("{}, limit {max}", limit::line(one))));
        gaps.not_examined.push(
            "parameters, cells, and amounts that only one version emits; use `cairn plan`"
                .to_owned(),
        );
    }
    let inputs = totals.sum(|one| one.inputs);
    match format {
        Format::Json => output::json(&Report {
            version: &version.version,
            inputs,
            differing: totals.sum(|one| one.differing),
            refused: totals.sum(|one| one.refused),
            findings: &findings,
            not_examined: &gaps.not_examined,
            scheduled: &gaps.scheduled,
            items_added: &gaps.items_added,
            items_removed: &gaps.items_removed,
            preview: &preview,
        })?,
        Format::Table => output::line(&show(&preview, &gaps, &findings)),
    }
    for node in preview.coverage.missing.iter().take(SHOWN_MAX) {
        output::note(&format!(
            "warning: {} is not included: {}",
            sanitize(&node.name),
            sanitize(&node.reason)
        ));
    }
    match &preview.amounts {
        Some(amounts) => {
            for node in amounts.coverage.missing.iter().take(SHOWN_MAX) {
                let (name, reason) = (sanitize(&node.name), sanitize(&node.reason));
                output::note(&format!("warning: {name} is not included in the amounts: {reason}"));
            }
            if amounts.found.truncated {
                output::note(
                    "warning: some nodes left out the amounts that changed least, or the latest dates",
                );
            }
        }
        None => output::note("warning: amounts are not compared: the agent is busy"),
    }
    limit::hint(&over).iter().for_each(|hint| output::note(&sanitize(hint)));
    if totals.truncated {
        output::note("warning: some nodes left out the rules and items that changed least");
    }
    if inputs == 0 && preview.coverage.missing.is_empty() {
        output::note("nodes keep inputs for 15 minutes");
    }
    Ok(if findings.is_empty() { Exit::Ok } else { Exit::Findings })
}

fn show(preview: &Preview, gaps: &Gaps, findings: &[String]) -> String {
    let totals = &preview.totals;
    let refusals = totals.refusals().into_iter().map(|(trigger, cause, count)| {
        let inputs = totals.triggers.get(trigger).map_or(0, |one| one.inputs);
        vec![trigger.to_owned(), percent(count, inputs), cause.to_owned()]
    });
    let shifts = totals.shifts().into_iter().map(|shift| {
        let (kind, [live, candidate]) =
            (if shift.is_item { "item" } else { "rule" }, shift.shares());
        let label = format!("{kind} {}", shift.name);
        vec![shift.trigger.to_owned(), label, live, candidate, shift.inputs.to_string()]
    });
    let differing =
        totals.triggers.iter().filter(|(_, one)| one.differing > 0).map(|(trigger, one)| {
            vec![trigger.clone(), percent(one.differing, one.inputs), one.inputs.to_string()]
        });
    let amounts = preview.amounts.iter().flat_map(|amounts| &amounts.found.changes);
    let amounts = amounts.map(|one| vec![one.to_string(), one.inputs.to_string()]);
    let findings = findings.iter().take(SHOWN_MAX).map(|one| format!("! {}", sanitize(one)));
    let mut parts = vec![
        preview.summary(gaps.not_examined.is_empty()),
        table(&["TRIGGER", "REFUSED", "CAUSE"], refusals.collect()),
        table(&["MEAN AMOUNT, LIVE → CANDIDATE", "INPUTS"], amounts.collect()),
        table(&["TRIGGER", "DIFFERING", "INPUTS"], differing.collect()),
        table(&["TRIGGER", "CHANGE", "LIVE", "CANDIDATE", "INPUTS"], shifts.collect()),
        list("NEW ITEMS", &gaps.items_added),
        list("REMOVED ITEMS", &gaps.items_removed),
        list("SCHEDULED", &gaps.scheduled),
        list("NOT EXAMINED", &gaps.not_examined),
        findings.collect::<Vec<_>>().join("\n"),
    ];
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n")
}

fn list<'a>(head: &str, lines: impl IntoIterator<Item = &'a String>) -> String {
    table(&[head], lines.into_iter().map(|line| vec![line.clone()]).collect())
}

/// Renders a truncated table, or an empty string if there are no rows.
fn table(head: &[&str], rows: Vec<Vec<String>>) -> String {
    let (shown, more) = rows.split_at(rows.len().min(SHOWN_MAX));
    match more.len() {
        _ if shown.is_empty() => String::new(),
        0 => output::table(head, shown),
        more => format!("{}\n… and {more} more, which -o json lists", output::table(head, shown)),
    }
}
