//! The send queue for one peer: prioritized and bounded in bytes, as in the agent's links.

use std::collections::VecDeque;

use cairn_gossip::{Class, Frame};

/// Maximum queued bytes per peer. An eighth of the agent's limit, so that a small fleet reaches it.
pub(crate) const OUTBOX_BYTES_MAX: usize = 1 << 20;

/// A frame and its encoded size.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) frame: Frame,
    pub(crate) kind: u8,
    pub(crate) bytes: usize,
}

/// The frames of one link that are not sent yet.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// In the order of [`Class`].
    classes: [VecDeque<Packet>; 4],
    bytes: usize,
}

impl Outbox {
    /// Queues a frame, or returns false if the outbox is full. A directive is always accepted, and evicts the
    /// lowest-priority frames.
    pub(crate) fn push(&mut self, class: Class, packet: Packet, bytes_max: usize) -> bool {
        if self.bytes + packet.bytes > bytes_max && class != Class::Directive {
            return false;
        }
        while self.bytes + packet.bytes > bytes_max {
            let dropped = self.classes.iter_mut().rev().find_map(VecDeque::pop_front);
            let Some(dropped) = dropped else { break };
            self.bytes -= dropped.bytes;
        }
        self.bytes += packet.bytes;
        self.classes[rank(class)].push_back(packet);
        true
    }

    /// Removes the next frame in priority order.
    pub(crate) fn pop(&mut self) -> Option<Packet> {
        let packet = self.classes.iter_mut().find_map(VecDeque::pop_front)?;
        self.bytes -= packet.bytes;
        Some(packet)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn clear(&mut self) {
        *self = Outbox::default();
    }
}

fn rank(class: Class) -> usize {
    match class {
        Class::Directive => 0,
        Class::Member => 1,
        Class::Event => 2,
        Class::Bulk => 3,
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::Body;
    use cairn_merkle::Digest;

    use super::*;

    fn packet(bytes: usize) -> Packet {
        let frame = Frame::new(Body::BlobNotFound { digest: Digest::default() });
        Packet { frame, kind: 0, bytes }
    }

    #[test]
    fn full_outbox_accepts_only_directives_and_sends_them_first() {
        let mut outbox = Outbox::default();
        assert!(outbox.push(Class::Bulk, packet(4), 10));
        assert!(outbox.push(Class::Event, packet(5), 10));
        assert!(!outbox.push(Class::Event, packet(2), 10));
        assert!(outbox.push(Class::Directive, packet(3), 10));
        let sent: Vec<usize> = std::iter::from_fn(|| outbox.pop()).map(|one| one.bytes).collect();
        assert_eq!((sent, outbox.bytes()), (vec![3, 5], 0));
    }
}
