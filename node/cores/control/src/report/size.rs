//! Fits a report into a status record.
//!
//! A joining node is limited to 1 KiB, so one with many channels omits some and marks its report as incomplete.

use cairn_gossip::status::{LEGACY_STATUS_BYTES_MAX, STATUS_BYTES_MAX};
use cairn_types::status::{CHECK_CODE, NO_CHANNEL, Rejection, TEMPLATE_CODE, is_reload_fault};
use cairn_types::traffic::ANY_TRIGGER;

use super::{ChannelReport, Participation, Report};

/// Maximum length of a reason in a report. A longer one ends with an ellipsis.
const REASON_CHARS_MAX: usize = 160;
/// Maximum length of a reason that ends with a command's output, whose tail matters most.
const OUTPUT_CHARS_MAX: usize = 400;

impl Report {
    /// Encodes the report, within 1 KiB if `is_joining`. An oversized report drops labels, reason texts, games
    /// and relayed failures first, then channels. Channels with a failure or a rollout are dropped last. The
    /// regular limit fits all 64 channels that a node may have.
    pub(crate) fn encode(mut self, is_joining: bool) -> Vec<u8> {
        let bytes_max = if is_joining { LEGACY_STATUS_BYTES_MAX } else { STATUS_BYTES_MAX };
        self.shorten_reasons(REASON_CHARS_MAX, OUTPUT_CHARS_MAX);
        if self.channels.is_empty() {
            self.channels.push(ChannelReport::idle(NO_CHANNEL));
        }
        let full = self.encode_whole();
        if full.len() <= bytes_max {
            return full;
        }
        self.labels = None;
        self.secrets.clear();
        self.controller.api = None;
        self.controller.fingerprints = None;
        for usage in &mut self.usage {
            usage.games.clear();
            usage.triggers.truncate(1);
            usage.triggers.fill(ANY_TRIGGER.to_owned());
        }
        for Participation { measured, .. } in &mut self.rollouts {
            measured.baseline_errors.triggers.truncate(1);
            measured.errors.iter_mut().for_each(|(sample, _)| sample.triggers.truncate(1));
        }
        if let Some(stored) = &mut self.controller.stored {
            (stored.skipped, stored.error) = (Vec::new(), None);
        }
        self.shorten_reasons(REASON_CHARS_MAX / 8, REASON_CHARS_MAX / 8);
        // Gates depend on a pinned canary's entry, so it is dropped only with its channel.
        self.deviations.sort_by_key(|one| !one.is_pinned_canary);
        self.deviations.iter_mut().for_each(|one| one.pinned.truncate(1));
        let rollouts = &self.rollouts;
        self.channels.sort_by_key(|served| {
            let rollout = rollouts.iter().find(|rollout| rollout.channel == served.channel);
            let has_failed =
                served.rejected.is_some() || rollout.is_some_and(|one| one.failed.is_some());
            (!has_failed, rollout.is_none())
        });
        loop {
            let bytes = self.encode_whole();
            if bytes.len() > bytes_max
                && (self.game_zones.pop().is_some()
                    || self.omissions.pop_last().is_some()
                    || self.unserved_channels.pop().is_some()
                    || self.controller.dialable.pop().is_some()
                    || self.expiring_certificates.pop_last().is_some()
                    || self.diverged.pop().is_some()
                    || self.controller.disagreements.pop_last().is_some()
                    || self.overrides.pop().is_some()
                    || self.refusals.pop().is_some()
                    || self.usage.pop().is_some()
                    || self.downloads.pop().is_some()
                    || self.rollouts.iter_mut().any(|part| part.services.pop_last().is_some())
                    || self.controller.verdicts.pop_last().is_some()
                    || self.runs.pop_last().is_some()
                    || self.games.pop().is_some()
                    || self.sidecar.last_runs.pop().is_some()
                    || self.controller.pod_loops.pop().is_some()
                    || self.leader.gate_holds.pop().is_some()
                    || self.leader.traffic.pop().is_some()
                    || self.deviations.pop_if(|one| !one.is_pinned_canary).is_some()
                    || self.reinstated_keys.pop().is_some()
                    || self.loading.pop_last().is_some()
                    || self.observed_games.pop_last().is_some()
                    || self.stranded_games.pop_last().is_some()
                    || self
                        .rollouts
                        .iter_mut()
                        .any(|part| !std::mem::take(&mut part.servers.programs).is_empty())
                    || self
                        .rollouts
                        .iter_mut()
                        .any(|part| std::mem::take(&mut part.uptimes) != Default::default())
                    || self.relayed.pop().is_some())
            {
                continue;
            }
            let Some(omitted) = self.channels.pop().filter(|_| bytes.len() > bytes_max) else {
                return bytes;
            };
            self.rollouts.retain(|rollout| rollout.channel != omitted.channel);
            self.deviations.retain(|one| one.channel != omitted.channel);
            self.running_games.remove(&omitted.channel);
            self.truncated = true;
        }
    }

    /// Cuts every reason to `chars_max`, or to `output_chars_max` if it has a command's output or file names.
    fn shorten_reasons(&mut self, chars_max: usize, output_chars_max: usize) {
        let rejected = self.channels.iter_mut().filter_map(|served| served.rejected.as_mut());
        let mut others: Vec<_> = self.relayed.iter_mut().map(|one| &mut one.reason).collect();
        others.extend(&mut self.controller.read_only);
        others.extend(self.omissions.values_mut());
        others.extend(
            self.games.iter_mut().flat_map(|one| one.problem.iter_mut().chain(&mut one.warning)),
        );
        others.extend(self.sidecar.last_runs.iter_mut().filter_map(|one| one.ended.as_mut()));
        let mut failed = Vec::new();
        for part in &mut self.rollouts {
            others.extend(part.servers.holds.values_mut());
            others.extend(part.servers.streak.as_mut().map(|(name, _)| name));
            failed.extend(&mut part.failed);
            others.extend(&mut part.measured.probe_error);
            others.extend(part.measured.errors.as_mut().map(|(_, reason)| reason));
        }
        let coded = rejected.chain(failed).map(|Rejection { code, reason }| {
            let has_output = code == CHECK_CODE || code == TEMPLATE_CODE || is_reload_fault(code);
            (reason, if has_output { output_chars_max } else { chars_max })
        });
        let drift = self.deviations.iter_mut().filter_map(|one| one.drift.as_mut());
        let games = self.loading.values_mut().flat_map(|one| {
            [&mut one.without_kills, &mut one.fault, &mut one.missed_override, &mut one.stuck]
                .into_iter()
                .flatten()
        });
        let long = coded.chain(drift.chain(games).map(|text| (text, output_chars_max)));
        for (reason, chars_max) in long.chain(others.into_iter().map(|reason| (reason, chars_max)))
        {
            if reason.chars().count() > chars_max {
                *reason = reason.chars().take(chars_max - 1).chain(['…']).collect();
            }
        }
    }
}
