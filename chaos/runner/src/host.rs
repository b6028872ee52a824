//! One host of a scenario: its agent, its disk and its games. A pod's host runs one pod after another.

use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use cairn_bundle::key::SecretKey;
use cairn_fixtures::fleet::CHANNEL;
use cairn_gossip::NodeId;
use cairn_harness::http::{self, Endpoint};
use cairn_harness::signal::{self, Signal};
use cairn_harness::{Cli, Process};
use serde_json::Value;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use crate::disk::Disk;
use crate::game::Game;
use crate::record::{Ending, Place};
use crate::testbed::{GOSSIP_PORT, Testbed};
use crate::unit::Unit;
use cairn_fixtures::agent::Agent;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Response timeout, long enough that only a bug reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time that a game has to finish before SIGTERM.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The time between the end of a drained host's games and the loss of its machine.
const VANISH_DELAY: Duration = Duration::from_secs(3);

/// The way in which a host or a pod goes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// The games finish, and then the agent stops gracefully.
    Drain,
    /// The games get SIGTERM, and then the agent stops gracefully.
    Terminate,
    /// The games finish, and a little later the power is cut.
    Vanish,
    PowerCut,
}

pub(crate) struct Host {
    pub(crate) number: u8,
    /// The agent's number in the history. It changes with the state directory.
    pub(crate) node: Arc<AtomicU32>,
    pub(crate) api: watch::Receiver<Option<Endpoint>>,
    units: RefCell<Vec<Unit>>,
    machine: Mutex<Machine>,
    testbed: Rc<Testbed>,
}

/// The parts that only one operation at a time may change.
struct Machine {
    agent: Agent,
    /// Another agent that has this address until the own one starts.
    newcomer: Option<Process>,
    disk: Option<Disk>,
    port: u16,
    is_on: bool,
    /// The exit status and log of each agent that crashed before or during its stop.
    crashes: Vec<String>,
}

impl Host {
    /// Creates a host that is off. It will run `binary`.
    pub(crate) async fn new(
        testbed: Rc<Testbed>,
        number: u8,
        binary: &Path,
        games: &[Game],
        has_small_disk: bool,
    ) -> Result<Host> {
        let (layout, directory) = (testbed.layout, testbed.host_directory(number));
        fs::create_dir(&directory)?;
        let mut enter = testbed.enter(number);
        let games = (0..).zip(games).flat_map(|(table, game)| {
            std::iter::repeat_n(Game { table, ..*game }, game.copies.into())
        });
        let units = (0..).zip(games).filter(|_| layout.runs_games(number)).map(|(index, game)| {
            let place = Place { host: number, game: index };
            Unit::new(
                game,
                place,
                layout.is_pod(number),
                &directory,
                &enter,
                testbed.journal.clone(),
                testbed.seed,
            )
        });
        let units = RefCell::new(units.collect::<Result<_>>()?);
        if !layout.has_games() {
            // These fleets are large. At normal priority this process, which has all publishers, would get
            // one agent's CPU share and publish only a tenth of the scenario's events.
            enter = enter.args("nice -n 19");
        }
        let agent = Agent::configured(binary, enter, &directory, inherited_settings());
        let disk = has_small_disk.then(|| Disk::mount(agent.state())).transpose()?;
        let (node, api) = (Arc::new(AtomicU32::new(number.into())), agent.api_watch());
        let machine = Machine {
            agent,
            newcomer: None,
            disk,
            port: GOSSIP_PORT,
            is_on: false,
            crashes: Vec::new(),
        };
        let host = Host { number, node, api, units, machine: Mutex::new(machine), testbed };
        host.configure(&mut *host.machine.lock().await).await?;
        Ok(host)
    }

    /// Returns the agent's name. Each pod has a new one.
    pub(crate) fn name(&self) -> String {
        match self.testbed.layout.is_pod(self.number) {
            true => format!("pod-{}", self.node.load(Ordering::Relaxed)),
            false => format!("host-{}", self.number),
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.api.borrow().is_some()
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.testbed.host_directory(self.number).join(relative)
    }

    /// The CLI in a root shell on this host. It stays valid when the agent restarts.
    pub(crate) fn cli(&self) -> Cli {
        let cli = self.testbed.enter(self.number).arg(&self.testbed.binary);
        // A scenario decides how long its commands take.
        cli.agent(Endpoint::Unix(self.path("state.sock"))).timeout(Duration::MAX)
    }

    /// Sends a GET request that must succeed.
    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        let endpoint = self.api.borrow().clone().context("the agent is not running")?;
        let response = timeout(TIMEOUT, http::send(endpoint, "GET", path, &[], "")).await;
        response.context("timed out")??.ok().with_context(|| format!("GET {path}"))
    }

    pub(crate) async fn status(&self) -> Result<Value> {
        self.get("/v1/status").await
    }

    pub(crate) async fn process(&self) -> Option<u32> {
        self.machine.lock().await.agent.process()
    }

    /// Returns the exit status and log of every agent that exited unexpectedly.
    pub(crate) async fn crashes(&self) -> Vec<String> {
        let machine = &mut *self.machine.lock().await;
        let current = machine.crash_report();
        machine.crashes.drain(..).chain(current).collect()
    }

    pub(crate) fn each_game(&self, change: impl FnMut(&mut Unit)) {
        self.units.borrow_mut().iter_mut().for_each(change);
    }

    pub(crate) fn try_each_game(&self, change: impl FnMut(&mut Unit) -> Result<()>) -> Result<()> {
        self.units.borrow_mut().iter_mut().try_for_each(change)
    }

    /// Replaces the pod whenever its game ends. Returns only an error.
    pub(crate) async fn replace_pods(&self) -> Result<()> {
        loop {
            sleep(POLL_INTERVAL).await;
            let machine = &mut *self.machine.lock().await;
            if self.units.borrow().iter().any(Unit::has_ended_pod) {
                self.turn_off(machine, Shutdown::Drain).await?;
                self.turn_on(machine).await?;
            }
        }
    }

    /// Starts the agent and the games.
    pub(crate) async fn power_on(&self) -> Result<()> {
        self.turn_on(&mut *self.machine.lock().await).await
    }

    /// Stops the games and the agent. A pod loses its disk.
    pub(crate) async fn power_off(&self, shutdown: Shutdown) -> Result<()> {
        self.turn_off(&mut *self.machine.lock().await, shutdown).await
    }

    /// Replaces a host that is off with a new one, which listens on `port` if that is set.
    pub(crate) async fn replace(&self, port: Option<u16>) -> Result<()> {
        let machine = &mut *self.machine.lock().await;
        self.turn_off(machine, Shutdown::PowerCut).await?;
        machine.port = port.unwrap_or(machine.port);
        self.wipe(machine).await?;
        self.turn_on(machine).await
    }

    /// Starts the agent, unless it is running or the host is off.
    pub(crate) async fn start_agent(&self) -> Result<()> {
        self.machine.lock().await.start().await
    }

    pub(crate) async fn kill_agent(&self) -> Result<()> {
        self.machine.lock().await.stop(Signal::KILL).await
    }

    pub(crate) async fn stop_agent(&self) -> Result<()> {
        self.machine.lock().await.stop(Signal::TERM).await
    }

    /// Kills the agent, and starts one with another name and state directory at its address.
    pub(crate) async fn yield_address(&self) -> Result<()> {
        let machine = &mut *self.machine.lock().await;
        machine.stop(Signal::KILL).await?;
        let cairn = self.testbed.enter(self.number).dir(self.path("")).arg(&self.testbed.binary);
        let agent = format!(
            "agent --state newcomer --trust trust --name newcomer-{} --channel {CHANNEL} --no-games \
             --api 127.0.0.1:0 --gossip 0.0.0.0:{} --seed {}",
            self.number,
            machine.port,
            self.testbed.seeds(self.number)
        );
        machine.newcomer = Some(cairn.serve(&agent).await?);
        Ok(())
    }

    /// Gives a host that has never started the lowest of many node ids.
    pub(crate) async fn install_low_id(&self) -> Result<()> {
        let keys = (0..20_000).map(|_| SecretKey::from_seed(rand::random()));
        let key =
            keys.min_by_key(|key| NodeId::of_key(&key.public().to_bytes())).context("no key")?;
        let machine = self.machine.lock().await;
        fs::create_dir_all(machine.agent.state())?;
        let path = machine.agent.state().join("origin.key");
        fs::write(&path, key.to_file())?;
        Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o600))?)
    }

    /// Restarts the agent gracefully with the current seeds, and with `binary` if that is set.
    pub(crate) async fn restart_agent(&self, binary: Option<&Path>) -> Result<()> {
        let machine = &mut *self.machine.lock().await;
        machine.stop(Signal::TERM).await?;
        binary.into_iter().for_each(|binary| machine.agent.set_binary(binary.to_owned()));
        self.configure(machine).await?;
        machine.start().await
    }

    /// Ends a hand edit as `docs/instances.md` says. The checks show whether it has worked.
    pub(crate) async fn repair_files(&self) -> Result<()> {
        self.cli().run("repair").await.map(drop)
    }

    /// Copies the state directory while the agent is stopped.
    pub(crate) async fn back_up(&self) -> Result<()> {
        let (machine, backup) = (&mut *self.machine.lock().await, self.path("backup"));
        machine.stop(Signal::TERM).await?;
        remove(&backup)?;
        Cli::new("cp").arg("-a").ok(&[machine.agent.state(), &backup]).await?;
        machine.start().await
    }

    /// Restores the copy of [`Host::back_up`], as `docs/backup.md` describes.
    pub(crate) async fn restore(&self) -> Result<()> {
        let machine = &mut *self.machine.lock().await;
        machine.stop(Signal::TERM).await?;
        self.clear_state(machine)?;
        Cli::new("cp").arg("-a").ok(&[&self.path("backup/."), machine.agent.state()]).await?;
        fs::write(machine.agent.state().join("restored"), "")?;
        machine.start().await
    }

    /// Gives a host that is off the state directory that `original` has [backed up](Host::back_up).
    pub(crate) async fn clone_state_of(&self, original: &Host) -> Result<()> {
        let machine = self.machine.lock().await;
        Cli::new("cp")
            .arg("-a")
            .ok(&[&original.path("backup/."), machine.agent.state()])
            .await
            .map(drop)
    }

    pub(crate) async fn set_suspended(&self, is_suspended: bool) -> Result<()> {
        // The agent may have been killed in the meantime.
        let Some(process) = self.process().await else { return Ok(()) };
        Ok(signal::send(process, if is_suspended { Signal::STOP } else { Signal::CONT })?)
    }

    pub(crate) async fn with_disk(&self, change: impl Fn(&mut Disk) -> Result<()>) -> Result<()> {
        change(self.machine.lock().await.disk.as_mut().context("the host has no small disk")?)
    }

    /// Sends SIGKILL without waiting, before the host is dropped.
    pub(crate) fn abandon(&mut self) {
        let machine = self.machine.get_mut();
        let _ = machine.agent.process().map(|process| signal::send(process, Signal::KILL));
        machine.disk = None;
    }

    async fn until_no_game(&self, predicate: fn(&Unit) -> bool) {
        while self.units.borrow().iter().any(predicate) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn configure(&self, machine: &mut Machine) -> Result<()> {
        let settings = self.testbed.install(self.number, &self.units.borrow())?;
        let (name, binary) = (self.name(), machine.agent.binary());
        self.testbed.configure(self.number, binary, &name, machine.port, settings).await?;
        machine.agent.set_name(name);
        Ok(())
    }

    async fn turn_on(&self, machine: &mut Machine) -> Result<()> {
        machine.is_on = true;
        machine.start().await?;
        self.each_game(|unit| unit.enable(machine.agent.name()));
        Ok(())
    }

    async fn turn_off(&self, machine: &mut Machine, shutdown: Shutdown) -> Result<()> {
        if !std::mem::take(&mut machine.is_on) {
            return Ok(());
        }
        if shutdown == Shutdown::PowerCut {
            machine.stop(Signal::KILL).await?;
        } else if shutdown != Shutdown::Terminate {
            self.each_game(Unit::drain);
            let _ = timeout(DRAIN_TIMEOUT, self.until_no_game(Unit::is_running)).await;
        }
        self.each_game(|unit| unit.disable(Ending::Shutdown));
        if shutdown == Shutdown::Vanish {
            sleep(VANISH_DELAY).await;
            machine.stop(Signal::KILL).await?;
        }
        machine.stop(Signal::TERM).await?;
        // The packaged agent has this directory in `/run`.
        remove(&self.path("games"))?;
        if self.testbed.layout.is_pod(self.number) {
            // Each pod has another address.
            machine.port += 1;
            self.wipe(machine).await?;
        }
        Ok(())
    }

    async fn wipe(&self, machine: &mut Machine) -> Result<()> {
        self.clear_state(machine)?;
        let games = (0..self.units.borrow().len()).map(|index| format!("game-{index}"));
        for name in games.chain(["trust", "files"].map(str::to_owned)) {
            remove(&self.path(&name))?;
        }
        self.configure(machine).await
    }

    /// Empties the state directory, which may be a mount point.
    fn clear_state(&self, machine: &mut Machine) -> Result<()> {
        machine.end_hang()?;
        self.node.fetch_add(self.testbed.layout.hosts.into(), Ordering::Relaxed);
        fs::read_dir(machine.agent.state())?.try_for_each(|entry| remove(&entry?.path()))
    }
}

impl Machine {
    async fn start(&mut self) -> Result<()> {
        if !self.is_on || self.agent.process().is_some() {
            return Ok(());
        }
        if let Some(mut newcomer) = self.newcomer.take() {
            newcomer.stop(Signal::TERM).await?;
        }
        self.end_hang()?;
        self.agent.start().await.with_context(|| format!("start {}", self.agent.name()))
    }

    async fn stop(&mut self, with: Signal) -> Result<()> {
        let crash = self.crash_report();
        let has_crashed = crash.is_some();
        self.crashes.extend(crash);
        self.end_hang()?;
        let Some(process) = self.agent.process() else { return Ok(()) };
        let stopped = if with == Signal::KILL {
            self.agent.kill().await
        } else {
            // A suspended agent would never handle the signal.
            let _ = signal::send(process, Signal::CONT);
            let status = self.agent.stop().await;
            if let (Ok(status), false) = (&status, has_crashed)
                && !status.success()
            {
                self.crashes.push(format!("stopped with {status}\n{}", self.agent.log_tail()));
            }
            status.map(drop)
        };
        stopped.with_context(|| format!("stop {}", self.agent.name()))
    }

    /// An agent can neither start nor exit while its disk hangs.
    fn end_hang(&mut self) -> Result<()> {
        self.disk.iter_mut().try_for_each(|disk| disk.set_hung(false))
    }

    fn crash_report(&mut self) -> Option<String> {
        Some(format!("exited with {}\n{}", self.agent.crash_status()?, self.agent.log_tail()))
    }
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> Result<()> {
    let removed = match path.symlink_metadata() {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(_) => Ok(()),
    };
    removed.with_context(|| format!("remove {}", path.display()))
}

/// The agent settings in the environment of `cairn-chaos`, which apply to every agent.
fn inherited_settings() -> Vec<(String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    let all = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
    // `cairn dev` has its user export these. They lead to another fleet.
    let all =
        all.filter(|(name, _)| !["CAIRN_ADDR", "CAIRN_KEYS", "CAIRN_GAMES"].contains(&&**name));
    all.filter(|(name, _)| name.starts_with("CAIRN_") || name == "RUST_LOG").collect()
}
