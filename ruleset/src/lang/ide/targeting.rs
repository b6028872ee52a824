//! Descriptions of audiences, experiments and targeted overrides, in Markdown.

use std::fmt::Write as _;

use super::Analysis;
use super::describe::{percent, sanitize};
use crate::content::Datum;
use crate::lang::declare::constant::pluralize;
use crate::lang::declare::content_params::display_value;
use crate::targeting::{Members, SHARE_ALL, Targeting};

impl Analysis {
    /// Returns the audiences, experiments and targeted overrides. They are incomplete if there are errors.
    pub fn targeting(&self) -> &Targeting {
        &self.scope.targeting.data
    }

    pub(super) fn audience(&self, index: usize) -> Option<String> {
        let audience = self.targeting().audiences.get(index)?;
        let members = match &audience.members {
            Members::Players(players) => pluralize(players.len(), "player"),
            Members::Share { share, .. } => {
                percent((*share).into(), SHARE_ALL.into()) + " of all players"
            }
        };
        Some(format!("```hcl\naudience \"{}\"\n```\n{members}", audience.name))
    }

    pub(super) fn experiment(&self, index: usize) -> Option<String> {
        let experiment = self.targeting().experiments.get(index)?;
        let total: u64 = experiment.arms.iter().map(|(_, weight)| u64::from(*weight)).sum();
        let mut text = format!("```hcl\nexperiment \"{}\"\n```", experiment.name);
        for (arm, weight) in &experiment.arms {
            let part = u64::from(*weight) * u64::from(experiment.share);
            let share = percent(part, total * u64::from(SHARE_ALL));
            let _ = write!(text, "\n- `{arm}`: {share} of all players");
        }
        Some(text)
    }

    /// Lists the targeted overrides of a parameter.
    pub(super) fn variants(&self, index: usize) -> String {
        let (scope, mut text) = (&self.scope, String::new());
        for known in scope.targeted(index) {
            let value = match (scope.params.get(index), &known.value) {
                (Some(param), Datum::Raw(raw)) => scope.value_text(param.slot.ty, (*raw).into()),
                (_, value) => {
                    display_value(scope, scope.content_param(index).and_then(|it| it.ty), value)
                }
            };
            let _ =
                write!(text, "\n- variant `{}`: `{}`", sanitize(&known.variant), sanitize(&value));
        }
        text
    }
}
