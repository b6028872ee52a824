//! A scenario's fleet: one agent per host, and etcd on an extra host.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, bail};
use cairn_harness::Process;
use futures::future::try_join_all;
use serde_json::Value;
use tokio::time::sleep;

use crate::game::unit::Unit;
use crate::host::{Host, POLL_INTERVAL};
use crate::record::Journal;
use crate::scenario::Scenario;
use crate::site::{GOSSIP_PORT, Site};
use cairn_fixtures::check::{items, until};
use cairn_fixtures::fleet::memory_directory;
use cairn_fixtures::network::{Network, sent_bytes};

/// A running fleet. Dropping it ends every process and removes every file.
pub(crate) struct Fleet {
    hosts: Vec<Host>,
    etcd: RefCell<Option<Process>>,
    pub(crate) site: Rc<Site>,
}

impl Fleet {
    /// Starts the hosts with `first_binary`. Those in `small_disks` get a disk that can fill or hang.
    pub(crate) async fn start(
        scenario: &Scenario,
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
        let site = Rc::new(Site {
            layout,
            journal: Journal::new(layout),
            binary: binary.to_owned(),
            etcd_endpoint: etcd_endpoint.unwrap_or_default(),
            seed_port: Cell::new(GOSSIP_PORT),
            network,
            directory,
        });
        let mut fleet = Fleet { hosts: Vec::new(), etcd: RefCell::new(etcd), site };
        for number in 0..layout.hosts {
            let (site, has_small_disk) = (Rc::clone(&fleet.site), small_disks.contains(&number));
            let host = Host::new(site, number, first_binary, &scenario.games, has_small_disk);
            fleet.hosts.push(host.await?);
            fleet.host(number).power_on().await?;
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
        let pods = self.hosts.iter().filter(|host| self.site.layout.is_pod(host.number));
        let Err(error) =
            tokio::try_join!(self.poll_games(), try_join_all(pods.map(Host::replace_pods)));
        error
    }

    async fn poll_games(&self) -> Result<Infallible> {
        loop {
            self.hosts.iter().try_for_each(|host| host.try_each_game(Unit::poll))?;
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
        let is_observer = |host: &&Host| host.is_running() && !self.site.layout.is_pod(host.number);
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

    /// Drops the packets from each host, including etcd's, to the hosts that `blocked` returns for it.
    pub(crate) fn block_traffic(&self, blocked: impl Fn(u8) -> BTreeSet<u8>) -> Result<()> {
        // `Network` numbers hosts from 1.
        for host in 0..=self.site.layout.hosts {
            let blocked = blocked(host).into_iter().map(|other| other + 1).collect();
            self.site.network.block_traffic(host + 1, &blocked)?;
        }
        Ok(())
    }

    /// Closes all connections of a host, and returns their number.
    pub(crate) fn close_connections(&self, host: u8) -> Result<usize> {
        self.site.network.close_connections(host + 1)
    }

    /// Returns the record of the run, followed by the logs of the agents and the games.
    pub(crate) fn logs(&self) -> String {
        let mut text = self.site.journal.lock().to_string();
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
