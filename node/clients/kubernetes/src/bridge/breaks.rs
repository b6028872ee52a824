//! Rejects a version that would break running games, as `cairn rollout` does.

use cairn_bridge::Report;
use cairn_client::{Client, compare};
use cairn_control::command::breaking::{self, Break};
use cairn_control::command::line;
use cairn_gossip::BundleRef;
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::failure::Failure;
use cairn_types::status::Status;

/// Caches the last comparison, because a rejected release is retried every few seconds.
#[derive(Default)]
pub(super) struct BreakingCheck(Option<([Digest; 2], Vec<Break>)>);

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
        let breaks = match self.compare_cached(agent, &baseline, target).await {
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
                format!("{reason}; set allowBreaking to release it anyway"),
            )),
            None => Ok(()),
        }
    }

    async fn compare_cached(
        &mut self,
        agent: &Client,
        old: &BundleRef,
        new: &BundleRef,
    ) -> Result<&[Break], Failure> {
        let pair = [old.digest, new.digest];
        let breaks = match self.0.take() {
            Some((known, breaks)) if known == pair => breaks,
            _ => {
                let before = compare::download(agent, old, true).await?;
                let breaks = compare::breaking_changes(
                    &before,
                    &compare::download(agent, new, true).await?,
                )?;
                if let Some(Break { description, .. }) = breaks.first() {
                    tracing::warn!(
                        new.version,
                        count = breaks.len(),
                        first = description,
                        "the version has breaking changes"
                    );
                }
                breaks
            }
        };
        Ok(&self.0.insert((pair, breaks)).1)
    }
}
