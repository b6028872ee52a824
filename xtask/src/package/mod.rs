//! `package`: builds the Debian package, the archive and the container image.
//!
//! All three contain the same binary, which generates its own completions and man pages.

mod deb;
mod games;
mod image;
mod java;
mod native;
mod nuget;
mod portable;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::step::{cargo, output, root, run};
use crate::version::VERSION;

pub(crate) const USAGE: &str = "\
Usage: cargo xtask package [deb|tar|image]... [--binary FILE] [--into DIR]
       cargo xtask package games [c|csharp|nuget|java|wheel|go|npm]... [--library FILE] [--into DIR]

  deb            cairn_VERSION_ARCH.deb: binary, unit, configuration file, completions, man pages
  tar            the same files for other systems, as cairn-VERSION-ARCH.tar.gz
  image          cairn-VERSION-ARCH.oci.tar, for `podman load` and `docker load`
  --binary FILE  package this binary instead of building the release one (faster, but larger)
  --into DIR     output directory (default: target/package)
  games          the game SDK packages, in target/package/games; see `package games --help`
";

const KINDS: [&str; 3] = ["deb", "tar", "image"];

/// The tree that ships and where packages of it go.
struct Package {
    /// Everything as it is installed, from `/`.
    tree: PathBuf,
    into: PathBuf,
    /// Seconds of compression are for releases.
    quick: bool,
}

/// Builds the packages that are named, or all.
///
/// # Errors
/// A misuse, or the first step that failed.
pub(crate) fn package(args: &[String]) -> Result<(), String> {
    match args.split_first() {
        Some((first, rest)) if first == "games" && rest == ["--help"] => {
            print!("{}", games::USAGE);
            return Ok(());
        }
        Some((first, rest)) if first == "games" => return games::package(rest),
        _ => {}
    }
    let (mut kinds, mut binary, mut into) = (Vec::new(), None, root().join("target/package"));
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || {
            let value = args.next().map(PathBuf::from);
            value.ok_or_else(|| format!("{arg} takes a path\n\n{USAGE}"))
        };
        match arg.as_str() {
            "--binary" => binary = Some(value()?),
            "--into" => into = value()?,
            kind if KINDS.contains(&kind) => kinds.push(kind),
            _ => return Err(format!("`{arg}` is not an argument of package\n\n{USAGE}")),
        }
    }
    let wants = |kind| kinds.is_empty() || kinds.contains(&kind);
    let quick = binary.is_some();
    let binary = match binary {
        Some(binary) => binary,
        None => ship()?,
    };
    let package = Package { tree: into.join("tree"), into, quick };
    package.lay_out(&binary)?;
    if wants("deb") {
        package.deb()?;
    }
    if wants("tar") {
        package.tar()?;
    }
    if wants("image") {
        package.image()?;
    }
    Ok(())
}

/// Builds the program with the profile that ships.
fn ship() -> Result<PathBuf, String> {
    let profile = ["build", "--locked", "-p", "cairn", "--bin", "cairn", "--profile", "dist"];
    run("cairn", cargo().args(profile))?;
    let target = std::env::var_os("CARGO_TARGET_DIR");
    Ok(target.map_or_else(|| root().join("target"), PathBuf::from).join("dist/cairn"))
}

/// The architecture as Debian and the registries of images call it.
fn arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

impl Package {
    fn lay_out(&self, binary: &Path) -> Result<(), String> {
        fresh(&self.tree)?;
        let program = self.tree.join("usr/bin/cairn");
        put(&program, &read(binary)?, 0o755)?;
        run("strip", Command::new("strip").arg(&program))?;

        let share = self.tree.join("usr/share");
        for (shell, file) in [
            ("bash", "bash-completion/completions/cairn"),
            ("zsh", "zsh/vendor-completions/_cairn"),
            ("fish", "fish/vendor_completions.d/cairn.fish"),
        ] {
            put(&share.join(file), &said(&program, &["completions", shell])?, 0o644)?;
        }
        let man = share.join("man/man1");
        make(&man)?;
        said(&program, &["__man", &man.to_string_lossy()])?;
        let mut pages = list(&man)?;
        pages.sort();
        run("man pages", Command::new("gzip").arg("-9n").args(&pages))?;

        for (file, place) in [
            ("cairn.toml", "etc/cairn/cairn.toml"),
            ("cairn.service", "usr/lib/systemd/system/cairn.service"),
            ("sysusers.conf", "usr/lib/sysusers.d/cairn.conf"),
        ] {
            put(&self.tree.join(place), &read(&root().join("packaging").join(file))?, 0o644)?;
        }
        // Its files are secrets of the agent.
        make(&self.tree.join("etc/cairn/trust"))?;
        put(&share.join("doc/cairn/copyright"), &read(&root().join("LICENSE"))?, 0o644)
    }

    fn tar(&self) -> Result<(), String> {
        let name = format!("cairn-{VERSION}-{}", arch());
        let level = if self.quick { "gzip -1n" } else { "gzip -9n" };
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
            .arg(format!("--mtime=@{}", epoch()?))
            .arg(format!("--transform=s,^[.],{name},"))
            .args(["--use-compress-program", level, "--file"])
            .arg(self.into.join(format!("{name}.tar.gz")))
            .arg("--directory")
            .arg(&self.tree)
            .arg(".");
        run("tar", &mut tar)
    }
}

/// When the commit was made, so that one commit gives the same packages twice.
fn epoch() -> Result<String, String> {
    if let Ok(named) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(named);
    }
    let mut git = Command::new("git");
    git.current_dir(root()).args(["log", "-1", "--format=%ct"]);
    let time = String::from_utf8_lossy(&output(&mut git)?).trim().to_owned();
    Ok(if time.is_empty() { "0".to_owned() } else { time })
}

/// What the program prints, whatever the settings of whoever packages it.
fn said(program: &Path, args: &[&str]) -> Result<Vec<u8>, String> {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAIRN_") {
            command.env_remove(name);
        }
    }
    output(command.args(args))
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))
}

fn list(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let failed = |error: std::io::Error| format!("cannot list {}: {error}", dir.display());
    let entries = fs::read_dir(dir).map_err(failed)?;
    entries.map(|entry| entry.map(|entry| entry.path()).map_err(failed)).collect()
}

/// Makes a directory and those above it, with the mode that a system has them.
fn make(dir: &Path) -> Result<(), String> {
    run_quiet(Command::new("install").args(["-d", "-m", "755"]).arg(dir))
}

/// Makes a directory anew.
fn fresh(dir: &Path) -> Result<(), String> {
    if dir.exists() {
        fs::remove_dir_all(dir)
            .map_err(|error| format!("cannot remove {}: {error}", dir.display()))?;
    }
    make(dir)
}

fn run_quiet(command: &mut Command) -> Result<(), String> {
    output(command).map(drop)
}

/// Writes a file with exactly this mode, whatever the umask.
fn put(file: &Path, bytes: &[u8], mode: u32) -> Result<(), String> {
    if let Some(dir) = file.parent() {
        make(dir)?;
    }
    fs::write(file, bytes)
        .and_then(|()| fs::set_permissions(file, fs::Permissions::from_mode(mode)))
        .map_err(|error| format!("cannot write {}: {error}", file.display()))
}
