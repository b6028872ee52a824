//! Switching off and on: from signed notices to whoever evaluates here, and back when the time is over.
//!
//! A connection begins with what is off, so a node that was away hears that first. A version that is
//! ready before any peer has spoken waits a moment for it: the coordinator may have been faster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_core::{Input, StageFault};
use cairn_gossip::{Notice, Peer, Time};
use cairn_merkle::Digest;
use cairn_trust::kill::Kill;
use cairn_types::clock::wall_ms;
use cairn_types::kills::KillStatus;
use cairn_types::text::with_sources;
use tokio::sync::oneshot;

use super::error::KillError;
use super::event_loop::Running;
use super::kills::Kills;

/// How long a version that is ready waits for the first peer. A node that reaches nobody is slower by
/// that, and serves meanwhile what it served.
const HEARD_WITHIN: Duration = Duration::from_secs(2);
/// How often files that could not be written are tried again.
const WRITE_AGAIN: Duration = Duration::from_secs(1);
/// Names that an answer lists of nodes that are behind.
const BEHIND_SHOWN_MAX: usize = 16;

/// A record that somebody waits for.
struct Waiting {
    kill: Kill,
    signed: Notice,
    reply: oneshot::Sender<Result<(), KillError>>,
}

/// What is off, and who has yet to hear of it.
pub(super) struct Switching {
    pub(super) kills: Kills,
    /// Channels whose readers on this machine could not be told.
    unwritten: BTreeSet<String>,
    waiting: Vec<Waiting>,
    refused: Option<String>,
    /// Peers that have said on their present connection what is off.
    heard: BTreeSet<Peer>,
    /// Staged versions that wait for the first of them.
    held: Vec<Input>,
    held_until: Option<Time>,
    /// When there is something to do again.
    pub(super) look_at: Time,
}

impl Switching {
    pub(super) fn new(kills: Kills) -> Switching {
        Switching {
            kills,
            unwritten: BTreeSet::new(),
            waiting: Vec::new(),
            refused: None,
            heard: BTreeSet::new(),
            held: Vec::new(),
            held_until: None,
            look_at: Time::ZERO,
        }
    }

    /// What peers are told: equal at all nodes where the same is off, for games, too.
    pub(super) fn in_force(&self) -> u64 {
        if self.unwritten.is_empty() { self.kills.digest() } else { 0 }
    }
}

impl Running {
    /// A caller's record, whose signature holds. It is answered once it is in force here.
    pub(super) fn kill(
        &mut self,
        kill: Kill,
        signed: Notice,
        reply: oneshot::Sender<Result<(), KillError>>,
    ) {
        if let Some((known, known_signed)) = self.switching.kills.standing(&kill)
            && known.order() >= kill.order()
        {
            let same = *known_signed == signed;
            let _ = reply.send(if same { Ok(()) } else { Err(KillError::overtaken(known)) });
            return;
        }
        // Callers that gave up left theirs behind.
        self.switching.waiting.retain(|waiting| !waiting.reply.is_closed());
        self.switching.waiting.push(Waiting { kill, signed: signed.clone(), reply });
        self.tell(cairn_gossip::Input::Notice(signed).into());
        if let Some(reason) = self.switching.refused.take()
            && let Some(refused) = self.switching.waiting.pop()
        {
            let _ = refused.reply.send(Err(KillError::Refused { reason }));
        }
    }

    /// The replica did not take an own record: it has too many, say.
    pub(super) fn kill_refused(&mut self, reason: String) {
        self.switching.refused = Some(reason);
    }

    /// A record is durable and in force.
    pub(super) fn killed(&mut self, signed: &Notice) {
        let kill = match self.verifier.kill(signed) {
            Ok(kill) => kill,
            Err(error) => {
                tracing::error!(%error, "what peers say is switched off is not believed any more");
                return;
            }
        };
        let Kill { channel, rule, off, actor, reason, .. } = &kill;
        tracing::info!(channel, rule, off, actor, reason, "a rule was switched");
        let now = self.clock.now();
        self.switching.kills.take(kill.clone(), signed.clone(), now);
        self.switch(&kill.channel);
        let waiting = std::mem::take(&mut self.switching.waiting);
        for one in waiting {
            let answer = match one.kill.register() == kill.register() {
                true if one.signed == *signed => Ok(()),
                true if one.kill.order() <= kill.order() => Err(KillError::overtaken(&kill)),
                _ => {
                    self.switching.waiting.push(one);
                    continue;
                }
            };
            let _ = one.reply.send(answer);
        }
        self.switching.look_at = Time::ZERO;
        self.report_status();
    }

    /// Whoever evaluates a channel's rules here does so without what is off.
    fn switch(&mut self, channel: &str) {
        let switched = self.switching.kills.of(channel);
        match self.live.switch(channel, &switched, self.store.dir()) {
            Ok(()) => {
                self.switching.unwritten.remove(channel);
            }
            Err(error) => {
                if self.switching.unwritten.insert(channel.to_owned()) {
                    let reason = with_sources(&error);
                    tracing::error!(
                        channel,
                        reason,
                        "games here were not told what is off; trying on"
                    );
                    self.metrics.alarm();
                }
            }
        }
    }

    /// What has to do with time: ends what is over if this node leads, tries files again, lets go what
    /// waited for peers in vain.
    pub(super) fn look_at_kills(&mut self) {
        let now = self.clock.now();
        if now < self.switching.look_at {
            return;
        }
        if !self.switching.unwritten.is_empty() {
            let channels = self.switching.unwritten.clone();
            channels.iter().for_each(|channel| self.switch(channel));
            self.report_status();
        }
        if self.switching.held_until.is_some_and(|until| until <= now) {
            self.let_go();
        }
        if self.coordination.leads()
            && let Some(controller) = self.controller.clone()
        {
            for (kill, signed) in self.switching.kills.take_ended(now) {
                let ended = kill.ended(&signed, &self.name, wall_ms());
                match ended.sign(&controller) {
                    Ok(notice) => self.tell(cairn_gossip::Input::Notice(notice).into()),
                    Err(error) => tracing::error!(%error, "the end of a kill cannot be signed"),
                }
            }
        }
        let again = match self.switching.unwritten.is_empty() {
            true => None,
            false => Some(now.plus(WRITE_AGAIN)),
        };
        let next = [again, self.switching.held_until, self.switching.kills.next_end(now)];
        // A node that comes to lead finds what ended before at its next look.
        let latest = now.plus(WRITE_AGAIN);
        let next = next.into_iter().flatten().min().map_or(latest, |next| next.min(latest));
        self.switching.look_at = next;
    }

    /// A version is staged, or is not to be. Nothing new goes live before this node has heard what is
    /// off, if there is anybody to hear it from.
    pub(super) fn tell_staged(
        &mut self,
        channel: String,
        generation: u64,
        digest: Digest,
        result: Result<(), StageFault>,
    ) {
        let staged = Input::Staged { channel, generation, digest, result };
        if !self.switching.heard.is_empty() || !self.knows_others() {
            return self.tell(staged);
        }
        let now = self.clock.now();
        let until = *self.switching.held_until.get_or_insert(now.plus(HEARD_WITHIN));
        self.switching.held.push(staged);
        self.switching.look_at = self.switching.look_at.min(until);
    }

    pub(super) fn knows_others(&self) -> bool {
        let replica = self.core.replica();
        let members = replica.others_count() > 0 || !replica.down().is_empty();
        members || !replica.config().seeds.is_empty() || !self.coordination.seeds.is_empty()
    }

    /// A connection begins or ends: what the peer said before may be old.
    pub(super) fn unheard(&mut self, peer: &Peer) {
        self.switching.heard.remove(peer);
    }

    /// A peer has said what is off, and went on to other things.
    pub(super) fn has_heard(&mut self, peer: Peer) {
        if self.switching.heard.insert(peer) {
            self.let_go();
        }
    }

    fn let_go(&mut self) {
        self.switching.held_until = None;
        for staged in std::mem::take(&mut self.switching.held) {
            self.tell(staged);
        }
    }

    /// Every record and how far it got; of one channel, if it is named.
    pub(super) fn kill_statuses(&self, channel: Option<&str>) -> Vec<KillStatus> {
        let all = self.switching.kills.statuses();
        let mut all: Vec<KillStatus> =
            all.filter(|one| channel.is_none_or(|channel| channel == one.channel)).collect();
        if all.is_empty() {
            return all;
        }
        let own = self.switching.kills.digest();
        let members = self.core.replica().members();
        let others =
            members.iter().map(|member| member.peer.node).filter(|node| *node != self.node);
        let told: BTreeMap<_, _> = others.map(|node| (node, self.member_state(&node))).collect();
        for one in &mut all {
            let here = self.channels.contains(&one.channel);
            one.nodes = usize::from(here);
            one.confirmed = usize::from(here && self.switching.unwritten.is_empty());
            if one.nodes > one.confirmed {
                one.behind.push(self.name.clone());
            }
            for (node, state) in &told {
                let serves = state.as_ref().is_none_or(|state| {
                    state.channels.iter().any(|served| served.channel == one.channel)
                });
                if !serves {
                    continue;
                }
                one.nodes += 1;
                match state {
                    Some(state) if state.kills == own => one.confirmed += 1,
                    _ if one.behind.len() >= BEHIND_SHOWN_MAX => {}
                    Some(state) => one.behind.push(state.name.clone()),
                    None => one.behind.push(node.to_string()),
                }
            }
        }
        all
    }
}
