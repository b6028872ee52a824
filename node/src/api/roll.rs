//! `POST /v1/roll`: roll a loot table.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse as _, Response};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::evaluate::{Dropped, Which, fields, refused};
use super::number::{Whole, Wholes};
use super::pity::Unknown;
use super::problem::Problem;
use super::query::Query;
use super::served::Served;
use super::{Api, body, number};
use crate::live::{LeftOut, PityMap, Place, RollRequest, Spoils};

/// A roll, as a client asks for it.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    table: String,
    #[serde(default)]
    seed: Whole<u64>,
    #[serde(default = "once")]
    count: Whole<u32>,
    /// With a trigger and its fields, conditional entries are judged; without, they are left out.
    trigger: Option<String>,
    #[serde(default)]
    context: BTreeMap<String, Box<RawValue>>,
    /// Whose roll it is, for `bucket`.
    #[serde(default)]
    player: Whole<u64>,
    /// Milliseconds since the Unix epoch; the node's clock when left out.
    now_ms: Option<Whole<i64>>,
    /// Counts of the sliding windows; 0 when left out.
    #[serde(default)]
    counters: Wholes,
    /// Which timers count as active; by `now_ms` when left out.
    #[serde(default)]
    active: BTreeMap<String, bool>,
    /// Where it happened, for parameters with overrides: the node's own when left out, none for "".
    zone: Option<String>,
    /// The same for the shard.
    shard: Option<String>,
    /// What the player has missed so far: table, entry, misses.
    #[serde(default)]
    pity: BTreeMap<String, Wholes>,
}

fn once() -> Whole<u32> {
    Whole(1)
}

#[derive(Debug, Serialize)]
struct Answer {
    #[serde(flatten)]
    served: Served,
    table: String,
    seed: u64,
    #[serde(flatten)]
    fallen: Fallen,
}

/// What a roll gives, as JSON.
#[derive(Debug, Serialize, Deserialize)]
pub struct Fallen {
    /// What fell.
    pub loot: Vec<Dropped>,
    /// What the player has missed now.
    #[serde(default, skip_serializing_if = "PityMap::is_empty")]
    pub pity: PityMap,
    /// Misses that were given for what this version does not know; they are in `pity` as they were.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown_pity: Vec<Unknown>,
    /// Conditional entries that could not fall.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<Absent>,
    /// Rules that roll the table and are switched off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub off: Vec<String>,
}

/// An entry that could not fall, as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absent {
    /// Its table.
    pub table: String,
    /// Its name.
    pub entry: String,
    /// False when neither its table nor a rule that rolls it is on the given trigger, or none was given.
    pub judged: bool,
}

impl From<LeftOut> for Absent {
    fn from(out: LeftOut) -> Absent {
        Absent { table: out.table, entry: out.entry, judged: out.judged }
    }
}

impl From<Spoils> for Fallen {
    fn from(spoils: Spoils) -> Fallen {
        let loot = spoils.loot.into_iter();
        Fallen {
            loot: loot.map(|drop| Dropped { item: drop.item, count: drop.count }).collect(),
            pity: spoils.pity,
            unknown_pity: spoils.unknown_pity.into_iter().map(Unknown::from).collect(),
            left_out: spoils.left_out.into_iter().map(Absent::from).collect(),
            off: spoils.off,
        }
    }
}

/// Rolls: the same seed on the same version gives the same loot, everywhere.
///
/// # Errors
/// 400 naming the field, with the nearest name of a table.
pub async fn roll(
    State(api): State<Api>,
    Query(which): Query<Which>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, super::BODY_BYTES_MAX).await?;
    let request: Request = body::json(&bytes)?;
    let live = api.live(which.channel())?;
    let (table, seed) = (request.table().to_owned(), request.seed());
    let request = request.convert().map_err(|(field, reason)| {
        Problem::bad("bad-value", "a value does not fit", reason).field(field)
    })?;
    let fallen = live.roll(&request).map_err(|error| refused(&error))?.into();
    Ok(Json(Answer { served: Served::of(&live), table, seed, fallen }).into_response())
}

impl Request {
    /// The table.
    pub fn table(&self) -> &str {
        &self.table
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        self.seed.0
    }

    /// The same without JSON.
    ///
    /// # Errors
    /// The field, and what is wrong with it.
    pub fn convert(self) -> Result<RollRequest, (String, String)> {
        Ok(RollRequest {
            table: self.table,
            seed: self.seed.0,
            count: self.count.0,
            trigger: self.trigger,
            context: fields("context", &self.context)?,
            player: self.player.0,
            now_ms: self.now_ms.map(|now_ms| now_ms.0),
            counters: number::by_name(self.counters),
            active: self.active,
            pity: number::misses(self.pity),
            place: Place { zone: self.zone, shard: self.shard },
        })
    }
}
