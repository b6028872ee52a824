//! `package games`: the SDK packages for game servers. Those with native code target Linux on x86-64 with
//! glibc 2.28 or later; the others are portable.
//!
//! One native library is packaged in several forms. Zig links it against a glibc that may be older than the
//! build machine's; its cargo subcommand and the wheel's build tool come from PyPI.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{VERSION, epoch, fresh, java, nuget, portable, put, read};
use crate::step::{root, run};
use crate::tools;

pub(super) const USAGE: &str = "\
Usage: cargo xtask package games [c|csharp|nuget|java|wheel|go|npm]... [--library FILE] [--into DIR]

  c               cairn-c-VERSION-linux-x86_64.tar.gz: headers for C and C++, libraries, pkg-config
  csharp          cairn-csharp-VERSION-linux-x86_64.tar.gz: Cairn.cs and the shared library
  nuget           Cairn.Game.VERSION.nupkg: the same for .NET, compiled
  java            cairn-game-VERSION.jar with the shared library inside, its sources and its POM
  wheel           cairn_game-VERSION-py3-none-manylinux_2_28_x86_64.whl
  go              cairn-go-VERSION.tar.gz: a module of source code
  npm             cairn-VERSION.tgz: JavaScript and its types
  --library FILE  package this shared library instead of building (faster; no static library)
  --into DIR      output directory (default: target/package/games)
";

const TARGET: &str = "x86_64-unknown-linux-gnu";
/// The oldest glibc that the library runs on. The wheel's tag says the same.
const GLIBC: &str = "2.28";

struct Library {
    shared: PathBuf,
    fixed: Option<PathBuf>,
}

impl Library {
    /// Lays the shared one somewhere, without what only a debugger reads.
    fn put(&self, to: &Path) -> Result<(), String> {
        put(to, &read(&self.shared)?, 0o755)?;
        run("strip", Command::new("strip").arg("--strip-unneeded").arg(to))
    }
}

/// Builds what is named, or all of it.
///
/// # Errors
/// A misuse, or the first step that failed.
pub(super) fn package(args: &[String]) -> Result<(), String> {
    let (mut kinds, mut shared, mut into) = (Vec::new(), None, root().join("target/package/games"));
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || {
            let value = args.next().map(PathBuf::from);
            value.ok_or_else(|| format!("{arg} takes a path\n\n{USAGE}"))
        };
        match arg.as_str() {
            "--library" => shared = Some(value()?),
            "--into" => into = value()?,
            kind @ ("c" | "csharp" | "nuget" | "java" | "wheel" | "go" | "npm") => kinds.push(kind),
            _ => return Err(format!("`{arg}` is not an argument of package games\n\n{USAGE}")),
        }
    }
    let wants = |kind| kinds.is_empty() || kinds.contains(&kind);
    if wants("go") {
        portable::go(&into)?;
    }
    if wants("npm") {
        portable::npm(&into)?;
    }
    if !["c", "csharp", "nuget", "java", "wheel"].into_iter().any(wants) {
        return Ok(());
    }
    let library = match shared {
        Some(shared) => Library { shared, fixed: None },
        None => build()?,
    };
    if wants("c") {
        c(&library, &into)?;
    }
    if wants("csharp") {
        csharp(&library, &into)?;
    }
    if wants("nuget") || wants("java") {
        let stripped = into.join("libcairn.stripped");
        library.put(&stripped)?;
        if wants("nuget") {
            nuget::package(&[(TARGET, &stripped)], &into)?;
        }
        if wants("java") {
            java::package(&[(TARGET, &stripped)], &into)?;
        }
        std::fs::remove_file(&stripped)
            .map_err(|error| format!("cannot remove {}: {error}", stripped.display()))?;
    }
    if wants("wheel") {
        wheel(&library, &into)?;
    }
    Ok(())
}

/// With the profile that ships, against the oldest glibc that is promised.
fn build() -> Result<Library, String> {
    let tools = tools::zig()?;
    let mut build = Command::new(tools.join("bin/cargo-zigbuild"));
    build
        .current_dir(root())
        .env("PYTHONPATH", &tools)
        .args(["rustc", "--locked", "-p", "cairn-c", "--lib", "--profile", "dist"])
        .args(["--crate-type", "cdylib,staticlib", "--target"])
        .arg(format!("{TARGET}.{GLIBC}"));
    run("libcairn", &mut build)?;
    let target = std::env::var_os("CARGO_TARGET_DIR");
    let target = target.map_or_else(|| root().join("target"), PathBuf::from);
    let made = target.join(TARGET).join("dist");
    Ok(Library { shared: made.join("libcairn_c.so"), fixed: Some(made.join("libcairn_c.a")) })
}

fn c(library: &Library, into: &Path) -> Result<(), String> {
    let name = format!("cairn-c-{VERSION}-linux-x86_64");
    let tree = into.join(&name);
    fresh(&tree)?;
    copy("sdk/c/include/cairn.h", &tree.join("include/cairn.h"))?;
    copy("sdk/cpp/cairn.hpp", &tree.join("include/cairn.hpp"))?;
    copy("LICENSE", &tree.join("LICENSE"))?;
    library.put(&tree.join("lib/libcairn.so"))?;
    if let Some(fixed) = &library.fixed {
        put(&tree.join("lib/libcairn.a"), &read(fixed)?, 0o644)?;
    }
    // Where it is unpacked is where it is.
    let about = format!(
        "prefix=${{pcfiledir}}/../..\n\
         Name: cairn\n\
         Description: game rules from local memory\n\
         Version: {VERSION}\n\
         Cflags: -I${{prefix}}/include\n\
         Libs: -L${{prefix}}/lib -lcairn\n\
         Libs.private: -lgcc_s -lpthread -lm -ldl -lc\n"
    );
    put(&tree.join("lib/pkgconfig/cairn.pc"), about.as_bytes(), 0o644)?;
    archive(into, &name)
}

fn csharp(library: &Library, into: &Path) -> Result<(), String> {
    let name = format!("cairn-csharp-{VERSION}-linux-x86_64");
    let tree = into.join(&name);
    fresh(&tree)?;
    copy("sdk/csharp/Cairn.cs", &tree.join("Cairn.cs"))?;
    copy("LICENSE", &tree.join("LICENSE"))?;
    library.put(&tree.join("libcairn.so"))?;
    archive(into, &name)
}

fn wheel(library: &Library, into: &Path) -> Result<(), String> {
    let tools = tools::python()?;
    let tree = into.join("wheel");
    fresh(&tree)?;
    for file in [
        "pyproject.toml",
        "build_tag.py",
        "README.md",
        "src/cairn_game/__init__.py",
        "src/cairn_game/_content.py",
        "src/cairn_game/_error.py",
        "src/cairn_game/_native.py",
        "src/cairn_game/_values.py",
        "src/cairn_game/py.typed",
    ] {
        copy(&format!("sdk/python/{file}"), &tree.join(file))?;
    }
    copy("LICENSE", &tree.join("LICENSE"))?;
    library.put(&tree.join("src/cairn_game/libcairn.so"))?;
    let mut build = Command::new("python3");
    build
        .args(["-m", "pip", "wheel", "--quiet", "--no-index", "--no-deps", "--no-build-isolation"])
        .arg("--wheel-dir")
        .arg(into)
        .arg(&tree)
        .env("PYTHONPATH", tools)
        .env("SOURCE_DATE_EPOCH", epoch()?);
    run("wheel", &mut build)?;
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}

/// A file of the repository.
pub(super) fn copy(from: &str, to: &Path) -> Result<(), String> {
    put(to, &read(&root().join(from))?, 0o644)
}

/// One folder as an archive beside it.
pub(super) fn archive(into: &Path, name: &str) -> Result<(), String> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
        .arg(format!("--mtime=@{}", epoch()?))
        .arg("--file")
        .arg(into.join(format!("{name}.tar.gz")))
        .arg("--directory")
        .arg(into)
        .arg(name);
    run("archive", &mut tar)?;
    let tree = into.join(name);
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}
