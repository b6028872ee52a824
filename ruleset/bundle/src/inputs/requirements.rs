//! A version's [`Needs`] by name, for comparison with other versions and with the [calls](super::calls) of games.

use std::collections::{BTreeMap, BTreeSet};

use super::calls::{self, COUNTER, LATER_COUNTERS, ON};
use super::{Input, InputSet, Needs, reachable};
use crate::image::Image;
use crate::ir::On;
use crate::meta::FragmentMeta;

/// The words of inputs.
type Inputs = BTreeSet<String>;

/// The inputs without which a version's rules and direct rolls fail.
#[derive(Clone, Debug, Default)]
pub struct Requirements {
    /// The rules that need an input, by trigger.
    rules: BTreeMap<String, Vec<Rule>>,
    tables: BTreeMap<String, Table>,
    /// The names of the loot tables, by game id.
    ids: BTreeMap<String, String>,
    counters: Inputs,
}

#[derive(Clone, Debug)]
struct Rule {
    name: String,
    fragment: String,
    inputs: Inputs,
}

#[derive(Clone, Debug)]
struct Table {
    /// For a roll without a trigger that decides the table's conditions.
    bare: Inputs,
    by_trigger: BTreeMap<String, Inputs>,
}

/// An input that a call lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shortfall {
    /// The subject that needs it: `rule.NAME` or `roll.NAME`.
    pub needed_by: String,
    /// The input's word.
    pub input: String,
}

impl Shortfall {
    /// Describes the input in a message.
    #[must_use]
    pub fn input_text(&self) -> String {
        match self.input.as_str() {
            "context" => "the `context` that decides its conditional entries".to_owned(),
            input => calls::describe(input),
        }
    }
}

impl std::fmt::Display for Shortfall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} needs {}", calls::describe(&self.needed_by), self.input_text())
    }
}

impl Table {
    fn inputs(&self, trigger: Option<&str>) -> &Inputs {
        trigger.and_then(|name| self.by_trigger.get(name)).unwrap_or(&self.bare)
    }

    /// Iterates over the inputs that a roll which satisfies `old` may lack.
    fn gains<'a>(&'a self, old: &'a Table) -> impl Iterator<Item = &'a String> {
        let triggers = self.by_trigger.keys().chain(old.by_trigger.keys());
        let rolls = [None].into_iter().chain(triggers.map(|name| Some(name.as_str())));
        // Without the context, a roll of `old` fails already.
        let rolls = rolls.filter(|on| !old.inputs(*on).contains("context"));
        rolls.flat_map(|on| self.inputs(on).difference(old.inputs(on)))
    }
}

impl Requirements {
    /// Names the `needs` of a version with these `fragments`.
    #[must_use]
    pub fn of<B: AsRef<[u8]>>(
        image: &Image<B>,
        fragments: &[FragmentMeta],
        needs: &Needs,
    ) -> Requirements {
        let named = |inputs: InputSet| Inputs::from_iter(calls::words_of(inputs, image));
        let on_name = |on: On| match on {
            On::Trigger(index) => image.trigger(index).map_or("?", |one| one.name).to_owned(),
            On::Timer(index) => format!("timer.{}", image.timer_name(index).unwrap_or("?")),
        };
        let counters = (0..image.counter_count() as u16).map(Input::Counter);
        let mut all = Requirements { counters: named(counters.collect()), ..Default::default() };
        for (meta, fragment) in fragments.iter().zip(0..) {
            for (rule, at) in meta.rules.iter().zip(0..) {
                let inputs = needs.of_rule((fragment, at)).without_defaults();
                if !inputs.is_empty() {
                    let (name, fragment) = (rule.name.clone(), meta.name.clone());
                    let rule = Rule { name, fragment, inputs: named(inputs) };
                    all.rules.entry(on_name(meta.on)).or_default().push(rule);
                }
            }
        }
        let triggers = BTreeSet::from_iter(fragments.iter().map(|meta| meta.on));
        for view in (0..=u16::MAX).map_while(|index| image.table(index)) {
            let (bare, mut by_trigger) = (needs.of_table(view.index), BTreeMap::new());
            if bare.contains(Input::Context) {
                let nested = Vec::from_iter(reachable(image, view.index));
                let rolls =
                    triggers.iter().map(|on| (*on, needs.of_roll(nested.iter().copied(), *on)));
                let decided = rolls.filter(|(_, inputs)| !inputs.contains(Input::Context));
                by_trigger.extend(decided.map(|(on, inputs)| (on_name(on), named(inputs))));
            }
            all.tables.insert(view.name.to_owned(), Table { bare: named(bare), by_trigger });
        }
        let name_of = |id: &str| Some((id.to_owned(), image.table_named(id)?.name.to_owned()));
        all.ids = image.table_ids().filter_map(name_of).collect();
        all
    }

    /// Iterates over the loot tables of `old` that this version has too, under their name or their game id.
    fn kept_tables<'a>(
        &'a self,
        old: &'a Requirements,
    ) -> impl Iterator<Item = (&'a String, &'a Table, &'a Table)> {
        old.tables.iter().filter_map(|(name, before)| Some((name, before, self.table(name, old)?)))
    }

    fn table(&self, name: &str, old: &Requirements) -> Option<&Table> {
        self.tables.get(name).or_else(|| {
            let (id, _) = old.ids.iter().find(|(_, known)| *known == name)?;
            self.tables.get(self.ids.get(id)?)
        })
    }

    /// Returns the inputs that each trigger needs and did not need in `old`, each with its first rule.
    #[must_use]
    pub fn new_for_triggers(&self, old: &Requirements) -> Vec<(&str, Shortfall)> {
        let mut found = Vec::new();
        for (trigger, rules) in &self.rules {
            let before = old.rules.get(trigger).into_iter().flatten();
            let mut known = BTreeSet::from_iter(before.flat_map(|rule| &rule.inputs));
            for rule in rules {
                let new = rule.inputs.iter().filter(|input| known.insert(*input));
                found.extend(new.map(|input| (trigger.as_str(), rule.shortfall(input))));
            }
        }
        found
    }

    /// Returns the inputs that direct rolls of the tables of `old` newly need.
    #[must_use]
    pub fn new_for_rolls(&self, old: &Requirements) -> BTreeSet<Shortfall> {
        let all = self.kept_tables(old).flat_map(|(name, before, after)| {
            let needed_by = format!("roll.{name}");
            let gains = after.gains(before).cloned();
            gains.map(move |input| Shortfall { needed_by: needed_by.clone(), input })
        });
        all.collect()
    }

    /// Returns the subjects of the calls that may work on `old` and fail on this version. `was_tolerant`: some calls
    /// have worked without the inputs that `old` needs.
    #[must_use]
    pub fn subjects_at_risk(&self, old: &Requirements, was_tolerant: bool) -> BTreeSet<String> {
        let mut subjects = BTreeSet::new();
        for (trigger, rules) in &self.rules {
            let before = old.rules.get(trigger).into_iter().flatten();
            let before = BTreeMap::from_iter(before.map(|rule| (&rule.name, &rule.inputs)));
            for Rule { name, inputs, .. } in rules {
                if was_tolerant || !before.get(name).is_some_and(|known| inputs.is_subset(known)) {
                    subjects.extend([format!("trigger.{trigger}"), format!("rule.{name}")]);
                }
            }
        }
        let tables = self.kept_tables(old).filter(|(_, before, after)| {
            (was_tolerant && !after.bare.is_empty()) || after.gains(before).next().is_some()
        });
        subjects.extend(tables.map(|(name, ..)| format!("roll.{name}")));
        subjects
    }

    /// Returns the inputs for whose lack a call fails. It was made on the version `live`. `is_disabled` tells the
    /// rules and fragments under a kill switch, which need nothing.
    #[must_use]
    pub fn shortfalls(
        &self,
        call: &str,
        live: &Requirements,
        is_disabled: impl Fn(&str) -> bool,
    ) -> Vec<Shortfall> {
        let (subject, supplied) = (calls::subject(call), calls::words(call));
        let is_lacking = |input: &&String| {
            let is_later = input.starts_with(COUNTER) && !live.counters.contains(*input);
            !supplied.contains(if is_later { LATER_COUNTERS } else { input.as_str() })
                && !supplied.contains(input.as_str())
        };
        let rules: Vec<&Rule> = match subject.split_once('.') {
            Some(("trigger", name)) => self.rules.get(name).into_iter().flatten().collect(),
            Some(("rule", name)) => {
                self.rules.values().flatten().filter(|rule| rule.name == name).collect()
            }
            Some(("roll", name)) => {
                let trigger = supplied.iter().find_map(|word| word.strip_prefix(ON));
                let inputs = self.table(name, live).into_iter().flat_map(|one| one.inputs(trigger));
                let lacking = inputs.filter(is_lacking).cloned();
                return lacking
                    .map(|input| Shortfall { needed_by: subject.to_owned(), input })
                    .collect();
            }
            _ => Vec::new(),
        };
        let enabled = rules
            .into_iter()
            .filter(|rule| !is_disabled(&rule.name) && !is_disabled(&rule.fragment));
        let mut named = BTreeSet::new();
        let lacking = enabled
            .flat_map(|rule| rule.inputs.iter().filter(is_lacking).map(move |input| (rule, input)));
        lacking
            .filter(|(_, input)| named.insert(*input))
            .map(|(rule, input)| rule.shortfall(input))
            .collect()
    }

    /// Returns whether the version declares the counter with this word.
    #[must_use]
    pub fn has_counter(&self, word: &str) -> bool {
        self.counters.contains(word)
    }
}

impl Rule {
    fn shortfall(&self, input: &str) -> Shortfall {
        Shortfall { needed_by: format!("rule.{}", self.name), input: input.to_owned() }
    }
}
