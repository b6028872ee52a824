//! A version's targeted overrides, described by name so that versions can be compared.

use super::Contents;
use crate::image::{IMAGE_FORMAT_TARGETING, Image};
use crate::targeting::{Condition, Override, Targeting, is_synthetic};
use crate::value::{Value, instant_text};

/// An override that depends on the time or the player.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TargetedOverride {
    /// The parameter's name.
    pub param: String,
    /// The value, formatted.
    pub value: String,
    /// The name for analytics.
    pub variant: String,
    /// The conditions.
    pub when: Condition,
    /// The conditions as a phrase: `for audience early from 2027-01-08T17:00:00Z`.
    pub phrase: String,
}

/// Formats an instant, without its milliseconds if they are 0.
pub(crate) fn short_instant(ms: i64) -> String {
    instant_text(ms).replace(".000Z", "Z")
}

impl Contents {
    /// Opening an image takes linear time, which versions without targeting are spared.
    fn targeted_image(&self) -> Option<Image<&[u8]>> {
        let format = u32::from_le_bytes(*self.image.get(8..)?.first_chunk()?);
        (format >= IMAGE_FORMAT_TARGETING).then(|| Image::open(&self.image[..]).ok())?
    }

    /// Decodes the audiences, experiments and targeted overrides. Linear in the image's size if there are any.
    #[must_use]
    pub fn targeting(&self) -> Targeting {
        self.targeted_image().map(|image| image.targeting().clone()).unwrap_or_default()
    }

    /// Lists each declared parameter's targeted overrides, in order of precedence. Costs as [`Contents::targeting`].
    #[must_use]
    pub fn targeted_overrides(&self) -> Vec<TargetedOverride> {
        let Some(image) = self.targeted_image() else { return Vec::new() };
        let (targeting, mut found) = (image.targeting(), Vec::new());
        let mut add = |param: &str, one: &Override, value: String| {
            let (param, phrase) = (param.to_owned(), self.phrase(targeting, &one.when));
            let (variant, when) = (one.variant.clone(), one.when.clone());
            found.push(TargetedOverride { param, value, variant, when, phrase });
        };
        for (param, slot) in self.schema.params.iter().zip(0..) {
            for one in targeting.of_slot(slot).iter().filter(|_| !is_synthetic(&param.name)) {
                let value = Value::from_raw(param.slot.ty, one.raw().unwrap_or(0), self);
                add(&param.name, one, value.to_string());
            }
        }
        for param in image.content().params() {
            param.targeted().for_each(|(one, cell)| add(&param.def().name, one, cell.to_string()));
        }
        found
    }

    /// Describes a condition of this version's `targeting`.
    pub(crate) fn phrase(&self, targeting: &Targeting, when: &Condition) -> String {
        let audience = when.audience.map(|at| &targeting.audiences[usize::from(at)]);
        let arm = when.arm.map(|(at, arm)| (&targeting.experiments[usize::from(at)], arm));
        let timer = when.during.and_then(|at| self.timers.get(usize::from(at)));
        let parts = [
            audience.map(|audience| format!("for audience {}", audience.name)),
            arm.map(|(of, arm)| format!("in arm {}.{}", of.name, of.arms[usize::from(arm)].0)),
            (!when.scope.is_nowhere()).then(|| format!("in {}", when.scope)),
            when.from_ms.map(|at| format!("from {}", short_instant(at))),
            when.until_ms.map(|at| format!("until {}", short_instant(at))),
            timer.map(|timer| format!("during {}", timer.name)),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
    }
}
