//! Notice handling in the core: one register per name, updated by peers and the local shell, and
//! gossiped.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cairn_merkle::Digest;

use super::Core;
use crate::content::ContentKey;
use crate::fault::Fault;
use crate::frame::{Body, Record};
use crate::fx::{Done, Fx};
use crate::id::{NodeId, Peer};
use crate::notice::{Epoch, NOTICE_BYTES_MAX, NOTICES_MAX, Noted, Notice, Signed};
use crate::output::{Class, Output, Write};
use crate::verify::Verify;

type Name = (u8, String);

/// Most kill switches that wait for a key list. Beyond it the oldest go, and anti-entropy brings them again.
const UNAUTHORISED_MAX: usize = 128;

#[derive(Debug)]
struct Register {
    order: (u64, Digest),
    notice: Notice,
    durable: bool,
}

/// What became of a notice that was offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Offered {
    /// And the epoch that it begins, if it does.
    Taken(Option<Epoch>),
    /// Merged with the known one into a third notice.
    Merged,
    Same,
    Lower,
}

/// All notices that are in force or on their way to disk.
#[derive(Debug, Default)]
pub(crate) struct Notices {
    registers: BTreeMap<Name, Register>,
    /// Kill switches from peers whose signers the next key list may authorise.
    unauthorised: VecDeque<Notice>,
}

impl Notices {
    /// Takes over what the store found; what is no longer believed is left out.
    pub(crate) fn recover(&mut self, notice: Notice, verify: &dyn Verify) -> Option<Recalled> {
        let notice = verify.valid_part(&notice).unwrap_or(notice);
        let verified = verify.notice(&notice);
        let noted = match verified.or_else(|error| stored_epoch(&notice).ok_or(error)) {
            Ok(noted) => noted,
            Err(error) => {
                tracing::warn!(kind = notice.kind, %error, "stored notice rejected");
                return None;
            }
        };
        let digest = notice.digest();
        let (name, order) = ((notice.kind, noted.name), (noted.order, digest));
        let key = notice.is_content().then(|| ContentKey::Notice(name.clone()));
        self.registers.insert(name, Register { order, notice, durable: true });
        Some(Recalled { key, digest, epoch: noted.epoch })
    }

    fn offer(
        &mut self,
        notice: &Notice,
        verify: &dyn Verify,
        fx: &mut Fx<'_>,
    ) -> Result<(Name, Offered), Fault> {
        let over = |what, actual: usize, max: usize| {
            Err(Fault::OverLimit { what, actual: actual as u64, max: max as u64 })
        };
        if notice.body.len() > NOTICE_BYTES_MAX {
            return over("notice bytes", notice.body.len(), NOTICE_BYTES_MAX);
        }
        let digest = notice.digest();
        // What we have anyway costs no signature check.
        let same = self.registers.iter().find(|(_, register)| register.order.1 == digest);
        if let Some((name, _)) = same {
            return Ok((name.clone(), Offered::Same));
        }
        let noted = verify.notice(notice)?;
        let (name, mut order) = ((notice.kind, noted.name), (noted.order, digest));
        let (mut notice, mut offered) = (notice.clone(), Offered::Taken(noted.epoch));
        match self.registers.get(&name) {
            Some(known) => match verify.merge(&known.notice, &notice) {
                Some(merged) if merged == known.notice => return Ok((name, Offered::Lower)),
                Some(merged) if merged != notice => {
                    order = (order.0.max(known.order.0), merged.digest());
                    (notice, offered) = (merged, Offered::Merged);
                }
                None if known.order > order => return Ok((name, Offered::Lower)),
                _ => {}
            },
            None if self.count(notice.kind) >= NOTICES_MAX => {
                return over("notices of a kind", self.count(notice.kind) + 1, NOTICES_MAX);
            }
            None => {}
        }
        let register = Register { order, notice: notice.clone(), durable: false };
        self.registers.insert(name.clone(), register);
        let (kind, of) = name.clone();
        let mut writes = vec![Write::Notice { kind, name: of, notice }];
        // With it: the age of the one before must not count for this one after a crash.
        writes.extend(noted.epoch.map(|_| Write::EpochAge(Duration::ZERO)));
        fx.persist(writes, Done::Notice(name.clone(), order.1));
        Ok((name, offered))
    }

    fn count(&self, kind: u8) -> usize {
        self.registers.keys().filter(|(known, _)| *known == kind).count()
    }

    /// The newest epoch that was heard of.
    pub(crate) fn epoch(&self) -> Option<&Notice> {
        let mut epochs = self.registers.iter().filter(|((kind, _), _)| *kind == Notice::EPOCH);
        epochs.next().map(|(_, register)| &register.notice)
    }

    /// The durable notices of a kind, in order of their names.
    pub(crate) fn of_kind(&self, kind: u8) -> impl Iterator<Item = &Notice> {
        let registers =
            self.registers.iter().filter(move |((of, _), one)| *of == kind && one.durable);
        registers.map(|(_, register)| &register.notice)
    }

    /// The notice in force of a kind and name.
    pub(crate) fn of(&self, name: &Name) -> Option<&Notice> {
        self.registers.get(name).filter(|register| register.durable).map(|r| &r.notice)
    }
}

/// What a notice from our own store says, if it is an epoch. It was believed when it was stored: that
/// its signer was revoked since takes nobody back to an earlier one.
fn stored_epoch(notice: &Notice) -> Option<Noted> {
    let body = (notice.kind == Notice::EPOCH).then_some(&notice.body)?;
    let (signed, _) = postcard::take_from_bytes::<Signed>(body).ok()?;
    let (epoch, _) = postcard::take_from_bytes::<Epoch>(&signed.body).ok()?;
    Some(Noted { name: String::new(), order: u64::from(epoch.number), epoch: Some(epoch) })
}

/// A notice that the store had.
pub(crate) struct Recalled {
    /// Its place in the content root, if it has one.
    pub(crate) key: Option<ContentKey>,
    pub(crate) digest: Digest,
    pub(crate) epoch: Option<Epoch>,
}

impl Core {
    /// A notice from a peer or, without one, from this node's own shell. News is passed on at
    /// once, before our own fsync, when it comes along the tree of a node; a peer that is behind hears
    /// what is in force.
    pub(crate) fn noticed(
        &mut self,
        from: Option<Peer>,
        notice: Notice,
        along: Option<NodeId>,
        fx: &mut Fx<'_>,
    ) {
        if notice.kind > Notice::NEWEST {
            // A later release's, which keeps and tells it without us.
            return;
        }
        match (self.notices.offer(&notice, self.verify.as_ref(), fx), from) {
            (Ok((_, Offered::Taken(epoch))), _) => {
                // What is written from now on belongs there. What is old is forgotten once the
                // notice is durable.
                epoch.iter().for_each(|epoch| self.publisher.enter(epoch.number));
                match along {
                    // Flooded: a kill is urgent, and anti-entropy does not repair a lost receipt.
                    Some(_) if matches!(notice.kind, Notice::KILL | Notice::RECEIPT) => {
                        self.tell_all(&Body::Notice(notice), from, None, fx);
                    }
                    Some(origin) => {
                        let news = (notice.digest(), &Record::Notice(notice));
                        self.spread(origin, news, from, None, fx);
                    }
                    None => {}
                }
            }
            (Ok((name, Offered::Merged)), _) => {
                if let Some(merged) = self.notices.registers.get(&name) {
                    self.tell_all(&Body::Notice(merged.notice.clone()), None, None, fx);
                }
            }
            (Ok((_, Offered::Same)), Some(peer)) => {
                along.iter().for_each(|origin| self.heard_again(*origin, &notice.digest(), peer));
            }
            (Ok((name, Offered::Lower)), Some(peer)) if along.is_some() => {
                if let Some(higher) = self.notices.of(&name) {
                    let body = Body::Notice(higher.clone());
                    fx.send(peer, body, Class::Directive);
                }
            }
            (Ok(_), _) => {}
            (Err(fault), Some(peer)) => {
                let waiting = &mut self.notices.unauthorised;
                if notice.kind == Notice::KILL
                    && matches!(fault, Fault::KeyNotAllowed { .. })
                    && !waiting.contains(&notice)
                {
                    waiting.truncate(UNAUTHORISED_MAX - 1);
                    waiting.push_front(notice);
                }
                self.refuse(peer, fault, fx);
            }
            (Err(fault), None) => fx.out.push(Output::NoticeRefused { kind: notice.kind, fault }),
        }
    }

    /// Removes the kill switches, timer checkpoints and receipts that no longer verify, as a restart would.
    pub(crate) fn drop_revoked_notices(&mut self, fx: &mut Fx<'_>) {
        self.notices.registers.retain(|_, register| {
            register.notice.is_content() || self.verify.notice(&register.notice).is_ok()
        });
        let revoked = self.notices.registers.extract_if(.., |(kind, _), register| {
            *kind == Notice::KILL && self.verify.notice(&register.notice).is_err()
        });
        for (name, register) in revoked.collect::<Vec<_>>() {
            self.content.remove(&ContentKey::Notice(name));
            match self.verify.valid_part(&register.notice) {
                // The shell keeps the old notice until this one is durable, so the rule stays disabled.
                Some(valid) => self.noticed(None, valid, None, fx),
                None => fx.out.push(Output::NoticeRevoked(register.notice)),
            }
        }
    }

    /// Takes the kill switches that arrived before the key list that authorises them. Left to anti-entropy, they
    /// could come after the first activation.
    pub(crate) fn take_authorised_kills(&mut self, fx: &mut Fx<'_>) {
        for notice in std::mem::take(&mut self.notices.unauthorised) {
            if self.verify.notice(&notice).is_ok() {
                self.noticed(None, notice, Some(self.own.node), fx);
            }
        }
    }

    /// A connection stands: what must be known there before anything else.
    pub(crate) fn greet(&self, peer: Peer, fx: &mut Fx<'_>) {
        // A new node may need a later key list to verify the kill switches and receipts.
        let has = |kind| self.notices.of_kind(kind).next().is_some();
        let needs_keys = has(Notice::KILL) || has(Notice::RECEIPT);
        for keys in self.notices.of_kind(Notice::KEYS).filter(|_| needs_keys) {
            fx.send(peer, Body::Notice(keys.clone()), Class::Directive);
        }
        let first = (Notice::KILL, String::new());
        for (_, register) in self.notices.registers.range(first..) {
            if register.notice.greets() && register.durable {
                let body = Body::Notice(register.notice.clone());
                fx.send(peer, body, Class::Directive);
            }
        }
    }

    /// A notice is durable: it is in force.
    pub(crate) fn notice_written(&mut self, name: Name, digest: Digest, fx: &mut Fx<'_>) {
        let Some(register) = self.notices.registers.get_mut(&name) else { return };
        // A higher one may have come meanwhile; its own write follows.
        if register.order.1 != digest {
            return;
        }
        register.durable = true;
        let notice = register.notice.clone();
        let is_content = notice.is_content();
        if is_content {
            self.content.set(ContentKey::Notice(name), digest);
        }
        let epoch = self.verify.notice(&notice).ok().and_then(|noted| noted.epoch);
        fx.out.push(Output::Noticed(notice));
        if let Some(epoch) = epoch {
            self.enter(epoch, fx);
        }
        if is_content {
            self.changed(fx);
        }
    }
}
