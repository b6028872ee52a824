//! Remembers which runs have hung, until they end and are counted.
//!
//! A run counts as hung or as steady only if this agent could tell. Taking the others for steady would make the
//! baseline's normal pauses look new, and taking them for hung would blame the version for its host.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::liveness::Server;

use super::Hangs;
use super::counter::Snapshot;
use crate::timing::{
    MATCH_MS_MAX, RECONNECT_MAX, SILENCE_SAMPLE_PERIOD, SILENCE_TIMEOUT, SNAPSHOT_DELAY,
    SUSPENSION_MIN,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Steady,
    Hung,
    /// The run says nothing about hangs on the served version.
    Unknown,
}

#[derive(Debug, Default)]
pub(super) struct HangTracker {
    /// The runs of the last snapshot, by id.
    runs: BTreeMap<u64, Progress>,
    /// The time of the last snapshot, if a game was running. An agent without games rests, and misses nothing.
    observed_at: Option<Time>,
    /// Whether games may have run beside an earlier agent. The first snapshot resets it.
    is_resumed: bool,
    /// The time until which games may still be returning to an agent that was away.
    catches_up_until: Time,
}

impl HangTracker {
    pub(super) fn new(is_resumed: bool) -> HangTracker {
        HangTracker { is_resumed, ..HangTracker::default() }
    }

    /// Forgets the hangs so far, because they belong to the version that was served before.
    pub(super) fn change_version(&mut self) {
        let hung = self.runs.values_mut().filter(|progress| **progress == Progress::Hung);
        hung.for_each(|progress| *progress = Progress::Unknown);
    }

    /// Takes a snapshot of a node that has `served` its version for so long.
    pub(super) fn observe(&mut self, snapshot: &Snapshot<'_>, served: Duration, now: Time) {
        let has_running = snapshot.servers.iter().any(Server::is_running);
        let last = std::mem::replace(&mut self.observed_at, has_running.then_some(now));
        let was_suspended = last.is_some_and(|at| now.since(at) >= SUSPENSION_MIN);
        if std::mem::take(&mut self.is_resumed) || was_suspended {
            self.catches_up_until = now.plus(RECONNECT_MAX);
        }
        let period =
            |time: Time| time.since(Time::ZERO).as_nanos() / SILENCE_SAMPLE_PERIOD.as_nanos();
        let is_sampled = last.is_none_or(|at| period(at) != period(now));
        let earlier = std::mem::take(&mut self.runs);
        for server in snapshot.servers.iter().filter(|server| !server.is_probed) {
            let progress = match earlier.get(&server.id) {
                // The agent has missed a part of the run, and the silence may be its own.
                _ if now < self.catches_up_until => Progress::Unknown,
                // A long-lived server is judged while it runs. Its ending says little about a hang days ago.
                _ if server.age >= Duration::from_millis(MATCH_MS_MAX) => Progress::Unknown,
                Some(settled @ (Progress::Hung | Progress::Unknown)) => *settled,
                _ if server.quiet_for < SILENCE_TIMEOUT => Progress::Steady,
                _ if server.is_running() && !is_sampled => Progress::Steady,
                // It fell silent on another version.
                _ if server.quiet_for > served + SNAPSHOT_DELAY => Progress::Unknown,
                _ if !snapshot.is_on_version(server) => Progress::Unknown,
                _ => Progress::Hung,
            };
            self.runs.insert(server.id, progress);
        }
    }

    /// Returns the count for a run that has ended in the last snapshot.
    pub(super) fn count(&self, server: &Server) -> Hangs {
        let is = |progress| u64::from(self.runs.get(&server.id) == Some(&progress));
        Hangs { hung: is(Progress::Hung), steady: is(Progress::Steady) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use cairn_merkle::Digest;
    use cairn_types::liveness::ServerState;

    use super::*;
    use crate::{Counter, Runs};

    fn observe(counter: &mut Counter, servers: &[Server], version: Digest, now: Time) {
        let vacated = &BTreeSet::new();
        counter.observe(
            &Snapshot { servers, vacated, version, bake: None, is_quarantined: &|_| false },
            now,
        );
    }

    /// Plays one run, and returns its count on the last version. In each second it progresses (`.`), is silent (`-`),
    /// is silent and pinned to another version (`p`), or is silent while the agent is suspended (`z`). At `v` the
    /// version changes, at `r` the agent restarts, and at `l` the run becomes two hours older. It ends by closing
    /// (`c`), or is killed (`x`).
    fn count(timeline: &str) -> (u64, u64) {
        let (mut counter, mut version) = (Counter::default(), Digest([1; 32]));
        let (mut server, mut now) = (Server::default(), Time::ZERO);
        let second = Duration::from_secs(1);
        for symbol in timeline.chars() {
            now = now.plus(second);
            server.age += second;
            server.quiet_for =
                if symbol == '.' { Duration::ZERO } else { server.quiet_for + second };
            server.pinned = Vec::from_iter((symbol == 'p').then_some(Digest([9; 32])));
            match symbol {
                'z' => continue,
                'v' => version = Digest([2; 32]),
                'r' => counter = Counter::resume(Runs::clone(counter.runs())),
                'l' => server.age += Duration::from_millis(MATCH_MS_MAX),
                'c' => server.state = ServerState::Closed,
                'x' => server.state = ServerState::Ended,
                _ => {}
            }
            observe(&mut counter, std::slice::from_ref(&server), version, now);
        }
        let (_, record) = counter.runs().on(version).next().unwrap();
        (record.counts.hangs.hung, record.counts.hangs.steady)
    }

    #[test]
    fn a_run_counts_once_if_the_agent_can_tell_whether_the_version_hung_it() {
        let (hung, steady, neither) = ((1, 0), (0, 1), (0, 0));
        for (case, timeline, expected) in [
            ("no pause", "...cc", steady),
            ("short pauses", ".---------.---------.c", steady),
            ("a crash", "...x", steady),
            ("recovers", ".----------.cc", hung),
            ("hangs twice", ".----------.----------.c", hung),
            ("hangs from its start", "----------.c", hung),
            ("killed while hung", ".---------xx", hung),
            ("has not ended", ".----------.", neither),
            ("hung after the change", "..v.----------.c", hung),
            ("hung before the change", ".----------.v.c", neither),
            ("fell silent before the change", ".-----v----------.c", neither),
            ("hung on a pinned version", ".pppppppppp.c", neither),
            ("suspended agent", ".zzzzzzzzzzzz-.............c", neither),
            ("slow agent", ".---zz-----.c", hung),
            ("paused beside an earlier agent", ".----------.r.............c", neither),
            ("long-lived", ".----------.l.c", neither),
        ] {
            assert_eq!(count(timeline), expected, "{case}");
        }
    }

    /// Returns the count of ten runs that each pause for `pause_ms`, after a minute in which their agent rests.
    fn count_pauses(pause_ms: u64, poll_ms: usize) -> Hangs {
        let (mut counter, version) = (Counter::default(), Digest([1; 32]));
        for id in 0..10 {
            let pause_start_ms = 50 + id * 100;
            for ms in (0..=15_000_u64).step_by(poll_ms) {
                let quiet_ms = ms.checked_sub(pause_start_ms).filter(|quiet| *quiet < pause_ms);
                let quiet_for = Duration::from_millis(quiet_ms.unwrap_or(0));
                let state = if ms < 15_000 { ServerState::Up } else { ServerState::Closed };
                let server = Server { id, state, quiet_for, ..Server::default() };
                observe(&mut counter, &[server], version, Time::from_millis(id * 75_000 + ms));
            }
        }
        counter.runs().on(version).next().unwrap().1.counts.hangs
    }

    #[test]
    fn a_canary_that_polls_more_often_finds_no_more_hangs() {
        for (pause_ms, hung) in [(9_900, 0), (10_200, 2), (11_000, 10)] {
            let counts = [200, 1_000].map(|poll_ms| count_pauses(pause_ms, poll_ms));
            assert_eq!(counts, [Hangs { hung, steady: 10 - hung }; 2], "{pause_ms}");
        }
    }
}
