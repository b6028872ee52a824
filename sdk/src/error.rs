//! Errors from reading and evaluating rules.

use std::io;
use std::path::PathBuf;

use cairn_bundle::bundle_error::BundleError;
use cairn_bundle::image::ImageError;
use cairn_bundle::inputs::Input;
use cairn_bundle::loot::LootError;
use cairn_bundle::pity::PityError;
use cairn_bundle::value::ValueError;
use cairn_merkle::Digest;

/// A read or an evaluation failed. Whatever version was pinned before stays pinned and usable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file of the agent's state cannot be read.
    #[error("cannot read {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Nothing is live on the channel here: the agent has not activated any version yet.
    #[error(
        "channel `{channel}` has no live version in {state}; is the agent running with this state directory, and does `cairn status` list that channel?"
    )]
    NotLive {
        /// The channel.
        channel: String,
        /// The state directory.
        state: PathBuf,
    },
    /// A file or directory is owned by another user.
    #[error(
        "{path} belongs to user {owner}, expected user {expected} or root; refusing to trust it"
    )]
    Owner {
        /// The file or directory.
        path: PathBuf,
        /// The owner's user id.
        owner: u32,
        /// The expected owner.
        expected: u32,
    },
    /// A file or directory is writable by other users.
    #[error("{path} has mode {mode:o} and others may write to it; set it to {wanted:o}")]
    Mode {
        /// The file or directory.
        path: PathBuf,
        /// The actual mode.
        mode: u32,
        /// The required mode.
        wanted: u32,
    },
    /// The live record cannot be decoded.
    #[error("{path} is malformed: {reason}")]
    Live {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The generation file is not eight bytes.
    #[error("{path} is {actual_bytes} bytes, must be 8")]
    Generation {
        /// The file.
        path: PathBuf,
        /// The file's length.
        actual_bytes: u64,
    },
    /// A bundle file is invalid.
    #[error("cannot use the bundle {path}")]
    Bundle {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: Box<BundleError>,
    },
    /// A bundle file holds another rule set than the game uses.
    #[error("{path} holds the rule set `{actual}`, expected `{expected}`")]
    WrongRuleset {
        /// The file.
        path: PathBuf,
        /// The rule set that the game opened.
        expected: String,
        /// The rule set in the file.
        actual: String,
    },
    /// A thread cannot be spawned.
    #[error("cannot start the thread that follows the agent")]
    Thread {
        /// The underlying error.
        source: io::Error,
    },
    /// The image is not usable.
    #[error("the image is not usable")]
    Image {
        /// The underlying error.
        source: Box<ImageError>,
    },
    /// The image is not the one that the live record names.
    #[error("image holds bundle {actual}, the channel runs {expected}")]
    WrongImage {
        /// The digest in the record.
        expected: Digest,
        /// The digest of the image.
        actual: Digest,
    },
    /// No code is loaded for a fragment.
    #[error(
        "no code is loaded for fragment `{fragment}` ({digest}); `Code::open` loads all of a version"
    )]
    NoCode {
        /// The fragment.
        fragment: String,
        /// The fragment's digest.
        digest: Digest,
    },
    /// Machine code that is damaged or was made for another fragment.
    #[error(
        "machine code for {digest} is refused: {reason}; delete the cache and restart the agent"
    )]
    BadCode {
        /// The fragment's digest.
        digest: Digest,
        /// The reason.
        reason: String,
    },
    /// A fragment's WebAssembly is not valid compiler output; the interpreter did not load it.
    #[error("fragment {digest} is refused: {reason}")]
    Refused {
        /// The fragment's digest.
        digest: Digest,
        /// The reason.
        reason: String,
    },
    /// The sandbox cannot be set up.
    #[error("the sandbox refused {what}: {reason}")]
    Sandbox {
        /// The operation that failed.
        what: String,
        /// The engine's error message.
        reason: String,
    },
    /// A fragment trapped or exceeded its budget, which indicates a faulty bundle.
    #[error("fragment `{fragment}` failed: {reason}")]
    Trap {
        /// The fragment.
        fragment: String,
        /// The engine's error message.
        reason: String,
    },
    /// A slot's value is outside its declared range.
    #[error("`{name}` is {value}, allowed are {min} to {max}")]
    OutOfRange {
        /// The slot.
        name: String,
        /// The raw value given.
        value: i64,
        /// The minimum allowed value.
        min: i64,
        /// The maximum allowed value.
        max: i64,
    },
    /// A page's length differs from the version's number of parameters.
    #[error("{actual} values for {expected} parameters of {ruleset} {version}")]
    Page {
        /// The number of values supplied.
        actual: usize,
        /// The number of parameters.
        expected: usize,
        /// The rule set.
        ruleset: String,
        /// The version.
        version: String,
    },
    /// A string is not a valid value for its slot.
    #[error("`{name}`: {reason}")]
    Value {
        /// The slot.
        name: String,
        /// The reason.
        reason: Box<ValueError>,
    },
    /// C# or Java passed a whole number for a decimal field.
    #[doc(hidden)]
    #[error(
        "`{name}` is a decimal, so {value} could mean millionths: pass the number itself to `SetDecimal` (in Java, `setDecimal`)"
    )]
    Decimal {
        /// The field.
        name: String,
        /// The number.
        value: i64,
    },
    /// Fields of the trigger were not set.
    #[error("field `{name}` of `{on}` is not set ({missing} missing)")]
    Unset {
        /// The first unset field.
        name: String,
        /// The trigger.
        on: String,
        /// The number of unset fields.
        missing: usize,
    },
    /// A rule or a loot table needs an input that the game has left out.
    #[error(
        "{needed_by} needs {}`{name}`: {remedy}",
        if matches!(.input, Input::Counter(_)) { "the counter " } else { "" }
    )]
    Omitted {
        /// The first such input.
        input: Input,
        /// `player`, `pity`, `context`, or the name of a counter.
        name: String,
        /// The rule or the table.
        needed_by: String,
        /// The change that the game needs.
        remedy: String,
    },
    /// A name or index does not exist in this version.
    #[error("no {what} `{name}` in {ruleset} {version}")]
    Unknown {
        /// The kind of item.
        what: &'static str,
        /// The item's name or index.
        name: String,
        /// The rule set.
        ruleset: String,
        /// The version.
        version: String,
    },
    /// A context and an evaluator belong to different versions.
    #[error("context was made for bundle {context}, the evaluator runs {evaluator}")]
    OtherVersion {
        /// The context's version.
        context: Digest,
        /// The evaluator's version.
        evaluator: Digest,
    },
    /// A player's pity counters belong to a different version; see [`crate::Pity::carry`].
    #[error("the pity counters belong to bundle {pity}, the version is {version}")]
    OtherPity {
        /// The version of the counters.
        pity: Digest,
        /// The version in use.
        version: Digest,
    },
    /// A player's pity counters cannot be restored.
    #[error(transparent)]
    Pity(#[from] PityError),
    /// Raw context bytes have the wrong length or layout version.
    #[error(
        "context is {actual_bytes} bytes, fragment `{fragment}` reads {needed_bytes} of layout {abi}"
    )]
    RawContext {
        /// The fragment.
        fragment: String,
        /// Bytes given.
        actual_bytes: usize,
        /// Bytes needed.
        needed_bytes: usize,
        /// The layout version.
        abi: u32,
    },
    /// Generated code does not match the fields of a trigger.
    #[error(
        "`{on}` of {ruleset} {version} has different fields from the generated code; run `cairn codegen` again"
    )]
    Shape {
        /// The trigger.
        on: String,
        /// The rule set.
        ruleset: String,
        /// The version.
        version: String,
    },
    /// A loot roll cannot be finished.
    #[error(transparent)]
    Loot(#[from] LootError),
    /// Exported counter bytes are invalid.
    #[error("exported counter is malformed: {reason}")]
    Counter {
        /// The reason.
        reason: &'static str,
    },
    /// Generated code would misread a value of this version.
    #[error(
        "{what} of {ruleset} {version} differs from the generated code; run `cairn codegen` again"
    )]
    Layout {
        /// The outcome value, enum or parameter.
        what: String,
        /// The rule set.
        ruleset: String,
        /// The version.
        version: String,
    },
    /// The process was forked while another thread was stalled inside the SDK, which is now unusable in it.
    #[error("the process was forked while a thread was stalled in the SDK; restart the process")]
    Forked,
}
