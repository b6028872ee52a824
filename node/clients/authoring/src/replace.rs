//! Replaces a file atomically: a reader sees either the old or the new text, also after a crash.
//!
//! The new file keeps the permissions and owner of the old one. Read-only files are not replaced, and neither
//! are files with several hard links, whose other names would keep the old text.

use std::fs;
use std::io;
use std::path::Path;

use cairn_platform::{Readers, Replacement};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

const UNCHANGED_HINT: &str = "the file is left as it is";

/// Replaces the text of the file at the canonical `path`. `name` is used in messages.
///
/// # Errors
/// Exit code 3 if the file must not be replaced, 7 if its text is no longer `old`, 1 for I/O errors. The hint
/// describes the resulting state of the file.
pub fn replace(path: &Path, name: &str, old: &str, new: &str) -> Result<(), Failure> {
    let failed = |error: io::Error| {
        Failure::internal(format!("cannot write {name}: {error}")).hint(UNCHANGED_HINT)
    };
    let refused = |reason: String, hint: &str| {
        Failure::new(Exit::Findings, format!("{name} {reason}"))
            .hint(format!("{UNCHANGED_HINT}; {hint}"))
    };
    let folder = path.parent().unwrap_or(Path::new("/"));
    let meta = fs::symlink_metadata(path).map_err(failed)?;
    if let Some(read_only) = cairn_platform::read_only(&meta) {
        return Err(refused(read_only.found, &format!("`{}` allows writing", read_only.fix)));
    }
    let link_count = cairn_platform::link_count(path).map_err(failed)?;
    if link_count > 1 {
        let reason = format!("has {link_count} names (hard links), limit 1");
        return Err(refused(reason, "replace it with a copy, which has a single link"));
    }
    let next = Replacement::new(path, new.as_bytes(), Readers::ByMode).map_err(failed)?;
    cairn_platform::copy_owner(&meta, next.file())
        .map_err(|error| refused(error.to_string(), "ask its owner"))?;
    // Must follow the owner change, which clears the setuid and setgid bits.
    next.file().set_permissions(meta.permissions()).map_err(failed)?;
    next.file().sync_all().map_err(failed)?;
    // An editor may have saved the file since it was read: its text must not be lost.
    if fs::read(path).map_err(failed)? != old.as_bytes() {
        let message = format!("{name} was changed by another program meanwhile");
        return Err(Failure::new(Exit::Conflict, message).hint("try again"));
    }
    next.commit().map_err(failed)?;
    cairn_platform::sync_dir(folder).map_err(|error| {
        Failure::internal(format!("cannot sync the folder of {name}: {error}"))
            .hint("the file is written; after a power cut it may have its old text")
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

    use super::*;

    #[test]
    fn concurrent_edit_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.rules.hcl");
        fs::write(&path, "saved").unwrap();
        let error = replace(&path, "a", "read", "new").unwrap_err();
        assert_eq!(error.exit, Exit::Conflict);
        assert_eq!(fs::read_to_string(&path).unwrap(), "saved");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "no temporary file is left");
    }

    #[test]
    fn replacement_keeps_owner_and_permissions() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.rules.hcl");
        fs::write(&path, "old").unwrap();
        // Only root can change the owner. For other users, the test checks the original owner.
        let _ = std::os::unix::fs::chown(&path, Some(12_345), Some(23_456));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o2664)).unwrap();
        let owner = |path: &Path| {
            let meta = fs::metadata(path).unwrap();
            (meta.uid(), meta.gid(), meta.mode() & 0o7777)
        };
        let before = owner(&path);
        replace(&path, "a", "old", "new").unwrap();
        assert_eq!(owner(&path), before);
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    }
}
