//! Retention in the core: which events are dropped or dead-lettered, and which gaps are trusted.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Core;
use crate::dropped::Dropped;
use crate::evicted::{EvictedPage, FetchedKeys};
use crate::fault::Fault;
use crate::frame::{Body, Frame};
use crate::fx::{Done, Due, Fx};
use crate::id::{Dot, NodeId, Peer, Stream};
use crate::member::Member;
use crate::output::{Class, Output, Write};
use crate::retention::{Agreed, DOUBT};
use crate::vector::{DotRange, STREAMS_MAX};

/// How often ages are written down: what a restart may add to them at most.
const NOTE_EVERY: Duration = Duration::from_secs(600);
/// What is younger stays, however much it is: peers must have time to take it, and publishers to hear
/// that they did.
const YOUNG: Duration = Duration::from_secs(10);
/// Into how many parts the age up to which events are kept is told apart.
const MARKS: u32 = 64;

fn note_every(age_max: Duration) -> Duration {
    NOTE_EVERY.min(age_max / 8).max(Duration::from_millis(1))
}

impl Core {
    /// The run begins.
    pub(crate) fn start_ages(&mut self, fx: &mut Fx<'_>) {
        self.ages.start(fx.now);
        if self.log.knows_others() {
            self.held.met(fx.now);
        }
        self.note_ages_later(fx);
    }

    fn note_ages_later(&self, fx: &mut Fx<'_>) {
        fx.arm(note_every(fx.config.log_age_max), Due::Ages);
    }

    /// Writes down how long things have lasted, and drops what is too old.
    pub(crate) fn note_ages(&mut self, fx: &mut Fx<'_>) {
        let apart = fx.config.log_age_max / MARKS;
        self.ages.note(self.log.first(), self.log.next_local(), apart, fx.now);
        let (epoch, log) = (self.epoch_since.age(fx.now), self.ages.told(fx.now));
        let mut writes = vec![Write::EpochAge(epoch), Write::LogAges(log)];
        writes.extend(self.held.note());
        fx.persist(writes, Done::Nothing);
        self.trim(fx);
        self.download.prune(&self.log.vector);
        self.note_ages_later(fx);
    }

    /// Drops the oldest events when there are too many of them or they are too old.
    pub(crate) fn trim(&mut self, fx: &mut Fx<'_>) {
        if self.view.up().next().is_some() {
            self.held.met(fx.now);
        }
        let (events_max, bytes_max) = (fx.config.log_events_max, fx.config.log_bytes_max);
        let old = self.ages.older_than(fx.config.log_age_max, fx.now);
        let mut first = old;
        if self.log.is_full(events_max, bytes_max) && !self.is_pinned(fx) {
            // Some more than needed: else every event that comes would drop another one.
            let kept = |max: u64| max - (max / 16).max(1).min(max);
            let fits = self.log.fits(kept(events_max), kept(bytes_max), fx.now, YOUNG);
            first = first.max(fits);
        }
        let incomplete = self.log.limit_keys(fx.config.keys_max);
        if !incomplete.is_empty() {
            fx.persist(self.summaries(incomplete).collect(), Done::Nothing);
        }
        if first > self.log.first() {
            first = self.spare_own(first, fx);
        }
        if first > self.log.first() {
            self.ages.is_short = first > old && self.ages.know(first);
            let lives = self.log.drop_events(first);
            self.write_dropped(lives, Vec::new(), fx);
            fx.out.push(Output::Forgotten { first: self.log.first() });
        }
    }

    /// Whether the oldest batch is an own one that has to stay. Then nothing can go, and each refused publish
    /// is spared a walk through index pages on disk.
    fn is_pinned(&self, fx: &Fx<'_>) -> bool {
        let mut own = self.log.own_batches(self.held.before()..self.log.first() + 1);
        self.held.alone_for(fx.now).is_some_and(|alone| alone < fx.config.alone_max)
            && own.any(|(_, epoch, _)| epoch >= self.log.vector.floor())
    }

    /// The log is to begin at `first`. Returns where it can without losing own events that no other node
    /// has. A node that is alone for too long puts those aside that it took until then; from there on it
    /// is all that is left of its cluster.
    fn spare_own(&mut self, first: u64, fx: &mut Fx<'_>) -> u64 {
        let Some(alone) = self.held.alone_for(fx.now) else { return first };
        let floor = self.log.vector.floor();
        let own = self.log.own_batches(self.held.before()..first);
        let mut own = own.filter(|(_, epoch, _)| *epoch >= floor);
        let Some(longer) = alone.checked_sub(fx.config.alone_max) else {
            return own.next().map_or(first, |(place, ..)| place);
        };
        // Ages are known no better than that.
        let about = fx.config.log_age_max / MARKS + note_every(fx.config.log_age_max);
        let taken = self.ages.older_than(longer.saturating_sub(about), fx.now);
        let aside = own.take_while(|(place, ..)| *place < taken);
        let aside: Vec<_> = aside.map(|(place, _, count)| (place, count)).collect();
        self.set_aside(&aside, fx);
        first
    }

    fn write_dropped(&mut self, lives: Vec<Dropped>, keys: Vec<FetchedKeys>, fx: &mut Fx<'_>) {
        let (first, lamport) = (self.log.first(), self.log.lamport);
        let (own, displaced) = (self.log.own().collect(), self.log.keys.take_displaced());
        let mut writes: Vec<Write> = self.summaries(lives.iter().map(|life| life.stream)).collect();
        writes.extend(keys.into_iter().map(Write::FetchedKeys));
        writes.push(Write::Drop { first, lives, lamport, own, displaced });
        fx.persist(writes, Done::Nothing);
    }

    fn summaries(&self, of: impl IntoIterator<Item = Stream>) -> impl Iterator<Item = Write> {
        let write = |stream| Some(Write::Evicted(stream, self.log.evicted.get(&stream)?.clone()));
        of.into_iter().filter_map(write)
    }

    /// A peer does not hold what we asked for.
    pub(crate) fn gone(
        &mut self,
        peer: Peer,
        lives: Vec<Dropped>,
        (lamport, has_keys): (u64, bool),
        fx: &mut Fx<'_>,
    ) {
        if let Some(wrong) = lives.iter().find(|life| !life.holds_together()) {
            let reason = format!("{} up to {}", wrong.stream, wrong.seq);
            return fx.fault(peer, Fault::Malformed { what: "gap", reason });
        }
        self.observe_lamport(lamport, Some(peer), fx);
        if has_keys && !fx.config.defects.gap_without_keys {
            self.gaps.with_keys.insert(peer);
        }
        self.accept_gaps(peer, lives, fx);
    }

    /// A peer has described evicted events.
    pub(crate) fn evicted(&mut self, peer: Peer, pages: Vec<EvictedPage>, fx: &mut Fx<'_>) {
        if self.download.receive(pages, fx.config.keys_max) {
            self.accept_gaps(peer, self.gaps.of(&peer), fx);
        }
    }

    /// Skips the gaps that are confirmed and whose keys have arrived, and requests the missing keys.
    fn accept_gaps(&mut self, peer: Peer, mut lives: Vec<Dropped>, fx: &mut Fx<'_>) {
        let (mut wanted, mut keys, mut unconfirmed) = (Vec::new(), Vec::new(), Vec::new());
        let wait = fx.config.gap_wait * if self.misses_peers(fx) { DOUBT } else { 1 };
        let floor = self.log.vector.floor();
        let mut gaps: Vec<Dropped> = Vec::new();
        // Older lives first: a later one implies all of them.
        lives.sort_unstable_by_key(|life| life.stream);
        for life in lives {
            let known = self.journal.staged.get(&life.stream);
            let has_room = known > 0 || self.journal.staged.len() < STREAMS_MAX;
            let follows = life.parent.is_none_or(|parent| self.log.vector.contains(&parent));
            let epochs = floor..=self.epoch.number;
            if !epochs.contains(&life.stream.life.epoch) || life.seq <= known || !has_room {
                continue;
            }
            // All are looked for at once: a publisher may have hundreds of lives, one after another.
            self.gaps.told(peer, life, known, fx.now);
            let agreed = self.gaps.agreed(&life, known);
            if agreed.as_ref().is_some_and(|it| it.peers == 1 && fx.now.since(it.since) > wait) {
                unconfirmed.push(life.stream);
            }
            let believed =
                agreed.filter(|agreed| follows && self.believes(peer, &life, agreed, wait, fx));
            let (stream, fetched) = (life.stream, self.download.reaches(&life.stream, known));
            let ready =
                believed.filter(|it| it.seq <= fetched || !self.gaps.has_keys(&stream, it.seq));
            let Some(Agreed { seq, .. }) = ready else {
                wanted.extend((fetched < life.seq).then_some(Dot { stream, seq: fetched }));
                continue;
            };
            let range = DotRange { stream, first: known + 1, last: seq };
            keys.extend(self.log.describe_gap(range, self.download.take(&stream)));
            self.gaps.settle(&life.stream);
            let life = Dropped { seq, ..life };
            self.log.skip(&life);
            self.journal.staged.advance(life.stream, seq);
            gaps.push(life);
        }
        // A response from outside the view must not cause another request.
        if self.view.contains(&peer) {
            self.ask_publisher(&unconfirmed, fx);
        }
        if self.gaps.with_keys.contains(&peer) {
            self.download.ask(peer, wanted, fx);
        }
        if gaps.is_empty() {
            return;
        }
        let copies = keys.iter().flat_map(|row| self.log.index_fetched(row)).collect();
        self.write_dropped(gaps.clone(), keys, fx);
        let streams: Vec<Stream> = gaps.iter().map(|life| life.stream).collect();
        fx.out.push(Output::Gap { lives: gaps, copies });
        self.receiver.staged(streams, &mut self.journal);
        self.changed(fx);
        self.pulse(peer, fx);
    }

    /// Compares vectors with a running publisher whose gap only one peer reports. If all other
    /// neighbours are missing the same events, no second report would ever come.
    fn ask_publisher(&mut self, streams: &[Stream], fx: &mut Fx<'_>) {
        let running = streams.iter().filter_map(|stream| {
            let member = self.membership.others().get(&stream.origin)?;
            (member.peer.boot == stream.life.boot).then_some(member)
        });
        let running: Vec<&Member> = running.filter(|one| !self.view.contains(&one.peer)).collect();
        let Some(Member { peer, addr }) = running.get(fx.pick(running.len())) else { return };
        // This dials it.
        let frame = Frame::new(Body::Lamport(self.log.lamport));
        fx.out.push(Output::Send { to: *peer, at: Some(addr.clone()), frame, class: Class::Event });
        let ours = (self.content.root(), self.present.state(&self.log.vector));
        self.anti.send_vector(&[*peer], ours, &self.log, false, fx);
    }

    /// Whether somebody is out of reach who may have what others dropped.
    fn misses_peers(&self, fx: &Fx<'_>) -> bool {
        // Who came back a moment ago may be about to send it.
        let linked = self.view.up_for(fx.config.gap_wait, fx.now);
        let linked: BTreeSet<NodeId> = linked.map(|peer| peer.node).collect();
        let wanted = self.view.all().into_iter().map(|(member, _)| member.peer.node);
        let others = self.membership.others();
        let ended = self.anti.parted().filter(|node| !others.contains_key(node));
        wanted.chain(ended).any(|node| !linked.contains(&node))
    }

    /// Whether to go on without events that nobody brought.
    ///
    /// A gap in a life that still goes on would hide what comes in it, and one in an own life would be
    /// named as the cause of own events: two peers must say so, or the publisher itself. An ended life
    /// of another node has nothing to hide; there one peer will do when nobody contradicts for longer.
    fn believes(
        &self,
        peer: Peer,
        life: &Dropped,
        agreed: &Agreed,
        wait: Duration,
        fx: &Fx<'_>,
    ) -> bool {
        let Stream { origin, life } = life.stream;
        let (is_own, others) = (origin == self.own.node, self.membership.others());
        if is_own && life.boot == self.own.boot {
            return false;
        }
        let goes_on = others.get(&origin).is_some_and(|member| member.peer.boot == life.boot);
        let is_sure = agreed.peers > 1 || origin == peer.node;
        let longest = DOUBT * fx.config.gap_wait;
        let doubt = if is_sure || others.len() <= 1 { wait } else { longest };
        // Links that come and go prolong it no further.
        let is_over = fx.now.since(agreed.since.max(self.gaps.met)) >= doubt
            || fx.now.since(agreed.since) >= longest;
        // Every new node in an old fleet has a gap, and a short-lived one cannot go without events for that long.
        let is_over = is_over || fx.config.is_ephemeral;
        (is_sure || !goes_on && !is_own) && is_over
    }

    /// Lives of epochs below `floor` are forgotten.
    pub(crate) fn forget_gaps(&mut self, floor: u32) {
        self.gaps.forget(floor);
    }
}

impl Core {
    /// Another node holds this own event.
    pub(crate) fn is_held(&mut self, dot: &Dot) {
        if let Some(found) = self.log.locate(dot) {
            self.held.until(found.local + 1);
        }
    }

    /// Another node holds all that this one holds.
    pub(crate) fn all_is_held(&mut self) {
        self.held.until(self.log.next_local());
    }

    /// Puts them aside: an operator decides whether they are still worth telling.
    pub(crate) fn set_aside(&mut self, batches: &[(u64, u32)], fx: &mut Fx<'_>) {
        if !batches.is_empty() {
            let places = batches.iter().map(|(place, _)| *place).collect();
            fx.persist(vec![Write::SetAside { places }], Done::Nothing);
            let events = batches.iter().map(|(_, count)| u64::from(*count)).sum();
            fx.out.push(Output::SetAside { events });
        }
    }
}
