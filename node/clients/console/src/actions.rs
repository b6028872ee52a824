//! The console's operator actions and their availability. No I/O.

use crate::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Roll out a published version.
    Release,
    /// Advance a staged rollout to its next step.
    Promote,
    Pause,
    Resume,
    /// Roll back to the previous version, or abort a staged rollout.
    Rollback,
    /// Disable a rule.
    Kill,
    /// Re-enable a rule.
    Unkill,
    /// Block new versions on the channel.
    Freeze,
    Unfreeze,
}

pub const ACTIONS: [Action; 9] = [
    Action::Release,
    Action::Promote,
    Action::Pause,
    Action::Resume,
    Action::Rollback,
    Action::Kill,
    Action::Unkill,
    Action::Freeze,
    Action::Unfreeze,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Button {
    pub action: Action,
    pub title: String,
    /// The reason that the button is disabled, if it is.
    pub blocked: Option<String>,
}

impl Action {
    /// Returns the action's URL path segment.
    #[must_use]
    pub fn slug(self) -> &'static str {
        match self {
            Action::Release => "release",
            Action::Promote => "promote",
            Action::Pause => "pause",
            Action::Resume => "resume",
            Action::Rollback => "back",
            Action::Kill => "kill",
            Action::Unkill => "unkill",
            Action::Freeze => "freeze",
            Action::Unfreeze => "unfreeze",
        }
    }

    #[must_use]
    pub fn from_slug(slug: &str) -> Option<Action> {
        ACTIONS.into_iter().find(|action| action.slug() == slug)
    }
}

/// Returns a channel's buttons, most urgent action first.
#[must_use]
pub fn buttons(view: &View) -> Vec<Button> {
    let button = |action, title: &str, blocked: Option<String>| Button {
        action,
        title: title.to_owned(),
        blocked,
    };
    let not_live = || view.version.is_none().then(|| "nothing is live yet".to_owned());
    let frozen = || view.frozen.then(|| "the channel is frozen".to_owned());
    let mut buttons = Vec::new();
    match (&view.release, &view.before) {
        (Some(release), before) => {
            let target = before.as_ref().unwrap_or(&release.from);
            buttons.push(button(Action::Rollback, &format!("Roll back to {target}"), None));
            let next = match release.steps.get(release.step) {
                Some(step) => format!("Promote to the next step: {step}"),
                None => "Complete the rollout: all nodes".to_owned(),
            };
            buttons.push(button(Action::Promote, &next, frozen()));
            buttons.push(match release.paused {
                true => button(Action::Resume, "Resume", frozen()),
                false => button(Action::Pause, "Pause", None),
            });
        }
        (None, Some(before)) => {
            buttons.push(button(Action::Rollback, &format!("Roll back to {before}"), None));
        }
        (None, None) => {
            let reason = match &view.version {
                Some(version) => format!("no version before {version} is available for a rollback"),
                None => "nothing is live yet".to_owned(),
            };
            buttons.push(button(Action::Rollback, "Roll back", Some(reason)));
        }
    }
    buttons.push(button(Action::Kill, "Disable a rule", not_live()));
    buttons.push(button(Action::Release, "Roll out a version", frozen()));
    buttons.push(match view.frozen {
        true => button(Action::Unfreeze, "Unfreeze", None),
        false => button(Action::Freeze, "Freeze", not_live()),
    });
    buttons
}
