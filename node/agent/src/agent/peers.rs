//! What peers tell of themselves, who they are, and what they know of us.

use bytes::Bytes;
use cairn_coordinator::NodeRecord;
use cairn_gossip::{Address, Copied, NodeId};
use cairn_types::status::Trial;

use super::event_loop::Running;
use super::handle::Ended;
use super::status::NodeState;

impl Running {
    /// Tell the peers where this node's channels are, when that changed.
    pub(super) fn report_status(&mut self) {
        let trials = self.judged();
        let is_known = |trial: &Trial| {
            let same =
                |old: &Trial| old.channel == trial.channel && old.generation == trial.generation;
            self.trials.iter().any(same)
        };
        let begins_trial = trials.iter().any(|trial| trial.included && !is_known(trial));
        self.trials = trials;
        let (replica, now) = (self.core.replica(), self.clock.now());
        for (channel, directive) in
            replica.channels().filter_map(|n| Some((n, replica.directive(n)?)))
        {
            self.newest.hear(channel, directive.generation, now);
        }
        let state = Bytes::from(self.own_state().encode());
        self.tell(cairn_gossip::Input::SetStatus(state).into());
        if begins_trial {
            // Before the version is active: if that ends this node, others must know that it was trying it.
            self.tell(cairn_gossip::Input::FlushStatuses.into());
        }
    }

    /// What a member told last.
    pub(super) fn member_state(&self, node: &NodeId) -> Option<NodeState> {
        NodeState::decode(&self.core.replica().status(node)?.bytes)
    }

    /// The coordinator's registry names a node: a way into the cluster without configured seeds.
    pub(super) fn registered(&mut self, node: &NodeRecord) {
        if node.id == self.node {
            return;
        }
        match node.addr.parse::<Address>() {
            Ok(addr) => {
                self.coordination.seeds.insert(node.id, addr);
                let seeds = self.coordination.seeds.values().cloned().collect();
                self.tell(cairn_gossip::Input::Seeds(seeds).into());
            }
            Err(error) => tracing::warn!(node.addr, %error, "a registered node cannot be dialled"),
        }
    }

    /// Another node has this one's key: this is a copy of its directory. Take a new one and begin
    /// again; what was published so far stays what it is.
    pub(super) fn take_new_key(&mut self, copied: &Copied) {
        self.metrics.alarm();
        let taken = self.store.retire_key();
        let ended = match &taken {
            Ok(()) => format!("this node takes a new key: {copied}"),
            Err(error) => format!("this node needs a new key ({copied}) and has none: {error}"),
        };
        tracing::error!("{ended}");
        self.stopping = Some(Ended { reason: ended, start_again: taken.is_ok() });
    }
}
