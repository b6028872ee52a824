//! An agent's record of one channel's requests, by program and by the version that was live at the time.

use std::collections::{BTreeMap, VecDeque};

use cairn_merkle::Digest;

use super::{RequestRecord, Requests};

/// The live version, a baseline and a superseded canary.
const VERSIONS_MAX: usize = 3;
/// Further programs of a version are counted together. It limits the size of a report, as for the counts of runs.
const PROGRAMS_MAX: usize = 16;
const OTHER_PROGRAMS: &str = "other programs";
/// A period ends once it has so many requests and has lasted so long, so that an outage shows in its share.
const PERIOD_REQUESTS: u64 = 50;
const PERIOD_MS: u64 = 5_000;
/// So many periods have at least two minutes, and the 1,000 requests with which a host is compared with itself.
const PERIODS_MAX: usize = 25;

#[derive(Debug, Default)]
struct Program {
    total: RequestRecord,
    /// The last requests, while none has failed or was abandoned. They are kept apart to show that an outage is over.
    good: RequestRecord,
    good_since_ms: u64,
    /// Those before them, the latest first.
    periods: VecDeque<RequestRecord>,
    period_began_ms: u64,
}

#[derive(Debug, Default)]
pub struct RequestLog {
    total: Requests,
    /// The latest first.
    versions: Vec<(Digest, BTreeMap<String, Program>)>,
}

impl RequestLog {
    /// Adds the requests since a service's last report. `now_ms` is on any monotonic clock.
    pub fn add(&mut self, version: Digest, program: &str, new: &RequestRecord, now_ms: u64) {
        self.total += new.counts;
        let known = self.versions.iter().position(|(digest, _)| *digest == version);
        let mut programs = known.map(|index| self.versions.remove(index).1).unwrap_or_default();
        let has_room = programs.len() < PROGRAMS_MAX || programs.contains_key(program);
        let name = if has_room { program } else { OTHER_PROGRAMS };
        programs.entry(name.to_owned()).or_default().add(new, now_ms);
        self.versions.insert(0, (version, programs));
        self.versions.truncate(VERSIONS_MAX);
    }

    /// Returns the requests on all versions.
    #[must_use]
    pub fn total(&self) -> Requests {
        self.total
    }

    /// Returns each program's requests on a recent version.
    #[must_use]
    pub fn programs(&self, version: Digest) -> BTreeMap<String, RequestRecord> {
        self.on(version).map(|(name, program)| (name.clone(), program.total.clone())).collect()
    }

    /// Returns each program's last periods on a recent version, the latest first.
    #[must_use]
    pub fn periods(&self, version: Digest) -> BTreeMap<String, Vec<RequestRecord>> {
        let periods =
            |one: &Program| [&one.good].into_iter().chain(&one.periods).cloned().collect();
        self.on(version).map(|(name, program)| (name.clone(), periods(program))).collect()
    }

    fn on(&self, version: Digest) -> impl Iterator<Item = (&String, &Program)> {
        self.versions.iter().filter(move |(digest, _)| *digest == version).flat_map(|(_, all)| all)
    }
}

impl Program {
    fn add(&mut self, new: &RequestRecord, now_ms: u64) {
        self.total += new;
        self.good += new;
        let is_full = |record: &RequestRecord, since_ms: u64| {
            now_ms.saturating_sub(since_ms) >= PERIOD_MS && record.counts.ended() >= PERIOD_REQUESTS
        };
        let is_good = new.counts.failed == 0 && new.abandoned == 0;
        if is_good && !is_full(&self.good, self.good_since_ms) {
            return;
        }
        let last = std::mem::take(&mut self.good);
        let since_ms = std::mem::replace(&mut self.good_since_ms, now_ms);
        match self.periods.front_mut() {
            Some(period) if !is_good && !is_full(period, self.period_began_ms) => *period += &last,
            _ => {
                self.periods.push_front(last);
                self.periods.truncate(PERIODS_MAX);
                self.period_began_ms = since_ms;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_programs_and_periods_are_bounded_and_no_request_is_lost() {
        let new = RequestRecord::of_counts(Requests { begun: 30, finished: 30, failed: 0 });
        let mut log = RequestLog::default();
        for second in 0..300 {
            (0..20)
                .for_each(|name| log.add(Digest([0; 32]), &name.to_string(), &new, second * 1_000));
        }
        let programs = log.programs(Digest([0; 32]));
        assert_eq!(programs.len(), PROGRAMS_MAX + 1);
        assert_eq!(programs.values().sum::<RequestRecord>().counts, log.total());
        let periods = &log.periods(Digest([0; 32]))["0"];
        assert_eq!((periods.len(), periods[1].counts.ended()), (PERIODS_MAX + 1, 150));
        (1..=3).for_each(|byte| log.add(Digest([byte; 32]), "0", &new, 0));
        assert!(log.programs(Digest([0; 32])).is_empty());
    }
}
