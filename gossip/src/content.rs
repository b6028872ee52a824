//! Replication of channels and bundles: Merkle comparison and chunked transfer.

pub(crate) mod bundles;
pub(crate) mod channel;
pub(crate) mod diff;
pub(crate) mod fetch;
mod path;
pub(crate) mod recent;
pub(crate) mod referral;
pub(crate) mod repairs;
pub(crate) mod root;
pub(crate) mod serve;
mod source;
pub(crate) mod transfer;
mod upstream;
