//! The reports on the servers of one rollout.

use cairn_games::{Lengths, Measurements, Servers};

use crate::rollout::facts::view::BootId;

/// One agent's report on the rollout.
pub(crate) struct Witness<'a> {
    pub(crate) id: BootId,
    pub(crate) name: &'a str,
    pub(crate) measured: &'a Measurements,
    pub(crate) servers: &'a Servers,
    pub(crate) lengths: Lengths,
    pub(crate) is_canary: bool,
    pub(crate) is_live: bool,
    pub(crate) is_leaving: bool,
}

impl Witness<'_> {
    pub(super) fn is_live_canary(&self) -> bool {
        self.is_live && self.is_canary
    }
}

/// The counts of the live nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Headcount {
    pub(super) canaries: u64,
    pub(super) canary_servers: u64,
    pub(super) hung_canary_servers: u64,
    pub(super) baseline_servers: u64,
}

impl Headcount {
    pub(super) fn of(witnesses: &[Witness<'_>]) -> Headcount {
        let mut count = Headcount::default();
        for witness in witnesses.iter().filter(|witness| witness.is_live) {
            if witness.is_canary {
                count.canaries += 1;
                count.canary_servers += u64::from(witness.servers.count);
                count.hung_canary_servers += u64::from(witness.servers.hung_count);
            } else {
                count.baseline_servers += u64::from(witness.servers.count);
            }
        }
        count
    }

    pub(super) fn servers(self) -> u64 {
        self.canary_servers + self.baseline_servers
    }
}
