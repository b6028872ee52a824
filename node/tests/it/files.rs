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

/// Creates a `config` directory and, next to it, the rule set `lobby`.
fn project() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir_all(home.path().join("config/jobs")).unwrap();
    fs::write(home.path().join("config/a.yaml"), YAML).unwrap();
    fs::write(home.path().join("config/jobs/nomad.hcl"), b"\xff\0").unwrap();
    let output = run(home.path(), "init lobby --files config", 0);
    assert!(
        output.contains("cairn check lobby\n") && output.contains("cairn publish lobby "),
        "{output}"
    );
    home
}

#[test]
fn an_existing_folder_becomes_a_version_byte_for_byte() {
    let home = project();
    let dir = home.path();
    assert_eq!(fs::read_dir(dir.join("config")).unwrap().count(), 2);
    run(dir, "fmt --check lobby", 0);
    assert!(run(dir, "check lobby --deny-warnings", 0).contains(", 2 plain files"));
    run(dir, "build lobby --out one.bundle", 0);
    let upload = Upload::decode(&fs::read(dir.join("one.bundle")).unwrap()).unwrap();
    let image = image::build(&upload.manifest, &|digest| upload.blobs.get(digest).cloned());
    let image = Image::open(image.unwrap()).unwrap();
    let files: Vec<_> = image.content().files().map(|file| (file.path, file.bytes)).collect();
    assert_eq!(files, [("config/a.yaml", YAML.as_bytes()), ("config/jobs/nomad.hcl", b"\xff\0")]);
}

#[test]
fn init_accepts_a_project_directory_and_never_modifies_the_source_files() {
    let home = project();
    let dir = home.path();
    assert!(run(&dir.join("config"), "init --files .", 2).contains("stays unchanged"));
    assert!(
        run(dir, "init a/b/c --files config", 2).contains("cairn init my-config --files config")
    );
    run(dir, "init other --files gone", 2);
    assert!(run(dir, "init lobby --files config", 7).contains("from = \"../config\""));
    fs::remove_dir_all(dir.join("lobby")).unwrap();
    run(dir, "init --files config", 0);
    run(dir, "check . --deny-warnings", 0);
    assert_eq!(fs::read_dir(dir).unwrap().count(), 2);
}

#[test]
fn file_error_is_located_in_every_format_and_fails_every_command() {
    let home = project();
    let dir = home.path();
    fs::write(dir.join("config/a.yaml"), "a:\n  b: 1\n  b: 2\n").unwrap();
    let message = "invalid YAML: the key `b` is already on line 2";
    let json = |line| -> Value { serde_json::from_str(&run(dir, line, 3)).unwrap() };
    let finding = &json("check lobby -o json")["findings"][0];
    let location = ["file", "line", "column", "message"].map(|key| finding[key].clone());
    assert_eq!(
        location,
        [json!("../config/a.yaml"), json!(3), json!(3), json!(message)],
        "{finding}"
    );
    let sarif = json("check lobby -o sarif");
    let location = &sarif["runs"][0]["results"][0]["locations"][0]["physicalLocation"];
    assert_eq!(location["artifactLocation"]["uri"], "config/a.yaml");
    assert_eq!(location["region"]["startLine"], 3);
    let github = run(dir, "check lobby -o github", 3);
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
        let output = run(dir, line, 3);
        assert!(
            output.contains(message) && output.contains("--> ../config/a.yaml:3:3"),
            "{output}"
        );
    }
}

#[test]
fn secrets_fail_every_build_until_the_printed_line_is_added() {
    let home = project();
    let dir = home.path();
    let write = |path: &str, text: &str| fs::write(dir.join(path), text).unwrap();
    write("config/.htaccess", "Require all granted");
    write("config/level.key", "red door");
    write("config/tls.crt", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n");
    run(dir, "check lobby --deny-warnings", 0);
    run(dir, "build lobby --out clean.bundle", 0);

    let key = format!("-----BEGIN PRIVATE {0}-----\nHIDDEN\n-----END PRIVATE {0}-----\n", "KEY");
    write("config/tls.pem", &key);
    write("config/.env.production", "PASSWORD=HIDDEN");
    write("config/pw.cfg.bak", "HIDDEN");
    let rules = fs::read_to_string(dir.join("lobby/files.rules.hcl")).unwrap();
    let set = |line: &str| {
        write("lobby/files.rules.hcl", &rules.replace("  from =", &format!("  {line}\n  from =")));
    };
    set(r#"exclude = ["pw.cfg"]"#);
    let line = r#"exclude = ["pw.cfg", "/.env.production", "/pw.cfg.bak", "/tls.pem"]"#;
    for command in ["check lobby", "build lobby", "dev lobby --exit-after-ready"] {
        let output = run(dir, command, 3);
        assert!(output.contains(line) && output.contains("1 error"), "{output}");
        assert!(!output.contains("HIDDEN"), "{output}");
    }

    // `init` excludes what it can recognize, and says so. The faulty rules still serve as the old side.
    fs::remove_file(dir.join("config/pw.cfg.bak")).unwrap();
    let output = run(dir, "init fresh --files config", 0);
    assert!(output.contains("excluded .env.production (an environment file), tls.pem"), "{output}");
    run(dir, "fmt --check fresh", 0);
    assert!(run(dir, "check fresh --deny-warnings", 0).contains(", 5 plain files"));
    assert!(run(dir, "plan lobby fresh", 3).contains("- file config/tls.pem"));
    assert!(run(dir, "plan fresh lobby", 3).contains("could read .env.production"));

    set(line);
    run(dir, "build lobby --out fixed.bundle", 0);
    let [clean, fixed] =
        ["clean.bundle", "fixed.bundle"].map(|name| fs::read(dir.join(name)).unwrap());
    assert!(clean == fixed);
}

#[test]
fn watch_covers_files_and_schemas_outside_the_rule_directory() {
    let home = project();
    let dir = home.path();
    let block =
        "files \"again\" {\n from = \"../config\"\n schemas = { \"*.yaml\" = \"../s.json\" }\n}";
    fs::write(dir.join("lobby/again.rules.hcl"), block).unwrap();
    let mut watcher = cairn().dir(dir).env_clear().spawn("test lobby --watch");
    watcher.until_stderr("s.json: there is no such file");
    for (name, text, expected) in [
        ("s.json", r#"{"required": ["port"]}"#, "\"port\" is a required property"),
        ("config/a.yaml", "port: 1", "no `test` block"),
        ("config/jobs/new.json", "{", "invalid JSON"),
    ] {
        fs::write(dir.join(name), text).unwrap();
        watcher.until_stderr(expected);
    }
}

#[test]
fn templates_are_checked_marked_and_planned() {
    let home = project();
    let dir = home.path();
    let write = |path: &str, text: &str| fs::write(dir.join(path), text).unwrap();
    let language = |name: &str| {
        run(dir, &format!("build lobby --out {name}"), 0);
        Upload::decode(&fs::read(dir.join(name)).unwrap()).unwrap().manifest.language
    };
    let rules = fs::read_to_string(dir.join("lobby/files.rules.hcl")).unwrap()
        + "param \"pvp\" {\ntype = bool\ndefault = true\n}\n"
        + "param \"maps\" {\ntype = list(text)\ndefault = [\"a\"]\n}\n";
    let mark = |list: &str| {
        let marked = format!("files \"config\" {{\ntemplates = [{list}]");
        write("lobby/files.rules.hcl", &rules.replace("files \"config\" {", &marked));
    };
    write("config/a.yaml", "a: ${param.pvp}\n");
    mark("");
    assert_eq!(language("plain.bundle"), 1_001);
    mark("\"b.yaml\"");
    assert!(run(dir, "check lobby", 3).contains("`b.yaml` matches no file"));
    mark("\"a.yaml\"");
    run(dir, "check lobby --deny-warnings", 0);
    assert_eq!(language("marked.bundle"), 2_001);
    let plan = run(dir, "plan plain.bundle marked.bundle", 3);
    assert!(plan.contains("a.yaml: no lines changed") && plan.contains("template"), "{plan}");
    for (name, expected) in [
        ("param.pvpp", "did you mean `pvp`?"),
        ("param.maps", "cannot use a list"),
        ("env.HOME", "unknown placeholder"),
    ] {
        write("config/a.yaml", &format!("a: ${{{name}}}\n"));
        let output = run(dir, "check lobby", 3);
        assert!(output.contains("a.yaml:1:4") && output.contains(expected), "{output}");
    }
}
