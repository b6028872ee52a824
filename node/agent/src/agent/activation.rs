//! From staged to live, and what peers are told about it.

use std::collections::BTreeSet;
use std::time::Instant;

use cairn_core::{ActivationRecord, Input};
use cairn_merkle::Digest;
use cairn_runtime::live::read_by_older_games;
use cairn_runtime::stage::{StageError, Staged};
use cairn_trust::identity::blobs_of;

use super::event::Event;
use super::event_loop::Running;
use super::retry::Goal;

impl Running {
    /// Start staging. What is staged already answers at once.
    pub(super) fn stage(&mut self, channel: String, generation: u64, digest: Digest) {
        // What was superseded while it was staged neither went live nor was rejected.
        self.staging_since.retain(|(name, at), _| *name != channel || *at > generation);
        if self.staged.get(&digest).is_some_and(Staged::is_whole) {
            self.tell_staged(channel, generation, digest, Ok(()));
            return;
        }
        self.staging_since.insert((channel.clone(), generation), Instant::now());
        self.begin_staging(channel, generation, digest);
    }

    pub(super) fn begin_staging(&mut self, channel: String, generation: u64, digest: Digest) {
        let span = self.stage_span(&channel, generation, &digest);
        let (stager, internal) = (self.stager.clone(), self.internal.clone());
        self.tasks.spawn(tracing::Instrument::instrument(
            async move {
                let result = stager.stage(&digest).await;
                let _ = internal.send(Event::Staged { channel, generation, digest, result });
            },
            span,
        ));
    }

    fn stage_span(&self, channel: &str, generation: u64, digest: &Digest) -> tracing::Span {
        let span = tracing::info_span!("stage", node = self.name, channel, generation, %digest);
        crate::telemetry::continued_from(&span, self.traces.get(channel).map(String::as_str));
        span
    }

    pub(super) fn staged(
        &mut self,
        channel: String,
        generation: u64,
        digest: Digest,
        result: Result<Staged, StageError>,
    ) {
        if let Some(since) = self.staging_since.get(&(channel.clone(), generation)) {
            self.metrics.staged(since.elapsed());
        }
        let goal = self.retries.goal(&channel, generation).unwrap_or(Goal::Stage(digest));
        let fault = match result {
            Ok(staged) => {
                self.staged.insert(digest, staged);
                None
            }
            Err(error) if error.passes() => {
                return self.put_off(&channel, generation, goal, &error);
            }
            Err(error) => Some(error.fault()),
        };
        match (goal, fault) {
            (Goal::Stage(_), fault) => {
                self.retries.settled(&channel, generation);
                self.tell_staged(channel, generation, digest, fault.map_or(Ok(()), Err));
            }
            (goal @ Goal::Serve(_), None) if !self.wants(&channel, generation, &goal) => {
                self.retries.settled(&channel, generation);
            }
            (Goal::Serve(record), None) => self.activate(channel, record),
            (Goal::Serve(_), Some(fault)) => {
                tracing::warn!(channel, generation, %fault, "what is live stays as it is");
                self.retries.settled(&channel, generation);
            }
        }
    }

    /// Swap. The record is durable, so a crash from here on starts with this version. On a full disk it is not,
    /// and a start hears of it from the peers.
    pub(super) fn activate(&mut self, channel: String, record: ActivationRecord) {
        let began = Instant::now();
        let span = tracing::info_span!("activate", node = self.name, channel, record.generation);
        crate::telemetry::continued_from(&span, self.traces.get(&channel).map(String::as_str));
        let _entered = span.enter();
        if !self.channels.contains(&channel) {
            return;
        }
        let generation = record.generation;
        let was_staged = self.staging_since.remove(&(channel.clone(), generation)).is_none();
        if was_staged && self.traces.contains_key(&channel) {
            // Before its directive came: that step of the trace took no time.
            drop(self.stage_span(&channel, generation, &record.digest));
        }
        let staged = match self.staged.get(&record.digest) {
            Some(staged) => staged.clone(),
            // After a restart: it is on disk.
            None => match self.stager.restore(&record.digest) {
                Ok(staged) => staged,
                Err(error) => {
                    let fault = error.fault();
                    tracing::warn!(channel, generation, %fault, "cannot activate");
                    self.fetch_again(&error);
                    self.tell(Input::ActivationFailed { channel, generation, fault });
                    return self.report_status();
                }
            },
        };
        self.staged.insert(record.digest, staged.clone());
        let off = self.switching.kills.of(&channel);
        if let Err(error) = self.live.activate(&channel, &record, &staged, &off, self.store.dir()) {
            return self.put_off(&channel, generation, Goal::Serve(record), &error);
        }
        self.metrics.activated(&channel, generation, began.elapsed());
        tracing::info!(
            channel, generation, version = record.version, digest = %record.digest, "active"
        );
        self.retries.settled(&channel, generation);
        if !staged.is_whole() {
            self.retries.soon(&channel, generation, Goal::Serve(record), self.clock.now());
        }
        self.forget_staged();
        self.report_status();
    }

    /// What no removal may take: what the versions kept here consist of (the live one and those
    /// before it, and the one that games with an older SDK read), as far as the replica does not keep
    /// it. When the last directives of a channel all failed here, none of them names what is live any
    /// more.
    pub(super) fn kept_content(&self) -> BTreeSet<Digest> {
        let mut content = BTreeSet::new();
        let channels = self.core.channels();
        let kept = channels.iter().flat_map(|one| one.kept.iter().chain(&one.candidate));
        let dir = self.store.dir();
        let older = self.channels.iter().filter_map(|channel| read_by_older_games(channel, dir));
        for digest in kept.map(|record| record.digest).chain(older) {
            if self.core.replica().bundle(&digest).is_some() {
                continue;
            }
            content.insert(digest);
            let envelope = self.store.envelope(&digest).ok().flatten();
            let opened = envelope.map(|bytes| self.verifier.open_envelope(&digest, &bytes));
            let blobs = opened.and_then(Result::ok).map(|manifest| blobs_of(&manifest));
            content.extend(blobs.into_iter().flatten().map(|blob| blob.digest));
        }
        // Uploads that are on their way to the disk: the replica does not know of them yet, and
        // may drop an older bundle that shares their fragments.
        for (digest, adding) in &self.adding {
            for input in adding.iter().filter_map(|adding| adding.input.as_ref()) {
                let cairn_gossip::Input::BundleAdded { blobs, .. } = input else { continue };
                content.insert(*digest);
                content.extend(blobs.iter().map(|blob| blob.digest));
            }
        }
        content
    }

    /// Keep in memory what channels keep and what may be next; the rest is on disk.
    pub(super) fn forget_staged(&mut self) {
        let channels = self.core.channels();
        let kept = |digest: &Digest| {
            channels.iter().any(|channel| {
                let candidate = channel.candidate.iter();
                channel.kept.iter().chain(candidate).any(|record| record.digest == *digest)
            })
        };
        let preparing = &self.preparing;
        self.staged.retain(|digest, _| preparing.keeps(digest) || kept(digest));
    }
}
