//! What operators rely on, judged from what they did and what the hosts got. This never reads the bridge's ledger.

use super::Object;
use super::system::System;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Property {
    /// A known Helm rollback that follows a release, or an attempt at one, undoes that and releases nothing.
    /// Nor does a later edit, if the version was live and has been removed.
    ReleasesNothing,
    /// An edit, upgrades that never went live and their rollback, and recreating the object during a freeze never
    /// remove a hotfix. An edit retries nothing once a person has changed the version.
    KeepsHotfix,
    /// There is a warning exactly while an override hides a version that was named after it.
    ShowsHiddenVersion,
    /// Naming a hotfix does not end its staged rollout.
    KeepsSteps,
    /// Nothing that Helm does by itself brings back a version that was rolled back. Nor does a later edit.
    StaysRolledBack,
}

impl Property {
    const ALL: [Property; 5] = [
        Property::ReleasesNothing,
        Property::KeepsHotfix,
        Property::ShowsHiddenVersion,
        Property::KeepsSteps,
        Property::StaysRolledBack,
    ];
}

/// The command behind a spec.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Origin {
    Creation,
    Upgrade,
    HelmRollback,
    /// The rollback that Helm or Flux makes by itself, after a failed upgrade.
    Remediation,
    /// The same, if the object has become ready after Helm's timeout. It looks exactly like a person's rollback, so it
    /// is excused from [`Property::StaysRolledBack`], as the manual lists.
    LateRemediation,
    Patch,
}

impl Origin {
    fn is_rollback(self) -> bool {
        matches!(self, Origin::HelmRollback | Origin::Remediation | Origin::LateRemediation)
    }
}

/// A spec that the bridge has seen, and the channel at that time.
#[derive(Clone, Copy, Debug)]
struct Seen {
    object: Object,
    origin: Origin,
    /// The number of changes of the channel's version, and of those by people.
    changes_count: usize,
    manual_count: usize,
    was_on_line: bool,
    went_live: bool,
}

impl Seen {
    fn repeats(&self, other: &Seen) -> bool {
        match (self.object.overriding, other.object.overriding) {
            (None, None) => self.object.version == other.object.version,
            (own, theirs) => own == theirs,
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Expected {
    /// The version that must be desired afterwards, unless the named one is on the line.
    releases_nothing: Option<Option<u8>>,
    /// The version that must stay live, or stay on its canaries.
    kept: Option<u8>,
    keeps_steps: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Witness {
    /// The current object's specs, oldest first.
    seen: Vec<Seen>,
    /// The origin of the current spec, until the bridge sees it.
    unseen: Option<Origin>,
    revision: u32,
    /// The highest revision that the bridge has seen on the current object.
    revision_max: u32,
    /// Each change by a person, and its version if it is a hotfix.
    manual: Vec<Option<u8>>,
    expected: Expected,
    /// `None` if the bridge has missed a spec that decides it.
    is_hidden: Option<bool>,
    last: Option<Object>,
    /// The number of changes of the channel when Helm restored the current version by itself.
    remediated_at: Option<usize>,
    /// Whether the revisions are counted from 1 again, until the bridge sees one.
    pub(crate) has_restarted: bool,
    /// Whether the last step is excused from [`Property::ReleasesNothing`]: a Helm rollback after an attempt at a
    /// release, which looks exactly like an upgrade.
    pub(crate) is_excused: bool,
}

impl Witness {
    pub(crate) fn is_hotfix(&self, version: u8) -> bool {
        self.manual.contains(&Some(version))
    }

    pub(crate) fn on_person(&mut self, hotfix: Option<u8>) {
        self.manual.push(hotfix);
        (self.expected, self.remediated_at) = Default::default();
    }

    pub(crate) fn on_spec(&mut self, object: Object, origin: Origin, system: &System) {
        let last = self.last.replace(object);
        let is_edit =
            origin == Origin::Upgrade && last.is_some_and(|last| last.version == object.version);
        self.remediated_at = match origin {
            Origin::Remediation => Some(system.changes_count()),
            _ => self.remediated_at.filter(|_| is_edit),
        };
        self.is_hidden = match (object.overriding, last) {
            (None, _) | (_, None) => Some(false),
            _ if self.unseen.is_some() => None,
            (_, Some(last)) if last.version != object.version => Some(true),
            _ => self.is_hidden,
        };
        self.unseen = Some(origin);
    }

    /// Call it before the bridge runs.
    pub(crate) fn on_reconcile(&mut self, object: Object, system: &System) {
        let has_helm_run =
            std::mem::replace(&mut self.revision, object.revision) != object.revision;
        self.seen.retain(|one| one.object.uid == object.uid);
        // With a higher number, the object is the same as after an upgrade.
        let has_returned = !self.seen.is_empty() && object.revision <= self.revision_max;
        let has_returned = !std::mem::take(&mut self.has_restarted) && has_returned;
        if !has_returned {
            self.revision_max = object.revision;
        }
        let Some(origin) = self.unseen.take() else { return };
        let requested = object.overriding.unwrap_or(object.version.0);
        let now = Seen {
            object,
            origin,
            changes_count: system.changes_count(),
            manual_count: self.manual.len(),
            was_on_line: system.is_on_line(requested),
            went_live: false,
        };
        let is_rollback = origin.is_rollback() && has_helm_run;
        let was_live = |one: &Seen| one.went_live && one.object.version == object.version;
        let edits_held_rollback = self.expected.releases_nothing.is_some_and(|one| one.is_some())
            && self.seen.last().is_some_and(|last| last.repeats(&now))
            && self.seen.iter().any(was_live);
        let after_attempt = is_rollback.then(|| self.after_attempt(&now, system)).flatten();
        // If the object never had revision 1, a return to it is the same as the first sync of Argo CD.
        let may_be_sync = object.revision == 1
            && !now.was_on_line
            && self.seen.iter().all(|one| one.object.revision != 1);
        let is_known = has_returned && !may_be_sync;
        self.is_excused |= after_attempt.is_some() && !is_known;
        let after_attempt = after_attempt.filter(|_| is_known);
        self.expected = Expected {
            releases_nothing: after_attempt
                .or(edits_held_rollback.then_some(Some(system.desired()))),
            kept: self.kept(&now, system),
            keeps_steps: object.overriding.is_none() && system.manual_canary() == Some(requested),
        };
        self.seen.push(now);
    }

    pub(crate) fn on_reconciled(&mut self, system: &System) {
        if let Some(now) = self.seen.last_mut() {
            now.went_live |= system.is_ready(now.object.version.0);
        }
    }

    fn after_attempt(&self, now: &Seen, system: &System) -> Option<Option<u8>> {
        let last = self.seen.last()?;
        let is_plain = now.object.overriding.is_none() && last.object.overriding.is_none();
        let was_named = self.seen.iter().any(|one| one.object.version == now.object.version);
        (is_plain && was_named && last.object.generation + 1 == now.object.generation)
            .then_some(())?;
        let run = self.seen.iter().rev().take_while(|one| one.repeats(last));
        // The rollback of an edit undoes only what the edit did.
        let first = if last.repeats(now) { last } else { run.last()? };
        let release = system.release_since(first.changes_count, last.object.version.0);
        let has_failed = !last.origin.is_rollback() && !last.was_on_line && !last.went_live;
        (release.is_some() || has_failed).then_some(())?;
        let is_latest = release.is_some_and(|index| index + 1 == system.changes_count());
        let remaining = if is_latest { system.previous()? } else { system.desired() };
        Some((!now.was_on_line).then_some(remaining))
    }

    fn kept(&self, now: &Seen, system: &System) -> Option<u8> {
        let requested = now.object.overriding.unwrap_or(now.object.version.0);
        let remaining = system.manual_canary().unwrap_or(system.outcome().live);
        let is_adopted =
            self.seen.iter().any(|one| one.went_live && one.object.version.0 == remaining);
        let is_hotfix = self.is_hotfix(remaining) && !is_adopted;
        if self.seen.is_empty() {
            let is_same = system.is_frozen() && now.was_on_line && now.object.overriding.is_none();
            let has_only_hotfixes = || system.after(requested).all(|one| self.is_hotfix(one));
            return (is_same && is_hotfix && has_only_hotfixes()).then_some(remaining);
        }
        let is_plain = |one: &Seen| one.object.overriding.is_none();
        let never_went_live = |one: &Seen| is_plain(now) && is_plain(one) && !one.went_live;
        let span =
            self.seen.iter().rev().take_while(|one| one.repeats(now) || never_went_live(one));
        let first = span.filter(|one| one.repeats(now)).last()?;
        let edited = self.seen.iter().rev().take_while(|one| one.repeats(now)).last();
        let has_person_acted = edited.is_some_and(|one| one.manual_count < now.manual_count);
        let is_newer = self.manual[first.manual_count..].contains(&Some(remaining));
        let is_kept = has_person_acted || is_newer || (is_hotfix && now.was_on_line);
        (is_kept && requested != system.desired() && requested != remaining).then_some(remaining)
    }

    pub(crate) fn violation(&self, system: &System) -> Option<Property> {
        let now = self.seen.last()?;
        let Expected { releases_nothing, kept, keeps_steps } = self.expected;
        let has_released = system.release_since(now.changes_count, now.object.version.0).is_some();
        let is_hidden = self.is_hidden.map(|is_hidden| {
            is_hidden && now.object.overriding.is_some_and(|one| one != now.object.version.0)
        });
        let has_brought_back = |count: usize| {
            let changes = system.outcome().changes;
            let (before, since) = changes.split_at(count.min(changes.len()));
            rolled_back(before).iter().any(|version| since.iter().any(|one| one.0 == *version))
        };
        let violations = [
            releases_nothing.is_some_and(|remaining| {
                has_released || remaining.is_some_and(|version| version != system.desired())
            }),
            kept.is_some_and(|version| has_released || version != system.desired()),
            is_hidden.is_some_and(|is_hidden| is_hidden != system.reports_hidden_version()),
            keeps_steps && system.manual_canary().is_none(),
            self.remediated_at.is_some_and(has_brought_back),
        ];
        Property::ALL.into_iter().zip(violations).find(|(_, is)| *is).map(|(property, _)| property)
    }
}

/// Returns the versions that the hosts have left for an earlier one, and have not had since. A change that begins
/// on canaries leaves nothing, even if it repeats an earlier attempt.
fn rolled_back(changes: &[(u8, bool)]) -> Vec<u8> {
    let (mut line, mut left) = (Vec::new(), Vec::new());
    for (version, is_staged) in changes {
        left.retain(|other| other != version);
        match line.iter().rposition(|other| other == version).filter(|_| !is_staged) {
            Some(index) => left.extend(line.drain(index + 1..)),
            None => line.push(*version),
        }
    }
    left
}
