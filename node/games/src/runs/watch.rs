//! Judges a channel's desired version by its runs, for the gate and for the finding.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::{NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::duration::show;
use serde::{Deserialize, Serialize};

use super::comparison::{self, Comparison};
use super::ledger::Ledger;
use super::streak::Streak;
use super::{Counts, Kind, PROGRAMS_MAX, Record, Runs};
use crate::timing::{PLAYED_MS_MIN, QUIET_MAX};

/// The programs in a summary. Those with the most crashes come first.
const SHOWN_MAX: usize = 3;

/// The versions to compare.
pub struct Subject<'a> {
    pub version: Digest,
    /// The rollout's baseline, or else the [last good version](Ledger::last_good).
    pub baseline: Option<Digest>,
    /// The index and the bake time of a rollout's step.
    pub step: Option<(u8, Duration)>,
    /// The canaries that have failed already, and so count only against `--max-failing`.
    pub failed: &'a BTreeSet<NodeId>,
}

/// The assessment of a version's runs. Controllers report it, so that every node can explain it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The counts of the canaries and of the baseline, once a canary's run has ended.
    pub summary: Option<String>,
    /// The reason why the step cannot pass yet.
    pub wait: Option<String>,
    pub passes_at_deadline: bool,
    /// The text of the finding. The caller appends the name of the baseline.
    pub alarm: Option<String>,
    /// The programs whose matches are compared, so that a crashed one needs no replacement.
    pub compared: BTreeSet<String>,
    /// Those of them that crash no more than is normal.
    pub normal: BTreeSet<String>,
    /// Those of them that have had a clean ending within their last three.
    pub finishing: BTreeSet<String>,
    /// The programs whose matches keep crashing on the baseline too.
    pub outages: BTreeSet<String>,
    /// The name and reason of each canary that fails.
    #[serde(skip)]
    pub failures: BTreeMap<NodeId, (String, String)>,
}

#[derive(Debug, Default)]
pub struct Watch {
    pub ledger: Ledger,
    /// The version and the baseline of the last observation, and the number of failed canaries.
    subject: Option<(Digest, Option<Digest>, usize)>,
    step: Option<u8>,
    /// The first reports of hosts since then. Their endings may be old.
    past: Vec<Runs>,
    programs: BTreeMap<String, Program>,
    /// The harm that was confirmed in earlier comparisons, by version and program, latest first.
    harms: Vec<(Digest, String, Comparison)>,
}

#[derive(Debug, Default)]
struct Program {
    kind: Kind,
    /// The totals at the last observation.
    record: Record,
    baseline: Counts,
    /// The most servers that the version has had.
    servers: u64,
    comparison: Comparison,
    streak: Option<Streak>,
    /// The [early exits](Record::early_exits) since any other clean ending, and the time of the last.
    early_exits: Option<(u64, Time)>,
}

impl Watch {
    pub fn record(&mut self, node: NodeId, name: String, runs: Runs, is_ephemeral: bool) {
        if !self.ledger.record(node, name, runs.clone()) && !is_ephemeral {
            self.past.push(runs);
        }
    }

    pub fn observe(&mut self, subject: &Subject<'_>, now: Time) -> Verdict {
        let key = (subject.version, subject.baseline, subject.failed.len());
        let earlier = self.subject.replace(key);
        if let Some((version, ..)) = earlier.filter(|earlier| *earlier != key) {
            for (name, program) in std::mem::take(&mut self.programs) {
                if program.comparison.is_harmful() {
                    self.harms.insert(0, (version, name, program.comparison));
                }
            }
            self.harms.truncate(PROGRAMS_MAX);
        }
        let step = subject.step.map(|(index, _)| index);
        if std::mem::replace(&mut self.step, step) != step {
            // The step has passed, or the operator has promoted it.
            self.programs.values_mut().for_each(Program::end_step);
        }
        let past = std::mem::take(&mut self.past);
        let Some(baseline) = subject.baseline else { return Verdict::default() };
        for (name, record) in self.ledger.totals(subject.version, subject.failed) {
            let reported = past.iter().flat_map(|runs| runs.on(subject.version));
            let reported = reported.filter(|(program, _)| **program == name);
            let mut old = reported.fold(Counts::default(), |sum, (_, record)| sum + record.counts);
            let baseline = self.ledger.baseline(baseline, &name);
            let harm = self.harms.iter().position(|it| it.0 == subject.version && it.1 == name);
            let harm = harm.map(|index| self.harms.remove(index).2);
            let program = self
                .programs
                .entry(name)
                .or_insert_with_key(|name| Program { kind: Kind::of(name), ..Program::default() });
            // A return to the version resumes its finding. An earlier attempt must not fail a step.
            if let Some(harm) = harm.filter(|_| step.is_none()) {
                program.comparison = harm;
            }
            if earlier != Some(key) {
                old = record.counts;
            }
            program.observe(record, old, baseline, step.is_some(), now);
            // The crashes before a rollout's start are those of an earlier attempt, which may have met a deploy.
            let is_same_attempt = earlier.is_none_or(|(version, ..)| version == subject.version);
            if step.is_some() && (is_same_attempt || program.kind == Kind::Match) {
                program.inherit_streak(old, now);
            }
        }
        self.verdict(subject, now)
    }

    fn verdict(&self, subject: &Subject<'_>, now: Time) -> Verdict {
        let mut verdict = Verdict { passes_at_deadline: true, ..Verdict::default() };
        let mut programs = Vec::from_iter(&self.programs);
        programs.sort_by_key(|(_, program)| std::cmp::Reverse(program.record.counts.crashed));
        let mut summaries = Vec::new();
        for (name, program) in programs {
            verdict.alarm =
                verdict.alarm.or_else(|| program.alarm(name, subject.step.is_some(), now));
            let Some((_, bake)) = subject.step else { continue };
            let Program { record: Record { counts, .. }, baseline, .. } = *program;
            let summary = format!(
                "{name}: canaries {} of {} crashed, baseline {} of {}",
                counts.crashed,
                counts.ended(),
                baseline.crashed,
                baseline.ended()
            );
            if program.comparison.is_harmful() {
                let nodes = || {
                    self.ledger
                        .counts(subject.version, name)
                        .filter(|(id, ..)| !subject.failed.contains(id))
                };
                let all = nodes().fold(Counts::default(), |sum, (.., counts)| sum + counts);
                let worst =
                    nodes().filter(|(.., own)| own.crashed > 0 && own.share() >= all.share());
                let reason = format!("{summary} (gate.crashed)");
                verdict
                    .failures
                    .extend(worst.map(|(id, node, _)| (id, (node.to_owned(), reason.clone()))));
            }
            if counts.ended() > 0 && !baseline.depends_on_timing() && summaries.len() < SHOWN_MAX {
                summaries.push(summary);
            }
            if let Some((wait, passes_at_deadline)) = program.wait(name, bake, now) {
                verdict.wait.get_or_insert(wait);
                verdict.passes_at_deadline &= passes_at_deadline;
            }
            program.classify(name, &mut verdict);
        }
        verdict.summary = (!summaries.is_empty()).then(|| summaries.join("; "));
        verdict
    }
}

impl Program {
    /// `old` is the part of the new endings whose times are unknown.
    fn observe(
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
        self.comparison.add_past(old);
        self.comparison.observe(new, baseline, self.servers, now);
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
    fn inherit_streak(&mut self, old: Counts, now: Time) {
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

    fn end_step(&mut self) {
        (self.streak, self.early_exits) = (None, None);
        if !self.comparison.is_harmful() {
            self.comparison.dismiss();
        }
    }

    fn alarm(&self, name: &str, is_in_rollout: bool, now: Time) -> Option<String> {
        let Program { record: Record { counts, .. }, baseline, servers, .. } = *self;
        let is_streak = self
            .streak
            .as_ref()
            .is_some_and(|streak| streak.is_finding(baseline, servers, is_in_rollout, now));
        (is_streak || self.comparison.is_harmful()).then(|| {
            format!(
                "{} of {} runs of {name} have crashed, against {} of {} on version",
                counts.crashed,
                counts.ended(),
                baseline.crashed,
                baseline.ended()
            )
        })
    }

    /// Returns the reason why the step must wait, and whether it may pass at its deadline all the same.
    fn wait(&self, name: &str, bake: Duration, now: Time) -> Option<(String, bool)> {
        let Program { record, baseline, servers, .. } = *self;
        if let Some(wait) = self.wait_for_full_run(name, bake, now) {
            return Some((wait, false));
        }
        if comparison::applies(baseline) {
            let passes = self.comparison.passes_at_deadline(record.proven, servers, bake, now);
            let wait =
                format!("waiting for more runs of {name}, which has crashed more than usual");
            return self.comparison.is_suspect().then_some((wait, passes));
        }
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
        Some((wait, false))
    }

    /// A caught error exits with 0 too. So after such an exit that came early, one run must last as long as usual.
    fn wait_for_full_run(&self, name: &str, bake: Duration, now: Time) -> Option<String> {
        let Record { unclosed_ms, longest_ms, has_baked, .. } = self.record;
        let (shortest_exit_ms, longest_exit_ms) = unclosed_ms?;
        let bake_ms = bake.as_millis() as u64;
        let keeps_exiting =
            self.early_exits.is_some_and(|(count, at)| count >= 2 && now.since(at) < bake);
        match self.baseline.mean_ms() {
            Some(mean_ms) if !self.baseline.is_long_lived() => {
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

    /// Says how far the rule that servers stay up can leave this program to the comparison.
    fn classify(&self, name: &str, verdict: &mut Verdict) {
        let plays =
            self.baseline.played > self.baseline.clean / 2 && !self.baseline.is_long_lived();
        let is_compared = plays && comparison::applies(self.baseline);
        let streak = self.streak.as_ref();
        for (programs, belongs) in [
            (&mut verdict.compared, is_compared),
            (
                &mut verdict.normal,
                is_compared
                    && self.record.counts.share() <= comparison::normal_share(self.baseline),
            ),
            (&mut verdict.finishing, is_compared && streak.is_none_or(|streak| streak.crashed < 3)),
            (
                &mut verdict.outages,
                plays && streak.is_some_and(|streak| streak.is_outage(self.baseline)),
            ),
        ] {
            if belongs {
                programs.insert(name.to_owned());
            }
        }
    }
}
