//! `version`: the release number. Its source is `workspace.package.version` in `Cargo.toml`; this command
//! changes it there and in the files that cannot inherit it.

use std::fs;

use crate::step::{cargo, root, run};

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each file that holds the number, with the text around it. `{}` stands for the number.
const VERSIONED_FILES: [(&str, &[&str]); 18] = [
    ("Cargo.toml", &["\nversion = \"{}\"", "{ version = \"{}\", path"]),
    ("helm/cairn/Chart.yaml", &["\nversion: {}\n", "appVersion: {}\n"]),
    ("helm/game/Chart.yaml", &["\nversion: {}\n", "    version: {}\n"]),
    ("examples/kubernetes/agones-daemonset.yaml", &["/cairn:{}"]),
    ("examples/kubernetes/agones-sidecar.yaml", &["/cairn:{}"]),
    ("examples/kubernetes/game-on-daemonset.yaml", &["/cairn:{}"]),
    ("sdk/go/README.md", &["@v{}"]),
    ("sdk/go/report.go", &["\"go {}\""]),
    ("sdk/java/pom.xml", &["<version>{}</version>"]),
    ("sdk/node/src/link.ts", &["\"node {}\""]),
    ("sdk/node/package.json", &["\"version\": \"{}\""]),
    (
        "sdk/node/package-lock.json",
        &["\"cairn\",\n  \"version\": \"{}\"", "\"cairn\",\n      \"version\": \"{}\""],
    ),
    ("sdk/python/src/cairn_game/__init__.py", &["__version__ = \"{}\""]),
    ("docs/games.md", &["-{}", "@v{}"]),
    ("docs/sdk-events.md", &["-{}"]),
    ("docs/files-on-servers.md", &["/cairn:{}"]),
    ("docs/kubernetes.md", &["/cairn-{}-", "/cairn:{}"]),
    ("docs/install.md", &["localhost/cairn:{}"]),
];

/// The workspaces whose lock files name our crates.
const WORKSPACES: [&str; 3] = ["Cargo.toml", "tests/fuzz/Cargo.toml", "tests/rivals/Cargo.toml"];

/// Sets the release number everywhere.
///
/// # Errors
/// If `new` is not `MAJOR.MINOR.PATCH` or a file lacks the current number; nothing is written then.
pub(crate) fn set(new: &str) -> Result<(), String> {
    check(new)?;
    for (file, text) in rewrite_files(new)? {
        fs::write(root().join(file), text).map_err(|error| format!("{file}: {error}"))?;
    }
    WORKSPACES.into_iter().try_for_each(|manifest| {
        run("lock file", cargo().args(["update", "--workspace", "--manifest-path", manifest]))
    })
}

/// Accepts only the form that Cargo, Helm, npm, Go, Python and Debian all write alike.
fn check(version: &str) -> Result<(), String> {
    let is_number = |part: &str| part.parse::<u32>().is_ok_and(|number| number.to_string() == part);
    let parts: Vec<&str> = version.split('.').collect();
    if parts.len() == 3 && parts.into_iter().all(is_number) {
        return Ok(());
    }
    Err(format!("`{version}` is not a release number; write MAJOR.MINOR.PATCH, as in {VERSION}"))
}

/// The text of each file with `new` in place of the current number.
fn rewrite_files(new: &str) -> Result<Vec<(&'static str, String)>, String> {
    let rewrite = |(file, patterns): (&'static str, &[&str])| {
        let read = fs::read_to_string(root().join(file));
        let mut text = read.map_err(|error| format!("{file}: {error}"))?;
        for pattern in patterns {
            let current = pattern.replace("{}", VERSION);
            if !text.contains(&current) {
                return Err(format!(
                    "{file} lacks {current:?}; restore it, and change the number only with \
                     `cargo xtask version`"
                ));
            }
            text = text.replace(&current, &pattern.replace("{}", new));
        }
        Ok((file, text))
    };
    VERSIONED_FILES.into_iter().map(rewrite).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_copy_holds_the_workspace_version() {
        for (file, text) in rewrite_files("98.76.54").unwrap() {
            assert!(text.contains("98.76.54"), "{file}");
        }
    }

    #[test]
    fn a_release_number_has_three_plain_numbers() {
        assert_eq!(check("0.10.2"), Ok(()));
        for invalid in ["", "1.2", "v1.2.3", "1.2.3.4", "1.2.3-rc.1", "1.02.3", "1.+2.3"] {
            assert!(check(invalid).is_err(), "{invalid}");
        }
    }
}
