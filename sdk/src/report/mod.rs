//! The reports that a game sends to its agent: what it evaluated, what failed, and a sample of its inputs.
//!
//! This module is public only for the agent, and its Rust API can change in any release. The bytes cannot: an
//! agent reads the reports of every earlier SDK.
//!
//! A reader's thread writes frames to the Unix socket at [`socket_path`], and the agent never writes back. A
//! frame is its length (`u32`, little-endian), [`FORMAT`], and a [`Report`] in postcard. Later releases may
//! append fields, add kinds of counts, and send other formats, all of which an agent skips. Reports name
//! everything, so the agent does not need the version that a game runs.

mod loaded;
mod requests;

use std::io;
use std::path::{Path, PathBuf};

use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};

pub use self::loaded::Loaded;
pub use self::requests::RequestCounters;

/// The first byte of a frame's body.
pub const FORMAT: u8 = 1;
/// Maximum size of a frame's body. An agent closes a connection that announces more.
pub const BODY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of an encoded [`Input`]. Larger inputs are not sampled.
pub const INPUT_BYTES_MAX: usize = 16 << 10;
/// Maximum length of an alarm's reason or an error's message, in characters.
pub const TEXT_CHARS_MAX: usize = 160;
/// Maximum number of pinned versions in a report. The least recently pinned ones are omitted.
pub const PINS_MAX: usize = 8;

/// One frame.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The sender.
    pub game: Game,
    /// The version for which the game has signalled a failure, and the reason. Every report repeats it.
    pub alarm: Option<(Digest, String)>,
    /// The counts and samples since the previous report.
    pub batch: Batch,
}

/// One reader in a game's process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Game {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// A random id for the reader.
    pub reader: u64,
    /// A random id for the process. PIDs are not unique across containers.
    pub process: u64,
    /// `CAIRN_PROGRAM`, or the file name of the executable.
    pub program: String,
    /// The SDK and its release, such as `rust 0.5.0`.
    pub sdk: String,
    /// The version that the last tick returned.
    pub version: String,
    /// The digest of `version`.
    pub digest: Digest,
}

/// Evaluations on one version. A game may still use a version that it pinned earlier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The version.
    pub digest: Digest,
    /// The nonzero counter increments.
    pub counts: Vec<Count>,
    /// The message of one of the errors.
    pub error: Option<String>,
    /// Sampled inputs, each an encoded [`Input`].
    pub inputs: Vec<Vec<u8>>,
}

/// The increment of one counter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// One of the constants of this type.
    pub kind: u8,
    /// The counted item; its meaning depends on `kind`.
    pub name: String,
    /// The number of occurrences.
    pub count: u32,
}

impl Count {
    /// Successful evaluations of a trigger, or of `timer.NAME`.
    pub const EVALUATIONS: u8 = 0;
    /// Errors of a trigger. The name is empty if the trigger itself is unknown.
    pub const ERRORS: u8 = 1;
    /// Evaluations in which a rule fired.
    pub const FIRES: u8 = 2;
    /// Drops of `TABLE/ITEM`, whatever their quantity.
    pub const DROPS: u8 = 3;
    /// Successful reads, by [`Read::name`].
    pub const READS: u8 = 4;
    /// Failed reads, by [`Read::name`].
    pub const READ_ERRORS: u8 = 5;
    /// The reader's [`Activity`], in place of a count. SDKs before 0.6 send none.
    pub const ACTIVITY: u8 = 6;
    /// A pinned version, as `DIGEST VERSION`. Each frame with an activity lists the reader's current pins.
    pub const PIN: u8 = 7;
    /// [`Loaded::version`] and [`Loaded::kills`], with a space between. A frame with it states all of [`Loaded`].
    pub const LOADED: u8 = 8;
    /// [`Loaded::scope`], in the format of `live/scope`.
    pub const SCOPE: u8 = 9;
    /// [`Loaded::fault`].
    pub const FAULT: u8 = 10;
    /// One of a service's [`RequestCounters`], by its name.
    pub const REQUESTS: u8 = 11;
    /// A [use](cairn_bundle::inputs::calls) of the version. A read is repeated for as long as the game has the version.
    pub const USE: u8 = 12;
    /// See [`Report::is_stalled`].
    pub const STALLED: u8 = 13;

    pub(crate) fn pin(digest: Digest, version: &str) -> Count {
        Count { kind: Count::PIN, name: format!("{digest} {version:.64}"), count: 1 }
    }
}

/// The state of a reader's game. The socket protocol uses the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// The game has made no progress since the previous report.
    Quiet = 0,
    /// The game has made progress.
    Active = 1,
    /// The game has declared that it is idle on purpose.
    Idle = 2,
    /// The game has closed the reader cleanly.
    Closed = 3,
    /// The process exits with 0, and has not closed the reader.
    Exited = 4,
    /// The process exits with an error status that does not stand for SIGINT or SIGTERM.
    Failed = 5,
    /// The reader was dropped, and the process lives on. Its exit status may follow on another connection.
    Released = 6,
}

impl Activity {
    /// `None` for a number of a later release.
    #[must_use]
    pub fn from_code(code: u32) -> Option<Activity> {
        use Activity::{Active, Closed, Exited, Failed, Idle, Quiet, Released};
        let all = [Quiet, Active, Idle, Closed, Exited, Failed, Released];
        all.into_iter().find(|activity| *activity as u32 == code)
    }
}

/// A kind of lookup by name. Each has its own error rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// A parameter of any type.
    Param,
    /// A data table or one of its columns.
    Table,
    /// A plain file.
    File,
}

impl Read {
    /// Every kind, in the order of the socket protocol.
    pub const ALL: [Read; 3] = [Read::Param, Read::Table, Read::File];

    /// The name used in a [`Count`]. It cannot collide with a trigger name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Read::Param => "parameter reads",
            Read::Table => "table reads",
            Read::File => "file reads",
        }
    }
}

/// The input of one evaluation, keyed by name so that it can be replayed on any version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    /// The trigger, or `timer.NAME`.
    pub trigger: String,
    /// The trigger's fields.
    pub fields: Vec<(String, Field)>,
    /// The seed of all draws.
    pub seed: u64,
    /// The player.
    pub player: u64,
    /// Milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// The zone, or empty.
    pub zone: String,
    /// The shard, or empty.
    pub shard: String,
    /// The counters that are not 0.
    pub counters: Vec<(String, u64)>,
    /// The timers that the game set itself.
    pub timers: Vec<(String, bool)>,
}

/// A field's value, as a JSON request would have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Field {
    /// A boolean.
    Bool(bool),
    /// The exact text of a number.
    Number(String),
    /// A duration, an enum value or a symbol.
    Text(String),
}

impl Game {
    /// Encodes a frame that states only an activity, without allocating. `None` if `buffer` is too small.
    pub fn activity_frame<'a>(&self, activity: Activity, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let counts: &[_] = &[(Count::ACTIVITY, "", activity as u32)];
        let inputs: &[()] = &[];
        let batch = (Digest::default(), counts, None::<()>, inputs);
        let (head, body) = buffer.split_first_chunk_mut()?;
        let length = postcard::to_slice(&(FORMAT, self, None::<()>, batch), body).ok()?.len();
        *head = (length as u32).to_le_bytes();
        Some(&buffer[..4 + length])
    }
}

impl Report {
    /// The reader's activity, if this frame states it.
    #[must_use]
    pub fn activity(&self) -> Option<Activity> {
        let stated = self.batch.counts.iter().rfind(|one| one.kind == Count::ACTIVITY)?;
        Activity::from_code(stated.count)
    }

    /// Whether a loaded version waits for a service that has only streams open, and does not update. Each frame
    /// with an activity states it.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.batch.counts.iter().any(|one| one.kind == Count::STALLED)
    }

    /// The requests since the previous report.
    #[must_use]
    pub fn requests(&self) -> RequestCounters {
        RequestCounters::of(&self.batch.counts)
    }

    /// Whether the game has evaluated a rule or rolled loot since its previous report.
    #[must_use]
    pub fn has_evaluations(&self) -> bool {
        self.batch
            .counts
            .iter()
            .any(|count| matches!(count.kind, Count::EVALUATIONS | Count::DROPS))
    }

    /// The digests and names of the pinned versions, if this frame states an activity.
    pub fn pins(&self) -> impl Iterator<Item = (Digest, &str)> {
        let pins = self.batch.counts.iter().filter(|one| one.kind == Count::PIN);
        pins.take(PINS_MAX).filter_map(|pin| {
            let (digest, version) = pin.name.split_once(' ')?;
            Some((digest.parse().ok()?, version))
        })
    }

    /// Appends the whole frame.
    pub fn write(&self, out: &mut Vec<u8>) {
        // Plain data in a growing vector cannot fail to serialise.
        let body = postcard::serialize_with_flavor(self, vec![FORMAT]).unwrap_or_default();
        out.extend((body.len() as u32).to_le_bytes());
        out.extend(body);
    }

    /// Decodes a frame's body; `None` for a later format.
    ///
    /// # Errors
    /// If the body is malformed.
    pub fn decode(body: &[u8]) -> io::Result<Option<Report>> {
        let Some((&FORMAT, rest)) = body.split_first() else { return Ok(None) };
        let (report, _later) = decode::take_from_bytes(rest).map_err(io::Error::other)?;
        Ok(Some(report))
    }
}

impl Input {
    /// The trigger of an encoded input, without decoding the rest.
    #[must_use]
    pub fn trigger_of(bytes: &[u8]) -> Option<&str> {
        decode::take_from_bytes(bytes).ok().map(|(trigger, _rest)| trigger)
    }

    /// The bytes for [`Batch::inputs`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).unwrap_or_default()
    }

    /// `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Input> {
        decode::take_from_bytes(bytes).ok().map(|(input, _later)| input)
    }
}

/// `DIR/live/reports`, in a state directory or a games directory.
#[must_use]
pub fn socket_path(dir: &Path) -> PathBuf {
    dir.join("live").join("reports")
}

/// Calls `open` with an address for [`socket_path`]. Socket addresses are limited to about 100 bytes, so on
/// Linux a longer path is reached through a descriptor of its directory.
///
/// # Errors
/// If `open` fails or the directory cannot be opened.
pub fn with_address<T>(dir: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = socket_path(dir);
    #[cfg(target_os = "linux")]
    if path.as_os_str().len() >= 100 {
        let folder = std::fs::File::open(dir)?;
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(&folder);
        return open(&socket_path(Path::new(&format!("/proc/self/fd/{descriptor}"))));
    }
    open(&path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by release 0.5.0.
    const GOLDEN: &[u8] = include_bytes!("format-1.bin");

    fn input() -> Input {
        let fields = [
            ("first", Field::Bool(true)),
            ("level", Field::Number("50".into())),
            ("zone", Field::Text("crypt".into())),
        ];
        Input {
            trigger: "kill".into(),
            fields: fields.map(|(name, value)| (name.to_owned(), value)).into(),
            seed: 7,
            player: 1,
            now_ms: 3,
            zone: "eu".into(),
            shard: String::new(),
            counters: vec![("kills".into(), 2)],
            timers: vec![("night".into(), true)],
        }
    }

    #[test]
    fn pin_encoding_is_stable_and_bounded() {
        let golden = Count { kind: 7, name: format!("{} 1.0.0", "09".repeat(32)), count: 1 };
        assert_eq!(Count::pin(Digest([9; 32]), "1.0.0"), golden);
        let batch = Batch { counts: vec![golden; 100], ..Batch::default() };
        let report = Report { batch, ..Report::default() };
        assert!(report.pins().eq([(Digest([9; 32]), "1.0.0"); PINS_MAX]));
    }

    #[test]
    fn activity_and_read_codes_are_stable() {
        use Activity::{Active, Closed, Exited, Failed, Idle, Quiet, Released};
        assert_eq!([Count::READS, Count::READ_ERRORS, Count::ACTIVITY], [4, 5, 6]);
        let known = [Quiet, Active, Idle, Closed, Exited, Failed, Released].map(Some);
        assert_eq!([0, 1, 2, 3, 4, 5, 6].map(Activity::from_code), known);
        assert_eq!(Activity::from_code(7), None);
        assert_eq!(Read::ALL.map(Read::name), ["parameter reads", "table reads", "file reads"]);
        assert_eq!(Report::decode(&GOLDEN[4..]).unwrap().unwrap().activity(), None);
    }

    #[test]
    fn request_and_stall_codes_are_stable() {
        assert_eq!([Count::REQUESTS, Count::STALLED], [11, 13]);
    }

    #[test]
    fn format_matches_golden_file_and_later_additions_are_skipped() {
        let digest = Digest([9; 32]);
        let report = Report {
            game: Game {
                channel: "hunt/prod".into(),
                reader: 1,
                process: 2,
                program: "game".into(),
                sdk: "rust 0.5.0".into(),
                version: "1.0.0".into(),
                digest,
            },
            alarm: Some((digest, "players leave".into())),
            batch: Batch {
                digest,
                counts: vec![Count { kind: Count::DROPS, name: "chest/crown".into(), count: 5 }],
                error: Some("why".into()),
                inputs: vec![input().encode()],
            },
        };
        let mut frame = Vec::new();
        report.write(&mut frame);
        assert_eq!(frame, GOLDEN);
        let later = [&GOLDEN[4..], b"later"].concat();
        assert_eq!(Input::decode(&report.batch.inputs[0]), Some(input()));
        assert_eq!(Report::decode(&later).unwrap(), Some(report));
        assert_eq!(Report::decode(&[FORMAT + 1, 0]).unwrap(), None);
        assert!(Report::decode(&GOLDEN[4..60]).is_err());
    }
}
