//! Downloads tools from package registries into `target/tools`, and logs each step.
//!
//! Nothing is installed into the system: a Debian package is unpacked, never configured, so that no service
//! starts and no file lands outside the clone. Progress goes to standard error, because `cargo xtask tools`
//! prints variables for a shell.

use std::collections::BTreeSet;
use std::io::stderr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::step::{root, run, text};

pub(crate) fn tools_dir() -> PathBuf {
    root().join("target").join("tools")
}

pub(crate) fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file())
}

/// Downloads space-separated Debian packages and unpacks them into `into`, using private package lists.
/// Nothing is configured.
///
/// Also unpacks the dependencies that are not installed. A dependency whose name contains one of `parts` is
/// always unpacked, because the caller expects its files in `into`.
pub(crate) fn unpack_debian(package: &str, parts: &[&str], into: &Path) -> Result<(), String> {
    for needed in ["apt-get", "dpkg-deb"] {
        if on_path(needed).is_none() {
            return Err(format!(
                "{package} is missing, and fetching it needs {needed}; install it and put it on PATH"
            ));
        }
    }
    let apt = tools_dir().join("apt");
    let archives = apt.join(package);
    for folder in [&apt.join("lists/partial"), &apt.join("cache/archives/partial"), &archives, into]
    {
        std::fs::create_dir_all(folder)
            .map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    }
    let options = [
        format!("Dir::State::lists={}", apt.join("lists").display()),
        format!("Dir::Cache={}", apt.join("cache").display()),
        // The sandbox user of apt cannot write below a root-owned clone.
        "APT::Sandbox::User=root".to_owned(),
        // Container images disable these caches, and each command then parses all lists again.
        "Dir::Cache::pkgcache=pkgcache.bin".to_owned(),
        "Dir::Cache::srcpkgcache=srcpkgcache.bin".to_owned(),
        "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false".to_owned(),
    ];
    let apt_get = |subcommand: &str, rest: &[&str]| {
        let mut command = Command::new("apt-get");
        command.current_dir(&archives).arg("-q");
        for option in &options {
            command.args(["-o", option]);
        }
        command.arg(subcommand).args(rest);
        command
    };
    static LISTS: OnceLock<()> = OnceLock::new();
    if LISTS.get().is_none() {
        run("package lists", apt_get("update", &[]).stdout(stderr()))?;
        let _ = LISTS.set(());
    }
    let names: Vec<&str> = package.split(' ').collect();
    let plan = |options: &[&str]| {
        let simulate = ["--simulate", "--no-install-recommends"];
        text(apt_get("install", &simulate).args(options).args(&names))
    };
    // With its own cache, because a cache includes the installed packages.
    let empty = ["-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache=empty.bin"];
    let local_plan = plan(&[])?;
    let full_plan = if parts.is_empty() { String::new() } else { plan(&empty)? };
    let selected = Vec::from_iter(to_unpack(&local_plan, &full_plan, &names, parts));
    run(package, apt_get("download", &selected).stdout(stderr()))?;
    let entries = std::fs::read_dir(&archives)
        .map_err(|error| format!("cannot read {}: {error}", archives.display()))?;
    for archive in entries.filter_map(Result::ok).map(|entry| entry.path()) {
        if archive.extension().is_some_and(|ext| ext == "deb") {
            run("unpack", Command::new("dpkg-deb").arg("-x").arg(archive).arg(into))?;
        }
    }
    std::fs::remove_dir_all(&archives)
        .map_err(|error| format!("cannot remove {}: {error}", archives.display()))
}

/// Selects the packages to unpack from the output of two simulated installations.
fn to_unpack<'a>(
    local_plan: &'a str,
    full_plan: &'a str,
    names: &[&'a str],
    parts: &[&str],
) -> BTreeSet<&'a str> {
    // One line for each package that an installation would add: `Inst NAME (VERSION …)`.
    let added = |plan: &'a str| {
        plan.lines().filter_map(|line| line.strip_prefix("Inst ")?.split_whitespace().next())
    };
    let forced = added(full_plan).filter(|name| parts.iter().any(|part| name.contains(part)));
    added(local_plan).chain(forced).chain(names.iter().copied()).collect()
}

/// Installs conda packages with rattler, the conda project's client library.
const RATTLER: &str = "\
import asyncio, sys
from rattler import VirtualPackage, install, solve
async def main(prefix, *specs):
    records = await solve(['conda-forge'], specs, virtual_packages=VirtualPackage.detect())
    await install(records, prefix, show_progress=False)
asyncio.run(main(*sys.argv[1:]))
";

/// Installs packages of conda-forge into a prefix below `target/tools` and returns the prefix. Uses
/// micromamba if it is on `PATH`, and PyPI's `py-rattler` otherwise.
pub(crate) fn conda(folder: &str, packages: &[&str]) -> Result<PathBuf, String> {
    let prefix = tools_dir().join(folder);
    // Written last: an interrupted installation, or one of other versions, is replaced.
    let (stamp, specs) = (prefix.join("installed"), packages.join(" "));
    if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == specs) {
        return Ok(prefix);
    }
    let _ = std::fs::remove_dir_all(&prefix);
    let mut install = Command::new("micromamba");
    if on_path("micromamba").is_some() {
        install.args(["create", "--quiet", "--yes", "--override-channels"]);
        install.args(["--channel", "conda-forge", "--prefix"]);
    } else {
        let library = pip("rattler", &["py-rattler==0.30.*"])?;
        let script = library.join("install.py");
        std::fs::write(&script, RATTLER)
            .map_err(|error| format!("cannot write {}: {error}", script.display()))?;
        install = Command::new("python3");
        install.arg(script);
    }
    // Both clients keep their caches and lists below the home directory otherwise.
    let cache = tools_dir().join("conda");
    for variable in ["MAMBA_ROOT_PREFIX", "RATTLER_CACHE_DIR", "XDG_CACHE_HOME"] {
        install.env(variable, &cache);
    }
    run(&specs, install.arg(&prefix).args(packages))?;
    std::fs::write(&stamp, specs)
        .map_err(|error| format!("cannot write {}: {error}", stamp.display()))?;
    Ok(prefix)
}

/// Installs PyPI packages into their own directory in `target/tools`, and returns that directory.
pub(crate) fn pip(folder: &str, packages: &[&str]) -> Result<PathBuf, String> {
    pip_with(Path::new("python3"), folder, packages)
}

/// Like [`pip`], for the interpreter `python`.
pub(crate) fn pip_with(python: &Path, folder: &str, packages: &[&str]) -> Result<PathBuf, String> {
    let into = tools_dir().join(folder);
    let (stamp, specs) = (into.join("installed"), packages.join(" "));
    if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == specs) {
        return Ok(into);
    }
    // Renamed when complete, so that an interrupted installation starts again.
    let staging = tools_dir().join(format!("{folder}.draft"));
    let _ = std::fs::remove_dir_all(&staging);
    let mut install = Command::new(python);
    install.args(["-m", "pip", "install", "--quiet", "--upgrade", "--target"]).arg(&staging);
    install.env("PIP_ROOT_USER_ACTION", "ignore");
    run("pip install", install.args(packages))?;
    let _ = std::fs::remove_dir_all(&into);
    std::fs::rename(&staging, &into)
        .and_then(|()| std::fs::write(&stamp, specs))
        .map_err(|error| format!("cannot create {}: {error}", into.display()))?;
    Ok(into)
}

/// Sets mode 0755.
pub(crate) fn make_executable(file: &Path) -> Result<(), String> {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o755))
        .map_err(|error| format!("{} cannot be made executable: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::to_unpack;

    #[test]
    fn installed_parts_are_unpacked_and_installed_libraries_are_not() {
        let local_plan = "Reading package lists...\nInst libslirp0 (4.7)\nConf libslirp0 (4.7)\n";
        let empty = "Inst libc6 (2.36)\nInst libslirp0 (4.7)\nInst conmon (2.1)\nInst podman (4.3)";
        let selected = Vec::from_iter(to_unpack(local_plan, empty, &["podman"], &["conmon"]));
        assert_eq!(selected, ["conmon", "libslirp0", "podman"]);
    }
}
