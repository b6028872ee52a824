//! The network between a fleet's hosts: distant sites, firewalls and one-way loss.

mod links;
pub(crate) mod relay;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The payload of a full TCP segment.
const SEGMENT_BYTES: f64 = 1_448.0;

/// The link between a site and all other hosts. Each figure applies to each direction.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Uplink {
    pub(crate) hosts: BTreeSet<u8>,
    pub(crate) delay: Duration,
    pub(crate) loss_percent: u8,
    pub(crate) kbit: Option<u32>,
    /// Whether connections can only leave the site.
    pub(crate) has_nat: bool,
}

/// The default is a flat network.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Topology {
    pub(crate) uplinks: Vec<Uplink>,
    /// The hosts that accept no connection.
    pub(crate) dial_out: BTreeSet<u8>,
    /// The percentage of each host's outgoing packets that is lost.
    pub(crate) outgoing_loss: BTreeMap<u8, u8>,
    /// The number of times that each host's router has forgotten its connections.
    pub(crate) forgotten: BTreeMap<u8, u32>,
}

impl Uplink {
    pub(crate) fn is_crossed(&self, from: u8, to: u8) -> bool {
        self.hosts.contains(&from) != self.hosts.contains(&to)
    }

    fn sending_time(&self, bytes: u64) -> Duration {
        self.kbit.map_or(Duration::ZERO, |kbit| Duration::from_micros(bytes * 8_000) / kbit)
    }
}

impl Topology {
    /// Whether packets in this direction must pass the relay.
    pub(crate) fn is_impaired(&self, from: u8, to: u8) -> bool {
        self.dial_out.contains(&to)
            || self.forgotten_count(from, to) > 0
            || self.outgoing_loss.contains_key(&from)
            || self.uplinks.iter().any(|uplink| uplink.is_crossed(from, to))
    }

    /// Whether either host can dial the other.
    pub(crate) fn can_connect(&self, a: u8, b: u8) -> bool {
        self.accepts(a, b) || self.accepts(b, a)
    }

    /// Whether `to` accepts a connection that `from` opens.
    pub(crate) fn accepts(&self, from: u8, to: u8) -> bool {
        !self.dial_out.contains(&to)
            && self.nat_site(to).is_none_or(|site| site.hosts.contains(&from))
    }

    fn nat_site(&self, host: u8) -> Option<&Uplink> {
        self.uplinks.iter().find(|uplink| uplink.has_nat && uplink.hosts.contains(&host))
    }

    /// Returns how often a router between two hosts has forgotten their connections. A site with NAT has one router.
    fn forgotten_count(&self, a: u8, b: u8) -> u32 {
        let is_local = self.nat_site(a).is_some_and(|site| site.hosts.contains(&b));
        [a, b].iter().filter(|_| !is_local).filter_map(|host| self.forgotten.get(host)).sum()
    }

    /// Returns twice the time that TCP needs to give every host its own copy of so many bytes.
    pub(crate) fn transfer_time(&self, bytes: u64) -> Duration {
        let times = self.uplinks.iter().map(|uplink| {
            // Under a loss rate p, a connection sends about 1/√p segments in each round trip.
            let loss = f64::from(uplink.loss_percent) / 100.0;
            let round_trips = bytes as f64 / SEGMENT_BYTES * loss.sqrt();
            let copies = uplink.sending_time(bytes * uplink.hosts.len() as u64);
            copies.max((uplink.delay * 2).mul_f64(round_trips))
        });
        times.sum::<Duration>() * 2
    }
}
