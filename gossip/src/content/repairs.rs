//! Follows each difference that a comparison finds, until it is repaired or has outlasted its repairs.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::{Difference, Digest};

use crate::interface::effects::Effects;
use crate::interface::output::Output;
use crate::interface::repair::{Repair, RepairOutcome};
use crate::timing::{AGE_STEP_MAX, COMPARISON_TTL, REPAIR_REPORT_INTERVAL};
use crate::types::id::Peer;
use crate::types::time::Time;

/// Maximum number of differing records that are followed per peer.
pub(crate) const FOLLOWED_MAX: usize = 64;

#[derive(Debug)]
struct Open {
    /// This node's and the peer's, at the last comparison.
    roots: (Digest, Digest),
    /// Each differing record, and the time for which it has differed.
    differences: Vec<(Difference, Duration)>,
    compared_at: Time,
}

#[derive(Debug, Default)]
pub(crate) struct Repairs {
    open: BTreeMap<Peer, Open>,
    next_report: Time,
    omitted_count: u64,
}

impl Repairs {
    /// Records a complete comparison with a peer. A record for which `is_in_transit` does not age.
    pub(crate) fn on_compared(
        &mut self,
        peer: Peer,
        roots: (Digest, Digest),
        found: &[Difference],
        is_in_transit: impl Fn(&Digest) -> bool,
        fx: &mut Effects<'_>,
    ) {
        let (before, limit) = (self.open.remove(&peer), fx.config.anti_entropy.diverged_after);
        let age = |new: &Difference| {
            let before = before.as_ref()?;
            // If both sides have changed, the record is on its way again.
            let (_, age) = before.differences.iter().find(|(old, _)| {
                old.key == new.key && (old.local == new.local || old.remote == new.remote)
            })?;
            let step = fx.now.since(before.compared_at).min(AGE_STEP_MAX);
            Some(if is_in_transit(&new.key) { Duration::ZERO } else { *age + step })
        };
        let has_lasted = found.iter().any(|one| age(one).is_some());
        let differences = found.iter().map(|one| (*one, age(one).unwrap_or_default())).collect();
        let open = Open { roots, differences, compared_at: fx.now };
        let known = before.as_ref().map(|before| before.keys(limit)).unwrap_or_default();
        if let Some(before) = before.filter(|_| !has_lasted) {
            self.report(peer, &before, RepairOutcome::Repaired, fx);
        }
        if open.keys(limit).iter().any(|key| !known.contains(key)) {
            self.report(peer, &open, RepairOutcome::Diverged, fx);
        }
        self.open.extend((!found.is_empty()).then_some((peer, open)));
    }

    /// Ends the repairs with peers that are no longer compared.
    pub(crate) fn expire(&mut self, fx: &mut Effects<'_>) {
        let has_ended =
            |_: &Peer, open: &mut Open| fx.now.since(open.compared_at) >= COMPARISON_TTL;
        for (peer, open) in self.open.extract_if(.., has_ended).collect::<Vec<_>>() {
            self.report(peer, &open, RepairOutcome::Interrupted, fx);
        }
    }

    /// Returns the peers with differences that have lasted for `limit`, and their trie keys.
    pub(crate) fn diverged(&self, limit: Duration) -> impl Iterator<Item = (Peer, Vec<Digest>)> {
        let all = self.open.iter().map(move |(peer, open)| (*peer, open.keys(limit)));
        all.filter(|(_, keys)| !keys.is_empty())
    }

    fn report(&mut self, peer: Peer, open: &Open, outcome: RepairOutcome, fx: &mut Effects<'_>) {
        let lasting = open.keys(fx.config.anti_entropy.diverged_after);
        if fx.now < self.next_report && lasting.is_empty() {
            self.omitted_count += 1;
            return;
        }
        self.next_report = fx.now.plus(REPAIR_REPORT_INTERVAL);
        fx.out.push(Output::Repair(Box::new(Repair {
            peer,
            own_root: open.roots.0,
            peer_root: open.roots.1,
            keys: if lasting.is_empty() { open.keys(Duration::ZERO) } else { lasting },
            open_for: open.differences.iter().map(|(_, age)| *age).max().unwrap_or_default(),
            outcome,
            omitted_count: std::mem::take(&mut self.omitted_count),
        })));
    }
}

impl Open {
    fn keys(&self, age_min: Duration) -> Vec<Digest> {
        let all = self.differences.iter().filter(|(_, age)| *age >= age_min);
        all.map(|(one, _)| one.key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::RepairOutcome::{Diverged, Interrupted, Repaired};
    use super::*;
    use crate::interface::effects::TestEnv;
    use crate::types::id::NodeId;

    /// The remote value of a record that is being fetched.
    const DOWNLOAD: u8 = 255;
    const LIMIT: Duration = Duration::from_secs(30);
    const PEER: Peer = Peer { node: NodeId([1; 16]), boot: 1 };

    /// Compares at each step's time in milliseconds, and finds its local and remote value of one record.
    fn run(steps: impl IntoIterator<Item = (u64, u8, u8)>) -> (Repairs, Vec<(RepairOutcome, u64)>) {
        let (mut env, mut repairs) = (TestEnv::new(), Repairs::default());
        for (ms, local, remote) in steps {
            let [local, remote] = [local, remote].map(|value| Some(Digest([value; 32])));
            let found =
                (local != remote).then_some(Difference { key: Digest([9; 32]), local, remote });
            let fx = &mut env.fx(Time::from_millis(ms));
            repairs.expire(fx);
            repairs.on_compared(
                PEER,
                Default::default(),
                found.as_slice(),
                |_| remote == Some(Digest([DOWNLOAD; 32])),
                fx,
            );
        }
        let reports = env.out.iter().filter_map(|out| match out {
            Output::Repair(repair) => Some((repair.outcome, repair.omitted_count)),
            _ => None,
        });
        (repairs, reports.collect())
    }

    #[test]
    fn a_record_that_one_side_never_gets_is_a_divergence_until_it_does() {
        let stuck = || (0..40).map(|second| (second * 1_000, 0, second as u8 + 1));
        let (repairs, reports) = run(stuck());
        assert_eq!(repairs.diverged(LIMIT).collect::<Vec<_>>(), [(PEER, vec![Digest([9; 32])])]);
        assert_eq!(reports, [(Diverged, 0)]);
        let (repairs, reports) = run(stuck().chain([(40_000, 1, 1)]));
        assert_eq!(
            (repairs.diverged(LIMIT).count(), reports),
            (0, vec![(Diverged, 0), (Repaired, 0)])
        );
    }

    #[test]
    fn a_record_in_transit_is_no_divergence_and_its_reports_are_bounded() {
        let (repairs, reports) = run((0..200).map(|step| (step * 250, step as u8, step as u8 + 1)));
        assert_eq!((repairs.diverged(LIMIT).count(), reports.len()), (0, 50));
        assert_eq!(reports[1..], [(Repaired, 3); 49]);
    }

    #[test]
    fn a_slow_download_is_one_repair() {
        let steps = (0..99).map(|second| (second * 1_000, 0, DOWNLOAD));
        assert_eq!(run(steps.chain([(99_000, 1, 1)])).1, [(Repaired, 0)]);
    }

    #[test]
    fn time_without_comparisons_does_not_count() {
        assert_eq!(run([(0, 0, 1), (50_000, 0, 1), (120_000, 0, 1)]).1, [(Interrupted, 0)]);
    }
}
