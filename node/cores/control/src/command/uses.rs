//! Judges a release by the [uses](cairn_bundle::inputs::calls) of running games: it must not need an input that they
//! omit, or remove a name that they read.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::inputs::calls::{self, COUNTER, SERVED, UNSTATED};
use cairn_bundle::inputs::{Requirements, Shortfall};
use cairn_types::text::{name_list, sanitize};
use cairn_types::uses::{BULK, UNREPORTED, Uses};

use super::breaking::Break;

/// The differences between a channel's baseline and a release.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub breaks: Vec<Break>,
    pub old: Requirements,
    pub new: Requirements,
    /// The subjects of the loot tables that are gone under both their name and their game id.
    pub removed_rolls: BTreeSet<String>,
}

/// Whether agents refuse their clients' omissions on each version. Games that evaluate in process always do.
#[derive(Clone, Copy, Debug)]
pub struct Strictness {
    pub old: bool,
    pub new: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// Each way in which running games would fail, with their hosts and the remedy.
    pub failures: Vec<String>,
    /// Names the hosts whose games could not be checked, or may fail.
    pub warning: Option<String>,
}

impl Comparison {
    /// Returns the subjects about which the nodes must be asked. Most releases have none.
    pub fn subjects(&self, strict: Strictness) -> BTreeSet<String> {
        let mut subjects = self.new.subjects_at_risk(&self.old, strict.new && !strict.old);
        subjects.extend(self.breaks.iter().filter_map(|one| one.removed.clone()));
        subjects.extend(self.removed_rolls.iter().cloned());
        subjects
    }

    /// Judges the nodes' answers about [`Comparison::subjects`]. `disabled` are the channel's disabled rules and fragments.
    pub fn assess(&self, strict: Strictness, disabled: &[&str], uses: &Uses) -> Assessment {
        let mut omitted: BTreeMap<Shortfall, BTreeSet<&String>> = BTreeMap::new();
        let mut omitted_in_bulk = omitted.clone();
        let mut read: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
        let mut unknown = BTreeSet::from_iter(uses.coverage.missing.iter().map(|one| &one.name));
        for (text, nodes) in &uses.nodes {
            let words = calls::words(text);
            if text == UNREPORTED || words.contains(UNSTATED) {
                unknown.extend(nodes);
            } else if !calls::is_call(text) || self.removed_rolls.contains(calls::subject(text)) {
                read.entry(calls::subject(text)).or_default().extend(nodes);
            } else {
                let [old, new] = self.failures(text, strict, disabled);
                // A request for all flags loses only the flags that lack an input.
                let (is_bulk, worked) = (words.contains(BULK), old.is_empty());
                let all = if is_bulk { &mut omitted_in_bulk } else { &mut omitted };
                for shortfall in
                    new.into_iter().filter(|one| worked || (is_bulk && !old.contains(one)))
                {
                    all.entry(shortfall).or_default().extend(nodes);
                }
            }
        }
        let hosts = |nodes: &BTreeSet<&String>| name_list(&Vec::from_iter(nodes));
        let omitted = omitted.iter().map(|(shortfall, nodes)| {
            let input = &shortfall.input;
            let remedy = match input.starts_with(COUNTER) && !self.old.has_counter(input) {
                true => {
                    "release the counter without a rule that reads it first, then make them pass it"
                }
                false => "make them pass it first",
            };
            format!("{shortfall}, which games on {} omit ({remedy})", hosts(nodes))
        });
        let removed = self.breaks.iter().filter_map(|one| {
            let (description, hosts) =
                (&one.description, hosts(read.get(one.removed.as_deref()?)?));
            Some(format!("{description}, but games on {hosts} read it (keep it until they do not)"))
        });
        let unrollable = self.removed_rolls.iter().filter_map(|subject| {
            let (table, hosts) = (calls::describe(subject), hosts(read.get(subject.as_str())?));
            Some(format!(
                "{table} is gone, but games on {hosts} roll it (keep it until they do not)"
            ))
        });
        let bulk = omitted_in_bulk.iter().map(|(shortfall, nodes)| {
            let hosts = hosts(nodes);
            let text = format!(
                "{shortfall}, which requests for all flags on {hosts} omit, so that flag will fail"
            );
            sanitize(&text).into_owned()
        });
        let unknown = (!unknown.is_empty()).then(|| self.unchecked(strict, &hosts(&unknown)));
        let warnings = Vec::from_iter(bulk.chain(unknown));
        let warning = (!warnings.is_empty()).then(|| warnings.join("; "));
        Assessment { failures: omitted.chain(removed).chain(unrollable).collect(), warning }
    }

    /// Returns the inputs for whose lack a call fails on the old and on the new version.
    fn failures(&self, call: &str, strict: Strictness, disabled: &[&str]) -> [Vec<Shortfall>; 2] {
        let is_served = calls::words(call).contains(SERVED);
        let lacks =
            |version: &Requirements, is_strict: bool, call: &str, is_off: &dyn Fn(&str) -> bool| {
                let mut all = version.shortfalls(call, &self.old, is_off);
                all.retain(|_| is_strict || !is_served);
                all
            };
        // A kill switch ends without a check, so it excuses only what its rule lacks on the old version too.
        let is_excused = |name: &str| {
            disabled.contains(&name) && {
                let alone = call.replacen(calls::subject(call), &format!("rule.{name}"), 1);
                let known = lacks(&self.old, strict.old, &alone, &|_| false);
                let now = lacks(&self.new, true, &alone, &|_| false);
                !known.is_empty() && now.iter().all(|one| known.contains(one))
            }
        };
        let old = lacks(&self.old, strict.old, call, &|name| disabled.contains(&name));
        let mut new = lacks(&self.new, true, call, &is_excused);
        if is_served && !strict.new {
            // A tolerant version gives wrong answers instead of errors, so only a further input is a change.
            let known = lacks(&self.old, true, call, &|_| false);
            new.retain(|one| known.iter().all(|known| known.input != one.input));
        }
        [old, new]
    }

    /// Returns the warning for a channel's first strict version, if it needs any input. An agent that has just
    /// started has not seen every client.
    pub fn first_strict(&self, strict: Strictness) -> Option<String> {
        if strict.old || !strict.new {
            return None;
        }
        let rules = self.new.new_for_triggers(&Requirements::default());
        let rolls = self.new.subjects_at_risk(&self.old, true);
        let rolls = rolls.iter().filter(|subject| subject.starts_with("roll."));
        let rolls = rolls.map(|one| format!("{} needs `pity` or a trigger", calls::describe(one)));
        let all = Vec::from_iter(rules.iter().map(|(_, one)| one.to_string()).chain(rolls));
        let text = format!(
            "from this version on, an agent's clients get an error if they omit an input: {}",
            name_list(&all)
        );
        (!all.is_empty()).then(|| sanitize(&text).into_owned())
    }

    /// Returns the warning about games that report no uses.
    pub fn unchecked(&self, strict: Strictness, hosts: &str) -> String {
        let subjects = self.subjects(strict);
        let subjects = subjects.iter().filter(|subject| !subject.starts_with("trigger."));
        let subjects = name_list(&Vec::from_iter(subjects.map(|one| calls::describe(one))));
        let text = format!(
            "games on {hosts} have not reported which inputs they pass and which names they read; \
             check yourself that they work with the changes to {subjects}"
        );
        sanitize(&text).into_owned()
    }
}
