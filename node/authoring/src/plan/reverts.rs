//! Finds the changes of a plan that undo a recent release, or that bring back a rolled-back value.

use std::collections::BTreeMap;
use std::fmt;

use cairn_client::{Client, compare};
use cairn_gossip::BundleRef;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::plan::reverts::{self, Undoes};
use cairn_ruleset::plan::settings::{Difference, Settings, differences};
use cairn_types::channels::{Channel, History, Quarantined};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use crate::version::Version;

/// Maximum number of rolled-back versions to compare with.
const ROLLED_BACK_MAX: usize = 4;
/// Maximum number of warnings, and of characters in a value.
const SHOWN_MAX: usize = 20;
const VALUE_CHARS_MAX: usize = 80;

#[derive(Clone, Debug, Serialize)]
pub struct Revert {
    pub kind: &'static str,
    pub name: String,
    /// An entry's name, a row's key or an override's conditions.
    pub part: String,
    /// The live value and the planned one; `None` if absent.
    old: Option<String>,
    new: Option<String>,
    /// The release that is reverted, or the version that was rolled back.
    version: String,
    rolled_back: bool,
    /// The actor who released `version`, unless the agent's history lacks that.
    actor: Option<String>,
    /// Its publisher, on a channel where that is another person.
    publisher: Option<String>,
    /// The reason for the release, or for the rollback.
    reason: Option<String>,
}

impl fmt::Display for Revert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, format!("{} {}", self.name, self.part).trim_end())?;
        match (&self.old, &self.new) {
            // Their values are digests.
            (Some(_), Some(_)) if ["rules", "file"].contains(&self.kind) => {
                write!(f, ": the change")?
            }
            (Some(old), Some(new)) => write!(f, ": {old} → {new}")?,
            (Some(old), None) => write!(f, ": removing {old}")?,
            (None, new) => write!(f, ": adding {}", new.as_deref().unwrap_or_default())?,
        }
        let verb = if self.rolled_back { "brings back" } else { "reverts" };
        write!(f, " {verb} {}", self.version)?;
        match (&self.publisher, &self.actor) {
            (Some(publisher), Some(actor)) => write!(f, " by {publisher}, released by {actor}")?,
            (_, actor) => actor.iter().try_for_each(|actor| write!(f, " by {actor}"))?,
        }
        let cause = if self.rolled_back { ", which was rolled back" } else { "" };
        self.reason.iter().try_for_each(|reason| write!(f, "{cause}: “{reason}”"))
    }
}

/// Returns one sentence for each of the first reverts, and one that counts the others.
pub fn lines(all: &[Revert]) -> Vec<String> {
    let more = all.len().saturating_sub(SHOWN_MAX);
    let more =
        (more > 0).then(|| format!("{more} more changes do so, which `cairn plan -o json` lists"));
    all.iter().take(SHOWN_MAX).map(ToString::to_string).chain(more).collect()
}

/// Compares the changes from `live` to `new` with the versions of the channel that the agent retains. With
/// `rules_only`, both lack their content. A version that the channel has had is chosen on purpose, and has none.
///
/// # Errors
/// Exit code 6 if the agent is unreachable, or the agent's error, also for a version that it must retain and
/// lacks.
pub async fn find(
    client: &Client,
    current: &Channel,
    [live, new]: [&Version; 2],
    rules_only: bool,
) -> Result<Vec<Revert>, Failure> {
    let mut earlier = current.line();
    let is_known = earlier.iter().any(|one| one.digest == new.digest)
        || current.quarantined.iter().any(|one| one.digest == new.digest);
    if let Some(at) = earlier.iter().position(|one| one.digest == live.digest) {
        earlier.drain(..=at);
    }
    if is_known || earlier.is_empty() && current.quarantined.is_empty() {
        return Ok(Vec::new());
    }
    let at_ms = super::instant(None)?;
    let changes = differences(&live.contents, &new.contents, at_ms);
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let history: History =
        client.read(&format!("/v1/channels/{}/history", current.channel)).await?;
    // The oldest step that names a version has released it.
    let release = |digest| history.generations.iter().rposition(|step| step.digest == digest);
    let select = |contents: &Contents| Settings::of(contents, at_ms, &changes);
    let mut cache = BTreeMap::from([(live.digest, select(&live.contents))]);
    let mut read = async |version: &BundleRef| {
        if let Some(settings) = cache.get(&version.digest) {
            return Ok(Some(settings.clone()));
        }
        match compare::download(client, version, rules_only).await {
            Ok(contents) => {
                Ok(Some(cache.entry(version.digest).or_insert(select(&contents)).clone()))
            }
            // Retention may have deleted any other version.
            Err(failure) if failure.exit == Exit::Usage && !current.versions.contains(version) => {
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    };
    let (mut releases, mut line) = (vec![(live.digest, &live.contents.version)], Vec::new());
    for version in earlier {
        if let Some(settings) = read(version).await? {
            releases.push((version.digest, &version.version));
            line.push(settings);
        }
    }
    let (mut quarantined, mut rolled_back) = (Vec::new(), Vec::new());
    for entry in current.quarantined.iter().take(ROLLED_BACK_MAX) {
        let Quarantined { version, digest, envelope_bytes, .. } = entry.clone();
        let Some(settings) = read(&BundleRef { version, digest, envelope_bytes }).await? else {
            continue;
        };
        let replaced = match release(digest).and_then(|at| history.generations.get(at + 1)) {
            Some(step) => {
                let (version, envelope_bytes) = (step.version.clone(), step.envelope_bytes);
                read(&BundleRef { version, digest: step.digest, envelope_bytes }).await?
            }
            None => None,
        };
        quarantined.push(entry);
        rolled_back.push((settings, replaced));
    }
    let revert = |(change, undoes): (&Difference, Undoes)| {
        let ((digest, version), rollback) = match undoes {
            Undoes::Release(at) => (releases[at], None),
            Undoes::Rollback(at) => {
                let Quarantined { digest, version, reason, .. } = quarantined[at];
                ((*digest, version), Some(reason))
            }
        };
        let step = release(digest).map(|at| &history.generations[at]);
        let publisher = step.and_then(|step| step.authorship.publisher.as_ref());
        let [old, new] = [&change.old, &change.new].map(|setting| {
            setting.as_ref().map(|one| one.to_string().chars().take(VALUE_CHARS_MAX).collect())
        });
        Revert {
            kind: change.key.kind,
            name: change.key.name.clone(),
            part: change.key.part.clone(),
            old,
            new,
            version: version.clone(),
            rolled_back: rollback.is_some(),
            actor: step.map(|step| step.actor.clone()),
            publisher: publisher.filter(|_| current.needs_approval).map(ToString::to_string),
            reason: rollback.or(step.map(|step| &step.reason)).cloned(),
        }
    };
    Ok(reverts::find(&changes, &line, &rolled_back).into_iter().map(revert).collect())
}
