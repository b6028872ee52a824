//! Asks Git whether a version's sources include a released commit.

use std::path::Path;
use std::process::Command;

/// The location of a version's sources in Git.
#[derive(Clone, Copy)]
pub enum Checkout<'a> {
    /// A rule directory, or a file in it.
    Path(&'a Path),
    /// A published version's revision, which the working directory's repository may know.
    Revision(&'a str),
}

impl Checkout<'_> {
    /// Returns whether `revision` is a commit that the sources lack; `false` if Git cannot tell.
    pub(super) fn lacks(self, revision: &str) -> bool {
        let (path, head) = match self {
            Checkout::Path(path) => (Path::new(".").join(path), "HEAD"),
            Checkout::Revision(head) if is_hash(head) => (".".into(), head),
            Checkout::Revision(_) => return false,
        };
        let folder = path.parent().filter(|_| path.is_file()).unwrap_or(&path);
        let git = |args: &[&str]| {
            let mut git = Command::new("git");
            // Neither run a program from the repository's configuration nor contact a remote.
            git.args(["-c", "core.fsmonitor=", "-c", "protocol.allow=never"]).args(args);
            let output = git.env("GIT_NO_LAZY_FETCH", "1").current_dir(folder).output().ok()?;
            output.status.success().then_some(output.stdout)
        };
        is_hash(revision)
            && git(&["ls-tree", head]).is_some_and(|tracked| !tracked.is_empty())
            && git(&["rev-parse", "--is-shallow-repository"])
                .is_some_and(|is| is.starts_with(b"false"))
            && git(&["merge-base", "--is-ancestor", revision, head]).is_none()
    }
}

/// Digits alone are more likely a build number or a date.
fn is_hash(text: &str) -> bool {
    (7..=64).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_hexdigit())
        && text.parse::<u64>().is_err()
}
