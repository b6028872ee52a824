//! Writes a set of files atomically: all of them or none.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::Source;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tempfile::NamedTempFile;

/// Writes all files below a folder, which is made when it is not there.
///
/// Every file is written and synced beside its place first; then they are moved there. A move that
/// fails takes back those before it, unless `force` let them replace something.
///
/// # Errors
/// Exit code 7 when a file exists and `force` is not given, 1 when the disk refuses.
pub(in crate::authoring) fn files(
    folder: &Path,
    files: &[Source],
    force: bool,
) -> Result<(), Failure> {
    let places: Vec<PathBuf> = files.iter().map(|file| folder.join(&file.name)).collect();
    if !force && let Some(taken) = places.iter().find(|place| place.symlink_metadata().is_ok()) {
        return Err(exists(taken));
    }
    let made = !folder.exists();
    let result = move_all(folder, files, &places, force);
    if result.is_err() && made {
        // Empty again by now; whatever else is in it is not ours.
        let _ = fs::remove_dir(folder);
    }
    result
}

/// As [`files`], and then removes the files of an earlier import that these supersede, which also needs `force`.
pub(super) fn replacing(
    folder: &Path,
    new: &[Source],
    superseded: &[&Source],
    force: bool,
) -> Result<(), Failure> {
    let mut old = superseded.iter().map(|file| folder.join(&file.name));
    if !force && let Some(first) = old.next() {
        return Err(exists(&first));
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
    places: &[PathBuf],
    force: bool,
) -> Result<(), Failure> {
    let refused = |place: &Path, error: &io::Error| {
        Failure::internal(format!("cannot write {}: {error}", place.display()))
            .hint("nothing was written; choose a writable directory")
    };
    fs::create_dir_all(folder).map_err(|error| refused(folder, &error))?;
    let mut ready = Vec::new();
    for (file, place) in files.iter().zip(places) {
        let written =
            NamedTempFile::with_prefix_in(".import-", folder).and_then(|mut temporary| {
                temporary.write_all(file.text.as_bytes())?;
                temporary.as_file().sync_all()?;
                readable(temporary.as_file())?;
                Ok(temporary)
            });
        ready.push(written.map_err(|error| refused(place, &error))?);
    }
    let mut moved: Vec<&PathBuf> = Vec::new();
    for (temporary, place) in ready.into_iter().zip(places) {
        let result = match force {
            true => temporary.persist(place),
            false => temporary.persist_noclobber(place),
        };
        if let Err(error) = result {
            if !force {
                for place in moved {
                    let _ = fs::remove_file(place);
                }
            }
            return Err(match error.error.kind() {
                io::ErrorKind::AlreadyExists => exists(place),
                _ => refused(place, &error.error),
            });
        }
        moved.push(place);
    }
    Ok(())
}

/// Temporary files are for their owner alone; rules are read like any source file.
#[cfg(unix)]
fn readable(file: &fs::File) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    file.set_permissions(fs::Permissions::from_mode(0o644))
}

#[cfg(not(unix))]
fn readable(_: &fs::File) -> io::Result<()> {
    Ok(())
}

fn exists(place: &Path) -> Failure {
    Failure::new(Exit::Conflict, format!("{} exists already", place.display()))
        .hint("nothing was written; name another folder, or replace files with --force")
}
