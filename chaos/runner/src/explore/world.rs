//! Draws the fleet of a scenario: its deployment, network, games and past.

use std::fmt::Write as _;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::choice::Choose as _;
use crate::deployment::{Deployment, Layout};

/// The percentage of scenarios without any disturbance or harm, which must report nothing.
const UNDISTURBED_PERCENT: u32 = 10;
/// More hosts than a node has neighbours.
const LARGE_FLEET: u8 = 25;
/// More releases than a controller retains.
const PAST_RELEASES: u32 = 26;

pub(super) struct World {
    pub(super) layout: Layout,
    pub(super) is_undisturbed: bool,
    pub(super) has_files: bool,
    /// Whether the games are matches in such numbers that a share of them can crash.
    pub(super) has_many_matches: bool,
    /// Groups of hosts that can be cut off together. The first has the controllers and etcd.
    pub(super) sites: Vec<Vec<u8>>,
    pub(super) has_slow_site: bool,
    /// The hosts that no controller can dial.
    pub(super) private: Vec<u8>,
    /// Whether each site of agents is behind its own NAT, and has the first controller as its only seed.
    pub(super) has_nat_sites: bool,
    /// The scenario's keys and tables, apart from `about`, the load and the steps.
    pub(super) text: String,
}

impl World {
    pub(super) fn draw(seed: u64, rng: &mut StdRng) -> World {
        let (deployment, hosts) = match seed % 3 {
            0 => (Deployment::Embedded, rng.random_range(4..=6)),
            1 => (Deployment::Etcd, rng.random_range(7..=8)),
            _ => (Deployment::Sidecars, rng.random_range(4..=5)),
        };
        let is_large = rng.chance(6);
        let hosts = if is_large { LARGE_FLEET } else { hosts };
        let canaries = rng.random_range(1..=2);
        let mut world = World {
            layout: Layout { deployment, hosts, canaries },
            is_undisturbed: rng.chance(UNDISTURBED_PERCENT),
            has_files: false,
            has_many_matches: false,
            sites: Vec::new(),
            has_slow_site: false,
            private: Vec::new(),
            has_nat_sites: false,
            text: format!(
                "deployment = \"{deployment}\"\nhosts = {hosts}\ncanaries = {canaries}\n"
            ),
        };
        if !world.is_undisturbed {
            world.network(rng);
            world.has_many_matches = !is_large && rng.chance(40);
        }
        if !is_large && rng.chance(15) {
            let events = rng.pick(&[500, 3_000]);
            let _ = write!(world.text, "\n[past]\nevents = {events}\nreleases = {PAST_RELEASES}\n");
        }
        let games = if is_large {
            "\n[[game]]\nreads = \"sdk\"\n".to_owned()
        } else if world.has_many_matches {
            world.matches(rng)
        } else {
            world.mixed_games(seed.is_multiple_of(2), rng)
        };
        world.text += &games;
        world
    }

    /// Formats hosts as a list of selectors.
    pub(super) fn selectors(&self, hosts: &[u8]) -> String {
        let name = |host: &u8| {
            if *host == self.layout.hosts { "etcd".to_owned() } else { host.to_string() }
        };
        format!("{:?}", Vec::from_iter(hosts.iter().map(name)))
    }

    fn network(&mut self, rng: &mut StdRng) {
        let layout = self.layout;
        let agents = Vec::from_iter(layout.controllers()..layout.hosts);
        let (first, second) = agents.split_at(rng.random_range(1..agents.len()));
        let central = (0..layout.controllers()).chain(layout.has_etcd().then_some(layout.hosts));
        self.sites = vec![central.collect(), first.to_vec(), second.to_vec()];
        let has_firewalls = rng.chance(if layout.hosts == LARGE_FLEET { 60 } else { 25 });
        if has_firewalls {
            self.private = rng.pick(&[&agents, &agents, first, second]).to_vec();
            let hosts = self.selectors(&self.private);
            let _ = writeln!(self.text, "dial_out = {hosts}");
        } else if rng.chance(25) {
            self.private.clone_from(&agents);
            self.has_nat_sites = true;
            self.text += "single_seed = true\n";
        }
        if layout.deployment != Deployment::Sidecars
            && rng.chance(if has_firewalls { 30 } else { 8 })
        {
            let hosts = self.selectors(&agents[..2]);
            let _ = writeln!(self.text, "clones = {hosts}");
        }
        for site in [first, second].into_iter().filter(|_| self.has_nat_sites) {
            let hosts = self.selectors(site);
            let _ = write!(self.text, "\n[[site]]\nhosts = {hosts}\nnat = true\n");
        }
        for site in [first, second].into_iter().take(rng.pick(&[0, 0, 0, 1, 2])) {
            let hosts = self.selectors(site);
            let (delay_ms, loss, kbit) =
                rng.pick(&[(15, 0, 50_000), (50, 1, 4_000), (125, 3, 2_000)]);
            let kbit = kbit * site.len();
            let _ = write!(
                self.text,
                "\n[[site]]\nhosts = {hosts}\ndelay = \"{delay_ms}ms\"\nloss = {loss}\nkbit = {kbit}\n"
            );
            self.has_slow_site |= loss > 0;
        }
    }

    fn matches(&self, rng: &mut StdRng) -> String {
        let is_pod = self.layout.deployment == Deployment::Sidecars;
        let game = "\n[[game]]\nreads = \"sdk\"\nnamed = true\n";
        let mut text = format!("{game}kind = \"match\"\nvaried = true\n");
        for (line, percent) in [
            ("copies = 3\n", if is_pod { 0 } else { 100 }),
            ("warm = true\n", 30),
            ("crashes = 2\n", 50),
            ("closes = false\n", 30),
            (&format!("{game}immune = true\n"), 40),
        ] {
            text += if rng.chance(percent) { line } else { "" };
        }
        text
    }

    fn mixed_games(&mut self, are_named: bool, rng: &mut StdRng) -> String {
        let (is_pod, mut text) = (self.layout.deployment == Deployment::Sidecars, String::new());
        for index in 0..rng.pick(&[1, 1, 2, 2, 3]) {
            let is_job = index > 0 && rng.chance(35);
            let reads_files = !(is_job || is_pod && self.has_files) && rng.chance(45);
            let is_match = rng.chance(if is_pod && index == 0 { 65 } else { 20 });
            self.has_files |= reads_files;
            let reads = if reads_files { "files" } else { "sdk" };
            let kind = if is_job {
                "job"
            } else if is_match {
                "match"
            } else {
                "server"
            };
            let _ = write!(text, "\n[[game]]\nreads = \"{reads}\"\nkind = \"{kind}\"\n");
            text += if are_named && !reads_files { "named = true\n" } else { "" };
            let ends = kind != "server" || is_pod && index > 0;
            for (line, percent) in [
                ("closes = false\n", if ends && !self.is_undisturbed { 35 } else { 0 }),
                ("restarts = false\n", if kind == "server" { 30 } else { 0 }),
                ("immune = true\n", if index > 0 { 50 } else { 0 }),
            ] {
                text += if rng.chance(percent) { line } else { "" };
            }
        }
        text
    }
}
