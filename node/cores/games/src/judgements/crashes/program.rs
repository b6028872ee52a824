//! One program's runs on the desired version, and what they show.

use std::time::Duration;

use cairn_gossip::Time;
use cairn_types::duration::show;

use super::streak::Streak;
use crate::facts::runs::{Counts, Kind, MATCHES_MIN, Record, Symptom};
use crate::statistics::crash_share::{self, BASELINE_MIN, Baseline, Comparison};
use crate::timing::{PLAYED_MS_MIN, QUIET_MAX};

/// In the order of [`Symptom::ALL`].
pub(super) type Comparisons = [Comparison; Symptom::ALL.len()];

#[derive(Debug, Default)]
pub(super) struct Program {
    pub(super) kind: Kind,
    /// The totals at the last observation.
    pub(super) record: Record,
    pub(super) baseline: Counts,
    /// The part of it on the hosts that are now canaries.
    pub(super) own_baseline: Counts,
    /// The baseline at the first observation.
    baseline_before: Counts,
    /// The endings since then, without those of earlier attempts.
    attempt: Counts,
    /// The most servers before a canary failed.
    servers_peak: u64,
    /// The most servers that the version has had.
    pub(super) servers: u64,
    pub(super) comparisons: Comparisons,
    pub(super) streak: Option<Streak>,
    /// The [early exits](Record::early_exits) since any other clean ending, and the time of the last.
    early_exits: Option<(u64, Time)>,
}

impl Program {
    pub(super) fn new(name: &str, baseline: Counts) -> Program {
        Program { kind: Kind::of(name), baseline_before: baseline, ..Program::default() }
    }

    /// Returns what remains of the attempt when a canary fails, and its runs leave the totals.
    pub(super) fn after_failure(&self) -> Program {
        let Program { kind, baseline, baseline_before, attempt, servers, .. } = *self;
        Program {
            kind,
            baseline,
            baseline_before,
            attempt,
            servers_peak: self.servers_peak.max(servers),
            ..Program::default()
        }
    }

    fn baseline_of(&self, symptom: Symptom) -> Baseline {
        Baseline::new(symptom, self.baseline, self.baseline_before)
    }

    fn symptoms(&self, has: fn(&Comparison) -> bool) -> impl Iterator<Item = Symptom> {
        Symptom::ALL.into_iter().filter(move |symptom| has(&self.comparisons[*symptom as usize]))
    }

    /// Returns whether the baseline is large enough for a symptom to hold a step.
    fn is_compared(&self, symptom: Symptom) -> bool {
        // Long-lived servers that only deploys have ended give no further runs to wait for.
        let has_runs =
            self.baseline.clean >= BASELINE_MIN || self.record.counts.ended() > self.servers;
        crash_share::applies(self.baseline_of(symptom).usual())
            && (has_runs || !matches!(symptom, Symptom::ErrorStatus | Symptom::Hang))
    }

    /// `old` is the part of the new endings whose times are unknown.
    pub(super) fn observe(
        &mut self,
        record: Record,
        old: Counts,
        baseline: Counts,
        is_in_rollout: bool,
        now: Time,
    ) {
        let new = record.counts.without(self.record.counts).without(old);
        let earlier = std::mem::replace(&mut self.baseline, baseline);
        let early = record.early_exits.saturating_sub(self.record.early_exits);
        if new.clean > early {
            self.early_exits = None;
        } else if early > 0 {
            self.early_exits =
                Some((self.early_exits.map_or(0, |(count, _)| count).saturating_add(early), now));
        }
        self.record = record;
        self.servers = self.servers.max(record.servers).max(1);
        self.attempt = self.attempt + new;
        for symptom in Symptom::ALL {
            let baseline = self.baseline_of(symptom);
            let comparison = &mut self.comparisons[symptom as usize];
            comparison.add_past(symptom.select(old));
            comparison.observe(symptom.select(new), baseline, self.servers, now);
        }
        let is_declared = self.kind == Kind::Match;
        let has_finished = if is_declared { new.played } else { new.clean } > 0;
        self.streak.take_if(|streak| {
            has_finished || !is_in_rollout && now.since(streak.last_at) >= QUIET_MAX
        });
        // The order of endings that are reported together is unknown.
        let crashed = self.crashes_in(new);
        if crashed > 0 && (is_declared || !has_finished) {
            let streak = self.streak.get_or_insert(Streak::new(self.kind, earlier, now));
            streak.add(crashed, new.failed, now);
        }
    }

    /// Returns the crashes that count towards a streak. A job with an older SDK seems to crash every time.
    fn crashes_in(&self, endings: Counts) -> u64 {
        let ends_cleanly = self.kind == Kind::Match || self.baseline.clean > 0;
        if ends_cleanly { endings.crashed } else { endings.lost }
    }

    /// Crashes of unknown order are a streak if no run has ended cleanly. For a declared match, one may have come last.
    pub(super) fn inherit_streak(&mut self, old: Counts, now: Time) {
        let crashed = match (self.record.counts.clean, self.kind) {
            (0, _) => self.crashes_in(old),
            (_, Kind::Match) => old.crashed.min(1),
            (_, Kind::Undeclared) => 0,
        };
        if crashed > 0 {
            let streak = self.streak.get_or_insert(Streak::new(self.kind, self.baseline, now));
            streak.add(crashed, old.failed, now);
            streak.is_inherited = true;
        }
    }

    pub(super) fn end_step(&mut self) {
        (self.streak, self.early_exits) = (None, None);
        let undecided = self.comparisons.iter_mut().filter(|comparison| !comparison.is_harmful());
        undecided.for_each(Comparison::dismiss);
    }

    /// Returns the symptom that raises the finding.
    pub(super) fn alarm(&self, is_in_rollout: bool, now: Time) -> Option<Symptom> {
        let Program { baseline, servers, .. } = *self;
        self.symptoms(Comparison::is_harmful).next().or_else(|| {
            let has_signals = baseline.depends_on_timing() && self.kind != Kind::Match;
            let symptom = if has_signals { Symptom::ErrorStatus } else { Symptom::Crash };
            self.streak
                .as_ref()?
                .is_finding(baseline, servers, is_in_rollout, now)
                .then_some(symptom)
        })
    }

    /// Returns whether more runs have ended in one way in this attempt than one update of the servers explains.
    pub(super) fn is_short_lived(&self) -> bool {
        self.attempt.clean.max(self.attempt.crashed) > self.servers
    }

    /// Returns whether runs on the version make orderly exits, ten for each crash. That ratio is a guess. It
    /// allows for no deploy: in so few runs, a rolling one looks like a version that crashes some matches.
    pub(super) fn rarely_crashes(&self) -> bool {
        let Counts { crashed, exits, .. } = self.record.counts;
        exits.orderly >= crashed.saturating_mul(10).max(MATCHES_MIN)
    }

    /// Returns the symptom that fails the step.
    pub(super) fn harm(&self) -> Option<Symptom> {
        let mut harms = self.symptoms(Comparison::is_harmful);
        harms.find(|symptom| symptom.select(self.baseline).ended() >= BASELINE_MIN)
    }

    /// Describes the endings of this attempt, if they are clearly worse than the baseline's.
    pub(super) fn excess(&self, name: &str) -> Option<String> {
        let symptom = Symptom::ALL.into_iter().find(|symptom| {
            self.baseline_of(*symptom)
                .is_exceeded_by(symptom.select(self.attempt), self.servers.max(self.servers_peak))
        })?;
        let counts = symptom.select(self.attempt);
        let usual = self.baseline_of(symptom).usual();
        Some(format!(
            "{} of {} runs of {name} {} in this attempt, against {} of {} on the baseline",
            counts.crashed,
            counts.ended(),
            symptom.verb(),
            usual.crashed,
            usual.ended()
        ))
    }

    /// Compares the crashes, and any other symptom that is suspect while those are not.
    pub(super) fn summary(&self, name: &str) -> String {
        let other = self.harm().or_else(|| self.symptoms(Comparison::is_suspect).next());
        let other = other.filter(|symptom| *symptom != Symptom::Crash);
        let parts = [Symptom::Crash].into_iter().chain(other).map(|symptom| {
            let [canaries, baseline] = [self.record.counts, self.baseline].map(|counts| {
                format!("{} of {}", symptom.select(counts).crashed, symptom.examined(counts))
            });
            format!("{canaries} {}, baseline {baseline}", symptom.verb())
        });
        format!("{name}: canaries {}", Vec::from_iter(parts).join(", and "))
    }

    /// Returns each reason why the step must wait, and whether it may pass at its deadline all the same.
    pub(super) fn waits(&self, name: &str, bake: Duration, now: Time) -> Vec<(String, bool)> {
        let Program { record, servers, .. } = *self;
        let suspects = self.symptoms(Comparison::is_suspect);
        let suspects = suspects.filter(|symptom| self.is_compared(*symptom)).map(|symptom| {
            let comparison = &self.comparisons[symptom as usize];
            let passes = comparison.passes_at_deadline(record.proven, servers, bake, now)
                || symptom == Symptom::Unclosed && record.counts.exits.unclosed <= servers;
            let verb = symptom.verb();
            (format!("waiting for more runs of {name}, which has {verb} more than usual"), passes)
        });
        let streak = self.wait_after_streak(name, bake, now);
        let streak = streak.filter(|_| !self.is_compared(Symptom::Crash));
        let others = self.wait_for_full_run(name, bake, now).into_iter().chain(streak);
        others.map(|wait| (wait, false)).chain(suspects).collect()
    }

    fn wait_after_streak(&self, name: &str, bake: Duration, now: Time) -> Option<String> {
        let Program { record, baseline, servers, .. } = *self;
        let streak = self
            .streak
            .as_ref()
            .filter(|streak| streak.usual_share(baseline, servers).is_some())?;
        let is_recent = now.since(streak.last_at) < bake;
        let wait = if streak.needs_proof(baseline, servers) && (is_recent || record.proven == 0) {
            format!(
                "waiting until {name} ends cleanly or evaluates rules for a bake time, after its crash"
            )
        } else if is_recent && streak.crashed.saturating_mul(10) > servers {
            // Among many servers, some always crash.
            format!("waiting for a bake time without a crash of {name}")
        } else {
            return None;
        };
        Some(wait)
    }

    /// A caught error exits with 0 too. So after such an exit that came early, one run must last as long as usual.
    fn wait_for_full_run(&self, name: &str, bake: Duration, now: Time) -> Option<String> {
        let Record { unclosed_ms, longest_ms, has_baked, .. } = self.record;
        let (shortest_exit_ms, longest_exit_ms) = unclosed_ms?;
        let bake_ms = bake.as_millis() as u64;
        let keeps_exiting =
            self.early_exits.is_some_and(|(count, at)| count >= 2 && now.since(at) < bake);
        // A busy host recycles its workers sooner than the rest of the fleet, on any version.
        let is_busier = self.own_baseline.shows_matches()
            && self.own_baseline.mean_ms() < self.baseline.mean_ms();
        let baseline = if is_busier { self.own_baseline } else { self.baseline };
        match baseline.mean_ms() {
            Some(mean_ms) if !baseline.is_long_lived() => {
                let full_ms = mean_ms / 4 * 3;
                let is_full = longest_ms >= full_ms.min(bake_ms) || full_ms >= bake_ms && has_baked;
                let usual = show(Duration::from_millis(mean_ms));
                (shortest_exit_ms < full_ms && !is_full)
                    .then(|| format!("waiting for a full match of {name}: those on the baseline last about {usual}"))
            }
            _ => (longest_exit_ms >= PLAYED_MS_MIN && (longest_ms < bake_ms || keeps_exiting))
                .then(|| format!("{name} has exited with 0, unlike on the baseline: waiting for a replacement to stay up")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crashes_are_rare_only_among_ten_times_as_many_orderly_exits_however_many_servers_run() {
        for (crashed, orderly, expected) in [(0, 2, false), (4, 17, false), (3, 30, true)] {
            let mut program = Program { servers: 6, ..Program::default() };
            program.record.counts.crashed = crashed;
            program.record.counts.exits.orderly = orderly;
            assert_eq!(program.rarely_crashes(), expected, "{crashed} beside {orderly}");
        }
    }
}
