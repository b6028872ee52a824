//! Renders the console's overview for a terminal. No I/O.

use std::fmt::Write as _;

use cairn_types::text::{padded, sanitize, width};

use crate::page::{Outage, propagation_text};
use crate::view::{Health, View, Zone, ago, grouped};

/// Width of a zone's bar, in columns.
const BAR: usize = 30;
/// Maximum number of entries shown per list.
const SHOWN_MAX: usize = 6;
/// Fill characters by version. The last is for nodes that serve no version.
const FILLS: [char; 5] = ['█', '▒', '▓', '░', '×'];

/// Renders the view as lines of at most `columns` characters, optionally with ANSI colors.
#[must_use]
pub fn screen(view: &View, outage: Option<&Outage>, columns: usize, colour: bool) -> String {
    let mut text = Screen { text: String::new(), columns, colour };
    let headline = &view.headline;
    if let Some(outage) = outage {
        let since = outage.since.utc.get(11..19).unwrap_or_default();
        let stale = format!("? Stale: {} has not responded since {since} UTC.", view.agent);
        text.styled("35;1", &stale);
        text.line(&format!("  {}", outage.reason));
    }
    let style = match headline.health {
        Health::Healthy => "32;1",
        Health::Progressing => "34;1",
        Health::Warning => "33;1",
        Health::Critical => "31;1",
    };
    text.styled(style, &format!("{} {}", headline.health.symbol(), headline.sentence));
    text.line(&format!("  {}", headline.advice));
    headline.notes.iter().for_each(|one| text.line(&format!("  - {one}")));
    if let Some(release) = &view.release {
        let steps = release.steps.iter().enumerate().map(|(index, step)| match index + 1 {
            at if at == release.step => format!("[{step}]"),
            _ => step.clone(),
        });
        let steps = steps.collect::<Vec<_>>().join(" > ");
        text.heading(&format!("ROLLOUT OF {}", release.version));
        text.line(&format!("  {steps}: {}", release.detail));
    }
    text.heading("FLEET");
    let widest = view.fleet.zones.iter().map(|zone| width(&zone.name)).max().unwrap_or(0);
    for zone in &view.fleet.zones {
        let name = if zone.name.is_empty() { "all nodes" } else { &zone.name };
        text.line(&format!(
            "  {}  {}  {}",
            padded(name, widest),
            bar(zone),
            zone_counts(zone, &view.fleet.versions)
        ));
    }
    if let Some(propagation) = &view.propagation {
        text.line(&format!("  {}", propagation_text(propagation)));
    }
    let lists = [("PROBLEMS", &view.problems), ("WARNINGS", &view.warnings)];
    for (heading, all) in lists.into_iter().filter(|(_, all)| !all.is_empty()) {
        text.heading(heading);
        for problem in all {
            text.line(&format!("  {}", problem.summary));
            for node in problem.affected.iter().take(SHOWN_MAX) {
                text.line(&format!("    {}: {}", node.name, node.detail));
            }
            if let more @ 1.. = problem.count.saturating_sub(SHOWN_MAX) {
                text.line(&format!("    and {} more", grouped(more)));
            }
        }
    }
    text.heading("HISTORY");
    for change in view.history.iter().take(SHOWN_MAX) {
        let ago = ago(view.now_ms.saturating_sub(change.at.ms));
        let step = change.step.as_ref().map(|step| format!(", {step}")).unwrap_or_default();
        let (version, actor, reason) = (&change.version, &change.actor, &change.reason);
        let key = change.signed_by.as_ref().map(|key| format!(", key {key}")).unwrap_or_default();
        text.line(&format!("  {version}{step}  {ago}{key}, {actor}: {reason}"));
    }
    if !view.activity.is_empty() {
        text.heading("ACTIVITY");
        for entry in view.activity.iter().take(SHOWN_MAX) {
            let time = entry.at.utc.get(11..19).unwrap_or_default();
            text.line(&format!("  {time}  {}", entry.text));
        }
    }
    text.text
}

struct Screen {
    text: String,
    columns: usize,
    colour: bool,
}

impl Screen {
    /// Appends a line, truncated to the terminal width.
    fn line(&mut self, line: &str) {
        let line = sanitize(line);
        match line.char_indices().nth(self.columns) {
            Some(_) => {
                let cut: String = line.chars().take(self.columns.saturating_sub(1)).collect();
                let _ = writeln!(self.text, "{cut}…");
            }
            None => _ = writeln!(self.text, "{line}"),
        }
    }

    fn styled(&mut self, style: &str, line: &str) {
        if self.colour {
            let _ = write!(self.text, "\u{1b}[{style}m");
        }
        self.line(line);
        if self.colour {
            self.text.insert_str(self.text.len() - 1, "\u{1b}[0m");
        }
    }

    fn heading(&mut self, head: &str) {
        self.text.push('\n');
        self.styled("1", head);
    }
}

fn bar(zone: &Zone) -> String {
    let parts: Vec<usize> = zone.serving.iter().copied().chain([zone.inactive]).collect();
    let mut drawn = String::new();
    for (index, count) in parts.iter().enumerate().filter(|(_, count)| **count > 0) {
        let is_inactive = index + 1 == parts.len();
        let fill = FILLS[if is_inactive { FILLS.len() - 1 } else { index.min(FILLS.len() - 2) }];
        let width = (count * BAR).div_ceil(zone.nodes.max(1));
        drawn.extend(std::iter::repeat_n(fill, width));
    }
    // Trim the rounding excess from the first segment, which is usually the largest.
    let over = drawn.chars().count().saturating_sub(BAR);
    let cut: String = drawn.chars().skip(over).collect();
    format!("{cut:<BAR$}")
}

fn zone_counts(zone: &Zone, versions: &[String]) -> String {
    let served = zone.serving.iter().zip(versions).filter(|(count, _)| **count > 0);
    let served = served.map(|(count, version)| format!("{} on {version}", grouped(*count)));
    let inactive = (zone.inactive > 0).then(|| format!("{} not serving", grouped(zone.inactive)));
    let unhealthy = (zone.unhealthy > 0).then(|| format!("{} unhealthy", grouped(zone.unhealthy)));
    served.chain(inactive).chain(unhealthy).collect::<Vec<_>>().join(", ")
}
