use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use cairn_ruleset::data::Inputs as _;

use super::*;
use crate::Folder;

/// A temporary directory with the rule set's folder `repo/rules`.
struct Disk(tempfile::TempDir);

impl Disk {
    fn with(files: &[(&str, &str)]) -> Disk {
        let disk = Disk(tempfile::tempdir().unwrap());
        fs::create_dir_all(disk.at("")).unwrap();
        files.iter().for_each(|(name, text)| disk.put(name, text));
        disk
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join("repo/rules").join(name)
    }

    fn put(&self, name: &str, text: &str) {
        fs::create_dir_all(self.at(name).parent().unwrap()).unwrap();
        fs::write(self.at(name), text).unwrap();
    }

    fn folder(&self) -> Folder {
        Folder::new(&self.at(""))
    }

    fn paths(&self, set: &FileSet) -> Vec<String> {
        let found = self.folder().files(set);
        assert_eq!(found.problems, []);
        found.files.into_iter().map(|(path, _)| path).collect()
    }

    #[track_caller]
    fn assert_problems(&self, set: &FileSet, expected: &[&str]) {
        let found = self.folder().files(set).problems;
        let found: Vec<String> = found.iter().map(ToString::to_string).collect();
        let agree = found.iter().zip(expected).all(|(found, start)| found.starts_with(start));
        assert!(agree && found.len() == expected.len(), "{found:#?}");
    }
}

fn config() -> FileSet {
    FileSet::new("config", "c")
}

#[cfg(feature = "schemas")]
fn with_schema(pattern: &str, schema: &str) -> FileSet {
    let mut set = config();
    set.schemas.push((pattern.to_owned(), schema.to_owned()));
    set
}

#[test]
fn files_are_filtered_and_sorted_bytewise() {
    let names = ["b", "a/z", "a.txt", "Z", ".htaccess", "a/x.bak", "logs/1", ".git/HEAD", "a/.git"];
    let disk = Disk::with(&[("c/x.rules.hcl", "")]);
    names.iter().for_each(|name| disk.put(&format!("c/{name}"), "\u{feff}a\r\n"));
    let mut set = config();
    set.exclude = vec!["*.bak".into(), "logs".into()];
    assert_eq!(disk.paths(&set), [".htaccess", "Z", "a.txt", "a/z", "b"]);
    assert_eq!(disk.folder().files(&set).files[0].1, b"\xef\xbb\xbfa\r\n");
    set.include = vec!["a".into()];
    assert_eq!(disk.paths(&set), ["a/z"]);
    set.include = vec!["*.yaml".into()];
    disk.assert_problems(&set, &["c: the `files` block \"config\" matches no file"]);
}

#[test]
fn from_is_confined_to_parent_folder() {
    let disk = Disk::with(&[("../beside/a", ""), ("../../far/deep/a", ""), ("own", "")]);
    symlink("../../far", disk.at("link")).unwrap();
    let set = |from: &str| FileSet::new("config", from);
    assert_eq!(disk.paths(&set("./x/../../beside/")), ["a"]);
    for (from, reason) in [
        ("../../far", "the path leaves"),
        ("x/../../../far", "the path leaves"),
        ("link/deep", "the path leaves"),
        ("link", "`from` is a file or a link"),
        ("link/", "`from` is a file or a link"),
        ("own", "`from` is a file or a link"),
        ("gone", "there is no such"),
        (disk.at("../beside").to_str().unwrap(), "the path is not relative"),
    ] {
        disk.assert_problems(&set(from), &[&format!("{from}: {reason}")]);
    }
    fs::remove_file(disk.at("link")).unwrap();
    assert_eq!(disk.paths(&set(".")), ["own"]);
    assert_eq!(disk.paths(&set("..")), ["beside/a", "rules/own"]);
}

#[test]
#[cfg(target_os = "linux")]
fn non_portable_entries_are_rejected_unless_excluded() {
    let disk =
        Disk::with(&[("c/a", ""), ("c/A", ""), ("c/d/1", ""), ("c/D/2", ""), ("c/x\\y", "")]);
    symlink("a", disk.at("c/link")).unwrap();
    drop(std::os::unix::net::UnixListener::bind(disk.at("c/socket")).unwrap());
    fs::write(disk.at("c").join(OsStr::from_bytes(b"z\xff")), "").unwrap();
    let expected = [
        "c/a: the name differs only by case from c/A",
        "c/d: the name differs only by case from c/D",
        "c/link: a version cannot carry a symbolic link",
        "c/socket: a version cannot carry a device",
        "c/x\\y: the path",
        "c/z\u{fffd}: the name is not UTF-8",
    ];
    disk.assert_problems(&config(), &expected);
    let mut set = config();
    set.exclude = ["A", "D", "link", "socket", "x*", "z*"].map(String::from).into();
    assert_eq!(disk.paths(&set), ["a", "d/1"]);
    symlink("d", disk.at("c/folder")).unwrap();
    set.include = vec!["1".into()];
    disk.assert_problems(&set, &["c/folder: a version cannot carry a symbolic link"]);
}

#[test]
fn limits_apply_across_blocks() {
    let disk = Disk::with(&[("more/a", "")]);
    (0..FILES_MAX).for_each(|number| disk.put(&format!("c/{number}"), ""));
    let folder = disk.folder();
    assert_eq!(folder.files(&config()).files.len(), FILES_MAX);
    let more = folder.files(&FileSet::new("more", "more"));
    assert!(more.problems[0].message.contains("more than 5000 files"), "{more:?}");
    // A sparse file, which would take long to read.
    fs::File::create(disk.at("more/b")).unwrap().set_len(1 << 36).unwrap();
    let expected = "more: the version's files have 68719476736 bytes, limit 67108864 (64 MiB); the \
                    largest is more/b";
    disk.assert_problems(&FileSet::new("more", "more"), &[expected]);
}

#[cfg(feature = "schemas")]
#[test]
fn yaml_that_lost_its_content_is_reported() {
    let disk = Disk::with(&[
        ("c/a.yaml", "# truncated\n"),
        ("c/b.yaml", "port: \u{7f}\n"),
        ("c/c.yaml", "motd: &cHello there\nport: &p 1\nsame: *p\n"),
        ("s.json", r#"{"type": "object"}"#),
    ]);
    let expected = ["c/b.yaml:1:7: invalid YAML", "c/a.yaml:1:1: the file is empty", "c/c.yaml:1:"];
    disk.assert_problems(&with_schema("*.yaml", "s.json"), &expected);
}

#[test]
fn errors_precede_warnings_and_unchecked_files_pass() {
    let repeated = r#"{"a": 1, "a": 2}"#;
    let disk = Disk::with(&[("c/a.json", repeated), ("c/z.json", "// c\n{}")]);
    disk.assert_problems(&config(), &["c/z.json:1:1: invalid JSON", "c/a.json:1:"]);
    let mut unchecked = config();
    unchecked.unchecked.push("{a,z}.json".to_owned());
    assert_eq!(disk.paths(&unchecked).len(), 2);
    (0..PROBLEMS_MAX).for_each(|number| disk.put(&format!("c/{number}.json"), repeated));
    let problems = disk.folder().files(&config()).problems;
    assert!(!problems[0].is_warning);
    assert_eq!(problems.last().unwrap().message, "2 more problems are not shown");
}

#[test]
fn secrets_are_one_error_until_they_are_excluded_or_listed_by_name() {
    let key = "cairn secret key v1\n00";
    let disk = Disk::with(&[("c/a/.env", "A=1"), ("c/[k]*", key), ("c/[k]*.old", ""), ("c/b", "")]);
    let with = |change: fn(&mut FileSet) -> &mut Vec<String>, patterns: &[&str]| {
        let mut set = config();
        change(&mut set).extend(patterns.iter().map(|one| (*one).to_owned()));
        set
    };
    let error = "c: every host and client of the channel could read [k]* (a private key), [k]*.old (a \
                 copy of [k]*), a/.env (an environment file)";
    for set in [config(), with(|set| &mut set.unchecked, &["*", "a", ".en?"])] {
        disk.assert_problems(&set, &[error]);
    }
    let names = ["/[[]k[]][*]", "/[[]k[]][*].old", "/a/.env"];
    let problems = disk.folder().files(&with(|set| &mut set.exclude, &["logs"])).problems;
    let line = format!("`exclude = {:?}`", [&["logs"][..], &names].concat());
    assert!(problems[0].help.as_ref().unwrap().contains(&line), "{problems:?}");
    assert_eq!(disk.paths(&with(|set| &mut set.exclude, &names)), ["b"]);
    assert_eq!(disk.paths(&with(|set| &mut set.unchecked, &names)).len(), 4);
    assert_eq!(disk.paths(&with(|set| &mut set.include, &["{.env,b}"])), ["a/.env", "b"]);
    let included = with(|set| &mut set.include, &names);
    disk.assert_problems(&included, &["c/[k]*: the file contains a private key"]);
    assert!(disk.folder().files(&included).problems[0].is_warning);
    assert_eq!(disk.folder().allowing_secrets().files(&config()).problems, []);
}

#[test]
fn only_copies_of_excluded_files_are_refused() {
    let mut set = config();
    set.exclude = ["pw.cfg", "*.log", "/private", "world"].map(String::from).into();
    let copies = "pw.cfg.bak|pw.cfg.BAK2|a/pw.cfg.orig|pw.cfg.save.1|.pw.cfg.kate-swp|.pw.cfg.un~|pw.cfg.~1~|\
                  pw.cfg___jb_old___|pw.cfg.dpkg-old|pw.cfg.bak~|pw.cfg.1|pw.cfg-2026-01-31|pw.bak|pw.old.cfg|\
                  pw - Copy (2).cfg|pw (1).cfg|x.log.bak|private.bak/a|pw.cfg.2026-01-31.bak|\
                  Copy of pw.cfg|pw.cfg.12.2026-01-31@12:00:00~";
    let others = "motd.bak|motd~|pw2.cfg|pw.cfg2|pw.cfg.example|pwold.cfg|x.log.1|x.bak|a/private.bak|\
                  world.save|world2/a|world_1/a|.htaccess|level.key|trust.p12|.env/a";
    for (names, is_refused) in [(copies, true), (others, false)] {
        for name in names.split('|') {
            let disk = Disk::with(&[(&format!("c/{name}"), "a")]);
            let problems = disk.folder().files(&set).problems;
            assert_eq!(problems.len(), usize::from(is_refused), "{name}: {problems:?}");
            assert!(problems.iter().all(|one| one.message.contains("(a copy of ")), "{problems:?}");
        }
    }
}

#[test]
#[cfg(feature = "schemas")]
fn schemas_apply_to_every_document_and_refer_to_local_files() {
    let item = r#"{"properties": {"damage": {"$ref": "../../shared/a b.yaml"}},
        "required": ["damage"], "additionalProperties": false}"#;
    let disk = Disk::with(&[
        ("s/item.json", &item.replace("a b", "a%20b")),
        ("../shared/a b.yaml", "type: integer\nmaximum: 10\n"),
        ("c/items/a.json", "{\n  \"damage\": 11\n}"),
        ("c/items/b.yaml", "damage: 1\n---\ndamage: 2\nname: x\n---\n{}"),
        ("c/items/c.toml", "\ndamage = 'x'"),
        ("c/items/d.txt", ""),
        ("c/other.json", "1"),
    ]);
    let expected = [
        "c/items/a.json:2:13: /damage: 11 is greater than the maximum of 10",
        "c/items/b.yaml:4:7: Additional properties are not allowed ('name' was unexpected)",
        "c/items/b.yaml:6:1: \"damage\" is a required property",
        "c/items/c.toml:2:10: /damage: \"x\" is not of type \"integer\"",
    ];
    disk.assert_problems(&with_schema("items/*", "s/item.json"), &expected);
    let unused = "s/item.json: the pattern `item/*` matches no";
    disk.assert_problems(&with_schema("item/*", "s/item.json"), &[unused]);
}

#[test]
#[cfg(feature = "schemas")]
fn invalid_and_remote_schemas_are_rejected_without_fetching() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    server.set_nonblocking(true).unwrap();
    let disk = Disk::with(&[("c/a.json", "1"), ("../../far.json", "{}")]);
    let refer = |to: &str| format!(r#"{{"$ref": "{to}"}}"#);
    for (schema, expected) in [
        (refer(&format!("http://{}/s", server.local_addr().unwrap())), "s.json: the schema refers"),
        (refer(&format!("file://{}", disk.at("c/a.json").display())), "s.json: the schema refers"),
        (refer("../../far.json"), "../../far.json: the path leaves"),
        (refer("gone.json"), "gone.json: there is no such file"),
        (r#"{"type": "intger"}"#.to_owned(), "s.json: not a valid JSON Schema"),
        ("{\n]".to_owned(), "s.json:2:1: invalid JSON"),
    ] {
        disk.put("s.json", &schema);
        disk.assert_problems(&with_schema("*.json", "s.json"), &[expected]);
    }
    assert_eq!(server.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    disk.put("s.json", r##"{"$schema": "http://json-schema.org/draft-07/schema#", "$ref": "#"}"##);
    disk.assert_problems(&with_schema("*.json", "s.json"), &[]);
}

#[test]
fn a_snapshot_changes_with_its_inputs_only() {
    let disk = Disk::with(&[("c/a", "1")]);
    let (folder, mut set) = (disk.folder(), config());
    set.exclude = vec!["*.bak".into()];
    folder.files(&set);
    assert!(folder.table("../t.csv", None).is_err());
    let mut snapshot = folder.into_snapshot();
    for (name, is_input) in [("c/a", true), ("c/a.bak", false), ("c/d/e", true), ("../t.csv", true)]
    {
        disk.put(name, "22");
        let now = snapshot.refreshed();
        assert_eq!(now != snapshot, is_input, "{name}");
        snapshot = now;
    }
}

#[test]
#[cfg(feature = "schemas")]
fn schemas_skip_only_the_values_with_placeholders() {
    let schema = r#"{"required": ["c"], "additionalProperties": {"type": "boolean"}}"#;
    let disk = Disk::with(&[("c/a.json", r#"{"a": ${var.a}, "b": 1}"#), ("s.json", schema)]);
    let mut set = with_schema("*.json", "s.json");
    set.templates.push("a.json".to_owned());
    disk.assert_problems(&set, &["c/a.json:1:1: \"c\" is a required", "c/a.json:1:22: /b: "]);
}

#[test]
#[cfg(feature = "schemas")]
fn an_invalid_key_is_named_also_beside_a_placeholder() {
    let schema = r#"{"propertyNames": {"pattern": "^[a-z]+$"}}"#;
    let disk = Disk::with(&[("c/a.json", r#"{"a": ${var.a}, "Bad": 1}"#), ("s.json", schema)]);
    let mut set = with_schema("*.json", "s.json");
    set.templates.push("a.json".to_owned());
    disk.assert_problems(&set, &["c/a.json:1:1: \"Bad\" does not match"]);
}

#[test]
#[cfg(feature = "schemas")]
fn schemas_with_a_url_apply_to_json_with_comments_and_unity_assets() {
    let unity = "%YAML 1.1\n%TAG !u! tag:unity3d.com,2011:\n--- !u!114 &1\nhp: 1\n\
                 --- !u!4 &-2 stripped\nhp: 11\n";
    let schema = r#"{"$id": "https://a.invalid/v1/a", "properties": {"hp": {"$ref": "../hp"}}}"#;
    let disk = Disk::with(&[
        ("s/v1/a.json", schema),
        ("s/hp.json", r#"{"maximum": 10}"#),
        ("c/a.asset", unity),
        ("c/b.json", "// c\n{\"hp\": 12, \"n\": ${var.n},}"),
        ("c/c.jsonc", "/* c */ {"),
        ("c/d.json", "{} // c"),
        ("c/e.asset", "%YAML 1.1\n---\na: 1\na: 2\n"),
    ]);
    assert_eq!(json_comments(&disk.at("c")), ["/d.json"]);
    let mut set = with_schema("*.{asset,json}", "s/v1/a.json");
    set.json_comments = vec!["b.json".into(), "*.jsonc".into()];
    set.templates.push("b.json".into());
    let mut expected = vec![
        "c/c.jsonc:1:10: invalid JSON",
        "c/d.json:1:4: invalid JSON: JSON has no comments",
        "c/b.json:2:8: /hp: 12 is greater",
        "c/e.asset:4:1: invalid YAML",
        "c/a.asset:6:5: /hp: 11 is greater",
    ];
    let problems = disk.folder().files(&set).problems;
    assert!(problems.iter().map(|one| one.is_warning).eq([false, false, false, true, true]));
    disk.assert_problems(&set, &expected);
    set.schemas[0].0 = "*".into();
    expected.truncate(3);
    disk.assert_problems(&set, &expected);
}
