//! `--git`: the checkout that a console edits, and its upstream branch.
//!
//! The checkout changes in only two ways: by a commit, and by a fast-forward to a [merge](merge) that has been
//! tested. So no interruption leaves a merge in progress or a conflict marker. Every call blocks.

mod merge;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};

use cairn_authoring::compile::Compilation;
use cairn_authoring::git::Git;
use cairn_types::failure::Failure;

pub(super) use self::merge::Merged;

/// The last line of a commit that a designer has made in the console.
const TRAILER: &str = "Saved-in: cairn console";
/// A page fetches in the background if the last fetch is older.
const FETCH_INTERVAL: Duration = Duration::from_secs(2);
/// A page waits so long for that fetch, unless the last one has failed.
const FETCH_PATIENCE: Duration = Duration::from_millis(700);
/// Maximum number of commits that a page lists.
const LISTED_MAX: &str = "--max-count=200";

pub(crate) struct Repository {
    /// The canonical top of the work tree, to which all file names are relative.
    root: PathBuf,
    /// The rule directory or file, and its canonical folder.
    rules: PathBuf,
    folder: PathBuf,
    /// Held during a fetch.
    fetching: Mutex<()>,
    /// The end of the last fetch, and its failure.
    fetched: Mutex<Option<(Instant, Option<Failure>)>>,
}

/// The branch that the current one follows. The user may switch branches while the console runs.
struct Upstream {
    remote: String,
    /// The branch's full name at the remote, and the local reference that tracks it.
    branch: String,
    tracking: String,
}

/// The checkout's place, as of the last fetch.
pub(super) struct Position {
    /// Such as `origin/main`.
    pub(super) upstream: String,
    pub(super) ahead: Vec<Commit>,
    pub(super) behind: Vec<Commit>,
    pub(super) fetch_failure: Option<Failure>,
}

pub(super) struct Commit {
    pub(super) hash: String,
    pub(super) author: String,
    pub(super) subject: String,
    pub(super) is_by_hand: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Repository {
    /// Exit code 2 unless `rules` is in a checkout that can commit, and has an upstream branch.
    pub(super) fn open(rules: &Path) -> Result<Repository, Failure> {
        let refused =
            |reason: String, hint: &str| Failure::usage(format!("--git: {reason}")).hint(hint);
        let unreadable = |error: std::io::Error| {
            Failure::usage(format!("cannot read {}: {error}", rules.display()))
        };
        let folder = cairn_sources::base(rules).map_err(unreadable)?;
        let version = Git::new(&folder, "version")
            .text()
            .map_err(|failure| refused(failure.message, "install Git 2.38 or later"))?;
        let numbers = version.split([' ', '.']).filter_map(|part| part.parse::<u32>().ok());
        if numbers.lt([2, 38]) {
            return Err(refused(format!("{version} is too old"), "install Git 2.38 or later"));
        }
        let root =
            Git::new(&folder, "rev-parse --show-toplevel").text().map_err(|failure| Failure {
                rendered: failure.rendered,
                ..refused(
                    format!("{} is not in a Git checkout", rules.display()),
                    "clone the rules' repository, and name the folder in it",
                )
            })?;
        let root = std::fs::canonicalize(root).map_err(unreadable)?;
        let (fetching, fetched) = Default::default();
        let repository = Repository { root, rules: rules.to_owned(), folder, fetching, fetched };
        repository
            .upstream()
            .map_err(|failure| refused(failure.message, &failure.hint.unwrap_or_default()))?;
        repository.git("var GIT_COMMITTER_IDENT").text().map_err(|_| {
            refused(
                "Git does not know who commits".to_owned(),
                "run `git config user.name NAME` and `git config user.email ADDRESS`",
            )
        })?;
        Ok(repository)
    }

    fn git(&self, fixed: &'static str) -> Git {
        Git::new(&self.root, fixed)
    }

    /// Returns the name of a canonical path, unless it is outside the repository.
    fn name_of(&self, path: &Path) -> Option<String> {
        let parts = path.strip_prefix(&self.root).ok()?.iter().map(|part| part.to_str());
        Some(parts.collect::<Option<Vec<_>>>()?.join("/"))
    }

    /// Returns the name of a file that the rules call `name`.
    pub(super) fn name_of_input(&self, name: &str) -> Option<String> {
        self.name_of(&cairn_sources::import_path(&self.folder, name))
    }

    fn upstream(&self) -> Result<Upstream, Failure> {
        let head = self.git("symbolic-ref --quiet HEAD").text().map_err(|_| {
            Failure::usage("the checkout is on no branch")
                .hint("finish any rebase, and run `git switch BRANCH`")
        })?;
        let format =
            "for-each-ref --format=%(upstream:remotename)%00%(upstream:remoteref)%00%(upstream)%00";
        match <[String; 3]>::try_from(self.git(format).args([&head]).items()?) {
            Ok([remote, branch, tracking]) if !tracking.is_empty() => {
                Ok(Upstream { remote, branch, tracking })
            }
            _ => Err(Failure::usage(format!(
                "the branch {} has no upstream",
                head.trim_start_matches("refs/heads/")
            ))
            .hint("run `git push --set-upstream origin HEAD` once")),
        }
    }

    fn commits(&self, range: &str) -> Result<Vec<Commit>, Failure> {
        let all = self
            .git("log --no-show-signature -z --format=%H%n%an%n%s%n%b")
            .args([LISTED_MAX, range, "--"])
            .items()?;
        let commit = |text: &String| {
            let mut lines = text.lines().map(str::to_owned);
            let [hash, author, subject] = std::array::from_fn(|_| lines.next().unwrap_or_default());
            Commit { hash, author, subject, is_by_hand: !lines.any(|line| line == TRAILER) }
        };
        Ok(all.iter().map(commit).collect())
    }

    pub(super) fn position(&self) -> Result<Position, Failure> {
        let Upstream { tracking, .. } = self.upstream()?;
        Ok(Position {
            ahead: self.commits(&format!("{tracking}..HEAD"))?,
            behind: self.commits(&format!("HEAD..{tracking}"))?,
            upstream: tracking.trim_start_matches("refs/remotes/").to_owned(),
            fetch_failure: lock(&self.fetched).as_ref().and_then(|(_, failure)| failure.clone()),
        })
    }

    /// Fetches the remote's branches. If another fetch is running and fails, so does this one.
    pub(super) fn fetch(&self) -> Result<(), Failure> {
        let (asked, _fetching) = (Instant::now(), lock(&self.fetching));
        if let Some((_, Some(failure))) = lock(&self.fetched).as_ref().filter(|(at, _)| *at > asked)
        {
            return Err(failure.clone());
        }
        let fetch = |Upstream { remote, .. }| {
            self.git("fetch --quiet --no-write-fetch-head --no-auto-gc --no-recurse-submodules --")
                .args([remote])
                .bytes()
        };
        let result = self.upstream().and_then(fetch).map(drop);
        *lock(&self.fetched) = Some((Instant::now(), result.clone().err()));
        result
    }

    /// Fetches in the background unless that has just been done, and waits briefly for it.
    pub(super) fn refresh(self: &Arc<Repository>) {
        let last =
            lock(&self.fetched).as_ref().map(|(at, failure)| (at.elapsed(), failure.is_some()));
        if last.is_some_and(|(age, _)| age < FETCH_INTERVAL) || self.fetching.try_lock().is_err() {
            return;
        }
        let (this, (done, ended)) = (self.clone(), mpsc::channel());
        std::thread::spawn(move || done.send(this.fetch()));
        if last.is_none_or(|(_, has_failed)| !has_failed) {
            // The page then shows what the last fetch found.
            let _ = ended.recv_timeout(FETCH_PATIENCE);
        }
    }

    /// Returns whether a version's revision names a commit that the checkout lacks.
    pub(super) fn lacks(&self, revision: &str) -> bool {
        cairn_authoring::plan::checkout::is_hash(revision)
            && self.git("cat-file -e").args([format!("{revision}^{{commit}}")]).bytes().is_err()
    }

    /// Pushes one commit and its ancestors. Without `+` or `--force`, the remote accepts only a fast-forward.
    pub(super) fn push(&self, commit: &Commit) -> Result<(), Failure> {
        let Upstream { remote, branch, .. } = self.upstream()?;
        let push = self.git("push --quiet --no-follow-tags --recurse-submodules=no --");
        push.args([remote, format!("{}:{branch}", commit.hash)]).bytes().map(drop)
    }

    /// Returns those of `names` that differ from the last commit, or that are new. Ignored files never do.
    pub(super) fn changed(&self, names: &[String]) -> Result<Vec<String>, Failure> {
        let list = |fixed| self.git(fixed).args(names).items();
        let ignored = list("ls-files -z --cached --ignored --exclude-standard --")?;
        let all = list("status --porcelain -z --untracked-files=all --no-renames --")?;
        let all = all.iter().filter_map(|line| line.get(3..)).map(str::to_owned);
        Ok(all.filter(|name| !ignored.contains(name)).collect())
    }

    /// Returns the names of the files that go into a version, and of the folders of its `files` blocks.
    fn inputs(&self, compiled: &Compilation) -> BTreeSet<String> {
        let sources = compiled.sources.iter().filter_map(|file| self.name_of_input(&file.name));
        let others = compiled.inputs.paths().chain(compiled.inputs.plain_files());
        sources.chain(others.filter_map(|path| self.name_of(&path))).collect()
    }

    /// Returns the files whose uncommitted changes go into a version, including deleted ones.
    pub(super) fn uncommitted(&self, compiled: &Compilation) -> Result<Vec<String>, Failure> {
        let inputs = self.inputs(compiled);
        // Not the inputs themselves, which may be too many for a command line.
        let parent = self.folder.parent().and_then(|parent| self.name_of(parent));
        let scope = parent.filter(|name| !name.is_empty()).unwrap_or_else(|| ".".to_owned());
        let own = self.name_of(&self.folder).unwrap_or_default();
        let was_input = |name: &String| {
            let is_source = cairn_sources::is_source(Path::new(name))
                || cairn_sources::is_ours(Path::new(name));
            let is_below = |folder: &String| Path::new(name).starts_with(folder);
            !self.root.join(name).exists()
                && (is_source && is_below(&own) || inputs.iter().any(is_below))
        };
        let mut all = self.changed(&[scope])?;
        all.retain(|name| inputs.contains(name) || was_input(name));
        Ok(all)
    }

    /// Commits exactly these files, whatever else is staged.
    pub(super) fn commit(&self, names: &[String], message: &str) -> Result<(), Failure> {
        let present = Vec::from_iter(names.iter().filter(|name| self.root.join(name).exists()));
        if !present.is_empty() {
            let list = String::from_iter(present.iter().map(|name| format!("{name}\0")));
            self.git("add --pathspec-from-file=- --pathspec-file-nul").input(list).bytes()?;
        }
        let commit = self.git(
            "commit --quiet --only --cleanup=whitespace --pathspec-from-file=- --pathspec-file-nul",
        );
        let list = String::from_iter(names.iter().map(|name| format!("{name}\0")));
        commit.args([format!("--message={}", signed(message))]).input(list).bytes().map(drop)
    }
}

/// Returns a commit message: the start of `message` on one line, and the trailer.
fn signed(message: &str) -> String {
    let line = String::from_iter(
        message.chars().take(200).map(|char| if char.is_control() { ' ' } else { char }),
    );
    format!("{line}\n\n{TRAILER}\n")
}
