//! Supplies a controller's periodic [comparison of settings](cairn_control::health::disagreement).

use std::time::Duration;

use cairn_control::health::disagreement::{Fingerprints, Setting};
use cairn_gossip::{Input, Time};
use cairn_types::clock::wall_ms;
use futures::FutureExt as _;
use tokio::task::JoinHandle;

use super::EventLoop;

const PERIOD: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct Comparison {
    last: Option<Time>,
    /// At most one, so that a file that hangs does not take one thread after another.
    reading: Option<JoinHandle<Fingerprints>>,
}

impl EventLoop {
    pub(super) fn compare_settings(&mut self) {
        let EventLoop { core, control, io, fx, shared, comparison, .. } = self;
        let (replica, now) = (core.replica(), fx.now());
        if let Some(result) = comparison.reading.as_mut().and_then(|task| task.now_or_never()) {
            comparison.reading = None;
            result.into_iter().for_each(|all| control.set_fingerprints(all));
        }
        if shared.coordinator.is_none() || comparison.last.is_some_and(|at| now.since(at) < PERIOD)
        {
            return;
        }
        comparison.last = Some(now);
        let (registered, orphans) = (io.coordination.registered(), io.webhooks.orphans(replica));
        let writes = control.compare_settings(replica, registered, &orphans, wall_ms(), now);
        if let Some(key) = io.keys.controller() {
            for outbox in writes {
                fx.input(Input::Notice(cairn_trust::outbox::sign(&outbox, key)));
            }
        }
        self.read_fingerprints();
    }

    /// Reads the definitions again, because a `url_file` may change without a restart.
    fn read_fingerprints(&mut self) {
        if self.io.webhooks.is_empty() && self.shared.gates.is_empty() {
            return self.control.set_fingerprints(Fingerprints::default());
        }
        if self.comparison.reading.is_some() {
            return;
        }
        let (webhooks, gates) = (self.io.webhooks.configured(), self.shared.gates.clone());
        let secret = self.io.keys.controller().map(|key| key.to_file());
        let read = move || {
            let webhooks =
                webhooks.iter().map(|one| (Setting::Webhook(one.name.clone()), one.definition()));
            let gates =
                gates.iter().map(|(name, one)| (Setting::Gate(name.clone()), one.definition()));
            Fingerprints::new(secret.as_ref().map(|text| text.as_bytes()), webhooks.chain(gates))
        };
        self.comparison.reading = Some(tokio::task::spawn_blocking(read));
    }
}
