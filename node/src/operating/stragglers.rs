//! The progress of a command that waits for slow or dead nodes, on stderr.

use std::time::Duration;

use cairn_cli::output;
use cairn_types::duration;
use cairn_types::text::sanitize;

/// Delay before the first line, and minimum interval between lines.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Interval at which unchanged progress is repeated.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// Maximum number of nodes that a line names. The rest are counted.
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Stragglers {
    shown_at: Duration,
    shown_counts: Option<(usize, usize)>,
    has_shown_silent: bool,
}

impl Stragglers {
    /// Prints a line if one is due. `counts` are the nodes that have reached `state`, and all nodes.
    pub(super) fn show(
        &mut self,
        state: &str,
        counts: (usize, usize),
        behind: &[String],
        elapsed: Duration,
    ) {
        if self.is_due(counts, elapsed) {
            output::note(&sanitize(&line(state, counts, behind, elapsed)));
        }
    }

    /// Like [`Stragglers::show`], if only `silent` nodes are behind. The first such line is printed at once.
    pub(super) fn show_silent(
        &mut self,
        state: &str,
        counts: (usize, usize),
        silent: &[String],
        elapsed: Duration,
    ) {
        let is_first = !std::mem::replace(&mut self.has_shown_silent, true);
        if is_first || self.is_due(counts, elapsed) {
            (self.shown_at, self.shown_counts) = (elapsed, Some(counts));
            output::note(&sanitize(&silent_line(state, counts, silent, elapsed)));
        }
    }

    fn is_due(&mut self, counts: (usize, usize), elapsed: Duration) -> bool {
        let interval = if self.shown_counts == Some(counts) { INTERVAL_MAX } else { INTERVAL_MIN };
        let is_due = elapsed >= self.shown_at + interval;
        if is_due {
            (self.shown_at, self.shown_counts) = (elapsed, Some(counts));
        }
        is_due
    }
}

fn silent_line(
    state: &str,
    (done, nodes): (usize, usize),
    silent: &[String],
    elapsed: Duration,
) -> String {
    let (names, elapsed) = (names(silent, silent.len()), duration::show(elapsed));
    format!(
        "  {state} on every host that answers ({done}/{nodes} nodes) after {elapsed}; silent: {names}"
    )
}

fn line(
    state: &str,
    (done, nodes): (usize, usize),
    behind: &[String],
    elapsed: Duration,
) -> String {
    let (names, elapsed) = (names(behind, nodes.saturating_sub(done)), duration::show(elapsed));
    format!("  {state} on {done}/{nodes} nodes after {elapsed}, waiting for {names}")
}

/// Lists the first few of `count` nodes, of which `known` have names.
fn names(known: &[String], count: usize) -> String {
    let mut named = known.to_vec();
    named.sort();
    named.truncate(NAMED_MAX);
    let more = match count.saturating_sub(named.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    named.join(", ") + &more
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_rate_limited_and_name_few_nodes() {
        let mut stragglers = Stragglers::default();
        let polls = [(900, 1), (1_000, 2), (1_500, 43), (2_000, 43), (9_000, 43), (12_000, 43)];
        let due = polls.map(|(ms, done)| stragglers.is_due((done, 50), Duration::from_millis(ms)));
        assert_eq!(due, [false, true, false, true, false, true]);
        let behind = ["a", "b", "c", "d", "e", "f"].map(str::to_owned);
        let text = line("active", (43, 50), &behind, Duration::from_secs(2));
        assert!(text.starts_with("  active on 43/50 nodes after 2"), "{text}");
        assert!(text.ends_with("waiting for a, b, c, d, e and 2 more"), "{text}");
    }
}
