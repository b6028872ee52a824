//! This node's requests in one rollout, as it reports them.

use std::collections::BTreeMap;

use cairn_games::{RequestCounts, ServiceCounts, recent_requests};
use cairn_gossip::{Directive, Rollout};
use cairn_types::requests::{Durations, RequestRecord};

use crate::host::Host;

type Records = BTreeMap<String, RequestRecord>;

#[derive(Debug, Default)]
pub(super) struct OwnRequests {
    /// The requests on the new version before this attempt.
    earlier: Option<Records>,
    /// The recent requests on the baseline, and whether the node served the new version when they were taken.
    recent: Option<(Records, bool)>,
    pub(super) sum: RequestCounts,
    pub(super) programs: BTreeMap<String, ServiceCounts>,
}

impl OwnRequests {
    pub(super) fn refresh(
        &mut self,
        host: &dyn Host,
        directive: &Directive,
        rollout: &Rollout,
        is_on_target: bool,
    ) {
        let (channel, baseline) = (&directive.channel, rollout.baseline.digest);
        let mut programs = BTreeMap::<String, ServiceCounts>::new();
        let canary = host.requests(channel, directive.target.digest);
        let earlier = self.earlier.get_or_insert_with(|| canary.clone());
        for (name, record) in canary {
            let new = record.since(earlier.get(&name).unwrap_or(&RequestRecord::default()));
            programs.entry(name).or_default().canary = new;
        }
        // They are taken once on each side, so that an outage during the rollout does not become a host's normal.
        self.recent.take_if(|(_, was_on_target)| *was_on_target != is_on_target);
        let (recent, _) = self
            .recent
            .get_or_insert_with(|| (recent_records(host, channel, rollout), is_on_target));
        for (name, record) in host.requests(channel, baseline) {
            let recent = recent.get(&name).cloned().unwrap_or_default();
            let counts = programs.entry(name).or_default();
            (counts.baseline, counts.recent) = (record, recent);
        }
        self.sum = RequestCounts::default();
        for counts in programs.values() {
            self.sum.canary += counts.canary.counts;
            self.sum.baseline += counts.baseline.counts;
        }
        // A program without a name cannot be told from others, so it counts only in the sum.
        programs.retain(|name, counts| !name.is_empty() && *counts != ServiceCounts::default());
        self.programs = programs;
    }
}

fn recent_records(host: &dyn Host, channel: &str, rollout: &Rollout) -> Records {
    let all = host.request_periods(channel, rollout.baseline.digest).into_iter().map(
        |(name, periods)| {
            let mut recent = recent_requests(&periods);
            // Every report repeats them, so they have durations only if a gate reads those.
            if rollout.limits.slowdown_max.is_none() {
                recent.durations = Durations::default();
            }
            (name, recent)
        },
    );
    all.collect()
}
