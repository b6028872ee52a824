//! Channel and bundle handling in the core: records from peers and operators are merged and
//! gossiped.

use crate::member::Member;
use cairn_merkle::Digest;

use super::Core;
use super::spread::{Route, TREE_GRACE};
use crate::bundles::check_named;
use crate::channel::Offered;
use crate::content::ContentKey;
use crate::directive::{ChannelRecord, Directive, SignedDirective};
use crate::fault::Fault;
use crate::frame::{Body, Frame, Record};
use crate::fx::{Done, Due, Fx};
use crate::head::{BlobRef, BundleHead};
use crate::id::{NodeId, Peer};
use crate::output::{Alarm, Class, Output, ProposeError};

/// Bytes of records in one answer; a frame's limit with room for the rest of it.
const RECORDS_BYTES_MAX: usize = 40 * 1024;
/// Bytes that a record other than a channel takes, at most.
const RECORD_BYTES_MAX: usize = 512;

/// Asks a member whether it holds a bundle. If it does, it answers as in a comparison.
pub(super) fn locate(digest: Digest, Member { peer, addr }: Member, fx: &mut Fx<'_>) {
    let frame = Frame::new(Body::RecordAsk { keys: vec![ContentKey::Bundle(digest).digest()] });
    fx.out.push(Output::Send { to: peer, at: Some(addr), frame, class: Class::Directive });
}

impl Core {
    /// An operator proposes a record. It is spread once it is durable, also when the coordinator's watch
    /// brought it here first.
    pub(crate) fn propose(
        &mut self,
        record: ChannelRecord,
        trace: Option<String>,
        fx: &mut Fx<'_>,
    ) {
        let digest = record.newest().map(SignedDirective::digest).unwrap_or_default();
        if let Some(channel) = self.offer_locally(record, trace.clone(), fx) {
            self.proposed.insert(channel.clone(), digest);
            self.spread_proposed(&channel, trace.as_deref(), fx);
        }
    }

    /// Spreads a channel's durable record, if it is the one that was proposed here: another one may have been
    /// on its way to disk then.
    fn spread_proposed(&mut self, channel: &str, trace: Option<&str>, fx: &mut Fx<'_>) {
        let Some(digest) = self.proposed.get(channel).copied() else { return };
        let is_it = |record: &&ChannelRecord| record.newest().is_some_and(|d| d.digest() == digest);
        if let Some(record) = self.channels.record(channel).filter(is_it).cloned() {
            self.proposed.remove(channel);
            self.spread(self.own.node, (digest, &Record::Channel(record)), None, trace, fx);
        }
    }

    /// Offers a record of the coordinator or an operator. Returns its channel when it is the highest there.
    pub(crate) fn offer_locally(
        &mut self,
        record: ChannelRecord,
        trace: Option<String>,
        fx: &mut Fx<'_>,
    ) -> Option<String> {
        let peeked = record.newest().and_then(|newest| Directive::peek(&newest.body));
        let actual = peeked.map_or(0, |(_, generation)| generation);
        let directive = record.newest().map(SignedDirective::digest);
        let (channel, error) = match self.channels.offer(record, trace, self.verify.as_ref(), fx) {
            Ok((channel, Offered::Taken)) => {
                self.retain(fx);
                return Some(channel);
            }
            Ok((channel, Offered::Same)) => return Some(channel),
            Ok((channel, Offered::Lower)) => {
                let current = self.channels.generation(&channel);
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

    /// A peer offers a channel's record. A higher one is passed on at once, before our own fsync
    /// and outside every budget, by the route that brought it.
    pub(crate) fn offered(
        &mut self,
        peer: Peer,
        record: ChannelRecord,
        trace: Option<&str>,
        route: Route,
        fx: &mut Fx<'_>,
    ) {
        let span = tracing::debug_span!("hop", from = %peer, trace);
        let _entered = span.enter();
        let owned = trace.map(str::to_owned);
        let digest = record.newest().map(SignedDirective::digest).unwrap_or_default();
        match self.channels.offer(record.clone(), owned, self.verify.as_ref(), fx) {
            Ok((channel, Offered::Taken)) => {
                match route {
                    Route::Tree(origin) => self.relay(origin, digest, &channel, peer, trace, fx),
                    Route::Flood => self.tell_all(&Body::Channel(record), Some(peer), trace, fx),
                    Route::Repair => fx.arm(TREE_GRACE, Due::Flood(channel.clone())),
                }
                self.retain(fx);
                self.source_of_channel(&channel, peer, trace, fx);
            }
            Ok((channel, Offered::Same)) => {
                if let Route::Tree(origin) = route {
                    self.relay(origin, digest, &channel, peer, trace, fx);
                }
                self.source_of_channel(&channel, peer, trace, fx);
            }
            Ok((channel, Offered::Lower)) => {
                // Pushed by somebody who is behind: it hears what is in force.
                if let Some(higher) =
                    self.channels.highest(&channel).filter(|_| route != Route::Repair)
                {
                    fx.send(peer, Body::Channel(higher.clone()), Class::Directive);
                }
            }
            Err(ProposeError::Fault(fault)) => self.refuse(peer, fault, fx),
            Err(ProposeError::ChannelLimit { channel, channels_max }) => {
                fx.out.push(Output::Alarm(Alarm::ChannelLimit { channel, channels_max }));
            }
            Err(ProposeError::NotHigher { .. }) => {}
        }
    }

    /// Whoever sends a channel's record holds what it names or is about to.
    fn source_of_channel(
        &mut self,
        channel: &str,
        peer: Peer,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        let mut news = false;
        for digest in self.channels.chained(channel) {
            news |= self.bundles.source(digest, peer, trace, fx.config.sources_max);
        }
        if news {
            self.transfer.pump(&mut self.bundles, fx);
        }
    }

    /// A channel's register is durable: it is in force.
    pub(crate) fn channel_written(&mut self, name: &str, fx: &mut Fx<'_>) {
        let Some(installed) = self.channels.written(name, fx) else { return };
        self.channels.advertise(&installed.channel, &mut self.content);
        self.spread_proposed(name, installed.trace.as_deref(), fx);
        self.retain(fx);
        self.changed(fx);
    }

    /// The key list changed: records that it no longer authorises leave the content root.
    pub(crate) fn keys_changed(&mut self, fx: &mut Fx<'_>) {
        self.channels.recheck(self.verify.as_ref());
        for name in self.channels.names() {
            self.channels.advertise(name, &mut self.content);
        }
        self.drop_revoked_notices(fx);
        self.take_authorised_kills(fx);
        self.changed(fx);
    }

    /// Sends a small record to every connected peer of the view but the one it came from.
    pub(crate) fn tell_all(
        &self,
        body: &Body,
        from: Option<Peer>,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        for to in self.view.up().filter(|to| from.is_none_or(|from| from != *to)) {
            fx.send_traced(to, body.clone(), Class::Directive, trace);
        }
    }

    /// Fits bundles to what is named and known, and starts fetching what is lacking.
    pub(crate) fn retain(&mut self, fx: &mut Fx<'_>) {
        let before = self.content.root();
        let wanted = fx.config.fetch_only.as_deref().map(|only| self.channels.named(Some(only)));
        let is_wanted = |digest: &Digest| {
            wanted.as_ref().is_none_or(|wanted| wanted.contains_key(digest))
                || self.prefetched.contains(digest)
        };
        self.bundles.retain(&self.channels.named(None), is_wanted, &mut self.content, fx);
        if self.content.root() != before {
            self.changed(fx);
        }
        self.transfer.refuse_unwanted(&self.bundles, fx);
        self.transfer.pump(&mut self.bundles, fx);
    }

    /// A peer announces a bundle.
    pub(crate) fn head(
        &mut self,
        peer: Peer,
        head: BundleHead,
        trace: Option<&str>,
        along: Option<NodeId>,
        fx: &mut Fx<'_>,
    ) {
        if self.bundles.knows(&head) {
            along.iter().for_each(|origin| self.heard_again(*origin, &head.digest(), peer));
        } else {
            let checked = check_named(&head.bundle, &head.ruleset);
            if let Err(fault) = checked.and_then(|()| self.verify.head(&head)) {
                self.refuse(peer, fault, fx);
                return;
            }
            if self.bundles.head(head.clone(), Done::Nothing, fx) {
                if let Some(origin) = along {
                    let news = (head.digest(), &Record::Head(head.clone()));
                    self.spread(origin, news, Some(peer), trace, fx);
                }
                self.retain(fx);
            }
        }
        let digest = head.bundle.digest;
        if self.bundles.source(&digest, peer, trace, fx.config.sources_max) {
            self.transfer.pump(&mut self.bundles, fx);
        }
    }

    /// Takes a head from the coordinator. Peers find it by comparing roots.
    pub(crate) fn announced(&mut self, head: BundleHead, fx: &mut Fx<'_>) {
        let checked =
            check_named(&head.bundle, &head.ruleset).and_then(|()| self.verify.head(&head));
        if checked.is_ok() && self.bundles.head(head, Done::Nothing, fx) {
            self.retain(fx);
        }
    }

    /// A peer holds a bundle in full.
    pub(crate) fn have(
        &mut self,
        peer: Peer,
        digest: Digest,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        self.bundles.source(&digest, peer, trace, fx.config.sources_max);
        self.bundles.holder(&digest, peer, fx.config.sources_max);
        if self.bundles.lacks(&digest) {
            self.transfer.willing(peer);
            self.transfer.pump(&mut self.bundles, fx);
        }
    }

    /// A bundle was added at this node and is durable.
    pub(crate) fn bundle_added(
        &mut self,
        head: BundleHead,
        blobs: Vec<BlobRef>,
        trace: Option<String>,
        fx: &mut Fx<'_>,
    ) {
        let digest = head.bundle.digest;
        let checked = check_named(&head.bundle, &head.ruleset);
        if let Err(fault) = checked.and_then(|()| self.verify.head(&head)) {
            fx.out.push(Output::BundleRejected { digest, reason: fault.to_string() });
            return;
        }
        self.transfer.recent.published(digest, &blobs);
        self.bundles.added(&head, blobs);
        let is_news = self.bundles.head(head, Done::Head(digest, trace.clone()), fx);
        self.retain(fx);
        if self.bundles.lacks(&digest) {
            let reason =
                "newer bundles fill the retention limit, and no channel references it".to_owned();
            fx.out.push(Output::BundleRejected { digest, reason });
            return;
        }
        if !is_news {
            self.announce_bundle(digest, trace.as_deref(), fx);
        }
    }

    /// A bundle that was added here and its head are durable: only now do others hear of it. A
    /// start without the head would drop the bundle, and whoever had heard would look for it in
    /// vain.
    pub(crate) fn announce_bundle(&mut self, digest: Digest, trace: Option<&str>, fx: &mut Fx<'_>) {
        let Some(head) = self.bundles.head_of(&digest).cloned() else { return };
        self.spread(self.own.node, (head.digest(), &Record::Head(head)), None, trace, fx);
    }

    /// An envelope or a blob that was fetched is durable.
    pub(crate) fn content_written(&mut self, digest: Digest, envelope: bool, fx: &mut Fx<'_>) {
        let Some(length_bytes) = self.transfer.written(&digest) else { return };
        let blob = (!envelope).then_some(BlobRef { digest, length_bytes });
        let envelope = envelope.then_some(digest);
        if self.bundles.durable(envelope, blob, &mut self.content, fx) {
            self.changed(fx);
        }
        self.transfer.pump(&mut self.bundles, fx);
    }

    /// A peer asks for the records behind trie keys.
    pub(crate) fn record_ask(&mut self, peer: Peer, keys: &[Digest], fx: &mut Fx<'_>) {
        if keys.len() > fx.config.record_asks_max {
            let (actual, max) = (keys.len() as u64, fx.config.record_asks_max as u64);
            fx.fault(peer, Fault::OverLimit { what: "requested record count", actual, max });
            return;
        }
        let (mut records, mut bytes) = (Vec::new(), 0);
        for key in keys {
            let record = match self.content.find(key) {
                Some(ContentKey::Channel(name)) => {
                    self.channels.valid(name).cloned().map(Record::Channel)
                }
                Some(ContentKey::Bundle(digest)) => self.bundles.record(digest),
                Some(ContentKey::Notice(name)) => {
                    self.notices.of(name).cloned().map(Record::Notice)
                }
                Some(ContentKey::Head(digest)) => {
                    self.bundles.head_of(digest).cloned().map(Record::Head)
                }
                None => None,
            };
            let Some(record) = record else { continue };
            let length = match &record {
                Record::Channel(record) => record.chain.iter().map(|d| d.body.len() + 128).sum(),
                Record::Notice(notice) => notice.body.len() + 16,
                Record::Bundle(_) | Record::Named(_) | Record::Head(_) => RECORD_BYTES_MAX,
            };
            if bytes + length > RECORDS_BYTES_MAX {
                let records = std::mem::take(&mut records);
                fx.send(peer, Body::RecordTell { records }, Class::Directive);
                bytes = 0;
            }
            bytes += length;
            records.push(record);
        }
        fx.send(peer, Body::RecordTell { records }, Class::Directive);
    }

    /// Records that came along the tree of a node, or that a comparison asked for: of those only
    /// directives are passed on, because others find the difference themselves.
    pub(crate) fn record_tell(
        &mut self,
        peer: Peer,
        records: Vec<Record>,
        along: Option<NodeId>,
        trace: Option<&str>,
        fx: &mut Fx<'_>,
    ) {
        for record in records {
            match record {
                Record::Channel(record) => {
                    self.offered(peer, record, trace, along.map_or(Route::Repair, Route::Tree), fx);
                }
                Record::Bundle(head) => {
                    let digest = head.bundle.digest;
                    self.head(peer, head, trace, along, fx);
                    self.have(peer, digest, trace, fx);
                }
                Record::Head(head) => self.head(peer, head, trace, along, fx),
                Record::Notice(notice) => self.noticed(Some(peer), notice, along, fx),
                Record::Named(named) => self.have(peer, named.digest, trace, fx),
            }
        }
    }
}
