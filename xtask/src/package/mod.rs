//! `package`: builds the Debian package, the archive and the container image.
//!
//! All three contain the same binary, which generates its own completions and man pages. Windows and
//! macOS get only an archive.

mod deb;
mod games;
mod image;
mod java;
mod native;
mod notices;
mod nuget;
mod portable;
mod release;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) use self::release::release;
use crate::step::{cargo, output, root, run, target_dir};
use crate::target::{Os, Target};
use crate::version::VERSION;
use crate::{emulators, toolchain};

pub(crate) const USAGE: &str = "\
Usage: cargo xtask package [deb|tar|image]... [--target TRIPLE] [--binary FILE] [--into DIR]
       cargo xtask package games [c|csharp|nuget|java|wheel|go|npm]... [--library FILE] [--into DIR]

  deb            cairn_VERSION_ARCH.deb: binary, unit, configuration file, completions, man pages
  tar            the same files for other systems, as cairn-VERSION-ARCH.tar.gz, with the
                 configuration file as cairn.toml.example;
                 for macOS and Windows, the binary in cairn-VERSION-OS-ARCH.tar.gz or .zip
  image          cairn-VERSION-ARCH.oci.tar, for `podman load` and `docker load`
  --target TRIPLE
                 x86_64-unknown-linux-gnu, aarch64-unknown-linux-gnu, x86_64-pc-windows-gnu or
                 aarch64-apple-darwin (default: this machine)
  --binary FILE  package this binary instead of building the release one (faster, but larger)
  --into DIR     output directory (default: target/package)
  games          the game SDK packages, in target/package/games; see `package games --help`
";

const KINDS: [&str; 3] = ["deb", "tar", "image"];

/// The staged files and the output settings for Linux packages.
struct Package {
    /// The staging root, laid out as `/` is after installation.
    tree: PathBuf,
    into: PathBuf,
    target: Target,
    /// Whether to use fast compression. Maximum compression takes seconds, and is only for releases.
    quick: bool,
}

/// Builds the named packages, or all by default.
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
    let mut target = None;
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{arg} takes a value\n\n{USAGE}"));
        match arg.as_str() {
            "--target" if target.is_some() => return Err("package takes one --target".to_owned()),
            "--target" => target = Some(Target::parse(value()?)?),
            "--binary" => binary = Some(PathBuf::from(value()?)),
            "--into" => into = value()?.into(),
            kind if KINDS.contains(&kind) => kinds.push(kind),
            _ => return Err(format!("`{arg}` is not an argument of package\n\n{USAGE}")),
        }
    }
    let target = target.unwrap_or(Target::HOST);
    if let Some(kind) = kinds.iter().find(|kind| **kind != "tar" && target.os != Os::Linux) {
        return Err(format!("`{kind}` is only for Linux; {} has only `tar`", target.triple));
    }
    let wants = |kind| kinds.is_empty() || kinds.contains(&kind);
    let quick = binary.is_some();
    let binary = match binary {
        Some(binary) => binary,
        None => build_dist(target)?,
    };
    target.check(&binary)?;
    if target.os != Os::Linux {
        return workstation_archive(target, &binary, &into);
    }
    let package = Package { tree: into.join("tree"), into, target, quick };
    package.stage_files(&binary)?;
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

fn build_dist(target: Target) -> Result<PathBuf, String> {
    let selection = ["-p", "cairn", "--bin", "cairn", "--profile", "dist"];
    if target == Target::HOST {
        run("cairn", cargo().args(["build", "--locked"]).args(selection))?;
        return Ok(target_dir().join("dist/cairn"));
    }
    run("cairn", toolchain::zigbuild("zigbuild", target)?.args(selection))?;
    Ok(target_dir().join(target.triple).join("dist").join(target.binary()))
}

/// The archive for Windows or macOS, where no service is installed.
fn workstation_archive(target: Target, binary: &Path, into: &Path) -> Result<(), String> {
    let name = format!("cairn-{VERSION}-{}", target.label());
    let tree = into.join(&name);
    recreate_dir(&tree)?;
    write_file(&tree.join(target.binary()), &read(binary)?, 0o755)?;
    put_licences("cairn", target, &tree)?;
    games::archive_for(target, into, &name)
}

/// Writes Cairn's licence, and the notices for the crate `package`.
fn put_licences(package: &str, target: Target, directory: &Path) -> Result<(), String> {
    games::copy("LICENSE", &directory.join("LICENSE"))?;
    write_file(
        &directory.join(notices::FILE),
        notices::collect(package, &[target])?.as_bytes(),
        0o644,
    )
}

impl Package {
    fn stage_files(&self, binary: &Path) -> Result<(), String> {
        recreate_dir(&self.tree)?;
        let program = self.tree.join("usr/bin/cairn");
        write_file(&program, &read(binary)?, 0o755)?;
        toolchain::strip(self.target, &program)?;

        let share = self.tree.join("usr/share");
        for (shell, file) in [
            ("bash", "bash-completion/completions/cairn"),
            ("zsh", "zsh/vendor-completions/_cairn"),
            ("fish", "fish/vendor_completions.d/cairn.fish"),
        ] {
            write_file(
                &share.join(file),
                &cli_output(self.target, &program, &["completions", shell])?,
                0o644,
            )?;
        }
        let man = share.join("man/man1");
        create_dir(&man)?;
        cli_output(self.target, &program, &["__man", &man.to_string_lossy()])?;
        let mut pages = list(&man)?;
        pages.sort();
        run("man pages", Command::new("gzip").arg("-9n").args(&pages))?;

        for (file, dest) in [
            ("cairn.toml", "etc/cairn/cairn.toml"),
            ("cairn.service", "usr/lib/systemd/system/cairn.service"),
            ("sysusers.conf", "usr/lib/sysusers.d/cairn.conf"),
        ] {
            write_file(&self.tree.join(dest), &read(&root().join("packaging").join(file))?, 0o644)?;
        }
        // The directory for the agent's keys.
        create_dir(&self.tree.join("etc/cairn/trust"))?;

        let doc = share.join("doc/cairn");
        games::copy("packaging/debian/copyright", &doc.join("copyright"))?;
        games::copy("CHANGELOG.md", &doc.join("NEWS"))?;
        write_file(&doc.join("changelog"), deb::changelog()?.as_bytes(), 0o644)?;
        run(
            "changelog",
            Command::new("gzip").current_dir(&doc).args(["-9n", "NEWS", "changelog"]),
        )?;
        put_licences("cairn", self.target, &doc)
    }

    fn tar(&self) -> Result<(), String> {
        let name = format!("cairn-{VERSION}-{}", self.target.debian_arch());
        let level = if self.quick { "gzip -1n" } else { "gzip -9n" };
        let mut tar = Command::new("tar");
        tar.args(["--create", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
            .arg(format!("--mtime=@{}", source_date()?))
            // Unpacking over an installation must keep its settings, and the owner of its keys' directory.
            .args(["--transform=s,/cairn[.]toml$,&.example,", "--exclude=./etc/cairn/trust"])
            .arg(format!("--transform=s,^[.],{name},"))
            .args(["--use-compress-program", level, "--file"])
            .arg(self.into.join(format!("{name}.tar.gz")))
            .arg("--directory")
            .arg(&self.tree)
            .arg(".");
        run("tar", &mut tar)
    }
}

/// Returns `SOURCE_DATE_EPOCH` or the commit time, for reproducible packages.
fn source_date() -> Result<String, String> {
    if let Ok(value) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(value);
    }
    let mut git = Command::new("git");
    git.current_dir(root()).args(["log", "-1", "--format=%ct"]);
    let time = String::from_utf8_lossy(&output(&mut git)?).trim().to_owned();
    Ok(if time.is_empty() { "0".to_owned() } else { time })
}

/// Runs the binary without the packager's `CAIRN_*` variables, and returns its standard output.
fn cli_output(target: Target, program: &Path, args: &[&str]) -> Result<Vec<u8>, String> {
    let mut command = emulators::linux_command(target, program)?;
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

/// Creates a directory and its parents with mode 0755.
fn create_dir(dir: &Path) -> Result<(), String> {
    run_quiet(Command::new("install").args(["-d", "-m", "755"]).arg(dir))
}

/// Creates an empty directory, removing any existing contents.
pub(crate) fn recreate_dir(dir: &Path) -> Result<(), String> {
    if dir.exists() {
        fs::remove_dir_all(dir)
            .map_err(|error| format!("cannot remove {}: {error}", dir.display()))?;
    }
    create_dir(dir)
}

fn run_quiet(command: &mut Command) -> Result<(), String> {
    output(command).map(drop)
}

/// Writes a file with exactly this mode, whatever the umask.
fn write_file(file: &Path, bytes: &[u8], mode: u32) -> Result<(), String> {
    if let Some(dir) = file.parent() {
        create_dir(dir)?;
    }
    fs::write(file, bytes)
        .and_then(|()| fs::set_permissions(file, fs::Permissions::from_mode(mode)))
        .map_err(|error| format!("cannot write {}: {error}", file.display()))
}
