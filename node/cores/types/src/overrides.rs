//! The scheduled overrides that are in effect.

use std::fmt;

use cairn_bundle::value::instant_text;
use serde::{Deserialize, Serialize};

/// An override whose time conditions hold now. Nodes exchange it in postcard, so its fields are a wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunningOverride {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// The version that declares it.
    pub version: String,
    pub param: String,
    /// The value as text, cut to 40 characters.
    pub value: String,
    pub variant: String,
    pub from_ms: Option<i64>,
    pub until_ms: Option<i64>,
    /// The name of a timer.
    pub during: Option<String>,
}

impl RunningOverride {
    /// Whether both set the same value, in any version.
    pub fn is_like(&self, other: &RunningOverride) -> bool {
        (&self.channel, &self.param, &self.value) == (&other.channel, &other.param, &other.value)
    }
}

impl fmt::Display for RunningOverride {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {} (variant {})", self.param, self.value, self.variant)?;
        for (word, instant) in [("since", self.from_ms), ("until", self.until_ms)] {
            if let Some(ms) = instant {
                write!(f, " {word} {}", instant_text(ms).replace(".000Z", "Z"))?;
            }
        }
        self.during.iter().try_for_each(|timer| write!(f, " during {timer}"))
    }
}
