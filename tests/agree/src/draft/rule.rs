//! The syntax tree of a generated rule.

use std::fmt::Write;

use super::node::{Node, Ty};

/// Names of payload values; the compiler refuses names that look alike.
const VALUE_NAMES: [&str; 4] = ["alpha", "bravo", "charlie", "delta"];

/// An `emit` or `broadcast` block.
#[derive(Clone, Debug)]
pub(super) struct Emit {
    pub(super) broadcast: bool,
    /// Table and count.
    pub(super) loot: Option<(&'static str, Node)>,
    pub(super) values: Vec<Node>,
}

#[derive(Clone, Debug)]
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) on: &'static str,
    pub(super) when: Option<Node>,
    pub(super) outcomes: Vec<Emit>,
    pub(super) strict: bool,
}

impl Rule {
    /// A minimal rule that always compiles.
    pub(super) fn minimal() -> Rule {
        let emit = Emit { broadcast: false, loot: None, values: Vec::new() };
        let outcomes = vec![emit];
        Rule { name: "plain".into(), on: "kill", when: None, outcomes, strict: false }
    }

    pub(super) fn with_condition(condition: &str) -> Rule {
        let when = Node::leaf(Ty::Bool, format!("condition.{condition}"), 0, 1);
        Rule { when: Some(when), ..Rule::minimal() }
    }

    /// A rule that rolls the table with conditional entries.
    pub(super) fn with_loot_roll() -> Rule {
        let count = Node::leaf(Ty::Int, "1", 1, 1);
        let emit = Emit { broadcast: false, loot: Some(("rare", count)), values: Vec::new() };
        Rule { outcomes: vec![emit], ..Rule::minimal() }
    }

    pub(super) fn write(&self, text: &mut String) {
        let _ = writeln!(text, "rule \"{}\" {{\n  on = {}", self.name, self.on);
        if let Some(when) = &self.when {
            let _ = writeln!(text, "  when = {}", when.text());
        }
        for (index, outcome) in self.outcomes.iter().enumerate() {
            let keyword = if outcome.broadcast { "broadcast" } else { "emit" };
            let label = VALUE_NAMES.get(index).unwrap_or(&"other");
            let _ = writeln!(text, "  {keyword} \"out.{label}\" {{");
            if let Some((table, count)) = &outcome.loot {
                let _ = writeln!(text, "    table = {table}\n    count = {}", count.text());
            }
            for (name, value) in VALUE_NAMES.iter().zip(&outcome.values) {
                let _ = writeln!(text, "    {name} = {}", value.text());
            }
            text.push_str("  }\n");
        }
        if self.strict {
            text.push_str("  on_fault = \"fail\"\n");
        }
        text.push_str("}\n");
    }

    /// Returns every expression of the rule.
    pub(super) fn nodes_mut(&mut self) -> Vec<&mut Node> {
        let outcomes = self.outcomes.iter_mut().flat_map(|outcome| {
            let count = outcome.loot.iter_mut().map(|(_, count)| count);
            count.chain(&mut outcome.values)
        });
        self.when.iter_mut().chain(outcomes).collect()
    }

    pub(super) fn size(&self) -> usize {
        let values = self.outcomes.iter().flat_map(|outcome| {
            outcome.values.iter().chain(outcome.loot.iter().map(|(_, count)| count))
        });
        let nodes: usize = values.chain(&self.when).map(Node::size).sum();
        1 + self.outcomes.len() + nodes
    }

    pub(super) fn shrink_candidates(&self) -> Vec<Rule> {
        let mut found = Vec::new();
        let mut with = |change: &dyn Fn(&mut Rule)| {
            let mut copy = self.clone();
            change(&mut copy);
            found.push(copy);
        };
        if self.when.is_some() {
            with(&|rule| rule.when = None);
        }
        for (at, outcome) in self.outcomes.iter().enumerate() {
            if self.outcomes.len() > 1 {
                with(&|rule| {
                    rule.outcomes.remove(at);
                });
            }
            if outcome.loot.is_some() {
                with(&|rule| rule.outcomes[at].loot = None);
            }
            for value in 0..outcome.values.len() {
                with(&|rule| {
                    rule.outcomes[at].values.remove(value);
                });
            }
        }
        for shrunk in self.when.iter().flat_map(Node::shrink_candidates) {
            with(&|rule| rule.when = Some(shrunk.clone()));
        }
        for (at, outcome) in self.outcomes.iter().enumerate() {
            for shrunk in outcome.loot.iter().flat_map(|(_, count)| count.shrink_candidates()) {
                with(&|rule| {
                    if let Some((_, count)) = &mut rule.outcomes[at].loot {
                        *count = shrunk.clone();
                    }
                });
            }
            for (value, node) in outcome.values.iter().enumerate() {
                for shrunk in node.shrink_candidates() {
                    with(&|rule| rule.outcomes[at].values[value] = shrunk.clone());
                }
            }
        }
        found
    }
}
