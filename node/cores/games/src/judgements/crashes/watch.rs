//! Judges a channel's desired version by its runs, for the gate and for the finding.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::channels::NO_MATCH_PLAYED;
use serde::{Deserialize, Serialize};

use super::Subject;
use super::alarm::Alarm;
use super::ledger::Ledger;
use super::program::{Comparisons, Program};
use crate::facts::runs::{Counts, Kind, PROGRAMS_MAX, Runs};
use crate::statistics::crash_share::{self, Comparison};

/// The programs in a summary. Those with the most crashes come first. The value is a guess at what fits a line of
/// status.
const SHOWN_MAX: usize = 3;

/// The assessment of a version's runs. Controllers report it, so that every node can explain it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verdict {
    /// The counts of the canaries and of the baseline, once a canary's run has ended, or that no match was played.
    pub summary: Option<String>,
    /// The reason why the step cannot pass yet.
    pub wait: Option<String>,
    pub passes_at_deadline: bool,
    /// The text of the finding. The caller appends the name of the [baseline](Alarm::baseline).
    pub alarm: Option<String>,
    /// The programs whose matches are compared, so that a crashed one needs no replacement.
    pub compared: BTreeSet<String>,
    /// Those of them that crash no more than is normal.
    pub normal: BTreeSet<String>,
    /// The programs that have had a clean ending within their last three. Without a baseline to compare with, their
    /// own runs must show that crashes are rare.
    pub finishing: BTreeSet<String>,
    /// The programs whose matches keep crashing on the baseline too.
    pub outages: BTreeSet<String>,
    /// The programs of which more runs have ended on the canaries than one update of their servers explains.
    #[serde(skip)]
    pub short_lived: BTreeSet<String>,
    /// The name and reason of each canary that fails.
    #[serde(skip)]
    pub failures: BTreeMap<NodeId, (String, String)>,
    /// The counts for which any rollback quarantines the version, although they have not failed the step.
    #[serde(skip)]
    pub excess: Option<String>,
}

#[derive(Debug, Default)]
pub struct Watch {
    pub ledger: Ledger,
    pub alarm: Option<Alarm>,
    /// The version and the baseline of the last observation, and the number of failed canaries.
    subject: Option<(Digest, Option<Digest>, usize)>,
    step: Option<u8>,
    /// The first reports of hosts since then. Their endings may be old.
    past: Vec<Runs>,
    programs: BTreeMap<String, Program>,
    /// The harm that was confirmed in earlier comparisons, by version and program, latest first.
    harms: Vec<(Digest, String, Comparisons)>,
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
        if let Some((version, baseline, _)) = earlier.filter(|earlier| *earlier != key) {
            for (name, program) in std::mem::take(&mut self.programs) {
                if version == subject.version
                    && baseline == subject.baseline
                    && subject.step.is_some()
                {
                    self.programs.insert(name.clone(), program.after_failure());
                }
                if program.comparisons.iter().any(Comparison::is_harmful) {
                    self.harms.insert(0, (version, name, program.comparisons));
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
        self.alarm.take_if(|alarm| !alarm.concerns(subject));
        let Some(baseline) = subject.baseline else { return Verdict::default() };
        for (name, mut record) in self.ledger.totals(subject.version, subject.failed) {
            record.counts = record.counts.without(self.ledger.hangs_of_slow_hosts(
                subject.version,
                baseline,
                &name,
            ));
            let reported = past.iter().flat_map(|runs| runs.on(subject.version));
            let reported = reported.filter(|(program, _)| **program == name);
            let mut old = reported.fold(Counts::default(), |sum, (_, record)| sum + record.counts);
            let own_baseline = self.ledger.baseline_of_canaries(subject.version, baseline, &name);
            let baseline = self.ledger.baseline(baseline, &name);
            let harm = self.harms.iter().position(|it| it.0 == subject.version && it.1 == name);
            let harm = harm.map(|index| self.harms.remove(index).2);
            let program =
                self.programs.entry(name).or_insert_with_key(|name| Program::new(name, baseline));
            program.own_baseline = own_baseline;
            // A return to the version resumes its finding. An earlier attempt must not fail a step.
            if let Some(harm) = harm.filter(|_| step.is_none()) {
                program.comparisons = harm;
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
        Verdict { alarm: self.update_alarm(subject, baseline, now), ..self.verdict(subject, now) }
    }

    fn most_crashes_first(&self) -> Vec<(&String, &Program)> {
        let mut programs = Vec::from_iter(&self.programs);
        programs.sort_by_key(|(_, program)| std::cmp::Reverse(program.record.counts.crashed));
        programs
    }

    /// Raises, continues or ends the finding, and returns its text.
    fn update_alarm(
        &mut self,
        subject: &Subject<'_>,
        baseline: Digest,
        now: Time,
    ) -> Option<String> {
        let raised = self.most_crashes_first().into_iter().find_map(|(name, program)| {
            let symptom = program.alarm(subject.step.is_some(), now)?;
            Some(Alarm::new(name, program, symptom, subject.version, baseline))
        });
        let is_raised = raised.is_some();
        let mut alarm = match (raised, self.alarm.take()) {
            (Some(raised), Some(known)) => raised.continuing(known),
            (raised, known) => raised.or(known)?,
        };
        let goes_on = alarm.follow(subject, &self.ledger, now);
        self.alarm = (is_raised || goes_on).then_some(alarm);
        self.alarm.as_ref()?.text(subject)
    }

    fn verdict(&self, subject: &Subject<'_>, now: Time) -> Verdict {
        let mut verdict = Verdict { passes_at_deadline: true, ..Verdict::default() };
        let Some((_, bake)) = subject.step else { return verdict };
        let mut summaries = Vec::new();
        for (name, program) in self.most_crashes_first() {
            let summary = program.summary(name);
            if let Some(symptom) = program.harm() {
                let nodes = || {
                    let all = self.ledger.counts(subject.version, name);
                    let passing = all.filter(|(id, ..)| !subject.failed.contains(id));
                    passing.map(|(id, node, counts)| (id, node, symptom.select(counts)))
                };
                let all = nodes().fold(Counts::default(), |sum, (.., counts)| sum + counts);
                let worst =
                    nodes().filter(|(.., own)| own.crashed > 0 && own.share() >= all.share());
                let reason = format!("{summary} (gate.crashed)");
                verdict
                    .failures
                    .extend(worst.map(|(id, node, _)| (id, (node.to_owned(), reason.clone()))));
            }
            let has_ended = program.record.counts.ended() > 0;
            if has_ended && !program.baseline.depends_on_timing() && summaries.len() < SHOWN_MAX {
                summaries.push(summary);
            }
            for (wait, passes_at_deadline) in program.waits(name, bake, now) {
                verdict.wait.get_or_insert(wait);
                verdict.passes_at_deadline &= passes_at_deadline;
            }
            verdict.excess = verdict.excess.or_else(|| program.excess(name));
            classify(program, name, &mut verdict);
        }
        summaries.extend(self.lacks_matches().then(|| NO_MATCH_PLAYED.to_owned()));
        verdict.summary = (!summaries.is_empty()).then(|| summaries.join("; "));
        verdict
    }

    /// Returns whether the channel has matches, and none has tried the version. The baseline may have had none
    /// either, so for a program that does not run, all versions show whether it plays them.
    fn lacks_matches(&self) -> bool {
        let mut matches = self.ledger.all_counts();
        let has_declared = matches.keys().any(|name| Kind::of(name) == Kind::Match);
        matches.retain(|name, counts| {
            let is_routine = match self.programs.get(*name) {
                // Two deploys make no server a match, and nor does a crash loop on another version.
                Some(Program { baseline, servers, .. }) => {
                    baseline.shows_matches() && baseline.played > servers.saturating_mul(2)
                }
                None => counts.shows_matches() || counts.depends_on_timing(),
            };
            if has_declared { Kind::of(name) == Kind::Match } else { is_routine }
        });
        let mut records = matches.keys().filter_map(|name| Some(self.programs.get(*name)?.record));
        !matches.is_empty()
            && records.all(|record| record.counts.ended() == 0 && record.proven == 0)
    }
}

/// Says how far the rule that servers stay up can leave a program to the comparison.
fn classify(program: &Program, name: &str, verdict: &mut Verdict) {
    let plays =
        program.baseline.played > program.baseline.clean / 2 && !program.baseline.is_long_lived();
    let is_compared = plays && crash_share::applies(program.baseline);
    let streak = program.streak.as_ref();
    let is_finishing =
        (is_compared || program.rarely_crashes()) && streak.is_none_or(|streak| streak.crashed < 3);
    for (programs, belongs) in [
        (&mut verdict.compared, is_compared),
        (&mut verdict.short_lived, program.is_short_lived()),
        (
            &mut verdict.normal,
            is_compared
                && program.record.counts.share() <= crash_share::normal_share(program.baseline),
        ),
        (&mut verdict.finishing, is_finishing),
        (
            &mut verdict.outages,
            plays && streak.is_some_and(|streak| streak.is_outage(program.baseline)),
        ),
    ] {
        if belongs {
            programs.insert(name.to_owned());
        }
    }
}
