//! Atomic writes: a temporary file beside the target, which is then renamed over it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

use crate::{create_private_file, rename_over, sync_dir};

/// The read permissions of a new file.
#[derive(Clone, Copy, Debug)]
pub enum Readers {
    /// The current user alone.
    Owner,
    /// As for any new file: the umask decides, or on Windows the directory.
    Usual,
    /// The caller sets the mode. Until then, it is `Owner` on Unix. Windows has no modes, so there it is `Usual`.
    ByMode,
}

/// The next content of a file. It is deleted if it is dropped before a commit.
#[derive(Debug)]
pub struct Replacement {
    temporary: NamedTempFile,
    target: PathBuf,
}

impl Replacement {
    /// Writes `bytes` to a hidden file with a random name. If `target` is a link, a commit replaces the link.
    pub fn new(target: &Path, bytes: &[u8], readers: Readers) -> io::Result<Replacement> {
        Replacement::write(&Builder::new(), target, bytes, readers)
    }

    /// Writes `bytes` to the private file `name` beside `target`, so that crashes leave at most one such file. The
    /// caller must be the directory's only writer.
    pub fn named(name: &str, target: &Path, bytes: &[u8]) -> io::Result<Replacement> {
        // If a leftover cannot be removed, the creation fails.
        let _ = fs::remove_file(target.with_file_name(name));
        Replacement::write(Builder::new().prefix(name).rand_bytes(0), target, bytes, Readers::Owner)
    }

    fn write(
        builder: &Builder<'_, '_>,
        target: &Path,
        bytes: &[u8],
        readers: Readers,
    ) -> io::Result<Replacement> {
        let mut temporary = builder.make_in(directory(target), |path| match readers {
            Readers::Owner => create_private_file(path),
            Readers::ByMode if cfg!(unix) => create_private_file(path),
            Readers::Usual | Readers::ByMode => File::create_new(path),
        })?;
        temporary.as_file_mut().write_all(bytes)?;
        Ok(Replacement { temporary, target: target.to_owned() })
    }

    /// The temporary file, for setting its owner or mode, or syncing it.
    #[must_use]
    pub fn file(&self) -> &File {
        self.temporary.as_file()
    }

    /// Replaces the target, without syncing anything.
    pub fn commit(self) -> io::Result<()> {
        let mut path = self.temporary.into_temp_path();
        rename_over(&path, &self.target)?;
        path.disable_cleanup(true);
        Ok(())
    }

    /// Like [`Replacement::commit`], but fails with `AlreadyExists` if the target exists.
    pub fn commit_new(self) -> io::Result<()> {
        Ok(self.temporary.into_temp_path().persist_noclobber(&self.target)?)
    }

    /// Syncs the file, replaces the target, and syncs the directory. After an error, the target may have either
    /// content.
    pub fn commit_durably(self) -> io::Result<()> {
        let directory = directory(&self.target).to_owned();
        self.file().sync_all()?;
        self.commit()?;
        sync_dir(&directory)
    }
}

fn directory(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the name and text of each file.
    fn files(dir: &Path) -> Vec<String> {
        let describe = |entry: fs::DirEntry| {
            format!("{}={}", entry.file_name().display(), fs::read_to_string(entry.path()).unwrap())
        };
        fs::read_dir(dir).unwrap().map(|entry| describe(entry.unwrap())).collect()
    }

    #[test]
    fn only_a_successful_commit_changes_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a");
        let write =
            |text: &str| Replacement::new(&target, text.as_bytes(), Readers::Usual).unwrap();
        write("first").commit_new().unwrap();
        drop(write("dropped"));
        assert_eq!(write("second").commit_new().unwrap_err().kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(files(dir.path()), ["a=first"]);
        write("third").commit_durably().unwrap();
        assert_eq!(files(dir.path()), ["a=third"]);
    }

    #[test]
    fn a_named_replacement_is_private_and_removes_what_a_crash_left() {
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("a");
        fs::write(dir.path().join("a.new"), "a torn write").unwrap();
        Replacement::named("a.new", &target, b"whole").unwrap().commit().unwrap();
        assert_eq!(files(dir.path()), ["a=whole"]);
        assert_eq!(crate::exposed_secret(&File::open(&target).unwrap(), &target).unwrap(), None);
    }
}
