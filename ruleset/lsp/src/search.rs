//! Rule set discovery: searches folders for a `ruleset` block, on disk and in open documents.

use std::path::{Path, PathBuf};

use crate::documents::Documents;
use crate::uri;

/// Maximum size of a file that is searched for a `ruleset` block.
const SEARCHED_BYTES_MAX: u64 = cairn_sources::FILE_BYTES_MAX;
/// Maximum number of entries searched per folder.
const SEARCHED_COUNT_MAX: usize = 1_024;
/// Maximum number of rule sets under one folder that are checked for importing a document.
const NEIGHBOUR_COUNT_MAX: usize = 64;

/// Returns the direct subfolders that are rule sets, sorted. Symbolic links are not followed.
pub(super) fn rulesets_below(folder: &Path, documents: &Documents) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    let folders = entries
        .filter_map(Result::ok)
        .take(SEARCHED_COUNT_MAX)
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."))
        .map(|entry| entry.path());
    let mut folders: Vec<PathBuf> = folders.collect();
    folders.sort();
    folders.retain(|folder| has_ruleset(folder, documents));
    folders.truncate(NEIGHBOUR_COUNT_MAX);
    folders
}

/// Whether a file directly in the folder has a `ruleset` block.
pub(super) fn has_ruleset(folder: &Path, documents: &Documents) -> bool {
    let open = |path: &Path| uri::of(path).and_then(|uri| documents.get(&uri));
    let unsaved = documents.iter().filter_map(|(uri, document)| {
        uri::path(uri).filter(|path| path.parent() == Some(folder)).map(|_| document)
    });
    if unsaved.into_iter().any(|document| declares_ruleset(&document.text)) {
        return true;
    }
    let Ok(entries) = std::fs::read_dir(folder) else { return false };
    let files = entries
        .filter_map(Result::ok)
        .map(|entry| entry.path())
        .filter(|path| cairn_sources::is_source(path) && open(path).is_none());
    files.take(SEARCHED_COUNT_MAX).any(|path| {
        let small = std::fs::metadata(&path)
            .is_ok_and(|meta| meta.is_file() && meta.len() <= SEARCHED_BYTES_MAX);
        small && std::fs::read_to_string(&path).is_ok_and(|text| declares_ruleset(&text))
    })
}

fn declares_ruleset(text: &str) -> bool {
    text.lines().any(|line| {
        line.trim_start()
            .strip_prefix("ruleset")
            .is_some_and(|rest| rest.starts_with([' ', '\t', '"', '{']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discovery_keeps_first_rule_sets_by_name() {
        let dir = tempfile::tempdir().unwrap();
        let put = |number: usize| {
            let folder = dir.path().join(format!("{number:03}"));
            std::fs::create_dir(&folder).unwrap();
            std::fs::write(folder.join("a.rules.hcl"), "ruleset \"a\" {\n}\n").unwrap();
            folder
        };
        std::fs::create_dir(dir.path().join("000 without rules")).unwrap();
        let mut folders: Vec<PathBuf> = (0..NEIGHBOUR_COUNT_MAX).map(put).collect();
        let found = || rulesets_below(dir.path(), &Documents::default());
        assert_eq!(found(), folders);
        // The order is by name, not by creation time.
        std::fs::rename(folders.remove(0), dir.path().join("zzz")).unwrap();
        folders.push(dir.path().join("zzz"));
        assert_eq!(found(), folders);
        put(NEIGHBOUR_COUNT_MAX);
        folders.insert(folders.len() - 1, dir.path().join(format!("{NEIGHBOUR_COUNT_MAX:03}")));
        assert_eq!(found(), folders[..NEIGHBOUR_COUNT_MAX]);
    }

    #[test]
    fn ruleset_block_is_detected_at_line_start() {
        for (text, expected) in [
            ("ruleset \"a\" {\n}", true),
            ("# x\n\t ruleset\"a\"{}", true),
            ("ruleset{}", true),
            ("ruleset", false),
            ("rulesets \"a\" {}", false),
            ("# ruleset \"a\" {}", false),
        ] {
            assert_eq!(declares_ruleset(text), expected, "{text}");
        }
    }
}
