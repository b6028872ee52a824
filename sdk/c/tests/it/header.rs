//! `include/cairn.h` matches the source.

use std::path::Path;
use std::process::Command;

const HEADER: &str = "include/cairn.h";

fn generate() -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let config = cbindgen::Config::from_file(folder.join("cbindgen.toml")).unwrap();
    let sources = [
        "abi.rs",
        "rules.rs",
        "calls.rs",
        "object.rs",
        "begun.rs",
        "content/abi.rs",
        "content/calls.rs",
        "targeting.rs",
        "requests.rs",
        "session.rs",
        "events/abi.rs",
        "events/publisher.rs",
        "events/consumer.rs",
    ];
    let sources = sources.map(|file| folder.join("src").join(file));
    let builder = sources.iter().fold(cbindgen::Builder::new(), cbindgen::Builder::with_src);
    let mut text = Vec::new();
    builder.with_config(config).generate().unwrap().write(&mut text);
    String::from_utf8(text).unwrap()
}

#[test]
fn header_is_up_to_date() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(HEADER);
    let committed = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        committed == generate(),
        "{HEADER} is out of date: regenerate it with the ignored test `write_the_header`"
    );
}

/// Compiles the header with the compiler in the environment variable `variable`, or else `default`.
fn assert_compiles(variable: &str, default: &str, language: &str, standard: &str) {
    let mut compile = Command::new(std::env::var(variable).unwrap_or_else(|_| default.into()));
    compile.current_dir(env!("CARGO_MANIFEST_DIR")).args([standard, "-fsyntax-only"]);
    compile.args(["-Wall", "-Wextra", "-Wpedantic", "-Werror", "-x", language, HEADER]);
    let output = compile.output().unwrap_or_else(|error| panic!("{compile:?}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && stderr.is_empty(), "{compile:?}: {stderr}");
}

#[test]
fn the_header_compiles_as_c99() {
    assert_compiles("CC", "cc", "c", "-std=c99");
}

#[test]
#[ignore = "needs c++"]
fn the_header_compiles_as_cpp() {
    assert_compiles("CXX", "c++", "c++", "-std=c++11");
}

#[test]
#[ignore = "writes the header"]
fn write_the_header() {
    std::fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(HEADER), generate()).unwrap();
}
