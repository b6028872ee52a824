//! Forms served to the browser: the state that each is bound to, and whether it was submitted.

use std::collections::VecDeque;

use cairn_console::actions::Action;
use cairn_control::command::guard::{Scope, Snapshot};

/// Maximum number of valid forms. The oldest expires first.
const FORMS_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct IssuedForm {
    /// Unguessable CSRF token, sent as a hidden field.
    pub(super) token: String,
    pub(super) action: Action,
    pub(super) channel: String,
    pub(super) snapshot: Snapshot,
    /// The arguments of the last submission. An edited form counts as a new request.
    pub(super) submitted: Option<Vec<String>>,
}

/// The valid forms, newest first.
#[derive(Default)]
pub(super) struct Forms(VecDeque<IssuedForm>);

impl Forms {
    pub(super) fn add(&mut self, form: IssuedForm) {
        self.0.push_front(form);
        self.0.truncate(FORMS_MAX);
    }

    pub(super) fn find(&mut self, token: &str) -> Option<&mut IssuedForm> {
        self.0.iter_mut().find(|form| form.token == token)
    }
}

/// The state that an action's form is bound to.
pub(super) fn scope(action: Action) -> Scope {
    match action {
        Action::Promote => Scope::Step,
        Action::Pause | Action::Resume => Scope::Rollout,
        Action::Rollback => Scope::Rollback,
        Action::Release | Action::Kill | Action::Unkill | Action::Freeze | Action::Unfreeze => {
            Scope::Version
        }
    }
}
