//! Reads of flags that the live version lacks. A flag is a parameter, or a rule that is read through OpenFeature.
//!
//! A game may ask for a flag before any version has it, and use its default. That counts against a version only if
//! its baseline had the flag. The API knows each name, but an SDK reports only a count and one message.

use std::collections::BTreeSet;

use cairn_sdk::Version;
use cairn_types::traffic::{OTHER, Tally};

/// The starts of the messages with which the SDKs of all releases report a missing parameter.
const SDK_MESSAGES: [&str; 3] =
    ["no parameter `", "this version has no `", "this version has no text or list parameter `"];

/// The flags of a baseline that a version has removed, or given another type.
#[derive(Clone, Debug, Default)]
pub(super) struct Removed {
    params: BTreeSet<String>,
    rules: BTreeSet<String>,
}

impl Removed {
    pub(super) fn between(baseline: &Version, version: &Version) -> Removed {
        let [params_before, params] = [baseline, version].map(typed_params);
        let [rules_before, rules] = [baseline, version].map(|version| {
            let all = version.fragments().iter().flat_map(|fragment| &fragment.rules);
            BTreeSet::from_iter(all.map(|rule| rule.name.clone()))
        });
        Removed {
            params: params_before.difference(&params).map(|(name, _)| (*name).to_owned()).collect(),
            rules: &rules_before - &rules,
        }
    }

    /// Returns how many of the `missing` reads would have succeeded on the baseline, if that is known.
    pub(super) fn count_in(&self, missing: &Missing) -> Option<u64> {
        let is_unknown = missing.has_unnamed && !self.params.is_empty()
            || missing.named.contains_key(OTHER)
                && !(self.params.is_empty() && self.rules.is_empty());
        let named = missing.named.iter();
        let removed =
            named.filter(|(name, _)| self.params.contains(*name) || self.rules.contains(*name));
        (!is_unknown).then(|| removed.map(|(_, count)| count).sum())
    }
}

/// The reads of missing flags in one generation.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Missing {
    pub(super) named: Tally,
    pub(super) has_unnamed: bool,
}

fn typed_params(version: &Version) -> BTreeSet<(&str, String)> {
    let numbers =
        version.image().params().map(|param| (param.name, format!("{:?}", param.slot.ty)));
    let others = version.content().params().map(|param| param.def());
    numbers.chain(others.map(|def| (def.name.as_str(), format!("{:?}", def.ty)))).collect()
}

/// Returns whether an SDK's message says that a parameter is missing. Go and Node say so of a wrong type too.
pub(super) fn names_missing_param(message: &str, version: &Version) -> bool {
    let rest = SDK_MESSAGES.iter().find_map(|start| message.strip_prefix(start));
    let name = rest.and_then(|rest| rest.split(['`', ':']).next());
    name.is_some_and(|name| {
        version.image().param_index(name).is_none() && version.content().param(name).is_none()
    })
}
