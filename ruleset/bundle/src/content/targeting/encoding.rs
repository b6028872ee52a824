//! The stored form of [`Targeting`], a format byte followed by postcard, and its validation.

use std::collections::{BTreeMap, BTreeSet};

use cairn_merkle::decode;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{
    ARMS_MAX, AUDIENCES_MAX, Audience, EXPERIMENTS_MAX, Experiment, Members, Override, PLAYERS_MAX,
    SHARE_ALL, TARGETED_MAX, Targeting, WEIGHT_MAX,
};
use crate::bounded;
use crate::content::{ContentError, Datum, invalid};
use crate::ir::INSTANT_MAX;
use crate::limits::{DATA_BYTES_MAX, OVERRIDES_MAX};
use crate::scope::{Scope, quote};
use crate::value::is_id;

const FORMAT: u8 = 1;

impl Targeting {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, ContentError> {
        self.check()?;
        postcard::serialize_with_flavor(self, vec![FORMAT])
            .or_else(|_| invalid("an override has an empty or nested value"))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Targeting, ContentError> {
        limit("bytes of audiences and targeted overrides", bytes.len(), DATA_BYTES_MAX)?;
        let Some((&FORMAT, body)) = bytes.split_first() else {
            let format = bytes.first().unwrap_or(&0);
            return invalid(format!(
                "its targeting has format {format}, and this build reads {FORMAT}"
            ));
        };
        match decode::take_from_bytes::<Targeting>(body) {
            Ok((targeting, [])) => targeting.check().map(|()| targeting),
            Ok(_) => invalid("its targeting has trailing bytes"),
            Err(error) => invalid(format!("its targeting does not decode: {error}")),
        }
    }

    /// Checks limits, names and internal references. Opening an image also checks values and timers.
    ///
    /// # Errors
    /// The first violation.
    pub fn check(&self) -> Result<(), ContentError> {
        check_names("audiences", self.audiences.iter().map(|one| &one.name), AUDIENCES_MAX)?;
        check_names("experiments", self.experiments.iter().map(|one| &one.name), EXPERIMENTS_MAX)?;
        let check_share =
            |share: u32| limit("millionths in a share", share as usize, SHARE_ALL as usize);
        let mut players = 0;
        for Audience { name, members } in &self.audiences {
            match members {
                Members::Share { share, .. } => check_share(*share)?,
                Members::Players(ids)
                    if ids.first() == Some(&0) || !ids.is_sorted_by(|a, b| a < b) =>
                {
                    return invalid(format!("audience `{name}` has the id 0, or unordered ids"));
                }
                Members::Players(ids) => players += ids.len(),
            }
        }
        limit("player ids", players, PLAYERS_MAX)?;
        for Experiment { name, share, arms, .. } in &self.experiments {
            check_share(*share)?;
            check_names("arms", arms.iter().map(|(name, _)| name), ARMS_MAX)?;
            let weight = arms.iter().map(|(_, weight)| *weight).max().unwrap_or(0);
            if !(1..=WEIGHT_MAX).contains(&weight) {
                return invalid(format!(
                    "the largest weight of `{name}` is {weight}, expected 1 to {WEIGHT_MAX}"
                ));
            }
        }
        limit("targeted overrides", self.overrides().count(), TARGETED_MAX)?;
        for overrides in self.slots.values().chain(self.cells.values()) {
            limit("targeted overrides of one parameter", overrides.len(), OVERRIDES_MAX)?;
        }
        self.overrides().try_for_each(|one| self.check_override(one))
    }

    fn check_override(
        &self,
        Override { when, variant, .. }: &Override,
    ) -> Result<(), ContentError> {
        let arms = |at: u16| self.experiments.get(usize::from(at)).map_or(0, |one| one.arms.len());
        let (bounds, (zone, shard)) = ([when.from_ms, when.until_ms], when.scope.names());
        let problem = if !is_id(variant) || Scope::new(zone, shard).is_err() {
            "an invalid variant, zone or shard"
        } else if !when.has_player() && !when.has_time() {
            "no condition on the player or the time"
        } else if when.audience.is_some_and(|at| usize::from(at) >= self.audiences.len())
            || when.arm.is_some_and(|(at, arm)| usize::from(arm) >= arms(at))
        {
            "an unknown audience or arm"
        } else if bounds.iter().flatten().any(|at| !(0..=INSTANT_MAX).contains(at))
            || matches!(bounds, [Some(from), Some(until)] if from >= until)
        {
            "a time window that is empty, or outside 1970 to 9999"
        } else {
            return Ok(());
        };
        invalid(format!("the override {:.200} has {problem}", quote(variant)))
    }
}

fn limit(what: &str, count: usize, max: usize) -> Result<(), ContentError> {
    if count <= max { Ok(()) } else { invalid(format!("{count} {what}, limit {max}")) }
}

fn check_names<'a>(
    kind: &str,
    mut names: impl Iterator<Item = &'a String>,
    max: usize,
) -> Result<(), ContentError> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !is_id(name) || !seen.insert(*name)) {
        Some(name) => {
            invalid(format!("{:.200} is invalid or repeated among the {kind}", quote(name)))
        }
        None => limit(kind, seen.len(), max),
    }
}

/// Stores overrides as one list of (parameter, override), so that a single limit bounds the decoder.
pub(super) mod pairs {
    use super::*;

    type Lists<K> = BTreeMap<K, Vec<Override>>;

    pub(crate) fn serialize<K: Serialize, S: Serializer>(
        lists: &Lists<K>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let pairs = lists.iter().flat_map(|(key, list)| list.iter().map(move |one| (key, one)));
        pairs.collect::<Vec<_>>().serialize(to)
    }

    pub(crate) fn deserialize<'de, K: Deserialize<'de> + Ord, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Lists<K>, D::Error> {
        let mut lists = Lists::new();
        for (key, one) in bounded::list::<TARGETED_MAX, (K, Override), D>(from)? {
            lists.entry(key).or_default().push(one);
        }
        Ok(lists)
    }
}

/// Stores a value as (whether it is a list, its items), so that the decoder does not recurse.
pub(super) mod value {
    use super::*;

    #[derive(Serialize, Deserialize)]
    enum Item {
        Raw(i64),
        Text(String),
    }

    pub(crate) fn serialize<S: Serializer>(value: &Datum, to: S) -> Result<S::Ok, S::Error> {
        let (is_list, items) = match value {
            Datum::List(items) => (true, items.as_slice()),
            one => (false, std::slice::from_ref(one)),
        };
        let items = items.iter().map(|item| match item {
            Datum::Raw(raw) => Ok(Item::Raw(*raw)),
            Datum::Text(text) => Ok(Item::Text(text.clone())),
            _ => Err(serde::ser::Error::custom("an empty or nested value")),
        });
        (is_list, items.collect::<Result<Vec<_>, S::Error>>()?).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Datum, D::Error> {
        let (is_list, items) = <(bool, Vec<Item>)>::deserialize(from)?;
        let mut items = items.into_iter().map(|item| match item {
            Item::Raw(raw) => Datum::Raw(raw),
            Item::Text(text) => Datum::Text(text),
        });
        if is_list {
            return Ok(Datum::List(items.collect()));
        }
        items
            .next()
            .filter(|_| items.len() == 0)
            .ok_or_else(|| serde::de::Error::custom("not one value"))
    }
}
