//! Have enough matches and jobs ended to tell whether the version crashes or hangs them?
//!
//! **Reads** the [counts of runs](cairn_games::Verdict), and the lengths of matches that end by a signal.
//!
//! **Holds** while more of the canaries' runs have crashed or hung than is normal, until further runs decide; at the
//! deadline, it passes if a deploy explains them. Where matches normally end by a signal, it holds until one has had
//! the usual length. It does not wait for players: without any match, the step passes with `no match was played`.
//!
//! **Never fails** the step itself: runs that keep crashing, or hanging and recovering, fail their
//! [canaries](super::canaries). With only one or two canaries, a version that crashes some matches may reach the
//! deadline first, and is then inconclusive.
//!
//! A run counts when it ends, so this gate misses one that hangs for good. [`servers`](super::servers) holds for such
//! a match at once, but for a short job only in a later step. It compares hangs only with a baseline that counts them,
//! and mostly has none. Where runs normally end by a signal, hangs hold only once more runs have ended than run at
//! once, so such jobs can reach the next step.
//!
//! It also misses harm that looks like the baseline's normal ending: an exit with 0 where runs never close their SDK,
//! or a signal where jobs end by one.

use crate::rollout::facts::StepFacts;
use crate::rollout::facts::clock::deadline;
use crate::rollout::verdict::{Verdict, Wait};

pub(super) fn verdict(facts: &StepFacts<'_>) -> Verdict {
    let (rollout, games) = (facts.inputs.rollout, &facts.roster.games);
    let summary = Verdict::pass(games.runs.summary.clone().unwrap_or_default());
    let Some(wait) = games.wait(facts.step.waited >= deadline(rollout)) else { return summary };
    let is_news = facts.step.is_baked(rollout) || games.runs.wait.is_some();
    Verdict::combine(&[summary, Verdict::hold(Wait::Evidence, wait).explained_if(is_news)])
}
