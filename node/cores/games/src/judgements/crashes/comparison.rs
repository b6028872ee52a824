//! Decides whether a version crashes a larger share of one program's runs than its baseline does.
//!
//! A deploy ends each run once, while a harmful version keeps crashing new ones. So there are two samples. A share
//! above the normal one raises a *suspicion*. The endings after that feed Wald's sequential probability ratio
//! test, which compares the normal share with one that is 20 points higher.
//!
//! Three things would mislead that test:
//!
//! - A deploy may begin during a suspicion, or roll slowly over the hosts. So one crash for each server is no
//!   evidence of harm. It restarts the evidence of health instead, and raises the amount that is needed.
//! - Crashed runs end sooner than clean ones. So against the version, each running server counts as a clean run.
//! - An outage crashes runs on every version. If the baseline's share rises too, the suspicion begins again.

use std::time::Duration;

use cairn_gossip::Time;

use crate::facts::runs::{Counts, Symptom};
use crate::timing::{HARM_TTL, OUTAGE_REPORT_SKEW};

/// A smaller baseline says too little.
pub(super) const BASELINE_MIN: u64 = 10;
const NORMAL_SHARE_MIN: f64 = 0.02;
/// Beyond this, the program does not normally end cleanly.
const NORMAL_SHARE_MAX: f64 = 0.5;
const HARM_MARGIN: f64 = 0.2;
const HARM_ODDS: f64 = 1_000.0;
const HEALTH_ODDS: f64 = 10.0;
const OUTAGE_ODDS: f64 = 100.0;
/// Low, because an error only selects another healthy version as the baseline.
const WORSE_ODDS: f64 = 10.0;
/// Lower than [`HARM_ODDS`], because the sample is tested once, and its step has failed in any case.
const EXCESS_ODDS: f64 = 20.0;
/// The runs that must speak for the version if its step is to pass at the progress deadline.
const DEADLINE_RUNS: u64 = 3;
/// The first sample begins again at this size, so that a long, healthy past hides no new harm.
const FIRST_SAMPLE_MAX: u64 = 200;

/// The endings on the baseline, as one symptom [selects](Symptom::select) them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Baseline {
    whole: Counts,
    /// The part of it since the version began to run.
    concurrent: Counts,
}

#[derive(Debug, Default)]
pub(super) struct Comparison {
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
    pub(super) fn new(symptom: Symptom, whole: Counts, before: Counts) -> Baseline {
        Baseline { whole: symptom.select(whole), concurrent: symptom.select(whole.without(before)) }
    }

    /// Returns the endings that show what is normal. An earlier deploy inflates only the whole record.
    pub(super) fn usual(self) -> Counts {
        let Baseline { whole, concurrent } = self;
        let is_lower = applies(concurrent) && normal_share(concurrent) < normal_share(whole);
        if is_lower { concurrent } else { whole }
    }

    /// Returns whether the crashes in `sample`, less one for each server, are clearly more than the baseline's, also
    /// over the same period.
    pub(super) fn is_exceeded_by(self, sample: Counts, servers: u64) -> bool {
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
pub(super) fn normal_share(baseline: Counts) -> f64 {
    (2.0 * (baseline.crashed as f64 + 0.5) / (baseline.ended() as f64 + 1.0)).max(NORMAL_SHARE_MIN)
}

/// Returns whether a baseline shows that the program's runs normally end, and cleanly.
pub(super) fn applies(baseline: Counts) -> bool {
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
pub(super) fn is_worse(sample: Counts, other: Counts) -> bool {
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
    let term = |count: u64, ratio: f64| if count == 0 { 0.0 } else { count as f64 * ratio.ln() };
    term(sample.crashed, harmful / normal) + term(sample.clean, (1.0 - harmful) / (1.0 - normal))
}

/// Returns the evidence for these odds in the `nth` test. The errors of all tests add up to under twice the first's.
fn required(odds: f64, nth: u32) -> f64 {
    (odds * f64::from(nth).powi(2)).ln()
}

impl Comparison {
    /// Adds endings whose times are unknown. They can raise a suspicion, but not decide one.
    pub(super) fn add_past(&mut self, past: Counts) {
        self.first = self.first + past;
    }

    /// Adds the `new` endings on the version, which has so many `servers`.
    pub(super) fn observe(&mut self, new: Counts, baseline: Baseline, servers: u64, now: Time) {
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
    pub(super) fn dismiss(&mut self) {
        if self.suspicion.take().is_some() {
            self.first = Counts::default();
        }
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.suspicion.is_some()
    }

    pub(super) fn is_harmful(&self) -> bool {
        self.suspicion.as_ref().is_some_and(|suspicion| suspicion.harm.is_some())
    }

    /// Returns whether nothing has crashed after one deploy's worth of runs, and a few have since ended cleanly or
    /// are `proven`. Idle replacements prove nothing.
    pub(super) fn passes_at_deadline(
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
