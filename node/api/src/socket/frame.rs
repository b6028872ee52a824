//! Encodes and decodes the frames of the socket protocol, which `docs/socket.md` specifies.

use bytes::{Buf as _, Bytes, BytesMut};
use cairn_bundle::ir::On;
use cairn_bundle::layout::context_bytes;
use cairn_bundle::loot::Drop;
use cairn_runtime::live::{EvalError, Packed, ResultSink};
use cairn_sdk::report::{Activity, Read};
use cairn_sdk::{Decision, Emission};
use cairn_types::body::BODY_BYTES_MAX;
use cairn_types::evaluate::REQUESTS_COUNT_MAX;
use cairn_types::problem::Problem;

use super::problem_of;

/// The protocol's name and version, as a client asks for it in `Upgrade`.
pub const PROTOCOL: &str = "cairn/1";

/// Length of the body (`u32`), kind (`u32`).
const HEAD_BYTES: usize = 8;
/// An evaluation whose context has no slot.
const PACKED_BYTES_MIN: usize = 8 + context_bytes(0);

/// Asks for a batch of evaluations.
const EVALUATE: u32 = 1;
/// Asks for a roll on a loot table.
const ROLL: u32 = 2;
/// Reports evaluations that the client could not encode. It has no response.
const FAILED: u32 = 3;
/// Reports the game's activity and its reads. It has no response.
const PROGRESS: u32 = 4;
/// Tells the version that everything after it is of.
pub const VERSION: u32 = 16;
/// Answers `EVALUATE`.
pub const ANSWERS: u32 = 17;
/// Answers `ROLL`.
pub const ROLLED: u32 = 18;
/// Answers a frame that cannot be read.
pub const REFUSED: u32 = 19;
/// Carries a piece of a file or a table of the next version.
pub const PIECE: u32 = 20;

/// How an answer begins that says what the rules decided.
const DECIDED: u16 = 0;
/// How one begins that is a problem.
const NOT_DECIDED: u16 = 1;

/// What a client sent.
#[derive(Debug)]
pub enum Asked<'a> {
    /// To be evaluated one after the other.
    Evaluate(Vec<Packed<'a>>),
    /// A table, how often, and for whom.
    Roll(&'a str, u32, Packed<'a>),
    /// A trigger, how many of its evaluations failed in the client, and why.
    Failed(&'a str, u32, String),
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
    },
}

/// Takes the first frame out of what arrived: its kind and its body; `None` when it is not whole yet.
///
/// # Errors
/// 413 when it announces more than a request may have. Nothing after it can be read.
pub fn cut(inbox: &mut BytesMut) -> Result<Option<(u32, Bytes)>, Problem> {
    let Some((length, rest)) = inbox.split_first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_le_bytes(*length);
    if length as usize > BODY_BYTES_MAX {
        return Err(Problem::too_large("the frame", Some(length.into()), BODY_BYTES_MAX as u64));
    }
    let kind = rest.first_chunk::<4>().map_or(0, |kind| u32::from_le_bytes(*kind));
    let whole = HEAD_BYTES + length as usize;
    if inbox.len() < whole {
        // Room for all of it at once, and for the head of the next one.
        inbox.reserve(whole + HEAD_BYTES - inbox.len());
        return Ok(None);
    }
    let mut frame = inbox.split_to(whole).freeze();
    frame.advance(HEAD_BYTES);
    Ok(Some((kind, frame)))
}

/// Reads a frame's body.
///
/// # Errors
/// 400 says where it ends too early or what is unknown, 413 that it asks for too much.
pub fn read(kind: u32, body: &[u8]) -> Result<Asked<'_>, Problem> {
    let mut body = Reader { rest: body, length: body.len() };
    match kind {
        EVALUATE => {
            let mut all =
                Vec::with_capacity((body.length / PACKED_BYTES_MIN).min(REQUESTS_COUNT_MAX));
            while !body.rest.is_empty() {
                if all.len() == REQUESTS_COUNT_MAX {
                    let title = "the batch has too many evaluations";
                    let status = axum::http::StatusCode::PAYLOAD_TOO_LARGE;
                    let problem = Problem::of(status, "too-many", title);
                    let detail = format!("the limit is {REQUESTS_COUNT_MAX}");
                    return Err(problem.detail(detail).hint("split the batch"));
                }
                all.push(body.packed()?);
            }
            Ok(Asked::Evaluate(all))
        }
        ROLL => {
            let (count, table) = (body.u32()?, body.text()?);
            let one = body.packed()?;
            match body.rest.len() {
                0 => Ok(Asked::Roll(table, count, one)),
                more => Err(malformed(format!("{more} trailing bytes after the roll request"))),
            }
        }
        FAILED => {
            let count = body.u32()?.min(REQUESTS_COUNT_MAX as u32);
            let (trigger, message) = (body.name()?, body.name()?);
            // A refusal would be taken for the response to the next request.
            let trigger = std::str::from_utf8(trigger).unwrap_or_default();
            Ok(Asked::Failed(trigger, count, String::from_utf8_lossy(message).into_owned()))
        }
        PROGRESS => {
            let activity = Activity::from_code(body.u32()?);
            let mut reads = [[0; 2]; Read::ALL.len()];
            for count in reads.as_flattened_mut() {
                *count = body.u32()?;
            }
            let version = body.text()?;
            let message = String::from_utf8_lossy(body.name()?).into_owned();
            Ok(Asked::Progress { activity, reads, version, message })
        }
        _ => Err(Problem::bad("unknown-kind", "unknown frame kind", kind.to_string())
            .hint("docs/socket.md lists the frame kinds")),
    }
}

fn malformed(detail: String) -> Problem {
    Problem::bad("bad-frame", "malformed frame", detail)
        .hint("docs/socket.md specifies the frame formats")
}

struct Reader<'a> {
    rest: &'a [u8],
    length: usize,
}

impl<'a> Reader<'a> {
    #[inline]
    fn bytes(&mut self, count: usize) -> Result<&'a [u8], Problem> {
        let Some((bytes, rest)) = self.rest.split_at_checked(count) else {
            return Err(self.short_of(count));
        };
        self.rest = rest;
        Ok(bytes)
    }

    #[cold]
    fn short_of(&self, count: usize) -> Problem {
        let (at, left) = (self.length - self.rest.len(), self.rest.len());
        malformed(format!("truncated at byte {at}: {count} bytes expected, {left} remain"))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Problem> {
        Ok(self.bytes(N)?.try_into().unwrap_or([0; N]))
    }

    #[inline]
    fn u16(&mut self) -> Result<u16, Problem> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    #[inline]
    fn u32(&mut self) -> Result<u32, Problem> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn name(&mut self) -> Result<&'a [u8], Problem> {
        let length = self.u16()?;
        self.bytes(length.into())
    }

    fn text(&mut self) -> Result<&'a str, Problem> {
        std::str::from_utf8(self.name()?)
            .map_err(|error| malformed(format!("a name is not UTF-8: {error}")))
    }

    /// What a context is for, then the context, then the player's misses.
    #[inline]
    fn packed(&mut self) -> Result<Packed<'a>, Problem> {
        let (about, misses) = (self.u16()?, self.u16()?);
        let length = self.u32()?;
        let context = self.bytes(length as usize)?;
        let index = context.get(4..).and_then(|rest| rest.first_chunk::<4>());
        let index = index.map_or(0, |index| u32::from_le_bytes(*index));
        // No version has so many: one that does not fit is as unknown as the last.
        let index = u16::try_from(index).unwrap_or(u16::MAX);
        let on = match about {
            0 => Some(On::Trigger(index)),
            1 => Some(On::Timer(index)),
            2 => None,
            other => {
                return Err(malformed(format!("the context kind must be 0, 1 or 2, not {other}")));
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

/// A frame being written behind others.
pub struct Writer<'a> {
    outbox: &'a mut Vec<u8>,
    start: usize,
    /// Where the answer begins that is not whole yet, or the next one.
    answer: usize,
    /// Where the outcomes of that answer are counted.
    outcomes: usize,
    /// Where the things are counted that fall for the last of them.
    drops: usize,
}

impl<'a> Writer<'a> {
    /// Begins a frame.
    pub fn new(outbox: &'a mut Vec<u8>, kind: u32) -> Writer<'a> {
        let start = outbox.len();
        outbox.extend_from_slice(&[0; 4]);
        outbox.extend_from_slice(&kind.to_le_bytes());
        Writer { answer: outbox.len(), outbox, start, outcomes: start, drops: start }
    }

    /// Ends it: its length is known now.
    pub fn finish(mut self) {
        let length = self.outbox.len() - self.start - HEAD_BYTES;
        self.add(self.start, length);
    }

    /// Bytes as they are.
    #[inline]
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.outbox.extend_from_slice(bytes);
    }

    /// How old the newest word about the channel is. The largest number stands for more.
    pub fn staleness(&mut self, staleness_ms: u64) {
        self.bytes(&u32::try_from(staleness_ms).unwrap_or(u32::MAX).to_le_bytes());
        self.answer = self.outbox.len();
    }

    /// What fell.
    pub fn loot(&mut self, drops: &[Drop<'_>]) {
        self.drops = self.count();
        drops.iter().for_each(|drop| self.dropped(*drop));
    }

    /// A player's misses, but for those that are 0.
    #[inline]
    pub fn misses(&mut self, misses: &[u32]) {
        let count = self.count();
        for (slot, misses) in (0_u64..).zip(misses).filter(|(_, misses)| **misses > 0) {
            self.lowest::<8>(slot | u64::from(*misses) << 32);
            self.add(count, 1);
        }
    }

    /// Several numbers in one write: the `N` lowest bytes of `value`.
    #[inline]
    fn lowest<const N: usize>(&mut self, value: impl Into<u128>) {
        self.bytes(&value.into().to_le_bytes()[..N]);
    }

    /// Writes a count of 0, and says where.
    #[inline]
    fn count(&mut self) -> usize {
        let at = self.outbox.len();
        self.bytes(&[0; 4]);
        at
    }

    /// Raises a count or a length. Nothing that a version can hold or roll needs more than 32 bits.
    #[inline]
    fn add(&mut self, at: usize, more: usize) {
        if let Some(count) = self.outbox.get_mut(at..at + 4).and_then(<[u8]>::first_chunk_mut) {
            *count = u32::from_le_bytes(*count).wrapping_add(more as u32).to_le_bytes();
        }
    }

    #[inline]
    fn rule(&mut self, (fragment, rule): (u16, u16)) {
        self.lowest::<4>(u32::from(fragment) | u32::from(rule) << 16);
    }

    /// Begins an answer: room for its length, and whether it is decided.
    #[inline]
    fn open(&mut self, status: u16) {
        self.lowest::<6>(u64::from(status) << 32);
    }

    #[inline]
    fn close(&mut self) {
        let end = self.outbox.len();
        self.add(self.answer, end - self.answer - 4);
        self.answer = end;
    }
}

impl ResultSink for Writer<'_> {
    #[inline(always)]
    fn begin(&mut self, decision: &Decision<'_>) {
        self.open(DECIDED);
        let fired = self.count();
        decision.fired().for_each(|rule| self.rule(rule));
        self.add(fired, (self.outbox.len() - fired) / 4 - 1);
        self.lowest::<4>(decision.off().len() as u64);
        decision.off().iter().for_each(|rule| self.rule(*rule));
        self.outcomes = self.count();
    }

    #[inline(always)]
    fn emitted(&mut self, emission: Emission<'_>) {
        let (place, payload) = (emission.place(), emission.payload());
        let place = u64::from(place.0) | u64::from(place.1) << 16 | u64::from(place.2) << 32;
        self.lowest::<10>(u128::from(place) | (payload.len() as u128) << 48);
        payload.iter().for_each(|value| self.bytes(value));
        self.drops = self.count();
        self.add(self.outcomes, 1);
    }

    #[inline(always)]
    fn dropped(&mut self, Drop { item, count, .. }: Drop<'_>) {
        // A bundle's names have 128 bytes at most.
        self.lowest::<6>(u64::from(count) | (item.len() as u64) << 32);
        self.bytes(item.as_bytes());
        self.add(self.drops, 1);
    }

    #[inline]
    fn end(&mut self, misses: &[u32]) {
        self.misses(misses);
        self.close();
    }

    fn fail(&mut self, why: &EvalError) {
        self.outbox.truncate(self.answer);
        self.open(NOT_DECIDED);
        self.bytes(&serde_json::to_vec(&problem_of(why)).unwrap_or_default());
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_takes_the_place_of_what_was_told_of_its_answer() {
        let why = EvalError::from_pity(&cairn_sdk::PityError::NoTable { table: "boss".into() });
        let written = |is_begun: bool| {
            let mut outbox = Vec::new();
            let mut writer = Writer::new(&mut outbox, ANSWERS);
            writer.staleness(9);
            for _ in 0..2 {
                if is_begun {
                    writer.open(DECIDED);
                    writer.loot(&[Drop { table: 0, entry: 1, item: "gold", count: 5 }]);
                }
                writer.fail(&why);
                writer.open(DECIDED);
                writer.end(&[]);
            }
            writer.finish();
            outbox
        };
        assert_eq!(written(true), written(false));
        let problem = serde_json::to_vec(&problem_of(&why)).unwrap();
        let length = u32::try_from(2 + problem.len()).unwrap().to_le_bytes();
        let both = [&length[..], &[1, 0], &problem, &[6, 0, 0, 0], &[0; 6]].concat();
        assert_eq!(written(true)[HEAD_BYTES..], [&[9, 0, 0, 0][..], &both, &both].concat());
    }
}
