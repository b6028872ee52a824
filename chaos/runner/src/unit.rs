//! Supervises one game on one host, as a systemd unit would.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cairn_harness::Cli;
use cairn_harness::signal::{self, Signal};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use serde_json::Value;

use crate::game::fate::Fate;
use crate::game::program::Launch;
use crate::game::{Game, Kind, Report, Source, Version, rules};
use crate::record::{Ending, GameRun, HEALTH_GRACE, Journal, Place};
use cairn_fixtures::fleet::CHANNEL;

const RESTART_DELAY: Duration = Duration::from_secs(1);
const JOB_INTERVAL: Duration = Duration::from_secs(2);
const FIRST_PORT: u16 = 8_100;

/// The hook creates this file to restart the server, and waits until it is removed.
const RESTART: &str = "restart";
/// Exists while the server answers that it has players.
const HAS_PLAYERS: &str = "has-players";
/// The recipe for busy servers in `docs/files-on-servers-reference.md`.
const HOOK: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
test "$CAIRN_ROLLBACK$CAIRN_SAME_AS_LOADED" = 10 || ! test -e has-players || exit 75
touch restart
while test -e restart; do sleep 0.05; done
"#;

pub(crate) struct Unit {
    launch: Launch,
    command: Cli,
    directory: PathBuf,
    place: Place,
    journal: Journal,
    rng: StdRng,
    /// Whether its end also ends its pod, instead of causing a restart.
    ends_pod: bool,
    /// The name of the host's agent while the unit is enabled.
    node: Option<String>,
    /// The process, and its index in the record.
    process: Option<(Child, usize)>,
    start_at: Option<Instant>,
    pub(crate) has_players: bool,
}

impl Unit {
    /// Creates a disabled unit on the host with this directory. `enter` runs programs there.
    pub(crate) fn new(
        game: Game,
        place: Place,
        is_in_pod: bool,
        host: &Path,
        enter: &Cli,
        journal: Journal,
        seed: u64,
    ) -> Result<Unit> {
        let directory = host.join(format!("game-{}", place.game));
        let path = match (game.reads, is_in_pod) {
            (Source::Sdk, _) => host.join("games"),
            (Source::Files, false) => directory.join("server").join(rules::FILE),
            (Source::Files, true) => {
                host.join("files").join(CHANNEL).join("current/config").join(rules::FILE)
            }
        };
        let port = FIRST_PORT + u16::from(place.game);
        let program = if game.named { format!("game-{}", game.table + 1) } else { String::new() };
        Ok(Unit {
            launch: Launch { game, path, port, fate: Fate::default() },
            command: enter.arg(std::env::current_exe()?).arg("game").env("CAIRN_PROGRAM", program),
            directory,
            place,
            journal,
            rng: StdRng::seed_from_u64(
                seed << 16 | u64::from(place.host) << 8 | u64::from(place.game),
            ),
            ends_pod: is_in_pod && place.game == 0,
            node: None,
            process: None,
            start_at: None,
            has_players: false,
        })
    }

    /// Writes the reload hook of a server without the SDK. Returns its settings, which have the same names
    /// for an instance and for `--files`, except for the hook's.
    pub(crate) fn install(&self, hook_key: &str) -> Result<Vec<(String, Value)>> {
        std::fs::create_dir_all(&self.directory)?;
        if self.launch.game.reads == Source::Sdk {
            return Ok(Vec::new());
        }
        let hook = self.directory.join("reload.sh");
        std::fs::write(&hook, HOOK)?;
        let hook = hook.display().to_string().replace('\'', r"'\''");
        Ok(vec![
            (hook_key.to_owned(), format!("sh '{hook}'").into()),
            ("busy_exit_code".to_owned(), 75.into()),
            ("health_url".to_owned(), format!("http://127.0.0.1:{}/", self.launch.port).into()),
            ("health_grace".to_owned(), format!("{}s", HEALTH_GRACE.as_secs()).into()),
        ])
    }

    /// Starts the game, unless it is enabled already, and keeps it running.
    pub(crate) fn enable(&mut self, node: &str) {
        if self.node.replace(node.to_owned()).is_none() {
            self.start_at = Some(Instant::now());
        }
    }

    /// Stops the game with SIGTERM, which it does not handle.
    pub(crate) fn disable(&mut self, ending: Ending) {
        (self.node, self.start_at) = (None, None);
        self.terminate(ending);
    }

    /// Asks the game to finish. It has once [`Unit::is_running`] is false.
    pub(crate) fn drain(&mut self) {
        (self.node, self.start_at) = (None, None);
        self.process.iter_mut().for_each(|(child, _)| child.stdin = None);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn has_ended_pod(&self) -> bool {
        self.ends_pod && self.node.is_some() && self.process.is_none() && self.start_at.is_none()
    }

    /// Restarts the game if it hangs or stays down.
    pub(crate) fn repair(&mut self) {
        if self.start_at.is_none() && !self.is_responsive() && !self.has_ended_pod() {
            self.restart();
        }
    }

    /// Edits the file of a server without the SDK, and restarts the server.
    pub(crate) fn edit(&mut self) -> Result<()> {
        if self.launch.game.reads == Source::Files && self.launch.path.exists() {
            // The server may be reading the file.
            let edited = self.directory.join("edited");
            std::fs::write(&edited, serde_json::to_vec(&Version::EDITED)?)?;
            std::fs::rename(edited, &self.launch.path)?;
        }
        self.reload();
        Ok(())
    }

    /// Restarts a server without the SDK, so that it reads its file again.
    fn reload(&mut self) {
        if self.launch.game.reads == Source::Files {
            self.restart();
        }
    }

    /// Reaps the process, serves the hook, and starts the game when that is due.
    pub(crate) fn poll(&mut self) -> Result<()> {
        if let Some((child, _)) = &mut self.process
            && let Some(status) = child.try_wait()?
        {
            self.process = None;
            let delay = match (status.success(), self.launch.game) {
                (_, Game { kind: Kind::Job, .. }) => Some(JOB_INTERVAL),
                (true, _) => Some(Duration::ZERO),
                (false, game) => game.restarts.then_some(RESTART_DELAY),
            };
            let delay = delay.filter(|_| self.node.is_some() && !self.ends_pod);
            self.start_at = delay.map(|delay| Instant::now() + delay);
        }
        let request = self.directory.join(RESTART);
        let is_requested = request.exists();
        if is_requested {
            self.restart();
        }
        if self.start_at.take_if(|at| *at <= Instant::now()).is_some() {
            self.start()?;
        }
        if is_requested {
            std::fs::remove_file(request)?;
        }
        let marker = self.directory.join(HAS_PLAYERS);
        match (marker.exists(), self.has_players && self.is_responsive()) {
            (true, false) => std::fs::remove_file(marker)?,
            (false, true) if self.directory.exists() => std::fs::write(marker, "")?,
            _ => {}
        }
        Ok(())
    }

    fn is_responsive(&self) -> bool {
        let is_unharmed = |run: usize| self.journal.lock().games[run].harmed.is_none();
        self.process.as_ref().is_some_and(|(_, run)| is_unharmed(*run))
    }

    fn restart(&mut self) {
        if self.node.is_some() {
            self.terminate(Ending::Restarted);
            self.start_at = Some(Instant::now());
        }
    }

    fn start(&mut self) -> Result<()> {
        let Some(node) = self.node.clone() else { return Ok(()) };
        let Launch { game, .. } = self.launch;
        let mut record = self.journal.lock();
        let run = record.games.len();
        let fate = Fate::draw(game, &mut self.rng);
        let launch = serde_json::to_string(&Launch { fate, ..self.launch.clone() })?;
        let log = self.directory.with_file_name("games.log");
        let log = File::options().create(true).append(true).open(log)?;
        let mut command = self.command.command(&[launch]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).process_group(0);
        let mut child = command.spawn().context("start a game")?;
        record
            .games
            .push(GameRun { fate, ..GameRun::new(self.place, node, game, self.journal.now()) });
        let (output, journal) = (child.stdout.take().context("no stdout")?, self.journal.clone());
        std::thread::spawn(move || record_reports(output, run, &journal));
        self.process = Some((child, run));
        Ok(())
    }

    fn terminate(&mut self, ending: Ending) {
        let Some((mut child, run)) = self.process.take() else { return };
        self.journal.lock().games[run].ended.get_or_insert((self.journal.now(), ending));
        // Held until the exit, because the game would take a closed input for a request to finish.
        let _input = child.stdin.take();
        let _ = signal::send(child.id(), Signal::TERM);
        let _ = child.wait();
    }
}

impl Drop for Unit {
    fn drop(&mut self) {
        self.terminate(Ending::Shutdown);
    }
}

/// Runs on its own thread, so that the times do not depend on the harness's other work.
fn record_reports(output: ChildStdout, run: usize, journal: &Journal) {
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        let (now, run) = (journal.now(), &mut journal.lock().games[run]);
        match serde_json::from_str(&line) {
            Ok(Report::Uses(what)) => run.uses.push((now, what)),
            Ok(Report::Harmed(harm)) => run.harmed = Some((now, harm)),
            Ok(Report::Finishes) => _ = run.ended.get_or_insert((now, Ending::Finished)),
            Ok(Report::Crashes) => _ = run.ended.get_or_insert((now, Ending::Crashed)),
            Err(_) => break,
        }
    }
    journal.lock().games[run].ended.get_or_insert((journal.now(), Ending::Died));
}
