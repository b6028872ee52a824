//! The progress of a long upload, on stderr: a bar on a terminal, and occasional lines elsewhere.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use cairn_client::upload::Progress;
use cairn_types::size;

/// Delay before progress is first shown.
const INITIAL_DELAY: Duration = Duration::from_secs(1);
const BAR_PERIOD: Duration = Duration::from_millis(100);
const LINE_PERIOD: Duration = Duration::from_secs(5);
const BAR_COLUMNS: usize = 30;
/// Returns to the start of the line, and clears it.
const CLEAR: &str = "\r\x1b[K";

/// An upload progress indicator. Dropping it removes the bar.
pub(super) struct Meter {
    started: Instant,
    is_terminal: bool,
    /// The time from the start at which the next update is shown.
    due: Duration,
    /// Whether the current request's progress has been shown.
    is_shown: bool,
}

impl Meter {
    pub(super) fn start() -> Meter {
        let is_terminal = io::stderr().is_terminal();
        Meter { started: Instant::now(), is_terminal, due: INITIAL_DELAY, is_shown: false }
    }

    pub(super) fn show(&mut self, progress: Progress) {
        if let Some(text) = self.update(progress, self.started.elapsed()) {
            write(&text);
        }
    }

    fn update(&mut self, progress: Progress, elapsed: Duration) -> Option<String> {
        let Progress { sent_bytes, total_bytes } = progress;
        let total = size::show(total_bytes);
        if sent_bytes >= total_bytes {
            let clear = if self.is_terminal { CLEAR } else { "" };
            return std::mem::take(&mut self.is_shown)
                .then(|| format!("{clear}uploaded {total}; waiting for the controller\n"));
        }
        if elapsed < self.due {
            return None;
        }
        self.is_shown = true;
        self.due = elapsed + if self.is_terminal { BAR_PERIOD } else { LINE_PERIOD };
        let percent = sent_bytes * 100 / total_bytes;
        let amount = format!("{percent}% ({} of {total})", size::show(sent_bytes));
        let bar = "#".repeat(percent as usize * BAR_COLUMNS / 100);
        Some(match self.is_terminal {
            true => format!("{CLEAR}uploading [{bar:BAR_COLUMNS$}] {amount}"),
            false => format!("uploading: {amount}\n"),
        })
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.is_terminal && self.is_shown {
            write(CLEAR);
        }
    }
}

fn write(text: &str) {
    // A closed stderr must not stop the upload.
    let _ = io::stderr().write_all(text.as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the output for a 4 MiB upload that takes `step_ms` per MiB.
    fn render(is_terminal: bool, step_ms: u64) -> String {
        let mut meter = Meter::start();
        meter.is_terminal = is_terminal;
        let update = |step: u64| {
            let progress = Progress { sent_bytes: step << 20, total_bytes: 4 << 20 };
            meter.update(progress, Duration::from_millis(step * step_ms))
        };
        (1..=4).filter_map(update).collect()
    }

    #[test]
    fn only_a_long_upload_shows_progress_and_only_a_terminal_gets_a_bar() {
        assert_eq!(render(true, 100) + &render(false, 100), "");
        assert_eq!(
            render(false, 3_000),
            "uploading: 25% (1 MiB of 4 MiB)\nuploading: 75% (3 MiB of 4 MiB)\n\
             uploaded 4 MiB; waiting for the controller\n"
        );
        assert_eq!(
            render(true, 400),
            "\r\x1b[Kuploading [######################        ] 75% (3 MiB of 4 MiB)\
             \r\x1b[Kuploaded 4 MiB; waiting for the controller\n"
        );
    }
}
