//! `release`: every file of a release, with checksums and notes. It publishes nothing.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{VERSION, list, package, read, recreate_dir, write_file};
use crate::kube;
use crate::programs::require_root;
use crate::step::{output, root, run, target_dir};
use crate::target::Target;

/// The charts in `helm/` that carry the release's version. `cairn chart package` fills in `ruleset`.
const CHARTS: [&str; 2] = ["cairn", "game"];
const CHECKSUMS: &str = "SHA256SUMS";

/// Builds the release `tag` in `target/assets`, for the platform `only` or for all, and writes its notes to
/// `target/notes.md`.
///
/// # Errors
/// Before any build, if the tag is not this version's or the changelog does not date it.
pub(crate) fn release(tag: &str, only: Option<&str>) -> Result<(), String> {
    let only = only.map(Target::parse).transpose()?;
    let changelog = read(&root().join("CHANGELOG.md"))?;
    let notes = notes(tag, VERSION, &String::from_utf8_lossy(&changelog))?;
    require_root("the container images")?;
    let (draft, assets) = (target_dir().join("assets.draft"), target_dir().join("assets"));
    // The assets are renamed into place, so that a failed run leaves none to publish.
    recreate_dir(&assets)?;
    recreate_dir(&draft)?;

    charts(&kube::helm()?, &draft.join("charts"))?;
    let into = |folder: &str| ["--into".to_owned(), draft.join(folder).display().to_string()];
    let targets = Target::ALL.into_iter().filter(|target| only.is_none_or(|only| only == *target));
    let targets =
        Vec::from_iter(targets.map(|target| ["--target".to_owned(), target.triple.to_owned()]));
    for target in &targets {
        package(&[target.clone(), into(&target[1])].concat())?;
    }
    package(&[&["games".to_owned()], targets.as_flattened(), &into("games")].concat())?;
    seal(&draft)?;

    write_file(&target_dir().join("notes.md"), notes.as_bytes(), 0o644)?;
    rename(&draft, &assets)?;
    eprintln!("\nrelease: {} files in {}", list(&assets)?.len(), assets.display());
    Ok(())
}

/// Returns the changelog's section on `version`.
fn notes(tag: &str, version: &str, changelog: &str) -> Result<String, String> {
    if tag.strip_prefix('v') != Some(version) {
        return Err(format!(
            "the tag is `{tag}`, but this checkout is v{version}; tag it so, or change the number \
             with `cargo xtask version`"
        ));
    }
    let heading = format!("## {version} (");
    let mut lines = changelog.lines().skip_while(|line| !line.starts_with(&heading));
    let date = lines.next().and_then(|line| line.strip_prefix(&heading));
    if !date.is_some_and(|date| date.starts_with(|first: char| first.is_ascii_digit())) {
        return Err(format!(
            "CHANGELOG.md needs the heading `{heading}YYYY-MM-DD)`; date the release"
        ));
    }
    let section = Vec::from_iter(lines.take_while(|line| !line.starts_with("## ")));
    Ok(format!("{}\n", section.join("\n").trim()))
}

/// Packages copies of the charts, because Helm writes a chart's dependencies into its folder.
fn charts(helm: &Path, into: &Path) -> Result<(), String> {
    recreate_dir(into)?;
    output(Command::new("cp").arg("-r").arg(root().join("helm")).arg(into))?;
    let mut package = Command::new(helm);
    package.current_dir(into.join("helm")).args(["package", "--dependency-update"]);
    run("charts", package.args(CHARTS).arg("--destination").arg(into))?;
    // The npm package is `cairn-VERSION.tgz` too. Helm ignores the name of the file.
    CHARTS
        .into_iter()
        .map(|chart| format!("{chart}-{VERSION}.tgz"))
        .try_for_each(|name| rename(&into.join(&name), &into.join(format!("helm-{name}"))))
}

fn rename(from: &Path, to: &Path) -> Result<(), String> {
    fs::rename(from, to).map_err(|error| format!("cannot create {}: {error}", to.display()))
}

/// Replaces each folder in `directory` with the files at its top, and writes their checksums.
fn seal(directory: &Path) -> Result<(), String> {
    for folder in list(directory)? {
        for file in list(&folder)?.into_iter().filter(|path| path.is_file()) {
            let asset = directory.join(file.file_name().unwrap_or_default());
            if asset.exists() {
                return Err(format!("two packages are named {}; rename one", asset.display()));
            }
            rename(&file, &asset)?;
        }
        fs::remove_dir_all(&folder)
            .map_err(|error| format!("cannot remove {}: {error}", folder.display()))?;
    }
    let mut files = list(directory)?;
    files.sort();
    let names = files.iter().filter_map(|file| file.file_name());
    let checksums = output(Command::new("sha256sum").current_dir(directory).args(names))?;
    write_file(&directory.join(CHECKSUMS), &checksums, 0o644)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::text;

    const CHANGELOG: &str = "# Changelog\n\n## 1.3.0 (unreleased)\n\nLater.\n\n\
        ## 1.2.0 (2026-01-31)\n\n### Added\n\n- A flag.\n\n## 1.1.0 (2026-01-01)\n\nEarlier.\n";

    #[test]
    fn the_notes_are_the_dated_section_of_the_tagged_version() {
        assert_eq!(notes("v1.2.0", "1.2.0", CHANGELOG).unwrap(), "### Added\n\n- A flag.\n");
        for (tag, version, hint) in [
            ("v1.1.0", "1.2.0", "this checkout is v1.2.0"),
            ("1.2.0", "1.2.0", "this checkout is v1.2.0"),
            ("v1.3.0", "1.3.0", "date the release"),
            ("v1.4.0", "1.4.0", "`## 1.4.0 (YYYY-MM-DD)`"),
        ] {
            let error = notes(tag, version, CHANGELOG).unwrap_err();
            assert!(error.contains(hint), "{error}");
        }
    }

    #[test]
    fn two_files_with_one_name_are_an_error() {
        let directory = tempfile::tempdir().unwrap();
        for folder in ["charts", "games"] {
            write_file(&directory.path().join(folder).join("a.tgz"), b"", 0o644).unwrap();
        }
        assert!(seal(directory.path()).unwrap_err().ends_with("a.tgz; rename one"));
    }

    #[test]
    #[ignore = "needs helm"]
    fn charts_are_packaged_with_their_dependency_and_checksums() {
        let directory = tempfile::tempdir().unwrap();
        let assets = directory.path();
        charts(&kube::helm().unwrap(), &assets.join("charts")).unwrap();
        seal(assets).unwrap();
        assert_eq!(list(assets).unwrap().len(), CHARTS.len() + 1);

        let run = |program, args: [&str; 2]| {
            text(Command::new(program).current_dir(assets).env("LC_ALL", "C").args(args)).unwrap()
        };
        let expected = format!("helm-cairn-{VERSION}.tgz: OK\nhelm-game-{VERSION}.tgz: OK\n");
        assert_eq!(run("sha256sum", ["--check", CHECKSUMS]), expected);
        let files = run("tar", ["-tf", &format!("helm-game-{VERSION}.tgz")]);
        assert!(files.contains("game/charts/cairn/Chart.yaml"), "{files}");
    }
}
