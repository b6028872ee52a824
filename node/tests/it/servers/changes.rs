//! Tests how `plan`, `breaking`, `history`, `rollback --plan` and the console show changed files and tables.

use std::path::Path;

use cairn_harness::http::Request;
use cairn_harness::slot;
use cairn_merkle::Digest;
use serde_json::{Value, json};

use super::launch::Server;
use crate::cairn;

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

/// Creates the directories of two versions. The new one contains markup and terminal escape sequences.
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
    assert_eq!(cairn().exits(3, &["plan", old, new]), PLAN);
    assert_eq!(cairn().ok(&["plan", new, new]), "Plan: no change in meaning\n");
    let changes = |more: &[&str]| {
        let text = cairn().exits(3, &[&["plan", old, new, "-o", "json"], more].concat());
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

    let found = cairn().exits(3, &["breaking", old, new]);
    assert!(
        found.starts_with("row-removed: data_table weapons: the row club is gone\n"),
        "{found}"
    );
    assert_eq!(cairn().ok(&["breaking", new, old]), "nothing breaks\n");

    // The output spans several chunks and contains multibyte characters.
    std::fs::write(Path::new(new).join("config/motd.txt"), "金币\n".repeat(20_000)).unwrap();
    assert!(
        cairn()
            .exits(3, &["plan", old, new])
            .contains("    … and 19963 more (--full shows them)\n")
    );
    assert_eq!(
        cairn().exits(3, &["plan", old, new, "--full"]).matches("| +金币\n").count(),
        20_000
    );
    assert_eq!(changes(&[])[1]["omitted"], 19_963);
    assert_eq!(changes(&["--full"])[1]["diff"].as_array().unwrap().len(), 20_003);
}

#[test]
fn history_rollback_and_the_console_show_the_same_changes() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let [old, new] = &versions(home.path());
    let dev = Server::dev(home.path(), old, "--nodes 1");
    for (folder, version) in [(new, "2.0.0"), (old, "1.0.0")] {
        dev.cli.ok(&["publish", folder, "--version", version]);
        dev.cli.ok(&["rollout", version, "--reason", "test"]);
    }
    assert_eq!(dev.cli.exits(3, &["plan", new]), PLAN);
    assert_eq!(dev.cli.exits(3, "history 1.0.0 2.0.0"), PLAN);
    assert_eq!(dev.cli.ok("rollback --plan --to 2.0.0 --reason test"), PLAN);

    let mut console = dev.cli.spawn("console --port 0");
    let url = console.line(|line| line.starts_with("http://127.0.0.1:"));
    let (address, key) = url.split_once("/open?key=").unwrap();
    let cookie = format!("cairn-{}={key}", address.rsplit_once(':').unwrap().1);
    let page = |path: &str| {
        Request::new(address, &format!("GET {path}")).header("cookie", &cookie).call().text()
    };
    let history = dev.cli.json("history");
    let channel = history["channel"].as_str().unwrap();
    let changes = page(&format!("/changes?channel={channel}&old=1.0.0&new=2.0.0"));
    for part in [
        "weapons[axe].damage: </span><del>12</del> → <ins>14</ins>",
        "<del>-hello</del><br><ins>+&#9;&lt;script&gt;\\u001b[31m\\u202e</ins>",
    ] {
        assert!(changes.contains(part), "{part:?} in {changes}");
    }

    let block = |n: u32| Digest::of(&n.to_le_bytes()).0;
    let noise = (0..32 << 10).map(block).collect::<Vec<_>>().concat();
    std::fs::write(Path::new(new).join("config/large.bin"), noise.repeat(24)).unwrap();
    dev.cli.ok(&["publish", new, "--version", "3.0.0"]);
    let form = page("/do/release?version=3.0.0");
    assert!(form.contains("too large for a preview: <a href=\"/changes?"), "{form}");
}
