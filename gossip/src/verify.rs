//! The cryptographic operations that the core needs from the shell.

use crate::directive::{Directive, SignedDirective};
use crate::event::{Batch, SignedBatch};
use crate::fault::Fault;
use crate::head::BundleHead;
use crate::notice::{Noted, Notice};
use crate::signature::Signature;

/// Signs as this node.
pub trait Sign {
    /// The node's public key; [`crate::NodeId::of_key`] of it is the node.
    fn key(&self) -> [u8; 32];
    /// Signs the encoded body of a batch of [`crate::event::BATCH_FORMAT`].
    fn batch(&self, body: &[u8]) -> Signature;
}

/// Checks what peers and operators wrote. Implementations decide which keys are trusted; the form
/// (lengths, chains, ordering) is checked by the core.
pub trait Verify {
    /// Checks the directive's signature and that its key may write directives, then decodes it
    /// ([`Directive::decode`]).
    ///
    /// # Errors
    /// The fault of whoever sent it; nothing is kept of it.
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault>;
    /// Checks the signature over [`BundleHead::signed_bytes`] by a publisher's key.
    ///
    /// # Errors
    /// The fault of whoever sent it; nothing is kept of it.
    fn head(&self, head: &BundleHead) -> Result<(), Fault>;
    /// Checks that `signature` over `body` is by `key`, in the domain of the batch's format, decodes
    /// ([`SignedBatch::batch`]) and checks that the key hashes to the batch's origin.
    ///
    /// # Errors
    /// The fault of whoever sent it; nothing is kept of it.
    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault>;
    /// Checks who signed a notice, and reads what decides between two of them.
    ///
    /// # Errors
    /// The fault of whoever sent it; nothing is kept of it.
    fn notice(&self, notice: &Notice) -> Result<Noted, Fault>;

    /// Merges two verified notices of one register. `None` if the higher one replaces the lower one whole.
    ///
    /// It must be commutative and idempotent, and repeated merging must converge.
    fn merge(&self, _known: &Notice, _offered: &Notice) -> Option<Notice> {
        None
    }

    /// The part of a merged notice that still verifies after a revocation, if there is one.
    fn valid_part(&self, _notice: &Notice) -> Option<Notice> {
        None
    }
}
