//! The ignored tests of the repository, classified by the reason in their `#[ignore]` attribute.
//!
//! `verify` runs all tests except those that it excludes by name, so a test that this scan misses still runs.
//! An unrecognized reason is an error.

use std::fs;
use std::path::{Path, PathBuf};

/// The category of an ignored test, which determines the command that runs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// `needs PROGRAM` or `slow: WHY`: `verify` runs it.
    Verify,
    /// `needs root`, possibly among programs: `verify` runs it as root.
    Root,
    /// `long: WHY`: `nightly` runs it.
    Long,
    /// `long: needs cgroup v1`: `nightly` runs it on a machine that can run pods.
    Pods,
    /// `cross: WHAT`: `cross`, a part of `nightly`, runs it on the packages for another platform.
    Cross,
    /// `writes FILE`: a generator, which only runs by name.
    Writes,
}

impl Class {
    fn from_reason(reason: &str) -> Option<Class> {
        let (first, rest) = reason.split_once(' ')?;
        match first {
            "needs" if rest.split([' ', ',']).any(|word| word == "root") => Some(Class::Root),
            "needs" | "slow:" => Some(Class::Verify),
            "long:" if rest.contains("cgroup v1") => Some(Class::Pods),
            "long:" => Some(Class::Long),
            "cross:" => Some(Class::Cross),
            "writes" => Some(Class::Writes),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) name: String,
    /// Relative to the root of the scan.
    pub(crate) file: PathBuf,
    pub(crate) reason: String,
    pub(crate) class: Class,
}

/// Finds the ignored tests in the Rust files below `root`.
///
/// # Errors
/// If a reason fits no class, or a test that may be left out shares its name with another function.
pub(crate) fn tests(root: &Path) -> Result<Vec<Test>, String> {
    let mut sources = Vec::new();
    read_sources(root, &mut sources)
        .map_err(|error| format!("cannot read the sources in {}: {error}", root.display()))?;
    for (file, _) in &mut sources {
        *file = file.strip_prefix(root).unwrap_or(file).to_owned();
    }
    scan(&sources)
}

/// A nextest filter for these tests.
pub(crate) fn filter<'a>(tests: impl IntoIterator<Item = &'a Test>) -> String {
    let names = Vec::from_iter(tests.into_iter().map(|test| test.name.as_str()));
    if names.is_empty() {
        return "none()".to_owned();
    }
    format!("test(/\\b({})$/)", names.join("|"))
}

fn read_sources(directory: &Path, sources: &mut Vec<(PathBuf, String)>) -> std::io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if !entry.file_type()?.is_dir() {
            if name.ends_with(".rs") {
                sources.push((path.clone(), fs::read_to_string(&path)?));
            }
        } else if name != "target" && name != "node_modules" && !name.starts_with('.') {
            read_sources(&path, sources)?;
        }
    }
    Ok(())
}

fn scan(sources: &[(PathBuf, String)]) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for (file, text) in sources {
        let mut lines = text.lines().map(str::trim);
        while let Some(attribute) = lines.find(|line| line.starts_with("#[ignore")) {
            let name = lines.find_map(function_name).unwrap_or_default().to_owned();
            let reason = attribute.split('"').nth(1).unwrap_or_default().to_owned();
            let class = Class::from_reason(&reason).ok_or_else(|| {
                format!(
                    "{}: the reason for ignoring `{name}` must begin with `needs`, `slow:`, \
                     `long:`, `cross:` or `writes`; see CONTRIBUTING.md",
                    file.display()
                )
            })?;
            tests.push(Test { name, file: file.clone(), reason, class });
        }
    }
    let lines = sources.iter().flat_map(|(_, text)| text.lines());
    let functions: Vec<&str> = lines.filter_map(|line| function_name(line.trim())).collect();
    for test in tests.iter().filter(|test| test.class != Class::Verify) {
        if functions.iter().filter(|name| **name == test.name).count() != 1 {
            return Err(format!(
                "`verify` leaves out `{}` by name, so the name must be unique; rename the test",
                test.name
            ));
        }
    }
    Ok(tests)
}

fn function_name(line: &str) -> Option<&str> {
    let signature = line.trim_start_matches("async ").strip_prefix("fn ")?;
    signature.split('(').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scan_text(text: &str) -> Result<Vec<Test>, String> {
        scan(&[("a.rs".into(), text.to_owned())])
    }

    #[test]
    fn the_reason_decides_the_class() {
        for (reason, class) in [
            ("needs etcd", Class::Verify),
            ("needs chroot", Class::Verify),
            ("slow: 70 seeds", Class::Verify),
            ("needs root, etcd and ip", Class::Root),
            ("needs etcd and root", Class::Root),
            ("long: needs cgroup v1", Class::Pods),
            ("long: a month", Class::Long),
            ("cross: Wine", Class::Cross),
            ("writes the header", Class::Writes),
        ] {
            let text = format!("  #[ignore = \"{reason}\"]\n  #[tokio::test]\n  async fn a() {{}}");
            let tests = scan_text(&text).unwrap();
            assert_eq!((tests.len(), tests[0].name.as_str(), tests[0].class), (1, "a", class));
        }
    }

    #[test]
    fn a_missing_or_unknown_reason_is_an_error() {
        for attribute in ["#[ignore]", "#[ignore = \"flaky for now\"]"] {
            let error = scan_text(&format!("{attribute}\nfn a() {{}}")).unwrap_err();
            assert!(error.starts_with("a.rs: the reason for ignoring `a`"), "{error}");
        }
    }

    #[test]
    fn excluded_test_name_must_be_unique() {
        let error = scan_text("#[ignore = \"long: a month\"]\nfn a() {}\nfn a() {}").unwrap_err();
        assert!(error.contains("must be unique"), "{error}");
    }

    #[test]
    fn every_ignored_test_of_the_repository_has_a_class() {
        let tests = tests(&crate::step::root()).unwrap();
        for class in [Class::Verify, Class::Root, Class::Long, Class::Writes] {
            assert!(tests.iter().any(|test| test.class == class), "no test is {class:?}");
        }
    }
}
