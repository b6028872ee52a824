//! `package games`: the SDK packages for game servers. Those with native code are built per target; the
//! others are portable.
//!
//! One native library is packaged in several forms. Zig links it, on Linux against a glibc that may be older
//! than the build machine's.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::{
    VERSION, java, notices, nuget, portable, put_licences, read, recreate_dir, source_date,
    write_file,
};
use crate::step::{root, run, target_dir};
use crate::target::{Os, Target};
use crate::{toolchain, tools};

pub(super) const USAGE: &str = "\
Usage: cargo xtask package games [c|csharp|nuget|java|wheel|go|npm]... [--library FILE] [--into DIR]

  c               cairn-c-VERSION-OS-ARCH.tar.gz: headers for C and C++, libraries, CMake, pkg-config
  csharp          cairn-csharp-VERSION-OS-ARCH.tar.gz: Cairn.cs and the shared library
  nuget           Cairn.Game.VERSION.nupkg: the same for .NET, compiled
  java            cairn-game-VERSION.jar with the shared library inside, its sources and its POM
  wheel           cairn_game-VERSION-py3-none-PLATFORM.whl
  go              cairn-go-VERSION.tar.gz: a module of source code
  npm             cairn-VERSION.tgz: JavaScript and its types
  --library FILE  package this shared library instead of building (faster; no static library);
                  with several targets, give one for each, in the same order
  --target TRIPLE build for this platform, not for this machine; may be repeated. `package --help`
                  lists the triples. Archives for Windows are .zip files
  --into DIR      output directory (default: target/package/games)
";

struct Library {
    target: Target,
    shared: PathBuf,
    static_lib: Option<PathBuf>,
}

impl Library {
    /// Copies the shared library into `directory`, under the name that games load.
    fn copy_into(&self, directory: &Path) -> Result<(), String> {
        self.copy_stripped(&directory.join(self.target.library("cairn")))
    }

    /// Copies the shared library without its debug information.
    fn copy_stripped(&self, to: &Path) -> Result<(), String> {
        write_file(to, &read(&self.shared)?, 0o755)?;
        // The other platforms keep debug information in separate files.
        if self.target.os == Os::Linux { toolchain::strip(self.target, to) } else { Ok(()) }
    }
}

/// Builds the named SDK packages, or all by default.
pub(super) fn package(args: &[String]) -> Result<(), String> {
    let (mut kinds, mut targets, mut files) = (Vec::new(), Vec::new(), Vec::new());
    let mut into = root().join("target/package/games");
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        let mut value = || {
            let value = args.next().map(PathBuf::from);
            value.ok_or_else(|| format!("{arg} takes a value\n\n{USAGE}"))
        };
        match arg.as_str() {
            "--target" => targets.push(Target::parse(&value()?.to_string_lossy())?),
            "--library" => files.push(value()?),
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
    let libraries = libraries(&targets, files)?;
    for library in &libraries {
        if wants("c") {
            c(library, &into)?;
        }
        if wants("csharp") {
            csharp(library, &into)?;
        }
        if wants("wheel") {
            wheel(library, &into)?;
        }
    }
    if wants("nuget") || wants("java") {
        let staged = into.join("libraries.stripped");
        let paths: Vec<PathBuf> =
            libraries.iter().map(|one| staged.join(one.target.triple)).collect();
        let mut stripped = Vec::new();
        for (library, path) in libraries.iter().zip(&paths) {
            library.copy_stripped(path)?;
            stripped.push((library.target.triple, path.as_path()));
        }
        let targets: Vec<Target> = libraries.iter().map(|library| library.target).collect();
        let notices = notices::collect("cairn-c", &targets)?;
        if wants("nuget") {
            nuget::package(&stripped, &notices, &into)?;
        }
        if wants("java") {
            java::package(&stripped, &notices, &into)?;
        }
        std::fs::remove_dir_all(&staged)
            .map_err(|error| format!("cannot remove {}: {error}", staged.display()))?;
    }
    Ok(())
}

/// One library for each target: the given files, or else new builds.
fn libraries(targets: &[Target], files: Vec<PathBuf>) -> Result<Vec<Library>, String> {
    let targets = if targets.is_empty() { &[Target::HOST] } else { targets };
    if files.is_empty() {
        return targets.iter().copied().map(build).collect();
    }
    if files.len() != targets.len() {
        let (files, expected) = (files.len(), targets.len());
        return Err(format!("give one --library for each --target: found {files}, not {expected}"));
    }
    let checked = |(&target, shared): (&Target, PathBuf)| {
        target.check(&shared).map(|()| Library { target, shared, static_lib: None })
    };
    targets.iter().zip(files).map(checked).collect()
}

/// Builds the library with the `dist` profile. Only Linux gets a static library: MSVC could not link the
/// Windows build, and editors load plugins dynamically.
fn build(target: Target) -> Result<Library, String> {
    let is_linux = target.os == Os::Linux;
    let mut build = toolchain::zigbuild("rustc", target)?;
    build.args(["-p", "cairn-c", "--lib", "--profile", "dist", "--crate-type"]);
    run("libcairn", build.arg(if is_linux { "cdylib,staticlib" } else { "cdylib" }))?;
    let out_dir = target_dir().join(target.triple).join("dist");
    let static_lib = is_linux.then(|| out_dir.join("libcairn_c.a"));
    Ok(Library { target, shared: out_dir.join(target.library("cairn_c")), static_lib })
}

fn c(library: &Library, into: &Path) -> Result<(), String> {
    let name = format!("cairn-c-{VERSION}-{}", library.target.label());
    let tree = into.join(&name);
    recreate_dir(&tree)?;
    copy("sdk/c/include/cairn.h", &tree.join("include/cairn.h"))?;
    copy("sdk/cpp/cairn.hpp", &tree.join("include/cairn.hpp"))?;
    put_licences("cairn-c", library.target, &tree)?;
    library.copy_into(&tree.join("lib"))?;
    if library.target.os == Os::Windows {
        import_library(&tree.join("lib"))?;
    }
    if let Some(static_lib) = &library.static_lib {
        write_file(&tree.join("lib/libcairn.a"), &read(static_lib)?, 0o644)?;
    }
    // A relative prefix makes the package relocatable.
    let mut pkg_config = format!(
        "prefix=${{pcfiledir}}/../..\n\
         Name: cairn\n\
         Description: game rules from local memory\n\
         Version: {VERSION}\n\
         Cflags: -I${{prefix}}/include\n\
         Libs: -L${{prefix}}/lib -lcairn\n"
    );
    if library.target.os == Os::Linux {
        pkg_config += "Libs.private: -lgcc_s -lpthread -lm -ldl -lc\n";
    }
    write_file(&tree.join("lib/pkgconfig/cairn.pc"), pkg_config.as_bytes(), 0o644)?;
    let cmake = [
        ("cairnConfig.cmake", include_str!("../../../sdk/c/cmake/cairnConfig.cmake")),
        ("cairnConfigVersion.cmake", include_str!("../../../sdk/c/cmake/cairnConfigVersion.cmake")),
    ];
    for (file, text) in cmake {
        let text = text.replace("@VERSION@", VERSION);
        let text = text.replace("@LIBRARY@", &library.target.library("cairn"));
        write_file(&tree.join("lib/cmake/cairn").join(file), text.as_bytes(), 0o644)?;
    }
    archive_for(library.target, into, &name)
}

/// Writes `cairn.lib` for MSVC and MinGW. Cargo's own import library would load `cairn_c.dll`.
fn import_library(directory: &Path) -> Result<(), String> {
    let mut dlltool = Command::new(toolchain::zig()?);
    dlltool
        .args(["dlltool", "-m", "i386:x86-64", "-l", "cairn.lib", "-d"])
        .arg(toolchain::dll_exports()?);
    run("import library", dlltool.current_dir(directory))
}

fn csharp(library: &Library, into: &Path) -> Result<(), String> {
    let name = format!("cairn-csharp-{VERSION}-{}", library.target.label());
    let tree = into.join(&name);
    recreate_dir(&tree)?;
    copy("sdk/csharp/Cairn.cs", &tree.join("Cairn.cs"))?;
    put_licences("cairn-c", library.target, &tree)?;
    library.copy_into(&tree)?;
    archive_for(library.target, into, &name)
}

fn wheel(library: &Library, into: &Path) -> Result<(), String> {
    let tools = tools::python()?;
    let tree = into.join("wheel");
    recreate_dir(&tree)?;
    for file in [
        "pyproject.toml",
        "build_tag.py",
        "README.md",
        "src/cairn_game/__init__.py",
        "src/cairn_game/_content.py",
        "src/cairn_game/_error.py",
        "src/cairn_game/_evaluation.py",
        "src/cairn_game/_events_native.py",
        "src/cairn_game/_fork.py",
        "src/cairn_game/_request.py",
        "src/cairn_game/_inputs.py",
        "src/cairn_game/_native.py",
        "src/cairn_game/_values.py",
        "src/cairn_game/asgi.py",
        "src/cairn_game/events.py",
        "src/cairn_game/py.typed",
        "src/cairn_game/wsgi.py",
    ] {
        copy(&format!("sdk/python/{file}"), &tree.join(file))?;
    }
    put_licences("cairn-c", library.target, &tree)?;
    library.copy_into(&tree.join("src/cairn_game"))?;
    let mut build = Command::new("python3");
    build
        .args(["-m", "pip", "wheel", "--quiet", "--no-index", "--no-deps", "--no-build-isolation"])
        .arg("--wheel-dir")
        .arg(into)
        .arg(&tree)
        .env("PYTHONPATH", tools)
        .env("CAIRN_WHEEL_PLATFORM", library.target.wheel_tag())
        .env("SOURCE_DATE_EPOCH", source_date()?);
    run("wheel", &mut build)?;
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}

/// Copies a file, given relative to the repository root.
pub(super) fn copy(from: &str, to: &Path) -> Result<(), String> {
    write_file(to, &read(&root().join(from))?, 0o644)
}

/// Like [`archive`], but a zip file for Windows.
pub(super) fn archive_for(target: Target, into: &Path, name: &str) -> Result<(), String> {
    /// The earliest time that a zip file can record: 1980.
    const ZIP_EPOCH: u64 = 315_532_800;
    if target.os != Os::Windows {
        return archive(into, name);
    }
    let tree = into.join(name);
    let time =
        source_date()?.parse::<u64>().map_err(|error| format!("SOURCE_DATE_EPOCH: {error}"))?;
    let date = format!("--date=@{}", time.max(ZIP_EPOCH));
    run("timestamps", Command::new("find").arg(&tree).args(["-exec", "touch", &date, "{}", "+"]))?;
    let mut zip = Command::new("python3");
    zip.env("TZ", "UTC").args(["-m", "zipfile", "--create"]).arg(into.join(format!("{name}.zip")));
    run("archive", zip.arg(&tree))?;
    std::fs::remove_dir_all(&tree)
        .map_err(|error| format!("cannot remove {}: {error}", tree.display()))
}

/// Replaces the directory `into/name` with `into/name.tar.gz`.
pub(super) fn archive(into: &Path, name: &str) -> Result<(), String> {
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
        .arg(format!("--mtime=@{}", source_date()?))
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
