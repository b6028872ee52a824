//! Files that Cargo has built with the running test.
//!
//! Cargo tells a test where binaries are, but not libraries. It gives each compilation of a package its own
//! directory, `PROFILE/build/PACKAGE/HASH/out`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};

/// Returns the directory of the running test's profile, such as `target/debug`.
pub fn profile_dir() -> Result<PathBuf> {
    let test = std::env::current_exe()?;
    let build = test.ancestors().nth(4).filter(|build| build.ends_with("build"));
    let profile = build.and_then(|build| build.parent());
    Ok(profile.with_context(|| format!("{} is not where Cargo built it", test.display()))?.into())
}

/// Returns the outputs of every compilation of `package` in that profile, including outdated ones.
pub fn of_package(package: &str) -> Result<Vec<PathBuf>> {
    let builds = profile_dir()?.join("build").join(package);
    let mut files = Vec::new();
    for build in fs::read_dir(&builds).with_context(|| format!("read {}", builds.display()))? {
        let outputs = fs::read_dir(build?.path().join("out")).into_iter().flatten();
        files.extend(outputs.flatten().map(|file| file.path()));
    }
    Ok(files)
}

/// Returns the C library with this extension, `so` or `a`. The latest build has the current sources, because
/// Cargo brought one up to date before it ran the test.
pub fn c_library(extension: &str) -> Result<PathBuf> {
    let name = format!("libcairn_c.{extension}");
    let builds = of_package("cairn-c")?.into_iter().filter(|file| file.ends_with(&name));
    let latest = builds.max_by_key(|file| fs::metadata(file).and_then(|file| file.modified()).ok());
    latest.with_context(|| format!("{name} was not built with this test"))
}
