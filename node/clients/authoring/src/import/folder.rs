//! Finds loot tables in directories, archives and files, and derives their IDs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use cairn_cli::output;
use cairn_ruleset::import::{DOCUMENT_BYTES_MAX, DOCUMENT_COUNT_MAX, Effect, Fate, Input, Item};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use super::archive;

/// Maximum directory nesting depth.
const FOLDER_DEPTH_MAX: usize = 32;
/// Maximum number of directory entries visited. Stops the walk of an unrelated, large tree.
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
            && (self == Game::Hytale || !is_other_resource(path))
    }

    /// Keeps only the files in the game's loot directory, if there are any.
    pub(super) fn retain_loot_files<T>(self, files: &mut Vec<T>, path: impl Fn(&T) -> &Path) {
        let is_loot = |file: &T| match self {
            Game::Minecraft => is_loot_path(path(file)),
            Game::Hytale => path(file).ancestors().any(|folder| folder.ends_with("Server/Drops")),
        };
        if files.iter().any(is_loot) {
            files.retain(is_loot);
        }
    }

    pub(super) fn id(self, path: &Path, relative: &Path) -> String {
        match self {
            Game::Minecraft => id(path, relative),
            Game::Hytale => path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        }
    }
}

pub(super) struct Document {
    pub(super) path: PathBuf,
    pub(super) id: String,
    pub(super) text: String,
    /// The directory, archive or file from the command line.
    pub(super) root: PathBuf,
    /// Number of path components before the `data` directory.
    pub(super) depth: usize,
}

/// Reads every `*.json` below the paths and in archives, in order of names. Also returns a report item for
/// each link that cannot be followed.
///
/// # Errors
/// Exit code 2 for an unreadable path or if no document is found, 3 for a file that is not text.
pub(super) fn read(paths: &[PathBuf], game: Game) -> Result<(Vec<Input>, Vec<Item>), Failure> {
    let mut walk = Walk { game, files: Vec::new(), skipped: Vec::new(), open: Vec::new(), seen: 0 };
    let mut found = Vec::new();
    for path in paths {
        let meta = fs::metadata(path).map_err(|error| unreadable(path, &error))?;
        match meta.is_dir() {
            true => {
                let earlier = std::mem::take(&mut walk.files);
                walk.folder(path, path)?;
                if game == Game::Hytale {
                    game.retain_loot_files(&mut walk.files, |(path, ..)| path);
                }
                walk.files.extend(earlier);
            }
            false if archive::is_archive(path) => found.extend(archive::read(path, game)?),
            false => {
                let relative = PathBuf::from(path.file_name().unwrap_or_default());
                walk.files.push((path.clone(), relative, path.clone()));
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
    for (path, relative, root) in walk.files {
        let (id, text, depth) =
            (game.id(&path, &relative), text(&path, DOCUMENT_BYTES_MAX)?, depth(&path));
        found.push(Document { path, id, text, root, depth });
    }
    walk.skipped.sort_by(|a, b| a.path.cmp(&b.path));
    Ok((drop_overlays(found), walk.skipped))
}

/// Packs for several game versions repeat a table in overlay directories. Keeps the shallowest copy and
/// reports the other copies.
fn drop_overlays(found: Vec<Document>) -> Vec<Input> {
    let mut min_depths: BTreeMap<(PathBuf, String), usize> = BTreeMap::new();
    for one in &found {
        let depth = min_depths.entry((one.root.clone(), one.id.clone())).or_insert(one.depth);
        *depth = one.depth.min(*depth);
    }
    let (mut inputs, mut shadowed) = (Vec::new(), Vec::new());
    for Document { path, id, text, root, depth } in found {
        let path = path.display().to_string();
        match min_depths.get(&(root, id.clone())) {
            Some(least) if *least < depth => shadowed.push(path),
            _ => inputs.push(Input { path, id, text }),
        }
    }
    if let Some(first) = shadowed.first() {
        output::note(&format!(
            "not read: {first}{}, since the pack has the same table higher up\n  hint: name the folder above its `data` to import that one",
            match shadowed.len() {
                1 => String::new(),
                more => format!(" and {} more", more - 1),
            }
        ));
    }
    inputs
}

/// Reads at most `bytes_max + 1` bytes of a document, so that the importer can detect oversized input.
pub(super) fn text(path: &Path, bytes_max: usize) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;
    file.take(bytes_max as u64 + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| unreadable(path, &error))?;
    decode(path, bytes, bytes_max)
}

/// Decodes a possibly truncated document as UTF-8 or UTF-16.
pub(super) fn decode(path: &Path, bytes: Vec<u8>, bytes_max: usize) -> Result<String, Failure> {
    // Truncation may split a character; decode lossily so that the size error is reported.
    if bytes.len() > bytes_max {
        return Ok(String::from_utf8_lossy_owned(bytes));
    }
    let text = cairn_ruleset::encoding::unicode(&bytes).map_err(|error| {
        Failure::new(Exit::Findings, format!("{}: {error}", path.display()))
            .hint("save the file as UTF-8")
    })?;
    Ok(text.into_owned())
}

pub(super) fn unreadable(path: &Path, error: &std::io::Error) -> Failure {
    Failure::usage(format!("cannot read {}: {error}", path.display())).hint("check the path")
}

struct Walk {
    game: Game,
    skipped: Vec<Item>,
    /// The real paths of the folders that are being read, outermost first.
    open: Vec<PathBuf>,
    /// Each file's path, its path relative to the root, and the root.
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

    fn folder(&mut self, root: &Path, folder: &Path) -> Result<(), Failure> {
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
                let message = format!("{}: more than {ENTRY_COUNT_MAX} files", root.display());
                return Err(Failure::usage(message).hint("name the folder with the loot tables"));
            }
            let path = entry.path();
            match fs::metadata(&path) {
                Ok(target) if target.is_dir() => self.folder(root, &path)?,
                Ok(target) if target.is_file() && self.game.may_hold_loot(&path) => {
                    let relative = path.strip_prefix(root).unwrap_or(&path).to_owned();
                    self.files.push((path, relative, root.to_owned()));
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

/// Splits `…/data/NAMESPACE/KIND/REST` into its last three parts.
fn split_pack_path(path: &Path) -> Option<(String, String, Vec<String>)> {
    let parts = parts(path);
    let at = parts.iter().rposition(|part| part == "data")?;
    let [namespace, kind, rest @ ..] = &parts[at + 1..] else { return None };
    (!rest.is_empty()).then(|| (namespace.clone(), kind.clone(), rest.to_vec()))
}

/// Returns whether the path is a loot table of a data pack.
fn is_loot_path(path: &Path) -> bool {
    split_pack_path(path).is_some() && !is_other_resource(path)
}

/// Returns the number of path components before a data pack's `data` directory.
pub(super) fn depth(path: &Path) -> usize {
    parts(path).iter().rposition(|part| part == "data").unwrap_or(0)
}

/// Returns whether the path is a data pack resource other than a loot table.
fn is_other_resource(path: &Path) -> bool {
    split_pack_path(path).is_some_and(|(_, kind, _)| kind != "loot_table" && kind != "loot_tables")
}

/// Derives a table ID: `data/hunt/loot_table/chests/crypt.json` becomes `hunt:chests/crypt`. Outside a data
/// pack, uses the relative path in the `minecraft` namespace.
fn id(path: &Path, relative: &Path) -> String {
    let (namespace, mut rest) = match split_pack_path(path).filter(|_| !is_other_resource(path)) {
        Some((namespace, _, rest)) => (namespace, rest),
        None => ("minecraft".to_owned(), parts(relative)),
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
    fn ids_derive_from_data_pack_paths() {
        for (path, relative, expected) in [
            ("/a/data/hunt/loot_table/chests/crypt.json", "crypt.json", "hunt:chests/crypt"),
            ("data/minecraft/loot_tables/fish.json", "fish.json", "minecraft:fish"),
            ("tables/chests/crypt.json", "chests/crypt.json", "minecraft:chests/crypt"),
            ("data/crypt.json", "crypt.json", "minecraft:crypt"),
        ] {
            assert_eq!(id(Path::new(path), Path::new(relative)), expected);
        }
        assert!(is_other_resource(Path::new("data/hunt/recipe/bread.json")));
        assert!(!is_other_resource(Path::new("data/crypt.json")));
    }
}
