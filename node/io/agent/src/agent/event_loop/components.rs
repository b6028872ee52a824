//! The components that the event loop routes between. Each owns its state.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_control::{Certificate, Facts, Host};
use cairn_core::files::{Integrity, Reloaders};
use cairn_core::{ActivationRecord, StageFault};
use cairn_gossip::{Notice, Rollout};
use cairn_merkle::Digest;
use cairn_runtime::live::LiveTable;
use cairn_types::clock::wall_ms;
use cairn_types::error_rate::ErrorCounts;
use cairn_types::liveness::Liveness;
use cairn_types::overrides::RunningOverride;
use cairn_types::reader::{Connections, ReaderState};
use cairn_types::requests::RequestRecord;
use cairn_types::schedule::Schedule;
use cairn_types::status::{LockedOut, Rejection};
use cairn_types::traffic::Usage;

use crate::agent::control::certificates::Certificates;
use crate::agent::control::coordination::Coordination;
use crate::agent::control::keys::Keys;
use crate::agent::control::proposals::Proposals;
use crate::agent::control::surveys::Surveys;
use crate::agent::control::webhooks::Webhooks;
use crate::agent::distribution::peers::Peers;
use crate::agent::distribution::pending_bundles::Uploads;
use crate::agent::events::consumers::Consumers;
use crate::agent::events::publishers::Publishers;
use crate::agent::events::retention::Retention;
use crate::agent::interface::deadlines::Clock;
use crate::agent::read::activation::Activator;
use crate::agent::read::kill_switch::KillSwitches;
use crate::agent::read::probes::Probes;
use crate::agent::state::disk::Disk;
use crate::agent::state::schedules::Schedules;

/// The I/O components of an agent, which together implement the control plane's [`Host`].
pub(super) struct Components {
    pub(super) clock: Clock,
    pub(super) live: Arc<LiveTable>,
    pub(super) games_directory: Option<String>,
    pub(super) disk: Disk,
    pub(super) peers: Peers,
    pub(super) consumers: Consumers,
    pub(super) publishers: Publishers,
    pub(super) retention: Retention,
    pub(super) uploads: Uploads,
    pub(super) proposals: Proposals,
    pub(super) activator: Activator,
    pub(super) probes: Probes,
    pub(super) kill_switches: KillSwitches,
    pub(super) keys: Keys,
    pub(super) certificates: Certificates,
    pub(super) schedules: Arc<Schedules>,
    pub(super) surveys: Surveys,
    pub(super) coordination: Coordination,
    pub(super) webhooks: Webhooks,
    /// The drain has finished, and peers are notified of a graceful shutdown.
    pub(super) is_leaving: bool,
}

impl Host for Components {
    fn serving(&self, channel: &str) -> Option<ActivationRecord> {
        let live = self.live.load(channel)?;
        Some(ActivationRecord {
            generation: live.generation(),
            digest: live.digest(),
            version: live.version().to_owned(),
        })
    }

    fn fault(&self, channel: &str, generation: u64) -> Option<StageFault> {
        let fault = self.activator.fault(channel, generation);
        fault.or_else(|| self.kill_switches.fault(channel, generation)).cloned()
    }

    fn files(&self, channel: &str) -> Option<Reloaders<'_>> {
        self.activator.files.reloaders(channel)
    }

    fn drift(&self, channel: &str) -> Option<String> {
        self.activator.files.drift(channel)
    }

    fn integrity(&self, channel: &str, rollout: &Rollout) -> Integrity {
        self.activator.files.integrity(channel, rollout.baseline.digest)
    }

    fn failed_gate(&self, channel: &str, rollout: &Rollout) -> Option<Rejection> {
        let failed = self.live.load(channel)?.failed_gate(rollout, &self.activator.stager)?;
        Some(Rejection { code: format!("gate.{}", failed.gate), reason: failed.reason })
    }

    fn is_gate_pending(&self, channel: &str) -> bool {
        self.live.load(channel).is_some_and(|live| live.gate_metrics().has_unexamined_reads())
    }

    fn evaluations(&self, channel: &str) -> u64 {
        self.live.load(channel).map_or(0, |live| live.gate_metrics().succeeded())
    }

    fn liveness(&self, channel: &str) -> Liveness {
        let mut games = self.live.liveness(channel);
        if let Some(live) = self.live.load(channel) {
            let (files, now) = (&self.activator.files, self.clock.now());
            games.servers.extend(self.probes.servers(channel, live.digest(), files, now));
            games.busy_error = self.probes.busy_error(channel, files);
        }
        games
    }

    fn has_unobserved_server(&self, channel: &str) -> bool {
        self.probes.has_unobserved(channel, &self.activator.files)
    }

    fn requests(&self, channel: &str, version: Digest) -> BTreeMap<String, RequestRecord> {
        self.live.read_requests(channel, |log| log.programs(version))
    }

    fn request_periods(
        &self,
        channel: &str,
        version: Digest,
    ) -> BTreeMap<String, Vec<RequestRecord>> {
        self.live.read_requests(channel, |log| log.periods(version))
    }

    fn error_rates(&self, channel: &str) -> ErrorCounts {
        self.live.error_rates(channel)
    }

    fn usage(&self, channel: &str) -> Option<Usage> {
        self.live.load(channel)?.usage()
    }

    fn connections(&self, channel: &str) -> Connections {
        self.live.connections(channel)
    }

    fn games_directory(&self) -> Option<&str> {
        self.games_directory.as_deref()
    }

    fn tolerated_omission(&self, channel: &str) -> Option<String> {
        self.live.load(channel)?.tolerated_omission()
    }

    fn unserved_channels(&self) -> Vec<String> {
        self.live.unserved_channels()
    }

    fn game_zones(&self) -> Vec<String> {
        self.live.game_zones().into_iter().collect()
    }

    fn readers(&self, channel: &str) -> Vec<ReaderState> {
        self.live.readers(channel)
    }

    fn overrides(&self, channel: &str) -> Vec<RunningOverride> {
        let live = self.live.load(channel);
        live.map(|live| live.running_overrides(wall_ms().cast_signed())).unwrap_or_default()
    }

    fn secrets(&self) -> Vec<String> {
        self.peers.secrets()
    }

    fn certificates(&self) -> Vec<(String, Certificate)> {
        self.certificates.validities.clone()
    }

    fn schedule(&self, version: Digest) -> Option<Arc<Schedule>> {
        self.schedules.cached(version)
    }

    fn key_list(&self) -> Notice {
        self.keys.list()
    }

    fn locked_out(&self) -> Vec<LockedOut> {
        self.peers.locked_out()
    }

    fn facts(&self) -> Facts {
        Facts {
            epoch_revoked_by: self.keys.epoch_revoked_by(),
            has_fleet_id: self.peers.fleet().is_some(),
            root: self.keys.status().root,
            has_controller_key: self.keys.controller().is_some(),
            reinstated_keys: self.keys.reinstated().to_vec(),
            disk_low: self.disk.is_low(),
            disk_hung: self.disk.is_hung(),
            records_unwritten: self.disk.has_unwritten(),
            leaving: self.is_leaving,
            kills_unwritten: self.kill_switches.has_unwritten(),
            certificate: self.peers.certificate(),
            time_ms: wall_ms(),
            clock_offset_ms: self.peers.clocks().offset_ms(),
            epoch_age: self
                .peers
                .clocks()
                .trusted_ms(self.clock.now())
                .and_then(|_| self.keys.epoch_age()),
        }
    }
}
