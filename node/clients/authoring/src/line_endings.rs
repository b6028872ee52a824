//! Warns when Git has converted the line endings of plain files.
//!
//! Line endings in rules and table sources do not affect a digest. Plain files are bundled byte for byte, so
//! with `core.autocrlf`, the default of Git for Windows, one commit would build two different versions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_types::text::plural;

use super::compile::Compilation;
use super::git::Git;

/// Prints the warning, if it applies. Git runs only if the content has a CRLF.
pub(super) fn warn(compiled: &Compilation) {
    if !compiled.content.windows(2).any(|pair| pair == b"\r\n") {
        return;
    }
    let folders = compiled.inputs.paths().filter(|path| path.is_dir());
    let converted: BTreeSet<PathBuf> =
        folders.flat_map(|folder| converted_files(&folder)).collect();
    let bundled: BTreeSet<PathBuf> =
        compiled.inputs.plain_files().filter(|path| converted.contains(path)).collect();
    if let Some(first) = bundled.first() {
        output::note(&format!(
            "warning: line endings are CRLF here but LF in Git in {}, such as {}; another checkout \
             builds another digest\n  hint: add `* text=auto eol=lf` to .gitattributes and check \
             the files out again, or mark them `eol=crlf` if servers need CRLF",
            plural(bundled.len(), "plain file"),
            cairn_sources::shown(first).display()
        ));
    }
}

/// The converted files below a folder; none without Git or outside a repository.
fn converted_files(folder: &Path) -> Vec<PathBuf> {
    let listing = Git::reader(folder, "ls-files --eol -z").items().unwrap_or_default();
    listing.iter().filter_map(|entry| converted_name(entry)).map(|name| folder.join(name)).collect()
}

/// The name in an entry of `git ls-files --eol`, if the file has CRLF only in this checkout.
fn converted_name(entry: &str) -> Option<&str> {
    let (states, name) = entry.split_once('\t')?;
    let has = |state| states.split(' ').any(|one| one == state);
    (has("i/lf") && has("w/crlf") && !has("eol=crlf")).then_some(name)
}
