//! Tests of `cairn codegen`: the output compiles without warnings, and `--check` detects stale files.

use cairn_harness::blocking::Cli;
use cairn_harness::files::copy;

use crate::{EXAMPLE, HUNT, cairn};

fn codegen() -> Cli {
    cairn().args(&["codegen", HUNT])
}

#[test]
fn generated_rust_compiles_without_a_warning() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("hunt.rs");
    // The code for rules alone needs no crate; row types need the SDK.
    let rules = home.path().join("rules");
    copy(EXAMPLE, &rules);
    std::fs::remove_file(rules.join("content.rules.hcl")).unwrap();
    cairn().arg("codegen").arg(&rules).ok(&["--lang", "rust", "--out", file.to_str().unwrap()]);
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".to_owned());
    let rustc = Cli::new(rustc).args("--edition 2021 --crate-type rlib -D warnings --out-dir");
    rustc.ok(&[home.path(), &file]);
}

#[test]
fn every_language_includes_the_schema_and_detects_stale_output() {
    let home = tempfile::tempdir().unwrap();
    for lang in ["rust", "ts", "go", "csharp", "cpp", "java"] {
        let file = home.path().join(lang);
        let file = file.to_str().unwrap();
        codegen().ok(&["--lang", lang, "--out", file]);
        codegen().ok(&["--lang", lang, "--out", file, "--check"]);
        let printed = codegen().run(&["--lang", lang]);
        assert_eq!(printed.stdout, std::fs::read_to_string(file).unwrap(), "{lang}");
        let text = printed.stdout;
        assert!(text.contains("hunt") && text.contains("schema"), "{lang}");
        std::fs::write(file, text.replace("hunt", "other_hunt")).unwrap();
        let stale = codegen().run(&["--lang", lang, "--out", file, "--check"]).exits(3);
        assert!(stale.stdout.contains("out of date"));
    }
    let unknown = codegen().run("--lang cobol").exits(2);
    assert!(unknown.stderr.contains("csharp"));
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
            codegen().run(&["--lang", lang, "--package", package, "--out", file.to_str().unwrap()]);
        assert_eq!((output.code(), file.exists()), (Some(code), code == 0), "{output}");
    }
    let text = std::fs::read_to_string(home.path().join("Hunt.java")).unwrap();
    assert!(text.contains("\npackage com.example;\n") && text.contains("final class Hunt {"));
}

#[test]
fn the_output_of_0_5_is_current_while_it_matches_the_rules() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/codegen-0.5.1");
    let rules = std::fs::read_to_string(format!("{golden}/shop.rules.hcl")).unwrap();
    let home = tempfile::tempdir().unwrap();
    copy(golden, home.path().join("shop"));
    let cli = cairn().dir(home.path().join("shop"));
    for (from, to, code) in [
        ("default = 1", "default = 2", 0),
        ("\"discount\"", "\"rebate\"", 3),
        ("\"motd\"", "\"greeting\"", 3),
        ("key  = \"id\"", "key  = \"price\"", 3),
        ("{ type = int }", "{ type = decimal }", 3),
    ] {
        assert!(rules.contains(from));
        std::fs::write(home.path().join("shop/shop.rules.hcl"), rules.replace(from, to)).unwrap();
        for lang in ["rust", "ts", "go", "csharp", "cpp", "java"] {
            cli.run(&format!("codegen . --lang {lang} --out {lang}.txt --check")).exits(code);
        }
    }
}

#[test]
fn the_output_of_0_8_is_current_until_its_timers_move() {
    let home = tempfile::tempdir().unwrap();
    copy(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/codegen-0.8.0"), home.path().join("raid"));
    let cli = cairn().dir(home.path().join("raid"));
    cli.ok("codegen . --lang go --out go.txt --check");
    let earlier = "timer \"jackpot\" { every = \"1d\" }\n";
    std::fs::write(home.path().join("raid/a.rules.hcl"), earlier).unwrap();
    cli.run("codegen . --lang go --out go.txt --check").exits(3);
}

#[test]
fn the_output_of_0_11_is_current_while_it_matches_the_rules() {
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/codegen-0.11.0");
    let rules = std::fs::read_to_string(format!("{golden}/shop.rules.hcl")).unwrap();
    let home = tempfile::tempdir().unwrap();
    copy(golden, home.path().join("shop"));
    let cli = cairn().dir(home.path().join("shop"));
    for (from, to, code) in [
        ("< 2", "< 3", 0),
        ("gifts", "presents", 3),
        ("timer \"sale\"", "timer \"fair\" { every = \"1d\" }\ntimer \"sale\"", 3),
        ("luck ", "fate ", 3),
    ] {
        assert!(rules.contains(from));
        std::fs::write(home.path().join("shop/shop.rules.hcl"), rules.replace(from, to)).unwrap();
        for lang in ["rust", "ts", "go", "csharp", "cpp", "java"] {
            let check = format!("codegen . --lang {lang} --out {lang}.txt --check");
            let output = cli.run(&check).exits(code);
            assert_eq!(output.stderr.contains("its omitted inputs are 0"), code == 0, "{output}");
        }
    }
}
