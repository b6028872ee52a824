//! `cross`: builds and packages for the other platforms, and tests those packages under emulation.
//!
//! The tests are in `tests/tests/it/languages/cross`. Nothing on Linux runs a macOS program, so for
//! macOS the check ends with linking.

use std::path::Path;
use std::process::Command;

use crate::emulators::{self, Wine};
use crate::programs::is_root;
use crate::step::{cargo, run, target_dir, tee};
use crate::target::{Os, Target};
use crate::tools::{self, Programs};
use crate::version::VERSION;
use crate::{package, toolchain};

/// Each platform by its argument, which is also the name of its test module.
const PLATFORMS: [(&str, Target); 3] =
    [("windows", Target::WINDOWS), ("arm", Target::LINUX_ARM), ("macos", Target::MACOS)];

/// Checks the platforms that are named, or all.
pub(crate) fn cross(args: &[String]) -> Result<(), String> {
    if let Some(unknown) = args.iter().find(|arg| PLATFORMS.iter().all(|(name, _)| name != arg)) {
        return Err(format!("`{unknown}` is not a platform; choose windows, arm or macos"));
    }
    if !cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        return Err("`cross` runs only on x86-64 Linux".to_owned());
    }
    let mut passed = Vec::new();
    for (name, target) in PLATFORMS {
        if args.is_empty() || args.iter().any(|arg| arg == name) {
            passed.push(format!("  {}: {}", target.triple, check(name, target)?));
        }
    }
    eprintln!("\ncross: passed\n{}", passed.join("\n"));
    Ok(())
}

/// Builds, packages and tests one platform, and returns its line of the summary.
fn check(name: &str, target: Target) -> Result<&'static str, String> {
    // One directory for all targets, which share their build scripts and macros.
    let directory = target_dir().join("cross");
    let mut build = toolchain::zigbuild("zigbuild", target)?;
    build.args(toolchain::PRODUCT).args(["--profile", "cross", "--target-dir"]).arg(&directory);
    run(target.triple, &mut build)?;

    let packages = directory.join("package").join(name);
    build_packages(target, &directory.join(target.triple).join("cross"), &packages)?;
    let mut programs = vec![("CAIRN_PACKAGES", packages.clone()), ("CAIRN_ZIG", toolchain::zig()?)];
    match target.os {
        Os::Windows => {
            toolchain::check_windows()?;
            let wine = Wine::start()?;
            programs.push(("CAIRN_WINE", wine.launcher()));
            test(name, programs)?;
            Ok("tested under Wine")
        }
        Os::Linux => {
            let deb = packages.join(format!("cairn_{VERSION}_{}.deb", target.debian_arch()));
            let mut lintian = Command::new(tools::lintian()?);
            run("lintian", lintian.args(["--allow-root", "--fail-on", "error"]).arg(deb))?;
            programs.push(("CAIRN_QEMU", emulators::qemu(target)?));
            programs.push(("QEMU_LD_PREFIX", emulators::linux_root(target)?));
            test(name, programs)?;
            Ok(if is_root() {
                "tested under qemu"
            } else {
                "tested under qemu; no image without root"
            })
        }
        Os::Macos => test(name, programs).map(|()| "linked, NOT run"),
    }
}

/// Runs `package` and `package games` on the files in `built`.
fn build_packages(target: Target, built: &Path, into: &Path) -> Result<(), String> {
    package::recreate_dir(into)?;
    let package = |kinds: &[&str], flag: &str, file: &str| {
        let (file, into) = (built.join(file).display().to_string(), into.display().to_string());
        let args = [kinds, &["--target", target.triple, flag, &file, "--into", &into]].concat();
        package::package(&args.into_iter().map(str::to_owned).collect::<Vec<_>>())
    };
    let kinds: &[&str] = if target.os == Os::Linux && !is_root() { &["deb", "tar"] } else { &[] };
    package(kinds, "--binary", target.binary())?;
    package(&["games", "c", "csharp", "wheel"], "--library", &target.library("cairn_c"))
}

fn test(name: &str, programs: Programs) -> Result<(), String> {
    let module = format!("languages::cross::{name}::");
    let mut test = cargo();
    test.args(["test", "--workspace", "--locked", "--test", "it", "--", "--ignored", &module]);
    // `cargo test` also succeeds if its filter matches nothing.
    let ran = tee("tests", test.envs(programs))?.contains(&module);
    if ran { Ok(()) } else { Err(format!("there are no tests in `{module}`")) }
}
