//! What this node says about itself: status, readiness, and the state that peers are shown.

use cairn_core::ChannelStatus as CoreChannel;
use cairn_gossip::VersionVector;
use cairn_gossip::status::STATUS_BYTES_MAX;
use cairn_types::status::{
    ChannelStatus, Check, FETCH_CODE, MemberChannel, Progress, Readiness, Rejection, Status, Trial,
    is_of_host,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::event_loop::Running;
use super::members;
use super::watchers::Sight;

/// What a node tells its peers about itself. Append-only, behind a version byte.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(super) struct NodeState {
    pub(super) name: String,
    pub(super) channels: Vec<MemberChannel>,
    /// What it sees of the coordinator; none when it has none, or does not say.
    pub(super) sight: Option<Sight>,
    /// How it does in releases in steps.
    pub(super) trials: Vec<Trial>,
    /// Which kills are in force there, see [`super::kills`].
    pub(super) kills: u64,
    /// Where it is dialled: others ask for it when it is down.
    pub(super) addr: String,
    /// Id of the root key that it trusts.
    pub(super) root: String,
    /// Whether it has no `controller.key`.
    pub(super) keyless: bool,
    /// It was told to stop, and is about to.
    pub(super) leaves: bool,
    /// Which step added it, for each of `trials`.
    pub(super) added_by: Vec<Option<u8>>,
    /// Its disk has no room for events and versions.
    pub(super) disk_full: bool,
    /// The zone of its games, empty without one.
    pub(super) zone: String,
}

/// Version of [`NodeState`]'s layout.
const STATE_FORMAT: u8 = 1;

/// Bytes of a reason that peers are told.
const REASON_CHARS_MAX: usize = 160;

impl NodeState {
    /// As much as peers take: of a node with many channels some are left out, those with a release in
    /// steps last.
    pub(super) fn encode(mut self) -> Vec<u8> {
        let trials = &self.trials;
        let is_tried = |name: &String| trials.iter().any(|trial| trial.channel == *name);
        self.channels.sort_by_key(|one| !is_tried(&one.channel));
        loop {
            let bytes = postcard::to_extend(&self, vec![STATE_FORMAT]).unwrap_or_default();
            let fits = bytes.len() <= STATUS_BYTES_MAX;
            if fits || (self.channels.pop().is_none() && self.trials.pop().is_none()) {
                return bytes;
            }
        }
    }

    /// What a later release added at the end is skipped. `None` for another format: that node is shown
    /// without details.
    pub(super) fn decode(bytes: &[u8]) -> Option<NodeState> {
        let (&STATE_FORMAT, body) = bytes.split_first()? else { return None };
        let ((name, channels), mut rest) = postcard::take_from_bytes(body).ok()?;
        let (sight, trials) = (added(&mut rest), added(&mut rest));
        let (kills, addr) = (added(&mut rest), added(&mut rest));
        let root = added(&mut rest);
        let (keyless, leaves) = (added(&mut rest), added(&mut rest));
        let (mut trials, added_by): (Vec<Trial>, Vec<Option<u8>>) = (trials, added(&mut rest));
        let (disk_full, zone) = (added(&mut rest), added(&mut rest));
        for (trial, step) in trials.iter_mut().zip(&added_by) {
            trial.added_by = *step;
        }
        Some(NodeState {
            added_by,
            name,
            channels,
            sight,
            trials,
            kills,
            addr,
            root,
            keyless,
            leaves,
            disk_full,
            zone,
        })
    }
}

/// The next field that was added since the first release with this format; its default when the node
/// runs one before it.
fn added<T: Default + DeserializeOwned>(rest: &mut &[u8]) -> T {
    let (field, after) = postcard::take_from_bytes(std::mem::take(rest)).unwrap_or_default();
    *rest = after;
    field
}

impl Running {
    pub(super) fn status(&self) -> Status {
        let core = self.core.status();
        let replica = self.core.replica();
        let mut status = Status {
            node: self.node.to_string(),
            name: self.name.clone(),
            zone: self.zone.clone(),
            gossip: self.gossip.to_string(),
            origin: self.node.to_string(),
            incarnation: self.starts,
            root: core.root,
            vector: text(&core.vector),
            problems: Vec::new(),
            members: self.member_statuses(),
            seeds: self.seed_statuses(),
            channels: self.channels.iter().map(|name| self.channel(name, &core.channels)).collect(),
            trials: self.trials.clone(),
            kills: self.kill_statuses(None).into_iter().filter(|one| one.off).collect(),
            coordinator: self.coordination.status(),
            keys: self.keys(),
            delivered_count: self.delivered_count,
            duplicates_count: replica.stats().duplicates + replica.stats().suppressed,
            log_bytes: replica.log_bytes(),
            log_bytes_max: self.limits.log_bytes_max,
            log: self.log_status(),
            uptime_ms: self.clock.now().as_millis(),
        };
        status.problems = members::problems(&status, self.own_problems(&status));
        status
    }

    fn channel(&self, name: &str, core: &[CoreChannel]) -> ChannelStatus {
        let replica = self.core.replica();
        let directive = replica.directive(name);
        let desired = directive.map_or(0, |directive| directive.generation);
        let core = core.iter().find(|channel| channel.channel == name);
        let live = self.live.load(name);
        let live_generation = live.as_ref().map_or(0, |live| live.generation());
        let rejected = core
            .and_then(|channel| channel.rejected.as_ref())
            .filter(|rejected| rejected.generation >= desired)
            .map(|rejected| &rejected.fault);
        // What this machine failed at is tried again: that rejects nothing.
        let stuck = self.retries.fault(name, desired);
        let stuck = stuck.or(rejected.filter(|fault| is_of_host(&fault.code)));
        let rejected = rejected.filter(|fault| !is_of_host(&fault.code));
        // In a release in steps that is the old version, until the step of this node comes.
        let wanted = directive.map(|directive| self.core.wanted(directive));
        let unfetched = wanted
            .and_then(|wanted| replica.bundle(&wanted.digest).and_then(|found| found.rejected));
        let progress = match core.map(|channel| channel.pointers) {
            _ if desired == 0 => Progress::None,
            _ if rejected.is_some() => Progress::Rejected,
            _ if live_generation >= desired => Progress::Active,
            Some(reached) if reached.staged >= desired => Progress::Staged,
            Some(reached) if reached.stored >= desired => Progress::Stored,
            Some(reached) if reached.verified >= desired => Progress::Verified,
            Some(reached) if reached.fetched >= desired => Progress::Fetched,
            _ => Progress::Heard,
        };
        let rejection = |code: &str, reason: &str| Rejection {
            code: code.to_owned(),
            reason: reason.to_owned(),
        };
        ChannelStatus {
            channel: name.to_owned(),
            generation: desired,
            desired: wanted.map(|wanted| wanted.version.clone()),
            desired_digest: wanted.map(|wanted| wanted.digest),
            progress,
            rejected: rejected
                .or(stuck)
                .map(|fault| rejection(&fault.code, &fault.detail))
                .or_else(|| {
                    let missing = unfetched.filter(|_| progress < Progress::Stored)?;
                    Some(rejection(FETCH_CODE, &missing))
                }),
            active_generation: live_generation,
            active: live.as_ref().map(|live| live.version().to_owned()),
            active_digest: live.as_ref().map(|live| live.digest()),
            staged: core
                .map(|channel| channel.kept.iter().map(|kept| kept.version.clone()).collect())
                .unwrap_or_default(),
            staleness_ms: self.live.heard().staleness_ms(),
            actor: directive.map(|directive| directive.actor.clone()),
            reason: directive.map(|directive| directive.reason.clone()),
            frozen: directive.is_some_and(|directive| directive.freeze),
        }
    }

    pub(super) fn readiness(&self) -> Readiness {
        let mut checks = Vec::new();
        for channel in &self.channels {
            let live = self.live.load(channel);
            checks.push(Check {
                name: format!("channel {channel}"),
                ok: live.is_some(),
                required: true,
                detail: match &live {
                    Some(live) => {
                        format!("serving {} (generation {})", live.version(), live.generation())
                    }
                    None => "nothing was ever active here".to_owned(),
                },
            });
        }
        let coordinator = self.coordination.status();
        checks.push(Check {
            name: "coordinator".to_owned(),
            ok: coordinator.reachable,
            required: false,
            detail: match coordinator.detail {
                None => "reachable".to_owned(),
                Some(reason) => format!("unreachable: {reason}; serving the last known good"),
            },
        });
        let peers = self.core.replica().others_count();
        let unreached = self.seed_statuses().into_iter().next().filter(|_| peers == 0);
        checks.push(Check {
            name: "peers".to_owned(),
            ok: unreached.is_none(),
            required: false,
            detail: match unreached {
                Some(seed) => format!("none; {}: {}", seed.addr, seed.reason),
                None => format!("{peers} alive"),
            },
        });
        checks.push(Check {
            name: "store".to_owned(),
            ok: self.full.is_none() && !self.refuses,
            required: false,
            detail: match &self.full {
                Some(full) => format!("writes wait, reads go on: {full}"),
                None if self.refuses => "no room for events and versions".to_owned(),
                None => format!("{} writes under way", self.persists_count),
            },
        });
        checks.push(self.events_check());
        // Worst first.
        checks.sort_by_key(|check| (check.ok, !check.required));
        Readiness { ready: checks.iter().all(|check| check.ok || !check.required), checks }
    }

    /// Whether this node has the events that the others have. Consumers that are new start from now in
    /// either case.
    fn events_check(&self) -> Check {
        let replica = self.core.replica();
        let missing = replica.ahead().missing_from(replica.vector());
        let behind = missing.iter().map(|range| range.last - range.first + 1);
        let behind = behind.fold(0, u64::saturating_add);
        Check {
            name: "events".to_owned(),
            ok: replica.has_compared() && behind == 0,
            required: false,
            detail: match (replica.has_compared(), behind) {
                (false, _) => "no peer has told yet what there is".to_owned(),
                (true, 0) => "up to date".to_owned(),
                (true, behind) => format!("catching up: {behind} events behind"),
            },
        }
    }

    /// This node's own state, as peers are told.
    pub(super) fn own_state(&self) -> NodeState {
        let core = self.core.channels();
        let channels = self.channels.iter().map(|name| {
            let status = self.channel(name, &core);
            MemberChannel {
                channel: status.channel,
                generation: status.generation,
                active_generation: status.active_generation,
                active_digest: status.active_digest,
                rejected: status.rejected.map(|rejected| Rejection {
                    reason: rejected.reason.chars().take(REASON_CHARS_MAX).collect(),
                    ..rejected
                }),
            }
        });
        NodeState {
            name: self.name.chars().take(64).collect(),
            channels: channels.collect(),
            sight: Some(self.coordination.sight()),
            added_by: self.trials.iter().map(|trial| trial.added_by).collect(),
            trials: self.trials.clone(),
            kills: self.switching.in_force(),
            addr: self.core.replica().config().addr.to_string(),
            root: self.verifier.keyring().root().id().to_string(),
            disk_full: self.refuses,
            leaves: self.leaves,
            keyless: self.controller.is_none(),
            zone: self.zone.clone().unwrap_or_default(),
        }
    }
}

fn text(vector: &VersionVector) -> std::collections::BTreeMap<String, u64> {
    vector.iter().map(|(stream, seq)| (stream.to_string(), *seq)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(channels_count: usize) -> NodeState {
        let channel = |index| MemberChannel {
            channel: format!("hunt/channel-{index}"),
            generation: 7,
            active_generation: 7,
            active_digest: Some(cairn_merkle::Digest::of(b"live")),
            rejected: None,
        };
        let sight = Some(Sight { reaches: true, leads: true, failures: 3, keyless: false });
        let channels = (0..channels_count).map(channel).collect();
        let rejected = Rejection { code: "gate.slow".to_owned(), reason: "slow".to_owned() };
        let (channel, failed) = ("hunt/prod".to_owned(), Some(rejected));
        let added_by = Some(2);
        let trials = vec![Trial { channel, generation: 7, included: true, failed, added_by }];
        let (name, addr, root) = ("game-1".to_owned(), "game-1:7601".to_owned(), "r".repeat(32));
        let (kills, leaves, keyless, disk_full) = (7, true, true, true);
        let zone = "eu-west".to_owned();
        let added_by = vec![added_by];
        NodeState {
            name,
            channels,
            sight,
            trials,
            kills,
            addr,
            root,
            keyless,
            leaves,
            disk_full,
            zone,
            added_by,
        }
    }

    #[test]
    fn a_state_is_read_from_releases_before_and_after_this_one() {
        let told = state(2);
        let bytes = told.clone().encode();
        assert_eq!(NodeState::decode(&bytes), Some(told.clone()));
        assert_eq!(NodeState::decode(&[&bytes[..], b"a later field"].concat()), Some(told.clone()));
        let before = (&told.name, &told.channels);
        let before = postcard::to_extend(&before, vec![STATE_FORMAT]).unwrap();
        let expected = NodeState {
            name: told.name.clone(),
            channels: told.channels.clone(),
            ..NodeState::default()
        };
        assert_eq!(NodeState::decode(&before), Some(expected));
        assert_eq!(NodeState::decode(&[STATE_FORMAT + 1]), None);
    }

    #[test]
    fn a_node_with_many_channels_tells_as_many_as_fit() {
        let bytes = state(64).encode();
        assert!(bytes.len() <= STATUS_BYTES_MAX);
        let told = NodeState::decode(&bytes).unwrap();
        assert!((10..64).contains(&told.channels.len()), "{}", told.channels.len());
        assert_eq!((told.sight, told.trials), (state(0).sight, state(0).trials));
    }
}
