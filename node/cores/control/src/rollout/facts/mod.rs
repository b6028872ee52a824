//! The facts of a rollout: everything that is remembered between observations.
//!
//! Facts say what has happened to each canary, and whether it has *failed*. Only the [gates](super::gates) say what
//! that means for the step. A failure is *harm*, except for an [absence](failure), which a power loss also explains.
//!
//! | module | records | fails a canary that |
//! |---|---|---|
//! | [`view`] | nothing: it is the input of one observation | |
//! | [`roster`] | each node as a [`participant`], from all the modules below | reports its own failure, or fails too many evaluations or requests |
//! | [`evidence`] | the failures and totals, which the leader stores | |
//! | [`silence`] | the canaries that were declared down | is absent: it crashed, froze or stays silent |
//! | [`restarts`] | the crashes of agents that are back | crashes twice in a step |
//! | [`games`] | the servers on both versions | has a crash loop, a failed probe, or too many crashed matches |
//! | [`shared_hangs`] | the services that hang on both versions | |
//! | [`clock`] | the bake time, and the time towards the deadline | |
//! | [`edits`] | the files that were edited on canaries | |
//! | [`challenge`] | the canaries' confirmations | |
//! | [`measurements`] | the values of external metrics | |

pub(super) mod challenge;
pub(super) mod clock;
pub(super) mod edits;
pub(super) mod evidence;
pub(super) mod failure;
pub(super) mod games;
pub(super) mod measurements;
pub(super) mod participant;
mod restarts;
pub(super) mod roster;
mod shared_hangs;
mod silence;
pub(super) mod view;

use cairn_gossip::{Directive, Rollout, Time};

use self::challenge::Challenge;
use self::clock::{StepClock, deadline};
use self::edits::Edits;
use self::participant::Health;
use self::roster::Roster;
use self::view::View;

/// The circumstances of one observation.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub(super) directive: &'a Directive,
    pub(super) rollout: &'a Rollout,
    pub(super) view: &'a View<'a>,
    /// The health of the canaries, and its explanation.
    pub(super) health: Health,
    pub(super) reason: &'a str,
}

impl Inputs<'_> {
    pub(super) fn is_paused(&self) -> bool {
        self.rollout.paused || self.directive.freeze
    }
}

/// All that the gates may read.
pub(super) struct StepFacts<'a> {
    pub(super) inputs: Inputs<'a>,
    pub(super) roster: &'a Roster,
    pub(super) step: &'a StepClock,
    /// The step's evaluations up to the plan's minimum, if it has one.
    pub(super) evaluations: Option<u64>,
    pub(super) edits: &'a Edits,
    pub(super) challenge: Option<&'a Challenge>,
    /// The reasons for which metric gates and failed requests hold the step, according to the leader.
    pub(super) gate_holds: &'a [String],
}

impl StepFacts<'_> {
    /// Returns whether a condition has held for half the deadline, a share that is a guess. A server that happens to
    /// be restarting at the deadline is not the cause of the stall.
    pub(super) fn is_lasting(&self, since: Option<Time>) -> bool {
        since.is_some_and(|at| self.inputs.view.now.since(at) >= deadline(self.inputs.rollout) / 2)
    }
}
