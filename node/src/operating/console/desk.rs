//! Authorizes form submissions and tracks their results.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cairn_client::directive;
use cairn_client::signer::Signer;
use cairn_console::actions::Action;
use cairn_console::arguments::shell_command;
use cairn_console::page::{self, Outcome, Submission};
use cairn_control::command::guard::Snapshot;
use cairn_merkle::Digest;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::sync::mpsc::Sender;

use super::super::console::change::Change;
use super::issued::{Forms, Issued};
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
    forms: Mutex<Forms>,
    deeds: Mutex<VecDeque<(u64, Submission)>>,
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
        Desk {
            secret: rand::random(),
            keys,
            node,
            port,
            forms: Mutex::default(),
            deeds: Mutex::default(),
            asked,
        }
    }

    /// Opens the page.
    pub(super) fn session(&self) -> String {
        self.derived(&["session"])
    }

    /// The cookie's name: browsers send those of one address to all its ports.
    pub(super) fn cookie(&self) -> String {
        format!("cairn-{}", self.port)
    }

    /// Registers a form that shows `seen`, and returns its token.
    pub(super) fn issue(&self, act: Action, channel: &str, seen: Snapshot) -> String {
        let token = self.derived(&["form", &rand::random::<u128>().to_string()]);
        let form = Issued {
            token: token.clone(),
            act,
            channel: channel.to_owned(),
            seen,
            submitted: None,
        };
        self.forms.lock().unwrap_or_else(PoisonError::into_inner).add(form);
        token
    }

    /// The form that has this token, if it is for this action and channel.
    pub(super) fn issued(&self, token: &str, act: Action, channel: &str) -> Option<Issued> {
        let mut forms = self.forms.lock().unwrap_or_else(PoisonError::into_inner);
        forms.find(token).filter(|form| form.act == act && form.channel == channel).cloned()
    }

    fn derived(&self, parts: &[&str]) -> String {
        let parts = parts.iter().map(|part| part.as_bytes());
        let parts: Vec<&[u8]> = std::iter::once(&self.secret[..]).chain(parts).collect();
        Digest::derive("cairn 2026 console v1", &parts).to_string()
    }

    /// What the page shows of it.
    pub(super) fn shown(&self) -> page::Controls {
        let deeds = self.deeds.lock().unwrap_or_else(PoisonError::into_inner);
        page::Controls {
            key_error: self.keyless(),
            submissions: deeds.iter().map(|(_, deed)| deed.clone()).collect(),
        }
    }

    /// Why nothing can be signed here. Looked at each time: a key may be put there while the page is open.
    fn keyless(&self) -> Option<String> {
        let signer = directive::key_dir(self.keys.path()).and_then(|dir| Signer::open(&dir));
        let failure = signer.err()?;
        Some(format!("This console is read-only: {}.", failure.message))
    }

    /// Hands over what a form asked for. It goes on when the browser is closed. A concurrent
    /// duplicate is dropped.
    ///
    /// # Errors
    /// What the command line says to these words; or that too many changes wait.
    pub(super) fn begin(&self, form: &Issued, words: &[String]) -> Result<(), Failure> {
        let program = [OsString::from("cairn")].into_iter();
        let mut all: Vec<OsString> = program.chain(words.iter().map(OsString::from)).collect();
        all.extend(self.node.words());
        if let Some(dir) = &self.keys.keys {
            let mut word = OsString::from("--keys=");
            word.push(dir);
            all.push(word);
        }
        let mut change = Change::parse(all)?;
        change.bind(form.seen.clone());
        let place = self.asked.try_reserve().map_err(|_| {
            let waiting = self.asked.max_capacity();
            Failure::new(
                Exit::Conflict,
                format!("{waiting} changes are already queued, which is the limit"),
            )
            .hint("nothing was changed; try again when they are done")
        })?;
        let mut forms = self.forms.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier =
            forms.find(&form.token).and_then(|form| form.submitted.replace(words.to_vec()));
        drop(forms);
        if earlier.as_deref() != Some(words) {
            place.send((self.note(shell_command(words)), change));
        }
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
        deeds.push_front((id, Submission { command, outcome: Outcome::Running }));
        deeds.truncate(DEEDS_MAX);
        id
    }
}
