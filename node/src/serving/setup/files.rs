//! Atomic, durable writes of files that may belong to another user.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Component, Path, PathBuf};

use cairn_platform::{Readers, Replacement};
use cairn_types::failure::Failure;
use tempfile::NamedTempFile;

/// Longer input is refused.
const TEXT_BYTES_MAX: u64 = 1 << 20;

/// The permissions of a new file.
#[derive(Clone, Copy)]
pub(super) struct Access {
    pub(super) mode: u32,
    /// User id and group id, unless they are the caller's.
    pub(super) owner: Option<(u32, u32)>,
}

pub(super) const PRIVATE: Access = Access { mode: 0o600, owner: None };
pub(super) const PUBLIC: Access = Access { mode: 0o644, owner: None };
const TRAVERSABLE: Access = Access { mode: 0o755, owner: None };

impl Access {
    pub(super) fn of(path: &Path) -> Option<Access> {
        let meta = fs::metadata(path).ok()?;
        Some(Access { mode: meta.mode() & 0o777, owner: Some((meta.uid(), meta.gid())) })
    }

    fn apply(self, file: &File) -> io::Result<()> {
        if let Some((user, group)) = self.owner {
            fchown(file, Some(user), Some(group))?;
        }
        file.set_permissions(Permissions::from_mode(self.mode))
    }
}

pub(super) fn failure(action: &str, path: &Path, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        ErrorKind::PermissionDenied => "run this as root, or choose another path: see --help",
        _ => "correct the cause, and repeat the command",
    };
    Failure::usage(format!("cannot {action} {}: {error}", path.display())).hint(hint)
}

pub(super) fn read_bounded(source: impl Read) -> io::Result<String> {
    let text = io::read_to_string(source.take(TEXT_BYTES_MAX + 1))?;
    match text.len() as u64 > TEXT_BYTES_MAX {
        true => Err(io::Error::other(format!("it is larger than {TEXT_BYTES_MAX} bytes"))),
        false => Ok(text),
    }
}

/// Reads a file that may be replaced afterwards, and so must not be a device. `None` if it does not exist.
pub(super) fn read_text(path: &Path) -> Result<Option<String>, Failure> {
    let text = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Ok(meta) if !meta.is_file() => Err(io::Error::other("it is not a regular file")),
        _ => File::open(path).and_then(read_bounded),
    };
    text.map(Some).map_err(|error| failure("read", path, &error))
}

/// Returns an absolute path without links or `..`. The path need not exist.
pub(super) fn resolve(path: &Path) -> Result<PathBuf, Failure> {
    let absolute = std::path::absolute(path).map_err(|error| failure("resolve", path, &error))?;
    let mut resolved = PathBuf::new();
    for part in absolute.components() {
        if part == Component::ParentDir {
            resolved.pop();
        } else {
            resolved.push(part);
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    Ok(resolved)
}

/// Returns the parent directory. Missing ancestors are created so that the agent can traverse them, whatever
/// the umask.
pub(super) fn create_parent(path: &Path) -> Result<&Path, Failure> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    create_dir(parent, TRAVERSABLE).map(|()| parent)
}

/// Creates a directory, which never exists with another owner or mode. An existing one is unchanged.
fn create_dir(path: &Path, access: Access) -> Result<(), Failure> {
    if path.is_dir() || path == Path::new(".") {
        return Ok(());
    }
    let parent = create_parent(path)?;
    let created = tempfile::tempdir_in(parent).and_then(|staged| {
        access.apply(&File::open(staged.path())?)?;
        fs::rename(staged.path(), path)?;
        cairn_platform::sync_dir(parent)
    });
    created.map_err(|error| failure("create", path, &error))
}

/// Like [`create_dir`], and gives a new directory a `.gitignore` of one pattern.
pub(super) fn create_secret_dir(path: &Path, access: Access, ignored: &str) -> Result<(), Failure> {
    if path.is_dir() {
        return Ok(());
    }
    create_dir(path, access)?;
    let (text, mode) = (format!("{ignored}\n"), access.mode & 0o644);
    create(&path.join(".gitignore"), text.as_bytes(), Access { mode, ..access }).map(drop)
}

/// Creates the directory of a secret file unless it exists, with a `.gitignore` that names the file.
pub(super) fn ignore_in_new_parent(path: &Path) -> Result<(), Failure> {
    match path.parent().filter(|parent| !parent.as_os_str().is_empty()).zip(path.file_name()) {
        Some((parent, name)) => {
            create_secret_dir(parent, TRAVERSABLE, &format!("/{}", name.display()))
        }
        None => Ok(()),
    }
}

/// Creates a file unless it exists. Returns whether it now contains `bytes`.
pub(super) fn create(path: &Path, bytes: &[u8], access: Access) -> Result<bool, Failure> {
    match fs::read(path) {
        Ok(existing) => Ok(existing == bytes),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failure("read", path, &error)),
        Err(_) => write(path, bytes, access, Replacement::commit_new).map(|()| true),
    }
}

pub(super) fn replace(path: &Path, bytes: &[u8], access: Access) -> Result<(), Failure> {
    // Replace the target of a link, not the link.
    let path = resolve(path)?;
    write(&path, bytes, access, Replacement::commit)
}

fn write(
    path: &Path,
    bytes: &[u8],
    access: Access,
    commit: fn(Replacement) -> io::Result<()>,
) -> Result<(), Failure> {
    let parent = create_parent(path)?;
    let written = Replacement::new(path, bytes, Readers::ByMode).and_then(|next| {
        access.apply(next.file())?;
        next.file().sync_all()?;
        commit(next)?;
        cairn_platform::sync_dir(parent)
    });
    written.map_err(|error| failure("write", path, &error))
}

/// Writes a private file that is deleted on drop, for code that reads only from paths.
pub(super) fn temporary(bytes: &[u8]) -> Result<NamedTempFile, Failure> {
    NamedTempFile::new()
        .and_then(|mut file| file.write_all(bytes).map(|()| file))
        .map_err(|error| failure("write in", &std::env::temp_dir(), &error))
}
