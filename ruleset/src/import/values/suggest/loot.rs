//! Distinguishes drop lists and weights from settings, by their keys and values.

use std::collections::BTreeSet;

use crate::import::declaration::snake_case;
use crate::import::document::{Node, quoted};
use crate::import::ratio::Ratio;
use crate::import::values::fields::{Role, compact, contains_odds, field, parse_with_unit, role};

const LOOT_WORDS: &str = "loot drop droplist droptable loottable weight";
const RATE_WORDS: &str = "rate chance probability percent odds";
const SETTING_WORDS: &str = "multiplier mult modifier factor bonus boost ratio scaling duration time \
    timer timeout lifetime ttl delay cooldown interval despawn respawn ms sec second minute hour day tick \
    radius range distance speed size limit cap min max count amount roll level price cost setting config option";
/// Maximum number of distinct record fields considered per list.
const FIELD_COUNT_MAX: usize = 256;

fn words(key: &str) -> Vec<String> {
    let key = snake_case(key).to_lowercase();
    key.split(|c: char| !c.is_alphanumeric()).map(str::to_owned).collect()
}

/// Whether a list has the word, or its singular.
fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|known| known == word || Some(known) == word.strip_suffix('s'))
}

fn mentions(key: &str, list: &str) -> bool {
    words(key).iter().any(|word| is_listed(word, list))
}

pub(super) fn is_loot(key: &str) -> bool {
    mentions(key, LOOT_WORDS) || is_listed(&compact(key), "table")
}

/// Returns whether a key is too generic to identify a list.
pub(super) fn is_generic(key: &str) -> bool {
    let is_plain = |word: &String| {
        [LOOT_WORDS, RATE_WORDS, "item entry entries list table"]
            .iter()
            .any(|list| is_listed(word, list))
    };
    words(key).iter().all(is_plain)
}

/// `despawn_time` and `max_stack` are settings, but `time_crystal` is an item.
fn is_setting(key: &str) -> bool {
    words(key)
        .last()
        .is_some_and(|last| is_listed(last, SETTING_WORDS) || is_listed(last, RATE_WORDS))
        || mentions(key, "min max multiplier duration cooldown")
}

/// Returns whether a map contains settings, based on its own key and the keys inside it.
pub(super) fn holds_settings(key: &str, map: &Node) -> bool {
    is_setting(key)
        || map.entries().iter().any(|(key, value)| !value.is_container() && is_setting(key))
}

/// The values that one path matches.
pub(super) struct Lists<'a> {
    pub(super) nodes: &'a [&'a Node],
    /// The enclosing maps.
    pub(super) parents: &'a [&'a Node],
    pub(super) path: &'a [String],
    /// The file's name without its extension.
    pub(super) stem: &'a str,
    pub(super) is_rathena: bool,
}

/// The parts of a `drops` line.
pub(super) struct Proposal {
    /// Keys and values, each after a comma.
    pub(super) fields: String,
    /// The field that assigns each record to a table.
    pub(super) owner: Option<String>,
    /// Notes for the author to check.
    pub(super) note: &'static str,
}

impl<'a> Lists<'a> {
    fn values(&self) -> impl Iterator<Item = &'a (String, Node)> + use<'a> {
        self.nodes.iter().flat_map(|node| node.entries())
    }

    /// Whether the values are maps whose keys are probably items.
    fn has_item_keys(&self) -> bool {
        let Some(at) = self.path.iter().rposition(|key| is_loot(key)) else { return false };
        self.values().next().is_some()
            && !self.path[at..].iter().any(|key| is_setting(key) && !mentions(key, RATE_WORDS))
            && !self.values().any(|(key, _)| is_setting(key))
    }

    fn is_below(&self, list: &str) -> bool {
        self.path.iter().any(|key| mentions(key, list))
    }

    /// Whether the values are maps from item to weight.
    pub(super) fn are_weights(&self) -> bool {
        self.has_item_keys()
            && !self.is_below(RATE_WORDS)
            && self.nodes.iter().any(|node| node.entries().len() > 1)
            && self.values().all(|(_, value)| number(value).is_some())
    }

    /// Whether the values are maps from item to chance.
    fn are_chances(&self) -> bool {
        let values = || self.values().map(|(_, value)| value);
        let has_unit = |value: &Node| value.text().and_then(parse_with_unit).is_some();
        let is_fraction = |value: &Node| number(value).is_some_and(|n| !n.exceeds_one());
        // A single `drop_rates: {common: 2}` map holds multipliers; one such map per monster holds chances.
        let is_likely = match self.is_below(RATE_WORDS) {
            true => self.nodes.len() > 1,
            false => {
                !self.is_below("weight")
                    && values().all(is_fraction)
                    && values()
                        .any(|value| !matches!(number(value), Some(Ratio::ZERO | Ratio::ONE)))
            }
        };
        self.has_item_keys()
            && values().all(|value| has_unit(value) || number(value).is_some())
            && (is_likely || values().any(has_unit))
    }

    pub(super) fn propose(&self) -> Option<Proposal> {
        let inner = |node: &&'a Node| node.children().into_iter().map(|(_, one)| one).collect();
        let lists: Vec<Vec<&Node>> = self.nodes.iter().map(inner).collect();
        if self.are_chances() {
            let (fields, note) = self.chance(&lists, ".");
            return Some(Proposal { fields, owner: None, note });
        }
        if self.nodes.iter().any(|node| node.is_list()) {
            return self.records(&lists, false);
        }
        if self.has_item_keys()
            && self.values().all(|(key, value)| value.is_map() && !is_generic(key))
        {
            return self.records(&lists, true);
        }
        self.records(&self.nodes.iter().map(|node| vec![*node]).collect::<Vec<_>>(), false)
    }

    fn records(&self, lists: &[Vec<&Node>], is_keyed: bool) -> Option<Proposal> {
        let records = lists.concat();
        let names = field_names(&records);
        let values = |name: &str| -> Vec<&str> {
            records.iter().filter_map(|record| field(record, name)?.scalar()).collect()
        };
        let is_nested = records
            .iter()
            .flat_map(|record| record.entries())
            .any(|(_, value)| contains_odds(value));
        let find = |target| names.iter().find(|name| role_of(name) == Some(target));
        let weight = find(Role::Weight);
        let odds = weight.or(find(Role::Chance)).or_else(|| {
            let is_fraction = |text: &str| text.contains('/') && parse_with_unit(text).is_some();
            names.iter().find(|name| values(name).into_iter().any(is_fraction))
        })?;
        // Elsewhere, `{name, weight}` is more likely a sword and its mass.
        let mut context = self.path.iter().map(String::as_str).chain([self.stem, odds.as_str()]);
        let is_loot = context.any(|key| {
            role(key) != Some(Role::Weight)
                && (is_loot(key) || mentions(key, "reward chest pool entry entries"))
        });
        let item = find(Role::Item).or_else(|| {
            let named = |word| names.iter().find(|name| compact(name) == word);
            ["id", "name", "material", "type", "text"]
                .into_iter()
                .find_map(named)
                .filter(|_| is_loot && !is_nested)
        });
        if item.is_none() && (!is_keyed || is_nested) {
            return None;
        }
        let has_units = values(odds).iter().all(|text| parse_with_unit(text).is_some());
        let (odds, note) = match weight.filter(|_| !has_units) {
            Some(_) => (format_pair("weight", weight), ""),
            None => self.chance(lists, odds),
        };
        let mut fields = format_pair("item", item) + &odds;
        for (key, target) in [("count", Role::Count), ("min", Role::Min), ("max", Role::Max)] {
            fields += &format_pair(key, find(target));
        }
        let outer = field_names(self.parents);
        for (key, target) in [
            ("rolls", Role::Rolls),
            ("min_rolls", Role::MinRolls),
            ("max_rolls", Role::MaxRolls),
            ("unique", Role::Unique),
        ] {
            fields += &format_pair(key, outer.iter().find(|name| role(name) == Some(target)));
        }
        let table = names.iter().find(|name| {
            is_listed(&compact(name), "table chest") && values(name).len() == records.len()
        });
        Some(Proposal { fields, owner: find(Role::Owner).or(table).cloned(), note })
    }

    /// Returns the mapping keys for a chance, and a note. All lists share one unit, which is `?` if unknown.
    fn chance(&self, lists: &[Vec<&Node>], name: &str) -> (String, &'static str) {
        let keys = |per: Option<&str>, draw: &str| {
            let per = per.map_or(String::new(), |per| format!(", per: {per}"));
            format!(", chance: {}{per}, draw: {draw}", quoted(name))
        };
        if self.is_rathena {
            return match self.path.last().is_some_and(|key| key == "MvpDrops") {
                true => (
                    keys(Some("10000"), "first"),
                    "as with item_drop_mvp_mode 0; for mode 2, write `draw: each`",
                ),
                false => {
                    (keys(Some("10000"), "each"), "base rates, without the server's multipliers")
                }
            };
        }
        let read = |parse: fn(&str) -> Option<Ratio>| -> Vec<Vec<Ratio>> {
            let value = |record: &&Node| parse(field(record, name)?.scalar()?);
            let all = lists.iter().map(|list| list.iter().filter_map(value).collect::<Vec<_>>());
            all.filter(|list| !list.is_empty()).collect()
        };
        let add_up_to = |all: &[Vec<Ratio>], total| {
            all.iter().any(|list| list.len() > 1)
                && all.iter().all(|list| Ratio::sum(list) == Some(Ratio::whole(total)))
        };
        let bare = read(Ratio::parse);
        let per = if bare.is_empty() {
            None
        } else if compact(name).contains("percent") || name.contains('%') || add_up_to(&bare, 100) {
            Some(100)
        } else if !bare.iter().flatten().any(|number| number.exceeds_one()) {
            Some(1)
        } else {
            let note = "replace `?` with the number that means 100%, such as 100 or 10000";
            return (keys(Some("\"?\""), "each"), note);
        };
        let sums_to_one =
            per.map_or_else(|| add_up_to(&read(parse_with_unit), 1), |per| add_up_to(&bare, per));
        let (draw, note) = match sums_to_one {
            true => {
                ("one", "the chances add up to 100%; if they are independent, write `draw: each`")
            }
            false => ("each", "independent chances; if at most one entry drops, write `draw: one`"),
        };
        (keys(per.map(|per| per.to_string()).as_deref(), draw), note)
    }
}

fn number(node: &Node) -> Option<Ratio> {
    Ratio::parse(node.scalar()?)
}

fn format_pair(key: &str, name: Option<&String>) -> String {
    name.map_or(String::new(), |name| format!(", {key}: {}", quoted(name)))
}

/// As [`role`], also for the count inside an item: `Item.QuantityMin`.
fn role_of(name: &str) -> Option<Role> {
    let Some((outer, inner)) = name.split_once('.') else { return role(name) };
    let own = role(name).or_else(|| role(inner).filter(|_| role(outer) == Some(Role::Item)));
    own.filter(|role| !matches!(role, Role::Weight | Role::Chance))
}

/// The fields of the records, two levels deep.
fn field_names(records: &[&Node]) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (key, value) in records.iter().flat_map(|record| record.entries()) {
        names.extend(value.entries().iter().map(|(inner, _)| format!("{key}.{inner}")));
        if !value.is_map() && !value.list().iter().any(Node::is_container) {
            names.insert(key.clone());
        }
    }
    names.into_iter().take(FIELD_COUNT_MAX).collect()
}
