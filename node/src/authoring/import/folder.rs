//! Finds loot tables in directories, archives and files, and derives their IDs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use cairn_ruleset::import::{DOCUMENT_BYTES_MAX, DOCUMENT_COUNT_MAX, Effect, Fate, Input, Item};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::archive;
use crate::authoring::eval::decoded;
use crate::output;

/// Deepest folder that is entered.
const FOLDER_DEPTH_MAX: usize = 32;
/// Most entries of folders that are looked at; a folder of something else ends there.
const ENTRY_COUNT_MAX: usize = 100_000;

/// Determines where a pack keeps its loot tables, and their ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Game {
    Minecraft,
    Hytale,
}

impl Game {
    pub(super) fn may_hold_loot(self, path: &Path) -> bool {
        path.extension().is_some_and(|end| end.eq_ignore_ascii_case("json"))
            && (self == Game::Hytale || !elsewhere(path))
    }

    /// Keeps only the files in the game's folder for loot, if there are any.
    pub(super) fn narrow<T>(self, files: &mut Vec<T>, path: impl Fn(&T) -> &Path) {
        let is_loot = |file: &T| match self {
            Game::Minecraft => is_packed(path(file)),
            Game::Hytale => path(file).ancestors().any(|folder| folder.ends_with("Server/Drops")),
        };
        if files.iter().any(is_loot) {
            files.retain(is_loot);
        }
    }

    pub(super) fn id(self, path: &Path, below: &Path) -> String {
        match self {
            Game::Minecraft => id(path, below),
            Game::Hytale => path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        }
    }
}

/// A document that was read.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) id: String,
    pub(super) text: String,
    /// The folder, archive or file that was named.
    pub(super) top: PathBuf,
    /// How far above it its folder `data` lies.
    pub(super) depth: usize,
}

/// Reads every `*.json` below the paths and in archives, in order of names. Also returns a report item for
/// each link that cannot be followed.
///
/// # Errors
/// Exit code 2 for a path that cannot be read or holds none, 3 for a file that is no text.
pub(super) fn read(paths: &[PathBuf], game: Game) -> Result<(Vec<Input>, Vec<Item>), Failure> {
    let mut walk = Walk { game, files: Vec::new(), skipped: Vec::new(), open: Vec::new(), seen: 0 };
    let mut found = Vec::new();
    for path in paths {
        let about = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
        match about.is_dir() {
            true => {
                let earlier = std::mem::take(&mut walk.files);
                walk.folder(path, path)?;
                if game == Game::Hytale {
                    game.narrow(&mut walk.files, |(path, ..)| path);
                }
                walk.files.extend(earlier);
            }
            false if archive::is_archive(path) => found.extend(archive::read(path, game)?),
            false => {
                let below = PathBuf::from(path.file_name().unwrap_or_default());
                walk.files.push((path.clone(), below, path.clone()));
            }
        }
    }
    walk.files.sort();
    walk.files.dedup_by(|a, b| a.0 == b.0);
    let count = walk.files.len() + found.len();
    if count == 0 {
        return Err(Failure::usage("no *.json file in the given paths")
            .hint("name loot tables, the folder that holds them, or a .zip or .jar of them"));
    }
    if count > DOCUMENT_COUNT_MAX {
        return Err(Failure::usage(format!("{count} documents, limit {DOCUMENT_COUNT_MAX}"))
            .hint("import folder by folder, each to a rule set of its own"));
    }
    for (path, below, top) in walk.files {
        let (id, text, depth) =
            (game.id(&path, &below), text(&path, DOCUMENT_BYTES_MAX)?, depth(&path));
        found.push(Found { path, id, text, top, depth });
    }
    walk.skipped.sort_by(|a, b| a.path.cmp(&b.path));
    Ok((uppermost(found), walk.skipped))
}

/// Packs for several versions of the game have a table again in folders of their own (`overlays`): the one that
/// lies highest counts, the others are told.
fn uppermost(found: Vec<Found>) -> Vec<Input> {
    let mut highest: BTreeMap<(PathBuf, String), usize> = BTreeMap::new();
    for one in &found {
        let depth = highest.entry((one.top.clone(), one.id.clone())).or_insert(one.depth);
        *depth = one.depth.min(*depth);
    }
    let (mut inputs, mut below) = (Vec::new(), Vec::new());
    for Found { path, id, text, top, depth } in found {
        let path = path.display().to_string();
        match highest.get(&(top, id.clone())) {
            Some(least) if *least < depth => below.push(path),
            _ => inputs.push(Input { path, id, text }),
        }
    }
    if let Some(first) = below.first() {
        output::note(&format!(
            "not read: {first}{}, since the pack has the same table higher up\n  hint: name the folder above its `data` to import that one",
            match below.len() {
                1 => String::new(),
                more => format!(" and {} more", more - 1),
            }
        ));
    }
    inputs
}

/// Reads one document, at most a byte more than may be: the import refuses it then.
pub(super) fn text(path: &Path, bytes_max: usize) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    file.take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| unreadable(path, &error))?;
    decode(path, bytes, bytes_max)
}

/// Text as editors write it, of a document that was read as far as it may be.
pub(super) fn decode(path: &Path, bytes: Vec<u8>, bytes_max: usize) -> Result<String, Failure> {
    // Where the limit cuts a character in two, the length is what is wrong.
    if bytes.len() > bytes_max {
        return Ok(String::from_utf8_lossy(&bytes).into_owned());
    }
    if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) {
        return decoded(bytes).map_err(|error| {
            Failure::new(Exit::Findings, format!("{}: {error}", path.display()))
                .hint("save the file as UTF-8")
        });
    }
    String::from_utf8(bytes).map_err(|error| {
        let offset = error.utf8_error().valid_up_to();
        let message = format!("{}: byte {offset} is not UTF-8", path.display());
        Failure::new(Exit::Findings, message).hint("save the file as UTF-8")
    })
}

pub(super) fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display())).hint("check the path")
}

struct Walk {
    game: Game,
    skipped: Vec<Item>,
    /// The real paths of the folders that are being read, outermost first.
    open: Vec<PathBuf>,
    /// With their paths below the folder that was named, and that folder.
    files: Vec<(PathBuf, PathBuf, PathBuf)>,
    seen: usize,
}

impl Walk {
    fn skip(&mut self, link: &Path, effect: Effect, reason: String) {
        self.skipped.push(Item {
            path: link.display().to_string(),
            line: 1,
            column: 1,
            pointer: String::new(),
            value: fs::read_link(link).unwrap_or_default().display().to_string(),
            fate: Fate::LeftOut,
            to: None,
            reason: Some(reason),
            hint: Some("repair or remove the link".to_owned()),
            effect: Some(effect),
        });
    }

    fn folder(&mut self, top: &Path, folder: &Path) -> Result<(), Failure> {
        let real = fs::canonicalize(folder).map_err(|error| unreadable(folder, &error))?;
        if self.open.iter().any(|open| open.starts_with(&real)) {
            let effect = if self.open.contains(&real) { Effect::Nothing } else { Effect::Odds };
            self.skip(folder, effect, "the link leads to a folder that contains it".to_owned());
            return Ok(());
        }
        if self.open.len() > FOLDER_DEPTH_MAX {
            let message =
                format!("{}: folders are nested deeper than {FOLDER_DEPTH_MAX}", folder.display());
            return Err(Failure::usage(message).hint("name the folder with the loot tables"));
        }
        self.open.push(real);
        for entry in fs::read_dir(folder).map_err(|error| unreadable(folder, &error))? {
            let entry = entry.map_err(|error| unreadable(folder, &error))?;
            self.seen += 1;
            if self.seen > ENTRY_COUNT_MAX {
                let message = format!("{}: more than {ENTRY_COUNT_MAX} files", top.display());
                return Err(Failure::usage(message).hint("name the folder with the loot tables"));
            }
            let path = entry.path();
            match fs::metadata(&path) {
                Ok(target) if target.is_dir() => self.folder(top, &path)?,
                Ok(target) if target.is_file() && self.game.may_hold_loot(&path) => {
                    let below = path.strip_prefix(top).unwrap_or(&path).to_owned();
                    self.files.push((path, below, top.to_owned()));
                }
                Ok(_) => {}
                Err(error) if path.is_symlink() => {
                    self.skip(&path, Effect::Odds, format!("cannot follow the link: {error}"));
                }
                Err(error) => return Err(unreadable(&path, &error)),
            }
        }
        self.open.pop();
        Ok(())
    }
}

fn parts(path: &Path) -> Vec<String> {
    path.iter().map(|part| part.to_string_lossy().into_owned()).collect()
}

/// `data/NAMESPACE/KIND` in a path, with what follows.
fn packed(path: &Path) -> Option<(String, String, Vec<String>)> {
    let parts = parts(path);
    let at = parts.iter().rposition(|part| part == "data")?;
    let [namespace, kind, rest @ ..] = &parts[at + 1..] else { return None };
    (!rest.is_empty()).then(|| (namespace.clone(), kind.clone(), rest.to_vec()))
}

/// Whether a data pack has a loot table there.
fn is_packed(path: &Path) -> bool {
    packed(path).is_some() && !elsewhere(path)
}

/// Folders above the folder `data` of a data pack.
pub(super) fn depth(path: &Path) -> usize {
    parts(path).iter().rposition(|part| part == "data").unwrap_or(0)
}

/// Whether a data pack has something other than loot tables there.
fn elsewhere(path: &Path) -> bool {
    packed(path).is_some_and(|(_, kind, _)| kind != "loot_table" && kind != "loot_tables")
}

/// `data/hunt/loot_table/chests/crypt.json` is `hunt:chests/crypt`; outside a data pack the path
/// below what was named counts, as one of `minecraft`.
fn id(path: &Path, below: &Path) -> String {
    let (namespace, mut rest) = match packed(path).filter(|_| !elsewhere(path)) {
        Some((namespace, _, rest)) => (namespace, rest),
        None => ("minecraft".to_owned(), parts(below)),
    };
    if let Some(last) = rest.last_mut()
        && let Some(stem) = last.strip_suffix(".json").or(last.strip_suffix(".JSON"))
    {
        *last = stem.to_owned();
    }
    format!("{namespace}:{}", rest.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_follow_the_folders_of_a_data_pack() {
        for (path, below, expected) in [
            ("/a/data/hunt/loot_table/chests/crypt.json", "crypt.json", "hunt:chests/crypt"),
            ("data/minecraft/loot_tables/fish.json", "fish.json", "minecraft:fish"),
            ("tables/chests/crypt.json", "chests/crypt.json", "minecraft:chests/crypt"),
            ("data/crypt.json", "crypt.json", "minecraft:crypt"),
        ] {
            assert_eq!(id(Path::new(path), Path::new(below)), expected);
        }
        assert!(elsewhere(Path::new("data/hunt/recipe/bread.json")));
        assert!(!elsewhere(Path::new("data/crypt.json")));
    }
}
