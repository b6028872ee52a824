//! The summary of what a release changes. It is computed after the release has been recorded.

use std::time::Duration;

use cairn_authoring::plan;
use cairn_authoring::version::Version;
use cairn_cli::output::{self, Format};
use cairn_types::failure::Failure;
use cairn_types::text::sanitize;
use tokio::sync::oneshot;

/// Time after which the summary is skipped.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which the check for reverts is skipped.
pub(super) const REVERTS_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of loot probability changes to print.
const SHOWN_MAX: usize = 5;

pub(super) struct Summary {
    pub(super) old: Version,
    /// The canaries' version and its heading, if the release replaces a rollout.
    pub(super) canaries: Option<(String, Version)>,
    pub(super) new: Version,
    /// Whether the versions were downloaded without their files and data tables.
    pub(super) rules_only: bool,
    pub(super) format: Format,
}

/// Prints the summary, if there is one and it is ready within [`TIMEOUT`] and `timeout`.
pub(super) async fn print(summary: Option<Summary>, timeout: Duration) {
    let Some(Summary { old, canaries, new, rules_only, format: Format::Table }) = summary else {
        return;
    };
    let history = format!("`cairn history {} {}`", old.label, new.label);
    let computed = run_detached(timeout.min(TIMEOUT), move || {
        let mut lines = plan::summary(&old, &new, SHOWN_MAX, rules_only)?;
        if let Some((heading, old)) = canaries {
            lines.push(format!("{heading}:"));
            lines.extend(plan::summary(&old, &new, SHOWN_MAX, rules_only)?);
        }
        Ok::<_, Failure>(lines)
    });
    let lines = match computed.await {
        Some(Ok(mut lines)) => {
            lines.extend(rules_only.then(|| {
                format!("the versions are large, so only rules were compared; {history} adds files, tables, audiences and scheduled overrides")
            }));
            lines
        }
        Some(Err(failure)) => vec![format!("warning: {}", failure.message)],
        None => vec![format!("the summary takes too long; {history} shows the changes")],
    };
    lines.iter().for_each(|line| output::note(&sanitize(line)));
}

/// Runs `work` on a detached thread: the runtime would wait for a blocking task before the process exits.
async fn run_detached<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send(work()).is_ok()).ok()?;
    tokio::time::timeout(timeout, result).await.ok()?.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_rules_alone_do_not_mean_no_change() {
        let text = "ruleset \"r\" {\ndialect = 1\ncontext = \"r@1\"\n}\n\
            trigger \"t\" { fields = {} }\nrule \"a\" {\non = t\nemit \"b\" {}\n}\n";
        let dir = cairn_harness::files::folder(&[("a.rules.hcl", text)]);
        let version = Version::open(dir.path()).unwrap();
        for (rules_only, verdict) in [(false, "no change in meaning"), (true, "incomplete")] {
            let lines = plan::summary(&version, &version, SHOWN_MAX, rules_only).unwrap();
            assert!(lines[0].ends_with(verdict), "{lines:?}");
        }
    }

    #[test]
    fn unfinished_work_delays_neither_the_command_nor_its_exit() {
        let (_open, never) = std::sync::mpsc::channel::<()>();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        assert_eq!(runtime.block_on(run_detached(Duration::ZERO, move || never.recv())), None);
        drop(runtime);
    }
}
