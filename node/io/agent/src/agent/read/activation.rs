//! Staging and activating versions, with retries after local faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_control::records::kill::{Kills, Register};
use cairn_core::{ActivationRecord, Agent, ChannelStatus, Input, StageFault};
use cairn_gossip::{ChannelRecord, Directive, Time};
use cairn_merkle::Digest;
use cairn_runtime::live::{LiveTable, used_by_older_sdks};
use cairn_runtime::stage::{StageError, Staged, Stager};
use cairn_store::Store;
use cairn_trust::identity::{Verifier, blobs_of};
use cairn_types::text::with_sources;
use tracing::Instrument as _;

use super::files::{FileStaging, Files};
use super::games::Games;
use super::kill_switch::resolve_disabled;
use super::prestaging::Prestaging;
use super::retry::{Goal, Retries};
use crate::agent::config::AgentConfig;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::effects::Effects;
use crate::telemetry::{Metrics, set_remote_parent};

/// Returns whether a channel's record lists a version among its [`Directive::strict_versions`].
fn is_strict(channel: Option<&ChannelRecord>, record: &ActivationRecord) -> bool {
    let newest = channel.and_then(|channel| Directive::decode(&channel.newest()?.body).ok());
    newest.is_some_and(|directive| directive.strict_versions().contains(&record.version))
}

/// Stages and activates the versions of this node's channels.
pub(crate) struct Activator {
    name: String,
    channels: Vec<String>,
    store: Store,
    pub(crate) stager: Arc<Stager>,
    live: Arc<LiveTable>,
    games: Arc<Games>,
    metrics: Arc<Metrics>,
    staged: BTreeMap<Digest, Staged>,
    staging_since: BTreeMap<(String, u64), Instant>,
    /// The trace of each channel's newest directive. Staging and activation belong to it.
    traces: BTreeMap<String, String>,
    prestaging: Prestaging,
    retries: Retries,
    pub(crate) files: Files,
}

impl Activator {
    pub(crate) fn new(
        config: &AgentConfig,
        store: Store,
        stager: Arc<Stager>,
        live: Arc<LiveTable>,
        games: Arc<Games>,
        metrics: Arc<Metrics>,
        files: Files,
    ) -> Activator {
        Activator {
            name: config.name.clone(),
            channels: config.channels.clone(),
            store,
            stager,
            live,
            games,
            metrics,
            staged: BTreeMap::new(),
            staging_since: BTreeMap::new(),
            traces: BTreeMap::new(),
            prestaging: Prestaging::default(),
            retries: Retries::default(),
            files,
        }
    }

    /// Serves the versions that the core will activate when it starts. That activation reports any failure.
    pub(crate) fn serve_stored(
        &mut self,
        activations: &BTreeMap<String, Vec<ActivationRecord>>,
        channels: &BTreeMap<String, ChannelRecord>,
        registers: &[Register],
    ) {
        let mut kills = Kills::default();
        registers.iter().for_each(|register| kills.insert(register.clone(), Time::ZERO));
        for channel in &self.channels {
            let Some(record) = activations.get(channel).and_then(|all| all.first()) else {
                continue;
            };
            let Ok(staged) = self.stager.restore(&record.digest) else { continue };
            let disabled = resolve_disabled(&kills.disabled(channel), |rule, fragment| {
                staged.has_rule_in(rule, fragment)
            });
            self.games.restore_state(self.store.dir());
            let served = (record, is_strict(channels.get(channel), record));
            let _ = self.live.activate(channel, served, &staged, &disabled, self.store.dir());
            let _ = self.games.share(channel);
            self.staged.insert(record.digest, staged);
        }
    }

    pub(crate) fn set_trace(&mut self, channel: &str, trace: String) {
        self.traces.insert(channel.to_owned(), trace);
    }

    /// Returns the local fault that keeps a generation from being served.
    pub(crate) fn fault(&self, channel: &str, generation: u64) -> Option<&StageFault> {
        self.retries.fault(channel, generation)
    }

    /// Returns the time at which [`Activator::retry`] is due.
    pub(crate) fn next_retry(&self) -> Option<Time> {
        self.retries.next().into_iter().chain(self.files.next_poll()).min()
    }

    /// Starts staging. An already staged version completes immediately, unless it has files to write.
    pub(crate) fn stage(
        &mut self,
        (channel, generation, digest): (String, u64, Digest),
        core: &Agent,
        fx: &mut Effects,
    ) {
        // Clean up generations that were superseded during staging, and so never activated or rejected.
        self.staging_since.retain(|(name, at), _| *name != channel || *at > generation);
        let files = self.files.staging(&channel, digest, core);
        let is_ready =
            |staged: &Staged| staged.is_compiled() && staged.check_channel(&channel).is_ok();
        if files.is_none() && self.staged.get(&digest).is_some_and(is_ready) {
            return fx.input(Input::Staged { channel, generation, digest, result: Ok(()) });
        }
        self.staging_since.insert((channel.clone(), generation), Instant::now());
        self.spawn_staging((channel, generation, digest), files, fx);
    }

    fn spawn_staging(
        &self,
        (channel, generation, digest): (String, u64, Digest),
        files: Option<FileStaging>,
        fx: &mut Effects,
    ) {
        let (span, stager) = (self.stage_span(&channel, generation, &digest), self.stager.clone());
        let known = self.staged.get(&digest).filter(|staged| staged.is_compiled()).cloned();
        let staging = async move {
            let staged = match known {
                Some(staged) => Ok(staged),
                None => stager.stage(&digest).await,
            };
            let staged = staged.and_then(|staged| staged.check_channel(&channel).map(|()| staged));
            let result = match (staged, files) {
                (Ok(staged), Some(files)) => files.run(staged).await?,
                (result, _) => result,
            };
            Some(Completion::Staged { channel, generation, digest, result })
        };
        fx.spawn(staging.instrument(span));
    }

    fn stage_span(&self, channel: &str, generation: u64, digest: &Digest) -> tracing::Span {
        let span = tracing::info_span!("stage", node = self.name, channel, generation, %digest);
        set_remote_parent(&span, self.traces.get(channel).map(String::as_str));
        span
    }

    pub(crate) fn on_staged(
        &mut self,
        (channel, generation, digest): (String, u64, Digest),
        result: Result<Staged, StageError>,
        core: &Agent,
        kills: &Kills,
        fx: &mut Effects,
    ) {
        if let Some(since) = self.staging_since.get(&(channel.clone(), generation)) {
            self.metrics.record_staging(since.elapsed());
        }
        let goal = self.retries.goal(&channel, generation).unwrap_or(Goal::Stage(digest));
        let fault = match result {
            Ok(staged) => {
                // The image of a superseded candidate may be gone already.
                let is_wanted = |one: &ChannelStatus| {
                    one.live.iter().chain(&one.candidate).any(|record| record.digest == digest)
                };
                if core.channels().iter().any(is_wanted) {
                    self.staged.insert(digest, staged);
                }
                None
            }
            Err(error) if error.is_transient() => {
                return self.retry_later(&channel, generation, goal, &error, fx);
            }
            Err(error) => Some(error.fault()),
        };
        match (goal, fault) {
            (Goal::Stage(_), fault) => {
                self.retries.clear_through(&channel, generation);
                fx.input(Input::Staged {
                    channel,
                    generation,
                    digest,
                    result: fault.map_or(Ok(()), Err),
                });
            }
            (goal @ Goal::Serve(_), None) if !goal.is_current(core, &channel, generation) => {
                self.retries.clear_through(&channel, generation);
            }
            (Goal::Serve(record), None) => self.activate(channel, record, core, kills, fx),
            (Goal::Serve(_), Some(fault)) => {
                self.trace_refusal(&channel, &fault.code, &fault.detail);
                tracing::warn!(
                    channel,
                    generation,
                    %fault,
                    "activation failed; the live version keeps serving"
                );
                self.retries.clear_through(&channel, generation);
            }
        }
    }

    /// Marks the trace of the channel's latest release as failed.
    pub(crate) fn trace_refusal(&self, channel: &str, code: &str, detail: &str) {
        let context = self.traces.get(channel).map(String::as_str);
        crate::telemetry::trace_refusal(&self.name, context, code, detail);
    }

    /// Handles the core's permanent rejection of a version.
    pub(crate) fn on_rejected(
        &mut self,
        channel: String,
        generation: u64,
        core: &Agent,
        fx: &mut Effects,
    ) {
        self.staging_since.remove(&(channel, generation));
        self.evict_staged(core);
        self.live.notify_rejected();
        fx.schedule_report();
    }

    /// Makes a staged version live. The record is already durable, so a restart resumes with this version. On
    /// a full disk the record may be unwritten; the restarted node then learns it from its peers.
    pub(crate) fn activate(
        &mut self,
        channel: String,
        record: ActivationRecord,
        core: &Agent,
        kills: &Kills,
        fx: &mut Effects,
    ) {
        let began = Instant::now();
        let span = tracing::info_span!("activate", node = self.name, channel, record.generation);
        set_remote_parent(&span, self.traces.get(&channel).map(String::as_str));
        let _entered = span.enter();
        if !self.channels.contains(&channel) {
            return;
        }
        let generation = record.generation;
        let was_staged = self.staging_since.remove(&(channel.clone(), generation)).is_none();
        if was_staged && self.traces.contains_key(&channel) {
            // The version was staged before its directive arrived, so record an empty span.
            drop(self.stage_span(&channel, generation, &record.digest));
        }
        let staged = match self.staged.get(&record.digest) {
            Some(staged) => staged.clone(),
            // After a restart, load the staged version from disk.
            None => match self.stager.restore(&record.digest) {
                Ok(staged) => staged,
                Err(error) => {
                    let fault = error.fault();
                    tracing::warn!(
                        channel,
                        generation,
                        %fault,
                        "activation failed: cannot restore the staged version"
                    );
                    refetch(&error, fx);
                    fx.input(Input::ActivationFailed { channel, generation, fault });
                    return fx.schedule_report();
                }
            },
        };
        self.staged.insert(record.digest, staged.clone());
        let disabled = resolve_disabled(&kills.disabled(&channel), |rule, fragment| {
            staged.has_rule_in(rule, fragment)
        });
        self.games.restore_state(self.store.dir());
        let served = (&record, is_strict(core.replica().channel(&channel), &record));
        let activated = self.live.activate(&channel, served, &staged, &disabled, self.store.dir());
        // On a full disk, the version goes live despite the error.
        let live = self.live.load(&channel);
        if live
            .is_some_and(|live| (live.generation(), live.digest()) == (generation, record.digest))
        {
            self.files.on_activated(&channel, &record, &staged, fx);
        }
        let shared = self.games.share(&channel).map_err(StageError::from);
        if let Err(error) = activated.and(shared) {
            return self.retry_later(&channel, generation, Goal::Serve(record), &error, fx);
        }
        self.metrics.record_activation(&channel, generation, began.elapsed());
        tracing::info!(
            channel, generation, version = record.version, digest = %record.digest, "active"
        );
        self.retries.clear_through(&channel, generation);
        if !staged.is_compiled() {
            self.retries.schedule(&channel, generation, Goal::Serve(record), fx.now());
        }
        self.evict_staged(core);
        fx.schedule_report();
    }

    fn retry_later(
        &mut self,
        channel: &str,
        generation: u64,
        goal: Goal,
        error: &StageError,
        fx: &mut Effects,
    ) {
        refetch(error, fx);
        let (fault, now) = (error.fault(), fx.now());
        tracing::debug!(channel, generation, %fault, "staging or activation attempt failed");
        if self.retries.record_failure((channel, generation), goal, fault, now) {
            let reason = with_sources(error);
            tracing::warn!(
                channel,
                generation,
                reason,
                "activation failed because of a local fault, not the version; retrying until it \
                 is live"
            );
            fx.schedule_report();
        }
    }

    /// Runs the retries that are due.
    pub(crate) fn retry(&mut self, core: &Agent, kills: &Kills, fx: &mut Effects) {
        self.files.poll(core, fx);
        for (channel, generation, goal) in self.retries.take_due(fx.now()) {
            if !goal.is_current(core, &channel, generation) {
                self.retries.clear_through(&channel, generation);
                continue;
            }
            match goal {
                Goal::Serve(record)
                    if self.staged.get(&record.digest).is_some_and(Staged::is_compiled) =>
                {
                    self.activate(channel, record, core, kills, fx);
                }
                Goal::Serve(record) => {
                    self.spawn_staging((channel, generation, record.digest), None, fx);
                }
                Goal::Stage(digest) => {
                    let files = self.files.staging(&channel, digest, core);
                    self.spawn_staging((channel, generation, digest), files, fx);
                }
            }
        }
    }

    /// Handles a fully stored bundle: prestages it, and expedites the retries that need it.
    pub(crate) fn on_stored(
        &mut self,
        digest: Digest,
        trace: Option<String>,
        core: &Agent,
        fx: &mut Effects,
    ) {
        self.prestaging.offer(digest, trace, core.replica(), &self.channels);
        self.prestage_next(fx);
        self.retries.retry_now(&digest, fx.now());
    }

    fn prestage_next(&mut self, fx: &mut Effects) {
        while let Some((ruleset, digest, trace)) = self.prestaging.start() {
            if self.staged.contains_key(&digest) {
                self.prestaging.finish();
                self.prestaging.mark_ready(ruleset, digest);
                fx.input(Input::Prepared { digest });
                continue;
            }
            let (span, stager) =
                (tracing::info_span!("stage", node = self.name, %digest), self.stager.clone());
            set_remote_parent(&span, trace.as_deref());
            let staging = async move {
                let result = stager.stage(&digest).await;
                Some(Completion::Prestaged { ruleset, digest, result })
            };
            fx.spawn(staging.instrument(span));
        }
    }

    pub(crate) fn on_prestaged(
        &mut self,
        ruleset: String,
        digest: Digest,
        result: Result<Staged, StageError>,
        core: &Agent,
        fx: &mut Effects,
    ) {
        if let Some(since) = self.prestaging.finish() {
            self.metrics.record_staging(since.elapsed());
        }
        match result {
            // The bundle was removed during staging.
            Ok(_) if core.replica().bundle(&digest).is_none() => {}
            Ok(staged) => {
                self.staged.insert(digest, staged);
                self.prestaging.mark_ready(ruleset, digest);
                fx.input(Input::Prepared { digest });
                self.evict_staged(core);
            }
            Err(error) => {
                let reason = with_sources(&error);
                tracing::debug!(
                    %digest,
                    reason,
                    "prestaging failed; it is retried when a directive names the version"
                );
            }
        }
        self.prestage_next(fx);
    }

    /// Drops the staged images of bundles that are being removed from disk.
    pub(crate) fn on_removed(&mut self, bundles: &[Digest], core: &Agent) {
        self.prestaging.remove(bundles);
        self.evict_staged(core);
    }

    /// Returns the content that garbage collection must keep even if the replica no longer retains it: the
    /// live and previous versions, and versions that older SDKs read. If all of a channel's recent directives
    /// failed on this node, none of them references the live version.
    pub(crate) fn pinned_content(&self, core: &Agent, verifier: &Verifier) -> BTreeSet<Digest> {
        let mut content = BTreeSet::new();
        let channels = core.channels();
        let kept = channels.iter().flat_map(|one| one.kept.iter().chain(&one.candidate));
        let dir = self.store.dir();
        let older = self.channels.iter().flat_map(|channel| used_by_older_sdks(channel, dir));
        for digest in kept.map(|record| record.digest).chain(older) {
            if core.replica().bundle(&digest).is_some() {
                continue;
            }
            content.insert(digest);
            let envelope = self.store.envelope(&digest).ok().flatten();
            let opened = envelope.map(|bytes| verifier.open_envelope(&digest, &bytes));
            let blobs = opened.and_then(Result::ok).map(|manifest| blobs_of(&manifest));
            content.extend(blobs.into_iter().flatten().map(|blob| blob.digest));
        }
        content
    }

    /// Evicts staged versions from memory, except retained, candidate and prestaged ones. A version with
    /// content stays only while it is live or a candidate. Then removes the images that are not needed.
    fn evict_staged(&mut self, core: &Agent) {
        let channels = core.channels();
        let kept = |digest: &Digest| {
            channels.iter().any(|channel| {
                let candidate = channel.candidate.iter();
                channel.kept.iter().chain(candidate).any(|record| record.digest == *digest)
            })
        };
        let is_needed = |digest: &Digest| {
            let mut needed = channels.iter().flat_map(|one| one.live.iter().chain(&one.candidate));
            needed.any(|record| record.digest == *digest)
        };
        self.staged.retain(|digest, staged| match staged.has_content() {
            true => is_needed(digest),
            false => self.prestaging.keeps(digest) || kept(digest),
        });
        if !self.prestaging.is_busy() {
            self.stager.remove_images_except(self.needed_images(&channels, core));
        }
    }

    /// Returns the versions that are live, next, a rollback target, or in memory.
    fn needed_images(&self, channels: &[ChannelStatus], core: &Agent) -> BTreeSet<Digest> {
        let mut needed: BTreeSet<Digest> =
            self.staged.keys().chain(self.prestaging.ready()).copied().collect();
        for channel in channels {
            needed.extend(channel.live.iter().chain(&channel.candidate).map(|one| one.digest));
            if let Some(directive) = core.replica().directive(&channel.channel) {
                let baseline = directive.rollout.as_ref().map(|rollout| rollout.baseline.digest);
                needed.insert(directive.target.digest);
                needed.extend(baseline.or_else(|| Some(directive.line().first()?.digest)));
            }
        }
        needed
    }

    /// Waits for in-flight staging. Aborting its task does not stop its thread, which may still write.
    pub(crate) async fn finish(&self) {
        self.stager.wait_idle().await;
        self.files.finish().await;
    }
}

/// Requests missing or corrupt content from peers.
fn refetch(error: &StageError, fx: &mut Effects) {
    for digest in error.lost_content() {
        fx.input(cairn_gossip::Input::ContentLost { digest });
    }
}
