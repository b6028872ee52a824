//! Recognizes a return to an earlier spec, as by `helm rollback` or a reverted commit, and finds what it undoes.
//!
//! A version that the object has never named is an upgrade, whatever its revision number.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::Report;
use super::ledger::{Effect, Entry, Ledger, latest_change};

pub(super) const NO_HISTORY: &str = "the bridge's agent lacks the channel's history";

/// A spec that names the version of the spec before the last.
pub(super) struct Return<'a> {
    pub(super) now: &'a Entry,
    pub(super) named: &'a str,
    /// The specs that it leaves, which all name one version. Empty if no bridge saw them, or if that is the named one.
    left: Vec<&'a Entry>,
    /// The specs before those.
    earlier: Vec<&'a Entry>,
    /// Whether Helm is known to have restored the spec after an attempt at a release.
    pub(super) follows_attempt: bool,
}

impl Ledger {
    /// Returns the current spec as a return, if the specs have the pattern "A, B, A".
    pub(super) fn as_return(&self, current: &Channel) -> Option<Return<'_>> {
        // A spec for another channel has changed nothing here, like one that no bridge saw.
        let specs = self.specs.iter().filter(|one| one.channel == current.channel);
        let mut plain = specs.take_while(|one| one.version.is_some());
        let now = plain.next()?;
        let mut left: Vec<&Entry> = plain.collect();
        let (named, last) = (now.version.as_deref()?, *left.first()?);
        if last.version == now.version {
            let has_missed = last.generation + 1 < now.generation;
            let back =
                Return { now, named, left: Vec::new(), earlier: left, follows_attempt: false };
            return (has_missed || now.helm_rollback).then_some(back);
        }
        let earlier =
            left.split_off(left.iter().take_while(|one| one.version == last.version).count());
        let preceding = earlier.first()?;
        // Only Helm can show that the spec is one that no bridge saw.
        let was_missed = now.helm_rollback
            && preceding.generation + 1 < left.last()?.generation
            && !is_on_line(current, named);
        let is_return = preceding.version == now.version || was_missed;
        is_return.then_some(Return { now, named, left, earlier, follows_attempt: false })
    }

    /// Returns the current spec as a return, if Helm is known to have restored it after an attempt at a release, and
    /// applying it would be a release. Helm restores its last successful revision, which may be any earlier one.
    pub(super) fn rollback_of_attempt(&self, current: &Channel) -> Option<Return<'_>> {
        let back = self.rollback_at(0, current)?;
        (self.is_rendered_anew(back.now.generation, back.named) == Some(false)).then_some(back)
    }

    pub(super) fn rollback_at(&self, index: usize, current: &Channel) -> Option<Return<'_>> {
        let [now, earlier @ ..] = self.specs.get(index..)? else { return None };
        let (named, last) = (now.version.as_deref()?, earlier.first()?);
        let is_known = now.helm_rollback
            && last.generation + 1 == now.generation
            && earlier.iter().any(|one| one.channel == now.channel && one.named() == Some(named));
        if !is_known || last.channel != now.channel || is_settled(current, named) {
            return None;
        }
        let attempted = last.version.as_deref()?;
        // Between two specs of one version, only the last one's own release is undone.
        let length = if attempted == named { 1 } else { usize::MAX };
        let left = earlier.iter().take(length).take_while(|one| one.repeats(last)).collect();
        let back = Return { now, named, left, earlier: Vec::new(), follows_attempt: true };
        let has_released = back.last_change().is_some_and(|(_, one)| one.kind == Kind::Release);
        let has_failed = !last.helm_rollback && !last.went_live && !is_settled(current, attempted);
        (has_released || has_failed).then_some(back)
    }
}

impl Return<'_> {
    /// Returns the version before the last spec's release, if that is still the channel's latest change.
    ///
    /// # Errors
    /// While the history does not show whether there is a release to undo.
    pub(super) fn undone<'a>(
        &self,
        current: &'a Channel,
        history: &[Step],
    ) -> Result<Option<&'a BundleRef>, Report> {
        let is_unknown = self.is_left_desired(current)
            && self.last_change().is_none()
            && latest_change(current, history).is_none();
        // A rollback to a version of the line never waits.
        if is_unknown && !is_on_line(current, self.named) {
            return Err(Report::tentative("Converging", NO_HISTORY));
        }
        Ok(self.before_release(current))
    }

    fn before_release<'a>(&self, current: &'a Channel) -> Option<&'a BundleRef> {
        let is_latest = |change: &Effect| change.kind == Kind::Release && !change.replaced;
        let is_released = self.last_change().is_some_and(|(_, change)| is_latest(change));
        current.previous().filter(|_| is_released && self.is_left_desired(current))
    }

    /// Returns whether applying the named version removes only what this object has released.
    pub(super) fn is_plain_rollback(&self, current: &Channel) -> bool {
        let before = self.before_release(current).map(|one| one.version.as_str());
        let remaining = before.or(current.version.as_deref());
        // The preceding spec may have been a rollback that no bridge could write in time.
        let last_live = self.earlier.iter().find(|one| one.went_live);
        let is_own = last_live.is_some_and(|one| one.version.as_deref() == remaining);
        remaining == Some(self.named) || (is_on_line(current, self.named) && is_own)
    }

    pub(super) fn left_version(&self) -> Option<&str> {
        self.left.first()?.version.as_deref()
    }

    fn is_left_desired(&self, current: &Channel) -> bool {
        self.left_version().is_some_and(|left| current.version.as_deref() == Some(left))
    }

    fn last_change(&self) -> Option<(&Entry, &Effect)> {
        self.left.iter().find_map(|entry| Some((*entry, entry.change.as_ref()?)))
    }

    /// Whether the last spec rolled back to its own version, and thereby removed the named one.
    pub(super) fn undoes_rollback(&self) -> bool {
        let was_live = self
            .earlier
            .first()
            .is_some_and(|one| one.went_live && one.version == self.now.version);
        self.last_change().is_some_and(|(entry, change)| {
            let has_removed = was_live || change.before == self.now.version;
            change.kind == Kind::Rollback && entry.went_live && has_removed
        })
    }
}

/// Whether `version` is the desired one, or an earlier one of the channel's line that is not quarantined.
pub(super) fn is_on_line(current: &Channel, version: &str) -> bool {
    let mut line = current.versions.first().into_iter().chain(&current.line);
    line.any(|one| one.version == version) && !is_quarantined(current, version)
}

/// Returns whether `version` is on the line, and not merely on its canaries.
fn is_settled(current: &Channel, version: &str) -> bool {
    let is_canary = current.rollout.is_some() && current.version.as_deref() == Some(version);
    is_on_line(current, version) && !is_canary
}

pub(super) fn is_quarantined(current: &Channel, version: &str) -> bool {
    current.quarantined.iter().any(|one| one.version == version)
}
