//! The notifications that follow from a node's state.

use cairn_gossip::Replica;

use super::Control;
use crate::health::notify::Message;

impl Control {
    /// Returns the messages of all current channel records and kill switches.
    pub fn messages(&self, replica: &Replica) -> Vec<Message> {
        let records = replica.channels().filter_map(|name| replica.channel(name));
        let kills = self.kills.registers().flat_map(|register| {
            let directive = replica.directive(&register.effective().channel);
            Message::of_kills(register, directive.map(|one| one.target.version.as_str()))
        });
        records.flat_map(Message::of_channel).chain(kills).collect()
    }

    /// Returns a message for each stalled rollout. While there is a leader, only its judgement counts.
    pub fn stalls(&self, replica: &Replica) -> Vec<Message> {
        if !self.election.is_leader() && self.election.status().leader.is_some() {
            return Vec::new();
        }
        let stalls = replica.channels().filter_map(|name| {
            let reason = self.rollouts.stall_reason(replica.directive(name)?)?;
            Message::of_stall(replica.channel(name)?, &reason)
        });
        stalls.collect()
    }
}
