//! Recognizes a Helm rollback by which a person corrects the one before it.
//!
//! Helm restores a revision by itself only after an upgrade. An upgrade to the chart that is already applied changes
//! only the annotation, and its rollback overwrites that. So the status cannot show that there was none: a bridge must
//! have watched the object. An upgrade that fails in a hook changes nothing at all, so the revision that Helm would then
//! restore is never taken for a correction.

use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::is_manual;
use super::ledger::{Ledger, up_to};

/// An object's generations and Helm revisions, as one bridge process has watched them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Trail {
    now: Sighting,
    /// The last state of the preceding generation, if no change was missed since.
    before: Option<Sighting>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Sighting {
    generation: i64,
    revision: Option<u32>,
    /// Whether the generation was seen to begin with this revision.
    is_original: bool,
}

impl Trail {
    /// Records the object's state. `is_next` is false if changes may have been missed, as before a new list.
    pub fn observe(&mut self, generation: i64, revision: Option<u32>, is_next: bool) {
        if (generation, revision) != (self.now.generation, self.now.revision) {
            let is_original = is_next && generation == self.now.generation + 1;
            self.before = is_original.then_some(self.now);
            self.now = Sighting { generation, revision, is_original };
        }
    }
}

impl Ledger {
    /// Lifts the hold of a version that Helm has restored, if a person has named it. Call it before [`Ledger::action`].
    pub fn accept_correction(&mut self, trail: &Trail, current: &Channel, history: &[Step]) {
        let steps = if history.is_empty() { &current.chain } else { up_to(current, history) };
        if !self.is_correction(trail, steps) {
            return;
        }
        let mut lifted = self.clone();
        lifted.specs[0].after_failure = Some(false);
        // If another rule holds the version, this one must still hold it through later edits.
        if lifted.action(current, history) != self.action(current, history) {
            *self = lifted;
        }
    }

    fn is_correction(&self, trail: &Trail, steps: &[Step]) -> bool {
        let ([now, last, ..], Some(before)) = (&self.specs[..], trail.before) else { return false };
        let Some(named) = &now.version else { return false };
        // Flux's adoption of a release also lowers the number.
        let is_rollback =
            now.helm_rollback && self.is_rendered_anew(now.generation, named) == Some(false);
        // An upgrade in between would have rendered a new highest number.
        let is_direct = last.generation == before.generation
            && (before.is_original || before.revision < self.highest_helm_revision);
        if !(is_rollback && last.helm_rollback && is_direct) {
            return false;
        }
        // A hotfix since the first rollback has corrected it already, and a repeated command would remove that.
        let mut since = steps.iter().take_while(|step| Some(step.generation) > last.seen_at);
        if since.any(|step| is_manual(step) && step.kind != Some(Kind::Continuation)) {
            return false;
        }
        // An upgrade that fails in a hook never touches the object. Helm then restores its last successful revision,
        // which is normally the last upgrade that released a version, or a spec since.
        let earlier = &self.specs[1..];
        let Some(upgrade) = earlier
            .iter()
            .position(|one| one.went_live && one.has_released() && !one.helm_rollback)
        else {
            return false;
        };
        if earlier[..=upgrade].iter().any(|one| one.named() == Some(named)) {
            return false;
        }
        is_passed_over(named, steps)
    }
}

/// Returns whether the latest rollbacks went past `version`: the hosts had it before the last release and not since, and no
/// earlier rollback had removed it. So it is not the version that they last left, which a repeated `helm rollback` names.
fn is_passed_over(version: &str, steps: &[Step]) -> bool {
    let release = steps.iter().position(|step| step.kind == Some(Kind::Release));
    let live = steps.iter().position(|step| step.version == version && step.step.is_none());
    release.zip(live).is_some_and(|(release, live)| {
        release < live && steps[release..live].iter().all(|step| step.kind != Some(Kind::Rollback))
    })
}
