//! Runs the compilers of the generated languages, with warnings as errors.
//!
//! Each compiler is taken from an environment variable, `PATH`, or `target/tools`, where `cargo xtask tools`
//! installs Debian's packages. TypeScript comes from npm, pinned by `package-lock.json`. A missing compiler
//! fails the test with installation instructions; no test is skipped.

use std::ffi::OsStr;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The path of a compiler: `variable`, then `PATH`, then below `target/tools`.
#[track_caller]
fn tool(variable: &str, name: &str, package: &str) -> PathBuf {
    if let Some(named) = std::env::var_os(variable) {
        return PathBuf::from(named);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let fetched = Path::new(WORKSPACE).join("target/tools").join(package).join("bin");
    std::env::split_paths(&path)
        .chain([fetched])
        .map(|folder| folder.join(name))
        .find(|file| file.is_file())
        .unwrap_or_else(|| {
            panic!(
                "there is no {name} on PATH: `cargo xtask tools` fetches Debian's {package} below \
                 target/tools (`verify` does, too); or install it, or set {variable} to one"
            )
        })
}

/// Runs a command on `input` and returns its stdout. Panics on failure or any stderr output (warnings).
#[track_caller]
pub(crate) fn run(command: &mut Command, input: &str) -> String {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_owned();
    // Ignore a broken pipe: if the program exits early, its status and output decide the result.
    let feed = std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
    let output = child.wait_with_output().unwrap();
    feed.join().unwrap();
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && stderr.is_empty(), "{command:?}:\n{stdout}{stderr}");
    stdout.into_owned()
}

pub(crate) fn rustc(folder: &Path, arguments: &[&str]) {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let mut command = Command::new(rustc);
    run(command.current_dir(folder).args(["--edition=2021", "-Dwarnings"]).args(arguments), "");
}

pub(crate) fn cpp(folder: &Path, standard: &str, arguments: &[&str]) {
    let cpp = std::env::var_os("CXX").unwrap_or_else(|| "c++".into());
    let strict = ["-Wall", "-Wextra", "-Wpedantic", "-Wconversion", "-Wshadow", "-Werror"];
    let mut command = Command::new(cpp);
    run(command.current_dir(folder).arg(standard).args(strict).args(arguments), "");
}

const PACKAGE: &str = include_str!("package.json");
const LOCK: &str = include_str!("package-lock.json");

/// Returns the path of `tsc`, which is installed once per lock file. It is installed in a temporary directory
/// and then renamed, so concurrent tests are safe.
fn typescript() -> PathBuf {
    let digest = cairn_merkle::Digest::derive("cairn 2026 codegen tests v1", &[LOCK.as_bytes()]);
    let tools = Path::new(env!("CARGO_TARGET_TMPDIR")).join("..").join("tools");
    let dir = tools.join(format!("typescript-{}", &digest.to_string()[..16]));
    if !dir.is_dir() {
        std::fs::create_dir_all(&tools).expect("target/tools");
        let temp = tempfile::tempdir_in(&tools).expect("a folder in target/tools");
        let staging = temp.path();
        std::fs::write(staging.join("package.json"), PACKAGE).unwrap();
        std::fs::write(staging.join("package-lock.json"), LOCK).unwrap();
        let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
        let output = Command::new("npm").args(install).current_dir(staging).output();
        let output = output.unwrap_or_else(|error| {
            panic!(
                "npm: {error}; this test needs Node.js 26 or later with npm on PATH \
                 (`cargo xtask tools` fetches both)"
            )
        });
        assert!(output.status.success(), "npm: {}", String::from_utf8_lossy(&output.stderr));
        if std::fs::rename(staging, &dir).is_err() {
            assert!(dir.is_dir(), "cannot move the compiler to {}", dir.display());
        }
    }
    dir.join("node_modules/typescript/bin/tsc")
}

pub(crate) fn node() -> Command {
    Command::new(std::env::var_os("CAIRN_NODE").unwrap_or_else(|| OsStr::new("node").to_owned()))
}

pub(crate) fn tsc(folder: &Path, files: &[&str]) {
    std::fs::write(folder.join("package.json"), "{\"type\":\"module\"}").unwrap();
    let mut command = node();
    command.current_dir(folder).arg(typescript()).args(["--strict", "--noUnusedLocals"]);
    command.args(["--noUnusedParameters", "--noImplicitReturns", "--exactOptionalPropertyTypes"]);
    command.args(["--noUncheckedIndexedAccess", "--noPropertyAccessFromIndexSignature"]);
    command.args(["--isolatedModules", "--target", "es2020", "--module", "es2020"]);
    run(command.args(["--moduleResolution", "bundler"]).args(files), "");
}

/// Runs Go 1.18 or later offline, with `folder` as the module.
pub(crate) fn go(folder: &Path, arguments: &[&str]) {
    std::fs::write(folder.join("go.mod"), "module cairn.test/hunt\n\ngo 1.18\n").unwrap();
    let mut command = Command::new(tool("CAIRN_GO", "go", "golang"));
    command
        .current_dir(folder)
        .env("GOCACHE", Path::new(env!("CARGO_TARGET_TMPDIR")).join("go-cache"))
        .env("GOPROXY", "off")
        .env("GOTOOLCHAIN", "local")
        .env("GOFLAGS", "");
    run(command.args(arguments), "");
}

pub(crate) fn mcs(folder: &Path, arguments: &[&str]) {
    let mut command = Command::new(tool("CAIRN_MCS", "mcs", "mono"));
    let strict = ["-langversion:7.2", "-warn:4", "-warnaserror"];
    run(command.current_dir(folder).args(strict).args(arguments), "");
}

pub(crate) fn mono() -> Command {
    Command::new(tool("CAIRN_MONO", "mono", "mono"))
}

/// A program of the JDK in `CAIRN_JDK`, or of the fetched one. The JDK on `PATH` is often too old.
pub(crate) fn jdk(program: &str) -> Command {
    let fetched = || Path::new(WORKSPACE).join("target/tools/jdk");
    let home = std::env::var_os("CAIRN_JDK").map_or_else(fetched, PathBuf::from);
    assert!(home.is_dir(), "there is no JDK: `cargo xtask tools` fetches one, or set CAIRN_JDK");
    Command::new(home.join("bin").join(program))
}

/// Compiles `files` together with the sources of the Java SDK.
pub(crate) fn javac(folder: &Path, files: &[&str]) {
    let sdk =
        std::fs::read_dir(Path::new(WORKSPACE).join("sdk/java/src/main/java/cairn/game")).unwrap();
    let mut command = jdk("javac");
    command.args(["-J-XX:TieredStopAtLevel=1", "--release", "22", "-d", "."]);
    command.args(["-Xlint:all", "-Xdoclint:all,-missing", "-Werror"]).args(files);
    run(command.current_dir(folder).args(sdk.map(|file| file.unwrap().path())), "");
}
