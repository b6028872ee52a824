//! `cairn plan`: shows the semantic difference between two versions.

pub mod checkout;
mod git;
pub mod limit;
pub mod odds;
pub mod outdated;
pub mod remarks;
pub mod reverts;
pub mod served;
#[cfg(test)]
mod tests;
mod text;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cairn_cli::flags::{ChannelArgs, NodeArgs};
use cairn_cli::output::{self, Format};
use cairn_client::channel;
use cairn_client::compare::Downloads;
use cairn_console::changes::changes;
use cairn_ruleset::plan::review::{Excess, Review, ValueCheck};
use cairn_ruleset::plan::{Action, Comparison, Extent, Kind, Odds};
use cairn_ruleset::sim::ROLLS_PER_PLAYER;
use cairn_types::channels::Channel;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::preview::Factor;
use cairn_types::text::sanitize;
use maud::Html;
use serde::ser::SerializeSeq as _;
use serde::{Serialize, Serializer};

use self::checkout::Checkout;
use self::limit::ValueLimit;
use self::remarks::Fleet;
use self::reverts::{Found, New, Revert};
use super::version::Version;
use crate::diagnostics;

const EXAMPLES: &str = "Examples:
  cairn plan rules/                               # compare with the live version
  cairn plan hunt-1.4.1.bundle rules/             # compare a bundle with a directory
  cairn plan old/ new/ --at 2026-12-01T00:00:00Z  # compare timers from this time on
  cairn plan rules/ -o json                       # for CI; exits with 3 on any difference
  cairn plan rules/ --max-odds-change 3x          # for CI; exits with 3 only if odds triple or fall to a third
  cairn plan rules/ --max-value-change 3x         # the same for parameters, cells and the amounts of rules";

/// Show the effect of a change on values, odds, dates, rule decisions, tables and files
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES, after_help = "Exit codes: 0 no semantic difference, 3 the versions differ; with --max-odds-change or --max-value-change, 3 only if a limit is exceeded")]
pub struct Args {
    /// Old version (a directory, rule file or bundle); if it is the only argument, the new version
    first: PathBuf,
    /// New version; if omitted, FIRST is compared with the agent's live version
    second: Option<PathBuf>,
    /// Compare timers from this time on: RFC 3339, a date or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME")]
    at: Option<String>,
    /// Show all changes, rows, lines and values without truncation
    #[arg(long)]
    full: bool,
    /// Largest factor by which an item may drop more or less, such as 3x; other differences then exit with 0
    #[arg(long, value_name = "FACTOR")]
    max_odds_change: Option<Factor>,
    #[command(flatten)]
    values: ValueLimit,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

#[derive(Serialize)]
struct Report<'a> {
    old: &'a str,
    new: &'a str,
    at_ms: i64,
    changed: usize,
    added: usize,
    removed: usize,
    decide_differently: usize,
    breaking: usize,
    changes: Changes<'a>,
    summary: String,
    /// Only in a comparison with the live version.
    #[serde(skip_serializing_if = "<[Revert]>::is_empty")]
    reverts: &'a [Revert],
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    remarks: &'a [String],
    /// Only with `--max-odds-change`.
    #[serde(flatten)]
    odds: Option<&'a odds::Check>,
    /// Only with `--max-value-change`.
    #[serde(skip_serializing_if = "Option::is_none")]
    values_over_limit: Option<&'a [Excess]>,
    /// Only with a limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    not_examined: Option<&'a [String]>,
    /// Only during a rollout: the plans for the baseline's hosts and for the canaries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    rollout: Vec<Report<'a>>,
}

/// The changes to rules and to content, as one list.
struct Changes<'a>(&'a Comparison<'a>, Extent);

impl Serialize for Changes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(None)?;
        self.0.plan().changes.iter().try_for_each(|change| list.serialize_element(change))?;
        self.0.content(self.1).try_for_each(|change| list.serialize_element(&change))?;
        list.end()
    }
}

/// Exit code 3 for invalid rules, 6 if the agent is unreachable.
pub async fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let at_ms = instant(args.at.as_deref())?;
    // Compile first, so that compile errors are reported without waiting for an agent.
    let (old, new) = match &args.second {
        Some(second) => (Version::open_earlier(&args.first)?, Version::open(second)?),
        None => {
            let new = Version::open(&args.first)?;
            (Version::live(&args.node, &args.channel).await?, new)
        }
    };
    let (mut found, mut groups) = (Found::default(), Vec::new());
    let mut fleet = Fleet::default();
    let limits = Limits { odds: args.max_odds_change, values: args.values.clone() };
    if args.second.is_none() {
        let client = args.node.client()?;
        let downloads = Downloads::new(&client, []);
        let current = async {
            let name = channel::resolve(&client, args.channel.channel.as_deref()).await?;
            channel::read(&client, &name).await
        };
        match current.await {
            Ok(current) => {
                fleet = remarks::fleet(&client, &current.channel).await;
                groups = rollout_groups(&downloads, &current, limits.is_set()).await?;
                let new = (
                    New::Local(&new),
                    new.contents.source.as_ref().map(|_| Checkout::Path(&args.first)),
                );
                found = reverts::find(&downloads, &current, new, Duration::MAX).await;
            }
            // A limit must not pass while a rollout may be running.
            Err(failure)
                if limits.is_set() && matches!(failure.exit, Exit::Unreachable | Exit::Timeout) =>
            {
                return Err(failure);
            }
            Err(failure) => found.unchecked = Some(failure.message),
        }
    }
    let options = (args.full, &limits, &found.reverts[..]);
    let mut paths = args.second.iter().chain([&args.first]);
    let rules = paths.find(|path| crate::version::is_rules(path)).map(PathBuf::as_path);
    let exit = print((&old, &groups), (&new, rules, "--full"), &fleet, at_ms, options, format)?;
    found.print();
    Ok(exit)
}

fn warn(text: &str) {
    output::note(&format!("warning: {}", sanitize(text)));
}

/// Names a running rollout, and returns its versions with their headings. A limit needs both of them.
async fn rollout_groups(
    downloads: &Downloads<'_>,
    current: &Channel,
    has_limit: bool,
) -> Result<Vec<(String, Version)>, Failure> {
    served::rollout_notice(current).iter().for_each(|notice| warn(notice));
    let mut groups = Vec::new();
    for one in served::versions(current) {
        let Some(heading) = one.heading.clone() else { continue };
        match one.download(downloads).await {
            Ok(version) => groups.push((heading, version)),
            Err(failure) => {
                let message =
                    format!("cannot compare with {}: {}", one.version.version, failure.message);
                if has_limit {
                    return Err(
                        Failure::new(failure.exit, message).hint("name a controller with --addr")
                    );
                }
                warn(&message);
            }
        }
    }
    Ok(groups)
}

/// Prints the changes from `old` to `new`. Timers are compared from `at_ms` on.
pub fn between(
    channel: &str,
    [old, new]: [&Version; 2],
    at_ms: i64,
    full: bool,
    format: Format,
) -> Result<Exit, Failure> {
    let for_more =
        format!("`{}`", history_command(channel, [&old.contents.version, &new.contents.version]));
    print(
        (old, &[]),
        (new, None, &for_more),
        &Fleet::default(),
        at_ms,
        (full, &Limits::default(), &[]),
        format,
    )
}

/// The command that shows every difference between two published versions.
pub fn history_command(channel: &str, [old, new]: [&str; 2]) -> String {
    sanitize(&format!("cairn history {old} {new} --full --channel {channel}")).into_owned()
}

#[derive(Default)]
struct Limits {
    odds: Option<Factor>,
    values: ValueLimit,
}

impl Limits {
    fn is_set(&self) -> bool {
        self.odds.is_some() || self.values.max_value_change.is_some()
    }
}

/// The plan for the hosts that have `old`.
struct Part<'a> {
    heading: Option<&'a str>,
    old: &'a Version,
    comparison: Comparison<'a>,
    check: Option<odds::Check>,
    /// The values beyond their limit that fail it, and those that are allowed.
    excesses: [Vec<Excess>; 2],
    not_examined: Vec<String>,
}

/// `groups` has the versions of a rollout. They affect the exit code only through `limits`. `for_more` is what
/// shows the omitted parts.
fn print(
    (old, groups): (&Version, &[(String, Version)]),
    (new, rules, for_more): (&Version, Option<&Path>, &str),
    fleet: &Fleet,
    at_ms: i64,
    (full, limits, reverts): (bool, &Limits, &[Revert]),
    format: Format,
) -> Result<Exit, Failure> {
    let mut olds: Vec<_> = groups.iter().map(|(heading, old)| (Some(&**heading), old)).collect();
    let own = olds.iter().position(|(_, one)| one.digest == old.digest).unwrap_or_else(|| {
        olds.push(((!groups.is_empty()).then_some("For this agent"), old));
        groups.len()
    });
    let mut parts = Vec::new();
    for (heading, old) in olds {
        let comparison = compare(old, new, at_ms)?;
        let mut not_examined = Vec::new();
        let check = limits
            .odds
            .map(|max| odds::Check::new([old, new], &comparison, (at_ms, max), &mut not_examined));
        let values = limits
            .values
            .max_value_change
            .map(|max| ValueCheck::new(&comparison, &|factor| max.is_exceeded_by(factor)));
        let ValueCheck { over, not_examined: mut gaps } = values.unwrap_or_default();
        gaps.retain(|gap| !not_examined.contains(gap));
        not_examined.extend(gaps);
        parts.push(Part {
            heading,
            old,
            comparison,
            check,
            excesses: limits.values.partition(over),
            not_examined,
        });
    }
    let remarks = remarks::remarks(&parts[0].old.contents, &new.contents, fleet, at_ms);
    let extent = if full { Extent::Full } else { Extent::Brief };
    if format == Format::Json {
        let report = |at: usize| {
            let Part { old, comparison, check, excesses: [over, _], not_examined, .. } = &parts[at];
            Report {
                old: &old.label,
                new: &new.label,
                at_ms,
                changed: comparison.count(Action::Changed),
                added: comparison.count(Action::Added),
                removed: comparison.count(Action::Removed),
                decide_differently: comparison.plan().differing(),
                breaking: comparison.breaking(),
                changes: Changes(comparison, extent),
                summary: comparison.summary(),
                reverts: &[],
                remarks: &[],
                odds: check.as_ref(),
                values_over_limit: limits.values.max_value_change.map(|_| &over[..]),
                not_examined: limits.is_set().then_some(not_examined),
                rollout: Vec::new(),
            }
        };
        let rollout = (0..groups.len()).map(report).collect();
        let report = Report { old: &old.label, reverts, remarks: &remarks, rollout, ..report(own) };
        let mut out = output::Stream::default();
        let written = serde_json::to_writer(&mut out, &report).map_err(io::Error::from);
        let written = written.and_then(|()| writeln!(out));
        out.finish(written)?;
    }
    for Part { heading, old, comparison, check, excesses: [over, allowed], not_examined } in &parts
    {
        if format == Format::Table {
            match heading {
                Some(heading) => output::line(&format!("\n{}:", sanitize(heading))),
                None => output::note(&format!("{} → {}", old.label, new.label)),
            }
            let (mut out, colour) = (output::Stream::default(), diagnostics::colour_on_stdout());
            let mut text = text::Text { out: &mut out, extent, colour, for_more };
            let written = in_words(comparison, [old, new], rules, at_ms, |it| text.review(it));
            out.finish(written)?;
            if comparison.plan().changes.iter().any(|change| change.kind == Kind::LootTable) {
                output::note(&odds_note());
            }
        }
        let lines = (check.iter().flat_map(odds::Check::item_lines))
            .chain(not_examined.iter().map(|effect| format!("not examined: {effect}")))
            .chain(check.iter().flat_map(odds::Check::findings))
            .chain(limits.values.lines(over, allowed));
        lines.for_each(|line| output::note(&sanitize(&line)));
    }
    remarks.iter().for_each(|remark| output::note(&format!("remark: {}", sanitize(remark))));
    let is_within = |one: &Part<'_>| {
        one.excesses[0].is_empty() && one.check.iter().all(|check| check.odds_over_limit.is_empty())
    };
    let passed = if limits.is_set() {
        parts.iter().all(is_within)
    } else {
        parts[own].comparison.is_empty()
    };
    Ok(if passed { Exit::Ok } else { Exit::Findings })
}

/// Returns a plan's summary line, the players who move, and up to `odds_max` of its largest odds changes. Samples
/// fewer inputs than `cairn plan`, and estimates odds that are expensive to compute. With `rules_only`, the versions
/// lack their content and targeting, so equal ones may still differ.
///
/// # Errors
/// Exit code 1 if a version's image is invalid.
pub fn summary(
    old: &Version,
    new: &Version,
    odds_max: usize,
    rules_only: bool,
) -> Result<Vec<String>, Failure> {
    let comparison = quick_compare(old, new)?;
    let odds = Odds::quick(&old.contents, &new.contents, comparison.plan()).changes;
    let odds = odds.iter().take(odds_max).map(|change| format!("  {}", odds::line(change)));
    let verdict = match rules_only && comparison.is_empty() {
        true => "Plan: incomplete".to_owned(),
        false => comparison.summary(),
    };
    let first = format!("{} → {}. {verdict}", old.label, new.label);
    let audiences = comparison.plan().changes.iter().filter(|change| change.is_audience());
    let moves = audiences.flat_map(|change| {
        let notes = change.details.iter().filter(|one| one.old.is_none() && one.new.is_none());
        notes.map(|note| format!("  {}: {}", change.name, Extent::Brief.detail(note).what))
    });
    Ok(std::iter::once(first).chain(moves).chain(odds).collect())
}

pub fn quick_compare<'a>(old: &'a Version, new: &'a Version) -> Result<Comparison<'a>, Failure> {
    let (mut before, mut after) = (old.machine(), new.machine());
    Comparison::quick((&old.contents, &mut *before), (&new.contents, &mut *after), instant(None)?)
        .map_err(comparison_error)
}

/// Renders the comparison of [`between`] as HTML. `rules` is where to look for missing sources.
///
/// # Errors
/// Exit code 1 if a version's image is invalid.
pub fn markup(old: &Version, new: &Version, rules: Option<&Path>) -> Result<Html, Failure> {
    let at_ms = instant(None)?;
    let compiled = compare(old, new, at_ms)?;
    Ok(in_words(&compiled, [old, new], rules, at_ms, |it| changes(it, "cairn plan --full")))
}

/// Like [`markup`], but looks for no sources. `for_more` is the command that shows everything.
///
/// # Errors
/// Exit code 1 if a version's image is invalid.
pub fn whole_markup(old: &Version, new: &Version, for_more: &str) -> Result<Html, Failure> {
    Ok(changes(&review(&compare(old, new, instant(None)?)?, [old, new]), for_more))
}

/// Like [`whole_markup`], but leaves out what is slow: rare inputs and expensive odds.
///
/// # Errors
/// Exit code 1 if a version's image is invalid.
pub fn quick_markup(old: &Version, new: &Version, for_more: &str) -> Result<Html, Failure> {
    Ok(changes(&review(&quick_compare(old, new)?, [old, new]), for_more))
}

/// Shows the comparison with the sources that Git has, and otherwise the `compiled` one. The two always agree
/// on whether anything has changed.
fn in_words<T>(
    compiled: &Comparison<'_>,
    versions: [&Version; 2],
    rules: Option<&Path>,
    at_ms: i64,
    show: impl FnOnce(&Review<'_>) -> T,
) -> T {
    let has_rules = !compiled.plan().changes.is_empty();
    let found = versions.map(|one| has_rules.then(|| checkout::with_sources(rules, one)).flatten());
    let [old, new] = [0, 1].map(|side| found[side].as_ref().unwrap_or(versions[side]));
    let worded = found.iter().any(Option::is_some).then(|| compare(old, new, at_ms).ok());
    match worded.flatten().filter(|worded| !worded.is_empty()) {
        Some(worded) => show(&review(&worded, [old, new])),
        None => show(&review(compiled, versions)),
    }
}

fn review<'a>(comparison: &'a Comparison<'a>, [old, new]: [&'a Version; 2]) -> Review<'a> {
    Review::new(comparison, [&mut *old.machine(), &mut *new.machine()], [&old.times, &new.times])
}

fn compare<'a>(old: &'a Version, new: &'a Version, at_ms: i64) -> Result<Comparison<'a>, Failure> {
    let (mut before, mut after) = (old.machine(), new.machine());
    Comparison::new((&old.contents, &mut *before), (&new.contents, &mut *after), at_ms)
        .map_err(comparison_error)
}

pub fn comparison_error(cause: impl std::fmt::Display) -> Failure {
    Failure::internal(format!("cannot compare the versions: {cause}"))
}

/// Returns the footnote that explains how loot odds are computed.
fn odds_note() -> String {
    format!(
        "odds assume that all conditions are true. Per-draw odds use weights only, without pity. \
         Per-roll odds include all draws, guaranteed entries, nested tables and pity, averaged \
         over a player's first {ROLLS_PER_PLAYER} rolls, like the declared odds in `cairn sim`"
    )
}

/// Parses a time argument, which defaults to now. An invalid time gives exit code 2.
pub fn instant(text: Option<&str>) -> Result<i64, Failure> {
    let Some(text) = text else {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        return Ok(i64::try_from(now.as_millis()).unwrap_or(i64::MAX));
    };
    let invalid = |reason: String| {
        Failure::usage(reason).hint("use a time such as 2026-12-01T00:00:00Z, from 1970 to 9999")
    };
    super::eval::instant(text).map_err(invalid)
}
