//! The forms that a console has shown: the state that each is bound to, and whether it was submitted. Pure.

use std::collections::VecDeque;

use cairn_console::actions::Action;
use cairn_control::command::guard::{Scope, Snapshot};

/// Most forms that stay valid. The oldest expires first.
const FORMS_MAX: usize = 256;

/// One form.
#[derive(Clone)]
pub(super) struct Issued {
    /// Its hidden field, which cannot be guessed.
    pub(super) token: String,
    pub(super) act: Action,
    pub(super) channel: String,
    pub(super) seen: Snapshot,
    /// The command that it last started. An edited form is a new request.
    pub(super) submitted: Option<Vec<String>>,
}

/// The valid forms, newest first.
#[derive(Default)]
pub(super) struct Forms(VecDeque<Issued>);

impl Forms {
    pub(super) fn add(&mut self, form: Issued) {
        self.0.push_front(form);
        self.0.truncate(FORMS_MAX);
    }

    pub(super) fn find(&mut self, token: &str) -> Option<&mut Issued> {
        self.0.iter_mut().find(|form| form.token == token)
    }
}

/// The state that an action's form is bound to.
pub(super) fn scope(act: Action) -> Scope {
    match act {
        Action::Promote => Scope::Step,
        Action::Pause | Action::Resume => Scope::Rollout,
        Action::Rollback => Scope::Rollback,
        Action::Release | Action::Kill | Action::Unkill | Action::Freeze | Action::Unfreeze => {
            Scope::Version
        }
    }
}
