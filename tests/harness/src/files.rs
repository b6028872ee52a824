//! Input files for commands. Every function panics on an I/O error.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

/// Creates a temporary directory from pairs of a relative path and its content.
pub fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("create a temporary directory");
    for (name, text) in files {
        write(folder.path().join(name), text);
    }
    folder
}

/// Writes a file, and creates its missing parent directories.
pub fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) {
    let path = path.as_ref();
    let parent = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = parent.and_then(|()| fs::write(path, content));
    written.unwrap_or_else(|error| panic!("write {}: {error}", path.display()));
}

/// Copies a file, or a directory recursively.
pub fn copy(from: impl AsRef<Path>, to: impl AsRef<Path>) {
    fn recurse(from: &Path, to: &Path) -> std::io::Result<()> {
        if !from.is_dir() {
            return fs::copy(from, to).map(drop);
        }
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            recurse(&from.join(&name), &to.join(&name))?;
        }
        Ok(())
    }
    let from = from.as_ref();
    recurse(from, to.as_ref()).unwrap_or_else(|error| panic!("copy {}: {error}", from.display()));
}
