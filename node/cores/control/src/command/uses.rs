//! Judges a release by the [uses](cairn_bundle::inputs::calls) of running games: it must not need an input that they
//! omit, or remove a name that they read.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::inputs::calls::{self, COUNTER, SERVED, UNSTATED};
use cairn_bundle::inputs::{Requirements, Shortfall};
use cairn_types::text::{name_list, sanitize};
use cairn_types::uses::{UNREPORTED, Uses};

use super::breaking::Break;

/// The differences between a channel's baseline and a release.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub breaks: Vec<Break>,
    pub old: Requirements,
    pub new: Requirements,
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
    /// Names the hosts whose games could not be checked.
    pub warning: Option<String>,
}

impl Comparison {
    /// Returns the subjects about which the nodes must be asked. Most releases have none.
    pub fn subjects(&self, strict: Strictness) -> BTreeSet<String> {
        let mut subjects = self.new.subjects_at_risk(&self.old, strict.new && !strict.old);
        subjects.extend(self.breaks.iter().filter_map(|one| one.removed.clone()));
        subjects
    }

    /// Judges the nodes' answers about [`Comparison::subjects`]. `disabled` are the channel's disabled rules and fragments.
    pub fn assess(&self, strict: Strictness, disabled: &[&str], uses: &Uses) -> Assessment {
        let is_disabled = |name: &str| disabled.contains(&name);
        let mut omitted: BTreeMap<Shortfall, BTreeSet<&String>> = BTreeMap::new();
        let mut read: BTreeMap<&str, BTreeSet<&String>> = BTreeMap::new();
        let mut unknown = BTreeSet::from_iter(uses.coverage.missing.iter().map(|one| &one.name));
        for (text, nodes) in &uses.nodes {
            let words = calls::words(text);
            if text == UNREPORTED || words.contains(UNSTATED) {
                unknown.extend(nodes);
            } else if !calls::is_call(text) {
                read.entry(calls::subject(text)).or_default().extend(nodes);
            } else {
                let failures = |version: &Requirements, is_strict: bool| {
                    let mut all = version.shortfalls(text, &self.old, is_disabled);
                    all.retain(|_| is_strict || !words.contains(SERVED));
                    all
                };
                if failures(&self.old, strict.old).is_empty() {
                    for shortfall in failures(&self.new, strict.new) {
                        omitted.entry(shortfall).or_default().extend(nodes);
                    }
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
        let warning = (!unknown.is_empty()).then(|| self.unchecked(strict, &hosts(&unknown)));
        Assessment { failures: omitted.chain(removed).collect(), warning }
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
