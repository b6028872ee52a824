//! The report that each node gossips about itself, and its encoding.
//!
//! The layout is append-only, behind a format byte. Agents before 0.2 read a prefix of the fields, and drop
//! reports above 1 KiB. While one of them is a member, a node with many channels omits some and marks its
//! report as incomplete.

pub(crate) mod details;
pub(crate) mod settings;
#[cfg(test)]
mod tests;

use cairn_games::{GameHealth, LastRun, Lengths, Loading, Measurements, Runs, Servers, Verdict};
use cairn_gossip::status::{LEGACY_STATUS_BYTES_MAX, STATUS_BYTES_MAX};
use cairn_gossip::{NodeId, Replica};
use cairn_merkle::Digest;
use cairn_types::durability::{ContentUsage, SkippedRecord};
use cairn_types::health::Refusal;
use cairn_types::overrides::RunningOverride;
use cairn_types::status::{
    CHECK_CODE, ChannelStatus, Download, MemberChannel, NO_CHANNEL, NodeRollout, Rejection,
    TEMPLATE_CODE, is_reload_fault, is_transient,
};
use cairn_types::traffic::{ANY_TRIGGER, Usage};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

use self::settings::{Disagreements, Fingerprints};
use crate::archive::digests::StateDigests;
use crate::host::deviation::Deviation;

const FORMAT: u8 = 1;
/// The feature level of release 0.2: directive format 4, scoped keys and long reports.
pub(crate) const LEVEL_EXTENDED: u8 = 1;
/// The feature level of release 0.3: the archive, and fleet identity.
pub(crate) const LEVEL_ARCHIVE: u8 = 2;
/// The feature level of release 0.5: versions with content, a minimum of evaluations, and surveys.
pub(crate) const LEVEL_CONTENT: u8 = 3;
/// The feature level of release 0.6: game gates, and the confirmation of steps.
pub(crate) const LEVEL_GAMES: u8 = 4;
/// The final feature level of release 0.6: values by time and player, and approval rules.
pub(crate) const LEVEL_TARGETING: u8 = 5;
/// The feature level of release 0.7: reports on each server, and rollbacks of stalled steps.
pub(crate) const LEVEL_SERVERS: u8 = 6;
/// The feature level of release 0.8: counts of clean and crashed runs, and rollbacks for silent canaries.
pub(crate) const LEVEL_RUNS: u8 = 7;
/// The feature level of this release.
pub(crate) const LEVEL: u8 = LEVEL_RUNS;

/// Returns the reporting interval for fast-changing counts, so that a fleet sends at most 50 reports a
/// second.
pub(crate) fn report_interval(replica: &Replica) -> Duration {
    (Duration::from_millis(20) * replica.others_count() as u32).max(Duration::from_millis(500))
}
/// Maximum length of a reason in a report. A longer one ends with an ellipsis.
const REASON_CHARS_MAX: usize = 160;
/// Maximum length of a reason that ends with a command's output, whose tail matters most.
const OUTPUT_CHARS_MAX: usize = 400;
/// An older agent's report this close to the size limit may have omitted channels without flagging it.
const LEGACY_MARGIN_BYTES: usize = 128;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) name: String,
    pub(crate) channels: Vec<ChannelReport>,
    /// `None` if the node has no coordinator.
    pub(crate) reachability: Option<Reachability>,
    pub(crate) rollouts: Vec<Participation>,
    /// The digest of the kill switches in effect.
    pub(crate) kills: u64,
    /// The gossip address.
    pub(crate) addr: String,
    /// The id of the trusted root key.
    pub(crate) root: String,
    /// The node has no usable `controller.key`.
    pub(crate) keyless: bool,
    pub(crate) is_leaving: bool,
    /// The previous process ended without a graceful stop. Not reported before 0.5.1.
    pub(crate) follows_crash: bool,
    /// The node refuses events and versions, because its disk is full or hung.
    pub(crate) disk_full: bool,
    /// Empty if the node has no zone.
    pub(crate) zone: String,
    /// 0 before release 0.2; see [`LEVEL`].
    pub(crate) level: u8,
    /// Some channels may be missing from this report.
    pub(crate) truncated: bool,
    pub(crate) no_games: bool,
    /// `None` if labels are not reported.
    pub(crate) labels: Option<Vec<String>>,
    /// The error with which the coordinator rejects this node's writes.
    pub(crate) read_only: Option<String>,
    /// The canary failures that the node relays for running rollouts.
    pub(crate) relayed: Vec<RelayedFailure>,
    /// The API's URL, if the node is a controller.
    pub(crate) api: Option<String>,
    /// The node's view of the coordinator's state, while its watch is connected.
    pub(crate) stored: Option<StorageReport>,
    /// The connected games and used triggers of each channel.
    pub(crate) usage: Vec<Usage>,
    pub(crate) games: Vec<GameHealth>,
    /// Set by the leader: the nonce that each channel's canaries must confirm.
    pub(crate) challenges: Vec<(String, u64)>,
    pub(crate) floor: Floor,
    /// The node knows the fleet's membership, so a controller that has just started may rely on it.
    pub(crate) knows_members: bool,
    /// This field and the later ones are omitted while they are empty and last.
    pub(crate) deviations: Vec<Deviation>,
    /// Set by the leader: the channel, generation and reason for each metric gate that holds a step.
    pub(crate) gate_holds: Vec<(String, u64, String)>,
    /// The names of the cluster secrets, the presented one first.
    pub(crate) secrets: Vec<String>,
    /// The node is a controller that is waiting for the members of its census.
    pub(crate) misses_members: bool,
    /// The cause of `disk_full` is a hung disk. Not reported before 0.7.
    pub(crate) disk_hung: bool,
    /// The node has run late for a while. Not reported before 0.7, like `diverged`.
    pub(crate) is_overloaded: bool,
    /// Some peers with a difference that has outlasted its repairs, and the records among it that the node has.
    pub(crate) diverged: Vec<(NodeId, Vec<String>)>,
    /// The objects that this node's bridge refuses.
    pub(crate) refusals: Vec<Refusal>,
    /// The names of the keys that were revoked, and that the key list authorizes again.
    pub(crate) reinstated_keys: Vec<String>,
    pub(crate) overrides: Vec<RunningOverride>,
    /// Set by the leader: the channel, generation and evaluations of each step that needs a minimum.
    pub(crate) traffic: Vec<(String, u64, u64)>,
    /// Set by a controller: nodes must gossip their [`details`] too.
    pub(crate) needs_whole_reports: bool,
    /// The node is a controller with an embedded coordinator, of which a fleet has one.
    pub(crate) is_embedded: bool,
    /// Set by a sidecar that is stopping.
    pub(crate) last_runs: Vec<LastRun>,
    /// Set by a controller: the channel and last server of each crash loop that spans pods.
    pub(crate) pod_loops: Vec<(String, String)>,
    /// The node's runs, by channel. Not reported before 0.8, like `verdicts`.
    pub(crate) runs: BTreeMap<String, Runs>,
    /// Set by a controller: what the fleet's runs say about each channel's version.
    pub(crate) verdicts: BTreeMap<String, Verdict>,
    /// See [`Replica::freezes_count`]. Not reported before 0.8, like `downloads`.
    pub(crate) freezes_count: u32,
    /// The long downloads of desired versions that are making progress.
    pub(crate) downloads: Vec<Download>,
    /// By channel. It is not rate-limited, so the report that confirms a change also shows the games that lack it.
    pub(crate) loading: BTreeMap<String, Loading>,
    /// Set by a controller since 0.8, like `disagreements`.
    pub(crate) fingerprints: Option<Fingerprints>,
    pub(crate) disagreements: Disagreements,
    pub(crate) game_zones: Vec<String>,
}

/// A node's [recovery floor](crate::startup::recovery).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Floor {
    /// The node has no floor yet, or runs a release before 0.6.
    #[default]
    Unknown,
    /// A controller presumes a restore, and waits for a node with a settled floor.
    Presumed(u64),
    Settled(u64),
}

/// A watcher's view of the coordinator's state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StorageReport {
    pub(crate) digests: StateDigests,
    pub(crate) content: Option<ContentUsage>,
    pub(crate) skipped: Vec<SkippedRecord>,
    pub(crate) error: Option<String>,
}

/// A canary's failure, relayed for a leader that started after the canary had restarted or left.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RelayedFailure {
    pub(crate) channel: String,
    /// A generation of the rollout, and its salt.
    pub(crate) generation: u64,
    pub(crate) salt: u64,
    pub(crate) node: NodeId,
    pub(crate) name: String,
    pub(crate) reason: String,
}

/// A node's state on one channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChannelReport {
    pub(crate) channel: String,
    /// The newest generation received; `rejected` refers to it.
    pub(crate) generation: u64,
    pub(crate) active_generation: u64,
    pub(crate) active_digest: Option<Digest>,
    pub(crate) rejected: Option<Rejection>,
}

/// A node's part in a rollout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Participation {
    pub(crate) channel: String,
    pub(crate) generation: u64,
    /// Whether the node is a canary, and so should serve the new version.
    pub(crate) included: bool,
    /// The first gate that failed during this rollout.
    pub(crate) failed: Option<Rejection>,
    /// The step that added the node. Encoded separately, like `step`.
    #[serde(skip)]
    pub(crate) added_by: Option<u8>,
    /// The step of `generation`.
    #[serde(skip)]
    pub(crate) step: Option<u8>,
    /// Successful evaluations in `step`, up to the minimum that the plan requires.
    #[serde(skip)]
    pub(crate) evaluations: u32,
    /// Empty before release 0.6.
    #[serde(skip)]
    pub(crate) measured: Measurements,
    /// Empty before release 0.7, like `lengths`.
    #[serde(skip)]
    pub(crate) servers: Servers,
    #[serde(skip)]
    pub(crate) lengths: Lengths,
}

/// A node's view of the coordinator.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reachability {
    /// The node watches the coordinator, which responded within the last seconds.
    pub(crate) reaches: bool,
    pub(crate) is_leader: bool,
    /// Failed attempts since the last success or backoff. Nodes with fewer try first.
    pub(crate) failures: u32,
    /// A copy of [`Report::keyless`].
    #[serde(skip)]
    pub(crate) keyless: bool,
}

impl ChannelReport {
    /// Returns a channel without a version.
    pub(crate) fn idle(channel: &str) -> ChannelReport {
        let channel = channel.to_owned();
        ChannelReport {
            channel,
            generation: 0,
            active_generation: 0,
            active_digest: None,
            rejected: None,
        }
    }
}

impl From<ChannelStatus> for ChannelReport {
    fn from(status: ChannelStatus) -> ChannelReport {
        let ChannelStatus {
            channel, generation, active_generation, active_digest, rejected, ..
        } = status;
        ChannelReport { channel, generation, active_generation, active_digest, rejected }
    }
}

impl From<&ChannelReport> for MemberChannel {
    fn from(served: &ChannelReport) -> MemberChannel {
        let ChannelReport { channel, generation, active_generation, active_digest, rejected } =
            served.clone();
        MemberChannel {
            channel,
            generation,
            active_generation,
            active: None,
            active_digest,
            rejected,
        }
    }
}

impl From<&Participation> for NodeRollout {
    fn from(part: &Participation) -> NodeRollout {
        let Participation { channel, generation, included, failed, .. } = part.clone();
        NodeRollout { channel, generation, included, failed }
    }
}

impl Report {
    /// Returns whether the report has a failed gate, a rejected version or a relayed failure.
    pub(crate) fn has_failure(&self) -> bool {
        let mut rejections = self.channels.iter().filter_map(|served| served.rejected.as_ref());
        !self.relayed.is_empty()
            || self.rollouts.iter().any(|part| part.failed.is_some())
            || rejections.any(|rejected| !is_transient(&rejected.code))
    }

    pub(crate) fn channel(&self, channel: &str) -> Option<&ChannelReport> {
        self.channels.iter().find(|served| served.channel == channel)
    }

    /// Describes the games of a channel that lack the node's kill switches.
    pub(crate) fn games_without_kills(&self, channel: &str) -> Option<&String> {
        self.loading.get(channel)?.without_kills.as_ref()
    }

    /// Returns the channels on which a game has yet to confirm the last change.
    pub(crate) fn awaited_channels(&self) -> impl Iterator<Item = &String> {
        self.loading.iter().filter(|(_, one)| one.is_awaited).map(|(channel, _)| channel)
    }

    pub(crate) fn rollout(&self, channel: &str) -> Option<&Participation> {
        self.rollouts.iter().find(|rollout| rollout.channel == channel)
    }

    /// Returns whether the node serves a channel, or the report cannot rule that out.
    pub(crate) fn may_serve(&self, channel: &str) -> bool {
        self.truncated || self.channel(channel).is_some()
    }

    /// Encodes the report, within 1 KiB if `is_legacy`. An oversized report drops labels, reason texts, games
    /// and relayed failures first, then channels. Channels with a failure or a rollout are dropped last. The
    /// regular limit fits all 64 channels that a node may have.
    pub(crate) fn encode(mut self, is_legacy: bool) -> Vec<u8> {
        let bytes_max = if is_legacy { LEGACY_STATUS_BYTES_MAX } else { STATUS_BYTES_MAX };
        self.shorten_reasons(REASON_CHARS_MAX, OUTPUT_CHARS_MAX);
        if self.channels.is_empty() {
            self.channels.push(ChannelReport::idle(NO_CHANNEL));
        }
        let full = self.to_bytes();
        if full.len() <= bytes_max {
            return full;
        }
        (self.labels, self.api, self.secrets) = (None, None, Vec::new());
        self.fingerprints = None;
        for usage in &mut self.usage {
            usage.games.clear();
            usage.triggers.truncate(1);
            usage.triggers.fill(ANY_TRIGGER.to_owned());
        }
        for Participation { measured, .. } in &mut self.rollouts {
            measured.baseline_errors.triggers.truncate(1);
            measured.errors.iter_mut().for_each(|(sample, _)| sample.triggers.truncate(1));
        }
        if let Some(stored) = &mut self.stored {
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
            let bytes = self.to_bytes();
            if bytes.len() > bytes_max
                && (self.game_zones.pop().is_some()
                    || self.diverged.pop().is_some()
                    || self.disagreements.pop_last().is_some()
                    || self.overrides.pop().is_some()
                    || self.refusals.pop().is_some()
                    || self.usage.pop().is_some()
                    || self.downloads.pop().is_some()
                    || self.verdicts.pop_last().is_some()
                    || self.runs.pop_last().is_some()
                    || self.games.pop().is_some()
                    || self.last_runs.pop().is_some()
                    || self.pod_loops.pop().is_some()
                    || self.gate_holds.pop().is_some()
                    || self.traffic.pop().is_some()
                    || self.deviations.pop_if(|one| !one.is_pinned_canary).is_some()
                    || self.reinstated_keys.pop().is_some()
                    || self.loading.pop_last().is_some()
                    || self.relayed.pop().is_some())
            {
                continue;
            }
            let Some(omitted) = self.channels.pop().filter(|_| bytes.len() > bytes_max) else {
                return bytes;
            };
            self.rollouts.retain(|rollout| rollout.channel != omitted.channel);
            self.deviations.retain(|one| one.channel != omitted.channel);
            self.truncated = true;
        }
    }

    /// Cuts every reason to `chars_max`, or to `output_chars_max` if it has a command's output or file names.
    fn shorten_reasons(&mut self, chars_max: usize, output_chars_max: usize) {
        let rejected = self.channels.iter_mut().filter_map(|served| served.rejected.as_mut());
        let mut others: Vec<_> = self.relayed.iter_mut().map(|one| &mut one.reason).collect();
        others.extend(&mut self.read_only);
        others.extend(
            self.games.iter_mut().flat_map(|one| one.problem.iter_mut().chain(&mut one.warning)),
        );
        others.extend(self.last_runs.iter_mut().filter_map(|one| one.ended.as_mut()));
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
            one.without_kills.iter_mut().chain(&mut one.fault).chain(&mut one.missed_override)
        });
        let long = coded.chain(drift.chain(games).map(|text| (text, output_chars_max)));
        for (reason, chars_max) in long.chain(others.into_iter().map(|reason| (reason, chars_max)))
        {
            if reason.chars().count() > chars_max {
                *reason = reason.chars().take(chars_max - 1).chain(['…']).collect();
            }
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let added_by: Vec<_> = self.rollouts.iter().map(|rollout| rollout.added_by).collect();
        let steps: Vec<_> = self.rollouts.iter().map(|rollout| rollout.step).collect();
        let evaluations: Vec<_> = self.rollouts.iter().map(|rollout| rollout.evaluations).collect();
        let fields = (
            (&self.name, &self.channels, self.reachability, &self.rollouts, self.kills, &self.addr),
            (&self.root, self.keyless, self.is_leaving, added_by, self.disk_full, &self.zone),
            (self.level, self.truncated, self.no_games, &self.labels, steps, &self.read_only),
            (&self.relayed, &self.api, &self.stored, &self.usage, evaluations, self.follows_crash),
        );
        // Serialising these types into memory cannot fail.
        let bytes = postcard::to_extend(&fields, vec![FORMAT]).unwrap_or_default();
        if self.level < LEVEL_GAMES {
            return bytes;
        }
        let measured: Vec<_> = self.rollouts.iter().map(|rollout| &rollout.measured).collect();
        let fields = (measured, &self.games, &self.challenges, self.floor, self.knows_members);
        let mut servers: Vec<_> = self.rollouts.iter().map(|rollout| &rollout.servers).collect();
        while servers.pop_if(|one| **one == Servers::default()).is_some() {}
        let mut lengths: Vec<_> = self.rollouts.iter().map(|rollout| rollout.lengths).collect();
        while lengths.pop_if(|one| *one == Lengths::default()).is_some() {}
        let tail = (
            &self.deviations,
            &self.gate_holds,
            &self.secrets,
            self.misses_members,
            self.disk_hung,
            &servers,
            self.is_overloaded,
            &self.diverged,
            &self.refusals,
            &self.reinstated_keys,
            &self.overrides,
            &self.traffic,
            self.needs_whole_reports,
            self.is_embedded,
            &self.last_runs,
            &self.pod_loops,
        );
        let since_0_8 = (
            &self.runs,
            &self.verdicts,
            self.freezes_count,
            &self.downloads,
            &self.loading,
            &self.fingerprints,
            &self.disagreements,
            &self.game_zones,
        );
        let mut bytes =
            postcard::to_extend(&(fields, tail, &lengths, since_0_8), bytes).unwrap_or_default();
        // An empty field takes one byte, and is omitted while it is last.
        let are_empty = [
            self.deviations.is_empty(),
            self.gate_holds.is_empty(),
            self.secrets.is_empty(),
            !self.misses_members,
            !self.disk_hung,
            servers.is_empty(),
            !self.is_overloaded,
            self.diverged.is_empty(),
            self.refusals.is_empty(),
            self.reinstated_keys.is_empty(),
            self.overrides.is_empty(),
            self.traffic.is_empty(),
            !self.needs_whole_reports,
            !self.is_embedded,
            self.last_runs.is_empty(),
            self.pod_loops.is_empty(),
            lengths.is_empty(),
            self.runs.is_empty(),
            self.verdicts.is_empty(),
            self.freezes_count == 0,
            self.downloads.is_empty(),
            self.loading.is_empty(),
            self.fingerprints.is_none(),
            self.disagreements.is_empty(),
            self.game_zones.is_empty(),
        ];
        let omitted = are_empty.iter().rev().take_while(|is_empty| **is_empty).count();
        bytes.truncate(bytes.len().saturating_sub(omitted));
        bytes
    }

    /// Decodes a report, skipping the fields of later releases. `None` for another format.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Report> {
        let (&FORMAT, body) = bytes.split_first()? else { return None };
        let ((name, channels), mut rest) = postcard::take_from_bytes(body).ok()?;
        let rest = &mut rest;
        let (reachability, rollouts, kills) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (addr, root, keyless) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (is_leaving, added_by, disk_full) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (zone, level, truncated) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (no_games, labels, steps) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (read_only, relayed) = (take_or_default(rest), take_or_default(rest));
        let (api, stored, usage) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let (evaluations, follows_crash): (Vec<u32>, bool) =
            (take_or_default(rest), take_or_default(rest));
        let measured: Vec<Measurements> = take_or_default(rest);
        let (games, challenges, floor) =
            (take_or_default(rest), take_or_default(rest), take_or_default(rest));
        let mut report = Report {
            name,
            channels,
            reachability,
            rollouts,
            kills,
            addr,
            root,
            keyless,
            is_leaving,
            follows_crash,
            disk_full,
            zone,
            level,
            truncated,
            no_games,
            labels,
            read_only,
            relayed,
            api,
            stored,
            usage,
            games,
            challenges,
            floor,
            knows_members: take_or_default(rest),
            deviations: take_or_default(rest),
            gate_holds: take_or_default(rest),
            secrets: take_or_default(rest),
            misses_members: take_or_default(rest),
            disk_hung: take_or_default(rest),
            ..Report::default()
        };
        let servers: Vec<Servers> = take_or_default(rest);
        (report.is_overloaded, report.diverged) = (take_or_default(rest), take_or_default(rest));
        (report.refusals, report.reinstated_keys) = (take_or_default(rest), take_or_default(rest));
        (report.overrides, report.traffic) = (take_or_default(rest), take_or_default(rest));
        report.needs_whole_reports = take_or_default(rest);
        report.is_embedded = take_or_default(rest);
        (report.last_runs, report.pod_loops) = (take_or_default(rest), take_or_default(rest));
        let lengths: Vec<Lengths> = take_or_default(rest);
        report.runs = take_or_default(rest);
        report.verdicts = take_or_default(rest);
        report.freezes_count = take_or_default(rest);
        report.downloads = take_or_default(rest);
        report.loading = take_or_default(rest);
        report.fingerprints = take_or_default(rest);
        report.disagreements = take_or_default(rest);
        report.game_zones = take_or_default(rest);
        report.rollouts.iter_mut().zip(lengths).for_each(|(part, one)| part.lengths = one);
        report.rollouts.iter_mut().zip(servers).for_each(|(part, one)| part.servers = one);
        report.channels.retain(|served| served.channel != NO_CHANNEL);
        report.rollouts.iter_mut().zip(measured).for_each(|(part, one)| part.measured = one);
        let [added_by, steps]: [Vec<Option<u8>>; 2] = [added_by, steps];
        for (index, rollout) in report.rollouts.iter_mut().enumerate() {
            rollout.added_by = added_by.get(index).copied().flatten();
            rollout.step = steps.get(index).copied().flatten();
            rollout.evaluations = evaluations.get(index).copied().unwrap_or(0);
        }
        report.truncated |=
            level == 0 && bytes.len() + LEGACY_MARGIN_BYTES > LEGACY_STATUS_BYTES_MAX;
        Some(report)
    }
}

/// Returns the next field, or its default if the sender's release does not have it.
pub(crate) fn take_or_default<T: Default + DeserializeOwned>(rest: &mut &[u8]) -> T {
    let (field, after) = postcard::take_from_bytes(std::mem::take(rest)).unwrap_or_default();
    *rest = after;
    field
}
