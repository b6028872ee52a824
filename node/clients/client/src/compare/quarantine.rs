//! Compares a version with the quarantined ones, as [`cairn_control::command::quarantine`] specifies.

use std::sync::Arc;

use cairn_control::command::quarantine::{self, RolledBack};
use cairn_gossip::BundleRef;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::plan::edits::Edits;
use cairn_types::channels::{Channel, History};
use cairn_types::clock::wall_ms;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::{Downloads, off_thread};

/// Returns the reasons to refuse `target`, if it brings back every change of a quarantined version. Sends no request
/// unless it [`quarantine::needs_comparison`]. A version that the agent no longer stores is skipped.
///
/// # Errors
/// As [`Downloads::get`].
pub async fn brought_back(
    downloads: &Downloads<'_>,
    current: &Channel,
    target: &BundleRef,
) -> Result<Option<String>, Failure> {
    if !quarantine::needs_comparison(current, target) {
        return Ok(None);
    }
    // Either the harm or its fix may be in a file or a table.
    let whole = Downloads::new(downloads.client, []);
    let downloads = if downloads.rules_only { &whole } else { downloads };
    let path = format!("/v1/channels/{}/history", current.channel);
    let history: History = downloads.client.read(&path).await?;
    let new = Arc::new(downloads.get(target).await?);
    let mut reasons = Vec::new();
    for entry in quarantine::rolled_back(current, &history.generations) {
        reasons.extend(Box::pin(compare(downloads, &entry, (target, &new))).await?);
    }
    Ok((!reasons.is_empty()).then(|| reasons.join("; ")))
}

async fn compare(
    downloads: &Downloads<'_>,
    entry: &RolledBack,
    (target, new): (&BundleRef, &Arc<Contents>),
) -> Result<Option<String>, Failure> {
    let Some(bad) = stored(downloads, &entry.version).await? else { return Ok(None) };
    let Some(restored) = stored(downloads, &entry.restored).await? else { return Ok(None) };
    let new = Arc::clone(new);
    let found = off_thread(move || {
        let edits = Edits::between(&restored, &bad, wall_ms().cast_signed());
        let is_back = !edits.is_empty() && edits.missing_from(&new).is_empty();
        is_back.then_some((edits, restored))
    });
    let Some((edits, restored)) = found.await? else { return Ok(None) };
    for successor in &entry.successors {
        let contents = stored(downloads, successor).await?;
        if contents.is_some_and(|contents| edits.missing_from(&contents).is_empty()) {
            return Ok(None);
        }
    }
    Ok(Some(entry.describe(target, &edits.missing_from(&restored))))
}

async fn stored(
    downloads: &Downloads<'_>,
    version: &BundleRef,
) -> Result<Option<Contents>, Failure> {
    match downloads.get(version).await {
        // The agent's `unknown-version`. A client without access has failed before.
        Err(failure) if failure.exit == Exit::Usage => Ok(None),
        result => result.map(Some),
    }
}
