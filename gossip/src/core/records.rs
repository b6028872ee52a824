//! Merges and gossips the channel and bundle records from peers and operators.

use std::collections::BTreeMap;

use crate::timing::TREE_GRACE;
use crate::types::member::Member;
use cairn_merkle::Digest;

use super::Core;
use super::broadcast::Route;
use super::state::RecordState;
use crate::content::bundles::{Priority, Publisher, check_lengths};
use crate::content::channel::OfferOutcome;
use crate::content::root::ContentKey;
use crate::interface::effects::{Done, Due, Effects};
use crate::interface::output::{Alarm, Class, Output, ProposeError};
use crate::records::directive::{ChannelRecord, Directive, SignedDirective};
use crate::records::head::{BlobRef, BundleHead};
use crate::records::notice::Notice;
use crate::types::fault::Fault;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::{Body, Frame, Record};

/// Maximum size of the records in one response, with headroom below the frame limit.
const RECORDS_BYTES_MAX: usize = 40 * 1024;
/// Upper bound on the encoded size of a bundle or head record.
const RECORD_BYTES_MAX: usize = 512;

/// Requests a bundle's record from a member, which returns it only if it has the complete bundle.
pub(super) fn locate(digest: Digest, Member { peer, addr }: Member, fx: &mut Effects<'_>) {
    let frame = Frame::new(Body::RecordRequest { keys: vec![ContentKey::Bundle(digest).digest()] });
    fx.out.push(Output::Send { to: peer, at: Some(addr), frame, class: Class::Directive });
}

impl RecordState {
    /// Returns the retained bundle whose content has this trie key, also while that content is missing.
    fn bundle_of(&self, key: &Digest) -> Option<&Digest> {
        self.bundles.retained.keys().find(|digest| ContentKey::Bundle(**digest).digest() == *key)
    }

    /// Returns whether a trie key is content that may be on its way. Only the node that lacks it can tell that
    /// its download has failed.
    pub(crate) fn is_in_transit(&self, key: &Digest) -> bool {
        let progress = self.bundle_of(key).and_then(|digest| self.bundles.progress(digest));
        progress.is_some_and(|one| self.content.find(key).is_some() || !one.lacks_source)
    }

    /// Describes the record with a trie key, unless this node lacks it.
    pub(crate) fn name_of(&self, key: &Digest) -> Option<String> {
        let version = |digest: &Digest| match self.bundles.head_of(digest) {
            Some(head) => format!("{} {}", head.ruleset, head.bundle.version),
            None => format!("version {}", &digest.to_string()[..12]),
        };
        let missing = || self.bundle_of(key).map(|digest| ContentKey::Bundle(*digest));
        Some(match &self.content.find(key).cloned().or_else(missing)? {
            ContentKey::Channel(name) => format!("channel {name}"),
            ContentKey::Bundle(digest) => format!("the content of {}", version(digest)),
            ContentKey::Head(digest) => format!("the listing of {}", version(digest)),
            ContentKey::Notice((Notice::KEYS, _)) => "the key list".to_owned(),
            ContentKey::Notice((Notice::EPOCH, _)) => "the event epoch".to_owned(),
            ContentKey::Notice((Notice::KILL, name)) => format!("kill switch {name}"),
            ContentKey::Notice((_, name)) => format!("notice {name}"),
        })
    }
}

impl Core {
    /// Handles an operator's proposal. The record is broadcast once it is durable, even if the coordinator's
    /// watch delivered it first.
    pub(crate) fn propose(
        &mut self,
        record: ChannelRecord,
        trace: Option<String>,
        fx: &mut Effects<'_>,
    ) {
        let digest = record.newest().map(SignedDirective::digest).unwrap_or_default();
        if let Some(channel) = self.offer_locally(record, trace.clone(), fx) {
            self.records.proposed.insert(channel.clone(), digest);
            self.broadcast_proposed(&channel, trace.as_deref(), fx);
        }
    }

    /// Broadcasts a channel's durable record if it was proposed here. Another record's write may complete
    /// first.
    fn broadcast_proposed(&mut self, channel: &str, trace: Option<&str>, fx: &mut Effects<'_>) {
        let Some(digest) = self.records.proposed.get(channel).copied() else { return };
        let is_proposed =
            |record: &&ChannelRecord| record.newest().is_some_and(|d| d.digest() == digest);
        if let Some(record) = self.records.channels.record(channel).filter(is_proposed).cloned() {
            self.records.proposed.remove(channel);
            let origin = self.origin_of_proposal(&digest, &record);
            self.broadcast(origin, (digest, &Record::Channel(record)), None, trace, fx);
        }
    }

    /// Offers a coordinator's or operator's record. Returns its channel if it is now the highest.
    pub(crate) fn offer_locally(
        &mut self,
        record: ChannelRecord,
        trace: Option<String>,
        fx: &mut Effects<'_>,
    ) -> Option<String> {
        let peeked = record.newest().and_then(|newest| Directive::peek(&newest.body));
        let actual = peeked.map_or(0, |(_, generation)| generation);
        let directive = record.newest().map(SignedDirective::digest);
        let (channel, error) =
            match self.records.channels.offer(record, trace, self.verify.as_ref(), fx) {
                Ok((channel, OfferOutcome::Accepted)) => {
                    self.retain_bundles(fx);
                    return Some(channel);
                }
                Ok((channel, OfferOutcome::Duplicate)) => return Some(channel),
                Ok((channel, OfferOutcome::Stale)) => {
                    let current = self.records.channels.generation(&channel);
                    (channel.clone(), ProposeError::NotHigher { channel, actual, current })
                }
                Err(error) => {
                    let channel = match &error {
                        ProposeError::Fault(Fault::BrokenChain { channel, .. })
                        | ProposeError::ChannelLimit { channel, .. } => channel.clone(),
                        _ => String::new(),
                    };
                    (channel, error)
                }
            };
        fx.out.push(Output::ProposalRefused { channel, directive, error });
        None
    }

    /// Handles a peer's channel record. A higher record is relayed over the route by which it arrived, before
    /// the local fsync and exempt from flow control.
    pub(crate) fn on_channel_record(
        &mut self,
        peer: Peer,
        record: ChannelRecord,
        trace: Option<&str>,
        route: Route,
        fx: &mut Effects<'_>,
    ) {
        let span = tracing::debug_span!("hop", from = %peer, trace);
        let _entered = span.enter();
        let owned = trace.map(str::to_owned);
        let digest = record.newest().map(SignedDirective::digest).unwrap_or_default();
        match self.records.channels.offer(record.clone(), owned, self.verify.as_ref(), fx) {
            Ok((channel, OfferOutcome::Accepted)) => {
                match route {
                    Route::Tree(origin) => self.relay(origin, digest, &channel, peer, trace, fx),
                    Route::Flood => self.flood(&Body::Channel(record), Some(peer), trace, fx),
                    Route::Repair => fx.arm(TREE_GRACE, Due::Flood(channel.clone())),
                }
                self.retain_bundles(fx);
                self.add_channel_source(&channel, peer, trace, fx);
            }
            Ok((channel, OfferOutcome::Duplicate)) => {
                if let Route::Tree(origin) = route {
                    self.relay(origin, digest, &channel, peer, trace, fx);
                }
                self.add_channel_source(&channel, peer, trace, fx);
            }
            Ok((channel, OfferOutcome::Stale)) => {
                // The sender is lagging: reply with the current record.
                if let Some(higher) =
                    self.records.channels.highest(&channel).filter(|_| route != Route::Repair)
                {
                    fx.send(peer, Body::Channel(higher.clone()), Class::Directive);
                }
            }
            Err(ProposeError::Fault(fault)) => self.reject(peer, fault, fx),
            Err(ProposeError::ChannelLimit { channel, channels_max }) => {
                fx.out.push(Output::Alarm(Alarm::ChannelLimit { channel, channels_max }));
            }
            Err(ProposeError::NotHigher { .. }) => {}
        }
    }

    /// Adds the sender of a channel record as a source of the bundles that the record references.
    fn add_channel_source(
        &mut self,
        channel: &str,
        peer: Peer,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        let mut added = false;
        for digest in self.records.channels.chain_targets(channel) {
            added |=
                self.records.bundles.add_source(digest, peer, trace, fx.config.content.sources_max);
        }
        if added {
            self.records.transfer.pump(&mut self.records.bundles, fx);
        }
    }

    /// Puts a channel's record into effect once it is durable.
    pub(crate) fn on_channel_persisted(&mut self, name: &str, fx: &mut Effects<'_>) {
        let Some(installed) = self.records.channels.on_persisted(name, fx) else { return };
        self.statuses.pacing.on_decision(fx.now);
        self.records.channels.advertise(&installed.channel, &mut self.records.content);
        self.broadcast_proposed(name, installed.trace.as_deref(), fx);
        self.retain_bundles(fx);
        self.on_change(fx);
    }

    /// Handles a new key list. Records that it no longer authorizes leave the content root.
    pub(crate) fn keys_changed(&mut self, fx: &mut Effects<'_>) {
        self.records.channels.recheck(self.verify.as_ref());
        for name in self.records.channels.names() {
            self.records.channels.advertise(name, &mut self.records.content);
        }
        self.records.bundles.recheck(self.verify.as_ref());
        self.retain_bundles(fx);
        self.drop_revoked_notices(fx);
        self.apply_pending_kills(fx);
        self.on_change(fx);
    }

    /// Recomputes the retained bundles and starts fetching missing content.
    pub(crate) fn retain_bundles(&mut self, fx: &mut Effects<'_>) {
        let before = self.records.content.root();
        self.records.bundles.rollback_targets = self.records.channels.rollback_targets();
        let RecordState { channels, bundles, content, prefetched, relayed, .. } = &mut self.records;
        let only = fx.config.content.fetch_only.as_deref();
        let selector = fx.config.placement.selector(&self.own.node);
        let priorities = channels.priorities(only, &selector);
        relayed.retain(|digest| bundles.retained.contains_key(digest));
        let of_dependents =
            if relayed.is_empty() { BTreeMap::new() } else { channels.priorities(None, &selector) };
        let priority = |digest: &Digest| {
            let requested = prefetched.contains(digest).then_some(Priority::Standby);
            let kept = (only.is_none() || relayed.contains(digest)).then_some(Priority::Other);
            let passed_on = of_dependents.get(digest).filter(|_| relayed.contains(digest));
            [priorities.get(digest).copied(), requested, kept, passed_on.copied()]
                .into_iter()
                .flatten()
                .min()
        };
        bundles.retain(&channels.referenced(), priority, content, fx);
        if self.records.content.root() != before {
            self.on_change(fx);
        }
        self.records.transfer.refuse_unwanted(&self.records.bundles, fx);
        self.records.transfer.pump(&mut self.records.bundles, fx);
    }

    /// Verifies a head. Returns `None` for that of a revoked publisher, unless a channel names its version.
    fn check_head(&self, head: BundleHead) -> Result<Option<(BundleHead, Publisher)>, Fault> {
        check_lengths(&head.bundle, &head.ruleset)?;
        let publisher = Publisher::of(&head, self.verify.as_ref())?;
        let is_kept = publisher == Publisher::Valid
            || self.records.channels.referenced().contains_key(&head.bundle.digest)
            || self.records.bundles.rollback_targets.contains(&head.bundle.digest);
        Ok(is_kept.then_some((head, publisher)))
    }

    /// Handles a peer's announcement of a bundle.
    pub(crate) fn on_head(
        &mut self,
        peer: Peer,
        head: BundleHead,
        trace: Option<&str>,
        tree: Option<NodeId>,
        fx: &mut Effects<'_>,
    ) {
        if self.records.bundles.knows(&head) {
            tree.iter().for_each(|origin| self.on_duplicate(*origin, &head.digest(), peer));
        } else {
            let checked = match self.check_head(head.clone()) {
                Ok(checked) => checked,
                Err(fault) => return self.reject(peer, fault, fx),
            };
            if checked.is_some_and(|head| self.records.bundles.insert_head(head, Done::Nothing, fx))
            {
                if let Some(origin) = tree {
                    let update = (head.digest(), &Record::Head(head.clone()));
                    self.broadcast(origin, update, Some(peer), trace, fx);
                }
                self.retain_bundles(fx);
            }
        }
        let digest = head.bundle.digest;
        if self.records.bundles.add_source(&digest, peer, trace, fx.config.content.sources_max) {
            self.records.transfer.pump(&mut self.records.bundles, fx);
        }
    }

    /// Accepts a head from the coordinator. Peers learn of it through anti-entropy.
    pub(crate) fn on_coordinator_head(&mut self, head: BundleHead, fx: &mut Effects<'_>) {
        if let Ok(Some(head)) = self.check_head(head)
            && self.records.bundles.insert_head(head, Done::Nothing, fx)
        {
            self.retain_bundles(fx);
        }
    }

    /// Records that a peer has a complete bundle.
    pub(crate) fn add_holder(
        &mut self,
        peer: Peer,
        digest: Digest,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        self.records.bundles.add_source(&digest, peer, trace, fx.config.content.sources_max);
        self.records.bundles.add_holder(&digest, peer, fx.config.content.sources_max);
        if self.records.bundles.is_missing(&digest) {
            self.records.transfer.clear_backoff(peer);
            self.records.transfer.pump(&mut self.records.bundles, fx);
        }
    }

    /// Registers a locally added bundle, which is already durable.
    pub(crate) fn bundle_added(
        &mut self,
        head: BundleHead,
        blobs: Vec<BlobRef>,
        trace: Option<String>,
        fx: &mut Effects<'_>,
    ) {
        let digest = head.bundle.digest;
        let checked = self.check_head(head).map_err(|fault| fault.to_string());
        let head = match checked.and_then(|head| head.ok_or("its publisher is revoked".to_owned()))
        {
            Ok(head) => head,
            Err(reason) => return fx.out.push(Output::BundleRejected { digest, reason }),
        };
        self.records.transfer.cache.on_published(digest, &blobs);
        self.records.bundles.add_local(&head.0, blobs);
        let is_new = self.records.bundles.insert_head(head, Done::Head(digest, trace.clone()), fx);
        self.retain_bundles(fx);
        if self.records.bundles.is_missing(&digest) {
            let reason =
                "newer bundles fill the retention limit, and no channel references it".to_owned();
            fx.out.push(Output::BundleRejected { digest, reason });
            return;
        }
        if !is_new {
            self.announce_bundle(digest, trace.as_deref(), fx);
        }
    }

    /// Broadcasts the head of a locally added bundle. The head must be durable first: a restart without it
    /// would drop the bundle, leaving peers without a source.
    pub(crate) fn announce_bundle(
        &mut self,
        digest: Digest,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        let Some(head) = self.records.bundles.head_of(&digest).cloned() else { return };
        self.broadcast(self.own.node, (head.digest(), &Record::Head(head)), None, trace, fx);
    }

    /// Completes the write of a fetched envelope or blob.
    pub(crate) fn on_content_persisted(
        &mut self,
        digest: Digest,
        envelope: bool,
        fx: &mut Effects<'_>,
    ) {
        let Some(length_bytes) = self.records.transfer.on_persisted(&digest) else { return };
        let blob = (!envelope).then_some(BlobRef { digest, length_bytes });
        let envelope = envelope.then_some(digest);
        if self.records.bundles.mark_durable(envelope, blob, &mut self.records.content, fx) {
            self.on_change(fx);
        }
        self.records.transfer.pump(&mut self.records.bundles, fx);
    }

    /// Fetches the bundles of other channels that a dependent asks for, because it may have no other source.
    fn fetch_for_dependent(&mut self, keys: &[Digest], fx: &mut Effects<'_>) {
        let is_skipped = |digest: &Digest| {
            self.records
                .bundles
                .progress(digest)
                .is_some_and(|bundle| !bundle.wanted && !bundle.complete)
        };
        let skipped: Vec<Digest> = keys
            .iter()
            .filter_map(|key| self.records.bundle_of(key).copied())
            .filter(is_skipped)
            .collect();
        if !skipped.is_empty() {
            self.records.relayed.extend(skipped);
            self.retain_bundles(fx);
        }
    }

    /// Responds with the records for the requested trie keys.
    pub(crate) fn on_record_request(&mut self, peer: Peer, keys: &[Digest], fx: &mut Effects<'_>) {
        if keys.len() > fx.config.anti_entropy.record_requests_max {
            let (actual, max) =
                (keys.len() as u64, fx.config.anti_entropy.record_requests_max as u64);
            fx.fault(peer, Fault::OverLimit { subject: "requested record count", actual, max });
            return;
        }
        if self.overlay.membership.is_dependent(&peer) {
            self.fetch_for_dependent(keys, fx);
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        for key in keys {
            let record = match self.records.content.find(key) {
                Some(ContentKey::Channel(name)) => {
                    self.records.channels.valid_record(name).cloned().map(Record::Channel)
                }
                Some(ContentKey::Bundle(digest)) => self.records.bundles.record(digest),
                Some(ContentKey::Notice(name)) => {
                    self.records.notices.get(name).cloned().map(Record::Notice)
                }
                Some(ContentKey::Head(digest)) => {
                    self.records.bundles.head_of(digest).cloned().map(Record::Head)
                }
                None => None,
            };
            let Some(record) = record else { continue };
            let length = match &record {
                Record::Channel(record) => record.chain.iter().map(|d| d.body.len() + 128).sum(),
                Record::Notice(notice) => notice.body.len() + 16,
                Record::Bundle(_) | Record::Referenced(_) | Record::Head(_) => RECORD_BYTES_MAX,
            };
            if bytes + length > RECORDS_BYTES_MAX {
                let records = std::mem::take(&mut records);
                fx.send(peer, Body::RecordResponse { records }, Class::Directive);
                bytes = 0;
            }
            bytes += length;
            records.push(record);
        }
        fx.send(peer, Body::RecordResponse { records }, Class::Directive);
    }

    /// Handles records from the broadcast tree of an origin, or from anti-entropy if `tree` is `None`. In the
    /// latter case only directives are relayed, because other nodes detect the difference themselves.
    pub(crate) fn on_records(
        &mut self,
        peer: Peer,
        records: Vec<Record>,
        tree: Option<NodeId>,
        trace: Option<&str>,
        fx: &mut Effects<'_>,
    ) {
        for record in records {
            match record {
                Record::Channel(record) => {
                    self.on_channel_record(
                        peer,
                        record,
                        trace,
                        tree.map_or(Route::Repair, Route::Tree),
                        fx,
                    );
                }
                Record::Bundle(head) => {
                    let digest = head.bundle.digest;
                    self.on_head(peer, head, trace, tree, fx);
                    self.add_holder(peer, digest, trace, fx);
                }
                Record::Head(head) => self.on_head(peer, head, trace, tree, fx),
                Record::Notice(notice) => self.on_notice(Some(peer), notice, tree, fx),
                Record::Referenced(bundle) => self.add_holder(peer, bundle.digest, trace, fx),
            }
        }
    }
}
