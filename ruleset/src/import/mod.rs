//! Imports other formats as rule language source.
//!
//! The input is text; the output is rule files and a [`Report`]. Every leaf of the input has one
//! item in the report: imported, imported in another form, or omitted with a reason. A final walk
//! over the document lists everything that the importer never visited as omitted. Values are
//! converted as text, so no number becomes a float.
//!
//! The output is formatted like `fmt` output and has been checked. A table that the compiler would
//! reject (because it exceeds a limit) is omitted, with the compiler's message. The limits below
//! bound time and memory for any input.

mod beside;
mod declaration;
mod document;
mod drops;
mod generated;
mod hytale;
mod leaves;
mod minecraft;
mod naming;
mod ratio;
mod records;
mod report;
pub mod sheet;
mod source;
mod table_names;
#[cfg(test)]
mod tests;
mod values;

pub use beside::{ruleset, superseded};
pub use declaration::{Declaration, declaration};
pub use document::{
    DOCUMENT_BYTES_MAX, DocumentError, NESTING_MAX, NODE_COUNT_MAX, VALUES_BYTES_MAX,
};
pub use hytale::hytale;
pub use leaves::leaves;
pub use minecraft::{ATOM_COUNT_MAX, CASE_COUNT_MAX, TRIGGERED_COUNT_MAX, loot_tables};
pub use naming::word;
pub use records::records;
pub use report::{Effect, Fate, Item, Report};
pub use values::{LINE_COUNT_MAX, suggest, values};

use crate::lang::Source;

/// Most documents of one import.
pub const DOCUMENT_COUNT_MAX: usize = 20_000;
/// Bytes of all documents of one import.
pub const IMPORT_BYTES_MAX: usize = 64 << 20;

/// A document to be carried over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// Its path, as it is to be shown.
    pub path: String,
    /// What other documents call it: `minecraft:chests/crypt`.
    pub id: String,
    /// Its contents.
    pub text: String,
}

/// Names of the rule set that is made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The rule set's name.
    pub ruleset: String,
    /// Its context, for example `hunt@3`.
    pub context: String,
}

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// A whole rule set, in order of names; formatted and checked. Includes the sources of data tables.
    pub files: Vec<Source>,
    /// What became of everything.
    pub report: Report,
}

/// Why nothing could be carried over.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// Too many documents.
    #[error("{actual} documents, limit {DOCUMENT_COUNT_MAX}")]
    TooMany {
        /// How many there are.
        actual: usize,
    },
    /// Together they are too large.
    #[error("{actual_bytes} bytes of documents, limit {IMPORT_BYTES_MAX}")]
    TooLarge {
        /// Sum of their lengths.
        actual_bytes: usize,
    },
    /// Two documents have one id.
    #[error("{second} and {first} are both `{id}`")]
    Twice {
        /// The id.
        id: String,
        /// The path that has it.
        first: String,
        /// The other path.
        second: String,
    },
    /// Documents that cannot be read: all of them, each with its place.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Unreadable(Vec<DocumentError>),
    /// The name of the rule set or of its context cannot be taken.
    #[error("`{name}` cannot name a {what}")]
    Name {
        /// As given.
        name: String,
        /// What it should name.
        what: &'static str,
    },
    /// The folder holds another rule set than the one that was asked for.
    #[error("the rule set there is called `{actual}`, not `{expected}`")]
    OtherRuleset {
        /// Its name.
        actual: String,
        /// The name that was given.
        expected: String,
    },
    /// The rules that are there already do not compile.
    #[error("{file}: {first}")]
    Beside {
        /// Its name in the rule set.
        file: String,
        /// The first mistake that the compiler found.
        first: String,
    },
    /// What was made does not compile although it should: a bug in the importer.
    #[error("what was made of the documents does not compile, which is a bug: {first}")]
    Unsound {
        /// The first mistake that the compiler found.
        first: String,
    },
}

impl ImportError {
    /// What to do about it.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            ImportError::TooMany { .. } | ImportError::TooLarge { .. } => {
                "import in several steps, each to a rule set of its own"
            }
            ImportError::Twice { .. } => "pass only one of them, or the folder of a single pack",
            ImportError::Unreadable(_) => "mend the documents; nothing was written",
            ImportError::Name { .. } => {
                "names are of a-z, 0-9 and `_` and begin with a letter; a context is like `hunt@1`"
            }
            ImportError::OtherRuleset { .. } => {
                "nothing was written; leave the name out, or name another folder"
            }
            ImportError::Beside { .. } => {
                "mend the rules that are there first, as `cairn check` says; nothing was written"
            }
            ImportError::Unsound { .. } => {
                "please report it with the documents; nothing was written"
            }
        }
    }
}

/// Refuses what is over the limits before anything is read.
fn admit(inputs: &[Input], target: &Target) -> Result<(), ImportError> {
    let actual = inputs.len();
    if actual > DOCUMENT_COUNT_MAX {
        return Err(ImportError::TooMany { actual });
    }
    let actual_bytes = inputs.iter().map(|input| input.text.len()).sum();
    if actual_bytes > IMPORT_BYTES_MAX {
        return Err(ImportError::TooLarge { actual_bytes });
    }
    let named = |name: &str| name.len() <= 64 && crate::lang::is_name(name);
    if !named(&target.ruleset) {
        return Err(ImportError::Name { name: target.ruleset.clone(), what: "rule set" });
    }
    let (name, version) = target.context.split_once('@').unwrap_or(("", ""));
    if !named(name) || version.starts_with('0') || version.parse::<u32>().is_err() {
        return Err(ImportError::Name { name: target.context.clone(), what: "context" });
    }
    Ok(())
}
