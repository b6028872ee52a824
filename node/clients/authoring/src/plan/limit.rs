//! The `--max-value-change` check, which `plan` and `preview` share.

use std::collections::BTreeSet;

use cairn_ruleset::plan::review::Excess;
use cairn_types::preview::Factor;

/// Maximum number of findings in a terminal. JSON has all.
const SHOWN_MAX: usize = 30;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct ValueLimit {
    /// Largest factor by which a number may rise or fall, such as 3x; other differences then exit with 0
    #[arg(long, value_name = "FACTOR")]
    pub max_value_change: Option<Factor>,
    /// Accept any change of this parameter, TABLE.COLUMN or RULE.FIELD; may be repeated
    #[arg(long, value_name = "NAME", requires = "max_value_change")]
    pub allow_value_change: Vec<String>,
}

impl ValueLimit {
    pub fn is_exceeded_by(&self, factor: f64) -> bool {
        self.max_value_change.is_some_and(|max| max.is_exceeded_by(factor))
    }

    /// Splits the changes beyond the limit into those that fail, and those that are allowed.
    pub fn partition(&self, all: Vec<Excess>) -> [Vec<Excess>; 2] {
        let split: (Vec<_>, Vec<_>) =
            all.into_iter().partition(|one| !self.allow_value_change.contains(&one.name));
        split.into()
    }

    /// Reports the result of [`ValueLimit::partition`].
    pub fn lines(&self, over: &[Excess], allowed: &[Excess]) -> Vec<String> {
        let Some(max) = self.max_value_change else { return Vec::new() };
        let mut lines = Vec::new();
        for (label, all) in
            [("allowed".to_owned(), allowed), (format!("over the limit of {max}"), over)]
        {
            lines.extend(all.iter().take(SHOWN_MAX).map(|one| format!("{label}: {}", line(one))));
            let more = all.len().saturating_sub(SHOWN_MAX);
            lines.extend((more > 0).then(|| format!("{label}: {more} more, which -o json lists")));
        }
        lines.extend(hint(over));
        lines
    }
}

pub fn line(Excess { what, old, new, factor, .. }: &Excess) -> String {
    let size = if factor.is_finite() {
        format!("{factor:.1}x")
    } else {
        "zero, or another sign".to_owned()
    };
    format!("{what}: {old} → {new} ({size})")
}

/// Returns the flags that accept these changes, unless there are none.
pub fn hint(over: &[Excess]) -> Option<String> {
    let names = BTreeSet::from_iter(over.iter().map(|one| &one.name));
    let flags =
        Vec::from_iter(names.into_iter().map(|name| format!("--allow-value-change {name}")));
    (!flags.is_empty()).then(|| format!("hint: if that is intended, add {}", flags.join(" ")))
}
