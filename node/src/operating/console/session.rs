//! Authorizes form submissions and tracks their results.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cairn_cli::flags::NodeArgs;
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
use super::issued::{Forms, IssuedForm};

/// Maximum number of recent submissions shown. The oldest is evicted first.
const SUBMISSIONS_MAX: usize = 2;

/// The state of one `cairn console` process.
pub(super) struct Session {
    /// Random per-process secret from which the access key and form tokens are derived.
    secret: [u8; 32],
    pub(super) node: NodeArgs,
    has_editor: bool,
    port: u16,
    forms: Mutex<Forms>,
    submissions: Mutex<VecDeque<(u64, Submission)>>,
    queue: Sender<(u64, Change)>,
}

impl Session {
    pub(super) fn new(
        node: NodeArgs,
        has_editor: bool,
        port: u16,
        queue: Sender<(u64, Change)>,
    ) -> Session {
        Session {
            secret: rand::random(),
            node,
            has_editor,
            port,
            forms: Mutex::default(),
            submissions: Mutex::default(),
            queue,
        }
    }

    pub(super) fn access_key(&self) -> String {
        self.derive_token(&["session"])
    }

    /// The name includes the port, because browsers send a host's cookies to all of its ports.
    pub(super) fn cookie_name(&self) -> String {
        format!("cairn-{}", self.port)
    }

    /// Registers a form that is bound to `snapshot`, and returns its token.
    pub(super) fn issue(&self, action: Action, channel: &str, snapshot: Snapshot) -> String {
        let token = self.derive_token(&["form", &rand::random::<u128>().to_string()]);
        let form = IssuedForm {
            token: token.clone(),
            action,
            channel: channel.to_owned(),
            snapshot,
            submitted: None,
        };
        self.forms.lock().unwrap_or_else(PoisonError::into_inner).add(form);
        token
    }

    /// Returns the form with this token, if it was issued for this action and channel.
    pub(super) fn issued(&self, token: &str, action: Action, channel: &str) -> Option<IssuedForm> {
        let mut forms = self.forms.lock().unwrap_or_else(PoisonError::into_inner);
        forms.find(token).filter(|form| form.action == action && form.channel == channel).cloned()
    }

    pub(super) fn derive_token(&self, parts: &[&str]) -> String {
        let parts = parts.iter().map(|part| part.as_bytes());
        let parts: Vec<&[u8]> = std::iter::once(&self.secret[..]).chain(parts).collect();
        Digest::derive("cairn 2026 console v1", &parts).to_string()
    }

    /// Returns the session state that the page displays.
    pub(super) fn controls(&self) -> page::Controls {
        let submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        page::Controls {
            key_error: self.key_error(),
            has_editor: self.has_editor,
            submissions: submissions.iter().map(|(_, submission)| submission.clone()).collect(),
        }
    }

    /// Returns a message if the signing key is unusable. Not cached: a key may be added at any time.
    fn key_error(&self) -> Option<String> {
        let signer = directive::key_dir(self.node.keys.path()).and_then(|dir| Signer::open(&dir));
        let failure = signer.err()?;
        let limit = if self.has_editor { "cannot change the fleet" } else { "is read-only" };
        Some(format!("This console {limit}: {}.", failure.message))
    }

    /// Queues a form's command, which keeps running if the browser closes. A concurrent duplicate is dropped.
    ///
    /// # Errors
    /// If the arguments do not parse, or the queue is full.
    pub(super) fn submit(&self, form: &IssuedForm, args: &[String]) -> Result<(), Failure> {
        let program = [OsString::from("cairn")].into_iter();
        let mut all: Vec<OsString> = program.chain(args.iter().map(OsString::from)).collect();
        all.extend(self.node.to_args());
        let mut change = Change::parse(all)?;
        change.bind(form.snapshot.clone());
        let permit = self.queue.try_reserve().map_err(|_| {
            let waiting = self.queue.max_capacity();
            Failure::new(
                Exit::Conflict,
                format!("{waiting} changes are already queued, which is the limit"),
            )
            .hint("nothing was changed; try again when they are done")
        })?;
        let mut forms = self.forms.lock().unwrap_or_else(PoisonError::into_inner);
        let earlier =
            forms.find(&form.token).and_then(|form| form.submitted.replace(args.to_vec()));
        drop(forms);
        if earlier.as_deref() != Some(args) {
            permit.send((self.track(shell_command(args)), change));
        }
        Ok(())
    }

    pub(super) fn finish(&self, id: u64, took: Duration, result: Result<Exit, Failure>) {
        let mut submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, submission)) = submissions.iter_mut().find(|(known, _)| *known == id) {
            submission.outcome = match result {
                Ok(_) => Outcome::Done(u64::try_from(took.as_millis()).unwrap_or(u64::MAX)),
                Err(failure) => Outcome::Failed(failure.message, failure.hint),
            };
        }
    }

    pub(super) fn add_warning(&self, id: u64, warning: &str) {
        let mut submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, submission)) = submissions.iter_mut().find(|(known, _)| *known == id) {
            submission.warnings.push(warning.replace("\n  hint:", ";"));
        }
    }

    fn track(&self, command: String) -> u64 {
        cairn_cli::output::note(&command);
        let mut submissions = self.submissions.lock().unwrap_or_else(PoisonError::into_inner);
        let id = submissions.front().map_or(0, |(newest, _)| newest + 1);
        submissions.push_front((
            id,
            Submission { command, outcome: Outcome::Running, warnings: Vec::new() },
        ));
        submissions.truncate(SUBMISSIONS_MAX);
        id
    }
}
