//! The control plane's read-only interface to its host.

pub(crate) mod channel;
pub mod clock;
pub(crate) mod deviation;
pub mod disk;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cairn_core::files::{Integrity, Reloaders};
use cairn_core::{ActivationRecord, StageFault};
use cairn_gossip::{Notice, Rollout};
use cairn_merkle::Digest;
use cairn_types::error_rate::ErrorCounts;
use cairn_types::liveness::Liveness;
use cairn_types::overrides::RunningOverride;
use cairn_types::reader::{Connections, ReaderState};
use cairn_types::requests::RequestRecord;
use cairn_types::schedule::Schedule;
use cairn_types::status::{LockedOut, Rejection};
use cairn_types::traffic::Usage;

/// The earliest warning before a certificate expires.
const EXPIRY_WARNING_MAX: Duration = Duration::from_secs(14 * 24 * 3_600);
/// A certificate is reported in the last fifth of its lifetime. Automatic renewal usually happens before.
const EXPIRY_WARNING_DIVISOR: u64 = 5;

/// The shell's state. All calls are cheap reads from memory.
pub trait Host {
    /// Returns the version that serves reads on a channel.
    fn serving(&self, channel: &str) -> Option<ActivationRecord>;

    /// Returns the transient local fault that keeps a generation from being served, if there is one.
    fn fault(&self, channel: &str, generation: u64) -> Option<StageFault>;

    /// Returns the progress of a channel's plain files, if this node writes them to a directory.
    fn files(&self, _channel: &str) -> Option<Reloaders<'_>> {
        None
    }

    /// Describes the managed files of a channel that differ from what this node installed, if any do.
    fn drift(&self, _channel: &str) -> Option<String> {
        None
    }

    /// Returns whether those files have had edits that they did not have on the rollout's baseline.
    fn integrity(&self, _channel: &str, _rollout: &Rollout) -> Integrity {
        Integrity::Intact
    }

    /// Returns the first gate that the version being served on a channel fails.
    fn failed_gate(&self, channel: &str, rollout: &Rollout) -> Option<Rejection>;

    /// Returns whether [`Host::failed_gate`] cannot judge some errors yet.
    fn is_gate_pending(&self, _channel: &str) -> bool {
        false
    }

    /// Returns the successful evaluations since the version that is being served on a channel went live.
    fn evaluations(&self, channel: &str) -> u64;

    /// Returns the games of a channel, if it has any.
    fn usage(&self, _channel: &str) -> Option<Usage> {
        None
    }

    /// Returns what a channel's in-process games have loaded.
    fn readers(&self, _channel: &str) -> Vec<ReaderState> {
        Vec::new()
    }

    fn connections(&self, _channel: &str) -> Connections {
        Connections::default()
    }

    /// Returns the canonical path of the `--games` directory.
    fn games_directory(&self) -> Option<&str> {
        None
    }

    /// Describes an input that a channel's live version needs, and that a client has lately omitted without an error.
    fn tolerated_omission(&self, _channel: &str) -> Option<String> {
        None
    }

    /// Returns the channels that connected games ask for and this node does not serve, sorted.
    fn unserved_channels(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the zones that games have named, sorted.
    fn game_zones(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the scheduled overrides that are in effect on a channel.
    fn overrides(&self, _channel: &str) -> Vec<RunningOverride> {
        Vec::new()
    }

    /// Returns whether a server of a channel may run although [`Host::liveness`] does not show that.
    fn has_unobserved_server(&self, _channel: &str) -> bool {
        false
    }

    /// Returns the progress and the exits of a channel's games.
    fn liveness(&self, _channel: &str) -> Liveness {
        Liveness::default()
    }

    /// Returns the requests that each of a channel's services has counted while a recent version was live.
    fn requests(&self, _channel: &str, _version: Digest) -> BTreeMap<String, RequestRecord> {
        BTreeMap::new()
    }

    /// Returns the last periods of these requests, the latest first.
    fn request_periods(
        &self,
        _channel: &str,
        _version: Digest,
    ) -> BTreeMap<String, Vec<RequestRecord>> {
        BTreeMap::new()
    }

    /// Returns the error rates behind [`Host::failed_gate`].
    fn error_rates(&self, _channel: &str) -> ErrorCounts {
        ErrorCounts::default()
    }

    /// Returns the nodes of other fleets that were refused in the last seconds.
    fn locked_out(&self) -> Vec<LockedOut> {
        Vec::new()
    }

    /// Returns the names of the cluster secrets in effect, the presented one first.
    fn secrets(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the configured certificates besides that for gossip, each with the setting that names its file.
    fn certificates(&self) -> Vec<(String, Certificate)> {
        Vec::new()
    }

    /// Returns the timers and scheduled values of a version, once the node has read them.
    fn schedule(&self, _version: Digest) -> Option<Arc<Schedule>> {
        None
    }

    /// Returns the key list in effect.
    fn key_list(&self) -> Notice;

    fn facts(&self) -> Facts;
}

/// The state of a node as a whole.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The id of the trusted root key.
    pub root: String,
    /// Whether the node has a `controller.key` that the current key list authorizes.
    pub has_controller_key: bool,
    /// See [`crate::records::key_list::LostRevocations::reinstated`].
    pub reinstated_keys: Vec<String>,
    /// Whether free disk space is low, so that events and versions are rejected.
    pub disk_low: bool,
    /// Whether the disk is [hung](self::disk::Pace::Hung).
    pub disk_hung: bool,
    /// Whether a directive or a kill switch is in effect that the disk does not have.
    pub records_unwritten: bool,
    /// Whether the node is shutting down.
    pub leaving: bool,
    /// Whether a kill switch could not be written to the files that games read.
    pub kills_unwritten: bool,
    /// The TLS certificate for gossip, if it can expire.
    pub certificate: Option<Certificate>,
    /// The wall clock in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// See [`clock::ClockJudge::offset_ms`].
    pub clock_offset_ms: i64,
    /// The age of the current epoch by the wall clock, if peers agree with that clock.
    pub epoch_age: Option<Duration>,
    /// The serial of the key list, if a `controller.key` was revoked after the current epoch was signed.
    pub epoch_revoked_by: Option<u64>,
    pub has_fleet_id: bool,
}

impl Facts {
    /// Returns whether the node refuses events and versions because of its disk.
    pub(crate) fn cannot_store(&self) -> bool {
        self.disk_low || self.disk_hung
    }
}

/// The validity of a TLS certificate, in seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub not_before: u64,
    pub not_after: u64,
}

impl Certificate {
    /// Returns whether it has expired, or should have been renewed by now.
    pub(crate) fn is_expiring(self, time_ms: u64) -> bool {
        let lifetime = self.not_after.saturating_sub(self.not_before);
        let warning = (lifetime / EXPIRY_WARNING_DIVISOR).min(EXPIRY_WARNING_MAX.as_secs());
        self.not_after.saturating_sub(time_ms / 1_000) <= warning
    }
}
