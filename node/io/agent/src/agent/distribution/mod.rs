//! The distribution plane: links to peers, and the bundles that enter the fleet at this node.

pub(crate) mod advertised;
pub(crate) mod clock_skew;
pub(crate) mod host_address;
pub(crate) mod incoming_bundle;
pub(crate) mod peers;
pub(crate) mod pending_bundles;
