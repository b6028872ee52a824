//! Encodes and decodes the frames of the socket protocol, which `docs/socket.md` specifies.

use std::ops::Range;

use cairn_bundle::image::Image;
use cairn_bundle::ir::On;
use cairn_bundle::layout::context_bytes;
use cairn_bundle::loot::Drop;
use cairn_bundle::targeting::Query;
use cairn_merkle::Digest;
use serde::Serialize;

use super::Packed;
use crate::report::{Activity, Read, RequestCounters};
use crate::{Decision, Emission, ImageBytes, Page};

/// The protocol's name and version in the `Upgrade` header.
pub const PROTOCOL: &str = "cairn/1";

/// Length of the body (`u32`), kind (`u32`).
pub const HEADER_BYTES: usize = 8;
/// Size of an evaluation with an empty context.
const PACKED_BYTES_MIN: usize = 8 + context_bytes(0);

/// Requests a batch of evaluations.
const EVALUATE: u32 = 1;
/// Requests a roll of a loot table.
const ROLL: u32 = 2;
/// Reports evaluations that the client could not encode. It has no response.
const FAILED: u32 = 3;
/// Reports the game's activity and its reads. It has no response.
const PROGRESS: u32 = 4;
/// Requests the parameters for a player and a time.
const RESOLVE: u32 = 5;
/// Requests a `VERSION` and its content from a session.
pub(super) const DESCRIBE: u32 = 6;
/// Requests text that is equal for two sessions if their descriptions are.
pub(super) const IDENTIFY: u32 = 7;
/// Requests one parameter for a player and a time.
const PARAM: u32 = 8;
/// Reports the names that the game has read. It has no response.
const NAMES: u32 = 9;
/// Announces the version that all subsequent responses use.
pub const VERSION: u32 = 16;
/// The response to `EVALUATE`.
pub const RESULTS: u32 = 17;
/// The response to `ROLL`.
pub const ROLLED: u32 = 18;
/// The response to an invalid frame.
pub const REFUSED: u32 = 19;
/// Carries a piece of a file or a table of the next version.
const PIECE: u32 = 20;
/// The response to `RESOLVE`.
pub const RESOLVED: u32 = 21;
/// The response to `PARAM`.
const VALUE: u32 = 22;

/// Status of a successful evaluation.
const STATUS_OK: u16 = 0;
/// Status of a failed evaluation, which is followed by a JSON problem.
const STATUS_ERROR: u16 = 1;

/// A decoded frame from a client.
#[derive(Debug)]
pub enum ClientFrame<'a> {
    /// Evaluations to run in order.
    Evaluate(Vec<Packed<'a>>),
    /// The table, the number of rolls and the context.
    Roll(&'a str, u32, Packed<'a>),
    /// The time and the player, as text.
    Resolve(i64, &'a str),
    /// The time, the player and the parameter's name.
    Param(i64, u64, &'a str),
    /// A trigger, the number of its evaluations that failed in the client, and an error message.
    Failed(&'a str, u32, String),
    /// The parameters, tables and columns that the game has read, as [uses](cairn_bundle::inputs::calls).
    Names(Vec<&'a str>),
    /// The game's activity, and its reads since the last such frame.
    Progress {
        /// `None` for an activity of a later release.
        activity: Option<Activity>,
        /// The successful and the failed reads, by [`Read`].
        reads: [[u32; 2]; Read::ALL.len()],
        /// The semantic version that was read.
        version: &'a str,
        /// The message of one failed read, or empty.
        message: String,
        /// The requests of a service.
        requests: RequestCounters,
    },
}

/// The reason why a frame cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum BadFrame {
    #[error("{0}")]
    Malformed(String),
    #[error("the batch has too many evaluations")]
    TooMany,
    #[error("unknown frame kind")]
    UnknownKind,
}

/// Decodes a frame's body, with at most `count_max` evaluations.
pub fn read(kind: u32, body: &[u8], count_max: usize) -> Result<ClientFrame<'_>, BadFrame> {
    let mut body = Reader { rest: body, length: body.len() };
    match kind {
        EVALUATE => {
            let mut batch = Vec::with_capacity((body.length / PACKED_BYTES_MIN).min(count_max));
            while !body.rest.is_empty() {
                if batch.len() == count_max {
                    return Err(BadFrame::TooMany);
                }
                batch.push(body.packed()?);
            }
            Ok(ClientFrame::Evaluate(batch))
        }
        ROLL => {
            let (count, table) = (body.u32()?, body.text()?);
            let request = body.packed()?;
            match body.rest.len() {
                0 => Ok(ClientFrame::Roll(table, count, request)),
                more => Err(BadFrame::Malformed(format!(
                    "{more} trailing bytes after the roll request"
                ))),
            }
        }
        RESOLVE => {
            let now_ms = i64::from_le_bytes(body.array()?);
            let player = std::str::from_utf8(body.rest).map_err(|error| {
                BadFrame::Malformed(format!("the player is not UTF-8: {error}"))
            })?;
            Ok(ClientFrame::Resolve(now_ms, player))
        }
        FAILED => {
            let count = body.u32()?.min(count_max as u32);
            let (trigger, message) = (body.name()?, body.name()?);
            // The client would mistake an error frame for the response to its next request.
            let trigger = std::str::from_utf8(trigger).unwrap_or_default();
            Ok(ClientFrame::Failed(trigger, count, String::from_utf8_lossy(message).into_owned()))
        }
        PROGRESS => {
            let activity = Activity::from_code(body.u32()?);
            let mut reads = [[0; 2]; Read::ALL.len()];
            for count in reads.as_flattened_mut() {
                *count = body.u32()?;
            }
            let version = body.text()?;
            let message = String::from_utf8_lossy(body.name()?).into_owned();
            // Only a service sends them, and it may omit those at the end that are 0.
            let requests = RequestCounters(std::array::from_fn(|_| body.u32().unwrap_or(0)));
            Ok(ClientFrame::Progress { activity, reads, version, message, requests })
        }
        NAMES => {
            // As for `FAILED`, an error frame would be mistaken for a response.
            let names = std::iter::from_fn(|| body.name().ok());
            Ok(ClientFrame::Names(
                names.filter_map(|name| std::str::from_utf8(name).ok()).collect(),
            ))
        }
        PARAM => {
            let (now_ms, player) =
                (i64::from_le_bytes(body.array()?), u64::from_le_bytes(body.array()?));
            Ok(ClientFrame::Param(now_ms, player, body.text()?))
        }
        _ => Err(BadFrame::UnknownKind),
    }
}

/// Writes the response to [`ClientFrame::Param`]. It is empty unless the parameter has a raw value.
pub fn write_param(
    outbox: &mut Vec<u8>,
    (image, page): (&Image<ImageBytes>, &Page),
    name: &str,
    query: Query<'_>,
) {
    let mut writer = Writer::new(outbox, VALUE);
    let resolve = |slot| image.param_for(page, slot, query.or_now(image.targeting().of_slot(slot)));
    if let Some(found) = image.param_index(name).and_then(resolve) {
        writer.bytes(&found.value.to_le_bytes());
        writer.bytes(found.variant.as_bytes());
    }
    writer.finish();
}

struct Reader<'a> {
    rest: &'a [u8],
    length: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], BadFrame> {
        let Some((bytes, rest)) = self.rest.split_at_checked(count) else {
            return Err(self.truncated(count));
        };
        self.rest = rest;
        Ok(bytes)
    }

    #[cold]
    fn truncated(&self, count: usize) -> BadFrame {
        let (at, left) = (self.length - self.rest.len(), self.rest.len());
        BadFrame::Malformed(format!(
            "truncated at byte {at}: {count} bytes expected, {left} remain"
        ))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], BadFrame> {
        Ok(self.bytes(N)?.try_into().unwrap_or([0; N]))
    }

    #[inline]
    fn u16(&mut self) -> Result<u16, BadFrame> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    #[inline]
    fn u32(&mut self) -> Result<u32, BadFrame> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn name(&mut self) -> Result<&'a [u8], BadFrame> {
        let length = self.u16()?;
        self.bytes(length.into())
    }

    fn text(&mut self) -> Result<&'a str, BadFrame> {
        std::str::from_utf8(self.name()?)
            .map_err(|error| BadFrame::Malformed(format!("a name is not UTF-8: {error}")))
    }

    /// Reads the context kind, the context and the player's pity counters.
    #[inline]
    fn packed(&mut self) -> Result<Packed<'a>, BadFrame> {
        let (kind, misses) = (self.u16()?, self.u16()?);
        let length = self.u32()?;
        let context = self.bytes(length as usize)?;
        let index = context.get(4..).and_then(|rest| rest.first_chunk::<4>());
        let index = index.map_or(0, |index| u32::from_le_bytes(*index));
        // No version has this many entries, so a saturated index is still reported as unknown.
        let index = u16::try_from(index).unwrap_or(u16::MAX);
        let on = match kind {
            0 => Some(On::Trigger(index)),
            1 => Some(On::Timer(index)),
            2 => None,
            other => {
                return Err(BadFrame::Malformed(format!(
                    "the context kind must be 0, 1 or 2, not {other}"
                )));
            }
        };
        let mut pity = Vec::new();
        for _ in 0..misses {
            let count = self.u32()?;
            pity.push((self.text()?, self.text()?, count.into()));
        }
        Ok(Packed { on, context, pity })
    }
}

/// Appends one frame to the write buffer.
pub struct Writer<'a> {
    outbox: &'a mut Vec<u8>,
    start: usize,
    /// Offset of the result in progress, or of the next result.
    result_at: usize,
    /// Offset of the current result's outcome count.
    outcomes_at: usize,
    /// Offset of the current outcome's drop count.
    drops_at: usize,
}

impl<'a> Writer<'a> {
    pub fn new(outbox: &'a mut Vec<u8>, kind: u32) -> Writer<'a> {
        let start = outbox.len();
        outbox.extend_from_slice(&[0; 4]);
        outbox.extend_from_slice(&kind.to_le_bytes());
        Writer { result_at: outbox.len(), outbox, start, outcomes_at: start, drops_at: start }
    }

    /// Completes the frame by filling in its length.
    pub fn finish(mut self) {
        let length = self.outbox.len() - self.start - HEADER_BYTES;
        self.add_at(self.start, length);
    }

    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.outbox.extend_from_slice(bytes);
    }

    /// Writes the channel's staleness, saturating at `u32::MAX`.
    pub fn staleness(&mut self, staleness_ms: u64) {
        self.bytes(&u32::try_from(staleness_ms).unwrap_or(u32::MAX).to_le_bytes());
        self.result_at = self.outbox.len();
    }

    /// Writes a count-prefixed list of drops.
    pub fn loot(&mut self, drops: &[Drop<'_>]) {
        self.drops_at = self.reserve_count();
        drops.iter().for_each(|drop| self.add_drop(*drop));
    }

    /// Writes a player's nonzero pity counters.
    #[inline]
    pub fn misses(&mut self, misses: &[u32]) {
        let count = self.reserve_count();
        for (slot, misses) in (0_u64..).zip(misses).filter(|(_, misses)| **misses > 0) {
            self.put_le::<8>(slot | u64::from(*misses) << 32);
            self.add_at(count, 1);
        }
    }

    /// Writes the `N` low bytes of `value`, so that several packed numbers need one write.
    #[inline]
    fn put_le<const N: usize>(&mut self, value: impl Into<u128>) {
        self.bytes(&value.into().to_le_bytes()[..N]);
    }

    /// Writes a zero count to be patched later, and returns its offset.
    #[inline]
    fn reserve_count(&mut self) -> usize {
        let at = self.outbox.len();
        self.bytes(&[0; 4]);
        at
    }

    /// Adds to the count or length at offset `at`. The limits of a version keep it within 32 bits.
    #[inline]
    fn add_at(&mut self, at: usize, more: usize) {
        if let Some(count) = self.outbox.get_mut(at..at + 4).and_then(<[u8]>::first_chunk_mut) {
            *count = u32::from_le_bytes(*count).wrapping_add(more as u32).to_le_bytes();
        }
    }

    #[inline]
    fn rule(&mut self, (fragment, rule): (u16, u16)) {
        self.put_le::<4>(u32::from(fragment) | u32::from(rule) << 16);
    }

    /// Begins a result with a length placeholder and its status.
    #[inline]
    fn open(&mut self, status: u16) {
        self.put_le::<6>(u64::from(status) << 32);
    }

    #[inline]
    fn close(&mut self) {
        let end = self.outbox.len();
        self.add_at(self.result_at, end - self.result_at - 4);
        self.result_at = end;
    }

    /// Begins a successful result. Its outcomes and [`Writer::end`] follow, unless [`Writer::fail`] aborts it.
    #[inline(always)]
    pub(super) fn begin(&mut self, decision: &Decision<'_>) {
        self.open(STATUS_OK);
        let fired = self.reserve_count();
        decision.fired().for_each(|rule| self.rule(rule));
        self.add_at(fired, (self.outbox.len() - fired) / 4 - 1);
        self.put_le::<4>(decision.off().len() as u64);
        decision.off().iter().for_each(|rule| self.rule(*rule));
        self.outcomes_at = self.reserve_count();
    }

    #[inline(always)]
    pub(super) fn add_outcome(&mut self, emission: Emission<'_>) {
        let (index, payload) = (emission.place(), emission.payload());
        let index = u64::from(index.0) | u64::from(index.1) << 16 | u64::from(index.2) << 32;
        self.put_le::<10>(u128::from(index) | (payload.len() as u128) << 48);
        payload.iter().for_each(|value| self.bytes(value));
        self.drops_at = self.reserve_count();
        self.add_at(self.outcomes_at, 1);
    }

    #[inline(always)]
    pub(super) fn add_drop(&mut self, Drop { item, count, .. }: Drop<'_>) {
        // Names in a bundle are at most 128 bytes.
        self.put_le::<6>(u64::from(count) | (item.len() as u64) << 32);
        self.bytes(item.as_bytes());
        self.add_at(self.drops_at, 1);
    }

    /// Writes the seed that was drawn for a request without one.
    #[inline]
    pub(super) fn seed(&mut self, drawn: Option<u64>) {
        drawn.into_iter().for_each(|seed| self.put_le::<8>(seed));
    }

    #[inline]
    pub(super) fn end(&mut self, misses: &[u32], drawn_seed: Option<u64>) {
        self.misses(misses);
        self.seed(drawn_seed);
        self.close();
    }

    /// Replaces the partial result with an error.
    pub fn fail(&mut self, problem: &impl Serialize) {
        self.outbox.truncate(self.result_at);
        self.open(STATUS_ERROR);
        self.bytes(&serde_json::to_vec(problem).unwrap_or_default());
        self.close();
    }
}

/// Appends a frame whose body is JSON.
pub fn write_json(outbox: &mut Vec<u8>, kind: u32, body: &impl Serialize) {
    let mut writer = Writer::new(outbox, kind);
    writer.bytes(&serde_json::to_vec(body).unwrap_or_default());
    writer.finish();
}

/// Appends a piece of a part.
pub fn write_piece(outbox: &mut Vec<u8>, digest: Digest, part: &[u8], piece: Range<usize>) {
    let mut writer = Writer::new(outbox, PIECE);
    writer.bytes(digest.as_bytes());
    // A version has at most 64 MiB.
    writer.bytes(&(part.len() as u32).to_le_bytes());
    writer.bytes(&(piece.start as u32).to_le_bytes());
    writer.bytes(&part[piece]);
    writer.finish();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_replaces_partially_written_result() {
        let error = serde_json::json!({"code": "loot"});
        let encode = |is_partial: bool| {
            let mut outbox = Vec::new();
            let mut writer = Writer::new(&mut outbox, RESULTS);
            writer.staleness(9);
            for _ in 0..2 {
                if is_partial {
                    writer.open(STATUS_OK);
                    writer.loot(&[Drop { table: 0, entry: 1, item: "gold", count: 5 }]);
                }
                writer.fail(&error);
                writer.open(STATUS_OK);
                writer.end(&[], None);
            }
            writer.finish();
            outbox
        };
        assert_eq!(encode(true), encode(false));
        let problem = serde_json::to_vec(&error).unwrap();
        let length = u32::try_from(2 + problem.len()).unwrap().to_le_bytes();
        let both = [&length[..], &[1, 0], &problem, &[6, 0, 0, 0], &[0; 6]].concat();
        assert_eq!(encode(true)[HEADER_BYTES..], [&[9, 0, 0, 0][..], &both, &both].concat());
    }
}
