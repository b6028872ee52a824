//! The cryptographic operations that the core needs from the shell.

use crate::records::directive::{Directive, SignedDirective};
use crate::records::event::{Batch, SignedBatch};
use crate::records::head::BundleHead;
use crate::records::notice::{Notice, NoticeInfo};
use crate::types::fault::Fault;
use crate::types::signature::Signature;

/// Signs as this node.
pub trait Sign {
    /// Returns the node's public key, from which [`crate::NodeId::of_key`] derives its id.
    fn key(&self) -> [u8; 32];
    /// Signs the encoded body of a batch of [`crate::records::event::BATCH_FORMAT`].
    fn batch(&self, body: &[u8]) -> Signature;
}

/// Verifies records from peers and operators. Implementations decide which keys are trusted; the core
/// validates structure (lengths, chains, ordering). Errors are attributed to the sender, and the record is
/// discarded.
pub trait Verify {
    /// Checks the directive's signature and that its key may write directives, then decodes it
    /// ([`Directive::decode`]).
    fn directive(&self, signed: &SignedDirective) -> Result<Directive, Fault>;
    /// Checks the signature over [`BundleHead::signed_bytes`] by a publisher's key.
    fn head(&self, head: &BundleHead) -> Result<(), Fault>;
    /// Returns whether a head that [`Verify::head`] rejects was signed by a publisher that is now revoked.
    fn is_revoked_head(&self, _head: &BundleHead) -> bool {
        false
    }
    /// Checks that `signature` over `body` is by `key`, in the domain of the batch's format, decodes
    /// ([`SignedBatch::batch`]) and checks that the key hashes to the batch's origin.
    fn batch(&self, signed: &SignedBatch) -> Result<Batch, Fault>;
    /// Verifies a notice's signer, and extracts its register name and order.
    fn notice(&self, notice: &Notice) -> Result<NoticeInfo, Fault>;

    /// Merges two verified notices of one register. Returns `None` if the higher notice replaces the lower
    /// entirely.
    ///
    /// The merge must be commutative and idempotent, and repeated merging must converge.
    fn merge(&self, _known: &Notice, _offered: &Notice) -> Option<Notice> {
        None
    }

    /// Returns the part of a merged notice that still verifies after a revocation, if any.
    fn valid_part(&self, _notice: &Notice) -> Option<Notice> {
        None
    }
}
