//! The NuGet package: the compiled C# SDK, and the native libraries where `dotnet` finds them.

use std::path::Path;
use std::process::Command;

use super::{VERSION, native, notices, portable, read, recreate_dir, write_file};
use crate::managed;
use crate::step::run;

/// Builds `Cairn.Game.VERSION.nupkg` from stripped libraries, each with its Rust target triple.
pub(super) fn package(
    libraries: &[(&str, &Path)],
    notices: &str,
    into: &Path,
) -> Result<(), String> {
    let (name, tree) = (format!("Cairn.Game.{VERSION}.nupkg"), into.join("nuget"));
    recreate_dir(&tree)?;
    portable::copy_files("sdk/csharp", &tree)?;
    write_file(&tree.join(notices::FILE), notices.as_bytes(), 0o644)?;
    native::lay_out(libraries, &tree.join("runtimes"))?;
    let mut pack = Command::new(managed::dotnet()?);
    pack.current_dir(&tree).args(["pack", "--verbosity", "quiet", "--output", "out"]);
    run("NuGet package", pack.arg(format!("-p:Version={VERSION}")))?;
    write_file(&into.join(&name), &read(&tree.join("out").join(&name))?, 0o644)?;
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}
