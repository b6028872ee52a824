//! Authorizes form submissions and tracks their results.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cairn_client::directive;
use cairn_client::signer::Signer;
use cairn_console::actions::Act;
use cairn_console::page::{self, Deed, Outcome};
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::sync::mpsc::Sender;

use super::super::console::change::Change;
use super::words::shown;
use crate::flags::{KeyArgs, NodeArgs};

/// What was asked for and is still shown; the oldest goes first.
const DEEDS_MAX: usize = 2;

/// One console.
pub(super) struct Desk {
    /// Drawn at the start. Whoever may open the page is shown what is made of it.
    secret: [u8; 32],
    keys: KeyArgs,
    node: NodeArgs,
    port: u16,
    deeds: Mutex<VecDeque<(u64, Deed)>>,
    asked: Sender<(u64, Change)>,
}

impl Desk {
    /// Nothing was asked for yet. What is goes to `asked`.
    pub(super) fn new(
        keys: KeyArgs,
        node: NodeArgs,
        port: u16,
        asked: Sender<(u64, Change)>,
    ) -> Desk {
        Desk { secret: rand::random(), keys, node, port, deeds: Mutex::default(), asked }
    }

    /// Opens the page.
    pub(super) fn session(&self) -> String {
        self.derived(&["session"])
    }

    /// The cookie's name: browsers send those of one address to all its ports.
    pub(super) fn cookie(&self) -> String {
        format!("cairn-{}", self.port)
    }

    /// Shows that a form came from this page, and for what.
    pub(super) fn token(&self, act: Act, channel: &str) -> String {
        self.derived(&["form", act.slug(), channel])
    }

    fn derived(&self, parts: &[&str]) -> String {
        let parts = parts.iter().map(|part| part.as_bytes());
        let parts: Vec<&[u8]> = std::iter::once(&self.secret[..]).chain(parts).collect();
        Digest::derive("cairn 2026 console v1", &parts).to_string()
    }

    /// What the page shows of it.
    pub(super) fn shown(&self) -> page::Desk {
        let deeds = self.deeds.lock().unwrap_or_else(PoisonError::into_inner);
        page::Desk {
            keyless: self.keyless(),
            deeds: deeds.iter().map(|(_, deed)| deed.clone()).collect(),
        }
    }

    /// Why nothing can be signed here. Looked at each time: a key may be put there while the page is open.
    fn keyless(&self) -> Option<String> {
        let signer = directive::key_dir(self.keys.path()).and_then(|dir| Signer::open(&dir));
        let failure = signer.err()?;
        Some(format!("This console is read-only: {}.", failure.message))
    }

    /// Hands over what a form asked for. It goes on when the browser is closed.
    ///
    /// # Errors
    /// What the command line says to these words; or that too many changes wait.
    pub(super) fn begin(&self, words: &[String]) -> Result<(), Failure> {
        let program = [OsString::from("cairn")].into_iter();
        let mut all: Vec<OsString> = program.chain(words.iter().map(OsString::from)).collect();
        all.extend(self.node.words());
        if let Some(dir) = &self.keys.keys {
            let mut word = OsString::from("--keys=");
            word.push(dir);
            all.push(word);
        }
        let change = Change::parse(all)?;
        let place = self.asked.try_reserve().map_err(|_| {
            let waiting = self.asked.max_capacity();
            Failure::new(
                Exit::Conflict,
                format!("{waiting} changes are already queued, which is the limit"),
            )
            .hint("nothing was changed; try again when they are done")
        })?;
        place.send((self.note(shown(words)), change));
        Ok(())
    }

    /// What became of something that was asked for.
    pub(super) fn done(&self, id: u64, took: Duration, result: Result<Exit, Failure>) {
        let mut deeds = self.deeds.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, deed)) = deeds.iter_mut().find(|(known, _)| *known == id) {
            deed.outcome = match result {
                Ok(_) => Outcome::Done(u64::try_from(took.as_millis()).unwrap_or(u64::MAX)),
                Err(failure) => Outcome::Failed(failure.message, failure.hint),
            };
        }
    }

    fn note(&self, command: String) -> u64 {
        crate::output::note(&command);
        let mut deeds = self.deeds.lock().unwrap_or_else(PoisonError::into_inner);
        let id = deeds.front().map_or(0, |(newest, _)| newest + 1);
        deeds.push_front((id, Deed { command, outcome: Outcome::Running }));
        deeds.truncate(DEEDS_MAX);
        id
    }
}
