//! The status that a node's control plane reports to operators.

use std::collections::BTreeSet;

use cairn_core::Agent;
use cairn_games::Loading;
use cairn_gossip::directive::Kind;
use cairn_gossip::{BundleProgress, Input, Time};
use cairn_merkle::Digest;
use cairn_types::blocker::Blocker;
use cairn_types::channels::{Channel, NO_MATCH_PLAYED, Progress, StepState, lacks_matches};
use cairn_types::kills::KillStatus;
use cairn_types::release::Release;
use cairn_types::startup::Phase;
use cairn_types::status::{ChannelStatus, Status};

use super::{Control, NodeRole};
use crate::admission::ChannelView;
use crate::fleet::supply;
use crate::fleet::{Member, members};
use crate::health::blockers;
use crate::host::Host;
use crate::host::channel;
use crate::report::Report;
use crate::startup::recovery::Start;
use crate::timing::AHEAD_GRACE;

/// Maximum number of names in a list of the nodes that a kill has not reached.
const BEHIND_SHOWN_MAX: usize = 16;

impl Control {
    /// Completes `base`, in which the shell has set what only it knows: keys, seeds, the event log, and the
    /// findings about its own components.
    pub fn status(&mut self, core: &Agent, host: &dyn Host, base: Status, now: Time) -> Status {
        self.observe(core, now);
        self.observe_durability(core.replica(), host, now);
        self.update_discovery(core.replica(), now);
        self.stopped.note_replaced(&self.fleet, &self.own);
        let startup = self.phase(core.replica(), base.storing_records, now);
        let waited = self.startup.waited(now);
        let durability = self.durability();
        let not_durable = self.durability.findings(&durability, now);
        let awaits_members = self.awaits_members(now) && !self.startup.is_joining();
        let selector = core.selector();
        let kills = self.kill_progress(host, None, now).into_iter().filter(|kill| kill.off);
        let mut status = Status {
            node: self.profile.node.to_string(),
            name: self.profile.name.clone(),
            zone: selector.zone.map(str::to_owned),
            labels: Some(selector.labels.to_vec()),
            has_games: selector.has_games,
            controller: self.profile.role != NodeRole::Agent,
            downloads: self.own.downloads.clone(),
            game_zones: host.game_zones(),
            durability: Some(durability),
            startup,
            joining: self.is_discovering(now),
            awaits_members,
            absent: awaits_members
                .then(|| self.startup.discovery.absent_names(&self.fleet))
                .flatten(),
            // The replica may refuse a record for good.
            storing_records: base.storing_records && !self.startup.is_overdue(now),
            recovering: matches!(self.profile.start, Start::Rebuilt | Start::Restored)
                && startup != Phase::Complete
                && !self.startup.is_overdue(now),
            locked_out: self.locked_out(host),
            stopped: self.stopped_hosts(now),
            secrets: host.secrets(),
            members: members::statuses(core.replica(), &self.fleet, &self.own, &self.lag, now),
            channels: self.channels(core, host),
            usage: self.profile.channels.iter().filter_map(|name| host.usage(name)).collect(),
            runs: self.program_runs(core.replica()),
            trials: self.own.rollouts.iter().map(Into::into).collect(),
            kills: kills.collect(),
            coordinator: self.election.status(),
            blockers: self.blockers(core, host, now),
            ..base
        };
        let too_old = self
            .fleet
            .priority_reports()
            .filter(|(member, report)| member.is_controller() && report.is_too_old());
        status.coordinator.controllers_before_0_11 =
            too_old.map(|(member, _)| member.name()).collect();
        status.members.extend(self.startup.discovery.missing_members(waited));
        status.findings.extend(not_durable);
        self.add_findings(&mut status, core.replica(), host, now);
        status
    }

    /// Returns the status of each channel that this node serves, without its staleness.
    pub fn channels(&self, core: &Agent, host: &dyn Host) -> Vec<ChannelStatus> {
        channel::statuses(core, host, &self.profile.channels)
    }

    /// Returns whether every live node that may serve `channel` has activated `generation` or a later one.
    /// This only ends a long poll: [`crate::command::Goal`] decides whether a change has succeeded.
    pub fn has_activated(&mut self, core: &Agent, channel: &str, generation: u64) -> bool {
        self.fleet.refresh(core.replica());
        let others = self.fleet.serving(channel).map(|one| one.report.as_ref()?.channel(channel));
        let mut all = self.own.channel(channel).map(Some).into_iter().chain(others);
        all.all(|served| served.is_some_and(|served| served.active_generation >= generation))
    }

    /// For a command that waits: returns requests to the nodes that have not reported receiving `generation`,
    /// or without one, the current kill switches. An overloaded node sends none.
    pub fn query_silent(
        &mut self,
        core: &Agent,
        channel: &str,
        generation: Option<u64>,
        now: Time,
    ) -> Vec<Input> {
        let (replica, kills) = (core.replica(), self.kills.digest());
        if replica.overload(now) > 0 || generation > Some(replica.generation(channel)) {
            return Vec::new();
        }
        self.fleet.refresh(replica);
        let is_behind = |report: &Report| match generation {
            Some(generation) => {
                report.channel(channel).is_some_and(|one| one.generation < generation)
            }
            None => report.kills != kills || report.games_without_kills(channel).is_some(),
        };
        let silent =
            self.fleet.serving(channel).filter(|one| one.report.as_deref().is_some_and(is_behind));
        let silent = silent.map(|member| member.node).collect();
        self.queries.retain(|name, _| replica.channel(name).is_some());
        let both = self.queries.entry(channel.to_owned()).or_default();
        let queries = if generation.is_some() { &mut both.0 } else { &mut both.1 };
        let due = queries.select(generation.unwrap_or(kills), silent, replica.others_count(), now);
        due.into_iter().map(Input::QueryStatus).collect()
    }

    /// Returns the conditions that block a release or a rollback, as of the last poll.
    pub fn blockers(&self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Blocker> {
        let (replica, facts) = (core.replica(), host.facts());
        let of_channels =
            replica.channels().filter_map(|name| blockers::channel(replica, &self.rollouts, name));
        let ahead = self.ahead_since.iter().filter(|(_, since)| now.since(**since) >= AHEAD_GRACE);
        let ahead = ahead.filter_map(|(name, _)| {
            let nodes = Some(self.nodes_ahead(core, name)).filter(|nodes| !nodes.is_empty())?;
            Some(blockers::generation_ahead(name, replica.generation(name), &nodes))
        });
        let certificate =
            facts.certificate.and_then(|own| blockers::certificate(own, facts.time_ms));
        // When many nodes fail at once, SWIM needs several rounds to declare all of them down.
        let holders = self.fleet.priority_reports().filter(|(_, report)| !report.keyless);
        let mut holders = holders.filter_map(|(member, _)| member.live.as_ref()).peekable();
        let is_losing_key = !facts.has_controller_key
            && holders.peek().is_some()
            && holders.all(|(peer, _)| replica.is_unresponsive(peer));
        blockers::coordinator(&self.election, is_losing_key)
            .chain(of_channels)
            .chain(
                replica
                    .channels()
                    .filter_map(|name| blockers::content(replica, &self.supply, name)),
            )
            .chain(ahead)
            .chain(self.lockouts(replica, host, now))
            .chain(certificate)
            .collect()
    }

    pub(super) fn track_generations(&mut self, core: &Agent, now: Time) {
        let own = &self.profile.channels;
        // A controller without a channel watches them all.
        let all = core.replica().channels().filter(|_| own.is_empty());
        let watched = own.iter().map(String::as_str).chain(all);
        let ahead = watched.filter(|name| !self.nodes_ahead(core, name).is_empty());
        let since =
            |name: &str| (name.to_owned(), self.ahead_since.get(name).copied().unwrap_or(now));
        self.ahead_since = ahead.map(since).collect();
    }

    /// Returns the live nodes, including this one, whose generation is ahead of this node's record.
    fn nodes_ahead(&self, core: &Agent, channel: &str) -> Vec<String> {
        let generation = core.replica().generation(channel);
        let own = (self.active_generation(channel) > generation).then(|| self.own.name.clone());
        if !self.fleet.has_generation_above(channel, generation) {
            return own.into_iter().collect();
        }
        let others = self
            .generations(core, channel)
            .filter(|(member, used)| *used > generation && member.live.is_some());
        own.into_iter().chain(others.map(|(member, _)| member.name())).collect()
    }

    fn active_generation(&self, channel: &str) -> u64 {
        self.own.channel(channel).map_or(0, |served| served.active_generation)
    }

    fn generations<'a>(
        &'a self,
        core: &Agent,
        channel: &'a str,
    ) -> impl Iterator<Item = (&'a Member, u64)> + use<'a> {
        let replica = core.replica();
        let valid = replica.directive(channel).filter(|_| replica.revoked(channel).is_none());
        // A returning host may have a generation from an earlier restore.
        self.fleet.generations(
            channel,
            valid.map(|one| one.generation.max(self.startup.recovery.floor())),
        )
    }

    /// Returns this node's view of each of `channels`, for display and for admission.
    pub fn channel_views<'a>(
        &mut self,
        core: &Agent,
        channels: impl IntoIterator<Item = &'a str>,
        now: Time,
    ) -> Vec<ChannelView> {
        let replica = core.replica();
        self.observe(core, now);
        let recovery_floor = self.recovery_floor(replica, now);
        let versions = |predicate: &dyn Fn(&Digest, BundleProgress) -> bool| -> BTreeSet<Digest> {
            replica
                .bundles()
                .filter(|digest| replica.bundle(digest).is_some_and(|one| predicate(digest, one)))
                .copied()
                .collect()
        };
        let stored = versions(&|_, bundle| bundle.complete);
        let fetching = versions(&|digest, bundle| {
            bundle.wanted && !bundle.complete && !self.supply.is_missing(replica, digest)
        });
        let view = |channel: &str| {
            let recorded = replica.directive(channel).map_or(0, |directive| directive.generation);
            let used = self.generations(core, channel).map(|(_, generation)| generation);
            let own = self.own.channel(channel).map(|_| self.own.name.clone());
            let used = used.fold(recorded.max(self.active_generation(channel)), u64::max);
            let referenced = replica.channel(channel).map(|one| one.versions()).unwrap_or_default();
            let served = self.fleet.active().filter_map(|member| {
                supply::available_version(
                    member.report.as_ref()?.channel(channel)?,
                    recorded,
                    &referenced,
                )
            });
            // Skip versions for which no source has responded: the reporting node may be dead.
            let served = served.filter(|digest| {
                replica.bundle(digest).is_none_or(|one| !(one.wanted && one.lacks_source))
            });
            let heads = replica.bundles().filter_map(|digest| replica.head(digest));
            let foreign = heads
                .filter(|head| channel.split_once('/').is_some_and(|(own, _)| own != head.ruleset));
            let publishers = referenced
                .iter()
                .filter_map(|one| Some((one.version.clone(), replica.head(&one.digest)?.key)));
            let is_revoked = replica.revoked(channel).is_some();
            // A member that is down may be restarting for its upgrade.
            let new_is_strict = (self.fleet.all())
                .filter_map(|member| member.report.as_deref())
                .filter(|report| report.may_serve(channel))
                .all(|report| report.release() > Some(Release::PREVIOUS));
            // While a client omits an input, an unrelated fix must stay possible without breaking it.
            let new_is_strict = new_is_strict
                && (self.fleet.all().filter_map(|member| member.report.as_deref()))
                    .chain([&self.own])
                    .all(|report| !report.omissions.contains_key(channel));
            ChannelView {
                channel: channel.to_owned(),
                record: replica.channel(channel).cloned(),
                revoked: is_revoked && !self.profile.defects.extend_revoked_chain.is_on(),
                floor: used.max(recovery_floor),
                restored: used == recorded && recovery_floor > used,
                presumed_floor: self.startup.recovery.presumed(),
                served_by: own
                    .into_iter()
                    .chain(self.fleet.serving(channel).map(Member::name))
                    .collect(),
                available: stored.iter().copied().chain(served).collect(),
                fetching: fetching.clone(),
                foreign: foreign.map(|head| head.bundle.digest).collect(),
                publishers: publishers.collect(),
                metric_gates: self.profile.metric_gates.keys().cloned().collect(),
                rollbacks: crate::records::receipt::rollbacks(replica, channel),
                new_is_strict,
            }
        };
        channels.into_iter().map(view).collect()
    }

    /// Returns the state of the rollout on a channel, or the state `none`.
    pub fn progress(&mut self, core: &Agent, channel: &str, now: Time) -> Progress {
        self.observe(core, now);
        let directive = channel::directive(core.replica(), channel);
        let rolled_back = || {
            let current = Channel::of(channel, core.replica().channel(channel)).ok()?;
            let change = current.latest_change()?;
            (change.kind == Some(Kind::AutomaticRollback))
                .then(|| format!("; the last one was rolled back automatically: {}", change.reason))
        };
        let untested = directive
            .filter(|directive| lacks_matches(&directive.writer, &directive.reason))
            .map(|_| format!("; {NO_MATCH_PLAYED} during the last one"));
        directive.and_then(|directive| self.rollouts.progress(directive)).unwrap_or_else(|| {
            Progress {
                channel: channel.to_owned(),
                generation: directive.map_or(0, |directive| directive.generation),
                version: directive.map(|directive| directive.target.version.clone()),
                rollout: None,
                state: StepState::Idle,
                detail: format!(
                    "no staged rollout is running{}",
                    rolled_back().or(untested).unwrap_or_default()
                ),
                stalled: false,
                nodes: Vec::new(),
                services: Vec::new(),
            }
        })
    }

    /// Returns every kill switch, or those of one channel, with the nodes that have it in effect.
    pub fn kill_statuses(
        &mut self,
        core: &Agent,
        host: &dyn Host,
        channel: Option<&str>,
        now: Time,
    ) -> Vec<KillStatus> {
        self.fleet.refresh(core.replica());
        self.kill_progress(host, channel, now)
    }

    fn kill_progress(&self, host: &dyn Host, channel: Option<&str>, now: Time) -> Vec<KillStatus> {
        let (digest, is_written) = (self.kills.digest(), !host.facts().kills_unwritten);
        let loading = self.loading(host);
        let node = |name: String, has_kills: bool, games: Option<&Loading>| match games {
            Some(Loading { without_kills: Some(games), fault, is_awaited, .. }) if has_kills => {
                let is_lasting = fault.is_some() || !is_awaited;
                (if is_lasting { format!("{name} ({games})") } else { name }, false)
            }
            _ => (name, has_kills),
        };
        let progress = |kill: KillStatus| {
            let own = self.own.channel(&kill.channel).map(|_| {
                let games = loading.get(&kill.channel);
                node(self.own.name.clone(), is_written, games)
            });
            let others = self.fleet.serving(&kill.channel).map(|member| {
                let report = member.report.as_ref().filter(|report| report.kills == digest);
                let games = report.and_then(|report| report.loading.get(&kill.channel));
                node(member.name(), report.is_some(), games)
            });
            let unknown = self
                .is_discovering(now)
                .then(|| (crate::command::kill::UNDISCOVERED.to_owned(), false));
            let nodes: Vec<(String, bool)> = own.into_iter().chain(others).chain(unknown).collect();
            let behind =
                nodes.iter().filter(|(_, confirmed)| !confirmed).map(|(name, _)| name.clone());
            KillStatus {
                confirmed: nodes.len() - behind.clone().count(),
                nodes: nodes.len(),
                behind: behind.take(BEHIND_SHOWN_MAX).collect(),
                ignored_by: kill.param().map(|_| Vec::new()),
                ..kill
            }
        };
        self.kills
            .statuses(now)
            .filter(|kill| channel.is_none_or(|channel| channel == kill.channel))
            .map(progress)
            .collect()
    }
}
