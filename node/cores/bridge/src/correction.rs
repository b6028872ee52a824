//! Recognizes a Helm rollback by which a person corrects the one before it.
//!
//! Helm restores a revision by itself only after an upgrade. An upgrade to the chart that is already applied changes
//! only the annotation, and its rollback overwrites that. So the status cannot show that there was none: a bridge must
//! have watched the object.

use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::is_manual;
use super::ledger::{Ledger, up_to};

/// What one bridge process has watched of an object's generations and Helm revisions.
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
        if !self.is_correction(trail, current, steps) {
            return;
        }
        let mut lifted = self.clone();
        lifted.specs[0].after_failure = Some(false);
        // If another rule holds the version, this one must still hold it through later edits.
        if lifted.action(current, history) != self.action(current, history) {
            *self = lifted;
        }
    }

    fn is_correction(&self, trail: &Trail, current: &Channel, steps: &[Step]) -> bool {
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
        // A repeated `helm rollback` names the version that the first one has left.
        last_left(current, steps).is_some_and(|left| !left.contains(&named))
    }
}

/// Returns the last version that all hosts had before the current one, and those that only canaries have had since.
/// It is `None` if `steps` do not reach back so far.
fn last_left<'a>(current: &Channel, steps: &'a [Step]) -> Option<Vec<&'a String>> {
    let mut left = Vec::new();
    for step in steps.iter().filter(|step| Some(step.digest) != current.digest) {
        left.push(&step.version);
        if step.step.is_none() {
            return Some(left);
        }
    }
    None
}
