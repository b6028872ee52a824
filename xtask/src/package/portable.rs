//! The source-only packages, which contain no native code.

use std::path::Path;

use super::games::{archive, copy};
use super::{VERSION, recreate_dir};
use crate::npm::{npm_command, npm_packages};
use crate::step::{root, run};

/// Copies a folder's files and the license.
pub(super) fn copy_files(from: &str, into: &Path) -> Result<(), String> {
    let folder = root().join(from);
    let failed = |error: std::io::Error| format!("cannot read {}: {error}", folder.display());
    for entry in std::fs::read_dir(&folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if entry.file_type().map_err(failed)?.is_file() {
            let name = entry.file_name();
            let name = name.to_string_lossy();
            copy(&format!("{from}/{name}"), &into.join(&*name))?;
        }
    }
    copy("LICENSE", &into.join("LICENSE"))
}

/// Packages the Go module as an archive, for use without a module host.
pub(super) fn go(into: &Path) -> Result<(), String> {
    let name = format!("cairn-go-{VERSION}");
    recreate_dir(&into.join(&name))?;
    for package in ["", "native", "internal/library"] {
        copy_files(&format!("sdk/go/{package}"), &into.join(&name).join(package))?;
    }
    archive(into, &name)
}

/// Builds the tarball that `npm publish` would upload.
pub(super) fn npm(into: &Path) -> Result<(), String> {
    let compiler = npm_packages("node-package", "sdk/node")?;
    let tree = into.join("npm");
    recreate_dir(&tree)?;
    copy_files("sdk/node", &tree)?;
    copy_files("sdk/node/src", &tree.join("src"))?;
    let failed = |error: std::io::Error| format!("cannot write {}: {error}", tree.display());
    std::os::unix::fs::symlink(compiler.join("node_modules"), tree.join("node_modules"))
        .map_err(failed)?;
    let mut pack = npm_command()?;
    pack.current_dir(&tree).args(["pack", "--loglevel=error", "--pack-destination", ".."]);
    run("npm", &mut pack)?;
    std::fs::remove_dir_all(&tree).map_err(failed)
}
