//! `cairn calendar`: lists when timers and scheduled overrides are active and where they overlap.

mod page;

use std::path::PathBuf;

use cairn_cli::output::{self, Format};
use cairn_ruleset::calendar::{
    Calendar, Overview, PeriodError, TimeZone, calendar, document, with_overrides,
};
use cairn_ruleset::contents::Contents;
use cairn_ruleset::ir::{Schedule, TimerDef};
use cairn_ruleset::schedule;
use cairn_ruleset::value::duration_text;
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use cairn_types::text::plural;
use maud::Html;
use serde::Serialize;

use super::version::Version;

const DEFAULT_PERIOD_MS: i64 = 28 * 86_400_000;

const EXAMPLES: &str = "Examples:
  # list December in Paris time
  cairn calendar rules/ --from 2026-12-01 --to 2026-12-31 --zone Europe/Paris
  # list one timer
  cairn calendar rules/ --from 2026-12-24 --to 2026-12-26 --timer night_hunt
  # export to a calendar application
  cairn calendar rules/ --from 2026-12-01 --to 2026-12-31 --ics > events.ics
  # write an HTML report
  cairn calendar rules/ --from 2026-12-01 --to 2026-12-31 --page december.html";

/// List when timers and scheduled overrides are active, and where they overlap
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Directory of rules, rule file or bundle
    rules: PathBuf,
    /// First day, or a timestamp such as 2026-12-01T18:00:00Z
    #[arg(long, value_name = "DATE")]
    from: String,
    /// Last day (inclusive), or a timestamp
    #[arg(long, value_name = "DATE")]
    to: String,
    /// Time zone for input and output [default: the timers' zone if they all share one, otherwise UTC]
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// List only this timer (repeatable)
    #[arg(long, value_name = "TIMER")]
    timer: Vec<String>,
    /// Print iCalendar (RFC 5545) instead of a table
    #[arg(long)]
    ics: bool,
    /// Write a self-contained HTML report to this file
    #[arg(long, value_name = "FILE.html", conflicts_with = "ics")]
    page: Option<PathBuf>,
}

#[derive(Serialize)]
struct Report<'a> {
    ruleset: &'a str,
    zone: &'a str,
    from_ms: i64,
    to_ms: i64,
    #[serde(flatten)]
    calendar: &'a Calendar,
}

/// Fails with exit code 2 for an invalid period or an unknown timer, 3 for invalid rules.
pub fn run(args: &Args, format: Format) -> Result<Exit, Failure> {
    let mut contents = Version::open(&args.rules)?.contents;
    if let Some(unknown) =
        args.timer.iter().find(|name| !contents.timers.iter().any(|timer| timer.name == **name))
    {
        let known = contents.timers.iter().map(|timer| timer.name.as_str());
        return Err(Failure::usage(format!("no timer `{unknown}` in {}", args.rules.display()))
            .hint(suggest::hint(unknown, known)));
    }
    contents.timers.retain(|timer| args.timer.is_empty() || args.timer.contains(&timer.name));
    let zone_name = args.zone.as_deref().unwrap_or_else(|| default_zone(&contents.timers));
    let zone = TimeZone::named(zone_name).map_err(invalid)?;
    let (from_ms, to_ms) =
        (zone.first(&args.from).map_err(invalid)?, zone.last(&args.to).map_err(invalid)?);
    let list = if args.timer.is_empty() { with_overrides } else { calendar };
    let calendar = list(&contents, from_ms, to_ms).map_err(invalid)?;
    if args.ics {
        // Use the start of the period as the timestamp, so that the output is reproducible.
        output::raw(&document(&contents, &calendar, from_ms));
        warn_truncated(&calendar, zone);
        return Ok(Exit::Ok);
    }
    if let Some(path) = &args.page {
        let title = format!("Events of {}", contents.schema.ruleset);
        let draw =
            if args.timer.is_empty() { Overview::with_overrides } else { Overview::of_timers };
        let overview = draw(&contents, from_ms, to_ms).map_err(invalid)?;
        page::write(path, &title, (zone_name, zone), (from_ms, to_ms), &overview)?;
    }
    match format {
        Format::Json => output::json(&Report {
            ruleset: &contents.schema.ruleset,
            zone: zone_name,
            from_ms,
            to_ms,
            calendar: &calendar,
        })?,
        Format::Table => {
            output::line(&show(&calendar, zone));
            warn_truncated(&calendar, zone);
        }
    }
    Ok(Exit::Ok)
}

/// Renders the timers and overrides from the day `from` to `to`. Empty text selects the next four weeks, and the
/// timers' zone.
///
/// # Errors
/// Exit code 2 for an invalid period or zone.
pub fn markup(contents: &Contents, [from, to, zone_name]: [&str; 3]) -> Result<Html, Failure> {
    let zone_name = if zone_name.is_empty() { default_zone(&contents.timers) } else { zone_name };
    let zone = TimeZone::named(zone_name).map_err(invalid)?;
    let minute = wall_ms().cast_signed() / 60_000 * 60_000;
    let from_ms = if from.is_empty() { minute } else { zone.first(from).map_err(invalid)? };
    let to_ms =
        if to.is_empty() { from_ms + DEFAULT_PERIOD_MS } else { zone.last(to).map_err(invalid)? };
    let overview = Overview::with_overrides(contents, from_ms, to_ms).map_err(invalid)?;
    Ok(page::markup((zone_name, zone), (from_ms, to_ms), &overview))
}

fn invalid(error: PeriodError) -> Failure {
    let hint = match &error {
        PeriodError::Zone { zone } => zone_hint(zone),
        _ => "example: --from 2026-12-01 --to 2026-12-31".to_owned(),
    };
    Failure::usage(error.to_string()).hint(hint)
}

/// Returns the time zone that all cron timers share, or else UTC.
fn default_zone(timers: &[TimerDef]) -> &str {
    let mut zones = timers.iter().filter_map(|timer| match &timer.schedule {
        Schedule::Cron { zone, .. } => Some(zone.as_str()),
        Schedule::Every { .. } => None,
    });
    let first = zones.next().unwrap_or("UTC");
    if zones.all(|zone| zone == first) { first } else { "UTC" }
}

/// Suggests a time zone by city, abbreviation or edit distance.
fn zone_hint(input: &str) -> String {
    let near = match schedule::zone_of(input) {
        None if schedule::is_short_zone(input) => None,
        None => suggest::nearest_by_edits(input, schedule::zone_names()),
        known => known,
    };
    match near {
        Some(near) => format!("did you mean `{near}`?"),
        None => "use an IANA time zone, such as `Europe/Paris` or `UTC`".to_owned(),
    }
}

fn show(calendar: &Calendar, zone: TimeZone) -> String {
    let rows: Vec<Vec<String>> = calendar
        .windows
        .iter()
        .map(|window| {
            let duration = window.end_ms - window.start_ms;
            let (until, duration) = match duration {
                0 => ("-".to_owned(), "an instant".to_owned()),
                duration => (zone.text(window.end_ms), duration_text(duration)),
            };
            vec![zone.text(window.start_ms), until, duration, window.timer.clone()]
        })
        .collect();
    let mut text = match rows.is_empty() {
        true => String::new(),
        false => output::table(&["FROM", "UNTIL", "LASTS", "TIMER"], &rows) + "\n\n",
    };
    let rows: Vec<Vec<String>> = calendar
        .overlaps
        .iter()
        .map(|overlap| {
            let duration = duration_text(overlap.end_ms - overlap.start_ms);
            let (a, b) = &overlap.timers;
            let both = if a == b { format!("{a} twice") } else { format!("{a} and {b}") };
            vec![zone.text(overlap.start_ms), zone.text(overlap.end_ms), duration, both]
        })
        .collect();
    if !rows.is_empty() {
        text.push_str(&output::table(&["FROM", "UNTIL", "LASTS", "OVERLAP"], &rows));
        text.push_str("\n\n");
    }
    for timer in &calendar.always {
        text.push_str(&format!("{timer} is active throughout the period\n"));
    }
    text.push_str(&format!(
        "{}, {}",
        plural(calendar.windows.len(), "window"),
        plural(calendar.overlaps.len(), "overlap")
    ));
    text
}

fn warn_truncated(calendar: &Calendar, zone: TimeZone) {
    for (timer, at) in &calendar.cut {
        output::note(&format!(
            "{timer} fires too often to be listed: cut off at {}\n  hint: ask for a shorter period",
            zone.text(*at)
        ));
    }
    if calendar.overlaps_cut {
        output::note("more overlaps than are listed\n  hint: ask for a shorter period, or --timer");
    }
}
