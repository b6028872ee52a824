//! Private test hosts: isolated network namespaces joined by a switch.
//!
//! Everything stays inside the namespaces, so the machine's own network is untouched and names and
//! addresses cannot collide.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cairn_harness::{Cli, Process};

use crate::etcd;

/// A virtual switch and its hosts, all removed on drop.
pub struct Network {
    name: String,
    hosts: u8,
}

impl Network {
    /// Creates `hosts` hosts, numbered from 1. Requires root.
    pub fn new(hosts: u8) -> Result<Network> {
        let unique: u32 = rand::random();
        // From here on, `Drop` cleans up after a failure.
        let network = Network { name: format!("cairn-{unique:08x}"), hosts };
        let switch = network.switch();
        ip(&["netns", "add", &switch])?;
        ip(&["-n", &switch, "link", "add", "bridge", "type", "bridge"])?;
        ip(&["-n", &switch, "link", "set", "bridge", "up"])?;
        for host in 1..=hosts {
            let (netns, port) = (network.host(host), format!("port{host}"));
            ip(&["netns", "add", &netns])?;
            let other = ["type", "veth", "peer", "name", "eth0", "netns", &netns];
            ip(&[&["-n", &switch, "link", "add", &port][..], &other].concat())?;
            ip(&["-n", &switch, "link", "set", &port, "master", "bridge", "up"])?;
            let (address, lladdr) = (network.address(host), mac_address(host));
            ip_batch(
                &netns,
                &format!(
                    "link set eth0 address {lladdr}\naddress add {address}/24 dev eth0\n\
                     link set eth0 up\nlink set lo up\n"
                ),
            )?;
        }
        for host in 1..=hosts {
            network.block_traffic(host, &BTreeSet::new())?;
        }
        Ok(network)
    }

    #[must_use]
    pub fn address(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 77, 0, host)
    }

    /// Sets a host's switch port up or down.
    pub fn set_link(&self, host: u8, is_up: bool) -> Result<()> {
        let state = if is_up { "up" } else { "down" };
        ip(&["-n", &self.switch(), "link", "set", &format!("port{host}"), state])
    }

    /// Silently drops packets from `host` to the `blocked` hosts, and allows all others.
    ///
    /// Uses permanent neighbor entries instead of ARP, because the kernel caches only about a thousand
    /// dynamic entries across all namespaces.
    pub fn block_traffic(&self, host: u8, blocked: &BTreeSet<u8>) -> Result<()> {
        let mut lines = String::new();
        for other in (1..=self.hosts).filter(|other| *other != host) {
            // The switch never forwards a packet to its ingress port.
            let to = mac_address(if blocked.contains(&other) { host } else { other });
            let address = self.address(other);
            writeln!(lines, "neigh replace {address} lladdr {to} dev eth0 nud permanent")?;
        }
        ip_batch(&self.host(host), &lines)
    }

    /// Closes all connections between this host and others, and returns their number.
    pub fn close_connections(&self, host: u8) -> Result<usize> {
        let mut command = self.enter(Some(host)).command("ss -Htn -K dst 10.77.0.0/24");
        let output = command.output().context("run `ss` (Debian: iproute2)")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "ss -K on host {host}: {stderr}");
        Ok(String::from_utf8_lossy(&output.stdout).lines().count())
    }

    /// Returns a command prefix that runs a program on a host. `None` is the switch, which sees all traffic.
    pub fn enter(&self, host: Option<u8>) -> Cli {
        let netns = host.map_or_else(|| self.switch(), |host| self.host(host));
        Cli::new("ip").args(&["netns", "exec", &netns])
    }

    /// Starts a single etcd member on a host without waiting for it. Returns it and its endpoint.
    pub fn spawn_etcd(&self, host: u8, directory: &Path) -> Result<(Process, String)> {
        let url = format!("http://{}:2379", self.address(host));
        let etcd = self.enter(Some(host)).arg(etcd::program()?).log(directory.join("etcd.log"));
        let etcd = etcd.args(&["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        Ok((etcd.arg("--data-dir").spawn(&[directory.join("etcd")])?, url))
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.name)
    }

    fn host(&self, host: u8) -> String {
        format!("{}-{host}", self.name)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let names = (1..=self.hosts).map(|host| self.host(host)).chain([self.switch()]);
        let lines: String = names.map(|name| format!("netns delete {name}\n")).collect();
        // `-force` skips namespaces that were never created. The process group shields `ip` from Ctrl-C.
        let _ = batch(Command::new("ip").arg("-force").process_group(0), &lines);
    }
}

/// Returns the bytes, with headers, sent through a device in a process's network namespace.
pub fn sent_bytes(process: u32, device: &str) -> Result<u64> {
    let devices = std::fs::read_to_string(format!("/proc/{process}/net/dev"))?;
    let rest = devices.lines().find_map(|line| line.trim_start().strip_prefix(device));
    let rest = rest.and_then(|line| line.strip_prefix(':'));
    let sent = rest.and_then(|rest| rest.split_whitespace().nth(8)?.parse().ok());
    sent.with_context(|| format!("no {device} in /proc/{process}/net/dev"))
}

fn mac_address(host: u8) -> String {
    format!("02:00:0a:4d:00:{host:02x}")
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).output();
    let output = output.context("run `ip` (Debian: iproute2)")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip {}: {stderr}", arguments.join(" "));
    Ok(())
}

/// Runs `ip` commands, one per line, in a namespace.
fn ip_batch(netns: &str, lines: &str) -> Result<()> {
    batch(Command::new("ip").args(["-n", netns]), lines).with_context(|| format!("ip -n {netns}"))
}

fn batch(ip: &mut Command, lines: &str) -> Result<()> {
    let ip = ip.args(["-batch", "-"]).stdin(Stdio::piped()).stdout(Stdio::null());
    let mut child = ip.stderr(Stdio::piped()).spawn().context("run `ip` (Debian: iproute2)")?;
    child.stdin.take().context("no stdin")?.write_all(lines.as_bytes())?;
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim_end());
    Ok(())
}
