//! Writes a set of files atomically: all of them or none.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use cairn_platform::{Readers, Replacement};
use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

/// Writes all files to a folder, creating it if necessary.
///
/// All files are first written to temporary files and synced, then renamed. A failed rename undoes the
/// earlier renames, except with `force`, where they may have replaced files.
///
/// # Errors
/// Exit code 7 if a file exists and `force` is not set, 1 for I/O errors.
pub(crate) fn files(folder: &Path, files: &[Source], force: bool) -> Result<(), Failure> {
    let paths: Vec<PathBuf> = files.iter().map(|file| folder.join(&file.name)).collect();
    if !force && let Some(taken) = paths.iter().find(|path| path.symlink_metadata().is_ok()) {
        return Err(already_exists_error(taken));
    }
    let is_new = !folder.exists();
    let result = move_all(folder, files, &paths, force);
    if result.is_err() && is_new {
        // Removes the folder only if it is empty, which preserves files of other processes.
        let _ = fs::remove_dir(folder);
    }
    result
}

/// Like [`files`], but also removes the superseded files of an earlier import, which requires `force`.
pub(super) fn replace_files(
    folder: &Path,
    new: &[Source],
    superseded: &[&Source],
    force: bool,
) -> Result<(), Failure> {
    let mut old = superseded.iter().map(|file| folder.join(&file.name));
    if !force && let Some(first) = old.next() {
        return Err(already_exists_error(&first));
    }
    files(folder, new, force)?;
    old.try_for_each(|path| {
        fs::remove_file(&path).map_err(|error| {
            Failure::internal(format!("cannot remove {}: {error}", path.display())).hint(
                "the new files were written; remove this one, which an earlier import generated",
            )
        })
    })
}

fn move_all(
    folder: &Path,
    files: &[Source],
    paths: &[PathBuf],
    force: bool,
) -> Result<(), Failure> {
    let write_error = |path: &Path, error: &io::Error| {
        Failure::internal(format!("cannot write {}: {error}", path.display()))
            .hint("nothing was written; choose a writable directory")
    };
    fs::create_dir_all(folder).map_err(|error| write_error(folder, &error))?;
    let mut ready = Vec::new();
    for (file, path) in files.iter().zip(paths) {
        let written =
            Replacement::new(path, file.text.as_bytes(), Readers::ByMode).and_then(|temporary| {
                temporary.file().sync_all()?;
                make_readable(temporary.file())?;
                Ok(temporary)
            });
        ready.push(written.map_err(|error| write_error(path, &error))?);
    }
    let mut moved: Vec<&PathBuf> = Vec::new();
    for (temporary, path) in ready.into_iter().zip(paths) {
        let result = match force {
            true => temporary.commit(),
            false => temporary.commit_new(),
        };
        if let Err(error) = result {
            if !force {
                for path in moved {
                    let _ = fs::remove_file(path);
                }
            }
            return Err(match error.kind() {
                io::ErrorKind::AlreadyExists => already_exists_error(path),
                _ => write_error(path, &error),
            });
        }
        moved.push(path);
    }
    Ok(())
}

/// Changes the owner-only mode of a temporary file to that of a normal source file.
#[cfg(unix)]
fn make_readable(file: &fs::File) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    file.set_permissions(fs::Permissions::from_mode(0o644))
}

#[cfg(not(unix))]
fn make_readable(_: &fs::File) -> io::Result<()> {
    Ok(())
}

fn already_exists_error(path: &Path) -> Failure {
    Failure::new(Exit::Conflict, format!("{} exists already", path.display()))
        .hint("nothing was written; name another folder, or replace files with --force")
}
