//! The overrides that depend on a timer or an experiment, in any file.

use maud::{Html, html};

use super::form::{Block, Rules};
use super::pages::link;

/// An override during a timer, or for an arm of an experiment.
pub(super) struct Dependent<'a> {
    pub(super) param: Block<'a>,
    pub(super) block: Block<'a>,
    /// The attribute that names the declaration.
    attribute: &'static str,
}

impl<'a> Rules<'a> {
    pub(super) fn overrides_of(&'a self, declaration: Block<'_>) -> Vec<Dependent<'a>> {
        let attribute = if declaration.raw.kind == "timer" { "during" } else { "arm" };
        let all = self.all("param").flat_map(|param| {
            param.children("override").map(move |block| Dependent { param, block, attribute })
        });
        let names_it = |one: &Dependent<'_>| {
            let path = one.block.get(attribute).unwrap_or("");
            let name = match attribute {
                "during" => path.rsplit('.').next(),
                _ => path.split('.').next(),
            };
            name == Some(&declaration.raw.label)
        };
        all.filter(names_it).collect()
    }
}

impl<'a> Dependent<'a> {
    /// The arm, without the name of its experiment.
    pub(super) fn arm(&self) -> Option<&'a str> {
        Some(self.block.get("arm")?.split_once('.')?.1)
    }

    /// The names of its other conditions.
    pub(super) fn conditions(&self) -> Vec<&'a str> {
        let names = self.block.raw.attributes.iter().map(|(name, _)| *name);
        names.filter(|name| !["value", "variant", self.attribute].contains(name)).collect()
    }

    /// The parameter's later overrides without an arm, which this one hides from its players.
    pub(super) fn hidden(&self) -> impl Iterator<Item = Block<'a>> {
        let start = self.block.raw.inside.start;
        let later = self.param.children("override").filter(move |one| one.raw.inside.start > start);
        later.filter(|one| one.get("arm").is_none())
    }

    /// The parameter's earlier overrides by time or player, which win over this one and over the default.
    pub(super) fn earlier(&self) -> impl Iterator<Item = Block<'a>> {
        let start = self.block.raw.inside.start;
        let is_targeted = |one: &Block<'_>| {
            ["audience", "from", "until", "during"].iter().any(|name| one.get(name).is_some())
        };
        self.param.children("override").filter(move |one| {
            one.raw.inside.start < start && one.get("arm").is_none() && is_targeted(one)
        })
    }

    /// The parameter's override that has the same other conditions, and no arm.
    pub(super) fn plain_twin(&self) -> Option<Block<'a>> {
        const CONDITIONS: [&str; 6] = ["zone", "shard", "audience", "from", "until", "during"];
        let is_twin =
            |one: &Block<'_>| CONDITIONS.iter().all(|name| one.get(name) == self.block.get(name));
        self.param.children("override").find(|one| one.get("arm").is_none() && is_twin(one))
    }

    /// Renders the parameter, the value and the other conditions.
    pub(super) fn markup(&self) -> Html {
        html! {
            (link(self.param)) " = " strong { (self.block.text("value").replace('\r', "")) }
            @for name in self.conditions() { ", " span class="soft" { (name) } " " (self.block.text(name)) }
        }
    }
}
