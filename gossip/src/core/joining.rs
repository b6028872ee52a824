//! The start of a node, until it knows the epoch and the [present](crate::present).

use super::Core;
use crate::fx::{Due, Fx};
use crate::id::Peer;
use crate::present::JoinState;
use crate::vector::VersionVector;

impl Core {
    pub(super) fn start_joining(&mut self, fx: &mut Fx<'_>) {
        let has_seeds = !fx.config.seeds.is_empty() || fx.config.seeds_follow;
        if (has_seeds || self.epoch.number > 0) && !fx.config.epoch_wait.is_zero() {
            self.publisher.hold();
            fx.arm(fx.config.epoch_wait, Due::EpochWait);
        } else {
            self.present.settle(VersionVector::new());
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
            return self.present.settle(self.anti.ahead(&self.log));
        }
        open.into_iter().for_each(|peer| self.pulse(peer, fx));
        fx.arm(fx.config.epoch_wait, Due::EpochWait);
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
