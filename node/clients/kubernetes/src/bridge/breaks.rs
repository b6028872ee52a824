//! Rejects a version that would break running games, as `cairn rollout` does.

use std::time::{Duration, Instant};

use cairn_bridge::Report;
use cairn_client::{Client, compare};
use cairn_control::command::breaking::{self, Break};
use cairn_control::command::line;
use cairn_control::command::uses::{Assessment, Comparison};
use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

/// Time for which a refusal stands before the nodes are asked again.
const SURVEY_PERIOD: Duration = Duration::from_secs(15);

/// Caches the last results, because a rejected release is retried every few seconds.
#[derive(Default)]
pub(super) struct BreakingCheck(Option<Checked>);

struct Checked {
    pair: [Digest; 2],
    comparison: Comparison,
    /// See [`Assessment::failures`].
    failures: Vec<String>,
    surveyed: Instant,
}

impl BreakingCheck {
    /// Checks `target` for breaking changes and logs them.
    pub(super) async fn check(
        &mut self,
        agent: &Client,
        (current, status): (&Channel, &Status),
        (target, is_staged): (&BundleRef, bool),
        is_allowed: bool,
    ) -> Result<(), Report> {
        let Some(baseline) = breaking::baseline(current, target, is_staged) else { return Ok(()) };
        // A rollback must not wait for a download.
        if line::is_earlier(current, &target.digest)
            && current.quarantined.iter().all(|one| one.digest != target.digest)
        {
            return Ok(());
        }
        let is_guarded = !is_allowed && breaking::is_guarded(current, target, status);
        let checked = async {
            let checked = self.compare_cached(agent, &baseline, target).await?;
            if is_guarded
                && (checked.failures.is_empty() || checked.surveyed.elapsed() >= SURVEY_PERIOD)
            {
                let versions = (&baseline, target);
                let Assessment { failures, warning } =
                    compare::assess(agent, (current, status), versions, &checked.comparison)
                        .await?;
                if let Some(warning) = warning.filter(|_| failures.is_empty()) {
                    tracing::warn!(
                        version = target.version,
                        warning,
                        "some games cannot be checked"
                    );
                }
                (checked.failures, checked.surveyed) = (failures, Instant::now());
            }
            Ok::<_, Failure>((&checked.comparison.breaks[..], &checked.failures[..]))
        };
        let breaks = match checked.await {
            Ok(breaks) => breaks,
            Err(failure) if is_guarded => {
                let message = format!(
                    "cannot check {} for breaking changes: {}",
                    target.version, failure.message
                );
                return Err(Report::tentative("Unreachable", message));
            }
            Err(failure) => {
                tracing::debug!(error = failure.message, "cannot compare the versions");
                return Ok(());
            }
        };
        match breaking::refusal(current, target, breaks, status).filter(|_| is_guarded) {
            Some(reason) => Err(Report::stalled(
                "Breaking",
                format!(
                    "{reason}; to release it anyway, set the chart's allowBreaking to {} (in a chart of 0.11, to true)",
                    target.version
                ),
            )),
            None => Ok(()),
        }
    }

    async fn compare_cached(
        &mut self,
        agent: &Client,
        old: &BundleRef,
        new: &BundleRef,
    ) -> Result<&mut Checked, Failure> {
        let pair = [old.digest, new.digest];
        let checked = match self.0.take() {
            Some(known) if known.pair == pair => known,
            _ => {
                let downloads = compare::Downloads::new(agent, [old, new]);
                let (before, after) = (downloads.get(old).await?, downloads.get(new).await?);
                let comparison = compare::breaking_changes(&before, &after)?;
                if let Some(Break { description, .. }) = comparison.breaks.first() {
                    tracing::warn!(
                        new.version,
                        count = comparison.breaks.len(),
                        first = description,
                        "the version has breaking changes"
                    );
                }
                Checked { pair, comparison, failures: Vec::new(), surveyed: Instant::now() }
            }
        };
        Ok(self.0.insert(checked))
    }
}
