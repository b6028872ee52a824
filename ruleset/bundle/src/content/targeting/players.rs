//! Player ids, and their assignment to audiences and arms. Changing a hash here would move live players.

use serde::{Deserialize, Serialize};

use super::{ARMS_MAX, PLAYERS_MAX, SHARE_ALL};
use crate::{bounded, rng};

/// A named set of players.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Audience {
    /// The name in the rules.
    pub name: String,
    /// The players.
    pub members: Members,
}

/// The players of an audience.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Members {
    /// Ids in ascending order, without 0.
    Players(#[serde(deserialize_with = "bounded::list::<PLAYERS_MAX, _, _>")] Vec<u64>),
    /// A stable share of all players. Raising it only adds players.
    Share {
        /// Makes the selection independent of other shares.
        salt: u64,
        /// In millionths.
        share: u32,
    },
}

impl Audience {
    /// An audience of these ids, in any order.
    pub fn players(name: &str, ids: impl IntoIterator<Item = u64>) -> Audience {
        let mut ids: Vec<u64> = ids.into_iter().collect();
        ids.sort_unstable();
        ids.dedup();
        Audience { name: name.to_owned(), members: Members::Players(ids) }
    }

    /// An audience of `share` millionths of all players, selected by `id`.
    #[must_use]
    pub fn share(name: &str, id: &str, share: u32) -> Audience {
        let salt = rng::name_hash(&format!("audience.{id}"));
        Audience { name: name.to_owned(), members: Members::Share { salt, share } }
    }

    /// Whether the player is a member. Costs a binary search or a hash.
    #[must_use]
    #[inline]
    pub fn contains(&self, player: u64) -> bool {
        match &self.members {
            Members::Players(ids) => ids.binary_search(&player).is_ok(),
            Members::Share { salt, share } => is_in_share(player, *salt, *share),
        }
    }
}

/// A split of players into arms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Experiment {
    /// The name in the rules.
    pub name: String,
    /// Makes the split independent of other experiments and audiences.
    pub salt: u64,
    /// The enrolled players, in millionths. Raising it moves nobody to another arm.
    pub share: u32,
    /// The name and weight of each arm. Changing the order or the weights moves players.
    #[serde(deserialize_with = "bounded::list::<ARMS_MAX, _, _>")]
    pub arms: Vec<(String, u32)>,
}

impl Experiment {
    /// An experiment whose split is selected by `id`.
    #[must_use]
    pub fn new(name: &str, id: &str, share: u32, arms: Vec<(String, u32)>) -> Experiment {
        let salt = rng::name_hash(&format!("experiment.{id}"));
        Experiment { name: name.to_owned(), salt, share, arms }
    }

    /// The index of the player's arm; `None` if the player is not enrolled.
    #[must_use]
    pub fn arm(&self, player: u64) -> Option<u16> {
        if !is_in_share(player, self.salt, self.share) {
            return None;
        }
        let mut weights = self.arms.iter().map(|(_, weight)| u64::from(*weight));
        let (point, mut end) =
            (rng::scale(rng::draw(player, self.salt, 1), weights.clone().sum()), 0);
        let arm = weights.position(|weight| {
            end += weight;
            point < end
        });
        u16::try_from(arm?).ok()
    }
}

#[inline]
fn is_in_share(player: u64, salt: u64, share: u32) -> bool {
    player != 0 && rng::scale(rng::draw(player, salt, 0), SHARE_ALL.into()) < u64::from(share)
}

/// Converts any text to a player id: by [`parse_player`], or else by a hash. Empty text is 0, no player.
#[must_use]
pub fn player_id(text: &str) -> u64 {
    parse_player(text).unwrap_or_else(|| if text.is_empty() { 0 } else { rng::name_hash(text) })
}

/// Parses a 64-bit integer, signed or unsigned, or else a UUID with or without hyphens, which maps to the XOR of
/// its halves.
#[must_use]
pub fn parse_player(text: &str) -> Option<u64> {
    let number = text.parse().or_else(|_| text.parse().map(i64::cast_unsigned)).ok();
    let groups = || text.split('-').map(str::len);
    if number.is_some() || !(groups().eq([8, 4, 4, 4, 12]) || groups().eq([32])) {
        return number;
    }
    let mut digits = text.chars().filter(|c| *c != '-');
    let bits = digits.try_fold(0_u128, |bits, c| Some(bits << 4 | u128::from(c.to_digit(16)?)))?;
    Some((bits >> 64) as u64 ^ bits as u64)
}
