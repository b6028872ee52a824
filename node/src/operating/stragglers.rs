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

    fn is_due(&mut self, counts: (usize, usize), elapsed: Duration) -> bool {
        let interval = if self.shown_counts == Some(counts) { INTERVAL_MAX } else { INTERVAL_MIN };
        let is_due = elapsed >= self.shown_at + interval;
        if is_due {
            (self.shown_at, self.shown_counts) = (elapsed, Some(counts));
        }
        is_due
    }
}

fn line(
    state: &str,
    (done, nodes): (usize, usize),
    behind: &[String],
    elapsed: Duration,
) -> String {
    let mut named = behind.to_vec();
    named.sort();
    named.truncate(NAMED_MAX);
    let more = match nodes.saturating_sub(done + named.len()) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    let (named, elapsed) = (named.join(", "), duration::show(elapsed));
    format!("  {state} on {done}/{nodes} nodes after {elapsed}, waiting for {named}{more}")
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
