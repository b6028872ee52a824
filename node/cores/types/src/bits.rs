//! Seeds and player ids: 64 bits, which clients may write signed or unsigned.

use cairn_bundle::targeting::{parse_player, player_id};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::number::parse_int;

const NOT_A_SEED: &str = "not an integer from -2^63 to 2^64-1";
const NOT_A_PLAYER: &str =
    "not an integer from -2^63 to 2^64-1, a name without surrounding spaces or a UUID";

/// A seed in JSON: a number or a string, as [`seed`] reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seed(pub u64);

/// A player id in JSON: a number or a string, as [`player`] reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Player(pub u64);

/// Parses a seed. A negative number maps to its two's complement, as in a Java `long`.
pub fn seed(text: &str) -> Result<u64, &'static str> {
    text.parse().or_else(|_| text.parse().map(i64::cast_unsigned)).map_err(|_| NOT_A_SEED)
}

/// Parses a player as [`player_id`] does, but rejects likely mistakes: empty text, surrounding spaces and a
/// malformed UUID.
pub fn player(text: &str) -> Result<u64, &'static str> {
    let resembles_uuid = (34..=38).contains(&text.len())
        && text.matches('-').count() == 4
        && text.bytes().filter(u8::is_ascii_hexdigit).count() >= 30;
    let is_name = !text.is_empty() && text.trim() == text && !resembles_uuid;
    parse_player(text).or_else(|| is_name.then(|| player_id(text))).ok_or(NOT_A_PLAYER)
}

impl<'de> Deserialize<'de> for Seed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Seed, D::Error> {
        parse_int(&Box::<RawValue>::deserialize(deserializer)?, seed)
            .map(Seed)
            .map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Player {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Player, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        // Only a string is hashed: `1.5` and `null` are errors.
        let name = || player(&serde_json::from_str::<String>(raw.get()).ok()?).ok();
        parse_int(&raw, |text| parse_player(text).ok_or(NOT_A_PLAYER))
            .or_else(|error| name().ok_or(error))
            .map(Player)
            .map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(json: &str, seed: Option<u64>, player: Option<u64>) {
        assert_eq!(serde_json::from_str(json).ok(), seed.map(Seed), "{json}");
        assert_eq!(serde_json::from_str(json).ok(), player.map(Player), "{json}");
    }

    #[test]
    fn signed_and_unsigned_numbers_name_the_same_bits() {
        for (json, bits) in [
            ("5.0", Some(5)),
            ("18446744073709551615", Some(u64::MAX)),
            ("-1", Some(u64::MAX)),
            ("\"-1\"", Some(u64::MAX)),
            ("-1e0", Some(u64::MAX)),
            ("-9223372036854775808", Some(1 << 63)),
            ("\"00000000000000000000000000000010\"", Some(10)),
            ("-9223372036854775809", None),
            ("18446744073709551616", None),
            ("-1.5", None),
            ("1e-2147483648", None),
            ("null", None),
        ] {
            check(json, bits, bits);
        }
    }

    #[test]
    fn a_uuid_or_a_name_is_a_player_but_not_a_seed() {
        for (text, bits) in [
            ("123e4567-e89b-12d3-a456-426614174000", Some(0xb668_0701_fc8c_52d3)),
            ("123E4567-E89B-12D3-A456-426614174000", Some(0xb668_0701_fc8c_52d3)),
            ("zo\\u00eb", Some(cairn_bundle::rng::name_hash("zoë"))),
            ("123e4567e89b12d3a456426614174000", Some(0xb668_0701_fc8c_52d3)),
            ("123e4567-e89b-12d3-a456-42661417400", None),
            ("123e4567-e89b-12d3-a456-4266141740é", None),
            ("17 ", None),
            ("", None),
        ] {
            check(&format!("\"{text}\""), None, bits);
        }
    }
}
