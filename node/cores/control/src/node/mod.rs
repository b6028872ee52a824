//! The control plane of one node.

mod findings;
mod membership;
mod messages;
mod missed_games;
mod own_games;
mod reporting;
mod rollouts;
mod runs;
mod scans;
mod status;
mod stopped;
mod storage;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cairn_core::Agent;
use cairn_games::{Monitor, Pods};
use cairn_gossip::{ChannelRecord, Epoch, Input, Member, NodeId, Replica, Time};
use cairn_merkle::Digest;
use cairn_types::health::{Finding, Refusal};

use self::membership::CachedCensus;
pub use self::storage::Snapshot;
use crate::defects::Defects;
use crate::fleet::election::{self, Candidacy, Election};
use crate::fleet::supply::Supply;
use crate::fleet::survey::{Respondents, SurveyRequest, Topic};
use crate::fleet::{AbsentPorts, Dialable, Fleet, Lag, PortCheck, PortState, Ports, Queries};
use crate::health::disagreement::{self, Fingerprints};
use crate::health::durability;
use crate::health::findings::{Leaders, Onsets};
use crate::host::Host;
use crate::records::epoch;
use crate::records::kill::{Kill, Kills, Register};
use crate::report::Report;
use crate::report::details::Record;
use crate::rollout::{Gatekeeper, Leader, MetricGate, Rollouts};
use crate::startup::Startup;
use crate::startup::recovery::Start;
use crate::timing::{CONFIRMING_PERIOD, IDLE_PERIOD, JOINING_PERIOD, ROLLOUT_PERIOD};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeRole {
    /// Has no coordinator, and holds only the versions of its own channels.
    Agent,
    /// Uses etcd, may become leader, and holds every retained version.
    Controller,
    /// A controller whose coordinator is in its own state directory.
    Embedded,
}

/// A node's settings, beyond those of its core.
#[derive(Clone, Debug)]
pub struct Profile {
    pub node: NodeId,
    pub name: String,
    pub channels: Vec<String>,
    pub role: NodeRole,
    /// The URL of the node's API, if it has one.
    pub api: Option<String>,
    /// Whether the previous process ended without a graceful stop.
    pub follows_crash: bool,
    pub start: Start,
    /// Whether a replaced controller reports a problem until a host has found it.
    pub expects_hosts: bool,
    /// The metric gates that this node can measure, by name.
    pub metric_gates: BTreeMap<String, MetricGate>,
    /// Seeded defects, for the simulation.
    #[doc(hidden)]
    pub defects: Defects,
}

/// An action for the I/O shell to perform.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Pass this to the core.
    Gossip(Input),
    /// Start or stop watching the coordinator.
    Watch(bool),
    /// Enter or leave the leader election.
    Candidacy(Candidacy),
    /// Sign this with `controller.key` and pass it to the core as a notice.
    SignEpoch(Epoch),
    /// Sign this expiry of a kill with `controller.key` and pass it to the core as a notice.
    SignKill(Kill),
    /// This revoked kill no longer disables its rule: apply the channel's kill switches again.
    KillLapsed(Kill),
    /// Pass this revoked record through [`crate::records::authority::countersign`], and propose the result to the core.
    Countersign(ChannelRecord),
    /// Read this version from the archive, if it is there.
    Restore(Digest),
    /// Pass [`cairn_core::Input::Unavailable`] for this channel to the core.
    FallBack(String),
    /// Give the fleet of an embedded coordinator its id.
    CreateFleetId,
    /// Keep this on disk, for [`Control::load_census`] at the next start.
    SaveCensus(Bytes),
    /// Keep this on disk, for [`Control::load_runs`] at the next start.
    SaveRuns(Bytes),
    /// Store this recovery floor, for [`Start::Resumed`].
    SaveFloor(u64),
    /// Open and close a TCP connection, and pass the result to [`Control::record_port`].
    CheckPort(PortCheck),
    /// Begin a handshake, and call [`Control::record_identity`] if that peer answers.
    CheckIdentity(PortCheck),
}

/// The control plane of one node. It reads the node's core and [`Host`], and changes neither.
///
/// The shell calls [`Control::report`] whenever one of them has changed, and [`Control::poll`] at
/// [`Control::next_poll`].
#[derive(Debug)]
pub struct Control {
    profile: Profile,
    fleet: Fleet,
    startup: Startup,
    census: Option<CachedCensus>,
    /// This node's latest report, untruncated.
    own: Report,
    record: Record,
    encoded: Option<reporting::Encoded>,
    /// The next refresh of the game statistics in `own`.
    games_due: Time,
    downloads_due: Time,
    monitors: BTreeMap<String, Monitor>,
    /// A controller's record of each channel's sidecars.
    pods: BTreeMap<String, Pods>,
    runs: runs::RunCounts,
    gatekeeper: Gatekeeper,
    rollouts: Rollouts,
    ports: Ports,
    absent_ports: AbsentPorts,
    /// See [`Control::expect_command`].
    command_until: Time,
    dialable: Dialable,
    stopped: stopped::StoppedAgents,
    own_games: own_games::OwnGames,
    last_scan: scans::Scan,
    leader: Leader,
    election: Election,
    candidacy: Candidacy,
    kills: Kills,
    lag: Lag,
    /// The direct status requests for each recorded channel's generation, and for its kill switches.
    queries: BTreeMap<String, (Queries, Queries)>,
    supply: Supply,
    durability: durability::Tracker,
    /// The time since which an embedded controller has had a release but no fleet id.
    anonymous_since: Option<Time>,
    /// For each channel, the time since which some node has been ahead of its record.
    ahead_since: BTreeMap<String, Time>,
    overloaded_since: Option<Time>,
    /// The refusals that bridges have reported here, each with its expiry.
    refusals: Vec<(Refusal, Time)>,
    fingerprints: Option<Fingerprints>,
    disagreements: disagreement::Tracker,
    onsets: Onsets,
    leaders: Leaders,
    /// A controller's last findings, and their time.
    findings: Vec<Finding>,
    findings_at: Time,
    /// Whether this node's games were in trouble then.
    had_game_trouble: bool,
    /// The last [`Input::Hosts`], [`Input::FormerMembers`] and [`Input::Aggregator`].
    event_hosts: Vec<Member>,
    former_members: BTreeSet<NodeId>,
    aggregator: Option<NodeId>,
    next_poll: Time,
    rest: Option<Rest>,
}

/// A poll that is skipped, because the node has no coordinator and no games to observe.
#[derive(Clone, Copy, Debug)]
struct Rest {
    /// The poll still runs at this time if this node or a member changes.
    skipped: Time,
    changes_count: u64,
}

impl Control {
    /// Starts with the verified kill switches from the node's store.
    pub fn new(profile: Profile, stored: impl IntoIterator<Item = Register>, now: Time) -> Control {
        let mut kills = Kills::default();
        stored.into_iter().for_each(|register| kills.insert(register, now));
        let is_controller = profile.role != NodeRole::Agent;
        Control {
            election: Election::new(profile.node, is_controller),
            startup: Startup::new(is_controller, profile.start, profile.expects_hosts, now),
            census: None,
            record: Record::default(),
            encoded: None,
            profile,
            fleet: Fleet::lazy(is_controller),
            own: Report::default(),
            monitors: BTreeMap::new(),
            pods: BTreeMap::new(),
            runs: runs::RunCounts::default(),
            gatekeeper: Gatekeeper::default(),
            rollouts: Rollouts::default(),
            ports: Ports::default(),
            absent_ports: AbsentPorts::default(),
            command_until: Time::ZERO,
            dialable: Dialable::default(),
            stopped: stopped::StoppedAgents::default(),
            own_games: own_games::OwnGames::default(),
            last_scan: scans::Scan::default(),
            leader: Leader::default(),
            candidacy: Candidacy::Follower(None),
            kills,
            lag: Lag::default(),
            queries: Default::default(),
            supply: Supply::default(),
            durability: durability::Tracker::default(),
            games_due: Time::ZERO,
            downloads_due: Time::ZERO,
            anonymous_since: None,
            ahead_since: BTreeMap::new(),
            overloaded_since: None,
            refusals: Vec::new(),
            fingerprints: None,
            disagreements: disagreement::Tracker::default(),
            onsets: Onsets::default(),
            leaders: Leaders::default(),
            findings: Vec::new(),
            findings_at: Time::ZERO,
            had_game_trouble: false,
            event_hosts: Vec::new(),
            former_members: BTreeSet::new(),
            aggregator: None,
            next_poll: now,
            rest: None,
        }
    }

    pub fn election(&self) -> &Election {
        &self.election
    }

    /// Records an update about the coordinator, and makes the next poll due immediately.
    pub fn on_coordinator_event(&mut self, event: election::Event) {
        match event {
            election::Event::Alone => self.startup.join(true, Time::ZERO),
            election::Event::Foreign(Some(_)) => self.durability.end_watch(),
            _ => {}
        }
        self.election.handle(event);
        self.next_poll = Time::ZERO;
    }

    pub fn kills(&self) -> &Kills {
        &self.kills
    }

    /// Returns the kill switches, to store what the replica has accepted or dropped.
    pub fn kills_mut(&mut self) -> &mut Kills {
        self.next_poll = Time::ZERO;
        &mut self.kills
    }

    /// Returns the time of the next poll. Any input to the core may move it.
    pub fn next_poll(&self, core: &Agent) -> Time {
        let ended = self.rest.filter(|rest| core.replica().changes(0).0 != rest.changes_count);
        ended.map_or(self.next_poll, |rest| rest.skipped.min(self.next_poll))
    }

    /// Runs the periodic decisions: the election, gates, bake times, expiring kills and epochs.
    pub fn poll(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Effect> {
        let (mut effects, facts, replica) = (Vec::new(), host.facts(), core.replica());
        self.fleet.advance(now);
        match replica.config().is_ephemeral && !self.supply.needs_more_suppliers() {
            true => self.fleet.apply_changes(replica),
            false => self.fleet.refresh(replica),
        }
        let watched = self.election.watches();
        let cannot_store = facts.cannot_store() && !self.profile.defects.lead_without_disk.is_on();
        let candidacy = (self.has_joined(now)).then(|| {
            self.election.decide(&self.fleet, facts.has_controller_key, cannot_store, now)
        });
        if self.election.watches() != watched {
            self.durability.end_watch();
            effects.push(Effect::Watch(!watched));
        }
        if let Some(candidacy) = candidacy.filter(|candidacy| *candidacy != self.candidacy) {
            self.candidacy = candidacy;
            effects.push(Effect::Candidacy(candidacy));
        }
        if self.profile.role != NodeRole::Agent {
            effects.extend(self.check_successors(now).into_iter().map(Effect::CheckIdentity));
        }
        self.update_discovery(replica, now);
        self.observe_stopped(replica, facts.time_ms, now);
        self.observe_pods(replica, now);
        self.phase(replica, false, now);
        effects.extend(self.report(core, host, now));
        let hosts = self.fleet.event_hosts();
        if hosts != self.event_hosts {
            self.event_hosts.clone_from(&hosts);
            effects.push(Effect::Gossip(Input::Hosts(hosts)));
        }
        effects.extend(self.update_aggregator());
        if !self.fleet.is_partial() {
            self.observe_if_due(core, now);
        }
        self.track_generations(core, now);
        self.observe_leaders(replica, now);
        if self.profile.role != NodeRole::Agent {
            effects.extend(self.startup.recovery.take_unsaved().map(Effect::SaveFloor));
            let checks = self.ports.poll(&self.fleet, self.rollouts.silent_canaries(), now);
            effects.extend(checks.into_iter().map(Effect::CheckPort));
        }
        effects.extend(self.check_absent_ports(now).into_iter().map(Effect::CheckPort));
        effects.extend(self.kills.take_lapsed(now).into_iter().map(Effect::KillLapsed));
        effects.extend(self.find_missing_versions(core, host, now));
        effects.extend(self.create_fleet_id(replica, &facts, now));
        if facts.has_controller_key {
            let revoked = replica.channels().filter(|name| replica.revoked(name).is_some());
            effects.extend(
                revoked.filter_map(|name| replica.channel(name)).cloned().map(Effect::Countersign),
            );
        }
        if self.election.is_leader() && facts.has_controller_key {
            let expired = self.kills.take_expired(now).into_iter();
            effects.extend(
                expired
                    .map(|kill| Effect::SignKill(kill.expiry(&self.profile.name, facts.time_ms))),
            );
            let (current, age) = replica.epoch(now);
            let due = epoch::next_if_due(current, age, facts.epoch_age);
            let revoked_by = facts.epoch_revoked_by.filter(|_| current.number > 0 || due.is_some());
            let replacement = revoked_by.map(|serial| epoch::replacement(current, serial));
            effects.extend(replacement.or(due).map(Effect::SignEpoch));
        }
        let pace = self.pace(replica, now);
        let period = match () {
            () if self.startup.is_joining() => Some(pace.stretch(JOINING_PERIOD)),
            () if self.gatekeeper.is_confirming(now) || self.own.awaited_channels().count() > 0 => {
                Some(pace.stretch(CONFIRMING_PERIOD))
            }
            () if self.awaits_members(now) || self.supply.is_fetching() => {
                Some(pace.stretch(ROLLOUT_PERIOD))
            }
            () if !self.rollouts.is_empty() || !self.own.rollouts.is_empty() => {
                Some(pace.in_rollout(self.is_canary()))
            }
            () => None,
        };
        let is_at_rest = period.is_none()
            && self.profile.role == NodeRole::Agent
            && !facts.kills_unwritten
            && !facts.cannot_store()
            && self.own.usage.is_empty()
            && self.monitors.values().all(Monitor::is_absent);
        let periodic = now.plus(period.unwrap_or(IDLE_PERIOD));
        let changes_count = self.fleet.changes_count();
        self.rest = is_at_rest.then_some(Rest { skipped: periodic, changes_count });
        let deadlines = [
            self.kills.next_expiry(now),
            self.supply.next_round(),
            (!is_at_rest).then_some(periodic),
        ];
        self.next_poll = deadlines.into_iter().flatten().fold(replica.next_tick(now), Time::min);
        effects
    }

    fn pace(&self, replica: &Replica, now: Time) -> scans::Pace {
        let (members, overload) = (replica.others_count(), replica.overload(now));
        scans::Pace { role: self.profile.role, members, overload }
    }

    /// Chooses the first controller that may aggregate the statuses, so that confirmations take no detour.
    fn update_aggregator(&mut self) -> Option<Effect> {
        let others = self.fleet.priority_reports().map(|(member, report)| (member.node, report));
        let all = others.chain([(self.profile.node, &self.own)]);
        let chosen =
            all.filter(|(_, report)| report.controller.may_aggregate).map(|(node, _)| node).min();
        let is_new = std::mem::replace(&mut self.aggregator, chosen) != chosen;
        is_new.then_some(Effect::Gossip(Input::Aggregator(chosen)))
    }

    /// Completes an [`Effect::CheckPort`].
    pub fn record_port(&mut self, check: &PortCheck, state: PortState, now: Time) {
        self.ports.record(check, state, now);
        self.absent_ports.record(check, state);
    }

    /// Chooses the nodes to survey about a channel's games. Previews exclude canaries, to compare with the
    /// baseline.
    pub fn respondents(&mut self, core: &Agent, request: &SurveyRequest) -> Respondents {
        self.fleet.refresh(core.replica());
        let is_preview = matches!(request.topic, Topic::Preview(_) | Topic::Amounts(_));
        let staged = core
            .replica()
            .directive(&request.channel)
            .filter(|one| is_preview && one.rollout.is_some());
        let excluded = staged.map(|directive| directive.target.digest);
        Respondents::choose(&self.fleet, (self.profile.node, &self.own), request, excluded)
    }

    /// Returns whether this node fires the timers while no leader is elected, as of the last poll: the
    /// controller with the lowest id, because only controllers hold all versions. Without one it is the
    /// lowest long-lived agent; an ephemeral one could not publish.
    pub fn is_fallback_leader(&self, core: &Agent) -> bool {
        let own = core.replica().stream().origin;
        let controller = self.fleet.priority_members().find(|member| member.is_controller());
        if self.profile.role != NodeRole::Agent {
            return controller.is_none_or(|lowest| own < lowest.node);
        }
        let mut long_lived = self.fleet.live().filter(|member| !member.is_ephemeral);
        !core.replica().config().is_ephemeral
            && controller.is_none()
            && long_lived.next().is_none_or(|lowest| own < lowest.node)
    }

    /// Returns whether a running rollout includes this node, as of the last report.
    pub fn is_canary(&self) -> bool {
        self.own.rollouts.iter().any(|part| part.included)
    }

    /// Returns the inputs that announce a graceful stop, after the last report. A canary tells the controllers
    /// itself: its peers may be stopping too, and a stop that the leader does not hear of counts as a crash.
    pub fn departure(&self) -> Vec<Input> {
        let members = self.fleet.priority_reports().map(|(member, _)| member);
        let controllers = members.filter(|member| self.is_canary() && member.is_controller());
        controllers.map(|member| Input::SendStatus(member.node)).chain([Input::Leaving]).collect()
    }

    /// Returns whether other nodes are known, and all have announced their shutdown. A member that has been down for
    /// longer than a restart is awaited only for events that no peer has.
    ///
    /// Only statuses count, because a node can pass them on when it leaves. The last peers would otherwise wait in vain.
    pub fn are_all_peers_leaving(&mut self, core: &Agent, now: Time) -> bool {
        self.fleet.refresh(core.replica());
        let mut members = self.fleet.all().peekable();
        let is_replicated = core.replica().unreplicated().next().is_none();
        members.peek().is_some()
            && members.all(|member| {
                member.is_leaving()
                    || is_replicated
                        && member
                            .down
                            .as_ref()
                            .is_some_and(|down| down.downtime(now) >= crate::timing::RESTART_MAX)
            })
    }

    /// Panics if the internal state is inconsistent.
    #[cfg(debug_assertions)]
    pub fn check_invariants(&self, core: &Agent) {
        self.fleet.check_invariants(core.replica());
        self.kills.check_invariants();
        self.rollouts.check_invariants();
        self.runs.check_invariants(self.profile.role);
        self.monitors.values().for_each(Monitor::check_invariants);
        self.pods.values().for_each(Pods::check_invariants);
        assert!(!self.fleet.contains(&self.profile.node), "this node counts itself twice");
        if self.profile.role == NodeRole::Agent {
            assert!(self.census.is_none(), "an agent keeps a census");
        } else {
            assert!(self.rest.is_none(), "a controller skips polls");
        }
    }
}
