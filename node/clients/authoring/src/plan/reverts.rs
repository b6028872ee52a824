//! Finds the changes of a plan that undo a recent release, or that bring back a rolled-back value.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cairn_cli::output;
use cairn_client::channel;
use cairn_client::compare::{Downloads, off_thread};
use cairn_console::editor::one_off;
use cairn_gossip::BundleRef;
use cairn_ruleset::plan::reverts::{self, Undoes, Undone};
use cairn_ruleset::plan::settings::{Difference, Setting, Settings, differences};
use cairn_types::channels::{Channel, History, Quarantined};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text::{plural, sanitize};
use serde::Serialize;

use super::checkout::Checkout;
use super::served;
use crate::version::Version;

/// Qualifies the reach of a search that has read no content.
const RULES_ONLY: &str =
    "; the versions are large, so only rules were checked, and `cairn plan` checks the rest";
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
    /// The column or attribute, if the rest of the setting undoes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<String>,
    /// The live value and the planned one; `None` if absent.
    old: Option<String>,
    new: Option<String>,
    /// The dates that stand for `old` and `new` in a sentence, if they are one-off events.
    #[serde(skip)]
    dates: [Option<String>; 2],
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

impl Revert {
    /// Whether the whole declaration goes.
    pub fn removes_declaration(&self) -> bool {
        self.new.is_none() && self.part.is_empty() && self.field.is_none()
    }

    /// Whether it removes the very value that `change` has removed.
    pub fn is_removal_in(&self, Difference { key, old, new, .. }: &Difference) -> bool {
        (self.kind, &self.name, &self.part) == (key.kind, &key.name, &key.part)
            && (self.new.is_none() && new.is_none())
            && self.old == old.as_ref().map(shortened)
    }
}

fn shortened(setting: &Setting) -> String {
    setting.to_string().chars().take(VALUE_CHARS_MAX).collect()
}

impl fmt::Display for Revert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, format!("{} {}", self.name, self.part).trim_end())?;
        self.field.iter().try_for_each(|field| write!(f, " {field}"))?;
        match (
            self.dates[0].as_ref().or(self.old.as_ref()),
            self.dates[1].as_ref().or(self.new.as_ref()),
        ) {
            // Their values are digests.
            (Some(_), Some(_)) if ["rules", "file"].contains(&self.kind) => {
                write!(f, ": the change")?
            }
            (Some(old), Some(new)) => write!(f, ": {old} → {new}")?,
            (Some(old), None) => write!(f, ": removing {old}")?,
            (None, new) => write!(f, ": adding {}", new.map_or("", String::as_str))?,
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

/// The result of a search for the work that a version undoes.
#[derive(Default)]
pub struct Found {
    pub reverts: Vec<Revert>,
    /// A warning for each live version whose commit the sources lack.
    pub missing_commits: Vec<String>,
    /// Says how far back the search went, unless a commit is missing.
    pub reach: Option<String>,
    /// The reason why `reverts` is unknown.
    pub unchecked: Option<String>,
}

impl Found {
    /// Returns the warnings other than `reverts`.
    pub fn doubts(&self) -> Vec<String> {
        let unchecked = self.unchecked.iter().map(|why| format!("cannot check for reverts: {why}"));
        self.missing_commits.iter().cloned().chain(unchecked).collect()
    }

    pub fn print(&self) {
        self.doubts()
            .iter()
            .chain(&lines(&self.reverts))
            .for_each(|line| output::note(&format!("warning: {}", sanitize(line))));
        self.reach.iter().for_each(|line| output::note(&sanitize(line)));
    }
}

/// The version to check.
#[derive(Clone, Copy)]
pub enum New<'a> {
    Local(&'a Version),
    Published(&'a BundleRef),
}

/// Compares the changes from each served version to `new` with the versions of the channel that the agent
/// retains. A version that the channel has had is chosen on purpose, so a rollback causes no request.
///
/// `current` may be the record from before the release of `new`.
pub async fn find(
    downloads: &Downloads<'_>,
    current: &Channel,
    (new, checkout): (New<'_>, Option<Checkout<'_>>),
    timeout: Duration,
) -> Found {
    let (New::Local(Version { digest, .. }) | New::Published(BundleRef { digest, .. })) = new;
    let (mut found, served) = (Found::default(), served::versions(current));
    if served.first().is_none_or(|baseline| baseline.version.digest == *digest)
        || current.line.iter().any(|one| one.digest == *digest)
        || current.quarantined.iter().any(|one| one.digest == *digest)
    {
        return found;
    }
    let check = async {
        let path = format!("/v1/channels/{}/history", current.channel);
        let history: History = downloads.client.read(&path).await?;
        for live in &served {
            let step = history.generations.iter().find(|step| step.digest == live.version.digest);
            let Some(revision) = step.and_then(|step| step.authorship.revision.as_ref()) else {
                continue;
            };
            if checkout.is_some_and(|checkout| checkout.lacks(revision) == Some(true)) {
                found.missing_commits.push(format!(
                    "these rules lack commit {revision}, from which {} was built; merge it first",
                    live.version.version
                ));
            }
        }
        search(downloads, current, &history, new).await
    };
    match tokio::time::timeout(timeout, Box::pin(check)).await {
        Ok(Ok((reverts, reach))) => {
            found.reverts = reverts;
            found.reach = reach.filter(|_| found.missing_commits.is_empty());
        }
        Ok(Err(failure)) => found.unchecked = Some(failure.message),
        Err(_) => found.unchecked = Some("it takes too long".to_owned()),
    }
    found
}

/// Returns whether the agent must still have a version. Retention may delete any that the latest record lacks.
async fn is_retained(downloads: &Downloads<'_>, current: &Channel, version: &BundleRef) -> bool {
    current.versions.contains(version)
        && (channel::read(downloads.client, &current.channel).await.ok())
            .is_none_or(|latest| latest.versions.contains(version))
}

/// Returns the reverts and the reach of the search. Fails if the agent lacks a version that it must retain.
async fn search(
    downloads: &Downloads<'_>,
    current: &Channel,
    history: &History,
    new: New<'_>,
) -> Result<(Vec<Revert>, Option<String>), Failure> {
    let served: Vec<_> = served::versions(current).iter().rev().map(|one| one.version).collect();
    let mut versions = served.clone();
    versions.extend(current.line.iter().filter(|one| !served.contains(one)));
    if versions.len() == 1 && current.quarantined.is_empty() {
        return Ok((Vec::new(), None));
    }
    let new = Arc::new(match new {
        New::Local(version) => version.contents.clone(),
        New::Published(version) => downloads.get(version).await?,
    });
    let (at_ms, mut changes) = (super::instant(None)?, Vec::new());
    for live in served {
        let (live, new) = (downloads.get(live).await?, Arc::clone(&new));
        changes.push(off_thread(move || differences(&live, &new, at_ms)).await?);
    }
    let wanted = Arc::new(changes.concat());
    if wanted.is_empty() {
        return Ok((Vec::new(), None));
    }
    // The oldest step that names a version has released it.
    let release = |digest| history.generations.iter().rposition(|step| step.digest == digest);
    let mut cache = BTreeMap::<_, Settings>::new();
    let mut read = async |version: &BundleRef| {
        if let Some(settings) = cache.get(&version.digest) {
            return Ok(Some(settings.clone()));
        }
        match downloads.get(version).await {
            Ok(contents) => {
                let wanted = Arc::clone(&wanted);
                let settings = off_thread(move || Settings::of(&contents, at_ms, &wanted)).await?;
                Ok(Some(cache.entry(version.digest).or_insert(settings).clone()))
            }
            Err(failure)
                if failure.exit == Exit::Usage
                    && !is_retained(downloads, current, version).await =>
            {
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    };
    let (mut releases, mut line) = (Vec::new(), Vec::new());
    for version in versions {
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
    let revert = |live: usize, Undone { change, field, undoes }| {
        let ((digest, version), rollback) = match undoes {
            Undoes::Release(at) => (releases[live + at], None),
            Undoes::Rollback(at) => {
                let Quarantined { digest, version, reason, .. } = quarantined[at];
                ((*digest, version), Some(reason))
            }
        };
        let step = release(digest).map(|at| &history.generations[at]);
        let publisher = step.and_then(|step| step.authorship.publisher.as_ref());
        let [old, new] = [&change.old, &change.new].map(|setting| setting.as_ref().map(shortened));
        Revert {
            dates: [&change.old, &change.new].map(|setting| one_off(setting.as_ref()?)),
            kind: change.key.kind,
            name: change.key.name.clone(),
            part: change.key.part.clone(),
            field,
            old,
            new,
            version: version.clone(),
            rolled_back: rollback.is_some(),
            actor: step.map(|step| step.actor.clone()),
            publisher: publisher.filter(|_| current.needs_approval).map(ToString::to_string),
            reason: rollback.or(step.map(|step| &step.reason)).cloned(),
        }
    };
    let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
    for (live, changes) in changes.iter().enumerate() {
        let mut undone =
            reverts::find(changes, line.get(live + 1..).unwrap_or_default(), &rolled_back);
        undone.retain(|one| seen.insert((one.change.key.clone(), one.field.clone())));
        all.extend(undone.into_iter().map(|one| revert(live, one)));
    }
    let scope = if downloads.rules_only { RULES_ONLY } else { "" };
    let reach = releases.last().map(|(_, oldest)| {
        format!(
            "checked for undone work in {}, back to {oldest}{scope}",
            plural(releases.len(), "release")
        )
    });
    Ok((all, reach))
}
