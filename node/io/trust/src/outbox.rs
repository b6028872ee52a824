//! Signs a webhook's outbox, so that neither a game host nor etcd can add a message to it or remove one.

use cairn_bundle::key::SecretKey;
use cairn_control::health::notify::Outbox;
use cairn_gossip::{Fault, Notice};

use crate::controller_record::Kind;
use crate::identity::Verifier;

const KIND: Kind = Kind { label: "outbox of a webhook", domain: "cairn 2026 outbox signature v1" };

pub fn sign(outbox: &Outbox, controller: &SecretKey) -> Notice {
    Notice { kind: Notice::OUTBOX, body: KIND.sign(outbox.encode(), controller) }
}

impl Verifier {
    /// Decodes a [`Notice::OUTBOX`] notice, and verifies that a controller signed it.
    pub fn outbox(&self, notice: &Notice) -> Result<Outbox, Fault> {
        Outbox::decode(&KIND.verify(self, &notice.body)?)
    }
}
