//! The facts that the [rules](super::decision) ask for: what the hosts have run, and what the object has named.
//!
//! They come from the channel's history wherever it has them, so that they outlast the object and its status.

use cairn_control::command::DELETE;
use cairn_gossip::BundleRef;
use cairn_gossip::directive::{Cause, Kind, Reason};
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::{Channel, Step};

use super::ledger::override_id;
use super::{Ledger, Origin, Request, WRITER, is_manual};

/// The generation of every spec of an earlier object with the same name.
const PREDECESSOR: i64 = 0;

/// The past of a channel and of an object, as it concerns the object's current spec.
pub(super) struct Past<'a> {
    current: &'a Channel,
    object: &'a Origin,
    /// The version of the current spec, or of its override.
    named: &'a str,
    /// Newest first. Without a history, the few that the channel's record has.
    steps: &'a [Step],
    /// Newest first. One generation may occur twice.
    specs: Vec<Spec<'a>>,
    /// The number of leading `specs` with the current one's version and override.
    unchanged_count: usize,
}

struct Spec<'a> {
    generation: i64,
    /// The override's version if there is one, and otherwise `spec.version`.
    version: &'a str,
    override_id: Option<String>,
    /// `spec.version`, as far as it is known.
    chart_version: Option<&'a str>,
    /// A generation of the channel at which the spec was known.
    seen_at: u64,
}

impl<'a> Past<'a> {
    /// `ledger` must have the spec of `request`. `history` is newest first, and empty if it cannot be read.
    pub(super) fn new(
        ledger: &'a Ledger,
        request: &'a Request,
        (current, history): (&'a Channel, &'a [Step]),
    ) -> Past<'a> {
        let steps = if history.is_empty() { &current.chain } else { up_to(current, history) };
        let steps = steps.split(|step| step.writer == DELETE).next().unwrap_or_default();
        let entries = ledger.specs.iter().filter(|one| one.channel == current.channel);
        let recorded = entries.filter_map(|one| {
            Some(Spec {
                generation: one.generation,
                version: one.requested()?,
                override_id: one.override_id().map(str::to_owned),
                chart_version: one.chart_version(),
                seen_at: one.seen_at.unwrap_or(current.generation),
            })
        });
        let object = &request.origin;
        let written = steps.iter().filter_map(|step| Spec::of(object, step));
        let mut specs = Vec::from_iter(recorded.chain(written));
        specs.sort_by_key(|one| -one.generation);
        let is_unchanged = |one: &&Spec<'_>| {
            (one.version, &one.override_id) == (specs[0].version, &specs[0].override_id)
        };
        let unchanged_count = specs.iter().take_while(is_unchanged).count();
        Past { current, object, named: &request.version, steps, specs, unchanged_count }
    }

    /// Returns the desired version and those that a rollback can return to, latest first.
    fn line(&self) -> impl Iterator<Item = &'a BundleRef> {
        let Channel { versions, line, .. } = self.current;
        versions.first().into_iter().chain(line).filter(|one| !self.is_quarantined(&one.version))
    }

    fn is_quarantined(&self, version: &str) -> bool {
        self.current.quarantined.iter().any(|one| one.version == version)
    }

    pub(super) fn is_on_line(&self) -> bool {
        self.line().any(|one| one.version == self.named)
    }

    /// Returns whether some host has had the named version, and the line lacks it.
    pub(super) fn is_left(&self) -> bool {
        let has_run = self.current.remembers(self.named)
            || self.steps.iter().any(|step| step.version == self.named);
        has_run && !self.is_on_line()
    }

    /// Returns whether the channel's latest change is the leader's rollback of the named version, without a quarantine.
    pub(super) fn is_inconclusive(&self) -> bool {
        let is_by_leader =
            |step: &Step| step.kind == Some(Kind::AutomaticRollback) && step.writer == CONTROLLER;
        self.latest_change().is_some_and(|(step, left)| is_by_leader(step) && left == self.named)
            && !self.is_quarantined(self.named)
    }

    /// Returns the directive that set the channel's version, and the version before it.
    fn latest_change(&self) -> Option<(&'a Step, &'a str)> {
        let mut pairs = self.steps.array_windows();
        let [step, before] = pairs.find(|[step, _]| step.kind != Some(Kind::Continuation))?;
        Some((step, &before.version))
    }

    /// Newest first.
    fn releases_of(&self, version: &str) -> impl Iterator<Item = &'a Step> {
        self.steps
            .iter()
            .filter(move |step| step.kind == Some(Kind::Release) && step.version == version)
    }

    /// Returns the object's latest version on the line, if the object had the named one before that was released. A
    /// person's release counts as the object's once a spec names it, as after an approval.
    pub(super) fn later_release(&self) -> Option<&'a BundleRef> {
        let (own, index) = self.line().find_map(|version| {
            Some((version, self.specs.iter().position(|one| one.version == version.version)?))
        })?;
        // A person who releases it again corrects a rollback, which does not make its successors earlier.
        let by_bridge = self.releases_of(&own.version).find(|step| step.writer == WRITER);
        let release = by_bridge.or_else(|| self.releases_of(&own.version).last())?;
        // The version that an override holds back is only waiting, until a later chart is released.
        let is_chart = self.specs[index].override_id.is_none();
        let names = |one: &Spec<'_>| {
            one.version == self.named || (is_chart && one.chart_version == Some(self.named))
        };
        self.specs[index..]
            .iter()
            .any(|one| names(one) && one.seen_at < release.generation)
            .then_some(own)
    }

    /// Returns the last of the hotfixes that directly follow the named version on the line.
    pub(super) fn kept_hotfix(&self) -> Option<&'a BundleRef> {
        let is_kept = |BundleRef { version, .. }: &&BundleRef| {
            let release = self.releases_of(version).next().filter(|step| is_manual(step));
            let mut named = self.specs.iter().filter(|one| one.version == self.named);
            release.is_some_and(|step| named.any(|one| one.seen_at < step.generation))
                && self.specs.iter().all(|one| one.version != version)
        };
        let later = Vec::from_iter(self.line().take_while(|one| one.version != self.named));
        later.into_iter().rev().take_while(is_kept).last()
    }

    /// Returns the generation of the object for which a bridge wrote `step`.
    fn generation_of(&self, step: &Step) -> Option<i64> {
        Spec::of(self.object, step).map(|spec| spec.generation)
    }

    /// Returns whether a bridge has written a directive for the current spec.
    pub(super) fn is_written(&self) -> bool {
        self.steps.iter().any(|step| self.generation_of(step) == Some(self.object.generation))
    }

    /// Returns the channel's generation when the version was first named, if the current spec only repeats it.
    pub(super) fn unchanged_since(&self) -> Option<u64> {
        let unchanged = &self.specs[..self.unchanged_count];
        let is_repeated = unchanged.last()?.generation != self.object.generation;
        unchanged.iter().map(|one| one.seen_at).min().filter(|_| is_repeated)
    }

    /// Returns the changes of the version after a generation of the channel, except for late writes of earlier specs.
    pub(super) fn changes_since(&self, generation: u64) -> impl Iterator<Item = &'a Step> {
        let first = self.specs[..self.unchanged_count].last().map(|one| one.generation);
        let is_late = move |step| self.generation_of(step).is_some_and(|own| Some(own) < first);
        let later = self.steps.iter().take_while(move |step| step.generation > generation);
        later.filter(move |step| step.kind != Some(Kind::Continuation) && !is_late(step))
    }

    /// Returns the version that the channel's latest change has left, if that is a rollback for the named version. A
    /// bridge may withdraw the last spec's rollout before it handles the current one, which has the same effect.
    pub(super) fn undone(&self) -> Option<&'a str> {
        let (step, left) = self.latest_change()?;
        let is_for_spec = match Reason::decode(&step.reason)?.cause {
            Cause::Withdrawn(version) => self.specs.get(self.unchanged_count)?.version == version,
            cause => cause.named() == Some(self.named),
        };
        (is_for_spec && step.writer == WRITER && step.kind?.is_rollback()).then_some(left)
    }
}

impl<'a> Spec<'a> {
    /// Returns the spec for which a bridge wrote `step`, if it is one of `object` or of a predecessor.
    fn of(object: &Origin, step: &'a Step) -> Option<Spec<'a>> {
        let Reason { cause, origin } = Reason::decode(&step.reason)?;
        let generation = if origin.uid == object.uid { origin.generation } else { PREDECESSOR };
        let is_own = step.writer == WRITER
            && (&origin.namespace, &origin.name) == (&object.namespace, &object.name)
            && generation <= object.generation;
        let (version, override_id) = match cause {
            _ if !is_own => return None,
            Cause::Text(text) => (step.version.as_str(), Some(override_id(&step.version, text))),
            cause => (cause.named()?, None),
        };
        let seen_at = step.generation.saturating_sub(1);
        Some(Spec { generation, version, override_id, chart_version: cause.named(), seen_at })
    }
}

/// Omits the steps that were written after `current` was read.
pub(super) fn up_to<'a>(current: &Channel, history: &'a [Step]) -> &'a [Step] {
    &history[history.partition_point(|step| step.generation > current.generation)..]
}
