//! Decides whether a version crashes a larger share of one program's runs than its baseline does.
//!
//! # Model
//!
//! Each run crashes independently, with a chance that depends on its version. A deploy ends each run once, while a
//! harmful version keeps crashing new ones. So there are two samples. A share above the [normal one](normal_share)
//! raises a *suspicion*. The endings after that feed Wald's sequential probability ratio test, which compares the
//! normal share with one that is 20 points higher.
//!
//! Three things would mislead that test:
//!
//! - A deploy may begin during a suspicion, or roll slowly over the hosts. So one crash for each server is no
//!   evidence of harm. It restarts the evidence of health instead, and raises the amount that is needed.
//! - Crashed runs end sooner than clean ones. So against the version, each running server counts as a clean run.
//! - An outage crashes runs on every version. If the baseline's share rises too, the suspicion begins again.
//!
//! # Error rates
//!
//! A unit test draws 40 runs on the baseline and ten on four canary servers, and then further runs until the comparison
//! decides. It has no deploy, outage or deadline, and asserts these results of 10,000 trials:
//!
//! | crashes on the baseline | on the version | found harmful |
//! |---|---|--:|
//! | 2% | 2% | 0 |
//! | 10% | 10% | 28 |
//! | 0 | 30% | 9,391 |
//! | 2% | 30% | 8,726 |
//! | 10% | 30% | 2,909 |
//! | 0 | 100% | 10,000 |
//!
//! The rates of the two tests that look only once, [`is_worse`] and [`Baseline::is_exceeded_by`], are not measured.
//!
//! # Callers
//!
//! All are in [`crashes`](crate::judgements::crashes).
//!
//! | item | caller | decides |
//! |---|---|---|
//! | [`Comparison`] | `Program`, once for each symptom | whether a step waits or fails, and the finding |
//! | [`Baseline::is_exceeded_by`] | `Program::excess` | whether a rollback quarantines |
//! | [`is_worse`] | `Ledger::last_good` | the baseline outside rollouts |
//! | [`normal_share`] | `Alarm`, `Watch` | when the finding ends, and which programs' crashes are normal |

use std::time::Duration;

use cairn_gossip::Time;

use super::log_likelihood_ratio;
use crate::facts::runs::{Counts, Symptom};
use crate::timing::{HARM_TTL, OUTAGE_REPORT_SKEW};

/// A smaller baseline says too little. Even ten runs without a crash give a normal share of 9%. The value is a guess.
pub(crate) const BASELINE_MIN: u64 = 10;
/// Some matches crash on any version. Without this floor, one crash would delay a step beside a long, clean baseline.
/// The value is a guess.
const NORMAL_SHARE_MIN: f64 = 0.02;
/// Beyond this, the program does not normally end cleanly. A baseline reaches it if about a quarter of its runs
/// crash. The value is a guess.
const NORMAL_SHARE_MAX: f64 = 0.5;
/// The amount by which a harmful share exceeds the normal one. Less detects milder harm, but needs more runs. The
/// value is a guess, with the error rates above.
const HARM_MARGIN: f64 = 0.2;
/// The odds that confirm harm. They are high because an error quarantines a healthy version. By Wald's bound, the
/// first test errs at most once in so many times at the normal share.
const HARM_ODDS: f64 = 1_000.0;
/// The odds that end a suspicion. They are low because the step waits for them, and further crashes raise a new one.
/// The value is a guess, with the error rates above.
const HEALTH_ODDS: f64 = 10.0;
/// The odds that the baseline's share has risen too. An error only restarts the suspicion, so they are below
/// [`HARM_ODDS`]. The value is a guess.
const OUTAGE_ODDS: f64 = 100.0;
/// Low, because an error only selects another healthy version as the baseline. The value is a guess.
const WORSE_ODDS: f64 = 10.0;
/// Lower than [`HARM_ODDS`], because the sample is tested once, and its step has failed in any case. The value is a
/// guess.
const EXCESS_ODDS: f64 = 20.0;
/// The runs that must speak for the version if its step is to pass at the progress deadline. The value is a guess.
const DEADLINE_RUNS: u64 = 3;
/// The first sample begins again at this size, so that a long, healthy past hides no new harm. At the lowest normal
/// share, it has four crashes. The value is a guess.
const FIRST_SAMPLE_MAX: u64 = 200;

/// The endings on the baseline, as one symptom [selects](Symptom::select) them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Baseline {
    whole: Counts,
    /// The part of it since the version began to run.
    concurrent: Counts,
    /// Whether too many runs were not examined for the symptom, as by older agents. It then shows nothing as normal.
    is_blind: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// The endings since the last suspicion ended.
    first: Counts,
    /// The baseline at the last observation.
    baseline: Option<Counts>,
    suspicion: Option<Suspicion>,
    /// Each further test needs higher odds, so that a long rollout has no more false alarms than a short one.
    tests_count: u32,
}

#[derive(Debug)]
struct Suspicion {
    since: Time,
    last_crash: Time,
    /// The baseline before it.
    baseline: Counts,
    /// The endings after it.
    second: Counts,
    /// The crashes that a deploy may have caused, in the first and in the second sample.
    excused_before: u64,
    excused: u64,
    /// The endings since the last excused crash, and the number of such samples so far.
    recent: Counts,
    attempts: u32,
    /// Once harm is confirmed: the logarithm of the odds that it goes on.
    harm: Option<f64>,
}

impl Baseline {
    pub(crate) fn new(symptom: Symptom, whole: Counts, before: Counts) -> Baseline {
        let concurrent = whole.without(before);
        let lacks_sample = symptom.examined(whole) < whole.ended().min(BASELINE_MIN);
        let may_miss_outage = symptom.examined(concurrent).saturating_mul(2) < concurrent.ended();
        Baseline {
            whole: symptom.select(whole),
            concurrent: symptom.select(concurrent),
            is_blind: lacks_sample || may_miss_outage,
        }
    }

    /// Returns the endings that show what is normal. An earlier deploy inflates only the whole record.
    pub(crate) fn usual(self) -> Counts {
        let Baseline { whole, concurrent, is_blind } = self;
        if is_blind {
            return Counts::default();
        }
        let is_lower = applies(concurrent) && normal_share(concurrent) < normal_share(whole);
        if is_lower { concurrent } else { whole }
    }

    /// Returns whether the crashes in `sample`, less one for each server, are clearly more than the baseline's, also
    /// over the same period.
    pub(crate) fn is_exceeded_by(self, sample: Counts, servers: u64) -> bool {
        let excess = Counts { crashed: sample.crashed.saturating_sub(servers), ..sample };
        let normal = normal_share(self.usual());
        excess.crashed >= 2
            && normal <= NORMAL_SHARE_MAX
            && excess.share() > normal
            && log_odds(excess, excess.share(), normal) >= EXCESS_ODDS.ln()
            && sample.share() > 2.0 * self.concurrent.share()
    }
}

/// Returns the share of crashes up to which a version is like its baseline.
pub(crate) fn normal_share(baseline: Counts) -> f64 {
    (2.0 * (baseline.crashed as f64 + 0.5) / (baseline.ended() as f64 + 1.0)).max(NORMAL_SHARE_MIN)
}

/// Returns whether a baseline shows that the program's runs normally end, and cleanly.
pub(crate) fn applies(baseline: Counts) -> bool {
    baseline.ended() >= BASELINE_MIN
        && normal_share(baseline) <= NORMAL_SHARE_MAX
        && !baseline.is_long_lived()
}

/// Like [`applies`], for the finding. Fewer endings do if all were orderly: the normal share allows for their number.
fn supports_finding(baseline: Counts) -> bool {
    let is_orderly = baseline.ended() > 0 && baseline.ended() == baseline.exits.orderly;
    applies(baseline) || is_orderly && !baseline.is_long_lived()
}

/// Returns whether a finished `sample` has crashed clearly more than `other`, whose runs normally end cleanly.
pub(crate) fn is_worse(sample: Counts, other: Counts) -> bool {
    Symptom::ALL.into_iter().any(|symptom| {
        let other = symptom.select(other);
        supports_finding(other) && evidence(symptom.select(sample), other) >= WORSE_ODDS.ln()
    })
}

/// Returns the logarithm of the odds for harm.
fn evidence(sample: Counts, baseline: Counts) -> f64 {
    let normal = normal_share(baseline).min(NORMAL_SHARE_MAX);
    log_odds(sample, normal + HARM_MARGIN, normal)
}

/// Returns the logarithm of the odds that the share of crashes is `harmful` rather than `normal`.
fn log_odds(sample: Counts, harmful: f64, normal: f64) -> f64 {
    log_likelihood_ratio(sample.crashed, sample.clean, harmful, normal)
}

/// Returns the evidence for these odds in the `nth` test. The errors of all tests add up to under twice the first's.
fn required(odds: f64, nth: u32) -> f64 {
    (odds * f64::from(nth).powi(2)).ln()
}

impl Comparison {
    /// Adds endings whose times are unknown. They can raise a suspicion, but not decide one.
    pub(crate) fn add_past(&mut self, past: Counts) {
        self.first = self.first + past;
    }

    /// Adds the `new` endings on the version, which has so many `servers`.
    pub(crate) fn observe(&mut self, new: Counts, baseline: Baseline, servers: u64, now: Time) {
        let usual = baseline.usual();
        let earlier = self.baseline.replace(baseline.whole).unwrap_or(baseline.whole);
        self.first = self.first + new;
        let is_suspect = supports_finding(usual) && self.first.share() > normal_share(usual);
        let Some(suspicion) = &mut self.suspicion else {
            if is_suspect {
                self.tests_count = self.tests_count.saturating_add(1);
                self.suspicion = Some(Suspicion::new(earlier, new.crashed, now));
            } else if self.first.ended() >= FIRST_SAMPLE_MAX {
                self.first = Counts::default();
            }
            return;
        };
        suspicion.add(new, servers, now);
        let concurrent = baseline.whole.without(suspicion.baseline);
        if let Some(harm) = &mut suspicion.harm {
            *harm = (*harm + evidence(new, usual)).min(HARM_ODDS.ln());
            if *harm <= 0.0 || now.since(suspicion.last_crash) >= HARM_TTL {
                self.dismiss();
            }
        } else if !is_suspect {
            self.suspicion = None;
        } else if evidence(concurrent, suspicion.baseline) >= OUTAGE_ODDS.ln() {
            *suspicion = Suspicion::new(baseline.whole, 0, now);
        } else if -evidence(suspicion.recent, usual) >= required(HEALTH_ODDS, suspicion.attempts) {
            self.dismiss();
        } else if evidence(suspicion.unexcused(servers), usual)
            >= required(HARM_ODDS, self.tests_count)
            && suspicion.second.share() > 2.0 * concurrent.share()
            && now.since(suspicion.since) >= OUTAGE_REPORT_SKEW
        {
            suspicion.harm = Some(HARM_ODDS.ln());
        }
    }

    /// Ends any suspicion, and begins a new first sample.
    pub(crate) fn dismiss(&mut self) {
        if self.suspicion.take().is_some() {
            self.first = Counts::default();
        }
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.suspicion.is_some()
    }

    pub(crate) fn is_harmful(&self) -> bool {
        self.suspicion.as_ref().is_some_and(|suspicion| suspicion.harm.is_some())
    }

    /// Returns whether nothing has crashed after one deploy's worth of runs, and a few have since ended cleanly or
    /// are `proven`. Idle replacements prove nothing.
    pub(crate) fn passes_at_deadline(
        &self,
        proven: u64,
        servers: u64,
        bake: Duration,
        now: Time,
    ) -> bool {
        self.suspicion.as_ref().is_none_or(|suspicion| {
            suspicion.attempts == 1
                && suspicion.second.crashed == suspicion.excused
                && now.since(suspicion.last_crash) >= bake
                && (suspicion.recent.clean.saturating_add(proven) >= DEADLINE_RUNS
                    || proven >= servers)
        })
    }
}

impl Suspicion {
    fn new(baseline: Counts, crashed: u64, now: Time) -> Suspicion {
        Suspicion {
            since: now,
            last_crash: now,
            baseline,
            second: Counts::default(),
            // A lone crash is more likely chance than the start of a deploy.
            excused_before: crashed.saturating_sub(1),
            excused: 0,
            recent: Counts::default(),
            attempts: 1,
            harm: None,
        }
    }

    fn add(&mut self, new: Counts, servers: u64, now: Time) {
        self.second = self.second + new;
        if new.crashed > 0 {
            self.last_crash = now;
        }
        let allowance = servers.saturating_sub(self.excused_before).saturating_sub(self.excused);
        let excused = new.crashed.min(allowance);
        self.excused += excused;
        if excused > 0 && self.recent.crashed == 0 {
            self.attempts = self.attempts.saturating_add((self.recent.clean > 0).into());
            self.recent = Counts { crashed: new.crashed - excused, ..Counts::default() };
        } else {
            self.recent = self.recent + new;
        }
    }

    /// Returns the sample that can show harm.
    fn unexcused(&self, servers: u64) -> Counts {
        let Counts { clean, crashed, .. } = self.second;
        Counts {
            clean: clean.saturating_add(servers),
            crashed: crashed - self.excused,
            ..self.second
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Draws `count` endings, of which each crashes with this chance, from a linear congruential generator.
    fn draw(state: &mut u64, count: u64, percent: u64) -> Counts {
        let mut crashed = 0;
        for _ in 0..count {
            *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            crashed += u64::from((*state >> 33) % 100 < percent);
        }
        Counts { crashed, clean: count - crashed, ..Counts::default() }
    }

    fn is_found_harmful(state: &mut u64, baseline_percent: u64, percent: u64) -> bool {
        const SERVERS: u64 = 4;
        let before = draw(state, 40, baseline_percent);
        let baseline = Baseline::new(Symptom::Crash, before, before);
        let (mut comparison, mut now) = (Comparison::default(), Time::ZERO);
        comparison.observe(draw(state, 10, percent), baseline, SERVERS, now);
        while comparison.is_suspect() && !comparison.is_harmful() {
            now = now.plus(Duration::from_secs(10));
            comparison.observe(draw(state, 1, percent), baseline, SERVERS, now);
        }
        comparison.is_harmful()
    }

    #[test]
    fn the_error_rates_are_as_documented() {
        let found =
            [(2, 2), (10, 10), (0, 30), (2, 30), (10, 30), (0, 100)].map(|(baseline, version)| {
                let mut state = 1;
                (0..10_000).filter(|_| is_found_harmful(&mut state, baseline, version)).count()
            });
        assert_eq!(found, [0, 28, 9_391, 8_726, 2_909, 10_000]);
    }
}
