//! The game process. It ends normally when its standard input is closed, so it never outlives `cairn-chaos`.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cairn_sdk::{Context, Outcome, Reader};
use serde::{Deserialize, Serialize};

use super::fate::Fate;
use super::{Game, Harm, Report, Source, Use, Version, rules};
use cairn_fixtures::fleet::CHANNEL;
use cairn_harness::signal::{self, Signal};

const FRAME: Duration = Duration::from_millis(100);
pub(crate) const CLEANUP: Duration = Duration::from_secs(3);

/// The argument of `cairn-chaos game`, as JSON.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Launch {
    pub(crate) game: Game,
    /// The agent's games directory, or the server's file.
    pub(crate) path: PathBuf,
    /// The port on which a server without the SDK answers probes.
    pub(crate) port: u16,
    pub(crate) fate: Fate,
}

enum Rules {
    Sdk(Box<Reader>),
    Files(Version, TcpListener),
}

/// Plays one game.
pub fn play(launch: &str) -> Result<()> {
    let launch: Launch = serde_json::from_str(launch)?;
    let (sender, closed) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        let _ = std::io::stdin().read_to_end(&mut Vec::new());
        drop(sender);
    });
    let mut rules = loop {
        if !next_frame(&closed) {
            return report(Report::Finishes);
        }
        if let Some(rules) = Rules::open(&launch)? {
            break rules;
        }
    };
    let Fate { idles, lasts, crashes, luck } = launch.fate;
    let started = Instant::now();
    let (mut last, mut version_since) = (None::<Use>, started);
    loop {
        let now = rules.read(started.elapsed() < idles)?;
        if now.is_idle || last.is_some_and(|last| last.version != now.version) {
            version_since = Instant::now();
        }
        if last.replace(now) != Some(now) {
            report(Report::Uses(now))?;
        }
        let is_exposed = !launch.game.immune && !now.is_idle && luck < now.version.share;
        let is_due = is_exposed && version_since.elapsed() >= now.version.after;
        if let Some(harm) = now.version.harm.filter(|_| is_due) {
            report(Report::Harmed(harm))?;
            while harm == Harm::Hang && next_frame(&closed) {}
            if harm == Harm::Fail {
                drop(rules);
                std::thread::sleep(CLEANUP);
            }
            std::process::exit(1);
        }
        rules.answer_probes();
        let is_over = lasts.is_some_and(|lasts| started.elapsed() >= idles + lasts);
        if is_over && crashes {
            report(Report::Crashes)?;
            signal::send(std::process::id(), Signal::KILL)?;
        }
        if is_over || !next_frame(&closed) {
            break;
        }
    }
    report(Report::Finishes)?;
    match rules {
        Rules::Sdk(reader) if launch.game.closes => reader.close(),
        _ => {}
    }
    Ok(())
}

/// Waits for the next frame. Returns false if the game must end.
fn next_frame(closed: &Receiver<()>) -> bool {
    closed.recv_timeout(FRAME) == Err(RecvTimeoutError::Timeout)
}

fn report(report: Report) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{}", serde_json::to_string(&report)?)?)
}

impl Rules {
    /// Returns `None` until the agent has supplied a version.
    fn open(launch: &Launch) -> Result<Option<Rules>> {
        if launch.game.reads == Source::Sdk {
            return Ok(Reader::open(&launch.path, CHANNEL).ok().map(Box::new).map(Rules::Sdk));
        }
        let version = match std::fs::read(&launch.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => serde_json::from_slice(&read?).context("parse the server's file")?,
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, launch.port))?;
        listener.set_nonblocking(true)?;
        Ok(Some(Rules::Files(version, listener)))
    }

    fn read(&mut self, is_idle: bool) -> Result<Use> {
        let reader = match self {
            Rules::Files(version, _) => {
                return Ok(Use { version: *version, is_disabled: false, is_idle });
            }
            Rules::Sdk(reader) => reader,
        };
        // After an error the game keeps its version, and the checks judge that.
        let _ = reader.tick();
        let (live, mut outcome) = (reader.pin(), Outcome::new());
        let version = rules::read(&live).context("a parameter is missing")?;
        if is_idle {
            return Ok(Use { version, is_disabled: false, is_idle });
        }
        let mut wave = Context::for_trigger(&live, rules::TRIGGER)?;
        wave.seed(7).player(1).now_ms(1_800_000_000_000)?;
        reader.evaluator()?.eval(&wave, &mut outcome)?;
        let is_disabled = outcome.emitted(&live).next().is_none();
        Ok(Use { version, is_disabled, is_idle })
    }

    /// Answers in the game's own loop, so that a hung server fails its probe.
    fn answer_probes(&self) {
        let Rules::Files(_, listener) = self else { return };
        while let Ok((mut probe, _)) = listener.accept() {
            let _ = probe.set_read_timeout(Some(FRAME));
            let _ = probe.read(&mut [0; 1_024]);
            let _ = probe.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
        }
    }
}
