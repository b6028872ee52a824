//! The files that changed, according to git.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::step::text;

/// Changed, added and deleted files, including untracked ones.
#[derive(Debug)]
pub(crate) struct Changes {
    /// A description of the compared range, for display.
    pub(crate) scope: String,
    /// Relative to the workspace root.
    pub(crate) files: BTreeSet<PathBuf>,
}

/// Everything that changed since the history of `revision` and `HEAD` diverged.
pub(crate) fn since(root: &Path, revision: &str) -> Result<Changes, String> {
    let git = |arguments: &[&str]| text(Command::new("git").current_dir(root).args(arguments));
    let base = git(&["merge-base", "--end-of-options", revision, "HEAD"])?;
    // Without `--no-renames`, a file that moved between crates would count for its new crate only.
    let tracked = git(&["diff", "--name-only", "--no-renames", "--relative", "-z", base.trim()])?;
    let untracked = git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    let files = tracked.split_terminator('\0').chain(untracked.split_terminator('\0'));
    let scope = format!("changes since {revision}");
    Ok(Changes { scope, files: files.map(PathBuf::from).collect() })
}

/// Returns the uncommitted changes. In a clean tree, falls back to the commits that are not on `main` or
/// `origin/main`, then to the last commit.
pub(crate) fn latest(root: &Path) -> Result<Changes, String> {
    let uncommitted = Changes { scope: "uncommitted changes".to_owned(), ..since(root, "HEAD")? };
    if !uncommitted.files.is_empty() {
        return Ok(uncommitted);
    }
    // A clone may lack any of these revisions.
    let bases = ["main", "origin/main", "HEAD~1"].into_iter();
    let mut committed = bases.filter_map(|base| since(root, base).ok());
    Ok(committed.find(|changes| !changes.files.is_empty()).unwrap_or(uncommitted))
}

/// Returns every file of the working tree that git does not ignore, relative to `root`.
pub(crate) fn all_files(root: &Path) -> Result<BTreeSet<PathBuf>, String> {
    let list = ["ls-files", "--cached", "--others", "--exclude-standard", "-z"];
    let files = text(Command::new("git").current_dir(root).args(list))?;
    let files = files.split_terminator('\0').map(PathBuf::from);
    Ok(files.filter(|file| root.join(file).is_file()).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    #[ignore = "needs git"]
    fn uncommitted_work_comes_first_then_the_branch_then_the_last_commit() {
        let repository = tempfile::tempdir().unwrap();
        let root = repository.path();
        let git = |line: &str| {
            let mut git = Command::new("git");
            git.current_dir(root).env("GIT_CONFIG_GLOBAL", "/dev/null");
            git.args(["-c", "user.name=test", "-c", "user.email=test@example.org"]);
            text(git.args(line.split(' '))).unwrap();
        };
        let commit = |file: &str| {
            fs::write(root.join(file), file).unwrap();
            git("add --all");
            git("commit --message change");
        };
        let names = |changes: Result<Changes, String>| -> Vec<String> {
            changes.unwrap().files.iter().map(|file| file.display().to_string()).collect()
        };

        git("init --initial-branch main");
        commit("a");
        assert_eq!(names(latest(root)), [""; 0]);
        commit("b");
        assert_eq!(names(latest(root)), ["b"]);

        git("switch --create topic");
        commit("c");
        commit("d");
        git("switch main");
        commit("only-on-main");
        git("switch topic");
        assert_eq!(names(latest(root)), ["c", "d"]);

        git("mv a moved");
        fs::write(root.join("b"), "edited").unwrap();
        fs::write(root.join("né w"), "untracked").unwrap();
        assert_eq!(names(latest(root)), ["a", "b", "moved", "né w"]);
        assert_eq!(names(since(root, "main")), ["a", "b", "c", "d", "moved", "né w"]);
        fs::remove_file(root.join("c")).unwrap();
        assert_eq!(all_files(root), Ok(["b", "d", "moved", "né w"].map(PathBuf::from).into()));
        assert!(since(root, "no-such-branch").is_err());
    }
}
