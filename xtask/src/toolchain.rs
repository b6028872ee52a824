//! Cross compilation. Zig is the C compiler and linker for every target.
//!
//! A standard library that rustup has installed is used as it is. Otherwise it comes from conda-forge,
//! into a sysroot below `target/tools`, so the installed toolchain never changes.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::{conda, tools_dir};
use crate::step::{cargo, in_workspace, root, run, text};
use crate::target::{GLIBC, Os, Target};
use crate::tools::{self, write_launchers};

/// Cargo arguments for the shipped crates: the binary and the C library, and through them the Rust SDK.
pub(crate) const PRODUCT: [&str; 4] = ["-p", "cairn", "-p", "cairn-c"];

/// A subcommand of cargo-zigbuild, such as `zigbuild` or `rustc`, set up for `target`.
pub(crate) fn zigbuild(subcommand: &str, target: Target) -> Result<Command, String> {
    let zig = tools::zig()?;
    let mut build = in_workspace(zig.join("bin/cargo-zigbuild"));
    build.env("CARGO_ZIGBUILD_ZIG_PATH", zig.join("ziglang/zig"));
    for variable in ["CARGO_ZIGBUILD_CACHE_DIR", "ZIG_GLOBAL_CACHE_DIR", "ZIG_LOCAL_CACHE_DIR"] {
        build.env(variable, zig.join("cache"));
    }
    build.args([subcommand, "--locked", "--target"]).arg(match target.os {
        Os::Linux => format!("{}.{GLIBC}", target.triple),
        Os::Windows | Os::Macos => target.triple.to_owned(),
    });
    if !is_installed(target.triple)? {
        // conda-forge has no compiled standard library for most of our targets.
        build.env("RUSTC", rustc_with("rust-src", target.triple)?).env("RUSTC_BOOTSTRAP", "1");
        build.arg("-Zbuild-std=std,panic_unwind");
    }
    if target.os == Os::Macos && std::env::var_os("SDKROOT").is_none() {
        let flags = std::env::var("RUSTFLAGS").unwrap_or_default();
        build.env("RUSTFLAGS", format!("{flags} -Lframework=packaging/macos"));
    }
    if target.os == Os::Windows {
        // See `sdk/c/build.rs`.
        build.env("CAIRN_DLL_EXPORTS", dll_exports()?);
    }
    Ok(build)
}

/// Writes a module-definition file with the functions of `cairn.h`, and returns its path.
pub(crate) fn dll_exports() -> Result<PathBuf, String> {
    let file = tools::zig()?.join("cairn.def");
    let failed = |error: std::io::Error| format!("cannot generate {}: {error}", file.display());
    let header = std::fs::read_to_string(root().join("sdk/c/include/cairn.h")).map_err(failed)?;
    // cbindgen starts each declaration in the first column.
    let functions: Vec<&str> = header
        .lines()
        .filter(|line| line.starts_with(char::is_alphabetic) && !line.starts_with("typedef"))
        .filter_map(|line| line.split_once('(')?.0.rsplit([' ', '*']).next())
        .collect();
    let definition = format!("LIBRARY cairn.dll\nEXPORTS\n{}\n", functions.join("\n"));
    std::fs::write(&file, definition).map_err(failed)?;
    Ok(file)
}

/// A launcher for Zig itself, with its cache below `target/tools`.
pub(crate) fn zig() -> Result<PathBuf, String> {
    let zig = tools::zig()?;
    let at = zig.display();
    let script = format!(
        "ZIG_GLOBAL_CACHE_DIR='{at}/cache' ZIG_LOCAL_CACHE_DIR='{at}/cache' \
         exec '{at}/ziglang/zig' \"$@\""
    );
    write_launchers(&zig.join("bin"), &[("zig", script)])?;
    Ok(zig.join("bin/zig"))
}

/// Removes the symbols from a Linux executable or shared library.
pub(crate) fn strip(target: Target, file: &Path) -> Result<(), String> {
    // GNU strip reads only its own architecture.
    let program =
        if target == Target::HOST { "strip".into() } else { host_dir()?.join("bin/rust-objcopy") };
    run("strip", Command::new(program).arg("--strip-all").arg(file))
}

/// Type-checks the shipped crates for the MSVC target, which is rustup's default on Windows.
pub(crate) fn check_windows() -> Result<(), String> {
    const TRIPLE: &str = "x86_64-pc-windows-msvc";
    let mut check = cargo();
    check.args(["check", "--locked", "--target", TRIPLE]).args(PRODUCT);
    if !is_installed(TRIPLE)? {
        check.env("RUSTC", rustc_with(&format!("rust-std-{TRIPLE}"), TRIPLE)?);
    }
    // A type check links nothing, so the C code of dependencies needs no compiler. Their build scripts
    // only expect the archive to exist.
    let bin = tools_dir().join("type-check");
    let archiver = "for word; do case $word in *.a) : > \"${word#-out:}\";; esac; done";
    write_launchers(&bin, &[("empty-archive", archiver.to_owned())])?;
    check
        .env("CC_x86_64_pc_windows_msvc", "true")
        .env("AR_x86_64_pc_windows_msvc", bin.join("empty-archive"));
    run("Windows type check", &mut check)
}

fn rustc(arguments: &[&str]) -> Result<String, String> {
    Ok(text(in_workspace("rustc").args(arguments))?.trim().to_owned())
}

fn sysroot() -> Result<PathBuf, String> {
    rustc(&["--print", "sysroot"]).map(PathBuf::from)
}

/// The host's standard library and LLVM tools.
fn host_dir() -> Result<PathBuf, String> {
    Ok(sysroot()?.join("lib/rustlib").join(Target::HOST.triple))
}

fn is_installed(triple: &str) -> Result<bool, String> {
    Ok(sysroot()?.join("lib/rustlib").join(triple).is_dir())
}

/// A launcher for the installed rustc, whose sysroot also has this package of conda-forge.
fn rustc_with(package: &str, triple: &str) -> Result<PathBuf, String> {
    let version = rustc(&["--version"])?;
    let version = version.split(' ').nth(1).ok_or("`rustc --version` printed no version")?;
    let prefix = conda(package, &[&format!("{package}={version}")]).map_err(|error| {
        format!("{error}\nhint: `rustup target add {triple}` makes this download unnecessary")
    })?;
    let host = prefix.join("lib/rustlib").join(Target::HOST.triple);
    let _ = std::fs::remove_file(&host);
    std::os::unix::fs::symlink(host_dir()?, &host)
        .map_err(|error| format!("cannot create {}: {error}", host.display()))?;
    let real = sysroot()?.join("bin/rustc");
    let script = format!("exec '{}' --sysroot '{}' \"$@\"", real.display(), prefix.display());
    write_launchers(&prefix.join("bin"), &[("rustc", script)])?;
    Ok(prefix.join("bin/rustc"))
}
