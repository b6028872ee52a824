//! The real binary: `plan`, `breaking`, `history`, `rollback --plan` and the console on changed content.

use std::io::{Read as _, Write as _};
use std::path::Path;

use cairn_harness::deadline;
use cairn_merkle::Digest;
use serde_json::{Value, json};

use super::console::{cairn, serve};
use crate::plan::says;

const RULES: &str = r#"
ruleset "shop" {
  dialect = 1
  context = "shop@1"
}
files "config" { from = "config" }
data_table "weapons" {
  from = "weapons.csv"
  key  = "id"
  column "id" { type = text }
  column "damage" { type = int }
}
"#;

/// The folders of two versions. The new one's text looks like markup and terminal commands.
fn versions(home: &Path) -> [String; 2] {
    let new = "```\n\t<script>\u{1b}[31m\u{202e}\n";
    [("old", "axe,12\nclub,3\n", "```\nhello\n"), ("new", "axe,14\n", new)].map(
        |(name, rows, motd)| {
            let folder = home.join(name);
            std::fs::create_dir_all(folder.join("config")).unwrap();
            std::fs::write(folder.join("shop.rules.hcl"), RULES).unwrap();
            std::fs::write(folder.join("weapons.csv"), format!("id,damage\n{rows}")).unwrap();
            std::fs::write(folder.join("config/motd.txt"), motd).unwrap();
            folder.display().to_string()
        },
    )
}

const PLAN: &str = "\
~ data_table weapons: 1 row removed, 1 row changed, 1 cell changed
    weapons[axe].damage: 12 → 14
    weapons[club] removed: id = \"club\", damage = 3
    ! breaking: the row club is gone (see `cairn breaking`)
~ file config/motd.txt: 1 line added, 1 line removed
    | @@ -1,2 +1,2 @@
    |  ```
    | -hello
    | +\t<script>\\u001b[31m\\u202e

Plan: 2 changed, 0 added, 0 removed; 1 breaking
";

#[test]
fn plan_and_breaking_count_content_as_a_change() {
    let home = tempfile::tempdir().unwrap();
    let [old, new] = &versions(home.path());
    assert_eq!(says(&["plan", old, new], 3), PLAN);
    assert_eq!(says(&["plan", new, new], 0), "Plan: no change in meaning\n");
    let changes = |more: &[&str]| {
        let text = says(&[&["plan", old, new, "-o", "json"], more].concat(), 3);
        serde_json::from_str::<Value>(&text).unwrap()["changes"].clone()
    };
    let cell = json!({ "what": "weapons[axe].damage", "old": "12", "new": "14" });
    assert_eq!(changes(&[])[0]["details"][0], cell);
    let file = json!({
        "kind": "file", "name": "config/motd.txt", "action": "changed", "details": [], "omitted": 0,
        "totals": { "old_bytes": 10, "new_bytes": 22, "lines_added": 1, "lines_removed": 1 },
        "diff": ["@@ -1,2 +1,2 @@", " ```", "-hello", "+\t<script>\u{1b}[31m\u{202e}"],
    });
    assert_eq!(changes(&[])[1], file);

    let found = says(&["breaking", old, new], 3);
    assert!(
        found.starts_with("row-removed: data_table weapons: the row club is gone\n"),
        "{found}"
    );
    assert_eq!(says(&["breaking", new, old], 0), "nothing breaks\n");

    // Several pieces of output, with characters of several bytes.
    std::fs::write(Path::new(new).join("config/motd.txt"), "金币\n".repeat(20_000)).unwrap();
    assert!(says(&["plan", old, new], 3).contains("    … and 19963 more (--full shows them)\n"));
    assert_eq!(says(&["plan", old, new, "--full"], 3).matches("| +金币\n").count(), 20_000);
    assert_eq!(changes(&[])[1]["omitted"], 19_963);
    assert_eq!(changes(&["--full"])[1]["diff"].as_array().unwrap().len(), 20_003);
}

#[test]
fn history_rollback_and_the_console_show_the_same_changes() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let [old, new] = &versions(home.path());
    let (ready, mut dev) = (home.path().join("ready.json"), cairn());
    dev.args(["dev", old, "--nodes", "1", "--ready-file"]).arg(&ready).env("TMPDIR", home.path());
    let _fleet = serve(&mut dev, "ready");
    let ready: Value = serde_json::from_slice(&std::fs::read(&ready).unwrap()).unwrap();
    let command = |arguments: &[&str]| {
        let mut command = cairn();
        command.args(arguments).env("CAIRN_ADDR", ready["nodes"][0]["api"].as_str().unwrap());
        command.env("CAIRN_KEYS", ready["keys"].as_str().unwrap());
        command
    };
    let run = |arguments: &[&str], exit: i32| {
        let output = command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    for (folder, version) in [(new, "2.0.0"), (old, "1.0.0")] {
        run(&["publish", folder, "--version", version], 0);
        run(&["rollout", version, "--reason", "test"], 0);
    }
    assert_eq!(run(&["plan", new], 3), PLAN);
    assert_eq!(run(&["history", "1.0.0", "2.0.0"], 3), PLAN);
    assert_eq!(run(&["rollback", "--plan", "--to", "2.0.0", "--reason", "test"], 0), PLAN);

    let (_console, url) = serve(&mut command(&["console", "--port", "0"]), "http://127.0.0.1:");
    let (host, key) = url["http://".len()..].split_once("/open?key=").unwrap();
    let cookie = format!("cairn-{}={key}", host.split_once(':').unwrap().1);
    let page = |path: &str| {
        let (mut stream, mut page) = (std::net::TcpStream::connect(host).unwrap(), String::new());
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {host}\r\nCookie: {cookie}\r\n\r\n").unwrap();
        stream.read_to_string(&mut page).unwrap();
        page
    };
    let history: Value = serde_json::from_str(&run(&["history", "-o", "json"], 0)).unwrap();
    let channel = history["channel"].as_str().unwrap();
    let changes = page(&format!("/changes?channel={channel}&old=1.0.0&new=2.0.0"));
    for part in [
        "weapons[axe].damage: <del>12</del> → <ins>14</ins>",
        "<del>-hello</del><br><ins>+&#9;&lt;script&gt;\\u001b[31m\\u202e</ins>",
    ] {
        assert!(changes.contains(part), "{part:?} in {changes}");
    }

    let block = |n: u32| Digest::of(&n.to_le_bytes()).0;
    let noise = (0..32 << 10).map(block).collect::<Vec<_>>().concat();
    std::fs::write(Path::new(new).join("config/large.bin"), noise.repeat(24)).unwrap();
    run(&["publish", new, "--version", "3.0.0"], 0);
    let form = page("/do/release?version=3.0.0");
    assert!(form.contains("too large for a preview: <a href=\"/changes?"), "{form}");
}
