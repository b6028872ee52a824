//! The record, in an object's status, of its recent specs and of what each did to the channel.
//!
//! A bridge can stop between a directive and the status that records it, and an outdated CRD stores no ledger. So
//! the changes are copied from the channel's history, whose directives name the generation that caused them.

use cairn_gossip::directive::{Cause, Kind, Reason};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};
use serde::{Deserialize, Serialize};

use super::{Origin, Request, WRITER};

/// The number of specs that are kept, which is Helm's default for revisions. The oldest is dropped first.
const SPECS_MAX: usize = 10;
/// Stands for a spec with an override in `recentVersions`.
const OVERRIDDEN: &str = "(override)";
/// The length of [`Pin::id`].
const ID_CHARS: usize = 12;

/// A part of the status, which is sent as a merge patch: `None` removes a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Ledger {
    /// Latest first. A generation that no bridge saw is missing.
    pub(super) specs: Vec<Entry>,
    /// The Helm revision that rendered the object, as last seen.
    helm_revision: Option<u32>,
    pub(super) highest_helm_revision: Option<u32>,
    /// The Helm revision that created the object, unless that is 1.
    first_helm_revision: Option<u32>,
    helm_revision_one: Option<RevisionOne>,
    /// Whether Helm's last command was a rollback between two revisions of one version.
    pub(super) idle_helm_rollback: bool,
}

/// The first spec that a bridge saw with the current revision 1. It outlasts that spec's entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct RevisionOne {
    generation: i64,
    /// `spec.version`.
    version: String,
    /// Whether the revisions were counted from 1 again, as when Flux adopts a release.
    restarted: bool,
}

/// One generation of the object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Entry {
    pub(super) generation: i64,
    pub(super) channel: String,
    /// `None` for a spec with an override.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<String>,
    /// Absent if a bridge or a CRD before 0.9 has recorded the override.
    #[serde(rename = "override", skip_serializing_if = "Option::is_none")]
    pub(super) pin: Option<Pin>,
    /// The channel's generation when a bridge first compared it with the spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seen_at: Option<u64>,
    /// Whether `helm rollback` is known to have applied the spec.
    pub(super) helm_rollback: bool,
    /// Whether Helm has restored the version in place of a spec that was not `Ready`. Edits inherit it.
    ///
    /// The current spec has it even if it is false. So a bridge notices that the CRD of 0.9 prunes it, and keeps
    /// writing until the CRD is applied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after_failure: Option<bool>,
    /// Whether the spec's own version was fully rolled out.
    pub(super) went_live: bool,
    /// The spec's latest change of the channel's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) change: Option<Effect>,
}

/// A spec's override.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Pin {
    pub(super) version: String,
    /// A digest of its version and reason.
    id: String,
    /// `spec.version`.
    pub(super) held_back: String,
    /// Whether `spec.version` has changed since this override was set.
    pub(super) outdated: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Effect {
    pub(super) kind: Kind,
    /// The channel's version before the change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) before: Option<String>,
    /// Whether the channel's version has changed again since.
    pub(super) replaced: bool,
}

impl Entry {
    /// Returns `spec.version`.
    pub(super) fn named(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.held_back.as_str()))
    }

    /// Returns the override's version if there is one, and otherwise `spec.version`.
    pub(super) fn requested(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.version.as_str()))
    }

    /// Returns whether both specs have the same override, or have none and name the same version.
    pub(super) fn repeats(&self, other: &Entry) -> bool {
        let [own, theirs] = [self, other]
            .map(|one| (&one.channel, &one.version, one.pin.as_ref().map(|pin| &pin.id)));
        own == theirs && self.requested().is_some()
    }

    pub(super) fn has_released(&self) -> bool {
        self.change.as_ref().is_some_and(|change| change.kind == Kind::Release)
    }

    pub(super) fn has_made_live(&self, version: &str) -> bool {
        self.went_live && self.version.as_deref() == Some(version)
    }
}

impl Ledger {
    /// Adds a spec, unless its generation is known. `version` is `None` for one with an override.
    fn add(&mut self, generation: i64, channel: &str, version: Option<&str>) {
        let index = self.specs.partition_point(|one| one.generation > generation);
        if self.specs.get(index).is_none_or(|one| one.generation != generation) {
            let (channel, version) = (channel.to_owned(), version.map(str::to_owned));
            self.specs.insert(index, Entry { generation, channel, version, ..Entry::default() });
            self.specs.truncate(SPECS_MAX);
        }
    }

    /// Adds the `recentVersions` of the status of `generation`, which are all that an older bridge or CRD keeps.
    pub fn import(&mut self, generation: i64, channel: &str, versions: &[String]) {
        for (generation, version) in (1..=generation).rev().zip(versions) {
            if self.specs.iter().any(|one| one.generation == generation) {
                break;
            }
            self.add(generation, channel, (version != OVERRIDDEN).then_some(version));
        }
    }

    /// Records the object's current spec, and the Helm revision in its annotation. `ready` is the generation that the
    /// stored status calls `Ready`, if any.
    pub fn record(
        &mut self,
        request: &Request,
        channel: &str,
        revision: Option<u32>,
        ready: Option<i64>,
    ) {
        let generation = request.origin.generation;
        let version = (!request.is_override).then_some(request.version.as_str());
        // A status from a backup describes another object.
        if self.specs.first().is_some_and(|one| one.generation > generation) {
            (self.specs, self.helm_revision_one) = Default::default();
        }
        let is_new = self.specs.first().is_none_or(|one| one.generation < generation);
        let has_helm_run = revision != self.helm_revision;
        // An upgrade renders a new highest number, while a rollback applies a stored manifest.
        let is_rollback =
            has_helm_run && revision.is_some() && revision <= self.highest_helm_revision;
        if self.specs.is_empty() && generation == 1 {
            self.first_helm_revision = revision.filter(|revision| *revision > 1);
        }
        self.helm_revision = revision;
        self.highest_helm_revision = self.highest_helm_revision.max(revision);
        let last = self.specs.first().filter(|one| one.channel == channel);
        let is_same = last.is_some_and(|one| one.version.as_deref() == version);
        // The first sync of Argo CD is an upgrade or an edit. If it names an earlier version, it may be outdated.
        let is_earlier = !is_same && self.specs.iter().any(|one| one.named() == version);
        let is_anew = |version| self.is_rendered_anew(generation, version);
        let is_sync = !is_earlier && is_anew(&request.version) == Some(true);
        // For an object that a later revision has created, nothing shows what revision 1 named.
        let is_one_unknown = self.helm_revision_one.is_none() && self.first_helm_revision.is_some();
        let may_be_rollback = is_rollback && (is_one_unknown || !is_sync);
        let is_rollback = is_rollback && !is_sync;

        // An upgrade and its rollback that no bridge saw leave the number as it was. Argo CD always renders 1.
        let has_missed = last.is_some_and(|one| one.generation + 1 < generation);
        let is_restored = may_be_rollback || (has_missed && !has_helm_run && revision > Some(1));
        let is_inherited = last
            .is_some_and(|one| is_same && one.after_failure == Some(true) && !one.has_released());
        let after_failure = is_inherited || (is_restored && ready != Some(generation - 1));

        let named = request.held_back.as_ref().unwrap_or(&request.version);
        let restarted = has_helm_run
            && revision == Some(1)
            && match &self.helm_revision_one {
                Some(one) => one.version != *named,
                None => !is_one_unknown && is_anew(named) == Some(true),
            };
        if restarted || revision == Some(1) && self.helm_revision_one.is_none() {
            self.helm_revision_one =
                Some(RevisionOne { generation, version: named.clone(), restarted });
        }
        if restarted {
            self.highest_helm_revision = revision;
        }
        if is_new || has_helm_run {
            self.idle_helm_rollback = is_rollback && is_same;
        }
        if is_new {
            self.add(generation, channel, version);
            self.specs[0].helm_rollback = is_rollback;
            self.specs[0].after_failure = Some(after_failure && version.is_some());
        }
        self.specs[0].after_failure.get_or_insert(false);
        if request.is_override && self.specs[0].pin.is_none() {
            self.specs[0].pin = Some(self.pin(request));
        }
    }

    fn pin(&self, request: &Request) -> Pin {
        let version = request.version.clone();
        let text = match Reason::decode(&request.reason) {
            Some(Reason { cause: Cause::Text(text), .. }) => text,
            _ => "",
        };
        let mut id = Digest::of(format!("{version} {text}").as_bytes()).to_string();
        id.truncate(ID_CHARS);
        let held_back = request.held_back.clone().unwrap_or_else(|| version.clone());
        let last = self.specs.iter().skip(1).find(|one| one.named().is_some());
        let outdated = last.is_some_and(|last| {
            last.named() != Some(&held_back)
                || last.pin.as_ref().is_some_and(|pin| pin.version == version && pin.outdated)
        });
        Pin { version, id, held_back, outdated }
    }

    /// Returns whether the annotation of `generation` says 1, although revision 1 did not name `version`. Argo CD
    /// renders that number every time. It is `None` if no bridge saw the object's first spec.
    pub(super) fn is_rendered_anew(&self, generation: i64, version: &str) -> Option<bool> {
        if self.helm_revision != Some(1) {
            return Some(false);
        }
        if let Some(restart) = self.helm_revision_one.as_ref().filter(|one| one.restarted) {
            return Some(restart.generation == generation || restart.version != version);
        }
        match self.specs.last() {
            _ if self.first_helm_revision.is_some() => Some(true),
            Some(first) if first.generation == 1 => Some(first.named() != Some(version)),
            // Helm has dropped that revision too.
            _ => (self.specs.len() == SPECS_MAX).then_some(true),
        }
    }

    /// Records what the specs of `object` have changed. `history` is newest first, and may be incomplete.
    pub fn learn(&mut self, object: &Origin, current: &Channel, history: &[Step]) {
        let history = up_to(current, history);
        let latest = latest_change(current, history);
        let named = self.specs.first().and_then(|one| one.version.as_ref());
        let is_quarantined = current.quarantined.iter().any(|one| Some(&one.version) == named);
        for (index, step) in history.iter().enumerate().rev() {
            let Some(kind @ (Kind::Release | Kind::Rollback)) = step.kind else { continue };
            // On a channel that requires approval, an operator releases for the object.
            let is_approval =
                current.needs_approval && kind == Kind::Release && latest == Some(step);
            let names_step = |one: &Entry| one.version.as_ref() == Some(&step.version);
            let entry = match reason_of(object, step) {
                Some(Reason { cause, origin: Origin { generation, .. } }) => {
                    let named = cause.named();
                    self.add(generation, &current.channel, named);
                    let mut entry = self.specs.iter_mut().find(|one| one.generation == generation);
                    // `import` can only estimate generations.
                    if let Some(plain) = entry.as_mut().filter(|one| one.version.is_some()) {
                        plain.version = named.map(str::to_owned);
                    }
                    entry
                }
                // It belongs to the spec that waited for it. A return to a quarantined version is no retry
                // of an upgrade, so it needs no such proof.
                None => self.specs.iter_mut().find(|one| {
                    let has_waited = one.seen_at.is_some_and(|seen| seen < step.generation);
                    is_approval && names_step(one) && (has_waited || is_quarantined)
                }),
            };
            let Some(entry) = entry else { continue };
            let since = || history[..=index].iter().rev();
            let mut kept = since().take_while(|one| one.digest == step.digest);
            entry.went_live = names_step(entry) && kept.any(|one| one.step.is_none());
            entry.change = Some(Effect {
                kind,
                before: history.get(index + 1).map(|one| one.version.clone()),
                replaced: since().any(|one| one.digest != step.digest),
            });
        }
        if let Some(newest) = self.specs.first_mut() {
            newest.seen_at.get_or_insert(current.generation);
            newest.went_live |= newest.version.is_some()
                && newest.version == current.version
                && current.rollout.is_none();
        }
    }

    /// Returns the channel's generation when a bridge first compared it with the current spec.
    pub(super) fn seen_at(&self) -> Option<u64> {
        self.specs.first()?.seen_at
    }

    /// Returns `status.recentVersions`, by which a bridge recognizes a return if the CRD has pruned the ledger.
    pub fn recent_versions(&self) -> Vec<String> {
        let named = self.specs.iter().map(|one| one.version.as_deref().unwrap_or(OVERRIDDEN));
        let mut versions: Vec<String> = named.map(str::to_owned).collect();
        let is_repeated = versions.first() == versions.get(1);
        versions.dedup();
        versions.truncate(if is_repeated { 2 } else { 3 });
        versions
    }
}

/// Omits the steps that were written after `current` was read.
pub(super) fn up_to<'a>(current: &Channel, history: &'a [Step]) -> &'a [Step] {
    &history[history.partition_point(|step| step.generation > current.generation)..]
}

/// Returns the directive that set the channel's version, if the history reaches back to it.
pub(super) fn latest_change<'a>(current: &Channel, history: &'a [Step]) -> Option<&'a Step> {
    let steps = up_to(current, history).iter();
    let mut since = steps.take_while(|step| Some(step.digest) == current.digest);
    since.find(|step| step.kind != Some(Kind::Continuation)).filter(|step| step.kind.is_some())
}

/// Returns the reason of `step`, if a bridge wrote it for a generation of `object`, up to its current one.
fn reason_of<'a>(object: &Origin, step: &'a Step) -> Option<Reason<'a>> {
    Reason::decode(&step.reason).filter(|Reason { origin, .. }| {
        step.writer == WRITER
            && origin.generation <= object.generation
            && Origin { generation: object.generation, ..origin.clone() } == *object
    })
}
