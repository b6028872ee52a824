//! The actions that the console offers an operator, and why one is unavailable. No I/O.

use crate::view::View;

/// A change of what is live, named as in the addresses of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Make a published version live.
    Release,
    /// Take the next step of a release.
    Promote,
    /// Take no further step.
    Pause,
    /// Take steps again.
    Resume,
    /// Go back to what was live before, or end a release in steps.
    Back,
    /// Switch a rule off.
    Kill,
    /// Switch it on again.
    Unkill,
    /// Take no new version.
    Freeze,
    /// Take new versions again.
    Unfreeze,
}

/// Every act.
pub const ACTS: [Act; 9] = [
    Act::Release,
    Act::Promote,
    Act::Pause,
    Act::Resume,
    Act::Back,
    Act::Kill,
    Act::Unkill,
    Act::Freeze,
    Act::Unfreeze,
];

/// A button.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offer {
    /// What it does.
    pub act: Act,
    /// What stands on it.
    pub title: String,
    /// Why it cannot be pressed.
    pub blocked: Option<String>,
}

impl Act {
    /// Its name in addresses.
    #[must_use]
    pub fn slug(self) -> &'static str {
        match self {
            Act::Release => "release",
            Act::Promote => "promote",
            Act::Pause => "pause",
            Act::Resume => "resume",
            Act::Back => "back",
            Act::Kill => "kill",
            Act::Unkill => "unkill",
            Act::Freeze => "freeze",
            Act::Unfreeze => "unfreeze",
        }
    }

    /// The act of a name in an address.
    #[must_use]
    pub fn of(slug: &str) -> Option<Act> {
        ACTS.into_iter().find(|act| act.slug() == slug)
    }
}

/// The buttons of a channel, in the order in which somebody in a hurry needs them.
#[must_use]
pub fn offers(view: &View) -> Vec<Offer> {
    let offer =
        |act, title: &str, blocked: Option<String>| Offer { act, title: title.to_owned(), blocked };
    let nothing = || view.version.is_none().then(|| "nothing is live yet".to_owned());
    let frozen = || view.frozen.then(|| "the channel is frozen".to_owned());
    let mut offers = Vec::new();
    match (&view.release, &view.before) {
        (Some(release), before) => {
            let target = before.as_ref().unwrap_or(&release.from);
            offers.push(offer(Act::Back, &format!("Roll back to {target}"), None));
            let next = match release.steps.get(release.step) {
                Some(step) => format!("Promote to the next step: {step}"),
                None => "Complete the rollout: all nodes".to_owned(),
            };
            offers.push(offer(Act::Promote, &next, frozen()));
            offers.push(match release.paused {
                true => offer(Act::Resume, "Resume", frozen()),
                false => offer(Act::Pause, "Pause", None),
            });
        }
        (None, Some(before)) => {
            offers.push(offer(Act::Back, &format!("Roll back to {before}"), None));
        }
        (None, None) => {
            let why = match &view.version {
                Some(version) => format!("no version before {version} is available for a rollback"),
                None => "nothing is live yet".to_owned(),
            };
            offers.push(offer(Act::Back, "Roll back", Some(why)));
        }
    }
    offers.push(offer(Act::Kill, "Disable a rule", nothing()));
    offers.push(offer(Act::Release, "Roll out a version", frozen()));
    offers.push(match view.frozen {
        true => offer(Act::Unfreeze, "Unfreeze", None),
        false => offer(Act::Freeze, "Freeze", nothing()),
    });
    offers
}
