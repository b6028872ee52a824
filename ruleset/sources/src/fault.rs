//! Errors from reading sources, reported together, each with a hint.

use std::path::PathBuf;

/// An error that prevents one file or subfolder from being loaded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The file, or the folder as a whole, is over a limit.
    #[error("{path}: {actual_bytes} bytes of rules, limit {limit_bytes}")]
    TooLarge {
        /// The file at which the limit was exceeded.
        path: String,
        /// Size of the file, or total size of the files so far.
        actual_bytes: u64,
        /// The limit that was exceeded.
        limit_bytes: u64,
    },
    /// Too many files.
    #[error("{path}: more than {limit} rule files")]
    TooMany {
        /// The folder or import at which the limit was exceeded.
        path: String,
        /// Maximum number of files.
        limit: usize,
    },
    /// Folders nested too deeply.
    #[error("{path}: folders are nested deeper than {limit}")]
    TooDeep {
        /// The folder that exceeds the limit.
        path: String,
        /// Maximum nesting depth.
        limit: usize,
    },
    /// Not UTF-8.
    #[error("{path}:{line}: byte {offset} is not UTF-8 but {byte:#04x}{}",
        if *utf16 { "; the file seems to be UTF-16" } else { "" })]
    NotText {
        /// Name of the file.
        path: String,
        /// One-based line of the first invalid byte.
        line: usize,
        /// Offset of the first invalid byte.
        offset: usize,
        /// The first invalid byte.
        byte: u8,
        /// Whether the file starts with a UTF-16 byte order mark.
        utf16: bool,
    },
    /// The entry is a symbolic link, socket, pipe or device.
    #[error("{path}: not a regular file")]
    NotAFile {
        /// Name of the entry.
        path: String,
    },
    /// An I/O error occurred.
    #[error("{path}: {reason}")]
    Unreadable {
        /// Name of the file or folder.
        path: String,
        /// The operating system's error message.
        reason: String,
    },
}

impl Fault {
    /// Returns advice on fixing the error.
    pub fn hint(&self) -> &'static str {
        match self {
            Fault::TooLarge { .. } => "split the rules into more files, or into two rule sets",
            Fault::TooMany { .. } => "merge small files, or split the rule set in two",
            Fault::TooDeep { .. } => "move the rules up; folders have no meaning to the compiler",
            Fault::NotText { utf16: true, .. } => {
                "save the file as UTF-8; most editors offer the encoding under \"save as\""
            }
            Fault::NotText { .. } => {
                "save the file as UTF-8; a single character in a legacy encoding causes this error"
            }
            Fault::NotAFile { .. } => {
                "replace it with a regular file: a link's target can change unnoticed"
            }
            Fault::Unreadable { .. } => "check the file's permissions",
        }
    }
}

/// An error from loading a rule folder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourcesError {
    /// There is no such folder or file, or it cannot be listed.
    #[error("cannot read {path}: {reason}")]
    Missing {
        /// The requested path.
        path: PathBuf,
        /// The operating system's error message.
        reason: String,
    },
    /// The folder contains no rule files.
    #[error("no *.rules.hcl file in {path}")]
    Empty {
        /// The requested path.
        path: PathBuf,
    },
    /// The path is a test file, or a folder with only test files.
    #[error("{path} {}", if *.is_folder { "holds tests, and no *.rules.hcl file" } else { "is a test file" })]
    TestsOnly {
        /// The requested path.
        path: PathBuf,
        /// Whether the path is a folder.
        is_folder: bool,
    },
    /// The errors of all unreadable files, sorted by name.
    #[error("{}", join(.0))]
    Faults(Vec<Fault>),
}

fn join(faults: &[Fault]) -> String {
    faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// Builds a [`Fault::NotText`] for a file whose first invalid UTF-8 byte is at `offset`.
pub fn not_text(name: &str, bytes: &[u8], offset: usize) -> Fault {
    let before = bytes.get(..offset).unwrap_or_default();
    Fault::NotText {
        path: name.to_owned(),
        line: 1 + before.iter().filter(|byte| **byte == b'\n').count(),
        offset,
        byte: bytes.get(offset).copied().unwrap_or_default(),
        utf16: bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]),
    }
}
