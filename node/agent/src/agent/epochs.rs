//! Epochs: who leads signs the next one about once a day, and with it what everybody forgets.

use std::time::{Duration, SystemTime};

use cairn_gossip::{Epoch, Input, Notice, Verify as _};
use cairn_trust::identity::{EPOCHS_KEPT, epoch_age, sign_epoch};

use super::event_loop::Running;

/// How long an epoch lasts, by the leader's monotonic clock.
const EPOCH_LASTS: Duration = Duration::from_secs(24 * 3_600);
/// When the first one begins: soon, so that there is a time to count from.
const FIRST_AFTER: Duration = Duration::from_secs(600);

impl Running {
    /// Signs the next epoch when it is time and this node leads.
    pub(super) fn next_epoch(&mut self) {
        if !self.coordination.leads() {
            return;
        }
        let replica = self.core.replica();
        let now = self.clock.now();
        let (epoch, age) = replica.epoch(now);
        // Where hosts are replaced every day nobody knows an epoch for its whole length. Then clocks
        // decide, once they leave no doubt.
        let is_right = self.clocks.right_ms(now).is_some();
        let told = replica.notice(Notice::EPOCH, "").filter(|_| is_right);
        let told = told.and_then(|epoch| epoch_age(epoch, SystemTime::now()));
        let lasts = if epoch.number == 0 { FIRST_AFTER } else { EPOCH_LASTS };
        if age >= lasts || told.is_some_and(|told| told >= 2 * EPOCH_LASTS) {
            self.begin_epoch(epoch.floor.max(epoch.number.saturating_sub(EPOCHS_KEPT - 1)));
        }
    }

    /// Who joins cannot believe an epoch whose signer was revoked. The leader begins another one then,
    /// with which nothing is forgotten.
    pub(super) fn replace_unbelieved_epoch(&mut self) {
        let replica = self.core.replica();
        let floor = replica.epoch(self.clock.now()).0.floor;
        let unbelieved = replica
            .notice(Notice::EPOCH, "")
            .is_some_and(|notice| self.verifier.notice(notice).is_err());
        if unbelieved && self.coordination.leads() {
            self.begin_epoch(floor);
        }
    }

    fn begin_epoch(&mut self, floor: u32) {
        let Some(controller) = &self.controller else { return };
        let (epoch, _) = self.core.replica().epoch(self.clock.now());
        let next = Epoch { number: epoch.number.saturating_add(1), floor };
        let notice = sign_epoch(next, controller, SystemTime::now());
        self.tell(Input::Notice(notice).into());
    }

    /// A notice is in force.
    pub(super) fn noticed(&mut self, notice: &Notice) {
        match notice.kind {
            Notice::EPOCH => {
                let (epoch, _) = self.core.replica().epoch(self.clock.now());
                tracing::info!(epoch.number, epoch.floor, "a new epoch");
            }
            Notice::KEYS => {
                if let Err(error) = self.renew_keys(&notice.body) {
                    tracing::error!(%error, "the key list that peers told is not in force here");
                }
            }
            Notice::KILL => self.killed(notice),
            _ => {}
        }
    }
}
