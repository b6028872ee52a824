//! A rule set's location, and the mapping between its documents and source names.

use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{SUFFIX, TEST_SUFFIX};
use lsp_types::Uri;

use crate::uri;

/// The location of one rule set.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Root {
    /// All files below a folder.
    Folder(PathBuf),
    /// The files directly in a folder that has no `ruleset` block. Subfolders are excluded, because they may
    /// be rule sets of their own.
    Flat(PathBuf),
    /// An untitled document, which has no file yet.
    Untitled(Uri),
}

impl Root {
    /// The folder that names are relative to.
    pub(super) fn folder(&self) -> Option<&Path> {
        match self {
            Root::Folder(folder) | Root::Flat(folder) => Some(folder),
            Root::Untitled(_) => None,
        }
    }

    /// Returns the URI of the source named `name`.
    pub(super) fn uri(&self, name: &str) -> Option<Uri> {
        match self {
            Root::Untitled(uri) => Some(uri.clone()),
            Root::Folder(folder) | Root::Flat(folder) => {
                uri::of(&cairn_sources::import_path(folder, name))
            }
        }
    }

    /// Returns a document's source name, even if it is not part of the rule set.
    pub(super) fn name(&self, uri: &Uri) -> Option<String> {
        match self.folder() {
            None => (*self == Root::Untitled(uri.clone())).then(|| format!("untitled{SUFFIX}")),
            Some(folder) => relative(folder, &uri::path(uri)?),
        }
    }
}

/// Whether the URI is a rule file, a test file or an untitled document.
pub(super) fn is_supported(uri: &Uri) -> bool {
    match uri::path(uri) {
        Some(path) => {
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            name.is_some_and(|name| name.ends_with(SUFFIX) || name.ends_with(TEST_SUFFIX))
        }
        None => uri.as_str().starts_with("untitled:"),
    }
}

/// Returns a file's source name relative to a rule set's folder. Returns `None` for hidden files and for
/// those outside the reach of imports.
pub(super) fn relative(folder: &Path, path: &Path) -> Option<String> {
    let (within, base) = match path.strip_prefix(folder) {
        Ok(within) => (within, ""),
        Err(_) => (path.strip_prefix(folder.parent()?).ok()?, "../"),
    };
    let parts: Option<Vec<&str>> = within.iter().map(|part| part.to_str()).collect();
    let parts = parts?;
    (!parts.iter().any(|part| part.starts_with('.'))).then(|| base.to_owned() + &parts.join("/"))
}
