//! Notice handling: one gossiped register per name, updated by peers and the local shell.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cairn_merkle::{Digest, decode};

use super::Core;
use crate::content::root::ContentKey;
use crate::interface::effects::{Done, Effects};
use crate::interface::output::{Class, Output, Write};
use crate::records::notice::{
    Epoch, NOTICE_BYTES_MAX, NOTICES_MAX, NOTICES_SUBJECT, Notice, NoticeInfo, Signed,
};
use crate::records::verify::Verify;
use crate::types::fault::Fault;
use crate::types::id::{NodeId, Peer};
use crate::wire::frame::{Body, Record};

type Name = (u8, String);

/// Maximum number of kill switches waiting for a key list. The oldest are dropped; anti-entropy resends them.
const UNAUTHORISED_MAX: usize = 128;

#[derive(Debug)]
struct Register {
    order: (u64, Digest),
    notice: Notice,
    durable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OfferOutcome {
    /// Carries the epoch that the notice starts, if any.
    Accepted(Option<Epoch>),
    /// The offered and the stored notice were merged into a new one.
    Merged,
    Duplicate,
    Stale,
}

/// All notices that are in effect or being persisted.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    registers: BTreeMap<Name, Register>,
    /// Kill switches from peers whose signers the next key list may authorise.
    unauthorised: VecDeque<Notice>,
}

impl Notices {
    /// Restores a stored notice, omitting the parts that no longer verify.
    pub(crate) fn recover(&mut self, notice: Notice, verify: &dyn Verify) -> Option<Restored> {
        let notice = verify.valid_part(&notice).unwrap_or(notice);
        let verified = verify.notice(&notice);
        let info = match verified.or_else(|error| stored_epoch(&notice).ok_or(error)) {
            Ok(info) => info,
            Err(error) => {
                tracing::warn!(kind = notice.kind, %error, "stored notice rejected");
                return None;
            }
        };
        let digest = notice.digest();
        let (name, order) = ((notice.kind, info.name), (info.order, digest));
        let key = notice.is_content().then(|| ContentKey::Notice(name.clone()));
        self.registers.insert(name, Register { order, notice, durable: true });
        Some(Restored { key, digest, epoch: info.epoch })
    }

    fn offer(
        &mut self,
        notice: &Notice,
        verify: &dyn Verify,
        fx: &mut Effects<'_>,
    ) -> Result<(Name, OfferOutcome), Fault> {
        let over_limit = |subject, actual: usize, max: usize| {
            Err(Fault::OverLimit { subject, actual: actual as u64, max: max as u64 })
        };
        if notice.body.len() > NOTICE_BYTES_MAX {
            return over_limit("notice bytes", notice.body.len(), NOTICE_BYTES_MAX);
        }
        let digest = notice.digest();
        // A duplicate costs no signature check.
        let same = self.registers.iter().find(|(_, register)| register.order.1 == digest);
        if let Some((name, _)) = same {
            return Ok((name.clone(), OfferOutcome::Duplicate));
        }
        let info = verify.notice(notice)?;
        let (name, mut order) = ((notice.kind, info.name), (info.order, digest));
        let (mut notice, mut offered) = (notice.clone(), OfferOutcome::Accepted(info.epoch));
        match self.registers.get(&name) {
            Some(known) => match verify.merge(&known.notice, &notice) {
                Some(merged) if merged == known.notice => return Ok((name, OfferOutcome::Stale)),
                Some(merged) if merged != notice => {
                    order = (order.0.max(known.order.0), merged.digest());
                    (notice, offered) = (merged, OfferOutcome::Merged);
                }
                None if known.order > order => return Ok((name, OfferOutcome::Stale)),
                _ => {}
            },
            None if self.count(notice.kind) >= NOTICES_MAX => {
                return over_limit(NOTICES_SUBJECT, self.count(notice.kind) + 1, NOTICES_MAX);
            }
            None => {}
        }
        let register = Register { order, notice: notice.clone(), durable: false };
        self.registers.insert(name.clone(), register);
        let (kind, notice_name) = name.clone();
        let mut writes = vec![Write::Notice { kind, name: notice_name, notice }];
        // Reset the age in the same write, so that the new epoch cannot inherit the old age after a crash.
        writes.extend(info.epoch.map(|_| Write::EpochAge(Duration::ZERO)));
        fx.persist(writes, Done::Notice(name.clone(), order.1));
        Ok((name, offered))
    }

    fn count(&self, kind: u8) -> usize {
        self.registers.keys().filter(|(known, _)| *known == kind).count()
    }

    /// Returns the newest epoch notice, durable or not.
    pub(crate) fn epoch(&self) -> Option<&Notice> {
        let mut epochs = self.registers.iter().filter(|((kind, _), _)| *kind == Notice::EPOCH);
        epochs.next().map(|(_, register)| &register.notice)
    }

    /// The durable notices of a kind, in order of their names.
    pub(crate) fn of_kind(&self, kind: u8) -> impl Iterator<Item = &Notice> {
        let registers =
            self.registers.iter().filter(move |((other, _), one)| *other == kind && one.durable);
        registers.map(|(_, register)| &register.notice)
    }

    /// Returns the durable notice with this kind and name.
    pub(crate) fn get(&self, name: &Name) -> Option<&Notice> {
        self.registers.get(name).filter(|register| register.durable).map(|r| &r.notice)
    }
}

/// Decodes a stored epoch notice without verifying it again. Revoking its signer must not move the node back
/// to an earlier epoch.
fn stored_epoch(notice: &Notice) -> Option<NoticeInfo> {
    let body = (notice.kind == Notice::EPOCH).then_some(&notice.body)?;
    let (signed, _) = decode::take_from_bytes::<Signed>(body).ok()?;
    let (epoch, _) = decode::take_from_bytes::<Epoch>(&signed.body).ok()?;
    Some(NoticeInfo { name: String::new(), order: u64::from(epoch.number), epoch: Some(epoch) })
}

pub(crate) struct Restored {
    /// The notice's key in the content root, if any.
    pub(crate) key: Option<ContentKey>,
    pub(crate) digest: Digest,
    pub(crate) epoch: Option<Epoch>,
}

impl Core {
    /// Handles a notice from a peer, or from the local shell if `from` is `None`. If `tree` gives an origin,
    /// a new notice is relayed before the local fsync, and the sender of a stale notice gets the current one.
    pub(crate) fn on_notice(
        &mut self,
        from: Option<Peer>,
        notice: Notice,
        tree: Option<NodeId>,
        fx: &mut Effects<'_>,
    ) {
        if notice.kind > Notice::KIND_MAX {
            // A kind from a later release, whose nodes store and gossip it among themselves.
            return;
        }
        match (self.records.notices.offer(&notice, self.verify.as_ref(), fx), from) {
            (Ok((_, OfferOutcome::Accepted(epoch))), _) => {
                // New events belong to the new epoch at once. Old state expires only when the notice is
                // durable.
                epoch.iter().for_each(|epoch| self.events.publisher.enter_epoch(epoch.number));
                match tree {
                    Some(_) if notice.is_flooded() => {
                        self.flood(&Body::Notice(notice), from, None, fx);
                    }
                    Some(origin) => {
                        let update = (notice.digest(), &Record::Notice(notice));
                        self.broadcast(origin, update, from, None, fx);
                    }
                    None => {}
                }
            }
            (Ok((name, OfferOutcome::Merged)), _) => {
                if let Some(merged) = self.records.notices.registers.get(&name) {
                    self.flood(&Body::Notice(merged.notice.clone()), None, None, fx);
                }
            }
            (Ok((_, OfferOutcome::Duplicate)), Some(peer)) => {
                tree.iter().for_each(|origin| self.on_duplicate(*origin, &notice.digest(), peer));
            }
            (Ok((name, OfferOutcome::Stale)), Some(peer)) if tree.is_some() => {
                if let Some(higher) = self.records.notices.get(&name) {
                    let body = Body::Notice(higher.clone());
                    fx.send(peer, body, Class::Directive);
                }
            }
            (Ok(_), _) => {}
            (Err(fault), Some(peer)) => {
                let waiting = &mut self.records.notices.unauthorised;
                if notice.kind == Notice::KILL
                    && matches!(fault, Fault::KeyNotAllowed { .. })
                    && !waiting.contains(&notice)
                {
                    waiting.truncate(UNAUTHORISED_MAX - 1);
                    waiting.push_front(notice);
                }
                self.reject(peer, fault, fx);
            }
            (Err(fault), None) => fx.out.push(Output::NoticeRefused { kind: notice.kind, fault }),
        }
    }

    /// Removes the kill switches, timer checkpoints and receipts that no longer verify, as a restart would.
    pub(crate) fn drop_revoked_notices(&mut self, fx: &mut Effects<'_>) {
        self.records.notices.registers.retain(|_, register| {
            register.notice.is_content() || self.verify.notice(&register.notice).is_ok()
        });
        let revoked = self.records.notices.registers.extract_if(.., |(kind, _), register| {
            *kind == Notice::KILL && self.verify.notice(&register.notice).is_err()
        });
        for (name, register) in revoked.collect::<Vec<_>>() {
            self.records.content.remove(&ContentKey::Notice(name));
            match self.verify.valid_part(&register.notice) {
                // The shell keeps the old notice until this one is durable, so the rule stays disabled.
                Some(valid) => self.on_notice(None, valid, None, fx),
                None => fx.out.push(Output::NoticeRevoked(register.notice)),
            }
        }
    }

    /// Applies the kill switches that arrived before the key list that authorizes them. Anti-entropy might
    /// resend them only after the first activation.
    pub(crate) fn apply_pending_kills(&mut self, fx: &mut Effects<'_>) {
        for notice in std::mem::take(&mut self.records.notices.unauthorised) {
            if self.verify.notice(&notice).is_ok() {
                self.on_notice(None, notice, Some(self.own.node), fx);
            }
        }
    }

    /// Sends the notices that a newly connected peer needs before any other record.
    pub(crate) fn send_initial_notices(&self, peer: Peer, fx: &mut Effects<'_>) {
        // A new node may need a later key list to verify the kill switches and receipts.
        let has = |kind| self.records.notices.of_kind(kind).next().is_some();
        let needs_keys = has(Notice::KILL) || has(Notice::RECEIPT) || has(Notice::OUTBOX);
        for keys in self.records.notices.of_kind(Notice::KEYS).filter(|_| needs_keys) {
            fx.send(peer, Body::Notice(keys.clone()), Class::Directive);
        }
        let first = (Notice::KILL, String::new());
        for (_, register) in self.records.notices.registers.range(first..) {
            if register.notice.is_sent_on_connect() && register.durable {
                let body = Body::Notice(register.notice.clone());
                fx.send(peer, body, Class::Directive);
            }
        }
    }

    /// Puts a notice into effect once it is durable.
    pub(crate) fn on_notice_persisted(&mut self, name: Name, digest: Digest, fx: &mut Effects<'_>) {
        let Some(register) = self.records.notices.registers.get_mut(&name) else { return };
        // A higher notice may have arrived meanwhile; its own write completes later.
        if register.order.1 != digest {
            return;
        }
        register.durable = true;
        let notice = register.notice.clone();
        if notice.kind == Notice::KILL {
            self.statuses.pacing.on_decision(fx.now);
        }
        let is_content = notice.is_content();
        if is_content {
            self.records.content.set(ContentKey::Notice(name), digest);
        }
        let epoch = self.verify.notice(&notice).ok().and_then(|info| info.epoch);
        fx.out.push(Output::NoticeApplied(notice));
        if let Some(epoch) = epoch {
            self.enter_epoch(epoch, fx);
        }
        if is_content {
            self.on_change(fx);
        }
    }
}
