//! The life of the finding `crash_rate`.
//!
//! Raising it takes strong evidence, which one clean run, a new version or a restart of the controller discards.
//! Keeping it takes only that runs still crash more than on the baseline against which it was raised.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use super::Subject;
use super::ledger::Ledger;
use super::program::Program;
use super::streak::Streak;
use crate::facts::runs::{Counts, Symptom};
use crate::statistics::crash_share::normal_share;
use crate::timing::quiet_time;

/// The most that a small baseline adds to the normal share. Without it, a baseline of a few runs would end the
/// finding while many still crash. The value is a guess.
const MARGIN_MAX: f64 = 0.1;

/// A finding that has been raised. A controller stores it with its counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    cause: Cause,
    /// The endings on the baseline, and on the versions that are served in its place. Those with the symptom count
    /// as crashed, and all others that were examined for it as clean.
    usual: Counts,
    counts: Counts,
    /// The mean time between crashes.
    interval: Duration,
    #[serde(skip)]
    period: Option<Period>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Cause {
    program: String,
    symptom: Symptom,
    version: Digest,
    baseline: Digest,
}

/// The latest endings. Each period lasts for the quiet time.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Period {
    versions: Vec<Digest>,
    began: Time,
    counts_before: Counts,
    last_crash: Time,
    follows_normal_period: bool,
}

impl Cause {
    fn select(&self, counts: Counts) -> Counts {
        let crashed = self.symptom.select(counts).crashed;
        let clean = self.symptom.examined(counts).saturating_sub(crashed);
        Counts { crashed, clean, ..Counts::default() }
    }
}

impl Alarm {
    pub(super) fn new(
        name: &str,
        program: &Program,
        symptom: Symptom,
        version: Digest,
        baseline: Digest,
    ) -> Alarm {
        let cause = Cause { program: name.to_owned(), symptom, version, baseline };
        Alarm {
            usual: cause.select(program.baseline),
            counts: cause.select(program.record.counts),
            interval: program.streak.as_ref().map(Streak::interval).unwrap_or_default(),
            period: None,
            cause,
        }
    }

    /// Keeps the timing of an `earlier` alarm with the same cause.
    pub(super) fn continuing(self, earlier: Alarm) -> Alarm {
        if self.cause == earlier.cause { Alarm { usual: self.usual, ..earlier } } else { self }
    }

    /// Returns the version that it compares with.
    pub fn baseline(&self) -> Digest {
        self.cause.baseline
    }

    /// Returns whether it reports hangs.
    pub fn is_about_hangs(&self) -> bool {
        self.cause.symptom == Symptom::Hang
    }

    /// Returns whether its version is still served, or one that may have inherited the fault.
    pub(super) fn concerns(&self, subject: &Subject<'_>) -> bool {
        self.versions(subject).contains(&self.cause.version)
            || subject.baseline == Some(self.cause.baseline)
    }

    fn versions(&self, subject: &Subject<'_>) -> Vec<Digest> {
        let served = subject.step.and(subject.baseline).into_iter().chain([subject.version]);
        served.filter(|version| *version != self.cause.baseline).collect()
    }

    /// Takes the latest counts, and returns whether the crashes go on.
    pub(super) fn follow(&mut self, subject: &Subject<'_>, ledger: &Ledger, now: Time) -> bool {
        let versions = self.versions(subject);
        let records = versions.iter().filter_map(|version| {
            ledger.totals(*version, &BTreeSet::new()).remove(&self.cause.program)
        });
        let counts =
            self.cause.select(records.fold(Counts::default(), |sum, record| sum + record.counts));
        let is_new_set = self.period.take_if(|period| period.versions != versions).is_some();
        if is_new_set {
            self.counts = counts;
        }
        let mut period = self.period.take().unwrap_or(Period {
            versions,
            began: now,
            counts_before: self.counts,
            last_crash: now,
            follows_normal_period: false,
        });
        if counts.crashed > self.counts.crashed {
            let gap = now.since(std::mem::replace(&mut period.last_crash, now));
            self.interval = self.interval / 4 * 3 + gap / 4;
        }
        // A restarted controller learns the counts of its hosts only one by one.
        self.counts = self.counts.combine(counts, u64::max);
        // Among clean runs, crashes come at random: one gap in twenty would exceed the quiet time of a streak.
        let spread = if self.counts.clean > 0 { 3 } else { 1 };
        let quiet = quiet_time(self.interval.saturating_mul(spread));
        if now.since(period.began) >= quiet {
            period.follows_normal_period =
                self.is_normal(self.counts.without(period.counts_before));
            period.began = now;
            period.counts_before = self.counts;
        }
        let period = self.period.insert(period);
        !period.follows_normal_period && now.since(period.last_crash) < quiet
    }

    fn is_normal(&self, counts: Counts) -> bool {
        counts.share() <= normal_share(self.usual).min(2.0 * self.usual.share() + MARGIN_MAX)
    }

    /// Returns the text of the finding. A later version may be the fix, so it has none until it crashes too.
    pub(super) fn text(&self, subject: &Subject<'_>) -> Option<String> {
        let Alarm { cause, usual, counts, .. } = self;
        let is_inherited = counts.crashed >= 2 && !self.is_normal(*counts);
        (is_inherited || self.versions(subject).contains(&cause.version)).then(|| {
            let comparison = match usual.ended() {
                0 => "and no run had ended".to_owned(),
                ended => format!("against {} of {ended}", usual.crashed),
            };
            let (crashed, ended, verb) = (counts.crashed, counts.ended(), cause.symptom.verb());
            format!(
                "{crashed} of {ended} runs of {} have {verb}, {comparison} on version",
                cause.program
            )
        })
    }
}
