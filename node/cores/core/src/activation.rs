//! Activation: the state machine that turns a channel's directive into a live version.
//!
//! The steps are `heard` (directive received) → `fetched` → `verified` → `stored` → `staged` → `active`. Each
//! channel has one pointer per step: the highest generation that has reached it. The invariant
//!
//! `active ≤ staged ≤ stored ≤ verified ≤ fetched ≤ heard`
//!
//! is asserted after every change. A failed candidate does not affect the live version; a newer directive
//! replaces the candidate at any step. The activation record is durable before the swap, so a restarted
//! node never serves an older generation than it served before. If the version is already staged, the
//! directive record and the activation record are written together.
//!
//! During a staged rollout, a node outside the current step reactivates its existing version at the new
//! generation, so the pointers of every node show which directive it follows.
//!
//! A node that serves nothing, and rejects or cannot fetch the desired version, falls back to an earlier one at
//! the previous generation. A missing version remains its candidate afterwards, and a rejected one stays rejected.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{BundleRef, Directive, NodeId, Selector};
use cairn_merkle::Digest;

use crate::config::Config;
use crate::input::{StageFault, Ticket};
use crate::output::{Output, Write};
use crate::status::{ActivationRecord, ChannelStatus, Pointers, Rejection};

/// The download state of a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Fetched,
    Verified,
    Stored,
}

/// The activation step of a channel's candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The bundle is being fetched.
    Waiting,
    /// The shell is compiling and smoke-testing the bundle.
    Staging,
    /// The activation record is being written.
    Recording(Ticket),
}

#[derive(Clone, Debug)]
struct Candidate {
    record: ActivationRecord,
    step: Step,
}

#[derive(Debug, Default)]
struct Channel {
    /// The order key of the newest directive: generation, break-glass flag and digest.
    newest: Option<(u64, bool, Digest)>,
    candidate: Option<Candidate>,
    /// The desired version, while a fallback is the candidate.
    deferred: Option<ActivationRecord>,
    /// The fallbacks that were tried under the newest directive.
    fallbacks: BTreeSet<Digest>,
    /// Activated versions, newest first and without duplicates. The first is the live version.
    history: Vec<ActivationRecord>,
    live: bool,
    rejected: Option<Rejection>,
    pointers: Pointers,
}

#[derive(Debug)]
pub(crate) struct Activation {
    channels: BTreeMap<String, Channel>,
    content: BTreeMap<Digest, Content>,
    writes: BTreeMap<Ticket, String>,
    /// Bundles that the shell staged before any directive referenced them.
    prepared: BTreeSet<Digest>,
    served_channels: BTreeSet<String>,
    is_serving: bool,
    node: NodeId,
    zone: Option<String>,
    labels: Vec<String>,
    has_games: bool,
    versions_kept: usize,
    tickets: u64,
    activate_before_verify: cairn_gossip::Defect,
}

/// Distinguishes activation tickets from cursor tickets.
const TICKET_BIT: u64 = 1 << 63;

impl Activation {
    /// `stored` lists the bundles that are complete on disk.
    pub(crate) fn new(
        config: &Config,
        node: NodeId,
        records: BTreeMap<String, Vec<ActivationRecord>>,
        stored: BTreeSet<Digest>,
    ) -> Activation {
        let channels = records.into_iter().map(|(name, history)| {
            let channel = Channel { history, ..Channel::default() };
            (name, channel)
        });
        Activation {
            channels: channels.collect(),
            content: stored.into_iter().map(|digest| (digest, Content::Stored)).collect(),
            writes: BTreeMap::new(),
            prepared: BTreeSet::new(),
            served_channels: config.channels.iter().cloned().collect(),
            is_serving: config.is_serving,
            node,
            zone: config.zone.clone(),
            labels: config.labels.clone(),
            has_games: config.has_games,
            versions_kept: config.versions_kept.max(1),
            tickets: TICKET_BIT,
            activate_before_verify: config.defects.activate_before_verify,
        }
    }

    /// Reactivates each channel's last version from the local store. Must be called first.
    pub(crate) fn start(&mut self, out: &mut Vec<Output>) {
        for (name, channel) in &mut self.channels {
            let Some(last) = channel.history.first() else {
                continue;
            };
            let generation = last.generation;
            channel.pointers = Pointers {
                heard: generation,
                fetched: generation,
                verified: generation,
                stored: generation,
                staged: generation,
                active: generation,
            };
            channel.live = true;
            out.push(Output::Activate { channel: name.clone(), record: last.clone() });
        }
    }

    /// Returns the version that `directive` assigns to this node.
    pub(crate) fn version_of<'a>(&self, directive: &'a Directive) -> &'a BundleRef {
        directive.version_for(&self.selector())
    }

    pub(crate) fn selector(&self) -> Selector<'_> {
        let Activation { node, labels, has_games, .. } = self;
        Selector { node, zone: self.zone.as_deref(), labels, has_games: *has_games }
    }

    /// Handles a directive that is accepted but not yet durable. If its version is already staged, activation
    /// starts immediately, so that both records share one fsync.
    pub(crate) fn on_accepted(
        &mut self,
        directive: &Directive,
        digest: Digest,
        out: &mut Vec<Output>,
    ) {
        let version = self.version_of(directive).digest;
        let history =
            self.channels.get(&directive.channel).map_or(&[][..], |channel| &channel.history);
        if self.prepared.contains(&version) || history.iter().any(|record| record.digest == version)
        {
            self.on_directive(directive, digest, out);
        }
    }

    /// Records that the shell has staged a bundle ahead of any directive.
    pub(crate) fn on_prepared(&mut self, digest: Digest) {
        if self.content.get(&digest) == Some(&Content::Stored) {
            self.prepared.insert(digest);
        }
    }

    /// Handles an accepted, durable directive. `digest` is the digest of the directive, not of its bundle.
    pub(crate) fn on_directive(
        &mut self,
        directive: &Directive,
        digest: Digest,
        out: &mut Vec<Output>,
    ) {
        let is_served =
            self.served_channels.is_empty() || self.served_channels.contains(&directive.channel);
        if directive.deleted || !self.is_serving || !is_served {
            return;
        }
        let version = self.version_of(directive);
        let record = ActivationRecord {
            generation: directive.generation,
            digest: version.digest,
            version: version.version.clone(),
        };
        let channel = self.channels.entry(directive.channel.clone()).or_default();
        let order = (directive.generation, directive.break_glass, digest);
        if channel.newest.is_some_and(|newest| newest >= order) {
            return;
        }
        channel.newest = Some(order);
        channel.deferred = None;
        channel.fallbacks.clear();
        channel.pointers.heard = channel.pointers.heard.max(directive.generation);
        channel.pointers.assert_ordered();
        if channel.live && channel.history.first() == Some(&record) {
            // After a restart, this directive is already live.
            channel.candidate = None;
            return;
        }
        let refused = channel.rejected.as_ref().map(|last| (last.generation, last.digest));
        if refused == Some((record.generation, record.digest)) {
            // The winner of a generation tie targets a version that was already rejected.
            channel.candidate.take_if(|candidate| candidate.record != record);
            return;
        }
        channel.candidate = Some(Candidate { record: record.clone(), step: Step::Waiting });
        if self.activate_before_verify.is_on() {
            out.push(Output::Activate { channel: directive.channel.clone(), record });
        }
        self.advance_candidate(&directive.channel, out);
    }

    /// Returns the earlier versions that are neither quarantined nor already tried, latest first.
    pub(crate) fn fallbacks<'a>(&self, directive: &'a Directive) -> Vec<&'a BundleRef> {
        let Some(channel) = self.channels.get(&directive.channel) else { return Vec::new() };
        let is_usable = |version: &&BundleRef| {
            version.digest != self.version_of(directive).digest
                && !channel.fallbacks.contains(&version.digest)
                && directive.quarantined.iter().all(|one| one.version.digest != version.digest)
        };
        directive.stable_versions().filter(is_usable).collect()
    }

    /// Handles a desired version that is rejected, or that no source can supply. If nothing is live, the first
    /// of the [`Activation::fallbacks`] that is stored becomes the candidate.
    pub(crate) fn fall_back(&mut self, directive: &Directive, out: &mut Vec<Output>) {
        let is_stored = |one: &&BundleRef| self.content.get(&one.digest) == Some(&Content::Stored);
        let Some(version) = self.fallbacks(directive).into_iter().find(is_stored) else { return };
        let Some(channel) = self.channels.get_mut(&directive.channel) else { return };
        let stuck_at = match &channel.candidate {
            Some(one) => (one.step == Step::Waiting).then_some(one.record.generation),
            None => channel.rejected.as_ref().map(|rejected| rejected.generation),
        };
        if channel.live || stuck_at != Some(directive.generation) {
            return;
        }
        let record = ActivationRecord {
            generation: directive.generation.saturating_sub(1),
            digest: version.digest,
            version: version.version.clone(),
        };
        channel.fallbacks.insert(version.digest);
        let desired = channel.candidate.replace(Candidate { record, step: Step::Waiting });
        channel.deferred = desired.map(|desired| desired.record);
        self.advance_candidate(&directive.channel, out);
    }

    /// Restores the desired version as the candidate, after a fallback has gone live or failed.
    fn restore_deferred(&mut self, name: &str, out: &mut Vec<Output>) {
        let Some(channel) = self.channels.get_mut(name) else { return };
        if let Some(record) = channel.deferred.take() {
            channel.candidate = Some(Candidate { record, step: Step::Waiting });
            self.advance_candidate(name, out);
        }
    }

    /// Records that a bundle's manifest has arrived.
    pub(crate) fn on_fetched(&mut self, digest: Digest, out: &mut Vec<Output>) {
        self.advance_content(digest, Content::Fetched, out);
    }

    /// Records that a manifest's signature is valid.
    pub(crate) fn on_verified(&mut self, digest: Digest, out: &mut Vec<Output>) {
        self.advance_content(digest, Content::Verified, out);
    }

    /// Records that a bundle is complete and durable.
    pub(crate) fn on_stored(&mut self, digest: Digest, out: &mut Vec<Output>) {
        self.advance_content(digest, Content::Stored, out);
    }

    pub(crate) fn on_removed(&mut self, digest: &Digest) {
        self.content.remove(digest);
        self.prepared.remove(digest);
    }

    fn advance_content(&mut self, digest: Digest, content: Content, out: &mut Vec<Output>) {
        let known = self.content.entry(digest).or_insert(content);
        *known = content.max(*known);
        let waiting: Vec<String> = self
            .channels
            .iter()
            .filter(|(_, channel)| {
                channel.candidate.as_ref().is_some_and(|candidate| {
                    candidate.step == Step::Waiting && candidate.record.digest == digest
                })
            })
            .map(|(name, _)| name.clone())
            .collect();
        for name in waiting {
            self.advance_candidate(&name, out);
        }
    }

    /// Advances a waiting candidate's pointers to its download state, and starts staging once it is stored.
    fn advance_candidate(&mut self, name: &str, out: &mut Vec<Output>) {
        let Some(channel) = self.channels.get_mut(name) else {
            return;
        };
        let Some(candidate) = channel.candidate.as_mut() else {
            return;
        };
        let Some(content) = self.content.get(&candidate.record.digest) else {
            return;
        };
        let generation = candidate.record.generation;
        let pointers = &mut channel.pointers;
        if *content >= Content::Fetched {
            pointers.fetched = pointers.fetched.max(generation);
        }
        if *content >= Content::Verified {
            pointers.verified = pointers.verified.max(generation);
        }
        if *content >= Content::Stored {
            pointers.stored = pointers.stored.max(generation);
            candidate.step = Step::Staging;
            out.push(Output::Stage {
                channel: name.to_owned(),
                generation,
                digest: candidate.record.digest,
            });
        }
        pointers.assert_ordered();
    }

    /// Handles the result of [`Output::Stage`]. Ignores results for superseded candidates.
    pub(crate) fn on_staged(
        &mut self,
        name: &str,
        generation: u64,
        digest: Digest,
        result: Result<(), StageFault>,
        out: &mut Vec<Output>,
    ) {
        let Some(channel) = self.channels.get_mut(name) else {
            return;
        };
        let Some(candidate) = channel.candidate.as_mut().filter(|candidate| {
            candidate.step == Step::Staging
                && candidate.record.generation == generation
                && candidate.record.digest == digest
        }) else {
            return;
        };
        if let Err(fault) = result {
            channel.candidate = None;
            // A fallback's failure must not hide the desired version's.
            if channel.rejected.as_ref().is_none_or(|last| last.generation <= generation) {
                channel.rejected = Some(Rejection { generation, digest, fault: fault.clone() });
            }
            out.push(Output::Rejected { channel: name.to_owned(), generation, digest, fault });
            return self.restore_deferred(name, out);
        }
        channel.pointers.staged = channel.pointers.staged.max(generation);
        channel.pointers.assert_ordered();
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        candidate.step = Step::Recording(ticket);
        let records = history_with(&channel.history, &candidate.record, self.versions_kept);
        self.writes.insert(ticket, name.to_owned());
        out.push(Output::Persist {
            ticket,
            writes: vec![Write::Activations { channel: name.to_owned(), records }],
        });
    }

    /// Activates the candidate whose record is now durable. Returns false for an unknown ticket.
    pub(crate) fn on_persisted(&mut self, ticket: Ticket, out: &mut Vec<Output>) -> bool {
        let Some(name) = self.writes.remove(&ticket) else {
            return false;
        };
        let Some(channel) = self.channels.get_mut(&name) else {
            return true;
        };
        // A newer directive may have replaced the candidate during the write. The record on disk is still
        // valid to serve after a restart.
        let recorded =
            channel.candidate.take_if(|candidate| candidate.step == Step::Recording(ticket));
        if let Some(Candidate { record, .. }) = recorded {
            channel.history = history_with(&channel.history, &record, self.versions_kept);
            channel.live = true;
            channel.rejected.take_if(|last| last.generation <= record.generation);
            channel.pointers.active = channel.pointers.active.max(record.generation);
            channel.pointers.assert_ordered();
            out.push(Output::Activate { channel: name.clone(), record });
            self.restore_deferred(&name, out);
        }
        true
    }

    /// Handles an image that cannot be mapped after a restart. Activates the next older version, and restages
    /// the newest from the store.
    pub(crate) fn on_failed(
        &mut self,
        name: &str,
        generation: u64,
        fault: StageFault,
        out: &mut Vec<Output>,
    ) {
        let Some(channel) = self.channels.get_mut(name) else {
            return;
        };
        let Some(failed) =
            channel.history.first().filter(|record| record.generation == generation).cloned()
        else {
            return;
        };
        channel.history.remove(0);
        channel.live = false;
        channel.rejected = Some(Rejection { generation, digest: failed.digest, fault });
        if let Some(older) = channel.history.first() {
            channel.live = true;
            out.push(Output::Activate { channel: name.to_owned(), record: older.clone() });
        }
        if channel.candidate.is_none() {
            channel.candidate = Some(Candidate { record: failed, step: Step::Waiting });
            self.advance_candidate(name, out);
        }
    }

    /// Returns the status of every channel, sorted by name.
    pub(crate) fn status(&self) -> Vec<ChannelStatus> {
        let status = |(name, channel): (&String, &Channel)| ChannelStatus {
            channel: name.clone(),
            live: channel.live.then(|| channel.history.first().cloned()).flatten(),
            kept: channel.history.clone(),
            candidate: channel.candidate.as_ref().map(|candidate| candidate.record.clone()),
            rejected: channel.rejected.clone(),
            pointers: channel.pointers,
        };
        self.channels.iter().map(status).collect()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        for digest in &self.prepared {
            assert_eq!(self.content.get(digest), Some(&Content::Stored), "prepared {digest}");
        }
        for (name, channel) in &self.channels {
            channel.pointers.assert_ordered();
            assert!(
                !channel.live || !channel.history.is_empty(),
                "{name} is live without a version"
            );
            let kept: BTreeSet<_> = channel.history.iter().map(|record| record.digest).collect();
            assert_eq!(kept.len(), channel.history.len(), "{name} keeps a version twice");
            let Some(Candidate { record, step }) = &channel.candidate else {
                assert!(channel.deferred.is_none(), "{name} defers a version without a fallback");
                continue;
            };
            let is_consistent = match step {
                Step::Waiting => self.content.get(&record.digest) != Some(&Content::Stored),
                Step::Staging => record.generation <= channel.pointers.stored,
                Step::Recording(ticket) => self.writes.get(ticket) == Some(name),
            };
            assert!(is_consistent, "the candidate of {name} cannot be {step:?}: {channel:?}");
        }
    }
}

/// Returns `history` with `newest` prepended, deduplicated by bundle and truncated to `max`.
fn history_with(
    history: &[ActivationRecord],
    newest: &ActivationRecord,
    max: usize,
) -> Vec<ActivationRecord> {
    let older = history.iter().filter(|record| record.digest != newest.digest);
    std::iter::once(newest).chain(older).take(max).cloned().collect()
}

#[cfg(test)]
mod tests;
