//! A scenario's fleet: one agent per host, and etcd on an extra host.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use cairn_harness::Process;
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::sleep;

use crate::host::{Host, POLL_INTERVAL};
use crate::network::Uplink;
use crate::network::relay::Relay;
use crate::record::Journal;
use crate::scenario::{Action, Scenario, World};
use crate::testbed::{GOSSIP_PORT, Testbed};
use crate::unit::Unit;
use cairn_fixtures::check::{items, until};
use cairn_fixtures::fleet::memory_directory;
use cairn_fixtures::network::{Network, Route, sent_bytes};

/// A running fleet. Dropping it ends every process and removes every file.
pub(crate) struct Fleet {
    hosts: Vec<Host>,
    etcd: RefCell<Option<Process>>,
    /// Started when the first path needs it.
    relay: RefCell<Option<Relay>>,
    pub(crate) testbed: Rc<Testbed>,
}

impl Fleet {
    /// Starts the hosts with `first_binary`. Those in `small_disks` get a disk that can fill or hang.
    pub(crate) async fn start(
        scenario: &Scenario,
        World { topology, clones, lowest_id }: World,
        seed: u64,
        binary: &Path,
        first_binary: &Path,
        small_disks: &BTreeSet<u8>,
    ) -> Result<Fleet> {
        let layout = scenario.layout();
        let network = Network::new(layout.hosts + 1).context("create the hosts (needs root)")?;
        let directory = memory_directory("cairn-chaos")?;
        let etcd =
            layout.has_etcd().then(|| network.spawn_etcd(layout.hosts + 1, directory.path()));
        let (etcd, etcd_endpoint) = etcd.transpose()?.unzip();
        let testbed = Rc::new(Testbed {
            layout,
            journal: Journal::new(layout, topology),
            seed,
            binary: binary.to_owned(),
            etcd_endpoint: etcd_endpoint.unwrap_or_default(),
            seed_port: Cell::new(GOSSIP_PORT),
            rejoining: RefCell::default(),
            has_single_seed: scenario.single_seed,
            network,
            directory,
        });
        let mut fleet = Fleet {
            hosts: Vec::new(),
            etcd: RefCell::new(etcd),
            relay: RefCell::default(),
            testbed,
        };
        fleet.apply_network_faults()?;
        for number in 0..layout.hosts {
            let (testbed, has_small_disk) =
                (Rc::clone(&fleet.testbed), small_disks.contains(&number));
            let host = Host::new(testbed, number, first_binary, &scenario.games, has_small_disk);
            fleet.hosts.push(host.await?);
            let host = fleet.host(number);
            if let Some(original) = clones.first()
                && *original != number
                && clones.contains(&number)
            {
                host.clone_state_of(fleet.host(*original)).await?;
            }
            if lowest_id == Some(number) {
                host.install_low_id().await?;
            }
            host.power_on().await?;
            if clones.first() == Some(&number) {
                host.back_up().await?;
            }
        }
        Ok(fleet)
    }

    pub(crate) fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    pub(crate) fn host(&self, number: u8) -> &Host {
        &self.hosts[usize::from(number)]
    }

    /// Keeps the games and the pods running. Returns only an error.
    pub(crate) async fn supervise(&self) -> anyhow::Error {
        let pods = self.hosts.iter().filter(|host| self.testbed.layout.is_pod(host.number));
        let Err(error) =
            tokio::try_join!(self.poll_games(), try_join_all(pods.map(Host::replace_pods)));
        error
    }

    async fn poll_games(&self) -> Result<Infallible> {
        loop {
            self.hosts.iter().try_for_each(|host| host.try_each_game(Unit::poll))?;
            self.relay.borrow_mut().iter_mut().try_for_each(Relay::check)?;
            if let Some(etcd) = &mut *self.etcd.borrow_mut()
                && let Some(status) = etcd.try_wait()?
            {
                bail!("etcd ended with {status}:\n{}", etcd.stderr());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until no running agent lists one of the `killed` hosts as alive.
    pub(crate) async fn await_detection(&self, killed: &BTreeSet<u8>) -> Result<()> {
        let is_undetected = |member: &Value| {
            member["alive"] == true
                && killed.iter().any(|host| member["name"] == self.host(*host).name())
        };
        let is_observer =
            |host: &&Host| host.is_running() && !self.testbed.layout.is_pod(host.number);
        let mut pending: Vec<_> = self.hosts.iter().filter(is_observer).collect();
        until(&format!("hosts {killed:?} are declared down"), async || {
            while let Some(host) = pending.last()
                && !items(&host.status().await?["members"]).iter().any(is_undetected)
            {
                pending.pop();
            }
            Ok(pending.is_empty())
        })
        .await
    }

    /// Returns the total bytes sent by the hosts to each other and to etcd. Fails if an agent has crashed.
    pub(crate) async fn sent_bytes(&self) -> Result<u64> {
        let mut total = 0;
        for host in &self.hosts {
            total += host.process().await.map_or(Ok(0), |process| sent_bytes(process, "eth0"))?;
        }
        Ok(total)
    }

    /// Routes the packets of every host, including etcd's, by the topology and the faults that are under way.
    pub(crate) fn apply_network_faults(&self) -> Result<()> {
        let Testbed { layout, journal, network, .. } = &*self.testbed;
        let mut topology = journal.lock().topology.clone();
        let mut faults = journal.lock().faults.clone();
        for fault in faults.iter().filter(|fault| matches!(fault.action, Action::Forget { .. })) {
            fault.hosts.iter().for_each(|host| *topology.forgotten.entry(*host).or_default() += 1);
        }
        faults.retain(|fault| fault.to == Duration::MAX);
        for fault in &faults {
            if let Action::Mute { loss: loss @ ..100, .. } = fault.action {
                topology.outgoing_loss.extend(fault.hosts.iter().map(|host| (*host, loss)));
            } else if let Action::Reroute { delay, .. } = fault.action {
                topology.uplinks.push(Uplink {
                    hosts: fault.hosts.clone(),
                    delay,
                    ..Uplink::default()
                });
            }
        }
        let hosts = || 0..=layout.hosts;
        let mut relay = self.relay.borrow_mut();
        if relay.is_none() && hosts().any(|from| hosts().any(|to| topology.is_impaired(from, to))) {
            *relay = Some(Relay::start(network)?);
        }
        relay.iter_mut().try_for_each(|relay| relay.configure(&topology))?;
        let route = |from, to| {
            if faults.iter().any(|fault| fault.loss(from, to) == 100) {
                Route::Blocked
            } else if topology.is_impaired(from, to) {
                Route::Relayed
            } else {
                Route::Direct
            }
        };
        // `Network` numbers hosts from 1.
        hosts().try_for_each(|from| network.route(from + 1, |to| route(from, to - 1)))
    }

    /// Closes all connections of a host, and returns their number.
    pub(crate) fn close_connections(&self, host: u8) -> Result<usize> {
        self.testbed.network.close_connections(host + 1)
    }

    /// Returns the record of the run, followed by the logs of the agents and the games.
    pub(crate) fn logs(&self) -> String {
        let mut text = self.testbed.journal.lock().to_string();
        for host in &self.hosts {
            for (title, file) in [("agent", "state.log"), ("games", "games.log")] {
                let log = std::fs::read(host.path(file)).unwrap_or_default();
                if !log.is_empty() {
                    let log = String::from_utf8_lossy(&log);
                    text += &format!("\n== host {}: {title}\n{log}", host.number);
                }
            }
        }
        text
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        // Kill all agents before waiting for any: the survivors would compete with each exit for the CPU.
        self.hosts.iter_mut().for_each(Host::abandon);
    }
}
