//! The start of a node, until it knows the epoch and the [present](crate::present).

use std::time::Duration;

use super::Core;
use crate::era;
use crate::frame::Body;
use crate::fx::{Due, Fx};
use crate::id::Peer;
use crate::output::Class;
use crate::present::JoinState;
use crate::vector::VersionVector;

/// A log of this age without an era belongs to a fleet that was founded before release 0.6.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(3_600);

impl Core {
    pub(super) fn start_joining(&mut self, fx: &mut Fx<'_>) {
        self.present.is_new_node =
            era::of(self.log.lamport) == 0 && self.ages.oldest(0, fx.now) < ESTABLISHED_AFTER;
        let has_seeds = !fx.config.seeds.is_empty() || fx.config.seeds_follow;
        if (has_seeds || self.epoch.number > 0) && !fx.config.epoch_wait.is_zero() {
            self.publisher.hold();
            fx.arm(fx.config.epoch_wait, Due::EpochWait);
        } else {
            self.assume_present(VersionVector::new(), fx);
        }
    }

    /// Publishing waits for peers once. New consumers wait for as long as there is a peer to hear from.
    pub(super) fn check_joined(&mut self, fx: &mut Fx<'_>) {
        self.publisher.release();
        if self.present.is_known() {
            return;
        }
        let open: Vec<Peer> = self.membership.open().collect();
        // A node with a history of its own remembers its peers, and does not depend on the registry.
        let has_history = self.epoch.number > 0 || !self.log.vector.is_empty();
        let knows_seeds =
            !fx.config.seeds_follow || self.membership.has_learned_seeds() || has_history;
        let has_all_seeds = knows_seeds && !self.membership.misses_seeds(fx);
        let is_alone = has_all_seeds && open.is_empty() && self.membership.others().is_empty();
        // Ephemeral nodes that reach only each other are partitioned from a fleet; they do not start one.
        let is_new_fleet = !fx.config.is_ephemeral
            && self.present.has_heard_all(open.iter().copied(), has_all_seeds, fx.now);
        if is_alone || is_new_fleet {
            return self.assume_present(self.anti.ahead(&self.log), fx);
        }
        open.into_iter().for_each(|peer| self.pulse(peer, fx));
        fx.arm(fx.config.epoch_wait, Due::EpochWait);
    }

    /// No established peer has answered. One may exist all the same, so a new node starts an [era].
    fn assume_present(&mut self, ahead: VersionVector, fx: &mut Fx<'_>) {
        self.present.settle(ahead);
        if self.present.is_new_node {
            self.observe_lamport(era::starting_at(fx.config.started_ms), None, fx);
        }
    }

    /// Advances the Lamport clock, and floods a new era.
    pub(super) fn observe_lamport(&mut self, lamport: u64, from: Option<Peer>, fx: &mut Fx<'_>) {
        if era::of(lamport) > era::of(self.log.lamport) {
            for peer in self.membership.open().filter(|peer| Some(*peer) != from) {
                fx.send(peer, Body::Lamport(lamport), Class::Directive);
            }
        }
        self.log.lamport = self.log.lamport.max(lamport);
    }

    /// A peer has told all that it holds.
    pub(super) fn compared(&mut self, peer: Peer, state: JoinState, fx: &Fx<'_>) {
        self.present.compared(
            (peer, state),
            &self.log.vector,
            || self.anti.ahead(&self.log),
            fx.now,
        );
    }
}
