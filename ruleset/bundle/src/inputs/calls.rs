//! The text in which games report a *use* of a version: a name that they read, or a call with its inputs.
//!
//! A use is words with tabs between them. The first is its subject:
//!
//! | subject | use |
//! |---|---|
//! | `param.NAME`, `table.NAME`, `table.NAME.COLUMN` | a read by name |
//! | `trigger.NAME` | an evaluation |
//! | `rule.NAME` | an evaluation of only this rule |
//! | `roll.NAME` | a direct roll of a loot table |
//!
//! A call lists the inputs that it *supplies*, so that it also describes the counters of later versions.

use std::collections::BTreeSet;

use super::{Input, InputSet};
use crate::image::Image;

/// The word of a call whose context does not state what it omits.
pub const UNSTATED: &str = "unstated";
/// The word of a call that supplies a counter which its version lacks.
pub const LATER_COUNTERS: &str = "later";
/// The word of a call that an agent has evaluated for its client.
pub const SERVED: &str = "served";
/// The prefix of the word that names the trigger of a direct roll.
pub const ON: &str = "on.";
/// The prefix of a counter's word.
pub const COUNTER: &str = "counter.";
/// The separator of the words.
pub const SEPARATOR: &str = "\t";

/// Returns the first word of a use.
#[must_use]
pub fn subject(text: &str) -> &str {
    text.split(SEPARATOR).next().unwrap_or_default()
}

/// Returns whether a use is an evaluation or a roll, and not a read.
#[must_use]
pub fn is_call(text: &str) -> bool {
    matches!(text.split_once('.'), Some(("trigger" | "rule" | "roll", _)))
}

/// Returns the words after the subject.
#[must_use]
pub fn words(text: &str) -> BTreeSet<&str> {
    text.split(SEPARATOR).skip(1).collect()
}

/// Returns the words for those of `inputs` that have no default.
pub fn words_of<B: AsRef<[u8]>>(
    inputs: InputSet,
    image: &Image<B>,
) -> impl Iterator<Item = String> {
    inputs.without_defaults().iter().map(|input| match input {
        Input::Counter(_) => format!("{COUNTER}{}", input.name(image)),
        _ => input.name(image).to_owned(),
    })
}

/// Names a subject or an input's word in a message.
#[must_use]
pub fn describe(word: &str) -> String {
    let Some((kind, name)) = word.split_once('.') else { return format!("`{word}`") };
    let kind = match kind {
        "counter" => "the counter",
        "param" => "parameter",
        "roll" => "loot table",
        other => other,
    };
    format!("{kind} `{name}`")
}
