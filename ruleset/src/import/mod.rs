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

mod declaration;
mod document;
mod drops;
mod existing;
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

pub use declaration::{Declaration, declaration, propose, records_path};
pub use document::{
    DOCUMENT_BYTES_MAX, DocumentError, NESTING_MAX, NODE_COUNT_MAX, VALUES_BYTES_MAX,
};
pub use existing::{ruleset, superseded};
pub use hytale::hytale;
pub use leaves::leaves;
pub use minecraft::{ATOM_COUNT_MAX, CASE_COUNT_MAX, TRIGGERED_COUNT_MAX, loot_tables};
pub use naming::{distinct_word, word};
pub use records::{records, records_with};
pub use report::{Effect, Fate, Item, Report};
pub use values::{LINE_COUNT_MAX, suggest, values};

use crate::lang::Source;

/// Maximum number of documents in one import.
pub const DOCUMENT_COUNT_MAX: usize = 20_000;
/// Maximum total size of the documents in one import.
pub const IMPORT_BYTES_MAX: usize = 64 << 20;

/// A document to import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    /// The path to show in messages.
    pub path: String,
    /// The id that other documents reference, such as `minecraft:chests/crypt`.
    pub id: String,
    /// The document's contents.
    pub text: String,
}

/// The rule set to import into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The rule set's name.
    pub ruleset: String,
    /// The rule set's context, for example `hunt@3`.
    pub context: String,
}

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The generated files, formatted, checked and sorted by name. Includes the sources of data tables.
    pub files: Vec<Source>,
    /// The outcome for each input value.
    pub report: Report,
}

/// An error that aborts the whole import.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// Too many documents.
    #[error("{actual} documents, limit {DOCUMENT_COUNT_MAX}")]
    TooMany {
        /// The number of documents.
        actual: usize,
    },
    /// The documents exceed [`IMPORT_BYTES_MAX`] in total.
    #[error("{actual_bytes} bytes of documents, limit {IMPORT_BYTES_MAX}")]
    TooLarge {
        /// The total size.
        actual_bytes: usize,
    },
    /// Two documents have the same id.
    #[error("{second} and {first} are both `{id}`")]
    Twice {
        /// The duplicate id.
        id: String,
        /// The path of the first document.
        first: String,
        /// The path of the second document.
        second: String,
    },
    /// Parse errors for all unreadable documents.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Unreadable(Vec<DocumentError>),
    /// The rule set name or context is invalid.
    #[error("`{name}` is not a valid {what} name")]
    Name {
        /// The rejected name.
        name: String,
        /// The kind of name: `rule set` or `context`.
        what: &'static str,
    },
    /// The target folder contains a different rule set.
    #[error("the existing rule set is called `{actual}`, not `{expected}`")]
    OtherRuleset {
        /// The name of the existing rule set.
        actual: String,
        /// The requested name.
        expected: String,
    },
    /// The existing rules do not compile.
    #[error("{file}: {first}")]
    Beside {
        /// The file with the error.
        file: String,
        /// The first compiler error.
        first: String,
    },
    /// The generated rules do not compile, which is a bug in the importer.
    #[error("the generated rules do not compile, which is a bug: {first}")]
    Unsound {
        /// The first compiler error.
        first: String,
    },
}

impl ImportError {
    /// Returns advice on how to fix the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            ImportError::TooMany { .. } | ImportError::TooLarge { .. } => {
                "import in several steps, each into a separate rule set"
            }
            ImportError::Twice { .. } => "pass only one of them, or the folder of a single pack",
            ImportError::Unreadable(_) => "fix the input files; nothing was written",
            ImportError::Name { .. } => {
                "names use a-z, 0-9 and `_` and begin with a letter; a context looks like `hunt@1`"
            }
            ImportError::OtherRuleset { .. } => {
                "nothing was written; omit the name, or choose another folder"
            }
            ImportError::Beside { .. } => {
                "fix the existing rules first (see `cairn check`); nothing was written"
            }
            ImportError::Unsound { .. } => {
                "please report it with the documents; nothing was written"
            }
        }
    }
}

/// Checks the size limits and the target's names before any parsing.
fn validate(inputs: &[Input], target: &Target) -> Result<(), ImportError> {
    let actual = inputs.len();
    if actual > DOCUMENT_COUNT_MAX {
        return Err(ImportError::TooMany { actual });
    }
    let actual_bytes = inputs.iter().map(|input| input.text.len()).sum();
    if actual_bytes > IMPORT_BYTES_MAX {
        return Err(ImportError::TooLarge { actual_bytes });
    }
    let is_valid = |name: &str| name.len() <= 64 && crate::lang::is_name(name);
    if !is_valid(&target.ruleset) {
        return Err(ImportError::Name { name: target.ruleset.clone(), what: "rule set" });
    }
    let (name, version) = target.context.split_once('@').unwrap_or(("", ""));
    if !is_valid(name) || version.starts_with('0') || version.parse::<u32>().is_err() {
        return Err(ImportError::Name { name: target.context.clone(), what: "context" });
    }
    Ok(())
}
