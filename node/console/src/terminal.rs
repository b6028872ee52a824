//! Renders the console's overview for a terminal. No I/O.

use std::fmt::Write as _;

use cairn_types::text::{padded, sanitize, width};

use crate::page::{Lost, spread_words};
use crate::view::{Mood, View, Zone, ago, grouped};

/// Columns of the bar of a zone.
const BAR: usize = 30;
/// Of one kind on the screen; the rest is counted.
const SHOWN_MAX: usize = 6;
/// What the parts of a bar are drawn with, by version; the last is for nodes that serve nothing.
const FILLS: [char; 5] = ['█', '▒', '▓', '░', '×'];

/// The screen as lines of at most `columns` characters, with colours if wanted.
#[must_use]
pub fn screen(view: &View, lost: Option<&Lost>, columns: usize, colour: bool) -> String {
    let mut text = Screen { text: String::new(), columns, colour };
    let verdict = &view.verdict;
    if let Some(lost) = lost {
        let since = lost.since.utc.get(11..19).unwrap_or_default();
        let stale = format!("? Stale: {} has not responded since {since} UTC.", view.agent);
        text.painted("35;1", &stale);
        text.line(&format!("  {}", lost.reason));
    }
    let paint = match verdict.mood {
        Mood::Well => "32;1",
        Mood::Moving => "34;1",
        Mood::Look => "33;1",
        Mood::Act => "31;1",
    };
    text.painted(paint, &format!("{} {}", verdict.mood.sign(), verdict.sentence));
    text.line(&format!("  {}", verdict.todo));
    verdict.also.iter().for_each(|one| text.line(&format!("  - {one}")));
    if let Some(release) = &view.release {
        let steps = release.steps.iter().enumerate().map(|(index, step)| match index + 1 {
            at if at == release.step => format!("[{step}]"),
            _ => step.clone(),
        });
        let steps = steps.collect::<Vec<_>>().join(" > ");
        text.head(&format!("ROLLOUT OF {}", release.version));
        text.line(&format!("  {steps}: {}", release.detail));
    }
    text.head("FLEET");
    let widest = view.fleet.zones.iter().map(|zone| width(&zone.name)).max().unwrap_or(0);
    for zone in &view.fleet.zones {
        let name = if zone.name.is_empty() { "all nodes" } else { &zone.name };
        text.line(&format!(
            "  {}  {}  {}",
            padded(name, widest),
            bar(zone),
            figures(zone, &view.fleet.versions)
        ));
    }
    if let Some(spread) = &view.spread {
        text.line(&format!("  {}", spread_words(spread)));
    }
    if !view.troubles.is_empty() {
        text.head("PROBLEMS");
        for trouble in &view.troubles {
            text.line(&format!("  {}", trouble.what));
            for who in trouble.who.iter().take(SHOWN_MAX) {
                text.line(&format!("    {}: {}", who.name, who.detail));
            }
            if let more @ 1.. = trouble.count.saturating_sub(SHOWN_MAX) {
                text.line(&format!("    and {} more", grouped(more)));
            }
        }
    }
    text.head("HISTORY");
    for change in view.history.iter().take(SHOWN_MAX) {
        let ago = ago(view.now_ms.saturating_sub(change.at.ms));
        let step = change.step.as_ref().map(|step| format!(", {step}")).unwrap_or_default();
        let (version, actor, reason) = (&change.version, &change.actor, &change.reason);
        text.line(&format!("  {version}{step}  {ago}, {actor}: {reason}"));
    }
    if !view.news.is_empty() {
        text.head("ACTIVITY");
        for news in view.news.iter().take(SHOWN_MAX) {
            let time = news.at.utc.get(11..19).unwrap_or_default();
            text.line(&format!("  {time}  {}", news.text));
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
    /// A line, cut where the terminal ends.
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

    fn painted(&mut self, paint: &str, line: &str) {
        if self.colour {
            let _ = write!(self.text, "\u{1b}[{paint}m");
        }
        self.line(line);
        if self.colour {
            self.text.insert_str(self.text.len() - 1, "\u{1b}[0m");
        }
    }

    fn head(&mut self, head: &str) {
        self.text.push('\n');
        self.painted("1", head);
    }
}

fn bar(zone: &Zone) -> String {
    let parts: Vec<usize> = zone.serving.iter().copied().chain([zone.silent]).collect();
    let mut drawn = String::new();
    for (index, count) in parts.iter().enumerate().filter(|(_, count)| **count > 0) {
        let is_silent = index + 1 == parts.len();
        let fill = FILLS[if is_silent { FILLS.len() - 1 } else { index.min(FILLS.len() - 2) }];
        let width = (count * BAR).div_ceil(zone.nodes.max(1));
        drawn.extend(std::iter::repeat_n(fill, width));
    }
    // What was rounded up is taken from the first and largest part.
    let over = drawn.chars().count().saturating_sub(BAR);
    let cut: String = drawn.chars().skip(over).collect();
    format!("{cut:<BAR$}")
}

fn figures(zone: &Zone, versions: &[String]) -> String {
    let served = zone.serving.iter().zip(versions).filter(|(count, _)| **count > 0);
    let served = served.map(|(count, version)| format!("{} on {version}", grouped(*count)));
    let silent = (zone.silent > 0).then(|| format!("{} not serving", grouped(zone.silent)));
    let unwell = (zone.unwell > 0).then(|| format!("{} unhealthy", grouped(zone.unwell)));
    served.chain(silent).chain(unwell).collect::<Vec<_>>().join(", ")
}
