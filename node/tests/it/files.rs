//! Plain files through the real binary: `init --files`, `check`, `build` and `test --watch`.

use std::fs;
use std::path::Path;

use cairn_ruleset::image::{self, Image};
use cairn_ruleset::upload::Upload;
use serde_json::{Value, json};

use crate::cairn;

const YAML: &str = "\u{feff}motd: Hello\r\n";

/// Runs a command that must exit with `code`, and returns its stdout followed by its stderr.
#[track_caller]
fn run(folder: &Path, line: &str, code: i32) -> String {
    cairn().dir(folder).env_clear().run(line).exits(code).text()
}

/// A folder `config`, and the rule set `lobby` beside it.
fn project() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join("config/jobs")).unwrap();
    fs::write(home.path().join("config/a.yaml"), YAML).unwrap();
    fs::write(home.path().join("config/jobs/nomad.hcl"), b"\xff\0").unwrap();
    let said = run(home.path(), "init lobby --files config", 0);
    assert!(
        said.contains("cairn check lobby\n") && said.contains("cairn publish lobby "),
        "{said}"
    );
    home
}

#[test]
fn an_existing_folder_becomes_a_version_byte_for_byte() {
    let home = project();
    let at = home.path();
    assert_eq!(fs::read_dir(at.join("config")).unwrap().count(), 2);
    run(at, "fmt --check lobby", 0);
    assert!(run(at, "check lobby --deny-warnings", 0).contains(", 2 plain files"));
    run(at, "build lobby --out one.bundle", 0);
    let upload = Upload::decode(&fs::read(at.join("one.bundle")).unwrap()).unwrap();
    let image = image::build(&upload.manifest, &|digest| upload.blobs.get(digest).cloned());
    let image = Image::open(image.unwrap()).unwrap();
    let files: Vec<_> = image.content().files().map(|file| (file.path, file.bytes)).collect();
    assert_eq!(files, [("config/a.yaml", YAML.as_bytes()), ("config/jobs/nomad.hcl", b"\xff\0")]);
}

#[test]
fn init_accepts_a_project_folder_and_never_writes_into_the_carried_one() {
    let home = project();
    let at = home.path();
    assert!(run(&at.join("config"), "init --files .", 2).contains("stays unchanged"));
    assert!(
        run(at, "init a/b/c --files config", 2).contains("cairn init my-config --files config")
    );
    run(at, "init other --files gone", 2);
    assert!(run(at, "init lobby --files config", 7).contains("from = \"../config\""));
    fs::remove_dir_all(at.join("lobby")).unwrap();
    run(at, "init --files config", 0);
    run(at, "check . --deny-warnings", 0);
    assert_eq!(fs::read_dir(at).unwrap().count(), 2);
}

#[test]
fn an_error_in_a_file_has_its_position_in_every_format_and_stops_every_command() {
    let home = project();
    let at = home.path();
    fs::write(at.join("config/a.yaml"), "a:\n  b: 1\n  b: 2\n").unwrap();
    let message = "invalid YAML: the key `b` is already on line 2";
    let json = |line| -> Value { serde_json::from_str(&run(at, line, 3)).unwrap() };
    let finding = &json("check lobby -o json")["findings"][0];
    let place = ["file", "line", "column", "message"].map(|key| finding[key].clone());
    assert_eq!(place, [json!("../config/a.yaml"), json!(3), json!(3), json!(message)], "{finding}");
    let sarif = json("check lobby -o sarif");
    let place = &sarif["runs"][0]["results"][0]["locations"][0]["physicalLocation"];
    assert_eq!(place["artifactLocation"]["uri"], "config/a.yaml");
    assert_eq!(place["region"]["startLine"], 3);
    let github = run(at, "check lobby -o github", 3);
    assert!(github.starts_with("::error file=config/a.yaml,line=3,col=3,"), "{github}");
    for line in [
        "check lobby",
        "build lobby",
        "test lobby",
        "plan lobby lobby",
        "codegen lobby --lang rust",
        "breaking lobby lobby",
        "dev lobby --exit-after-ready",
    ] {
        let said = run(at, line, 3);
        assert!(said.contains(message) && said.contains("--> ../config/a.yaml:3:3"), "{said}");
    }
}

#[test]
fn a_private_key_is_a_warning_of_check_and_of_build_that_does_not_quote_it() {
    let home = project();
    let key = format!("-----BEGIN PRIVATE {}-----SECRET\n", "KEY");
    fs::write(home.path().join("config/tls.pem"), key).unwrap();
    for (line, code) in [("check lobby --deny-warnings", 3), ("build lobby", 0)] {
        let said = run(home.path(), line, code);
        assert!(said.contains("config/tls.pem:1") && said.contains("private key"), "{said}");
        assert!(!said.contains("SECRET"), "{said}");
    }
}

#[test]
fn a_watch_follows_files_and_schemas_beside_the_rules() {
    let home = project();
    let at = home.path();
    let block =
        "files \"again\" {\n from = \"../config\"\n schemas = { \"*.yaml\" = \"../s.json\" }\n}";
    fs::write(at.join("lobby/again.rules.hcl"), block).unwrap();
    let mut watcher = cairn().dir(at).env_clear().spawn("test lobby --watch");
    watcher.until_stderr("s.json: there is no such file");
    for (name, text, expected) in [
        ("s.json", r#"{"required": ["port"]}"#, "\"port\" is a required property"),
        ("config/a.yaml", "port: 1", "no `test` block"),
        ("config/jobs/new.json", "{", "invalid JSON"),
    ] {
        fs::write(at.join(name), text).unwrap();
        watcher.until_stderr(expected);
    }
}
