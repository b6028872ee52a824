//! Counts the runs of one channel's games on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::{Server, ServerState};

use super::hangs::HangTracker;
use super::{CleanExits, Counts, Hangs, Kind, Record, Runs};
use crate::timing::{PLAYED_MS_MIN, SNAPSHOT_DELAY};

/// The length of a run that goes on is rounded down to such a part of the bake time, so that it causes few reports.
/// The value is a guess.
const LENGTH_PARTS: u64 = 8;

/// The processes of a node, and what it serves.
pub struct Snapshot<'a> {
    pub servers: &'a [Server],
    /// The runs that have just ended, and were [servers](crate::Observation::vacated) rather than jobs.
    pub vacated: &'a BTreeSet<u64>,
    pub version: Digest,
    /// Set while the node is a canary.
    pub bake: Option<Duration>,
    pub is_quarantined: &'a dyn Fn(Digest) -> bool,
}

#[derive(Debug, Default)]
pub struct Counter {
    runs: Runs,
    /// The served version, and the time since which it is.
    serving: Option<(Digest, Time)>,
    /// The ended runs of the last snapshot.
    counted: BTreeSet<u64>,
    hangs: HangTracker,
}

impl Snapshot<'_> {
    /// A game may crash on a version before it has reported loading it, so the node's version counts unless the
    /// game is known to be at another.
    pub(super) fn is_on_version(&self, server: &Server) -> bool {
        let is_pinned = !server.pinned.is_empty() && !server.pinned.contains(&self.version);
        let is_left_behind = |loaded| loaded != self.version && (self.is_quarantined)(loaded);
        !server.is_probed && !is_pinned && !server.loaded.is_some_and(is_left_behind)
    }
}

impl Counter {
    /// Continues the counts of an earlier agent.
    pub fn resume(runs: Runs) -> Counter {
        Counter { hangs: HangTracker::new(!runs.0.is_empty()), runs, ..Counter::default() }
    }

    pub fn runs(&self) -> &Runs {
        &self.runs
    }

    pub fn observe(&mut self, snapshot: &Snapshot<'_>, now: Time) {
        let Snapshot { servers, version, bake, .. } = *snapshot;
        if self.serving.take_if(|(served, _)| *served != version).is_some() {
            self.keep_only_counts();
            self.hangs.change_version();
        }
        let served = now.since(self.serving.get_or_insert((version, now)).1);
        self.hangs.observe(snapshot, served, now);
        let has_ended = |server: &&Server| {
            !server.is_probed && matches!(server.state, ServerState::Closed | ServerState::Ended)
        };
        let ended = servers.iter().filter(has_ended).map(|server| server.id).collect();
        let counted = std::mem::replace(&mut self.counted, ended);
        let has_running = servers.iter().any(Server::is_running);
        let mut programs = BTreeMap::<&str, Record>::new();
        for server in servers.iter().filter(|server| snapshot.is_on_version(server)) {
            if !counted.contains(&server.id) {
                let is_server = snapshot.vacated.contains(&server.id);
                let mut run =
                    bake.map(|bake| on_canary(server, is_server, served, bake)).unwrap_or_default();
                let is_job = !is_server && has_running && Kind::of(&server.name) != Kind::Match;
                let hangs =
                    if has_ended(&server) { self.hangs.count(server) } else { Hangs::default() };
                run.counts = Counts {
                    exits: clean_exit(server, is_job),
                    hangs,
                    ..ending(server, is_server)
                };
                run.servers = server.is_running().into();
                programs.entry(&server.name).or_default().merge(run);
            }
        }
        for record in self.runs.0.iter_mut().flat_map(|(_, all)| all.values_mut()) {
            record.proven = 0;
        }
        let mut running = BTreeMap::<&str, u64>::new();
        for (program, new) in programs {
            let count = running.entry(self.runs.key(version, program)).or_default();
            *count += new.servers;
            let record = self.runs.entry(version, program);
            let servers = record.servers.max(*count).max(1);
            record.merge(new);
            record.servers = servers;
        }
    }

    fn keep_only_counts(&mut self) {
        self.runs.0.retain_mut(|(_, programs)| {
            programs.retain(|_, record| {
                *record = Record { counts: record.counts, ..Record::default() };
                record.counts.ended() > 0
            });
            !programs.is_empty()
        });
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self) {
        self.runs.check_invariants();
        for (program, record) in self.runs.0.iter().flat_map(|(_, programs)| programs) {
            let Counts { clean, crashed, failed, lost, played, played_ms, exits, hangs } =
                record.counts;
            assert!(hangs.hung + hangs.steady <= clean + crashed, "{program}: {record:?}");
            assert!(exits.orderly + exits.unclosed <= clean, "{program}: {record:?}");
            assert!(failed <= lost && lost <= crashed, "{program}: {record:?}");
            assert!(played <= clean && record.early_exits <= clean, "{program}: {record:?}");
            assert!(played <= played_ms / PLAYED_MS_MIN, "{program}: {record:?}");
            assert!(record.proven <= record.servers, "{program}: {record:?}");
        }
    }
}

fn ending(server: &Server, is_server: bool) -> Counts {
    let ms = server.age.as_millis() as u64;
    match server.state {
        ServerState::Closed if ms < PLAYED_MS_MIN => Counts { clean: 1, ..Counts::default() },
        ServerState::Closed => Counts { clean: 1, played: 1, played_ms: ms, ..Counts::default() },
        ServerState::Ended => Counts {
            crashed: 1,
            failed: server.has_exit_status.into(),
            lost: (server.has_exit_status || is_server).into(),
            ..Counts::default()
        },
        _ => Counts::default(),
    }
}

fn clean_exit(server: &Server, is_job: bool) -> CleanExits {
    CleanExits {
        orderly: (server.state == ServerState::Closed && !server.has_exit_status).into(),
        unclosed: (server.is_unclosed() && !is_job).into(),
    }
}

/// Measures a run on a canary that has `served` its version for so long.
fn on_canary(server: &Server, is_server: bool, served: Duration, bake: Duration) -> Record {
    let is_new = server.age <= served + SNAPSHOT_DELAY;
    let length = server.worked_for().min(served).min(bake);
    let mut length_ms = length.as_millis() as u64;
    if server.is_running() && length < bake {
        length_ms -= length_ms % (bake.as_millis() as u64 / LENGTH_PARTS).max(1);
    }
    let is_unclosed = is_server && server.is_unclosed();
    let age_ms = server.age.as_millis() as u64;
    Record {
        proven: (is_new && server.is_running() && server.evaluated_for >= bake).into(),
        unclosed_ms: is_unclosed.then_some((age_ms, age_ms)),
        early_exits: (is_unclosed && server.age < bake).into(),
        longest_ms: if is_new { length_ms } else { 0 },
        has_baked: length == bake,
        ..Record::default()
    }
}
