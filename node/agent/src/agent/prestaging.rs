//! Versions are staged when they are stored, not when a directive asks for them: a release is a swap then.
//!
//! Of each rule set that is served here the newest version is, one after the other: whoever catches up with
//! many stages the last one alone. A version that cannot be staged waits for a directive, which says why.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_core::Input;
use cairn_gossip::BundleHead;
use cairn_merkle::Digest;
use cairn_runtime::stage::{StageError, Staged};
use cairn_types::text::with_sources;

use super::event::Event;
use super::event_loop::Running;

/// What is staged before anybody asks for it.
#[derive(Debug, Default)]
pub(super) struct Preparing {
    /// The version that is ready, by rule set.
    ready: BTreeMap<String, Digest>,
    /// The versions that are next, and the traces that they travelled with.
    next: BTreeMap<String, (Digest, Option<String>)>,
    /// Since when one is staged.
    busy_since: Option<Instant>,
}

impl Preparing {
    /// Whether a version is kept in memory although no directive names it.
    pub(super) fn keeps(&self, digest: &Digest) -> bool {
        self.ready.values().any(|ready| ready == digest)
    }

    /// Bundles go from the disk, and their images with them.
    pub(super) fn forget(&mut self, removed: &[Digest]) {
        self.ready.retain(|_, ready| !removed.contains(ready));
    }
}

impl Running {
    /// A bundle is whole on disk.
    pub(super) fn prepare(&mut self, digest: Digest, trace: Option<String>) {
        let Some(head) = self.core.replica().head(&digest) else { return };
        let ruleset = head.ruleset.clone();
        let serves = |channel: &String| {
            channel.split_once('/').is_some_and(|(channel, _)| channel == ruleset)
        };
        if self.channels.iter().any(serves) && self.is_newest(head) {
            self.preparing.next.insert(ruleset, (digest, trace));
            self.prepare_next();
        }
    }

    /// Whether no later version of its rule set is here.
    fn is_newest(&self, head: &BundleHead) -> bool {
        let replica = self.core.replica();
        let order = |head: &BundleHead| (head.published_ms, head.bundle.digest);
        let is_whole =
            |digest: &&Digest| replica.bundle(digest).is_some_and(|bundle| bundle.complete);
        let others = replica.bundles().filter(is_whole).filter_map(|digest| replica.head(digest));
        others
            .filter(|other| other.ruleset == head.ruleset)
            .all(|other| order(other) <= order(head))
    }

    fn prepare_next(&mut self) {
        while self.preparing.busy_since.is_none()
            && let Some((ruleset, (digest, trace))) = self.preparing.next.pop_first()
        {
            if self.staged.contains_key(&digest) {
                self.is_ready(ruleset, digest);
                continue;
            }
            self.preparing.busy_since = Some(Instant::now());
            let span = tracing::info_span!("stage", node = self.name, %digest);
            crate::telemetry::continued_from(&span, trace.as_deref());
            let (stager, internal) = (self.stager.clone(), self.internal.clone());
            self.tasks.spawn(tracing::Instrument::instrument(
                async move {
                    let result = stager.stage(&digest).await;
                    let _ = internal.send(Event::Prepared { ruleset, digest, result });
                },
                span,
            ));
        }
    }

    pub(super) fn prepared(
        &mut self,
        ruleset: String,
        digest: Digest,
        result: Result<Staged, StageError>,
    ) {
        if let Some(since) = self.preparing.busy_since.take() {
            self.metrics.staged(since.elapsed());
        }
        match result {
            // It may have gone meanwhile.
            Ok(_) if self.core.replica().bundle(&digest).is_none() => {}
            Ok(staged) => {
                self.staged.insert(digest, staged);
                self.is_ready(ruleset, digest);
                self.forget_staged();
            }
            Err(error) => {
                let reason = with_sources(&error);
                tracing::debug!(%digest, reason, "a version that nobody asked for cannot be staged");
            }
        }
        self.prepare_next();
    }

    fn is_ready(&mut self, ruleset: String, digest: Digest) {
        self.preparing.ready.insert(ruleset, digest);
        self.tell(Input::Prepared { digest });
    }
}
