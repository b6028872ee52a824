//! Decides whether a packet arrives, and when.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Topology;

/// A link drops a packet that would wait longer than this.
const QUEUE_MAX: Duration = Duration::from_millis(300);

#[derive(Clone, Copy)]
pub(super) struct Packet {
    pub(super) from: u8,
    pub(super) to: u8,
    /// The source and the destination port.
    pub(super) ports: [u16; 2],
    pub(super) bytes: u64,
    pub(super) opens_connection: bool,
}

pub(super) struct Links {
    pub(super) topology: Topology,
    /// The time at which each queue is empty, by the uplink's index and whether it leaves the site.
    busy_until: BTreeMap<(usize, bool), Duration>,
    /// The [`Topology::forgotten_count`] at which each connection was opened, by its ends, unless that is 0.
    connections: BTreeMap<[(u8, u16); 2], u32>,
    rng: StdRng,
}

impl Links {
    pub(super) fn new(rng: StdRng) -> Links {
        Links {
            topology: Topology::default(),
            busy_until: BTreeMap::new(),
            connections: BTreeMap::new(),
            rng,
        }
    }

    /// Returns the time at which a packet arrives, unless it is dropped.
    pub(super) fn send(&mut self, packet: Packet, now: Duration) -> Option<Duration> {
        let Packet { from, to, ports, bytes, opens_connection } = packet;
        let Topology { uplinks, outgoing_loss, .. } = &self.topology;
        if let count @ 1.. = self.topology.forgotten_count(from, to) {
            let mut ends = [(from, ports[0]), (to, ports[1])];
            ends.sort_unstable();
            self.connections.extend(opens_connection.then_some((ends, count)));
            self.connections.get(&ends).filter(|opened| **opened == count)?;
        }
        let mut is_lost = |percent: u8| self.rng.random_ratio(percent.into(), 100);
        if opens_connection && !self.topology.accepts(from, to)
            || outgoing_loss.get(&from).is_some_and(|percent| is_lost(*percent))
        {
            return None;
        }
        let mut arrival = now;
        for (index, uplink) in uplinks.iter().enumerate() {
            if !uplink.is_crossed(from, to) {
                continue;
            }
            let busy_until =
                self.busy_until.entry((index, uplink.hosts.contains(&from))).or_default();
            if *busy_until > now + QUEUE_MAX || is_lost(uplink.loss_percent) {
                return None;
            }
            *busy_until = now.max(*busy_until) + uplink.sending_time(bytes);
            arrival += *busy_until - now + uplink.delay;
        }
        Some(arrival)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;
    use crate::network::Uplink;

    /// Sends a thousand packets at once, and returns the milliseconds after which they arrive.
    fn arrivals(topology: &Topology, from: u8, to: u8, opens_connection: bool) -> Vec<u128> {
        let mut links = Links::new(StdRng::seed_from_u64(1));
        links.topology = topology.clone();
        let packet = Packet { from, to, ports: [1, 2], bytes: 1_000, opens_connection };
        (0..1_000).filter_map(|_| Some(links.send(packet, Duration::ZERO)?.as_millis())).collect()
    }

    #[test]
    fn an_uplink_delays_and_queues_only_what_crosses_it() {
        let delay = Duration::from_millis(50);
        let uplink = Uplink { hosts: [1, 2].into(), delay, kbit: Some(80), ..Uplink::default() };
        let topology = Topology { uplinks: vec![uplink], ..Topology::default() };
        assert_eq!(arrivals(&topology, 0, 1, false), [150, 250, 350, 450]);
        assert_eq!(arrivals(&topology, 2, 0, false), [150, 250, 350, 450]);
        assert_eq!(arrivals(&topology, 1, 2, false), [0; 1_000]);
    }

    #[test]
    fn a_router_admits_only_the_connections_that_its_site_has_opened_since_it_forgot_them() {
        let mut links = Links::new(StdRng::seed_from_u64(1));
        links.topology.uplinks =
            vec![Uplink { hosts: [1, 2].into(), has_nat: true, ..Uplink::default() }];
        for count in 1..=2 {
            links.topology.forgotten.insert(1, count);
            let packets = [
                (0, 1, false),
                (2, 1, false),
                (1, 0, true),
                (0, 1, false),
                (0, 2, true),
                (1, 2, true),
            ];
            let arrived = packets.map(|(from, to, opens_connection)| {
                let packet = Packet { from, to, ports: [9, 9], bytes: 1, opens_connection };
                links.send(packet, Duration::ZERO).is_some()
            });
            assert_eq!(arrived, [false, true, true, true, false, true]);
        }
    }

    #[test]
    fn firewalls_and_one_way_loss_have_a_direction() {
        let topology = Topology {
            dial_out: [1].into(),
            outgoing_loss: [(2, 30)].into(),
            ..Topology::default()
        };
        let count = |from, to, opens| arrivals(&topology, from, to, opens).len();
        assert_eq!([count(0, 1, true), count(0, 1, false), count(1, 2, true)], [0, 1_000, 1_000]);
        assert!((650..750).contains(&count(2, 0, false)));
    }
}
