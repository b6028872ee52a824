//! The comparison of one symptom of one program: whether it has risen on the canaries, and whether that is harm.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{NodeId, Time};
use cairn_types::duration::show;
use cairn_types::requests::RequestRecord;

use super::RequestLimits;
use super::normal::ProgramNormal;
use super::symptom::Symptom;
use crate::statistics::request_share::{Sample, exceeds, has_recovered, upper_share};
use crate::timing::{OUTAGE_REPORT_SKEW, RECOVERY_WAIT_MAX};

/// The brief rises that a step forgives each canary, such as a cold cache and a restart. The value is a guess.
const FORGIVEN_MAX: u32 = 2;

/// Requests on canaries, and how many of them may normally have the symptom.
#[derive(Clone, Copy, Debug, Default)]
struct Observed {
    sample: Sample,
    expected: f64,
}

impl Observed {
    fn normal(self) -> f64 {
        self.expected / self.sample.total.max(1) as f64
    }

    fn excess(self) -> f64 {
        self.sample.share() - self.normal()
    }

    fn exceeds(self, allowed: f64) -> bool {
        exceeds(self.sample, self.normal() + allowed)
    }

    /// Returns whether its share is nearer to that of a rise than to its limit.
    fn has_risen_to(self, share: f64, allowed: f64) -> bool {
        self.sample.share() >= share.midpoint(self.normal() + allowed)
    }

    fn add(&mut self, other: Observed) {
        self.sample += other.sample;
        self.expected += other.expected;
    }
}

/// The requests of one period.
#[derive(Clone, Debug, Default)]
struct Period {
    canaries: BTreeMap<NodeId, Observed>,
    baseline: Sample,
}

impl Period {
    fn canary(&self) -> Observed {
        let mut sum = Observed::default();
        self.canaries.values().for_each(|own| sum.add(*own));
        sum
    }

    /// Returns the canaries that were clearly above their limit. If none was on its own, they were so together.
    fn risen(&self, allowed: f64) -> impl Iterator<Item = &NodeId> {
        let has_clear = self.canaries.values().any(|own| own.exceeds(allowed));
        let risen = self.canaries.iter().filter(move |(_, own)| !has_clear || own.exceeds(allowed));
        risen.map(|(node, _)| node)
    }

    /// Returns whether the baseline's hosts have had at least half of this share.
    fn is_shared(&self, share: f64) -> bool {
        self.baseline.share() >= share / 2.0
    }

    /// Returns whether the baseline's hosts have served, and clearly better than the canaries. Canaries that were
    /// worse than their `program` on the baseline too may stay so.
    fn blames_canaries(&self, program: f64, allowed: f64) -> bool {
        let canary = self.canary();
        let handicap = (canary.normal() - program).max(0.0);
        upper_share(self.baseline)
            .is_some_and(|baseline| exceeds(canary.sample, baseline + handicap + allowed))
    }
}

#[derive(Debug)]
struct Rise {
    /// The canaries' share when it was last confirmed.
    share: f64,
    confirmed_at: Time,
    /// The canaries whose last requests had it. Hosts report at different times, so another's good requests alone
    /// would split one rise into many.
    affected: BTreeSet<NodeId>,
    /// The time since which the baseline has not had it, and the requests since then.
    since: Time,
    period: Period,
    /// The step's requests on the baseline as it began.
    baseline_before: u64,
    /// Whether the baseline has had it at any time.
    is_shared: bool,
    harm: Option<Harm>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    /// It has lasted half a bake time.
    Lasting,
    /// It is one of a series, and `period` is the whole step.
    Waves,
}

#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) symptom: Symptom,
    /// It does not change during a rise: an outage must not become normal by lasting.
    normal: Option<ProgramNormal>,
    /// The requests since the last conclusion, and in the step.
    recent: Period,
    step: Period,
    /// Each canary's rises that have ended in the step, without those that the baseline shared. A rolling restart
    /// gives every canary one.
    ended_counts: BTreeMap<NodeId, u32>,
    rise: Option<Rise>,
}

impl Comparison {
    pub(super) fn new(symptom: Symptom) -> Comparison {
        Comparison {
            symptom,
            normal: None,
            recent: Period::default(),
            step: Period::default(),
            ended_counts: BTreeMap::new(),
            rise: None,
        }
    }

    pub(super) fn begin_step(&mut self) {
        (self.step, self.ended_counts) = Default::default();
    }

    pub(super) fn has_normal(&self) -> bool {
        self.normal.is_some()
    }

    /// Takes the first record of the baseline, which may explain the failures so far.
    pub(super) fn learn(&mut self, normal: ProgramNormal, allowed: f64) {
        if self.normal.is_none() {
            self.normal = Some(normal);
            self.rise.take_if(|rise| rise.share <= normal.normal.share + allowed);
            (self.recent, self.step) = Default::default();
        }
    }

    /// Takes a later record of the baseline.
    pub(super) fn follow(&mut self, normal: ProgramNormal) {
        if self.rise.is_none() {
            self.normal = Some(normal);
        }
    }

    /// Adds a host's new requests on both versions. `recent` are its own [earlier ones](crate::recent_requests).
    pub(super) fn add(
        &mut self,
        node: NodeId,
        canary: &RequestRecord,
        baseline: &RequestRecord,
        recent: &RequestRecord,
        limits: RequestLimits,
    ) {
        // Without a record, no failure is normal. Any service has slow requests and impatient clients.
        let unknown = (self.symptom == Symptom::Failed).then(ProgramNormal::default);
        let Some(program) = self.normal.or(unknown) else { return };
        let normal = program.on_host(self.symptom, recent, limits);
        let [sample, baseline] =
            [canary, baseline].map(|new| self.symptom.sample(new, normal.slow_from));
        for period in [&mut self.recent, &mut self.step] {
            period.baseline += baseline;
            if sample.total > 0 {
                let expected = normal.share * sample.total as f64;
                period.canaries.entry(node).or_default().add(Observed { sample, expected });
            }
        }
    }

    /// Leaves out the canaries that have failed, and so count against `--max-failing`.
    pub(super) fn forget(&mut self, has_failed: &impl Fn(&NodeId) -> bool) {
        self.recent.canaries.retain(|node, _| !has_failed(node));
        self.step.canaries.retain(|node, _| !has_failed(node));
        self.rise
            .take_if(|rise| rise.harm.is_some() && rise.period.canaries.keys().any(has_failed));
    }

    /// Ends a rise that no further request can decide.
    pub(super) fn dismiss(&mut self) {
        if self.rise.take_if(|rise| rise.harm.is_none()).is_some() {
            self.recent = Period::default();
        }
    }

    pub(super) fn judge(&mut self, limits: RequestLimits, now: Time) {
        if self.recent.canary().exceeds(limits.allowed) {
            self.confirm(limits, now);
        } else {
            self.look_for_end(limits, now);
        }
        self.judge_waves(limits.allowed, now);
    }

    fn program_share(&self) -> f64 {
        self.normal.unwrap_or_default().normal.share
    }

    /// Begins or continues a rise with the recent requests.
    fn confirm(&mut self, RequestLimits { allowed, bake, .. }: RequestLimits, now: Time) {
        let (program, is_new) = (self.program_share(), self.rise.is_none());
        let recent = std::mem::take(&mut self.recent);
        let share = recent.canary().sample.share();
        let rise = self.rise.get_or_insert_with(|| Rise {
            share,
            confirmed_at: now,
            affected: BTreeSet::new(),
            since: now,
            period: Period::default(),
            baseline_before: self.step.baseline.total,
            is_shared: false,
            harm: None,
        });
        (rise.share, rise.confirmed_at) = (share, now);
        for (node, own) in &recent.canaries {
            match own.has_risen_to(share, allowed) {
                true => rise.affected.insert(*node),
                false => rise.affected.remove(node),
            };
        }
        if rise.harm.is_some() {
            return;
        }
        if recent.is_shared(share) {
            (rise.since, rise.period, rise.is_shared) = (now, Period::default(), true);
            return;
        }
        // The baseline's requests in the first period may be older than the rise.
        if !is_new {
            rise.period.baseline += recent.baseline;
        }
        for (node, own) in recent.canaries {
            rise.period.canaries.entry(node).or_default().add(own);
        }
        let is_lasting = now.since(rise.since) >= bake / 2 && recent.baseline.total > 0;
        if is_lasting && rise.period.blames_canaries(program, allowed) {
            rise.harm = Some(Harm::Lasting);
        }
    }

    fn look_for_end(&mut self, RequestLimits { allowed, bake, .. }: RequestLimits, now: Time) {
        let canary = self.recent.canary();
        let limit = canary.normal() + allowed;
        if let Some(rise) = &mut self.rise {
            // The baseline's reports may come later than the canaries'.
            rise.is_shared |= self.recent.is_shared(rise.share);
            // A canary may have left, or lost its traffic.
            let is_awaited = now.since(rise.confirmed_at) < RECOVERY_WAIT_MAX.min(bake / 2);
            rise.affected.retain(|node| {
                let own = self.recent.canaries.get(node);
                is_awaited && own.is_none_or(|own| own.has_risen_to(rise.share, allowed))
            });
        }
        let has_waves = self.has_waves(allowed);
        // The limit is above the rise if the traffic has moved to canaries on which that is normal.
        let is_over = |rise: &mut Rise| {
            rise.harm.is_none()
                && rise.affected.is_empty()
                && !has_waves
                && (has_recovered(canary.sample, limit, rise.share)
                    || canary.sample.total > 0 && limit >= rise.share)
        };
        if let Some(ended) = self.rise.take_if(is_over).filter(|ended| !ended.is_shared) {
            for node in ended.period.risen(allowed) {
                *self.ended_counts.entry(*node).or_default() += 1;
            }
        }
        // Healthy traffic must not dilute later failures.
        if self.rise.is_none() && canary.sample.share() <= limit {
            self.recent = Period::default();
        }
    }

    /// Returns whether the rise is one too many, and the whole step is above the limit. It then counts as lasting.
    fn has_waves(&self, allowed: f64) -> bool {
        let is_repeated = |node| self.ended_counts.get(node) >= Some(&FORGIVEN_MAX);
        let own = self.rise.as_ref().filter(|rise| !rise.is_shared);
        if !own.is_some_and(|rise| rise.period.risen(allowed).any(is_repeated)) {
            return false;
        }
        let step = self.step.canary();
        let normal = step.normal().max(self.normal.unwrap_or_default().long_run);
        exceeds(step.sample, normal + allowed) && !self.step.is_shared(step.sample.share())
    }

    fn judge_waves(&mut self, allowed: f64, now: Time) {
        let is_blamed =
            self.has_waves(allowed) && self.step.blames_canaries(self.program_share(), allowed);
        let Some(rise) = self.rise.as_mut().filter(|rise| is_blamed && rise.harm.is_none()) else {
            return;
        };
        // It may be the start of an outage, which the baseline's hosts have yet to report.
        if now.since(rise.since) >= OUTAGE_REPORT_SKEW
            && self.step.baseline.total > rise.baseline_before
        {
            (rise.harm, rise.period) = (Some(Harm::Waves), self.step.clone());
        }
    }

    /// Returns the reason why the step is held.
    pub(super) fn hold(&self) -> Option<&'static str> {
        self.rise.as_ref().map(|_| match self.symptom {
            Symptom::Failed => "requests fail more often than is normal",
            Symptom::Abandoned => "clients leave without a response more often than is normal",
            Symptom::Slow => "requests are slow more often than is normal",
        })
    }

    /// Returns the canaries that a harmful rise fails, each with the evidence.
    pub(super) fn failures(&self, allowed: f64, now: Time) -> Vec<(NodeId, String)> {
        let Some(Rise { period, since, harm: Some(harm), .. }) = &self.rise else {
            return Vec::new();
        };
        let baseline_excess = (period.baseline.share() - self.program_share()).max(0.0);
        let least =
            baseline_excess.midpoint(period.canary().excess()).min(period.canary().excess());
        let worst = || period.canaries.iter().filter(|(_, own)| own.excess() >= least);
        // A quiet canary's stray failure is no evidence beside a canary that clearly fails.
        let has_clear = worst().any(|(_, own)| own.exceeds(allowed));
        let verb = match self.symptom {
            Symptom::Failed => "failed",
            Symptom::Abandoned => "were abandoned by their clients",
            Symptom::Slow => "were slow",
        };
        let time = match harm {
            Harm::Lasting => show(now.since(*since)),
            Harm::Waves => format!("{} waves", self.ended_counts.values().max().unwrap_or(&0) + 1),
        };
        let describe = |Sample { bad, total }| format!("{bad} of {total}");
        let failed =
            worst().filter(|(_, own)| !has_clear || own.exceeds(allowed)).map(|(node, own)| {
                let (own, baseline) = (describe(own.sample), describe(period.baseline));
                (
                    *node,
                    format!("{own} requests {verb} in {time}, against {baseline} on the baseline"),
                )
            });
        failed.collect()
    }
}
