//! Recognizes a version from an outdated checkout: it lacks the commit of a release, and reverts its change.
//!
//! Neither is enough alone: `git revert` keeps the commit, and a squash merge keeps the change.

use cairn_client::compare::{Downloads, off_thread};
use cairn_control::command::line;
use cairn_gossip::BundleRef;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::plan::edits::{Edit, Edits, Fate};
use cairn_types::channels::{Channel, History};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::{name_list, sanitize};

use super::checkout::Checkout;

/// Describes the release that `target` would undo, if it was built from an outdated checkout. `revision` is its
/// own, as far as the agent has listed it. Makes no request if the working directory's repository lacks that commit.
///
/// # Errors
/// The failure of a request. A version that the agent does not store ends the search instead: it must not block a fix.
pub async fn find(
    downloads: &Downloads<'_>,
    current: &Channel,
    target: &BundleRef,
    revision: Option<&str>,
) -> Result<Option<String>, Failure> {
    // A return to an earlier version has its own confirmation.
    if current.remembers(&target.version) {
        return Ok(None);
    }
    match Box::pin(search(downloads, current, target, revision)).await {
        Err(failure) if failure.exit == Exit::Usage => Ok(None),
        result => result,
    }
}

async fn search(
    downloads: &Downloads<'_>,
    current: &Channel,
    target: &BundleRef,
    revision: Option<&str>,
) -> Result<Option<String>, Failure> {
    let releases = releases(current);
    let [live, _, ..] = releases[..] else { return Ok(None) };
    let revision = match revision {
        Some(revision) => revision.to_owned(),
        None => downloads.revision(target).await?,
    };
    let checkout = Checkout::Revision(&revision);
    if !checkout.is_known() || checkout.lacks(&downloads.revision(live).await?) == Some(false) {
        return Ok(None);
    }
    let path = format!("/v1/channels/{}/history", current.channel);
    let History { generations, .. } = downloads.client.read(&path).await?;
    if line::was_live(current, &generations, &target.digest) {
        return Ok(None);
    }
    // The change may be in a table or a file, whatever the size of the versions.
    let whole = Downloads::new(downloads.client, []);
    let downloads = if downloads.rules_only { &whole } else { downloads };
    let mut merged: Option<&str> = None;
    for [release, before] in releases.array_windows() {
        // The oldest step that names a version has released it.
        let Some(step) = generations.iter().rfind(|step| step.digest == release.digest) else {
            break;
        };
        let commit = step.authorship.revision.as_deref().unwrap_or_default();
        match checkout.lacks(commit) {
            Some(true) => {}
            Some(false) => break,
            None => continue,
        }
        // Releases of another branch had reached the merged one, so reverting them is deliberate.
        if merged.is_some_and(|later| Checkout::Revision(later).lacks(commit) != Some(false)) {
            break;
        }
        let versions = [
            downloads.get(before).await?,
            downloads.get(release).await?,
            downloads.get(live).await?,
            downloads.get(target).await?,
        ];
        let at_ms = super::instant(None)?;
        match off_thread(move || Verdict::of(&versions, at_ms)).await? {
            Verdict::Merged => merged = Some(commit),
            Verdict::Reverted(edits) if edits.is_empty() => {}
            Verdict::Reverted(edits) => {
                let text = format!(
                    "{} lacks commit {commit}, and would undo {} by {} (“{}”): {}",
                    target.version,
                    release.version,
                    step.actor,
                    step.reason,
                    name_list(&edits)
                );
                return Ok(Some(sanitize(&text).into_owned()));
            }
        }
    }
    Ok(None)
}

/// Returns the versions whose changes are in effect, latest first. The canaries' version counts, unless its rollout
/// is paused: then its fix may well start from the baseline.
fn releases(current: &Channel) -> Vec<&BundleRef> {
    let paused = current.rollout.as_ref().filter(|rollout| rollout.paused);
    let starts_at_baseline = paused.is_some_and(|rollout| current.line.contains(&rollout.from));
    let newest = current.versions.first().filter(|_| !starts_at_baseline);
    newest.into_iter().chain(&current.line).collect()
}

/// The fate of a release's changes in a version that lacks its commit.
enum Verdict {
    /// It has them all, as after a squash merge. A cherry-pick may have left out earlier releases of that branch.
    Merged,
    /// It returns these to their earlier values, although the live version has them.
    Reverted(Vec<String>),
}

impl Verdict {
    fn of([before, release, live, target]: &[Contents; 4], at_ms: i64) -> Verdict {
        let edits = Edits::between(before, release, at_ms);
        let fates = edits.fates(target);
        if !fates.is_empty() && fates.iter().all(|(_, fate)| matches!(fate, Fate::Kept)) {
            return Verdict::Merged;
        }
        let reverted = |((edit, planned), (_, now)): ((&Edit, Fate), (&Edit, Fate))| {
            matches!((planned, now), (Fate::Reverted, Fate::Kept)).then(|| edit.to_string())
        };
        Verdict::Reverted(fates.into_iter().zip(edits.fates(live)).filter_map(reverted).collect())
    }
}
