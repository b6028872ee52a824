//! The other nodes and their decoded reports.

mod lag;
pub(crate) mod members;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_gossip::status::Down;
use cairn_gossip::{Address, Input, NodeId, NodeStatus, Peer, Replica};
use cairn_merkle::Digest;

pub(crate) use self::lag::Lag;
use crate::report::{LEVEL_CONTENT, LEVEL_EXTENDED, Report};

/// How far above a valid record a member's generation still raises the floor. Reports are not signed, so
/// one member must not be able to use up a channel's generations.
const FLOOR_LEAD_MAX: u64 = 1 << 16;

/// Another node: live, or down within the last hour.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: NodeId,
    /// Its current run and address while it is live.
    pub(crate) live: Option<(Peer, Address)>,
    pub(crate) down: Option<Down>,
    /// `None` until its current run has reported.
    pub(crate) report: Option<Arc<Report>>,
    /// The run and sequence number of `report`.
    version: Option<(u64, u64)>,
}

impl Member {
    /// Its name, or the start of its id.
    pub(crate) fn name(&self) -> String {
        let short_id = || self.node.to_string().chars().take(8).collect();
        self.report.as_ref().map_or_else(short_id, |report| report.name.clone())
    }

    /// Whether it has a coordinator in its settings. Before release 0.3 every node does.
    pub(crate) fn is_controller(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.sight.is_some())
    }

    /// The version that it serves on a channel.
    pub(crate) fn active(&self, channel: &str) -> Option<Digest> {
        self.report.as_ref()?.served(channel)?.active_digest
    }

    /// The input that asks it whether it holds a version, if it is live.
    pub(crate) fn locate(&self, digest: Digest) -> Option<Input> {
        let (peer, addr) = self.live.clone()?;
        Some(Input::Locate { digest, peer, addr })
    }

    /// Whether it has announced its shutdown.
    pub(crate) fn leaves(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.leaves)
    }
}

/// A snapshot of the replica's membership: live nodes first, each group in order of ids.
#[derive(Debug, Default)]
pub(crate) struct Fleet(Vec<Member>);

impl Fleet {
    /// Takes a new snapshot. Only changed reports are decoded.
    pub(crate) fn refresh(&mut self, replica: &Replica) {
        let mut known: BTreeMap<NodeId, Member> =
            self.0.drain(..).map(|member| (member.node, member)).collect();
        let mut member = |node, status: Option<&NodeStatus>, live, down| {
            let version = status.map(|status| (status.boot, status.seq));
            let report = match known.remove(&node) {
                Some(known) if known.version == version => known.report,
                _ => status.and_then(|status| Report::decode(&status.bytes)).map(Arc::new),
            };
            Member { node, live, down, report, version }
        };
        let own = replica.own().node;
        for live in replica.members().into_iter().filter(|live| live.peer.node != own) {
            let status =
                replica.status(&live.peer.node).filter(|status| status.boot >= live.peer.boot);
            self.0.push(member(live.peer.node, status, Some((live.peer, live.addr)), None));
        }
        for (status, down) in replica.down() {
            self.0.push(member(status.node, Some(status), None, Some(down)));
        }
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Member> {
        self.0.iter()
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Member> {
        self.all().filter(|member| member.live.is_some())
    }

    /// The live members that are not shutting down.
    pub(crate) fn staying(&self) -> impl Iterator<Item = &Member> {
        self.live().filter(|member| !member.leaves())
    }

    /// The staying members that serve a channel, and those of which that cannot be ruled out.
    pub(crate) fn serving(&self, channel: &str) -> impl Iterator<Item = &Member> {
        self.staying().filter(move |member| {
            member.report.as_ref().is_none_or(|report| report.may_serve(channel))
        })
    }

    /// The staying members that run a release before 0.2.
    pub(crate) fn outdated(&self) -> impl Iterator<Item = &Member> {
        self.staying().filter(|member| {
            member.report.as_ref().is_some_and(|report| report.level < LEVEL_EXTENDED)
        })
    }

    /// The staying members that run a release before 0.5.
    pub(crate) fn before_0_5(&self) -> impl Iterator<Item = &Member> {
        self.staying().filter(|member| {
            member.report.as_ref().is_some_and(|report| report.level < LEVEL_CONTENT)
        })
    }

    /// The members that serve a channel, or may, and run a release before 0.5.
    pub(crate) fn without_content(&self, channel: &str) -> impl Iterator<Item = &Member> {
        self.serving(channel).filter(|member| {
            member.report.as_ref().is_some_and(|report| report.level < LEVEL_CONTENT)
        })
    }

    /// Each member with the highest generation of a channel that it has used. `valid` is the generation of
    /// this node's record, if that is valid.
    pub(crate) fn generations(
        &self,
        channel: &str,
        valid: Option<u64>,
    ) -> impl Iterator<Item = (&Member, u64)> {
        let generation_max = valid.map_or(u64::MAX, |valid| valid.saturating_add(FLOOR_LEAD_MAX));
        self.all().filter_map(move |member| {
            let served = member.report.as_ref()?.served(channel)?;
            let generation = served.generation.max(served.active_generation);
            (generation <= generation_max).then_some((member, generation))
        })
    }
}
