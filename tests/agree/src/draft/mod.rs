//! The syntax tree of a random rule set, which can be printed, compiled and shrunk.

mod generate;
mod node;
mod rule;

use std::fmt::Write;
use std::sync::Arc;

use cairn_ruleset::data::{FileSet, Files, Grid, Inputs, Problem};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::scope::Scope;

use crate::oracle::Oracle;
use node::Node;
use rule::Rule;

/// A generated rule set. All seeds declare the same names, with different values and rules.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    /// Blocks before the rules: enum, trigger, parameters, counter, timers, tables, in order.
    blocks: Vec<String>,
    /// Named conditions on the trigger.
    conditions: Vec<(&'static str, Node)>,
    /// Entries of the loot table that have a condition.
    entries: Vec<Node>,
    /// Bit flags for optional loot table features; see [`Draft::text`].
    loot_flags: u64,
    rules: Vec<Rule>,
    pub(crate) oracle: Option<Oracle>,
}

impl Inputs for Draft {
    fn table(&self, _: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        unreachable!("drafts have no data tables")
    }

    fn files(&self, _: &FileSet) -> Files {
        Files::default()
    }
}

impl Draft {
    /// Generates and compiles the rule set of `seed`. Items that the compiler rejects, such as a constant
    /// condition, are dropped one by one. At least one rule always remains.
    pub(crate) fn of(seed: u64) -> (Draft, Program) {
        let draft = generate::draft(seed);
        if let Some(program) = draft.compile() {
            return (draft, program);
        }
        let mut kept = Draft {
            conditions: Vec::new(),
            entries: Vec::new(),
            loot_flags: draft.loot_flags,
            rules: Vec::new(),
            blocks: draft.blocks.clone(),
            oracle: draft.oracle.clone(),
        };
        for condition in &draft.conditions {
            kept.conditions.push(condition.clone());
            // A condition is checked where it is used.
            kept.rules.push(Rule::with_condition(condition.0));
            if kept.compile().is_none() {
                kept.conditions.pop();
            }
            kept.rules.clear();
        }
        for entry in &draft.entries {
            kept.entries.push(entry.clone());
            kept.rules.push(Rule::with_loot_roll());
            if kept.compile().is_none() {
                kept.entries.pop();
            }
            kept.rules.clear();
        }
        for rule in &draft.rules {
            // References to a dropped condition are replaced by a field.
            let known = |name: &str| kept.conditions.iter().any(|(of, _)| *of == name);
            let mut rule = rule.clone();
            rule.nodes_mut().into_iter().for_each(|node| node.replace_conditions(&known));
            kept.rules.push(rule);
            if kept.compile().is_none() {
                kept.rules.pop();
            }
        }
        if kept.rules.is_empty() {
            kept.rules.push(Rule::minimal());
        }
        let program = kept.compile().unwrap_or_else(|| {
            panic!(
                "seed {seed}: the reduced rule set does not compile: {}\n{}",
                kept.diagnostics(),
                kept.text()
            )
        });
        (kept, program)
    }

    /// Repeats a seed's trigger rules until one fragment has `count` of them. Each copy has a unique name,
    /// and therefore different random draws. Returns `None` if there are no such rules or they do not fit.
    pub(crate) fn wide(seed: u64, count: usize) -> Option<(Draft, Program)> {
        let (mut draft, _) = Draft::of(seed);
        let trigger_rules: Vec<Rule> =
            draft.rules.iter().filter(|rule| rule.on == "kill").cloned().collect();
        draft.rules.clear();
        for (number, rule) in trigger_rules.iter().cycle().take(count).enumerate() {
            // The compiler rejects names that look alike, so use visually distinct letters.
            let letter =
                |shift: u32| ["a", "b", "c", "d", "e", "f", "g", "h"][(number >> shift) & 7];
            let name = format!("r_{}{}{}", letter(6), letter(3), letter(0));
            draft.rules.push(Rule { name, ..rule.clone() });
        }
        let program = draft.compile().filter(|_| draft.rules.len() == count)?;
        Some((draft, program))
    }

    /// Returns the zone and shard in which a seed is evaluated.
    pub(crate) fn scope(seed: u64) -> Scope {
        generate::scope(seed)
    }

    /// Returns the number of rules generated for `seed`, including rejected ones.
    pub(crate) fn generated_count(seed: u64) -> usize {
        generate::draft(seed).rules.len()
    }

    pub(crate) fn rule_count(&self) -> usize {
        self.rules.len()
    }

    /// Returns `None` if the compiler rejects the draft.
    pub(crate) fn compile(&self) -> Option<Program> {
        self.compiled().tested.checked.program
    }

    pub(crate) fn compiled(&self) -> lang::Compiled {
        lang::compile(&[self.source()], self, lang::Options::default())
    }

    fn source(&self) -> Source {
        Source { name: "random.rules.hcl".into(), text: self.text() }
    }

    fn diagnostics(&self) -> String {
        format!("{:?}", self.compiled().tested.checked.diagnostics)
    }

    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for block in &self.blocks {
            text.push_str(block);
            text.push('\n');
        }
        for (name, when) in &self.conditions {
            let _ = writeln!(text, "condition \"{name}\" {{ when = {} }}", when.text());
        }
        let has = |bit: u64| self.loot_flags >> bit & 1 == 1;
        text.push_str("loot_table \"rare\" {\n");
        if has(0) {
            text.push_str("  rolls = [1, 3]\n");
        }
        if has(0) && has(4) {
            text.push_str("  unique = true\n  entry \"silver\" { weight = 300 }\n");
            text.push_str("  entry \"copper\" { weight = 40 }\n");
        }
        if has(5) {
            let (above, below) = (1 + self.loot_flags % 3, 3 + self.loot_flags % 126);
            let _ = writeln!(text, "  entry \"card\" {{ chance = {above} / {below} }}");
            text.push_str("  pity \"card\" { after = 7 }\n");
        }
        if has(6) {
            text.push_str("  entry \"dust\" {\n    weight = 200\n    count = [0, 2]\n  }\n");
        }
        if has(1) {
            text.push_str("  entry \"token\" { guaranteed = true }\n");
        }
        text.push_str("  entry \"gold\" { weight = 900 }\n");
        for (entry, when) in ["crown", "gems", "map"].iter().zip(&self.entries) {
            let table = if *entry == "gems" { "\n    table = common" } else { "" };
            let share = match *entry {
                "map" if has(2) => "guaranteed = true",
                "gems" if has(5) => "chance = 0.5\n    count = [0, 3]",
                _ => "weight = 5",
            };
            let when = when.text();
            let _ = writeln!(
                text,
                "  entry \"{entry}\" {{\n    {share}{table}\n    when = {when}\n  }}"
            );
        }
        if has(3) && !self.entries.is_empty() {
            text.push_str(
                "  pity \"crown\" {\n    after = 20\n    soft_from = 10\n    soft_step = 2\n  }\n",
            );
        }
        text.push_str("}\n");
        for rule in &self.rules {
            rule.write(&mut text);
        }
        text
    }

    /// Returns the number of nodes, which every shrinking step must reduce.
    pub(crate) fn size(&self) -> usize {
        self.rules.iter().map(Rule::size).sum::<usize>()
            + self.conditions.iter().map(|(_, node)| node.size() + 1).sum::<usize>()
            + self.entries.iter().map(|node| node.size() + 1).sum::<usize>()
    }

    /// Returns shrink candidates, largest reduction first. Not all of them compile.
    pub(crate) fn shrink_candidates(&self) -> Vec<Draft> {
        let mut found = Vec::new();
        let mut with = |change: &dyn Fn(&mut Draft)| {
            let mut copy = self.clone();
            change(&mut copy);
            found.push(copy);
        };
        if self.loot_flags != 0 {
            with(&|draft| draft.loot_flags = 0);
        }
        for index in 0..self.rules.len() {
            with(&|draft| {
                draft.rules.remove(index);
            });
        }
        for index in 0..self.conditions.len() {
            with(&|draft| {
                draft.conditions.remove(index);
            });
        }
        for index in 0..self.entries.len() {
            with(&|draft| {
                draft.entries.remove(index);
            });
        }
        for (index, rule) in self.rules.iter().enumerate() {
            for shrunk in rule.shrink_candidates() {
                with(&|draft| draft.rules[index] = shrunk.clone());
            }
        }
        for (index, (_, when)) in self.conditions.iter().enumerate() {
            for shrunk in when.shrink_candidates() {
                with(&|draft| draft.conditions[index].1 = shrunk.clone());
            }
        }
        for (index, when) in self.entries.iter().enumerate() {
            for shrunk in when.shrink_candidates() {
                with(&|draft| draft.entries[index] = shrunk.clone());
            }
        }
        found
    }
}
