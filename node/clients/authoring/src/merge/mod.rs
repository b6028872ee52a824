//! Three-way merges of rule files by value, and of CSV tables by key, for edits that Git's merge by line cannot
//! combine. No I/O.
//!
//! Every function takes three sides: the common ancestor, this checkout's text, and the colleagues'. A merge drops
//! no edit unless a choice says so: what it cannot place makes it [`Unmergeable`].

mod rules;
mod table;

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::Digest;

pub use self::rules::rules;
pub use self::table::{KeyColumn, key_columns, table};

/// The reason why a file cannot be merged, as a clause.
#[derive(Debug, PartialEq, Eq)]
pub struct Unmergeable(pub String);

/// A value that both sides have changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Covers the place and both values, so that a choice applies to nothing else.
    pub id: String,
    pub file: String,
    /// The declaration and its attribute, or the row and its column.
    pub place: String,
    /// The ancestor's value, ours and theirs; `None` where it is absent.
    pub values: [Option<Value>; 3],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    pub text: String,
    /// Its first line in that side's file, from 1.
    pub line: usize,
}

/// Decides conflicts by the designer's choices, and collects them.
#[derive(Debug, Default)]
pub struct Resolver {
    /// Whether to keep our value, by the conflict's id.
    choices: BTreeMap<String, bool>,
    /// The file that is being merged.
    pub file: String,
    /// Every conflict so far, decided or not.
    pub conflicts: Vec<Conflict>,
}

impl Resolver {
    pub fn new(choices: BTreeMap<String, bool>) -> Resolver {
        Resolver { choices, ..Resolver::default() }
    }

    /// Returns whether every conflict had a choice. Otherwise the merged texts must not be used.
    pub fn is_decided(&self) -> bool {
        self.conflicts.iter().all(|one| self.choices.contains_key(&one.id))
    }

    /// Returns the index of the side whose value stays.
    fn side(&mut self, place: &str, values: [Option<Value>; 3]) -> usize {
        let texts = values.each_ref().map(|one| one.as_ref().map(|value| value.text.as_str()));
        if let Some(side) = changed_side(texts) {
            return side;
        }
        let parts = [&self.file, place, texts[OURS].unwrap_or(""), texts[THEIRS].unwrap_or("")];
        let id = Digest::derive("cairn 2027 conflict v1", &parts.map(str::as_bytes)).short();
        let keeps_ours = self.choices.get(&id).copied().unwrap_or(true);
        self.conflicts.push(Conflict {
            id,
            file: self.file.clone(),
            place: place.to_owned(),
            values,
        });
        if keeps_ours { OURS } else { THEIRS }
    }
}

const BASE: usize = 0;
const OURS: usize = 1;
const THEIRS: usize = 2;

/// Returns the side that has the result, unless both have made different changes.
fn changed_side<T: PartialEq>([base, ours, theirs]: [T; 3]) -> Option<usize> {
    if ours == base || ours == theirs { Some(THEIRS) } else { (theirs == base).then_some(OURS) }
}

/// Aligns three lists by their unique keys. Returns each key that a side still has, in the merged order, with its
/// item on each side.
fn align<'a, T>(
    place: &str,
    sides: [&'a [(String, T)]; 3],
) -> Result<Vec<[Option<&'a T>; 3]>, Unmergeable> {
    let maps = sides.map(|side| BTreeMap::from_iter(side.iter().map(|(key, item)| (key, item))));
    let orders = sides.map(|side| {
        let keys = side.iter().map(|(key, _)| key);
        Vec::from_iter(keys.filter(|key| maps.iter().all(|map| map.contains_key(key))))
    });
    let leading = changed_side(orders)
        .ok_or_else(|| Unmergeable(format!("both have changed the order of {place}")))?;
    let other = if leading == OURS { THEIRS } else { OURS };
    // An item that only the other side has follows its predecessor there, and what the leading side has added to that.
    let (mut followers, mut anchor) = (BTreeMap::<Option<&String>, Vec<&String>>::new(), None);
    let mut shared = BTreeSet::new();
    for (key, _) in sides[other] {
        if maps[leading].contains_key(key) {
            anchor = Some(key);
            shared.insert(key);
        } else {
            followers.entry(anchor).or_default().push(key);
        }
    }
    let (mut order, mut anchor) = (Vec::new(), None);
    for (key, _) in sides[leading] {
        if shared.contains(key) {
            order.extend(followers.remove(&anchor.replace(key)).unwrap_or_default());
        }
        order.push(key);
    }
    order.extend(followers.remove(&anchor).unwrap_or_default());
    Ok(order.into_iter().map(|key| maps.each_ref().map(|map| map.get(key).copied())).collect())
}

/// Makes repeated keys unique, by their occurrence.
fn numbered<T>(items: impl IntoIterator<Item = (String, T)>) -> Vec<(String, T)> {
    let mut counts = BTreeMap::<String, usize>::new();
    let number = |(key, item): (String, T)| {
        let count = counts.entry(key.clone()).and_modify(|count| *count += 1).or_default();
        (format!("{count} {key}"), item)
    };
    items.into_iter().map(number).collect()
}

/// Merges `texts` by `merge`, keeping ours in each conflict if `keeps_ours`. Returns the text and the conflicts' places.
#[cfg(test)]
fn merged(
    keeps_ours: bool,
    merge: impl Fn(&mut Resolver) -> Result<String, Unmergeable>,
) -> Result<(String, Vec<String>), Unmergeable> {
    let mut first = Resolver::default();
    merge(&mut first)?;
    assert_eq!(first.is_decided(), first.conflicts.is_empty());
    let mut second =
        Resolver::new(first.conflicts.iter().map(|one| (one.id.clone(), keeps_ours)).collect());
    let text = merge(&mut second)?;
    assert!(second.is_decided());
    Ok((text, first.conflicts.into_iter().map(|one| one.place).collect()))
}
