//! The kinds of items that can differ between two versions.

use serde::Serialize;

/// The kind of a changed item. A plan lists changes in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The rule set as a whole.
    Ruleset,
    /// A parameter.
    Parameter,
    /// An enum.
    Enum,
    /// A trigger.
    Trigger,
    /// A counter.
    Counter,
    /// A timer.
    Timer,
    /// A loot table.
    LootTable,
    /// The condition of an entry of a loot table, by table and entry.
    Entry,
    /// A named condition, `audience.NAME` or `experiment.NAME`.
    Condition,
    /// A rule.
    Rule,
    /// The compiled rules of one file for one trigger. Used when sources are unavailable.
    Fragment,
    /// An event or outcome, by its label.
    Outcome,
}

/// The kind of any item of a version, including its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum AnyKind {
    /// A data table.
    DataTable,
    /// A plain file, by its path.
    File,
    /// Any other item, including a text or list parameter.
    #[serde(untagged)]
    Rules(Kind),
}

impl AnyKind {
    /// Returns the kind's keyword.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            AnyKind::DataTable => "data_table",
            AnyKind::File => "file",
            AnyKind::Rules(kind) => kind.word(),
        }
    }
}

impl Kind {
    /// The kinds that rules can refer to by name.
    pub(crate) const DECLARED: [Kind; 7] = [
        Kind::Parameter,
        Kind::Enum,
        Kind::Trigger,
        Kind::Counter,
        Kind::Timer,
        Kind::LootTable,
        Kind::Condition,
    ];

    /// Returns the kind's keyword.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Kind::Ruleset => "ruleset",
            Kind::Parameter => "param",
            Kind::Enum => "enum",
            Kind::Trigger => "trigger",
            Kind::Counter => "counter",
            Kind::Timer => "timer",
            Kind::LootTable => "loot_table",
            Kind::Entry => "entry",
            Kind::Condition => "condition",
            Kind::Rule => "rule",
            Kind::Fragment => "fragment",
            Kind::Outcome => "outcome",
        }
    }
}
