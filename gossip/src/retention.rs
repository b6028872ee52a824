//! Event retention: each node independently keeps the newest events, limited by age and size.
//!
//! Events are dropped from the start of the log. A peer that requests them later receives a gap, and
//! accepts it once no other peer has supplied the events for a while. Gaps are unsigned, so one peer's
//! report is not enough for a gap that could silence a publisher.
//!
//! A node keeps its own events until another node has them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::dropped::Dropped;
use crate::id::{Peer, Stream};
use crate::log::Log;
use crate::output::Write;
use crate::time::Time;
use crate::vector::STREAMS_MAX;

/// How many times longer gaps are doubted while somebody who may fill them is out of reach: a host that
/// starts again is back by then.
pub(crate) const DOUBT: u32 = 10;

/// What was in the log by a moment: all of it is at least so old.
#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The first place after it.
    local: u64,
    at: Time,
    /// How old it was at `at`: as an earlier run of this node left it.
    before: Duration,
}

impl Mark {
    fn age(&self, now: Time) -> Duration {
        self.before.saturating_add(now.since(self.at))
    }
}

/// How old the places of the log are, by this node's own clock and while it ran.
///
/// No clock of the wall is asked: one that jumps would drop what was taken a minute ago.
#[derive(Debug, Default)]
pub(crate) struct Ages {
    marks: VecDeque<Mark>,
    /// What was dropped last went for want of room, not for its age.
    pub(crate) is_short: bool,
}

impl Ages {
    /// What an earlier run knew of a log that goes on at `next`: a damaged one was cut there.
    pub(crate) fn recover(ages: &[(u64, Duration)], next: u64) -> Ages {
        let mark = |(local, before): &(u64, Duration)| Mark {
            local: (*local).min(next),
            at: Time::ZERO,
            before: *before,
        };
        Ages { marks: ages.iter().map(mark).collect(), is_short: false }
    }

    /// This run begins: time goes on from here.
    pub(crate) fn start(&mut self, now: Time) {
        self.marks.iter_mut().for_each(|mark| mark.at = now);
    }

    /// Remembers how far the log has come, and forgets what is no longer in it.
    pub(crate) fn note(&mut self, first: u64, next: u64, apart: Duration, now: Time) {
        while self.marks.get(1).is_some_and(|second| second.local <= first) {
            self.marks.pop_front();
        }
        let last = self.marks.back().copied();
        if last.is_none_or(|last| last.local < next && last.age(now) >= apart) {
            self.marks.push_back(Mark { local: next, at: now, before: Duration::ZERO });
        }
    }

    /// The place before which everything is at least so old.
    pub(crate) fn older_than(&self, age: Duration, now: Time) -> u64 {
        let old = self.marks.iter().rev().find(|mark| mark.age(now) >= age);
        old.map_or(0, |mark| mark.local)
    }

    /// Whether it is known how old what stands before this place is: a log of a release that did not
    /// note it begins with events of any age.
    pub(crate) fn know(&self, place: u64) -> bool {
        self.marks.front().is_some_and(|mark| mark.local < place)
    }

    /// About how old the oldest event is that the log, which begins at `first`, still has.
    pub(crate) fn oldest(&self, first: u64, now: Time) -> Duration {
        let after = self.marks.iter().find(|mark| mark.local > first);
        after.map_or(Duration::ZERO, |mark| mark.age(now))
    }

    pub(crate) fn told(&self, now: Time) -> Vec<(u64, Duration)> {
        self.marks.iter().map(|mark| (mark.local, mark.age(now))).collect()
    }
}

/// A gap that a peer told of, and that is not believed yet.
#[derive(Clone, Copy, Debug)]
struct Claim {
    /// Up to where the peer has no events.
    gap: Dropped,
    /// What was known here when it was first told.
    known: u64,
    since: Time,
}

/// What peers agree on.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Agreed {
    /// Up to where none of them has the events.
    pub(crate) seq: u64,
    /// How many they are.
    pub(crate) peers: usize,
    /// Since when the first of them says so.
    pub(crate) since: Time,
}

/// Gaps that others may still fill, by who told of them.
#[derive(Debug, Default)]
pub(crate) struct Gaps {
    claims: BTreeMap<Peer, BTreeMap<Stream, Claim>>,
    /// The peers among them that can supply keys.
    pub(crate) with_keys: BTreeSet<Peer>,
    /// When a peer came in reach last: it may have what others dropped, and needs a moment to say so.
    pub(crate) met: Time,
}

impl Gaps {
    /// A peer has no events of a life up to there, of which `known` are known here.
    pub(crate) fn told(&mut self, peer: Peer, gap: Dropped, known: u64, now: Time) {
        let claims = self.claims.entry(peer).or_default();
        if claims.len() >= STREAMS_MAX && !claims.contains_key(&gap.stream) {
            return;
        }
        let fresh = Claim { gap, known, since: now };
        let claim = claims.entry(gap.stream).or_insert(fresh);
        // Some of it came meanwhile, so more may come.
        let since = if claim.known == known { claim.since } else { now };
        *claim = Claim { since, ..fresh };
    }

    /// What those agree on who say the same of the life's beginning as `gap`, when `known` is known here.
    pub(crate) fn agreed(&self, gap: &Dropped, known: u64) -> Option<Agreed> {
        let told = self.claims.values().filter_map(|claims| claims.get(&gap.stream));
        let same = told.filter(|claim| claim.known == known && claim.gap.parent == gap.parent);
        same.fold(None, |agreed: Option<Agreed>, claim| {
            let (seq, since) = (claim.gap.seq, claim.since);
            Some(agreed.map_or(Agreed { seq, peers: 1, since }, |agreed| Agreed {
                seq: agreed.seq.min(seq),
                peers: agreed.peers + 1,
                since: agreed.since.min(since),
            }))
        })
    }

    /// The gaps that a peer has reported.
    pub(crate) fn of(&self, peer: &Peer) -> Vec<Dropped> {
        self.claims.get(peer).into_iter().flat_map(BTreeMap::values).map(|one| one.gap).collect()
    }

    /// Whether a peer can supply the keys of a stream up to `seq`.
    pub(crate) fn has_keys(&self, stream: &Stream, seq: u64) -> bool {
        let mut claims =
            self.with_keys.iter().filter_map(|peer| self.claims.get(peer)?.get(stream));
        claims.any(|claim| claim.gap.seq >= seq)
    }

    /// Nobody looks for these events any more.
    pub(crate) fn settle(&mut self, stream: &Stream) {
        for claims in self.claims.values_mut() {
            claims.remove(stream);
        }
    }

    /// A peer is in reach.
    pub(crate) fn met(&mut self, now: Time) {
        self.met = now;
    }

    /// A peer is out of reach: it says nothing any more.
    pub(crate) fn left(&mut self, peer: &Peer) {
        self.claims.remove(peer);
        self.with_keys.remove(peer);
    }

    pub(crate) fn forget(&mut self, floor: u32) {
        for claims in self.claims.values_mut() {
            claims.retain(|stream, _| stream.life.epoch >= floor);
        }
    }
}

/// Up to where in the log own events are known to be held by some other node.
///
/// Own lives continue each other, so whoever holds one event holds all of them before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Held {
    place: u64,
    is_noted: bool,
    /// When another node was last in reach; never, where there is no other one.
    met: Option<Time>,
}

impl Held {
    /// A log of a release that did not write it down counts as held: it reached its peers for days.
    pub(crate) fn recover(place: Option<u64>, next: u64) -> Held {
        Held { place: place.unwrap_or(next).min(next), is_noted: false, met: None }
    }

    /// Another node is in reach.
    pub(crate) fn met(&mut self, now: Time) {
        self.met = Some(now);
    }

    /// How long no other node was in reach, if there ever was one.
    pub(crate) fn alone_for(&self, now: Time) -> Option<Duration> {
        self.met.map(|met| now.since(met))
    }

    /// All own events before this place are held elsewhere.
    pub(crate) fn before(&self) -> u64 {
        self.place
    }

    /// Everything before this place is held elsewhere.
    pub(crate) fn until(&mut self, place: u64) {
        if place > self.place {
            (self.place, self.is_noted) = (place, false);
        }
    }

    /// The places of own batches that are forgotten with the epochs below `floor` although no other node
    /// ever held them: this one was alone for longer than anything is kept.
    pub(crate) fn alone(&self, log: &Log, floor: u32) -> Vec<(u64, u32)> {
        let own = log.own_batches(self.place..log.next_local());
        let old = own.filter(|(_, epoch, _)| *epoch < floor);
        old.map(|(place, _, count)| (place, count)).collect()
    }

    /// What to write, if it changed since the last time.
    pub(crate) fn note(&mut self) -> Option<Write> {
        let is_news = !std::mem::replace(&mut self.is_noted, true);
        is_news.then_some(Write::Held { before: self.place })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Dot, Life, NodeId};

    const fn hours(hours: u64) -> Duration {
        Duration::from_secs(3_600 * hours)
    }

    fn at(hour: u64) -> Time {
        Time::ZERO.plus(hours(hour))
    }

    #[test]
    fn ages_go_on_after_a_restart_and_know_no_clock() {
        let mut ages = Ages::default();
        for hour in 0..10 {
            ages.note(0, hour * 100, hours(1), at(hour));
        }
        assert_eq!(ages.older_than(hours(4), at(9)), 500);
        assert_eq!(ages.older_than(hours(40), at(9)), 0);
        let mut later = Ages::recover(&ages.told(at(9)), 900);
        // Down for whatever time: nothing aged meanwhile.
        later.start(at(500));
        assert_eq!(later.older_than(hours(4), at(501)), 600);
        later.note(650, 900, hours(1), at(501));
        assert_eq!(later.oldest(650, at(501)), hours(3));
        assert_eq!(later.marks.front().map(|mark| mark.local), Some(600));
    }

    #[test]
    fn nobody_knows_how_old_a_log_is_whose_ages_were_not_noted() {
        let mut ages = Ages::recover(&[], 900);
        ages.note(0, 900, hours(1), at(0));
        assert!(!ages.know(900) && ages.know(901));
    }

    #[test]
    fn peers_agree_on_what_none_of_them_has() {
        let stream = Stream { origin: NodeId([1; 16]), life: Life::default() };
        let gap = |seq| Dropped { stream, seq, parent: None };
        let peer = |n| Peer { node: NodeId([n; 16]), boot: 1 };
        let mut gaps = Gaps::default();
        gaps.told(peer(2), gap(900), 0, at(0));
        gaps.told(peer(2), gap(900), 0, at(1));
        let alone = Agreed { seq: 900, peers: 1, since: at(0) };
        assert_eq!(gaps.agreed(&gap(900), 0), Some(alone));
        // Another one has more of it, and then some of it comes.
        gaps.told(peer(3), gap(300), 0, at(2));
        let both = Agreed { seq: 300, peers: 2, since: at(0) };
        assert_eq!(gaps.agreed(&gap(900), 0), Some(both));
        gaps.told(peer(2), gap(900), 350, at(3));
        let later = Agreed { seq: 900, peers: 1, since: at(3) };
        assert_eq!(gaps.agreed(&gap(900), 350), Some(later));
        let parent = Some(Dot { stream, seq: 1 });
        assert_eq!(gaps.agreed(&Dropped { parent, ..gap(900) }, 350), None, "another beginning");
        gaps.left(&peer(2));
        assert_eq!(gaps.agreed(&gap(900), 350), None);
        gaps.settle(&stream);
        assert_eq!(gaps.agreed(&gap(900), 0), None);
    }
}
