//! `cairn codegen` on the example: what it writes is what a compiler takes without a warning, and
//! a file that is out of date is found.

use std::path::Path;
use std::process::{Command, Output};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/treasure-hunt");

fn cairn(arguments: &[&str]) -> Output {
    codegen(Path::new(EXAMPLE), arguments)
}

fn codegen(rules: &Path, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    command.arg("codegen").arg(rules).args(arguments).output().unwrap()
}

#[test]
fn generated_rust_compiles_without_a_warning() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("hunt.rs");
    // The code for rules alone needs no crate; row types need the SDK.
    let rules = home.path().join("rules");
    assert!(Command::new("cp").arg("-r").arg(EXAMPLE).arg(&rules).status().unwrap().success());
    std::fs::remove_file(rules.join("content.rules.hcl")).unwrap();
    let written = codegen(&rules, &["--lang", "rust", "--out", file.to_str().unwrap()]);
    assert_eq!(written.status.code(), Some(0), "{written:?}");
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let compiled = Command::new(rustc)
        .args(["--edition", "2021", "--crate-type", "rlib", "-D", "warnings", "--out-dir"])
        .arg(home.path())
        .arg(&file)
        .output()
        .unwrap();
    assert!(compiled.status.success(), "{}", String::from_utf8_lossy(&compiled.stderr));
}

#[test]
fn every_language_names_the_schema_and_a_stale_file_is_found() {
    let home = tempfile::tempdir().unwrap();
    for lang in ["rust", "ts", "go", "csharp", "cpp", "java"] {
        let file = home.path().join(lang);
        let file = file.to_str().unwrap();
        assert_eq!(cairn(&["--lang", lang, "--out", file]).status.code(), Some(0), "{lang}");
        assert_eq!(cairn(&["--lang", lang, "--out", file, "--check"]).status.code(), Some(0));
        let printed = cairn(&["--lang", lang]);
        assert_eq!(printed.stdout, std::fs::read(file).unwrap(), "{lang}");
        let text = String::from_utf8(printed.stdout).unwrap();
        assert!(text.contains("treasure_hunt") && text.contains("schema"), "{lang}");
        std::fs::write(file, text.replace("treasure_hunt", "other_hunt")).unwrap();
        let stale = cairn(&["--lang", lang, "--out", file, "--check"]);
        assert_eq!(stale.status.code(), Some(3), "{lang}: {stale:?}");
        assert!(String::from_utf8_lossy(&stale.stdout).contains("out of date"));
    }
    let unknown = cairn(&["--lang", "cobol"]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("csharp"));
}

#[test]
fn java_takes_its_names_from_the_flags_and_refuses_invalid_ones() {
    let home = tempfile::tempdir().unwrap();
    for (lang, package, class, code) in [
        ("java", "com.example", "my-game", 2),
        ("java", "com.example", "String", 2),
        ("java", "com.new", "Hunt", 2),
        ("java", "com..example", "Hunt", 2),
        ("java", "a; class B {}", "Hunt", 2),
        ("go", "com.example", "Hunt", 2),
        ("java", "com.example", "Hunt", 0),
    ] {
        let file = home.path().join(format!("{class}.java"));
        let output =
            cairn(&["--lang", lang, "--package", package, "--out", file.to_str().unwrap()]);
        assert_eq!((output.status.code(), file.exists()), (Some(code), code == 0), "{output:?}");
    }
    let text = std::fs::read_to_string(home.path().join("Hunt.java")).unwrap();
    assert!(text.contains("\npackage com.example;\n") && text.contains("final class Hunt {"));
}
