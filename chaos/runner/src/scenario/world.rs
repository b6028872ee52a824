//! A fleet's initial state: its sites, firewalls and clones, and its past.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde::Deserialize;

use super::{Hosts, Scenario, length};
use crate::network::{Topology, Uplink};

/// More than any route on land has.
pub(super) const DELAY_MAX: Duration = Duration::from_millis(250);
/// TCP hardly works beyond this.
const LOSS_PERCENT_MAX: u8 = 20;
const KBIT_MIN: u32 = 64;
/// Every consumer's deliveries are kept in memory.
const PAST_EVENTS_MAX: u32 = 100_000;
const PAST_RELEASES_MAX: u32 = 1_000;

/// A `[[site]]` table: hosts that share one link to all others.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Site {
    hosts: Hosts,
    /// In each direction.
    #[serde(default, deserialize_with = "length")]
    delay: Duration,
    /// The percentage of packets, in each direction.
    #[serde(default)]
    loss: u8,
    /// The bandwidth in kbit/s, in each direction.
    kbit: Option<u32>,
    /// Whether the hosts accept connections only from each other.
    #[serde(default)]
    nat: bool,
}

/// The `[past]` table: what the fleet has done before the load begins.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Past {
    pub events: u32,
    pub releases: u32,
}

/// The hosts that a scenario's top-level selectors name in one run.
pub(crate) struct World {
    pub(crate) topology: Topology,
    pub(crate) clones: BTreeSet<u8>,
    /// The host that gets a lower node id than the others.
    pub(crate) lowest_id: Option<u8>,
}

impl Site {
    fn uplink(&self, scenario: &Scenario, rng: &mut StdRng) -> Result<Uplink> {
        let Site { delay, loss, kbit, .. } = *self;
        ensure!(delay <= DELAY_MAX, "delay = {delay:?}: at most {DELAY_MAX:?}");
        ensure!(loss <= LOSS_PERCENT_MAX, "loss = {loss}: at most {LOSS_PERCENT_MAX} percent");
        if let Some(kbit) = kbit {
            ensure!(kbit >= KBIT_MIN, "kbit = {kbit}: at least {KBIT_MIN}; omit it for no limit");
        }
        let hosts = scenario.select(&self.hosts, 0, rng)?;
        let agents = scenario.layout().controllers()..scenario.hosts;
        ensure!(
            !self.nat || hosts.iter().all(|host| agents.contains(host)),
            "nat takes only agents"
        );
        Ok(Uplink { hosts, delay, loss_percent: loss, kbit, has_nat: self.nat })
    }
}

impl Scenario {
    pub(super) fn check_world(&self) -> Result<()> {
        let Past { events, releases } = self.past;
        ensure!(events <= PAST_EVENTS_MAX, "past.events = {events}: at most {PAST_EVENTS_MAX}");
        ensure!(
            releases <= PAST_RELEASES_MAX,
            "past.releases = {releases}: at most {PAST_RELEASES_MAX}"
        );
        ensure!(
            releases == 0 || self.layout().has_games(),
            "past.releases needs deployment = embedded, etcd or sidecars"
        );
        let World { clones, .. } = self.world(&mut StdRng::seed_from_u64(0))?;
        ensure!(clones.len() != 1, "clones names one host; name at least two");
        ensure!(
            !clones.iter().any(|host| self.layout().is_pod(*host)),
            "clones: pods start without state; use deployment = embedded or etcd"
        );
        Ok(())
    }

    pub(crate) fn world(&self, rng: &mut StdRng) -> Result<World> {
        let mut topology = Topology::default();
        for (number, site) in (1..).zip(&self.sites) {
            topology
                .uplinks
                .push(site.uplink(self, rng).with_context(|| format!("site {number}"))?);
        }
        let mut agents = |hosts: &Option<Hosts>| {
            let Some(hosts) = hosts else { return Ok(BTreeSet::new()) };
            let chosen = self.select(hosts, self.layout().controllers(), rng)?;
            ensure!(!chosen.contains(&self.hosts), "etcd is not an agent");
            Ok(chosen)
        };
        topology.dial_out = agents(&self.dial_out).context("dial_out takes only agents")?;
        Ok(World {
            topology,
            clones: agents(&self.clones).context("clones takes only agents")?,
            lowest_id: None,
        })
    }

    /// Resolves selectors among the hosts from `first` on.
    fn select(&self, hosts: &Hosts, first: u8, rng: &mut StdRng) -> Result<BTreeSet<u8>> {
        ensure!(hosts.roles().next().is_none(), "only a step can name leader and canary");
        hosts.choose(self.layout(), &Vec::from_iter(first..self.hosts), rng)
    }
}
