//! Admitted directives whose callers wait until they are durable on this node.

use std::collections::BTreeMap;

use cairn_control::admission::{Order, order};
use cairn_gossip::{ChannelRecord, Replica};
use cairn_merkle::Digest;
use tokio::sync::oneshot;

use crate::agent::interface::error::ProposeError;

type Reply = oneshot::Sender<Result<(), ProposeError>>;

/// The waiting callers, by channel.
#[derive(Default)]
pub(crate) struct Proposals(BTreeMap<String, Vec<(Order, Reply)>>);

impl Proposals {
    pub(crate) fn wait_for(&mut self, channel: &str, record: &ChannelRecord, reply: Reply) {
        let waiting = self.0.entry(channel.to_owned()).or_default();
        waiting.retain(|(_, reply)| !reply.is_closed());
        waiting.push((order(Some(record)), reply));
    }

    /// Replies to the callers whose directive is durable, or has lost to a durable directive.
    pub(crate) fn answer(&mut self, replica: &Replica, channel: &str) {
        let Some(waiting) = self.0.get_mut(channel) else { return };
        let durable = replica.channel(channel);
        let highest = order(durable);
        for ((generation, _, digest), reply) in
            waiting.extract_if(.., |(order, _)| *order <= highest)
        {
            let result = match durable
                .is_some_and(|record| record.chain.iter().any(|one| one.digest() == digest))
            {
                true => Ok(()),
                false => {
                    let (expected, actual) = (generation.saturating_sub(1), highest.0);
                    Err(ProposeError::Conflict { channel: channel.to_owned(), expected, actual })
                }
            };
            let _ = reply.send(result);
        }
    }

    /// Fails the callers of a directive that the replica has rejected.
    pub(crate) fn refuse(&mut self, directive: Option<Digest>, reason: &str) {
        for waiting in self.0.values_mut() {
            for (_, reply) in waiting.extract_if(.., |((.., digest), _)| Some(*digest) == directive)
            {
                let _ = reply.send(Err(ProposeError::Refused { reason: reason.to_owned() }));
            }
        }
    }
}
