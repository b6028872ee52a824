//! Asks Git whether a version's sources include a released commit, and which commit a version was built from.

use std::path::{Path, PathBuf};

use cairn_ruleset::contents::Contents;
use cairn_ruleset::image::Image;
use cairn_ruleset::lang::Options;

use super::git;
use crate::compile;
use crate::eval::Traced;
use crate::git::Git;
use crate::version::Version;

/// The location of a version's sources in Git.
#[derive(Clone, Copy)]
pub enum Checkout<'a> {
    /// A rule directory, or a file in it.
    Path(&'a Path),
    /// A published version's revision, which the working directory's repository may know.
    Revision(&'a str),
}

impl<'a> Checkout<'a> {
    /// Returns whether Git has the sources.
    pub(super) fn is_known(self) -> bool {
        self.head().is_some()
    }

    /// Returns whether `revision` is a commit that the sources lack; `None` if Git cannot tell. A commit with the
    /// same patch counts, as after a rebase or the squash merge of one commit.
    pub(super) fn lacks(self, revision: &str) -> Option<bool> {
        let (folder, head) = self.head().filter(|_| is_hash(revision))?;
        let git = |fixed| Git::reader(&folder, fixed);
        // These fail for a commit that was not fetched.
        let is_empty = |fixed, range: String| {
            git(fixed).args([range.as_str(), "--"]).text().is_ok_and(|commits| commits.is_empty())
        };
        if is_empty(
            "rev-list --cherry-pick --right-only --no-merges",
            format!("{head}...{revision}"),
        ) {
            return Some(false);
        }
        // A shallow clone can tell only if it reaches back to where the two have diverged.
        let is_conclusive = git("rev-parse --is-shallow-repository").text().ok()? == "false"
            || is_empty("rev-list --max-parents=0", format!("{revision}..{head}"));
        is_conclusive.then_some(true)
    }

    /// Returns a folder of the repository, and the commit that has the sources.
    fn head(self) -> Option<(PathBuf, &'a str)> {
        let (path, head, list) = match self {
            Checkout::Path(path) => (Path::new(".").join(path), "HEAD", "ls-tree"),
            Checkout::Revision(head) if is_hash(head) => (".".into(), head, "ls-tree --full-tree"),
            Checkout::Revision(_) => return None,
        };
        let folder = path.parent().filter(|_| path.is_file()).unwrap_or(&path);
        let tracked = Git::reader(folder, list).args([head]).bytes().ok()?;
        (!tracked.is_empty()).then(|| (folder.to_owned(), head))
    }
}

/// Returns whether a revision looks like a commit. Digits alone are more likely a build number or a date.
pub fn is_hash(text: &str) -> bool {
    (7..=64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        && text.parse::<u64>().is_err()
}

/// Returns a published version with [its sources](sources_of). Without `rules`, it looks for the rule set in the working directory's repository.
pub fn with_sources(rules: Option<&Path>, version: &Version) -> Option<Version> {
    version.contents.source.is_none().then_some(())?;
    let folders =
        rules.map_or_else(|| folders_of(&version.contents.ruleset), |path| vec![path.into()]);
    let found =
        folders.iter().find_map(|path| sources_of(path, version, Options::default()))?.version;
    Some(Version { label: version.label.clone(), ..found })
}

/// Returns the folders of the working directory's repository in which a tracked file declares the rule set.
fn folders_of(ruleset: &str) -> Vec<PathBuf> {
    /// Each costs up to three compilations.
    const FOLDERS_MAX: usize = 4;
    let Ok(root) = Git::reader(Path::new("."), "rev-parse --show-toplevel").text() else {
        return Vec::new();
    };
    let root = Path::new(&root);
    let tracked = Git::reader(root, "ls-files -z").items().unwrap_or_default();
    let declares = |path: &PathBuf| {
        let text = std::fs::read_to_string(path).unwrap_or_default();
        text.split("ruleset")
            .skip(1)
            .any(|rest| rest.trim_start().starts_with(&format!("\"{ruleset}\"")))
    };
    let files = tracked.iter().filter(|name| name.ends_with(".rules.hcl"));
    let files = files.map(|name| root.join(name)).filter(declares);
    files.filter_map(|path| Some(path.parent()?.to_owned())).take(FOLDERS_MAX).collect()
}

/// Returns the rules at `path` that compile to the content of `version`: those of its revision, of `HEAD`, or
/// else the current files. `options` may ask for a trace.
pub fn sources_of(path: &Path, version: &Version, options: Options) -> Option<Traced> {
    let current =
        || compile(path, options).filter(|now| is_same(&now.version.contents, &version.contents));
    committed(path, version, options).map(|(_, found)| found).or_else(current)
}

/// Returns the commit in which the rules at `path` compile to the content of `version`, if it is its revision or `HEAD`.
pub fn commit_of(path: &Path, version: &Version) -> Option<String> {
    committed(path, version, Options::default()).map(|(commit, _)| commit)
}

fn committed(path: &Path, version: &Version, options: Options) -> Option<(String, Traced)> {
    let folder = cairn_sources::base(path).ok()?;
    let commits =
        [&version.revision, "HEAD"].into_iter().filter_map(|name| git::commit(&folder, name));
    let mut commits: Vec<String> = commits.collect();
    commits.dedup();
    commits.into_iter().find_map(|commit| {
        let found = compile_at(path, &folder, &commit, options)?;
        is_same(&found.version.contents, &version.contents).then_some((commit, found))
    })
}

fn compile_at(path: &Path, folder: &Path, commit: &str, options: Options) -> Option<Traced> {
    // Imports and content outside the folder, as far as the checkout still names them.
    let sources = cairn_sources::read(path).ok()?;
    let quoted = sources.iter().flat_map(|file| file.text.split('"'));
    let names = quoted.chain(sources.iter().map(|file| file.name.as_str()));
    let is_beside = |name: &&str| name.strip_prefix("../").is_some_and(|rest| !rest.contains(".."));
    let paths: Vec<&str> = names.filter(is_beside).chain(["."]).collect();
    let parent = tempfile::tempdir().ok()?;
    let mut copy = parent.path().join(folder.file_name()?);
    // Such a text may be no path at all, or lie outside the repository.
    git::export(folder, commit, &paths, &copy)
        .or_else(|| git::export(folder, commit, &["."], &copy))?;
    copy.extend(path.file_name().filter(|_| path.is_file()));
    compile(&copy, options)
}

fn compile(path: &Path, options: Options) -> Option<Traced> {
    Traced::compiled(path, compile::check_earlier(path, options).ok()?).ok()
}

/// Whether two versions differ only in their number and provenance.
fn is_same(a: &Contents, b: &Contents) -> bool {
    let [code, other_code] = [a, b].map(|one| one.fragments.iter().map(|code| code.digest));
    let images = Image::open(&a.image[..]).ok().zip(Image::open(&b.image[..]).ok());
    (&a.schema, &a.params, &a.tables, &a.timers) == (&b.schema, &b.params, &b.tables, &b.timers)
        && code.eq(other_code)
        && images.is_some_and(|(a, b)| a.content().bytes() == b.content().bytes())
}
