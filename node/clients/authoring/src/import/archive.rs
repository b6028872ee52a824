//! Reads data packs and mods from .zip and .jar archives.

use std::fs::File;
use std::io::{BufReader, Read as _};
use std::path::Path;

use cairn_ruleset::import::{DOCUMENT_BYTES_MAX, IMPORT_BYTES_MAX};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use zip::ZipArchive;
use zip::result::ZipError;

use super::folder::{self, Document, Game};

const ENTRY_COUNT_MAX: usize = 200_000;

pub(super) fn is_archive(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    matches!(extension.as_str(), "zip" | "jar")
}

/// Reads the loot tables in the archive's loot directory, or every `*.json` if there is no such directory.
/// Entries are decompressed one at a time, in memory.
///
/// # Errors
/// Exit code 2 if the archive cannot be opened, 3 if it is corrupt or too large.
pub(super) fn read(path: &Path, game: Game) -> Result<Vec<Document>, Failure> {
    let file = File::open(path).map_err(|error| folder::unreadable(path, &error))?;
    let corrupt = |error: ZipError| {
        Failure::new(Exit::Findings, format!("{}: {error}", path.display()))
            .hint("download the archive again, or unpack it and name its folder")
    };
    let mut archive = ZipArchive::new(BufReader::new(file)).map_err(corrupt)?;
    if archive.len() > ENTRY_COUNT_MAX {
        let message =
            format!("{}: {} files, limit {ENTRY_COUNT_MAX}", path.display(), archive.len());
        return Err(
            Failure::usage(message).hint("unpack it and name the folder with the loot tables")
        );
    }
    let mut names: Vec<(usize, String)> = (0..archive.len())
        .filter_map(|index| Some((index, archive.name_for_index(index)?.ok()?.into_owned())))
        .filter(|(_, name)| game.may_hold_loot(Path::new(name)))
        .collect();
    game.retain_loot_files(&mut names, |(_, name)| Path::new(name));
    let (mut found, mut total) = (Vec::new(), 0);
    for (index, name) in names {
        let entry_path = path.join(&name);
        let mut bytes = Vec::new();
        let entry = archive.by_index(index).map_err(corrupt)?;
        entry
            .take(DOCUMENT_BYTES_MAX as u64 + 1)
            .read_to_end(&mut bytes)
            .map_err(|error| corrupt(ZipError::Io(error)))?;
        total += bytes.len();
        if total > IMPORT_BYTES_MAX {
            let message =
                format!("{}: more than {IMPORT_BYTES_MAX} bytes of tables", path.display());
            return Err(Failure::new(Exit::Findings, message)
                .hint("unpack it and import folder by folder, each to a rule set of its own"));
        }
        found.push(Document {
            text: folder::decode(&entry_path, bytes, DOCUMENT_BYTES_MAX)?,
            id: game.id(Path::new(&name), Path::new(&name)),
            depth: folder::depth(Path::new(&name)),
            path: entry_path,
            root: path.to_owned(),
        });
    }
    Ok(found)
}
