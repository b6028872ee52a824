//! Help pages for diagnostic codes. They are embedded in the binary and written to a temporary folder on
//! first use, so that an editor can open them. The folder is removed on exit.

use std::collections::BTreeMap;

use cairn_ruleset::lang::{self, Code};
use lsp_types::Uri;
use tempfile::TempDir;

use crate::uri;

/// The pages that have been written so far.
#[derive(Default)]
pub(super) struct Pages {
    folder: Option<TempDir>,
    written: BTreeMap<Code, Option<Uri>>,
}

impl Pages {
    /// Returns the URI of a code's page, or `None` if the page cannot be written.
    pub(super) fn uri(&mut self, code: Code) -> Option<Uri> {
        if let Some(known) = self.written.get(&code) {
            return known.clone();
        }
        let found = self.write(code);
        self.written.insert(code, found.clone());
        found
    }

    fn write(&mut self, code: Code) -> Option<Uri> {
        let page = lang::page(code)?;
        let folder = match &mut self.folder {
            Some(folder) => folder,
            none => none.insert(TempDir::with_prefix("cairn-pages-").ok()?),
        };
        let path = folder.path().join(format!("{code}.md"));
        std::fs::write(&path, page).ok()?;
        uri::of(&path)
    }
}
