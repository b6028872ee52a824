//! The queue from the connections to the event loop.

use std::collections::BTreeSet;

use cairn_gossip::frame::Record;
use cairn_gossip::{Body, Notice, Peer};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;

use super::{LinkEvent, Target};

/// Yields first the events of the peers that have sent a directive or a kill switch. Each peer's events stay
/// in order, because a record may depend on the key list or the kill switch before it.
pub(crate) struct Inbox {
    channel: mpsc::Receiver<LinkEvent>,
    /// The events taken from the channel, the next one last; at most the channel's capacity.
    taken: Vec<LinkEvent>,
}

impl Inbox {
    pub(crate) fn new(channel: mpsc::Receiver<LinkEvent>) -> Inbox {
        Inbox { channel, taken: Vec::new() }
    }

    /// Cancel-safe.
    pub(crate) async fn recv(&mut self) -> Option<LinkEvent> {
        if self.taken.is_empty() {
            let limit = self.channel.max_capacity();
            self.channel.recv_many(&mut self.taken, limit).await;
            self.taken.reverse();
            let urgent: BTreeSet<Peer> =
                self.taken.iter().filter(|event| is_urgent(event)).filter_map(peer).collect();
            self.taken.sort_by_key(|event| peer(event).is_some_and(|peer| urgent.contains(&peer)));
        }
        self.taken.pop()
    }

    /// Returns the next of the events that were queued at the last [`Self::recv`].
    pub(crate) fn try_recv(&mut self) -> Result<LinkEvent, TryRecvError> {
        self.taken.pop().ok_or(TryRecvError::Empty)
    }
}

fn peer(event: &LinkEvent) -> Option<Peer> {
    match event {
        LinkEvent::Accepted(conn) | LinkEvent::Dialled { result: Ok(conn), .. } => Some(conn.peer),
        LinkEvent::Dialled { target: Target::Peer(peer), .. }
        | LinkEvent::Received { peer, .. }
        | LinkEvent::Ended { peer, .. } => Some(*peer),
        LinkEvent::Dialled { .. } => None,
    }
}

fn is_urgent(event: &LinkEvent) -> bool {
    let LinkEvent::Received { frame, .. } = event else { return false };
    match &frame.body {
        Body::Channel(_) | Body::DirectiveDelta { .. } => true,
        Body::Notice(notice) => notice.kind == Notice::KILL,
        Body::Broadcast { records, .. } | Body::RecordResponse { records } => {
            records.iter().any(|record| {
                matches!(
                    record,
                    Record::Channel(_) | Record::Notice(Notice { kind: Notice::KILL, .. })
                )
            })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{Frame, NodeId};

    use super::*;

    #[tokio::test]
    async fn directive_overtakes_other_peers_but_not_its_own() {
        let (sender, receiver) = mpsc::channel(8);
        let directive = Body::Channel(cairn_gossip::ChannelRecord { chain: Vec::new() });
        let other = || Body::RemovedFromView;
        for (connection, (node, body)) in
            (0..).zip([(1, other()), (2, other()), (3, other()), (2, directive)])
        {
            let peer = Peer { node: NodeId([node; 16]), boot: 1 };
            sender
                .try_send(LinkEvent::Received { peer, connection, frame: Frame::new(body) })
                .unwrap();
        }
        drop(sender);
        let (mut inbox, mut order) = (Inbox::new(receiver), Vec::new());
        while let Some(LinkEvent::Received { connection, .. }) = inbox.recv().await {
            order.push(connection);
        }
        assert_eq!(order, [1, 3, 0, 2]);
    }
}
