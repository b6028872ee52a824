//! The coordinator as one agent sees it. Nothing here is waited for.
//!
//! A few members watch it, are in its registry and stand for controller ([`super::watchers`] says
//! which); the others hear from them by gossip. What a caller asks of the coordinator goes there from
//! every agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_coordinator::{
    Coordinator, CoordinatorError, Leadership, NodeRecord, Revision, WatchEvent,
};
use cairn_gossip::{Address, BundleHead, ChannelRecord, NodeId, Time};
use cairn_types::status::{CoordinatorStatus, NO_ANSWER_YET};
use futures::StreamExt;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;

use super::election::Standing;
use super::event::Event;
use super::event_loop::Running;
use super::publish::{Place, believed, place};
use super::status::NodeState;
use super::watchers::{Sight, Watchers};
use crate::telemetry::of_directive;

/// How often a node decides anew whether it watches, if nothing happens.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The same while it joins: what members say arrives within milliseconds.
const LOOK_WHILE_JOINING: Duration = Duration::from_millis(50);
/// How long an agent that starts waits for the members that the registry or its seeds name, before it
/// takes itself for alone.
const JOIN_WITHIN: Duration = Duration::from_secs(2);

/// What is known of the coordinator.
pub(super) struct Coordination {
    pub(super) coordinator: Arc<dyn Coordinator>,
    node: NodeId,
    /// What stands in the registry while this node watches.
    registered: NodeRecord,
    /// Weakly, because an agent without a handle ends.
    events: mpsc::WeakSender<Event>,
    watchers: Watchers,
    /// The watch that counts, by number: what an earlier one still says is old.
    watch: u64,
    watching: Option<AbortHandle>,
    /// Set while it is not known yet whether others are there.
    joining: Option<Time>,
    pub(super) look_at: Time,
    /// What the others were told last.
    told: Sight,
    /// Whether other members say that they reach it.
    others_reach: bool,
    /// Whether some live member, this one included, has `controller.key`.
    has_key: bool,
    standing: watch::Sender<Standing>,
    /// Set by the first `Synced`: before it, silence is not consent.
    synced: bool,
    unreachable: Option<String>,
    leader: Option<String>,
    /// What stands there per channel: revision, and the place of its newest directive.
    stored: BTreeMap<String, (Revision, Place)>,
    writing_back: BTreeSet<String>,
    /// Versions that it told and that are not kept yet.
    pub(super) versions: Vec<BundleHead>,
    /// Nodes in the registry: ways into the cluster.
    pub(super) seeds: BTreeMap<NodeId, Address>,
}

impl Coordination {
    pub(super) fn new(
        coordinator: Arc<dyn Coordinator>,
        registered: NodeRecord,
        events: mpsc::WeakSender<Event>,
        standing: watch::Sender<Standing>,
        keyless: bool,
    ) -> Coordination {
        let node = registered.id;
        Coordination {
            coordinator,
            node,
            registered,
            events,
            watchers: Watchers::new(node, keyless),
            watch: 0,
            watching: None,
            joining: Some(Time::ZERO.plus(JOIN_WITHIN)),
            look_at: Time::ZERO,
            told: Sight::default(),
            others_reach: false,
            has_key: !keyless,
            standing,
            synced: false,
            unreachable: None,
            leader: None,
            stored: BTreeMap::new(),
            writing_back: BTreeSet::new(),
            versions: Vec::new(),
            seeds: BTreeMap::new(),
        }
    }

    /// Whether this node's own watch stands.
    pub(super) fn answers(&self) -> bool {
        self.synced && self.unreachable.is_none()
    }

    /// Whether it is there, as far as this node knows.
    pub(super) fn reachable(&self) -> bool {
        if self.watching.is_some() { self.answers() } else { self.others_reach }
    }

    pub(super) fn status(&self) -> CoordinatorStatus {
        let why = || match &self.unreachable {
            Some(reason) => reason.clone(),
            None if self.watching.is_some() || self.joining.is_some() => NO_ANSWER_YET.to_owned(),
            None => "no member that watches it reaches it".to_owned(),
        };
        let reachable = self.reachable();
        CoordinatorStatus {
            reachable,
            detail: (!reachable).then(why),
            leader: self.leader.clone(),
            watches: self.watching.is_some(),
            moves_releases: self.has_key,
        }
    }

    /// What the others are told.
    pub(super) fn sight(&self) -> Sight {
        self.watchers.sight(self.leads())
    }

    fn led_by(&mut self, leadership: Leadership) {
        self.leader = match leadership {
            Leadership::Leader { .. } => Some(self.node.to_string()),
            Leadership::Follower { leader } => Some(leader),
            Leadership::Lost { .. } => None,
        };
    }

    /// Whether this node was elected.
    pub(super) fn leads(&self) -> bool {
        self.watching.is_some()
            && self.leader.as_ref().is_some_and(|leader| *leader == self.node.to_string())
    }

    /// Whether it is on this node to write back: the leader does, or anyone while nobody leads
    /// (compare-and-swap lets one of them win).
    pub(super) fn is_ours_to_write(&self) -> bool {
        self.leader.is_none() || self.leads()
    }
}

/// Forward the coordinator's watch into the loop and keep this node in its registry, until the
/// task is dropped. Goes through the bounded queue of requests: a coordinator that tells more than
/// the loop takes is read more slowly.
async fn follow(
    coordinator: Arc<dyn Coordinator>,
    node: NodeRecord,
    watch: u64,
    events: mpsc::WeakSender<Event>,
) {
    let registered = async {
        // Kept until this task ends; registering goes on while the coordinator is away or refuses.
        let registered = coordinator.register_node(node).await;
        if let Err(error) = &registered {
            tracing::warn!(%error, hint = error.hint(), "this node cannot be in the registry");
        }
        std::future::pending::<()>().await;
    };
    let told = async {
        let mut told = coordinator.watch();
        while let Some(event) = told.next().await {
            let Some(events) = events.upgrade() else { return };
            if events.send(Event::Coordinator { watch, event }).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = registered => {}
        () = told => {}
    }
}

/// Ask the registry once who is there: a way into the cluster without configured seeds.
pub(super) async fn ask_registry(
    coordinator: Arc<dyn Coordinator>,
    internal: mpsc::UnboundedSender<Event>,
) {
    let nodes = coordinator.nodes().await;
    let nodes = nodes.inspect_err(|error| tracing::info!(%error, "the registry was not read"));
    let _ = internal.send(Event::Registry(nodes.unwrap_or_default()));
}

impl Running {
    /// Decides whether this node watches the coordinator, when it is time.
    pub(super) fn look_at_watchers(&mut self) {
        let now = self.clock.now();
        if now < self.coordination.look_at {
            return;
        }
        let members = self.core.replica().members();
        let mut others = Vec::with_capacity(members.len());
        let mut joined = members.len() > 1;
        for node in members.iter().map(|member| member.peer.node).filter(|node| *node != self.node)
        {
            match self.member_state(&node) {
                Some(NodeState { sight, keyless, .. }) => {
                    others.extend(sight.map(|sight| (node, Sight { keyless, ..sight })));
                }
                None => joined = false,
            }
        }
        let known = &mut self.coordination;
        if known.joining.is_some_and(|until| !joined && now < until) {
            known.look_at = now.plus(LOOK_WHILE_JOINING);
            return;
        }
        known.joining = None;
        known.look_at = now.plus(LOOK_EVERY);
        let answers = known.answers();
        let watches = known.watchers.decide(answers, &others, now);
        match known.watching.is_some() {
            false if watches => self.watch(),
            true if !watches => self.leave_it_to_others(),
            _ => {}
        }
        let known = &mut self.coordination;
        let leader = others.iter().find(|(_, sight)| sight.leads).map(|(node, _)| *node);
        known.others_reach = others.iter().any(|(_, sight)| sight.reaches);
        known.has_key = !known.sight().keyless || others.iter().any(|(_, sight)| !sight.keyless);
        let standing = match watches && known.watchers.stands(&others) {
            true => Standing::Candidate,
            false => {
                known.leader = leader.map(|leader| leader.to_string());
                Standing::Follower(leader)
            }
        };
        known.standing.send_if_modified(|before| std::mem::replace(before, standing) != standing);
        if known.told != known.sight() {
            known.told = known.sight();
            self.report_status();
        }
    }

    fn watch(&mut self) {
        tracing::info!("this node watches the coordinator");
        let known = &mut self.coordination;
        known.watch += 1;
        known.seeds.clear();
        let (coordinator, node) = (known.coordinator.clone(), known.registered.clone());
        let following = follow(coordinator, node, known.watch, known.events.clone());
        known.watching = Some(self.tasks.spawn(following));
    }

    fn leave_it_to_others(&mut self) {
        tracing::info!("this node leaves the coordinator to others");
        let known = &mut self.coordination;
        if let Some(watching) = known.watching.take() {
            watching.abort();
        }
        (known.synced, known.unreachable) = (false, None);
        known.stored.clear();
        self.live.heard().coordinator(false);
    }

    /// Who was in the registry when this node started.
    pub(super) fn registry(&mut self, nodes: &[NodeRecord]) {
        nodes.iter().for_each(|node| self.registered(node));
        if self.coordination.seeds.is_empty() {
            self.coordination.joining = None;
        }
        self.coordination.look_at = Time::ZERO;
    }

    pub(super) fn coordinated(&mut self, watch: u64, event: WatchEvent) {
        if self.coordination.watching.is_none() || self.coordination.watch != watch {
            return;
        }
        let is_about_the_link = matches!(
            event,
            WatchEvent::Synced { .. } | WatchEvent::Unreachable { .. } | WatchEvent::Reachable
        );
        if is_about_the_link {
            self.coordination.look_at = Time::ZERO;
        }
        match event {
            WatchEvent::Channel { channel, record, revision } => {
                // What nobody signed counts for nothing: it must not keep ours from going back.
                let stored = match believed(&self.verifier, &channel, &record) {
                    true => place(Some(&record)),
                    false => Place::default(),
                };
                self.coordination.stored.insert(channel.clone(), (revision, stored));
                let hop = tracing::info_span!("hop", node = self.name, addr = "coordinator");
                let of = record.newest().map(|newest| of_directive(&newest.digest()));
                crate::telemetry::continued_from(&hop, of.as_deref());
                let trace = crate::telemetry::carried(&hop);
                self.tell(cairn_gossip::Input::Watched { record, trace }.into());
                if let Some(record) = self.core.replica().channel(&channel).cloned() {
                    self.write_back_if_behind(&channel, &record);
                }
            }
            WatchEvent::ChannelGone { channel } => {
                self.coordination.stored.remove(&channel);
                if let Some(record) = self.core.replica().channel(&channel).cloned() {
                    self.write_back_if_behind(&channel, &record);
                }
            }
            WatchEvent::Synced { restored } => {
                self.coordination.synced = true;
                self.live.heard().coordinator(true);
                if restored {
                    tracing::warn!("the coordinator's history went back: the fleet's wins");
                }
                self.keep_versions();
                // What the fleet decided while it was away, or what it forgot.
                self.write_back_all();
            }
            WatchEvent::Unreachable { reason } => {
                tracing::warn!(reason, "coordinator unreachable: what is live stays live");
                self.coordination.unreachable = Some(reason);
                self.live.heard().coordinator(false);
            }
            WatchEvent::Reachable => {
                tracing::info!("coordinator reachable");
                self.coordination.unreachable = None;
            }
            WatchEvent::Corrupt { key, reason } => {
                self.metrics.alarm();
                tracing::error!(key, reason, "the coordinator holds a value that is not ours");
                self.look_at_corrupt(&key);
            }
            WatchEvent::Node(node) => self.registered(&node),
            WatchEvent::NodeGone { id } => {
                self.coordination.seeds.remove(&id);
            }
            WatchEvent::Version(record) => self.heard_version(&record),
        }
        self.metrics.coordinator(self.coordination.reachable());
    }

    /// A value that is not ours stands where a channel's record should: ask at which revision, so
    /// that ours can replace it.
    fn look_at_corrupt(&mut self, key: &str) {
        let channels: Vec<_> = self.core.replica().channels().map(str::to_owned).collect();
        for channel in channels.into_iter().filter(|channel| key.ends_with(channel.as_str())) {
            let coordinator = self.coordination.coordinator.clone();
            let internal = self.internal.clone();
            self.tasks.spawn(async move {
                if let Err(CoordinatorError::Corrupt { revision, .. }) =
                    coordinator.channel(&channel).await
                {
                    let _ = internal.send(Event::CorruptAt { channel, revision });
                }
            });
        }
    }

    /// Who leads changed: what the last leader did not write back is ours to write now.
    pub(super) fn led_by(&mut self, leadership: Leadership) {
        self.coordination.led_by(leadership);
        self.coordination.look_at = Time::ZERO;
        self.replace_unbelieved_epoch();
        if self.coordination.is_ours_to_write() {
            self.write_back_all();
        }
    }

    fn write_back_all(&mut self) {
        let replica = self.core.replica();
        let ours = |name: &str| Some((name.to_owned(), replica.channel(name)?.clone()));
        let ours: Vec<_> = replica.channels().filter_map(ours).collect();
        for (channel, record) in ours {
            self.write_back_if_behind(&channel, &record);
        }
        self.write_back_versions();
    }

    pub(super) fn corrupt_at(&mut self, channel: &str, revision: Revision) {
        self.coordination.stored.insert(channel.to_owned(), (revision, Place::default()));
        if let Some(record) = self.core.replica().channel(channel).cloned() {
            self.write_back_if_behind(channel, &record);
        }
    }

    /// A write back ended. What the watch told meanwhile was not compared, because one write of a
    /// channel is under way at a time: it is compared now. What it has yet to tell, it will.
    pub(super) fn written_back(&mut self, channel: &str, expected: Option<Revision>) {
        self.coordination.writing_back.remove(channel);
        let stored = self.coordination.stored.get(channel).map(|(revision, _)| *revision);
        if stored == expected {
            return;
        }
        if let Some(record) = self.core.replica().channel(channel).cloned() {
            self.write_back_if_behind(channel, &record);
        }
    }

    /// The fleet's higher signed generation wins over a coordinator that was restored from an
    /// old backup, or that was away during a break-glass rollback.
    pub(super) fn write_back_if_behind(&mut self, channel: &str, record: &ChannelRecord) {
        let known = &mut self.coordination;
        let stored = known.stored.get(channel);
        let stands_at = stored.map(|(_, stored)| *stored).unwrap_or_default();
        if !known.answers() || !known.is_ours_to_write() || stands_at >= place(Some(record)) {
            return;
        }
        if !known.writing_back.insert(channel.to_owned()) {
            return;
        }
        let expected = stored.map(|(revision, _)| *revision);
        let (coordinator, internal) = (known.coordinator.clone(), self.internal.clone());
        let (channel, record) = (channel.to_owned(), record.clone());
        self.tasks.spawn(async move {
            match coordinator.propose(&channel, expected, record).await {
                Ok(_) => tracing::info!(channel, "wrote our generation back to the coordinator"),
                // Somebody was faster, or it is away again: the watch tells, and we compare again.
                Err(error) => tracing::info!(channel, %error, "did not write back"),
            }
            let _ = internal.send(Event::WrittenBack { channel, expected });
        });
    }
}
