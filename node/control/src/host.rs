//! What the control plane reads from the machine that it runs on.

use std::time::Duration;

use cairn_core::files::Reloader;
use cairn_core::{ActivationRecord, StageFault};
use cairn_gossip::{Notice, Rollout};
use cairn_types::error_rate::ErrorCounts;
use cairn_types::liveness::Liveness;
use cairn_types::status::{LockedOut, Rejection};
use cairn_types::traffic::Usage;

/// The shell's state. All calls are cheap reads from memory.
pub trait Host {
    /// The version that answers reads on a channel.
    fn serving(&self, channel: &str) -> Option<ActivationRecord>;

    /// The transient local fault that keeps a generation from being served, if there is one.
    fn fault(&self, channel: &str, generation: u64) -> Option<StageFault>;

    /// The progress of a channel's plain files, if this node writes them to a directory.
    fn files(&self, _channel: &str) -> Option<&Reloader> {
        None
    }

    /// The first gate that the version being served on a channel fails.
    fn failed_gate(&self, channel: &str, rollout: &Rollout) -> Option<Rejection>;

    /// The successful evaluations since the version that is being served on a channel went live.
    fn evaluations(&self, channel: &str) -> u64;

    /// The games of a channel, if it has any.
    fn usage(&self, _channel: &str) -> Option<Usage> {
        None
    }

    /// The progress and the exits of a channel's games.
    fn liveness(&self, _channel: &str) -> Liveness {
        Liveness::default()
    }

    /// The error rates behind [`Host::failed_gate`].
    fn error_rates(&self, _channel: &str) -> ErrorCounts {
        ErrorCounts::default()
    }

    /// The nodes of other fleets that were refused in the last seconds.
    fn locked_out(&self) -> Vec<LockedOut> {
        Vec::new()
    }

    /// The key list in effect.
    fn key_list(&self) -> Notice;

    /// The facts that concern no single channel.
    fn facts(&self) -> Facts;
}

/// The state of a node as a whole.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The id of the root key that it trusts.
    pub root: String,
    /// Whether it has a `controller.key` that the current key list authorises.
    pub has_controller_key: bool,
    /// Whether it refuses events and versions for lack of disk space.
    pub disk_low: bool,
    /// Whether it is shutting down.
    pub leaving: bool,
    /// Whether a kill switch could not be written to the files that games read.
    pub kills_unwritten: bool,
    /// Its TLS certificate for gossip, if that can expire.
    pub certificate: Option<Certificate>,
    /// The wall clock in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// How long ago the current epoch began by the wall clock, if peers agree with that clock.
    pub epoch_age: Option<Duration>,
    /// The serial of the key list, if a `controller.key` was revoked after the current epoch was signed.
    pub epoch_revoked_by: Option<u64>,
    /// Whether it belongs to a fleet.
    pub has_fleet_id: bool,
}

/// The validity of a TLS certificate, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// When it became valid.
    pub not_before: u64,
    /// When it expires.
    pub not_after: u64,
}
