//! The comparison's own model of a change. The public [`Change`] and [`Detail`] are only its text.

use super::{Action, Change, Decision, Detail, Kind};
use crate::scope::Scope;

/// The meaning of an [`Aspect`], by which a review groups, orders and rewords it.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Sense {
    /// An edit that needs no special treatment.
    Edit,
    /// The item has changed only through others.
    Through,
    /// The change takes effect as soon as the version is live.
    Urgent,
    /// An edit that the witness search ignores.
    Unsearched,
    /// A parameter's default, or its plain override for this scope.
    Setting(Option<Scope>),
    /// One override hides another. `local` says so in the time zone of their timer.
    Overlap { local: String },
    /// A timer's schedule.
    Schedule,
    /// A timer's next firings.
    Next,
    /// A timer's duration, exceptions or end.
    Period,
    /// A rule's trigger.
    Trigger,
    /// The types of a compiled outcome's values, and the words for the table that it rolls.
    Outcome { table: Option<String> },
    /// The code of this rule has changed, without a known effect.
    Rewritten { rule: String },
    /// A loot entry was added or removed.
    Entry { name: String, lacks_condition: bool },
    /// A loot entry has gained or lost a condition.
    Condition { entry: String, lacks_condition: bool },
    /// A loot entry's weight has changed by this factor.
    Weight(f64),
    /// A loot entry's odds per draw.
    Share { entry: String, factor: f64 },
    /// The odds per roll have changed by this factor.
    Odds(f64),
    /// The odds per roll are unknown.
    OddsUnknown,
}

/// One aspect of a [`Delta`]. The texts are those of [`Detail`].
#[derive(Clone, Debug)]
pub(super) struct Aspect {
    pub(super) what: String,
    pub(super) old: Option<String>,
    pub(super) new: Option<String>,
    pub(super) sense: Sense,
}

impl Aspect {
    pub(super) fn new(what: impl Into<String>, old: Option<String>, new: Option<String>) -> Aspect {
        Aspect { what: what.into(), old, new, sense: Sense::Edit }
    }

    pub(super) fn note(what: impl Into<String>) -> Aspect {
        Aspect::new(what, None, None)
    }

    pub(super) fn changed(
        what: impl Into<String>,
        old: impl ToString,
        new: impl ToString,
    ) -> Aspect {
        Aspect::new(what, Some(old.to_string()), Some(new.to_string()))
    }

    pub(super) fn added(what: impl Into<String>, new: impl ToString) -> Aspect {
        Aspect::new(what, None, Some(new.to_string()))
    }

    pub(super) fn removed(what: impl Into<String>, old: impl ToString) -> Aspect {
        Aspect::new(what, Some(old.to_string()), None)
    }

    pub(super) fn meaning(self, sense: Sense) -> Aspect {
        Aspect { sense, ..self }
    }

    pub(super) fn rewritten_rule(&self) -> Option<&str> {
        match &self.sense {
            Sense::Rewritten { rule } => Some(rule),
            _ => None,
        }
    }

    pub(super) fn into_detail(self) -> Detail {
        Detail { what: self.what, old: self.old, new: self.new }
    }
}

/// A change to one item. The fields are those of [`Change`].
#[derive(Clone, Debug)]
pub(super) struct Delta {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) action: Action,
    pub(super) details: Vec<Aspect>,
    pub(super) breaks: Vec<String>,
    pub(super) decision: Option<Decision>,
    pub(super) partial: bool,
}

impl Delta {
    pub(super) fn new(kind: Kind, name: &str, action: Action, details: Vec<Aspect>) -> Delta {
        let (name, breaks) = (name.to_owned(), Vec::new());
        Delta { kind, name, action, details, breaks, decision: None, partial: false }
    }

    /// Whether any detail is outside the scope of the witness search.
    pub(super) fn has_unsearched_details(&self) -> bool {
        let is_unsearched =
            |one: &Aspect| one.sense == Sense::Unsearched || one.old.is_some() != one.new.is_some();
        self.details.iter().any(is_unsearched)
    }

    pub(super) fn into_change(self) -> Change {
        let Delta { kind, name, action, details, breaks, decision, partial } = self;
        let details = details.into_iter().map(Aspect::into_detail).collect();
        Change { kind, name, action, details, breaks, decision, partial }
    }
}
